//! The effects of an application's checks.

use std::fs;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use picored_core::types::status::Status;
use picored_testkit::node::{Line, program};
use picored_testkit::site::{Site, free_address};
use picored_testkit::wait::found;
use picored_testkit::website::{Answer, Website};
use rustix::process::Signal;
use serde_json::Value;
use tokio::io::AsyncWriteExt;
use tokio::net::TcpListener;

#[tokio::test]
async fn an_application_that_accepts_and_hangs_goes_down_within_fall_checks() {
    const FALL: usize = 3;
    let site = Site::new();
    // It is good at first, and then hangs for exactly as many checks as are needed.
    let hangs = 2..2 + FALL;
    let website = Website::start(move |n| if hangs.contains(&n) { Answer::Never } else { Answer::Good }).await;
    let more = format!("interval = \"200ms\"\ntimeout = \"3s\"\nrise = 2\nfall = {FALL}");
    let node = site.start(&site.setup("n1", "127.0.0.1:0").app(&website, "192.0.2.1", &more));
    let verdicts = node.logs("up, down and up", 3, |line| line["target"] == "picored::health").await;
    let states: Vec<_> = verdicts.iter().map(|line| line["state"].as_str().unwrap()).collect();
    assert_eq!(states, ["up", "down", "up"]);
    assert_eq!(verdicts[1]["reason"], Value::from("timed out after 3s waiting for the response"));
    assert_eq!(website.swallowed(), FALL);
}

#[tokio::test]
async fn applications_of_one_node_go_down_and_return_each_by_itself() {
    let site = Site::new();
    let website = Website::start(|_| Answer::Good).await;
    // A database and a mail server: the check only needs a connection.
    let (database_at, mail_at) = (free_address("127.0.0.1"), free_address("127.0.0.1"));
    let database = TcpListener::bind(database_at).await.unwrap();
    let mail = TcpListener::bind(mail_at).await.unwrap();
    let quick = "interval = \"200ms\"\ntimeout = \"5s\"\nrise = 1\nfall = 2";
    let owner = site.setup("n1", "127.0.0.1:0").app(&website, "192.0.2.1", quick);
    let owner = owner.tcp_app("db", database_at, quick).tcp_app("mail", mail_at, quick);
    let owner = site.start(&owner);
    let peer = site.start(&site.setup("n2", "127.0.0.1:0").seed(owner.address().await));

    // The peer knows the state that the owner reports for each.
    let states = |expected: [(&'static str, &'static str); 3]| {
        move |status: &Status| {
            let owner = status.members.iter().find(|member| member.name == "n1")?;
            let held: Vec<_> = owner.apps.iter().map(|app| (app.name.as_str(), app.state.as_str())).collect();
            (held == expected).then_some(())
        }
    };
    peer.shows("all up", states([("db", "up"), ("mail", "up"), ("www", "up")])).await;
    drop(database);
    peer.shows("db down", states([("db", "down"), ("mail", "up"), ("www", "up")])).await;
    drop(mail);
    peer.shows("mail down too", states([("db", "down"), ("mail", "down"), ("www", "up")])).await;
    let _database = TcpListener::bind(database_at).await.unwrap();
    peer.shows("db up again", states([("db", "up"), ("mail", "down"), ("www", "up")])).await;

    let downs =
        owner.logs("both failures", 2, |line| line["target"] == "picored::health" && line["state"] == "down").await;
    assert_eq!(downs.len(), 2, "{downs:?}");
    assert!(downs.iter().all(|line| line["reason"] == "connection refused"), "{downs:?}");
}

/// Waits for the id of a process that is written into `file`, and removes the file.
async fn process(site: &Site, file: &Path) -> PathBuf {
    let read = async || fs::read_to_string(file).ok().filter(|text| text.ends_with('\n'));
    let pid = site.until("a command runs", found(read)).await;
    fs::remove_file(file).unwrap();
    Path::new("/proc").join(pid.trim())
}

#[tokio::test]
async fn a_command_is_a_check_and_ends_with_it() {
    let site = Site::new();
    let (flag, pid) = (site.path("flag"), site.path("pid"));
    fs::write(&flag, "").unwrap();
    let script = format!("test -e '{}' && exit 0; echo the flag is gone; exit 2", flag.display());
    let quick = "interval = \"100ms\"\ntimeout = \"30s\"\nrise = 1\nfall = 2";
    let checked = |script: &str| {
        let setup = site.setup("n1", "127.0.0.1:0");
        setup.app_checked(&format!("{{ exec = [\"/bin/sh\", \"-c\", \"{script}\"] }}"), quick)
    };
    let node = site.start(&checked(&script));
    node.logs("up", 1, |line| line["target"] == "picored::health" && line["state"] == "up").await;
    fs::remove_file(&flag).unwrap();
    let down = node.logs("down", 1, |line| line["target"] == "picored::health" && line["state"] == "down").await;
    assert_eq!(down[0]["reason"], "exited with 2: the flag is gone");

    // A running command is killed when its check is removed, and when the daemon ends.
    let hangs = checked(&format!("echo $$ > '{}'; exec sleep 1000", pid.display()));
    site.write(&hangs);
    assert_eq!(node.reload(&[]).await.0, Some(0));
    let running = process(&site, &pid).await;
    site.write(&site.setup("n1", "127.0.0.1:0"));
    assert_eq!(node.reload(&[]).await.0, Some(0));
    let gone = async || (!running.exists()).then_some(());
    site.until("it is killed and reaped", found(gone)).await;
    let children = format!("/proc/{0}/task/{0}/children", node.pid());
    assert_eq!(fs::read_to_string(children).unwrap_or_default(), "", "none is left, dead or alive");

    site.write(&hangs);
    assert_eq!(node.reload(&[]).await.0, Some(0));
    let running = process(&site, &pid).await;
    node.signal(Signal::TERM);
    assert!(node.end().await.status.success());
    // The system reaps it now.
    let killed = async || {
        let stat = fs::read_to_string(running.join("stat")).unwrap_or_default();
        (stat.is_empty() || stat.contains(") Z ")).then_some(())
    };
    site.until("it is killed", found(killed)).await;
}

/// Makes the kernel give the process its children's orphans, as it does with process 1.
#[allow(unsafe_code)]
fn inherit_orphans(command: &mut Command) {
    let inherit = || Ok(rustix::process::set_child_subreaper(Some(rustix::process::getpid()))?);
    // SAFETY: `inherit` runs between fork and exec; it makes two system calls, takes no lock and allocates nothing.
    unsafe { command.pre_exec(inherit) };
}

#[tokio::test]
async fn orphans_of_a_command_are_reaped() {
    let site = Site::new();
    let pid = site.path("pid");
    // The command waits until the process that it leaves behind has started, and ends. That process has its own
    // session, in which nothing kills it.
    let script = format!("{{ setsid sh -c 'echo $$ > {}; echo' & }} | read heard; exit 0", pid.display());
    let quick = "interval = \"100ms\"\ntimeout = \"30s\"\nrise = 1\nfall = 1";
    let setup = site.setup("n1", "127.0.0.1:0");
    let setup = setup.app_checked(&format!("{{ exec = [\"/bin/sh\", \"-c\", \"{script}\"] }}"), quick);
    let mut command = Command::new(program());
    inherit_orphans(&mut command);
    let node = site.start_by(command, &setup);
    for _ in 0..3 {
        let orphan = process(&site, &pid).await;
        site.until("it is reaped", found(async || (!orphan.exists()).then_some(()))).await;
    }
    // The daemon still gets the exit status of its own children.
    let verdicts = node.logged(|line| line["target"] == "picored::health");
    assert!(verdicts.iter().all(|line| line["state"] == "up"), "{verdicts:?}");
}

#[tokio::test]
async fn an_application_that_beats_can_report_its_failure() {
    let site = Site::new();
    let node = site.start(&site.setup("n1", "127.0.0.1:0").app_checked("{ ttl = \"1s\" }", ""));
    let is = |wanted: &'static str| move |status: &Status| (status.members[0].apps[0].state == wanted).then_some(());
    let late = node.logs("that it is late", 1, |line| line["target"] == "picored::health").await;
    assert_eq!((&late[0]["state"], &late[0]["reason"]), (&Value::from("down"), &Value::from("no beat within 1s")));
    // From here on no beat is late, however slow the machine is.
    site.write(&site.setup("n1", "127.0.0.1:0").app_checked("{ ttl = \"10m\" }", ""));
    assert_eq!(node.reload(&[]).await.0, Some(0));
    let silent = (Some(0), String::new(), String::new());
    assert_eq!(node.told(&["beat", "www"]).await, silent);
    node.logs("up", 1, |line| line["target"] == "picored::health" && line["state"] == "up").await;
    let (code, text, _) = node.told(&["beat", "www", "--fail", "--reason", "a b&\u{1b}c", "--json"]).await;
    let answer: Value = serde_json::from_str(&text).unwrap();
    assert_eq!((code, answer), (Some(0), serde_json::json!({ "app": "www", "state": "down" })));
    node.shows("www down", is("down")).await;
    let told =
        |line: &picored_testkit::node::Line| line["reason"].as_str().is_some_and(|reason| reason.starts_with("a b&"));
    let failed = node.logs("why", 1, told).await;
    assert!(!failed[0]["reason"].as_str().unwrap().contains('\u{1b}'), "{failed:?}");

    let (code, _, error) = node.told(&["beat", "shop"]).await;
    assert!(code == Some(1) && error.ends_with("error: this server has no application shop; it has www\n"), "{error}");
    let asked = "{ tcp = \"127.0.0.1:1\" }";
    site.write(&site.setup("n1", "127.0.0.1:0").app_checked(asked, ""));
    assert_eq!(node.reload(&[]).await.0, Some(0));
    let (code, _, error) = node.told(&["beat", "www"]).await;
    let refusal = "error: this server checks www itself: beats count where the config has check = { ttl = \"30s\" }\n";
    assert!(code == Some(1) && error.ends_with(refusal), "{error}");
}

#[tokio::test]
async fn maintenance_recognizes_a_server_or_a_time_in_place_of_the_application() {
    let site = Site::cold();
    let node = site.start(&site.setup("n1", "127.0.0.1:0").app_checked("{ ttl = \"1h\" }", ""));
    node.sees(&["n1"]).await;
    for (words, code, end) in [
        (&["on", "n1"][..], 2, "--server n1"),
        (&["on", "--wait", "30s"], 2, "--wait=30s"),
        (&["on", "shop"], 1, "shop"),
    ] {
        let (found, _, error) = node.told(&[&["maintenance"], words].concat()).await;
        assert!(found == Some(code) && error.contains(end), "{words:?}: {found:?}, {error}");
    }
}

#[tokio::test]
async fn frozen_service_stays_down_through_a_restart_and_a_reload_until_it_is_forgotten() {
    let site = Site::new();
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let quick = "interval = \"200ms\"\ntimeout = \"1s\"\nrise = 1\nfall = 1";
    let setup = site.setup("n1", "127.0.0.1:0").tcp_app("mail", listener.local_addr().unwrap(), quick);
    let is_verdict = |line: &Line| line["target"] == "picored::health";

    // The service greets its first clients, and then accepts no more.
    let node = site.start(&setup);
    for _ in 0..3 {
        let (mut stream, _) = site.until("a check", listener.accept()).await.unwrap();
        stream.write_all(b"220 mail.example.org\r\n").await.unwrap();
    }
    node.logs("the failure", 1, |line| is_verdict(line) && line["state"] == "down").await;
    node.signal(Signal::TERM);
    node.end().await;

    let node = site.start(&setup);
    let first = node.logs("a verdict", 1, is_verdict).await.remove(0);
    assert_eq!(first["state"], "down");
    assert!(first["reason"].as_str().unwrap().contains("run `picored reload --forget`"), "{first:?}");

    assert_eq!(node.reload(&[]).await.0, Some(0));
    node.signal(Signal::TERM);
    node.end().await;
    let node = site.start(&setup);
    assert_eq!(node.logs("a verdict", 1, is_verdict).await[0]["state"], "down");

    assert_eq!(node.reload(&["--forget"]).await.0, Some(0));
    node.logs("its return", 1, |line| is_verdict(line) && line["state"] == "up").await;
    node.signal(Signal::TERM);
    node.end().await;

    let node = site.start(&setup);
    assert_eq!(node.logs("a verdict", 1, is_verdict).await[0]["state"], "up");
}
