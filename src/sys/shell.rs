//! Quotes words for a shell, and runs a script that has no `#!` line, for checks and actions.
//!
//! The kernel refuses such a file. glibc's `execvp` then passes it to the shell, but musl's does not, and a config must work
//! with either build.

use std::ffi::OsStr;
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

/// Quotes a path or another word for a shell, if necessary.
pub(crate) fn shell_word(word: impl AsRef<OsStr>) -> String {
    let text = word.as_ref().to_string_lossy();
    shlex::Quoter::new().allow_nul(true).quote(&text).expect("only a zero byte can be refused").into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_shell_takes_any_text_as_one_word() {
        assert_eq!(["/a b'c", "$HOME", ""].map(shell_word), ["\"/a b'c\"", "'$HOME'", "''"]);
        assert_eq!(shell_word("root@203.0.113.5:/etc/picored/key"), "root@203.0.113.5:/etc/picored/key");
    }
}
