//! Tests that a refusal keeps its kind on its way to the core, which decides by it who stays in DNS.

use std::sync::Arc;

use picored_core::config::{Check, ExecCheck, TcpCheck};
use picored_core::types::certificate::Certificate;
use picored_core::types::failure::Failure;
use picored_testkit::http::{Recorder, response};
use tokio::net::UnixSocket;
use tokio::time::Instant;

use super::{PATIENT, app, closed_port, configured};
use crate::checks::{Prober, connect};

async fn failure(check: Check) -> Failure {
    let apps = [app(check, PATIENT)];
    let prober = Prober::new(&apps, Arc::default()).unwrap();
    prober.probe_with_certificate(&apps[0], &mut Certificate::Unchecked).await.unwrap_err()
}

fn http(keys: &str) -> Check {
    Check::Http(configured(keys, ""))
}

#[tokio::test]
async fn closed_port_is_a_refusal_also_after_a_redirect() {
    let (closed, _socket) = closed_port();
    let server = Recorder::start(move |_| response(302, &format!("location: http://{closed}/\r\n"), ""));

    assert!(failure(Check::Tcp(TcpCheck::new("127.0.0.1", closed.port()))).await.is_refusal());
    assert!(failure(http(&format!("http = 'http://{closed}/'"))).await.is_refusal());

    let redirected = failure(http(&format!("http = '{}', follow_redirects = true", server.origin()))).await;
    assert!(redirected.is_refusal() && redirected.text.starts_with("after a redirect"), "{redirected:?}");
}

#[tokio::test]
async fn socket_without_a_listener_is_a_refusal() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("app");
    let socket = UnixSocket::new_stream().unwrap();
    socket.bind(&path).unwrap();

    assert!(failure(http(&format!("http = 'http://localhost/', socket = {path:?}"))).await.is_refusal());
}

#[tokio::test]
async fn command_reports_a_refusal_in_words() {
    for (output, is_refusal) in [("port 25: connection refused", true), ("disk full", false)] {
        let arguments = vec!["-c".into(), format!("echo {output}; exit 2")];
        let check = ExecCheck { program: "/bin/sh".into(), arguments, user: None, env: [].into() };
        assert_eq!(failure(Check::Exec(check)).await.is_refusal(), is_refusal, "{output}");
    }
}

#[tokio::test]
async fn refusal_outranks_an_address_that_this_machine_cannot_use() {
    let (closed, _socket) = closed_port();
    // The kernel rejects a link-local address without an interface, and sends nothing.
    let unusable = "[fe80::1]:80".parse().unwrap();

    for (addresses, is_refusal) in [([closed, unusable], true), ([unusable, closed], true), ([unusable; 2], false)] {
        let failure = connect("localhost", &addresses, Instant::now() + PATIENT, &mut "").await.unwrap_err();
        assert_eq!(failure.is_refusal(), is_refusal, "{failure}");
    }
}
