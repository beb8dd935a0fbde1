//! Stops a run that may no longer act. It is checked before each connection, and again before sending.
//!
//! A run may write only while its node is the leader or has just heard from the leader, and only before its deadline.
//! Otherwise another node may have written something newer. Both times use a clock that continues while the machine is
//! suspended or the process is stalled. A run that was fenced once stays fenced. The driver renews the node's right to
//! act.
//!
//! Waiting for a file or an action moves the deadline only if each node runs the handler for itself. Otherwise the next
//! leader relies on the deadline to know when the last request of this run has been sent.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use picored_core::config::{Handler, RunOn};
use tokio::time::Instant;

use crate::sys::uptime::uptime;

/// A deadline that is noticed this late passed during a stall.
const STALL_THRESHOLD: Duration = Duration::from_secs(1);
const STOOD_STILL: &str = "its deadline passed while it stood still";
const WAITED_TOO_LONG: &str = "with run_on = \"one\", requests must be sent within `timeout`, which passed during a file's \
                               commands or an action: raise `timeout` in this [[handler]]";
const CONNECTED: &str = "the receiver answers again; the unreachable servers get one more probe before it is told";
const NO_LEADER: &str = "this server is not the leader, and has not heard from it for a moment";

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
    until: Instant,
    deadline: Duration,
    /// How long the run has waited for files, actions and memory.
    waited_ms: AtomicU64,
    /// The part of that time which moves the deadline of any run.
    postponed_ms: AtomicU64,
    /// Whether the run acts for the whole cluster, so that another node may take its place.
    is_for_cluster: bool,
    right: Arc<Right>,
    struck: OnceLock<&'static str>,
}

impl Fence {
    /// The fence of a run that starts now and may take `wall`.
    pub(crate) fn new(wall: Duration, right: Arc<Right>) -> Self {
        let (until, deadline) = (Instant::now() + wall, uptime() + wall);
        let (waited_ms, postponed_ms) = Default::default();
        Self { until, deadline, waited_ms, postponed_ms, is_for_cluster: true, right, struck: OnceLock::new() }
    }

    /// The fence of a run of `handler` that starts now.
    pub(crate) fn of_run(handler: &Handler, right: Arc<Right>) -> Self {
        Self { is_for_cluster: handler.run_on == RunOn::One, ..Self::new(handler.timeout, right) }
    }

    /// The deadline for requests on the runtime's clock.
    pub(crate) fn until(&self) -> Instant {
        self.until + self.extension()
    }

    /// Records that the run has waited this long for a file or an action.
    pub(super) fn record_wait(&self, time: Duration) {
        self.waited_ms.fetch_add(u64::try_from(time.as_millis()).unwrap_or(0), Ordering::Relaxed);
    }

    /// Moves the deadline. Not for a run that publishes for the cluster, whose deadline the next leader relies on.
    pub(super) fn postpone(&self, time: Duration) {
        self.record_wait(time);
        self.postponed_ms.fetch_add(u64::try_from(time.as_millis()).unwrap_or(0), Ordering::Relaxed);
    }

    fn waited(&self) -> Duration {
        Duration::from_millis(self.waited_ms.load(Ordering::Relaxed))
    }

    fn extension(&self) -> Duration {
        let postponed = Duration::from_millis(self.postponed_ms.load(Ordering::Relaxed));
        if self.is_for_cluster { postponed } else { self.waited() }
    }

    /// Fails with the reason if the run may not send a request. After one failure it always fails.
    pub(crate) fn check(&self) -> Result<(), &'static str> {
        let now = uptime();
        if now > self.deadline + self.extension() {
            let reason = if now > self.deadline + self.waited() { STOOD_STILL } else { WAITED_TOO_LONG };
            return Err(self.struck.get_or_init(|| reason));
        }
        self.check_right()
    }

    /// Fails with the reason if the run may not start a write or an action on this node. Only a run for the whole cluster
    /// needs the leader for that.
    pub(crate) fn check_runner(&self) -> Result<(), &'static str> {
        if self.is_for_cluster { self.check_right() } else { Ok(()) }
    }

    fn check_right(&self) -> Result<(), &'static str> {
        if self.right.holds() { self.struck().map_or(Ok(()), Err) } else { Err(self.struck.get_or_init(|| NO_LEADER)) }
    }

    /// Stops a run that was only to find out whether it can connect.
    pub(super) fn strike_connected(&self) {
        self.struck.get_or_init(|| CONNECTED);
    }

    /// Why the run was fenced, if it was.
    pub(crate) fn struck(&self) -> Option<&'static str> {
        self.struck.get().copied()
    }

    /// The reason for a timeout, if the whole process was stalled.
    pub(crate) fn stood_still(&self) -> Option<&'static str> {
        (uptime() > self.deadline + self.waited() + STALL_THRESHOLD).then_some(STOOD_STILL)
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

    /// The fence of a run whose deadline passed while it waited for an action.
    fn after_long_action(is_for_cluster: bool, right: Arc<Right>) -> Fence {
        let fence = Fence { deadline: Duration::ZERO, is_for_cluster, ..Fence::new(Duration::ZERO, right) };
        fence.record_wait(uptime() + Duration::from_secs(3600));
        fence
    }

    #[test]
    fn an_action_gives_more_time_for_requests_only_to_a_run_for_its_own_node() {
        let right = Arc::new(Right::forever());
        let own = after_long_action(false, right.clone());
        assert_eq!((own.check(), own.until() > Instant::now()), (Ok(()), true));
        let shared = after_long_action(true, right);
        assert_eq!((shared.check_runner(), shared.stood_still()), (Ok(()), None));
        assert_eq!((shared.check(), shared.until() > Instant::now()), (Err(WAITED_TOO_LONG), false));
    }

    #[test]
    fn without_the_leader_a_run_for_its_own_node_may_only_act_locally() {
        let right = Arc::new(Right::forever());
        right.extend(Duration::ZERO);
        let own = after_long_action(false, right.clone());
        assert_eq!((own.check_runner(), own.check()), (Ok(()), Err(NO_LEADER)));
        assert_eq!(after_long_action(true, right).check_runner(), Err(NO_LEADER));
    }
}
