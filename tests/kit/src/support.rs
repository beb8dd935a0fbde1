//! Hosts, handlers, events and snapshots for the tests.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use picored::handler::{Host, HostConfig, Limits, Loaded, Secrets};
use picored_core::config::{Handler, SecretSource, Source};
use picored_core::permissions::policy::{Auth, AuthScheme, Grant};
use picored_core::types::event::{Event, EventKind, RunEnd};
use picored_core::types::instance::{Health, Instance};
use picored_core::types::name::{AppName, HandlerName, NodeName, SecretName};
use picored_core::types::snapshot::{Endpoint, EndpointSet, MemberInfo, MemberState, Snapshot};
use picored_core::types::time::Wall;

use crate::paths;
use crate::wait::{self, CEILING};

/// A guest's file: the committed one, or of the folder that `PICORED_GUESTS` names, such as a fresh build.
pub fn guest(name: &str) -> PathBuf {
    let committed = || paths::repository().join("handlers-wasm/dist");
    let folder = std::env::var_os("PICORED_GUESTS").map_or_else(committed, PathBuf::from);
    folder.join(format!("{name}.wasm"))
}

/// A fixture guest's file.
pub fn fixture(name: &str) -> PathBuf {
    guest(&format!("fixtures/{name}"))
}

/// A host with its code in `cache`.
pub fn host_in(cache: &Path, limits: Limits) -> Host {
    host_with(cache, paths::picored(), [7; 32], limits)
}

/// A host without secrets, of all its other parts.
pub fn host_with(cache: &Path, compiler: &Path, node_key: [u8; 32], limits: Limits) -> Host {
    Host::new(HostConfig {
        cache_dir: cache.to_owned(),
        compiler: compiler.to_owned(),
        node_key,
        limits,
        metrics: Default::default(),
        secrets: Secrets::none(),
    })
    .unwrap()
}

/// A host that adds these secrets to requests, whose cache outlives the test.
pub fn host_of(secrets: Arc<Secrets>) -> Host {
    Host::new(HostConfig {
        cache_dir: cache(),
        compiler: paths::picored().into(),
        node_key: [7; 32],
        limits: Limits::default(),
        metrics: Default::default(),
        secrets,
    })
    .unwrap()
}

/// A host as [`host`] that adds `secret` to the requests that `handler` may send, and the handler with its grants so.
/// The secret is read once: the file that it comes from is gone by then, and what was good stays.
pub fn host_with_secret(secret: &str, scheme: AuthScheme, mut handler: Handler) -> (Host, Handler) {
    let name = SecretName::new("key").unwrap();
    for grant in &mut handler.http {
        grant.auth = vec![Auth { scheme: scheme.clone(), secret: name.clone() }];
    }
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, secret).unwrap();
    let sources = BTreeMap::from([(name, SecretSource::File(file.path().to_owned()))]);
    (host_of(Secrets::read(&sources, std::slice::from_ref(&handler)).unwrap()), handler)
}

fn cache() -> PathBuf {
    paths::cache().join("handler-code")
}

/// A host whose cache outlives the test, so that not every test compiles.
pub fn host(limits: Limits) -> Host {
    host_in(&cache(), limits)
}

/// A handler of that file, which has no grants.
pub fn handler(source: PathBuf) -> Handler {
    Handler {
        reconcile_every: Duration::from_secs(60),
        timeout: CEILING,
        ..Handler::new(HandlerName::new("tested").unwrap(), Source::File(source))
    }
}

/// A fixture's handler with that config and those grants.
pub fn configured(name: &str, config: &[(&str, &str)], grants: Vec<Grant>) -> Handler {
    let config = config.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect();
    Handler { config, http: grants, ..handler(fixture(name)) }
}

/// A grant of `methods` on `paths` of `origin`, with the addresses in `private` open.
pub fn grant(origin: &str, methods: &[&str], paths: &[&str], private: &[&str]) -> Grant {
    Grant {
        origin: origin.parse().unwrap(),
        methods: methods.iter().map(|method| method.parse().unwrap()).collect(),
        paths: paths.iter().map(|path| path.parse().unwrap()).collect(),
        allow_encoded_slash: false,
        host_headers: Vec::new(),
        auth: Vec::new(),
        fields: Vec::new(),
        access: None,
        proxy: None,
        ca_file: None,
        allow_private: private.iter().map(|range| range.parse().unwrap()).collect(),
    }
}

/// The event that `web` is down on member `b`.
pub fn event() -> Event {
    Event::new(
        "event-1".into(),
        EventKind::AppDown,
        Some(AppName::new("web").unwrap()),
        Some(NodeName::new("b").unwrap()),
        Wall(1_700_000_000_123),
    )
}

/// A cluster in which member `a` publishes `web`, and member `b` is down.
pub fn snapshot() -> Arc<Snapshot> {
    let member = |name: &str, state, address: &str| MemberInfo {
        departure: None,
        name: NodeName::new(name).unwrap(),
        state,
        address: address.parse().unwrap(),
        tags: BTreeMap::new(),
    };
    let (first, second) = ("192.0.2.1".parse::<IpAddr>().unwrap(), "2001:db8::2".parse::<IpAddr>().unwrap());
    let web = EndpointSet {
        unpublished: BTreeMap::new(),
        revision: "r1".into(),
        endpoints: vec![Endpoint { member: NodeName::new("a").unwrap(), address: first, port: 80 }],
        claimed: vec![first, second],
    };
    let apps = [("web", web), ("none", EndpointSet::default())];
    let instances = [("a", Health::Healthy, true), ("b", Health::Unreachable, false)]
        .map(|(name, health, is_published)| Instance::new(name.parse().unwrap(), health, is_published, event().time));
    Arc::new(Snapshot {
        instances: BTreeMap::from([(AppName::new("web").unwrap(), instances.to_vec())]),
        node: member("a", MemberState::Alive, "127.0.0.1"),
        members: vec![member("a", MemberState::Alive, "127.0.0.1"), member("b", MemberState::Down, "127.0.0.2")],
        apps: apps.into_iter().map(|(name, set)| (AppName::new(name).unwrap(), set)).collect(),
        app_tags: BTreeMap::new(),
        values: BTreeMap::new(),
        revision: "s1".into(),
    })
}

/// Addresses of their texts.
pub fn addresses(list: &[&str]) -> Vec<IpAddr> {
    list.iter().map(|text| text.parse().unwrap()).collect()
}

/// A cluster that wants `wanted`, and of which `claimed` is its own.
pub fn cluster(wanted: &[&str], claimed: &[&str]) -> Arc<Snapshot> {
    let member = NodeName::new("a").unwrap();
    let endpoints: Vec<_> =
        addresses(wanted).into_iter().map(|address| Endpoint { member: member.clone(), address, port: 80 }).collect();
    let set = EndpointSet {
        revision: format!("{wanted:?}"),
        endpoints,
        claimed: addresses(claimed),
        ..EndpointSet::default()
    };
    let apps = BTreeMap::from([(AppName::new("web").unwrap(), set)]);
    Arc::new(Snapshot { apps, ..(*snapshot()).clone() })
}

/// Runs it once.
pub async fn run(loaded: &Arc<Loaded>) -> RunEnd {
    run_in(loaded, snapshot()).await
}

/// Runs it once where the cluster is as in `snapshot`.
pub async fn run_in(loaded: &Arc<Loaded>, snapshot: Arc<Snapshot>) -> RunEnd {
    wait::until("every run ends", String::new, loaded.run(event(), 1, snapshot)).await
}

/// Loads a fixture into a host of those limits and runs it once.
pub async fn run_fixture(name: &str, config: &[(&str, &str)], grants: Vec<Grant>, limits: Limits) -> RunEnd {
    run(&host(limits).load(&configured(name, config, grants)).await.unwrap()).await
}

/// The text of a run that worked.
pub fn done(end: RunEnd) -> String {
    outcome(end).1
}

/// Whether a run that has worked says that it changed something, and its text.
pub fn outcome(end: RunEnd) -> (bool, String) {
    match end {
        RunEnd::Done { changed, text, .. } => (changed, text),
        other => panic!("the run should have worked: {other:?}"),
    }
}

/// The text of a run that has failed for good.
pub fn permanent(end: RunEnd) -> String {
    match end {
        RunEnd::Permanent(text) => text,
        other => panic!("not for good: {other:?}"),
    }
}
