//! An archive's objects with forged content and right checksums. Readers must neither panic nor hang.
#![no_main]

use libfuzzer_sys::fuzz_target;

fuzz_target!(|input: &[u8]| eagle_archive::fuzzing::objects(input));
