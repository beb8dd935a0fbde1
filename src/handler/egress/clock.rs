//! The time that a run has left.
//!
//! The clock stops while the run waits for a file or an action, because the operator's commands have their own timeouts.
//! It jumps ahead for the delays of stubbed replies, so that a test case need not wait for them. The guest's clocks
//! jump with it.

use std::future::pending;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::{Instant, sleep_until};

pub(crate) struct RunClock {
    /// `None` while the clock is stopped.
    deadline: watch::Sender<Option<Instant>>,
    simulated_nanos: AtomicU64,
}

impl RunClock {
    pub(super) fn new(deadline: Instant) -> Self {
        Self { deadline: watch::Sender::new(Some(deadline)), simulated_nanos: AtomicU64::new(0) }
    }

    /// The simulated time: how far the clock has been advanced without waiting.
    pub(crate) fn simulated(&self) -> Duration {
        Duration::from_nanos(self.simulated_nanos.load(Ordering::Relaxed))
    }

    /// Advances the simulated time to `time`, unless it is later already; never returns if that passes the deadline.
    pub(crate) async fn advance_to(&self, time: Duration) {
        let before = self.simulated_nanos.fetch_max(time.as_nanos().try_into().unwrap_or(u64::MAX), Ordering::Relaxed);
        let step = time.saturating_sub(Duration::from_nanos(before));
        if step.is_zero() {
            return;
        }
        let now = Instant::now();
        let earlier = |deadline: Instant| now + deadline.saturating_duration_since(now).saturating_sub(step);
        self.deadline.send_modify(|deadline| *deadline = deadline.map(earlier));
        self.halt_if_expired().await;
    }

    /// Never returns if the deadline has passed, because the run is about to be ended.
    pub(crate) async fn halt_if_expired(&self) {
        if self.left().is_some_and(|left| left.is_zero()) {
            pending::<()>().await;
        }
    }

    /// Awaits `work` with the clock stopped; never starts it if the deadline has passed.
    pub(super) async fn excluding<T>(&self, work: impl Future<Output = T>) -> T {
        self.halt_if_expired().await;
        let left = self.left();
        self.deadline.send_replace(None);
        let done = work.await;
        self.deadline.send_replace(left.map(|left| Instant::now() + left));
        done
    }

    /// Waits until the run's time is used up.
    pub(crate) async fn expired(&self) {
        let mut changes = self.deadline.subscribe();
        loop {
            let deadline = *changes.borrow_and_update();
            tokio::select! {
                biased;
                _ = changes.changed() => {}
                () = sleep_until(deadline.unwrap_or_else(Instant::now)), if deadline.is_some() => return,
            }
        }
    }

    fn left(&self) -> Option<Duration> {
        self.deadline.borrow().map(|deadline| deadline.saturating_duration_since(Instant::now()))
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::task::{Context, Waker};

    use super::*;

    const HOUR: Duration = Duration::from_secs(3600);

    fn is_ready(future: impl Future) -> bool {
        pin!(future).poll(&mut Context::from_waker(Waker::noop())).is_ready()
    }

    #[tokio::test]
    async fn the_clock_continues_where_it_stopped() {
        let clock = RunClock::new(Instant::now() + 2 * HOUR);
        clock.advance_to(HOUR).await;
        clock.advance_to(HOUR / 2).await;
        assert_eq!(clock.simulated(), HOUR);
        assert_eq!(clock.excluding(async { clock.left() }).await, None);
        assert!(clock.left().is_some_and(|left| (HOUR / 2..=HOUR).contains(&left)), "{:?}", clock.left());
    }

    #[tokio::test]
    async fn a_run_without_time_gets_no_further() {
        let clock = RunClock::new(Instant::now() + HOUR);
        assert!(!is_ready(clock.expired()) && is_ready(clock.excluding(async {})));
        assert!(!is_ready(clock.advance_to(2 * HOUR)) && !is_ready(clock.excluding(async {})));
        clock.expired().await;
    }
}
