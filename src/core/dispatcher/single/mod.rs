//! Handlers with files, actions or values. Such a handler has one scope, whatever its applications, so its runs never
//! overlap. `changes` queues its runs; this module decides when they may start and what they read.
//!
//! The first change of a burst runs at once. After a run that changed something or failed, the scope pauses, so that
//! further changes share one run. Without a majority, a node may be wrong about every other member. It then runs the
//! handler only for a changed value, and with the members and published sets of its previous run.
//!
//! Such a handler works for its own node, unless it has `run_on = "one"`. It is therefore not in the node state and needs no
//! agreement. Only a lasting fault is gossiped (`faults`), and a draining node asks the others about their files (`proxies`).

mod changes;
mod faults;
mod proxies;
mod recovery;
mod rolling;
mod stale;
mod value_result;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use self::faults::Fault;
use self::proxies::{Listed, listed_in};
use self::recovery::Recovery;
use crate::boundary::effect::TurnNews;
use crate::cluster::known::Known;
use crate::config::{Access, Handler};
use crate::dispatcher::facts::Context;
use crate::dispatcher::ledger::Backoff;
use crate::dispatcher::scheduler::Scheduler;
use crate::dispatcher::scope::{backoff_of, follow_config};
use crate::dispatcher::snapshot::{granted_values, snapshot, with_revision};
use crate::dispatcher::versions::Versions;
use crate::protocol::node_state::ShortDigest;
use crate::types::delivery::{Delivery, ScopeKey};
use crate::types::event::{Outcome, RunEnd, StopReason};
use crate::types::name::{HandlerName, NodeName, ValueKey};
use crate::types::proven::ProvenByHandler;
use crate::types::snapshot::{Snapshot, Value};
use crate::types::time::Instant;

/// The pause after the first run of a burst. It doubles while the burst lasts.
const FIRST_PAUSE: Duration = Duration::from_millis(500);
const MAX_PAUSE: Duration = Duration::from_secs(2);

/// A run that has ended.
#[derive(Debug)]
struct Ended {
    /// The values that it read.
    values: BTreeMap<ValueKey, Value>,
    /// The text of its outcome, or why it failed.
    text: String,
}

/// The recent runs of a handler with a single scope, under its present config.
#[derive(Debug, Default)]
struct Runs {
    /// The snapshot of the latest run.
    started: Option<Arc<Snapshot>>,
    /// The latest run that succeeded, unless it had nothing to do for the values of the one before.
    done: Option<Ended>,
    /// The latest run, if it failed.
    failed: Option<Ended>,
    /// Whether the latest run is known to have failed without a failed action. After a restart, or on a new runner, that
    /// is not known.
    may_retry_late: bool,
    /// The id of the event whose run has failed last, and the actions that have succeeded in its tries.
    done_actions: (String, BTreeSet<ShortDigest>),
    /// Whether a run has succeeded without a warning.
    has_worked: bool,
    fault: Option<Fault>,
    /// Whether a run has ended as `busy`, and none has finished since.
    is_deferred: bool,
    /// Whether the latest run could use rolling actions.
    has_turn: bool,
    /// The endpoints that its files may have: those of the last run that brought them up to date, and of all later runs.
    /// `None` until there has been such a run.
    listed: Option<Listed>,
    recovery: Recovery,
    pause: Duration,
    paused_until: Instant,
}

#[derive(Debug, Default)]
struct Book {
    watch: changes::Watch,
    runs: Runs,
}

#[derive(Debug, Default)]
pub(crate) struct SingleScopes {
    books: BTreeMap<HandlerName, Book>,
    proven: ProvenByHandler,
    turns: TurnNews,
    /// The members in maintenance about which this node asks the proxies.
    inquiries: BTreeMap<NodeName, proxies::Inquiry>,
}

impl SingleScopes {
    pub(super) fn new(proven: ProvenByHandler) -> Self {
        Self { proven, ..Self::default() }
    }

    pub(super) fn follow_config(&mut self, known: &Known) {
        follow_config(known, &mut self.books);
    }

    /// Forgets the runs of a handler that has another config.
    pub(super) fn start_over(&mut self, handler: &HandlerName) {
        self.books.insert(handler.clone(), Book::default());
    }

    pub(super) const fn turns(&self) -> &TurnNews {
        &self.turns
    }

    /// The end that counts for the run of `handler` that has just ended, and what a failure is counted against.
    pub(super) fn judge_end(
        &mut self,
        known: &Known,
        scheduler: &mut Scheduler,
        handler: &HandlerName,
        end: RunEnd,
    ) -> (RunEnd, Backoff) {
        let key = ScopeKey { handler: handler.clone(), app: None };
        let has_turn = self.books.get(handler).is_some_and(|book| book.runs.has_turn);
        let recovering =
            known.handler(&key).filter(|it| known.mode(it).has_recovery && scheduler.ledger.is_running(&key));
        let has_recovered = recovering.is_some() && matches!(end, RunEnd::Done { .. });
        let end = match recovering {
            Some(handler) => self.end_recovery(known, scheduler, handler, end),
            None => end,
        };
        // A rolling deploy stops at its first failure.
        let backoff = if has_turn && known.scope_mode(&key).is_some_and(|it| it.is_deploy) && !end.is_inconclusive() {
            Backoff::None
        } else if has_recovered || recovering.is_some_and(|it| self.is_recovery_urgent(&scheduler.versions, it)) {
            Backoff::OfRecovery
        } else {
            backoff_of(known, handler)
        };
        (end, backoff)
    }

    /// Whether a run of a handler with a single scope may start now.
    pub(super) fn may_start(&self, cx: Context<'_>, handler: &Handler) -> bool {
        let Context { known, facts, .. } = cx;
        if !(handler.values.is_empty() || facts.are_values_settled) {
            return false;
        }
        let runs = self.books.get(&handler.name).map(|book| &book.runs).filter(|runs| runs.started.is_some());
        if !known.mode(handler).is_per_node() || handler.has_access(Access::Network) {
            return facts.may_start && facts.is_decided;
        }
        if facts.has_quorum {
            // A node's own files follow a decision at once. If no majority confirms it, the next run corrects them. The
            // decision may also arrive before this node sees its reason, and then looks as if another were to come.
            let mut sets = runs.and_then(|runs| runs.started.as_ref()).into_iter().flat_map(|run| &run.apps);
            let has_decision = sets.any(|(app, set)| facts.governor.wanted(app).is_some_and(|it| it != set.endpoints));
            return facts.may_start && (facts.is_stable || has_decision);
        }
        let values = granted_values(facts, handler);
        let is_owed = |runs: &Runs| runs.done.as_ref().map_or(!values.is_empty(), |done| done.values != values);
        known.is_ready() && runs.is_some_and(is_owed)
    }

    /// What a run of `handler` would read now.
    fn current_snapshot(&self, cx: Context<'_>, handler: &Handler) -> Snapshot {
        match self.books.get(&handler.name).and_then(|book| book.runs.started.as_deref()) {
            Some(previous) if !cx.facts.has_quorum || self.has_frozen_view(cx.known, handler) => {
                with_revision(Snapshot { values: granted_values(cx.facts, handler), ..previous.clone() })
            }
            _ => snapshot(cx, handler, None),
        }
    }

    /// Returns the snapshot for a run of a handler with a single scope that starts now, and whether it is a recovery.
    pub(super) fn start(&mut self, cx: Context<'_>, versions: &Versions, handler: &Handler) -> (Arc<Snapshot>, bool) {
        let snapshot = Arc::new(self.current_snapshot(cx, handler));
        if let Some(book) = self.books.get_mut(&handler.name) {
            book.watch.seen = Some(snapshot.clone());
        }
        debug_assert!(cx.known.mode(handler).has_single_scope(), "other handlers read a snapshot for each scope");
        let restricted = self.start_recovery(cx.known, versions, handler);
        if let Some(book) = self.books.get_mut(&handler.name) {
            book.runs.started = Some(snapshot.clone());
            book.runs.listed.iter_mut().for_each(|listed| listed.extend(listed_in(&snapshot)));
        }
        restricted.map_or((snapshot, false), |restricted| (restricted, true))
    }

    /// Records the end of a run, if its handler has a single scope, and pauses the scope.
    pub(super) fn end(
        &mut self,
        known: &Known,
        scheduler: &mut Scheduler,
        now: Instant,
        delivery: &Delivery,
        end: &RunEnd,
    ) {
        let Some(runs) = self.books.get_mut(&delivery.key.handler).map(|book| &mut book.runs) else { return };
        let Some(snapshot) = &runs.started else { return };
        let ended = Some(Ended { values: snapshot.values.clone(), text: end.text().to_owned() });
        runs.is_deferred |= matches!(end, RunEnd::Stopped(StopReason::Busy, _));
        if !end.is_inconclusive() {
            runs.is_deferred = false;
            runs.fault = Fault::after(runs.fault.take(), now, end);
            runs.has_worked |= runs.fault.is_none();
            if let RunEnd::Done { changed, .. } = end {
                if *changed || runs.done.as_ref().is_none_or(|done| done.values != snapshot.values) {
                    runs.done = ended;
                }
                runs.failed = None;
                let has_files = known.scope_mode(&delivery.key).is_some_and(|mode| mode.maintains_files);
                if has_files && end.attribute("stale") != Some("true") {
                    runs.listed = Some(listed_in(snapshot).collect());
                }
            } else {
                runs.failed = ended;
            }
        }
        if !matches!(end, RunEnd::Done { changed: false, .. }) {
            let is_burst = delivery.since < runs.paused_until + runs.pause;
            runs.pause = if is_burst { MAX_PAUSE.min(runs.pause * 2) } else { FIRST_PAUSE };
            runs.paused_until = now + runs.pause;
            scheduler.ledger.pause(&delivery.key, runs.paused_until);
        }
        if scheduler.is_halted(known, &delivery.key)
            && let Some(waiting) = scheduler.ledger.withdraw(&delivery.key)
        {
            scheduler.end(waiting, Outcome::Cancelled, None, Duration::ZERO);
        }
        if let Some(handler) = known.handler(&delivery.key).filter(|it| known.mode(it).has_recovery) {
            self.hurry_recovery(scheduler, now, handler);
        }
        self.end_rolling(scheduler, now, &delivery.key.handler, end);
    }
}
