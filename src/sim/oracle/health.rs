//! Judges what handlers are told about the health, against the machines themselves.
//!
//! A status page must end with the true health, and a handler with `only-failures` must hear of failures and of nothing else.
//! Nothing here reads what a node has seen.

use std::collections::BTreeMap;

use picored_core::config::{Handler, RunOn, TurnRules};
use picored_core::node::Invocation;
use picored_core::types::event::EventKind;
use picored_core::types::instance::{Health, Instance};
use picored_core::types::name::NodeName;
use picored_core::types::time::Instant;

use super::invariant::{Invariant, Violation};
use crate::handlers::reads_health;
use crate::machine::Machine;
use crate::measure::Truth;

/// The machine of a receiver, unless all machines share it.
type Place = Option<usize>;

#[derive(Default)]
pub(crate) struct Healths {
    /// What each status page shows.
    pages: BTreeMap<Place, Vec<Instance>>,
    /// Whether the last event of a handler with `only-failures` about a server's application was `app-down`.
    alarms: BTreeMap<(Place, NodeName), bool>,
}

fn place(handler: &Handler, machine: usize) -> Place {
    (handler.run_on != RunOn::One).then_some(machine)
}

fn true_health(machine: &Machine, now: Instant) -> Health {
    if machine.leaves {
        Health::Stopped
    } else if machine.maintained_until.is_some_and(|end| now < end) {
        Health::Maintenance
    } else if !machine.is_up() {
        Health::Unreachable
    } else if machine.serves() {
        Health::Healthy
    } else {
        Health::Failing
    }
}

/// Whether a machine was stopped longer ago than a reboot may take, and no operator has excused that.
fn is_overdue(machine: &Machine, now: Instant) -> bool {
    let is_excused = machine.is_removed || machine.maintained_until.is_some_and(|end| now < end);
    machine.leaves && !is_excused && now.since(machine.left_at) >= TurnRules::default().reboot_within
}

impl Healths {
    /// Records a successful run.
    pub(crate) fn on_run(
        &mut self,
        truth: &Truth<'_>,
        (machine, handler): (usize, &Handler),
        run: &Invocation,
    ) -> Option<Violation> {
        let (place, event) = (place(handler, machine), &run.delivery.event);
        if reads_health(handler) {
            self.pages.insert(place, run.snapshot.instances.values().flatten().cloned().collect());
        }

        let name = event.member.as_ref().filter(|_| handler.derived.only_failures)?;
        if matches!(event.kind, EventKind::AppUp | EventKind::AppDown) {
            self.alarms.insert((place, name.clone()), event.kind == EventKind::AppDown);
        }

        let subject = truth.machines.iter().find(|it| it.name == *name)?;
        let health = true_health(subject, truth.now);
        let has_failed = health.is_failure() || is_overdue(subject, truth.now);
        let is_alarm = !matches!(event.kind, EventKind::AppUp | EventKind::MemberUp);
        let text = format!("{} gets {}, but {name} is {health:?}", handler.name, event.id);
        (is_alarm && !has_failed).then(|| Invariant::OnlyFailures.broken(text))
    }

    /// All that is wrong once the last change has had time to spread.
    pub(crate) fn judge(&self, truth: &Truth<'_>) -> Vec<Violation> {
        let mut violations = Vec::new();
        for (index, machine) in truth.machines.iter().enumerate().filter(|(_, it)| it.is_up()) {
            for handler in &machine.handlers {
                let is_seen = |subject: &&Machine| handler.run_on != RunOn::Subject || subject.name == machine.name;
                for subject in truth.machines.iter().filter(is_seen) {
                    let health = true_health(subject, truth.now);
                    violations.extend(self.judge_subject(handler, place(handler, index), &subject.name, health));
                }
            }
        }
        violations
    }

    fn judge_subject(&self, handler: &Handler, place: Place, name: &NodeName, health: Health) -> Option<Violation> {
        let page = self.pages.get(&place).map_or(&[][..], Vec::as_slice);
        let shown = page.iter().find(|instance| instance.member == *name).map(|instance| instance.health);
        if reads_health(handler) && shown != Some(health) {
            return Some(Invariant::HealthIsTrue.broken(format!("{name} is {health:?}, but a page shows {shown:?}")));
        }

        let has_alarm = self.alarms.get(&(place, name.clone())) == Some(&true);
        if handler.derived.only_failures && !health.is_planned() && has_alarm != health.is_failure() {
            let text = format!("{name} is {health:?}, but the last event of {} says otherwise", handler.name);
            return Some(Invariant::LastEventIsTrue.broken(text));
        }
        None
    }
}
