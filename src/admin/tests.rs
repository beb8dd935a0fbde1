//! Tests the admin socket with its own client, and with raw bytes for requests that the client cannot send.

use std::net::{IpAddr, Ipv4Addr};
use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::path::PathBuf;
use std::time::Duration;
use std::{fs, io};

use hyper::StatusCode;
use picored_core::types::drill::{DrillReport, DrillStep};
use picored_core::types::name::HandlerName;
use picored_core::types::status::{AppStatus, MemberStatus, Status};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{UnixListener, UnixSocket, UnixStream};
use tokio::sync::{mpsc, watch};
use tokio::task::JoinHandle;

use super::client::ClientError;
use super::server::MAX_CONNECTIONS;
use super::*;
use crate::telemetry::events::Events;
use crate::telemetry::metrics::Metrics;
use crate::telemetry::status::StatusReader;

/// A timeout that the test expects to expire.
const SHORT: Duration = Duration::from_secs(1);
/// A timeout that never expires during a test.
const LONG: Duration = Duration::from_secs(3600);

/// The upload limit in these tests.
const MAX_UPLOAD_BYTES: u64 = 1 << 20;

/// A directory, and a node's status to be served there.
struct Fixture {
    dir: tempfile::TempDir,
    publish: watch::Sender<Status>,
    events: Events,
}

impl Fixture {
    fn new() -> Self {
        let app = AppStatus {
            name: "www".into(),
            state: "up".into(),
            publish: vec![IpAddr::V4(Ipv4Addr::LOCALHOST)],
            ..AppStatus::default()
        };
        let member = MemberStatus {
            name: "web1".into(),
            address: "127.0.0.1:7946".into(),
            state: "alive".into(),
            generation: 7,
            apps: vec![app],
            ..MemberStatus::default()
        };
        let status = Status { node: "web1".into(), members: vec![member], ..Status::default() };
        Self { dir: tempfile::tempdir().unwrap(), publish: watch::Sender::new(status), events: Events::default() }
    }

    fn path(&self) -> PathBuf {
        self.dir.path().join("picored.sock")
    }

    fn commands(&self) -> (Commands, mpsc::Receiver<AnyCall>) {
        Commands::channel(self.dir.path().to_owned(), MAX_UPLOAD_BYTES)
    }

    fn serve(&self) -> JoinHandle<()> {
        self.serve_commands().0
    }

    fn serve_commands(&self) -> (JoinHandle<()>, mpsc::Receiver<AnyCall>) {
        self.serve_with(|_| ())
    }

    /// Serves after `adapt` has changed the server, whose timeouts otherwise never expire.
    fn serve_with(&self, adapt: impl FnOnce(&mut Server)) -> (JoinHandle<()>, mpsc::Receiver<AnyCall>) {
        let (commands, calls) = self.commands();
        let mut server = Server::bind(&self.path()).unwrap();
        (server.header_timeout, server.connection_timeout) = (LONG, LONG);
        adapt(&mut server);
        (tokio::spawn(server.serve(self.reader(), Metrics::default(), self.events.clone(), commands)), calls)
    }

    /// A reader of the published status.
    fn reader(&self) -> StatusReader {
        let (mut reader, mut asked) = StatusReader::channel();
        let mut uptime = reader.connect_uptime();
        tokio::spawn(async move {
            while let Some(request) = uptime.recv().await {
                let _ = request.reply.send(Ok(b"{}".into()));
            }
        });
        let published = self.publish.subscribe();
        tokio::spawn(async move {
            while let Some(reply) = asked.recv().await {
                let _ = reply.send(published.borrow().clone());
            }
        });
        reader
    }

    /// The number of upload files on disk.
    fn uploads(&self) -> usize {
        let names = fs::read_dir(self.dir.path()).unwrap().map(|entry| entry.unwrap().file_name());
        names.filter(|name| name.to_str().unwrap().starts_with("upload-")).count()
    }

    /// Sends these bytes and reads all that comes back.
    async fn raw(&self, bytes: &[u8]) -> String {
        let mut stream = UnixStream::connect(self.path()).await.unwrap();
        // The server may hang up on nonsense before it has read all of it.
        let _ = stream.write_all(bytes).await;
        let mut response = Vec::new();
        let _ = stream.read_to_end(&mut response).await;
        String::from_utf8(response).unwrap()
    }
}

async fn next_rollback(queue: &mut mpsc::Receiver<AnyCall>) -> Reply<HandlerChange> {
    let AnyCall::Handler(HandlerCall::Rollback(call)) = queue.recv().await.unwrap() else { panic!("not a rollback") };
    call.reply
}

#[tokio::test]
async fn read_only_user_gets_403_on_every_write_route() {
    let fixture = Fixture::new();
    // With the queue closed, a command that got past the check would fail with 503 instead of hanging.
    let (_server, _) = fixture.serve_with(|server| {
        server.write_permission = |_| Err(ApiError::new(StatusCode::FORBIDDEN, "read-only"));
    });
    assert!(routes().any(|(method, _)| method == "POST"));
    for (method, path) in routes() {
        let expected = if method == "GET" { 200 } else { 403 };
        let valid = path.replace("NAME", "a").replace("HANDLER", "a").replace("NUMBER", "1");
        // Invalid names and parameters show that the check comes before parsing.
        let invalid = (method != "GET").then(|| format!("{}?unknown", path.replace("NAME", "-")));
        for target in std::iter::once(valid).chain(invalid) {
            let response = fixture.raw(format!("{method} {target} HTTP/1.1\r\nHost: x\r\n\r\n").as_bytes()).await;
            assert!(response.starts_with(&format!("HTTP/1.1 {expected} ")), "{method} {target}: {response}");
        }
    }

    // The upload is larger than the socket's buffer, so the write fails unless the server drains it.
    let mut stream = UnixStream::connect(fixture.path()).await.unwrap();
    let head = format!("POST /v1/handlers/a/upgrade HTTP/1.1\r\nHost: x\r\nContent-Length: {MAX_UPLOAD_BYTES}\r\n\r\n");
    stream.write_all(head.as_bytes()).await.unwrap();
    stream.write_all(&vec![0; usize::try_from(MAX_UPLOAD_BYTES).unwrap()]).await.expect("the upload is drained");
    let mut response = String::new();
    stream.read_to_string(&mut response).await.unwrap();
    assert!(response.starts_with("HTTP/1.1 403 "), "{response}");
}

#[test]
fn commands_encode_to_their_documented_targets_and_parse_back() {
    fn check<C: Command>(command: C, expected: &str) {
        assert_eq!(routes::command_target(&command), expected);
        let (path, query) = expected.split_once('?').unwrap_or((expected, ""));
        let parsed = C::parse(&routes::Route::find(path).unwrap().1, query).unwrap();
        assert_eq!(format!("{parsed:?}"), format!("{command:?}"));
    }
    let (handler, app) = (|| "dns".parse().unwrap(), || "www".parse().unwrap());
    let limit = Some(Duration::from_secs(90));
    check(Reload::DryRun, "/v1/reload?dry-run");
    check(Reload::Forget, "/v1/reload?forget");
    check(Leave { now: false }, "/v1/leave");
    check(Leave { now: true }, "/v1/leave?now");
    check(
        Maintenance { server: None, app: Some(app()), on: true, limit, note: None },
        "/v1/maintenance?on&app=www&for=90",
    );
    let (server, note) = ("web2".parse().ok(), "a&off #1".parse().ok());
    check(
        Maintenance { server, app: None, on: true, limit: None, note },
        "/v1/maintenance?on&server=web2&note=a%26off+%231",
    );
    check(Hold { name: "www".parse().unwrap(), limit }, "/v1/hold/www?for=90");
    check(Release { name: "www".parse().unwrap() }, "/v1/release/www");
    check(Forget { member: "web2".parse().unwrap() }, "/v1/members/web2/forget");
    check(Chosen { app: app() }, "/v1/apps/www/chosen");
    let (step, passed) = (Some(DrillStep::Dns), vec![DrillStep::Look, DrillStep::Remove]);
    let report = DrillReport { result: "failed".into(), reason: "a&b".into(), step, passed };
    let drill = RecordDrill { app: "www".parse().unwrap(), report };
    check(drill, "/v1/drill?app=www&result=failed&reason=a%26b&step=dns&passed=look&passed=remove");
    check(Beat { app: app(), fail: true, reason: Some("a&b".into()) }, "/v1/apps/www/beat?fail&reason=a%26b");
    let run = Run {
        handler: handler(),
        event: "app-up".parse().unwrap(),
        app: Some(app()),
        member: "web2".parse().ok(),
        dry_run: true,
        replay: true,
    };
    check(run, "/v1/handlers/dns/run?event=app-up&app=www&member=web2&dry-run&replay");
    check(Approve { handler: handler(), version: "ab".into() }, "/v1/handlers/dns/approve?version=ab");
    check(Redeliver { delivery: "dns/12".parse().unwrap() }, "/v1/deliveries/dns/12/redeliver");
}

#[tokio::test]
async fn views_reflect_the_published_status() {
    let fixture = Fixture::new();
    let _server = fixture.serve();
    let first = client::status(&fixture.path()).await.unwrap();
    assert_eq!(first.status, *fixture.publish.borrow());
    assert_eq!((first.version.as_str(), first.pid), (env!("CARGO_PKG_VERSION"), std::process::id()));
    assert!(first.resident_bytes.is_some());

    fixture.publish.send_modify(|status| status.members[0].state = "suspect".into());
    assert_eq!(client::members(&fixture.path()).await.unwrap(), fixture.publish.borrow().members);
    assert_eq!(client::members(&fixture.path()).await.unwrap()[0].state, "suspect");
}

#[tokio::test]
async fn other_requests_are_refused_in_json() {
    let fixture = Fixture::new();
    let _server = fixture.serve();
    for (request, status, allowed) in [
        ("GET /", 404, None),
        ("GET /v1", 404, None),
        ("POST /v1/handlers/dns", 404, None),
        ("POST /v1/handlers/-/rollback", 404, None),
        ("POST /v1/status", 405, Some("GET")),
        ("DELETE /v1/members", 405, Some("GET")),
        ("GET /v1/handlers/dns/upgrade", 405, Some("POST")),
        ("PUT /v1/handlers/dns/rollback", 405, Some("POST")),
    ] {
        let response = fixture.raw(format!("{request} HTTP/1.1\r\nHost: x\r\n\r\n").as_bytes()).await;
        assert!(response.starts_with(&format!("HTTP/1.1 {status} ")), "{response}");
        assert!(response.contains("content-type: application/json\r\n"), "{response}");
        assert_eq!(response.split("allow: ").nth(1).and_then(|rest| rest.lines().next()), allowed, "{response}");
        let body: serde_json::Value = serde_json::from_str(response.split_once("\r\n\r\n").unwrap().1).unwrap();
        assert!(body["error"].as_str().is_some_and(|text| !text.is_empty()), "{body}");
    }
}

#[tokio::test]
async fn command_and_upload_reach_the_driver_and_its_reply_reaches_the_client() {
    let fixture = Fixture::new();
    let (_server, mut calls) = fixture.serve_commands();
    let (path, dns) = (fixture.path(), HandlerName::new("dns").unwrap());
    // Larger than the socket's buffer.
    let component: Vec<u8> = (0..MAX_UPLOAD_BYTES).map(|number| (number % 251) as u8).collect();
    let origin = Provenance { reference: Some("oci://a.example/b:1?&=%".into()), signer: Some("a key".into()) };
    let driver = async {
        let AnyCall::Handler(HandlerCall::Upgrade(call)) = calls.recv().await.unwrap() else {
            panic!("not an upgrade")
        };
        let Call { args: Upgrade { handler, provenance, .. }, body: sent, reply } = call;
        assert_eq!((handler.as_str(), fs::read(sent.path()).unwrap() == component), ("dns", true));
        assert_eq!(provenance, origin);
        assert_eq!(fs::metadata(sent.path()).unwrap().mode() & 0o7777, 0o600);
        let change = HandlerChange { handler: "dns".into(), version: "ab".into(), ..HandlerChange::default() };
        reply.send(Ok(change.clone())).unwrap();
        drop(sent);
        let reply = next_rollback(&mut calls).await;
        reply.send(Err(ApiError::new(StatusCode::CONFLICT, "there is no version before"))).unwrap();
        change
    };
    let caller = async {
        (client::upgrade(&path, &dns, component.clone(), &origin).await.unwrap(), client::rollback(&path, &dns).await)
    };
    let (change, (upgraded, rolled_back)) = tokio::join!(driver, caller);
    assert_eq!(upgraded, change);
    let ClientError::Refused { status: 409, text, .. } = rolled_back.unwrap_err() else { panic!("it was refused") };
    assert_eq!(text, "there is no version before");
    assert_eq!(fixture.uploads(), 0);
}

#[tokio::test]
async fn a_command_that_is_too_large_or_incomplete_is_refused() {
    let fixture = Fixture::new();
    let (_server, mut calls) = fixture.serve_commands();
    let dns = HandlerName::new("dns").unwrap();
    let large = vec![0; usize::try_from(MAX_UPLOAD_BYTES).unwrap() + 1];
    // The daemon hangs up in the middle; the client may not receive the reason.
    assert!(client::upgrade(&fixture.path(), &dns, large, &Provenance::default()).await.is_err());
    let head = "POST /v1/handlers/dns/upgrade HTTP/1.1\r\nHost: x\r\nContent-Length: 9\r\n\r\nhalf";
    let mut stream = UnixStream::connect(fixture.path()).await.unwrap();
    stream.write_all(head.as_bytes()).await.unwrap();
    stream.shutdown().await.unwrap();
    let mut response = Vec::new();
    let _ = stream.read_to_end(&mut response).await;
    let body = "POST /v1/handlers/dns/rollback HTTP/1.1\r\nHost: x\r\nContent-Length: 2\r\n\r\n{}";
    assert!(fixture.raw(body.as_bytes()).await.starts_with("HTTP/1.1 400 "));
    assert!(calls.try_recv().is_err());
    assert_eq!(fixture.uploads(), 0);
}

#[tokio::test]
async fn command_may_outlast_the_connection_timeout() {
    let fixture = Fixture::new();
    let (_server, mut calls) = fixture.serve_with(|server| server.connection_timeout = SHORT);
    let (path, dns) = (fixture.path(), HandlerName::new("dns").unwrap());
    let asked = tokio::spawn(async move { client::rollback(&path, &dns).await });
    let reply = next_rollback(&mut calls).await;
    // Once a later connection has timed out, the first one's timeout has passed too.
    let mut silent = UnixStream::connect(fixture.path()).await.unwrap();
    assert_eq!(silent.read(&mut [0]).await.unwrap(), 0);
    let change = HandlerChange { handler: "dns".into(), version: "ab".into(), ..HandlerChange::default() };
    reply.send(Ok(change.clone())).unwrap();
    assert_eq!(asked.await.unwrap().unwrap(), change);

    // A stopping daemon still responds.
    let (path, dns) = (fixture.path(), HandlerName::new("dns").unwrap());
    drop(calls);
    assert!(matches!(client::rollback(&path, &dns).await, Err(ClientError::Refused { status: 503, .. })));
}

#[tokio::test]
async fn server_survives_malformed_and_oversized_requests() {
    let fixture = Fixture::new();
    let _server = fixture.serve();
    let flood = ["GET /v1/status HTTP/1.1\r\nX-Long: ".as_bytes(), &[b'x'; 1 << 20]].concat();
    for bytes in [&b"\0\x01\x02\r\n\r\n"[..], b"", b"GET /v1/status HTTP/1.1\r\nX-Ha", &flood] {
        let mut stream = UnixStream::connect(fixture.path()).await.unwrap();
        let _ = stream.write_all(bytes).await;
        drop(stream);
    }
    assert!(fixture.raw(&flood).await.starts_with("HTTP/1.1 431 "));
    client::status(&fixture.path()).await.unwrap();
}

#[tokio::test]
async fn connections_over_the_limit_wait() {
    let fixture = Fixture::new();
    let _server = fixture.serve();
    let mut silent = Vec::new();
    for _ in 0..MAX_CONNECTIONS {
        silent.push(UnixStream::connect(fixture.path()).await.unwrap());
    }
    // The next connection is served only after another one closes.
    let path = fixture.path();
    let mut waiting = tokio::spawn(async move { client::status(&path).await });
    assert!(tokio::time::timeout(SHORT, &mut waiting).await.is_err(), "it was served beyond the limit");
    silent.pop();
    waiting.await.unwrap().unwrap();
}

#[tokio::test]
async fn connections_without_a_request_time_out() {
    let fixture = Fixture::new();
    let _server = fixture.serve_with(|server| server.header_timeout = SHORT);
    for sent in ["", "GET /v1/status HTTP/1.1\r\nX-Ha"] {
        assert_eq!(fixture.raw(sent.as_bytes()).await, "", "{sent:?}");
    }
}

/// All test clients run as the same user, so a client with a bound socket stands in for a read-only user.
fn only_unbound_may_write(peer: &UnixStream) -> Result<(), ApiError> {
    let is_nameless = peer.peer_addr().is_ok_and(|address| address.is_unnamed());
    if is_nameless { Ok(()) } else { Err(ApiError::new(StatusCode::FORBIDDEN, "it has a name")) }
}

#[tokio::test]
async fn readers_do_not_block_each_other_or_commands() {
    let fixture = Fixture::new();
    let _server = fixture.serve_with(|server| {
        server.write_permission = only_unbound_may_write;
    });
    let mut silent = Vec::new();
    for number in 0..=MAX_CONNECTIONS {
        let socket = UnixSocket::new_stream().unwrap();
        socket.bind(fixture.dir.path().join(format!("reader-{number}"))).unwrap();
        silent.push(socket.connect(fixture.path()).await.unwrap());
    }
    client::status(&fixture.path()).await.unwrap();

    // The last reader is served once the others disconnect.
    let last = silent.pop().unwrap();
    drop(silent);
    let response = picored_testkit::tcp::exchange(last, "POST /v1/leave HTTP/1.1\r\nHost: x\r\n\r\n").await;
    assert!(response.starts_with("HTTP/1.1 403 ") && response.contains("it has a name"), "{response}");
}

#[tokio::test]
async fn client_retries_while_the_listen_queue_is_full() {
    let fixture = Fixture::new();
    let mut server = Server::bind(&fixture.path()).unwrap();
    (server.header_timeout, server.connection_timeout) = (LONG, LONG);
    let mut queue = Vec::new();
    while let Ok(stream) = UnixStream::connect(fixture.path()).await {
        queue.push(stream);
    }
    assert!(matches!(client::status(&fixture.path()).await, Err(ClientError::Crowded(_))));

    let (path, (commands, _calls)) = (fixture.path(), fixture.commands());
    let serve = server.serve(fixture.reader(), Metrics::default(), fixture.events.clone(), commands);
    drop(queue);
    tokio::select! {
        biased;
        result = client::status(&path) => drop(result.unwrap()),
        () = serve => unreachable!("it serves until it is dropped"),
    }
}

#[tokio::test]
async fn socket_has_mode_0660_and_is_removed_on_drop() {
    let fixture = Fixture::new();
    let server = Server::bind(&fixture.path()).unwrap();
    let found = fs::symlink_metadata(fixture.path()).unwrap();
    assert!(found.file_type().is_socket());
    assert_eq!(found.mode() & 0o7777, 0o660);
    drop(server);
    assert!(!fixture.path().exists());

    let serving = fixture.serve();
    client::status(&fixture.path()).await.unwrap();
    serving.abort();
    assert!(serving.await.unwrap_err().is_cancelled());
    assert!(!fixture.path().exists());
}

#[tokio::test]
async fn stale_socket_is_replaced_and_a_live_one_is_not() {
    let fixture = Fixture::new();
    // A listener could live on in a child that another thread is starting.
    tokio::net::UnixSocket::new_stream().unwrap().bind(fixture.path()).unwrap();
    assert!(matches!(client::status(&fixture.path()).await, Err(ClientError::NobodyListens(_))));
    let _server = fixture.serve();
    client::status(&fixture.path()).await.unwrap();

    let error = Server::bind(&fixture.path()).unwrap_err();
    assert_eq!(error.kind(), io::ErrorKind::AddrInUse);
    assert!(error.to_string().contains(&fixture.path().display().to_string()), "{error}");
    client::status(&fixture.path()).await.unwrap();
}

#[tokio::test]
async fn longest_socket_path_is_accepted() {
    let fixture = Fixture::new();
    let room = 107 - fixture.dir.path().as_os_str().len() - 1;
    let _server = Server::bind(&fixture.dir.path().join("x".repeat(room))).unwrap();
}

#[tokio::test]
async fn another_servers_socket_is_not_removed() {
    let fixture = Fixture::new();
    let old = Server::bind(&fixture.path()).unwrap();
    fs::remove_file(fixture.path()).unwrap();
    let _new = fixture.serve();
    drop(old);
    client::status(&fixture.path()).await.unwrap();
}

#[tokio::test]
async fn bind_errors_name_the_path() {
    let fixture = Fixture::new();
    fs::write(fixture.path(), "precious").unwrap();
    let error = Server::bind(&fixture.path()).unwrap_err().to_string();
    assert!(error.contains("is not a socket") && error.contains("picored.sock"), "{error}");
    assert_eq!(fs::read_to_string(fixture.path()).unwrap(), "precious");

    for bad in [fixture.dir.path().join("none/picored.sock"), fixture.dir.path().join("x".repeat(120))] {
        let error = Server::bind(&bad).unwrap_err().to_string();
        assert!(error.contains(&bad.display().to_string()), "{error}");
    }
}

#[tokio::test]
async fn client_classifies_connection_errors() {
    let fixture = Fixture::new();
    assert!(matches!(client::status(&fixture.path()).await, Err(ClientError::Missing(_))));

    fs::write(fixture.path(), "").unwrap();
    assert!(matches!(client::status(&fixture.path()).await, Err(ClientError::NotASocket(_))));
    fs::remove_file(fixture.path()).unwrap();

    let listener = UnixListener::bind(fixture.path()).unwrap();
    for (response, is_cut) in [
        ("SSH-2.0\r\n\r\n", false),
        ("HTTP/1.1 200 OK\r\nContent-Length: 4\r\n\r\nnull", false),
        ("", true),
        ("HTTP/1.1 200 OK\r\nConte", true),
        ("HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\nnull", true),
    ] {
        let stranger = async {
            let (mut stream, _) = listener.accept().await.unwrap();
            while stream.read_u8().await.unwrap() != b'\n' {}
            stream.write_all(response.as_bytes()).await.unwrap();
        };
        let path = fixture.path();
        let (result, ()) = tokio::join!(client::status(&path), stranger);
        let is_expected = match &result {
            Err(ClientError::Ended(_)) => is_cut,
            Err(ClientError::Protocol { .. }) => !is_cut,
            _ => false,
        };
        assert!(is_expected, "{response:?}: {result:?}");
    }
}

#[tokio::test]
async fn client_times_out_on_a_silent_daemon() {
    let fixture = Fixture::new();
    let _listener = UnixListener::bind(fixture.path()).unwrap();
    let result: Result<NodeStatus, _> = client::get_within(&fixture.path(), SHORT).await;
    assert!(matches!(result, Err(ClientError::Timeout(..))), "{result:?}");
}
