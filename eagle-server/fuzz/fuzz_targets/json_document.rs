//! JSON text and CBOR, as clients and files bring them. What is accepted must be saved and loaded unchanged.
#![no_main]

use libfuzzer_sys::fuzz_target;

fuzz_target!(|input: &[u8]| eagle_json::fuzzing::document(input));
