//! The invariant for what stays in DNS: when faults have settled and a majority exists, no record is left with only dead
//! or unreachable servers while a healthy one runs, nor with only dead ones while any runs. In the primary mode only the
//! first half applies.
//!
//! Between two faults or writes nothing changes that it depends on, so it is checked just before each of them.

use std::collections::BTreeSet;
use std::time::Duration;

use picored_core::types::name::AppName;
use picored_core::types::time::Instant;

use super::history::History;
use crate::machine::Machine;
use crate::measure::Truth;
use crate::provider::Sets;

/// Faults have settled when there was none for this long. It covers an election, the checks, and the second look that
/// corrects a late write. The `wan` profile has five times as long.
pub const SETTLE_TIME: Duration = Duration::from_secs(90);

#[derive(Default)]
pub(super) struct Stranding {
    pub(super) last_fault: Instant,
    /// The machines that observers have taken out, and that have been out of reach ever since.
    unreachable: BTreeSet<usize>,
}

impl Stranding {
    pub(super) fn record_fault(&mut self, truth: &Truth<'_>) {
        self.last_fault = truth.now;
        // Verdicts are not stored, so they end when no node runs.
        let is_remembered = truth.machines.iter().any(Machine::runs);
        self.unreachable.retain(|machine| is_remembered && truth.machines[*machine].is_hidden);
    }

    pub(super) fn record_unreachable(&mut self, machine: usize) {
        self.unreachable.insert(machine);
    }

    /// The applications whose records break the invariant. `None` if faults have not settled.
    pub(super) fn judge<'a>(
        &self,
        truth: &Truth<'_>,
        history: &History,
        settle_time: Duration,
        records: &'a Sets,
        follows_primary: impl Fn(&AppName) -> bool,
    ) -> Option<Vec<&'a AppName>> {
        if truth.now.since(self.last_fault) < settle_time {
            return None;
        }
        let machines = || truth.machines.iter().enumerate();
        let running =
            machines().filter(|(number, it)| it.is_up() && history.had_majority(*number, truth.now, truth.now));
        let running: Vec<_> = running.map(|(_, machine)| machine).collect();
        let has_healthy = running.iter().any(|machine| machine.is_reached());
        let is_useless = |(number, machine): (usize, &Machine)| {
            let is_dead = !machine.is_there() && !machine.is_reached();
            is_dead || has_healthy && machine.is_hidden && self.unreachable.contains(&number)
        };
        let stranded = records.iter().filter(|(app, _)| has_healthy || !follows_primary(app)).filter(|(_, record)| {
            // The fallback is no machine.
            record.iter().all(|name| machines().any(|it| it.1.name == *name && is_useless(it)))
        });
        (!running.is_empty()).then(|| stranded.map(|(app, _)| app).collect())
    }
}
