//! Scripts in real daemons: they are pinned, approved, uploaded and watched like components.

use std::fs;

use picored_core::types::status::HandlerStatus;
use picored_testkit::components::version;
use picored_testkit::handler_command::runs;
use picored_testkit::node::{Line, Node};
use picored_testkit::script_engine;
use picored_testkit::site::{Setup, Site};
use picored_testkit::warm_cache;
use serde_json::{Value, json};

use super::upgrade::{rollback, said, stop};

fn saying(text: &str) -> Vec<u8> {
    format!("export default () => {text:?};\n").into_bytes()
}

/// A single node whose handler `told` is this script in `hook.js`, with the engine compiled.
pub(super) fn setup(site: &Site, script: &[u8], more: &str) -> Setup {
    fs::write(site.path("hook.js"), script).unwrap();
    let setup = site.setup("n1", "127.0.0.1:0").handler("told", &site.path("hook.js"), more);
    warm_cache::create_empty_state_dir(&setup.state_dir);
    script_engine::copy_to(&setup.state_dir.join("cache"));
    setup
}

fn refused_with(words: &str) -> impl Fn(&HandlerStatus) -> bool {
    move |shown| shown.upgrade.as_ref().is_some_and(|last| last.outcome == "refused" && last.reason.contains(words))
}

#[tokio::test]
async fn changed_script_waits_for_approval_and_the_pinned_copy_runs() {
    let site = Site::cold();
    let (old, new) =
        (b"export default () => {\n  return new Error().stack.match(/\\w+\\.js:\\d+/)[0];\n};\n", saying("new"));
    let setup = setup(&site, old, "");
    let node = site.start(&setup);
    said(&node, "hook.js:2").await;
    let lock: Value = serde_json::from_slice(&fs::read(site.path("n1.state/picored.lock")).unwrap()).unwrap();
    assert_eq!(lock["told"]["pinned"]["sha256"], version(old));
    stop(node).await;

    fs::write(site.path("hook.js"), &new).unwrap();
    let node = site.start(&setup);
    node.shows_handler("told", "what waits", |shown| shown.held.as_ref().is_some_and(|it| it.version == version(&new)))
        .await;
    runs(&node, old).await;
    said(&node, "hook.js:2").await;
    assert_eq!(node.told(&["handler", "approve", "told", &version(&new)]).await.0, Some(0));
    said(&node, "new").await;
    assert_eq!(rollback(&node, "told").await.unwrap().version, version(old));
    said(&node, "hook.js:2").await;
    assert!(node.logged(|line| line["message"] == "handler compiled").is_empty(), "one engine serves all versions");
    stop(node).await;
}

#[tokio::test]
async fn manual_run_gives_a_notifier_a_message() {
    let script = br#"
        import { attributes } from "picored";
        export const description = { attributes: { incidents: "true" } };
        export default (event) => attributes(event).message;
    "#;
    let site = Site::cold();
    let node = site.start(&setup(&site, script, ""));
    runs(&node, script).await;
    node.shows("a quorum", |status| status.quorum.then_some(())).await;

    let (_, output, error) = node.told(&["handler", "run", "told"]).await;
    assert!(output.contains("No action is needed."), "{output}{error}");
    stop(node).await;
}

#[tokio::test]
async fn uploaded_script_needs_approval_only_for_more_rights() {
    let site = Site::cold();
    let node = site.start(&setup(&site, &saying("old"), ""));
    said(&node, "old").await;
    let upgrade = async |name: &str, script: &[u8]| {
        fs::write(site.path(name), script).unwrap();
        node.told(&["handler", "upgrade", "told", site.path(name).to_str().unwrap()]).await
    };
    let (code, _, error) = upgrade("broken.js", b"\nexport default (").await;
    assert!(code == Some(1) && error.contains("does not load: broken.js:2"), "{error}");
    let (code, _, error) = upgrade("typed.ts", b"export default (): void => {}").await;
    assert!(code == Some(1) && error.contains("it is TypeScript source"), "{error}");

    assert_eq!(upgrade("same.js", &saying("same")).await.0, Some(0));
    said(&node, "same").await;
    let wants = b"export const description = { wants: [{ kind: 'action', value: 'deploy' }] };";
    let (code, held, _) = upgrade("more.js", &[&saying("more"), &wants[..]].concat()).await;
    assert!(code == Some(1) && held.contains("waits for approval") && held.contains("new: action deploy"), "{held}");
    runs(&node, &saying("same")).await;
    stop(node).await;
}

#[tokio::test]
async fn watched_script_takes_over_when_saved_unless_it_is_broken() {
    let site = Site::cold();
    let script = |mark: &str| {
        let count = "storage.set('runs', (storage.get('runs') ?? '') + '+')";
        format!(
            "import {{ storage }} from 'picored';\nexport default () => ({count}, '{mark} ' + storage.get('runs'));"
        )
    };
    // The recheck that follows a start by the handler's timeout would count as one more run.
    let node = site.start(&setup(&site, script("old").as_bytes(), "watch = true\ntimeout = \"10m\""));
    said(&node, "old +").await;

    fs::write(site.path("hook.js"), "\n\nexport default (").unwrap();
    node.shows_handler("told", "the syntax error", refused_with("does not load: hook.js:3")).await;
    let (_, ran, _) = node.told(&["handler", "run", "told"]).await;
    assert!(ran.contains(": old ++"), "{ran}");

    fs::write(site.path("hook.js"), script("new")).unwrap();
    let has_old_storage = |shown: &HandlerStatus| shown.last.as_ref().is_some_and(|it| it.text.starts_with("new +++"));
    node.shows_handler("told", "the new script", has_old_storage).await;
    stop(node).await;
}

#[tokio::test]
async fn script_that_crashes_is_rolled_back_like_a_trap() {
    let site = Site::cold();
    let node = site.start(&setup(&site, &saying("old"), ""));
    runs(&node, &saying("old")).await;
    assert_eq!(upgrade_to(&site, &node, b"export default () => undefinedName();").await.0, Some(0));
    let is_back = |it: &HandlerStatus| it.upgrade.as_ref().is_some_and(|it| it.reason.contains("ReferenceError"));
    node.shows_handler("told", "the rollback", is_back).await;
    runs(&node, &saying("old")).await;
    let is_crash = |line: &Line| line["ended_as"] == "retry";
    assert_eq!(node.logs("the crash", 1, is_crash).await.len(), 1);
    stop(node).await;
}

/// A script that asks for incidents, and ends each run with `text`.
fn notifier(text: &str) -> Vec<u8> {
    [&b"export const description = { attributes: { incidents: 'true' } };\n"[..], &saying(text)].concat()
}

async fn upgrade_to(site: &Site, node: &Node<'_>, script: &[u8]) -> (Option<i32>, String) {
    fs::write(site.path("new.js"), script).unwrap();
    let (code, output, error) = node.told(&["handler", "upgrade", "told", site.path("new.js").to_str().unwrap()]).await;
    (code, output + &error)
}

/// Removes the asks and these other keys from the pin of `told`.
fn strip_pin(site: &Site, keys: &[&str]) {
    let path = site.path("n1.state/picored.lock");
    let mut lock: Value = serde_json::from_slice(&fs::read(&path).unwrap()).unwrap();
    let pin = lock["told"]["pinned"].as_object_mut().unwrap();
    assert_eq!(pin.insert("asks".into(), json!([])), Some(json!(["cluster incidents"])));
    keys.iter().for_each(|key| drop(pin.remove(*key).unwrap()));
    fs::write(path, lock.to_string()).unwrap();
}

#[tokio::test]
async fn version_that_newly_asks_for_incidents_waits_for_approval() {
    let site = Site::cold();
    let (old, new) = (saying("old"), notifier("new"));
    let setup = setup(&site, &old, "");
    let node = site.start(&setup);
    runs(&node, &old).await;
    let (code, held) = upgrade_to(&site, &node, &new).await;
    assert!(code == Some(1) && held.contains("new: cluster incidents (granted)"), "{held}");
    node.shows_handler("told", "what waits", |shown| shown.held.is_some() && !shown.notifier).await;
    assert_eq!(node.told(&["handler", "approve", "told", &version(&new)]).await.0, Some(0));
    node.shows_handler("told", "that it gets incidents", |shown| shown.notifier).await;
    stop(node).await;

    // As if the component had described itself differently when it was installed.
    strip_pin(&site, &[]);
    let node = site.start(&setup);
    let is_refusal = |line: &Line| line.to_string().contains("it now asks for incidents");
    node.logs("the refusal", 1, is_refusal).await;
    let (code, held) = upgrade_to(&site, &node, &new).await;
    assert!(code == Some(1) && held.contains("new: cluster incidents"), "{held}");
    assert_eq!(node.told(&["handler", "approve", "told", &version(&new)]).await.0, Some(0));
    node.shows_handler("told", "that it gets incidents", |shown| shown.notifier).await;
    stop(node).await;
}

#[tokio::test]
async fn notifier_that_an_older_release_pinned_keeps_its_incidents_through_an_upgrade() {
    let site = Site::cold();
    let setup = setup(&site, &notifier("old"), "");
    let node = site.start(&setup);
    runs(&node, &notifier("old")).await;
    stop(node).await;

    strip_pin(&site, &["records_incidents"]);
    let node = site.start(&setup);
    node.shows_handler("told", "that it gets incidents", |shown| shown.notifier).await;
    let (code, output) = upgrade_to(&site, &node, &notifier("new")).await;
    assert_eq!(code, Some(0), "{output}");
    runs(&node, &notifier("new")).await;
    stop(node).await;
}

#[tokio::test]
async fn approval_and_inspect_show_the_grants_in_force() {
    let site = Site::cold();
    let script = |name: &str| {
        let wants = format!("[{{ kind: 'http', value: 'PUT https://api.invalid/{name}?only=this' }}]");
        let text = format!("export const description = {{ wants: {wants} }};\nexport default () => '{name}';\n");
        fs::write(site.path(name), &text).unwrap();
        (site.path(name).display().to_string(), text)
    };
    let [(first, _), (second, text)] = ["v1.js", "v2.js"].map(script);
    let setup = setup(&site, &saying("other"), "").short_handler(&format!("name = 'x'\nprovider = 'file:{first}'"));
    let (config, node) = (site.write(&setup), site.start(&setup));
    node.shows_handler("x", "what waits", |shown| shown.held.is_some()).await;
    let (_, held, _) = node.told(&["handler", "upgrade", "x", &second]).await;
    assert!(held.contains("new: grant http PUT https://api.invalid/v2.js\n"), "{held}");

    // The daemon loads the first version again whenever a run is due, as it does at a start.
    stop(node).await;
    let node = site.start(&setup);
    node.shows_handler("x", "the next load", |shown| shown.state.contains("need approval")).await;
    let (code, _, error) = node.told(&["handler", "approve", "x", &version(text.as_bytes())]).await;
    assert_eq!(code, Some(0), "{error}");

    let inspect = async |flag: &str| {
        let output = picored_testkit::handler_command::handler(&config, &["inspect", "--handler", "x", flag]).await;
        assert!(output.status.success(), "{output:?}");
        String::from_utf8(output.stdout).unwrap()
    };
    let report: Value = serde_json::from_str(&inspect("--json").await).unwrap();
    assert!(report["basis"] == "running" && report["grants"].to_string().contains("/v2.js"), "{report}");
    assert!(report["grants"].to_string().contains("allow_encoded_slash = true"), "{report}");
    assert!(inspect("--diff").await.contains("\n-export default () => 'v2.js';\n"));
    stop(node).await;
    assert_eq!(inspect("--script").await, text, "without a daemon, the lock names the version");
}
