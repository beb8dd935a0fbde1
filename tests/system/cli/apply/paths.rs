//! Symlinks, special files, and paths and commands that other users control.

use std::fs;
use std::os::unix::fs::{chown, lchown, symlink};

use picored::apply::ErrorKind::{Denied, Failed};
use rustix::fs::{CWD, FileType, Mode, mknodat};
use serde_json::json;

use super::{Host, NOBODY, included, is_root, put, run};

fn file_at(path: &str) -> String {
    format!("[file.a]\npath = \"$D/{path}\"\nany_text = true\n")
}

#[test]
fn symlink_is_refused_as_the_file_and_followed_in_its_path_only_if_trusted() {
    let host = Host::new(&file_at("etc/a"));
    host.write("secret", "secret\n");
    symlink("../secret", host.path("etc/a")).unwrap();
    host.fails(&put("a", "x"), Denied, &["$D/etc/a is a symlink"]);
    host.fails(&json!({ "read": { "file": "a" } }), Denied, &["$D/etc/a is a symlink"]);
    assert_eq!(host.read("secret"), "secret\n");

    host.mkdir("etc/sub");
    symlink("etc", host.path("link")).unwrap();
    for path in ["link/b", "link/sub/b"] {
        host.configure(&file_at(path));
        if is_root() {
            lchown(host.path("link"), Some(NOBODY), None).unwrap();
            host.fails(&put("a", "x"), Denied, &["$D/link is a symlink"]);
            lchown(host.path("link"), Some(0), None).unwrap();
        }
        host.chmod("etc", 0o777);
        host.fails(&put("a", "x"), Denied, &["other users can write to $D/etc "]);
        host.chmod("etc", 0o755);
        assert!(!host.path(path).exists());
        host.ok(&put("a", "x"));
        assert_eq!(host.read(&path.replace("link", "etc")), "x\n");
    }

    host.mkdir("sticky");
    host.chmod("sticky", 0o1777);
    symlink(host.path("etc"), host.path("absolute")).unwrap();
    fs::hard_link(host.path("absolute"), host.path("sticky/planted")).unwrap();
    host.configure(&file_at("sticky/planted/c"));
    host.fails(&put("a", "x"), Denied, &["$D/sticky/planted is a symlink"]);
}

#[test]
fn only_a_regular_file_in_an_existing_directory_is_written() {
    let host = Host::new("");
    mknodat(CWD, host.path("fifo"), FileType::Fifo, Mode::RUSR | Mode::WUSR, 0).unwrap();
    for path in ["fifo", "etc"] {
        host.configure(&file_at(path));
        host.fails(&put("a", "x"), Denied, &[&format!("$D/{path} is not a regular file")]);
    }
    host.configure(&file_at("missing/sub/a"));
    host.fails(&put("a", "x"), Failed, &["$D/missing does not exist: create it"]);
}

#[test]
fn path_that_others_can_write_is_refused() {
    let host = Host::new(&file_at("etc/sub/a"));
    host.mkdir("etc/sub");
    host.write("etc/sub/a", "old\n");
    for (path, safe) in [("etc", 0o755), ("etc/sub", 0o755), ("etc/sub/a", 0o644)] {
        for bit in [0o020, 0o002] {
            host.chmod(path, safe | bit);
            host.fails(&put("a", "x"), Denied, &[&format!("`chmod go-w $D/{path}`")]);
        }
        host.chmod(path, safe);
    }
    host.chmod("etc/sub", 0o1777);
    host.fails(&put("a", "x"), Denied, &["other users can create files in $D/etc/sub"]);
    host.chmod("etc/sub", 0o755);

    host.chmod("etc", 0o1777);
    if is_root() {
        chown(host.path("etc/sub"), Some(NOBODY), None).unwrap();
        host.fails(&put("a", "x"), Denied, &["$D/etc/sub belongs to user id 65534"]);
        chown(host.path("etc/sub"), Some(0), None).unwrap();
    }
    assert_eq!(host.read("etc/sub/a"), "old\n");
    assert_eq!(host.ok(&put("a", "x")), true, "a sticky ancestor is safe");

    host.configure(&(file_at("etc/sub/a") + "mode = \"0664\"\n"));
    host.ok(&put("a", "y"));
    assert_eq!(host.ok(&put("a", "z")), true, "the config lets the group write");
}

#[test]
fn command_that_others_can_change_is_refused_before_the_write() {
    let command = r#"["$D/etc/link", "-c", "echo ran"]"#;
    let host = Host::new(&format!("{}reload = {command}\n[action.a]\ncommand = {command}\n", file_at("a")));
    host.mkdir("bin");
    host.write("bin/program", "");
    symlink("../bin/program", host.path("etc/link")).unwrap();
    for (path, mode) in [("bin/program", 0o757), ("bin", 0o775), ("etc", 0o777)] {
        host.chmod(path, mode);
        host.fails(&put("a", "x"), Denied, &["cannot run $D/etc/link", &format!("`chmod go-w $D/{path}`")]);
        host.fails(&run("a", &[]), Denied, &[&format!("`chmod go-w $D/{path}`")]);
        host.chmod(path, 0o755);
    }
    assert!(!host.path("a").exists());

    fs::remove_file(host.path("bin/program")).unwrap();
    host.fails(&run("a", &[]), Failed, &["$D/bin/program does not exist"]);
    symlink("/bin/sh", host.path("bin/program")).unwrap();
    assert_eq!(host.ok(&run("a", &[])), "ran", "trusted symlinks are followed");
    if is_root() {
        lchown(host.path("bin/program"), Some(NOBODY), None).unwrap();
        host.fails(&run("a", &[]), Denied, &["$D/bin/program belongs to user id 65534"]);
    }
    fs::remove_file(host.path("bin/program")).unwrap();
    symlink("program", host.path("bin/program")).unwrap();
    host.fails(&run("a", &[]), Failed, &["cannot follow $D/bin/program"]);
}

#[test]
fn root_trusts_only_a_config_and_locks_that_nobody_else_can_change() {
    let host = Host::new(&included("a"));
    host.chmod("picored.toml", 0o666);
    if !is_root() {
        assert_eq!(host.ok(&put("a", "x")), true, "with the daemon's rights, the daemon's config is good enough");
        return;
    }
    host.fails(&put("a", "x"), Denied, &["cannot trust the config", "`chmod go-w $D/picored.toml`"]);
    host.chmod("picored.toml", 0o644);
    host.mkdir("state");
    for path in ["picored.toml", "state"] {
        chown(host.path(path), Some(NOBODY), None).unwrap();
        host.fails(&put("a", "x"), Denied, &[&format!("$D/{path} belongs to user id 65534")]);
        chown(host.path(path), Some(0), None).unwrap();
    }
    assert!(host.listing().is_empty());
}

#[test]
fn drop_ins_are_read_and_must_be_as_trusted_as_the_config() {
    let host = Host::new("");
    host.mkdir("picored.d");
    host.write("picored.d/a.toml", &host.expand(&included("a")));
    host.write("picored.d/b.toml.dpkg-old", &host.expand(&included("b")));
    host.chmod("picored.d/b.toml.dpkg-old", 0o666);
    assert_eq!(host.ok(&put("a", "x")), true);
    host.fails(&put("b", "x"), Denied, &["the config has no [file.b]"]);
    if !is_root() {
        return;
    }
    for (path, open, closed) in
        [("picored.d/a.toml", 0o664, 0o644), ("picored.d", 0o775, 0o755), ("picored.d", 0o1777, 0o755)]
    {
        host.chmod(path, open);
        host.fails(&put("a", "y"), Denied, &["cannot trust the config", &format!("$D/{path}")]);
        host.chmod(path, closed);
        chown(host.path(path), Some(NOBODY), None).unwrap();
        host.fails(&put("a", "y"), Denied, &[&format!("$D/{path} belongs to user id 65534")]);
        chown(host.path(path), Some(0), None).unwrap();
    }
    host.write("elsewhere", "");
    std::os::unix::fs::symlink(host.path("elsewhere"), host.path("picored.d/link.toml")).unwrap();
    host.chmod("elsewhere", 0o666);
    host.fails(&put("a", "y"), Denied, &["`chmod go-w $D/elsewhere`"]);
    host.chmod("elsewhere", 0o644);
    assert_eq!(host.ok(&put("a", "y")), true);
}
