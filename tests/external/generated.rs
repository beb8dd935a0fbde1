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

#[test]
fn bash_offers_pages_and_values_but_no_internal_verb() {
    let script = printed(&["completions", "bash"]);
    let complete = r#"source "$0"; COMP_WORDS=(picored "$@" ""); COMP_CWORD=$(($# + 1))
        _picored picored "" "${COMP_WORDS[-2]}"; echo " ${COMPREPLY[*]} ""#;

    for (typed, expected) in [
        ("", "status"),
        ("help", "two-servers"),
        ("help handler", "upgrade"),
        ("init --dns", "hetzner"),
        ("events --kind", "app-down"),
    ] {
        let mut bash = Command::new("bash");
        let output = bash.args(["-c", complete]).arg(script.path()).args(typed.split_whitespace()).output().unwrap();
        let offered = String::from_utf8(output.stdout).unwrap();
        assert!(offered.contains(&format!(" {expected} ")) && !offered.contains("admin-bridge"), "{typed}: {offered}");
    }
}
