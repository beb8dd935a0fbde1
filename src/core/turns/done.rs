//! The calls of rolling actions that are done, so that they earn no further turn.
//!
//! A handler may call its action in every run, and each turn causes runs on all nodes. So a call that has succeeded in the
//! last turn succeeds again without running, until there is new work: another value, an operator's order, or a change of
//! the cluster that no turn has caused.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::time::Duration;

use super::{Facts, Turns};
use crate::cluster::known::Known;
use crate::cluster::view::Member;
use crate::protocol::node_state::ShortDigest;
use crate::protocol::turn::{DoneCalls, StoredTurns};
use crate::types::ablation::Safeguard;
use crate::types::name::{HandlerName, NodeName};
use crate::types::status::TurnPhase;
use crate::types::time::Instant;

/// A turn that is wanted within this time after the previous one, without new work, was caused by that one.
const ECHO_TIME: Duration = Duration::from_secs(10);
/// After this many such turns in a row, the next one fails.
const MAX_ECHOES: u8 = 2;

/// Hashes of a member.
#[derive(Clone, Copy, Debug)]
struct Fingerprint {
    /// Whether it runs, and its addresses and tags.
    setup: u64,
    /// The applications that it serves.
    health: u64,
}

#[derive(Debug, Default)]
pub(super) struct Done {
    pub(super) calls: Option<DoneCalls>,
    /// Each member as rolling handlers see it outside of its turns. Empty until the cluster is known.
    members: BTreeMap<NodeName, Option<Fingerprint>>,
    /// When the last turn for an action ended.
    ended: Option<Instant>,
    echoes: u8,
}

impl Done {
    pub(super) fn new(known: &Known, stored: &StoredTurns) -> Self {
        // After any other absence, the cluster may have changed unseen.
        let is_continued = stored.own.is_some() || stored.watched.is_some() || known.restart_note.is_some();
        Self { calls: stored.done.clone().filter(|_| is_continued), ..Self::default() }
    }

    pub(super) const fn end_turn(&mut self, now: Instant) {
        self.ended = Some(now);
    }

    /// Counts a new want of a turn, and returns whether the turns keep causing each other.
    pub(super) fn is_endless(&mut self, known: &Known, job: ShortDigest) -> bool {
        let Some(ended) = self.ended.take() else { return false };
        let is_echo = known.seen.at.since(ended) < ECHO_TIME && self.calls.as_ref().is_some_and(|it| it.job == job);
        self.echoes = if is_echo { self.echoes.saturating_add(1) } else { 0 };
        self.echoes > MAX_ECHOES
    }

    /// Returns whether a member has changed by anything but its own turn.
    fn has_cluster_changed(&mut self, known: &Known, facts: &Facts<'_>) -> bool {
        let is_known = !self.members.is_empty();
        let mut has_changed = false;
        for (name, member) in known.view.members() {
            let is_in_turn = known.turn(name).is_some_and(|turn| turn.phase.is_open())
                || known.work(name).is_some_and(|report| report.is_held_back);
            let now = (!is_in_turn).then(|| fingerprint(known, facts, name, member));
            // A change that the release itself causes must not deploy it again.
            let is_watched = !facts.rolling.deployed.is_empty()
                && known.work(name).is_some_and(|it| it.watched == Some(facts.rolling.job));
            let differs =
                |(a, b): (Fingerprint, Fingerprint)| a.setup != b.setup || a.health != b.health && !is_watched;
            match self.members.get_mut(name) {
                Some(before) => {
                    has_changed |= before.zip(now).is_some_and(differs);
                    *before = now.or(*before);
                }
                None if is_known && is_in_turn => {}
                None => {
                    has_changed |= is_known;
                    self.members.insert(name.clone(), now);
                }
            }
        }
        self.members.retain(|name, _| known.view.members().contains_key(name));
        has_changed
    }
}

/// A standby counts like a published member, because another member's turn can make it one.
fn fingerprint(known: &Known, facts: &Facts<'_>, name: &NodeName, member: &Member) -> Fingerprint {
    let governor = facts.governor;
    let state = known.node_states.get(name);
    let mut setup = DefaultHasher::new();
    let mut health = DefaultHasher::new();

    let tags = state.map(|state| &state.tags);
    (member.presence.is_running(), !member.presence.is_member(), member.address, tags).hash(&mut setup);

    for report in state.into_iter().flat_map(|state| &state.apps) {
        let app = &report.name;
        let mut handlers = known.settings.handlers.iter();
        if !handlers.any(|handler| known.settings.turns.is_rolling(handler) && handler.sees(app)) {
            continue;
        }

        let is_up = |member: &Member| member.apps.get(app).is_some_and(|seen| seen.up);
        // Among members that all fail, turns also change which ones are published.
        let serves = if governor.is_published(app, name) {
            is_up(member) || known.view.members().values().any(is_up)
        } else {
            is_up(member) && governor.is_standby(app, name)
        };

        (app, &report.publish, report.port, &report.tags).hash(&mut setup);
        serves.hash(&mut health);
    }
    Fingerprint { setup: setup.finish(), health: health.finish() }
}

fn is_rolling(known: &Known, handler: &HandlerName) -> bool {
    known.settings.handlers.iter().any(|it| it.name == *handler && known.settings.turns.is_rolling(it))
}

impl Turns {
    pub(crate) fn on_run_done(&mut self, known: &Known, handler: &HandlerName) {
        self.has_news |= is_rolling(known, handler);
    }

    /// Records the rolling actions that a successful run of `handler` has made in this node's turn.
    pub(crate) fn on_calls(&mut self, known: &Known, handler: HandlerName, calls: Vec<ShortDigest>) {
        if let Some(job) = self.own.as_ref().map(|own| own.turn.job)
            && known.safeguards.has(Safeguard::DoneWork)
        {
            self.done.calls.take_if(|done| done.job != job);
            self.done.calls.get_or_insert(DoneCalls { job, calls: BTreeMap::new() }).calls.insert(handler, calls);
        }
    }

    /// An operator has asked `handler` to run, or has changed its actions.
    pub(crate) fn on_order(&mut self, known: &Known, handler: &HandlerName) {
        if is_rolling(known, handler) {
            self.done.calls.iter_mut().for_each(|done| _ = done.calls.remove(handler));
            (self.done.ended, self.has_news) = (None, true);
            self.reorder();
        }
    }

    fn reorder(&mut self) {
        let failed = self.own.as_mut().filter(|own| own.is_action() && own.turn.phase == TurnPhase::Failed);
        failed.into_iter().for_each(|own| own.is_reordered = true);
    }

    pub(super) fn advance_done(&mut self, known: &Known, facts: &Facts<'_>) {
        // In its own turn a handler sees the cluster as it was before, so a change counts afterwards.
        let can_compare = facts.leader.is_some() && facts.is_stable && !known.awaits_returns && !self.is_view_frozen();
        if can_compare && !known.settings.turns.rolling.is_empty() && self.done.has_cluster_changed(known, facts) {
            self.done.calls = None;
            // A failed deploy waits for a new value or for the operator.
            if facts.rolling.deployed.is_empty() {
                self.reorder();
            }
        }
    }

    /// Whether rolling handlers must not see what this node's turn does to the cluster.
    pub(super) fn is_view_frozen(&self) -> bool {
        use TurnPhase::{Draining, Recovering, Returning, Working};
        let own = self.own.as_ref().filter(|own| own.is_action());
        own.is_some_and(|own| matches!(own.turn.phase, Draining | Working | Recovering | Returning))
    }
}
