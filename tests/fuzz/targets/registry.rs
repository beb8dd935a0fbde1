//! Fuzzes references, and a registry's answers.
#![no_main]

use picored::fuzzing;

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    fuzzing::check(fuzzing::REGISTRY, input);
});
