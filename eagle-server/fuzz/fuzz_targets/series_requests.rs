//! Commands on time series, and damage to their fields. Each series must still be saved and loaded unchanged.
#![no_main]

use libfuzzer_sys::fuzz_target;

fuzz_target!(|input: &[u8]| eagle_series::fuzzing::requests(input));
