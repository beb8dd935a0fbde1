//! Runs the program once, and checks its exit code and its two streams.

use std::process::{Command, Output, Stdio};

use crate::paths;

/// The program with these arguments and no input.
pub fn command(args: &[&str]) -> Command {
    let mut command = Command::new(paths::picored());
    command.args(args).stdin(Stdio::null());
    command
}

fn picored(args: &[&str]) -> Output {
    command(args).output().unwrap()
}

/// What a run that must succeed says.
pub fn said(args: &[&str]) -> String {
    let output = picored(args);
    assert_eq!(output.status.code(), Some(0), "{args:?}: {output:?}");
    assert_eq!(String::from_utf8_lossy(&output.stderr), "", "{args:?}");
    String::from_utf8(output.stdout).unwrap()
}

/// What a run that must fail with this code complains of; it prints nothing else.
pub fn complaint(code: i32, args: &[&str]) -> String {
    let output = picored(args);
    assert_eq!(output.status.code(), Some(code), "{args:?}: {output:?}");
    assert_eq!(String::from_utf8_lossy(&output.stdout), "", "{args:?}");
    String::from_utf8(output.stderr).unwrap()
}
