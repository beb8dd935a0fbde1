//! The hybrid clock that gives writes their counters.
//!
//! A counter exceeds all that its writer has heard of, so one write from a clock that was ahead puts all later counters
//! ahead of the wall clocks. They must still grow with time, or a partition would be won by the side that writes most
//! often. So each node counts on from the highest counter that it has heard of, at half speed: all nodes keep about the
//! same reading, and the wall clock catches up after twice its error. A node that starts meanwhile learns the reading
//! within a minute.
//!
//! A counter is also at least its writer's wall clock. Of two writes to a key, the one with the higher counter wins. If
//! the counters are equal, the write of the node whose name sorts last wins.

use super::Values;
use crate::boundary::effect::Effect;
use crate::cluster::known::Known;
use crate::protocol::values::MAX_COUNTER;
use crate::types::time::{Instant, Now};

/// While the clock is ahead of the wall clock, a node announces its reading if no node state comes this close to it.
const MAX_ANNOUNCED_LAG: u64 = 10_000;

#[derive(Debug, Default)]
pub(super) struct Clock {
    /// The counter from which the clock runs, and when this node heard of it.
    origin: Option<(u64, Instant)>,
    /// The reading in this node's state.
    pub(super) announced: u64,
}

impl Clock {
    /// Moves the clock forward to `counter` if it is behind, and returns its reading.
    fn advance(&mut self, now: Instant, counter: u64) -> u64 {
        let reading = self.origin.map(|(start, since)| {
            let ticks = u64::try_from(now.since(since).as_millis() / 2).unwrap_or(u64::MAX);
            start.saturating_add(ticks).min(MAX_COUNTER)
        });
        reading.filter(|reading| *reading >= counter).unwrap_or_else(|| {
            self.origin = Some((counter, now));
            counter
        })
    }
}

impl Values {
    /// The highest counter in the store and in the node states, which cover writes that this node has not pulled yet.
    fn highest_counter(&self, known: &Known) -> u64 {
        let announced = known.node_states.iter().filter_map(|node_state| Some(node_state.values?.counter));
        announced.filter(|counter| *counter <= MAX_COUNTER).fold(self.summary.counter, u64::max)
    }

    /// Advances the clock to every counter that this node has heard of, and returns its reading.
    pub(super) fn advance_clock(&mut self, known: &Known, now: Instant) -> u64 {
        self.clock.advance(now, self.highest_counter(known))
    }

    /// Announces the reading for nodes that have started since the latest write, if their wall clocks cannot replace it.
    pub(super) fn announce_clock(&mut self, known: &Known, now: Now) {
        let reading = self.advance_clock(known, now.at);
        if reading > now.wall.0 && reading > self.highest_counter(known) + MAX_ANNOUNCED_LAG {
            self.clock.announced = reading;
            self.out.push(Effect::Announce);
        }
    }
}
