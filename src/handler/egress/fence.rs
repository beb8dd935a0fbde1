//! Stops a run that may no longer act. It is checked before each connection, and again before sending.
//!
//! A run may write only while its node is the leader or has just heard from the leader, and only before its deadline.
//! Otherwise another node may have written something newer. Both times use a clock that continues while the machine is
//! suspended or the process is stalled. A run that was fenced once stays fenced. The driver renews the node's right to
//! act.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use tokio::time::Instant;

use crate::sys::uptime::uptime;

/// A deadline that is noticed this late passed during a stall.
const STALL_THRESHOLD: Duration = Duration::from_secs(1);
const STOOD_STILL: &str = "its deadline passed while it stood still";
const NO_LEADER: &str = "this node is not the leader, and has not heard from it for a moment";

/// Until when a node may act for its cluster, on the machine's clock.
#[derive(Debug)]
pub(crate) struct Right(AtomicU64);

impl Right {
    /// For a host without a cluster.
    pub(crate) const fn forever() -> Self {
        Self(AtomicU64::new(u64::MAX))
    }

    pub(crate) fn extend(&self, until: Duration) {
        self.0.store(u64::try_from(until.as_millis()).unwrap_or(u64::MAX), Ordering::Relaxed);
    }

    fn holds(&self) -> bool {
        uptime() < Duration::from_millis(self.0.load(Ordering::Relaxed))
    }
}

/// One run's right to act.
#[derive(Debug)]
pub(crate) struct Fence {
    /// The run's deadline on the runtime's clock.
    pub(crate) until: Instant,
    deadline: Duration,
    right: Arc<Right>,
    struck: OnceLock<&'static str>,
}

impl Fence {
    /// The fence of a run that starts now and may take `wall`.
    pub(crate) fn new(wall: Duration, right: Arc<Right>) -> Self {
        let (until, deadline) = (Instant::now() + wall, uptime() + wall);
        Self { until, deadline, right, struck: OnceLock::new() }
    }

    /// Fails with the reason if the run may not act. After one failure it always fails.
    pub(crate) fn check(&self) -> Result<(), &'static str> {
        let reason = if uptime() > self.deadline {
            STOOD_STILL
        } else if !self.right.holds() {
            NO_LEADER
        } else {
            return self.struck().map_or(Ok(()), Err);
        };
        Err(self.struck.get_or_init(|| reason))
    }

    /// Why the run was fenced, if it was.
    pub(crate) fn struck(&self) -> Option<&'static str> {
        self.struck.get().copied()
    }

    /// The reason for a timeout, if the whole process was stalled.
    pub(crate) fn stood_still(&self) -> Option<&'static str> {
        (uptime() > self.deadline + STALL_THRESHOLD).then_some(STOOD_STILL)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_run_that_was_stopped_once_may_never_act_again() {
        let right = Arc::new(Right::forever());
        let fence = Fence::new(Duration::from_secs(3600), right.clone());
        assert_eq!((fence.check(), fence.struck(), fence.stood_still()), (Ok(()), None, None));
        right.extend(uptime());
        assert_eq!((fence.check(), fence.struck()), (Err(NO_LEADER), Some(NO_LEADER)));
        right.extend(uptime() + Duration::from_secs(3600));
        assert_eq!(fence.check(), Err(NO_LEADER), "another node may have written meanwhile");
        assert_eq!(Fence::new(Duration::from_secs(3600), right).check(), Ok(()));
    }

    #[test]
    fn a_run_that_is_late_may_not_act() {
        let mut fence = Fence::new(Duration::ZERO, Arc::new(Right::forever()));
        fence.deadline = Duration::ZERO;
        assert_eq!((fence.check(), fence.stood_still()), (Err(STOOD_STILL), Some(STOOD_STILL)));
    }
}
