//! Fuzzes a handler's requests, files and arguments against its grants.
#![no_main]

use picored::fuzzing;

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    fuzzing::check(fuzzing::GRANTS, input);
});
