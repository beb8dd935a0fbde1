//! What a test can ask about a simulation: its machines, its DNS records and the oracle's verdicts.

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use picored_core::node::Node;
use picored_core::types::event::DeliveryId;
use picored_core::types::name::{AppName, NodeName};
use picored_core::types::time::Now;
use rand::rngs::StdRng;

use super::Simulation;
use crate::disk::Disk;
use crate::oracle::{Oracle, Violation};
use crate::report::Report;
use crate::template::Template;
use crate::trace::{Line, What};
use crate::visitors::Visitors;

impl Simulation {
    /// The config that all machines have in common.
    pub const fn template(&self) -> &Template {
        &self.template
    }

    /// Changes that config, before the first machine is added.
    pub fn configure(&mut self, change: impl FnOnce(&mut Template)) {
        assert!(self.is_empty(), "the oracle judges a whole history by one config");
        change(&mut self.template);
        self.oracle = Oracle::new(&self.template);
    }

    /// Whether the config of a machine has applications.
    pub fn has_apps(&self, machine: usize) -> bool {
        !self.machines[machine].apps.is_empty()
    }

    /// The time that has passed.
    pub fn elapsed(&self) -> Duration {
        self.now.since_origin()
    }

    /// How many machines there are, up or down.
    pub fn len(&self) -> usize {
        self.machines.len()
    }

    /// Whether there is none yet.
    pub fn is_empty(&self) -> bool {
        self.machines.is_empty()
    }

    /// The randomness for a test's choices. Nothing else draws from it, so a seed keeps its faults when the nodes' code
    /// changes.
    pub fn rng(&mut self) -> &mut StdRng {
        &mut self.choices
    }

    /// The node on a machine, if a program of picored's runs there.
    pub fn node(&self, machine: usize) -> Option<&Node> {
        self.machines.get(machine)?.program.as_ref()?.node()
    }

    /// What the clocks of a machine show.
    pub fn now_on(&self, machine: usize) -> Now {
        self.machines[machine].clock(self.now)
    }

    /// The address at which a machine is reached.
    pub fn address_of(&self, machine: usize) -> SocketAddr {
        self.machines[machine].address
    }

    /// The disk of a machine.
    pub fn disk(&self, machine: usize) -> &Disk {
        &self.machines[machine].disk
    }

    /// The same, to tamper with it.
    pub fn disk_mut(&mut self, machine: usize) -> &mut Disk {
        &mut self.machines[machine].disk
    }

    /// Whether the applications of a machine answer.
    pub fn apps_answer(&self, machine: usize) -> bool {
        self.machines[machine].serves()
    }

    /// Whether the last program on the machine ended by itself, after a stop or a leave.
    pub fn has_left(&self, machine: usize) -> bool {
        self.machines[machine].has_left
    }

    /// The machine whose node leads.
    pub fn leader(&self) -> Option<usize> {
        self.leaders.iter().copied().find(|machine| self.node(*machine).is_some_and(|node| node.leads(self.now)))
    }

    /// Whether a program runs on the machine.
    pub fn runs(&self, machine: usize) -> bool {
        self.machines[machine].runs()
    }

    /// Whether a program runs on the machine and does not stand still.
    pub fn goes_on(&self, machine: usize) -> bool {
        self.machines[machine].runs() && self.machines[machine].held.is_none()
    }

    /// Whether the machine counts for the size of the cluster: it has had a leader, and has not given up its vote since.
    pub fn is_member(&self, machine: usize) -> bool {
        self.now < self.machines[machine].counts_until
    }

    /// The latest lines of the trace, oldest first.
    pub fn lines(&self) -> impl Iterator<Item = &Line> {
        self.trace.lines.iter()
    }

    /// The lines before the first mistake, if there was one.
    pub fn first_mistake(&self) -> Option<String> {
        let lines = &self.trace.first_mistake;
        (!lines.is_empty()).then(|| lines.join("\n"))
    }

    /// The lines before the first mistake, if there was one, and the latest lines.
    pub fn trace(&self) -> String {
        self.trace.text()
    }

    /// The members in the DNS record of an application, as the provider has it.
    pub fn record(&self, app: &AppName) -> Option<&BTreeSet<NodeName>> {
        self.measures.records().get(app)
    }

    /// The addresses in that record, in order.
    pub fn addresses(&self, app: &AppName) -> Vec<IpAddr> {
        self.zone.entries(app).map(|(address, _)| *address).collect()
    }

    /// The machine of the last successful run of a DNS handler.
    pub const fn writer(&self) -> Option<usize> {
        self.writer
    }

    /// Judges the invariants that hold when all faults have ended and the cluster has had time to recover.
    pub fn judge_healed(&mut self) {
        self.judge_uptime();
        self.judge_strangers();
        for violation in self.oracle.judge_healed(&self.truth(), &self.zone, &self.handlers) {
            self.note(None, What::Broken(violation));
        }
    }

    /// Judges only the invariants about events, which also hold while a server stays off.
    pub fn judge_events(&mut self) {
        for violation in self.oracle.judge_events(&self.truth()) {
            self.note(None, What::Broken(violation));
        }
    }

    /// Judges what status pages and handlers with `only-failures` were last told. Faults and maintenance may go on.
    pub fn judge_health(&mut self) {
        for violation in self.oracle.healths.judge(&self.truth()) {
            self.note(None, What::Broken(violation));
        }
    }

    /// Whether the last event of each receiver about each server and application is true.
    pub fn are_last_events_true(&self) -> bool {
        self.oracle.false_last_events(&self.truth()).is_empty()
    }

    /// The first violation of each invariant so far.
    pub fn violations(&self) -> &[Violation] {
        &self.violations
    }

    /// Deliveries that a running program has started, and that have neither ended nor wait for another try.
    pub fn lost_deliveries(&self) -> Vec<DeliveryId> {
        let is_lost = |(machine, life, id): &&(usize, u32, DeliveryId)| {
            let node = self.node(*machine).filter(|_| self.machines[*machine].life == *life);
            node.is_some_and(|node| node.status().deliveries.iter().all(|it| it.delivery != id.to_string()))
        };
        self.open.iter().filter(is_lost).map(|(_, _, id)| id.clone()).collect()
    }

    /// The figures so far.
    pub fn report(&self) -> Report {
        self.measures.report(self.seed, &self.truth(), &self.oracle, self.visitors.as_ref().and_then(Visitors::served))
    }

    /// How often a node that was up was called down.
    pub fn false_downs(&self) -> u64 {
        self.measures.false_downs()
    }

    /// Whether every running node sees exactly the other running nodes as up.
    pub fn all_see_each_other(&self) -> bool {
        let there: BTreeSet<&str> =
            self.machines.iter().filter(|machine| machine.is_up()).map(|machine| machine.name.as_str()).collect();
        self.machines.iter().filter(|machine| machine.is_up()).all(|machine| {
            let own = machine.name.as_str();
            let seen = machine.program.as_ref().map(|program| program.sees(own)).unwrap_or_default();
            seen.len() + 1 == there.len() && seen.iter().all(|name| there.contains(name.as_str()))
        })
    }

    /// Whether all nodes have called every crashed node down.
    pub fn all_detected(&self) -> bool {
        self.measures.all_detected()
    }

    /// Whether all nodes that a cut kept apart see each other as up again.
    pub fn is_healed(&self) -> bool {
        self.measures.is_healed()
    }

    /// Whether all nodes have heard of the last verdict on every application.
    pub fn all_told(&self) -> bool {
        self.measures.all_told()
    }
}
