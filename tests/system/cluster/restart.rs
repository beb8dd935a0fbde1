//! A daemon starts again without having left, on a full disk, and with a journal of a newer version. Another one has
//! its program replaced while it runs.

use std::fs;
use std::process::Command;

use picored_core::types::status::Status;
use picored_testkit::node::{Line, alive, is, is_event, on_a_full_disk};
use picored_testkit::site::{Setup, Site, fixture};
use rustix::process::Signal;

use super::upgrade::stop;

/// The setup of a node that has run once.
async fn lived(site: &Site) -> Setup {
    let setup = site.setup("n1", "127.0.0.1:0");
    let node = site.start(&setup);
    node.sees(&["n1"]).await;
    stop(node).await;
    setup
}

#[tokio::test]
async fn a_restart_is_no_leave() {
    let site = Site::new().on_lan();
    let one = site.start(&site.setup("n1", "127.0.0.1:0"));
    let setup = site.setup("n2", "127.0.0.1:0").seed(one.address().await);
    let two = site.start(&setup);
    one.sees(&["n1", "n2"]).await;
    let before = two.generation().await;
    two.signal(Signal::USR1);
    let ended = two.end().await;
    assert_eq!(ended.status.code(), Some(0), "{}", ended.stderr);

    let _two = site.start(&setup);
    let is_back = |status: &Status| alive(status, "n2").filter(|now| *now > before);
    one.shows("the next life of n2", is_back).await;
    assert!(one.logged(|line| is_event(line, "member-left", "n2")).is_empty(), "{}", site.last_lines());
}

#[tokio::test]
async fn checks_outlast_a_restart_but_no_crash_or_change() {
    let site = Site::new();
    let setup = |ttl: &str| site.setup("n1", "127.0.0.1:0").app_checked(&format!("{{ ttl = \"{ttl}\" }}"), "rise = 1");
    let state = |status: &Status| Some(status.members.first()?.apps.first()?.state.clone());
    let mut node = site.start(&setup("10m"));
    node.sees(&["n1"]).await;
    for (signal, ttl, expected) in
        [(Signal::USR1, "10m", "up"), (Signal::KILL, "10m", "unknown"), (Signal::USR1, "20m", "unknown")]
    {
        assert_eq!(node.told(&["beat", "www"]).await.0, Some(0));
        node.shows("www as up", |status| state(status).filter(|state| state == "up")).await;
        node.signal(signal);
        node.end().await;
        node = site.start(&setup(ttl));
        assert_eq!(node.shows("www", state).await, expected);
    }
}

#[tokio::test]
async fn a_node_starts_on_a_full_disk() {
    let site = Site::new();
    let setup = lived(&site).await;
    // The generation is from long ago.
    let generation = site.path("n1.state/generation");
    fs::write(&generation, "1\n").unwrap();
    let node = site.start_by(on_a_full_disk(), &setup);
    node.joined().await;
    node.sees(&["n1"]).await;
    let names = |line: &Line, file: &str| line["error"].as_str().is_some_and(|error| error.contains(file));
    for file in ["n1.state/lock", "n1.state/generation"] {
        assert_eq!(node.logged(|line| line["level"] == "ERROR" && names(line, file)).len(), 1, "{file}");
    }
    stop(node).await;
    assert_eq!(fs::read_to_string(&generation).unwrap(), "1\n");
}

#[tokio::test]
async fn a_node_starts_with_a_damaged_state_dir_and_logs_it() {
    let site = Site::new();
    let setup = lived(&site).await;
    let files = ["generation", "node.key", "members", "maintenance", "picored.lock"];
    for file in files {
        fs::write(site.path("n1.state").join(file), [0xff; 9]).unwrap();
    }
    let node = site.start(&setup);
    node.joined().await;
    node.sees(&["n1"]).await;
    for file in files {
        let told =
            node.logged(|line| line["level"] == "ERROR" && line.to_string().contains(&format!("n1.state/{file}")));
        assert_eq!(told.len(), 1, "{file}: {told:?}");
        assert!(!told[0].to_string().contains("keygen"), "{told:?}");
    }
    stop(node).await;
}

#[tokio::test]
async fn a_node_starts_with_a_newer_journal_and_leaves_it_alone() {
    let site = Site::new();
    let setup = lived(&site).await;
    let (journal, later) = (site.path("n1.state/journal"), "picored journal 99\nanything");
    fs::write(&journal, later).unwrap();
    let node = site.start(&setup);
    node.sees(&["n1"]).await;
    let told = node.logs("why", 1, |line| is(line, "picored::store", "the journal cannot be used")).await;
    assert!(told[0]["error"].as_str().unwrap().contains("has version 99"), "{told:?}");
    stop(node).await;
    assert_eq!(fs::read_to_string(&journal).unwrap(), later);
}

#[tokio::test]
async fn a_daemon_compiles_with_its_own_program_after_an_update() {
    let site = Site::cold();
    // The folder is on the program's file system, because it gets a hard link to the program.
    let folder = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    let installed = folder.path().join("picored");
    fs::hard_link(env!("CARGO_BIN_EXE_picored"), &installed).unwrap();
    let setup = site.setup("n1", "127.0.0.1:0");
    let node = site.start_by(Command::new(&installed), &setup);
    node.sees(&["n1"]).await;
    fs::remove_file(&installed).unwrap();
    fs::write(&installed, "the next version").unwrap();
    site.write(&setup.handler("told", &fixture("ok"), ""));
    assert_eq!(node.reload(&[]).await, (Some(0), "handler told: added\napplied\n".into(), String::new()));
    stop(node).await;
}
