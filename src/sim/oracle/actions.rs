//! Judges the runs of actions: [`Invariant::CurrentValue`] and [`Invariant::Backoff`].

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use picored_core::node::Invocation;
use picored_core::protocol::values::Store;
use picored_core::types::name::{HandlerName, ValueKey};
use picored_core::types::snapshot::Value;
use picored_core::types::time::Instant;

use super::invariant::{Invariant, Violation};
use crate::measure::Truth;

/// The pause after a first failure, and the longest one. Both are half of what the docs promise, for the jitter.
const FIRST_PAUSE: Duration = Duration::from_millis(500);
const MAX_PAUSE: Duration = Duration::from_secs(10);

/// What a machine has missed while it was off.
struct Missed {
    /// The values on its disk that all running machines had replaced when it started.
    outdated: BTreeMap<ValueKey, Value>,
    /// Those of these machines that it could reach ever since.
    sources: BTreeSet<usize>,
}

/// Failures in a row of one handler on one machine, with the same values.
struct Failures {
    values: BTreeMap<ValueKey, Value>,
    count: u32,
    last: Instant,
}

#[derive(Default)]
pub(crate) struct Actions {
    missed: BTreeMap<usize, Missed>,
    failures: BTreeMap<(usize, HandlerName), Failures>,
}

impl Actions {
    /// Records that a program starts on `machine`.
    pub(crate) fn on_boot(&mut self, truth: &Truth<'_>, machine: usize) {
        self.failures.retain(|(other, _), _| *other != machine);
        let own = &truth.machines[machine].disk.values;
        let others = || truth.machines.iter().enumerate().filter(|(other, it)| *other != machine && it.runs());
        let counter = |store: &Store, key: &ValueKey| store.entries.get(key).map(|write| write.counter);
        let is_outdated = |key: &&ValueKey| others().all(|(_, it)| counter(&it.disk.values, key) > counter(own, key));
        let outdated = own.entries.keys().filter(is_outdated).filter_map(|key| Some((key.clone(), own.value(key)?)));
        let outdated: BTreeMap<_, _> = outdated.collect();
        if outdated.is_empty() {
            self.missed.remove(&machine);
        } else {
            self.missed.insert(machine, Missed { outdated, sources: others().map(|(other, _)| other).collect() });
        }
    }

    /// Records that a machine or the network has changed.
    pub(super) fn on_change(&mut self, truth: &Truth<'_>) {
        for (machine, Missed { sources, .. }) in &mut self.missed {
            let is_linked = |other| truth.network.reaches(*machine, other) && truth.network.reaches(other, *machine);
            sources.retain(|other| truth.machines[*other].is_up() && is_linked(*other));
        }
    }

    /// Judges a run that starts now.
    pub(crate) fn on_start(&self, now: Instant, machine: usize, run: &Invocation) -> Vec<Violation> {
        let mut violations = Vec::new();
        let (handler, values) = (&run.delivery.key.handler, &run.snapshot.values);
        if let Some(missed) = self.missed.get(&machine).filter(|missed| !missed.sources.is_empty())
            && let Some((key, value)) = values.iter().find(|(key, value)| missed.outdated.get(*key) == Some(value))
        {
            violations.push(Invariant::CurrentValue.broken(format!("{handler} runs with {key} = {}", value.text)));
        }
        if let Some(failures) = self.failures.get(&(machine, handler.clone())).filter(|it| it.values == *values) {
            let (count, pause) = (failures.count, now - failures.last);
            if pause < FIRST_PAUSE.saturating_mul(2_u32.saturating_pow(count - 1)).min(MAX_PAUSE) {
                violations.push(Invariant::Backoff.broken(format!("{handler} runs {pause:?} after failure {count}")));
            }
        }
        violations
    }

    /// Records the end of a run.
    pub(crate) fn on_end(&mut self, now: Instant, machine: usize, run: &Invocation, is_done: bool) {
        let (key, values) = ((machine, run.delivery.key.handler.clone()), &run.snapshot.values);
        let before = self.failures.remove(&key).filter(|it| it.values == *values).map_or(0, |it| it.count);
        if !is_done {
            self.failures.insert(key, Failures { values: values.clone(), count: before + 1, last: now });
        }
    }
}
