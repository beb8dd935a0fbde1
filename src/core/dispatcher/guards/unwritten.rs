//! A server that is off leaves a record from before picored, even if no check has ever passed.
//!
//! Such an application has no published set. Publishing the running servers blindly could add a broken one to a record that
//! works, as during a move to new servers. So the leader reads the records first, and takes the servers that they have as the
//! published set. The governor's usual rules apply from there. If the records are unclear, they stay as they are, and the next
//! regular `reconcile` reads them again.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use super::Guards;
use crate::boundary::effect::{Effect, Outbox};
use crate::cluster::known::Known;
use crate::cluster::rendezvous;
use crate::dispatcher::facts::Context;
use crate::dispatcher::scope;
use crate::types::delivery::ScopeKey;
use crate::types::dns_report::{DnsReport, MAX_FOREIGN};
use crate::types::event::RunEnd;
use crate::types::name::{AppName, NodeName};
use crate::types::snapshot::{Endpoint, EndpointSet, Snapshot};

/// Addresses that no server has. A handler reads nothing for an empty set.
const PLACEHOLDERS: [IpAddr; 2] =
    [IpAddr::V4(Ipv4Addr::new(192, 0, 2, 0)), IpAddr::V6(Ipv6Addr::new(0x2001, 0xdb8, 0, 0, 0, 0, 0, 0))];

/// The servers that the last read of each scope has found under each of its names.
pub(super) type Found = BTreeMap<ScopeKey, Vec<BTreeSet<NodeName>>>;

/// Gives a run that only reads a set without any server's address. It then reports all addresses in the record as foreign.
pub(crate) fn claim_nothing(known: &Known, app: &AppName, snapshot: &mut Snapshot) {
    let mut endpoints = Vec::new();
    for address in PLACEHOLDERS {
        if known.view.claimed(app).any(|(claimed, _)| claimed.is_ipv4() == address.is_ipv4()) {
            endpoints.push(Endpoint { member: known.settings.name.clone(), address, port: 0 });
        }
    }

    let claimed = endpoints.iter().map(|it| it.address).collect();
    let revision = rendezvous::revision(&endpoints);
    let set = EndpointSet { revision, endpoints, claimed, unpublished: BTreeMap::new() };
    snapshot.apps = BTreeMap::from([(app.clone(), set)]);
}

/// The servers under each name that a run has read. `None` if the report may be cut, or has a part of a server's addresses.
fn servers_by_name(known: &Known, app: &AppName, end: &RunEnd) -> Option<Vec<BTreeSet<NodeName>>> {
    let RunEnd::Done { attributes, .. } = end else { return None };
    let report = DnsReport::from_attributes(attributes).filter(|report| report.foreign.len() < MAX_FOREIGN)?;

    let mut by_name = Vec::new();
    for (_, addresses) in report.records() {
        let mut servers = BTreeSet::new();
        for (server, claim) in known.view.claims(app) {
            match claim.endpoints.iter().filter(|it| addresses.contains(&it.address)).count() {
                0 => continue,
                count if count < claim.endpoints.len() => return None,
                _ => servers.insert(server.clone()),
            };
        }
        by_name.push(servers);
    }
    Some(by_name)
}

impl Guards {
    /// Records the end of such a read. The published set is taken over once all publishers have found a server that is off.
    pub(crate) fn end_first_read(&mut self, cx: Context<'_>, key: &ScopeKey, end: &RunEnd, out: &mut Outbox) {
        let Some(app) = &key.app else { return };
        match servers_by_name(cx.known, app, end) {
            Some(servers) => self.found.insert(key.clone(), servers),
            None => self.found.remove(key),
        };
        self.found.retain(|key, _| scope::needs_first_read(cx, key));

        let Some(servers) = self.agreed_servers(cx, app) else { return };
        if cx.known.view.claims(app).iter().any(|(server, claim)| !claim.is_running && servers.contains(server)) {
            out.push(Effect::AdoptRecord(app.clone(), servers.clone()));
        }
    }

    /// The servers of `app`, if all names have the same. Otherwise a write would add a failing server to one of them.
    fn agreed_servers(&self, cx: Context<'_>, app: &AppName) -> Option<&BTreeSet<NodeName>> {
        // This node cannot read the records of a handler that it lacks.
        if !cx.known.remote_handlers().is_empty() {
            return None;
        }

        let mut sets = BTreeSet::new();
        for handler in cx.known.settings.handlers.iter().filter(|it| it.sees(app)) {
            let key = scope::key(handler, Some(app));
            if scope::is_unwritten(cx, &key) {
                sets.extend(self.found.get(&key)?);
            }
        }
        if sets.len() == 1 { sets.pop_first() } else { None }
    }
}
