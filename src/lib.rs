//! picored keeps a site reachable when servers fail: DNS failover with sandboxed WebAssembly handlers.
//!
//! The shell around [`picored_core`], which decides: sockets, probes, the Wasm host, files, the CLI. ARCHITECTURE.md is
//! the map.

pub mod admin;
pub mod apply;
pub mod checks;
pub mod cli;
pub mod daemon;
pub mod demo;
pub mod diagnostics;
#[cfg(any(test, fuzzing))]
pub mod fuzzing;
pub mod handler;
pub mod net;
pub mod operator;
mod refusal;
mod registry;
pub mod storage;
pub mod sys;
pub mod telemetry;
mod terminal;
pub mod web;

// Gives the unit tests the same environment as all others.
#[cfg(test)]
use picored_testkit as _;
