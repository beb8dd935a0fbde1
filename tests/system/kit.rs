//! Tests of the kit in `tests/kit`: its fixed environment, and waits that notice a dead process.

use std::os::unix::fs::MetadataExt;
use std::process::{Command, Stdio};
use std::{env, fs};

use picored_testkit::environment::like_a_desktop;
use picored_testkit::paths;
use picored_testkit::process::Process;
use picored_testkit::site::Site;
use picored_testkit::wait::{CEILING, until_done};
use rustix::process::Signal;

fn shell(script: &str) -> Process {
    Process::new(Command::new("sh").args(["-c", script]).stdin(Stdio::piped()).spawn().unwrap())
}

#[test]
fn the_environment_of_the_user_does_not_reach_a_test() {
    const CHILD: &str = "PICORED_TEST_ENVIRONMENT";
    let directory = tempfile::tempdir().unwrap();
    if env::var_os(CHILD).is_none() {
        let mut command = Command::new(env::current_exe().unwrap());
        command.args(["--exact", std::thread::current().name().unwrap()]).env(CHILD, "1");
        command.env("HOME", "/nonexistent").env("XDG_CONFIG_HOME", "/nonexistent").env("LC_ALL", "de_DE");
        let child = like_a_desktop(&mut command).output().unwrap();
        assert!(String::from_utf8_lossy(&child.stdout).contains(" 1 passed"), "{child:?}");
        return;
    }
    assert_eq!(directory.path().metadata().unwrap().mode() & 0o777, 0o755);
    for name in ["http_proxy", "HTTPS_PROXY", "XDG_CONFIG_HOME", "LC_ALL"] {
        assert_eq!(env::var_os(name), None, "{name}");
    }
    assert_eq!(["TZ", "LANG"].map(|name| env::var(name).unwrap()), ["UTC", "C.UTF-8"]);
    assert!(env::home_dir().unwrap().starts_with(paths::cache()));
}

#[test]
#[should_panic(expected = "(sh) exited with code 3 before this: an answer")]
fn a_blocking_wait_ends_when_a_process_fails() {
    let _server = shell("exit 3");
    until_done(CEILING, "an answer", || false);
}

#[tokio::test]
#[should_panic(expected = "exited with code 1 before this: n1 logs")]
async fn a_wait_for_one_node_ends_when_another_fails() {
    let site = Site::cold();
    let n1 = site.start(&site.setup("n1", "127.0.0.1:0"));
    let _at_the_same_port = site.start(&site.setup("n2", n1.address().await));
    n1.notices("member-up", "n2").await;
}

#[tokio::test]
#[should_panic(expected = "the node ended before this: n1 shows")]
async fn a_wait_for_a_status_ends_with_its_node() {
    let site = Site::cold();
    let node = site.start(&site.setup("n1", "127.0.0.1:0"));
    node.signal(Signal::KILL);
    node.sees(&["n1", "n2"]).await;
}

#[test]
fn a_wait_ignores_expected_exits_and_the_processes_of_other_tests() {
    let (finished, killed) = (shell("exit 0"), shell("read line"));
    killed.signal(Signal::KILL);
    let foreign = std::thread::spawn(|| shell("exit 1")).join().unwrap();
    let is_zombie =
        |process: &Process| fs::read_to_string(format!("/proc/{}/stat", process.id())).unwrap().contains(") Z ");
    until_done(CEILING, "all have ended", || [&finished, &killed, &foreign].into_iter().all(is_zombie));
    let mut results = [false, true].into_iter();
    until_done(CEILING, "the second check", || results.next().unwrap());
}
