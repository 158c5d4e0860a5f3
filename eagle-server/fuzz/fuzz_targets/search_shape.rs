//! Two shapes in WKT: parsed, checked and compared.
#![no_main]

use libfuzzer_sys::fuzz_target;

fuzz_target!(|input: &[u8]| eagle_search::fuzzing::shape(input));
