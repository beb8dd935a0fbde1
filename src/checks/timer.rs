//! The timer that ends a probe. Tests bring their own, so that a probe reaches its phase however slow the machine is.

use std::pin::Pin;
use std::time::Duration;

use tokio::task::coop::unconstrained;

type Sleep = Pin<Box<dyn Future<Output = ()> + Send>>;

/// A way to wait for a duration.
#[derive(Clone, Copy)]
pub(super) struct Timer(pub(super) fn(Duration) -> Sleep);

impl Timer {
    pub(super) const REAL: Self = Self(|limit| Box::pin(tokio::time::sleep(limit)));

    /// The result of `work`, or `None` if it takes longer than `limit`.
    pub(super) async fn timeout<T>(self, limit: Duration, work: Pin<&mut impl Future<Output = T>>) -> Option<T> {
        // A command that floods its output uses up the task's budget in each poll, and the timer must still fire.
        let expiry = unconstrained(self.0(limit));

        tokio::select! {
            // After a stall of this process, an answer that has arrived meanwhile counts.
            biased;
            result = work => Some(result),
            () = expiry => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use tokio::task::coop::consume_budget;

    use super::*;

    #[tokio::test]
    async fn work_that_never_waits_times_out() {
        let busy = async {
            for _ in 0..10_000_000 {
                consume_budget().await;
            }
        };
        assert_eq!(Timer::REAL.timeout(Duration::ZERO, pin!(busy)).await, None);
    }
}
