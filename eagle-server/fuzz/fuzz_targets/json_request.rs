//! A JSON command with its path and arguments. The document must still be saved and loaded unchanged.
#![no_main]

use libfuzzer_sys::fuzz_target;

fuzz_target!(|input: &[u8]| eagle_json::fuzzing::request(input));
