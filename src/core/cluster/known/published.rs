//! What may be in the DNS records: the addresses that members have claimed, and the receipts of runs.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::time::Duration;

use super::Known;
use crate::cluster::app_health::{AppCondition, AppHealth};
use crate::config::Handler;
use crate::protocol::node_state::ShortDigest;
use crate::protocol::receipt::{Members, Receipt};
use crate::types::name::{AppName, NodeName};
use crate::types::status::ReceiptStatus;
use crate::types::time::{Instant, Now, Wall};

impl Known {
    /// Ends the wait for the members from before this node's start, once there has been a leader for as long as it takes
    /// to find a dead member. Returns the applications whose records may now lose addresses.
    pub(crate) fn end_wait_for_returns(&mut self, now: Instant) -> Vec<AppName> {
        if !self.awaits_returns || self.majority_for(now) < self.failover_time() {
            return Vec::new();
        }
        // A member that is back may not have said yet which addresses it has.
        if self.view.running().any(|(_, member)| member.handlers.is_none()) {
            return Vec::new();
        }

        let before: Vec<_> = self.claims.keys().map(|app| (app.clone(), self.claimed(app))).collect();
        self.awaits_returns = false;

        let mut changed = Vec::new();
        for (app, addresses) in before {
            if self.claimed(&app) != addresses {
                changed.push(app);
            }
        }
        changed
    }

    /// Every address that a member ever claimed for `app`. Addresses from before this node's start are left out while
    /// their member may still return with them. They are also left out while no running member has been checked, as
    /// they may be all that is left, unless there is a fallback.
    pub(crate) fn claimed(&self, app: &AppName) -> Vec<IpAddr> {
        let mut claimed: BTreeSet<_> = self.view.claimed(app).map(|(address, _)| *address).collect();

        if let Some(stored) = self.claims.get(app)
            && self.has_checked_server_or_fallback(app)
        {
            let mut awaited = BTreeSet::new();
            for (address, member) in stored {
                if self.awaits_returns && member.as_ref().is_none_or(|name| self.may_return_with_addresses(name)) {
                    awaited.insert(address);
                }
            }

            for (address, _) in stored {
                if !awaited.contains(address) {
                    claimed.insert(*address);
                }
            }
        }

        // The operator may have put a server into the record before picored ran there. It must not leave for being new.
        for address in self.untested_addresses(app) {
            claimed.remove(address);
        }
        claimed.into_iter().collect()
    }

    fn has_checked_server_or_fallback(&self, app: &AppName) -> bool {
        let is_checked = |claim: &AppHealth| claim.standing == AppCondition::Up || claim.standing.fails_check();
        if self.view.claims(app).values().any(is_checked) {
            return true;
        }

        let mut selections = self.node_states.iter().filter_map(|state| state.app(app)?.selection.as_deref());
        selections.any(|selection| !selection.fallback.is_empty())
    }

    /// A member that is back has said what it publishes now, and nobody waits for one that has lost its vote.
    pub(crate) fn may_return_with_addresses(&self, name: &NodeName) -> bool {
        !self.is_back(name) && !self.has_lost_its_vote(name)
    }

    fn is_back(&self, name: &NodeName) -> bool {
        self.view.members().get(name).is_some_and(|member| member.handlers.is_some())
    }

    /// The servers among the `published` ones of `app` that this node knows only from before its start.
    pub(crate) fn unseen_among(&self, app: &AppName, published: &Members) -> BTreeSet<&NodeName> {
        let owners = self.claims.get(app).into_iter().flatten().filter_map(|(_, owner)| owner.as_ref());
        let remembered = self.remembered.iter().map(|(name, _)| name);

        owners.chain(remembered).filter(|name| !self.is_back(name) && published.names(name)).collect()
    }

    /// Whether [`Self::claimed`] lacks the addresses of this unseen server, so that no run removes them.
    pub(crate) fn is_left_alone(&self, app: &AppName, name: &NodeName) -> bool {
        self.awaits_returns && self.may_return_with_addresses(name) || !self.has_checked_server_or_fallback(app)
    }

    /// Whether `member` has published an address for `app`, also before this node's start.
    pub(crate) fn has_claimed(&self, member: &NodeName, app: &AppName) -> bool {
        self.addresses_of(member, app).next().is_some()
    }

    /// The addresses that `member` has published for `app`, also before this node's start.
    pub(crate) fn addresses_of(&self, member: &NodeName, app: &AppName) -> impl Iterator<Item = IpAddr> {
        let claims = self.claims.get(app).into_iter().flatten();
        claims.filter(move |(_, owner)| owner.as_ref() == Some(member)).map(|(address, _)| *address)
    }

    /// The newest receipt of an application, from the leader's choice or any handler that some node has, and its age.
    pub(crate) fn newest_receipt(&self, now: Now, app: &AppName) -> Option<(Duration, &Receipt)> {
        let newest = self.receipts.of_app(now, app, |receipt| self.keeper(receipt).is_some());
        // The handler may have been renamed.
        let newest = newest.or_else(|| self.receipts.of_app(now, app, |_| true));
        let choice = ShortDigest::of_choice(app);
        let chosen = self.receipts.of_app(now, app, |receipt| receipt.handler == choice);
        chosen.into_iter().chain(newest).max_by_key(|(_, receipt)| receipt.epoch)
    }

    /// The receipt of the last choice of a leader for `app`.
    pub(crate) fn choice_receipt(&self, app: &AppName) -> Option<&Receipt> {
        self.receipts.get(&(ShortDigest::of_choice(app), app.clone()))
    }

    /// The newest receipts of publishers that this node or another one has now, each with its handler if this node has
    /// it.
    pub(crate) fn published_last(&self) -> impl Iterator<Item = (&Receipt, Option<&Handler>)> {
        self.receipts.iter().filter_map(|receipt| Some((receipt, self.keeper(receipt)?)))
    }

    /// The handler that writes the DNS record of `receipt`, or `Some(None)` if only other nodes have it. `None` if no
    /// node has it any more.
    fn keeper(&self, receipt: &Receipt) -> Option<Option<&Handler>> {
        let handler = self.settings.handlers.iter().find(|it| ShortDigest::of_name(&it.name) == receipt.handler);
        let is_run = match handler {
            Some(handler) => self.mode(handler).has_receipts(),
            None => self.view.has_runner(receipt.handler),
        };
        (is_run && self.is_published_by(&receipt.scope())).then_some(handler)
    }

    /// The newest receipts, for people.
    pub(crate) fn receipt_status(&self, records_of: impl Fn(&Receipt) -> Vec<String>) -> Vec<ReceiptStatus> {
        let status = |(receipt, handler): (&Receipt, Option<&Handler>)| {
            let members = self.view.claims(&receipt.app);
            let mut published = self.unseen_among(&receipt.app, &receipt.published);
            published.extend(members.keys().filter(|it| receipt.has_published(it)));
            let records = records_of(receipt);
            ReceiptStatus {
                handler: handler
                    .map(|handler| &handler.name)
                    .or_else(|| self.handlers.remote.get(&receipt.handler).map(|info| &info.name))
                    .map(ToString::to_string),
                app: receipt.app.to_string(),
                node: receipt.node.to_string(),
                time: Wall(receipt.epoch).rfc3339(),
                revision: receipt.revision.clone(),
                published: published.iter().map(ToString::to_string).collect(),
                fallback: receipt.is_fallback(),
                record: records.first().cloned(),
                records,
            }
        };
        self.published_last().map(status).collect()
    }
}
