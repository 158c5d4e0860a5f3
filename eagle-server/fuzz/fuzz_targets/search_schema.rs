//! The arguments of FT.CREATE, and keys to index. The schema must be stored and read unchanged.
#![no_main]

use libfuzzer_sys::fuzz_target;

fuzz_target!(|input: &[u8]| eagle_search::fuzzing::schema(input));
