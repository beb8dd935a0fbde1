//! The rehearsal of a removal: what it finds, what it lets pass, and that it sends nothing.

use std::fs;
use std::sync::Arc;

use picored::handler::{Finding, Limits, Rehearsed};
use picored_core::config::Handler;
use picored_testkit::http::{Recorder, path, response};
use picored_testkit::script_engine;
use picored_testkit::support::{cluster, event, grant, handler};

/// Rehearses a script that starts with `always`, reads its record, and runs `removal` if that has an address too many.
/// Also returns the paths that the API has seen.
async fn rehearse(always: &str, removal: &str) -> (Rehearsed, Vec<String>) {
    let api = Recorder::start(|request| match path(request) {
        "/records" => response(200, "", r#"["192.0.2.1", "192.0.2.2"]"#),
        _ => response(503, "", ""),
    });
    let script = format!(
        "import {{ addresses }} from 'picored';
         const api = (method, path) => fetch('{}' + path, {{ method }});
         export default async () => {{
             {always};
             const records = await (await api('GET', '/records')).json();
             if (records.length > addresses().length) {{ {removal} }}
         }}",
        api.origin()
    );
    let folder = tempfile::tempdir().unwrap();
    fs::write(folder.path().join("dns.js"), script).unwrap();

    let http = vec![grant(&api.origin(), &["GET", "PUT"], &["/"], &["127.0.0.1/32"])];
    let section = Handler { http, publishes: Some(true), ..handler(folder.path().join("dns.js")) };
    let loaded = script_engine::host(Limits::default()).load(&section).await.unwrap();

    let mut snapshot = cluster(&["192.0.2.1", "192.0.2.2"], &[]);
    assert!(!loaded.can_rehearse(&snapshot), "the only server never leaves");
    Arc::make_mut(&mut snapshot).apps.values_mut().next().unwrap().endpoints[1].member = "b".parse().unwrap();

    let rehearsed = loaded.rehearse(event(), snapshot).await;
    (rehearsed, api.seen().iter().map(|request| path(request).to_owned()).collect())
}

#[tokio::test]
async fn crash_or_denial_is_a_regression_only_from_a_version_that_passes() {
    let (working, _) = rehearse("", "await api('PUT', '/records')").await;
    let (unclear, _) = rehearse("", "await api('GET', '/details')").await;
    for (removal, words) in [
        ("item.id", "item is not defined"),
        ("records[2].id", "TypeError"),
        ("await api('DELETE', '/records').catch(() => {}); await api('PUT', '/apply')", "denied: "),
    ] {
        let (broken, seen) = rehearse("", removal).await;
        assert!(broken.regression_from(&working).is_some_and(|reason| reason.contains(words)), "{broken:?}");
        assert_eq!([broken.regression_from(&broken), broken.regression_from(&unclear)], [None, None]);
        assert_eq!(seen, ["/records"]);
    }
}

#[tokio::test]
async fn made_up_answers_outages_and_tolerated_denials_refuse_nothing() {
    for (always, removal, finding, paths) in [
        ("", "await api('PUT', '/records'); null.id", Finding::Passed, &["/records"][..]),
        ("", "await api('GET', '/remove?id=2'); null.id", Finding::Unknown, &["/records"]),
        ("", "throw new Error('too few addresses')", Finding::Unknown, &["/records"]),
        ("await api('GET', '/busy')", "null.id", Finding::Unknown, &["/busy", "/records"]),
        ("await api('POST', '/ping').catch(() => {})", "await api('PUT', '/records')", Finding::Passed, &["/records"]),
    ] {
        let (rehearsed, seen) = rehearse(always, removal).await;
        assert_eq!(rehearsed.removal, finding, "{always}; {removal}");
        assert_eq!(seen, paths, "{always}; {removal}");
    }
}
