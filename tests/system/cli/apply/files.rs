//! Writing, checking, reloading and rolling back, for whole files and for blocks.

use std::fs;
use std::os::unix::fs::{MetadataExt, chown};

use picored::apply::ErrorKind;
use serde_json::json;

use super::set_acl;
use super::{Host, NOBODY, PAUSE, REJECTED, SERVICE, included, is_root, put, recover};

fn block(name: &str) -> String {
    format!("[file.{name}]\npath = \"$D/etc/hosts\"\nblock = true\nany_text = true{SERVICE}")
}

fn marked(name: &str, text: &str) -> String {
    format!("# BEGIN picored {name}\n{text}# END picored {name}\n")
}

#[test]
fn changed_text_is_checked_and_reloaded_and_unchanged_text_is_not() {
    let host = Host::new(&included("a"));
    for text in ["one", "two"] {
        assert_eq!(host.ok(&put("a", text)), true);
        assert_eq!([host.read("etc/a.conf"), host.read("loaded")], [format!("{text}\n"), format!("{text}\n")]);
        assert_eq!(host.take_log(), "check reload");
    }
    let inode = fs::metadata(host.path("etc/a.conf")).unwrap().ino();
    assert_eq!(host.ok(&put("a", "two\n")), false);
    host.ok(&recover());
    assert_eq!(host.take_log(), "");
    assert_eq!(fs::metadata(host.path("etc/a.conf")).unwrap().ino(), inode);
    assert_eq!(host.listing(), ["a.conf"]);
}

#[test]
fn open_file_keeps_its_text_when_it_is_replaced() {
    let host = Host::new("[file.a]\npath = \"$D/etc/a.json\"\nany_text = true\n");
    host.write("etc/a.json", "old\n");
    let reader = fs::File::open(host.path("etc/a.json")).unwrap();
    assert_eq!(host.ok(&put("a", "new")), true);
    assert_eq!([std::io::read_to_string(reader).unwrap(), host.read("etc/a.json")], ["old\n", "new\n"]);
    assert_eq!(host.listing(), ["a.json"]);
}

#[test]
fn failed_check_restores_the_old_file_without_a_reload() {
    let host = Host::new(&included("a"));
    let parts = ["check of $D/etc/a.conf", "the new file was removed", "exited with 1: invalid-1"];
    host.fails(&put("a", "invalid-1"), ErrorKind::Check, &parts);
    assert!(host.listing().is_empty());
    host.write("etc/a.conf", "old");
    host.fails(&put("a", "invalid-2"), ErrorKind::Check, &["the old file was restored", "invalid-2"]);
    assert_eq!([host.read("etc/a.conf"), host.take_log()], ["old", "check check"]);
    assert_eq!(host.listing(), ["a.conf"]);
}

#[test]
fn failed_reload_is_followed_by_a_reload_with_the_old_file() {
    let host = Host::new(&included("a"));
    host.write("etc/a.conf", "old\n");
    host.fails(&put("a", "fatal-1"), ErrorKind::Failed, &["reload of $D/etc/a.conf", "restored", "fatal-1"]);
    assert_eq!([host.read("etc/a.conf"), host.read("loaded")], ["old\n", "old\n"]);
    assert_eq!(host.take_log(), "check reload reload");
    assert_eq!(host.listing(), [REJECTED, "a.conf"]);
}

#[test]
fn reload_stays_owed_until_one_succeeds() {
    let host = Host::new(&(included("a") + "[file.b]\npath = \"$D/b\"\nany_text = true\n"));
    host.write("etc/a.conf", "old\n");
    host.write("etc/main", "fatal\n");
    host.fails(&put("a", "new"), ErrorKind::Failed, &["could not be reloaded after that either"]);
    host.take_log();
    host.ok(&put("b", "text"));
    assert_eq!(host.take_log(), "", "a broken service does not delay other files");
    host.write("etc/main", "invalid\n");
    host.fails(&recover(), ErrorKind::Check, &["invalid"]);
    assert_eq!(host.take_log(), "check check", "a config that fails its check is never loaded");
    fs::remove_file(host.path("etc/main")).unwrap();
    assert_eq!(host.ok(&put("a", "old")), true);
    assert_eq!([host.take_log(), host.read("loaded")], ["check reload", "old\n"]);
    assert_eq!(host.listing(), ["a.conf"]);
}

#[test]
fn hanging_check_times_out_and_restores_the_old_file() {
    let host = Host::new(
        "[file.a]\npath = \"$D/etc/a\"\nany_text = true\ncheck = [\"/bin/sleep\", \"600\"]\ntimeout = \"100ms\"\n",
    );
    host.write("etc/a", "old\n");
    host.fails(&put("a", "new"), ErrorKind::Timeout, &["check of $D/etc/a", "timeout of 100ms"]);
    assert_eq!(host.read("etc/a"), "old\n");
}

#[test]
fn owner_and_mode_come_from_the_config_then_the_old_file_then_the_default() {
    let host = Host::new(&included("a"));
    let attributes =
        || fs::metadata(host.path("etc/a.conf")).map(|it| (it.mode() & 0o7777, it.uid(), it.gid())).unwrap();
    host.ok(&put("a", "one"));
    assert_eq!(attributes().0, 0o644);
    host.chmod("etc/a.conf", 0o640);
    if is_root() {
        chown(host.path("etc/a.conf"), Some(1234), Some(5678)).unwrap();
    }
    let old = attributes();
    host.ok(&put("a", "two"));
    assert_eq!(attributes(), old);

    let owner = if is_root() { "owner = \"nobody\"\ngroup = \"root\"\n" } else { "" };
    host.configure(&format!("{}mode = \"0600\"\n{owner}", included("a")));
    host.fails(&put("a", "invalid"), ErrorKind::Check, &[]);
    assert_eq!(attributes(), old);
    host.take_log();
    assert_eq!(host.ok(&put("a", "two")), false);
    assert_eq!(attributes(), if is_root() { (0o600, NOBODY, 0) } else { (0o600, old.1, old.2) });
    assert_eq!(host.take_log(), "");

    host.configure(&(included("a") + "group = \"no-such-group\"\n"));
    host.fails(&put("a", "three"), ErrorKind::Failed, &["/etc/group has no group no-such-group"]);
}

#[test]
fn file_keeps_its_own_acl_and_gains_none_from_its_directory() {
    let host = Host::new(&(included("a") + &included("b") + &included("c")));
    let acl = |name: &str| {
        let mut value = [0; 256];
        rustix::fs::getxattr(host.path(name), "system.posix_acl_access", &mut value)
            .ok()
            .map(|len| value[..len].to_vec())
    };
    host.write("etc/a.conf", "old\n");
    host.write("etc/b.conf", "old\n");
    set_acl(&host.path("etc/b.conf"), "access", 4);
    let own = acl("etc/b.conf").unwrap();
    set_acl(&host.path("etc"), "default", 6);
    for name in ["a", "b", "c"] {
        host.ok(&put(name, "new"));
    }
    assert_eq!(["etc/a.conf", "etc/b.conf", "etc/c.conf"].map(acl), [None, Some(own), None]);
}

#[test]
fn files_that_share_a_check_take_turns() {
    let host = Host::new(&(included("a") + &included("b")));
    host.write("on-check", PAUSE);
    let first = host.start(&put("a", "invalid"));
    host.wait_for("started");
    let second = host.start(&put("b", "good"));
    host.wait_until_blocked(&second);
    host.write("go", "");
    assert_eq!(first.response().unwrap_err().kind, ErrorKind::Check);
    assert_eq!(second.response(), Ok(json!(true)));
    assert_eq!([host.read("loaded"), host.take_log()], ["good\n", "check check reload"]);
}

#[test]
fn waiting_request_is_abandoned_when_its_caller_has_gone() {
    let host = Host::new(&included("a"));
    host.write("on-check", PAUSE);
    let first = host.start(&put("a", "first"));
    host.wait_for("started");
    let mut stale = host.start(&put("a", "stale"));
    host.wait_until_blocked(&stale);
    stale.stream.shutdown(std::net::Shutdown::Both).unwrap();
    host.write("go", "");
    first.response().unwrap();
    stale.child.wait().unwrap();
    assert_eq!(host.read("etc/a.conf"), "first\n");
}

#[test]
fn block_keeps_every_byte_outside_its_markers() {
    let host = Host::new(&block("a"));
    let (top, bottom): (&[u8], &[u8]) = (b"127.0.0.1 caf\xe9\r\n\0\n", b"\n\xff no newline");
    let whole = |text: &str| [top, marked("a", text).as_bytes(), bottom].concat();
    host.write("etc/hosts", "");
    fs::write(host.path("etc/hosts"), whole("old\nlines\n")).unwrap();
    assert_eq!(host.ok(&put("a", "new")), true);
    assert_eq!(host.ok(&put("a", "new")), false);
    assert_eq!(fs::read(host.path("etc/hosts")).unwrap(), whole("new\n"));
    assert_eq!(host.ok(&json!({ "read": { "file": "a" } })), "new\n");
}

#[test]
fn markers_without_a_space_are_the_same_block() {
    let host = Host::new(&block("a"));
    host.write("etc/hosts", "#BEGIN picored a\nold\n#END picored a\n");
    host.ok(&put("a", "new"));
    assert_eq!(host.read("etc/hosts"), "#BEGIN picored a\nnew\n#END picored a\n");
}

#[test]
fn concurrent_blocks_of_one_file_are_all_created() {
    let names = ["a", "b", "c", "d"];
    let host = Host::new(&names.map(block).concat());
    host.write("etc/hosts", "127.0.0.1 localhost");
    host.fails(&put("a", "invalid"), ErrorKind::Check, &[]);
    assert_eq!(host.read("etc/hosts"), "127.0.0.1 localhost");
    for server in names.map(|name| host.start(&put(name, name))) {
        server.response().unwrap();
    }
    let rest = names.iter().fold(host.read("etc/hosts"), |text, name| {
        assert!(text.contains(&marked(name, &format!("{name}\n"))), "{text}");
        text.replace(&marked(name, &format!("{name}\n")), "")
    });
    assert_eq!(rest, "127.0.0.1 localhost\n");
}

#[test]
fn rollback_of_a_block_keeps_a_concurrent_edit() {
    let host = Host::new(&block("a"));
    host.write("etc/hosts", &marked("a", "old\n"));
    host.write("on-check", "echo edit >> etc/hosts");
    host.fails(&put("a", "invalid"), ErrorKind::Check, &[]);
    assert_eq!(host.read("etc/hosts"), marked("a", "old\n") + "edit\n");
}

#[test]
fn damaged_and_injected_markers_are_refused() {
    let host = Host::new(&block("a"));
    host.fails(&put("a", "x\n# END picored a\noutside"), ErrorKind::Shape, &["line 2"]);
    host.fails(&put("a", "; BEGIN picored b"), ErrorKind::Shape, &["line 1"]);
    let damaged = "top\n# BEGIN picored a\nthe operator's own\n";
    host.write("etc/hosts", damaged);
    host.fails(&put("a", "x"), ErrorKind::Failed, &["$D/etc/hosts", "line 2", "`# END picored a`"]);
    assert_eq!([host.read("etc/hosts"), host.take_log()], [damaged, ""]);
}

#[test]
fn bind_mounted_file_is_written_in_place() {
    let mut host = Host::new(&block("a"));
    host.write("etc/hosts", "");
    host.write("mounted", "top\n");
    if !host.bind_mount("mounted", "etc/hosts") {
        return;
    }
    host.ok(&put("a", "a rather long line"));
    host.ok(&put("a", "short"));
    host.fails(&put("a", "invalid"), ErrorKind::Check, &["restored"]);
    assert_eq!(host.read("mounted"), format!("top\n{}", marked("a", "short\n")));
    assert_eq!(host.listing(), ["hosts"]);
}
