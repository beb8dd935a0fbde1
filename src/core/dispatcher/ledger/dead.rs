//! Dead letters: the deliveries that were given up, until an operator redelivers them or they expire.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use super::{Ledger, delivery, to_stored};
use crate::types::delivery::{Delivery, ScopeKey};
use crate::types::event::{DeliveryId, Outcome, RunEnd};
use crate::types::name::HandlerName;
use crate::types::stored_delivery::{LastEnd, StoredDelivery};
use crate::types::time::{Instant, Wall};

/// The number of dead letters that are kept of each handler, the newest ones.
pub const DEAD_LETTERS: usize = 32;
/// Dead letters are kept no longer than this.
pub const DEAD_LETTER_AGE: Duration = Duration::from_secs(72 * 3600);

impl Ledger {
    /// Keeps a delivery that was given up as a dead letter, with its outcome and the end of its last try.
    pub fn persist_dead_letter(
        &mut self,
        now: Wall,
        delivery: &Delivery,
        outcome: Outcome,
        end: &RunEnd,
    ) -> Arc<StoredDelivery> {
        let stored = Arc::new(StoredDelivery { time: now, ..to_stored(delivery, outcome, LastEnd::new(end)) });
        self.dead.push(stored.clone());
        stored
    }

    /// Drops the dead letters that are too old or too many, and returns their ids.
    pub fn expire(&mut self, now: Wall) -> Vec<DeliveryId> {
        let mut kept: BTreeMap<HandlerName, usize> = BTreeMap::new();
        for stored in &self.dead {
            *kept.entry(stored.handler.clone()).or_default() += 1;
        }
        let goes = |stored: &mut Arc<StoredDelivery>| {
            let kept = kept.entry(stored.handler.clone()).or_default();
            let goes = *kept > DEAD_LETTERS || now.since(stored.time) >= DEAD_LETTER_AGE;
            *kept -= usize::from(goes);
            goes
        };
        self.dead.extract_if(.., goes).map(|stored| stored.id()).collect()
    }

    /// The dead letters, oldest first.
    pub fn dead(&self) -> &[Arc<StoredDelivery>] {
        &self.dead
    }

    /// Queues a dead letter again, due at once and with all its tries. Returns `None` if a delivery already waits,
    /// because that one is newer.
    pub fn redeliver(&mut self, now: Instant, id: &DeliveryId) -> Option<ScopeKey> {
        let place = self.dead.iter().position(|stored| stored.id() == *id)?;
        let delivery = Delivery { attempt: 1, is_queued: false, ..delivery(now, &self.dead[place]) };
        let key = delivery.key.clone();
        let line = self.lines.entry(key.clone()).or_default();
        if line.waiting.is_some() {
            return None;
        }
        line.reset();
        line.waiting = Some((now, delivery));
        self.dead.remove(place);
        Some(key)
    }

    /// Removes the dead letters that `is_settled` accepts, and returns their ids.
    pub fn remove_dead(&mut self, is_settled: impl Fn(&StoredDelivery) -> bool) -> Vec<DeliveryId> {
        self.dead.extract_if(.., |it| is_settled(it)).map(|it| it.id()).collect()
    }
}
