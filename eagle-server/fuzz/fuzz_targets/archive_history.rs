//! Failovers, old copies, clock steps and lost objects. An instant that an archive has once listed must keep its data.
#![no_main]

use libfuzzer_sys::fuzz_target;

fuzz_target!(|input: &[u8]| eagle_archive::fuzzing::history(input));
