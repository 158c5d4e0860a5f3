//! A command that queries a small index. It must give a result, or an error of one line.
#![no_main]

use libfuzzer_sys::fuzz_target;

fuzz_target!(|input: &[u8]| eagle_search::command::fuzzing::request(input));
