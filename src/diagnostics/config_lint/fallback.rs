//! Warns about fallbacks that are likely mistakes.

use std::net::IpAddr;

use picored_core::config::{App, Config, Seed};

pub(super) fn warnings(config: &Config) -> Vec<String> {
    config.apps.iter().flat_map(|app| of_app(config, app)).collect()
}

fn of_app(config: &Config, app: &App) -> Vec<String> {
    let (name, fallback) = (&app.name, &app.selection.fallback);
    let is_seed = |address: &IpAddr| {
        let is_it = |seed: &Seed| matches!(seed, Seed::Address(seed) if seed.ip() == *address);
        // All servers of a trial on one machine share the loopback addresses.
        !address.is_loopback() && config.cluster.seeds.iter().any(is_it)
    };
    let of_servers = fallback.iter().filter_map(|address| {
        let owner = match app.publish.contains(address) {
            true => "this server's own address",
            false if is_seed(address) => "the address of a server in `seeds`",
            false => return None,
        };
        Some(format!(
            "app {name} has the fallback {address}, which is {owner}. A fallback is published when {name} has failed on \
             all servers: name a host that does not depend on it. For a backup server, use `priority` instead"
        ))
    });
    let families = [("IPv4", IpAddr::is_ipv4 as fn(&IpAddr) -> bool), ("IPv6", IpAddr::is_ipv6)];
    let lacks = |is_of: fn(&IpAddr) -> bool| app.publish.iter().any(is_of) && !fallback.iter().any(is_of);
    let missing = families.into_iter().filter(|(_, is_of)| !fallback.is_empty() && lacks(*is_of)).map(|(family, _)| {
        format!(
            "app {name} publishes an {family} address, but its fallback has none, so visitors with only {family} cannot \
             reach the fallback: add one to `fallback`"
        )
    });
    of_servers.chain(missing).collect()
}
