//! The rehearsal of a removal: what it finds, what it lets pass, and that it sends nothing.

use std::fs;
use std::sync::Arc;

use picored::handler::{Finding, Limits, Loaded, Rehearsed};
use picored_core::config::Handler;
use picored_testkit::http::{Recorder, path, response};
use picored_testkit::script_engine;
use picored_testkit::support::{cluster, event, grant, handler};

const GAVE_UP: Finding = Finding::Unknown("the handler gave up before its first write");

async fn load(script: &str, api: &Recorder) -> Arc<Loaded> {
    let folder = tempfile::tempdir().unwrap();
    fs::write(folder.path().join("dns.js"), script).unwrap();

    let http = vec![grant(&api.origin(), &["GET", "PUT"], &["/"], &["127.0.0.1/32"])];
    let section = Handler { http, publishes: Some(true), ..handler(folder.path().join("dns.js")) };
    script_engine::host(Limits::default()).load(&section).await.unwrap()
}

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
    let loaded = load(&script, &api).await;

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
        ("", "attempted no write"),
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
        ("", "await api('GET', '/remove?id=2'); null.id", Finding::UNANSWERED, &["/records"]),
        ("", "throw new Error('too few addresses')", GAVE_UP, &["/records"]),
        ("await api('PUT', '/login')", "null.id", Finding::SameWrite, &["/records"]),
        ("await api('GET', '/busy')", "null.id", Finding::UNANSWERED, &["/busy", "/records"]),
        ("await api('POST', '/ping').catch(() => {})", "await api('PUT', '/records')", Finding::Passed, &["/records"]),
    ] {
        let (rehearsed, seen) = rehearse(always, removal).await;
        assert_eq!(rehearsed.removal, finding, "{always}; {removal}");
        assert_eq!(rehearsed.doubt().is_none(), finding == Finding::Passed);
        assert_eq!(seen, paths, "{always}; {removal}");
    }
}

/// Rehearses a script for a primary with a backup. The API answers with `listing`.
async fn rehearse_backup(listing: &'static str, addition: &str, removal: &str) -> Rehearsed {
    let api = Recorder::start(move |_| response(200, "", listing));
    let script = format!(
        "import {{ addresses }} from 'picored';
         const api = (method) => fetch('{}', {{ method }});
         export default async () => {{
             const listed = (await (await api('GET')).text()).match(/192[.0-9]+/g);
             if (!listed.includes(addresses()[0])) {{ {addition} }}
             if (listed.some((it) => it !== addresses()[0])) {{ {removal} }}
         }}",
        api.origin()
    );

    let snapshot = cluster(&["192.0.2.1"], &["192.0.2.1", "192.0.2.2"]);
    let rehearsed = load(&script, &api).await.rehearse(event(), snapshot).await;
    assert_eq!(api.seen().len(), 1, "only the dry run's read is sent");
    rehearsed
}

#[tokio::test]
async fn both_steps_of_a_switch_to_the_backup_are_rehearsed() {
    let write = "await api('PUT')";
    for listing in [r#"[{"id": 1, "data": {"ip": "192.0.2.1"}}]"#, r#"{"sets": [{"values": ["192.0.2.1"]}]}"#] {
        let working = rehearse_backup(listing, write, write).await;
        assert_eq!(working.removal, Finding::Passed);

        for (addition, removal) in [("item.id", write), (write, "item.id"), (write, "")] {
            let broken = rehearse_backup(listing, addition, removal).await;
            assert!(broken.regression_from(&working).is_some(), "{addition}; {removal}");
        }
    }

    assert_eq!(rehearse_backup("<a>192.0.2.1</a>", write, "item.id").await.removal, Finding::OnlyAdded);
}

#[tokio::test]
async fn no_write_is_needed_if_the_record_already_has_only_the_backup() {
    let rehearsed = rehearse_backup(r#"["192.0.2.2"]"#, "await api('PUT')", "await api('PUT')").await;
    assert!(!rehearsed.is_suspect() && rehearsed.doubt().is_some(), "{rehearsed:?}");
}

#[tokio::test]
async fn change_of_a_correct_record_is_a_regression_and_a_login_is_not() {
    let (working, _) = rehearse("", "await api('PUT', '/records')").await;
    for changed in [true, false] {
        let (new, _) = rehearse(&format!("await api('PUT', '/first'); return {{ changed: {changed} }}"), "").await;
        assert_eq!([new.is_suspect(), new.regression_from(&working).is_some()], [changed; 2], "{new:?}");
        assert_eq!(new.regression_from(&new), None);
    }
}
