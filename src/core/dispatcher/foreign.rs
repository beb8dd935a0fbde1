//! The last DNS report of each scope: the names of its records, and the foreign addresses in them. All nodes know it.
//!
//! The runner stores the report and sends it to the others after each run, so the next run makes up for a lost message. A
//! foreign address that is not reported again for three runs is no longer shown.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

use super::{Dispatcher, compat};
use crate::cluster::known::Known;
use crate::config::{Handler, RunOn};
use crate::dispatcher::ledger::ScopeKey;
use crate::protocol::identity::Identity;
use crate::protocol::message::Message;
use crate::protocol::node_state::ShortDigest;
use crate::protocol::receipt::{MAX_SCOPES, Receipt, Scope};
use crate::types::dns_report::DnsReport;
use crate::types::event::RunEnd;
use crate::types::name::{AppName, NodeName};
use crate::types::status::ForeignStatus;
use crate::types::time::{Instant, Now, Wall};

/// On a node without the handler, foreign addresses expire after this time.
const KEEP: Duration = Duration::from_secs(3600);

/// A report and its origin.
#[derive(Debug)]
struct Found {
    node: NodeName,
    time: Wall,
    until: Instant,
    report: DnsReport,
}

#[derive(Debug, Default)]
pub(crate) struct State(BTreeMap<Scope, Found>);

impl Dispatcher {
    /// Stores and sends the report of a run, if it succeeded.
    pub(super) fn record_foreign(&mut self, known: &Known, now: Now, key: &ScopeKey, end: &RunEnd) {
        let (Some(app), RunEnd::Done { text, attributes, .. }) = (&key.app, end) else { return };
        let scope = (ShortDigest::of_name(&key.handler), app.clone());
        let report = DnsReport::from_attributes(attributes).unwrap_or_else(|| compat::report(text));
        if report == DnsReport::default() && !self.foreign.0.contains_key(&scope) {
            return;
        }
        if known.handler(key).is_some_and(|handler| handler.run_on == RunOn::One) {
            let message = message(&scope, &report);
            known.membership.active().for_each(|member| self.out.send(member.address, message.clone()));
        }
        self.store_foreign(known, now, known.settings.name.clone(), scope, &report);
    }

    /// Stores the report of `node` in place of the scope's earlier one.
    pub(crate) fn store_foreign(&mut self, known: &Known, now: Now, node: NodeName, scope: Scope, report: &DnsReport) {
        let (stored, report) = (&mut self.foreign.0, report.validated());
        stored.remove(&scope);
        if stored.len() == MAX_SCOPES {
            stored.retain(|_, found| found.until > now.at);
        }
        if report != DnsReport::default() && stored.len() < MAX_SCOPES {
            let until = now.at + handler(known, &scope).map_or(KEEP, |handler| handler.reconcile_every * 3);
            stored.insert(scope, Found { node, time: now.wall, until, report });
        }
    }

    /// Sends the current reports of this node's handlers to a member that has just come up.
    pub(crate) fn send_foreign(&mut self, known: &Known, member: &Identity) {
        for (scope, found) in &self.foreign.0 {
            if found.node == known.settings.name && found.until > known.seen.at {
                self.out.send(member.address, message(scope, &found.report));
            }
        }
    }

    /// The name of the DNS record that `receipt` is about. If the handler has several, this is the first.
    pub(crate) fn record_name(&self, known: &Known, receipt: &Receipt) -> Option<String> {
        let scope = receipt.scope();
        let found = self.foreign.0.get(&scope).filter(|found| found.node == receipt.node);
        let reported = found.and_then(|found| found.report.records().next()?.0);
        compat::record_name(reported, handler(known, &scope).map(|handler| &handler.config))
    }

    pub(crate) fn foreign_status(&self, known: &Known) -> Vec<ForeignStatus> {
        let claimed = |app: &AppName| known.claims.get(app).into_iter().flatten();
        let is_claimed = |app: &AppName, address: &IpAddr| claimed(app).any(|(claimed, _)| claimed == address);
        let mut all = Vec::new();
        for (scope @ (_, app), found) in self.foreign.0.iter().filter(|(_, found)| found.until > known.seen.at) {
            all.extend(found.report.records().map(|(name, foreign)| ForeignStatus {
                app: app.to_string(),
                record: compat::record_name(name, handler(known, scope).map(|handler| &handler.config)),
                node: found.node.to_string(),
                time: found.time.rfc3339(),
                // An address that a member had before this node started may stay in the DNS record for a while.
                addresses: foreign.iter().filter(|address| !is_claimed(app, address)).copied().collect(),
            }));
        }
        all.retain(|status| !status.addresses.is_empty());
        all
    }
}

fn handler<'a>(known: &'a Known, (tag, _): &Scope) -> Option<&'a Handler> {
    known.settings.handlers.iter().find(|handler| ShortDigest::of_name(&handler.name) == *tag)
}

fn message((handler, app): &Scope, report: &DnsReport) -> Message {
    let DnsReport { foreign: addresses, names } = report.clone();
    Message::Foreign { handler: *handler, app: app.clone(), addresses, names }
}
