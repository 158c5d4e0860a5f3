//! Commands on a filter or sketch, and damage to its payload. The value must still be saved and loaded unchanged.
#![no_main]

use libfuzzer_sys::fuzz_target;

fuzz_target!(|input: &[u8]| eagle_sketch::fuzzing::requests(input));
