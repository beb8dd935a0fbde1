//! The visitors of a site: the yardstick by which picored is compared with a fixed record.
//!
//! Visitors spread evenly over the servers of the record that they have, and the ages of their records spread evenly over
//! one TTL. They try one server once. A server serves at most its capacity. Above that a queue builds up, in which
//! its checks wait too. A fallback is not simulated, and counts as serving all that it gets.

use std::collections::VecDeque;
use std::time::Duration;

use picored_core::types::time::Instant;

use crate::machine::Machine;

/// Visits are counted in steps of this length.
pub(crate) const STEP: Duration = Duration::from_millis(250);
/// Visitors give up after this many seconds, which bounds a queue.
const MAX_QUEUE: f64 = 5.0;

/// The machines of a record. `None` is the fallback.
pub(crate) type Record = Vec<Option<usize>>;

/// The shares of all visits that were served, from 0 to 1.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Served {
    /// With the record that picored maintains.
    pub picored: f64,
    /// With a record that always has the servers of the healthy site.
    pub fixed: f64,
}

/// How a machine treats requests. By default it serves any number.
pub(crate) struct Load {
    /// The share of the usual demand that it can serve.
    pub(crate) capacity: f64,
    /// The share of its requests that fail, whatever the demand.
    pub(crate) errors: f64,
    /// How many seconds a request waits.
    pub(crate) queue: f64,
}

impl Default for Load {
    fn default() -> Self {
        Self { capacity: f64::INFINITY, errors: 0.0, queue: 0.0 }
    }
}

/// The sums of the visits in all steps.
#[derive(Default)]
struct Counts {
    all: f64,
    picored: f64,
    fixed: f64,
    time: Duration,
}

pub(crate) struct Visitors {
    pub(crate) ttl: Duration,
    /// The number of visits, relative to the usual one.
    pub(crate) demand: f64,
    fixed: Vec<usize>,
    /// The records that some visitors still have, oldest first, each with the time of its write.
    records: VecDeque<(Instant, Record)>,
    counted_until: Instant,
    counts: Counts,
    /// Visits before this time are left out of the count.
    pub(crate) excused_until: Instant,
}

impl Visitors {
    pub(crate) fn new(now: Instant, ttl: Duration, fixed: Vec<usize>) -> Self {
        let (records, counts) = Default::default();
        Self { ttl: ttl.max(STEP), demand: 1.0, fixed, records, counted_until: now, counts, excused_until: now }
    }

    pub(crate) fn on_written(&mut self, now: Instant, record: Record) {
        self.records.push_back((now, record));
    }

    /// Counts the visits until `now`. There are none before the first record.
    pub(crate) fn advance(&mut self, now: Instant, machines: &mut [Machine]) {
        while self.counted_until + STEP <= now {
            self.counted_until = self.counted_until + STEP;
            if !self.records.is_empty() && self.counted_until > self.excused_until {
                self.step(machines);
            }
        }
    }

    fn step(&mut self, machines: &mut [Machine]) {
        let expired = |written: Instant| self.counted_until.since(written).div_duration_f64(self.ttl).min(1.0);
        while self.records.get(1).is_some_and(|(written, _)| expired(*written) == 1.0) {
            self.records.pop_front();
        }
        let (mut visits, mut with_newer) = (vec![0.0; machines.len()], 0.0);
        for (index, (written, record)) in self.records.iter().enumerate().rev() {
            let with_this_or_newer = if index == 0 { 1.0 } else { expired(*written) };
            let each = self.demand * (with_this_or_newer - with_newer) / record.len() as f64;
            with_newer = with_this_or_newer;
            for server in record {
                *server.map_or(&mut self.counts.picored, |machine| &mut visits[machine]) += each;
            }
        }
        for (machine, visits) in machines.iter_mut().zip(visits) {
            self.counts.picored += served(machine, visits);
            let growth = STEP.as_secs_f64() * (visits / machine.load.capacity - 1.0);
            machine.load.queue =
                if accepts(machine) { (machine.load.queue + growth).clamp(0.0, MAX_QUEUE) } else { 0.0 };
        }
        let each = self.demand / self.fixed.len() as f64;
        self.counts.fixed += self.fixed.iter().map(|machine| served(&machines[*machine], each)).sum::<f64>();
        self.counts.all += self.demand;
        self.counts.time += STEP;
    }

    /// The shares since the count began. `None` without any visit.
    pub(crate) fn served(&self) -> Option<Served> {
        let Counts { all, picored, fixed, .. } = self.counts;
        (all > 0.0).then(|| Served { picored: picored / all, fixed: fixed / all })
    }

    /// The visits that were not served, in seconds of the usual demand.
    pub(crate) fn lost(&self) -> f64 {
        (self.counts.all - self.counts.picored) * STEP.as_secs_f64()
    }

    pub(crate) const fn counted_time(&self) -> Duration {
        self.counts.time
    }

    pub(crate) fn restart_count(&mut self) {
        self.counts = Counts::default();
    }
}

/// Cuts between the servers do not keep visitors from reaching them.
fn accepts(machine: &Machine) -> bool {
    let is_open = !machine.is_hidden && !machine.has_closed_port && !machine.is_offline;
    (machine.is_there() || machine.outlives_daemon) && machine.serves() && is_open
}

fn served(machine: &Machine, visits: f64) -> f64 {
    if accepts(machine) { visits.min(machine.load.capacity) * (1.0 - machine.load.errors) } else { 0.0 }
}
