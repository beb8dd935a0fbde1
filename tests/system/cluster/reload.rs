//! A running daemon gets another config, by signal and by command: a good one, a bad one, and one that needs a restart.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use picored_core::types::status::{HandlerStatus, Status};
use picored_testkit::components::{variant, version};
use picored_testkit::node::{Line, Node, has_ended, is, is_event};
use picored_testkit::site::{Setup, Site, fixture};
use picored_testkit::tcp::exchange;
use picored_testkit::warm_cache::precompile;
use picored_testkit::website::{Answer, Website};
use rustix::process::Signal;
use serde_json::Value;
use tokio::net::UnixStream;

use super::upgrade::{rollback, upgrade};

const APP: &str = "interval = \"100ms\"\ntimeout = \"30s\"\nrise = 1\nfall = 1";

/// A node whose application is published as `address`, with a handler that returns what it gets.
fn told(site: &Site, website: &Website, address: &str, word: &str) -> Setup {
    let config = format!("[handler.config]\nword = \"{word}\"");
    site.setup("n1", "127.0.0.1:0").app(website, address, APP).handler("tell", &fixture("echo"), &config)
}

/// Waits for a run of `tell` that got all these words.
async fn tells(node: &Node<'_>, words: &[&str]) {
    let is_told = |line: &Line| {
        let text = line["text"].as_str().unwrap_or_default();
        has_ended(line, "tell") && words.iter().all(|word| text.split(' ').any(|found| found == *word))
    };
    node.logs(&format!("a run that was told {words:?}"), 1, is_told).await;
}

fn published(status: &Status) -> Vec<String> {
    let apps = status.members.iter().filter(|member| member.name == status.node).flat_map(|member| &member.apps);
    apps.flat_map(|app| app.publish.iter().map(ToString::to_string)).collect()
}

fn is_reloaded(line: &Line) -> bool {
    is(line, "picored::config", "reloaded")
}

fn is_refused(line: &Line) -> bool {
    is(line, "picored::config", "not reloaded: the config in force stays")
}

fn names(status: &Status) -> Vec<&str> {
    status.handlers.iter().map(|handler: &HandlerStatus| handler.name.as_str()).collect()
}

#[tokio::test]
async fn removed_application_loses_its_metrics() {
    let site = Site::cold();
    let website = Website::start(|_| Answer::Good).await;
    let bare = site.setup("n1", "127.0.0.1:0");
    let node = site.start(&bare.clone().app(&website, "192.0.2.1", APP));
    node.joined().await;
    let metrics =
        async || exchange(UnixStream::connect(node.socket()).await.unwrap(), "GET /metrics HTTP/1.0\r\n\r\n").await;
    assert!(metrics().await.contains("picored_check_seconds_count{app=\"www\"}"));

    site.write(&bare);
    assert_eq!(node.reload(&[]).await.0, Some(0));
    node.shows("no application", |status| published(status).is_empty().then_some(())).await;
    let text = metrics().await;
    assert!(!text.contains("picored_check_seconds"), "{text}");
}

#[tokio::test]
async fn a_changed_config_is_applied_by_signal_and_by_command() {
    let site = Site::new();
    let (good, bad) = (Website::start(|_| Answer::Good).await, Website::start(|_| Answer::Bad).await);
    let node = site.start(&told(&site, &good, "192.0.2.1", "one"));
    tells(&node, &["config.word=one", &format!("cluster.www.endpoint=n1@192.0.2.1#{}", good.address().port())]).await;

    site.write(&told(&site, &good, "192.0.2.9", "two"));
    let plan = "app www: changed publish\nhandler tell: changed config.word\n";
    let tried = node.reload(&["--dry-run"]).await;
    assert_eq!(tried, (Some(0), format!("{plan}nothing was applied\n"), String::new()));
    assert_eq!(published(&node.status().await), ["192.0.2.1"]);
    node.signal(Signal::HUP);
    tells(&node, &["config.word=two", &format!("cluster.www.endpoint=n1@192.0.2.9#{}", good.address().port())]).await;
    let lines = node.logs("the reload", 1, is_reloaded).await;
    assert_eq!(lines[0]["changes"], 2);
    let changed = node.logged(|line| is(line, "picored::config", "changed"));
    let keys: Vec<_> = changed.iter().map(|line| (line["what"].as_str(), line["keys"].as_str())).collect();
    assert_eq!(keys, [(Some("app"), Some("publish")), (Some("handler"), Some("config.word"))]);
    assert_eq!(node.reload(&[]).await, (Some(0), "nothing has changed\n".into(), String::new()));

    // The other check fails.
    site.write(&told(&site, &bad, "192.0.2.9", "two"));
    let done = node.reload(&[]).await;
    assert_eq!(done, (Some(0), "app www: changed check\napplied\n".into(), String::new()));
    node.logs("that it is down", 1, |line| line["target"] == "picored::health" && line["state"] == "down").await;

    // Removed things are gone, and new ones run.
    site.write(&site.setup("n1", "127.0.0.1:0").handler("new", &fixture("ok"), ""));
    let (code, json, _) = node.reload(&["--json"]).await;
    let json: Value = serde_json::from_str(&json).unwrap();
    assert_eq!((code, &json["applied"], &json["restart"]), (Some(0), &Value::Bool(true), &Value::Array(vec![])));
    let changes = json["changes"].as_array().unwrap();
    let changes: Vec<_> =
        changes.iter().map(|it| [&it["what"], &it["name"], &it["change"]].map(|it| it.as_str())).collect();
    let some = |words: [&'static str; 3]| words.map(Some);
    assert_eq!(
        changes,
        [["app", "www", "removed"], ["handler", "new", "added"], ["handler", "tell", "removed"]].map(some)
    );
    node.shows_handler("new", "a run", |shown| shown.state == "ready" && shown.outcomes.contains_key("done")).await;
    let status = node.status().await;
    assert_eq!((names(&status), published(&status)), (vec!["new"], vec![]));
    node.signal(Signal::TERM);
    assert_eq!(node.end().await.status.code(), Some(0));
}

#[tokio::test]
async fn a_reload_warns_of_useless_settings_and_applies_them() {
    let site = Site::new();
    let website = Website::start(|_| Answer::Good).await;
    let node = site.start(&told(&site, &website, "192.0.2.1", "one"));
    tells(&node, &["config.word=one"]).await;
    let bad = "apps = [\"ww\"]\n[handler.config]\nfailure = \"permanent\"";
    site.write(&told(&site, &website, "192.0.2.1", "one").handler("bad", &fixture("fail"), bad));
    let warnings = "warning: handler bad is for the application `ww`, which no server has; there are: `www`\n\
                    warning: handler bad would fail each time: as told, at attempt 1\n";
    for (flags, end) in [(&["--dry-run"][..], "nothing was applied"), (&[], "applied")] {
        let done = node.reload(flags).await;
        assert_eq!(done, (Some(0), format!("handler bad: added\n{end}\n"), warnings.into()));
    }
    assert_eq!(node.reload(&[]).await, (Some(0), "nothing has changed\n".into(), warnings.into()));
}

#[tokio::test]
async fn a_reload_repeats_the_warnings_of_check_and_notices_a_renamed_application() {
    let (site, website) = (Site::new(), Website::start(|_| Answer::Good).await);
    let (secret, config) = (site.path("token"), site.path("n1.toml"));
    fs::write(&secret, "a token that all can read").unwrap();
    let section = format!(
        "apps = ['www']\n[handler.config]\nrecord = 'https://www.example.org'\n[[handler.http]]\nallow = 'https://api.example.org'\n\
         auth = {{ header = 'X-Key', secret = 'token' }}\n[secrets]\ntoken = {{ file = {secret:?} }}"
    );
    let node = site.start(&site.setup("n1", "127.0.0.1:0").app(&website, "192.0.2.1", APP).handler(
        "tell",
        &fixture("echo"),
        &section,
    ));
    tells(&node, &[]).await;
    let check = crate::cli::command(&["check", "--config", config.to_str().unwrap()]);
    let checked = String::from_utf8(tokio::process::Command::from(check).output().await.unwrap().stderr).unwrap();
    assert!(checked.contains("a URL in `record`") && checked.contains(secret.to_str().unwrap()), "{checked}");
    assert_eq!(node.reload(&[]).await.2, checked);

    fs::write(&config, fs::read_to_string(&config).unwrap().replace("\"www\"", "\"shop\"")).unwrap();
    let warnings = node.reload(&["--dry-run"]).await.2;
    assert!(warnings.contains("the application `www`, which no server has"), "{warnings}");
}

#[tokio::test]
async fn an_invalid_config_changes_nothing_and_says_why() {
    let site = Site::new();
    let website = Website::start(|_| Answer::Good).await;
    let node = site.start(&told(&site, &website, "192.0.2.1", "one"));
    tells(&node, &["config.word=one"]).await;
    let broken = site.path("broken.wasm");
    fs::write(&broken, "#!/bin/sh\n").unwrap();
    let file = site.path("n1.toml");

    fs::write(&file, "[node]\nname = \"n1\nstate_dir = 7\n").unwrap();
    node.signal(Signal::HUP);
    let lines = node.logs("that it was refused", 1, is_refused).await;
    assert!(lines[0]["reason"].as_str().unwrap().contains("line 2, column"), "{}", lines[0]);
    for flags in [&["--dry-run"][..], &[]] {
        let (code, said, complaint) = node.reload(flags).await;
        assert_eq!((code, said.as_str()), (Some(1), ""));
        assert!(complaint.contains("\nline 2, column") && complaint.contains("\nhelp: "), "{complaint}");
    }

    let other = told(&site, &website, "192.0.2.9", "two");
    site.write(&other.clone().handler("new", &fixture("ok"), "").handler("broken", &broken, ""));
    for flags in [&["--dry-run"][..], &[]] {
        let (code, _, complaint) = node.reload(flags).await;
        assert_eq!(code, Some(1));
        assert!(complaint.contains("handler broken: ") && complaint.contains("it is not WebAssembly"), "{complaint}");
    }
    let status = node.status().await;
    assert_eq!((names(&status), published(&status)), (vec!["tell"], vec!["192.0.2.1".to_owned()]));

    fs::remove_file(&file).unwrap();
    let (code, _, complaint) = node.reload(&[]).await;
    assert_eq!(code, Some(1));
    assert!(complaint.contains("n1.toml") && complaint.contains("No such file"), "{complaint}");
    assert_eq!(node.logged(is_reloaded).len(), 0);

    site.write(&other);
    node.signal(Signal::HUP);
    tells(&node, &["config.word=two"]).await;
}

#[tokio::test]
async fn a_config_that_needs_a_restart_is_not_applied() {
    let site = Site::new();
    let website = Website::start(|_| Answer::Good).await;
    let node = site.start(&told(&site, &website, "192.0.2.1", "one"));
    tells(&node, &["config.word=one"]).await;
    let mut other = told(&site, &website, "192.0.2.9", "two");
    (other.bind, other.state_dir) = ("127.0.0.2:0".into(), site.path("elsewhere"));
    site.write(&other);

    let (code, said, complaint) = node.reload(&["--dry-run"]).await;
    assert_eq!((code, said.lines().next()), (Some(1), Some("needs a restart: node.bind, node.state_dir")));
    assert!(said.contains("app www: changed publish\n"), "{said}");
    assert!(complaint.contains("only a restart can apply a change of node.bind, node.state_dir"), "{complaint}");
    let (code, said, complaint) = node.reload(&[]).await;
    assert_eq!((code, said.as_str()), (Some(1), ""));
    assert!(
        complaint.contains("nothing was changed") && complaint.contains("node.bind, node.state_dir"),
        "{complaint}"
    );
    node.signal(Signal::HUP);
    let lines = node.logs("both refusals", 2, is_refused).await;
    assert!(lines.iter().all(|line| line["reason"].as_str().unwrap().contains("node.bind, node.state_dir")));
    let (code, said, _) = node.reload(&["--json"]).await;
    let json: Value = serde_json::from_str(&said).unwrap();
    assert!(code == Some(1) && json["applied"] == false && json["restart"][0] == "node.bind", "{said}");
    assert_eq!(published(&node.status().await), ["192.0.2.1"]);
    assert_eq!(
        node.logged(|line| has_ended(line, "tell") && line["text"].to_string().contains("word=two")),
        [Value::Null; 0]
    );
}

#[tokio::test]
async fn a_new_component_in_the_same_file_needs_approval() {
    let site = Site::new();
    let file = site.path("handler.wasm");
    fs::copy(fixture("ok"), &file).unwrap();
    let website = Website::start(|_| Answer::Good).await;
    let setup = site.setup("n1", "127.0.0.1:0").app(&website, "192.0.2.1", APP);
    let node = site.start(&setup.handler("tell", &file, "[handler.config]\nword = \"one\""));
    node.shows_handler("tell", "a run", |shown| shown.outcomes.contains_key("done")).await;
    let (ok, echo) = (version(&fs::read(&file).unwrap()), version(&fs::read(fixture("echo")).unwrap()));
    fs::copy(fixture("echo"), &file).unwrap();
    let (code, said, error) = node.reload(&[]).await;
    assert_eq!((code, error.as_str()), (Some(0), ""));
    assert!(said.starts_with("handler tell: held component\napplied\ntell: the old version still runs"), "{said}");
    let is_held = |shown: &HandlerStatus| {
        shown.version.as_ref() == Some(&ok) && shown.held.as_ref().is_some_and(|held| held.version == echo)
    };
    node.shows_handler("tell", "what is held", is_held).await;
    assert_eq!(node.reload(&["--dry-run"]).await.1, "nothing has changed\n");
    let (code, said, _) = node.told(&["handler", "approve", "tell", &echo]).await;
    assert_eq!((code, said), (Some(0), format!("tell now runs {echo}; before, it ran {ok}\n")));
    tells(&node, &["config.word=one"]).await;
}

#[tokio::test]
async fn after_many_signals_the_last_config_counts() {
    const ROUNDS: usize = 20;
    let site = Site::new().on_lan();
    let website = Website::start(|_| Answer::Good).await;
    let other = site.start(&site.setup("n2", "127.0.0.1:0"));
    let setup = |round: usize| {
        let setup = told(&site, &website, &format!("192.0.2.{round}"), &format!("round{round}"));
        // This handler is added and removed in turn.
        if round.is_multiple_of(2) { setup } else { setup.handler("odd", &fixture("ok"), "") }
    };
    let seed = other.address().await;
    let node = site.start(&setup(1).seed(seed));
    node.sees(&["n1", "n2"]).await;
    tells(&node, &["config.word=round1"]).await;
    for round in 2..=ROUNDS {
        site.write(&setup(round).seed(seed));
        node.signal(Signal::HUP);
    }
    tells(&node, &[&format!("config.word=round{ROUNDS}")]).await;
    let last = format!("192.0.2.{ROUNDS}");
    let sees_last = |status: &Status| {
        let n1 = status.members.iter().find(|member| member.name == "n1")?;
        let publish = n1.apps.first()?.publish.first()?.to_string();
        (publish == last && n1.state == "alive").then_some(())
    };
    other.shows("the last address", sees_last).await;
    node.shows_handler("tell", "nothing left to do", |shown| shown.pending == 0).await;
    assert_eq!(names(&node.status().await), ["tell"]);
    assert!(other.logged(|line| is_event(line, "member-down", "n1")).is_empty(), "{}", site.last_lines());
    assert!(node.logged(is_refused).is_empty(), "{}", site.last_lines());

    // Every started delivery has exactly one final outcome.
    node.signal(Signal::TERM);
    let ended = node.end().await;
    assert_eq!(ended.status.code(), Some(0));
    let mut open: BTreeMap<&str, i32> = BTreeMap::new();
    for line in ended.lines.iter().filter(|line| line["target"] == "picored::delivery") {
        let change = if line["message"] == "started" { 1 } else { -i32::from(line["ended_as"] != Value::Null) };
        *open.entry(line["delivery"].as_str().unwrap()).or_default() += change;
    }
    assert!(open.len() > 1 && open.values().all(|count| *count == 0), "{open:?}");
}

/// Installs this component for `tell`, and approves its rights.
async fn install(node: &Node<'_>, component: &[u8]) {
    let held = upgrade(node, "tell", component.to_vec()).await.unwrap().held.unwrap();
    assert_eq!(node.told(&["handler", "approve", "tell", &held.version]).await.0, Some(0));
}

#[tokio::test]
async fn an_installed_component_stays_until_its_source_changes() {
    let site = Site::new();
    let (file, installed) = (site.path("handler.wasm"), fs::read(fixture("echo")).unwrap());
    fs::copy(fixture("ok"), &file).unwrap();
    let website = Website::start(|_| Answer::Good).await;
    let setup = |word: &str, source: &Path| {
        let config = format!("[handler.config]\nword = \"{word}\"");
        site.setup("n1", "127.0.0.1:0").app(&website, "192.0.2.1", APP).handler("tell", source, &config)
    };
    let node = site.start(&setup("one", &file));
    node.shows_handler("tell", "a run", |shown| shown.outcomes.contains_key("done")).await;
    install(&node, &installed).await;
    tells(&node, &["config.word=one"]).await;

    site.write(&setup("two", &file));
    assert_eq!(node.reload(&[]).await.1, "handler tell: changed config.word\napplied\n");
    tells(&node, &["config.word=two"]).await;
    let is_installed = |shown: &HandlerStatus| shown.version.as_ref() == Some(&version(&installed));
    node.shows_handler("tell", "the installed version", is_installed).await;
    rollback(&node, "tell").await.unwrap();
    let is_first = |shown: &HandlerStatus| !is_installed(shown) && shown.state == "ready";
    node.shows_handler("tell", "the first version", is_first).await;
    install(&node, &installed).await;

    let other = site.path("other.wasm");
    fs::write(&other, variant("ok", 1)).unwrap();
    precompile(&setup("two", &other).state_dir, &variant("ok", 1)).await;
    site.write(&setup("two", &other));
    assert_eq!(node.reload(&[]).await.1, "handler tell: changed source\napplied\n");
    let is_other = |shown: &HandlerStatus| shown.version.as_ref() == Some(&version(&fs::read(&other).unwrap()));
    node.shows_handler("tell", "the other source's version", is_other).await;
    node.signal(Signal::TERM);
    assert_eq!(node.end().await.status.code(), Some(0));
}

#[tokio::test]
async fn secrets_come_with_the_config_that_uses_them() {
    let site = Site::new();
    let website = Website::start(|_| Answer::Good).await;
    let node = site.start(&told(&site, &website, "192.0.2.1", "one"));
    tells(&node, &["config.word=one"]).await;
    let key = site.path("api.key");
    let grant = format!(
        "[[handler.http]]\nallow = \"http://{0}\"\nallow_private = [\"127.0.0.1/32\"]\nauth = {{ scheme = \"bearer\", \
         secret = \"key\" }}\n[handler.config]\nurl = \"http://{0}/health\"\n[secrets]\nkey = {{ file = {key:?} }}",
        website.address()
    );
    site.write(&told(&site, &website, "192.0.2.1", "one").handler("ask", &fixture("fetch"), &grant));
    let (code, _, complaint) = node.reload(&[]).await;
    assert_eq!(code, Some(1));
    assert!(complaint.contains("api.key"), "{complaint}");
    assert_eq!(names(&node.status().await), ["tell"]);

    picored::storage::state_dir::create_key_file(&key, &[9; 32]).unwrap();
    let done = node.reload(&[]).await;
    assert_eq!(done, (Some(0), "handler ask: added\nsecret key: added\napplied\n".into(), String::new()));
    let is_answered =
        |shown: &HandlerStatus| shown.last.as_ref().is_some_and(|last| last.text.starts_with("status 200"));
    node.shows_handler("ask", "a run whose request went out", is_answered).await;
}
