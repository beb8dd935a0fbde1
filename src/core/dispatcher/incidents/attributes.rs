//! The attributes of ordinary events. They describe a condition in the words of a notice.

use super::condition::{Cause, Condition, Health};
use super::wording::{self, Attributes};
use super::{Incidents, Sources};
use crate::cluster::known::Known;
use crate::dispatcher::facts::Context;
use crate::dispatcher::records::Records;
use crate::types::event::{Event, EventKind, Origin};
use crate::types::time::Now;

fn cause(attributes: &Attributes) -> Option<&str> {
    attributes.iter().find(|(key, _)| key == "cause").map(|(_, value)| value.as_str())
}

impl Incidents {
    /// The attributes of an event that is made now, without those about DNS. A death that is over has no other trace.
    pub(crate) fn cause_attributes(&self, cx: Context<'_>, event: &Event, is_past_death: bool) -> Attributes {
        let unreachable = Some(Health::Down(Cause::Unreachable)).filter(|_| is_past_death);
        self.attributes(cx, &[], event, |current| unreachable.or(current))
    }

    /// Gives an event at its first try the present condition of its subject, unless that has another cause by now.
    pub(in crate::dispatcher) fn complete_attributes(&self, sources: Sources<'_>, event: &mut Event) {
        let present = self.attributes(sources.cx, &records(sources), event, |current| current);
        if event.attributes.is_empty() || !present.is_empty() && cause(&present) == cause(&event.attributes) {
            event.attributes = present;
        }
    }

    /// The attributes of a manual event. If its subject is not in the condition that it names, they assume that it is.
    pub(in crate::dispatcher) fn assumed_attributes(&self, sources: Sources<'_>, event: &Event) -> Attributes {
        let assumed = match event.kind {
            EventKind::AppDown => Health::Down(Cause::Check(Some("a test by an operator"))),
            EventKind::MemberDown => Health::Down(Cause::Unreachable),
            EventKind::MemberLeft => Health::Down(Cause::Stop),
            EventKind::AppUp | EventKind::MemberUp | EventKind::Reconcile => Health::Up,
        };
        self.attributes(sources.cx, &records(sources), event, |current| current.or(Some(assumed)))
    }

    /// `choose` gets the subject's health if that matches the event, and returns the health to describe.
    fn attributes<'a>(
        &self,
        cx: Context<'a>,
        records: &'a [Records<'a>],
        event: &'a Event,
        choose: impl FnOnce(Option<Health<'a>>) -> Option<Health<'a>>,
    ) -> Attributes {
        let Some(server) = &event.member else { return Vec::new() };
        let member = cx.known.view.members().get(server);
        let app = event.app.as_ref().filter(|app| member.is_none_or(|it| it.apps.contains_key(*app)));
        let mut condition = Condition::of(cx, (records, &self.dead), (server, member), app);
        // An alert calls such a server unreachable. But a handler that resets dead servers must learn that it was stopped.
        if cx.known.is_overdue(server) {
            condition.health = Health::Down(Cause::Stop);
        }
        let is_current = match event.kind {
            EventKind::AppUp | EventKind::MemberUp => condition.health == Health::Up,
            _ => matches!(condition.health, Health::Down(_) | Health::Standby),
        };
        let Some(health) = choose(is_current.then_some(condition.health)) else { return Vec::new() };
        condition.health = health;
        let mut attributes = wording::attributes(&condition);
        attributes.push(wording::message(&wording::conditions(cx.known, &[&condition])));
        attributes
    }
}

fn records(sources: Sources<'_>) -> Vec<Records<'_>> {
    sources.records.records(sources.cx.known).into_iter().flat_map(Records::by_state).collect()
}

/// The event of `picored notify test`.
pub(crate) fn test_notice(known: &Known, now: Now) -> Event {
    let (server, cluster) = (&known.settings.name, &known.settings.cluster);
    let text =
        format!("Test: this is a test message from picored on {server} (cluster {cluster}). No action is needed.");
    let attributes =
        vec![wording::message(&text), ("incident".into(), "test".into()), ("incident-state".into(), "test".into())];
    let id = format!("incident/test/{server}/{}", now.wall.0);
    Event { attributes, origin: Origin::Manual, ..Event::new(id, EventKind::Reconcile, None, None, now.wall) }
}
