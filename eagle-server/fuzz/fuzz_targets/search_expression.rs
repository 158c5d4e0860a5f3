//! An expression of APPLY or FILTER, and a value for its properties.
#![no_main]

use libfuzzer_sys::fuzz_target;

fuzz_target!(|input: &[u8]| eagle_search::command::fuzzing::expression(input));
