//! Tests how a check that bypasses the web server, or the site's name, notices that visitors fail.

use picored_core::config::App;
use picored_core::types::visit::Finding;
use picored_testkit::http::{Recorder, response};

use super::{checking, closed_port, stepping_prober};
use crate::checks::Prober;

const NAME: &str = "www.example.org";

fn site_prober(ports: &[u16]) -> Prober {
    stepping_prober(&[]).for_site(vec![NAME.into()], Some(ports.to_vec()))
}

/// A web server whose default site works, and whose published site has this `status`.
fn web_server(status: u16) -> Recorder {
    Recorder::start(move |request| response(if request.contains(NAME) { status } else { 200 }, "", ""))
}

#[tokio::test]
async fn check_of_another_port_fails_once_the_visitors_ports_have_closed() {
    let application = web_server(200);
    let (closed, _reserved) = closed_port();
    let front = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let ports = [closed.port(), front.local_addr().unwrap().port()];
    let guessing = checking(&application, "expect_status = '200'");
    let app = App { port: Some(ports[1]), ..guessing.clone() };
    let mut prober = site_prober(&ports);
    let briefly_open = site_prober(&ports);
    assert_eq!([prober.probe(&app).await, briefly_open.probe(&guessing).await], [Ok(()), Ok(())]);
    let edited = |ports: &[u16]| prober.for_site(vec![NAME.into()], Some(ports.to_vec()));
    assert_eq!(edited(&ports[..1]).probe(&app).await, Ok(()), "only a CDN may have the new port");

    drop(front);
    let reason = prober.probe(&app).await.unwrap_err();
    assert!(reason.starts_with("the web server refuses connections at port"), "{reason}");
    assert_eq!(prober.for_site(Vec::new(), Some(ports.into())).probe(&app).await, Ok(()), "a backend has no visitors");

    assert!(edited(&ports[1..]).probe(&app).await.is_err(), "an edit of `port` repairs nothing");
    assert!(edited(&[]).probe(&guessing).await.is_err(), "nor does another kind of check");
    assert_eq!(edited(&[]).probe(&app).await, Ok(()), "`port` says that it is no website");
    assert_eq!(briefly_open.probe(&guessing).await, Ok(()), "it may have been certbot's port");
    assert!(prober.probe(&guessing).await.unwrap_err().ends_with("set `port`"));

    prober.reload(site_prober(&ports), std::slice::from_ref(&app));
    assert!(prober.probe(&app).await.is_err());
    prober.forget();
    assert_eq!(prober.probe(&app).await, Ok(()), "the ports may be closed on purpose");
}

#[tokio::test]
async fn check_without_host_fails_with_a_server_error_under_the_published_name() {
    for (status, keys, passes) in [
        (502, "method = 'GET'", false),
        (404, "method = 'GET'", true),
        (401, "method = 'GET'", true),
        (502, "headers = { Host = 'status.example.org' }", true),
        (502, "follow_redirects = false", true),
    ] {
        let server = web_server(status);
        let verdict = site_prober(&[server.address().port()]).probe(&checking(&server, keys)).await;
        assert_eq!(verdict.is_ok(), passes, "{status} {keys}: {verdict:?}");
    }
}

#[tokio::test]
async fn name_is_not_requested_if_the_check_gets_the_same_page() {
    for (finding, requests) in [(Finding::Right, 1), (Finding::Unclear, 2)] {
        let server = web_server(200);
        let app = checking(&server, "method = 'GET'");
        let prober = site_prober(&[server.address().port()]);
        prober.record_comparison(&app, &finding);

        assert_eq!(prober.probe(&app).await, Ok(()));
        assert_eq!(server.seen().len(), requests);
    }
}
