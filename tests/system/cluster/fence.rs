//! A run that may not act any more between its read and its write: its write is refused.

use std::path::Path;
use std::time::Duration;

use picored_testkit::node::{Line, Node, has_ended};
use picored_testkit::site::Site;
use picored_testkit::tcp::Listener;
use picored_testkit::website::Website;
use rustix::process::Signal;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

/// Starts n1, whose runs update a record at `provider` and may take `timeout`.
fn start<'s>(site: &'s Site, website: &Website, provider: &Listener, timeout: Duration) -> Node<'s> {
    let url = provider.origin();
    let dns = Path::new(env!("CARGO_MANIFEST_DIR")).join("handlers-wasm/dist/dns-powerdns.wasm");
    let lines = format!(
        "on = [\"app-*\", \"reconcile\"]\ntimeout = \"{}s\"\n[handler.config]\napi = \"{url}\"\n\
         zone = \"example.org.\"\nrecord = \"www.example.org.\"\nttl = 30\n\
         [[handler.http]]\nallow = \"{url}\"\nmethods = [\"GET\", \"PATCH\"]\nallow_private = [\"127.0.0.1/32\"]\n",
        timeout.as_secs()
    );
    let app = "interval = \"100ms\"\ntimeout = \"30s\"\nrise = 1";
    site.start(&site.setup("n1", "127.0.0.1:0").app(website, "192.0.2.1", app).handler("dns", &dns, &lines))
}

/// The method and connection of the next request.
async fn next(provider: &Listener) -> (String, TcpStream) {
    let mut stream = provider.connection().await;
    let mut head = [0; 4];
    stream.read_exact(&mut head).await.unwrap();
    (String::from_utf8_lossy(&head).trim().to_owned(), stream)
}

/// Waits until a run reads the zone, and does not answer yet.
async fn reads(site: &Site, provider: &Listener) -> TcpStream {
    let (method, stream) = site.until("the handler reads", next(provider)).await;
    assert_eq!(method, "GET");
    stream
}

/// Answers with a zone without the record, so that the run wants to write it.
async fn answer(stream: &mut TcpStream) {
    let zone = r#"{"name":"example.org.","rrsets":[]}"#;
    let answer = format!("HTTP/1.1 200 OK\r\ncontent-length: {}\r\n\r\n{zone}", zone.len());
    stream.write_all(answer.as_bytes()).await.unwrap();
}

/// Waits until this many runs have ended, with the last one refused.
async fn is_fenced(node: &Node<'_>, runs: usize) {
    let has_run = |line: &Line| has_ended(line, "dns") && line["ended_as"].is_string();
    let ended = node.logs("how the run ended", runs, has_run).await;
    assert_eq!(ended[runs - 1]["ended_as"], "fenced", "{ended:?}");
}

#[tokio::test]
async fn a_runner_that_was_suspended_before_its_write_writes_nothing() {
    let (site, (website, _)) = (Site::new(), Website::switched().await);
    let provider = Listener::new();
    let timeout = Duration::from_secs(2);
    let node = start(&site, &website, &provider, timeout);
    let mut stream = reads(&site, &provider).await;
    node.signal(Signal::STOP);
    // Waits until the run has no time left.
    tokio::time::sleep(timeout + Duration::from_secs(2)).await;
    answer(&mut stream).await;
    node.signal(Signal::CONT);
    is_fenced(&node, 1).await;
    // The next run starts with the current state.
    reads(&site, &provider).await;
}

#[tokio::test]
async fn a_runner_that_loses_its_majority_writes_nothing() {
    let (site, (website, _)) = (Site::new(), Website::switched().await);
    let provider = Listener::new();
    let n1 = start(&site, &website, &provider, Duration::from_secs(60));
    let mut stream = reads(&site, &provider).await;
    let n2 = site.start(&site.setup("n2", "127.0.0.1:0").seed(n1.address().await));
    n1.shows("two voters", |status| status.leader.as_ref().filter(|it| it.voters.len() == 2).map(drop)).await;

    // One node of two is no majority.
    n2.signal(Signal::KILL);
    n2.end().await;
    n1.shows("no majority", |status| (!status.quorum).then_some(())).await;
    answer(&mut stream).await;
    is_fenced(&n1, 1).await;
    // The next connection is this one, so no run has sent anything more.
    let own = TcpStream::connect(provider.address()).await.unwrap();
    assert_eq!(provider.connection().await.peer_addr().unwrap(), own.local_addr().unwrap());
}
