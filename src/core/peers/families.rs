//! Explains why a node cannot join seeds that gossip over the other address family. Called by `problem`.
//!
//! A node advertises one address, so every other node needs that address's family. Mixed clusters work if all servers have
//! both, so a difference alone is no problem.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use super::Peers;
use crate::cluster::known::Known;
use crate::types::address::Family;

const REMEDY: &str = "All servers need one address family. For IPv6, first set node.bind to `[::]` on every server. Then \
                      set node.advertise on each to an address of that family, and list these in cluster.seeds.";

#[derive(Debug, Default)]
pub(crate) struct State {
    /// What each seed advertises, from its answer to a greeting until it is a member.
    advertised: BTreeMap<SocketAddr, SocketAddr>,
}

impl Peers {
    /// Records that the node at `greeted` advertises `address`.
    pub(super) fn record_advertised(&mut self, greeted: SocketAddr, address: SocketAddr) {
        if self.exchange.is_seed(&greeted) {
            self.families.advertised.insert(greeted, address);
        }
    }

    /// The seeds that have answered, but advertise the other family and have not become members. Each comes with the
    /// problem and its remedy.
    pub(super) fn seeds_of_other_family(&mut self, known: &Known) -> Vec<(SocketAddr, (String, String))> {
        let own = Family::of(known.settings.advertise.ip());
        let is_member =
            |address| known.is_joined() && known.view.members().values().any(|member| member.address == address);
        self.families.advertised.retain(|seed, address| {
            Family::of(address.ip()) != own && self.exchange.is_seed(seed) && !is_member(*address)
        });
        let problem = |(seed, address): (&SocketAddr, &SocketAddr)| {
            let theirs = Family::of(address.ip());
            let text = format!(
                "the seed {seed} answers, but this server cannot join it: the seed gossips over {theirs}, at {address}, \
                 and this server over {own}"
            );
            (*seed, (text, REMEDY.to_owned()))
        };
        self.families.advertised.iter().map(problem).collect()
    }
}

/// Adds the address family to the `remedy` for a silent `seed`, if it can be the cause.
pub(super) fn with_hint(known: &Known, seed: SocketAddr, remedy: String) -> String {
    let (own, theirs) = (Family::of(known.settings.advertise.ip()), Family::of(seed.ip()));
    if known.membership.active().any(|member| Family::of(member.address.ip()) == theirs) {
        return remedy;
    }
    match (own, theirs) {
        (Family::Ipv4, Family::Ipv4) => remedy,
        (Family::Ipv6, Family::Ipv6) => format!(
            "{remedy} This server gossips over IPv6, and the seed may listen only on IPv4, as `picored init` sets up a \
             server that has both. {REMEDY}"
        ),
        _ => format!("{remedy} This server gossips over {own}, and the seed has an {theirs} address. {REMEDY}"),
    }
}
