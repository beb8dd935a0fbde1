//! Measures the overhead of a handler's run: a new instance of the `ok` fixture, with its code already mapped and with
//! loading included.
//!
//! Then it measures `dns-powerdns` in each language, with a server on this machine: loading it from the cache, a run
//! without a change, and a run that changes the record.
//!
//! `cargo bench --bench handler_run` prints the medians. It has no target.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use http_body_util::BodyExt;
use picored::handler::{Host, HostConfig, Limits, Loaded, Secrets};
use picored_core::config::{Config, Handler, Source};
use picored_core::types::event::{Event, EventKind, RunEnd};
use picored_core::types::name::{AppName, HandlerName, NodeName};
use picored_core::types::snapshot::{Endpoint, EndpointSet, MemberInfo, MemberState, Snapshot};
use picored_core::types::time::Wall;
use picored_testkit::{http, tcp};

const ROUNDS: usize = 30;

fn main() {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime starts");
    let [mapped, loaded] = runtime.block_on(measure());
    runtime.block_on(measure_languages());
    println!("{:<28}{:>12}", "", "p50");
    for (name, time) in [("run, code mapped", mapped), ("run, loading counted", loaded)] {
        println!("{name:<28}{:>9} us", time.as_micros());
    }
}

/// The medians with mapped code and with loading. They take turns, so that other load on the machine affects both.
async fn measure() -> [Duration; 2] {
    let cache = tempfile::tempdir().expect("a temporary directory");
    let handler = host(cache.path()).load(&fixture()).await.expect("the fixture loads");
    let snapshot = snapshot(BTreeMap::new());
    let mut times: [Vec<Duration>; 2] = Default::default();
    for _ in 0..ROUNDS {
        run(&handler, &snapshot).await;
        for _ in 0..100 {
            times[0].push(run(&handler, &snapshot).await);
        }
        for _ in 0..20 {
            let start = Instant::now();
            handler.unmap();
            run(&handler, &snapshot).await;
            times[1].push(start.elapsed());
        }
    }
    times.map(median)
}

fn median(mut times: Vec<Duration>) -> Duration {
    times.sort_unstable();
    times[times.len() / 2]
}

fn host(cache: &Path) -> Host {
    let config = HostConfig {
        cache_dir: cache.to_owned(),
        compiler: env!("CARGO_BIN_EXE_picored").into(),
        node_key: [0; 32],
        limits: Limits::default(),
        metrics: Default::default(),
        secrets: Secrets::none(),
    };
    Host::new(config).expect("a host starts")
}

/// Measures `dns-powerdns` in each available language.
async fn measure_languages() {
    let cache = tempfile::tempdir().expect("a temporary directory");
    // The second server always returns a wrong address, so every run writes.
    let [right, wrong] = ["192.0.2.1", "192.0.2.9"].map(power_dns);
    println!(
        "{:<28}{:>12}{:>12}{:>12}{:>16}",
        "dns-powerdns", "load, ms", "run, ms", "its CPU, ms", "that changes, ms"
    );
    for (language, file) in [
        ("Rust", "handlers-wasm/dist/dns-powerdns.wasm"),
        ("C", "examples/dns-powerdns-c/dist/dns-powerdns-c.wasm"),
        ("JavaScript", "examples/dns-powerdns-js/dist/dns-powerdns-js.wasm"),
        ("Python", "examples/dns-powerdns-python/target/dns-powerdns-python.wasm"),
    ] {
        let source = Path::new(env!("CARGO_MANIFEST_DIR")).join(file);
        if !source.exists() {
            println!("{language:<28}not measured: there is no {file}, which the script beside it builds");
            continue;
        }
        let handler = dns_powerdns(&source, right);
        host(cache.path()).load(&handler).await.expect("it is compiled");
        let mut loads = Vec::new();
        for _ in 0..10 {
            let (host, start) = (host(cache.path()), Instant::now());
            host.load(&handler).await.expect("it loads");
            loads.push(start.elapsed());
        }
        let loaded = host(cache.path()).load(&handler).await.expect("it loads");
        let address = [192, 0, 2, 1].into();
        let endpoint = Endpoint { member: NodeName::new("a").expect("a name"), address, port: 80 };
        let set = EndpointSet {
            revision: "1".into(),
            endpoints: vec![endpoint],
            claimed: vec![address],
            ..EndpointSet::default()
        };
        let snapshot = snapshot(BTreeMap::from([(AppName::new("www").expect("a name"), set)]));
        let (mut runs, mut processor) = (Vec::new(), Vec::new());
        for _ in 0..200 {
            let before = processor_time();
            runs.push(run(&loaded, &snapshot).await);
            processor.push(processor_time() - before);
        }
        let loaded = host(cache.path()).load(&dns_powerdns(&source, wrong)).await.expect("it loads");
        let mut changes = Vec::new();
        for _ in 0..200 {
            changes.push(run(&loaded, &snapshot).await);
        }
        let [load, run, processor, change] =
            [loads, runs, processor, changes].map(|times| median(times).as_secs_f64() * 1000.0);
        println!("{language:<28}{load:>12.1}{run:>12.2}{processor:>12.2}{change:>16.2}");
    }
}

/// The processor time of the whole process, including the server.
fn processor_time() -> Duration {
    let time = rustix::time::clock_gettime(rustix::time::ClockId::ProcessCPUTime);
    Duration::new(time.tv_sec.unsigned_abs(), time.tv_nsec as u32)
}

/// A server whose record always has this address, whatever is written.
fn power_dns(content: &str) -> SocketAddr {
    let record = format!(
        r#"{{"name": "example.org.", "rrsets": [{{"name": "www.example.org.", "type": "A", "ttl": 30,
        "records": [{{"content": "{content}", "disabled": false}}]}}]}}"#
    );
    let _entered = tcp::background().enter();
    http::serve(move |request| {
        let response = hyper::Response::new(record.clone().into());
        async {
            request.collect().await.expect("the whole body");
            response
        }
    })
    .address()
}

fn dns_powerdns(source: &Path, api: SocketAddr) -> Handler {
    let source = source.display();
    let text = format!(
        r#"
[node]
name = "a"
bind = "127.0.0.1:7946"
[cluster]
name = "c"
[[handler]]
name = "dns"
source = "file:{source}"
[handler.config]
api = "http://{api}"
zone = "example.org."
record = "www.example.org."
ttl = 30
[[handler.http]]
allow = "http://{api}"
methods = ["GET", "PATCH"]
allow_private = ["127.0.0.1/32"]
"#
    );
    Config::parse(&text).expect("a config").handlers.remove(0)
}

async fn run(handler: &Arc<Loaded>, snapshot: &Arc<Snapshot>) -> Duration {
    let start = Instant::now();
    let event = Event::new("1".into(), EventKind::Reconcile, None, None, Wall(0));
    let end = handler.run(event, 1, snapshot.clone()).await;
    assert!(matches!(end, RunEnd::Done { .. }), "{end:?}");
    start.elapsed()
}

fn fixture() -> Handler {
    let fixture = Path::new(env!("CARGO_MANIFEST_DIR")).join("handlers-wasm/dist/fixtures/ok.wasm");
    Handler::new(HandlerName::new("ok").expect("a name"), Source::File(fixture))
}

fn snapshot(apps: BTreeMap<AppName, EndpointSet>) -> Arc<Snapshot> {
    let node = MemberInfo {
        departure: None,
        name: NodeName::new("a").expect("a name"),
        state: MemberState::Alive,
        address: std::net::Ipv4Addr::LOCALHOST.into(),
        tags: BTreeMap::new(),
    };
    Arc::new(Snapshot {
        members: vec![node.clone()],
        node,
        apps,
        app_tags: BTreeMap::new(),
        instances: BTreeMap::new(),
        values: BTreeMap::new(),
        revision: "1".into(),
    })
}
