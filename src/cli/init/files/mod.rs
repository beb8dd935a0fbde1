//! What `init` writes: the answers, the config and the units that follow from them, and the writing itself.
//!
//! Nothing here asks the operator or contacts a server.

mod access;
pub(super) mod answers;
pub(super) mod chat;
pub(super) mod dns;
pub(super) mod drop_ins;
pub(super) mod new_files;
pub(super) mod operator;
pub(super) mod providers;
pub(super) mod service;
pub(super) mod site_check;
pub(super) mod text;
