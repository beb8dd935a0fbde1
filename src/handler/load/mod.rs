//! From a source to a linked component: reading, size check, compilation, code cache, scripts and description.

mod asks;
pub(crate) mod cache;
pub(crate) mod code;
pub mod compile;
pub(crate) mod description;
pub(crate) mod engine;
pub(crate) mod inspect;
pub(crate) mod link;
pub(crate) mod proposals;
pub(crate) mod queue;
pub(crate) mod script;
pub(crate) mod size_check;
pub(crate) mod source;
