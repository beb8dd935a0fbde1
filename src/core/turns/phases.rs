//! Moves this node's turn from the queue to its end.
//!
//! Until the work begins, the node gives the turn back whenever it is no longer safe or wanted. From then on it keeps the
//! turn until it is healthy and published again. Work of the same kind that is ordered later *follows up* in the open turn,
//! without queueing. That is how a failed turn is repaired.

use std::time::Duration;

use super::own::{Own, Work};
use super::policy::Obstacle;
use super::{Facts, Turns, drain, queue};
use crate::boundary::Notice;
use crate::cluster::known::Known;
use crate::config::Spoken;
use crate::protocol::turn::Turn;
use crate::types::status::{TurnPhase, TurnWork};

/// A claim is withdrawn if it has not succeeded within this time.
const CLAIM_TIMEOUT: Duration = Duration::from_secs(10);

/// Whether the daemon is about to end. It would not see new work through, so it asks for no turn.
fn is_ending(known: &Known) -> bool {
    known.is_leaving || known.is_stopping(&known.settings.name)
}

/// Gives up work that has not begun. A turn without earlier work goes to the end of the queue.
pub(super) fn give_back(known: &Known, own: &mut Own) {
    if own.ended.is_some() {
        own.abandon_follow_up(known);
    } else {
        own.enter(known, TurnPhase::Waiting);
        own.turn.ticket = queue::next_ticket(known);
        own.baseline.clear();
    }
}

impl Turns {
    /// The work of this kind that wants a turn: an action, or else a command.
    fn wanted(&self, known: &Known, facts: &Facts<'_>, is_action: bool) -> Option<Work> {
        let action = facts.rolling.is_wanted.then_some((TurnWork::Action, facts.rolling.job));
        if is_action { action } else { self.callers.wanted() }.filter(|_| !is_ending(known))
    }

    /// The work that was ordered to replace or repair that of `own`.
    pub(super) fn follow_up(&self, known: &Known, facts: &Facts<'_>, own: &Own) -> Option<Work> {
        let is_new = |work: &Work| !own.is_action() || own.is_reordered || own.ended != Some(*work);
        self.wanted(known, facts, own.is_action()).filter(is_new)
    }

    /// Why this node cannot begin to drain for `work`.
    pub(super) fn own_obstacle(&self, known: &Known, facts: &Facts<'_>, own: &Own, work: Work) -> Option<Obstacle> {
        self.obstacle(
            known,
            facts,
            (&known.settings.name, own.turn.has_failed),
            work,
            &drain::serving(known, facts, own),
        )
    }

    fn may_claim(&self, known: &Known, facts: &Facts<'_>, own: &Own, work: Work) -> bool {
        own.drain.retry_at <= known.seen.at
            && self.is_disk_current()
            && self.own_obstacle(known, facts, own, work).is_none()
    }

    /// Moves this node's turn by at most one phase, so that the facts for the next one include its effects.
    pub(super) fn advance_own(&mut self, known: &Known, facts: &Facts<'_>) {
        self.own = match self.own.take() {
            Some(own) if own.turn.phase != TurnPhase::Done => self.step(known, facts, own),
            // The next turn must not be taken for the previous one, whose end is not announced yet.
            done if self.own_turn().is_some() => done,
            done => self.enqueue(known, facts).or_else(|| {
                done.filter(|own| known.settings.turns.together_ratio > 0.0 && queue::is_pending(known, own.turn.job))
            }),
        };
    }

    /// Reports a new phase of this node's turn.
    pub(super) fn report_phase(&mut self) {
        let phase = self.own.as_ref().map(|own| own.turn.phase);
        if std::mem::replace(&mut self.reported, phase) != phase {
            self.has_news = true;
            self.out.notice(Notice::Turn { phase, failure: self.failure().map(str::to_owned) });
        }
    }

    fn enqueue(&mut self, known: &Known, facts: &Facts<'_>) -> Option<Own> {
        let (work, job) = self.wanted(known, facts, true).or_else(|| self.wanted(known, facts, false))?;
        if work == TurnWork::Action && self.done.is_endless(known, job) {
            let reason = "after each turn, its handler calls the action again with other arguments";
            return Some(Own::failed(known, (work, job), String::new(), reason));
        }
        let ticket = queue::next_ticket(known);
        Some(Own::new(known, Turn { work, job, phase: TurnPhase::Waiting, ticket, has_failed: false }))
    }

    fn step(&mut self, known: &Known, facts: &Facts<'_>, mut own: Own) -> Option<Own> {
        let is_wanted = self.wanted(known, facts, own.is_action()) == Some(own.work());
        match own.turn.phase {
            TurnPhase::Working if own.is_started => self.await_work(known, facts, &mut own),
            TurnPhase::Recovering | TurnPhase::Failed => self.after_work(known, facts, &mut own),
            TurnPhase::Returning => self.return_to_service(known, facts, &mut own),
            TurnPhase::Done => {}
            // The work is no longer wanted, or has changed. Other work has to queue, as it must be tried alone.
            _ if !is_wanted && own.ended.is_some() => own.abandon_follow_up(known),
            _ if !is_wanted => return None,
            // An action needs less than a command, so it must not wait behind one.
            TurnPhase::Waiting if !own.is_action() && facts.rolling.is_wanted => return None,
            TurnPhase::Waiting => {
                own.drain.healthy_since_order.extend(facts.healthy().cloned());
                let is_free = self.may_claim(known, facts, &own, own.work());
                let delay = if is_free { queue::delay(known, facts, own.turn.ticket) } else { Duration::ZERO };
                // A handler may have wanted the turn only for what the previous turn made it see.
                if own.has_held(known, is_free, delay) && (facts.rolling.is_current || !own.is_action()) {
                    own.enter(known, TurnPhase::Claiming);
                }
            }
            TurnPhase::Claiming => self.claim(known, facts, &mut own),
            TurnPhase::Draining | TurnPhase::Working => self.drain(known, facts, &mut own),
        }
        // A server that only catches up stays behind if its action fails, and its handler's fault is reported.
        let is_excused = own.turn.phase == TurnPhase::Failed && self.is_catching_up(known, facts, &own);
        (!is_excused).then_some(own)
    }

    fn claim(&mut self, known: &Known, facts: &Facts<'_>, own: &mut Own) {
        let is_blocked = self.own_obstacle(known, facts, own, own.work()).is_some();
        if is_blocked && own.ended.is_none() {
            own.enter(known, TurnPhase::Waiting);
        } else if !is_blocked && self.advance_claim(known, facts, &mut own.claim) {
            own.caller = self.callers.id().filter(|_| !own.is_action());
            drain::begin(known, facts, own);
        } else if is_blocked || known.seen.at.since(own.since) >= CLAIM_TIMEOUT {
            give_back(known, own);
        }
    }

    /// Whether the work may start: the disk has the turn, so no restart can lose it.
    pub(super) fn may_work(&self) -> Option<Work> {
        let own = self.own.as_ref().filter(|own| own.turn.phase == TurnPhase::Working)?;
        (self.durable.own == own.stored()).then(|| own.work())
    }

    /// Records that the command or a run with the turn has begun. Later failures belong to that work.
    pub(crate) fn on_work_started(&mut self) {
        self.own.iter_mut().for_each(|own| (own.is_started, own.is_reordered) = (true, false));
        self.watch = None;
    }

    fn await_work(&self, known: &Known, facts: &Facts<'_>, own: &mut Own) {
        let limit = known.settings.turns.reboot_within;
        let is_running = own.caller.is_some() && own.caller == self.callers.id();
        match own.turn.work {
            TurnWork::Action if facts.rolling.is_running => {}
            TurnWork::Action if facts.rolling.is_wanted && facts.rolling.job == own.turn.job => {}
            TurnWork::Action => match &facts.rolling.failure {
                Some(failure) => own.fail(known, failure),
                None => own.end_work(known),
            },
            TurnWork::Command if is_running => {}
            TurnWork::Command => own.fail(known, "`picored maintenance run` ended without a result"),
            TurnWork::Reboot => {
                if own.has_held(known, !is_running, limit) {
                    own.fail(known, &format!("the server has not rebooted within {}", Spoken(limit)));
                }
            }
        }
    }

    /// Begins a follow-up, or judges the work that has ended.
    fn after_work(&mut self, known: &Known, facts: &Facts<'_>, own: &mut Own) {
        if let Some(work) = self.follow_up(known, facts, own).filter(|work| self.may_claim(known, facts, own, *work)) {
            (own.turn.work, own.turn.job) = work;
            own.enter(known, TurnPhase::Claiming);
        } else if own.is_reordered && facts.rolling.is_idle {
            // The handler has run again and needed no turn, so the checks decide.
            own.is_reordered = false;
            match &facts.rolling.failure {
                Some(failure) => own.fail(known, failure),
                None => own.end_work(known),
            }
        } else if own.turn.phase == TurnPhase::Recovering {
            self.recover(known, facts, own);
        }
    }

    /// `picored maintenance off`: ends whatever holds this node or the others back, except work that runs normally.
    pub(crate) fn free(&mut self, known: &Known, facts: &Facts<'_>) {
        let is_running = |own: &Own| own.is_action() || own.caller == self.callers.id();
        let may_end = |own: &mut Own| match own.is_started {
            true => !is_running(own) || self.stuck.is_reported(),
            false => own.ended.is_some(),
        };
        self.own.take_if(may_end);
        if !self.is_open() {
            self.watch.take_if(|watch| watch.is_worse);
            self.is_freed |= self.write_at.is_some() || self.stuck.is_reported();
            self.arrival.end();
        }
        self.report_phase();
        self.advance(known, facts);
    }
}
