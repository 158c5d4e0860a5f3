//! Requests to a dictionary of suggestions. Each lookup must equal a scan.
#![no_main]

use libfuzzer_sys::fuzz_target;

fuzz_target!(|input: &[u8]| eagle_search::suggest::fuzzing::requests(input));
