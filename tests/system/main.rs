//! The tier `system`: real processes on the real clock. It needs a machine that keeps up, because a starved server is a
//! failed server.
//!
//! The folders are one executable, so that tests that wait overlap with those that compute. A filter selects a folder:
//! `cargo test --test system cluster::`.
#![allow(clippy::unwrap_used, reason = "a test fails at an unexpected value")]

mod cli;
mod cluster;
mod demo;
mod handlers;
mod kit;
