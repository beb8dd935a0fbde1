//! Addresses in DNS records that belong to no member, as the last run of a handler reported them. All nodes know them.
//!
//! The runner keeps them and sends them to the others after each run, so the next run makes up for a lost message. An
//! address that is not reported again for three runs is forgotten.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

use super::Dispatcher;
use crate::cluster::known::Known;
use crate::config::RunOn;
use crate::dispatcher::compat::{MAX_FOREIGN, foreign};
use crate::dispatcher::ledger::ScopeKey;
use crate::protocol::identity::Identity;
use crate::protocol::message::Message;
use crate::protocol::node_state::ShortDigest;
use crate::protocol::receipt::Scope;
use crate::types::name::{AppName, NodeName};
use crate::types::status::ForeignStatus;
use crate::types::time::{Instant, Now, Wall};

/// At most this many DNS records are remembered.
const MAX_KEPT: usize = 64;
/// A node without the handler forgets what it heard after this time.
const KEEP: Duration = Duration::from_secs(3600);

/// The addresses found in one DNS record.
#[derive(Debug)]
struct Found {
    node: NodeName,
    time: Wall,
    until: Instant,
    addresses: Vec<IpAddr>,
}

#[derive(Debug, Default)]
pub(crate) struct State(BTreeMap<Scope, Found>);

impl Dispatcher {
    /// Takes the text of a run that succeeded.
    pub(super) fn record_foreign(&mut self, known: &Known, now: Now, key: &ScopeKey, text: &str) {
        let Some(app) = &key.app else { return };
        let scope = (ShortDigest::of_name(&key.handler), app.clone());
        let addresses: Vec<_> = foreign(text).into_iter().collect();
        if addresses.is_empty() && !self.foreign.0.contains_key(&scope) {
            return;
        }
        self.store_foreign(known, now, known.settings.name.clone(), scope.clone(), addresses.clone());
        if known.handler(key).is_some_and(|handler| handler.run_on == RunOn::One) {
            let message = Message::Foreign { handler: scope.0, app: scope.1, addresses };
            let others: Vec<_> = known.membership.active().map(|member| member.address).collect();
            others.into_iter().for_each(|to| self.out.send(to, message.clone()));
        }
    }

    /// Keeps what `node` has found. If there is no address, the earlier ones are gone.
    pub(crate) fn store_foreign(
        &mut self,
        known: &Known,
        now: Now,
        node: NodeName,
        scope: Scope,
        mut addresses: Vec<IpAddr>,
    ) {
        let kept = &mut self.foreign.0;
        kept.retain(|_, found| found.until > now.at);
        if addresses.is_empty() {
            kept.remove(&scope);
        } else if kept.len() < MAX_KEPT || kept.contains_key(&scope) {
            addresses.truncate(MAX_FOREIGN);
            let handler = known.settings.handlers.iter().find(|it| ShortDigest::of_name(&it.name) == scope.0);
            let until = now.at + handler.map_or(KEEP, |handler| handler.reconcile_every * 3);
            kept.insert(scope, Found { node, time: now.wall, until, addresses });
        }
    }

    /// Sends a member that has just come up what this node's handlers have found.
    pub(crate) fn send_foreign(&mut self, known: &Known, member: &Identity) {
        let own = self.foreign.0.iter().filter(|(_, found)| found.node == known.settings.name);
        let own = own.map(|((handler, app), found)| {
            let addresses = found.addresses.clone();
            Message::Foreign { handler: *handler, app: app.clone(), addresses }
        });
        own.for_each(|message| self.out.send(member.address, message));
    }

    pub(crate) fn foreign_status(&self, known: &Known) -> Vec<ForeignStatus> {
        let found = self.foreign.0.iter().filter(|(_, found)| found.until > known.seen.at);
        let kept = |app: &AppName| known.claims.get(app).into_iter().flatten();
        let is_kept = |app: &AppName, address: &IpAddr| kept(app).any(|(claimed, _)| claimed == address);
        let status = |((handler, app), found): (&Scope, &Found)| {
            let handler = known.settings.handlers.iter().find(|it| ShortDigest::of_name(&it.name) == *handler);
            ForeignStatus {
                app: app.to_string(),
                // Every handler that writes a DNS record uses this key.
                record: handler.and_then(|handler| handler.config.get("record").cloned()),
                node: found.node.to_string(),
                time: found.time.rfc3339(),
                // What a member had before this node started may be left in the DNS record for a while.
                addresses: found.addresses.iter().filter(|address| !is_kept(app, address)).copied().collect(),
            }
        };
        found.map(status).filter(|status| !status.addresses.is_empty()).collect()
    }
}
