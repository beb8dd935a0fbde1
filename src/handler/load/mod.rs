//! From a source to a linked component: reading, size check, compilation, code cache, scripts and description.
//!
//! A child process of the same binary compiles a component, and the daemon maps the result. One compiler runs at a
//! time, the most urgent first (`queue`). Only the replacement of a running version has the lowest CPU priority, and it
//! is preempted at most once.
//!
//! A script runs on an engine: an ordinary component that gets the script through `load` in each new instance. The
//! file's digest identifies the version, and the engine's digest the compiled code, which all scripts share. A
//! JavaScript project is the engine with its bundle in a final custom section.

mod asks;
pub(crate) mod backoff;
pub(crate) mod cache;
pub(crate) mod code;
pub mod compile;
pub(crate) mod description;
pub(crate) mod engine;
pub(crate) mod inspect;
pub(crate) mod link;
mod module_check;
#[cfg(any(test, fuzzing))]
pub(crate) mod properties;
pub(crate) mod proposals;
pub(crate) mod queue;
pub(crate) mod script;
pub(crate) mod shortage;
pub(crate) mod size_check;
pub(crate) mod source;
mod spelling;
