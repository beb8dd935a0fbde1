//! Judges the deliveries to webhooks: [`Invariant::NoLostEvent`].
//!
//! An event is owed if a disk that has not failed since has had it. It is also owed if a majority saw it while they had a
//! leader, and one of those nodes has been running in a majority ever since. Nodes may give one occurrence different ids, and
//! the receiver needs only one of them.

use std::collections::BTreeMap;
use std::time::Duration;

use picored_core::dispatcher::ledger::{Delivery, MAX_ATTEMPTS};
use picored_core::dispatcher::stored_delivery::StoredDelivery;
use picored_core::types::event::{Event, EventKind, Outcome};
use picored_core::types::name::{AppName, HandlerName, NodeName};
use picored_core::types::time::Instant;

use super::Oracle;
use super::invariant::{Invariant, Violation};
use crate::handlers::Role;
use crate::measure::Truth;

#[derive(Default)]
struct Fate {
    /// The life of each machine that saw the event, and the time.
    witnesses: BTreeMap<usize, (u32, Instant)>,
    /// When each disk first had it.
    disks: BTreeMap<usize, Instant>,
    /// What it says, whatever its id.
    content: Option<(EventKind, Option<AppName>, Option<NodeName>)>,
    has_ended: bool,
}

/// Different nodes see one occurrence within this time.
const SAME_OCCURRENCE: Duration = Duration::from_secs(1);

impl Fate {
    /// Whether other nodes saw `other` instead of this event.
    fn is_same_as(&self, other: &Self) -> bool {
        let is_near = |at: &Instant| {
            self.witnesses.values().any(|(_, own)| own.since(*at).max(at.since(*own)) <= SAME_OCCURRENCE)
        };
        self.content == other.content
            && other.witnesses.iter().any(|(machine, (_, at))| !self.witnesses.contains_key(machine) && is_near(at))
    }
}

/// The fate of each event, by handler and id.
#[derive(Default)]
pub(crate) struct Events(BTreeMap<(HandlerName, String), Fate>);

impl Events {
    pub(crate) fn on_seen(&mut self, truth: &Truth<'_>, index: usize, event: &Event) {
        let machine = &truth.machines[index];
        let sees = |it: &&picored_core::config::Handler| it.apps.is_empty() && it.on.contains(&event.kind);
        for handler in machine.handlers.iter().filter(sees).filter(|it| Role::of(it) == Role::Webhook) {
            let fate = self.0.entry((handler.name.clone(), event.id.clone())).or_default();
            fate.content = Some((event.kind, event.app.clone(), event.member.clone()));
            if machine.program.as_ref().and_then(|it| it.node()).is_some_and(|node| node.has_quorum(truth.now)) {
                fate.witnesses.entry(index).or_insert((machine.life, truth.now));
            }
        }
    }

    pub(crate) fn on_persisted(&mut self, now: Instant, machine: usize, stored: &StoredDelivery) {
        if let Some(fate) = self.0.get_mut(&(stored.handler.clone(), stored.event_id.clone())) {
            fate.disks.entry(machine).or_insert(now);
            fate.has_ended |= match stored.outcome {
                Outcome::Dead => stored.attempt >= MAX_ATTEMPTS || stored.last.ended_as == "host",
                outcome => outcome == Outcome::Permanent,
            };
        }
    }

    /// A node may withdraw a death or a return that it has seen without a majority.
    pub(crate) fn on_withdrawn(&mut self, machine: usize, Delivery { key, event, .. }: &Delivery) {
        if let Some(fate) = self.0.get_mut(&(key.handler.clone(), event.id.clone()))
            && event.id.starts_with("member-")
            && !fate.witnesses.contains_key(&machine)
        {
            fate.disks.remove(&machine);
        }
    }

    pub(crate) fn on_received(&mut self, Delivery { key, event, .. }: &Delivery) {
        if event.kind != EventKind::Reconcile {
            self.0.entry((key.handler.clone(), event.id.clone())).or_default().has_ended = true;
        }
    }
}

impl Oracle {
    pub(super) fn lost_events(&self, truth: &Truth<'_>) -> impl Iterator<Item = Violation> {
        let is_intact = |(disk, at): (&usize, &Instant)| self.incidents.disk_faults.get(disk).is_none_or(|it| it < at);
        let remembers = move |(machine, (life, at)): (&usize, &(u32, Instant))| {
            truth.machines[*machine].life == *life
                && self.history.in_touch_since(*machine, truth.now.since(*at), truth.now) >= *at
        };
        let is_owed = move |fate: &Fate| {
            fate.disks.iter().any(is_intact)
                || fate.witnesses.len() * 2 > truth.machines.len() && fate.witnesses.iter().any(remembers)
        };
        let lost = self.events.0.iter().filter(move |(_, fate)| !fate.has_ended && is_owed(fate));
        let lost = lost.filter(|((handler, _), fate)| {
            !self.events.0.iter().any(|((other, _), it)| other == handler && it.has_ended && fate.is_same_as(it))
        });
        lost.map(|((handler, id), _)| Invariant::NoLostEvent.broken(format!("{handler} never gets {id}")))
    }
}
