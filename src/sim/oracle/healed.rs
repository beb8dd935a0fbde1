//! The invariants that hold when all faults have ended and the cluster has had time to recover.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;

use picored_core::config::Handler;
use picored_core::node::Node;
use picored_core::types::name::{NodeName, ValueKey};
use picored_core::types::status::ProblemKind;
use picored_core::types::tag::Text;

use super::Oracle;
use super::invariant::{Invariant, Violation};
use crate::handlers::{Handlers, Role};
use crate::machine::Machine;
use crate::measure::Truth;
use crate::provider::Zone;
use crate::template::fallback_name;

impl Oracle {
    pub(crate) fn judge_healed(&self, truth: &Truth<'_>, zone: &Zone, handlers: &Handlers) -> Vec<Violation> {
        let running = truth.machines.iter().filter_map(|it| Some((it, it.program.as_ref()?.node()?)));
        let nodes: Vec<_> = running.collect();
        let versions = |node: &Node| Vec::from_iter(node.status().handlers.into_iter().map(|it| (it.name, it.version)));
        let members = |node: &Node| Vec::from_iter(node.status().members.into_iter().map(|it| (it.name, it.state)));
        let mut violations = Vec::from_iter(self.unresolved(truth));
        violations.extend(self.pair.unresolved());
        violations.extend(self.judge_events(truth));
        violations.extend(super::drift::judge(truth));
        violations.extend(disagreement(Invariant::OneVersion, &nodes, versions));
        violations.extend(disagreement(Invariant::OneValue, &nodes, texts));
        violations.extend(disagreement(Invariant::OneCluster, &nodes, members));
        for (machine, node) in nodes {
            let mut judge = |invariant: Invariant, holds: bool, text: &str| {
                violations.extend((!holds).then(|| invariant.broken(format!("{} {text}", machine.name))));
            };
            let (disk, values) = (&machine.disk, texts(node));
            let stored = disk.values.live().filter_map(|(key, write)| Some((key.clone(), write.text.clone()?)));
            judge(Invariant::CurrentDisk, values == stored.collect(), "has other values on its disk");
            judge(Invariant::CurrentDisk, disk.orders == node.orders(), "has other orders on its disk");
            let is_revoked = (0..truth.machines.len()).any(|machine| handlers.is_revoked(machine));
            let warns = node.status().problems.iter().any(|it| it.kind == ProblemKind::Takeover);
            judge(Invariant::VerifiedTokens, warns == is_revoked, "is wrong about the tokens");
            let turns = node.status().turns;
            judge(Invariant::TurnsEnded, turns.is_empty(), &format!("shows {turns:?}"));
            let is_over = machine.maintained_until.is_some_and(|until| until < truth.now);
            let own = node.status().members.into_iter().find(|member| member.name == machine.name.as_str());
            let is_maintained = own.is_some_and(|own| own.apps.iter().any(|app| app.state == "maintenance"));
            judge(Invariant::TimedMaintenance, !(is_over && is_maintained), "is still in maintenance");
            judge(Invariant::CurrentAddresses, has_its_addresses(machine, zone), "has other addresses in DNS");
            for handler in &machine.handlers {
                match Role::of(handler) {
                    Role::File => judge(Invariant::CurrentFiles, has_file(machine, handler, zone), "has an old file"),
                    Role::Action => judge(Invariant::ActionsDone, has_run(machine, handler, &values), "owes an action"),
                    Role::Dns | Role::Notifier | Role::Webhook | Role::Refusal => {}
                }
            }
        }
        violations
    }
}

/// The text of each value.
fn texts(node: &Node) -> BTreeMap<ValueKey, Text> {
    node.status().values.into_iter().filter_map(|value| Some((value.key, value.value?))).collect()
}

fn disagreement<T: Debug + PartialEq>(
    invariant: Invariant,
    nodes: &[(&Machine, &Node)],
    view: impl Fn(&Node) -> T,
) -> Option<Violation> {
    let mut views = nodes.iter().map(|(machine, node)| (&machine.name, view(node)));
    let (first, expected) = views.next()?;
    let (other, found) = views.find(|(_, found)| *found != expected)?;
    Some(invariant.broken(format!("{first} has {expected:?}, and {other} has {found:?}")))
}

/// Whether each DNS record has all current addresses of `machine` and no earlier one, or none at all.
fn has_its_addresses(machine: &Machine, zone: &Zone) -> bool {
    machine.apps.iter().all(|app| {
        let own = zone.entries(&app.name).filter(|(_, member)| *member == machine.name);
        let found: BTreeSet<_> = own.map(|(address, _)| *address).collect();
        found.is_empty() || found == machine.addresses_of(app).collect()
    })
}

fn has_file(machine: &Machine, handler: &Handler, zone: &Zone) -> bool {
    let is_server = |member: &&NodeName| **member != fallback_name();
    machine.disk.applied.get(&handler.name).is_some_and(|file| {
        file.apps.iter().all(|(app, set)| {
            let listed: BTreeSet<_> = set.endpoints.iter().map(|it| &it.member).filter(is_server).collect();
            listed == zone.entries(app).map(|(_, member)| member).filter(is_server).collect()
        })
    })
}

fn has_run(machine: &Machine, handler: &Handler, values: &BTreeMap<ValueKey, Text>) -> bool {
    let read = machine.disk.applied.get(&handler.name).map(|snapshot| &snapshot.values);
    handler.values.iter().all(|key| read.and_then(|read| read.get(key)).map(|value| &value.text) == values.get(key))
}
