use std::net::SocketAddr;
use std::path::Path;
use std::sync::atomic::{AtomicUsize, Ordering};

use picored_core::node::Notice;
use picored_core::types::status::{AppStatus, MemberStatus, Status};
use picored_core::types::time::Wall;
use picored_testkit::tcp::ask;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::task::JoinSet;

use super::*;

/// A site whose one application has a hostile name, and the number of times that the node was asked for its status.
fn site(hosts: &[&str]) -> (Sources, Arc<AtomicUsize>) {
    let (status, mut asked) = StatusReader::channel();
    let count = Arc::new(AtomicUsize::new(0));
    let counted = count.clone();
    tokio::spawn(async move {
        let app = AppStatus { name: "<img src=x>".into(), state: "up".into(), ..AppStatus::default() };
        let member = MemberStatus { name: "web1".into(), state: "alive".into(), apps: vec![app], ..Default::default() };
        let status = Status { cluster: "shop".into(), members: vec![member], ..Status::default() };
        while let Some(reply) = asked.recv().await {
            counted.fetch_add(1, Ordering::Relaxed);
            let _ = reply.send(status.clone());
        }
    });
    let hosts = hosts.iter().map(ToString::to_string).collect();
    let checks = CheckHistory::new(Path::new("/nowhere"));
    (Sources { hosts, status, events: Events::default(), checks }, count)
}

/// Its status page on loopback.
async fn page(hosts: &[&str]) -> (SocketAddr, Events) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let (sources, _) = site(hosts);
    let events = sources.events.clone();
    tokio::spawn(serve(listener, sources));
    (address, events)
}

fn get(path: &str, host: &str) -> String {
    format!("GET {path} HTTP/1.1\r\nHost: {host}\r\n\r\n")
}

#[tokio::test]
async fn only_its_own_names_lead_to_the_page() {
    let (address, _) = page(&["status.example.org"]).await;
    for host in ["127.0.0.1", "127.0.0.1:9947", "[::1]:9947", "localhost:1234", "LOCALHOST", "Status.Example.org.:80"] {
        let answer = ask(address, &get("/", host)).await;
        assert!(answer.starts_with("HTTP/1.1 200 "), "{host}: {answer}");
    }
    for host in
        ["evil.example", "127.0.0.1.evil.example", "localhost@evil.example", "status.example.org.evil", "", "a b"]
    {
        let answer = ask(address, &get("/v1/site", host)).await;
        assert!(answer.starts_with("HTTP/1.1 403 ") && !answer.contains("shop"), "{host}: {answer}");
    }
    let twice = "GET / HTTP/1.1\r\nHost: localhost\r\nHost: evil.example\r\n\r\n";
    assert!(!ask(address, twice).await.starts_with("HTTP/1.1 200 "));
}

#[tokio::test]
async fn the_page_loads_nothing_and_changes_nothing() {
    let (address, _) = page(&[]).await;
    let answer = ask(address, &get("/", "localhost")).await;
    assert!(answer.contains("content-security-policy: default-src 'none'; script-src 'sha256-"), "{answer}");
    assert!(PAGE.len() <= 60_000, "{} bytes", PAGE.len());
    for part in
        ["src=", "href=", "url(", "import", "innerHTML", "outerHTML", "insertAdjacentHTML", "document.write", " style="]
    {
        assert!(!PAGE.contains(part), "the page has {part}");
    }
    for method in ["POST", "PUT", "DELETE", "OPTIONS"] {
        let answer = ask(address, &format!("{method} /v1/site HTTP/1.1\r\nHost: localhost\r\n\r\n")).await;
        assert!(answer.starts_with("HTTP/1.1 405 "), "{answer}");
    }
    for header in ["Sec-Fetch-Site: cross-site", "Sec-Fetch-Site: same-site", "Origin: http://evil.example"] {
        let answer = ask(address, &format!("GET /v1/live HTTP/1.1\r\nHost: localhost\r\n{header}\r\n\r\n")).await;
        assert!(answer.starts_with("HTTP/1.1 403 "), "{header}: {answer}");
    }
    assert!(ask(address, &get("/v1/leave", "localhost")).await.starts_with("HTTP/1.1 404 "));
    assert!(ask(address, &get("/v1/events?since=yesterday", "localhost")).await.starts_with("HTTP/1.1 400 "));
}

#[tokio::test]
async fn large_cookies_of_other_applications_are_accepted() {
    let (address, _) = page(&[]).await;
    let cookies: Vec<String> = (0..25).map(|number| format!("session{number}={}", "x".repeat(4000))).collect();
    let request = format!("GET / HTTP/1.1\r\nHost: localhost\r\nCookie: {}\r\n\r\n", cookies.join("; "));
    let answer = ask(address, &request).await;
    assert!(answer.starts_with("HTTP/1.1 200 "), "{answer}");
}

#[tokio::test]
async fn an_open_page_hears_of_what_happens() {
    let (address, events) = page(&[]).await;
    let mut stream = TcpStream::connect(address).await.unwrap();
    stream.write_all(get("/v1/live", "localhost").as_bytes()).await.unwrap();
    let mut answer = String::new();
    let mut read = async |until: &str| {
        while !answer.contains(until) {
            let mut buffer = [0; 4096];
            let length = stream.read(&mut buffer).await.unwrap();
            assert!(length > 0, "{answer}");
            answer += str::from_utf8(&buffer[..length]).unwrap();
        }
    };
    read("text/event-stream").await;
    read("x-accel-buffering: no\r\n").await;
    events.note(&Notice::Joined { members: 3 }, Wall(0));
    read("data: {\"number\":1,").await;
    events.note(&Notice::Joined { members: 4 }, Wall(0));
    read("data: {\"number\":2,").await;
    let site = ask(address, &get("/v1/site", "localhost")).await;
    assert!(site.contains("\"cluster\":\"shop\"") && site.contains("<img src=x>"), "{site}");
}

#[tokio::test]
async fn all_open_pages_share_one_answer_until_something_happens() {
    let (sources, count) = site(&[]);
    let pages = Pages::default();
    let ask_from_all = async || {
        let mut asked = JoinSet::new();
        for _ in 0..PAGES {
            let (pages, sources) = (pages.clone(), sources.clone());
            asked.spawn(async move { pages.site(&sources).await });
        }
        assert!(asked.join_all().await.iter().all(|site| site.as_ref().is_some_and(|site| !site.is_empty())));
        count.load(Ordering::Relaxed)
    };
    assert_eq!(ask_from_all().await, 1);
    sources.events.note(&Notice::Joined { members: 3 }, Wall(0));
    assert_eq!(ask_from_all().await, 2);
    let forgotten = async {
        while pages.latest.lock().await.is_some() {
            sleep(SHARED / 10).await;
        }
    };
    timeout(SHARED * 60, forgotten).await.expect("nothing is kept when no page asks");
}
