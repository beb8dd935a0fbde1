//! Turns closed ports into the reports of an observer, so that the observers' rule and budget take their servers out of DNS.
//!
//! A port that this node has never seen open gives no report, because its firewall may always have admitted only a CDN.
//! `cluster/known/ports.rs` decides whether the reports count.

use std::collections::BTreeSet;

use super::{Port, Watch};
use crate::cluster::known::Known;
use crate::protocol::node_state::ShortDigest;
use crate::types::address::Family;
use crate::types::name::{AppName, NodeName};
use crate::types::visit::PortState;

impl Port {
    fn has_closed(&self) -> bool {
        self.was_open && self.state == PortState::Closed
    }
}

impl Watch {
    /// The tags of the members whose ports have all closed, and of the closed families of members that have two.
    ///
    /// A watcher without IPv6 can report only IPv4. So the others name each family too, or the two would never agree.
    pub(in crate::visits) fn observations(&self, known: &Known, app: &AppName) -> Vec<ShortDigest> {
        let members = BTreeSet::from_iter(self.ports.iter().filter(|port| port.has_closed()).map(|port| &port.member));

        let mut tags = Vec::new();
        for member in members.into_iter().filter(|member| has_second_watcher(known, app, member)) {
            let Some(claim) = known.view.claims(app).get(member) else { continue };
            let families = BTreeSet::from_iter(claim.endpoints.iter().map(|it| Family::of(it.address)));
            let closed = Vec::from_iter(families.iter().copied().filter(|it| self.has_family_closed(member, *it)));

            if closed.len() == families.len() {
                tags.push(ShortDigest::of_observation(app, member, None));
            }
            if families.len() > 1 {
                tags.extend(closed.into_iter().map(|family| ShortDigest::of_observation(app, member, Some(family))));
            }
        }
        tags
    }

    fn has_family_closed(&self, member: &NodeName, family: Family) -> bool {
        let ports =
            || self.ports.iter().filter(|port| port.member == *member && Family::of(port.address.ip()) == family);
        ports().any(Port::has_closed) && ports().all(|port| port.state == PortState::Closed)
    }
}

/// Whether another member could watch `watched` too, or is away for no longer than a reboot takes.
///
/// web3 has only banned the other servers, and web1 is dead. If web2 alone kept web3 out of DNS and then died too, no majority
/// would be left to put the last working server back.
fn has_second_watcher(known: &Known, app: &AppName, watched: &NodeName) -> bool {
    let may_return = |name: &NodeName| match known.membership.verdict(name) {
        Some(verdict) => known.seen.at.since(verdict.since) < known.settings.turns.reboot_within,
        // A goodbye arrives a moment before the verdict on its sender. A report that paused for that moment would end the removal.
        None => known.membership.active().any(|it| it.name == *name),
    };

    known.view.current().any(|(name, member)| {
        let is_other = name != watched && *name != known.settings.name && member.apps.contains_key(app);
        is_other && (member.presence.is_running() || may_return(name))
    })
}
