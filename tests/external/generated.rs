//! The manual page and the completions, read by the programs that they are for.

use std::fs;
use std::process::Command;

use tempfile::NamedTempFile;

/// A file with what `picored` prints for these arguments.
fn printed(arguments: &[&str]) -> NamedTempFile {
    let output = Command::new(env!("CARGO_BIN_EXE_picored")).args(arguments).output().unwrap();
    assert!(output.status.success() && !output.stdout.is_empty(), "{output:?}");
    let file = NamedTempFile::new().unwrap();
    fs::write(&file, output.stdout).unwrap();
    file
}

#[test]
fn man_renders_the_manual_page() {
    let page = printed(&["man"]);
    let shown =
        Command::new("man").args(["--warnings", "-l"]).arg(page.path()).output().expect("apt-get install man-db");
    assert!(shown.status.success() && shown.stderr.is_empty(), "{shown:?}");
    assert!(String::from_utf8_lossy(&shown.stdout).contains("--dry-run"));
}

#[test]
fn bash_parses_the_completions() {
    let script = printed(&["completions", "bash"]);
    let parsed = Command::new("bash").arg("-n").arg(script.path()).output().expect("apt-get install bash");
    assert!(parsed.status.success(), "{parsed:?}");
}
