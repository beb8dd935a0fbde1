//! The way of a change through the owners, after each input.

use std::time::Duration;

use super::Node;
use crate::boundary::effect::{Effect, GivenUp, Listing};
use crate::cluster::known::{MAX_SETTLE_TIME, PERIOD};
use crate::governor::Role;
use crate::local::Local;
use crate::protocol::vote::MAX_VOTERS;
use crate::publisher;
use crate::turns::Turns;
use crate::types::event::Event;
use crate::types::name::AppName;
use crate::types::time::Now;

/// After a look at the members, changes of other members are collected for this long.
///
/// Each look costs time in proportion to the number of members, and in a cold start so is the number of changes. With a pause
/// that grows in the same way, a node spends the same small share of its time on them at any size. A change after a quiet time
/// is not delayed, and neither is any change in a cluster in which all members vote.
fn batch_time(members: usize) -> Duration {
    const PER_MEMBER: Duration = Duration::from_millis(2);
    PER_MEMBER * members.saturating_sub(MAX_VOTERS) as u32
}

impl Node {
    /// Updates everything after an input. This is the only place that acts on changes.
    pub(super) fn settle(&mut self, now: Now) {
        self.known.seen = now;
        self.peers(now, |it, known| it.merge_gossip(known, now));
        if self.local.is_draining() {
            self.update_exposures(now);
            let listing = self.own_listing();
            self.local(now, |it, known| it.drain_due(known, now.at, &listing));
        }
        self.watch_absent(now);
        self.known.is_survivor = self.election(now, |it, known, facts| {
            it.lead_alone(known, facts, now);
            it.record_majority(known, now.at);
            it.may_go_on_alone(known, facts)
        });
        self.known.led_since = self.election.led_since();
        Local::adopt_verdicts(&mut self.known, &self.election.decisions().out);
        let mut has_changed = self.follow_changes(now);
        // The leader's own verdicts and its answers to itself arrive without an input.
        while Local::adopt_verdicts(&mut self.known, &self.election.decisions().out)
            || self.publisher.has_check_result()
        {
            has_changed |= self.follow_changes(now);
        }
        if self.rollouts.poll_timeout().is_some_and(|at| at <= now.at) {
            self.advance_rollouts(now);
        }
        if std::mem::take(&mut self.known.has_value_news) || has_changed {
            self.values(now, |it, known| it.pull(known, now.at));
        }
        has_changed |= self.values.take_change(&self.known);
        if has_changed {
            self.dispatcher(now, |it, cx| it.single.offer_changes(cx, &mut it.scheduler));
        }
        if has_changed || self.turns.is_due(now.at) {
            self.update_exposures(now);
            self.turns(now, Turns::advance);
            // A turn puts this node's applications into maintenance, or takes them out.
            if self.follow_changes(now) {
                self.dispatcher(now, |it, cx| it.single.offer_changes(cx, &mut it.scheduler));
            }
            self.dispatcher(now, |it, cx| it.single.ask_proxies(cx.known, &mut it.scheduler, now.at));
        }
        if let Some(heard_at) = self.election.leader_heard_at(now.at) {
            self.dispatcher.feeds.on_leader_heard(heard_at);
        }
        if self.dispatcher.feeds.take_due(&self.known, &self.dispatcher.scheduler) {
            self.advance_feeds(now);
        }
        if has_changed {
            self.dispatcher(now, |it, cx| {
                it.records.follow_own_answers(cx);
                it.scheduler.offer_health(cx);
            });
        }
        if self.dispatcher.incidents.has_news(&self.known) {
            self.dispatcher(now, |it, cx| it.queue_notices(cx));
        }
        if !self.dispatcher.scheduler.is_idle() {
            self.dispatcher(now, |it, cx| it.dispatch(cx));
        }
        self.advance_orders(now);
        if self.jobs.poll_timeout().is_some_and(|at| at <= now.at) {
            self.jobs(now, |it, known, facts| it.advance(known, facts, now.at));
        }
        self.peers(now, |it, known| it.persist_receipts(known));
        self.end_leave(now);
        self.peers(now, |it, known| it.flush(known));
        let outboxes = [
            &self.peers.out,
            &self.local.out,
            &self.election.out,
            &self.publisher.out,
            &self.dispatcher.scheduler.out,
            &self.values.out,
            &self.rollouts.out,
            &self.turns.out,
            &self.jobs.out,
        ];
        debug_assert!(outboxes.iter().all(|out| out.is_empty()), "each call of an owner has its effects");
    }

    /// Where this node is published.
    pub(super) fn own_listing(&self) -> Listing {
        self.dispatcher.listing(self.context(&self.dispatcher_facts()))
    }

    pub(super) fn update_exposures(&mut self, now: Now) {
        let needs_all = self.turns.is_open();
        self.dispatcher(now, |it, cx| it.update_exposures(cx, needs_all));
    }

    pub(super) fn is_govern_due(&self, now: Now) -> bool {
        self.publisher.govern_due(&self.known, now.at) || self.election.recount_at().is_some_and(|at| at <= now.at)
    }

    /// Updates the view and the published sets if that is due, and returns whether it was.
    fn follow_changes(&mut self, now: Now) -> bool {
        let can_wait = now.at < self.next_look && !self.known.dirty.includes(&self.known.settings.name);
        let mut has_changed = !self.known.dirty.is_empty() && (!can_wait || self.is_govern_due(now));
        if has_changed {
            self.next_look = now.at + batch_time(self.known.view.members().len());
            let events = self.look(now);
            self.advance_rollouts(now);
            let changed = self.govern(now);
            self.deliver(now, &events, &changed);
            // A new member must not wait for its vote: until then it cannot replace one that dies.
            self.election(now, |it, known, _| it.update_voters(known, now));
        }
        if self.is_govern_due(now) {
            let changed = self.govern(now);
            self.carry_out(now, Effect::Reconcile(changed));
            has_changed = true;
        }
        has_changed
    }

    /// Brings the view up to date, and returns what has happened.
    pub(super) fn look(&mut self, now: Now) -> Vec<Event> {
        let dirty = std::mem::take(&mut self.known.dirty);
        let events = self.local.look(&mut self.known, now, &dirty, |member| self.peers.is_degraded(member));
        self.local.out.take().into_iter().for_each(|effect| self.carry_out(now, effect));
        events
    }

    /// Updates the published sets, and returns the applications whose set has changed.
    pub(super) fn govern(&mut self, now: Now) -> Vec<AppName> {
        self.known.cost.passes += 1;
        self.dispatcher.feeds.mark_due();
        let census = self.peers.census(&self.known, now.at);
        let (role, given_up) = self.election(now, |it, known, facts| {
            it.count(known, facts, now.at, census);
            let role = it.role(known, now.at);
            (role, if role == Role::Leads { it.given_up(known, facts, now.at) } else { GivenUp::new() })
        });
        self.local.need_witness(now.at, self.election.is_one_of_two(&self.known));
        let (decisions, heard) = (self.election.decisions(), self.peers.heard_at());
        let outdated = self.peers.unconfirmed_states();
        let awake_since = self.peers.awake_since();
        let was_away = awake_since > self.known.started && now.at.since(awake_since) < PERIOD;
        let unusable = &self.dispatcher.records.passed_over(&self.known);
        let ttl = &|app: &AppName| self.dispatcher.records.ttl(&self.known, app);
        let facts = &publisher::Facts {
            role,
            was_away,
            awake_since,
            decisions,
            given_up: &given_up,
            heard,
            outdated,
            unusable,
            ttl,
        };
        let changed = self.publisher.govern(&self.known, facts, now);
        self.publisher.out.take().into_iter().for_each(|effect| self.carry_out(now, effect));
        changed
    }

    /// Queues the events and the changed sets for the handlers.
    fn deliver(&mut self, now: Now, events: &[Event], changed: &[AppName]) {
        if self.known.is_member() {
            let new_scopes = self.dispatcher(now, |it, cx| it.claim_scopes(cx));
            self.settle_in(now);
            self.dispatcher(now, |it, cx| it.deliver(cx, events, &new_scopes, changed));
        }
    }

    /// Decides from when on this node may run handlers.
    ///
    /// A node that has just started does not know yet whether its own applications are up, nor those of other new
    /// nodes. Its first run would take healthy addresses out of DNS. So the older members run the scopes until this
    /// node knows too, and says so in its node state.
    fn settle_in(&mut self, now: Now) {
        let Some(joined) = self.known.joined_at.filter(|_| !self.known.has_settled_in) else { return };
        let Some(enough) = self.election.enough_since() else { return };
        if self.known.view.is_complete() || now.at.since(joined.max(enough)) >= MAX_SETTLE_TIME {
            self.known.has_settled_in = true;
            self.election.enable_campaigning(now.at);
            self.peers(now, |it, known| it.remember(known, now.at));
            self.carry_out(now, Effect::Announce);
        }
    }

    /// A node that leaves finishes its runs, hands over the lead, and waits for the next leader.
    fn end_leave(&mut self, now: Now) {
        let Some(until) = self.local.leaves_by() else { return };
        let runs = self.dispatcher.scheduler.is_running(&self.known);
        if !runs || now.at >= until {
            self.election(now, |it, known, _| it.hand_over(known, now.at));
        }
        let is_needed =
            runs || self.election.awaits_successor(&self.known) && self.election.can_be_replaced(&self.known);
        self.local(now, |it, known| it.end_leave(known, now.at, is_needed));
    }
}
