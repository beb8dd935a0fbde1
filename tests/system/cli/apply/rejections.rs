//! A text that has failed its reload is not tried again, because a dead service accepts anything.

use std::fs;

use picored::apply::ErrorKind::Failed;

use super::{Host, REJECTED, included, put, recover};

/// A service that dies of the word `fatal`, and whose reload succeeds without effect from then on.
fn fragile_service() -> Host {
    let host = Host::new(
        r#"[file.a]
        path = "$D/etc/a.conf"
        lines = ["{word}"]
        reload = ["/bin/sh", "-c", """cd $D; echo reload >> log; [ -e running ] || exit 0
            if grep fatal etc/a.conf; then rm running; exit 1; fi"""]
        "#,
    );
    host.write("running", "");
    host.ok(&put("a", "good"));
    host.fails(&put("a", "good\nfatal"), Failed, &["the old file was restored"]);
    host.take_log();
    host
}

#[test]
fn change_that_killed_the_service_is_not_written_again() {
    let host = fragile_service();
    for text in ["good\nfatal", "other\nfatal"] {
        host.ok(&recover());
        host.fails(
            &put("a", text),
            Failed,
            &["not tried again", &format!("delete $D/etc/{REJECTED}"), "with 1: fatal"],
        );
        assert_eq!(host.ok(&put("a", "good")), false);
    }
    assert_eq!([host.read("etc/a.conf"), host.take_log()], ["good\n", ""]);
}

#[test]
fn rejection_ends_with_another_text_or_with_its_record() {
    let host = fragile_service();
    assert_eq!(host.listing(), [REJECTED, "a.conf"]);
    assert_eq!(host.ok(&put("a", "good\ncorrected")), true);
    assert_eq!(host.listing(), ["a.conf"]);

    let host = fragile_service();
    fs::remove_file(host.path("etc").join(REJECTED)).unwrap();
    assert_eq!(host.ok(&put("a", "good\nfatal")), true);
}

#[test]
fn crash_before_the_rollback_does_not_leave_the_rejected_text() {
    for request in [recover(), put("a", "good\nfatal")] {
        let host = fragile_service();
        host.write("etc/.a.conf.a.picored-old", "good\n");
        host.write("etc/a.conf", "good\nfatal\n");
        host.fails(&request, Failed, &["with 1: fatal"]);
        assert_eq!(host.read("etc/a.conf"), "good\n");
        assert_eq!(host.listing(), [REJECTED, "a.conf"]);
    }
}

#[test]
fn text_is_not_blamed_if_the_old_one_fails_too() {
    let host = Host::new(&included("a"));
    host.ok(&put("a", "old"));
    host.write("etc/main", "fatal\n");
    host.fails(&put("a", "new"), Failed, &["could not be reloaded after that either"]);
    fs::remove_file(host.path("etc/main")).unwrap();
    assert_eq!(host.ok(&put("a", "new")), true);
}

fn recovery(text: &str) -> serde_json::Value {
    serde_json::json!({"put": {"file": "a", "text": text, "recovery": true}})
}

#[test]
fn rejection_outlasts_a_recovery_that_lacks_its_lines() {
    let host = fragile_service();
    assert_eq!(host.ok(&recovery("other")), true);
    host.fails(&put("a", "other\nfatal"), Failed, &["not tried again"]);
    assert_eq!([host.read("etc/a.conf"), host.take_log()], ["other\n", "reload"]);
}

#[test]
fn failed_recovery_does_not_replace_the_rejection() {
    let host = fragile_service();
    host.write("running", "");
    host.fails(&recovery("alsofatal"), Failed, &["the old file was restored"]);
    host.fails(&put("a", "good\nfatal"), Failed, &["not tried again"]);
}

#[test]
fn recovery_that_loads_the_rejected_lines_ends_the_rejection() {
    let host = fragile_service();
    assert_eq!(host.ok(&recovery("good\nfatal")), true);
    assert_eq!(host.listing(), ["a.conf"]);
}
