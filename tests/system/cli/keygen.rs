//! `picored keygen`: the cluster's key, on standard output or in a file that is its user's alone and never written
//! over.

use std::fs;
use std::os::unix::fs::MetadataExt;

use super::{complaint, said};

#[test]
fn keygen_makes_another_key_each_time() {
    let (first, second) = (said(&["keygen"]), said(&["keygen"]));
    assert_ne!(first, second);
    for key in [first, second] {
        // 32 bytes are 43 characters of base64 and one of padding.
        assert!(key.len() == 45 && key.ends_with("=\n"), "{key:?}");
        assert!(key[..43].chars().all(|c| c.is_ascii_alphanumeric() || c == '+' || c == '/'), "{key:?}");
    }
}

#[test]
fn keygen_writes_a_private_file_and_never_over_one() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("key");
    let shown = path.to_str().unwrap();
    assert_eq!(said(&["keygen", "--out", shown]), "");
    assert_eq!(fs::metadata(&path).unwrap().mode() & 0o7777, 0o600);
    let written = fs::read(&path).unwrap();
    picored::storage::state_dir::read_key(&path).unwrap();

    let error = complaint(1, &["keygen", "--out", shown]);
    assert!(error.contains(shown) && error.contains("exists already"), "{error}");
    assert_eq!(fs::read(&path).unwrap(), written);

    let folder = dir.path().join("etc/picored");
    assert_eq!(said(&["keygen", "--out", folder.join("key").to_str().unwrap()]), "");
    assert_eq!(fs::metadata(&folder).unwrap().mode() & 0o700, 0o700);
    let below = complaint(1, &["keygen", "--out", path.join("key").to_str().unwrap()]);
    assert!(below.contains(&format!("cannot make the folder {shown}")), "{below}");
}

#[test]
fn a_signing_key_is_private_and_needs_a_password_or_the_flag() {
    let dir = tempfile::tempdir().unwrap();
    let (private, public) = (dir.path().join("acme.key"), dir.path().join("acme.key.pub"));
    let arguments = ["keygen", "--signing", "--out", private.to_str().unwrap(), "--no-password"];
    assert!(complaint(1, &arguments[..4]).contains("--no-password"));
    assert!(!private.exists() && !public.exists());

    let shown = said(&arguments);
    assert!(shown.contains(fs::read_to_string(&public).unwrap().lines().last().unwrap()), "{shown}");
    assert_eq!(fs::metadata(&private).unwrap().mode() & 0o7777, 0o600);
    fs::remove_file(&private).unwrap();
    assert!(complaint(1, &arguments).contains("acme.key.pub exists already"));
    assert!(!private.exists());
}
