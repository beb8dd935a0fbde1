//! Tests how a check without `follow_redirects` judges what lies behind a redirect.

use std::sync::Arc;
use std::sync::atomic::{AtomicU16, Ordering};

use picored_core::config::{App, Check};
use picored_testkit::http::{Recorder, path, response};
use tokio::io::AsyncWriteExt;
use tokio::net::TcpListener;

use super::{PATIENT, SHORT, app, checking, closed_port, configured, read_head, server, stepping_prober};
use crate::checks::Prober;
use crate::checks::answered::HAS_ANSWERED;

const HOST: &str = "headers = { Host = 'www.example.org' }";

fn redirecting(location: String) -> Recorder {
    Recorder::start(move |_| response(308, &format!("location: {location}\r\n"), ""))
}

/// The verdict of a check with these `keys`, if it is redirected to a page of `host` that has this `status`.
async fn verdict(host: &str, status: u16, keys: &str) -> Result<(), String> {
    let target = Recorder::start(move |_| response(status, "", ""));
    let front = redirecting(format!("http://{host}:{}/", target.address().port()));
    stepping_prober(&[]).for_site(vec!["shop.example".into()], None).probe(&checking(&front, keys)).await
}

/// Lets `listener` answer the redirected request of one probe.
async fn answer_once(prober: &Prober, app: &App, listener: &TcpListener) -> bool {
    let serve = async {
        let (mut stream, _) = listener.accept().await.unwrap();
        read_head(&mut stream).await;
        stream.write_all(response(200, "", "").as_bytes()).await.unwrap();
    };
    tokio::join!(prober.probe(app), serve).0.is_ok()
}

/// A check, and the listener to which it is redirected.
async fn redirected() -> (App, TcpListener) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let front = redirecting(format!("http://{}/", listener.local_addr().unwrap()));
    (checking(&front, HOST), listener)
}

#[tokio::test]
async fn server_error_under_a_name_of_the_site_fails() {
    for host in ["www.example.org", "example.org", "shop.example", "localhost", "127.0.0.1"] {
        let reason = verdict(host, 502, HOST).await.unwrap_err();
        assert!(reason.starts_with(&format!("after a redirect to http://{host}:")), "{reason}");
        assert!(reason.ends_with(": status 502"), "{reason}");
    }
}

#[tokio::test]
async fn login_and_other_sites_pass() {
    for status in [200, 401, 403, 404, 429] {
        assert_eq!(verdict("www.example.org", status, HOST).await, Ok(()), "{status}");
    }
    for host in ["login.example.org", "127.0.0.2"] {
        assert_eq!(verdict(host, 502, HOST).await, Ok(()), "{host}");
    }
}

#[tokio::test]
async fn written_keys_keep_their_meaning() {
    for keys in ["follow_redirects = false", "expect_status = '200-399'", "expect_status = '308'"] {
        assert_eq!(verdict("127.0.0.1", 502, keys).await, Ok(()), "{keys}");
    }
    assert!(verdict("127.0.0.1", 401, "follow_redirects = true").await.is_err());
}

#[tokio::test]
async fn target_that_has_never_answered_passes() {
    let (closed, _socket) = closed_port();
    let (silent, _listener) = redirected().await;
    let prober = stepping_prober(&[]);

    for app in [checking(&redirecting(format!("https://{closed}/")), HOST), App { timeout: SHORT, ..silent }] {
        assert_eq!([prober.probe(&app).await, prober.probe(&app).await], [Ok(()), Ok(())]);
    }
}

#[tokio::test]
async fn closed_port_can_be_forgotten_but_not_a_frozen_page() {
    let (app, listener) = redirected().await;
    let mut prober = stepping_prober(&[]);
    assert!(answer_once(&prober, &app, &listener).await);

    prober.forget();
    let reason = prober.probe(&App { timeout: SHORT, ..app.clone() }).await.unwrap_err();
    assert!(reason.ends_with("timed out after 1s waiting for the response"), "{reason}");

    drop(listener.accept().await);
    assert!(answer_once(&prober, &app, &listener).await);
    drop(listener);
    prober.reload(stepping_prober(&[]), std::slice::from_ref(&app));
    assert!(prober.probe(&app).await.unwrap_err().ends_with(&format!("connection refused ({HAS_ANSWERED})")));

    prober.forget();
    assert_eq!(prober.probe(&app).await, Ok(()));
}

#[tokio::test]
async fn closed_port_stays_a_failure_if_an_edited_path_has_more_redirects() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let target = format!("location: http://{}/\r\n", listener.local_addr().unwrap());
    let front = Recorder::start(move |request| {
        response(301, if path(request) == "/edited" { "location: /\r\n" } else { &target }, "")
    });
    let prober = stepping_prober(&[]);
    assert!(answer_once(&prober, &checking(&front, HOST), &listener).await);

    drop(listener);
    let edited = configured(&format!("http = '{}/edited', {HOST}", front.origin()), "");
    assert!(prober.probe(&app(Check::Http(edited), PATIENT)).await.is_err());
}

#[tokio::test]
async fn page_behind_a_redirect_must_be_whole_and_the_own_one_must_lack_the_rejected_text() {
    let cut = "HTTP/1.1 200 OK\r\nContent-Length: 200000\r\n\r\n".to_owned() + &"x".repeat(100_000);
    let error = response(200, "", &("x".repeat(100_000) + "Fatal error"));
    for (page, answer, reason) in [
        ("/login", &cut, Some("connection closed before the response was complete")),
        ("/", &error, Some("body contains \"Fatal error\"")),
        ("/login", &error, None),
        ("/", &response(200, "content-encoding: br\r\n", "unreadable"), None),
    ] {
        let (target, _task) = server(answer, None).await;
        let front = redirecting(target.url.join(page).unwrap().into());
        let verdict = stepping_prober(&[]).probe(&checking(&front, "reject_body = 'Fatal error'")).await;
        assert_eq!(verdict.as_ref().err().and_then(|it| it.rsplit(": ").next()), reason, "{page}");
    }
}

#[tokio::test]
async fn endless_redirects_pass_and_are_cut_short() {
    let circle = redirecting("/login".into());
    let spiral = redirecting("further/".into());

    for (server, requests) in [(circle, 2), (spiral, 6)] {
        assert_eq!(stepping_prober(&[]).probe(&checking(&server, HOST)).await, Ok(()));
        assert_eq!(server.seen().len(), requests);
    }
}

#[tokio::test]
async fn target_gets_no_secret_and_no_post() {
    let directory = tempfile::tempdir().unwrap();
    let secret = directory.path().join("secret");
    std::fs::write(&secret, "correct-horse-battery").unwrap();

    for (location, requests) in [("/login", 2), ("/login?key=correct-horse-battery", 1)] {
        let server = redirecting(location.into());
        let keys =
            format!("http = '{}', method = 'POST', auth = {{ scheme = 'bearer', secret = 'a' }}", server.origin());
        let apps = [app(Check::Http(configured(&keys, &format!("a.file = {secret:?}"))), PATIENT)];
        assert_eq!(stepping_prober(&apps).probe(&apps[0]).await, Ok(()));

        let seen = server.seen();
        assert_eq!(seen.len(), requests);
        assert!(seen[1..].iter().all(|it| it.starts_with("GET ") && !it.contains("horse")), "{seen:?}");
    }
}

#[tokio::test]
async fn rate_limit_that_is_used_up_before_the_first_check_passes() {
    let server = Recorder::start(|request| match path(request) {
        "/login" => response(503, "server: nginx\r\n", ""),
        _ => response(302, "location: /login\r\n", ""),
    });
    assert_eq!(stepping_prober(&[]).probe(&checking(&server, HOST)).await, Ok(()));
}

#[tokio::test]
async fn status_429_passes_after_a_single_server_error() {
    let status = Arc::new(AtomicU16::new(0));
    let login = status.clone();
    let server = Recorder::start(move |request| match path(request) {
        "/login" => response(login.load(Ordering::SeqCst), "", ""),
        _ => response(302, "location: /login\r\n", ""),
    });
    let app = checking(&server, HOST);
    let prober = stepping_prober(&[]);

    for (answer, passes) in [(429, true), (502, false), (429, true), (429, true), (200, true)] {
        status.store(answer, Ordering::SeqCst);
        assert_eq!(prober.probe(&app).await.is_ok(), passes, "{answer}");
    }
}

#[tokio::test]
async fn rate_limit_of_nginx_at_a_login_passes() {
    for (software, is_spared) in [("nginx/1.22.1", true), ("Apache/2.4", false)] {
        let status = Arc::new(AtomicU16::new(200));
        let login = status.clone();
        let server = Recorder::start(move |request| match path(request) {
            "/login" => response(login.load(Ordering::SeqCst), &format!("server: {software}\r\n"), ""),
            _ => response(302, "location: /login\r\n", ""),
        });
        let app = checking(&server, HOST);
        let mut prober = stepping_prober(&[]);
        assert_eq!(prober.probe(&app).await, Ok(()));

        status.store(502, Ordering::SeqCst);
        assert!(prober.probe(&app).await.is_err());
        status.store(503, Ordering::SeqCst);
        assert_eq!(prober.probe(&app).await.is_ok(), is_spared, "{software}");
        prober.reload(stepping_prober(&[]), std::slice::from_ref(&app));
        assert_eq!(prober.probe(&app).await.is_ok(), is_spared, "{software}, after a reload");
    }
}
