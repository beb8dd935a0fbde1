//! Read access for the histories of uptime and events, which live outside of the node.

use std::collections::{BTreeMap, BTreeSet};

use super::Node;
use crate::cluster::known::Known;
use crate::cluster::service::Service;
use crate::dispatcher::{RecordSet, Shares};
use crate::types::name::{AppName, NodeName};
use crate::types::status::TurnStatus;
use crate::types::time::Instant;

impl Node {
    pub(crate) const fn known(&self) -> &Known {
        &self.known
    }

    pub(crate) fn shares(&self) -> BTreeMap<AppName, Shares> {
        self.dispatcher.records.shares(&self.known)
    }

    pub(crate) fn record_sets(&self) -> Vec<RecordSet> {
        self.dispatcher.records.record_sets(&self.known)
    }

    /// Why `app` is out of service on `server`, in the words of the uptime history.
    pub fn outage_cause(&self, app: &AppName, server: &NodeName) -> Option<String> {
        match Service::of(&self.known, server, app, false) {
            Service::Down(downtime) => Some(downtime.cause.describe(&downtime.detail)),
            Service::Up | Service::Unknown => None,
        }
    }

    pub(crate) fn follows_primary(&self, app: &AppName) -> bool {
        self.publisher.governor().follows_primary(app)
    }

    /// Whether `server` passes the check of `app` only with saved pages. The active server has none, but its two checks do not
    /// fail at the same moment.
    pub(crate) fn shows_saved_pages(&self, app: &AppName, server: &NodeName) -> bool {
        let Some(primary_check) = self.known.primary_check(app) else { return false };
        self.known.is_read_only(app) && !self.publisher.governor().is_published(primary_check, server)
    }

    /// Times at which the other one of two servers has reached the provider although it was silent.
    pub(crate) fn silent_activity(&self) -> impl Iterator<Item = Instant> {
        self.dispatcher.guards.silent_activity()
    }

    /// How often this node has had no majority although it was online. The number wraps around.
    pub const fn splits(&self) -> u8 {
        self.dispatcher.guards.splits()
    }

    /// The members that this node knows only by their names.
    pub(crate) fn unseen_members(&self) -> BTreeSet<&NodeName> {
        let mut unseen = self.unseen();
        unseen.retain(|name| !self.known.view.members().contains_key(*name) && !self.known.has_lost_its_vote(name));
        unseen
    }

    /// All turns, if a member may be away in its turn. Such a member cannot report that it is overdue.
    pub(crate) fn turns_of_absent(&self) -> Vec<TurnStatus> {
        for (name, member) in self.known.view.members() {
            if !member.presence.is_running() && self.known.turn(name).is_some() {
                return self.turn_status().0;
            }
        }

        if self.unseen().is_empty() { Vec::new() } else { self.turn_status().0 }
    }
}
