//! The queues of handlers that must get each event, and how nodes share them.
//!
//! A node that has queued an event keeps it on its disk until it has an outcome here, or another node reports one. So no
//! lost message loses an event; it can only repeat one.
//!
//! The node reports each outcome to all members, and every second what it still owes. They remember those events meanwhile
//! (`one_shot`), and the next runner queues them too. A node that is no longer the runner pauses while the runner owes
//! anything, and then delivers what is left. Several such nodes do so in the order of their names.
//! Nothing is sent while all queues are empty.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use super::one_shot::Undelivered;
use super::{Dispatcher, Facts};
use crate::cluster::known::Known;
use crate::dispatcher::ledger::{Delivery, MAX_QUEUED, ScopeKey};
use crate::dispatcher::mode::Mode;
use crate::membership::ablation::Safeguard;
use crate::node::boundary::Output;
use crate::node::effect::Effect;
use crate::protocol::message::Message;
use crate::protocol::node_state::ShortDigest;
use crate::protocol::reports::{MAX_REPORTED_EVENTS, QueueReport};
use crate::protocol::wire::short_hash;
use crate::types::event::{DeliveryId, Event, EventKind, Origin, Outcome};
use crate::types::name::NodeName;
use crate::types::time::{Instant, Now};

/// The time between two reports of what a node owes.
const REPORT_EVERY: Duration = Duration::from_secs(1);
/// A report counts for this long.
const REPORT_LASTS: Duration = Duration::from_secs(3);

#[derive(Debug, Default)]
pub(super) struct Queues {
    /// The latest events that were delivered, oldest first, for a node that returns with them in its queue.
    done: VecDeque<(u64, Instant)>,
    /// The state of each queue that this node shares with others.
    shared: BTreeMap<ScopeKey, Shared>,
    /// The members whose death this node has queued, each with the kind of event that will end it.
    absences: Vec<(ScopeKey, NodeName, EventKind)>,
    /// The deaths that it has queued without a majority.
    pub(super) unconfirmed: Vec<Undelivered>,
}

#[derive(Debug)]
struct Shared {
    report_at: Instant,
    /// When other nodes last said that they owe events of this scope.
    others: BTreeMap<NodeName, Instant>,
    /// When the runner of that time last said so. Its successor reports only after a second.
    runner_owed_at: Option<Instant>,
    /// When a member last showed that this queue is outdated.
    outdated_at: Option<Instant>,
}

impl Queues {
    /// Remembers a queued event if it is an absence.
    fn record_absence(&mut self, key: &ScopeKey, event: &Event) {
        let end = if event.kind == EventKind::MemberDown { EventKind::MemberUp } else { EventKind::AppUp };
        if let Some(member) = event.member.as_ref().filter(|_| event.origin == Origin::Death) {
            self.absences.drain(..(self.absences.len() + 1).saturating_sub(MAX_QUEUED));
            self.absences.push((key.clone(), member.clone(), end));
        }
    }

    pub(super) fn forget_absence(&mut self, key: &ScopeKey, event: &Event) {
        self.absences.retain(|(scope, member, _)| (scope, Some(member)) != (key, event.member.as_ref()));
    }

    /// Whether `event` ends such an absence.
    pub(super) fn take_absence(&mut self, key: &ScopeKey, event: &Event) -> bool {
        let ends = |it: &mut (ScopeKey, NodeName, EventKind)| {
            (&it.0, Some(&it.1), it.2) == (key, event.member.as_ref(), event.kind)
        };
        self.absences.extract_if(.., ends).count() > 0
    }

    /// Whether the outcome of an event has arrived before the event. An older outcome is of an earlier event with this id.
    pub(super) fn is_just_done(&mut self, now: Instant, hash: u64) -> bool {
        self.done.retain(|(done, at)| *done != hash || now.since(*at) < REPORT_LASTS);
        self.is_done(hash)
    }

    pub(super) fn is_done(&self, hash: u64) -> bool {
        self.done.iter().any(|(done, _)| *done == hash)
    }

    fn record_done(&mut self, now: Instant, hash: u64) {
        if !self.is_done(hash) {
            self.done.drain(..(self.done.len() + 1).saturating_sub(MAX_QUEUED));
            self.done.push_back((hash, now));
        }
    }
}

/// The name of an event in reports.
pub(super) fn event_hash(key: &ScopeKey, event: &Event) -> u64 {
    short_hash([key.handler.as_str(), key.scope(), &event.id].join("\0").as_bytes())
}

pub(super) fn tag(key: &ScopeKey) -> ShortDigest {
    ShortDigest::of_scope(&key.handler, key.app.as_ref().map_or("", |app| app.as_str()))
}

pub(super) const fn empty_report(scope: ShortDigest) -> QueueReport {
    QueueReport {
        scope,
        owed_for: None,
        owed: Vec::new(),
        done: Vec::new(),
        given_up: Vec::new(),
        missing: Vec::new(),
        copy: None,
    }
}

/// The ids of manual events repeat after a restart, and no other node has them.
pub(super) fn is_manual(delivery: &Delivery) -> bool {
    delivery.event.origin == Origin::Manual
}

impl Dispatcher {
    /// Queues and persists an event that this node saw at `seen`.
    pub(super) fn append(&mut self, known: &Known, now: Now, seen: Instant, key: ScopeKey, event: Event) {
        self.queues.record_absence(&key, &event);
        let (id, replaced) = self.ledger.append(now.at, seen, key.clone(), event);
        self.persist_queued(now, (&key, &id), replaced);
        if known.scope_mode(&key).is_some_and(|mode| mode.publishes) {
            // Any run may make the failover.
            self.ledger.hurry(now.at, &key.handler);
        }
        if let Some(oldest) = self.ledger.overflow(&key.handler) {
            self.report_outcome(known, now.at, &oldest, Outcome::Dead);
            self.give_up(now, oldest, &format!("its queue is full: {MAX_QUEUED} events are waiting"));
        }
    }

    /// Queues a dead letter again if it was queued, and returns whether it was. This node need not be the runner.
    pub(super) fn requeue(&mut self, known: &Known, now: Now, id: &DeliveryId) -> bool {
        let letter = self.ledger.dead().iter().find(|letter| letter.is_queued && letter.id() == *id);
        let key = letter.map(|letter| ScopeKey { handler: letter.handler.clone(), app: letter.app.clone() });
        let Some(key) = key.filter(|key| known.scope_mode(key).is_some_and(|it| it.queues_events)) else {
            return false;
        };
        let replaced = self.ledger.requeue(now.at, id);
        self.persist_queued(now, (&key, id), replaced);
        true
    }

    fn persist_queued(&mut self, now: Now, (key, id): (&ScopeKey, &DeliveryId), replaced: Option<Delivery>) {
        self.out.outputs(self.ledger.stored(now, key, id).map(Arc::new).map(Output::Keep));
        replaced.into_iter().for_each(|it| self.end(it, Outcome::Superseded, None, Duration::ZERO));
    }

    /// Tells all members that they need not deliver an event.
    pub(super) fn report_outcome(&mut self, known: &Known, now: Instant, delivery: &Delivery, outcome: Outcome) {
        let Delivery { key, event, .. } = delivery;
        let is_shared = delivery.is_queued() && known.scope_mode(key).is_some_and(Mode::has_one_runner);
        if self.ledger.queued(key).next().is_none() {
            self.queues.shared.remove(key);
        }
        if !is_shared || is_manual(delivery) || outcome == Outcome::Retry {
            return;
        }
        let (hash, mut report) = (event_hash(key, event), empty_report(tag(key)));
        if outcome == Outcome::Done {
            self.queues.record_done(now, hash);
            report.done.push(hash);
        } else {
            report.given_up.push(hash);
        }
        self.send_to_all(known, &Message::QueueReport(Box::new(report)));
    }

    /// Reports what this node owes if that is due, and ends the queues of handlers that no longer have one.
    pub(super) fn update_queues(&mut self, known: &Known, now: Now) {
        let keys: Vec<_> = self.ledger.queues().cloned().collect();
        self.queues.shared.retain(|key, _| keys.contains(key));
        for key in keys {
            match known.scope_mode(&key) {
                Some(mode) if !mode.queues_events => {
                    for delivery in self.ledger.collapse(now.at, &key) {
                        self.end(delivery, Outcome::Superseded, None, Duration::ZERO);
                    }
                }
                Some(mode) if mode.has_one_runner() && known.is_member() => self.report_queue(known, now.at, &key),
                _ => {}
            }
        }
    }

    fn report_queue(&mut self, known: &Known, now: Instant, key: &ScopeKey) {
        let Some(oldest) = self.ledger.queued(key).filter_map(|it| it.queued_at).min() else { return };
        // Most events are delivered before the first report. A queue from the disk first waits for the answers.
        let shared = self.queues.shared.entry(key.clone()).or_insert_with(|| Shared {
            report_at: if oldest <= known.started { now } else { oldest + REPORT_EVERY },
            others: BTreeMap::new(),
            runner_owed_at: None,
            outdated_at: (oldest <= known.started && known.membership.active().next().is_some()).then_some(now),
        });
        if shared.report_at <= now {
            shared.report_at = now + REPORT_EVERY;
            let owed = self.ledger.queued(key).take(MAX_REPORTED_EVENTS).map(|it| event_hash(key, &it.event)).collect();
            let report = QueueReport { owed_for: Some(now.since(oldest)), owed, ..empty_report(tag(key)) };
            self.send_to_all(known, &Message::QueueReport(Box::new(report)));
        }
    }

    /// The scopes whose queue pauses, because their events are or were delivered by another node.
    pub(super) fn yielded_scopes(&self, known: &Known, facts: &Facts<'_>) -> Vec<ScopeKey> {
        let is_recent = |at: &Instant| known.seen.at.since(*at) < REPORT_LASTS;
        let yields = |(key, shared): &(&ScopeKey, &Shared)| {
            let runner = self.runner(known, facts, key).filter(|runner| **runner != known.settings.name);
            shared.outdated_at.as_ref().is_some_and(is_recent)
                || runner.is_some_and(|runner| {
                    let before =
                        shared.others.iter().filter(|(node, _)| *node == runner || **node < known.settings.name);
                    before.map(|(_, at)| at).chain(&shared.runner_owed_at).any(is_recent)
                })
        };
        self.queues.shared.iter().filter(yields).map(|(key, _)| key.clone()).collect()
    }

    pub(crate) fn on_queue_report(
        &mut self,
        known: &Known,
        facts: &Facts<'_>,
        now: Instant,
        sender: NodeName,
        report: &QueueReport,
    ) {
        self.exchange_copies(known, now, &sender, report);
        let QueueReport { scope, owed_for, owed, done, given_up, .. } = report;
        let has_ended = |hash: u64| done.contains(&hash) || given_up.contains(&hash);
        done.iter().for_each(|hash| self.queues.record_done(now, *hash));
        self.undelivered.retain(|it| !has_ended(it.hash));
        if let Some(owed_for) = owed_for.filter(|_| known.safeguards.has(Safeguard::SharedQueue)) {
            let claimed = self.undelivered.iter_mut().filter(|it| tag(&it.key) == *scope);
            claimed.for_each(|it| it.record_claim(now, owed_for, owed));
        }
        let own = self.ledger.queues().find(|key| tag(key) == *scope).cloned();
        if let Some(key) = own.filter(|key| known.scope_mode(key).is_some_and(Mode::has_one_runner)) {
            let is_runner = self.runner(known, facts, &key) == Some(&sender);
            let ended = self.ledger.remove_queued(now, &key, |it| has_ended(event_hash(&key, &it.event)));
            if let Some(shared) = self.queues.shared.get_mut(&key) {
                shared.others.extend(owed_for.map(|_| (sender.clone(), now)));
                if is_runner && owed_for.is_some() {
                    shared.runner_owed_at = Some(now);
                }
                if ended.len() > 1 {
                    (shared.report_at, shared.outdated_at) = (now, Some(now));
                }
            }
            ended.into_iter().for_each(|it| self.end(it, Outcome::HandedOver, None, Duration::ZERO));
        }
        let done: Vec<_> =
            owed.iter().copied().filter(|it| self.queues.is_done(*it)).take(MAX_REPORTED_EVENTS).collect();
        if !done.is_empty() {
            let answer = QueueReport { done, ..empty_report(*scope) };
            self.out.push(Effect::Tell(sender, Message::QueueReport(Box::new(answer))));
        }
    }
}
