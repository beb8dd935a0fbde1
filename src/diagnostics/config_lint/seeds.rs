//! Estimates the cluster's size from the seeds, for a config whose daemon is not running.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv6Addr, UdpSocket};
use std::time::Duration;

use picored_core::config::{Config, Seed};
use tokio::task::JoinSet;

use crate::net::host;

/// The timeout for all lookups together.
const TIMEOUT: Duration = Duration::from_secs(2);
/// Any port will do to ask for a route.
const DISCARD_PORT: u16 = 9;

/// The number of servers that the seeds stand for, with their names looked up.
pub(super) async fn count(config: &Config) -> usize {
    let mut lookups = JoinSet::new();
    for seed in &config.cluster.seeds {
        if let Seed::Name(name, port) = seed {
            let seed = (name.clone(), *port);
            lookups.spawn(async move {
                let addresses = host::find_with_port(seed.0.clone(), seed.1).await.ok()?;
                Some((seed, addresses))
            });
        }
    }
    let mut found = BTreeMap::new();
    let all = async {
        while let Some(answer) = lookups.join_next().await {
            found.extend(answer.ok().flatten());
        }
    };
    // A name without an answer counts as one other server.
    let _ = tokio::time::timeout(TIMEOUT, all).await;
    config.count_servers(|name, port| found.get(&(name.to_owned(), port)).cloned().unwrap_or_default(), is_local)
}

/// The same without lookups: each name counts as one other server.
pub(super) fn count_offline(config: &Config) -> usize {
    config.count_servers(|_, _| Vec::new(), is_local)
}

/// Whether this machine has `address`: it is a valid source for a route to itself. A bind alone would not tell, because
/// load balancers often allow binding to any address. Connecting a UDP socket sends nothing.
fn is_local(address: IpAddr) -> bool {
    // IPv4 validates a given source, and IPv6 chooses the destination itself as the source if it can.
    let source = if address.is_ipv4() { address } else { Ipv6Addr::UNSPECIFIED.into() };
    let chosen = UdpSocket::bind((source, 0)).and_then(|socket| {
        socket.connect((address, DISCARD_PORT))?;
        socket.local_addr()
    });
    chosen.is_ok_and(|chosen| chosen.ip() == address)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_this_machines_addresses_are_local() {
        assert!(is_local([127, 0, 0, 1].into()));
        assert!(!is_local([203, 0, 113, 77].into()));
    }
}
