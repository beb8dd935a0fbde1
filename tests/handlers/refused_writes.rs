//! Runs that report success although the server has not carried out their write.

use picored::handler::Limits;
use picored_core::config::Handler;
use picored_core::types::event::RunEnd;
use picored_testkit::script_engine;
use picored_testkit::server::Server;
use picored_testkit::support::{grant, handler, run};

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
