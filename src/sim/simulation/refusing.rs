//! The built-in handler `refuse`, and the lease that it takes in a machine's kernel.
//!
//! The machines publish all applications at the same addresses, so this follows the handler's rule for one address. Its cases
//! test the rest.

use std::time::Duration;

use picored_core::types::event::RunEnd;
use picored_core::types::instance::{Cause, Health, Instance};
use picored_core::types::name::NodeName;
use picored_core::types::snapshot::Snapshot;

use super::Simulation;
use crate::measure::Truth;
use crate::trace::What;

/// As in the drop-in that `init` writes.
const LEASE: Duration = Duration::from_secs(20);

impl Simulation {
    /// Whether the machine's kernel refuses new connections now.
    pub fn refuses_connections(&self, machine: usize) -> bool {
        self.now < self.machines[machine].refuses_until
    }

    /// Takes, renews or ends the lease, and returns the run's result.
    pub(super) fn decide_refusal(&mut self, machine: usize, snapshot: &Snapshot) -> RunEnd {
        let should_refuse = should_refuse(snapshot);
        let changed = should_refuse != self.refuses_connections(machine);
        if !should_refuse {
            self.machines[machine].refuses_until = self.now;
            return RunEnd::Done { changed, text: String::new(), attributes: Vec::new() };
        }

        self.machines[machine].refuses_until = self.now + LEASE;
        let truth = Truth { now: self.now, machines: &self.machines, network: &self.network };
        if let Some(violation) = self.oracle.refusing.on_lease(&truth, self.measures.records(), machine) {
            self.note(Some(machine), What::Broken(violation));
        }

        let attributes = [("next-run-in", "5"), ("status-note", "refusing new connections")];
        let attributes = attributes.map(|(key, value)| (key.to_owned(), value.to_owned()));
        RunEnd::Done { changed, text: String::new(), attributes: attributes.into() }
    }
}

fn should_refuse(snapshot: &Snapshot) -> bool {
    let mut has_failed = false;
    for instances in snapshot.instances.values() {
        let Some(own) = find(instances, &snapshot.node.name) else { continue };
        if own.cause != Some(Cause::Check) || own.is_published {
            return false;
        }

        let mut others = own.cached_with.iter().filter_map(|member| find(instances, member));
        if !others.any(|other| other.health == Health::Healthy && other.is_published) {
            return false;
        }
        has_failed = true;
    }
    has_failed
}

fn find<'a>(instances: &'a [Instance], member: &NodeName) -> Option<&'a Instance> {
    instances.iter().find(|instance| instance.member == *member)
}
