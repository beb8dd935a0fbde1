//! The tests of the built program that a plain `cargo test` runs. None of them may depend on the machine's speed.
//!
//! They are one executable, because each one costs a link. A filter selects a folder: `cargo test --test quick docs::`.
#![allow(clippy::unwrap_used, reason = "a test fails at an unexpected value")]

mod cases;
mod docs;
mod end_to_end;
mod promises;
mod sandbox;
mod usage;

// Shared by the modules above. It has no tests.
mod surface;
