//! The likeliest mistakes with a first script show before the first outage.

use std::fs;

use picored_testkit::handler_command::runs;
use picored_testkit::node::{Node, has_ended, is};
use picored_testkit::site::Site;

use super::scripts::setup;
use super::upgrade::stop;

async fn output(node: &Node<'_>, arguments: &[&str]) -> String {
    let (_, stdout, stderr) = node.told(arguments).await;
    stdout + &stderr
}

#[tokio::test]
async fn request_without_a_grant_is_reported_before_any_event() {
    let site = Site::cold();
    let script =
        b"export default (event) => event.kind === 'app-down' && fetch('https://chat.example/h', { method: 'POST' });";
    let node = site.start(&setup(&site, script, "on = [\"app-up\", \"app-down\"]"));
    node.shows_handler("told", "the denial", |shown| !shown.missing.is_empty()).await;
    let list = output(&node, &["handler", "list"]).await;
    assert!(list.contains("POST https://chat.example:443/h") && list.contains("methods = [\"POST\"]\n"), "{list}");
    assert!(!list.contains("0.0.0"), "{list}");
    assert!(output(&node, &["status"]).await.contains("told asks for 1 right that it is not granted"));
    node.shows("a leader", |status| status.quorum.then_some(())).await;
    let run = output(&node, &["handler", "run", "told", "--event", "app-down", "--dry-run"]).await;
    assert!(run.contains("\n[[handler.http]]\nallow = \"https://chat.example\"\n"), "{run}");
    stop(node).await;
}

#[tokio::test]
async fn manual_event_is_like_a_real_one_and_shows_the_log() {
    let site = Site::cold();
    let script = b"export default (event) => { console.log(`${event.member}: ${event.message}`); return { attributes: { warning: 'look' } }; };";
    let node = site.start(&setup(&site, script, "on = [\"member-down\"]"));
    runs(&node, script).await;
    node.shows("a leader", |status| status.quorum.then_some(())).await;
    for mode in [&[][..], &["--dry-run"]] {
        let run = output(&node, &[&["handler", "run", "told", "--event", "member-down"], mode].concat()).await;
        assert!(run.contains("n1: n1 is down: the server is unreachable."), "{run}");
    }
    assert!(output(&node, &["status"]).await.contains("the last run of told (member-down) has a warning: look"));
    let (code, _, error) = node.told(&["handler", "run", "told", "--event", "member-down", "--member", "n9"]).await;
    assert!(code == Some(1) && error.contains("no server is named n9"), "{error}");
    stop(node).await;
}

#[tokio::test]
async fn watched_script_that_does_not_load_needs_attention_until_it_does() {
    let (site, script) = (Site::cold(), b"export default () => 'fine';");
    let node = site.start(&setup(&site, script, "watch = true"));
    runs(&node, script).await;
    fs::write(site.path("hook.js"), "export default (").unwrap();
    node.shows_handler("told", "the refusal", |shown| shown.upgrade.is_some()).await;
    node.shows("a leader", |status| status.quorum.then_some(())).await;
    let status = output(&node, &["status"]).await;
    assert!(status.starts_with("WARNING: the file of told has changed and does not load"), "{status}");
    fs::write(site.path("hook.js"), script).unwrap();
    node.shows_handler("told", "no refusal", |shown| shown.upgrade.is_none()).await;

    let config = site.path("broken.toml");
    fs::write(&config, format!("[node]\nadmin_socket = {:?}\n[[handler\n", node.socket())).unwrap();
    assert!(crate::cli::said(&["status", "--config", config.to_str().unwrap()]).contains("n1 of cluster"));
    stop(node).await;
}

#[tokio::test]
async fn script_that_was_broken_at_the_start_runs_after_its_repair_and_a_reload() {
    let site = Site::cold();
    let script = b"export default () => 'fine';";
    let node = site.start(&setup(&site, b"export default (", "on = [\"member-down\"]"));
    node.shows_handler("told", "the error", |shown| shown.state.contains("SyntaxError")).await;

    fs::write(site.path("hook.js"), script).unwrap();
    let (code, output, errors) = node.reload(&[]).await;
    assert_eq!(code, Some(0));
    assert!(format!("{output}{errors}").contains("a reload tries handler told again"), "{output}{errors}");
    runs(&node, script).await;
    stop(node).await;
}

#[tokio::test]
async fn programming_error_is_reported_until_a_real_run_succeeds() {
    let site = Site::cold();
    let script = b"export default (event) => event.id === 'rehearsal' ? evnt.app : 'fine';";
    let node = site.start(&setup(&site, script, "on = [\"member-down\"]"));
    node.shows_handler("told", "the error", |shown| shown.state.contains("evnt")).await;
    let status = output(&node, &["status"]).await;
    assert!(status.contains("programming error on member-down: hook.js:1: ReferenceError"), "{status}");

    site.write(&site.setup("n1", "127.0.0.1:0").handler("told", &site.path("hook.js"), "on = [\"app-down\"]"));
    let (_, stdout, stderr) = node.reload(&["--dry-run"]).await;
    assert!(format!("{stdout}{stderr}").contains("would fail each time on app-down"), "{stdout}{stderr}");

    node.shows("a leader", |status| status.quorum.then_some(())).await;
    output(&node, &["handler", "run", "told", "--event", "member-down"]).await;
    runs(&node, script).await;
    stop(node).await;
}

#[tokio::test]
async fn plain_program_that_crashes_or_lacks_a_grant_needs_attention_before_any_event() {
    let call = r#"{\"http\": {\"method\": \"POST\", \"url\": \"https://chat.example/hook\"}}\n"#;
    let print = "(i32.store (i32.const 0) (i32.const 16)) (i32.store (i32.const 4) (i32.const 65))
                 (drop (call $write (i32.const 1) (i32.const 0) (i32.const 1) (i32.const 8)))";
    let (site, on) = (Site::cold(), "on = ['app-down']");
    let granted = format!("{on}\nhttp = [{{ allow = 'https://chat.example', methods = ['POST'] }}]");
    let mut setup = site.setup("n1", "127.0.0.1:0");
    // They are loaded in this order.
    for (name, steps, keys) in [("fine", print, &*granted), ("crash", "unreachable", on), ("ungranted", print, on)] {
        let module = format!(
            r#"(module (import "wasi_snapshot_preview1" "fd_write" (func $write (param i32 i32 i32 i32) (result i32)))
                (memory (export "memory") 1) (data (i32.const 16) "{call}") (func (export "_start") {steps}))"#
        );
        let path = site.path(&format!("{name}.wasm"));
        fs::write(&path, wat::parse_str(module).unwrap()).unwrap();
        setup = setup.handler(name, &path, keys);
    }
    let node = site.start(&setup);
    node.shows_handler("crash", "the crash", |shown| shown.state.contains("crashes on a made-up app-down")).await;
    node.shows_handler("ungranted", "the missing grant", |shown| !shown.missing.is_empty()).await;
    let (_, problems, _) = node.told(&["status", "--check"]).await;
    assert!(problems.contains("WARNING: crash ") && problems.contains("WARNING: ungranted "), "{problems}");
    assert!(!problems.contains("fine"), "{problems}");
    stop(node).await;
}

#[tokio::test]
async fn log_flood_over_several_runs_is_dropped_without_failing_them() {
    let site = Site::cold();
    // One run's lines fit into the log's pipe, so a slow reader loses none.
    let script = b"export default () => { for (let i = 0; i < 400; i++) console.log(`#${i}`); };";
    let node = site.start(&setup(&site, script, "on = [\"member-down\"]"));
    runs(&node, script).await;
    node.shows("a leader", |status| status.quorum.then_some(())).await;
    for run in 1..=9 {
        let (code, stdout, stderr) = node.told(&["handler", "run", "told", "--event", "member-down"]).await;
        assert!(code == Some(0) && format!("{stdout}{stderr}").contains("#399"), "{stdout}{stderr}");
        node.logs("the run's end", run, |line| has_ended(line, "told")).await;
    }
    node.logs("the warning", 1, |line| is(line, "picored::handler", "logs too much: lines are dropped")).await;
    assert!((900..9 * 400).contains(&node.logged(|line| line["target"] == "picored::guest").len()));
    stop(node).await;
}
