//! Handlers are replaced while the daemon runs, by command and by a change of their watched file, and stay so over
//! restarts.

use std::fs;

use picored::admin::client::{self, ClientError};
use picored::admin::{HandlerChange, Provenance};
use picored_core::types::name::HandlerName;
use picored_testkit::components::{exporting_another, marked, variant, version};
use picored_testkit::handler_command::runs;
use picored_testkit::node::{Line, Node, is};
use picored_testkit::site::{Setup, Site, fixture};
use rustix::process::Signal;

pub(crate) async fn upgrade(node: &Node<'_>, handler: &str, component: Vec<u8>) -> Result<HandlerChange, String> {
    refusal(
        client::upgrade(node.socket(), &HandlerName::new(handler).unwrap(), component, &Provenance::default()).await,
    )
}

pub(crate) async fn rollback(node: &Node<'_>, handler: &str) -> Result<HandlerChange, String> {
    refusal(client::rollback(node.socket(), &HandlerName::new(handler).unwrap()).await)
}

/// Turns a refusal into its status and reason.
fn refusal(done: Result<HandlerChange, ClientError>) -> Result<HandlerChange, String> {
    done.map_err(|error| match error {
        ClientError::Refused { status, text, .. } => format!("{status} {text}"),
        other => panic!("{other}"),
    })
}

/// A single node with the handler `told`, with this component in a file; `more` are further keys.
pub(crate) fn setup(site: &Site, component: &[u8], more: &str) -> Setup {
    let path = site.path("told.wasm");
    fs::write(&path, component).unwrap();
    site.setup("n1", "127.0.0.1:0").handler("told", &path, more)
}

pub(crate) async fn said(node: &Node<'_>, text: &str) {
    node.shows_handler("told", text, |shown| shown.last.as_ref().is_some_and(|last| last.text == text)).await;
}

/// Ends the probation of a handler's version with ten events.
pub(crate) async fn prove(node: &Node<'_>, handler: &str) {
    node.shows("a quorum", |status| status.quorum.then_some(())).await;
    for _ in 0..10 {
        let (code, _, error) = node.told(&["handler", "run", handler, "--event", "member-up"]).await;
        assert_eq!(code, Some(0), "{error}");
    }
}

pub(crate) async fn stop(node: Node<'_>) {
    node.signal(Signal::TERM);
    assert_eq!(node.end().await.status.code(), Some(0));
}

#[tokio::test]
async fn an_upgrade_runs_at_once_and_a_rollback_ends_it() {
    let site = Site::new();
    let (old, new, newest) = (marked("old."), marked("new."), marked("next"));
    let node = site.start(&setup(&site, &old, ""));
    runs(&node, &old).await;
    said(&node, "old.").await;
    assert!(rollback(&node, "told").await.unwrap_err().starts_with("409 there is nothing to go back to"));

    let change = upgrade(&node, "told", new.clone()).await.unwrap();
    assert_eq!((change.version, change.before), (version(&new), Some(version(&old))));
    said(&node, "new.").await;
    upgrade(&node, "told", newest.clone()).await.unwrap();
    said(&node, "next").await;
    let again = upgrade(&node, "told", newest.clone()).await.unwrap();
    assert_eq!(again.before, Some(again.version), "nothing had to be done");

    // The version in between was still on probation.
    assert_eq!(rollback(&node, "told").await.unwrap().version, version(&old));
    said(&node, "old.").await;
    assert!(rollback(&node, "told").await.unwrap_err().starts_with("409 there is nothing to go back to"));
    assert!(upgrade(&node, "other", new).await.unwrap_err().starts_with("404 this server has no handler other"));
    stop(node).await;
}

#[tokio::test]
async fn an_invalid_component_is_refused_with_a_reason() {
    let site = Site::new();
    let old = marked("old.");
    let node = site.start(&setup(&site, &old, ""));
    runs(&node, &old).await;
    let cut = old[..old.len() / 2].to_vec();
    for (component, why) in [
        (Vec::new(), "422 the component is neither a component nor a script: it is empty"),
        (b"#!/bin/sh\n".to_vec(), "422 the component is neither a component nor a script: it is not WebAssembly"),
        (cut, "422 the component cannot be compiled: the compiler refused it: "),
        (exporting_another(), "422 the component is not a handler: it does not export picored:handler/guest@0.1.0"),
        (fs::read(fixture("describe-lies")).unwrap(), "422 the component cannot describe itself (trap): "),
    ] {
        let refusal = upgrade(&node, "told", component).await.unwrap_err();
        assert!(refusal.starts_with(why), "{refusal}");
        let reason = refusal.strip_prefix("422 ").unwrap().to_owned();
        node.shows_handler("told", "the reason", |shown| {
            shown.upgrade.as_ref().is_some_and(|last| last.outcome == "refused" && last.reason == reason)
        })
        .await;
        runs(&node, &old).await;
    }
    let kept = fs::read_dir(site.path("n1.state/handlers/told")).unwrap();
    assert_eq!(kept.count(), 1, "only the running component is kept");
    stop(node).await;
}

#[tokio::test]
async fn an_installed_component_survives_restarts_without_its_file() {
    let site = Site::new();
    let (old, new, newest) = (marked("old."), marked("new."), marked("next"));
    let setup = setup(&site, &old, "");
    let node = site.start(&setup);
    runs(&node, &old).await;
    upgrade(&node, "told", new.clone()).await.unwrap();
    prove(&node, "told").await;
    upgrade(&node, "told", newest.clone()).await.unwrap();
    stop(node).await;

    let node = site.start(&setup);
    runs(&node, &newest).await;
    said(&node, "next").await;
    assert_eq!(rollback(&node, "told").await.unwrap().version, version(&new));
    stop(node).await;

    fs::remove_file(site.path("told.wasm")).unwrap();
    let node = site.start(&setup);
    runs(&node, &new).await;
    upgrade(&node, "told", newest.clone()).await.unwrap();
    stop(node).await;

    // Only one of the two copies is damaged.
    let copy = |component: &[u8]| site.path("n1.state/handlers/told").join(format!("{}.wasm", version(component)));
    let damage = |line: &_| is(line, "picored::handler", "the copy of a pinned component is damaged");
    fs::write(copy(&newest), &old).unwrap();
    let node = site.start(&setup);
    runs(&node, &new).await;
    node.logs("the damage", 1, damage).await;
    stop(node).await;

    // Without a copy, the file is used if it has the pinned component.
    fs::remove_file(copy(&new)).unwrap();
    fs::write(site.path("told.wasm"), &old).unwrap();
    let node = site.start(&setup);
    node.shows_handler("told", "the remedy", |shown| shown.state.contains("picored handler upgrade told")).await;
    stop(node).await;
    fs::write(site.path("told.wasm"), &new).unwrap();
    let node = site.start(&setup);
    runs(&node, &new).await;
    stop(node).await;
}

#[tokio::test]
async fn a_failing_version_is_rolled_back() {
    let site = Site::new();
    let (old, bad) = (marked("old."), variant("trap", 1));
    let setup = setup(&site, &old, "");
    let node = site.start(&setup);
    said(&node, "old.").await;
    upgrade(&node, "told", bad.clone()).await.unwrap();
    node.shows_handler("told", "that it failed", |shown| {
        shown.upgrade.as_ref().is_some_and(|last| last.outcome == "rolled-back" && last.reason.contains(": trap: "))
    })
    .await;
    runs(&node, &old).await;
    said(&node, "old.").await;
    let ended = |line: &Line, how: &str| is(line, "picored::delivery", "ended") && line["ended_as"] == how;
    let failed = node.logs("what the new one tried", 1, |line| ended(line, "trap")).await;
    // The old version finishes the delivery of the new one.
    let is_same = |line: &Line| ended(line, "done") && line["delivery"] == failed[0]["delivery"];
    node.logs("the last try", 1, is_same).await;
    assert_eq!(node.logged(|line| ended(line, "trap")).len(), 1);
    stop(node).await;

    let node = site.start(&setup);
    runs(&node, &old).await;
    stop(node).await;
}

#[tokio::test]
async fn the_next_version_keeps_the_handlers_data() {
    let site = Site::new();
    let node = site.start(&setup(&site, &variant("state", 1), ""));
    // The handler has counted every run. On a slow machine the node reconciles once more in between.
    let counts = async |at_least: u64| {
        node.shows_handler("told", "all its runs", |shown| {
            let done = shown.outcomes.get("done").copied().unwrap_or_default();
            let is_counted = shown.last.as_ref().is_some_and(|last| last.text == format!("run {done}"));
            done >= at_least && shown.pending == 0 && is_counted
        })
        .await;
    };
    counts(1).await;
    upgrade(&node, "told", variant("state", 2)).await.unwrap();
    counts(2).await;
    rollback(&node, "told").await.unwrap();
    counts(3).await;
    stop(node).await;
}

#[tokio::test]
async fn a_watched_file_takes_over_when_it_is_complete() {
    let site = Site::new();
    let (old, new, newest, path) = (marked("old."), marked("new."), marked("next"), site.path("told.wasm"));
    // Nothing can run until the file is repaired.
    let node = site.start(&setup(&site, b"", "watch = true"));
    node.shows_handler("told", "the fault", |shown| shown.watched && shown.state.contains("it is empty")).await;
    fs::write(&path, &old).unwrap();
    runs(&node, &old).await;

    fs::write(&path, &new[..new.len() / 2]).unwrap();
    node.shows_handler("told", "the fault", |shown| {
        shown.upgrade.as_ref().is_some_and(|last| last.outcome == "refused" && last.reason.contains("told.wasm"))
    })
    .await;
    runs(&node, &old).await;
    fs::write(&path, &new).unwrap();
    runs(&node, &new).await;
    said(&node, "new.").await;

    // A handler with a watched file runs nothing else.
    let refusal = upgrade(&node, "told", marked("sent")).await.unwrap_err();
    assert!(
        refusal.starts_with("409 told runs what file:") && refusal.contains("put the component there"),
        "{refusal}"
    );
    let beside = site.path("beside.wasm");
    fs::write(&beside, &newest).unwrap();
    fs::rename(&beside, &path).unwrap();
    runs(&node, &newest).await;
    node.shows_handler("told", "that nothing is pinned", |shown| shown.pin == "unpinned").await;
    assert_eq!(fs::read_to_string(site.path("n1.state/picored.lock")).unwrap().trim(), "{}");
    assert_eq!(rollback(&node, "told").await.unwrap().version, version(&old));
    stop(node).await;
}
