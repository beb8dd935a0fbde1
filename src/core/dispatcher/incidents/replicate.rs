//! Replicates a notifier's list of reported incidents, so that the next runner continues it.
//!
//! The runner sends its list to each member until that one has answered with its own, and the newer list wins on both
//! sides. A node that has just become the runner sends no notice before the live members have answered. So a notice
//! repeats only if no reachable node knew of it.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::cluster::known::Known;
use crate::config::Handler;
use crate::dispatcher::ledger::ScopeKey;
use crate::dispatcher::{Dispatcher, Facts};
use crate::node::effect::{Effect, Tick};
use crate::protocol::message::Message;
use crate::protocol::node_state::ShortDigest;
use crate::protocol::receipt::LAST_EPOCH;
use crate::protocol::reports::{MAX_OPEN_INCIDENTS, Notified};
use crate::protocol::route::Route;
use crate::types::name::NodeName;
use crate::types::snapshot::MemberState;
use crate::types::time::Instant;

/// A new runner waits at least this long, because the last list of a runner that has stopped may be on its way.
const MIN_CATCH_UP: Duration = Duration::from_millis(200);
/// It does not wait for a silent member longer than this.
const MAX_CATCH_UP: Duration = Duration::from_secs(5);
/// How often one list is sent to a member that does not answer, about once a second.
const MAX_SENDS: u8 = 5;

/// What the runner of a notifier knows of the other members' lists.
#[derive(Debug)]
pub(super) struct Replication {
    /// When this node became the runner.
    since: Instant,
    pub(super) has_caught_up: bool,
    replicas: BTreeMap<NodeName, Replica>,
}

#[derive(Debug, Default)]
struct Replica {
    generation: u64,
    /// The epoch of the member's latest answer.
    answered: Option<u64>,
    /// The epoch that was sent last, and how often.
    sent: (u64, u8),
}

/// Whether the release of `member` answers a list. Earlier ones only store it.
fn answers(known: &Known, member: &NodeName) -> bool {
    known.node_states.get(member).is_none_or(|state| state.release.exchanges_incidents())
}

impl Dispatcher {
    /// Starts or ends the replication for `handler` as this node becomes its runner or ceases to be.
    pub(super) fn update_replication(&mut self, known: &Known, facts: &Facts<'_>, handler: &Handler) {
        let (now, key) = (known.seen.at, ScopeKey { handler: handler.name.clone(), app: None });
        let is_runner = known.mode(handler).has_one_runner()
            && known.is_ready()
            && facts.has_quorum
            && self.runner(known, facts, &key) == Some(&known.settings.name);
        let notifier = self.incidents.notifiers.entry(key.handler).or_default();
        match &mut notifier.replication {
            replication if !is_runner => *replication = None,
            Some(replication) => {
                let is_awaited = |name: &NodeName| {
                    let has_answered = replication.replicas.get(name).is_some_and(|it| it.answered.is_some());
                    *name != known.settings.name && answers(known, name) && !has_answered
                };
                let mut members = known.view.members().iter();
                let waited = now.since(replication.since);
                replication.has_caught_up = replication.has_caught_up
                    || waited >= MAX_CATCH_UP
                    || waited >= MIN_CATCH_UP
                        && !members.any(|(name, it)| {
                            matches!(it.state, MemberState::Alive | MemberState::Degraded) && is_awaited(name)
                        });
            }
            None => {
                notifier.replication =
                    Some(Replication { since: now, has_caught_up: false, replicas: BTreeMap::new() });
                self.out.wake(now + MIN_CATCH_UP, Tick::Notices);
                self.replicate(known, handler);
            }
        }
    }

    /// Schedules a new assessment of the notices.
    pub(crate) const fn review_incidents(&mut self) {
        self.incidents.mark_changed();
    }

    /// Sends a list that has just changed. A node that has ceased to be the runner during its run sends it once.
    pub(super) fn spread_list(&mut self, known: &Known, handler: &Handler) {
        if self.incidents.notifiers.get(&handler.name).is_some_and(|it| it.replication.is_some()) {
            self.replicate(known, handler);
        } else if known.mode(handler).has_one_runner() {
            self.send_to_all(known, &Message::Notified(self.list(ShortDigest::of_name(&handler.name))));
        }
    }

    /// Sends the list of `handler` to the members that may lack it, if this node is the runner.
    pub(super) fn replicate(&mut self, known: &Known, handler: &Handler) {
        let list = self.list(ShortDigest::of_name(&handler.name));
        let notifier = self.incidents.notifiers.get_mut(&handler.name);
        let Some(Replication { replicas, .. }) = notifier.and_then(|it| it.replication.as_mut()) else { return };
        replicas.retain(|name, replica| {
            let member = known.view.members().get(name);
            member.is_some_and(|it| it.state.is_active() && it.generation == replica.generation)
        });
        let others =
            known.view.members().iter().filter(|(name, it)| it.state.is_active() && **name != known.settings.name);
        for (name, member) in others {
            let new = || Replica { generation: member.generation, ..Replica::default() };
            let replica = replicas.entry(name.clone()).or_insert_with(new);
            let sends = if replica.sent.0 == list.epoch { replica.sent.1 } else { 0 };
            if replica.answered < Some(list.epoch) && sends < MAX_SENDS {
                replica.sent = (list.epoch, sends + 1);
                let message = if answers(known, name) { Message::ExchangeNotified } else { Message::Notified };
                self.out.push(Effect::Tell(name.clone(), message(list.clone())));
            }
        }
    }

    /// This node's list for a handler, as far as it fits into a message.
    fn list(&self, handler: ShortDigest) -> Notified {
        let empty = Notified { handler, epoch: 0, open: Vec::new() };
        let mut list = self.incidents.notified.get(&handler).cloned().unwrap_or(empty);
        list.open.truncate(MAX_OPEN_INCIDENTS);
        list
    }

    /// Handles the runner's list, and answers with the newer one of the two.
    pub(crate) fn on_exchange_notified(&mut self, known: &Known, from: Route, theirs: Notified) {
        self.adopt_list(known, &theirs);
        let own = self.list(theirs.handler);
        self.out.send(from, Message::Notified(if own.epoch > theirs.epoch { own } else { theirs }));
    }

    /// Handles a member's answer, or the list of a runner that expects no answer.
    pub(crate) fn on_notified(&mut self, known: &Known, (from, sender): (Route, &NodeName), theirs: &Notified) {
        self.out.push(Effect::Close(from));
        self.adopt_list(known, theirs);
        let mut notifiers = self.incidents.notifiers.iter_mut();
        let notifier = notifiers.find(|(name, _)| ShortDigest::of_name(name) == theirs.handler);
        if let Some(replica) = notifier.and_then(|(_, it)| it.replication.as_mut()?.replicas.get_mut(sender)) {
            self.incidents.is_changed |= replica.answered.is_none();
            replica.answered = replica.answered.max(Some(theirs.epoch));
        }
    }

    /// Stores another node's list, if it is newer and this node has the handler.
    fn adopt_list(&mut self, known: &Known, theirs: &Notified) {
        let is_shared =
            |it: &Handler| known.mode(it).has_one_runner() && ShortDigest::of_name(&it.name) == theirs.handler;
        let epoch = self.incidents.notified.get(&theirs.handler).map_or(0, |it| it.epoch);
        if known.settings.handlers.iter().any(is_shared) && (epoch + 1..LAST_EPOCH).contains(&theirs.epoch) {
            self.incidents.notified.insert(theirs.handler, theirs.clone());
            self.incidents.is_changed = true;
            self.persist_notified();
        }
    }
}
