//! Fuzzes a handler's file, description and case files.
#![no_main]

use picored::fuzzing;

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    fuzzing::check(fuzzing::HANDLER, input);
});
