//! The turn of a `picored maintenance run`. The command line repeats its request while it waits and while its command
//! runs, so the node notices when it is gone.

use std::time::Duration;

use super::phases::{Job, Own};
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
pub(super) struct Caller {
    id: u64,
    /// What it waits to do. `None` once it was told to start.
    job: Option<Job>,
    heard: Instant,
}

impl Caller {
    /// The caller whose command may have outlasted a restart of the daemon.
    pub(super) fn resume(now: Instant, own: &Own) -> Option<Self> {
        own.caller.filter(|_| own.turn.phase == TurnPhase::Working).map(|id| Self { id, job: None, heard: now })
    }
}

impl Turns {
    pub(super) fn caller_id(&self) -> Option<u64> {
        self.caller.as_ref().map(|caller| caller.id)
    }

    /// The job of a caller that waits.
    pub(super) fn caller_job(&self) -> Option<Job> {
        self.caller.as_ref()?.job
    }

    pub(super) fn expire_caller(&mut self, known: &Known) {
        // The silence may be this node's own, as when the machine was frozen.
        if known.seen.at.since(std::mem::replace(&mut self.advanced, known.seen.at)) >= RUNNING_TIMEOUT / 2 {
            self.caller.iter_mut().filter(|it| it.job.is_none()).for_each(|it| it.heard = known.seen.at);
        }
        self.caller.take_if(|caller| {
            known.seen.at.since(caller.heard) >= if caller.job.is_some() { WAITING_TIMEOUT } else { RUNNING_TIMEOUT }
        });
    }

    /// Applies a request. [`Self::progress`] has its answer after the turn was advanced.
    pub(crate) fn on_turn_request(&mut self, known: &Known, request: &TurnRequest) {
        let (id, heard) = (request.caller, known.seen.at);
        let is_served = self.caller_id().is_none_or(|served| served == id);
        let working = self.own.as_mut().filter(|own| own.caller == Some(id) && own.turn.phase == TurnPhase::Working);
        match (&request.step, working) {
            (TurnStep::Request | TurnStep::Running, Some(own)) if own.is_started => {
                self.caller = Some(Caller { id, job: None, heard });
            }
            (TurnStep::Request, _) => {
                let work = if request.is_reboot { TurnWork::Reboot } else { TurnWork::Command };
                // The result of the previous command must not be lost in the next one's work.
                let is_ending = |own: &Own| own.turn.phase == TurnPhase::Recovering || own.is_started;
                if is_served && !self.own.as_ref().is_some_and(is_ending) {
                    self.caller = Some(Caller { id, job: Some((work, ShortDigest::of_job(&request.job))), heard });
                }
            }
            (TurnStep::Running, _) => {}
            (step, working) => {
                self.caller.take_if(|caller| caller.id == id);
                match (step, working.filter(|own| own.is_started)) {
                    (TurnStep::Failed(reason), Some(own)) => own.fail(known, shorten(reason, MAX_REASON)),
                    (TurnStep::Succeeded, Some(own)) if own.turn.work == TurnWork::Command => {
                        own.enter(known, TurnPhase::Recovering);
                    }
                    (TurnStep::Cancel, Some(own)) => own.cancel_work(),
                    _ => {}
                }
            }
        }
    }

    /// The answer to a request. If it is [`TurnProgress::Granted`], the work counts as started.
    pub(crate) fn progress(&mut self, known: &Known, facts: &Facts<'_>, request: &TurnRequest) -> TurnProgress {
        let id = request.caller;
        let (may_work, is_served) = (self.may_work().is_some(), self.caller_id() == Some(id));
        let is_waiting = request.step == TurnStep::Request;
        match self.own.as_mut().filter(|own| own.caller == Some(id) && own.turn.phase.is_open()) {
            _ if request.step == TurnStep::Cancel => TurnProgress::Done,
            Some(own) if is_waiting && may_work => {
                own.start_work();
                self.caller = Some(Caller { id, job: None, heard: known.seen.at });
                TurnProgress::Granted
            }
            Some(own) if !is_waiting && own.turn.phase == TurnPhase::Failed => {
                TurnProgress::Failed(own.failure.clone().unwrap_or_default())
            }
            None if self.succeeded == Some(id) => TurnProgress::Done,
            None if !is_waiting => TurnProgress::Failed("the turn was ended or taken over by another command".into()),
            None if !is_served => TurnProgress::Pending("waits for other work on this server to end".into()),
            _ => TurnProgress::Pending(self.own_activity(known, facts, false)),
        }
    }
}
