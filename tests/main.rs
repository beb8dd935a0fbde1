//! The tests of the program and its library from outside, as one executable. Cargo runs executables one after another,
//! so only within one can the tests that wait for real processes overlap with those that compute.
//!
//! A filter selects a folder: `cargo test --test all cluster::`. `external` and `real_parts` are separate targets,
//! because they need more than Rust.
#![allow(clippy::unwrap_used, reason = "a test fails at an unexpected value")]

mod cli;
mod cluster;
mod demo;
mod docs;
mod handlers;
mod promises;
mod testkit;

// Shared by the folders above. It has no tests.
mod surface;
