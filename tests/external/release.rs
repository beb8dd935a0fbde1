//! What `contrib/release` refuses before anything is built. `.ci/long release` makes a whole release.

use std::fs;
use std::process::Command;

/// The error of a release of `version`, in a folder that has nothing else.
fn error_for(version: &str) -> String {
    let root = tempfile::tempdir().unwrap();
    fs::create_dir(root.path().join("contrib")).unwrap();
    for (path, text) in [
        ("contrib/release", include_str!("../../contrib/release")),
        ("contrib/released.txt", include_str!("../../contrib/released.txt")),
        ("Cargo.toml", &format!("[workspace.package]\nversion = \"{version}\"\n")),
    ] {
        fs::write(root.path().join(path), text).unwrap();
    }
    let tag = format!("v{version}");
    let output = Command::new("bash").args(["contrib/release", tag.as_str()]).current_dir(&root).output().unwrap();
    assert!(!output.status.success());
    String::from_utf8(output.stderr).unwrap()
}

#[test]
fn a_version_is_released_only_once() {
    for (version, is_used) in [("0.1.0", true), ("0.7.0", true), ("10.4.0", false), ("0.4.0-rc.1", false)] {
        let error = error_for(version);
        assert_eq!(error.contains(&format!("{version} is released already")), is_used, "{error}");
    }
}
