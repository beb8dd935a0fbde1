//! Which of this server's seeds a new server gets.
//!
//! Each seed counts for the majority, so one that never answers again can cost the new server a failover. But the seed of a
//! server that may return must stay, or a part of the cluster could take itself for the whole.

use std::net::SocketAddr;

use picored_core::config::{Config, ConfigFile, Seed};
use picored_core::types::status::state;

use super::Args;
use crate::admin::client;
use crate::cli::common::runtime::runtime;
use crate::cli::config::server::gossip_address;
use crate::net::host;
use crate::storage::state_dir::StateDir;

const CONSEQUENCE: &str = "it counts for the majority, and can prevent a failover";

/// What is known of the server at an address. If a seed leads to several, the first of these applies.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Presence {
    Running,
    /// It is down, stopped or unknown.
    Missing,
    /// It has left for good, or the new server replaces it.
    Gone,
}

/// The drop-in among the `shared` files that sets `seeds`. The new server's own drop-in cannot override that.
pub(super) fn shared_drop_in(shared: &[ConfigFile]) -> Option<&ConfigFile> {
    shared[1..].iter().find(|file| file.keys().iter().any(|key| key[..] == ["cluster", "seeds"]))
}

/// The new server's seeds besides this server. Those that may be out of date get a warning.
pub(super) fn inherited(args: &Args, here: &Config, shared: &[ConfigFile], warnings: &mut Vec<String>) -> Vec<String> {
    let own = gossip_address(here);
    let seeds: Vec<_> = here.cluster.seeds.iter().filter(|seed| **seed != Seed::Address(own)).collect();
    if seeds.is_empty() {
        return Vec::new();
    }

    let mut servers = match known_servers(args, here) {
        Ok(servers) => servers,
        Err(error) => {
            warnings.push(format!(
                "the new server gets all seeds, because the daemon cannot be asked which servers are gone ({error}). Remove \
                 the seed of such a server from the new server's config: {CONSEQUENCE}"
            ));
            return seeds.into_iter().map(written).collect();
        }
    };
    servers.push((SocketAddr::new(args.address, own.port()), Presence::Running));

    let mut kept = Vec::new();
    for seed in seeds {
        let text = written(seed);
        match (presence(seed, &servers), shared_drop_in(shared)) {
            (Presence::Running, _) => {}
            (Presence::Missing, _) => warnings.push(format!(
                "the new server gets the seed {text}, where no server is known to run. If that server is gone for good, \
                 remove the seed from the new server's config: {CONSEQUENCE}"
            )),
            (Presence::Gone, Some(file)) => warnings.push(format!(
                "{} has the seed {text}, whose server is gone. Remove the seed before you run the script: {CONSEQUENCE}",
                file.name
            )),
            (Presence::Gone, None) => {
                warnings.push(format!(
                    "the new server does not get the seed {text}, whose server is gone or replaced. Remove it from `seeds` \
                     on the other servers too, with your next push"
                ));
                continue;
            }
        }
        kept.push(text);
    }
    kept
}

/// The gossip address of each server that the daemon knows.
fn known_servers(args: &Args, here: &Config) -> anyhow::Result<Vec<(SocketAddr, Presence)>> {
    let status = runtime()?.block_on(client::status(&here.node.admin_socket))?.status;
    let is_replaced = |name: &str| args.name.as_ref().is_some_and(|new| new.as_str() == name);

    let mut servers = Vec::new();
    for member in &status.members {
        let presence = match (&member.state, &member.departure) {
            _ if is_replaced(&member.name) => Presence::Gone,
            (state::Member::Left, Some(state::Departure::Left | state::Departure::Forgotten)) => Presence::Gone,
            (state::Member::Left | state::Member::Down, _) => Presence::Missing,
            _ => Presence::Running,
        };
        servers.push((member.address.parse()?, presence));
    }

    // The status has no address for a server that has been away since the daemon started.
    for (name, address) in StateDir::remembered_in(&here.node.state_dir).unwrap_or_default() {
        if is_replaced(name.as_str()) {
            servers.push((address, Presence::Gone));
        }
    }
    Ok(servers)
}

fn presence(seed: &Seed, servers: &[(SocketAddr, Presence)]) -> Presence {
    let at = |address: SocketAddr| {
        let there = servers.iter().filter(|(known, _)| *known == address);
        there.map(|(_, presence)| *presence).min().unwrap_or(Presence::Missing)
    };
    match seed {
        Seed::Address(address) => at(*address),
        Seed::Name(name, port) => {
            let addresses = host::find_blocking(name).unwrap_or_default();
            addresses.into_iter().map(|ip| at(SocketAddr::new(ip, *port))).min().unwrap_or(Presence::Missing)
        }
    }
}

/// A seed as the config has it.
fn written(seed: &Seed) -> String {
    match seed {
        Seed::Address(address) => address.to_string(),
        Seed::Name(name, port) => format!("{name}:{port}"),
    }
}
