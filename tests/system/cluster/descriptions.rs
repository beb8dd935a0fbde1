//! A script's description and its calls decide which events a real daemon gives it.

use std::fs;

use picored_testkit::components::version;
use picored_testkit::node::{Node, has_ended};
use picored_testkit::site::Site;

use super::scripts::setup;
use super::upgrade::said;

/// Asks for failures only. Its outcome lists all events so far.
const PAGER: &str = "
    import { attributes, storage } from 'picored';
    export const description = { wants: [{ kind: 'event', value: 'app-down' }], attributes: { 'only-failures': 'true' } };
    export default (event) => {
      storage.set('all', `${storage.get('all') ?? ''}${event.kind} ${attributes(event).cause};`);
      return storage.get('all');
    };";

const PAGE: &str = "import { instances } from 'picored'; export default () => instances('www')[0].health;";

async fn order(node: &Node<'_>, arguments: &[&str]) -> String {
    let (code, output, error) = node.told(arguments).await;
    assert_eq!(code, Some(0), "{error}");
    output + &error
}

#[tokio::test]
async fn failure_during_maintenance_reaches_a_pager_afterwards_and_a_page_follows_each_step() {
    let site = Site::cold();
    fs::write(site.path("pager.js"), PAGER).unwrap();
    let pager = format!("name = 'pager'\nprovider = 'file:{}'", site.path("pager.js").display());
    let setup = setup(&site, PAGE.as_bytes(), "").short_handler(&pager).app_checked("{ ttl = '1h' }", "rise = 1");
    let node = site.start(&setup);
    node.shows_handler("pager", "its version", |shown| shown.version.is_some()).await;
    order(&node, &["beat", "www"]).await;
    said(&node, "healthy").await;

    order(&node, &["maintenance", "on"]).await;
    said(&node, "maintenance").await;
    order(&node, &["beat", "www", "--fail"]).await;

    // This gives `told` no event.
    node.told(&["maintenance", "off"]).await;
    said(&node, "failing").await;
    node.shows_handler("pager", "one event", |shown| {
        shown.last.as_ref().is_some_and(|it| it.text == "app-down check;")
    })
    .await;
}

#[tokio::test]
async fn section_with_source_and_no_on_gets_only_the_events_of_the_description() {
    let site = Site::cold();
    let node = site.start(&setup(&site, PAGER.as_bytes(), "").app_checked("{ ttl = '1h' }", "rise = 1"));
    node.shows_handler("told", "its version", |shown| shown.version == Some(version(PAGER.as_bytes()))).await;
    node.shows("a quorum", |status| status.quorum.then_some(())).await;

    order(&node, &["beat", "www"]).await;
    node.notices("app-up", "n1").await;
    order(&node, &["beat", "www", "--fail"]).await;
    said(&node, "app-down check;").await;
}

#[tokio::test]
async fn a_short_section_that_needs_an_action_is_led_to_the_long_form_which_needs_no_approval() {
    let site = Site::cold();
    let wants = "wants: [{ kind: 'http', value: 'POST https://api.invalid/' }, { kind: 'action', value: 'log' }, ";
    let script = site.path("pager.js");
    fs::write(&script, PAGER.replace("wants: [", wants)).unwrap();

    let short = format!("name = 'pager'\nprovider = 'file:{}'", script.display());
    let first = setup(&site, PAGE.as_bytes(), "");
    let node = site.start(&first.clone().short_handler(&short));
    node.shows_handler("pager", "a held version", |shown| shown.held.is_some()).await;
    let (_, listed, _) = node.told(&["handler", "list"]).await;
    assert!(listed.contains("needs `source`"), "{listed}");

    site.write(&first.handler("pager", &script, ""));
    order(&node, &["reload"]).await;
    node.shows_handler("pager", "no held version", |shown| shown.version.is_some() && shown.held.is_none()).await;
}

#[tokio::test]
async fn new_handler_gets_no_declined_event_from_the_time_before_it_was_loaded() {
    let site = Site::cold();
    let mut setup = setup(&site, PAGE.as_bytes(), "").app_checked("{ ttl = '1h' }", "rise = 1");
    let node = site.start(&setup);
    node.shows_handler("told", "its version", |shown| shown.version.is_some()).await;
    order(&node, &["beat", "www"]).await;
    said(&node, "healthy").await;

    // Only a handler that asks for a request waits for an approval.
    let held = PAGER.replace("wants: [", "wants: [{ kind: 'http', value: 'POST https://api.invalid/' }, ");
    for (name, script) in [("free", PAGER), ("held", &held)] {
        let path = site.path(&format!("{name}.js"));
        fs::write(&path, script).unwrap();
        setup = setup.short_handler(&format!("name = '{name}'\nprovider = 'file:{}'", path.display()));
    }
    site.write(&setup);
    order(&node, &["reload"]).await;

    order(&node, &["maintenance", "on"]).await;
    said(&node, "maintenance").await;
    node.told(&["maintenance", "off"]).await;
    order(&node, &["beat", "www"]).await;
    said(&node, "healthy").await;

    order(&node, &["handler", "approve", "held", &version(held.as_bytes())]).await;
    order(&node, &["beat", "www", "--fail"]).await;
    for name in ["free", "held"] {
        node.shows_handler(name, "one event", |shown| {
            shown.last.as_ref().is_some_and(|it| it.text == "app-down check;")
        })
        .await;
    }
}

#[tokio::test]
async fn retry_that_loads_a_repaired_script_gives_it_no_declined_event() {
    let site = Site::cold();
    let path = site.path("pager.js");
    fs::write(&path, "export default (").unwrap();
    let pager = format!("name = 'pager'\nprovider = 'file:{}'", path.display());
    let setup = setup(&site, PAGE.as_bytes(), "").short_handler(&pager).app_checked("{ ttl = '1h' }", "rise = 1");
    let node = site.start(&setup);
    node.shows_handler("told", "its version", |shown| shown.version.is_some()).await;
    order(&node, &["beat", "www"]).await;
    said(&node, "healthy").await;
    order(&node, &["maintenance", "on"]).await;
    node.shows_handler("pager", "a failed run", |shown| shown.last.is_some()).await;

    fs::write(&path, PAGER).unwrap();
    node.shows_handler("pager", "its version", |shown| shown.version.is_some()).await;
    node.told(&["maintenance", "off"]).await;
    order(&node, &["beat", "www"]).await;
    said(&node, "healthy").await;
    order(&node, &["beat", "www", "--fail"]).await;

    node.shows_handler("pager", "one event", |shown| {
        shown.last.as_ref().is_some_and(|it| it.text == "app-down check;")
    })
    .await;
}

#[tokio::test]
async fn check_and_reload_ask_whether_a_script_with_endpoints_publishes() {
    const ADVICE: &str = "handler balancer reads the published addresses, but a drain does not wait for it";
    let site = Site::cold();
    let first = setup(&site, PAGE.as_bytes(), "");
    let node = site.start(&first);
    node.shows_handler("told", "its version", |shown| shown.version.is_some()).await;

    let script = site.path("balancer.js");
    fs::write(&script, "import { addresses } from 'picored'; export default () => addresses().join();").unwrap();
    let grant = "[[handler.http]]\nallow = 'https://example.org'\nmethods = ['PUT']";
    let config = site.write(&first.handler("balancer", &script, grant));
    let reloaded = order(&node, &["reload"]).await;
    assert!(reloaded.contains(ADVICE), "{reloaded}");

    let mut check = tokio::process::Command::new(picored_testkit::node::program());
    let checked = check.args(["check", "--config"]).arg(config).output().await.unwrap();
    assert!(String::from_utf8_lossy(&checked.stdout).contains(ADVICE), "{checked:?}");
}

#[tokio::test]
async fn retry_of_an_alert_does_not_restart_the_recovered_application_again() {
    const SCRIPT: &str = "
        import { instances, retry, run } from 'picored';
        export default () => {
          run('restart');
          const { health } = instances('www')[0];
          if (health !== 'healthy') throw retry('the chat is down');
          return 'the chat has heard of it';
        };";
    let site = Site::cold();
    let restarts = site.path("restarts");
    let lines = format!(
        "on = ['app-down']\nactions = ['restart']\n[action.restart]\ncommand = ['/bin/sh', '-c', 'echo >>{}']",
        restarts.display()
    );
    let node = site.start(&setup(&site, SCRIPT.as_bytes(), &lines).app_checked("{ ttl = '1h' }", "rise = 1"));
    node.shows_handler("told", "its version", |shown| shown.version.is_some()).await;
    node.shows("a quorum", |status| status.quorum.then_some(())).await;
    order(&node, &["beat", "www"]).await;
    node.notices("app-up", "n1").await;
    order(&node, &["beat", "www", "--fail"]).await;
    node.logs("a second try", 2, |line| has_ended(line, "told")).await;

    order(&node, &["beat", "www"]).await;
    said(&node, "the chat has heard of it").await;
    let failed = node.logged(|line| has_ended(line, "told") && line["text"] == "the chat is down");
    assert_eq!(fs::read_to_string(restarts).unwrap().len(), failed.len());
}
