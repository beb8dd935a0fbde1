//! Parallel requests, through `http.start` and `wasi:http`. The test answers each request itself, so it decides which
//! ones are in flight.

use std::time::Duration;

use picored::handler::case::Cases;
use picored::handler::{HttpLimits, Limits};
use picored_core::config::Handler;
use picored_core::permissions::policy::Grant;
use picored_core::types::event::{RunEnd, StopReason};
use picored_testkit::http::read;
use picored_testkit::server::Server;
use picored_testkit::support::{configured, done, fixture, grant, handler, host, run, run_fixture};
use picored_testkit::tcp::Listener;
use picored_testkit::wait::until;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

const FIXTURES: [&str; 2] = ["fetch", "fetch-wasi"];

fn grants(origin: &str) -> Vec<Grant> {
    vec![grant(origin, &["GET", "POST"], &["/"], &["127.0.0.0/8"])]
}

/// Runs a fixture that starts `times` requests to `origin`, and waits for `awaited` of them.
async fn start(name: &str, origin: &str, method: &str, [times, awaited]: [&str; 2], limits: Limits) -> String {
    let url = format!("{origin}/");
    let config = [("url", &*url), ("method", method), ("times", times), ("parallel", awaited)];
    done(run_fixture(name, &config, grants(origin), limits).await)
}

fn listen() -> (Listener, String) {
    let listener = Listener::new();
    let origin = listener.origin();
    (listener, origin)
}

/// Accepts `count` requests without answering them.
async fn hold(listener: &Listener, count: usize) -> Vec<TcpStream> {
    let mut held = Vec::new();
    while held.len() < count {
        let mut stream = until("a request comes", String::new, listener.connection()).await;
        read(&mut stream).await.unwrap();
        held.push(stream);
    }
    held
}

async fn answer(streams: impl IntoIterator<Item = impl AsyncWriteExt + Unpin>) {
    for mut stream in streams {
        stream.write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 5\r\n\r\nhello").await.unwrap();
    }
}

#[tokio::test]
async fn four_reads_or_writes_are_in_flight_and_the_rest_follow() {
    for (name, method) in FIXTURES.into_iter().flat_map(|name| [(name, "GET"), (name, "POST")]) {
        let (listener, origin) = listen();
        let serve = async {
            answer(hold(&listener, 4).await).await;
            answer(hold(&listener, 2).await).await;
        };
        let (said, ()) = tokio::join!(start(name, &origin, method, ["6", "6"], Limits::default()), serve);
        assert_eq!(said.matches("status 200").count(), 6, "{name} {method}: {said}");
    }
}

#[tokio::test]
async fn a_fifth_request_waits_and_unfinished_ones_end_with_the_run() {
    for name in FIXTURES {
        let (listener, origin) = listen();
        let serve = async {
            let mut held = hold(&listener, 4).await;
            answer([held.remove(0)]).await;
            held
        };
        let (said, held) = tokio::join!(start(name, &origin, "POST", ["20", "1"], Limits::default()), serve);
        assert!(said.contains("status 200"), "{name}: {said}");
        for mut stream in held {
            let read = until("the connection closes", String::new, stream.read(&mut [0; 1])).await;
            assert_eq!(read.unwrap_or(0), 0);
        }
        let later = listener.count_waiting();
        assert!(later <= 1, "{name}: one slot became free, but {later} more requests were sent");
    }
}

#[tokio::test]
async fn cancelled_requests_free_their_places_and_waiting_ones_are_not_sent() {
    let (listener, origin) = listen();
    let serve = async {
        let mut held = hold(&listener, 4).await;
        answer([held.remove(0)]).await;
        for mut stream in held {
            let read = until("the connection closes", String::new, stream.read(&mut [0; 1])).await;
            assert_eq!(read.unwrap_or(0), 0);
        }
        // The run goes on until all three are answered. Request 4 may have begun in the place of the answered one.
        let mut later = Vec::new();
        while later.len() < 3 {
            let mut stream = until("a request comes", String::new, listener.connection()).await;
            let mut line = [0; 7];
            if stream.read_exact(&mut line).await.is_ok() && &line != b"POST /4" {
                later.push((line, stream));
            }
        }
        later.sort_by_key(|(line, _)| *line);
        assert_eq!(later.iter().map(|(line, _)| line).collect::<Vec<_>>(), [b"POST /7", b"POST /8", b"POST /9"]);
        for (_, stream) in &mut later {
            answer([stream]).await;
        }
        later
    };
    let url = format!("{origin}/");
    let config =
        [("url", &*url), ("method", "POST"), ("times", "10"), ("parallel", "4"), ("cancel", "99 6 5 4 3 2 1 0 0")];
    let (end, _open) = tokio::join!(run_fixture("fetch", &config, grants(&origin), Limits::default()), serve);
    let said = done(end);
    assert!((7..10).all(|id| said.contains(&format!("| {id}: status 200"))), "{said}");
}

#[tokio::test]
async fn cancelled_requests_count_and_refused_ones_can_be_cancelled() {
    let server = Server::start("").await;
    let url = format!("{}/silent?", server.origin());
    let config = [("url", &*url), ("times", "7"), ("parallel", "4"), ("patience", "10"), ("cancel", "0 1 5 3")];
    let limits = Limits { http: HttpLimits { requests: 2, ..HttpLimits::default() }, ..Limits::default() };
    let said = done(run_fixture("fetch", &config, grants(&server.origin()), limits).await);
    let refused = |id| format!("{id}: error limit: more than 2 requests in one run");
    assert_eq!(said, [refused(2), refused(4), refused(6), "none".to_owned()].join(" | "));
}

#[tokio::test]
async fn parallel_requests_share_the_limits_of_the_run() {
    let limits = |http| Limits { http, ..Limits::default() };
    for name in FIXTURES {
        let server = Server::start("").await;
        let few = limits(HttpLimits { requests: 3, ..HttpLimits::default() });
        let said = start(name, &server.origin(), "GET", ["6", "6"], few).await;
        assert_eq!((said.matches("status 200").count(), said.matches("error").count()), (3, 3), "{said}");
        assert_eq!(server.seen().len(), 3);

        let little = limits(HttpLimits { run_body_bytes: 12, ..HttpLimits::default() });
        let said = start(name, &server.origin(), "GET", ["4", "4"], little).await;
        assert_eq!((said.matches("status 200").count(), said.matches("error").count()), (2, 2), "{said}");
    }
}

#[tokio::test]
async fn start_blocks_while_unfinished_requests_hold_too_many_bytes() {
    let server = Server::start("").await;
    let origin = server.origin();
    let http = HttpLimits { request_body_bytes: 10_000, request_header_bytes: 1024, ..HttpLimits::default() };
    let config = [("url", &*origin), ("method", "POST"), ("padding", "10000"), ("times", "20"), ("parallel", "0")];
    done(run_fixture("fetch", &config, grants(&origin), Limits { http, ..Limits::default() }).await);
    // The guest never waits, so only `start` can have kept it from returning.
    assert!(server.seen().len() >= 16, "{}", server.seen().len());
}

#[tokio::test]
async fn a_run_with_queued_requests_ends_as_a_timeout() {
    let server = Server::start("").await;
    let url = format!("{}/silent", server.origin());
    let config = [("url", &*url), ("times", "8"), ("parallel", "9")];
    let handler = Handler { timeout: Duration::from_secs(2), ..configured("fetch", &config, grants(&server.origin())) };
    let end = run(&host(Limits::default()).load(&handler).await.unwrap()).await;
    assert!(matches!(end, RunEnd::Stopped(StopReason::Timeout, _)), "{end:?}");
}

#[tokio::test]
async fn wait_returns_none_if_nothing_ends_in_time() {
    let server = Server::start("").await;
    let url = format!("{}/silent", server.origin());
    for times in ["0", "1"] {
        let config = [("url", &*url), ("times", times), ("parallel", "1"), ("patience", "10")];
        let said = done(run_fixture("fetch", &config, grants(&server.origin()), Limits::default()).await);
        assert_eq!(said, "none");
    }
}

#[tokio::test]
async fn started_requests_are_fenced() {
    let server = Server::start("").await;
    let (host, origin) = (host(Limits::default()), server.origin());
    let config = [("url", &*origin), ("times", "6"), ("parallel", "6")];
    let loaded = host.load(&configured("fetch", &config, grants(&origin))).await.unwrap();
    host.may_act_until(Duration::ZERO);
    assert!(matches!(run(&loaded).await, RunEnd::Stopped(StopReason::Fenced, _)));
    assert_eq!(server.seen(), Vec::<String>::new());
}

#[tokio::test]
async fn denial_through_wasi_http_has_its_reason() {
    let config = [("url", "http://127.0.0.1:1/")];
    let said = done(run_fixture("fetch-wasi", &config, vec![], Limits::default()).await);
    assert!(said.contains("denied: no grant allows GET http://127.0.0.1:1/"), "{said}");
}

/// The differences from a case in which request N gets the status 200 + N after the Nth of `delays`, in seconds.
/// The run may take 100 s.
async fn simulate(name: &str, config: &str, delays: &[u32], expected: &str) -> String {
    let mut text = format!(
        "[config]\nurl = 'https://a.example/'\nmethod = 'POST'\nbody = 'x'\n{config}\n\
         [[case]]\nname = 'delays'\ngrants = ['POST https://a.example/']\nexpect = {{ {expected} }}\n"
    );
    for (status, delay) in (200..).zip(delays) {
        text += &format!("[[case.http]]\nrequest = 'POST https://a.example/'\nstatus = {status}\ndelay = '{delay}s'\n");
    }
    differences(name, &text).await
}

async fn differences(name: &str, text: &str) -> String {
    let handler = Handler { timeout: Duration::from_secs(100), ..handler(fixture(name)) };
    let loaded = host(Limits::default()).load(&handler).await.unwrap();
    let differences = loaded.test(&Cases::parse(text).unwrap().cases[0]).await;
    differences.iter().map(|difference| format!("{difference:?}")).collect()
}

#[tokio::test]
async fn the_delays_of_a_case_overlap() {
    let order = "done = 'unchanged', text = '1: status 201*| 2: status 202*| 4: status 204*| 3: *| 0: status 200*'";
    assert_eq!(simulate("fetch", "times = '5'\nparallel = '5'", &[4, 1, 2, 3, 1], order).await, "");
    let timer = "done = 'unchanged', text = 'none | 0: *'";
    assert_eq!(simulate("fetch", "parallel = '2'\npatience = '2000'", &[3], timer).await, "");
    for name in FIXTURES {
        assert_eq!(
            simulate(name, "times = '12'\nparallel = '12'", &[14; 12], "done = 'unchanged'").await,
            "",
            "{name}"
        );
        assert_eq!(
            simulate(name, "times = '29'\nparallel = '29'", &[14; 29], "stopped = 'timeout'").await,
            "",
            "{name}"
        );
    }
}

#[tokio::test]
async fn a_case_frees_cancelled_places_and_does_not_see_requests_that_never_had_one() {
    let case = "
        [[case]]
        name = 'cancel'
        config = { url = 'https://a.example/', times = '7', parallel = '4', patience = '2000', cancel = '0 1 4 5' }
        grants = ['GET https://a.example/']
        http = [
            { request = 'GET https://a.example/0', delay = '5s' },
            { request = 'GET https://a.example/1', delay = '9s' },
            { request = 'GET https://a.example/2', delay = '9s' },
            { request = 'GET https://a.example/3', delay = '9s' },
            { request = 'GET https://a.example/6', delay = '1s' },
        ]
        expect = { done = 'unchanged', text = 'none | 6: status 200* | none | none' }";
    assert_eq!(differences("fetch", case).await, "");
}

#[tokio::test]
async fn the_rust_sdk_matches_responses_to_their_requests() {
    let expected = "done = 'unchanged', text = '200 201 202 204 none 205 203'";
    assert_eq!(simulate("fetch-sdk", "times = '3'", &[3, 1, 2, 5, 1, 4], expected).await, "");
}
