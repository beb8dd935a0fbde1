//! The dispatcher's inputs from the other owners.

use std::collections::{BTreeMap, BTreeSet};

use crate::cluster::known::Known;
use crate::governor::Governor;
use crate::protocol::identity::Place;
use crate::protocol::values::Store;
use crate::types::name::NodeName;
use crate::types::time::{Instant, Now};

/// What every call gets. Nothing in it is mutable, so a signature still shows what a function changes.
#[derive(Clone, Copy)]
pub(crate) struct Context<'a> {
    pub(crate) known: &'a Known,
    pub(crate) facts: &'a Facts<'a>,
    /// The time of this call. While the node takes an input, `known.seen` is still that of the previous one.
    pub(crate) now: Now,
}

/// What the other owners have decided.
pub(crate) struct Facts<'a> {
    /// The published sets.
    pub(crate) governor: &'a Governor,
    /// Whether a majority has them, and no decision is about to be made.
    pub(crate) is_decided: bool,
    /// Whether no decision is about to be made, even if a majority does not have the last one yet.
    pub(crate) is_stable: bool,
    /// Whether the leader is about to confirm a failed check.
    pub(crate) is_comparing: bool,
    pub(crate) leader: Option<&'a NodeName>,
    pub(crate) has_quorum: bool,
    /// Whether runs may start now.
    pub(crate) may_start: bool,
    /// Whether the cluster has two members and the other one is not seen.
    pub(crate) is_one_of_two: bool,
    /// Members that this node has only heard of since it started.
    pub(crate) unseen: &'a BTreeSet<Place>,
    /// When this node last heard each member itself.
    pub(crate) heard: &'a BTreeMap<NodeName, Instant>,
    /// Until when each silent member may answer this node's own question.
    pub(crate) answer_deadlines: &'a BTreeMap<NodeName, Instant>,
    /// The cluster-wide values.
    pub(crate) values: &'a Store,
    /// Whether they are on the disk, and no newer ones are about to arrive.
    pub(crate) are_values_settled: bool,
}

/// What feeds need to know about the majority.
pub(crate) struct Quorum<'a> {
    pub(crate) voters: BTreeSet<&'a NodeName>,
    /// How many of them are a majority.
    pub(crate) needed: usize,
    /// Since when this node has been part of a majority, without a pause of its own.
    pub(crate) steady_since: Option<Instant>,
    /// When it last knew that the leader leads.
    pub(crate) leader_heard_at: Option<Instant>,
    /// On the leader: the members that a majority has given up, and those about which it still asks.
    pub(crate) given_up: &'a BTreeSet<NodeName>,
    pub(crate) doubted: BTreeSet<&'a NodeName>,
}

impl Quorum<'_> {
    /// Whether the voters that `is_one` accepts are a majority.
    pub(super) fn is_majority(&self, is_one: impl Fn(&NodeName) -> bool) -> bool {
        self.voters.iter().filter(|name| is_one(name)).count() >= self.needed
    }
}
