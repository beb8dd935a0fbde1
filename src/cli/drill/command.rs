//! Runs the commands of `--stop` and `--start`.
//!
//! Each has its own session and no pipe to the drill. So it outlives the terminal, and so does an application that it starts.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::process::Stdio;
use std::time::Duration;

use anyhow::bail;
use picored_core::types::uptime::length;
use rustix::process::{Pid, Signal, kill_process_group, setsid};
use tokio::process::{Child, Command};

const SHELL: &str = "/bin/sh";
/// How much of a command's standard error is shown, in bytes.
const MAX_MESSAGE: usize = 300;

pub(super) struct Commands {
    pub(super) stop: String,
    pub(super) start: String,
}

impl Commands {
    /// Checks both commands, so that a typing mistake does not leave the application stopped.
    pub(super) fn new(stop: &str, start: &str) -> anyhow::Result<Self> {
        check("--stop", stop)?;
        check("--start", start)?;
        Ok(Self { stop: stop.to_owned(), start: start.to_owned() })
    }
}

fn check(flag: &str, line: &str) -> anyhow::Result<()> {
    let shell = |arguments: &[&str]| std::process::Command::new(SHELL).args(arguments).output();
    let Some(program) = line.split_whitespace().next() else { bail!("{flag} is empty: give it a shell command") };

    let parsed = shell(&["-n", "-c", line])?;
    if !parsed.status.success() {
        bail!("{flag} is not a valid shell command: {}", String::from_utf8_lossy(&parsed.stderr).trim());
    }

    // Any other first word is shell syntax, such as an assignment.
    let is_plain = program.chars().all(|it| it.is_alphanumeric() || "/._-".contains(it));
    let test = if program.contains('/') { r#"test -f "$0" && test -x "$0""# } else { r#"command -v "$0""# };
    if is_plain && !shell(&["-c", test, program])?.status.success() {
        bail!("{flag} cannot run {program}: there is no such program, or you may not execute it");
    }
    Ok(())
}

/// A command that was started. Dropping it does not end it.
pub(super) struct Running {
    child: Child,
    /// A file without a name that has its standard error, if one could be created.
    errors: Option<File>,
}

impl Running {
    #[allow(unsafe_code)]
    pub(super) fn spawn(line: &str) -> io::Result<Self> {
        let errors = tempfile::tempfile().ok();

        let mut command = Command::new(SHELL);
        command.args(["-c", line]).stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
        if let Some(file) = &errors {
            command.stderr(file.try_clone()?);
        }
        // SAFETY: the closure only makes a system call. It neither allocates nor takes a lock.
        unsafe { command.pre_exec(|| Ok(setsid().map(drop)?)) };
        Ok(Self { child: command.spawn()?, errors })
    }

    /// Waits for its success. The error follows "the command" in a sentence.
    pub(super) async fn wait(&mut self, limit: Duration) -> Result<(), String> {
        match tokio::time::timeout(limit, self.child.wait()).await {
            Ok(Ok(status)) if status.success() => Ok(()),
            Ok(Ok(status)) => Err(format!("failed ({status}){}", self.message())),
            Ok(Err(error)) => Err(format!("was lost: {error}")),
            Err(_) => Err(format!("has not ended within {}", length(limit))),
        }
    }

    /// Kills it and its children, unless it has ended.
    pub(super) fn kill(&self) {
        if let Some(group) = self.child.id().and_then(|id| Pid::from_raw(id.cast_signed())) {
            // It may have ended just now.
            let _ = kill_process_group(group, Signal::KILL);
        }
    }

    /// The start of its standard error after a colon, or nothing.
    fn message(&self) -> String {
        let mut bytes = [0; MAX_MESSAGE];
        let count = self.errors.as_ref().and_then(|file| file.read_at(&mut bytes, 0).ok()).unwrap_or(0);
        let text = String::from_utf8_lossy(&bytes[..count]).trim().replace('\n', " ");
        if text.is_empty() { text } else { format!(": {text}") }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn typing_mistakes_are_found_but_shell_syntax_is_accepted() {
        for line in ["true", "cd /; exit 1", "A=1 true", "(true) &", "if true; then :; fi", "/bin/sh x", "\"$A\" b"] {
            assert!(check("--start", line).is_ok(), "{line}");
        }
        for line in ["", " ", "no-such-program start", "/etc/passwd", "/etc", "echo 'a"] {
            assert!(check("--start", line).is_err(), "{line}");
        }
    }
}
