//! Tests that a TCP check finds a frozen service, and spares a working one that never reacts.

use std::net::Ipv4Addr;

use picored_core::config::{App, Check, TcpCheck};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;

use super::{PATIENT, SHORT, app, stepping_prober};
use crate::checks::Prober;
use crate::checks::answered::HAS_ANSWERED;

/// A service that is frozen unless the test accepts a connection.
async fn service() -> (TcpListener, App) {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
    let check = TcpCheck { host: "127.0.0.1".into(), port: listener.local_addr().unwrap().port() };
    (listener, app(Check::Tcp(check), PATIENT))
}

/// Lets the service answer one probe: it sends `greeting`, and closes when its client does.
async fn answer_once(prober: &Prober, listener: &TcpListener, app: &App, greeting: &[u8]) {
    let serve = async {
        let (mut stream, _) = listener.accept().await.unwrap();
        stream.write_all(greeting).await.unwrap();
        let _ = stream.read(&mut [0]).await;
    };
    assert_eq!(tokio::join!(prober.probe(app), serve).0, Ok(()));
}

#[tokio::test]
async fn frozen_service_fails_if_it_has_greeted_or_closed_before() {
    for greeting in ["", "220 mail.example.org\r\n"] {
        let (listener, app) = service().await;
        let prober = stepping_prober(&[]);
        answer_once(&prober, &listener, &app, greeting.as_bytes()).await;
        answer_once(&prober, &listener, &app, b"").await;

        let reason = prober.probe(&App { timeout: SHORT, ..app }).await.unwrap_err();
        assert_eq!(reason, format!("timed out after 1s waiting for the service to react ({HAS_ANSWERED})"));
    }
}

#[tokio::test]
async fn service_that_has_never_reacted_passes() {
    let (listener, app) = service().await;
    let (_silent, moved) = service().await;
    let prober = stepping_prober(&[]);
    answer_once(&prober, &listener, &app, b"").await;

    for _ in 0..2 {
        assert_eq!(prober.probe(&moved).await, Ok(()));
    }
}

#[tokio::test]
async fn reload_forgets_that_a_service_has_reacted() {
    let (listener, app) = service().await;
    let mut prober = stepping_prober(&[]);
    answer_once(&prober, &listener, &app, b"").await;

    prober.reload(stepping_prober(&[]));
    assert_eq!(prober.probe(&app).await, Ok(()));
}
