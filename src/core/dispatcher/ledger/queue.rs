//! Queued deliveries: those that no later run makes up for.
//!
//! They run in the order of their numbers, so one that fails holds back the rest of its scope until it is given up. Only a
//! run that an operator waits for goes first. A `reconcile` is never queued, and gives way to them.

use std::time::Duration;

use super::{Ledger, Line, delivery, pause_after, to_stored};
use crate::types::delivery::{Delivery, ScopeKey};
use crate::types::event::{DeliveryId, Event, Origin, Outcome};
use crate::types::name::HandlerName;
use crate::types::stored_delivery::{LastEnd, StoredDelivery};
use crate::types::time::{Instant, Now};

/// The maximum number of deliveries that wait or run for one handler.
pub const MAX_QUEUED: usize = 1000;

impl Delivery {
    /// Whether it is a queued event about the cluster, and not an operator's run.
    pub fn is_of_feed(&self) -> bool {
        self.is_queued && self.event.origin != Origin::Manual
    }

    /// Whether no try has ended on this node yet.
    pub fn is_untried(&self) -> bool {
        self.last.as_ref().is_none_or(|last| **last == LastEnd::none())
    }

    /// Whether it was a dead letter, and has all its tries again.
    pub fn is_redelivery(&self) -> bool {
        self.attempt == 1 && !self.is_untried() && self.last.as_ref().is_some_and(|last| !last.is_inconclusive())
    }
}

impl Ledger {
    /// Whether `delivery` runs or waits.
    pub fn contains(&self, delivery: &Delivery) -> bool {
        self.lines.get(&delivery.key).is_some_and(|line| {
            let mut first = line.running.iter().chain(line.waiting.iter().map(|(_, it)| it));
            first.any(|it| it.id == delivery.id) || line.backlog.contains_key(&delivery.id.number)
        })
    }

    /// Whether an event of a feed is running in a scope.
    pub fn is_running_feed(&self, key: &ScopeKey) -> bool {
        self.lines.get(key).and_then(|line| line.running.as_ref()).is_some_and(Delivery::is_of_feed)
    }

    /// Pauses a scope for the remaining backoff after `tries` failures. `age` is the time since the last failure.
    pub fn back_off(&mut self, now: Instant, key: &ScopeKey, tries: u32, age: Duration) {
        self.pause(key, now + pause_after(tries).saturating_sub(age));
    }

    /// Queues an event for this try. Returns its id, and the `reconcile` that it replaces.
    pub fn append(
        &mut self,
        now: Instant,
        key: ScopeKey,
        event: Event,
        attempt: u32,
    ) -> (DeliveryId, Option<Delivery>) {
        self.next_number += 1;
        let id = DeliveryId { handler: key.handler.clone(), number: self.next_number };
        let (line, last) = (self.lines.entry(key.clone()).or_default(), Some(Box::new(LastEnd::none())));
        let delivery = Delivery { id: id.clone(), key, event, attempt, since: now, last, is_queued: true };
        (id, line.insert(line.earliest(now), delivery))
    }

    /// Queues a dead letter again with all its tries. Returns the `reconcile` that it replaces.
    pub fn requeue(&mut self, now: Instant, id: &DeliveryId) -> Option<Delivery> {
        let letter = self.dead.remove(self.dead.iter().position(|stored| stored.id() == *id)?);
        let delivery = Delivery { attempt: 1, is_queued: true, ..delivery(now, &letter) };
        self.lines.entry(delivery.key.clone()).or_default().insert(now, delivery)
    }

    /// Lets nothing replace the delivery that waits in a scope.
    pub fn protect_waiting(&mut self, key: &ScopeKey) {
        if let Some((_, delivery)) = self.lines.get_mut(key).and_then(|line| line.waiting.as_mut()) {
            delivery.is_queued = true;
        }
    }

    /// Removes the oldest delivery from the longest backlog of `handler`, if it has too many.
    pub fn overflow(&mut self, handler: &HandlerName) -> Option<Delivery> {
        if self.pending(handler) <= MAX_QUEUED {
            return None;
        }
        Some(self.lines_of_mut(handler).max_by_key(|line| line.backlog.len())?.backlog.pop_first()?.1)
    }

    /// The scopes that have queued deliveries.
    pub fn queues(&self) -> impl Iterator<Item = &ScopeKey> {
        self.lines.iter().filter(|(_, line)| line.queued().next().is_some()).map(|(key, _)| key)
    }

    /// The queued deliveries of a scope, including the one that runs.
    pub fn queued(&self, key: &ScopeKey) -> impl Iterator<Item = &Delivery> + use<'_> {
        self.lines.get(key).into_iter().flat_map(Line::queued)
    }

    /// Removes the queued deliveries of a scope that wait and that `is_over` accepts.
    pub fn remove_queued(
        &mut self,
        now: Instant,
        key: &ScopeKey,
        is_over: impl Fn(&Delivery) -> bool,
    ) -> Vec<Delivery> {
        let Some(line) = self.lines.get_mut(key) else { return Vec::new() };
        let mut removed: Vec<_> = line.backlog.extract_if(.., |_, it| is_over(it)).map(|(_, it)| it).collect();
        if let Some((_, first)) = line.waiting.take_if(|(_, it)| it.is_queued && is_over(it)) {
            removed.insert(0, first);
            line.advance(now);
        }
        removed
    }

    /// Ends the queue of a scope whose handler now writes the whole state. Returns all but the first delivery.
    pub fn collapse(&mut self, now: Instant, key: &ScopeKey) -> Vec<Delivery> {
        let Some(line) = self.lines.get_mut(key) else { return Vec::new() };
        let earliest = line.earliest(now);
        line.running.iter_mut().for_each(|delivery| delivery.is_queued = false);
        line.waiting.iter_mut().for_each(|(due, delivery)| (*due, delivery.is_queued) = (earliest, false));
        std::mem::take(&mut line.backlog).into_values().collect()
    }

    /// The entry to keep on disk for a delivery that waits anywhere in a scope.
    pub fn stored(&self, now: Now, key: &ScopeKey, id: &DeliveryId) -> Option<StoredDelivery> {
        let Some(delivery) = self.lines.get(key)?.backlog.get(&id.number) else { return self.stored_retry(now, key) };
        let last = LastEnd::clone(delivery.last.as_ref()?);
        Some(StoredDelivery { time: now.wall, ..to_stored(delivery, Outcome::Retry, last) })
    }
}

impl Line {
    fn queued(&self) -> impl Iterator<Item = &Delivery> {
        let waiting = self.waiting.iter().map(|(_, delivery)| delivery);
        self.running.iter().chain(waiting).chain(self.backlog.values()).filter(|it| it.is_queued)
    }

    /// Frees the first place. Returns the delivery that had it, unless that is queued and only moves back.
    pub(super) fn vacate(&mut self) -> Option<Delivery> {
        self.is_urgent = false;
        let (_, first) = self.waiting.take()?;
        if first.is_queued { self.backlog.insert(first.id.number, first) } else { Some(first) }
    }

    /// Fills the free first place from the backlog.
    pub(super) fn advance(&mut self, now: Instant) {
        self.is_urgent = false;
        self.waiting = self.backlog.pop_first().map(|(_, next)| (self.earliest(now), next));
    }

    /// Puts a delivery in its place, and returns the one that it replaces.
    pub(super) fn insert(&mut self, due: Instant, delivery: Delivery) -> Option<Delivery> {
        let stays_first = |first: &Delivery| self.is_urgent || first.is_queued && first.id < delivery.id;
        if delivery.is_queued && self.waiting.as_ref().is_some_and(|(_, first)| stays_first(first)) {
            return self.backlog.insert(delivery.id.number, delivery);
        }
        if delivery.is_queued && self.backlog.keys().next().is_some_and(|older| *older < delivery.id.number) {
            return self.backlog.insert(delivery.id.number, delivery);
        }
        let replaced = self.vacate();
        self.waiting = Some((due, delivery));
        replaced
    }

    /// Lets a queued delivery wait for its next try. A `reconcile` that came during its run goes first, so that it gets an
    /// outcome.
    pub(super) fn retry(&mut self, due: Instant, delivery: Delivery) {
        match &mut self.waiting {
            Some((first_due, first)) if !first.is_queued && !self.is_urgent => {
                *first_due = due;
                self.backlog.insert(delivery.id.number, delivery);
            }
            _ => drop(self.insert(due, delivery)),
        }
    }
}
