//! Runs that report success although the server has not carried out their write.

use std::sync::Arc;
use std::time::Duration;

use picored::handler::case::Cases;
use picored::handler::{Limits, Loaded};
use picored_core::config::Handler;
use picored_core::types::event::{EventKind, RunEnd};
use picored_testkit::http::{Recorder, path, response};
use picored_testkit::script_engine;
use picored_testkit::server::Server;
use picored_testkit::support::{event, grant, handler, run, snapshot};

/// Posts to a server that redirects to `location`, which `fetch` follows with a `GET`.
async fn post(location: &str, methods: &[&str], publishes: bool) -> RunEnd {
    let (server, directory) = (Server::start(location).await, tempfile::tempdir().unwrap());
    let (origin, path) = (server.origin(), directory.path().join("script.js"));
    std::fs::write(&path, format!("export default () => fetch('{origin}/redirect', {{ method: 'POST' }})")).unwrap();
    let http = vec![grant(&origin, methods, &["/"], &["127.0.0.1/32"])];
    let section = Handler { http, publishes: Some(publishes), ..handler(path) };
    run(&script_engine::host(Limits::default()).load(&section).await.unwrap()).await
}

#[tokio::test]
async fn lost_write_is_a_warning_and_fails_a_publisher() {
    let reason = "answered POST with status 302, a redirect: correct the URL";
    let alert = post("/redirect/", &["GET", "POST"], false).await;
    assert!(alert.attribute("warning").is_some_and(|it| it.contains(reason)), "{alert:?}");
    let publisher = post("/redirect/", &["GET", "POST"], true).await;
    assert!(matches!(&publisher, RunEnd::Retry(text) if text.contains(reason)), "{publisher:?}");
    let denied = post("/redirect/", &["POST"], false).await;
    assert!(matches!(&denied, RunEnd::Permanent(text) if text.contains(reason)), "{denied:?}");
}

#[tokio::test]
async fn redirect_to_the_result_of_a_write_is_a_success() {
    let end = post("/result", &["GET", "POST"], true).await;
    assert!(matches!(&end, RunEnd::Done { attributes, .. } if attributes.is_empty()), "{end:?}");
}

/// Answers `/STATUS` with that status, `/STATUS/TEXT` also with that `Retry-After`, and other paths not at all.
fn api() -> Recorder {
    Recorder::start(|request| {
        let mut parts = path(request).split('/').skip(1);
        let Ok(status) = parts.next().unwrap().parse() else { return String::new() };
        response(status, &parts.map(|wait| format!("retry-after: {wait}\r\n")).collect::<String>(), "")
    })
}

/// A script that makes `requests`, each a method and a path, and ignores all answers and errors.
async fn careless(origin: &str, requests: &[&str]) -> Arc<Loaded> {
    careless_with(origin, requests, &["GET", "POST"], &EventKind::ALL).await
}

async fn careless_with(origin: &str, requests: &[&str], methods: &[&str], on: &[EventKind]) -> Arc<Loaded> {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("script.js");
    let script = format!(
        "export default async () => {{
           for (const [method, path] of {requests:?}.map((it) => it.split(' ')))
             await fetch('{origin}' + path, {{ method }}).catch(() => {{}});
         }}"
    );
    std::fs::write(&path, script).unwrap();
    let http = vec![grant(origin, methods, &["/"], &["127.0.0.1/32"])];
    script_engine::host(Limits::default()).load(&Handler { http, on: on.to_vec(), ..handler(path) }).await.unwrap()
}

#[tokio::test]
async fn success_is_retried_if_every_write_got_429_or_503() {
    let api = api();
    for (requests, wait) in [
        (&["GET /200", "POST /503"][..], None),
        (&["POST /429/7", "POST /503/3", "POST /503"], Some(Duration::from_secs(7))),
        (&["POST /503/tomorrow"], None),
    ] {
        let end = run(&careless(&api.origin(), requests).await).await;
        let reason = format!(
            "the handler has reported success, but no write was accepted: {} answered POST with status 503",
            api.address()
        );
        assert_eq!(end, wait.map_or(RunEnd::Retry(reason.clone()), |wait| RunEnd::RetryAfter(wait, reason)));
    }
}

#[tokio::test]
async fn success_stands_if_a_write_may_have_been_carried_out_or_there_was_none() {
    let api = api();
    for requests in [
        &["POST /503", "POST /200"][..],
        &["POST /200", "POST /429"],
        &["POST /500", "POST /503"],
        &["POST /unanswered", "POST /503"],
        &["GET /503", "GET /429/7"],
    ] {
        let end = run(&careless(&api.origin(), requests).await).await;
        assert_eq!(end.word(), "done", "{requests:?}: {end:?}");
    }
}

#[tokio::test]
async fn event_is_retried_if_its_handler_gives_up_after_a_failed_read() {
    let api = api();
    for (requests, methods, expected) in [
        (&["GET /200", "GET /502"][..], &["GET", "POST"][..], "retry"),
        (&["GET /unanswered"], &["GET", "POST"], "retry"),
        (&["GET /503", "GET /200"], &["GET", "POST"], "done"),
        (&["POST /200", "GET /503"], &["GET", "POST"], "done"),
        (&["GET /404"], &["GET", "POST"], "done"),
        (&["GET /502"], &["GET"], "done"),
    ] {
        let end = run(&careless_with(&api.origin(), requests, methods, &[EventKind::AppDown]).await).await;
        assert_eq!(end.word(), expected, "{requests:?} with {methods:?}: {end:?}");
    }
}

#[tokio::test]
async fn test_case_ends_as_the_real_run_would() {
    let loaded = careless("https://example.org", &["POST /a"]).await;
    for (answer, end) in [
        ("status = 429, headers.retry-after = '7'", "retry-after = '7s'"),
        ("status = 503", "retry = '*no write was accepted*'"),
        ("error = 'connect'", "retry = '*the POST never reached example.org*'"),
        ("error = 'timeout'", "done = 'changed'"),
        ("status = 500", "done = 'changed'"),
    ] {
        let text = format!(
            "[[case]]\nname = 'a'\nhttp = [{{ request = 'POST https://example.org/a', {answer} }}]\nexpect = {{ {end} }}"
        );
        let differences = loaded.test(&Cases::parse(&text).unwrap().cases[0]).await;
        assert!(differences.is_empty(), "{answer}: {differences:?}");
    }
}

#[tokio::test]
async fn success_is_retried_if_no_write_has_connected() {
    // The socket reserves its port, but does not listen.
    let socket = tokio::net::TcpSocket::new_v4().unwrap();
    socket.bind("127.0.0.1:0".parse().unwrap()).unwrap();
    let origin = format!("http://{}", socket.local_addr().unwrap());

    let write = run(&careless(&origin, &["POST /a"]).await).await;
    assert!(matches!(&write, RunEnd::Retry(text) if text.contains("the POST never reached")), "{write:?}");

    let read = run(&careless(&origin, &["GET /a"]).await).await;
    assert_eq!(read.word(), "done");
}

#[tokio::test]
async fn redirected_write_gets_no_advice_to_grant_the_redirect() {
    for location in ["/login", "/welcome"] {
        let RunEnd::Permanent(text) = post(location, &["POST"], false).await else { panic!("{location}") };
        assert_eq!(text.matches("a redirect: correct the URL or the token").count(), 1, "{text}");
        assert!(!text.contains("handler.http") && !text.contains("methods"), "{text}");
    }

    let granted = post("/login", &["GET", "POST"], false).await;
    assert!(granted.attribute("warning").is_some(), "{granted:?}");
}

#[tokio::test]
async fn swallowed_error_counts_as_an_outage_only_if_it_may_pass() {
    let api = api();
    for (request, is_outage) in
        [("GET /503", true), ("GET /unanswered", true), ("GET /404", false), ("PUT /200", false)]
    {
        let (_, recorded) = careless(&api.origin(), &[request, "GET /200"]).await.dry_run(event(), snapshot()).await;
        assert_eq!(recorded.has_met_outage, is_outage, "{request}");
    }
}

#[tokio::test]
async fn success_has_a_warning_only_if_every_read_was_rejected() {
    let api = api();
    for (requests, has_warning) in
        [(&["GET /401", "GET /403"][..], true), (&["GET /401", "GET /200"], false), (&["GET /404"], false)]
    {
        let end = run(&careless(&api.origin(), requests).await).await;
        assert_eq!((end.word(), end.attribute("warning").is_some()), ("done", has_warning), "{requests:?}");
    }
}

#[tokio::test]
async fn script_may_return_the_result_of_put_but_no_other_boolean() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("script.js");
    for (result, end) in
        [("put('a', 'b')", "done = 'changed'"), ("!put('a', 'b')", "permanent = '*returned a boolean*'")]
    {
        std::fs::write(&path, format!("import {{ put }} from 'picored'; export default () => {result};")).unwrap();
        let loaded = script_engine::host(Limits::default()).load(&handler(path.clone())).await.unwrap();

        let text = format!("[[case]]\nname = 'a'\nfile = [{{ name = 'a' }}]\nexpect = {{ {end} }}");
        let differences = loaded.test(&Cases::parse(&text).unwrap().cases[0]).await;
        assert!(differences.is_empty(), "{result}: {differences:?}");
    }
}
