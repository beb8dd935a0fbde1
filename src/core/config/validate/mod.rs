//! From TOML to the checked config: all defaults, ranges and rules of the sections. Each mistake has a remedy.
//!
//! Reading goes on after a mistake: each value is read on its own, and a section is built at the end if it is complete.
//! Rules between values are only checked if those values are valid, so that each mistake is reported once.

mod address_source;
mod app;
pub(super) mod app_check;
mod check_options;
mod command;
mod exec_check;
pub(super) mod handler;
pub(super) mod managed;
mod notify;
mod operator;
mod record;
mod registry;
mod remedy;
pub(super) mod secret;
mod selection;
mod short;
mod signing;
pub(super) mod tags;
mod turns;
pub(super) mod value;

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::ops::Range;
use std::path::PathBuf;
use std::time::Duration;

pub(super) use self::handler::KEYS as HANDLER_KEYS;
pub(super) use self::short::deferred_section;
use self::tags::TagReader;
pub use self::value::{Spoken, parse_duration};
use self::value::{is_resolvable, not_dialable, parse_path, socket_address};
use super::advice::{UrlParts, did_you_mean, respell};
use super::error::{Findings, Reported, all};
use super::files::{ConfigFile, merged};
use super::raw::{Table, Text, document};
use super::{
    App, Cluster, Config, Drain, GovernorRules, Handler, MAX_APPS, MAX_EXPECT, MAX_HANDLERS, MAX_SEEDS, MAX_TEXT_LEN,
    Node, Operator, Profile, Seed, TcpCheck, TwoNode, Web, grants,
};
use crate::permissions::policy::{host_name_problem, port_slip, quoted};
use crate::types::name::NodeName;

/// The maximum of `flap_hold`, also after it has doubled.
pub const MAX_FLAP_HOLD: Duration = Duration::from_secs(600);
/// The default gossip port.
const DEFAULT_PORT: u16 = 7946;
/// The port for metrics in messages.
const METRICS_PORT: u16 = 9946;
/// The port for the status page in messages.
const WEB_PORT: u16 = 9947;
/// The maximum number of host names of the status page.
const MAX_WEB_HOSTS: usize = 16;
/// The default path of the admin socket.
pub const DEFAULT_ADMIN_SOCKET: &str = "/run/picored/picored.sock";
/// The maximum length of a Unix socket's path on Linux, in bytes.
const MAX_SOCKET_PATH: usize = 107;

/// Every section of a config with its keys. `app.check` is a table in `[[app]]`; in `secrets` the keys are those of each
/// secret. The same holds for `file` and `action`. `tags`, `handler.config`, `app.check.headers` and each `env`
/// take any key and are not listed.
pub const SECTIONS: [(&str, &[&str]); 21] = [
    ("node", &NODE_KEYS),
    ("cluster", &CLUSTER_KEYS),
    ("governor", &GOVERNOR_KEYS),
    ("turns", &turns::KEYS),
    ("app", &app::KEYS),
    ("app.check", &app_check::KEYS),
    ("app.check.auth", &check_options::AUTH_KEYS),
    ("handler", &handler::KEYS),
    ("handler.http", &grants::HTTP_KEYS),
    ("handler.http.auth", &secret::AUTH_KEYS),
    ("handler.dns", &grants::DNS_KEYS),
    ("file", &managed::FILE_KEYS),
    ("action", &managed::ACTION_KEYS),
    ("registry", &registry::KEYS),
    ("operator", &operator::KEYS),
    ("operator.http", &grants::HTTP_KEYS),
    ("operator.http.auth", &secret::AUTH_KEYS),
    ("operator.dns", &grants::DNS_KEYS),
    ("metrics", &METRICS_KEYS),
    ("web", &WEB_KEYS),
    ("secrets", &secret::SOURCE_KEYS),
];

/// Reads and checks all files of a config. Without a host name, `node.name` is required.
pub(super) fn config(
    files: &[ConfigFile],
    host_name: Option<&str>,
    findings: &mut Findings,
) -> Result<Config, Reported> {
    let size: usize = files.iter().map(|file| file.text.len()).sum();
    if size > MAX_TEXT_LEN {
        let message = format!("the config has {size} bytes, the limit is {MAX_TEXT_LEN}");
        return Err(findings.report(0..0, message, "is this the right file?"));
    }
    let mut document = merged(files, findings)?;
    let short = super::stock::expand(document.get_mut(), findings);
    let sections: Vec<&str> = SECTIONS.iter().map(|(name, _)| *name).filter(|name| !name.contains('.')).collect();
    let root = Table::root("the config", &document, &sections, findings);

    let node_table = section(&root, "node", "[node]", &NODE_KEYS, "advertise = \"203.0.113.5:7946\"", findings);
    let cluster_table = section(&root, "cluster", "[cluster]", &CLUSTER_KEYS, "name = \"example\"", findings);
    let mut tags = TagReader::default();
    let node =
        node_table.as_ref().map_err(|reported| *reported).and_then(|table| node(table, host_name, &mut tags, findings));
    let port = node.as_ref().map_or(DEFAULT_PORT, |node| match &node.advertise_from {
        Some((_, port)) => *port,
        None => usual_port(node.advertise.unwrap_or(node.bind)),
    });
    let cluster = cluster_table.as_ref().map_err(|reported| *reported).and_then(|table| cluster(table, port, findings));
    // If a key is unknown, a default may be in use where the operator meant to set a value.
    if let (Ok(node_table), Ok(node), Ok(cluster_table), Ok(cluster)) = (&node_table, &node, &cluster_table, &cluster)
        && node_table.all_known()
        && cluster_table.all_known()
    {
        reachability(node_table, node, cluster_table, cluster, findings);
    }

    let handlers = root.tables("handler", "[[handler]]", &handler::KEYS, findings);
    let secrets = secret::secrets(&root, findings);
    let apps = root.tables("app", "[[app]]", &app::KEYS, findings).and_then(|tables| {
        at_most_or(MAX_APPS, "[[app]]", FEWER_APPS, tables.iter().map(Table::place), findings)?;
        unique("apps", &tables, findings);
        app::apps(&tables, &mut tags, &secrets, findings)
    });
    let texts = files;
    let (files, actions) = (managed::files(&root, findings), managed::actions(&root, &secrets, findings));
    let defined =
        handler::Defined { secrets: &secrets, files: files.names.as_deref(), actions: actions.names.as_deref() };
    let handlers = handlers.and_then(|tables| {
        at_most_or(MAX_HANDLERS, "[[handler]]", FEWER_HANDLERS, tables.iter().map(Table::place), findings)?;
        unique("handlers", &tables, findings);
        all(tables.iter().map(|table| handler::handler(table, &defined, findings)))
    });
    let operator = operator::operator(&root, &defined, findings);
    let governor = governor(&root, findings);
    let turns = turns::turns(&root, findings);
    let metrics = metrics(&root, findings);
    let web = web(&root, findings);
    let registries = registry::registries(&root, findings);
    let (observed, apps) = apps?.into_iter().partition(App::is_only_observed);
    Ok(Config {
        node: node?,
        cluster: cluster?,
        apps,
        observed,
        handlers: short::mark(handlers?, short, texts),
        files: files.read?,
        actions: actions.read?,
        governor: governor?,
        turns: turns?,
        metrics: metrics?,
        web: web?,
        secrets: secrets.sources?,
        registries: registries?,
        operator: operator?,
    })
}

/// Reads a text that has one `[[handler]]` and nothing else. Only in a draft can an argument name a file.
pub(super) fn handler_section(text: &str, is_draft: bool, findings: &mut Findings) -> Result<Handler, Reported> {
    let document = document(text, findings)?;
    let root = Table::root("a handler's section", &document, &["handler"], findings);
    match &root.tables("handler", "[[handler]]", &handler::KEYS, findings)?[..] {
        [table] if table.get("template_file").is_some() => {
            let message = "a signed section cannot name a file of the server";
            Err(findings.report(table.place_of("template_file"), message, "put the text into `config.template`"))
        }
        [table] => {
            let handler = handler::handler(table, &handler::Defined::anything(&secret::Secrets::any()), findings)?;
            if !is_draft && !handler.args.is_complete() {
                let message = "a signed section cannot name a file of the server";
                return Err(findings.report(table.place_of("args"), message, "put the file's text into `args`"));
            }
            Ok(handler)
        }
        tables => {
            let message = format!("there are {} [[handler]], and there must be one", tables.len());
            Err(findings.report(tables.get(1).map_or(0..0, Table::place), message, "write one handler's section"))
        }
    }
}

/// Reads the delegations in a text that has `[operator]` and nothing else.
pub(super) fn operator_section(text: &str, findings: &mut Findings) -> Result<Operator, Reported> {
    let document = document(text, findings)?;
    let root = Table::root("the delegations", &document, &["operator"], findings);
    let table = section(&root, "operator", "[operator]", &operator::KEYS, "files = []", findings)?;
    Operator::parse_delegations(&table, &handler::Defined::anything(&secret::Secrets::any()), findings)
}

const GOVERNOR_KEYS: [&str; 3] = ["budget_ratio", "panic_ratio", "flap_hold"];

fn governor(root: &Table<'_>, findings: &mut Findings) -> Result<GovernorRules, Reported> {
    let default = GovernorRules::default();
    let Some(table) = root.table("governor", "[governor]", Some(&GOVERNOR_KEYS), findings)? else { return Ok(default) };
    let budget_ratio = value::ratio(&table, "budget_ratio", default.budget_ratio, findings);
    let panic_ratio = value::ratio(&table, "panic_ratio", default.panic_ratio, findings);
    let range = Duration::ZERO..=MAX_FLAP_HOLD;
    let flap_hold = value::duration(&table, "flap_hold", default.flap_hold, range, findings);
    Ok(GovernorRules { budget_ratio: budget_ratio?, panic_ratio: panic_ratio?, flap_hold: flap_hold? })
}

const METRICS_KEYS: [&str; 1] = ["listen"];

/// The TCP address that serves metrics. The section has only this key, so it is required.
fn metrics(root: &Table<'_>, findings: &mut Findings) -> Result<Option<SocketAddr>, Reported> {
    let Some(table) = root.table("metrics", "[metrics]", Some(&METRICS_KEYS), findings)? else { return Ok(None) };
    let text = table.required("listen", "\"127.0.0.1:9946\"", findings)?;
    socket_address("listen", &text, METRICS_PORT, findings).map(Some)
}

const WEB_KEYS: [&str; 2] = ["listen", "hosts"];

/// Reads the address and the host names of the status page. The address is required.
fn web(root: &Table<'_>, findings: &mut Findings) -> Result<Option<Web>, Reported> {
    let Some(table) = root.table("web", "[web]", Some(&WEB_KEYS), findings)? else { return Ok(None) };
    let listen = table.required("listen", "\"127.0.0.1:9947\"", findings);
    let listen = listen.and_then(|text| socket_address("listen", &text, WEB_PORT, findings));
    let hosts = table.texts("hosts", findings).and_then(|hosts| {
        let hosts = hosts.unwrap_or_default();
        at_most(MAX_WEB_HOSTS, "hosts", hosts.iter().map(|host| host.span()), findings)?;
        all(hosts.iter().map(|host| web_host(host, findings)))
    });
    Ok(Some(Web { listen: listen?, hosts: hosts? }))
}

/// A name without scheme and port, as browsers send it.
fn web_host(text: &Text<'_>, findings: &mut Findings) -> Result<String, Reported> {
    let written = text.get_ref().trim_end_matches('.');
    if host_name_problem(written).is_some() {
        let message = format!("`hosts` has \"{}\", which is not a host name", quoted(text.get_ref()));
        let (host, _) = UrlParts::of(written).host_and_port();
        let help = respell([host], is_resolvable).unwrap_or_else(|| "write each name alone, without a `*`".to_owned());
        return Err(findings.report(text.span(), message, help));
    }
    Ok(written.to_ascii_lowercase())
}

/// The section at `key`, which is required.
fn section<'t>(
    root: &Table<'t>,
    key: &str,
    title: &'static str,
    keys: &[&str],
    example: &str,
    findings: &mut Findings,
) -> Result<Table<'t>, Reported> {
    root.table(key, title, Some(keys), findings)?.ok_or_else(|| {
        findings.report(root.place(), format!("there is no section {title}"), format!("add {title} with {example}"))
    })
}

const NODE_KEYS: [&str; 10] = [
    "name",
    "bind",
    "advertise",
    "state_dir",
    "admin_socket",
    "drain_timeout",
    "drain_wait",
    "drain_on_term",
    "leave_on_stop",
    "tags",
];

/// `node.name`, or else the host name up to its first dot.
fn node_name(table: &Table<'_>, host_name: Option<&str>, findings: &mut Findings) -> Result<NodeName, Reported> {
    let Some(host_name) = host_name.filter(|_| table.get("name").is_none()) else {
        return value::name(table, "name", "\"web1\"", findings);
    };
    let short = host_name.split('.').next().unwrap_or_default();
    // Every machine whose name was never set is `localhost`.
    NodeName::new(short).ok().filter(|_| short != "localhost").ok_or_else(|| {
        let message = format!("[node] has no `name`, and the host name \"{}\" cannot serve as one", quoted(host_name));
        findings.report(table.place(), message, "add name = \"web1\", with your own value, or set the host name")
    })
}

fn node(
    table: &Table<'_>,
    host_name: Option<&str>,
    tags: &mut TagReader,
    findings: &mut Findings,
) -> Result<Node, Reported> {
    let name = node_name(table, host_name, findings);
    let bind = match table.text("bind", findings) {
        Ok(Some(text)) => bind(&text, findings),
        Ok(None) => Ok(SocketAddr::new(IpAddr::V4(Ipv4Addr::UNSPECIFIED), DEFAULT_PORT)),
        Err(reported) => Err(reported),
    };
    let advertise = match table.text("advertise", findings) {
        Ok(Some(text)) => match address_source::advertise(&text, bind, findings) {
            Some(source) => source.map(|source| (None, Some(source))),
            None => dialable("advertise", &text, bind.map_or(DEFAULT_PORT, usual_port), findings)
                .map(|address| (Some(address), None)),
        },
        Ok(None) => Ok((None, None)),
        Err(reported) => Err(reported),
    };
    let state_dir = value::path(table, "state_dir", findings);
    let admin_socket = match table.text("admin_socket", findings) {
        Ok(Some(text)) => parse_path("admin_socket", &text, text.get_ref(), MAX_SOCKET_PATH, findings),
        Ok(None) => Ok(PathBuf::from(DEFAULT_ADMIN_SOCKET)),
        Err(reported) => Err(reported),
    };
    let minute = Duration::from_secs(60);
    let drain_timeout =
        value::duration(table, "drain_timeout", Drain::default().timeout, Duration::ZERO..=10 * minute, findings);
    let drain_wait = value::duration(table, "drain_wait", minute, Duration::ZERO..=Drain::MAX_WAIT, findings);
    let drain_on_term = table.truth("drain_on_term", findings);
    let leave_on_stop = table.truth("leave_on_stop", findings);
    let tags = tags.read(table, findings);
    let (advertise, advertise_from) = advertise?;
    Ok(Node {
        name: name?,
        bind: bind?,
        advertise,
        advertise_from,
        state_dir: state_dir?.unwrap_or_else(|| PathBuf::from("/var/lib/picored")),
        admin_socket: admin_socket?,
        drain: Drain { timeout: drain_timeout?, wait: Some(drain_wait?).filter(|_| table.get("drain_wait").is_some()) },
        drain_on_term: drain_on_term?.unwrap_or(false),
        leave_on_stop: leave_on_stop?.unwrap_or(false),
        tags: tags?,
    })
}

/// The address to listen on: one of this machine's own, or the unspecified one for all of them.
fn bind(text: &Text<'_>, findings: &mut Findings) -> Result<SocketAddr, Reported> {
    let address = socket_address("bind", text, DEFAULT_PORT, findings)?;
    if !address.ip().is_unspecified()
        && let Some((what, help)) = not_dialable(address.ip(), Some(address.port()))
    {
        return Err(findings.report(text.span(), format!("`bind` is {what}: {}", address.ip()), help));
    }
    if address.port() == 0 && !address.ip().is_loopback() {
        let message = "`bind` has port 0, a random port, which is for loopback addresses only";
        let help = format!("choose a port: \"{}\"", SocketAddr::new(address.ip(), DEFAULT_PORT));
        return Err(findings.report(text.span(), message, help));
    }
    Ok(address)
}

/// The gossip port of a node at `address`, for remedies and for its seeds without a port.
fn usual_port(address: SocketAddr) -> u16 {
    if address.port() == 0 { DEFAULT_PORT } else { address.port() }
}

/// An address and port to which other nodes can connect. `usual` is the port that a remedy suggests.
fn dialable(key: &str, text: &Text<'_>, usual: u16, findings: &mut Findings) -> Result<SocketAddr, Reported> {
    let address = socket_address(key, text, usual, findings)?;
    if let Some((what, help)) = not_dialable(address.ip(), Some(address.port())) {
        return Err(findings.report(text.span(), format!("`{key}` is {what}: {}", address.ip()), help));
    }
    if address.port() == 0 {
        let help = format!("write the port of the server: \"{}\"", SocketAddr::new(address.ip(), usual));
        return Err(findings.report(text.span(), format!("`{key}` has port 0, to which no server can connect"), help));
    }
    Ok(address)
}

const CLUSTER_KEYS: [&str; 9] =
    ["name", "seeds", "key_file", "profile", "expect", "two_node", "witness", "resolver", "test_visits"];

fn cluster(table: &Table<'_>, usual_port: u16, findings: &mut Findings) -> Result<Cluster, Reported> {
    let name = value::name(table, "name", "\"example\"", findings);
    let seeds = table.texts("seeds", findings).map(Option::unwrap_or_default).and_then(|texts| {
        at_most(MAX_SEEDS, "seeds", texts.iter().map(Text::span), findings)?;
        let seeds = all(texts.iter().map(|text| seed(text, usual_port, findings)))?;
        for (index, seed) in seeds.iter().enumerate() {
            if seeds[..index].contains(seed) {
                let message = format!("`seeds` names \"{}\" twice", quoted(texts[index].get_ref()));
                findings.report(texts[index].span(), message, "leave one of them out");
            }
        }
        Ok(seeds)
    });
    let key_file = value::path(table, "key_file", findings);
    let profile = choice(table, "profile", &Profile::NAMES, findings);
    let most = u32::try_from(MAX_EXPECT).expect("a few thousand");
    let expect = value::count(table, "expect", 1, 1..=most, findings);
    let two_node = choice(table, "two_node", &TwoNode::NAMES, findings);
    let witness = witness(table, two_node, findings);
    let resolver = super::Resolver::read(table, findings);
    let test_visits = table.truth("test_visits", findings);
    Ok(Cluster {
        name: name?,
        seeds: seeds?,
        key_file: key_file?,
        profile: profile?,
        expect: expect? as usize,
        two_node: two_node?,
        witness: witness?,
        resolver: resolver?,
        test_visits: test_visits?.unwrap_or(true),
    })
}

fn witness(
    table: &Table<'_>,
    two_node: Result<TwoNode, Reported>,
    findings: &mut Findings,
) -> Result<Option<TcpCheck>, Reported> {
    let Some(text) = table.text("witness", findings)? else { return Ok(None) };
    if matches!(two_node, Ok(TwoNode::TrustSurvivor)) {
        let message = "`witness` has no effect with two_node = \"trust-survivor\"";
        return Err(findings.report(text.span(), message, "leave one of the two out"));
    }
    app_check::target("witness", &text, findings).map(Some)
}

/// The value of `names` that is at `key`, or the default.
fn choice<T: Copy + Default, const N: usize>(
    table: &Table<'_>,
    key: &str,
    names: &[(&str, T); N],
    findings: &mut Findings,
) -> Result<T, Reported> {
    let Some(text) = table.text(key, findings)? else { return Ok(T::default()) };
    one_of(key, &text, names, findings)
}

/// The value of `names` for `text`, found at `key`.
pub fn one_of<T: Copy, const N: usize>(
    key: &str,
    text: &Text<'_>,
    names: &[(&str, T); N],
    findings: &mut Findings,
) -> Result<T, Reported> {
    let found = names.iter().find(|(name, _)| name == text.get_ref());
    found.map(|(_, value)| *value).ok_or_else(|| {
        let message = format!("there is no `{key}` \"{}\"", quoted(text.get_ref()));
        let names = names.each_ref().map(|(name, _)| *name);
        findings.report(text.span(), message, did_you_mean(text.get_ref(), &names))
    })
}

fn seed(text: &Text<'_>, usual_port: u16, findings: &mut Findings) -> Result<Seed, Reported> {
    let written = *text.get_ref();
    if written.parse::<SocketAddr>().is_ok() {
        return dialable("seeds", text, usual_port, findings).map(Seed::Address);
    }
    if let Some((host, port)) = written.rsplit_once(':')
        && let Ok(port @ 1..) = port.parse::<u16>()
        && is_resolvable(host)
    {
        return Ok(Seed::Name(host.to_ascii_lowercase(), port));
    }
    if is_resolvable(written) {
        return Ok(Seed::Name(written.to_ascii_lowercase(), usual_port));
    }
    let help = match (port_slip(written, usual_port), written.trim_matches(['[', ']']).parse()) {
        (Some(slip), Ok(address)) if slip.lacks_port() => {
            let complete = SocketAddr::new(address, usual_port).to_string();
            return dialable("seeds", &Text::new(text.span(), &complete), usual_port, findings).map(Seed::Address);
        }
        (Some(slip), _) => slip.help,
        (None, _) => remedy::seed(written, usual_port),
    };
    Err(findings.report(text.span(), format!("`seeds` needs an address or name, not \"{}\"", quoted(written)), help))
}

/// The rules that connect `bind`, `advertise`, the seeds and the key.
fn reachability(
    node_table: &Table<'_>,
    node: &Node,
    cluster_table: &Table<'_>,
    cluster: &Cluster,
    findings: &mut Findings,
) {
    let bind = node.bind.ip();
    let bind_place = node_table.place_of("bind");
    match node.advertise {
        None if bind.is_unspecified() && node.advertise_from.is_none() => {
            let message = format!(
                "`bind` is {}, which is every address of this server: other servers need one to connect to",
                node.bind
            );
            let help = format!("set advertise = \"ADDRESS:{}\" with this server's own IP address", node.bind.port());
            findings.report(bind_place.clone(), message, help);
        }
        // `[::]` also accepts IPv4.
        Some(advertise) if advertise.is_ipv4() != bind.is_ipv4() && bind != IpAddr::V6(Ipv6Addr::UNSPECIFIED) => {
            let family = |v4| if v4 { "IPv4" } else { "IPv6" };
            let (listens, told) = (family(bind.is_ipv4()), family(advertise.is_ipv4()));
            let message = format!("`advertise` is {told}, but `bind` ({}) listens only on {listens}", node.bind);
            let any = if advertise.is_ipv4() { "0.0.0.0" } else { "[::]" };
            let both = if advertise.is_ipv4() { "" } else { ", which listens on IPv4 and IPv6" };
            let help =
                format!("use addresses of one family, or write bind = \"{any}:{}\"{both}", usual_port(node.bind));
            findings.report(node_table.place_of("advertise"), message, help);
        }
        _ => {}
    }
    if cluster.key_file.is_some() {
        return;
    }
    let mut open = |place: Range<usize>, what: String| {
        let message = format!("without a key only loopback addresses are allowed, and {what} is not one");
        let help = "make a key with `picored keygen` and set key_file in [cluster], or use 127.0.0.1 or ::1";
        findings.report(place, message, help);
    };
    if !bind.is_loopback() {
        open(bind_place, format!("`bind` ({})", node.bind));
    }
    if let Some(advertise) = node.advertise.filter(|advertise| !advertise.ip().is_loopback()) {
        open(node_table.place_of("advertise"), format!("`advertise` ({advertise})"));
    }
    for seed in &cluster.seeds {
        let (loopback, what) = match seed {
            Seed::Address(address) => (address.ip().is_loopback(), address.to_string()),
            Seed::Name(name, port) => (name == "localhost", format!("{name}:{port}")),
        };
        if !loopback {
            open(cluster_table.place_of("seeds"), format!("the seed {}", quoted(&what)));
        }
    }
}

/// Checks the length of a list. The mistake is reported at the first entry beyond the limit.
pub(super) fn at_most(
    limit: usize,
    what: &str,
    places: impl ExactSizeIterator<Item = Range<usize>>,
    findings: &mut Findings,
) -> Result<(), Reported> {
    at_most_or(limit, what, "leave some out", places, findings)
}

const FEWER_APPS: &str = "define one for each web server, not for each site: see `picored help layouts.many-domains`";
const FEWER_HANDLERS: &str = "point names to one managed name with CNAMEs: see `picored help layouts.many-domains`";

/// Like [`at_most`], with another remedy.
fn at_most_or(
    limit: usize,
    what: &str,
    remedy: &str,
    mut places: impl ExactSizeIterator<Item = Range<usize>>,
    findings: &mut Findings,
) -> Result<(), Reported> {
    let length = places.len();
    match places.nth(limit) {
        None => Ok(()),
        Some(place) => {
            let message = format!("there are {length} {what}, the limit is {limit}");
            Err(findings.report(place, message, remedy))
        }
    }
}

/// Reports names that `tables` have twice.
pub fn unique(what: &str, tables: &[Table<'_>], findings: &mut Findings) {
    let mut seen = BTreeMap::new();
    for table in tables {
        let Some(name) = table.get("name").and_then(|value| value.get_ref().as_str()) else { continue };
        if seen.insert(name, ()).is_some() {
            let message = format!("two {what} have the name `{}`", quoted(name));
            findings.report(table.place_of("name"), message, "give each its own name");
        }
    }
}
