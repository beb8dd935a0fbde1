//! Two servers that may each act alone: [`Invariant::PrimaryStays`], [`Invariant::NoFalseDeath`], [`Invariant::AllClear`], and
//! the waits that no survivor can avoid.
//!
//! If the server that wrote the record last goes away while the other one has no way to notice, only that one's next try
//! helps. The other invariants leave this wait out, for as long as the longest pause.

use std::collections::BTreeSet;
use std::time::Duration;

use picored_core::config::Mode;
use picored_core::node::Invocation;
use picored_core::types::event::EventKind;
use picored_core::types::time::Instant;

use super::{CAUSE_WINDOW, Invariant, Violation};
use crate::handlers::attribute;
use crate::measure::Truth;
use crate::provider::Sets;
use crate::template::Template;

/// The longest pause between two tries, and time for a run.
const MAX_WAIT: Duration = Duration::from_secs(3660);
/// A server needs this long to notice that a path has opened.
const NOTICE_TIME: Duration = Duration::from_secs(10);

#[derive(Default)]
pub(crate) struct Pair {
    may_act_alone: bool,
    /// The machine that alone is published while both are healthy, if priorities say so.
    primary: Option<usize>,
    /// When there last was a reason to take each machine for dead.
    causes: [Option<Instant>; 2],
    /// The incidents that are open in the chat.
    open: BTreeSet<String>,
    /// When each machine last had no way to the other one, which was there.
    blind: [Option<Instant>; 2],
    was_away: [bool; 2],
    writer: Option<usize>,
    /// The machine that has gone unnoticed, and when.
    unnoticed: Option<(usize, Instant)>,
    /// How long each such wait has lasted, if a write has ended it.
    pub(crate) waits: Vec<Duration>,
}

impl Pair {
    pub(super) fn new(template: &Template) -> Self {
        let app = template.apps.first().filter(|app| app.selection.mode == Mode::All && app.selection.min_up < 2);
        let priorities = app.map(|app| [0, 1].map(|machine| template.priority(app, machine)));
        let primary =
            priorities.filter(|[first, second]| first != second).map(|[first, second]| usize::from(second < first));
        Self { may_act_alone: template.trusts_survivor(), primary, ..Self::default() }
    }

    /// Looks at the machines. It must be called before and after each change.
    pub(super) fn on_change(&mut self, truth: &Truth<'_>) {
        if !self.may_act_alone || truth.machines.len() != 2 {
            return;
        }
        let has_gossip = truth.network.reaches(0, 1) && truth.network.reaches(1, 0);
        let is_split = !has_gossip && !truth.has_site_path(0, 1);
        let is_away = [0, 1].map(|it| !truth.machines[it].is_there() || truth.machines[it].is_offline);
        for (machine, other) in [(0, 1), (1, 0)] {
            if !is_away[machine] {
                self.unnoticed.take_if(|(away, _)| *away == machine);
                self.blind[other] = is_split.then_some(truth.now).or(self.blind[other]);
            } else if !self.was_away[machine]
                && self.writer == Some(machine)
                && self.blind[other].is_some_and(|at| truth.now.since(at) <= NOTICE_TIME)
            {
                self.unnoticed = Some((machine, truth.now));
            }
        }
        self.was_away = is_away;
        for (machine, other) in [(0, 1), (1, 0)] {
            // A server that is offline itself learns nothing about the other.
            if !truth.machines[machine].is_reached() || is_split && !is_away[other] {
                self.causes[machine] = Some(truth.now);
            }
        }
    }

    /// Judges a notice or an event that has reached its receiver.
    pub(crate) fn on_report(&mut self, truth: &Truth<'_>, sender: usize, run: &Invocation) -> Option<Violation> {
        if !self.may_act_alone || truth.machines.len() != 2 {
            return None;
        }
        self.on_change(truth);

        if let Some(incident) = attribute(run, "incident") {
            match attribute(run, "incident-state") {
                Some("resolved") => self.open.remove(incident),
                _ => self.open.insert(incident.to_owned()),
            };
        }

        let event = &run.delivery.event;
        let subject = truth.machines.iter().position(|it| Some(&it.name) == event.member.as_ref())?;
        let is_death = event.kind == EventKind::AppDown
            && attribute(run, "cause") == Some("unreachable")
            && attribute(run, "reason").is_none();
        // An event may have waited for its receiver.
        let age = truth.machines[sender].clock(truth.now).wall.since(event.time);
        let has_cause = self.causes[subject].is_some_and(|at| truth.now.since(at) <= CAUSE_WINDOW + age);
        (is_death && !has_cause).then(|| Invariant::NoFalseDeath.broken(format!("{} is sent", event.id)))
    }

    pub(crate) fn unresolved(&self) -> impl Iterator<Item = Violation> {
        self.open.iter().map(|incident| Invariant::AllClear.broken(format!("{incident} is never resolved")))
    }

    /// Judges a write that has just `removed` these servers.
    pub(crate) fn on_write(&mut self, truth: &Truth<'_>, writer: usize, removed: &Sets) -> Option<Violation> {
        self.on_change(truth);
        self.writer = Some(writer);
        self.waits.extend(self.unnoticed.take().map(|(_, since)| truth.now.since(since)));
        let primary = self.primary.filter(|_| self.may_act_alone && truth.machines.len() == 2)?;
        let name = &truth.machines[primary].name;
        let has_cause = self.causes[primary].is_some_and(|at| truth.now.since(at) <= CAUSE_WINDOW);
        (!has_cause && removed.values().any(|it| it.contains(name)))
            .then(|| Invariant::PrimaryStays.broken(format!("the healthy {name} is replaced")))
    }

    /// Until when the current wait is left out.
    pub(crate) fn excused_until(&self) -> Instant {
        self.unnoticed.map(|(_, since)| since + MAX_WAIT).unwrap_or_default()
    }
}
