//! Electing a leader. [`crate::election::lease`] has the rules of a vote, and this module sends the questions and
//! answers in time. [`super::voters`] says who votes, and [`super::follow`] is for the nodes that do not lead.
//!
//! - The leader renews its lease at each half of it. It asks only as many voters as it needs, in turns, and then the
//!   others if these do not answer.
//! - A node starts an attempt when the lease that it granted is over and it suspects the leader or misses it for long. The
//!   nodes wait for different times, so that usually the first attempt succeeds.

use std::time::Duration;

use rand::RngExt;

use super::{Election, Facts};
use crate::boundary::effect::Effect;
use crate::cluster::known::{Known, MAX_SETTLE_TIME};
use crate::cluster::presence::{Presence, Reach};
use crate::config::Profile;
use crate::election::lease::Lead;
use crate::protocol::message::Message;
use crate::protocol::route::Route;
use crate::protocol::vote::{Ballot, Phase, Stamp, VoteRequest, VoteResponse, Voters};
use crate::protocol::wire;
use crate::types::name::NodeName;
use crate::types::time::{Instant, Now};

/// A node asks again after this part of a lease.
pub(super) const AGAIN: u32 = 12;
/// The shortest pause before a voter that has not heard of a hand-over yet is asked again.
const MIN_RETRY_PAUSE: Duration = Duration::from_millis(20);

/// How long a lease is. It must not depend on the size of the cluster, as nodes may see different sizes.
const fn lease(profile: Profile) -> Duration {
    match profile {
        Profile::Lan => Duration::from_millis(3500),
        Profile::Wan => Duration::from_secs(30),
        Profile::Local => Duration::from_secs(2),
        Profile::Fast => Duration::from_millis(1600),
    }
}

/// This node as a voter. If it was a member before, it may have granted a lease that still counts.
pub(super) fn lead(now: Instant, known: &Known) -> Lead {
    let settings = &known.settings;
    let lease = lease(settings.profile);
    let lead = |until| Lead::new(until, settings.name.clone(), settings.boot, lease);
    let lead = if known.remembered.is_empty() { lead(now).without_memory() } else { lead(now + lease) };
    match &known.restart_note {
        Some(note) => lead.bound_by(now, &note.lease),
        None => lead,
    }
}

#[derive(Debug, Default)]
pub(crate) struct State {
    /// When this node may start its next attempt.
    pub(super) next_try: Instant,
    /// When it first asked what it asks now: answers to earlier questions do not count. And when it asked last.
    round: Instant,
    asked: Instant,
    /// When to ask again before the usual time.
    early_retry: Option<Instant>,
    /// When this node last led, or was elected.
    led: Instant,
    /// The ballot of the last leader that handed over.
    pub(super) resigned: Option<Ballot>,
    /// How many attempts this node has made since there was a leader.
    failed: u32,
    /// How many members try before this node, if enough voters are there.
    rank: Option<u32>,
    /// The leader's ballot at the last look, and whether this node led.
    known: (Option<Ballot>, bool),
}

impl Election {
    /// The elected leader, if it is a member. It may lead no more.
    pub(crate) fn leader(&self, known: &Known) -> Option<&NodeName> {
        let ballot = self.lead.state().ballot.as_ref()?;
        let is_running = if self.lead.is_own(ballot) {
            !known.is_leaving
        } else {
            ballot.node != known.settings.name && known.is_running(&ballot.node)
        };
        is_running.then_some(&ballot.node)
    }

    /// Whether this node is the leader.
    pub(crate) fn leads(&self, now: Instant) -> bool {
        self.lead.leads(now)
    }

    /// When to look again at the election.
    pub(super) fn elect_timeout(&self, known: &Known, facts: &Facts<'_>) -> Option<Instant> {
        let again = self.attempts.asked + self.lead.lease() / AGAIN;
        if self.lead.is_elected() {
            let is_done = self.is_answered() && !facts.is_asking;
            Some(if is_done { self.attempts.round + self.lead.lease() / 2 } else { again })
        } else if self.lead.is_candidate() {
            Some(self.attempts.early_retry.unwrap_or(again).min(again).min(self.attempts.next_try))
        } else {
            self.campaigns_at(known, facts)
        }
    }

    /// Whether a majority has this leader's state, and has answered since the start of the round.
    fn is_answered(&self) -> bool {
        self.lead.is_accepted() && self.lead.is_answered(self.attempts.round)
    }

    /// When this node starts an attempt to lead.
    fn campaigns_at(&self, known: &Known, facts: &Facts<'_>) -> Option<Instant> {
        let own = &known.settings.name;
        let is_free = known.is_ready() && !facts.is_reuniting && self.lead.is_voter(own);
        if !is_free || self.is_one_of_two(known) && !facts.is_trusted {
            return None;
        }
        let rank = self.attempts.rank?;

        let is_unsuspected = |name: &NodeName| known.view.presence(name).is_some_and(|presence| !presence.is_suspect());
        let has_leader = self.leader(known).is_some_and(|leader| leader != own && is_unsuspected(leader));
        let led_until = match self.follow.heard {
            Some(told) if has_leader => Some(told + self.lead.lease() * 2),
            Some(_) => None,
            None if known.remembered.len() < 2 || self.attempts.resigned.is_some() => None,
            // A node that has restarted must not disturb a leader that it has not heard yet.
            None if has_leader || !self.has_had_leader() => Some(known.started + self.lead.lease()),
            // It lets the others try first, as they know what has happened in the meantime.
            None => Some(known.started + self.lead.lease() / 4),
        };

        let free_at = [Some(self.attempts.next_try), self.lead.bound_until(), led_until].into_iter().flatten().max()?;
        Some(free_at + self.lead.lease() / AGAIN * rank)
    }

    /// Finds out how many members try to lead before this node does. `None` if too few voters are there: a minority would
    /// only try in vain.
    pub(super) fn rank(&mut self, known: &Known) {
        let voters = known.view.running().filter(|(name, _)| self.is_voter(name)).count();
        if voters <= self.lead.needed() || self.size.misses_old_majority {
            self.attempts.rank = None;
            return;
        }

        let before = known.view.members().range::<NodeName, _>(..&known.settings.name);
        let rank = before.filter(|(_, member)| member.presence == Presence::Running(Reach::Direct)).count();
        self.attempts.rank = Some(rank.min(5) as u32);
    }

    /// Does what is due for the election.
    pub(super) fn elect_due(&mut self, known: &Known, facts: &Facts<'_>, now: Now) {
        if self.elect_timeout(known, facts).is_none_or(|at| at > now.at) {
            return;
        }
        let lease = self.lead.lease();
        if self.lead.is_elected() {
            let leads = self.lead.leads(now.at);
            if leads != self.attempts.known.1 {
                self.record_leader(known, now);
            }
            if leads {
                self.attempts.led = now.at;
            } else if now.at.since(self.attempts.led) >= lease {
                // Nobody follows: from the start again.
                self.lead.give_up();
                self.attempts.next_try = now.at + self.pause();
                return;
            }
            let is_renewal = self.is_answered() && facts.doubts_since.is_none();
            if self.is_answered() {
                self.attempts.round = now.at;
            }
            self.ask_voters(known, now, is_renewal);
            if let Some(since) = facts.doubts_since {
                self.poll_all_members(known, facts, since);
                // This node's own verdict needs no answer.
                self.out.push(Effect::Govern);
            }
        } else if self.lead.is_candidate() && now.at < self.attempts.next_try {
            self.lead.want(self.answers_wanted(known, now.at));
            self.ask_voters(known, now, false);
        } else if self.campaigns_at(known, facts).is_none() {
            self.attempts.next_try = now.at + self.pause();
            self.lead.give_up();
        } else {
            self.attempts.next_try = now.at + self.own_pause();
            self.lead.campaign(now.wall);
            self.lead.want(self.answers_wanted(known, now.at));
            self.attempts.round = now.at;
            self.ask_voters(known, now, false);
        }
    }

    /// How many answers this node needs to be the first leader, beside a majority. If most nodes are new, a single one may
    /// know that there is a leader. Some members may never reach each other, so this ends after a while.
    fn answers_wanted(&self, known: &Known, now: Instant) -> usize {
        let is_over = self.size.enough_since.is_none_or(|enough| now.since(enough) >= MAX_SETTLE_TIME);
        if is_over {
            return 0;
        }
        known.view.running().count()
    }

    /// Whether a member has a vote.
    pub(crate) fn is_voter(&self, name: &NodeName) -> bool {
        self.lead.is_voter(name)
    }

    /// How long a node waits until its next attempt, so that others can have theirs.
    fn pause(&mut self) -> Duration {
        self.lead.lease().mul_f64(self.rng.random_range(0.33..0.66))
    }

    /// How long this node itself waits after an attempt. A node that reaches too few voters must let others try.
    fn own_pause(&mut self) -> Duration {
        self.attempts.failed = (self.attempts.failed + 1).min(5);
        self.pause() * (1 << (self.attempts.failed - 1))
    }

    /// Asks this node's own voter and the others. To renew a lease, it asks only as many as a majority needs, in turns.
    fn ask_voters(&mut self, known: &Known, now: Now, is_renewal: bool) {
        self.attempts.asked = now.at;
        self.attempts.early_retry = None;

        let own = known.settings.name.clone();
        let Some(ask) = self.lead.ask(now.at, &own) else { return };
        let answer = self.lead.on_ask(now.at, &ask);
        let is_elected = self.lead.on_answer(&own, &answer);
        if is_elected {
            return self.begin_to_lead(known, now);
        }

        let mut voters = Vec::new();
        for (name, member) in known.running_others() {
            if !self.lead.is_voter(name) {
                continue;
            }
            if is_renewal || !self.lead.has_answered(name, self.attempts.round) {
                let is_hard_to_reach = member.presence != Presence::Running(Reach::Direct);
                voters.push((is_hard_to_reach, self.lead.asked(name), name.clone()));
            }
        }
        if is_renewal {
            voters.sort();
            voters.truncate(self.lead.needed());
        }

        for (.., name) in voters {
            self.ask_voter(known, now.at, &name);
        }
    }

    fn ask_voter(&mut self, known: &Known, now: Instant, name: &NodeName) {
        let Some(mut ask) = self.lead.ask(now, name) else { return };
        let Some(member) = known.view.members().get(name) else { return };
        if wire::size(&ask) > known.budget(member.address.into())
            && let Phase::Lease(_, state) = &mut ask.phase
        {
            // The voter fetches it over TCP.
            *state = None;
        }
        self.out.push(Effect::Tell(name.clone(), Message::VoteRequest(ask)));
    }

    /// This node has been elected: it writes the state that it has read, before anything else.
    pub(super) fn begin_to_lead(&mut self, known: &Known, now: Now) {
        (self.attempts.round, self.attempts.led) = (now.at, now.at);
        self.attempts.failed = 0;
        self.lead.want(0);
        let is_first = matches!(self.lead.state().voters, Voters::Any(_));
        self.out.push(Effect::Elected { is_first });
        if is_first {
            self.name_voters(known, now.at);
        }
        self.ask_voters(known, now, false);
        self.record_leader(known, now);
    }

    /// Acts on a change of the leader, or of what it has decided.
    pub(super) fn record_leader(&mut self, known: &Known, now: Now) {
        let stamp = self.lead.stamp();
        let leads = self.lead.leads(now.at);
        let before = std::mem::replace(&mut self.attempts.known, (stamp.0.clone(), leads));
        if before.0.is_none() && stamp.0.is_some() && known.is_ready() {
            // From now on this node may run handlers.
            self.out.push(Effect::Announce);
        }
        if before.0 != stamp.0 {
            // What the leader before this one allowed is over.
            self.follow.end_permit();
            self.follow.known_since = now.wall;
        }
        if before != (stamp.0, leads) {
            // Other nodes run the handlers now.
            self.out.push(Effect::NewLeader);
            if leads {
                self.announce_to_all(known, now);
            }
        }
        self.out.push(Effect::Govern);
    }

    /// Tells all members at once that this node leads, and what it has decided.
    pub(super) fn announce_to_all(&mut self, known: &Known, now: Now) {
        self.attempts.round = now.at;
        self.ask_voters(known, now, false);

        let mut others = Vec::new();
        for (name, member) in known.view.members() {
            let runs_without_vote = member.presence.is_running() && !self.lead.is_voter(name);
            // A leader that leaves waits until it hears of the next one.
            let needs_news = runs_without_vote || self.has_resigned(known, name);
            if needs_news && *name != known.settings.name {
                others.push(member.address);
            }
        }

        for address in others {
            self.send_word(known, now.at, address.into(), &Default::default(), Duration::ZERO);
        }
    }

    /// Whether this node would be a better leader than a candidate that asks over TCP: it exchanges datagrams with a
    /// majority. A leader without gossip would learn of failures late.
    fn has_better_connectivity(&self, known: &Known, candidate: &NodeName) -> bool {
        if !known.is_ready() {
            return false;
        }

        let mut heard = 0;
        for (name, member) in known.view.members() {
            if name != candidate && member.presence == Presence::Running(Reach::Direct) && self.is_voter(name) {
                heard += 1;
            }
        }
        heard > self.lead.needed()
    }

    pub(crate) fn on_ask(
        &mut self,
        known: &Known,
        facts: &Facts<'_>,
        now: Now,
        from: Route,
        sender: &NodeName,
        ask: &VoteRequest,
    ) {
        // The hand-over may have overtaken the last question for a lease.
        let is_late = self.attempts.resigned.as_ref() == Some(&ask.ballot);
        if is_late || !known.is_joined() || ask.ballot.node != *sender || *sender == known.settings.name {
            return;
        }

        let is_unfit = matches!(ask.phase, Phase::Promise(_))
            && from.connection().is_some()
            && self.has_better_connectivity(known, sender);
        let is_early = self.size.misses_old_majority
            && match &ask.phase {
                Phase::Promise((ballot, _)) => ballot.is_none() && !self.has_had_leader() || self.doubts_voters(known),
                Phase::Lease(..) => false,
            };

        let is_outsider = matches!(ask.phase, Phase::Promise(_)) && self.may_be_forgotten(known, sender);

        let before = self.lead.stamp();
        let is_new = self.lead.promised() != Some(&ask.ballot);
        let mut answer =
            if is_unfit || is_early || is_outsider { self.lead.refuse(ask) } else { self.lead.on_ask(now.at, ask) };

        // A candidate that is not heard repeats its question. That must not keep others from trying.
        if answer.granted && (is_new || matches!(ask.phase, Phase::Lease(..))) {
            self.defer_attempts(now.at, ask);
        }
        if ask.leads && self.lead.state().ballot.as_ref() == Some(&ask.ballot) {
            self.follow.heard = Some(now.at);
        }

        // A voter that takes even the leader for dead is no witness.
        if known.view.presence(sender).is_some_and(Presence::is_running) {
            answer.silent = self.silent(known, facts, now.at);
        }
        if wire::size(&answer) > known.budget(from) {
            answer.state = None;
        }
        self.out.send(from, Message::VoteResponse(answer));

        let asked = match &ask.phase {
            Phase::Lease(step, None) => (Some(ask.ballot.clone()), *step),
            Phase::Promise(theirs) if !self.has_had_leader() => theirs.clone(),
            _ => Stamp::default(),
        };
        if asked > self.lead.stamp() {
            self.fetch_decisions(now.at, from);
        }
        self.record_decisions(known, now, &before);
    }

    /// Moves this node's next attempt to lead after it has granted `ask`. A lease of zero is a hand-over.
    fn defer_attempts(&mut self, now: Instant, ask: &VoteRequest) {
        if matches!(ask.phase, Phase::Lease(..)) {
            // If this leader fails, the attempts before it must not delay the next one.
            self.attempts.failed = 0;
            self.attempts.next_try = now;
        }
        if !ask.lease.is_zero() {
            self.attempts.next_try = self.attempts.next_try.max(now + self.pause());
            return;
        }

        self.attempts.next_try = now;
        self.follow.heard = None;
        self.follow.end_permit();
        self.attempts.resigned = Some(ask.ballot.clone());
        self.out.push(Effect::Govern);
    }

    pub(crate) fn on_answer(
        &mut self,
        known: &Known,
        facts: &Facts<'_>,
        now: Now,
        from: Route,
        sender: &NodeName,
        answer: &VoteResponse,
    ) {
        if answer.sent > now.at.since_origin() {
            return;
        }
        let (before, was_candidate) = (self.lead.stamp(), self.lead.is_candidate());
        self.silent.retain(|name, _| self.lead.is_voter(name));
        let said = self.silent.insert(sender.clone(), (now.at, answer.silent.clone()));
        if said.is_none_or(|(_, silent)| silent != answer.silent) {
            self.out.push(Effect::Govern);
        }
        if self.lead.on_answer(sender, answer) {
            return self.begin_to_lead(known, now);
        }
        if answer.newer.as_ref().is_some_and(|newer| *newer > self.lead.stamp()) {
            self.fetch_decisions(now.at, from);
        }
        if facts.doubts_since.is_some() && !facts.is_asking {
            self.out.push(Effect::Undecided(from));
        }
        self.out.push(Effect::Close(from));
        let leads = self.lead.leads(now.at);
        // A hand-over reaches the voters at different times, so at first a bound voter is asked again, with backoff.
        let age = now.at.since(self.attempts.round);
        let is_early = age < self.lead.lease() / AGAIN;
        if is_early && !answer.granted && self.attempts.resigned.is_some() {
            self.attempts.early_retry.get_or_insert(now.at + age.max(MIN_RETRY_PAUSE));
        }
        if !leads && answer.promised.as_ref().is_some_and(|promised| *promised > answer.ballot || !is_early) {
            self.lead.give_up();
        }
        if was_candidate && !self.lead.is_candidate() {
            self.attempts.next_try = now.at + self.pause();
        }
        if leads != self.attempts.known.1 {
            self.record_leader(known, now);
        }
        self.record_decisions(known, now, &before);
        if self.lead.state().before.is_some() {
            self.update_voters(known, now);
        }
    }

    pub(super) fn record_decisions(&mut self, known: &Known, now: Now, before: &Stamp) {
        if self.lead.stamp() != *before {
            self.record_leader(known, now);
        }
    }

    /// Gives up the lead, so that another node can have it at once. The process is about to end.
    pub(crate) fn hand_over(&mut self, known: &Known, now: Instant) {
        if !self.lead.is_elected() {
            return;
        }

        for (name, member) in known.running_others() {
            let Some(ask) = self.lead.ask(now, name) else { continue };
            let resignation = VoteRequest { lease: Duration::ZERO, leads: false, ..ask };
            self.out.send(member.address, Message::VoteRequest(resignation));
        }
        self.lead.give_up();
    }

    /// Whether this node led until now, and no other one has taken over yet.
    pub(crate) fn awaits_successor(&self, known: &Known) -> bool {
        let is_own = self.lead.state().ballot.as_ref().is_some_and(|ballot| self.lead.is_own(ballot));
        is_own && known.membership.active().any(|member| !known.node_states.has_left(member))
    }
}
