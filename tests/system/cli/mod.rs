//! The real program from outside: exit codes, output, files. Verbs that ask a daemon ask an admin socket with a status
//! made by hand, so that what is printed can be compared whole.

mod apply;
mod authors;
mod cases;
mod check;
mod dev;
mod drop_ins;
mod handler;
mod init;
mod init_advice;
mod init_backend;
mod init_check;
mod init_plan;
mod init_simulated;
mod init_witness;
mod join_script;
mod keygen;
mod local_data;
mod project;
mod publish;
mod push;
mod refusal;
mod registry;
mod registry_access;
mod service;
mod sim;
mod status;
pub(crate) mod terminal;
mod trust;

use std::fs;
use std::path::Path;

pub(crate) use picored_testkit::cli::{command, complaint, said};

/// What is in a directory, in order.
pub(crate) fn names(dir: &Path) -> Vec<std::ffi::OsString> {
    let mut names: Vec<_> = fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().file_name()).collect();
    names.sort();
    names
}
