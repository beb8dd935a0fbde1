//! Warns about fallbacks and values of `min_up` that are likely mistakes.

use std::net::IpAddr;

use picored_core::config::{App, Config, Seed};
use picored_core::types::address::{Family, InterfaceAddress};

use crate::net::interfaces;

/// `size` is the number of servers in the cluster.
pub(super) fn warnings(config: &Config, size: usize) -> Vec<String> {
    let is_needed = config.apps.iter().any(|app| !app.publish_from.is_empty() && !app.selection.fallback.is_empty());
    // Interfaces that cannot be read have a warning of their own.
    let interfaces = if is_needed { interfaces::read().unwrap_or_default() } else { Vec::new() };
    let size = size.max(config.cluster.expect);
    config.apps.iter().flat_map(|app| of_app(config, app, &interfaces).into_iter().chain(min_up(app, size))).collect()
}

fn min_up(app: &App, size: usize) -> Option<String> {
    let (name, min_up) = (&app.name, usize::from(app.selection.min_up));
    // A first server cannot know how many will join.
    (size > 1 && min_up > size).then(|| {
        format!(
            "app {name} has min_up = {min_up}, but the cluster has {size} servers, so every backup is always published: \
             lower `min_up`"
        )
    })
}

/// The addresses that `app` publishes, as far as this machine's interfaces tell.
fn published(config: &Config, app: &App, interfaces: &[InterfaceAddress]) -> Vec<IpAddr> {
    let found = app.publish_from.iter().flat_map(|source| {
        // `auto` learns its address from gossip, which has no IPv6 on an IPv4 socket.
        let has_ipv6 = source.interface.is_some() || config.node.bind.is_ipv6();
        let families = Family::ALL.into_iter().filter(move |family| has_ipv6 || *family == Family::Ipv4);
        families.filter_map(move |family| source.choose(family, interfaces))
    });
    app.publish.iter().copied().chain(found).collect()
}

fn of_app(config: &Config, app: &App, interfaces: &[InterfaceAddress]) -> Vec<String> {
    let published = published(config, app, interfaces);
    let (name, fallback) = (&app.name, &app.selection.fallback);
    let is_seed = |address: &IpAddr| {
        let is_it = |seed: &Seed| matches!(seed, Seed::Address(seed) if seed.ip() == *address);
        // All servers of a trial on one machine share the loopback addresses.
        !address.is_loopback() && config.cluster.seeds.iter().any(is_it)
    };
    let of_servers = fallback.iter().filter_map(|address| {
        let owner = match published.contains(address) {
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
    let lacks = |is_of: fn(&IpAddr) -> bool| published.iter().any(is_of) && !fallback.iter().any(is_of);
    let missing = families.into_iter().filter(|(_, is_of)| !fallback.is_empty() && lacks(*is_of)).map(|(family, _)| {
        format!(
            "app {name} publishes an {family} address, but its fallback has none, so visitors with only {family} cannot \
             reach the fallback: add one to `fallback`"
        )
    });
    of_servers.chain(missing).collect()
}

#[cfg(test)]
mod tests {
    use picored_core::types::address::Lifetime;

    use super::*;

    fn config(keys: &str) -> Config {
        let text = format!(
            "[node]\nname = \"web1\"\nbind = \"127.0.0.1:7946\"\n[cluster]\nname = \"shop\"\n\
             [[app]]\nname = \"www\"\ncheck = {{ tcp = \"127.0.0.1:80\" }}\n{keys}"
        );
        Config::parse(&text).unwrap()
    }

    #[test]
    fn addresses_from_interfaces_count_like_written_ones() {
        let address = "203.0.113.1".parse().unwrap();
        let interfaces = [InterfaceAddress { interface: "eth0".into(), address, lifetime: Lifetime::Static }];
        for source in ["eth0/private", "auto/private"] {
            let warned = |fallback: &str| {
                let config = config(&format!("publish = [\"{source}\"]\nfallback = [\"{fallback}\"]"));
                of_app(&config, &config.apps[0], &interfaces).concat()
            };
            assert_eq!(warned("198.51.100.9"), "");
            assert!(warned("203.0.113.1").contains("this server's own address"));
            assert!(warned("2001:db8::9").contains("publishes an IPv4 address, but its fallback has none"));
        }
    }

    #[test]
    fn min_up_must_fit_the_cluster() {
        let config = config("publish = [\"203.0.113.1\"]\nmin_up = 4");
        assert_eq!([1, 3, 4].map(|size| warnings(&config, size).len()), [0, 1, 0]);
    }
}
