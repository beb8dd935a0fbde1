//! The one deadline of each scope until which an earlier write may still arrive.
//!
//! A request can take effect after its run has failed, or after another node has taken the scope over. So the runner reconciles
//! at the deadline, and a drain counts from the end of that run (`exposure`). Runners report their deadline to all nodes.

use std::collections::BTreeMap;
use std::time::Duration;

use super::RecordStore;
use crate::cluster::known::Known;
use crate::dispatcher::scope::handler_of;
use crate::protocol::node_state::ShortDigest;
use crate::protocol::receipt::{Receipt, Scope};
use crate::protocol::reports::RunReport;
use crate::types::delivery::ScopeKey;
use crate::types::event::{Outcome, RunEnd};
use crate::types::name::AppName;
use crate::types::time::Instant;

/// A provider may carry out a request this long after the run that sent it has ended.
const MARGIN: Duration = Duration::from_secs(5);
/// By then nearly all nodes know a new node state: this is three rounds of gossip.
const HEAR_OF_EACH_OTHER: Duration = Duration::from_millis(600);
/// The assumed `timeout` of a handler that only other nodes have.
const REMOTE_TIMEOUT: Duration = Duration::from_secs(10);
/// Nearly all runs end within this time, however long their `timeout` is.
const USUAL_RUN: Duration = Duration::from_secs(10);
/// No handler's deadline is further away, and no drain reads one that is older.
const MAX_DISTANCE: Duration = Duration::from_secs(600);

#[derive(Debug, Default)]
struct Deadline {
    at: Instant,
    /// Whether it has not been acted on yet.
    is_armed: bool,
    /// An additional reconcile before a distant deadline, so that a long `timeout` does not delay the usual repair.
    early: Option<Instant>,
    /// When this node's last run ended, if it failed. Its retry reconciles anyway.
    failed_at: Option<Instant>,
}

/// By the handler's name and the application.
#[derive(Debug, Default)]
pub(super) struct LateWrites(BTreeMap<(ShortDigest, Option<AppName>), Deadline>);

pub(super) fn timeout(known: &Known, scope: &Scope) -> Duration {
    handler_of(known, scope).map_or(REMOTE_TIMEOUT, |handler| handler.timeout)
}

impl Deadline {
    fn extend(&mut self, now: Instant, at: Instant) {
        if at > self.at.max(now) {
            (self.at, self.is_armed) = (at, true);
        }
    }

    /// Whether a reconcile has become due since the last call.
    fn take_due(&mut self, now: Instant) -> bool {
        let is_due = self.is_armed && self.early.unwrap_or(self.at) <= now;
        if is_due {
            self.early = None;
            self.is_armed = self.at > now;
        }
        is_due
    }
}

impl LateWrites {
    fn entry(&mut self, key: &ScopeKey) -> &mut Deadline {
        self.0.entry((ShortDigest::of_name(&key.handler), key.app.clone())).or_default()
    }

    pub(super) fn deadline(&self, (handler, app): &Scope) -> Option<Instant> {
        self.0.get(&(*handler, Some(app.clone()))).map(|it| it.at)
    }

    /// Takes the deadline from a report, even an outdated one. The report of a failed run has none, but implies one
    /// if the run tried to publish this node.
    pub(super) fn record_report(&mut self, known: &Known, now: Instant, report: &RunReport) {
        let mut attempted = report.states.iter().filter_map(|it| it.state.attempted.as_ref());
        let is_implied = report.failure.is_some() && attempted.any(|members| members.contains(&known.settings.name));
        let implied = is_implied.then(|| timeout(known, &(report.handler, report.app.clone())) + MARGIN);
        if let Some(wait) = report.late_for.max(implied) {
            self.0
                .entry((report.handler, Some(report.app.clone())))
                .or_default()
                .extend(now, now + wait.min(MAX_DISTANCE));
        }
    }

    pub(super) fn poll_timeout(&self) -> Option<Instant> {
        self.0.values().filter(|it| it.is_armed).map(|it| it.early.unwrap_or(it.at)).min()
    }

    /// The scopes whose deadline has just passed.
    pub(super) fn take_due(&mut self, known: &Known, now: Instant) -> Vec<ScopeKey> {
        let mut due = Vec::new();
        self.0.retain(|(tag, app), deadline| {
            let handler = known.settings.handlers.iter().find(|it| ShortDigest::of_name(&it.name) == *tag);
            let is_due = deadline.take_due(now);
            if is_due && deadline.failed_at.is_none() {
                due.extend(handler.map(|it| ScopeKey { handler: it.name.clone(), app: app.clone() }));
            }
            now.since(deadline.at.max(deadline.failed_at.unwrap_or_default())) < MAX_DISTANCE
        });
        due
    }
}

impl RecordStore {
    /// Sets the deadline for the requests that were sent before `at`: after the longest run plus a margin.
    pub(crate) fn await_late_writes(&mut self, known: &Known, at: Instant, key: &ScopeKey) {
        if let Some(handler) = known.handler(key).filter(|handler| !known.mode(handler).is_per_node()) {
            let deadline = self.late_writes.entry(key);
            deadline.extend(known.seen.at, at + handler.timeout + MARGIN);

            let early = at + USUAL_RUN + MARGIN;
            if handler.is_stock_dns() && handler.timeout > USUAL_RUN && early > known.seen.at {
                deadline.early = Some(early);
            }
        }
    }

    /// Prepares for what the previous runner of a scope may have sent. It may start a last run before it hears of this.
    pub(crate) fn take_over(&mut self, known: &Known, now: Instant, key: &ScopeKey) {
        self.await_late_writes(known, now + HEAR_OF_EACH_OTHER, key);
        self.rechecks.inherit(known, now, key);
    }

    /// Doubts a run that was to publish `draft` right after another set, and has found nothing to change.
    ///
    /// Some providers list the zone as it was a moment ago. A server that has just been added and drains again is then missing
    /// from the listing, so the run removes nothing, and the deploy would start while the server is in DNS.
    pub(crate) fn doubt_stale_read(&mut self, known: &Known, key: &ScopeKey, draft: &Receipt, end: &RunEnd) {
        let now = known.seen.at;
        let scope = draft.scope();
        let is_change = known.receipts.get(&scope).is_some_and(|held| held.published != draft.published);

        if is_change && matches!(end, RunEnd::Done { changed: false, .. }) && self.rechecks.has_just_changed(now, key) {
            self.await_late_writes(known, now, key);
        }
    }

    pub(super) fn record_own_run(
        &mut self,
        known: &Known,
        now: Instant,
        key: &ScopeKey,
        end: &RunEnd,
        outcome: Outcome,
    ) {
        let failed_at = &mut self.late_writes.entry(key).failed_at;
        let sent_until = match end {
            RunEnd::Done { .. } => failed_at.take(),
            // No retry follows, and the DNS record is as wrong as before.
            _ if outcome == Outcome::Dead => {
                *failed_at = None;
                Some(now)
            }
            _ => {
                *failed_at = Some(now);
                None
            }
        };
        sent_until.into_iter().for_each(|at| self.await_late_writes(known, at, key));
    }
}
