//! Visitors for the first application that has a DNS record, the faults that depend on them, and
//! [`Invariant::NoWorseThanFixed`].

use std::time::Duration;

use picored_core::config::{App, Mode};
use picored_core::types::time::Instant;

use super::Simulation;
use crate::handlers::Role;
use crate::oracle::Invariant;
use crate::provider;
use crate::trace::What;
use crate::visitors::{STEP, Served, Visitors};

/// The invariant applies to faults of at least this many TTLs.
const MIN_TTLS: u32 = 10;
/// The share of all visits that picored may lose while it finds out that a removal does not help.
const MAX_LOSS: f64 = 0.05;

impl Simulation {
    /// The application that visitors use, and its TTL.
    fn visited(&self) -> Option<(&App, Duration)> {
        self.template.apps.iter().find_map(|app| {
            let handler = self.template.handlers.iter().find(|it| Role::of(it) == Role::Dns && it.sees(&app.name))?;
            Some((app, provider::ttl(handler)))
        })
    }

    /// Lets visitors come from now on. The fixed record has the machines that are published while all are healthy.
    pub fn admit_visitors(&mut self) {
        let Some((app, ttl)) = self.visited() else { return };
        let priority = |machine: &usize| self.template.priority(app, *machine);
        let mut fixed = Vec::from_iter(0..self.len());
        fixed.sort_by_key(priority);
        let cutoff = fixed.get(usize::from(app.selection.min_up).saturating_sub(1)).map_or(u8::MAX, priority);
        fixed.retain(|machine| priority(machine) <= cutoff);
        if app.selection.mode != Mode::All {
            fixed.truncate(1);
        }
        self.visitors = Some(Visitors::new(self.now, ttl, fixed));
        self.show_record_to_visitors();
    }

    pub(super) fn show_record_to_visitors(&mut self) {
        let record = self.visitors.as_ref().and_then(|_| self.record(&self.visited()?.0.name));
        let record = record.map(|record| record.iter().map(|name| self.names.get(name).copied()).collect());
        if let (Some(visitors), Some(record)) = (&mut self.visitors, record) {
            visitors.on_written(self.now, record);
        }
    }

    /// Moves the clock, and counts the visits until then.
    pub(super) fn advance_to(&mut self, time: Instant) {
        self.now = self.now.max(time);
        if let Some(visitors) = &mut self.visitors {
            visitors.excused_until = self.oracle.pair.excused_until();
            visitors.advance(self.now, &mut self.machines);
        }
    }

    /// Sets the number of visits, relative to the usual one.
    pub fn set_demand(&mut self, demand: f64) {
        self.fault(None, format!("the demand is {demand:.2}"));
        self.visitors.as_mut().expect("visitors are admitted").demand = demand;
    }

    /// Sets the demand that a machine can serve.
    pub fn set_capacity(&mut self, machine: usize, capacity: f64) {
        self.fault(Some(machine), format!("has the capacity {capacity:.2}"));
        self.machines[machine].load.capacity = capacity;
    }

    /// Sets the share of a machine's requests and checks that fail, from 0 to 1.
    pub fn set_errors(&mut self, machine: usize, share: f64) {
        self.fault(Some(machine), format!("fails {:.0}% of its requests", share * 100.0));
        self.machines[machine].load.errors = share;
    }

    /// Sets whether the applications of a machine refuse connections.
    pub fn set_refusing(&mut self, machine: usize, refuses: bool) {
        self.fault(Some(machine), if refuses { "refuses connections" } else { "accepts connections" });
        self.machines[machine].refuses = refuses;
    }

    /// How long the record has had only a server that went away during a full split, each time until the other one's next write.
    /// The visits of these times are not counted.
    pub fn unnoticed_waits(&self) -> &[Duration] {
        &self.oracle.pair.waits
    }

    /// Ends a count of visits, and starts the next. Call it when a fault begins and when it ends, with no operator's order
    /// in between. A count that is long enough is judged.
    pub fn judge_visits(&mut self) -> Option<Served> {
        let mode = self.visited()?.0.selection.mode;
        let is_judged = mode == Mode::All || mode == Mode::Single && self.len() == 2;
        let visitors = self.visitors.as_mut()?;
        let is_long = visitors.counted_time() + STEP >= visitors.ttl * MIN_TTLS;
        let served = visitors.served();
        visitors.restart_count();
        if let Some(Served { picored, fixed }) = served
            && is_judged
            && is_long
            && picored < fixed - MAX_LOSS
        {
            let text = format!("{:.1}% are served, and {:.1}% with a fixed record", picored * 100.0, fixed * 100.0);
            self.note(None, What::Broken(Invariant::NoWorseThanFixed.broken(text)));
        }
        served
    }
}
