//! The drop-in with a new server's own values: its name, its gossip address, its seeds, its published addresses, a
//! backup's priority, and the address of a check that has this server's.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use anyhow::{bail, ensure};
use picored_core::config::shared::is_identity_key;
use picored_core::config::{App, Check, CheckProtocol, Config, ConfigFile, MAX_SEEDS};
use picored_core::types::quoting::toml_list;
use picored_core::types::quoting::toml_string;
use picored_core::types::standby::{PAGES_APP, PRIMARY_SUFFIX};

use super::{Args, seeds};
use crate::cli::config::server::gossip_address;
use crate::net::interfaces::would_send_from_another;

/// A warning if this server's own drop-in has settings that the new server will lack.
pub(super) fn left_behind(file: &ConfigFile, here: &Config) -> Option<String> {
    let is_moved = |key: &[String]| {
        let mut moved = here.apps.iter().filter_map(|app| Some((app, own_check(here, app)?.0)));
        moved.any(|(app, kind)| *key == ["app", app.name.as_str(), "check", kind])
    };
    let is_replaced = |key: &Vec<String>| {
        is_identity_key(key) || is_moved(key) || key[..] == ["cluster", "seeds"] || key[2.min(key.len())..] == ["name"]
    };
    let lost: Vec<_> = file.keys().into_iter().filter(|key| !is_replaced(key)).map(|key| key.join(".")).collect();
    (!lost.is_empty())
        .then(|| format!("{} is not copied, because it is this server's own. It sets {}", file.name, lost.join(", ")))
}

/// The applications for which one of the `files` sets `publish`.
pub(super) fn apps_with_publish(files: &[ConfigFile]) -> BTreeSet<String> {
    let keys = files.iter().flat_map(ConfigFile::keys);
    keys.filter_map(|key| match &key[..] {
        [section, app, key] if section == "app" && key == "publish" => Some(app.clone()),
        _ => None,
    })
    .collect()
}

/// The drop-in that turns the `shared` files into the new server's config. `here` is this server's config.
pub(super) fn text(
    args: &Args,
    here: &Config,
    shared: &[ConfigFile],
    with_publish: &BTreeSet<String>,
    warnings: &mut Vec<String>,
) -> anyhow::Result<String> {
    let keys: Vec<_> = shared.iter().flat_map(ConfigFile::keys).collect();
    let is_shared = |key: &[&str]| keys.iter().any(|shared| shared[..] == *key);
    let (own, name) = (gossip_address(here), &here.node.name);
    ensure!(args.address != own.ip(), "{} is this server's own address: give that of the new server", args.address);
    ensure!(args.name.as_ref() != Some(name), "{name} is this server's own name: give the new server another one");
    if args.name.is_none() && is_shared(&["node", "name"]) {
        bail!("{} sets node.name, so the new server needs a name of its own: add --name NAME", shared[0].name);
    }

    let mut lines = vec!["[node]".to_owned()];
    lines.extend(args.name.iter().map(|name| format!("name = \"{name}\"")));
    let listen = match (here.node.bind.ip(), args.address) {
        (bound, new) if is_restriction(bound, new) => new,
        (IpAddr::V4(_), IpAddr::V4(_)) => Ipv4Addr::UNSPECIFIED.into(),
        _ => Ipv6Addr::UNSPECIFIED.into(),
    };
    lines.push(format!("bind = \"{}\"", SocketAddr::new(listen, here.node.bind.port())));
    lines.push(format!("advertise = \"{}\"", SocketAddr::new(args.address, own.port())));
    let others = seeds::inherited(args, here, shared, warnings);
    // The shared seeds may be empty or dead, but this server runs. Only one drop-in may set a key.
    if let Some(file) = seeds::shared_drop_in(shared) {
        ensure!(
            !here.cluster.seeds.is_empty(),
            "{} leaves the new server without a seed: add \"{own}\" to its `seeds`",
            file.name
        );
    } else {
        let seeds = [own.to_string()].into_iter().chain(others).take(MAX_SEEDS);
        lines.push(format!("\n[cluster]\nseeds = {}", toml_list(seeds)));
    }

    let apps: Vec<_> = here.apps.iter().filter(|app| is_shared(&["app", app.name.as_str(), "name"])).collect();
    for name in args.publish.iter().filter_map(|(app, _)| app.as_ref()) {
        ensure!(apps.iter().any(|app| app.name == *name), "--publish: the shared config has no application {name}");
    }
    ensure!(
        !args.backup || !apps.is_empty(),
        "--backup: the shared config has no application: run this on the primary"
    );
    let names_addresses = |app: &App| with_publish.contains(app.name.as_str());
    let has_default = apps.iter().any(|app| names_addresses(app));
    for app in apps {
        let mut heading = format!("\n[[app]]\nname = \"{}\"", app.name);
        if args.backup {
            heading += &format!("\npriority = {}", backup_priority(app));
        }

        // A section that takes its addresses from the others does so on the new server too.
        let is_given = args.publish.iter().any(|(name, _)| name.as_ref() == Some(&app.name));
        if has_default && !names_addresses(app) && !is_given && own_check(here, app).is_none() {
            lines.extend(args.backup.then_some(heading));
            continue;
        }

        let published = publish(args, app, own.ip())?;
        lines.push(format!("{heading}\npublish = {}", toml_list(&published)));
        let Some((kind, old)) = own_check(here, app) else { continue };
        let sets_it =
            |file: &ConfigFile| file.keys().iter().any(|key| key[..] == ["app", app.name.as_str(), "check", kind]);
        let new = match app.publish.contains(&old) {
            true => {
                published.iter().filter_map(|it| it.parse().ok()).find(|new: &IpAddr| new.is_ipv4() == old.is_ipv4())
            }
            false => Some(args.address),
        };
        if shared.iter().any(sets_it) {
            let target = new.and_then(|new| moved_to(&app.check, new));
            lines.extend(target.map(|target| format!("check = {{ {kind} = {} }}", toml_string(&target))));
        }
    }
    Ok(lines.join("\n") + "\n")
}

/// Whether this server binds one address only to stay off its other networks. If it would otherwise send to the `new` server from
/// another address, that says nothing about the new one, which could not bind an address of its NAT.
fn is_restriction(bound: IpAddr, new: IpAddr) -> bool {
    !bound.is_unspecified() && !would_send_from_another(bound, new)
}

/// The priority after this server's. The validation of the new config refuses one that is too large.
fn backup_priority(app: &App) -> u16 {
    let own = app.selection.inherited_priority.unwrap_or(app.selection.priority);
    u16::from(own) + 1
}

/// The key and the address of a check that connects to an address.
fn checked_address(check: &Check) -> Option<(&'static str, IpAddr)> {
    let (kind, host) = match check {
        Check::Http(check) => {
            let is_grpc = matches!(check.options.protocol, CheckProtocol::Grpc { .. });
            (if is_grpc { "grpc" } else { "http" }, check.url.host_str()?.trim_matches(['[', ']']))
        }
        Check::Tcp(check) => ("tcp", check.host.as_str()),
        Check::Exec(_) | Check::Ttl(_) => return None,
    };
    Some((kind, host.parse().ok()?))
}

/// Like [`checked_address`], if that is this server's gossip address or one that `app` publishes. On another server, a copy
/// of the check would test this one.
fn own_check(here: &Config, app: &App) -> Option<(&'static str, IpAddr)> {
    let is_own = |address: &IpAddr| app.publish.contains(address) || *address == gossip_address(here).ip();
    checked_address(&app.check).filter(|(_, address)| is_own(address) && !address.is_loopback())
}

/// The value of the check's `http`, `grpc` or `tcp` with another address.
fn moved_to(check: &Check, address: IpAddr) -> Option<String> {
    let Check::Http(check) = check else { return Some(SocketAddr::new(address, check.port()).to_string()) };
    let mut url = check.url.clone();
    url.set_ip_host(address).ok()?;
    let is_grpc = matches!(check.options.protocol, CheckProtocol::Grpc { .. });
    Some(if is_grpc { url.origin().ascii_serialization() } else { url.into() })
}

/// The addresses that the new server publishes for `app`. Its gossip address may be private, so that is the default only
/// if this server publishes its own.
fn publish(args: &Args, app: &App, own: IpAddr) -> anyhow::Result<Vec<String>> {
    let given =
        |name| args.publish.iter().filter(|(app, _)| app.as_ref() == name).map(|(_, ip)| *ip).collect::<Vec<_>>();
    match [given(Some(&app.name)), given(None)].into_iter().find(|addresses| !addresses.is_empty()) {
        Some(addresses) => Ok(addresses.iter().map(ToString::to_string).collect()),
        None if app.publish.is_empty() => Ok(app.publish_from.iter().map(ToString::to_string).collect()),
        None if app.publish == [own] => {
            Ok([args.address.to_string()].into_iter().chain(app.publish_from.iter().map(ToString::to_string)).collect())
        }
        None => bail!(
            "this server publishes {} for {1}: name the new server's addresses with --publish {1}=ADDRESS",
            toml_list(&app.publish),
            app.name
        ),
    }
}

/// Warnings about settings of the new server, `there`, that still have an address of this one.
pub(super) fn stale_addresses(here: &Config, there: &Config) -> Vec<String> {
    let own: Vec<_> = here.apps.iter().flat_map(|app| app.publish.clone()).chain([gossip_address(here).ip()]).collect();
    let checks = there
        .apps
        .iter()
        .filter_map(|app| Some((format!("the check of {}", app.name), checked_address(&app.check)?.1)));
    let metrics = there.metrics.map(|address| ("metrics.listen".to_owned(), address.ip()));
    let web = there.web.as_ref().map(|web| ("web.listen".to_owned(), web.listen.ip()));
    let stale = checks.chain(metrics).chain(web).filter(|(_, address)| own.contains(address) && !address.is_loopback());
    stale
        .map(|(what, address)| format!("{what} has this server's address {address}: override it in the new drop-in"))
        .collect()
}

/// Warnings about each `priority` that the new server, `there`, gets from the `shared` files. It ranks one server against
/// the others, so a copy is rarely intended.
pub(super) fn copied_priorities(shared: &[ConfigFile], there: &Config) -> Vec<String> {
    let keys: Vec<_> = shared.iter().flat_map(ConfigFile::keys).collect();
    let copied =
        there.apps.iter().filter(|app| keys.iter().any(|key| key[..] == ["app", app.name.as_str(), "priority"]));
    let warning = |App { name, selection, .. }: &App| {
        format!("the new server copies priority = {} for {name}: to rank it lower, add --backup", selection.priority)
    };
    copied.filter(|app| !has_saved_pages(app, there)).map(warning).collect()
}

/// Whether `standby-pages` manages the application. It then sets each server's `priority` from that server's role.
fn has_saved_pages(app: &App, config: &Config) -> bool {
    let has = |name: &str| config.apps.iter().any(|app| app.name.as_str() == name);
    has(PAGES_APP) && has(&format!("{}{PRIMARY_SUFFIX}", app.name))
}
