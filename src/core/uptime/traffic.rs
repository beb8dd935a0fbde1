//! Where the visitors of one application go, according to the recent contents of its DNS records.
//!
//! Visitors spread evenly over the servers of a record, and the ages of their cached records spread evenly over one TTL. So
//! after a write, each server's share moves to its new value in a straight line.

use std::time::Duration;

use crate::types::name::NodeName;
use crate::types::time::Instant;

/// With more writes within one TTL, the oldest count as expired.
const MAX_WRITES: usize = 128;

#[derive(Debug)]
struct Write {
    at: Instant,
    /// The TTL of the content that it replaced.
    ttl: Duration,
    /// Sorted by server. `None` is the fallback.
    shares: Vec<(Option<NodeName>, f64)>,
}

impl Write {
    fn share(&self, server: Option<&NodeName>) -> f64 {
        self.shares.binary_search_by_key(&server, |(it, _)| it.as_ref()).map_or(0.0, |index| self.shares[index].1)
    }

    /// The integral up to `until` of the share of visitors that know of this write, in seconds.
    fn reach(&self, until: Instant) -> f64 {
        let (age, ttl) = (until.since(self.at).as_secs_f64(), self.ttl.as_secs_f64());
        if age < ttl { age * age / ttl / 2.0 } else { age - ttl / 2.0 }
    }
}

#[derive(Debug, Default)]
pub(super) struct Traffic {
    /// All visitors know of the first one.
    writes: Vec<Write>,
    ttl: Duration,
    /// When the contents from before the first recorded one have expired.
    complete_at: Option<Instant>,
}

impl Traffic {
    pub(super) fn record(&mut self, at: Instant, ttl: Duration, shares: Vec<(Option<NodeName>, f64)>) {
        self.complete_at.get_or_insert(at + ttl);
        let ttl = std::mem::replace(&mut self.ttl, ttl);
        if self.writes.last().is_none_or(|last| last.shares != shares) {
            self.writes.push(Write { at, ttl, shares });
            self.writes.drain(..self.writes.len().saturating_sub(MAX_WRITES));
        }
    }

    /// Whether all contents that visitors have at `time` were recorded.
    pub(super) fn is_complete(&self, time: Instant) -> bool {
        self.complete_at.is_some_and(|at| at <= time)
    }

    /// Forgets the contents that no visitor has from `time` on.
    pub(super) fn expire(&mut self, time: Instant) {
        let expired = self.writes.iter().skip(1).take_while(|next| next.at + next.ttl < time).count();
        self.writes.drain(..expired);
    }

    /// The time between `from` and `until`, weighted by the share of visits that went to `server`.
    pub(super) fn visits(&self, server: Option<&NodeName>, from: Instant, until: Instant) -> Duration {
        let base = self.writes.first().map_or(0.0, |first| first.share(server)) * until.since(from).as_secs_f64();
        let change =
            |it: &[Write]| (it[1].share(server) - it[0].share(server)) * (it[1].reach(until) - it[1].reach(from));
        Duration::from_secs_f64((base + self.writes.windows(2).map(change).sum::<f64>()).max(0.0))
    }

    /// Whether a record had `server` at `time`.
    pub(super) fn had(&self, server: Option<&NodeName>, time: Instant) -> Option<bool> {
        let write = self.writes.iter().rfind(|write| write.at < time).or(self.writes.first())?;
        Some(write.share(server) > 0.0)
    }

    /// Whether any visitor may still have `server` at `time`.
    pub(super) fn is_cached(&self, server: Option<&NodeName>, time: Instant) -> bool {
        self.writes.last().is_some_and(|last| last.share(server) > 0.0)
            || self.writes.windows(2).any(|it| it[0].share(server) > 0.0 && time < it[1].at + it[1].ttl)
    }

    /// When `server` first left all records, from `time` on.
    pub(super) fn removal(&self, server: Option<&NodeName>, time: Instant) -> Option<Instant> {
        let removes = |it: &&[Write]| it[1].at >= time && it[0].share(server) > 0.0 && it[1].share(server) == 0.0;
        self.writes.windows(2).find(removes).map(|it| it[1].at)
    }
}
