//! The open turns of all members. A record outlasts its holder's process and node state.

use std::collections::BTreeMap;

use super::Turns;
use crate::cluster::known::Known;
use crate::membership::ablation::Safeguard;
use crate::protocol::message::Message;
use crate::protocol::node_state::{NodeState, Version};
use crate::protocol::turn::{MAX_ABSENT, OpenTurn};
use crate::types::name::NodeName;
use crate::types::status::TurnWork;
use crate::types::time::Instant;

#[derive(Debug)]
pub(super) struct Record {
    pub(super) turn: OpenTurn,
    /// Since when this node has missed the holder.
    pub(super) absent_since: Option<Instant>,
}

impl Record {
    /// Whether the holder has been away for longer than its work allows.
    pub(super) fn is_overdue(&self, known: &Known) -> bool {
        let rules = &known.settings.turns;
        let limit = if self.turn.work == TurnWork::Reboot { rules.reboot_within } else { rules.recover_within };
        self.absent_since.is_some_and(|since| known.seen.at.since(since) >= limit)
    }

    pub(super) fn has_failed(&self, known: &Known) -> bool {
        self.turn.has_failed || self.is_overdue(known)
    }
}

#[derive(Debug)]
pub(super) struct Registry(BTreeMap<NodeName, Record>);

/// The open turn in a node state.
pub(super) fn open_turn(state: &NodeState) -> Option<OpenTurn> {
    let turn = state.turn.filter(|turn| turn.phase.is_open())?;
    Some(OpenTurn { version: state.version(), work: turn.work, job: turn.job, has_failed: turn.has_failed })
}

/// Whether a later node state of `member` has ended this turn.
fn has_ended(known: &Known, member: &NodeName, turn: &OpenTurn) -> bool {
    known.node_states.get(member).is_some_and(|state| state.version() > turn.version && open_turn(state).is_none())
}

impl Registry {
    pub(super) fn new(stored: &BTreeMap<NodeName, OpenTurn>) -> Self {
        Self(stored.iter().map(|(member, turn)| (member.clone(), Record { turn: *turn, absent_since: None })).collect())
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (&NodeName, &Record)> + Clone {
        self.0.iter()
    }

    pub(super) fn get(&self, member: &NodeName) -> Option<&Record> {
        self.0.get(member)
    }

    pub(super) fn stored(&self) -> BTreeMap<NodeName, OpenTurn> {
        self.0.iter().map(|(member, record)| (member.clone(), record.turn)).collect()
    }

    /// Records a turn, unless it is known to be over or the record is newer.
    pub(super) fn insert(&mut self, known: &Known, member: &NodeName, turn: OpenTurn) {
        if !has_ended(known, member, &turn) {
            let record = self.0.entry(member.clone()).or_insert(Record { turn, absent_since: None });
            record.turn = if turn.version > record.turn.version { turn } else { record.turn };
        }
    }

    /// Follows the node states.
    pub(super) fn update(&mut self, known: &Known) {
        for (member, turn) in known.node_states.iter().filter_map(|state| Some((&state.node, open_turn(state)?))) {
            // A new sequence number alone is not worth a write to the disk.
            let with_sequence = |(_, sequence): Version| OpenTurn { version: (turn.version.0, sequence), ..turn };
            if self.get(member).is_none_or(|it| it.turn != with_sequence(it.turn.version)) {
                self.insert(known, member, turn);
            }
        }
        self.0.retain(|member, record| {
            let is_there = known.view.members().get(member).is_some_and(|it| it.state.is_active());
            let is_absent = known.is_joined() && !is_there;
            record.absent_since = is_absent.then(|| record.absent_since.unwrap_or(known.seen.at));
            // An overdue turn is stored as failed, so that a restart does not hide it. It counts until the holder is back.
            let announced = known.node_states.get(member).filter(|_| is_there).and_then(open_turn);
            record.turn.has_failed = announced.map_or(record.has_failed(known), |turn| turn.has_failed);
            let is_known = known.safeguards.has(Safeguard::TurnRecords) || known.node_states.get(member).is_some();
            is_known && !has_ended(known, member, &record.turn)
        });
    }
}

impl Turns {
    /// The node state of `member` that has its open turn, if it has one.
    pub(crate) fn open_version(&self, member: &NodeName) -> Option<Version> {
        self.registry.get(member).map(|record| record.turn.version)
    }

    /// The turns that no node state shows: all nodes have restarted without the holder, or it has died while it claimed.
    pub(crate) fn absent_turns(&self, known: &Known) -> Option<Message> {
        let absent = self.registry.iter().filter(|(member, record)| {
            known.node_states.get(member).is_none_or(|state| state.version() < record.turn.version)
        });
        let absent: Vec<_> = absent.take(MAX_ABSENT).map(|(member, record)| (member.clone(), record.turn)).collect();
        (!absent.is_empty()).then_some(Message::AbsentTurns(absent))
    }

    pub(crate) fn on_absent_turns(&mut self, known: &Known, turns: &[(NodeName, OpenTurn)]) {
        turns.iter().take(MAX_ABSENT).for_each(|(member, turn)| self.registry.insert(known, member, *turn));
    }
}
