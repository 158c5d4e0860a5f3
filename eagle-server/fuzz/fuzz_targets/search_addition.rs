//! The arguments of FT.ADD, with its condition.
#![no_main]

use libfuzzer_sys::fuzz_target;

fuzz_target!(|input: &[u8]| eagle_search::fuzzing::addition(input));
