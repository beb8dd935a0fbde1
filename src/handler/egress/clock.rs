//! The time that a run has left.
//!
//! The clock stops while the run waits for a file or an action, because the operator's commands have their own timeouts.
//! It jumps ahead for the delays of stubbed replies, so that a test case need not wait for them.

use std::future::pending;
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::{Instant, sleep_until};

/// A run's deadline, which is `None` while the clock is stopped.
pub(crate) struct RunClock(watch::Sender<Option<Instant>>);

impl RunClock {
    pub(super) fn new(deadline: Instant) -> Self {
        Self(watch::Sender::new(Some(deadline)))
    }

    /// Advances the clock without waiting; never returns if that passes the deadline.
    pub(crate) async fn advance(&self, time: Duration) {
        let now = Instant::now();
        let earlier = |deadline: Instant| now + deadline.saturating_duration_since(now).saturating_sub(time);
        self.0.send_modify(|deadline| *deadline = deadline.map(earlier));
        if self.left().is_some_and(|left| left.is_zero()) {
            pending::<()>().await;
        }
    }

    /// Awaits `work` with the clock stopped; never starts it if the deadline has passed.
    pub(super) async fn excluding<T>(&self, work: impl Future<Output = T>) -> T {
        let left = self.left();
        if left.is_some_and(|left| left.is_zero()) {
            pending::<()>().await;
        }
        self.0.send_replace(None);
        let done = work.await;
        self.0.send_replace(left.map(|left| Instant::now() + left));
        done
    }

    /// Waits until the run's time is used up.
    pub(crate) async fn expired(&self) {
        let mut changes = self.0.subscribe();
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
        self.0.borrow().map(|deadline| deadline.saturating_duration_since(Instant::now()))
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
        clock.advance(HOUR).await;
        assert_eq!(clock.excluding(async { clock.left() }).await, None);
        assert!(clock.left().is_some_and(|left| (HOUR / 2..=HOUR).contains(&left)), "{:?}", clock.left());
    }

    #[tokio::test]
    async fn a_run_without_time_gets_no_further() {
        let clock = RunClock::new(Instant::now() + HOUR);
        assert!(!is_ready(clock.expired()) && is_ready(clock.excluding(async {})));
        assert!(!is_ready(clock.advance(2 * HOUR)) && !is_ready(clock.excluding(async {})));
        clock.expired().await;
    }
}
