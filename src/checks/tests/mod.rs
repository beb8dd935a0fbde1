//! Tests probes over real sockets against servers that are healthy, failing, slow, silent, endless or absent.

mod exec;
mod http2;
mod kinds;
mod response;
mod site_redirect;
mod step;
mod tcp;
mod tls;
mod visit;
mod web_server;

use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use picored_core::config::{CheckMethod, TcpCheck};
use picored_testkit::http::Recorder;
use picored_testkit::needs::has_ipv6;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpSocket};
use tokio::sync::oneshot;
use tokio::task::{JoinHandle, yield_now};
use tokio::time::timeout;

use super::connection::dial;
use super::http::MAX_READ_BYTES;
use super::*;

/// A timeout long enough for any server that responds at all.
pub(super) const PATIENT: Duration = Duration::from_secs(60);
/// The timeout for servers that never respond.
pub(super) const SHORT: Duration = Duration::from_secs(1);

/// A body that is nearly as long as a check reads, and leaves room for the headers.
const LONG: usize = MAX_READ_BYTES - 1024;
/// A part of an endless body.
const FILLER: &str = match str::from_utf8(&[b'x'; 4096]) {
    Ok(text) => text,
    Err(_) => panic!("it is ASCII"),
};
const NOT_WITHIN_LIMIT: &str = "the first 512 KiB of the response do not contain \"OK\"";

/// A prober whose short timeouts count turns of this thread's event loop instead of real time. The mock servers run on the same
/// thread, so they reach the phase in which they hang, however long the machine stalls.
fn stepping_prober(apps: &[App]) -> Prober {
    const STEP: Duration = Duration::from_micros(100);

    async fn count_steps(limit: Duration) {
        // A test that expects an answer may need another thread for it, as for the system's certificates.
        if limit > PATIENT / 10 {
            return Timer::REAL.0(limit).await;
        }
        for _ in 0..limit.as_micros() / STEP.as_micros() {
            yield_now().await;
        }
    }

    Prober { timer: Timer(|limit| Box::pin(count_steps(limit))), ..Prober::new(apps, Arc::default()).unwrap() }
}

/// An address that refuses connections. No other test can get it while the socket lives.
fn closed_port() -> (SocketAddr, TcpSocket) {
    let socket = TcpSocket::new_v4().unwrap();
    socket.bind((Ipv4Addr::LOCALHOST, 0).into()).unwrap();
    (socket.local_addr().unwrap(), socket)
}

pub(super) fn check(address: SocketAddr) -> HttpCheck {
    HttpCheck::get(format!("http://{address}/health?deep=1").parse().unwrap())
}

/// The check with these keys, in a config with these `secrets`.
pub(super) fn configured(keys: &str, secrets: &str) -> HttpCheck {
    let text = format!(
        "[node]\nname = 'a'\nbind = '127.0.0.1:1'\n[cluster]\nname = 'b'\n[secrets]\n{secrets}\n\
         [[app]]\nname = 'www'\npublish = ['192.0.2.1']\ncheck = {{ {keys} }}"
    );
    let Check::Http(check) = picored_core::config::Config::parse(&text).unwrap().apps.remove(0).check else {
        panic!("not an HTTP check: {keys}")
    };
    check
}

async fn probe(check: &HttpCheck, limit: Duration) -> Result<(), String> {
    let app = app(Check::Http(check.clone()), limit);
    stepping_prober(&[]).probe(&app).await
}

async fn probe_tcp(host: &str, port: u16, limit: Duration) -> Result<(), String> {
    let app = app(Check::Tcp(TcpCheck::new(host, port)), limit);
    stepping_prober(&[]).probe(&app).await
}

fn checking(server: &Recorder, keys: &str) -> App {
    app(Check::Http(configured(&format!("http = '{}', {keys}", server.origin()), "")), PATIENT)
}

pub(super) fn app(check: Check, timeout: Duration) -> App {
    App { timeout, ..App::new(AppName::new("www").unwrap(), check) }
}

/// Serves one connection: reads the request head, sends `answer`, and then repeats `again`, if given, until the client
/// closes. The task returns the request head.
async fn server(answer: &str, again: Option<&'static str>) -> (HttpCheck, JoinHandle<String>) {
    server_at("127.0.0.1:0", answer, again).await
}

async fn server_at(bind: &str, answer: &str, again: Option<&'static str>) -> (HttpCheck, JoinHandle<String>) {
    let listener = TcpListener::bind(bind).await.unwrap();
    let check = check(listener.local_addr().unwrap());
    let answer = answer.to_owned();
    let task = tokio::spawn(async move {
        let (mut stream, _) = listener.accept().await.unwrap();
        let head = read_head(&mut stream).await;
        // The client leaves during an answer that is longer than it reads.
        let _ = stream.write_all(answer.as_bytes()).await;
        while let Some(more) = again {
            if stream.write_all(more.as_bytes()).await.is_err() {
                break;
            }
            tokio::task::yield_now().await;
        }
        head
    });
    (check, task)
}

pub(super) async fn read_head(stream: &mut (impl AsyncRead + Unpin)) -> String {
    let mut head = Vec::new();
    while !head.ends_with(b"\r\n\r\n") {
        head.push(stream.read_u8().await.unwrap());
    }
    String::from_utf8(head).unwrap()
}

/// Probes a server that sends `answer` and closes.
async fn verdict(answer: &str, with: impl FnOnce(&mut HttpCheck)) -> Result<(), String> {
    let (mut check, _task) = server(answer, None).await;
    with(&mut check);
    probe(&check, PATIENT).await
}

/// Probes a server that sends `answer` and then repeats `again` forever.
async fn endless(answer: &str, again: &'static str, expect_body: Option<&str>) -> Result<(), String> {
    let (mut check, task) = server(answer, Some(again)).await;
    check.expect_body = expect_body.map(Into::into);
    let verdict = probe(&check, PATIENT).await;
    task.await.unwrap();
    verdict
}

#[tokio::test]
async fn observer_tries_each_address_until_one_passes() {
    let (check, _) = server_at("127.0.0.2:0", "HTTP/1.1 404 Not Found\r\ncontent-length: 0\r\n\r\n", None).await;
    let port = check.url.port().unwrap();
    let observed = App { publish: vec![Ipv4Addr::new(127, 0, 0, 2).into()], ..app(Check::Http(check), PATIENT) };
    let prober = Prober::new(&[], Arc::default()).unwrap();
    assert_eq!(prober.observe(&observed).await, Err("status 404".into()));

    let _bad = server_at(&format!("127.0.0.2:{port}"), "HTTP/1.1 404 Not Found\r\n\r\n", None).await;
    let _good = server_at(&format!("127.0.0.3:{port}"), "HTTP/1.1 200 OK\r\n\r\n", None).await;
    let publish = [2, 3, 4].map(|last| Ipv4Addr::new(127, 0, 0, last).into()).into();
    assert_eq!(prober.observe(&App { publish, ..observed }).await, Ok(()));
}

#[tokio::test]
async fn server_without_a_final_response_is_cut_off() {
    // The server yields after each write, so single responses would take 20,000 rounds to reach the limit.
    let interim = "HTTP/1.1 100 Continue\r\n\r\n".repeat(1000).leak();
    let said = endless("", interim, None).await.unwrap_err();
    assert!(said.contains("the server sent more than any answer needs"), "{said}");
}

#[tokio::test]
async fn good_response_passes_and_the_request_identifies_picored() {
    let (check, task) = server("HTTP/1.1 204 No Content\r\n\r\n", None).await;
    assert_eq!(probe(&check, PATIENT).await, Ok(()));
    let head = task.await.unwrap().to_ascii_lowercase();
    let port = check.url.port().unwrap();
    for line in [
        "get /health?deep=1 http/1.1\r\n".to_owned(),
        format!("host: 127.0.0.1:{port}\r\n"),
        format!("user-agent: picored/{}\r\n", env!("CARGO_PKG_VERSION")),
        "accept: */*\r\n".to_owned(),
        "connection: close\r\n".to_owned(),
    ] {
        assert!(head.contains(&line), "{line:?} in {head:?}");
    }
}

#[tokio::test]
async fn names_and_ipv6_are_reached() {
    for (bind, host) in [("127.0.0.1:0", "localhost"), ("[::1]:0", "[::1]")] {
        if host.contains(':') && !has_ipv6() {
            continue;
        }
        let (mut check, task) = server_at(bind, "HTTP/1.1 200 OK\r\n\r\n", None).await;
        check.url.set_host(Some(host)).unwrap();
        assert_eq!(probe(&check, PATIENT).await, Ok(()), "{host}");
        let head = task.await.unwrap().to_ascii_lowercase();
        assert!(head.contains(&format!("host: {host}:{}\r\n", check.url.port().unwrap())), "{head}");
    }
}

#[tokio::test]
async fn wrong_status_is_named_with_what_was_expected() {
    let said = verdict("HTTP/1.1 503 Busy\r\n\r\n", |_| ()).await;
    assert_eq!(said, Err("status 503".into()));
    let said = verdict("HTTP/1.1 404 Gone\r\n\r\n", |check| check.expect_status = vec![(200, 299), (301, 301)]).await;
    assert_eq!(said, Err("status 404, expected 200-299, 301".into()));
}

#[tokio::test]
async fn redirect_is_evaluated_like_any_response() {
    // It points to a port where a second request would be refused.
    let redirect = "HTTP/1.1 302 Found\r\nLocation: http://127.0.0.1:1/\r\n\r\n";
    assert_eq!(verdict(redirect, |_| ()).await, Ok(()));
    let strict = verdict(redirect, |check| check.expect_status = vec![(200, 200)]).await;
    assert_eq!(strict, Err("status 302, expected 200".into()));
}

#[tokio::test]
async fn body_must_contain_what_is_expected() {
    let body = |text: &str| format!("HTTP/1.1 200 OK\r\nContent-Length: {}\r\n\r\n{text}", text.len());
    let expect = |check: &mut HttpCheck| check.expect_body = Some("OK".into());
    assert_eq!(verdict(&body("all is OK here"), expect).await, Ok(()));
    assert_eq!(verdict(&body("all is ok"), expect).await, Err("body does not contain \"OK\"".into()));
    assert_eq!(verdict(&body(""), expect).await, Err("body does not contain \"OK\"".into()));
    let chunked = "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n2\r\n-O\r\n2\r\nK-\r\n0\r\n\r\n";
    assert_eq!(verdict(chunked, expect).await, Ok(()), "across the border of two chunks");
}

#[tokio::test]
async fn big_bodies_are_read_to_the_limit_and_no_further() {
    let head = "HTTP/1.1 200 OK\r\n\r\n";
    let at_the_end = head.to_owned() + &"x".repeat(LONG) + "OK";
    let too_late = head.to_owned() + &"x".repeat(MAX_READ_BYTES) + "OK";
    let expect = |check: &mut HttpCheck| check.expect_body = Some("OK".into());
    assert_eq!(verdict(&at_the_end, expect).await, Ok(()));
    let refusal = Err(NOT_WITHIN_LIMIT.into());
    assert_eq!(verdict(&too_late, expect).await, refusal);
    assert_eq!(endless(head, FILLER, Some("OK")).await, refusal);
    assert_eq!(endless(head, FILLER, None).await, Ok(()), "512 KiB are enough");
    assert_eq!(endless(&format!("{head}OK"), FILLER, Some("OK")).await, Ok(()), "no need to wait for the end");
}

#[tokio::test]
async fn endless_headers_are_too_large() {
    let too_large = Err("the response's headers are too large".to_owned());
    assert_eq!(endless("HTTP/1.1 200 OK\r\n", "X-More: of the same\r\n", None).await, too_large);
    assert_eq!(endless("HTTP/1.1 200 OK\r\nX-Long: ", "xxxxxxxxxxxxxxxx", None).await, too_large);
}

#[tokio::test]
async fn garbage_and_partial_responses_have_distinct_reasons() {
    let garbage = Err("the response is not valid HTTP/1".to_owned());
    assert_eq!(verdict("SSH-2.0-OpenSSH_9.6\r\n", |_| ()).await, garbage);
    assert_eq!(verdict("\0\u{1}\u{2}\u{3}garbage\r\n\r\n", |_| ()).await, garbage);
    let half = Err("connection closed before the response was complete".to_owned());
    assert_eq!(verdict("", |_| ()).await, half);
    assert_eq!(verdict("HTTP/1.1 200 OK\r\nX-Half: ", |_| ()).await, half);
    let short = verdict("HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\nxxx", |check| {
        check.expect_body = Some("OK".into());
    });
    assert_eq!(short.await, half);
}

#[tokio::test]
async fn timeout_names_the_stalled_phase() {
    // The kernel completes the connection even though the listener never accepts it.
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
    let silent = check(listener.local_addr().unwrap());
    assert_eq!(probe(&silent, SHORT).await, Err("timed out after 1s waiting for the response".into()));

    // The server sends a partial response and holds the connection open forever.
    for (said, doing) in [
        ("HTTP/1.1 200 OK\r\nX-Half: ", "waiting for the response"),
        ("HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\nxxx", "reading the body"),
    ] {
        let (mut check, task) = server(said, Some("")).await;
        check.expect_body = Some("OK".into());
        assert_eq!(probe(&check, SHORT).await, Err(format!("timed out after 1s {doing}")));
        task.abort();
    }
}

#[tokio::test]
async fn trickling_response_does_not_extend_the_timeout() {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
    let check = check(listener.local_addr().unwrap());
    let dripping = tokio::spawn(async move {
        let (mut stream, _) = listener.accept().await.unwrap();
        read_head(&mut stream).await;
        stream.write_all(b"HTTP/1.1 200 OK\r\nX-Drip: ").await.unwrap();
        while stream.write_all(b"x").await.is_ok() {
            yield_now().await;
        }
    });
    assert_eq!(probe(&check, SHORT).await, Err("timed out after 1s waiting for the response".into()));
    dripping.await.unwrap();
}

#[tokio::test]
async fn refused_and_unreachable_are_told_apart() {
    let (closed, _socket) = closed_port();
    assert_eq!(probe(&check(closed), PATIENT).await, Err("connection refused".into()));
}

#[tokio::test]
async fn connecting_counts_against_the_timeout() {
    // Fill a backlog of one, which holds two connections on Linux, and never accept.
    let socket = TcpSocket::new_v4().unwrap();
    socket.bind((Ipv4Addr::LOCALHOST, 0).into()).unwrap();
    let full = socket.listen(1).unwrap();
    let address = full.local_addr().unwrap();
    let _queued = [TcpStream::connect(address).await.unwrap(), TcpStream::connect(address).await.unwrap()];
    let timed_out = Err("timed out after 1s connecting".to_owned());
    assert_eq!(probe(&check(address), SHORT).await, timed_out);
    assert_eq!(probe_tcp("127.0.0.1", address.port(), SHORT).await, timed_out);

    // A name's other addresses get their share of the timeout, even after a closed one.
    let open = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
    let (closed, _socket) = closed_port();
    let addresses = [closed, address, open.local_addr().unwrap()];
    let stream = dial(&addresses, Instant::now() + 5 * SHORT).await.unwrap();
    assert_eq!(stream.peer_addr().unwrap(), addresses[2]);
}

#[tokio::test]
async fn tcp_check_connects_and_closes_without_sending() {
    for (bind, host) in [("127.0.0.1:0", "127.0.0.1"), ("127.0.0.1:0", "localhost"), ("[::1]:0", "::1")] {
        if host.contains(':') && !has_ipv6() {
            continue;
        }
        let listener = TcpListener::bind(bind).await.unwrap();
        let port = listener.local_addr().unwrap().port();
        assert_eq!(probe_tcp(host, port, PATIENT).await, Ok(()), "{host}");
        let (mut stream, _) = listener.accept().await.unwrap();
        let mut said = Vec::new();
        stream.read_to_end(&mut said).await.unwrap();
        assert_eq!(said, b"", "{host}");
    }
}

/// Starts a server that sends `greeting` on every connection and closes it.
async fn closing_server(greeting: &'static [u8]) -> SocketAddr {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
    let address = listener.local_addr().unwrap();
    tokio::spawn(async move {
        loop {
            let (mut stream, _) = listener.accept().await.unwrap();
            stream.write_all(greeting).await.unwrap();
        }
    });
    address
}

#[tokio::test]
async fn a_port_that_closes_at_once_is_bad_unless_it_greets() {
    let port = closing_server(b"").await.port();
    let reason = "connection closed immediately, without data: is a service running behind this port?";
    assert_eq!(probe_tcp("127.0.0.1", port, PATIENT).await, Err(reason.into()));
    let witness = app(Check::Tcp(TcpCheck::new("127.0.0.1", port)), PATIENT);
    let prober = Prober::new(&[], Arc::default()).unwrap();
    assert_eq!(prober.reach(&witness).await, Ok(()), "the way to it is all that a witness shows");
    let port = closing_server(b"220 mail.example.org\r\n").await.port();
    assert_eq!(probe_tcp("127.0.0.1", port, PATIENT).await, Ok(()));
}

#[tokio::test]
async fn response_counts_even_if_the_request_was_not_read() {
    let address = closing_server(b"HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: 2\r\n\r\nOK").await;
    for _ in 0..50 {
        let check = HttpCheck { expect_body: Some("OK".into()), ..check(address) };
        assert_eq!(probe(&check, PATIENT).await, Ok(()));
    }
    // Closing with an unread request resets the connection, which here is also the end of the body.
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
    let unframed = check(listener.local_addr().unwrap());
    tokio::spawn(async move {
        let (mut stream, _) = listener.accept().await.unwrap();
        stream.readable().await.unwrap();
        stream.write_all(b"HTTP/1.0 200 OK\r\n\r\nOK").await.unwrap();
    });
    assert_eq!(probe(&unframed, PATIENT).await, Ok(()));
    let address = closing_server(b"HTTP/1.1 500 Broken\r\nContent-Length: 0\r\n\r\n").await;
    assert_eq!(probe(&check(address), PATIENT).await, Err("status 500".into()));
}

#[tokio::test]
async fn a_tcp_check_says_what_was_wrong() {
    let (closed, _socket) = closed_port();
    assert_eq!(probe_tcp("127.0.0.1", closed.port(), PATIENT).await, Err("connection refused".into()));
    // A name with an empty label fails without a DNS query.
    assert_eq!(probe_tcp("a..b", 80, PATIENT).await, Err("cannot resolve a..b".into()));
}

#[tokio::test]
async fn abandoned_lookups_block_new_ones_until_one_finishes() {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
    let check = TcpCheck::new("localhost", listener.local_addr().unwrap().port());
    let app = app(Check::Tcp(check), SHORT);
    let prober = stepping_prober(&[]);
    let (answer, resolver) = oneshot::channel::<()>();
    let lookup = async { resolver.await.map_err(io::Error::other) };
    let mut doing = "";
    assert!(timeout(Duration::ZERO, in_turn(prober.lookups_of(&app.name), lookup, &mut doing)).await.is_err());
    assert_eq!(prober.probe(&App { timeout: PATIENT, ..app.clone() }).await, Ok(()), "the next one asks again");
    let lookup = std::future::pending::<io::Result<()>>();
    assert!(timeout(Duration::ZERO, in_turn(prober.lookups_of(&app.name), lookup, &mut doing)).await.is_err());

    let reason = "timed out after 1s waiting for earlier DNS lookups".to_owned();
    assert_eq!(prober.probe(&app).await, Err(reason));
    let other = App { name: AppName::new("other").unwrap(), timeout: PATIENT, ..app.clone() };
    assert_eq!(prober.probe(&other).await, Ok(()), "it is held up by its own alone");
    answer.send(()).unwrap();
    assert_eq!(prober.probe(&App { timeout: PATIENT, ..app }).await, Ok(()));
}

#[tokio::test]
async fn method_and_headers_are_sent_as_configured() {
    for method in CheckMethod::ALL {
        let (mut check, task) = server("HTTP/1.1 200 OK\r\nContent-Length: 5\r\n\r\nhello", None).await;
        check.method = method;
        check.headers =
            [("host", "www.example.org"), ("user-agent", "probe/1"), ("accept", "text/html"), ("x-check", "a b")]
                .map(|(name, value)| (name.to_owned(), value.to_owned()))
                .to_vec();
        assert_eq!(probe(&check, PATIENT).await, Ok(()), "{method:?}");
        let head = task.await.unwrap();
        assert!(head.starts_with(&format!("{} /health?deep=1 HTTP/1.1\r\n", method.as_str())), "{head}");
        let head = head.to_ascii_lowercase();
        for line in [
            "host: www.example.org\r\n",
            "user-agent: probe/1\r\n",
            "accept: text/html\r\n",
            "x-check: a b\r\n",
            "connection: close\r\n",
        ] {
            let name = &line[..=line.find(':').unwrap()];
            assert_eq!((head.matches(line).count(), head.matches(name).count()), (1, 1), "{line:?} in {head:?}");
        }
        assert_eq!(head.contains("content-length: 0\r\n"), method == CheckMethod::Post, "{head}");
        assert!(!head.contains("transfer-encoding"), "{head}");
    }
}

#[tokio::test]
async fn body_limit_applies_to_chunked_responses() {
    let answer = |before: usize| {
        let filler = "x".repeat(before);
        format!(
            "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n{before:x}\r\n{filler}\r\n1\r\nO\r\n1\r\nK\r\n0\r\n\r\n"
        )
    };
    let expect = |check: &mut HttpCheck| check.expect_body = Some("OK".into());
    assert_eq!(verdict(&answer(LONG), expect).await, Ok(()));
    let refusal = Err(NOT_WITHIN_LIMIT.into());
    assert_eq!(verdict(&answer(MAX_READ_BYTES), expect).await, refusal);
}

#[tokio::test]
async fn reject_body_fails_a_body_that_cannot_be_searched() {
    let reject = |check: &mut HttpCheck| check.options.reject_body = Some("error".into());
    assert_eq!(verdict("HTTP/1.1 200 OK\r\n\r\nfine", reject).await, Ok(()));
    let reason = verdict("HTTP/1.1 200 OK\r\ncontent-encoding: br\r\n\r\nfine", reject).await.unwrap_err();
    assert!(reason.starts_with("cannot search the body"), "{reason}");
}

#[tokio::test]
async fn reject_body_is_found_at_the_end_of_a_long_page() {
    let reject = |check: &mut HttpCheck| check.options.reject_body = Some("error".into());
    for (before, expected) in [(LONG, Err("body contains \"error\"".into())), (MAX_READ_BYTES, Ok(()))] {
        assert_eq!(verdict(&format!("HTTP/1.1 200 OK\r\n\r\n{}error", "x".repeat(before)), reject).await, expected);
    }
}
