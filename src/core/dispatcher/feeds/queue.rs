//! Keeps a feed and the ledger in step. The feed says which events are owed, and the ledger runs them.
//!
//! The ledger may also have events that no feed has: a dead letter that is redelivered, or the queue of an earlier release.
//! The runner adds them to its feed, and other nodes offer them to the runner. So the comparison corrects an outdated one.

use std::collections::BTreeSet;

use super::Pass;
use crate::dispatcher::facts::Context;
use crate::dispatcher::ledger::{DEAD_LETTER_AGE, MAX_ATTEMPTS};
use crate::dispatcher::runners::QUEUE_MOVES_AFTER;
use crate::dispatcher::scheduler::Scheduler;
use crate::protocol::feed::{Fate, Feed, Owed};
use crate::types::delivery::{Delivery, ScopeKey};
use crate::types::event::Outcome;
use crate::types::time::{Instant, Now};

/// The events of feeds in a scope's queue, in their order.
pub(super) fn queued<'a>(scheduler: &'a Scheduler, key: &ScopeKey) -> impl Iterator<Item = &'a Delivery> + use<'a> {
    scheduler.ledger.queued(key).filter(|it| it.is_of_feed())
}

pub(super) fn to_owed(delivery: &Delivery) -> Option<Owed> {
    Owed::new(&delivery.event, delivery.attempt.saturating_sub(1))
}

/// Ends the deliveries of a scope that `is_taken` accepts, because another node has their events.
pub(super) fn hand_over(scheduler: &mut Scheduler, now: Instant, key: &ScopeKey, is_taken: impl Fn(&Delivery) -> bool) {
    scheduler.end_queued(now, key, Outcome::HandedOver, |it| it.is_of_feed() && is_taken(it));
}

/// Removes the dead letters whose event a later retry has delivered.
pub(super) fn settle_letters(scheduler: &mut Scheduler, key: &ScopeKey, feed: &Feed) {
    scheduler.settle_dead_letters(key, |event| Owed::new(event, 0).is_some_and(|it| feed.has_made_up(&it)));
}

/// Drops the events that a dead letter would not outlive either.
pub(super) fn drop_expired(feed: &mut Feed, now: Now) {
    feed.owed.retain(|it| now.wall.since(it.time) < DEAD_LETTER_AGE);
    feed.apply_silent();
}

/// Adds the events that only the ledger has to the feed, in their place. Returns whether there were any.
pub(super) fn adopt_strays(scheduler: &Scheduler, key: &ScopeKey, feed: &mut Feed) -> bool {
    let owed: BTreeSet<_> = feed.owed.iter().map(|it| it.id.as_str()).collect();
    let is_stray = |it: &&Delivery| !owed.contains(it.event.id.as_str());
    let first: Vec<_> = queued(scheduler, key).take_while(is_stray).filter_map(to_owed).collect();
    let last: Vec<_> = queued(scheduler, key).skip_while(is_stray).filter(is_stray).filter_map(to_owed).collect();
    let has_strays = !first.is_empty() || !last.is_empty();
    feed.owed.splice(..0, first);
    feed.owed.extend(last);
    has_strays
}

/// Queues the feed's events that the ledger lacks. Returns whether that has changed the feed.
pub(super) fn enqueue(pass: &Pass<'_>, scheduler: &mut Scheduler, feed: &mut Feed) -> bool {
    let (Pass { cx: Context { known, now, .. }, key, .. }, length) = (*pass, feed.owed.len());
    if scheduler.is_halted(known, key) {
        scheduler.end_queued(now.at, key, Outcome::Cancelled, Delivery::is_of_feed);
        feed.owed.iter_mut().for_each(|it| it.is_silent = true);
        feed.apply_silent();
    }
    let present: BTreeSet<_> = queued(scheduler, key).map(|it| it.event.id.as_str()).collect();
    let missing = feed.owed.iter().filter(|it| !it.is_silent && !present.contains(it.id.as_str()));
    for event in Vec::from_iter(missing.cloned()) {
        let overflow = scheduler.append(known, now, key, event.to_event(), event.tries.saturating_add(1));
        if (QUEUE_MOVES_AFTER + 1..MAX_ATTEMPTS).contains(&event.tries) {
            // Several nodes have failed, so a change of runner must not use up the tries.
            scheduler.ledger.back_off(now.at, key, event.tries, now.wall.since(event.tried));
        }
        overflow.iter().filter_map(to_owed).for_each(|oldest| feed.end(&oldest, Fate::GivenUp));
    }
    feed.owed.len() != length
}
