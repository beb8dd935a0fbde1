//! Configuration management: the config, the component and the restart come in any order, and `picored handler sync` makes
//! what runs equal to the config.

use std::fs;
use std::path::Path;

use picored_testkit::components::{marked, version};
use picored_testkit::handler_command::{handler, runs};
use picored_testkit::node::Node;
use picored_testkit::shelf::{Server, Shelf, WASM_CONFIG};
use picored_testkit::site::{Setup, Site, fixture};
use serde_json::{Value, json};

use super::upgrade::{rollback, stop, upgrade};

fn registry(tags: &[(&str, &[u8])]) -> Server {
    let mut shelf = Shelf::default();
    for (tag, component) in tags {
        shelf.artifact(tag, WASM_CONFIG, "application/wasm", component, &json!({}));
    }
    Server::of(shelf)
}

fn with_source(site: &Site, source: &str, more: &str) -> Setup {
    site.setup("n1", "127.0.0.1:0").handler_from("told", source, more)
}

/// The exit code, the report and standard error.
async fn sync(config: &Path, flags: &[&str]) -> (Option<i32>, Value, String) {
    let output = handler(config, &[&["sync", "--json"], flags].concat()).await;
    let report = serde_json::from_slice(&output.stdout).unwrap_or_else(|_| panic!("{output:?}"));
    (output.status.code(), report, String::from_utf8(output.stderr).unwrap())
}

/// Asserts that one call changes something, and the next one nothing.
async fn converge(config: &Path, flags: &[&str]) {
    for changed in [true, false] {
        let (code, report, _) = sync(config, flags).await;
        assert_eq!((code, &report["changed"]), (Some(0), &json!(changed)), "{report}");
    }
}

async fn differs(node: &Node<'_>) -> bool {
    let (_, text, _) = node.told(&["status"]).await;
    text.contains("but the config names")
}

#[tokio::test]
async fn the_old_component_runs_until_the_new_source_is_fetched() {
    let (old, new) = (marked("old."), marked("new."));
    let (registry, site) = (registry(&[("1.0", &old), ("1.1", &new)]), Site::new());
    let at = |tag: &str| with_source(&site, &registry.reference(tag), &registry.section(""));
    let node = site.start(&at(":1.0"));
    node.joined().await;
    converge(&site.write(&at(":1.0")), &[]).await;
    runs(&node, &old).await;
    stop(node).await;

    let node = site.start(&at(":1.1"));
    runs(&node, &old).await;
    stop(node).await;
    let node = site.start(&at(":1.1"));
    runs(&node, &old).await;
    assert!(differs(&node).await);
    let config = site.write(&at(":1.1"));
    assert_eq!(sync(&config, &["--dry-run"]).await.1["handlers"][0]["version"], version(&new));
    assert!(differs(&node).await);
    converge(&config, &[]).await;
    runs(&node, &new).await;
    assert!(!differs(&node).await);
    let requests = registry.shown().len();
    assert_eq!(sync(&config, &[]).await.0, Some(0));
    assert_eq!(registry.shown().len(), requests, "an unchanged config needs no registry");

    rollback(&node, "told").await.unwrap();
    let (code, report, _) = sync(&config, &[]).await;
    assert!(
        code == Some(1) && report["handlers"][0]["error"].as_str().unwrap().contains("was rolled back"),
        "{report}"
    );
    runs(&node, &old).await;
    converge(&config, &["--retry"]).await;
    runs(&node, &new).await;
}

#[tokio::test]
async fn a_builtin_handler_runs_until_its_file_arrives_and_is_restored() {
    let site = Site::new();
    // Without its settings the webhook would fail, so it gets no `reconcile`.
    let builtin = with_source(&site, "builtin:webhook", "on = [\"app-down\"]");
    let stock = fs::read(fixture("../webhook")).unwrap();
    let node = site.start(&builtin);
    runs(&node, &stock).await;
    stop(node).await;

    let from_file = with_source(&site, &format!("file:{}", site.path("new.wasm").display()), "");
    let node = site.start(&from_file);
    runs(&node, &stock).await;
    assert!(differs(&node).await);
    let config = site.write(&from_file);
    assert_eq!(sync(&config, &[]).await.0, Some(1), "the file is missing");
    fs::write(site.path("new.wasm"), marked("new.")).unwrap();
    converge(&config, &["--approve"]).await;
    runs(&node, &marked("new.")).await;

    let config = site.write(&builtin);
    converge(&config, &[]).await;
    upgrade(&node, "told", marked("next")).await.unwrap();
    assert!(differs(&node).await);
    converge(&config, &["--approve"]).await;
    runs(&node, &stock).await;
    assert_eq!(node.status().await.handlers[0].pin, "builtin");
}

#[tokio::test]
async fn more_rights_need_approval_and_a_downgrade_is_announced() {
    let site = Site::new();
    let (current, path) = (marked("old."), site.path("told.wasm"));
    fs::write(&path, &current).unwrap();
    // Without its settings the last component would fail, so it gets no `reconcile`.
    let setup = with_source(&site, &format!("file:{}", path.display()), "on = [\"app-down\"]");
    let (node, config) = (site.start(&setup), site.write(&setup));
    runs(&node, &current).await;

    let semver = node.status().await.handlers[0].lock.semver.clone().unwrap();
    let is_own_version = |at: &usize| current[*at..].starts_with(semver.as_bytes()) && current[at - 1] != b'@';
    let mut older = current.clone();
    older[(1..current.len()).find(is_own_version).unwrap()..][..semver.len()].copy_from_slice(b"0.0.1");
    fs::write(&path, &older).unwrap();
    let (code, _, said) = sync(&config, &[]).await;
    assert!(code == Some(0) && said.contains(&format!("about to be downgraded from {semver} to 0.0.1")), "{said}");
    runs(&node, &older).await;

    let greedy = fs::read(fixture("fetch")).unwrap();
    fs::write(&path, &greedy).unwrap();
    let (code, report, _) = sync(&config, &[]).await;
    assert!(code == Some(1) && report["handlers"][0]["error"].as_str().unwrap().contains("--approve"), "{report}");
    runs(&node, &older).await;
    converge(&config, &["--approve"]).await;
    runs(&node, &greedy).await;
}

#[tokio::test]
async fn all_nodes_go_back_after_upgrades_one_by_one() {
    let site = Site::new();
    let (old, broken) = (marked("old."), fs::read(fixture("trap")).unwrap());
    fs::write(site.path("told.wasm"), &old).unwrap();
    let setup = |name: &str| site.setup(name, "127.0.0.1:0").handler("told", &site.path("told.wasm"), "");
    let first = site.start(&setup("n1"));
    let seed = first.address().await;
    let nodes = [first, site.start(&setup("n2").seed(seed)), site.start(&setup("n3").seed(seed))];
    for node in &nodes {
        node.sees(&["n1", "n2", "n3"]).await;
        runs(node, &old).await;
    }
    for node in &nodes {
        upgrade(node, "told", broken.clone()).await.unwrap();
    }
    for node in &nodes {
        runs(node, &old).await;
        let rolled_back = node.status().await.handlers[0].lock.rolled_back.clone().unwrap();
        assert_eq!((rolled_back.version, rolled_back.has_failed), (version(&broken), true));
    }
}
