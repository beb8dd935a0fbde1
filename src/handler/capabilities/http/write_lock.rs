//! Serializes the writing requests of all handlers to one origin.
//!
//! One failure starts the handlers of all names in a zone at the same moment, and many DNS servers refuse a write that
//! overlaps another. The lock only avoids such refusals, so a run does not wait for it to the end: a hanging request of
//! one handler must not make the others time out.

use std::sync::{Arc, Mutex, PoisonError, Weak};

use picored_core::permissions::policy::Origin;
use tokio::sync::OwnedMutexGuard;
use tokio::time::{Instant, timeout};

type Lock = tokio::sync::Mutex<()>;

/// The origins that this process is writing to. A lock lives as long as a request holds it or waits for it.
static LOCKS: Mutex<Vec<(Origin, Weak<Lock>)>> = Mutex::new(Vec::new());

/// Waits for the earlier writes to `origin`, for at most half of the time until `deadline`. Returns `None` if they take
/// longer.
pub(super) async fn acquire(origin: Origin, deadline: Instant) -> Option<OwnedMutexGuard<()>> {
    let limit = deadline.saturating_duration_since(Instant::now()) / 2;
    timeout(limit, lock_of(origin).lock_owned()).await.ok()
}

fn lock_of(origin: Origin) -> Arc<Lock> {
    let mut locks = LOCKS.lock().unwrap_or_else(PoisonError::into_inner);
    locks.retain(|(_, lock)| lock.strong_count() > 0);
    let existing = locks.iter().filter(|(other, _)| *other == origin).find_map(|(_, lock)| lock.upgrade());
    existing.unwrap_or_else(|| {
        let lock = Arc::default();
        locks.push((origin, Arc::downgrade(&lock)));
        lock
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn held_lock_delays_only_its_origin_and_not_beyond_the_deadline() {
        let acquire = |origin: &str| acquire(origin.parse().unwrap(), Instant::now());
        let held = acquire("https://a.example").await.expect("it is free");
        assert!(acquire("https://a.example:443").await.is_none());
        assert!(acquire("https://a.example:8443").await.is_some());
        assert!(acquire("https://b.example").await.is_some());
        drop(held);
        assert!(acquire("https://a.example").await.is_some());
    }
}
