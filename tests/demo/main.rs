//! `picored demo`: its parts, and the whole program.
#![allow(clippy::unwrap_used, reason = "a test fails at an unexpected value")]

#[cfg(target_os = "linux")]
mod end_to_end;
mod parts;
#[path = "../ports/mod.rs"]
mod ports;
#[path = "../wait/mod.rs"]
mod wait;
