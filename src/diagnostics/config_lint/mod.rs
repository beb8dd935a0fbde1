//! Finds settings in a valid config that cannot work, each with advice. These are the warnings of `picored check`,
//! `init` and a reload.
//!
//! Warnings never prevent a config from being used, because the cluster may have things that this node does not know
//! about.

mod addresses;
mod checks;
mod events;
mod fallback;
mod grants;
mod managed;
pub(crate) mod named_files;
mod output;
pub(crate) mod pager;
mod quotas;
mod records;
pub(crate) mod role;
mod script;
mod seeds;
mod size;
pub(crate) mod template;

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use picored_core::config::{Access, App, Check, Config, Handler};
use picored_core::permissions::lock::Pin;
use picored_core::permissions::policy::closed_range;
use picored_core::types::event::{Event, EventKind};
use picored_core::types::name::AppName;
use picored_core::types::redact::without_passwords;
use picored_core::types::snapshot::{Endpoint, EndpointSet, MemberInfo, MemberState, Snapshot};
use picored_core::types::status::{MissingAsk, ProblemStatus};
use picored_core::types::tag::Tags;
use picored_core::types::time::Wall;

pub(crate) use self::output::unshared_output;
use crate::checks::Prober;
use crate::handler::Loaded;
use crate::storage::state_dir::Components;

/// How long a witness may take to accept a connection.
const TIMEOUT: Duration = Duration::from_secs(2);
/// Stands for an address that only a running node knows.
const STAND_IN: IpAddr = IpAddr::V4(std::net::Ipv4Addr::new(192, 0, 2, 1));
/// The config key that tells the built-in handlers which application to publish.
const APP_KEY: &str = "app";

/// Returns the warnings about this node: a two-node cluster in which one node cannot decide alone, addresses that
/// visitors cannot reach, doubtful files, doubtful checks, and an unreachable witness.
/// `known` is the cluster's size, if a node knows it.
pub(crate) async fn of_node(config: &Config, known: Option<usize>) -> Vec<String> {
    let size = match known {
        Some(size) => size,
        None => seeds::count(config).await,
    };
    let mut doubts = without_asking(config, Some(size));
    let (checks, names, witness) =
        tokio::join!(checks::warnings(config), checks::published_names(config, size), witness(config));
    doubts.extend(checks.into_iter().chain(names).chain(witness));
    doubts.iter().map(|doubt| without_passwords(doubt)).collect()
}

/// Returns only the warnings that need no network access.
pub(crate) fn without_asking(config: &Config, known: Option<usize>) -> Vec<String> {
    let size = known.unwrap_or_else(|| seeds::count_offline(config));
    let two_servers = config.advice(Some(size));
    two_servers
        .map(str::to_owned)
        .into_iter()
        .chain(unreachable(config))
        .chain(fallback::warnings(config, size))
        .chain(addresses::warnings(config, size))
        .chain(managed::warnings(config))
        .chain(config.handlers.iter().filter_map(events::warning))
        .chain(config.handlers.iter().flat_map(grants::warnings))
        .chain(size::warnings(config, size))
        .chain(quotas::warnings(config, size))
        .chain(config.shared_records(&config.handlers).iter().map(sentence))
        .collect()
}

/// A problem that `status` reports too, as a warning.
fn sentence(problem: &ProblemStatus) -> String {
    format!("{}. {}", problem.text, problem.remedy)
}

/// Warns about published addresses that are unreachable from the internet. A node on loopback is exempt, because its
/// cluster is a trial on one machine. So is a node whose handlers only configure local services, such as a proxy.
fn unreachable(config: &Config) -> Vec<String> {
    let own = config.node.advertise.unwrap_or(config.node.bind).ip();
    let is_internal = !config.handlers.is_empty() && config.handlers.iter().all(acts_locally);
    if own.is_loopback() || is_internal {
        return Vec::new();
    }
    let doubt = |app: &App, address: &IpAddr| {
        let range = closed_range(*address).filter(|range| {
            matches!(
                *range,
                "private" | "loopback" | "link-local" | "unique local" | "site-local" | "carrier-grade NAT"
            )
        })?;
        let reach = if range == "loopback" { "this server" } else { "its own network" };
        Some(format!(
            "app {} publishes {address} ({range}), which only {reach} can reach: if visitors come from the internet, write \
             this server's public address into `publish`",
            app.name
        ))
    };
    let published = config.apps.iter().flat_map(|app| app.publish.iter().map(move |address| (app, address)));
    published.filter_map(|(app, address)| doubt(app, address)).collect()
}

fn acts_locally(handler: &Handler) -> bool {
    handler.has_access(Access::Machine)
}

/// Warns if the witness does not accept a connection.
async fn witness(config: &Config) -> Option<String> {
    let check = config.cluster.witness.clone()?;
    let host = if check.host.contains(':') { format!("[{}]", check.host) } else { check.host.clone() };
    let place = format!("{host}:{}", check.port);
    let app = App { timeout: TIMEOUT, ..App::new(AppName::new("witness").ok()?, Check::Tcp(check)) };
    let prober = Prober::new(std::slice::from_ref(&app), Arc::default()).ok()?;
    let why = prober.reach(&app).await.err()?;
    Some(format!(
        "the witness {place} does not answer ({why}): while it is silent, neither of two servers removes the other. Name an \
         address in `witness` that accepts TCP connections from both"
    ))
}

/// Returns the warnings about a handler's section. `known` lists the cluster's applications; without it, there may be
/// others besides this node's.
pub(crate) async fn of_handler(
    loaded: &Arc<Loaded>,
    config: &Config,
    known: Option<&BTreeSet<AppName>>,
) -> Vec<String> {
    let handler = loaded.handler();
    let name = &handler.name;
    let own: BTreeSet<&AppName> = config.apps.iter().map(|app| &app.name).chain(known.into_iter().flatten()).collect();
    let named = named(handler);
    let mut doubts = Vec::new();
    // A node without applications runs handlers for other nodes' applications.
    for app in named.iter().filter(|app| !own.is_empty() && !own.contains(app)) {
        let have = own.iter().map(|app| format!("`{app}`")).collect::<Vec<_>>().join(", ");
        doubts.push(match known {
            Some(_) => format!("handler {name} is for the application `{app}`, which no server has; there are: {have}"),
            None => format!(
                "handler {name} is for the application `{app}`, which this server does not have (it has {have}): right only \
                 if another server has it"
            ),
        });
    }
    if needs_approval(loaded, config) {
        doubts.push(format!(
            "handler {name} does not run until its grants are approved: with this config in force, see `picored handler list`"
        ));
    }
    for key in handler.shadowed_settings(&loaded.description().wants) {
        doubts.push(format!(
            "handler {name} never gets its setting `{key}`, because a section with `provider` uses that key itself. To set \
             it, write the section with `source` and [handler.config]"
        ));
    }
    let denied = denied_requests(loaded, scenes(config, handler), Duration::from_secs(1)).await;
    for missing in loaded.missing().into_iter().chain(denied) {
        let lines = missing.remedy.replace('\n', "\n  ");
        doubts.push(format!(
            "handler {name} asks for `{}`, which its section does not grant: a run that needs it fails. Add to it\n  {lines}",
            missing.ask
        ));
    }
    doubts.extend(unshared_output(loaded, config).await);
    for (key, _) in handler.config.iter().filter(|(_, value)| has_login(value)) {
        doubts.push(format!(
            "handler {name} has a login in the URL at `{key}`, and requests to such a URL are refused: leave out the text \
             up to `@`, name the password in [secrets], and send it with `auth` in [[handler.http]]"
        ));
    }
    for usual in &loaded.description().usual {
        let (key, words) = (&usual.key, usual.in_words());
        if let Some(value) = handler.config.get(key).filter(|value| usual.is_unusual(value)) {
            doubts.push(format!(
                "handler {name} has an unusual `{key}` of {value}: the provider may refuse it. Usual is {words}"
            ));
        }
    }
    for (key, remedy) in records::urls(&handler.config) {
        doubts.push(format!("handler {name} has a URL in `{key}`, which needs a DNS name: {remedy}"));
    }
    for record in records::outside_zone(&handler.config) {
        doubts.push(format!(
            "handler {name} would fail each time: `{record}` in `record` does not lie in its `zone`. Write the full name, \
             and use one [[handler]] for each zone"
        ));
    }
    let seen: BTreeSet<&AppName> = own.into_iter().chain(&named).filter(|app| handler.sees(app)).collect();
    doubts.extend(events::shared_queue(handler, if named.is_empty() { seen.len() } else { named.len() }));
    doubts.extend(events::ignored_only_failures(handler, loaded.description().is_notifier));
    if let Some(warning) = script::warning(loaded, config).await {
        doubts.push(warning);
    } else if let Some((event, snapshot)) = scene(config, handler, &seen)
        && let Some(reason) = loaded.preflight(event, Arc::new(snapshot)).await
    {
        doubts.push(format!("handler {name} would fail each time: {reason}"));
    }
    doubts.iter().map(|doubt| without_passwords(doubt)).collect()
}

/// For each kind of event that the handler gets, such an event about this node and a cluster for it.
pub(crate) fn scenes(config: &Config, handler: &Handler) -> Vec<(Event, Arc<Snapshot>)> {
    let (named, stand_in) = (named(handler), AppName::new("app").expect("the name is valid"));
    let mut apps: BTreeSet<_> =
        config.apps.iter().map(|app| &app.name).chain(&named).filter(|app| handler.sees(app)).collect();
    // Other nodes may have applications.
    apps.extend(apps.is_empty().then_some(&stand_in));
    let Some((event, snapshot)) = scene(config, handler, &apps) else { return Vec::new() };
    let snapshot = Arc::new(snapshot);
    let of_kind = |kind: &EventKind| {
        let mut attributes = vec![("message".to_owned(), "This is a test.".to_owned())];
        // A handler may rely on what the contract promises.
        if matches!(kind, EventKind::AppDown | EventKind::MemberDown) {
            attributes.push(("cause".to_owned(), "unreachable".to_owned()));
        }
        (Event { kind: *kind, attributes, ..event.clone() }, snapshot.clone())
    };
    handler.on.iter().map(of_kind).collect()
}

/// The first requests of the handler in `scenes` that its grants refuse. Later ones depend on answers, and are not found.
/// Empty if its description already names a missing right.
pub(crate) async fn denied_requests(
    loaded: &Arc<Loaded>,
    scenes: Vec<(Event, Arc<Snapshot>)>,
    timeout: Duration,
) -> Vec<MissingAsk> {
    let mut denied = Vec::new();
    let is_explained = !loaded.missing().is_empty();
    for (event, snapshot) in scenes.into_iter().filter(|_| !is_explained) {
        let missing = loaded.first_denial(event, snapshot, timeout).await.as_deref().and_then(super::denial::missing);
        denied.extend(missing.filter(|missing| !denied.contains(missing)));
    }
    denied
}

/// Whether a short section would grant the component more than is approved. False if the lock cannot be read.
fn needs_approval(loaded: &Loaded, config: &Config) -> bool {
    let handler = loaded.handler();
    let locked = || Components::new(config.node.state_dir.clone(), handler.name.clone()).locked();
    let pin = Pin::with_grants(loaded.digest(), handler, &loaded.description().wants);
    handler.derived.deferred.is_some() && locked().is_ok_and(|it| !it.unwrap_or_default().approves(handler, &pin))
}

/// Whether `value` is an HTTP URL with a user or a password.
fn has_login(value: &str) -> bool {
    let url = url::Url::parse(value).ok().filter(|url| matches!(url.scheme(), "http" | "https"));
    url.is_some_and(|url| !url.username().is_empty() || url.password().is_some())
}

/// The applications that a handler's section names, not those that a pattern matches.
fn named(handler: &Handler) -> BTreeSet<AppName> {
    let exact = handler.apps.iter().map(|pattern| pattern.as_str());
    exact.chain(handler.config.get(APP_KEY).map(String::as_str)).filter_map(|name| AppName::new(name).ok()).collect()
}

/// An event for the handler, and a cluster of this node alone in which these applications are up and no value is set.
/// `None` if the handler needs an application to run, and there is none.
pub(crate) fn scene(config: &Config, handler: &Handler, apps: &BTreeSet<&AppName>) -> Option<(Event, Snapshot)> {
    let chosen = handler.config.get(APP_KEY).and_then(|name| apps.iter().find(|app| app.as_str() == name));
    let app = chosen.or_else(|| apps.first()).map(|app| AppName::clone(app));
    if app.is_none() && !acts_locally(handler) && handler.values.is_empty() {
        return None;
    }
    let granted = |tags: &Tags| tags.clone().into_iter().filter(|(key, _)| handler.sees_tag(key)).collect::<Tags>();
    let node = MemberInfo {
        name: config.node.name.clone(),
        state: MemberState::Alive,
        departure: None,
        address: Some(config.node.advertise.unwrap_or(config.node.bind).ip())
            .filter(|it| !it.is_unspecified())
            .unwrap_or(STAND_IN),
        tags: granted(&config.node.tags),
    };
    let set = |name: &AppName| {
        let own = config.apps.iter().find(|app| app.name == *name);
        let claimed: Vec<IpAddr> =
            own.map(|app| app.publish.clone()).filter(|it| !it.is_empty()).unwrap_or_else(|| vec![node.address]);
        let port = own.map_or(0, App::endpoint_port);
        let endpoint = |address: &IpAddr| Endpoint { member: node.name.clone(), address: *address, port };
        let endpoints = claimed.iter().map(endpoint).collect();
        EndpointSet { revision: "rehearsal".into(), endpoints, claimed, unpublished: BTreeMap::new() }
    };
    let own_apps = config.apps.iter().filter(|app| apps.contains(&app.name));
    let mut snapshot = Snapshot {
        instances: BTreeMap::new(),
        members: vec![node.clone()],
        apps: apps.iter().map(|app| (AppName::clone(app), set(app))).collect(),
        app_tags: own_apps.map(|app| ((app.name.clone(), node.name.clone()), granted(&app.tags))).collect(),
        values: BTreeMap::new(),
        revision: "rehearsal".into(),
        node,
    };
    snapshot.derive_instances(Wall(0));
    let kind = if handler.on.contains(&EventKind::Reconcile) { EventKind::Reconcile } else { *handler.on.first()? };
    Some((Event::new("rehearsal".into(), kind, app, Some(config.node.name.clone()), Wall(0)), snapshot))
}
