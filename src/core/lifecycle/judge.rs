//! Judges a new version by its runs. "If the new version fails" in `docs/handlers.md` states the rule.
//!
//! If a handler has files, actions or values, or gets no `reconcile`, only the node that ran its previous version knows
//! whether that version was failing.

use std::time::Duration;

use crate::config::{Access, Handler};
use crate::types::event::{EventKind, RunEnd, StopReason};
use crate::types::time::Instant;

/// A version is proven when this many runs have handled a real event or changed something.
const PROVEN_AFTER_RUNS: u8 = 10;
/// On a quiet cluster, any successful run proves it after this time.
pub(crate) const PROVEN_AFTER: Duration = Duration::from_secs(24 * 3600);
/// For how long timeouts and retries may be the fault of a provider.
const PROVIDER_OUTAGE: Duration = Duration::from_secs(90);
/// The same for a handler that only writes files and runs actions.
const LOCAL_OUTAGE: Duration = Duration::from_secs(15);

/// The terms on which a version is judged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Probation {
    /// When the version took over.
    pub since: Instant,
    /// Whether the handler had no version before. Then one successful run is enough.
    pub is_first_version: bool,
    /// Whether picored may go back by itself.
    pub has_way_back: bool,
    /// Whether each server runs the handler, and it works on another one.
    pub works_elsewhere: bool,
}

/// What becomes of a version on probation.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Verdict {
    /// Its runs do not tell yet.
    #[default]
    Open,
    /// It works.
    Proven,
    /// It has failed for this reason, and its fallback takes over.
    RollBack(String),
    /// It has failed for this reason, but there is nothing better.
    Stays(String),
}

/// A run on this node that has ended.
#[derive(Clone, Copy, Debug)]
pub struct Run<'a> {
    /// The kind of its event.
    pub kind: EventKind,
    /// How it ended.
    pub end: &'a RunEnd,
    /// When it started.
    pub started: Instant,
    /// Whether its retry stands for an uncaught exception, which is a script's trap.
    pub is_crash: bool,
}

/// What is known about the runs of one version.
#[derive(Clone, Debug, Default)]
pub(super) struct Runs {
    /// When one last succeeded, on any node.
    succeeded: Option<Instant>,
    /// How many have handled a real event or changed something on this node.
    useful: u8,
    /// This node's failures since the last success.
    failure: Option<Failure>,
    /// Whether other nodes have failed repeatedly since then.
    fails_elsewhere: bool,
    /// Whether the version has passed its probation on another node.
    is_proven_elsewhere: bool,
}

#[derive(Clone, Debug)]
struct Failure {
    /// When the first failed run ended, and when the last one started.
    first: Instant,
    last: Instant,
    /// Whether another try cannot help, so that the version is to blame.
    is_final: bool,
    /// Whether it is a trap on a real event, about which an idle `reconcile` on this node says nothing.
    needs_useful_run: bool,
    reason: String,
}

impl Runs {
    pub(super) fn record(&mut self, now: Instant, Run { kind, end, started, is_crash }: Run<'_>) {
        let is_final = match end {
            RunEnd::Done { changed, .. } => {
                let is_useful = *changed || kind != EventKind::Reconcile;
                let trap = self.failure.take().filter(|failure| failure.needs_useful_run && !is_useful);
                self.record_success(now);
                (self.useful, self.failure) = (self.useful.saturating_add(u8::from(is_useful)), trap);
                return;
            }
            // Neither a provider's pause nor a run that this node has stopped says anything about the version.
            RunEnd::RetryAfter(..) | RunEnd::Stopped(StopReason::Fenced | StopReason::Busy, _) => return,
            RunEnd::Retry(_) | RunEnd::Stopped(StopReason::Timeout | StopReason::Load | StopReason::Host, _) => {
                is_crash
            }
            RunEnd::Permanent(_) | RunEnd::Stopped(..) => true,
        };
        if self.failure.as_ref().is_none_or(|failure| is_final || !failure.is_final) {
            let first = self.failure.as_ref().map_or(now, |failure| failure.first);
            let reason = format!("{kind}: {}: {}", end.word(), end.text());
            let needs_useful_run = is_final && !matches!(end, RunEnd::Permanent(_)) && kind != EventKind::Reconcile;
            self.failure = Some(Failure { first, last: started, is_final, needs_useful_run, reason });
        }
    }

    pub(super) fn record_success(&mut self, now: Instant) {
        (self.succeeded, self.failure, self.fails_elsewhere) = (Some(now), None, false);
    }

    pub(super) const fn record_failures_elsewhere(&mut self) {
        self.fails_elsewhere = true;
    }

    pub(super) const fn record_proof_elsewhere(&mut self) {
        self.is_proven_elsewhere = true;
    }

    /// Whether a run has failed since the last success.
    pub(super) const fn has_failed(&self) -> bool {
        self.fails_elsewhere || self.failure.is_some()
    }

    /// Another node has found that the version fails.
    pub(super) fn record_rejection(&mut self, now: Instant, reason: String) {
        self.failure = Some(Failure { first: now, last: now, is_final: true, needs_useful_run: false, reason });
    }

    /// Whether a run has succeeded, and none has failed since.
    pub(super) const fn works(&self) -> bool {
        self.succeeded.is_some() && self.failure.is_none()
    }

    /// Whether the latest runs have failed. One timeout or retry is not enough.
    pub(super) fn is_failing(&self) -> bool {
        self.fails_elsewhere || self.failure.as_ref().is_some_and(|it| it.is_final || it.last > it.first)
    }
}

pub(super) fn judge(handler: &Handler, probation: &Probation, runs: &Runs) -> Verdict {
    let is_local = handler.has_access(Access::Machine) && !handler.has_access(Access::Network);
    let outage = if is_local { LOCAL_OUTAGE } else { PROVIDER_OUTAGE };
    let counts = |it: &Failure| it.is_final || it.last.since(it.first) >= outage && !probation.works_elsewhere;
    let proves = |at: Instant| {
        probation.is_first_version || runs.useful >= PROVEN_AFTER_RUNS || at.since(probation.since) >= PROVEN_AFTER
    };
    match &runs.failure {
        Some(failure) if counts(failure) && probation.has_way_back => Verdict::RollBack(failure.reason.clone()),
        Some(failure) if counts(failure) => Verdict::Stays(failure.reason.clone()),
        None if runs.is_proven_elsewhere || runs.succeeded.is_some_and(proves) => Verdict::Proven,
        _ => Verdict::Open,
    }
}
