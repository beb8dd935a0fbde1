//! The open turns of all members. A record outlasts its holder's process and node state.
//!
//! A failure also outlasts its holder's disk. A node that was reinstalled or restored cannot show that it has ended the
//! failed turn, so the others keep the record, and give the turn back to it.

use std::collections::BTreeMap;
use std::time::Duration;

use super::own::Own;
use super::{Facts, Turns, releases};
use crate::boundary::effect::Effect;
use crate::cluster::known::Known;
use crate::cluster::presence::Presence;
use crate::protocol::message::Message;
use crate::protocol::node_state::{NodeState, Version};
use crate::protocol::turn::{MAX_ABSENT, OpenTurn, Turn};
use crate::types::ablation::Safeguard;
use crate::types::name::NodeName;
use crate::types::status::{TurnPhase, TurnWork};
use crate::types::time::Instant;

/// How often a member is told about a failed turn that it has lost.
const REMINDER_INTERVAL: Duration = Duration::from_secs(2);

#[derive(Debug)]
pub(super) struct Record {
    pub(super) turn: OpenTurn,
    /// Since when this node has missed the holder.
    pub(super) absent_since: Option<Instant>,
    remind_at: Instant,
}

impl Record {
    fn new(turn: OpenTurn) -> Self {
        Self { turn, absent_since: None, remind_at: Instant::default() }
    }

    /// How far the turn has got. One that no node state shows may be at work.
    pub(super) fn phase(&self, known: &Known, holder: &NodeName) -> TurnPhase {
        if self.absent_since.is_some() && self.has_failed(known) || is_lost(known, holder, &self.turn) {
            return TurnPhase::Failed;
        }
        self.announced(known, holder).map_or(TurnPhase::Working, |turn| turn.phase)
    }

    /// The turn in the holder's node state, which may be newer than this record.
    pub(super) fn announced(&self, known: &Known, holder: &NodeName) -> Option<Turn> {
        let state = known.node_states.get(holder).filter(|state| state.version() >= self.turn.version)?;
        state.turn.filter(|turn| turn.phase.is_open())
    }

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
    Some(OpenTurn {
        version: state.version(),
        work: turn.work,
        job: turn.job,
        has_failed: turn.has_failed,
        is_reported: turn.has_failed,
    })
}

/// Whether `member` has reported the failure of this turn, and has started since without knowing of it.
fn is_lost(known: &Known, member: &NodeName, turn: &OpenTurn) -> bool {
    let Some(state) = known.node_states.get(member) else { return false };
    let has_restarted = state.boot > turn.version.0;
    if !turn.is_reported || !has_restarted {
        return false;
    }

    let is_cleared = state.work.as_ref().is_some_and(|report| report.cleared >= Some(turn.version));
    let is_known = is_cleared || state.turn.is_some_and(|turn| turn.has_failed);
    !is_known && !state.says_forgotten()
}

/// Whether a later node state of `member` has ended this turn.
fn has_ended(known: &Known, member: &NodeName, turn: &OpenTurn) -> bool {
    known.node_states.get(member).is_some_and(|state| state.version() > turn.version && open_turn(state).is_none())
        && !is_lost(known, member, turn)
}

impl Registry {
    pub(super) fn new(stored: &BTreeMap<NodeName, OpenTurn>) -> Self {
        Self(stored.iter().map(|(member, turn)| (member.clone(), Record::new(*turn))).collect())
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
            let record = self.0.entry(member.clone()).or_insert(Record::new(turn));
            // A claim may arrive before the node state that shows whether its sender knows of the failure.
            let is_unseen = known.node_states.get(member).is_none_or(|state| state.boot < turn.version.0);
            let must_stay = is_lost(known, member, &record.turn) || record.turn.is_reported && is_unseen;
            if turn.version > record.turn.version && (turn.is_reported || !must_stay) || is_lost(known, member, &turn) {
                record.turn = turn;
            }
        }
    }

    /// Follows the node states.
    fn update(&mut self, known: &Known) {
        for state in known.node_states.iter() {
            let member = &state.node;
            let Some(turn) = open_turn(state) else { continue };

            // A new sequence number alone is not worth a write to the disk.
            let with_sequence = |(_, sequence): Version| OpenTurn { version: (turn.version.0, sequence), ..turn };
            if self.get(member).is_none_or(|record| record.turn != with_sequence(record.turn.version)) {
                self.insert(known, member, turn);
            }
        }

        self.0.retain(|member, record| {
            let is_running = known.view.presence(member).is_some_and(Presence::is_running);
            let is_absent = known.is_joined() && !is_running;
            record.absent_since = if is_absent { record.absent_since.or(Some(known.seen.at)) } else { None };

            // An overdue turn is stored as failed, so that a restart does not hide it. It counts until the holder is back.
            let announced = if is_running { known.node_states.get(member).and_then(open_turn) } else { None };
            record.turn.has_failed =
                record.turn.is_reported || announced.map_or(record.has_failed(known), |turn| turn.has_failed);

            let is_known = known.safeguards.has(Safeguard::TurnRecords) || known.node_states.get(member).is_some();
            is_known && !has_ended(known, member, &record.turn)
        });
    }
}

impl Turns {
    /// Updates the records, and gives each failed turn back to a holder that has lost it.
    pub(super) fn advance_registry(&mut self, known: &Known) {
        self.registry.update(known);
        let is_free = self.own.as_ref().is_none_or(|own| !own.is_started && !own.turn.has_failed);
        for (member, record) in self.registry.0.iter_mut().filter(|(member, it)| is_lost(known, member, &it.turn)) {
            if *member != known.settings.name {
                if record.remind_at <= known.seen.at && record.absent_since.is_none() {
                    record.remind_at = known.seen.at + REMINDER_INTERVAL;
                    self.out
                        .push(Effect::Tell(member.clone(), Message::AbsentTurns(vec![(member.clone(), record.turn)])));
                }
            } else if is_free {
                // Its own baseline is lost, so a repair must restore what works on other servers.
                let apps = known.settings.apps.iter().map(|app| &app.name);
                let baseline =
                    apps.filter(|app| super::policy::others_with(known, app).any(|(_, it)| it.up)).cloned().collect();
                let reason = "it failed before the server lost its state directory";
                self.own = Some(Own {
                    baseline,
                    ..Own::failed(known, (record.turn.work, record.turn.job), String::new(), reason)
                });
            }
        }
    }

    pub(crate) fn has_holders(&self) -> bool {
        !self.registry.is_empty()
    }

    /// The turns that nobody will end, and that protect nobody: the holder had `leave_on_stop` and is gone, and the others
    /// have the release already.
    pub(crate) fn abandoned(&self, known: &Known, facts: &Facts<'_>) -> Vec<(NodeName, Version)> {
        let mut turns = Vec::new();
        for (holder, record) in self.registry.iter() {
            let is_gone =
                record.absent_since.is_some() && known.is_transient(holder) && known.has_lost_its_vote(holder);
            if is_gone && record.turn.work == TurnWork::Action && releases::is_rolled_out(known, facts) {
                turns.push((holder.clone(), record.turn.version));
            }
        }
        turns
    }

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
        self.has_news = true;
        turns.iter().take(MAX_ABSENT).for_each(|(member, turn)| self.registry.insert(known, member, *turn));
    }
}
