//! Scripts that a test writes and then has executed.

use std::path::Path;
use std::process::Command;

/// Writes an executable file through a child process. If the test opened it itself, a child that another thread forks
/// could inherit the descriptor, and executing the file would fail with `ETXTBSY`.
pub fn write_script(path: &Path, text: &str) {
    let write = r#"printf %s "$0" > "$1" && chmod 755 "$1""#;
    assert!(Command::new("sh").args(["-c", write, text]).arg(path).status().unwrap().success());
}
