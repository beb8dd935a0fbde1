//! Judges a new version by its first real runs on all nodes.
//!
//! Failures are added up across nodes, because a node whose run fails hands its scope to the next one. A success proves
//! little if the run had nothing to do, so probation outlasts the `reconcile` that follows every switch.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::{Rollout, Rollouts};
use crate::cluster::known::Known;
use crate::config::RunOn;
use crate::node::effect::{Effect, RunResult};
use crate::protocol::rollout::MAX_REASON;
use crate::types::event::{EventKind, Outcome, RunEnd, StopReason};
use crate::types::rollout::Probation;
use crate::types::status::{Phase, Step};
use crate::types::text::shorten;
use crate::types::time::Instant;

/// A version is rolled back when this many runs have failed.
const MAX_FAILURES: u8 = 3;
/// It is confirmed when this many runs on one node have handled a real event or changed something.
const PROVEN_AFTER_RUNS: u8 = 10;
/// On a quiet cluster, any successful run confirms it after this time.
const PROVEN_AFTER: Duration = Duration::from_secs(24 * 3600);
/// The maximum number of deliveries that are repeated after rollbacks.
const MAX_GIVEN_UP: usize = 64;

/// This node's runs of a version on probation.
#[derive(Debug, Default)]
pub(super) struct Runs {
    /// When the version took over, unless that was before this node's start.
    since: Option<Instant>,
    /// Whether the version before failed here too, and no run has succeeded since.
    is_excused: bool,
    /// The failures since the last success with the same kind of event.
    failures: BTreeMap<EventKind, u8>,
    pub(super) last_failure: String,
    /// The kinds of events that it has handled.
    handled: BTreeSet<EventKind>,
    proven: u8,
}

impl Runs {
    pub(super) fn start(&mut self, now: Instant, was_failing: bool) {
        *self = Self { since: Some(now), is_excused: was_failing, ..Self::default() };
    }

    pub(super) fn has_succeeded(&self) -> bool {
        !self.handled.is_empty()
    }

    pub(super) fn failures(&self) -> u8 {
        self.failures.values().copied().fold(0, u8::saturating_add)
    }
}

/// How much the end of a run counts against its version; `None` if it says nothing about the version.
const fn weight(end: &RunEnd) -> Option<u8> {
    match end {
        RunEnd::Done { .. } => Some(0),
        RunEnd::RetryAfter(..) | RunEnd::Stopped(StopReason::Fenced, _) => None,
        // The cause may be a provider or the machine.
        RunEnd::Retry(_) | RunEnd::Stopped(StopReason::Timeout | StopReason::Load | StopReason::Host, _) => Some(1),
        RunEnd::Permanent(_) | RunEnd::Stopped(..) => Some(MAX_FAILURES),
    }
}

impl Rollouts {
    pub(crate) fn record_run(&mut self, now: Instant, run: RunResult) {
        let RunResult { id, outcome, kind, is_only_try, end, took } = run;
        let Some(weight) = weight(&end).filter(|_| self.is_enabled) else { return };
        let handler = id.handler.clone();
        if weight == 0 {
            self.failing.remove(&handler);
        } else {
            self.failing.insert(handler.clone());
        }
        let rollout = self.rollouts.get_mut(&(handler, true));
        let is_suspect = |it: &Rollout| match it.record.phase {
            Phase::Probation => it.step == Step::Done,
            phase => phase == Phase::RolledBack && it.step != Step::Done,
        };
        if let Some(rollout) = rollout.as_deref().filter(|it| is_suspect(it))
            && matches!(outcome, Outcome::Dead | Outcome::Permanent)
            && self.given_up.len() < MAX_GIVEN_UP
        {
            self.given_up.push((rollout.record.order, id));
        }
        let rollout = rollout.filter(|it| it.record.phase == Phase::Probation && it.step == Step::Done);
        let Some(Rollout { runs, terms, since, .. }) = rollout else { return };
        if runs.since.is_some_and(|since| now.before(took) < since) {
            // A run of the version before.
            runs.is_excused = weight > 0 && !runs.has_succeeded();
        } else if let RunEnd::Done { changed, .. } = end {
            runs.failures.remove(&kind);
            runs.handled.insert(kind);
            runs.is_excused = false;
            runs.proven = match terms.probation == Probation::FirstRun || now.since(*since) >= PROVEN_AFTER {
                true => PROVEN_AFTER_RUNS,
                false => runs.proven.saturating_add(u8::from(changed || kind != EventKind::Reconcile)),
            };
        } else if !runs.is_excused {
            // No more evidence is to come if the version fails only on this kind of event.
            let weight = if is_only_try && !runs.handled.contains(&kind) { MAX_FAILURES } else { weight };
            let failures = runs.failures.entry(kind).or_default();
            *failures = failures.saturating_add(weight);
            runs.last_failure = shorten(&format!("{kind}: {}: {}", end.word(), end.text()), MAX_REASON);
        }
        self.due = Some(now);
    }

    /// Has the deliveries repeated that a failed version gave up, once all nodes have gone back.
    pub(super) fn repeat_given_up(&mut self) {
        self.given_up.retain(|(order, id)| {
            let rollout = self.rollouts.get(&(id.handler.clone(), true)).filter(|it| it.record.order == *order);
            match rollout.map(|rollout| rollout.record.phase) {
                Some(Phase::RolledBack) if !self.news.switching.contains(&id.handler) => {
                    self.out.push(Effect::Redeliver(id.clone()));
                    false
                }
                phase => matches!(phase, Some(Phase::Probation | Phase::RolledBack)),
            }
        });
    }

    /// Whether the version has succeeded: on one node, or on all that take part if each of them runs the handler.
    pub(super) fn has_succeeded(&self, known: &Known, rollout: &Rollout) -> bool {
        let takes_part = |step| !matches!(step, Step::Offline | Step::Unable | Step::Refused);
        let mut results = self.progress(known, rollout).filter(|(_, step, _)| takes_part(*step)).map(|(node, ..)| {
            if *node == known.settings.name {
                return (rollout.runs.has_succeeded(), rollout.runs.failures());
            }
            let line = self.report_of(node).and_then(|report| report.line(&rollout.record.order));
            line.map_or((false, 0), |line| (line.has_succeeded, line.failures))
        });
        if known.settings.handlers.iter().any(|it| it.name == rollout.terms.handler && it.run_on == RunOn::Every) {
            results.all(|(has_succeeded, failures)| has_succeeded && failures == 0)
        } else {
            results.any(|(has_succeeded, _)| has_succeeded)
        }
    }

    /// The phase that follows probation and the reason for it, if it is decided.
    pub(super) fn judge_probation(&self, known: &Known, now: Instant, rollout: &Rollout) -> Option<(Phase, String)> {
        let others = self.heard.keys().filter_map(|node| {
            let line = self.report_of(node)?.line(&rollout.record.order)?;
            Some((line.failures, node, &line.reason))
        });
        let own = (rollout.runs.failures(), &known.settings.name, &rollout.runs.last_failure);
        let all: Vec<_> = others.chain([own]).collect();
        let failures = all.iter().map(|(failures, ..)| *failures).fold(0, u8::saturating_add);
        let (_, node, reason) = all.into_iter().max()?;
        if failures >= MAX_FAILURES {
            return Some((Phase::RolledBack, format!("{node}: {reason}")));
        }
        let is_proven = rollout.runs.proven >= PROVEN_AFTER_RUNS
            && (self.has_succeeded(known, rollout) || now.since(rollout.since) >= PROVEN_AFTER);
        is_proven.then(|| (Phase::Confirmed, String::new()))
    }
}
