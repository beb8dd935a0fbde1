//! Serializes the writing requests of all handlers to one origin.
//!
//! One failure starts the handlers of all names in a zone at the same moment, and many DNS servers refuse a write that
//! overlaps another. The lock only avoids such refusals, so a run does not wait for it to the end: a hanging request of
//! one handler must not make the others time out.
//!
//! The lock belongs to a run, not to a request: a guest that starts writes in parallel wants them to overlap.

use std::sync::{Arc, Mutex, PoisonError, Weak};

use picored_core::permissions::policy::Origin;
use tokio::sync::{OnceCell, OwnedMutexGuard};
use tokio::time::{Instant, timeout};

type Lock = tokio::sync::Mutex<()>;

/// The origins that this process is writing to. A lock lives as long as a run holds it or waits for it.
static LOCKS: Mutex<Vec<(Origin, Weak<Lock>)>> = Mutex::new(Vec::new());

/// The locks that one run holds or waits for.
#[derive(Default)]
pub(super) struct WriteLocks(Mutex<Vec<Weak<Claim>>>);

/// A run's claim to one origin's lock. Its parallel writes share the claim, and the last one releases it.
pub(super) struct Claim {
    lock: Arc<Lock>,
    /// `None` if the run gave up waiting.
    guard: OnceCell<Option<OwnedMutexGuard<()>>>,
}

impl WriteLocks {
    /// Waits for the earlier writes of other runs to `origin`, for at most half of the time until `deadline`.
    pub(super) async fn acquire(&self, origin: Origin, deadline: Instant) -> Arc<Claim> {
        let claim = self.claim(lock_of(origin));
        let limit = deadline.saturating_duration_since(Instant::now()) / 2;
        claim.guard.get_or_init(|| async { timeout(limit, claim.lock.clone().lock_owned()).await.ok() }).await;
        claim
    }

    fn claim(&self, lock: Arc<Lock>) -> Arc<Claim> {
        let mut claims = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        claims.retain(|claim| claim.strong_count() > 0);
        let latest = claims.iter().rev().filter_map(Weak::upgrade).find(|claim| Arc::ptr_eq(&claim.lock, &lock));
        // A held lock is referenced by its claim, by the guard and by `lock`. Any other reference is a run that waits,
        // and a new write queues behind that run, so that overlapping writes cannot starve it.
        let is_contended = |claim: &Claim| claim.is_held() && Arc::strong_count(&lock) > 3;
        latest.filter(|claim| !is_contended(claim)).unwrap_or_else(|| {
            let claim = Arc::new(Claim { lock, guard: OnceCell::new() });
            claims.push(Arc::downgrade(&claim));
            claim
        })
    }
}

impl Claim {
    fn is_held(&self) -> bool {
        self.guard.get().is_some_and(Option::is_some)
    }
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
    use std::pin::{Pin, pin};
    use std::task::{Context, Waker};
    use std::time::Duration;

    use super::*;

    #[tokio::test]
    async fn held_lock_delays_only_its_origin_and_not_beyond_the_deadline() {
        let acquire = async |origin: &str| WriteLocks::default().acquire(origin.parse().unwrap(), Instant::now()).await;
        let held = acquire("https://a.example").await;
        assert!(held.is_held());
        assert!(!acquire("https://a.example:443").await.is_held());
        assert!(acquire("https://a.example:8443").await.is_held());
        assert!(acquire("https://b.example").await.is_held());
        drop(held);
        assert!(acquire("https://a.example").await.is_held());
    }

    #[tokio::test]
    async fn a_run_shares_its_lock_until_another_run_waits() {
        fn is_pending(future: Pin<&mut impl Future>) -> bool {
            future.poll(&mut Context::from_waker(Waker::noop())).is_pending()
        }
        let (one, other) = (WriteLocks::default(), WriteLocks::default());
        let deadline = Instant::now() + Duration::from_secs(120);
        let acquire = async |run: &WriteLocks| run.acquire("https://c.example".parse().unwrap(), deadline).await;
        let parallel = [acquire(&one).await, acquire(&one).await];
        assert!(parallel.iter().all(|claim| claim.is_held()));

        let (mut waiting, mut later) = (pin!(acquire(&other)), pin!(acquire(&one)));
        assert!(is_pending(waiting.as_mut()) && is_pending(later.as_mut()));
        drop(parallel);
        let held = waiting.await;
        assert!(held.is_held() && is_pending(later.as_mut()));
        drop(held);
        assert!(later.await.is_held());
    }
}
