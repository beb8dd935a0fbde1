//! The memory that all runs share: which runs wait for it, and what the wait costs them.

use std::sync::Arc;
use std::time::Duration;

use picored::handler::{Host, Limits, Loaded};
use picored_core::config::Handler;
use picored_core::types::event::{RunEnd, StopReason};
use picored_testkit::http::{Recorder, response};
use picored_testkit::script_engine;
use picored_testkit::server::Server;
use picored_testkit::support::{done, grant, handler, host_in, run};
use picored_testkit::tcp::Listener;
use picored_testkit::wait::{CEILING, found};
use serde_json::json;
use tokio::net::TcpStream;
use tokio::task::JoinHandle;

/// Only one run of this size fits beside the publishers' room. The engine's allocator rounds it up to 32 MiB.
const LARGE_MIB: usize = 30;

/// A script that allocates `mib`, and then calls `origin`. It publishes if its name starts with `dns`.
async fn load(host: &Host, name: &str, mib: usize, origin: &str, timeout: Duration) -> Arc<Loaded> {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("script.js");
    let body = format!("globalThis.kept = new Uint8Array({mib} << 20); return (await fetch('{origin}/')).text();");
    std::fs::write(&path, format!("export default async () => {{ {body} }}")).unwrap();
    let http = vec![grant(origin, &["GET"], &["/"], &["127.0.0.1/32"])];
    let mut section = Handler { name: name.parse().unwrap(), http, timeout, ..handler(path) };
    section.config.extend(name.starts_with("dns").then(|| ("record".into(), "www.example.org".into())));
    host.load(&section).await.unwrap()
}

/// Starts a large run, which holds its memory until its timeout or until the stream is dropped.
async fn hold(host: &Host, name: &str, timeout: Duration) -> (JoinHandle<RunEnd>, TcpStream) {
    let silent = Listener::new();
    let loaded = load(host, name, LARGE_MIB, &silent.origin(), timeout).await;
    (tokio::spawn(async move { run(&loaded).await }), silent.connection().await)
}

#[tokio::test]
async fn run_waits_for_memory_beyond_its_timeout_and_then_succeeds() {
    let (host, server) = (script_engine::host(Limits::default()), Server::start("").await);
    let waiting = load(&host, "waiting", LARGE_MIB, &server.origin(), Duration::from_secs(4)).await;
    let (holder, _stream) = hold(&host, "greedy", Duration::from_secs(6)).await;
    assert_eq!(done(run(&waiting).await), "hello");
    assert!(holder.is_finished(), "both runs had their memory at once");
}

#[tokio::test]
async fn modest_runs_and_publishers_pass_a_greedy_run_and_cancelling_frees_its_memory() {
    let (host, server) = (script_engine::host(Limits::default()), Server::start("").await);
    let (holder, _stream) = hold(&host, "greedy", CEILING).await;
    for (name, mib) in [("modest", 0), ("dns", LARGE_MIB)] {
        assert_eq!(done(run(&load(&host, name, mib, &server.origin(), CEILING).await).await), "hello");
    }
    assert!(!holder.is_finished());
    assert_eq!(host.memory_waits(), []);
    holder.abort();
    let next = load(&host, "next", LARGE_MIB, &server.origin(), CEILING).await;
    assert_eq!(done(tokio::time::timeout(CEILING, run(&next)).await.unwrap()), "hello");
}

#[tokio::test]
async fn publisher_that_waits_too_long_sends_nothing() {
    let limits = Limits { total_memory_bytes: 80 << 20, ..Limits::default() };
    let (host, server) = (script_engine::host(limits), Server::start("").await);
    let waiting = load(&host, "dns", LARGE_MIB, &server.origin(), Duration::from_secs(4)).await;
    let _held = hold(&host, "dns-greedy", CEILING).await;
    let end = run(&waiting).await;
    assert!(matches!(&end, RunEnd::Stopped(StopReason::Fenced, text) if text.contains("memory")), "{end:?}");
    assert_eq!(server.seen(), [""; 0]);
}

/// A plain program with this many pages of memory, which calls `origin`. It publishes if its name starts with `dns`.
async fn program(host: &Host, name: &str, pages: usize, origin: &str, timeout: Duration) -> Arc<Loaded> {
    let call = format!("{}\n", json!({ "http": { "url": origin } }));
    let module = format!(
        r#"(module (import "wasi_snapshot_preview1" "fd_write" (func $write (param i32 i32 i32 i32) (result i32)))
            (memory (export "memory") {pages}) (data (i32.const 16) {call:?})
            (func (export "_start") (i32.store (i32.const 0) (i32.const 16)) (i32.store (i32.const 4) (i32.const {}))
                (drop (call $write (i32.const 1) (i32.const 0) (i32.const 1) (i32.const 8)))))"#,
        call.len()
    );
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, wat::parse_str(module).unwrap()).unwrap();
    let (http, publishes) = (vec![grant(origin, &["GET"], &["/"], &["127.0.0.1/32"])], Some(name.starts_with("dns")));
    let section = Handler { name: name.parse().unwrap(), http, timeout, publishes, ..handler(file.path().to_owned()) };
    host.load(&section).await.unwrap()
}

/// Starts a program that holds its memory until the stream is dropped.
async fn hold_pages(host: &Host, name: &str, pages: usize) -> TcpStream {
    let silent = Listener::new();
    let loaded = program(host, name, pages, &silent.origin(), CEILING).await;
    tokio::spawn(async move { run(&loaded).await });
    silent.connection().await
}

/// A host whose requests may take as long as a test.
fn patient_host(cache: &tempfile::TempDir) -> Host {
    let http = picored::handler::HttpLimits { total: CEILING, ..Default::default() };
    host_in(&cache.path().join("cache"), Limits { http, ..Limits::default() })
}

#[tokio::test]
async fn small_handlers_pass_greedy_ones_that_have_all_shared_memory() {
    let (cache, server) = (tempfile::tempdir().unwrap(), Server::start("").await);
    let host = patient_host(&cache);
    let mut held = Vec::new();
    // 64, 31.7, 63 and 31.5 MiB, so that just enough remains for the first of each kind to reach its limit.
    for (name, pages) in [("greedy", 1024), ("other", 507), ("dns-greedy", 1008), ("dns-other", 504)] {
        held.push(hold_pages(&host, name, pages).await);
    }
    for name in ["chat", "dns"] {
        done(run(&program(&host, name, 48, &server.origin(), CEILING).await).await);
    }
    assert_eq!(host.memory_waits(), []);

    let medium = program(&host, "medium", 80, &server.origin(), CEILING).await;
    let waiting = tokio::spawn(async move { run(&medium).await });
    let wait = found(async || host.memory_waits().pop()).await;
    assert_eq!((wait.handler.as_str(), wait.holder.as_str()), ("medium", "greedy"));
    drop(held);
    done(waiting.await.unwrap());
    assert_eq!(host.memory_waits(), []);
}

#[tokio::test]
async fn large_answer_waits_for_memory_and_that_is_no_failure_of_the_handler() {
    let cache = tempfile::tempdir().unwrap();
    let host = patient_host(&cache);
    let [short, long] = [1000, 1 << 20].map(|bytes| Recorder::start(move |_| response(200, "", &"a".repeat(bytes))));
    // Beside this run, another one can have 32 MiB. The readers have 31.5 MiB of their own.
    let held = hold_pages(&host, "greedy", 1024).await;
    let reader = async |server: &Recorder, timeout| program(&host, "reader", 504, &server.origin(), timeout).await;
    done(run(&reader(&short, CEILING).await).await);

    let end = run(&reader(&long, Duration::from_secs(3)).await).await;
    assert!(matches!(&end, RunEnd::Stopped(StopReason::Fenced, text) if text.contains("memory")), "{end:?}");
    assert_eq!(host.memory_waits(), []);

    let patient = reader(&long, CEILING).await;
    let waiting = tokio::spawn(async move { run(&patient).await });
    found(async || host.memory_waits().pop()).await;
    drop(held);
    done(waiting.await.unwrap());
}
