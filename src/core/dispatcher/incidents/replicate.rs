//! Replicates a notifier's list of reported incidents, so that the next runner continues it.
//!
//! The runner sends its list to each member until that one has answered with its own, and the newer list wins on both
//! sides. A node that has just become the runner sends no notice before the live members have answered. So a notice
//! repeats only if no reachable node knew of it. A member answers only when it has ceased to be the runner and its run has
//! ended, so no two nodes send a notice at once.

use std::time::Duration;

use super::Incidents;
use crate::boundary::effect::{Effect, Outbox, Tick};
use crate::cluster::known::Known;
use crate::config::Handler;
use crate::dispatcher::facts::Context;
use crate::dispatcher::replicas::{self, Replicas};
use crate::dispatcher::scheduler::Scheduler;
use crate::dispatcher::scope;
use crate::protocol::message::Message;
use crate::protocol::node_state::ShortDigest;
use crate::protocol::receipt::LAST_EPOCH;
use crate::protocol::reports::{MAX_OPEN_INCIDENTS, Notified};
use crate::protocol::route::Route;
use crate::types::name::NodeName;
use crate::types::time::Instant;

/// A new runner waits at least this long, because the last list of a runner that has stopped may be on its way.
const MIN_CATCH_UP: Duration = Duration::from_millis(200);

/// What the runner of a notifier knows of the other members' lists.
#[derive(Debug)]
pub(super) struct Replication {
    /// When this node became the runner.
    since: Instant,
    pub(super) has_caught_up: bool,
    /// Whether the other one of two servers has been missing since.
    was_alone: bool,
    /// The versions are epochs.
    replicas: Replicas,
}

impl Incidents {
    /// Starts or ends the replication for `handler` as this node becomes its runner or ceases to be.
    pub(super) fn update_replication(&mut self, cx: Context<'_>, scheduler: &mut Scheduler, handler: &Handler) {
        let Context { known, facts, .. } = cx;
        let (now, key) = (known.seen.at, scope::key(handler, None));
        let is_runner = known.mode(handler).has_one_runner()
            && known.is_ready()
            && facts.has_quorum
            && scheduler.runner(cx, &key) == Some(&known.settings.name);
        let notifier = self.notifiers.entry(handler.name.clone()).or_default();
        let is_alone = known.lost_peer().is_some();
        if !is_alone {
            // The other server may have been the runner too, so this one starts over and waits for its list.
            notifier.replication.take_if(|it| it.was_alone);
        }

        match &mut notifier.replication {
            replication if !is_runner => {
                *replication = None;
                if !scheduler.ledger.is_running(&key) && std::mem::take(&mut notifier.is_awaited) {
                    self.end_alone(known, ShortDigest::of_name(&handler.name), &mut scheduler.out);
                    self.spread_list(known, handler, &mut scheduler.out);
                }
            }
            Some(replication) => {
                let is_awaited =
                    |name: &NodeName| replicas::is_live(known, name) && replication.replicas.answered(name).is_none();
                replication.was_alone = is_alone;
                let waited = now.since(replication.since);
                replication.has_caught_up = replication.has_caught_up
                    || waited >= replicas::handover_time(handler)
                    || waited >= MIN_CATCH_UP && !known.view.members().keys().any(is_awaited);
            }
            None => {
                notifier.replication = Some(Replication {
                    since: now,
                    has_caught_up: false,
                    was_alone: is_alone,
                    replicas: Replicas::default(),
                });
                scheduler.out.wake(now + MIN_CATCH_UP, Tick::Notices);
                self.replicate(known, handler, &mut scheduler.out);
            }
        }
    }

    /// Sends a list that has just changed. A node that has ceased to be the runner sends it once.
    pub(super) fn spread_list(&mut self, known: &Known, handler: &Handler, out: &mut Outbox) {
        if self.notifiers.get(&handler.name).is_some_and(|it| it.replication.is_some()) {
            self.replicate(known, handler, out);
        } else if known.mode(handler).has_one_runner() {
            out.broadcast(known, &Message::Notified(self.list(ShortDigest::of_name(&handler.name))));
        }
    }

    /// Sends the list of `handler` to the members that may lack it, if this node is the runner.
    pub(super) fn replicate(&mut self, known: &Known, handler: &Handler, out: &mut Outbox) {
        let list = self.list(ShortDigest::of_name(&handler.name));
        let Some(replication) = self.notifiers.get_mut(&handler.name).and_then(|it| it.replication.as_mut()) else {
            return;
        };
        replication.replicas.follow(known, |_| true);
        for member in replication.replicas.take_due(known.seen.at, list.epoch, !replication.has_caught_up) {
            out.push(Effect::Tell(member, Message::ExchangeNotified(list.clone())));
        }
    }

    /// This node's list for a handler, as far as it fits into a message.
    fn list(&self, handler: ShortDigest) -> Notified {
        let empty = Notified { handler, epoch: 0, open: Vec::new() };
        let mut list = self.notified.get(&handler).cloned().unwrap_or(empty);
        list.open.truncate(MAX_OPEN_INCIDENTS);
        list
    }

    /// Handles the runner's list, and answers with the newer one of the two.
    pub(crate) fn on_exchange_notified(&mut self, known: &Known, from: Route, theirs: Notified, out: &mut Outbox) {
        self.adopt_list(known, &theirs, out);
        let notifier = self.notifiers.iter_mut().find(|(name, _)| ShortDigest::of_name(name) == theirs.handler);
        if let Some((_, notifier)) = notifier.filter(|(_, it)| it.replication.is_some() || it.draft.is_some()) {
            notifier.is_awaited = true;
            return;
        }
        self.end_alone(known, theirs.handler, out);
        let own = self.list(theirs.handler);
        out.send(from, Message::Notified(if own.epoch > theirs.epoch { own } else { theirs }));
    }

    /// Handles a member's answer, or the list of a runner that expects no answer.
    pub(crate) fn on_notified(
        &mut self,
        known: &Known,
        (from, sender): (Route, &NodeName),
        theirs: &Notified,
        out: &mut Outbox,
    ) {
        out.push(Effect::Close(from));
        self.adopt_list(known, theirs, out);
        if self.notified.get(&theirs.handler) == Some(theirs) {
            self.end_alone(known, theirs.handler, out);
        }
        let notifier = self.notifiers.iter_mut().find(|(name, _)| ShortDigest::of_name(name) == theirs.handler);
        if let Some(replication) = notifier.and_then(|(_, it)| it.replication.as_mut()) {
            self.is_changed |= replication.replicas.record(sender, theirs.epoch);
        }
    }

    /// Stores another node's list, if it is newer and this node has the handler.
    fn adopt_list(&mut self, known: &Known, theirs: &Notified, out: &mut Outbox) {
        let is_shared =
            |it: &Handler| known.mode(it).has_one_runner() && ShortDigest::of_name(&it.name) == theirs.handler;
        let epoch = self.notified.get(&theirs.handler).map_or(0, |it| it.epoch);
        // Two servers that are apart may reach the same epoch.
        let oldest = if self.lone_incidents(known, theirs.handler).is_some() { epoch } else { epoch + 1 };
        if known.settings.handlers.iter().any(is_shared) && (oldest..LAST_EPOCH).contains(&theirs.epoch) {
            self.notified.insert(theirs.handler, self.with_lone_incidents(known, theirs));
            // Another runner may have sent those alerts.
            for (_, notifier) in
                self.notifiers.iter_mut().filter(|(name, _)| ShortDigest::of_name(name) == theirs.handler)
            {
                notifier.due.clear();
            }
            self.is_changed = true;
            self.next_naming = Instant::default();
            self.persist_notified(out);
        }
    }
}
