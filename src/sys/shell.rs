//! Runs a script that has no `#!` line, for checks and actions.
//!
//! The kernel refuses such a file. glibc's `execvp` then passes it to the shell, but musl's does not, and a config must work
//! with either build.

use std::io;
use std::path::Path;
use std::process::Command;

/// Whether a program has failed to start because the kernel does not know its format.
pub(crate) fn is_needed<T>(started: &io::Result<T>) -> bool {
    started.as_ref().is_err_and(|error| error.raw_os_error() == Some(libc::ENOEXEC))
}

/// The command that runs the script at this absolute path.
pub(crate) fn command(script: &Path) -> Command {
    let mut command = Command::new("/bin/sh");
    command.arg(script);
    command
}
