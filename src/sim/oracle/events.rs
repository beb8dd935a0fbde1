//! Judges what the receivers of webhooks have got, against the faults and the DNS record.
//!
//! The receiver also knows the events that it has refused. Such an event may be missing from the accepted ones, or come late,
//! because it was a dead letter. Nothing here reads what a node has seen.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use picored_core::config::{Handler, RunOn};
use picored_core::dispatcher::ledger::MAX_ATTEMPTS;
use picored_core::types::delivery::Delivery;
use picored_core::types::event::{EventKind, Origin, Outcome, RunEnd};
use picored_core::types::name::{AppName, HandlerName, NodeName};
use picored_core::types::stored_delivery::StoredDelivery;
use picored_core::types::time::Instant;

use super::invariant::{Invariant, Violation};
use super::{CAUSE_WINDOW, Oracle};
use crate::handlers::Role;
use crate::measure::Truth;
use crate::provider::Sets;

/// A removal must be reported if it lasts this long, and its writer keeps its majority meanwhile.
const REPORT_TIME: Duration = Duration::from_secs(10);

/// A handler, and the machine if each one has a receiver of its own.
type Receiver = (HandlerName, Option<usize>);
/// A server, or an application on it.
type Subject = (NodeName, Option<AppName>);

/// One request to a receiver.
struct Request {
    id: String,
    is_up: bool,
    at: Instant,
    answer: Answer,
    /// Whether its event had been given up before.
    is_extra: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Answer {
    Accepted,
    Failed,
    /// The receiver never wants this event.
    Refused,
}

struct Removal {
    at: Instant,
    writer: usize,
    subject: Subject,
}

#[derive(Default)]
pub(crate) struct Events {
    requests: BTreeMap<(Receiver, Subject), Vec<Request>>,
    dead_letters: BTreeSet<(HandlerName, String)>,
    removals: Vec<Removal>,
}

fn receiver(handler: &Handler, machine: usize) -> Receiver {
    (handler.name.clone(), (handler.run_on != RunOn::One).then_some(machine))
}

fn describe(((handler, machine), (member, app)): &(Receiver, Subject)) -> String {
    let place = machine.map(|machine| format!(" on machine {machine}")).unwrap_or_default();
    let app = app.as_ref().map(|app| format!("{app} on ")).unwrap_or_default();
    format!("{handler}{place}, about {app}{member}")
}

impl Events {
    /// Records the end of a webhook's run.
    pub(crate) fn on_run(&mut self, at: Instant, (machine, handler): (usize, &Handler), run: &Delivery, end: &RunEnd) {
        let event = &run.event;
        let Some(member) = event.member.clone().filter(|_| event.origin != Origin::Manual) else { return };
        let answer = match end {
            RunEnd::Done { .. } => Answer::Accepted,
            RunEnd::Permanent(_) => Answer::Refused,
            _ if end.is_inconclusive() => return,
            _ => Answer::Failed,
        };
        let app = event.app.clone().filter(|_| matches!(event.kind, EventKind::AppUp | EventKind::AppDown));
        let is_up = matches!(event.kind, EventKind::AppUp | EventKind::MemberUp);
        let request = Request { id: event.id.clone(), is_up, at, answer, is_extra: run.attempt > MAX_ATTEMPTS };
        self.requests.entry((receiver(handler, machine), (member, app))).or_default().push(request);
    }

    pub(crate) fn on_persisted(&mut self, stored: &StoredDelivery) {
        if stored.outcome != Outcome::Retry {
            self.dead_letters.insert((stored.handler.clone(), stored.event_id.clone()));
        }
    }

    /// Records the servers that a run on `writer` has taken out of DNS, and those that it has published.
    pub(crate) fn on_written(&mut self, at: Instant, writer: usize, removed: &Sets, published: &Sets) {
        let is_back = |(member, app): &Subject| {
            published.iter().any(|(it, all)| Some(it) == app.as_ref() && all.contains(member))
        };
        self.removals.retain(|it| at.since(it.at) >= REPORT_TIME || !is_back(&it.subject));
        let subjects = removed.iter().flat_map(|(app, all)| all.iter().map(|it| (it.clone(), Some(app.clone()))));
        self.removals.extend(subjects.map(|subject| Removal { at, writer, subject }));
    }

    fn about(&self, key: &(Receiver, Subject)) -> &[Request] {
        self.requests.get(key).map_or(&[], Vec::as_slice)
    }
}

/// The receivers that run now, each with its handler.
fn receivers<'a>(truth: &Truth<'a>) -> BTreeMap<Receiver, &'a Handler> {
    let running = truth.machines.iter().enumerate().filter(|(_, machine)| machine.is_up());
    let handlers =
        running.flat_map(|(index, machine)| machine.handlers.iter().map(move |it| (receiver(it, index), it)));
    handlers.filter(|(_, it)| Role::of(it) == Role::Webhook && it.run_on != RunOn::Subject).collect()
}

/// The first accepted event that says the same as the one before it, although none in between has failed.
fn first_repetition(requests: &[Request]) -> Option<&Request> {
    let (mut accepted, mut failed) = (BTreeSet::new(), BTreeMap::new());
    let mut last: Option<(usize, bool)> = None;
    for (index, request) in requests.iter().enumerate() {
        if request.answer != Answer::Accepted {
            failed.entry(&request.id).or_insert(index);
        } else if accepted.insert(&request.id) {
            if let Some((before, _)) = last.filter(|(_, was_up)| *was_up == request.is_up) {
                let is_late = failed.get(&request.id).is_some_and(|first_try| *first_try < before);
                if !is_late && requests[before..index].iter().all(|it| it.is_up == request.is_up) {
                    return Some(request);
                }
            }
            last = Some((index, request.is_up));
        }
    }
    None
}

impl Oracle {
    /// Only a machine's own disk knows what the handlers were told that run on every machine.
    fn has_lost_disk(&self, machine: usize) -> bool {
        self.incidents.disk_faults.contains_key(&machine)
    }

    /// All that is wrong with the events after healing.
    pub(crate) fn judge_events(&self, truth: &Truth<'_>) -> Vec<Violation> {
        let mut violations = self.false_last_events(truth);
        violations.extend(self.unreported_removals(truth));
        for (key @ ((handler, machine), (member, _)), requests) in &self.events.requests {
            // A server's own start is news to its own handlers.
            let is_own = machine.is_some_and(|it| truth.machines[it].name == *member);
            if machine.is_some_and(|it| self.has_lost_disk(it) || !truth.machines[it].is_up()) {
                continue;
            }
            if let Some(Request { id, .. }) = first_repetition(requests).filter(|_| !is_own) {
                let text = format!("{}: {id} says the same as the event before it", describe(key));
                violations.push(Invariant::EventsAlternate.broken(text));
            }
            let has_ended = |id: &String| {
                self.events.dead_letters.contains(&(handler.clone(), id.clone()))
                    || requests.iter().any(|it| it.id == *id && it.answer == Answer::Accepted)
            };
            let lost = requests.iter().find(|it| !it.is_extra && !has_ended(&it.id));
            violations.extend(lost.map(|it| Invariant::NoLostEvent.broken(format!("{handler} never gets {}", it.id))));
        }
        violations
    }

    /// A receiver that has heard nothing believes that all is up.
    pub(crate) fn false_last_events(&self, truth: &Truth<'_>) -> Vec<Violation> {
        let mut violations = Vec::new();
        for (receiver, handler) in
            receivers(truth).into_iter().filter(|((_, it), _)| !it.is_some_and(|it| self.has_lost_disk(it)))
        {
            let gets = |kinds: &[EventKind]| kinds.iter().all(|kind| handler.on.contains(kind));
            let gets_members = gets(&[EventKind::MemberUp, EventKind::MemberDown, EventKind::MemberLeft]);
            for machine in truth.machines {
                let is_serving = machine.is_up() && machine.serves();
                let apps = machine.apps.iter().filter(|_| gets(&[EventKind::AppUp, EventKind::AppDown]));
                let apps = apps.map(|app| (Some(app.name.clone()), is_serving));
                for (app, is_up) in apps.chain(gets_members.then_some((None, machine.is_up()))) {
                    let key = (receiver.clone(), (machine.name.clone(), app));
                    let last = self.events.about(&key).iter().rfind(|it| it.answer != Answer::Failed);
                    if last.is_none_or(|it| it.is_up) != is_up {
                        let text = format!("{}: the last event is {:?}", describe(&key), last.map(|it| &it.id));
                        violations.push(Invariant::LastEventIsTrue.broken(text));
                    }
                }
            }
        }
        violations
    }

    fn unreported_removals(&self, truth: &Truth<'_>) -> Vec<Violation> {
        let has_lasted = |it: &&Removal| {
            let end = it.at + REPORT_TIME;
            end <= truth.now && self.history.in_touch_since(it.writer, REPORT_TIME, end) >= it.at
        };
        let mut violations = Vec::new();
        let shared = receivers(truth).into_iter().filter(|((_, machine), _)| machine.is_none());
        for (receiver, _) in shared.filter(|(_, handler)| handler.on.contains(&EventKind::AppDown)) {
            for Removal { at, subject, .. } in self.events.removals.iter().filter(has_lasted) {
                let key = (receiver.clone(), subject.clone());
                // The event may be as much older than the removal as its cause.
                let requests = self.events.about(&key);
                let earlier = requests.partition_point(|it| it.at < at.before(CAUSE_WINDOW));
                if requests[earlier.saturating_sub(1)..].iter().all(|it| it.is_up) {
                    let text = format!("{}: nothing about the removal at {:?}", describe(&key), at.since_origin());
                    violations.push(Invariant::RemovalIsReported.broken(text));
                }
            }
        }
        violations
    }
}
