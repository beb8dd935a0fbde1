//! Fuzzes two nodes with decrypted gossip messages.
#![no_main]

#[path = "../../logic/gossip/allocator.rs"]
mod allocator;
#[path = "../../logic/gossip/pair.rs"]
mod pair;
#[path = "../../logic/gossip/properties.rs"]
mod properties;

libfuzzer_sys::fuzz_target!(|input: &[u8]| picored::fuzzing::check(properties::PARSERS, input));
