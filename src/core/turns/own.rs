//! This node's own turn: what it remembers in each phase, and what of that outlasts a restart.

use std::collections::BTreeSet;
use std::time::Duration;

use super::claim::Claim;
use super::drain::Draining;
use super::recovery::Recovery;
use crate::cluster::known::Known;
use crate::protocol::node_state::ShortDigest;
use crate::protocol::turn::{HeldTurn, Turn};
use crate::types::name::AppName;
use crate::types::status::{TurnPhase, TurnWork};
use crate::types::time::Instant;

/// The kind of some work, and the digest that identifies it on all nodes.
pub(super) type Work = (TurnWork, ShortDigest);

#[derive(Debug)]
pub(super) struct Own {
    pub(super) turn: Turn,
    pub(super) failure: Option<String>,
    pub(super) caller: Option<u64>,
    pub(super) machine_boot: String,
    /// When the phase began.
    pub(super) since: Instant,
    /// Since when the condition for the next phase has held.
    pub(super) steady_since: Option<Instant>,
    pub(super) claim: Claim,
    pub(super) drain: Draining,
    pub(super) recovery: Recovery,
    /// The latest work of this turn that has ended.
    pub(super) ended: Option<Work>,
    /// Whether the work of this phase has begun.
    pub(super) is_started: bool,
    /// The applications that were healthy before any work of this turn. Only they can fail it.
    pub(super) baseline: BTreeSet<AppName>,
    /// The values that its action deploys, for people.
    pub(super) release: String,
    /// Whether the action is to run again although its values are the same.
    pub(super) is_reordered: bool,
    /// Whether a restart of the daemon has interrupted this action before.
    pub(super) was_interrupted: bool,
    /// The callers that were waiting when the turn failed. Their commands are no repair.
    pub(super) earlier_callers: BTreeSet<u64>,
    /// Whether those callers have yet to be recorded.
    pub(super) has_just_failed: bool,
}

impl Own {
    pub(super) fn new(known: &Known, turn: Turn) -> Self {
        Self {
            turn,
            failure: None,
            caller: None,
            machine_boot: known.settings.machine_boot.clone(),
            since: known.seen.at,
            steady_since: None,
            claim: Claim::default(),
            drain: Draining::default(),
            recovery: Recovery::default(),
            ended: None,
            is_started: false,
            baseline: BTreeSet::new(),
            release: String::new(),
            is_reordered: false,
            was_interrupted: false,
            earlier_callers: BTreeSet::new(),
            has_just_failed: false,
        }
    }

    /// A turn for work that is found to have failed after its turn had ended or was lost.
    pub(super) fn failed(known: &Known, (work, job): Work, release: String, reason: &str) -> Self {
        let turn = Turn { work, job, phase: TurnPhase::Failed, ticket: 0, has_failed: true };
        let mut own = Self { release, ..Self::new(known, turn) };
        own.fail(known, reason);
        own
    }

    /// Continues a turn after a restart of the daemon.
    pub(super) fn resume(known: &Known, held: HeldTurn) -> Self {
        let HeldTurn { turn, failure, caller, machine_boot, baseline, release, was_interrupted, earlier_callers } =
            held;
        let has_rebooted = machine_boot != known.settings.machine_boot;
        let mut own = Self {
            failure,
            caller,
            ended: Some((turn.work, turn.job)),
            is_started: turn.phase == TurnPhase::Working,
            baseline: baseline.unwrap_or_else(|| known.settings.apps.iter().map(|app| app.name.clone()).collect()),
            release,
            was_interrupted,
            earlier_callers,
            ..Self::new(known, turn)
        };
        match (turn.phase, turn.work, has_rebooted) {
            (TurnPhase::Draining, ..) => own.abandon_follow_up(known),
            (TurnPhase::Working, TurnWork::Action, _) if was_interrupted => {
                own.fail(known, "picored was restarted during both tries of the action");
            }
            (TurnPhase::Working, TurnWork::Action, _) => {
                own.enter(known, TurnPhase::Recovering);
                own.was_interrupted = true;
            }
            (TurnPhase::Working, TurnWork::Reboot, true) => own.end_work(known),
            (TurnPhase::Working, TurnWork::Command, true) => own.fail(known, "the server rebooted during the command"),
            _ => {}
        }
        // The handler runs again, and asks for the turn if its action has not succeeded.
        own.is_reordered = own.was_interrupted;
        own
    }

    /// The turn for the disk. The preparation of work is not stored, so a restart abandons it.
    pub(super) fn stored(&self) -> Option<HeldTurn> {
        let turn = match self.turn.phase {
            TurnPhase::Waiting | TurnPhase::Done => return None,
            TurnPhase::Claiming | TurnPhase::Draining => self.before_follow_up()?,
            _ => self.turn,
        };
        Some(HeldTurn {
            turn,
            failure: self.failure.clone(),
            caller: self.caller,
            machine_boot: self.machine_boot.clone(),
            baseline: Some(self.baseline.clone()),
            release: self.release.clone(),
            was_interrupted: self.was_interrupted,
            earlier_callers: self.earlier_callers.clone(),
        })
    }

    pub(super) const fn work(&self) -> Work {
        (self.turn.work, self.turn.job)
    }

    pub(super) fn is_action(&self) -> bool {
        self.turn.work == TurnWork::Action
    }

    pub(super) fn enter(&mut self, known: &Known, phase: TurnPhase) {
        (self.turn.phase, self.since, self.steady_since, self.claim) = (phase, known.seen.at, None, Claim::default());
        self.is_started = false;
    }

    pub(super) fn end_work(&mut self, known: &Known) {
        self.enter(known, TurnPhase::Recovering);
        self.drain = Draining::default();
        (self.ended, self.recovery, self.was_interrupted) = (Some(self.work()), Recovery::default(), false);
    }

    pub(super) fn fail(&mut self, known: &Known, reason: &str) {
        self.enter(known, TurnPhase::Failed);
        let reason = if self.release.is_empty() { reason.to_owned() } else { format!("{}: {reason}", self.release) };
        (self.turn.has_failed, self.failure, self.ended) = (true, Some(reason), Some(self.work()));
        (self.is_reordered, self.was_interrupted, self.has_just_failed) = (false, false, true);
        self.drain = Draining::default();
    }

    /// How many bytes at the start of the failure name the release. During a repair, `release` is already another one.
    pub(super) fn failed_release_length(&self) -> u8 {
        let rest = self.failure.as_ref().and_then(|failure| failure.strip_prefix(&self.release));
        if !rest.is_some_and(|rest| rest.starts_with(':')) {
            return 0;
        }

        u8::try_from(self.release.len()).unwrap_or(0)
    }

    /// The turn as it was before further work, such as a repair, was prepared in it.
    fn before_follow_up(&self) -> Option<Turn> {
        let phase = if self.turn.has_failed { TurnPhase::Failed } else { TurnPhase::Recovering };
        self.ended.map(|(work, job)| Turn { work, job, phase, ..self.turn })
    }

    pub(super) fn abandon_follow_up(&mut self, known: &Known) {
        self.turn = self.before_follow_up().unwrap_or(self.turn);
        self.enter(known, self.turn.phase);
    }

    /// Records whether the condition for the next phase holds, and returns whether it has for `time`.
    pub(super) fn has_held(&mut self, known: &Known, holds: bool, time: Duration) -> bool {
        self.steady_since = holds.then(|| self.steady_since.unwrap_or(known.seen.at));
        self.steady_since.is_some_and(|since| known.seen.at.since(since) >= time)
    }
}
