//! A search query: parsed, explained and evaluated in both grammars.
#![no_main]

use libfuzzer_sys::fuzz_target;

fuzz_target!(|input: &[u8]| eagle_search::fuzzing::query(input));
