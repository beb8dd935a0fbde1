//! Whether the outage of the other one of two servers was only a split. The recorder asks.
//!
//! The survivor cannot tell the two apart at first, so it holds the outage back. That time becomes unknown if the other server
//! turns out to have reached the DNS provider meanwhile.
//!
//! With two servers, a split is unknown time if the other server turns out to have read or written the record
//! meanwhile. It can count as an outage of that server if the DNS provider was failing, if a daemon has restarted, or
//! after its first five minutes.

use std::time::Duration;

use crate::types::time::Instant;

/// An outage is held back for at most this long. A crash loses that time too.
pub(super) const MAX_HOLD: Duration = Duration::from_secs(300);

/// The current or the last time in which this node has taken the other server for dead.
#[derive(Debug)]
pub(super) struct Silence {
    pub(super) start: Instant,
    pub(super) end: Instant,
    /// Whether it still lasted at the last sample.
    pub(super) is_open: bool,
    /// The earliest time since the start at which the other server is known to have reached the provider.
    pub(super) active_at: Option<Instant>,
}

impl Silence {
    pub(super) fn record_activity(&mut self, times: impl Iterator<Item = Instant>) {
        let times = self.active_at.into_iter().chain(times);
        self.active_at = times.filter(|at| *at > self.start).min();
    }

    /// Whether it is time to judge it: it has ended, or cannot be held back any longer.
    pub(super) fn is_due(&self, now: Instant) -> bool {
        !self.is_open || self.held_from(now) > self.start
    }

    /// A server that returns may reach the provider just before this node notices it. So the silence must have gone on after
    /// the activity, for `margin` or for as long again as before it.
    pub(super) fn is_split(&self, margin: Duration) -> bool {
        self.active_at.is_some_and(|at| self.end.since(at) >= at.since(self.start).min(margin))
    }

    /// The start of the time that must not be written yet.
    pub(super) fn held_from(&self, now: Instant) -> Instant {
        self.start.max(now - MAX_HOLD)
    }
}
