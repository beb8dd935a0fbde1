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
    let check = TcpCheck::new("127.0.0.1", listener.local_addr().unwrap().port());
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
async fn service_that_has_reacted_must_do_so_through_a_reload_until_it_is_forgotten() {
    let (listener, app) = service().await;
    let mut prober = stepping_prober(&[]);
    answer_once(&prober, &listener, &app, b"").await;

    prober.reload(stepping_prober(&[]), std::slice::from_ref(&app));
    assert!(prober.probe(&App { timeout: SHORT, ..app.clone() }).await.is_err());
    let trial = stepping_prober(&[]).with_memory_of(&prober);
    assert!(trial.probe(&App { timeout: SHORT, ..app.clone() }).await.is_err());
    prober.forget();
    assert_eq!(prober.probe(&app).await, Ok(()));
}

#[tokio::test]
async fn greeting_must_have_the_expected_text_or_begin_with_the_expected_code() {
    for (expected, parts, verdict) in [
        ("220", &["2", "20-mail.example.org\r\n"][..], Ok(())),
        ("220", &["421 mail220.example.org\r\n"], Err(r#"greeting "421 mail220.example.org", expected "220""#)),
        ("* OK", &["* ", "OK IMAP\r\n"], Ok(())),
        ("MariaDB", &["X\0\0\0\n11.4.2-MariaDB\0"], Ok(())),
        ("MariaDB-11", &["j\x04Host is blocked"], Err(r#"greeting "j\u{4}Host is blocked", expected "MariaDB-11""#)),
        ("220", &[], Err("connection closed without a greeting")),
    ] {
        let (listener, mut app) = service().await;
        let Check::Tcp(check) = &mut app.check else { panic!("another check") };
        check.expect_body = Some(expected.into());
        let greet = async {
            let (mut stream, _) = listener.accept().await.unwrap();
            for part in parts {
                stream.write_all(part.as_bytes()).await.unwrap();
                tokio::task::yield_now().await;
            }
        };

        let prober = stepping_prober(&[]);
        assert_eq!(tokio::join!(prober.probe(&app), greet).0, verdict.map_err(String::from));
    }
}
