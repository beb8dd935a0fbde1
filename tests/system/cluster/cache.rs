//! Compiled handlers are kept over a restart, and damaged ones are replaced. Neither a problem of the cache nor a
//! limit on the address space stops a handler.

use std::fs::{self, OpenOptions};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use picored::handler::Limits;
use picored_testkit::node::{Line, has_ended, program};
use picored_testkit::site::{Setup, Site, fixture};
use picored_testkit::support::{done, handler, host_in, run};
use picored_testkit::website::{Answer, Website};
use rustix::process::Signal;

/// The only entry of the cache.
fn entry(setup: &Setup) -> PathBuf {
    let listing = fs::read_dir(setup.state_dir.join("cache")).unwrap();
    let paths: Vec<_> = listing.map(|item| item.unwrap().path()).collect();
    assert_eq!(paths.len(), 1, "{paths:?}");
    paths.into_iter().next().unwrap()
}

fn stamp(path: &Path) -> (u64, u64, i64, i64) {
    let found = fs::metadata(path).unwrap();
    (found.ino(), found.size(), found.mtime(), found.mtime_nsec())
}

/// Starts the node once, and returns its log lines about compiling and the cache.
async fn start_once(site: &Site, setup: &Setup) -> Vec<String> {
    let node = site.start(setup);
    node.shows_handler("told", "ready", |handler| handler.state == "ready").await;
    node.signal(Signal::TERM);
    let ended = node.end().await;
    assert_eq!(ended.status.code(), Some(0));
    let message = |line: &Line| line["message"].as_str().unwrap_or_default().to_owned();
    ended.lines.iter().map(message).filter(|text| text.contains("compiled") || text.contains("cache")).collect()
}

#[tokio::test]
async fn a_copied_cache_is_used_with_its_node_key() {
    let site = Site::new();
    let setup = site.setup("n1", "127.0.0.1:0").handler("told", &fixture("ok"), "");
    assert_eq!(start_once(&site, &setup).await, [""; 0]);
}

#[tokio::test]
async fn code_is_compiled_once_and_again_when_it_is_damaged() {
    let site = Site::cold();
    let setup = site.setup("n1", "127.0.0.1:0").handler("told", &fixture("ok"), "");
    assert_eq!(start_once(&site, &setup).await, ["handler compiled"]);
    let path = entry(&setup);
    let fresh = stamp(&path);

    assert_eq!(start_once(&site, &setup).await, [""; 0]);
    assert_eq!(stamp(&path), fresh);

    let file = OpenOptions::new().write(true).open(&path).unwrap();
    file.set_len(fresh.1 / 2).unwrap();
    let said = start_once(&site, &setup).await;
    assert!(said[0].contains("cut short") && said[1..] == ["handler compiled"], "{said:?}");
    assert_eq!((entry(&setup), stamp(&path).1), (path.clone(), fresh.1));
    assert_eq!(start_once(&site, &setup).await, [""; 0]);

    // A changed bit in the code, which only its MAC shows.
    let mut bytes = fs::read(&path).unwrap();
    let middle = bytes.len() / 2;
    bytes[middle] ^= 1;
    fs::write(&path, bytes).unwrap();
    let said = start_once(&site, &setup).await;
    assert!(said[0].contains("MAC is wrong") && said[1..] == ["handler compiled"], "{said:?}");
    assert_eq!(start_once(&site, &setup).await, [""; 0]);
}

#[tokio::test]
async fn code_that_is_truncated_while_mapped_is_compiled_again() {
    let cache = tempfile::tempdir().unwrap();
    let limits = Limits { quiet: Duration::from_secs(60), ..Limits::default() };
    let loaded = host_in(cache.path(), limits).load(&handler(fixture("ok"))).await.unwrap();
    assert_eq!(done(run(&loaded).await), "done");
    for entry in fs::read_dir(&cache).unwrap() {
        fs::write(entry.unwrap().path(), "").unwrap();
    }
    assert_eq!(done(run(&loaded).await), "done");
}

#[tokio::test]
async fn handlers_run_concurrently_in_2_gib_of_address_space() {
    const ON: &str = "on = [\"reconcile\"]\ntimeout = \"60s\"";
    const HANDLERS: usize = 16;
    const APPS: usize = 4;
    let site = Site::cold();
    let mut setup = site.setup("n1", "127.0.0.1:0");
    let website = Website::start(|_| Answer::Good).await;
    for number in 0..APPS {
        setup = setup.app_called(&format!("app{number}"), &website, "192.0.2.1", "rise = 1");
    }
    for number in 0..HANDLERS {
        let keys = format!("{ON}\nconfig.milliseconds = \"2000\"");
        setup = setup.handler(&format!("sleep{number}"), &fixture("sleep"), &keys);
    }
    setup = setup.handler("grows", &fixture("bomb-memory"), &format!("{ON}\napps = [\"app0\"]"));
    let mut command = Command::new("sh");
    command.args(["-c", "ulimit -v 2097152 && exec \"$0\" \"$@\""]).arg(program());
    let node = site.start_by(command, &setup);

    for number in 0..HANDLERS {
        let ends = node.logs("its runs", APPS, |line| has_ended(line, &format!("sleep{number}"))).await;
        assert!(ends.iter().all(|line| line["ended_as"] == "done"), "{ends:?}");
    }
    let ends = node.logs("the end of its growth", 1, |line| has_ended(line, "grows")).await;
    assert!(format!("{ends:?}").contains("bytes of memory; the limit is 67108864"), "{ends:?}");
}

#[tokio::test]
async fn a_node_with_mapped_code_has_few_mappings() {
    let site = Site::new();
    let node = site.start(&site.setup("n1", "127.0.0.1:0").handler("told", &fixture("ok"), ""));
    node.shows_handler("told", "ready", |handler| handler.state == "ready").await;
    let count = picored_testkit::usage::mapping_count(node.pid()).unwrap();
    assert!(count < 200, "{count} mappings");
}
