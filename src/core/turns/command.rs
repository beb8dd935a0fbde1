//! The turn of a `picored maintenance run`. The command line repeats its request while it waits and while its command
//! runs, so the node notices when it is gone.

use std::collections::BTreeMap;
use std::time::Duration;

use super::own::{Own, Work};
use super::{Facts, Turns};
use crate::cluster::known::Known;
use crate::protocol::node_state::ShortDigest;
use crate::types::status::{TurnPhase, TurnProgress, TurnStep, TurnWork};
use crate::types::text::shorten;
use crate::types::time::Instant;

/// A caller is gone after this silence while it waits.
const WAITING_TIMEOUT: Duration = Duration::from_secs(3);
/// The same while its command runs, which may put the machine under load.
const RUNNING_TIMEOUT: Duration = Duration::from_secs(30);
/// The maximum length of a caller's reason, in bytes.
const MAX_REASON: usize = 300;
/// The maximum number of waiting callers that are remembered.
const MAX_QUEUED: usize = 64;

/// One request of a `picored maintenance run`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TurnRequest {
    /// A random number that is the same in all its requests.
    pub caller: u64,
    /// Its command line, or anything else that is equal for equal work on all nodes.
    pub job: String,
    /// Whether the turn lasts until the machine has booted again.
    pub is_reboot: bool,
    /// How far it has got.
    pub step: TurnStep,
}

/// The command line that this node serves. Others wait until it is done.
#[derive(Debug)]
struct Caller {
    id: u64,
    /// The pending work. `None` once the command was allowed to start.
    work: Option<Work>,
    heard: Instant,
}

#[derive(Debug)]
pub(super) struct Callers {
    served: Option<Caller>,
    /// When each caller has last asked for a turn.
    queued: BTreeMap<u64, Instant>,
}

impl Callers {
    /// The command of a resumed turn may have outlasted the restart of the daemon.
    pub(super) fn new(now: Instant, own: Option<&Own>) -> Self {
        let id = own.filter(|own| own.turn.phase == TurnPhase::Working).and_then(|own| own.caller);
        Self { served: id.map(|id| Caller { id, work: None, heard: now }), queued: BTreeMap::new() }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.served.is_none() && self.queued.is_empty()
    }

    pub(super) fn id(&self) -> Option<u64> {
        self.served.as_ref().map(|caller| caller.id)
    }

    /// The work of the served caller, while it waits.
    pub(super) fn wanted(&self) -> Option<Work> {
        self.served.as_ref()?.work
    }

    /// Stops serving a caller that waits, and returns all that do.
    pub(super) fn dismiss(&mut self) -> impl Iterator<Item = u64> {
        self.served.take_if(|caller| caller.work.is_some());
        self.queued.keys().copied()
    }

    /// Drops the callers that are gone. `idle` is the time since the last call.
    pub(super) fn expire(&mut self, now: Instant, idle: Duration) {
        // The silence may be this node's own, as when the machine was frozen.
        if idle >= RUNNING_TIMEOUT / 2 {
            self.served.iter_mut().filter(|it| it.work.is_none()).for_each(|it| it.heard = now);
            self.queued.values_mut().for_each(|heard| *heard = now);
        }
        self.queued.retain(|_, heard| now.since(*heard) < RUNNING_TIMEOUT);
        self.served
            .take_if(|it| now.since(it.heard) >= if it.work.is_some() { WAITING_TIMEOUT } else { RUNNING_TIMEOUT });
    }
}

impl Turns {
    /// Whether this caller was already waiting when this node's turn failed.
    fn is_earlier(&self, caller: u64) -> bool {
        self.own.as_ref().is_some_and(|own| own.turn.has_failed && own.earlier_callers.contains(&caller))
    }

    /// Applies a request. [`Self::progress`] has its answer after the turn was advanced.
    pub(crate) fn on_turn_request(&mut self, known: &Known, request: &TurnRequest) {
        let (id, heard) = (request.caller, known.seen.at);
        let may_be_served = self.callers.id().is_none_or(|served| served == id) && !self.is_earlier(id);
        let started = self.own.as_mut().filter(|own| own.is_started);
        self.has_news |=
            self.callers.id() != Some(id) || !matches!(request.step, TurnStep::Request | TurnStep::Running);
        match (&request.step, started) {
            (TurnStep::Request | TurnStep::Running, Some(own)) if own.caller == Some(id) => {
                self.callers.served = Some(Caller { id, work: None, heard });
            }
            // A `maintenance run --reboot` within the command of this turn.
            (TurnStep::Running, Some(own)) if request.is_reboot && !own.is_action() => own.turn.work = TurnWork::Reboot,
            (TurnStep::Failed(_), Some(own)) if request.is_reboot && !own.is_action() && own.caller != Some(id) => {
                own.turn.work = TurnWork::Command;
            }
            (TurnStep::Running, _) => {}
            (TurnStep::Request, _) => {
                if self.callers.queued.len() < MAX_QUEUED || self.callers.queued.contains_key(&id) {
                    self.callers.queued.insert(id, heard);
                }
                let work = if request.is_reboot { TurnWork::Reboot } else { TurnWork::Command };
                // The result of the previous command must not be lost in the next one's work.
                let is_ending = |own: &Own| {
                    matches!(own.turn.phase, TurnPhase::Recovering | TurnPhase::Returning) || own.is_started
                };
                if may_be_served && !self.own.as_ref().is_some_and(is_ending) {
                    self.callers.served =
                        Some(Caller { id, work: Some((work, ShortDigest::of_job(&request.job))), heard });
                }
            }
            (step, started) => {
                self.callers.served.take_if(|caller| caller.id == id);
                match (step, started.filter(|own| own.caller == Some(id))) {
                    (TurnStep::Failed(reason), Some(own)) => own.fail(known, &shorten(reason, MAX_REASON)),
                    (TurnStep::Succeeded, Some(own)) if own.turn.work == TurnWork::Command => own.end_work(known),
                    (TurnStep::Cancel, Some(own)) => own.is_started = false,
                    _ => {}
                }
            }
        }
    }

    /// The answer to a request. If it is [`TurnProgress::Granted`], the work counts as started.
    pub(crate) fn progress(&mut self, known: &Known, facts: &Facts<'_>, request: &TurnRequest) -> TurnProgress {
        let id = request.caller;
        let (may_work, is_served) = (self.may_work().is_some(), self.callers.id() == Some(id));
        let is_waiting = request.step == TurnStep::Request;
        match self.own.as_ref().filter(|own| own.caller == Some(id) && own.turn.phase.is_open()) {
            _ if request.step == TurnStep::Cancel => TurnProgress::Done,
            Some(_) if is_waiting && may_work => {
                self.on_work_started();
                self.callers.queued.remove(&id);
                self.callers.served = Some(Caller { id, work: None, heard: known.seen.at });
                TurnProgress::Granted
            }
            Some(own) if !is_waiting && own.turn.phase == TurnPhase::Failed => {
                TurnProgress::Failed(own.failure.clone().unwrap_or_default())
            }
            None if self.succeeded == Some(id) => TurnProgress::Done,
            None if !is_waiting => TurnProgress::Failed("the turn was ended or taken over by another command".into()),
            None if self.is_earlier(id) => TurnProgress::Pending(
                "waits because its own turn has failed: only a later command can repair it".into(),
            ),
            None if !is_served => TurnProgress::Pending("waits for other work on this server to end".into()),
            _ => TurnProgress::Pending(self.own_activity(known, facts, false)),
        }
    }
}
