//! Scripts in real daemons: they are pinned, approved, uploaded and watched like components.

use std::fs;

use picored_core::types::status::HandlerStatus;
use serde_json::Value;

use super::components::version;
use super::site::{Setup, Site};
use super::upgrade::{rollback, runs, said, stop};
use super::warm_cache;
use crate::script_engine;

fn saying(text: &str) -> Vec<u8> {
    format!("export default () => {text:?};\n").into_bytes()
}

/// A single node whose handler `told` is this script in `hook.js`, with the engine compiled.
fn setup(site: &Site, script: &[u8], more: &str) -> Setup {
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
