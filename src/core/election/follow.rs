//! Following the leader: what it has decided, and until when this node may act by its word.
//!
//! A node that runs a handler but does not lead asks the leader first, and again while the run lasts. A node without a
//! vote asks now and then.

use std::time::Duration;

use super::campaign::AGAIN;
use super::{Election, Facts};
use crate::boundary::Notice;
use crate::boundary::effect::Effect;
use crate::cluster::known::{Known, PERIOD};
use crate::cluster::presence::{Presence, Reach};
use crate::cluster::view::Member;
use crate::governor::Role;
use crate::protocol::message::Message;
use crate::protocol::route::Route;
use crate::protocol::vote::{LeaderUpdate, Stamp};
use crate::protocol::wire;
use crate::types::name::NodeName;
use crate::types::status::LeaderStatus;
use crate::types::time::{Instant, Now, Wall};

/// A busy node asks for a new permit when this part of a lease is left.
const RENEWAL: u32 = 4;

#[derive(Debug, Default)]
pub(crate) struct State {
    /// When the leader last told this node that it leads.
    pub(super) heard: Option<Instant>,
    /// Until when this node may act by the leader's last answer.
    permit: Instant,
    /// The newest decisions that a majority has, as the leader said when this node asked.
    accepted: Stamp,
    /// When this node last asked the leader.
    questioned: Instant,
    /// When this node first knew of the leader. The leader's ballot may come from a clock that was ahead.
    pub(super) known_since: Wall,
    /// The leader that was reported last.
    reported: Option<NodeName>,
    /// Whether there was a leader at the last look. The published sets depend on it.
    had_quorum: bool,
    /// Since when there has been a leader, and when there last was one. A change of leaders is no break.
    pub(super) led_since: Option<(Instant, Instant)>,
}

impl State {
    /// Ends what the leader has allowed.
    pub(super) fn end_permit(&mut self) {
        self.permit = Instant::default();
    }
}

impl Election {
    /// Whether another node leads, as far as this one knows.
    fn follows(&self, known: &Known) -> bool {
        self.leader(known).is_some_and(|leader| *leader != known.settings.name)
    }

    /// When this node last knew that the leader leads.
    pub(crate) fn leader_heard_at(&self, now: Instant) -> Option<Instant> {
        if self.leads(now) { Some(now) } else { self.follow.heard }
    }

    /// Until when this node may act for the cluster: as the leader, or by the leader's last answer. No other node leads
    /// before.
    pub(crate) fn acts_until(&self, known: &Known, now: Instant) -> Option<Instant> {
        self.lead.leads_until(now).or_else(|| Some(self.follow.permit).filter(|it| now < *it && self.follows(known)))
    }

    /// Whether this node may start a run for the cluster. A follower needs enough time left to renew its permit, or the
    /// run would be fenced while the leader's answer is on its way.
    pub(crate) fn may_start_run(&self, known: &Known, now: Instant) -> bool {
        self.leads(now) || now < self.renewal_at() && self.follows(known)
    }

    fn renewal_at(&self) -> Instant {
        self.follow.permit.before(self.lead.lease() / RENEWAL)
    }

    /// Whether a majority has the leader's decisions as this node knows them, so that a handler may write them.
    pub(crate) fn is_accepted(&self) -> bool {
        if self.lead.is_elected() { self.lead.is_accepted() } else { self.follow.accepted == self.lead.stamp() }
    }

    /// Whether there is a leader, so that a majority of the cluster is alive.
    pub(crate) fn has_quorum(&self, known: &Known, now: Instant) -> bool {
        let is_told = self.follow.heard.is_some_and(|told| now.since(told) < self.timeout(known));
        self.lead.leads(now) || is_told && self.follows(known)
    }

    /// How long this node believes in a leader that it does not hear. Without a vote it hears of the leader only now and
    /// then.
    fn timeout(&self, known: &Known) -> Duration {
        if self.lead.is_voter(&known.settings.name) { self.lead.lease() * 2 } else { PERIOD * 3 }
    }

    /// Whether the leader is there for others, but has not answered this node for long. Then another node must run the
    /// handlers.
    pub(crate) fn misses_leader(&self, known: &Known) -> bool {
        self.follows(known) && self.follow.heard.is_none_or(|told| known.seen.at.since(told) >= self.timeout(known) * 3)
    }

    /// When this node asks the leader whether it may act: if an event waits for that, is due or runs, or if the leader
    /// does not ask it.
    pub(super) fn follow_timeout(&self, known: &Known, facts: &Facts<'_>) -> Option<Instant> {
        if !self.follows(known) || known.is_leaving {
            return None;
        }

        let lease = self.lead.lease();
        let again = self.follow.questioned + lease / AGAIN;

        // A leader that is too busy to answer must not be asked on and on by all. So the questions end after one lease.
        if facts.awaits_leader_since.is_some_and(|since| again < since + lease) {
            return Some(again);
        }

        if facts.is_busy {
            return Some(if self.is_accepted() { again.max(self.renewal_at()) } else { again });
        }

        // The leader renews its lease with the voters that get datagrams.
        let is_voter = self.lead.is_voter(&known.settings.name);
        if is_voter && known.view.presence(self.leader(known)?)? != Presence::Running(Reach::TcpOnly) {
            return None;
        }

        let Some(told) = self.follow.heard else { return Some(again) };
        let interval = if is_voter { lease } else { PERIOD };
        Some(again.max(told + interval))
    }

    /// Asks the leader whether it leads, and what it has decided, if that is due.
    pub(super) fn follow_due(&mut self, known: &Known, facts: &Facts<'_>, now: Instant) {
        if self.follow_timeout(known, facts).is_none_or(|at| at > now) {
            return;
        }
        self.follow.questioned = now;
        if let Some(leader) = self.leader(known).cloned() {
            self.out.push(Effect::Tell(leader, self.question(now)));
        }
    }

    /// Asks a member what has been decided, as this node has just joined.
    pub(crate) fn ask_for_decisions(&mut self, known: &Known, now: Instant) {
        let first = known.membership.active().next().map(|member| member.address);
        if let Some(address) = first {
            self.out.send(address, self.question(now));
        }
    }

    fn question(&self, now: Instant) -> Message {
        Message::Follow { known: self.lead.stamp(), sent: now.since_origin() }
    }

    pub(crate) fn on_follow(&mut self, known: &Known, now: Instant, from: Route, theirs: &Stamp, sent: Duration) {
        if known.is_joined() {
            self.send_word(known, now, from, theirs, sent);
        }
    }

    /// Sends the decisions that are newer than `theirs`, and says for how long this node leads.
    pub(super) fn send_word(&mut self, known: &Known, now: Instant, to: Route, theirs: &Stamp, sent: Duration) {
        let (state, stamp) = (self.lead.state(), self.lead.stamp());
        let fits = wire::size(state) <= known.budget(to);
        let state = (stamp > *theirs && fits).then(|| state.clone());
        let leads_for = self.lead.leads_until(now).map_or(Duration::ZERO, |until| until.since(now));
        let owed_for = Duration::ZERO;
        let is_accepted = self.lead.is_accepted();
        self.out.send(to, Message::LeaderUpdate(LeaderUpdate { sent, leads_for, owed_for, stamp, is_accepted, state }));
    }

    pub(crate) fn on_word(&mut self, known: &Known, now: Now, from: Route, sender: &NodeName, word: LeaderUpdate) {
        let before = self.lead.stamp();
        word.state.into_iter().for_each(|state| self.lead.learn(state));
        if word.stamp > self.lead.stamp() {
            self.fetch_decisions(now.at, from);
        } else {
            self.out.push(Effect::Close(from));
        }
        self.record_decisions(known, now, &before);
        let is_leader = self.lead.state().ballot.as_ref().is_some_and(|ballot| ballot.node == *sender);
        if is_leader && !word.leads_for.is_zero() {
            self.follow.heard = Some(now.at);
            if !word.sent.is_zero() {
                // The leader had this time left when it answered, which was after this node asked.
                let asked = Instant::from_origin(word.sent.min(now.at.since_origin()));
                self.follow.permit = self.follow.permit.max(asked + word.leads_for.min(self.lead.lease()));
                if word.is_accepted {
                    self.follow.accepted = word.stamp;
                }
            }
        }
    }

    /// Gets decisions that are too large for a datagram over TCP.
    pub(super) fn fetch_decisions(&mut self, now: Instant, from: Route) {
        if let Some(address) = from.dialable() {
            self.out.push(Effect::Fetch(address, self.question(now)));
        }
    }

    /// Notes since when there has been a leader, and reports another one.
    pub(crate) fn record_majority(&mut self, known: &Known, now: Instant) {
        let (has, timeout) = (self.has_quorum(known, now), self.lead.lease() * 2);
        if std::mem::replace(&mut self.follow.had_quorum, has) != has {
            self.out.push(Effect::Govern);
        }
        let led = self.follow.led_since.filter(|(_, last)| has || now.since(*last) < timeout);
        self.follow.led_since = match led {
            Some((since, last)) => Some((since, if has { now } else { last })),
            None => has.then_some((now, now)),
        };
        let leader = self.leader(known).filter(|_| has);
        let is_told = self.follow.reported.as_ref() == leader || known.is_leaving;
        if !is_told && (has || self.follow.led_since.is_none()) {
            self.follow.reported = leader.cloned();
            self.out.notice(Notice::Leader(self.leader_status(known).map(Box::new)));
        }
    }

    /// The leader and its voters, for people.
    pub(crate) fn leader_status(&self, known: &Known) -> Option<LeaderStatus> {
        let leader = self.leader(known).filter(|_| self.has_quorum(known, known.seen.at))?;
        let is_there = |(name, member): &(&NodeName, &Member)| {
            member.presence.answers() && self.lead.is_voter(name) || *name == leader
        };
        let voters = known.view.members().iter().filter(is_there).map(|(name, _)| name.to_string());
        let since = self.lead.state().ballot.as_ref().map_or(0, |ballot| ballot.time.min(self.follow.known_since.0));
        Some(LeaderStatus { name: leader.to_string(), since: Wall(since).rfc3339(), voters: voters.collect() })
    }

    /// Since when there has been a leader.
    pub(crate) fn led_since(&self) -> Option<Instant> {
        self.follow.led_since.map(|(since, _)| since)
    }

    /// What this node has to do with decisions.
    pub(crate) fn role(&self, known: &Known, now: Instant) -> Role {
        if self.leads(now) {
            Role::Leads
        } else if self.has_quorum(known, now) {
            Role::Follows
        } else {
            Role::Waits
        }
    }
}
