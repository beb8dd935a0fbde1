//! The built-in handler `refuse`, and the lease that it takes in a machine's kernel.
//!
//! `refusal_rule` is a symlink to the handler's own source. This file stands in for the contract on one side of that rule, and for
//! nftables on the other.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::time::Duration;

use picored_core::types::event::RunEnd;
use picored_core::types::instance::{Cause, Health, Instance, NoCompanion};
use picored_core::types::name::{AppName, NodeName};
use picored_core::types::snapshot::Snapshot;
use picored_core::types::time::Instant;

use super::Simulation;
use super::refusal_rule::{App, Companion, Decision, Maintenance, Obstacle, OwnInstance, decide};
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
        let apps: Vec<_> = snapshot.instances.keys().filter_map(|name| app(snapshot, name)).collect();
        let was_refusing = self.refuses_connections(machine);
        self.machines[machine].refuses_until = self.now;

        let now = self.now.since(Instant::default()).as_secs();
        let maintenance = Maintenance::follow(self.machines[machine].refusal_maintenance, &apps, was_refusing, now);
        self.machines[machine].refusal_maintenance = maintenance;

        let attributes = match decide(&apps, maintenance, now) {
            Decision::Idle => Vec::new(),
            Decision::Accept(app, obstacle) => attributes("20", &format!("accepting: {app} {obstacle}"), "no"),
            Decision::Refuse(addresses) => {
                self.take_lease(machine, maintenance.is_none() && !was_refusing);
                attributes("5", &format!("refusing at {addresses:?}"), "yes")
            }
        };
        RunEnd::Done { changed: was_refusing != self.refuses_connections(machine), text: String::new(), attributes }
    }

    fn take_lease(&mut self, machine: usize, reloads: bool) {
        self.machines[machine].refuses_until = self.now + LEASE;
        self.machines[machine].web_server_reloads += u32::from(reloads);

        let truth = Truth { now: self.now, machines: &self.machines, network: &self.network };
        if let Some(violation) = self.oracle.refusing.on_lease(&truth, self.measures.records(), machine) {
            self.note(Some(machine), What::Broken(violation));
        }
    }

    /// How often a refusal has reloaded the machine's web server.
    pub fn web_server_reloads(&self, machine: usize) -> u32 {
        self.machines[machine].web_server_reloads
    }
}

fn attributes(next_run_in: &str, note: &str, refuses: &str) -> Vec<(String, String)> {
    let pairs = [("next-run-in", next_run_in), ("status-note", note), ("refuses", refuses)];
    pairs.map(|(key, value)| (key.to_owned(), value.to_owned())).into()
}

/// `None` if the node does not have the application.
fn app(snapshot: &Snapshot, name: &AppName) -> Option<App> {
    let instance_on = |member: &NodeName| snapshot.instances[name].iter().find(|it| it.member == *member);
    let own = instance_on(&snapshot.node.name)?;

    let companion = |other: &Instance| Companion {
        addresses: addresses(snapshot, name, &other.member),
        is_healthy: other.health == Health::Healthy,
        is_published: other.is_published,
    };
    let cached_with = match own.no_companion {
        None => Ok(own.cached_with.iter().filter_map(instance_on).map(companion).collect()),
        Some(NoCompanion::NotCached) => Err(Obstacle::NotCached),
        Some(NoCompanion::Alone) => Err(Obstacle::Alone),
        Some(NoCompanion::Held) => Err(Obstacle::Held),
    };

    let own = OwnInstance {
        addresses: addresses(snapshot, name, &own.member),
        fails_own_check: own.cause == Some(Cause::Check),
        is_in_maintenance: own.health == Health::Maintenance,
        is_published: own.is_published,
    };
    Some(App { name: name.to_string(), own, cached_with })
}

/// As in the contract, an application with nothing to publish has no addresses.
fn addresses(snapshot: &Snapshot, app: &AppName, member: &NodeName) -> BTreeSet<IpAddr> {
    let Some(set) = snapshot.apps.get(app).filter(|set| !set.endpoints.is_empty()) else { return BTreeSet::new() };
    set.all().filter(|endpoint| endpoint.member == *member).map(|endpoint| endpoint.address).collect()
}
