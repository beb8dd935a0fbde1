//! Files in a directory that a service's user controls, and files that the daemon's user could write itself.

use std::fs;
use std::os::unix::fs::{MetadataExt, chown, lchown, symlink};

use picored::apply::ErrorKind::{Check, Denied, Failed};
use serde_json::json;

use super::set_acl;
use super::{Host, NOBODY, SERVICE_ID, is_root, put};

const FILE: &str = "[file.a]\npath = \"$D/etc/a\"\nlines = [\"{word}\"]\n";
const USER: &str = "user = \"daemon\"\n";

/// A host whose `etc` belongs to the service, and whose file has its `user` and these keys.
fn owned_by_service(keys: &str) -> Host {
    let host = Host::new(&format!("{FILE}{USER}{keys}"));
    chown(host.path("etc"), Some(SERVICE_ID), Some(SERVICE_ID)).unwrap();
    host
}

#[test]
fn file_is_written_and_checked_as_its_user_and_reloaded_as_root() {
    if !is_root() {
        return;
    }
    let commands = r#"check = ["/bin/sh", "-c", "id -u; ! grep invalid $D/etc/a"]
        reload = ["/bin/sh", "-c", "id -u > $D/log"]"#;
    let host = owned_by_service(commands);
    for (owner, mode) in [(SERVICE_ID, 0o750), (0, 0o775)] {
        chown(host.path("etc"), Some(owner), None).unwrap();
        host.chmod("etc", mode);
        host.configure(FILE);
        host.fails(&put("a", "x"), Denied, &["$D/etc ", "set user = \"daemon\""]);
        host.configure(&format!("{FILE}{USER}{commands}"));
        assert_eq!(host.ok(&put("a", &format!("v{owner}"))), true);
        assert_eq!(host.take_log(), "0");
        host.fails(&put("a", "invalid"), Check, &["restored", "exited with 1: 1\ninvalid"]);
        assert_eq!(host.read("etc/a"), format!("v{owner}\n"));
        assert_eq!(fs::metadata(host.path("etc/a")).unwrap().uid(), SERVICE_ID);
        assert_eq!(host.listing(), ["a"]);
    }

    set_acl(&host.path("etc"), "access", 7);
    host.fails(&put("a", "x"), Denied, &["other users can write to $D/etc "]);
}

#[test]
fn user_gains_no_access_through_links() {
    if !is_root() {
        return;
    }
    let host = owned_by_service("");
    let read = json!({ "read": { "file": "a" } });
    host.write("secret", "secret\n");
    host.chmod("secret", 0o600);
    fs::hard_link(host.path("secret"), host.path("etc/a")).unwrap();
    host.fails(&read, Failed, &["cannot read $D/etc/a: Permission denied"]);
    fs::remove_file(host.path("etc/a")).unwrap();

    symlink("../secret", host.path("etc/.a.a.picored-new")).unwrap();
    host.ok(&put("a", "x"));
    assert_eq!(host.read("secret"), "secret\n");

    host.mkdir("roots");
    symlink("../roots", host.path("etc/link")).unwrap();
    host.configure(&format!("{}{USER}", FILE.replace("etc/a", "etc/link/a")));
    host.fails(&put("a", "x"), Failed, &["cannot write $D/etc/link/a: Permission denied"]);
    lchown(host.path("etc/link"), Some(SERVICE_ID), None).unwrap();
    host.fails(&put("a", "x"), Denied, &["$D/etc/link is a symlink"]);
    assert!(!host.path("roots/a").exists());
}

#[test]
fn user_must_own_the_file_and_be_alone_with_the_directory() {
    if !is_root() {
        return;
    }
    let host = owned_by_service("");
    host.write("etc/a", "old\n");
    host.fails(&put("a", "x"), Denied, &["`chown daemon: $D/etc/a`"]);
    fs::remove_file(host.path("etc/a")).unwrap();

    chown(host.path("etc"), None, Some(NOBODY)).unwrap();
    host.chmod("etc", 0o775);
    host.fails(&put("a", "x"), Denied, &["other users can write to $D/etc "]);

    host.chmod("etc", 0o755);
    chown(host.path("etc"), Some(NOBODY), None).unwrap();
    host.fails(&put("a", "x"), Denied, &["$D/etc belongs to user id 65534"]);
    host.configure(&format!("{FILE}user = \"nobody\""));
    assert!(host.send_as(NOBODY, &put("a", "x")).unwrap_err().reason.contains("must not be the daemon's user"));
    assert!(host.listing().is_empty());
}

#[test]
fn file_that_the_daemons_group_or_acl_can_write_is_refused() {
    if !is_root() {
        return;
    }
    let host = Host::new("");
    let configure = |keys: &str| host.configure(&format!("{FILE}mode = \"0664\"\n{keys}"));
    let is_refused =
        || host.send_as(NOBODY, &put("a", "x")).is_err_and(|error| error.reason.contains("bypass the shapes"));
    configure(&format!("group = \"{NOBODY}\""));
    assert!(is_refused(), "the group is in the config");
    configure("");
    chown(host.path("etc"), None, Some(NOBODY)).unwrap();
    host.chmod("etc", 0o2755);
    assert!(is_refused(), "the directory passes its group on");
    assert!(host.listing().is_empty());

    configure("group = \"daemon\"");
    assert_eq!(host.send_as(NOBODY, &put("a", "x")), Ok(json!(true)));
    set_acl(&host.path("etc/a"), "access", 6);
    assert!(is_refused(), "the ACL names the daemon's user");
}
