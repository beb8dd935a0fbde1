//! The parts that several verbs need. Nothing here imports a verb.

pub(super) mod arguments;
pub(super) mod client;
pub(super) mod countdown;
pub(super) mod drain;
pub(super) mod folder;
pub(super) mod host;
pub(super) mod interrupts;
pub(super) mod named_files;
pub(super) mod operator;
pub(super) mod output;
pub(super) mod reads;
pub(super) mod refusal;
pub(super) mod runtime;
pub(super) mod service;
pub(super) mod signing_key;
pub(super) mod ssh;
pub(super) mod standby;
pub(super) mod status;
