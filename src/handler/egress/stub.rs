//! Which calls of a run really leave the daemon, and the simulated time of those that do not.
//!
//! The decision is made here for all capabilities. Each capability supplies its own stubbed replies.

use std::future::pending;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use picored_core::config::case::Case;
use tokio::sync::Notify;
use tokio::time::Instant;

/// The purpose of a run.
#[derive(Clone)]
pub(crate) enum Mode {
    /// The component describes itself. Nothing is granted.
    Describe,
    /// A real delivery.
    Live,
    /// Reads are sent, because the writes depend on them. Writes are only recorded.
    DryRun,
    /// A trial of the config. The first call notifies the caller, which then ends the run.
    Preflight(Arc<Notify>),
    /// A test case supplies every reply.
    Case(Arc<Case>),
}

impl Mode {
    /// Call this first whenever the guest attempts a call to the outside, granted or not.
    pub(crate) fn record_attempt(&self) {
        if let Self::Preflight(first_call) = self {
            first_call.notify_one();
        }
    }

    /// Whether a granted call gets a stubbed reply instead of leaving the daemon.
    pub(crate) fn stubs(&self, is_write: bool) -> bool {
        match self {
            Self::Live => false,
            Self::DryRun => is_write,
            Self::Describe | Self::Preflight(_) | Self::Case(_) => true,
        }
    }
}

/// Charges the delays of stubbed replies to a run's deadline, without waiting for them.
pub(crate) struct SimulatedClock {
    deadline: Instant,
    skipped_ms: AtomicU64,
    expired: Notify,
}

impl SimulatedClock {
    pub(super) fn new(deadline: Instant) -> Self {
        Self { deadline, skipped_ms: AtomicU64::new(0), expired: Notify::new() }
    }

    /// Advances the run's simulated clock; never returns if that passes the deadline.
    pub(crate) async fn advance(&self, time: Duration) {
        let time = u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
        let skipped = self.skipped_ms.fetch_add(time, Ordering::Relaxed) + time;
        if Instant::now() + Duration::from_millis(skipped) >= self.deadline {
            self.expired.notify_one();
            pending::<()>().await;
        }
    }

    /// Waits until simulated delays have used up the run's time.
    pub(crate) async fn expired(&self) {
        self.expired.notified().await;
    }
}
