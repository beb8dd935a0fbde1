//! Judges the messages of notifiers: [`Invariant::OneNotice`].
//!
//! A sender that is cut off or loses its disk cannot pass on what it has sent, so the next one may repeat a message or omit
//! an all-clear. That is accepted only if no machine that could know of the message was within the next sender's reach.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use picored_core::node::Invocation;
use picored_core::types::name::HandlerName;
use picored_core::types::time::Instant;

use super::Oracle;
use super::invariant::{Invariant, Violation};
use crate::disk::DiskState;
use crate::handlers::attribute;
use crate::measure::Truth;

/// Two machines that reach each other for this long can exchange their lists of incidents.
const EXCHANGE_TIME: Duration = Duration::from_secs(3);

/// A notifier and the id of an incident.
type Key = (HandlerName, String);

struct Sent {
    key: Key,
    machine: usize,
    at: Instant,
    /// The epoch of the sender's list before the message. A list that includes the message has a higher one.
    epoch: u64,
}

#[derive(Default)]
pub(crate) struct Incidents {
    /// The incidents that are open in the chat of each notifier, with the cause that was last reported.
    open: BTreeMap<Key, String>,
    sent: Vec<Sent>,
    pub(super) majority: super::majority::Reports,
    /// The incidents whose latest message a later sender could not know.
    uncertain: BTreeSet<Key>,
    /// When the disk of each machine was last lost, or last ceased to refuse writes.
    pub(super) disk_faults: BTreeMap<usize, Instant>,
}

impl Incidents {
    pub(crate) fn on_disk_fault(&mut self, now: Instant, machine: usize) {
        self.disk_faults.insert(machine, now);
    }
}

impl Oracle {
    /// Judges a message that has reached the chat.
    pub(crate) fn on_message(&mut self, truth: &Truth<'_>, machine: usize, run: &Invocation) -> Option<Violation> {
        let (incident, state) = (attribute(run, "incident")?, attribute(run, "incident-state")?);
        if incident.starts_with("majority/") {
            return self.on_majority_message(truth, machine, run, state == "open");
        }
        let key = (run.delivery.key.handler.clone(), incident.to_owned());
        let epoch = run.delivery.event.id.rsplit('/').next()?.parse().ok()?;
        let unknown = self.unknowable(truth, machine, &key.0, epoch);
        let Incidents { open, sent, uncertain, .. } = &mut self.incidents;
        // After a fork, either list may be the one that lasts.
        let is_fork = !unknown.is_empty();
        uncertain.extend(unknown);
        let was_uncertain = if is_fork { !uncertain.insert(key.clone()) } else { uncertain.remove(&key) };
        sent.push(Sent { key: key.clone(), machine, at: truth.now, epoch });
        let cause = attribute(run, "cause").unwrap_or_default();
        let mistake = match state {
            // A rollback is over when it is reported, and a reminder has no all-clear.
            _ if cause == "rollout" || incident == "reminder" => None,
            // The only message about a server that was forgotten within `notify_after`. It would resolve no alert.
            "resolved" if cause == "unprotected" && incident.starts_with("server/") => {
                open.contains_key(&key).then_some("is left open by its last message")
            }
            // Planned work that turns into a failure is reported again, with the new cause.
            "open" => open.insert(key, cause.into()).filter(|before| before == cause).map(|_| "is opened again"),
            "resolved" => open.remove(&key).is_none().then_some("is resolved although it is not open"),
            _ if open.contains_key(&key) => None,
            _ => open.insert(key, String::new()).is_none().then_some("is updated although it is not open"),
        };
        mistake.filter(|_| !was_uncertain).map(|mistake| Invariant::OneNotice.broken(format!("{incident} {mistake}")))
    }

    /// The incidents with messages that a list of this `epoch` lacks, and that `machine` had no way to learn of.
    fn unknowable(&self, truth: &Truth<'_>, machine: usize, handler: &HandlerName, epoch: u64) -> Vec<Key> {
        let missed = self.incidents.sent.iter().filter(|sent| sent.key.0 == *handler && sent.epoch >= epoch);
        let can_report = |sent: &Sent, witness: usize| {
            let has_disk = truth.machines[witness].disk.state == DiskState::Working
                && self.incidents.disk_faults.get(&witness).is_none_or(|fault| *fault < sent.at);
            let had_contact = |other, from: Instant, until: Instant| {
                other == witness || self.history.had_contact(witness, other, from..=until.min(truth.now))
            };
            has_disk
                && had_contact(sent.machine, sent.at, sent.at + EXCHANGE_TIME)
                && had_contact(machine, truth.now.before(EXCHANGE_TIME), truth.now)
        };
        let unknowable = missed.filter(|sent| !(0..truth.machines.len()).any(|witness| can_report(sent, witness)));
        unknowable.map(|sent| sent.key.clone()).collect()
    }

    /// The incidents that are still open after healing.
    pub(super) fn unresolved(&self, truth: &Truth<'_>) -> impl Iterator<Item = Violation> {
        let epochs = truth.machines.iter().flat_map(|machine| &machine.disk.notified).map(|it| it.list.epoch);
        let (epoch, machine) = (epochs.max().unwrap_or_default(), truth.machines.iter().position(|it| it.is_up()));
        let is_lost = move |key: &Key| {
            self.incidents.uncertain.contains(key)
                || self.unknowable(truth, machine.unwrap_or_default(), &key.0, epoch).contains(key)
        };
        // Two servers that may not act alone stay unprotected.
        let is_permanent = truth.machines.len() == 2 && !self.template.trusts_survivor();
        let open =
            self.incidents.open.keys().filter(move |key| !(is_lost(key) || is_permanent && key.1 == "unprotected"));
        open.map(|(_, incident)| Invariant::OneNotice.broken(format!("{incident} is never resolved")))
            .chain(self.unresolved_majority(truth))
    }
}
