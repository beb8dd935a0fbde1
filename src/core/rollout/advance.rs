//! Decides what happens next: the phase of each order, and this node's next operation for it.
//!
//! An order is committed when a majority and every other node that is up are ready, and one of them has tried the new
//! version. If one of them refuses, the order is refused for all. Nodes that are down, or cannot take part, are not
//! waited for. A minority has no veto over an order without a fallback, such as a rollback, nor if it refuses the order
//! in force too.

use std::collections::BTreeSet;
use std::time::Duration;

use super::replicate::participants;
use super::{Facts, Key, Rollout, Rollouts};
use crate::boundary::Notice;
use crate::boundary::effect::{Effect, FailedRollout, RolloutNews};
use crate::boundary::rollout::{Operation, OperationEnd, Probation, Task};
use crate::cluster::known::Known;
use crate::protocol::rollout::{MAX_REASON, Record, Version, Vote};
use crate::types::name::{HandlerName, NodeName};
use crate::types::status::{Phase, Step};
use crate::types::text::{list, shorten};
use crate::types::time::{Instant, Now, Wall};

/// An order is refused if the nodes are not ready after this time.
const MAX_STAGING_TIME: Duration = Duration::from_secs(15 * 60);
/// How often staging, votes and catching up are checked without any news, because they also depend on the quorum or the time.
const WAITING_INTERVAL: Duration = Duration::from_secs(1);
/// An order without a fallback waits this long for a minority that is not ready.
const MAX_WAIT_FOR_MINORITY: Duration = Duration::from_secs(5);
/// A node that refused a committed order tries again after this time, as its disk or a secret may have been repaired.
const RETRY_AFTER_REFUSAL: Duration = Duration::from_secs(300);
/// After joining, runs wait for the members' orders for at most this time.
const MAX_CATCH_UP_TIME: Duration = Duration::from_secs(60);

impl Rollouts {
    /// Acts on everything that has changed: members, reports, the ends of tasks, and the time.
    pub(crate) fn advance(&mut self, known: &Known, facts: &Facts<'_>, now: Now) {
        if !self.is_enabled && self.due.is_none() {
            return;
        }
        if self.is_enabled {
            self.merge_reports(known, now.at);
        }
        if self.is_enabled && facts.has_quorum {
            self.vote(known, now.at);
            let decided = self.rollouts.values().filter_map(|rollout| {
                let (phase, reason) = match rollout.record.phase {
                    Phase::Staging => self.judge_staging(known, facts, now.at, rollout),
                    Phase::Probation => self.judge_probation(known, facts, rollout),
                    _ => None,
                }?;
                let (time, reason) =
                    (if phase == Phase::RolledBack { now.wall.0 } else { 0 }, shorten(&reason, MAX_REASON));
                Some((rollout.terms.clone(), Record { phase, time, reason, ..rollout.record.clone() }))
            });
            for (terms, record) in decided.collect::<Vec<_>>() {
                self.merge(now.at, terms, record);
            }
        }
        for key in self.rollouts.keys().cloned().collect::<Vec<_>>() {
            self.start_next_operation(known, facts, now.at, &key);
        }
        if std::mem::take(&mut self.is_unsaved) {
            let store = self.store();
            self.without_way_back.clone_from(&store.without_way_back);
            self.saving += 1;
            self.start(Task::Persist(store));
        }
        self.write_report();
        let next_transfer = self.run_transfers(known, now.at);
        let is_open = |it: &Rollout| match it.record.phase {
            Phase::Probation => it.ballot.vote != Vote::None || it.ballot.own_failure().is_some(),
            phase => phase == Phase::Staging,
        };
        let is_open = self.rollouts.values().any(is_open);
        self.inform_dispatcher(known, now.at);
        let is_waiting = is_open || !self.news.paused.is_empty();
        self.due = next_transfer.into_iter().chain(is_waiting.then(|| now.at + WAITING_INTERVAL)).min();
    }

    /// The phase that follows staging and the reason for it, if it is decided.
    fn judge_staging(
        &self,
        known: &Known,
        facts: &Facts<'_>,
        now: Instant,
        rollout: &Rollout,
    ) -> Option<(Phase, String)> {
        let answers = self.answers(known, rollout);
        let voters = self.voters(known, facts, rollout);
        let is_majority = |is_meant: fn(Step) -> bool| 2 * answers.iter().filter(|it| is_meant(it.1)).count() > voters;
        let is_ready = |step| matches!(step, Step::Ready | Step::Tried);
        let waited = now.since(rollout.since);
        if waited < MAX_STAGING_TIME
            && !is_majority(|step| !matches!(step, Step::Waiting | Step::Offline | Step::Unable))
        {
            return None;
        }
        if let Some((node, _, reason)) = answers.iter().find(|(_, step, _)| *step == Step::Refused) {
            let is_vetoed = rollout.terms.probation != Probation::None
                || !is_majority(|step| !matches!(step, Step::Refused | Step::Offline | Step::Unable));
            if is_vetoed {
                return Some((Phase::Refused, format!("{node}: {reason}")));
            }
        }
        if rollout.missing.is_some_and(|(file, _)| self.is_unavailable(file))
            && (rollout.terms.probation != Probation::None || !is_majority(is_ready))
        {
            let reason = "no server that it can reach has an intact copy of the component";
            return Some((Phase::Refused, format!("{}: {reason}", known.settings.name)));
        }
        let late: Vec<_> = answers.iter().filter(|(_, step, _)| !is_ready(*step) && !step.is_final()).collect();
        // By then the answers are old. Only a leader's lease shows that they are still those of a majority.
        let follows = |leader: &NodeName| {
            *leader != known.settings.name && answers.iter().any(|it| it.0 == leader && !it.1.is_final())
        };
        let has_waited = rollout.terms.probation == Probation::None
            && waited >= MAX_WAIT_FOR_MINORITY
            && !facts.leader.is_some_and(follows);
        let is_tried = answers.iter().any(|(_, step, _)| *step == Step::Tried);
        if is_majority(is_ready) && (late.is_empty() || has_waited) && is_tried && known.is_ready() {
            return Some((Phase::Probation, String::new()));
        }
        (waited >= MAX_STAGING_TIME).then(|| {
            let late: Vec<_> = late.iter().map(|(node, step, _)| format!("{node} ({step})")).collect();
            let awaited = if late.is_empty() { "a majority of the servers".into() } else { list(&late, 5) };
            (Phase::Refused, format!("waited {} minutes for {awaited}", MAX_STAGING_TIME.as_secs() / 60))
        })
    }

    /// How many nodes count for a majority on `rollout`. Those that are up and cannot take part do not.
    pub(super) fn voters(&self, known: &Known, facts: &Facts<'_>, rollout: &Rollout) -> usize {
        let count = |is_meant: fn(Step) -> bool| self.progress(known, rollout).filter(|it| is_meant(it.1)).count();
        facts.voters.max(count(|step| step != Step::Offline)) - count(|step| step == Step::Unable)
    }

    /// Each member's step with a staged order. A minority that refuses the order in force as well counts as unable.
    fn answers<'a>(&'a self, known: &'a Known, rollout: &'a Rollout) -> Vec<(&'a NodeName, Step, &'a str)> {
        let mut answers: Vec<_> = self.progress(known, rollout).collect();
        let voters = answers.iter().filter(|(_, step, _)| !matches!(step, Step::Offline | Step::Unable)).count();
        let is_minority = 2 * answers.iter().filter(|(_, step, _)| *step == Step::Refused).count() < voters;
        if let Some(in_force) = self.rollouts.get(&(rollout.terms.handler.clone(), true)).filter(|_| is_minority) {
            for ((_, answer, _), (_, step_in_force, _)) in answers.iter_mut().zip(self.progress(known, in_force)) {
                *answer = match (*answer, step_in_force) {
                    (Step::Refused, Step::Refused) => Step::Unable,
                    (Step::Refused, step) if !step.is_final() => Step::Waiting,
                    (answer, _) => answer,
                };
            }
        }
        answers
    }

    /// The node that tries a new version: the leader, since it usually runs the handlers, or else the first by name.
    /// Nodes that refuse the order are passed over, and so are those that are no longer waited for.
    fn tester<'a>(&self, known: &'a Known, facts: &Facts<'_>, now: Instant, rollout: &Rollout) -> Option<&'a NodeName> {
        let leader = facts.leader.filter(|_| facts.has_quorum)?;
        let has_waited =
            rollout.terms.probation == Probation::None && now.since(rollout.since) >= MAX_WAIT_FOR_MINORITY;
        let others = participants(known).map(|(name, _)| name);
        let others = others.filter(|name| match self.reported_step(known, name, rollout).0 {
            Step::Refused => false,
            step => !has_waited || matches!(step, Step::Ready | Step::Trying | Step::Tried),
        });
        others.chain([&known.settings.name]).min_by_key(|name| (*name != leader, *name))
    }

    fn start_next_operation(&mut self, known: &Known, facts: &Facts<'_>, now: Instant, key: &Key) {
        let Some(rollout) = self.rollouts.get(key) else { return };
        let ((handler, is_committed), version) = (key, rollout.version());
        let is_applied = self.applied.get(handler) == Some(&version) && !self.damaged.contains(handler);
        let may_retry = rollout.refusal.as_ref().is_some_and(|(at, _)| now.since(*at) >= RETRY_AFTER_REFUSAL);
        let is_tester = || known.is_ready() && self.tester(known, facts, now, rollout) == Some(&known.settings.name);
        let (step, operation) = match rollout.step {
            Step::Refused if !(*is_committed && may_retry) => return,
            _ if rollout.record.phase == Phase::Refused => (Step::Unchanged, None),
            _ if *is_committed && is_applied => (Step::Done, None),
            Step::Waiting | Step::Done | Step::Refused => (Step::Compiling, Some(Operation::Prepare)),
            Step::Ready | Step::Trying | Step::Tried if *is_committed && !rollout.is_applying => {
                (Step::Ready, Some(Operation::Apply))
            }
            Step::Ready if !is_committed && is_tester() => (Step::Trying, Some(Operation::Try)),
            _ => return,
        };
        let Some(rollout) = self.rollouts.get_mut(key) else { return };
        rollout.set_step(step);
        rollout.is_applying = operation == Some(Operation::Apply);
        if let Some(operation) = operation {
            self.start(Task::Operation(handler.clone(), version, operation));
        }
    }

    pub(super) fn on_operation_end(
        &mut self,
        now: Instant,
        handler: &HandlerName,
        version: Version,
        operation: Operation,
        end: OperationEnd,
    ) {
        // The shell has switched, even if another version is wanted by now.
        if (operation, &end) == (Operation::Apply, &OperationEnd::Done) {
            self.applied.insert(handler.clone(), version);
            self.damaged.remove(handler);
            self.unsaved_switches.insert(handler.clone());
            self.is_unsaved = true;
        }
        let is_awaited = |rollout: &&mut Rollout| match operation {
            _ if rollout.version() != version => false,
            Operation::Prepare => rollout.step == Step::Compiling,
            Operation::Try => rollout.step == Step::Trying,
            Operation::Apply => rollout.is_applying,
        };
        let Some(rollout) = self.rollouts.values_mut().find(is_awaited) else { return };
        match (end, operation) {
            (OperationEnd::Done, Operation::Prepare) => rollout.set_step(Step::Ready),
            (OperationEnd::Done, Operation::Try) => rollout.set_step(Step::Tried),
            (OperationEnd::Done, Operation::Apply) => rollout.set_step(Step::Done),
            (OperationEnd::Unprepared, _) => rollout.set_step(Step::Waiting),
            (OperationEnd::Missing { file, max_bytes }, _) => {
                rollout.set_step(Step::Fetching);
                rollout.missing = Some((file, max_bytes));
            }
            (OperationEnd::Refused(reason), _) => self.out.notice(rollout.refuse(now, &reason)),
        }
    }

    /// The handlers whose versions may differ between nodes only because some have switched before others.
    fn switching(&self, known: &Known, now: Instant) -> BTreeSet<HandlerName> {
        if self.is_catching_up() {
            return known.settings.handlers.iter().map(|handler| handler.name.clone()).collect();
        }
        let recent = self.rollouts.values().filter(|rollout| now.since(rollout.since) < MAX_STAGING_TIME);
        let open = recent.filter(|rollout| rollout.record.phase != Phase::Refused);
        let open = open.filter(|rollout| self.progress(known, rollout).any(|(_, step, _)| !step.is_final()));
        open.map(|rollout| rollout.terms.handler.clone()).collect()
    }

    /// The handlers that wait after this node's start: all until it knows the members' orders, and then those whose
    /// order in force it has yet to apply.
    fn paused(&self, known: &Known) -> BTreeSet<HandlerName> {
        if !self.is_enabled || self.has_caught_up {
            return BTreeSet::new();
        }
        let is_behind = |name: &HandlerName| {
            self.is_catching_up() || self.rollouts.get(&(name.clone(), true)).is_some_and(|it| !it.step.is_final())
        };
        known.settings.handlers.iter().map(|handler| handler.name.clone()).filter(is_behind).collect()
    }

    fn inform_dispatcher(&mut self, known: &Known, now: Instant) {
        self.has_caught_up |= known.joined_at.is_some_and(|joined| now.since(joined) >= MAX_CATCH_UP_TIME);
        let paused = self.paused(known);
        self.has_caught_up |= paused.is_empty() && known.is_ready();
        let failed = self.rollouts.values().filter(|rollout| rollout.record.phase == Phase::RolledBack);
        let failed = failed.map(|Rollout { terms, record, .. }| FailedRollout {
            handler: terms.handler.clone(),
            sequence: record.sequence,
            time: Wall(record.time),
            reason: record.reason.clone(),
        });
        let (switching, probations) = (self.switching(known, now), self.probations(known));
        let news = RolloutNews { switching, paused, failed: failed.collect(), probations };
        if news != self.news {
            self.news = news.clone();
            self.out.push(Effect::Rollouts(news));
        }
    }
}

impl Rollout {
    /// Gives up on the order, and returns the notice for that.
    pub(super) fn refuse(&mut self, now: Instant, reason: &str) -> Notice {
        self.set_step(Step::Refused);
        self.refusal = Some((now, shorten(reason, MAX_REASON)));
        Notice::UpgradeRefused { handler: self.terms.handler.clone(), reason: reason.to_owned() }
    }
}
