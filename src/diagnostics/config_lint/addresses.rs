//! Warnings about interfaces and `auto` in `publish` and `advertise` that yield no address on this machine.

use std::collections::BTreeSet;

use picored_core::config::{AddressSource, Config, Reach, Seed};
use picored_core::types::address::{Family, InterfaceAddress};

use crate::net::interfaces;

/// `size` is the number of servers in the cluster.
pub(super) fn warnings(config: &Config, size: usize) -> Vec<String> {
    let sources: BTreeSet<_> = config.address_sources().collect();
    if sources.is_empty() {
        return Vec::new();
    }
    let addresses = match interfaces::read() {
        Ok(addresses) => addresses,
        Err(error) => return vec![interfaces::unreadable(&error)],
    };
    let warning = |(key, source): (&str, &AddressSource)| {
        let text = match &source.interface {
            Some(name) if !interfaces::exists(name) => interfaces::missing(name),
            Some(name) => without_address(name, source, &addresses)?,
            None if key == "publish" => auto(config, size.max(config.cluster.expect), source, &addresses)?,
            None => return None,
        };
        Some(format!("`{key}`: {text}"))
    };
    sources.into_iter().filter_map(warning).collect()
}

fn choose(source: &AddressSource, addresses: &[InterfaceAddress]) -> Option<std::net::IpAddr> {
    Family::ALL.into_iter().find_map(|family| source.choose(family, addresses))
}

fn without_address(name: &str, source: &AddressSource, addresses: &[InterfaceAddress]) -> Option<String> {
    if choose(source, addresses).is_some() {
        return None;
    }
    let remedy = match choose(&AddressSource { allows_private: true, ..source.clone() }, addresses) {
        Some(private) => format!("write \"auto\" behind a NAT, or \"{source}/private\" to publish {private}"),
        None => "temporary and link-local addresses do not count; see `ip address`".to_owned(),
    };
    Some(format!("{name} has no {}: {remedy}", source.needs()))
}

fn auto(config: &Config, size: usize, source: &AddressSource, addresses: &[InterfaceAddress]) -> Option<String> {
    let seeds = &config.cluster.seeds;
    let is_inside = |seed: &Seed| matches!(seed, Seed::Address(it) if Reach::of(it.ip()) != Some(Reach::Public));
    if !source.allows_private && !seeds.is_empty() && seeds.iter().all(is_inside) {
        Some(format!(
            "all seeds have private addresses, so the other servers see no public address of this one: name the public \
             interface instead of auto, or write \"{source}/private\""
        ))
    } else if size < 2 || (size == 2 && choose(source, addresses).is_none()) {
        Some(
            "auto needs one other server that sees this one, and two behind a NAT: until they have joined, it has no \
             address"
                .to_owned(),
        )
    } else {
        None
    }
}
