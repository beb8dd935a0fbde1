//! The ledger of deliveries: each event for a handler ends with exactly one outcome.
//!
//! A scope of a handler runs one delivery at a time. A delivery without an application overlaps with no other of its
//! handler. Otherwise two runs could write the same DNS record at once.
//!
//! If every run writes the whole state, a newer event replaces an older one that still waits (its outcome is `superseded`).
//! The events of other handlers are *queued*: they wait in order, and nothing replaces them (`queue`).
//!
//! A failed delivery is tried again with exponential backoff and jitter, or when the handler asked for it, up to
//! [`MAX_ATTEMPTS`] times in all. A delivery that a new config no longer needs ends as `cancelled`, but a run may
//! finish. A delivery that was given up stays as a dead letter for a while, the newest [`DEAD_LETTERS`] of each
//! handler.
//!
//! With [`Backoff::OfScope`] the count and the pause outlast the delivery, until a run succeeds or [`Ledger::reset`] is
//! called. Once the scope has failed [`MAX_ATTEMPTS`] times, each further delivery gets one try.

mod dead;
mod queue;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use rand::RngExt;

pub use self::dead::{DEAD_LETTER_AGE, DEAD_LETTERS};
pub use self::queue::MAX_QUEUED;
use crate::types::delivery::{Delivery, ScopeKey};
use crate::types::event::{DeliveryId, Event, EventKind, Outcome, RunEnd, StopReason};
use crate::types::name::HandlerName;
use crate::types::stored_delivery::{LastEnd, StoredDelivery};
use crate::types::time::{Instant, Now, Wall};

/// After this many tries, about four minutes, a delivery is given up. The next event, or `reconcile`, starts again.
pub const MAX_ATTEMPTS: u32 = 16;
const FIRST_BACKOFF: Duration = Duration::from_secs(1);
/// The longest backoff: a provider that is back gets the next run within half a minute.
const MAX_BACKOFF: Duration = Duration::from_secs(20);
/// The pause between the single tries of a scope that has used up its attempts.
const EXHAUSTED_BACKOFF: Duration = Duration::from_secs(60);
/// A delivery that waits for a turn runs again after this time, unless [`Ledger::hurry`] starts it before.
const BUSY_PAUSE: Duration = Duration::from_secs(300);
/// The longest pause that a handler can ask for.
const MAX_RETRY_AFTER: Duration = Duration::from_secs(3600);
/// The time between the starts of two retries of a handler that does not publish, however many scopes it has.
const RETRY_SPACING: Duration = Duration::from_millis(250);
/// The maximum number of parallel runs of one handler: each may use all the memory that a run may have.
const MAX_CONCURRENT_RUNS: usize = 4;

/// What a failed run is counted against.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Backoff {
    /// Its delivery. A newer event runs at once, and has all its tries.
    OfDelivery,
    /// Its scope. A newer event waits for the retry's time, and continues its count.
    OfScope,
    /// The same for a run that has held a change back, or that a recovery run must follow. It is never the last.
    OfRecovery,
    /// Its scope, which has used up its attempts with it.
    None,
}

#[derive(Debug, Default)]
struct Line {
    running: Option<Delivery>,
    /// The current run is not tried again, because its handler was removed.
    is_last_try: bool,
    waiting: Option<(Instant, Delivery)>,
    /// Whether an operator waits for that delivery, so that it stays first.
    is_urgent: bool,
    /// The queued deliveries behind that one, by number.
    backlog: BTreeMap<u64, Delivery>,
    /// The provider asked for a pause, or changes are being coalesced: this scope runs nothing before.
    paused_until: Instant,
    /// The failures in a row that were counted against the scope, and the end of their pause.
    failures: u32,
    retry_at: Instant,
    /// Whether the failures were reset during the current run, so that its own failure does not count.
    is_reset: bool,
}

/// All deliveries of this node.
#[derive(Debug, Default)]
pub struct Ledger {
    lines: BTreeMap<ScopeKey, Line>,
    /// The scopes with a run in progress. There are few, however many deliveries wait.
    running: BTreeMap<DeliveryId, ScopeKey>,
    next_number: u64,
    /// The handlers that have one run at a time.
    serial: BTreeSet<HandlerName>,
    /// The dead letters, oldest first.
    dead: Vec<Arc<StoredDelivery>>,
}

/// A delivery that runs or waits.
#[derive(Debug)]
pub enum Pending<'l> {
    /// It is running.
    Running(&'l Delivery),
    /// It waits until this time, and until its line is free.
    Waiting(&'l Delivery, Instant),
}

impl Ledger {
    /// Queues `event`. Returns the waiting delivery that it replaces, which ends as superseded.
    ///
    /// If another delivery already waits, a `reconcile` is dropped, as it adds nothing.
    pub fn offer(&mut self, now: Instant, key: ScopeKey, event: Event) -> Option<Delivery> {
        if event.kind == EventKind::Reconcile && self.waiting(&key).is_some() {
            return None;
        }
        self.replace(now, key, event)
    }

    /// Like [`Self::offer`], but a `reconcile` replaces the waiting delivery too.
    pub fn replace(&mut self, now: Instant, key: ScopeKey, event: Event) -> Option<Delivery> {
        let due = self.lines.get(&key).map_or(now, |line| line.earliest(now));
        self.put(now, due, key, event).1
    }

    /// The scope in which this delivery is running.
    pub fn running_scope(&self, id: &DeliveryId) -> Option<&ScopeKey> {
        self.running.get(id)
    }

    /// The delivery with this id, if it is running.
    pub fn running(&self, id: &DeliveryId) -> Option<&Delivery> {
        self.lines.get(self.running.get(id)?)?.running.as_ref()
    }

    /// Starts no delivery of this scope before `until`.
    pub fn pause(&mut self, key: &ScopeKey, until: Instant) {
        if let Some(line) = self.lines.get_mut(key) {
            line.paused_until = line.paused_until.max(until);
            line.waiting.iter_mut().for_each(|(due, _)| *due = until.max(*due));
        }
    }

    /// Queues `event` for a caller that waits for its run. It runs as soon as the line is free, whatever waited there
    /// and whatever pause was asked for. Returns its id and the delivery that it replaces.
    pub fn offer_at_once(&mut self, now: Instant, key: ScopeKey, event: Event) -> (DeliveryId, Option<Delivery>) {
        self.lines.get_mut(&key).into_iter().for_each(Line::reset);
        let result = self.put(now, now, key.clone(), event);
        self.lines.entry(key).or_default().is_urgent = true;
        result
    }

    fn put(&mut self, now: Instant, due: Instant, key: ScopeKey, event: Event) -> (DeliveryId, Option<Delivery>) {
        self.next_number += 1;
        let id = DeliveryId { handler: key.handler.clone(), number: self.next_number };
        let line = self.lines.entry(key.clone()).or_default();
        let before = line.vacate();
        let last = before.as_ref().and_then(|before| before.last.clone());
        line.waiting = Some((
            due,
            Delivery { id: id.clone(), key, event, attempt: line.failures + 1, since: now, last, is_queued: false },
        ));
        (id, before)
    }

    /// The number of deliveries of `handler` that run or wait.
    pub fn pending(&self, handler: &HandlerName) -> usize {
        let lines = self.lines_of(handler).map(|(_, line)| line);
        lines
            .map(|line| usize::from(line.running.is_some()) + usize::from(line.waiting.is_some()) + line.backlog.len())
            .sum()
    }

    /// The handlers that have lines, found without visiting each line.
    fn handlers(&self) -> impl Iterator<Item = &HandlerName> {
        let last = self.lines.keys().next_back().map(|key| &key.handler);
        std::iter::successors(last, |handler| Some(&self.lines.range(..first_scope(handler)).next_back()?.0.handler))
    }

    fn lines_of<'l>(&'l self, handler: &'l HandlerName) -> impl Iterator<Item = (&'l ScopeKey, &'l Line)> {
        self.lines.range(first_scope(handler)..).take_while(move |(key, _)| key.handler == *handler)
    }

    fn lines_of_mut<'l>(&'l mut self, handler: &'l HandlerName) -> impl Iterator<Item = &'l mut Line> {
        let lines = self.lines.range_mut(first_scope(handler)..);
        lines.take_while(move |(key, _)| key.handler == *handler).map(|(_, line)| line)
    }

    /// All deliveries that run or wait, sorted by scope.
    pub fn all_pending(&self) -> impl Iterator<Item = Pending<'_>> {
        self.lines.values().flat_map(|line| {
            let waiting = line.waiting.as_ref().map(|(due, delivery)| Pending::Waiting(delivery, *due));
            let due = line.waiting.as_ref().map(|(due, _)| *due).unwrap_or_default();
            let backlog = line.backlog.values().map(move |delivery| Pending::Waiting(delivery, due));
            line.running.as_ref().map(Pending::Running).into_iter().chain(waiting).chain(backlog)
        })
    }

    /// The delivery that waits in a line.
    pub fn waiting(&self, key: &ScopeKey) -> Option<&Delivery> {
        self.lines.get(key)?.waiting.as_ref().map(|(_, delivery)| delivery)
    }

    /// The delivery that waits first in each line.
    pub fn first_waiting(&self) -> impl Iterator<Item = &Delivery> {
        self.lines.values().filter_map(|line| Some(&line.waiting.as_ref()?.1))
    }

    /// When the next delivery is due, of those that could start and that `may_start` lets through.
    pub fn poll_timeout(&self, may_start: impl Fn(&ScopeKey) -> bool) -> Option<Instant> {
        self.next(may_start).map(|(due, _)| due)
    }

    /// Like [`Self::poll_timeout`], with the scope of that delivery.
    pub fn next(&self, may_start: impl Fn(&ScopeKey) -> bool) -> Option<(Instant, &ScopeKey)> {
        let mut best: Option<((Instant, u64), &ScopeKey)> = None;
        let with_room = self.handlers().filter(|handler| !self.is_full(handler));
        for (key, line) in with_room.flat_map(|handler| self.lines_of(handler)) {
            let Some((due, delivery)) = &line.waiting else { continue };
            let rank = (*due, delivery.id.number);
            // In an outage thousands may wait, so the costly questions are asked only of those that could be next.
            if best.is_none_or(|(best, _)| rank < best) && self.is_free(key) && may_start(key) {
                best = Some((rank, key));
            }
        }
        best.map(|((due, _), key)| (due, key))
    }

    /// Whether a delivery of `key` can start: no run overlaps with it, and its handler does not run too much already.
    pub fn is_free(&self, key: &ScopeKey) -> bool {
        let overlaps = |other: &ScopeKey| other.app == key.app || other.app.is_none() || key.app.is_none();
        !self.is_full(&key.handler) && !self.runs_of(&key.handler).any(overlaps)
    }

    fn is_full(&self, handler: &HandlerName) -> bool {
        let limit = if self.serial.contains(handler) { 1 } else { MAX_CONCURRENT_RUNS };
        self.runs_of(handler).count() >= limit
    }

    /// The scopes in which `handler` is running.
    fn runs_of(&self, handler: &HandlerName) -> impl Iterator<Item = &ScopeKey> {
        let id = |number| DeliveryId { handler: handler.clone(), number };
        self.running.range(id(0)..=id(u64::MAX)).map(|(_, key)| key)
    }

    /// Lets `handler` have one run at a time.
    pub fn set_serial(&mut self, handler: &HandlerName) {
        self.serial.insert(handler.clone());
    }

    /// Forgets that for the handlers that are gone.
    pub fn retain_serial(&mut self, is_present: impl Fn(&HandlerName) -> bool) {
        self.serial.retain(is_present);
    }

    /// The selected scopes whose retry after a rate limit waits, because another such retry is running. Together, their
    /// reads would use up the limit before any of them has written.
    pub fn behind_rate_limit(&self, is_selected: impl Fn(&ScopeKey) -> bool) -> Vec<ScopeKey> {
        let is_limited =
            |it: &&Delivery| it.last.as_deref().is_some_and(LastEnd::is_retry_after) && is_selected(&it.key);
        if !self.running.keys().filter_map(|id| self.running(id)).any(|it| is_limited(&it)) {
            return Vec::new();
        }
        self.first_waiting().filter(is_limited).map(|it| it.key.clone()).collect()
    }

    /// Delays the other retries of `handler`, because one has just started.
    pub fn space_retries(&mut self, now: Instant, handler: &HandlerName) {
        for (due, _) in
            self.lines_of_mut(handler).filter_map(|line| line.waiting.as_mut()).filter(|(_, it)| it.attempt > 1)
        {
            *due = (now + RETRY_SPACING).max(*due);
        }
    }

    /// Starts the next delivery that `may_start` lets through, if one is due. It runs until [`Ledger::finish`] or
    /// [`Ledger::hand_over`] ends it.
    pub fn start(&mut self, now: Instant, may_start: impl Fn(&ScopeKey) -> bool) -> Option<Delivery> {
        let (_, key) = self.next(may_start).filter(|(due, _)| *due <= now)?;
        self.start_in(now, key.clone())
    }

    /// Starts the delivery that waits in a scope which [`Self::next`] has chosen.
    pub fn start_in(&mut self, now: Instant, key: ScopeKey) -> Option<Delivery> {
        let line = self.lines.get_mut(&key)?;
        let (due, mut delivery) = line.waiting.take()?;
        line.advance(now);
        (delivery.since, delivery.attempt) = (due, delivery.attempt.max(line.failures + 1));
        (line.is_last_try, line.is_reset) = (false, false);
        line.running = Some(delivery.clone());
        self.running.insert(delivery.id.clone(), key);
        Some(delivery)
    }

    /// Records the event with which a started delivery runs, so that its retries and its outcome have the same.
    pub fn update_event(&mut self, delivery: &Delivery) {
        if let Some(running) = self.lines.get_mut(&delivery.key).and_then(|line| line.running.as_mut()) {
            running.event.clone_from(&delivery.event);
        }
    }

    /// Ends a delivery that was started and turned out to be another node's, or no longer needed.
    pub fn hand_over(&mut self, delivery: &Delivery) {
        self.running.remove(&delivery.id);
        if let Some(line) = self.lines.get_mut(&delivery.key) {
            line.running = None;
        }
    }

    /// Cancels the deliveries that a new config no longer needs, as `is_gone` says. Returns the waiting ones. Running
    /// ones may finish, and their line stays taken until then.
    pub fn cancel(&mut self, is_gone: impl Fn(&ScopeKey) -> bool) -> Vec<Delivery> {
        let mut cancelled = Vec::new();
        for (_, line) in self.lines.iter_mut().filter(|(key, _)| is_gone(key)) {
            cancelled.extend(line.waiting.take().map(|(_, delivery)| delivery));
            cancelled.extend(std::mem::take(&mut line.backlog).into_values());
            line.is_last_try = true;
        }
        self.lines.retain(|key, line| line.running.is_some() || !is_gone(key));
        cancelled
    }

    /// Forgets the failures of `handler`, because it has a new value, config or version, and retries its deliveries now.
    /// A pause that the handler asked for still holds.
    pub fn reset(&mut self, now: Instant, handler: &HandlerName) {
        self.lines_of_mut(handler).for_each(Line::reset);
        self.hurry(now, handler);
    }

    /// Ends the current backoff of a scope, but keeps its count of failures.
    pub fn skip_backoff(&mut self, now: Instant, key: &ScopeKey) {
        self.lines.get_mut(key).into_iter().for_each(|line| line.retry_at = now);
        self.hurry(now, &key.handler);
    }

    /// Lets the deliveries of `handler` start as soon as their scopes allow.
    pub fn hurry(&mut self, now: Instant, handler: &HandlerName) {
        for line in self.lines_of_mut(handler) {
            let earliest = line.earliest(now);
            line.waiting.iter_mut().for_each(|(due, _)| *due = earliest.min(*due));
        }
    }

    /// Whether a run is in progress in a scope.
    pub fn is_running(&self, key: &ScopeKey) -> bool {
        self.lines.get(key).is_some_and(|line| line.running.is_some())
    }

    /// Whether a scope has used up its attempts.
    pub fn is_exhausted(&self, key: &ScopeKey) -> bool {
        self.lines.get(key).is_some_and(|line| line.failures >= MAX_ATTEMPTS)
    }

    /// Removes the delivery that waits in a scope, unless it is queued.
    pub fn withdraw(&mut self, key: &ScopeKey) -> Option<Delivery> {
        self.lines.get_mut(key)?.waiting.take_if(|(_, it)| !it.is_queued).map(|(_, delivery)| delivery)
    }

    /// Ends a run. Returns the delivery and its outcome; `None` if no such run is known.
    pub fn finish(
        &mut self,
        now: Instant,
        id: &DeliveryId,
        (end, backoff): (&RunEnd, Backoff),
        rng: &mut impl RngExt,
    ) -> Option<(Delivery, Outcome)> {
        let line = self.lines.get_mut(&self.running.remove(id)?)?;
        let delivery = line.running.take()?;
        let outcome = line.after(now, &delivery, (end, backoff), rng);
        if line.is_last_try && line.waiting.is_none() {
            self.lines.remove(&delivery.key);
        }
        Some((delivery, outcome))
    }

    /// The entry to keep on disk for a delivery that waits for another try.
    pub fn stored_retry(&self, now: Now, key: &ScopeKey) -> Option<StoredDelivery> {
        let line = self.lines.get(key)?;
        let (due, delivery) = line.waiting.as_ref()?;
        let last = LastEnd::clone(delivery.last.as_ref()?);
        let time = now.wall.after(due.since(now.at));
        let paused = line.paused_until >= *due && *due > now.at;
        Some(StoredDelivery { time, paused, ..to_stored(delivery, Outcome::Retry, last) })
    }

    /// Gives no new delivery this number or a lower one.
    pub fn reserve_number(&mut self, number: u64) {
        self.next_number = self.next_number.max(number);
    }

    /// Restores a delivery that was persisted before a restart. A retry waits for its time again, and replaces the
    /// waiting delivery, which is returned. Its time is a time of day, and the clock may have been set. So a retry
    /// never waits longer than the longest pause of its kind.
    pub fn restore(&mut self, now: Now, stored: StoredDelivery, backoff: Backoff) -> Option<Delivery> {
        self.reserve_number(stored.number);
        if stored.outcome != Outcome::Retry {
            self.dead.push(Arc::new(stored));
            return None;
        }
        // The short pause in which changes are coalesced is stored like the one that a provider has asked for.
        let is_requested = stored.paused && stored.last.is_retry_after();
        let at_most = if is_requested { MAX_RETRY_AFTER } else { MAX_BACKOFF };
        let due = now.at + stored.time.since(now.wall).min(at_most);
        let delivery = delivery(now.at, &stored);
        let line = self.lines.entry(delivery.key.clone()).or_default();
        if stored.paused {
            line.paused_until = due;
        }
        if backoff == Backoff::OfScope && stored.attempt > 1 {
            (line.failures, line.retry_at) = (stored.attempt - 1, due);
        }
        line.insert(due, delivery)
    }
}

/// The scope of `handler` that sorts before its others.
fn first_scope(handler: &HandlerName) -> ScopeKey {
    ScopeKey { handler: handler.clone(), app: None }
}

fn to_stored(delivery: &Delivery, outcome: Outcome, last: LastEnd) -> StoredDelivery {
    let Delivery { id, event, attempt, .. } = delivery;
    StoredDelivery {
        handler: id.handler.clone(),
        number: id.number,
        event: event.kind,
        event_id: event.id.clone(),
        app: delivery.key.app.clone(),
        event_app: event.app.clone().filter(|_| delivery.key.app.is_none()),
        member: event.member.clone(),
        happened: event.time,
        attempt: *attempt,
        time: Wall::default(),
        paused: false,
        is_queued: delivery.is_queued,
        attributes: if delivery.is_queued { event.attributes.clone() } else { Vec::new() },
        outcome,
        last,
    }
}

/// The delivery that was stored.
pub fn delivery(since: Instant, stored: &StoredDelivery) -> Delivery {
    let key = ScopeKey { handler: stored.handler.clone(), app: stored.app.clone() };
    let (attempt, last) = (stored.attempt, Some(Box::new(stored.last.clone())));
    Delivery { id: stored.id(), key, event: stored.to_event(), attempt, since, last, is_queued: stored.is_queued }
}

impl Line {
    /// When a new delivery may start.
    fn earliest(&self, now: Instant) -> Instant {
        now.max(self.paused_until).max(self.retry_at)
    }

    fn reset(&mut self) {
        if std::mem::take(&mut self.failures) > 0 {
            self.waiting.iter_mut().for_each(|(_, delivery)| delivery.attempt = 1);
        }
        (self.retry_at, self.is_reset) = (Instant::default(), true);
    }

    /// The outcome of a delivery whose run ended with `end`. A retry waits in this line again.
    fn after(
        &mut self,
        now: Instant,
        delivery: &Delivery,
        (end, backoff): (&RunEnd, Backoff),
        rng: &mut impl RngExt,
    ) -> Outcome {
        let wait = match end {
            RunEnd::Done { .. } => {
                self.reset();
                return Outcome::Done;
            }
            RunEnd::Permanent(_) if backoff == Backoff::OfDelivery => return Outcome::Permanent,
            RunEnd::RetryAfter(wait, _) => {
                let wait = Duration::min(*wait, MAX_RETRY_AFTER);
                self.paused_until = now + wait;
                // A short pause must neither flood the receiver nor use up the tries of an event.
                wait.max(if delivery.is_queued { pause_after(delivery.attempt) } else { FIRST_BACKOFF })
            }
            RunEnd::Stopped(StopReason::Busy, _) => BUSY_PAUSE,
            _ => pause_after(delivery.attempt).mul_f64(rng.random_range(0.8..=1.2)),
        };
        // A fenced run is no try either, unless it may have run an action, which must not repeat forever.
        let is_busy = matches!(
            (end, backoff),
            (RunEnd::Stopped(StopReason::Busy, _), _) | (RunEnd::Stopped(StopReason::Fenced, _), Backoff::OfDelivery)
        );
        let is_last = !is_busy
            && backoff != Backoff::OfRecovery
            && (delivery.attempt >= MAX_ATTEMPTS || backoff == Backoff::None);
        let counts = backoff != Backoff::OfDelivery && !self.is_reset && !is_busy;
        if counts {
            (self.failures, self.retry_at) = match is_last {
                true => (MAX_ATTEMPTS.max(delivery.attempt), now + EXHAUSTED_BACKOFF),
                false => (delivery.attempt, now + wait),
            };
        }
        let earliest = self.paused_until.max(self.retry_at);
        if let Some((due, newer)) = &mut self.waiting {
            *due = earliest.max(*due);
            if !newer.is_queued {
                newer.attempt = self.failures + 1;
            }
        }
        let last = Some(Box::new(LastEnd::new(end)));
        match (end, &mut self.waiting) {
            (RunEnd::Permanent(_), _) => Outcome::Permanent,
            // It was given up before, and has its dead letter.
            _ if is_last && delivery.is_queued && delivery.attempt > MAX_ATTEMPTS && backoff == Backoff::OfDelivery => {
                Outcome::Superseded
            }
            _ if delivery.is_queued && (is_last || self.is_last_try) => Outcome::Dead,
            _ if delivery.is_queued => {
                self.retry(
                    now + wait,
                    Delivery { attempt: delivery.attempt + u32::from(!is_busy), last, ..delivery.clone() },
                );
                Outcome::Retry
            }
            (_, Some((_, newer))) if newer.is_queued => Outcome::Superseded,
            (_, Some(_)) if counts && is_last => Outcome::Dead,
            (_, Some((_, newer))) => {
                newer.last = last;
                Outcome::Superseded
            }
            (_, None) if self.is_last_try => Outcome::Cancelled,
            (_, None) if is_last => Outcome::Dead,
            (_, None) => {
                self.waiting = Some((
                    now + wait,
                    Delivery { attempt: delivery.attempt + u32::from(!is_busy), last, ..delivery.clone() },
                ));
                Outcome::Retry
            }
        }
    }
}

fn pause_after(attempt: u32) -> Duration {
    FIRST_BACKOFF.saturating_mul(1 << (attempt - 1).min(16)).min(MAX_BACKOFF)
}

#[cfg(test)]
mod tests;
