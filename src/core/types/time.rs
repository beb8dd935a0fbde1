//! Time in the core: always an argument, never read from a clock.
//!
//! The driver or the simulator reads a clock and passes [`Now`] to every call. Timers stay in here, in one ordered
//! queue. Callers only learn the [`Instant`] at which to call again.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::ops::{Add, Sub};
use std::time::Duration;

use jiff::Timestamp;
use serde::{Deserialize, Serialize};

/// A point on the caller's monotonic clock: the time since an origin of its choice (usually the process's start).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Instant(Duration);

impl Instant {
    /// The instant `since_origin` after the clock's origin.
    pub const fn from_origin(since_origin: Duration) -> Self {
        Self(since_origin)
    }

    /// The time since the clock's origin.
    pub const fn since_origin(self) -> Duration {
        self.0
    }

    /// The point that is `duration` earlier, but not before the clock's origin.
    pub fn before(self, duration: Duration) -> Self {
        Self(self.0.saturating_sub(duration))
    }

    /// The time since `earlier`; zero if that is later.
    pub fn since(self, earlier: Self) -> Duration {
        self.0.saturating_sub(earlier.0)
    }
}

impl Add<Duration> for Instant {
    type Output = Self;
    fn add(self, rhs: Duration) -> Self {
        Self(self.0.saturating_add(rhs))
    }
}

impl Sub<Duration> for Instant {
    type Output = Self;
    fn sub(self, rhs: Duration) -> Self {
        Self(self.0.saturating_sub(rhs))
    }
}

impl Sub for Instant {
    type Output = Duration;
    fn sub(self, rhs: Self) -> Duration {
        self.since(rhs)
    }
}

/// Wall-clock time, in milliseconds since the Unix epoch. For people and for generations, never for ordering events.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Wall(pub u64);

impl Wall {
    /// The time that is `duration` later.
    pub fn after(self, duration: Duration) -> Self {
        Self(self.0.saturating_add(u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)))
    }

    /// The time that is `duration` earlier.
    pub fn before(self, duration: Duration) -> Self {
        Self(self.0.saturating_sub(u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)))
    }

    /// The time since `earlier`; zero if that is later.
    pub fn since(self, earlier: Self) -> Duration {
        Duration::from_millis(self.0.saturating_sub(earlier.0))
    }

    /// RFC 3339 in UTC with milliseconds, as in events.
    pub fn rfc3339(self) -> String {
        // Another node's clock may say anything, and the format ends in the year 9999.
        let millis = i64::try_from(self.0).unwrap_or(i64::MAX);
        let time = Timestamp::from_millisecond(millis).unwrap_or(Timestamp::MAX);
        format!("{time:.3}")
    }

    /// Reads a time in RFC 3339.
    pub fn from_rfc3339(text: &str) -> Option<Self> {
        let time: Timestamp = text.parse().ok()?;
        u64::try_from(time.as_millisecond()).ok().map(Self)
    }
}

/// The current time, as passed to each call.
#[derive(Clone, Copy, Debug, Default)]
pub struct Now {
    /// Monotonic time, for all decisions.
    pub at: Instant,
    /// Wall-clock time, for timestamps in events and logs.
    pub wall: Wall,
}

/// An ordered queue of timers. Timers with the same deadline keep the order in which they were set.
#[derive(Debug)]
pub struct TimerQueue<T> {
    heap: BinaryHeap<Reverse<Entry<T>>>,
    next_seq: u64,
}

#[derive(Debug)]
struct Entry<T> {
    at: Instant,
    seq: u64,
    item: T,
}

impl<T> PartialEq for Entry<T> {
    fn eq(&self, other: &Self) -> bool {
        self.seq == other.seq
    }
}
impl<T> Eq for Entry<T> {}
impl<T> PartialOrd for Entry<T> {
    fn partial_cmp(&self, other: &Self) -> Option<std::cmp::Ordering> {
        Some(self.cmp(other))
    }
}
impl<T> Ord for Entry<T> {
    fn cmp(&self, other: &Self) -> std::cmp::Ordering {
        (self.at, self.seq).cmp(&(other.at, other.seq))
    }
}

impl<T> Default for TimerQueue<T> {
    fn default() -> Self {
        Self { heap: BinaryHeap::new(), next_seq: 0 }
    }
}

impl<T> TimerQueue<T> {
    /// Adds `item`, due at `at`.
    pub fn push(&mut self, at: Instant, item: T) {
        self.heap.push(Reverse(Entry { at, seq: self.next_seq, item }));
        self.next_seq += 1;
    }

    /// The earliest deadline, if anything waits.
    pub fn next_at(&self) -> Option<Instant> {
        self.heap.peek().map(|Reverse(entry)| entry.at)
    }

    /// The first item that is due at `now`, in deadline order.
    pub fn pop_due(&mut self, now: Instant) -> Option<T> {
        if self.next_at()? <= now { self.heap.pop().map(|Reverse(entry)| entry.item) } else { None }
    }

    /// The number of waiting items.
    pub fn len(&self) -> usize {
        self.heap.len()
    }

    /// Whether nothing waits.
    pub fn is_empty(&self) -> bool {
        self.heap.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wall_prints_known_dates() {
        assert_eq!(Wall(0).rfc3339(), "1970-01-01T00:00:00.000Z");
        assert_eq!(Wall(951_782_400_000).rfc3339(), "2000-02-29T00:00:00.000Z");
        assert_eq!(Wall(1_700_000_000_123).rfc3339(), "2023-11-14T22:13:20.123Z");
        assert_eq!(Wall(4_102_444_799_999).rfc3339(), "2099-12-31T23:59:59.999Z");
    }

    #[test]
    fn rfc3339_is_read_back() {
        for day in (0..60_000).step_by(13) {
            let wall = Wall(day * 86_400_000 + 45_296_789);
            assert_eq!(Wall::from_rfc3339(&wall.rfc3339()), Some(wall));
        }
        assert_eq!(Wall::from_rfc3339("1970-01-01T00:00:02Z"), Some(Wall(2000)));
        assert_eq!(Wall(u64::MAX).rfc3339(), "9999-12-30T22:00:00.999Z");
        assert_eq!(Wall::from_rfc3339("1970-01-01 01:00:02+01:00"), Some(Wall(2000)));
        for wrong in ["", "1970-01-01", "1969-12-31T23:59:59.999Z", "2023-02-29T00:00:00.000Z", "2023-01-01T00:00:00"] {
            assert_eq!(Wall::from_rfc3339(wrong), None, "{wrong}");
        }
    }

    #[test]
    fn timers_come_in_deadline_order_and_ties_in_order_of_setting() {
        let at = |ms| Instant::from_origin(Duration::from_millis(ms));
        let mut queue = TimerQueue::default();
        for (ms, name) in [(30, "d"), (10, "a"), (20, "b"), (20, "c")] {
            queue.push(at(ms), name);
        }
        assert_eq!(queue.next_at(), Some(at(10)));
        assert_eq!(queue.pop_due(at(5)), None);
        let mut order = Vec::new();
        while let Some(name) = queue.pop_due(at(30)) {
            order.push(name);
        }
        assert_eq!(order, ["a", "b", "c", "d"]);
        assert!(queue.is_empty());
    }

    #[test]
    fn instants_never_underflow() {
        let early = Instant::from_origin(Duration::from_secs(1));
        let late = early + Duration::from_secs(2);
        assert_eq!(late - early, Duration::from_secs(2));
        assert_eq!(early - late, Duration::ZERO);
        assert_eq!(early + Duration::MAX, Instant::from_origin(Duration::MAX));
    }
}
