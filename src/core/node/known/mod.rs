//! What this node knows of itself and its cluster. All owners read it; of them only `peers` and `cluster` change it.

mod evidence;
mod published;

use std::collections::BTreeSet;
use std::time::Duration;

use rand::rngs::StdRng;

use super::{Claimed, Settings};
use crate::config::Handler;
use crate::defences::Defences;
use crate::envelope::{self, MAX_DATAGRAM, MAX_FRAME};
use crate::identity::Identity;
use crate::ledger::ScopeKey;
use crate::membership::Membership;
use crate::name::NodeName;
use crate::receipt::Receipts;
use crate::record::{Record, Records};
use crate::route::{Connection, Route};
use crate::stale::Stale;
use crate::time::{Instant, Now};
use crate::view::View;
use crate::wire::Later;

pub(super) use self::published::RETURN_BY;

/// How many bytes a message's tag and length add to a packet of foca's.
const MESSAGE_OVERHEAD: usize = 4;
/// How often a node compares its view with one random member.
pub(super) const PERIOD: Duration = Duration::from_secs(30);
/// An application whose checks never agree stays unknown for ever. Nothing else waits for it longer than this.
pub(super) const SETTLE_AT_MOST: Duration = Duration::from_secs(30);

pub(super) struct Known {
    pub(super) settings: Settings,
    pub(super) defences: Defences,
    /// What this node says besides all that this release can read.
    pub(super) later: Later,
    /// The members, their node states, and the view that follows from both.
    pub(super) membership: Membership,
    pub(super) records: Records,
    pub(super) view: View,
    /// The members whose entry in the view may be wrong.
    pub(super) stale: Stale,
    pub(super) receipts: Receipts,
    /// The addresses that members have published, also before this node's start.
    pub(super) claims: Claimed,
    /// The time of the last call.
    pub(super) seen: Now,
    pub(super) started: Instant,
    pub(super) joined_at: Option<Instant>,
    /// Whether this node has known enough to run handlers.
    pub(super) has_settled_in: bool,
    pub(super) is_leaving: bool,
    /// Since when there has been a leader. A change of leaders is no break.
    pub(super) led_since: Option<Instant>,
    /// Whether this node is the survivor of two, and may decide.
    pub(super) is_survivor: bool,
}

/// How many members the cluster has.
pub(super) struct Census {
    /// The members that answer, including this node.
    pub(super) seen: usize,
    /// Also those that are suspected or down.
    pub(super) listed: usize,
    /// Also those that are known by their names or addresses alone.
    pub(super) size: usize,
    /// The members that are known by their names alone.
    pub(super) unseen: BTreeSet<NodeName>,
    /// Members that do not count, as they have another name now.
    pub(super) renamed: BTreeSet<NodeName>,
}

impl Known {
    pub(super) fn new(now: Now, mut settings: Settings, rng: StdRng) -> Self {
        let identity = Identity { name: settings.name.clone(), generation: settings.boot, address: settings.advertise };
        let max_packet = MAX_DATAGRAM - envelope::overhead(&settings.name) - MESSAGE_OVERHEAD;
        Self {
            defences: Defences::default(),
            later: Later::default(),
            membership: Membership::new(identity, settings.profile, max_packet, rng),
            records: Records::default(),
            view: View::default(),
            stale: Stale::All,
            receipts: Receipts::default(),
            claims: std::mem::take(&mut settings.claimed),
            seen: now,
            started: now.at,
            joined_at: None,
            has_settled_in: false,
            is_leaving: false,
            led_since: None,
            is_survivor: false,
            settings,
        }
    }

    pub(super) const fn is_joined(&self) -> bool {
        self.joined_at.is_some()
    }

    /// For how long there has been a leader without a break.
    pub(super) fn majority_for(&self, now: Instant) -> Duration {
        self.led_since.map_or(Duration::ZERO, |since| now.since(since))
    }

    /// Whether there was a leader at the last look.
    pub(super) const fn sees_majority(&self) -> bool {
        self.led_since.is_some()
    }

    /// Whether this node is a member: it has found its cluster and is not leaving it.
    pub(super) fn is_member(&self) -> bool {
        self.is_joined() && !self.is_leaving
    }

    /// Whether this node may be a runner.
    pub(super) fn is_ready(&self) -> bool {
        self.has_settled_in && self.is_member()
    }

    /// Whether a member has a release that elects leaders, as far as this node knows.
    pub(super) fn can_answer(&self, name: &NodeName) -> bool {
        self.records.get(name).is_none_or(|record| record.release.has_leader())
    }

    /// Whether a member has left or was forgotten.
    pub(super) fn is_forgotten(&self, name: &NodeName) -> bool {
        self.records.get(name).is_some_and(|record| record.leaving.is_some())
    }

    /// How many bytes of lines or entries fit into one datagram or frame, beside the names of the range. A node that
    /// this one dialed may not know it yet, and reads no more than a datagram's size. A node that dialed this one reads
    /// a whole frame.
    pub(super) fn budget(&self, to: Route) -> usize {
        let at_most = match to.connection() {
            Some(Connection::Accepted(_)) => MAX_FRAME,
            Some(Connection::Dialed(_)) | None => MAX_DATAGRAM,
        };
        at_most - envelope::overhead(&self.settings.name) - 160
    }

    pub(super) fn handler(&self, key: &ScopeKey) -> Option<&Handler> {
        self.settings.handlers.iter().find(|handler| handler.name == key.handler)
    }

    pub(super) fn take_record(&mut self, record: Record) {
        let name = record.node.clone();
        let sees_down = |records: &Records| records.get(&name).map(|it| it.sees_down.clone()).unwrap_or_default();
        let before = sees_down(&self.records);
        if self.records.take(record) {
            if before == sees_down(&self.records) {
                self.stale.add(&name);
            } else {
                self.stale = Stale::All;
            }
        }
    }

    /// Takes a node state that this node has written, and gossips it.
    pub(super) fn spread(&mut self, now: Instant, record: Record) {
        self.membership.broadcast(now, &record);
        self.take_record(record);
        self.membership.gossip(now);
    }
}
