//! Which members are published for each application. The leader decides, and the other nodes follow it.
//!
//! The rules are in `governor`. This module gives it the facts, and turns its results into decisions.

mod away;
mod comparison;
mod govern;
mod reunion;
mod selection;
mod status;
mod takeover;
mod verdicts;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::boundary::effect::{GivenUp, Outbox};
use crate::cluster::known::Known;
use crate::governor::{Blame, Governor, Role};
use crate::protocol::receipt::Receipt;
use crate::publisher::comparison::Comparison;
use crate::types::name::{AppName, NodeName};
use crate::types::time::Instant;

/// What the publisher needs from the other owners.
pub(crate) struct Facts<'a> {
    pub(crate) role: Role,
    /// What the leader has decided so far.
    pub(crate) decisions: &'a crate::protocol::vote::State,
    /// The members that a majority does not hear. Only the leader knows them.
    pub(crate) given_up: &'a GivenUp,
    /// Whether this node stood still or was cut off within the last exchange of views.
    pub(crate) was_away: bool,
    /// When this node started, or last came back from that.
    pub(crate) awake_since: Instant,
    /// When this node last heard each member itself.
    pub(crate) heard: &'a BTreeMap<NodeName, Instant>,
    /// The members whose node state may be from before they were taken for dead.
    pub(crate) outdated: &'a BTreeSet<NodeName>,
    /// The members of each application that a handler cannot publish.
    pub(crate) unusable: &'a BTreeMap<AppName, BTreeSet<NodeName>>,
    /// For how long resolvers may cache an application's records.
    pub(crate) ttl: &'a dyn Fn(&AppName) -> Duration,
}

/// A member that may return, and that the leader has not heard itself since it failed.
#[derive(Clone, Copy, Debug)]
struct Unheard {
    since: Instant,
    /// When it was last asked.
    asked: Option<Instant>,
    /// The last look at the published sets at which this was so.
    looked: Instant,
}

/// The published sets, and what this node waits for before it changes them.
#[derive(Debug, Default)]
pub(crate) struct Publisher {
    governor: Governor,
    /// The members of each application that this node has met since it joined.
    met: BTreeMap<AppName, BTreeSet<NodeName>>,
    /// The members of each application that were stopped or stopping at the last look.
    stopped: BTreeMap<AppName, BTreeSet<NodeName>>,
    /// What each DNS record had when this node started, while members may still return.
    receipts_at_start: BTreeMap<AppName, Receipt>,
    /// When the published sets were last looked at.
    looked: Instant,
    /// Whether the leader or a voter has said something new since then.
    has_news: bool,
    /// Whether this node has just been elected, and must first take over what was decided before.
    must_adopt: bool,
    /// Members that are down here, and for which a majority has not said so yet. With the time of the first question.
    unconfirmed: BTreeMap<NodeName, Instant>,
    /// Members that are down, and that a majority has given up.
    given_up: BTreeSet<NodeName>,
    /// The published members whose daemons are away, each with an application that is healthy nowhere.
    away: BTreeSet<(NodeName, AppName)>,
    /// Until when no failing member is added beside a stopped one, whose site has not been asked yet.
    awaits_site_until: Instant,
    /// Members that may return once they are heard.
    unheard: BTreeMap<NodeName, Unheard>,
    /// Whether the failed checks of each application are shared.
    comparisons: BTreeMap<AppName, Comparison>,
    is_comparing: bool,
    reunion: reunion::Reunion,
    /// The number of the last request for a check.
    last_request: u64,
    /// Whether a requested check has had a result since the last look.
    has_check_result: bool,
    /// The applications that wait for a member that was published before all nodes restarted.
    waiting: BTreeSet<AppName>,
    /// Since when a decision is about to be made.
    undecided_since: Option<Instant>,
    /// See [`Cost::compared_members`](crate::node::Cost::compared_members).
    pub(crate) compared_members: u64,
    pub(crate) out: Outbox,
}

impl Publisher {
    /// The published sets, to be read.
    pub(crate) const fn governor(&self) -> &Governor {
        &self.governor
    }

    /// The members that are down, although no majority has said so yet.
    pub(crate) fn unconfirmed(&self) -> impl Iterator<Item = &NodeName> {
        self.unconfirmed.keys()
    }

    /// The members that are down, and that a majority has given up.
    pub(crate) const fn given_up(&self) -> &BTreeSet<NodeName> {
        &self.given_up
    }

    /// Forgets what was decided from an incomplete view. Nothing has been published by it.
    pub(crate) fn start_over(&mut self) {
        (self.governor, self.met) = (Governor::default(), BTreeMap::new());
    }

    /// Has the published sets looked at again, although no member has changed.
    pub(crate) const fn look_again(&mut self) {
        self.has_news = true;
    }

    /// Lets the last removal of `member` count towards `flap`, or takes that back.
    pub(crate) fn weigh_silence(&mut self, app: &AppName, member: &NodeName, blame: Blame) {
        self.governor.weigh_removal(app, member, blame);
        self.look_again();
    }

    /// A member that was not heard since it failed is heard.
    pub(crate) fn record_heard(&mut self, member: &NodeName) {
        // The next look drops the entry unless the member is still suspected. A new entry would ask it again at once.
        if let Some(unheard) = self.unheard.get_mut(member) {
            (unheard.looked, self.has_news) = (Instant::default(), true);
        }
    }

    /// Records a member's response to a request for a fresh check.
    pub(crate) fn on_check_response(&mut self, now: Instant, member: &NodeName, id: u64, has_passed: Option<bool>) {
        let is_result = self.comparisons.values_mut().any(|it| it.record_response(now, member, id, has_passed));
        self.has_check_result |= is_result;
    }

    /// Whether a requested check has had a result since the last look.
    pub(crate) const fn has_check_result(&self) -> bool {
        self.has_check_result
    }

    /// This node has been elected. What the leader before it has decided counts, not what this node believed.
    pub(crate) const fn begin_to_lead(&mut self, is_first: bool) {
        self.must_adopt = !is_first;
    }

    /// When the published sets may change, or are decided, although nothing happens.
    pub(crate) fn poll_timeout(&self, known: &Known) -> Option<Instant> {
        [self.govern_timeout(known), self.decided_at(known)].into_iter().flatten().min()
    }
}
