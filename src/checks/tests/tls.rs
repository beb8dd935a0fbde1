//! Tests HTTPS probes: which certificates are trusted, and servers that fail during or after the handshake.
//!
//! The certificates in `tests/fixtures/tls` share one key. `ca.pem` issued `cert.pem` (localhost); `ca2.pem` issued
//! `address.pem` (localhost and 127.0.0.1), `expired.pem` (until 2021) and `early.pem` (from 2099). The `self*.pem` are
//! self-signed, as created by `openssl req -x509`.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;

use picored_core::boundary::visit::Site;
use picored_core::config::{App, Check, CheckTls, HttpCheck, Trust};
use picored_core::types::certificate::Certificate;
use picored_core::types::visit::{AddressResult, Reply};
use picored_testkit::http::{Recorder, path, response};
use picored_testkit::tls::{file, server_config};
use tokio::io::AsyncWriteExt;
use tokio::net::TcpListener;
use tokio::task::JoinHandle;
use tokio_rustls::TlsAcceptor;
use url::Host;

use super::{FILLER, NOT_WITHIN_LIMIT, PATIENT, SHORT, read_head, stepping_prober};
use crate::checks::{CheckError, Prober};

const GOOD: &str = "HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nOK";

fn trusting(name: &str) -> Trust {
    Trust::CaFile(file(name))
}

fn acceptor(certificate: &str) -> TlsAcceptor {
    server_config(&file(certificate)).into()
}

/// Serves one connection with that certificate: sends `answer` and then repeats `again` until the client closes. The
/// task returns the request head if the handshake completed.
async fn server(
    certificate: &str,
    answer: &'static str,
    again: Option<&'static str>,
) -> (SocketAddr, JoinHandle<Option<String>>) {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
    let address = listener.local_addr().unwrap();
    let acceptor = acceptor(certificate);
    let task = tokio::spawn(async move {
        let (stream, _) = listener.accept().await.unwrap();
        let mut stream = acceptor.accept(stream).await.ok()?;
        let head = read_head(&mut stream).await;
        stream.write_all(answer.as_bytes()).await.unwrap();
        while let Some(more) = again {
            if stream.write_all(more.as_bytes()).await.is_err() {
                return Some(head);
            }
            tokio::task::yield_now().await;
        }
        // The client may have disconnected already.
        let _ = stream.shutdown().await;
        Some(head)
    });
    (address, task)
}

fn check(address: SocketAddr, host: &str, trust: Trust) -> HttpCheck {
    let url: url::Url = format!("https://{host}:{}/health", address.port()).parse().unwrap();
    let server_name = url.host().unwrap().to_owned();
    HttpCheck { url, tls: Some(CheckTls { server_name, trust }), ..super::check(address) }
}

fn app(check: &HttpCheck, limit: std::time::Duration) -> App {
    super::app(Check::Http(check.clone()), limit)
}

async fn probe(check: &HttpCheck, limit: std::time::Duration) -> Result<(), String> {
    let app = app(check, limit);
    stepping_prober(std::slice::from_ref(&app)).probe(&app).await
}

/// Probes a healthy server that has this certificate, using the name `host`.
async fn verdict(certificate: &str, host: &str, trust: Trust) -> Result<(), String> {
    let (address, _task) = server(certificate, GOOD, None).await;
    let mut check = check(address, host, trust);
    check.expect_body = Some("OK".into());
    probe(&check, PATIENT).await
}

#[tokio::test]
async fn certificate_issued_by_the_ca_file_passes() {
    assert_eq!(verdict("cert.pem", "localhost", trusting("ca.pem")).await, Ok(()));
    assert_eq!(verdict("address.pem", "localhost", trusting("ca2.pem")).await, Ok(()));
    assert_eq!(verdict("address.pem", "127.0.0.1", trusting("ca2.pem")).await, Ok(()));
}

#[tokio::test]
async fn a_server_whose_own_certificate_is_in_the_ca_file_is_good() {
    assert_eq!(verdict("self.pem", "localhost", trusting("self.pem")).await, Ok(()));
    assert_eq!(verdict("self.pem", "127.0.0.1", trusting("self.pem")).await, Ok(()));
    assert_eq!(verdict("address.pem", "localhost", trusting("address.pem")).await, Ok(()), "its issuer is not needed");
}

#[tokio::test]
async fn certificates_are_refused_for_a_reason() {
    let cases = [
        ("cert.pem", "localhost", trusting("ca2.pem"), "is of an unknown issuer"),
        ("cert.pem", "127.0.0.1", trusting("ca.pem"), "is not valid for name 127.0.0.1, only for localhost"),
        ("expired.pem", "localhost", trusting("ca2.pem"), "has expired: it was valid until 2021-01-01"),
        ("early.pem", "localhost", trusting("ca2.pem"), "is not valid yet, only from 2099-01-01"),
        // Typical self-signed certificates, which are marked as CAs.
        ("self.pem", "localhost", trusting("ca.pem"), "is an authority's (CA:TRUE)"),
        ("cert.pem", "127.0.0.1", trusting("cert.pem"), "is not valid for name 127.0.0.1, only for localhost"),
        ("self-expired.pem", "localhost", trusting("self-expired.pem"), "has expired: it was valid until 2021-01-02"),
        (
            "self-nameless.pem",
            "localhost",
            trusting("self-nameless.pem"),
            "is not valid for name localhost: it has no names",
        ),
        ("self-nameless.pem", "localhost", trusting("self.pem"), "is an authority's (CA:TRUE)"),
    ];
    for (certificate, host, trust, why) in cases {
        let said = verdict(certificate, host, trust).await;
        let said = said.expect_err(certificate);
        assert!(said.starts_with(&format!("the server's certificate {why}")), "{certificate} as {host}: {said}");
    }
}

async fn serve_forever(listener: &TcpListener, certificate: &str, answer: &str) {
    loop {
        let (stream, _) = listener.accept().await.unwrap();
        let Ok(mut stream) = acceptor(certificate).accept(stream).await else { continue };
        read_head(&mut stream).await;
        stream.write_all(answer.as_bytes()).await.unwrap();
    }
}

#[tokio::test]
async fn server_error_behind_a_redirect_passes_only_if_the_certificate_is_of_another_site() {
    let front = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
    let target = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
    let mut check = super::configured(
        &format!("http = 'https://{}/', headers = {{ Host = 'localhost' }}", front.local_addr().unwrap()),
        "",
    );
    check.tls.as_mut().unwrap().trust = trusting("ca.pem");
    let app = app(&check, PATIENT);

    // The first certificate is trusted, and has only the name localhost.
    for (certificate, host, passes) in
        [("cert.pem", "127.0.0.1", true), ("cert.pem", "localhost", false), ("self.pem", "127.0.0.1", false)]
    {
        let location = format!("https://{host}:{}/", target.local_addr().unwrap().port());
        let redirect = format!("HTTP/1.1 301 Moved\r\nLocation: {location}\r\nContent-Length: 0\r\n\r\n");
        let prober = stepping_prober(std::slice::from_ref(&app));
        for _ in 0..2 {
            tokio::select! {
                verdict = prober.probe(&app) => assert_eq!(verdict.is_ok(), passes, "{certificate} as {host}: {verdict:?}"),
                () = serve_forever(&front, "cert.pem", &redirect) => {}
                () = serve_forever(&target, certificate, "HTTP/1.1 502 Bad Gateway\r\nContent-Length: 0\r\n\r\n") => {}
            }
        }
    }
}

#[tokio::test]
async fn certificate_behind_a_redirect_fails_only_by_expiring_after_it_was_valid() {
    let front = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
    let target = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
    let location = format!("https://localhost:{}/", target.local_addr().unwrap().port());
    let redirect = format!("HTTP/1.1 301 Moved\r\nLocation: {location}\r\nContent-Length: 0\r\n\r\n");
    let keys = format!("http = 'https://{}/', headers = {{ Host = 'localhost' }}", front.local_addr().unwrap());
    let mut check = super::configured(&keys, "");
    check.tls.as_mut().unwrap().trust = trusting("ca2.pem");
    let app = app(&check, PATIENT);

    for (certificates, passes) in
        [(["address.pem", "expired.pem"], false), (["address.pem", "self.pem"], true), (["expired.pem"; 2], true)]
    {
        let prober = stepping_prober(std::slice::from_ref(&app));
        let mut verdicts = Vec::new();
        for certificate in certificates {
            tokio::select! {
                verdict = prober.probe(&app) => verdicts.push(verdict),
                () = serve_forever(&front, "address.pem", &redirect) => {}
                () = serve_forever(&target, certificate, GOOD) => {}
            }
        }
        assert_eq!([verdicts[0].is_ok(), verdicts[1].is_ok()], [true, passes], "{certificates:?}: {verdicts:?}");
    }
}

#[tokio::test]
async fn error_behind_an_untrusted_certificate_passes_if_a_cdn_gets_a_page_over_http() {
    // What the application answers a CDN at each path: a status, or a redirect.
    for (home, login, passes) in [
        ("200", "", true),
        ("https://localhost/login", "401", true),
        ("https://login.example.net/", "", true),
        ("502", "", false),
        ("404", "", false),
        ("welcome", "", false),
        ("https://localhost/login", "502", false),
        ("https://localhost/", "200", false),
        ("https://www.localhost/login", "200", false),
    ] {
        let other_site = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
        let upgrade = format!("https://localhost:{}/", other_site.local_addr().unwrap().port());
        let front = Recorder::start(move |request| {
            let answer = match path(request) {
                _ if !request.contains("x-forwarded-proto: https") => &upgrade,
                "/" => home,
                _ => login,
            };
            match answer.parse() {
                Ok(status) => response(status, "", ""),
                Err(_) if answer == "welcome" => response(200, "", "<title>Welcome to nginx!</title>"),
                Err(_) => response(301, &format!("location: {answer}\r\n"), ""),
            }
        });

        let app = super::checking(&front, "headers = { Host = 'localhost' }");
        let prober = stepping_prober(&[]);
        tokio::select! {
            verdict = prober.probe(&app) => assert_eq!(verdict.is_ok(), passes, "{home} {login}: {verdict:?}"),
            () = serve_forever(&other_site, "self.pem", "HTTP/1.1 502 Bad Gateway\r\nContent-Length: 0\r\n\r\n") => {}
        }
    }
}

#[tokio::test]
async fn unverified_certificate_that_expires_has_a_warning_and_passes() {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
    let address = listener.local_addr().unwrap();
    let redirected = |name: &str| {
        let location = format!("location: https://{name}:{}/\r\n", address.port());
        let front = Recorder::start(move |_| response(301, &location, ""));
        (super::checking(&front, &format!("headers = {{ Host = '{name}' }}")), front)
    };
    let [(own, _front), (other, _other_front)] = ["localhost", "www.example.org"].map(redirected);
    let direct = app(&check(address, "localhost", Trust::Anyone), PATIENT);

    for (app, is_own) in [(direct, true), (own, true), (other, false)] {
        let prober = stepping_prober(&[]);
        for (file, has_warning) in
            [("expired.pem", false), ("self.pem", false), ("expired.pem", is_own), ("self.pem", false)]
        {
            let mut certificate = Certificate::Unchecked;
            tokio::select! {
                verdict = prober.probe_with_certificate(&app, &mut certificate) => assert_eq!(verdict, Ok(())),
                () = serve_forever(&listener, file, GOOD) => {}
            }
            assert_eq!(certificate != Certificate::Fine, has_warning, "{file}: {certificate:?}");
        }
    }
}

#[tokio::test]
async fn platform_roots_are_used_without_a_ca_file() {
    let refusal = verdict("cert.pem", "localhost", Trust::Platform).await.unwrap_err();
    let reasons = ["the server's certificate is of an unknown issuer", "the platform has no root certificates"];
    assert!(reasons.iter().any(|reason| refusal.starts_with(reason)), "{refusal}");
}

#[tokio::test]
async fn skipping_verification_accepts_any_certificate() {
    for (certificate, host) in
        [("cert.pem", "localhost"), ("cert.pem", "127.0.0.1"), ("expired.pem", "localhost"), ("early.pem", "localhost")]
    {
        assert_eq!(verdict(certificate, host, Trust::Anyone).await, Ok(()), "{certificate} as {host}");
    }
}

#[tokio::test]
async fn certificate_is_verified_against_the_host_header() {
    let (address, task) = server("cert.pem", GOOD, None).await;
    let mut check = check(address, "127.0.0.1", trusting("ca.pem"));
    check.headers = vec![("host".into(), "localhost".into())];
    check.tls.as_mut().unwrap().server_name = Host::Domain("localhost".into());
    assert_eq!(probe(&check, PATIENT).await, Ok(()));
    let head = task.await.unwrap().unwrap().to_ascii_lowercase();
    assert_eq!(head.matches("host:").count(), 1, "{head}");
    assert!(head.contains("host: localhost\r\n"), "{head}");
}

#[tokio::test]
async fn wrong_answers_over_tls_are_judged_as_over_tcp() {
    let (address, _task) = server("cert.pem", "HTTP/1.1 503 Busy\r\nContent-Length: 0\r\n\r\n", None).await;
    let said = probe(&check(address, "localhost", trusting("ca.pem")), PATIENT).await;
    assert_eq!(said, Err("status 503".into()));

    let (address, _task) = server("cert.pem", "HTTP/1.1 200 OK\r\nX-Half: ", None).await;
    let said = probe(&check(address, "localhost", trusting("ca.pem")), PATIENT).await;
    assert_eq!(said, Err("connection closed before the response was complete".into()));

    let (address, task) = server("cert.pem", "HTTP/1.1 200 OK\r\n\r\n", Some(FILLER)).await;
    let mut check = check(address, "localhost", trusting("ca.pem"));
    check.expect_body = Some("OK".into());
    assert_eq!(probe(&check, PATIENT).await, Err(NOT_WITHIN_LIMIT.into()));
    task.await.unwrap();
}

#[tokio::test]
async fn missing_close_notify_fails_only_an_incomplete_body() {
    let cut = Err("connection closed before the response was complete".to_owned());
    for (answer, expected) in [
        (GOOD, Ok(())),
        ("HTTP/1.0 200 OK\r\n\r\nOK", Ok(())),
        ("HTTP/1.1 200 OK\r\nContent-Length: 3\r\n\r\nOK", cut.clone()),
        ("HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n2\r\nOK\r\n", cut),
    ] {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
        let check = check(listener.local_addr().unwrap(), "localhost", trusting("ca.pem"));
        tokio::spawn(async move {
            let (stream, _) = listener.accept().await.unwrap();
            let mut stream = acceptor("cert.pem").accept(stream).await.unwrap();
            read_head(&mut stream).await;
            stream.write_all(answer.as_bytes()).await.unwrap();
            stream.flush().await.unwrap();
        });
        assert_eq!(probe(&check, PATIENT).await, expected, "{answer:?}");
    }
}

#[tokio::test]
async fn stalls_during_and_after_the_handshake_have_distinct_reasons() {
    // The kernel completes the connection even though the listener never accepts it.
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
    let silent = check(listener.local_addr().unwrap(), "127.0.0.1", trusting("ca2.pem"));
    assert_eq!(probe(&silent, SHORT).await, Err("timed out after 1s in the TLS handshake".into()));

    let (address, task) = server("address.pem", "HTTP/1.1 200 OK\r\nX-Half: ", Some("")).await;
    let said = probe(&check(address, "127.0.0.1", trusting("ca2.pem")), SHORT).await;
    assert_eq!(said, Err("timed out after 1s waiting for the response".into()));
    task.abort();
}

#[tokio::test]
async fn server_without_tls_is_reported() {
    for (said, reason) in [
        ("HTTP/1.1 400 Bad Request\r\n\r\n", "the server does not speak TLS here"),
        ("", "connection closed during the TLS handshake"),
    ] {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
        let check = check(listener.local_addr().unwrap(), "localhost", Trust::Anyone);
        let plain = tokio::spawn(async move {
            let (mut stream, _) = listener.accept().await.unwrap();
            stream.readable().await.unwrap();
            // Read everything that the client sent, so that closing does not cause a reset.
            let mut hello = [0; 4096];
            assert!(stream.try_read(&mut hello).unwrap() > 0);
            stream.write_all(said.as_bytes()).await.unwrap();
            stream.shutdown().await.unwrap();
        });
        assert_eq!(probe(&check, PATIENT).await, Err(reason.into()));
        plain.await.unwrap();
    }
}

#[test]
fn unusable_ca_files_are_named_with_their_app() {
    let folder = tempfile::tempdir().unwrap();
    let refusal = |name: &str, content: Option<&[u8]>| {
        let path = folder.path().join(name);
        if let Some(content) = content {
            std::fs::write(&path, content).unwrap();
        }
        let address = (Ipv4Addr::LOCALHOST, 1).into();
        let errors = Prober::new(&[app(&check(address, "localhost", Trust::CaFile(path)), PATIENT)], Arc::default());
        let errors = errors.err().unwrap();
        assert_eq!(errors.len(), 1);
        assert!(errors[0].to_string().contains(&format!("{name} of app www")), "{}", errors[0]);
        errors.into_iter().next().unwrap()
    };
    assert!(matches!(refusal("missing.pem", None), CheckError::CaFile { .. }));
    assert!(matches!(refusal("long.pem", Some(&vec![b'x'; (1 << 20) + 1])), CheckError::CaFile { .. }));
    assert!(matches!(refusal("empty.pem", Some(b"")), CheckError::Certificates { .. }));
    assert!(matches!(
        refusal("key.pem", Some(&std::fs::read(file("key.pem")).unwrap())),
        CheckError::Certificates { .. }
    ));
}

#[tokio::test]
async fn certificate_fails_a_visit_only_if_another_address_has_a_valid_one() {
    let untrusted = |fault, is_expired| Reply::Untrusted { reason: format!("its certificate {fault}"), is_expired };
    for (first, second, expected) in [
        ("address.pem", "expired.pem", untrusted("has expired", true)),
        ("address.pem", "cert.pem", untrusted("is of an unknown issuer", false)),
        ("address.pem", "address.pem", Reply::Status(200)),
        // A private CA.
        ("cert.pem", "cert.pem", Reply::Status(200)),
    ] {
        // One server stands for both addresses. The first is asked twice.
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
        let address = listener.local_addr().unwrap();
        tokio::spawn(async move {
            for certificate in [first, first, second] {
                let (stream, _) = listener.accept().await.unwrap();
                if let Ok(mut stream) = acceptor(certificate).accept(stream).await {
                    read_head(&mut stream).await;
                    stream.write_all(GOOD.as_bytes()).await.unwrap();
                }
            }
        });
        let check = check(address, "localhost", trusting("ca2.pem"));
        let app = app(&check, PATIENT);
        let prober = Prober::new(std::slice::from_ref(&app), Arc::default()).unwrap();
        let site = Site { urls: vec![check.url], aliases: Vec::new(), trust: Trust::Anyone };
        let mut results = [(); 2].map(|()| AddressResult {
            address: address.ip(),
            is_local: true,
            reply: Reply::Status(200),
            page: None,
        });

        prober.compare_certificates(&app, &site, &trusting("ca2.pem"), &mut results).await;

        assert_eq!(results.map(|it| it.reply), [Reply::Status(200), expected], "{first} and {second}");
    }
}
