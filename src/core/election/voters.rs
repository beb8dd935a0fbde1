//! Who votes, and what the voters say of the other members: a member that a majority of them does not hear is dead.
//!
//! A voter that is dead or stopped keeps its vote. The leader drops one that has been stopped for an hour.
//!
//! Of two servers one may go on alone, if the config allows it.

use std::collections::BTreeSet;
use std::time::Duration;

use super::lost::MIN_VOTERS;
use super::{Election, Facts};
use crate::boundary::effect::{Effect, GivenUp};
use crate::cluster::known::Known;
use crate::cluster::presence::Presence;
use crate::cluster::view::Member;
use crate::membership::FORGET_AFTER;
use crate::protocol::node_state::ShortDigest;
use crate::protocol::vote::{Agreed, Ballot, MAX_AGREED, MAX_VOTERS, Out, Voters};
use crate::types::name::NodeName;
use crate::types::time::{Instant, Now};

/// A voter that has been down for this long is replaced if there are other members to choose from.
const REPLACE_AFTER: Duration = Duration::from_secs(60);
/// A voter that has been stopped for this long loses its vote. No reboot takes as long.
const DROP_AFTER: Duration = Duration::from_secs(3600);
/// A voter reports at most this many members that do not answer it.
const MAX_SILENT: usize = 128;

impl Election {
    /// Decides as the leader which members are out, and tells the others. If nothing has changed, it asks them about the
    /// members that are newly `doubted`.
    pub(crate) fn decide(&mut self, known: &Known, now: Now, out: Vec<Out>, given_up: &GivenUp, unconfirmed: bool) {
        let is_new = out != self.lead.state().out;
        if is_new {
            let agreed = self.who_agreed(&out, given_up);
            self.lead.decide(|state| (state.out, state.agreed) = (out, agreed));
        }
        if is_new || unconfirmed {
            self.announce_to_all(known, now);
        }
    }

    /// Adds new members to the voters, and replaces voters that are dead. Only the leader does so.
    pub(crate) fn update_voters(&mut self, known: &Known, now: Now) {
        if !self.lead.leads(now.at) || !self.lead.is_accepted() || known.is_leaving {
            return;
        }
        if self.lead.state().before.is_some() {
            self.lead.decide(|state| state.before = None);
            return self.announce_to_all(known, now);
        }
        let wanted = self.wanted_voters(known, now.at);
        if self.lead.state().voters != Voters::These(wanted.clone()) {
            if self.lead.named_voters().count() == 1 {
                // The new voter may have led alone too.
                self.out.push(Effect::Reunited);
            }
            self.change_voters(wanted);
            self.announce_to_all(known, now);
        }
    }

    /// The first leader names the voters before anybody hears of its state. Else a newcomer could take itself for the
    /// majority.
    pub(super) fn name_voters(&mut self, known: &Known, now: Instant) {
        self.change_voters(self.wanted_voters(known, now));
    }

    fn change_voters(&mut self, wanted: BTreeSet<NodeName>) {
        self.lead.decide(|state| {
            state.before = Some(std::mem::replace(&mut state.voters, Voters::These(wanted)));
        });
    }

    /// The members that should vote from now on.
    fn wanted_voters(&self, known: &Known, now: Instant) -> BTreeSet<NodeName> {
        // The order of the fields is the order of preference: this node, then members that are there, then voters.
        let mut candidates = Vec::new();
        for (name, member) in known.view.members() {
            let is_new = !self.lead.is_voter(name);
            let may_vote = if is_new {
                known.node_states.get(name).is_some() && member.presence.answers()
            } else {
                // A voter keeps its vote while it is dead or stopped, and while its node state is still on the way.
                member.presence.has_vote() && !self.is_long_stopped(name, now)
            };
            if !may_vote {
                continue;
            }

            let is_other = *name != known.settings.name;
            let is_away = matches!(member.presence, Presence::Stopped { has_vote: true })
                || known.membership.verdict(name).is_some_and(|verdict| now.since(verdict.since) >= REPLACE_AFTER);
            candidates.push((is_other, is_away, is_new, name));
        }

        // A voter that this node has not seen since its start is like a dead one.
        let mut unseen: BTreeSet<_> = self.size.unseen.iter().filter(|name| self.lead.is_voter(name)).collect();
        if now.since(known.started) < FORGET_AFTER {
            // Also if this node's disk is newer than the voter's last appearance.
            let is_remembered = |name: &NodeName| known.remembered.iter().any(|(other, _)| other == name);
            unseen.extend(self.unseen_voters(known).filter(|name| !is_remembered(name)));
        }
        candidates.extend(unseen.into_iter().map(|name| (true, true, false, name)));

        if let Some(lost) = &self.lost_voter {
            let remaining = candidates.iter().filter(|(.., name)| *name != lost && self.lead.counts(name)).count();
            candidates.retain(|(.., name)| *name != lost || remaining < MIN_VOTERS);
        }

        candidates.sort();
        candidates.truncate(MAX_VOTERS);
        candidates.into_iter().map(|(.., name)| name.clone()).collect()
    }

    fn is_long_stopped(&self, name: &NodeName, now: Instant) -> bool {
        self.size.stopped_since.get(name).is_some_and(|since| now.since(*since) >= DROP_AFTER)
    }

    /// The members that have been stopped for long, once a majority knows that they vote no more. Only the leader names
    /// any.
    pub(crate) fn dropped_voters(&self, now: Instant) -> Vec<NodeName> {
        let is_dropped = |name: &&NodeName| {
            self.is_long_stopped(name, now)
                && !self.lead.is_voter(name)
                && self.lead.leads(now)
                && self.lead.is_accepted()
        };
        self.size.stopped_since.keys().filter(is_dropped).cloned().collect()
    }

    /// The voters that count and do not answer this node.
    pub(crate) fn missing_votes<'a>(&'a self, known: &'a Known) -> BTreeSet<&'a NodeName> {
        let counts = |name: &NodeName| *name != known.settings.name && self.lead.counts(name);

        let mut missing = BTreeSet::new();
        for (name, member) in known.view.members() {
            if member.presence.has_vote() && !member.presence.answers() && counts(name) {
                missing.insert(name);
            }
        }

        let unseen = self.size.unseen.iter().chain(self.unseen_voters(known));
        missing.extend(unseen.filter(|name| counts(name)));
        missing
    }

    /// The members that have been suspected or down for most of a suspicion, have not refuted it, and have not answered
    /// this node itself.
    pub(super) fn silent(&self, known: &Known, facts: &Facts<'_>, now: Instant) -> Vec<ShortDigest> {
        let shortest = known.membership.shortest_suspicion();
        let members = known.membership.members().filter(|(_, standing)| standing.down || standing.suspect);
        let silent = members.filter(|(identity, _)| {
            let since = known.membership.silent_since(&identity.name);
            let Some(since) = since.map(|since| since.max(facts.awake_since)) else { return false };
            // A member that still sends datagrams may only be slow.
            let is_heard = facts.heard.get(&identity.name).copied().is_some_and(|heard| heard >= since);
            let timeout = if is_heard { shortest * 3 } else { shortest * 6 / 7 };
            let needs = known.membership.refutes_within(&identity.name, since);
            // A suspicion from before a restart was this node's own, and does not wait for another question.
            let is_recalled = since <= known.started && !is_heard;
            let is_overdue =
                is_recalled || facts.answer_deadlines.get(&identity.name).is_some_and(|deadline| *deadline <= now);
            is_overdue && now.since(since) >= timeout.max(needs) && !known.node_states.has_left(identity)
        });
        let mut silent: Vec<_> = silent.map(|(identity, _)| ShortDigest::of_node(&identity.name)).collect();
        if silent.len() > MAX_SILENT {
            // The leader has taken out the others already.
            silent.sort_by_key(|member| self.lead.state().out.iter().any(|out| out.member == *member));
            silent.truncate(MAX_SILENT);
        }
        silent
    }

    /// The members that do not answer a majority of the voters, each with these voters. If not all members vote, most of
    /// the voters may be in a small part of a split cluster. So most members must have answered the leader as well.
    pub(crate) fn given_up(&self, known: &Known, facts: &Facts<'_>, now: Instant) -> GivenUp {
        if self.known_size(known) > MAX_VOTERS {
            let Some(since) = facts.doubts_since else { return GivenUp::new() };

            let answering = known.view.members().iter().filter(|(_, member)| member.presence.answers());
            let there = answering.filter(|(name, _)| Self::was_heard(known, facts, name, since)).count();
            if !self.are_most_members(known, there) {
                return GivenUp::new();
            }
        }
        let own = self.silent(known, facts, now);
        let is_recent = |said: Instant| now.since(said) < self.lead.lease() * 2;
        let others = self.silent.iter().filter(|(name, (said, _))| is_recent(*said) && self.lead.counts(name));
        let others = others.map(|(name, (_, silent))| (name, silent));
        let mut votes = GivenUp::new();
        for (voter, silent) in [(&known.settings.name, &own)].into_iter().chain(others) {
            for member in silent {
                votes.entry(*member).or_default().insert(ShortDigest::of_node(voter));
            }
        }
        votes.retain(|_, voters| self.are_most_voters(voters.len()));
        votes
    }

    fn are_most_voters(&self, count: usize) -> bool {
        count > self.lead.needed()
    }

    fn are_most_members(&self, known: &Known, count: usize) -> bool {
        count * 2 > self.known_size(known)
    }

    /// Whether the `running` members could give up another one, by the counts of [`Self::given_up`].
    pub(crate) fn is_majority(&self, known: &Known, running: &BTreeSet<&NodeName>) -> bool {
        let voters = running.iter().filter(|name| self.lead.counts(name) && self.is_voter(name));
        self.are_most_voters(voters.count())
            && (self.known_size(known) <= MAX_VOTERS || self.are_most_members(known, running.len()))
    }

    /// Who agreed about the dead members that are out now. What was noted when they were taken out stays.
    fn who_agreed(&self, out: &[Out], given_up: &GivenUp) -> Vec<Agreed> {
        let before = &self.lead.state().agreed;
        let is_noted = |member: &ShortDigest| before.iter().any(|it| it.member == *member);
        let new = given_up.iter().filter(|(member, _)| !is_noted(member));
        let new = new.map(|(member, voters)| Agreed { member: *member, voters: voters.iter().copied().collect() });
        let all = new.chain(before.iter().cloned());
        all.filter(|agreed| out.iter().any(|out| out.member == agreed.member)).take(MAX_AGREED).collect()
    }

    /// The members that a dead one did not answer when the leader took it out of DNS.
    pub(crate) fn agreed_on(&self, known: &Known, name: &NodeName, member: &Member) -> Vec<String> {
        if member.presence != Presence::Dead {
            return Vec::new();
        }

        let tag = ShortDigest::of_node(name);
        let Some(agreed) = self.decisions().agreed.iter().find(|agreed| agreed.member == tag) else {
            return Vec::new();
        };

        let has_agreed = |voter: &&NodeName| agreed.voters.contains(&ShortDigest::of_node(voter));
        known.view.members().keys().filter(has_agreed).map(ToString::to_string).collect()
    }

    /// In a larger cluster than there are voters, asks all members that were not heard since then.
    pub(super) fn poll_all_members(&mut self, known: &Known, facts: &Facts<'_>, since: Instant) {
        if self.known_size(known) <= MAX_VOTERS {
            return;
        }

        for (name, _) in known.view.running() {
            if !Self::was_heard(known, facts, name, since) {
                self.out.push(Effect::Challenge(name.clone()));
            }
        }
    }

    fn was_heard(known: &Known, facts: &Facts<'_>, member: &NodeName, since: Instant) -> bool {
        *member == known.settings.name || facts.heard.get(member).copied().is_some_and(|heard| heard >= since)
    }

    /// Whether enough others are alive to elect another leader when this node has ended.
    pub(crate) fn can_be_replaced(&self, known: &Known) -> bool {
        let mut has_other_voter = false;
        let mut answering = 0;
        for (name, member) in known.running_others() {
            if self.is_voter(name) {
                has_other_voter = true;
                answering += usize::from(member.presence.answers());
            }
        }
        if !has_other_voter {
            return true;
        }

        let still_counts = known.announced_departure(&known.settings.name).is_some_and(Presence::has_vote);
        answering * 2 > self.known_size(known) - usize::from(!still_counts)
    }

    /// Whether there is a leader now, but none without this node.
    pub(crate) fn is_irreplaceable(&self, known: &Known, now: Instant) -> bool {
        self.has_quorum(known, now) && !self.can_be_replaced(known)
    }

    /// Whether this node may go on alone, as the other one of two is gone.
    pub(crate) fn may_go_on_alone(&self, known: &Known, facts: &Facts<'_>) -> bool {
        self.is_one_of_two(known) && facts.is_trusted
    }

    /// Lets this node lead without the other one of two, if that one is gone and the config allows it, and for as long as
    /// the witness answers.
    pub(crate) fn lead_alone(&mut self, known: &Known, facts: &Facts<'_>, now: Now) {
        if self.is_one_of_two(known) && !facts.is_trusted && self.lead.needed() == 0 && self.lead.is_candidate() {
            self.lead.give_up();
            return self.record_leader(known, now);
        }
        // The other one may lead, and be there after all.
        let is_free = self.lead.bound_until().is_none_or(|until| until <= now.at);
        let is_enough = self.lead.needed() == 0 && self.lead.is_voter(&known.settings.name);
        let needs_other = is_free && !is_enough && !self.lead.leads(now.at);
        if needs_other && known.is_ready() && self.may_go_on_alone(known, facts) {
            self.lead.force(now.wall, [known.settings.name.clone()].into());
            self.begin_to_lead(known, now);
        }
    }

    /// Whether a member ended after it had handed over the lead. It voted for nobody else.
    pub(super) fn has_resigned(&self, known: &Known, name: &NodeName) -> bool {
        let node_state = known.node_states.get(name).filter(|node_state| node_state.leaving.is_some());
        let is_its = |ballot: &Ballot| {
            node_state.is_some_and(|node_state| (&ballot.node, ballot.boot) == (name, node_state.boot))
        };
        self.attempts.resigned.as_ref().is_some_and(is_its)
    }
}
