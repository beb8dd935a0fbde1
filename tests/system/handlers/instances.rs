//! The health that a handler reads in a run and in test cases.

use std::sync::Arc;

use picored::handler::case::Cases;
use picored::handler::{Limits, Loaded};
use picored_testkit::script_engine;
use picored_testkit::support::{event, handler, snapshot};

/// A script whose outcome is this expression. `health(app)` describes the instances of an application.
async fn script(expression: &str) -> Arc<Loaded> {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("script.js");
    let text = format!(
        "import {{ cluster, instances }} from 'picored';
         const health = (app) => instances(app).map((it) => `${{it.member}} ${{it.health}} ${{it.published}}`).join(', ');
         export default () => {expression};"
    );
    std::fs::write(&path, text).unwrap();
    script_engine::host(Limits::default()).load(&handler(path)).await.unwrap()
}

#[tokio::test]
async fn only_a_call_of_instances_counts_as_reading_the_health() {
    for (expression, text, has_read) in [
        ("health('web')", "a healthy true, b unreachable false", true),
        ("health('mail')", "is not an application that this handler may see", true),
        ("cluster.endpoints('web').revision", "r1", false),
    ] {
        let (end, recorded) = script(expression).await.dry_run(event(), snapshot()).await;
        assert!(end.text().contains(text), "{end:?}");
        assert_eq!(recorded.has_read_health, has_read, "{expression}");
    }
}

#[tokio::test]
async fn case_without_a_health_gets_the_one_that_its_event_and_addresses_imply() {
    let loaded = script("`${cluster.apps()}: ${health('www')}`").await;
    let cluster = "cluster.node = 'a'\ncluster.members = [{ name = 'a', address = '10.0.0.1' }]\n[[case.cluster.app]]\nname = 'www'";

    for (keys, expected) in [
        ("wanted = ['192.0.2.1']\nclaimed = ['192.0.2.2']", "www: web1 healthy true, web2 failing false"),
        (
            "wanted = ['192.0.2.1']\nevent = { kind = 'app-down', app = 'www', member = 'web1' }",
            "www: web1 failing true",
        ),
        ("event = { kind = 'member-down', member = 'web2' }", "www: web1 healthy false, web2 unreachable false"),
        (
            &format!("{cluster}\nendpoints = [{{ member = 'a', address = '192.0.2.1', state = 'standby' }}]"),
            "www: a healthy false",
        ),
        (&format!("{cluster}\ninstances = [{{ member = 'a', health = 'stopped' }}]"), ": a stopped false"),
    ] {
        let text = format!("[[case]]\nname = 'a'\nexpect = {{ done = 'unchanged', text = '{expected}' }}\n{keys}");
        let differences = loaded.test(&Cases::parse(&text).unwrap().cases[0]).await;
        assert!(differences.is_empty(), "{keys}: {differences:?}");
    }
}
