//! Failed probes, the suspicions that follow, and the verdict: when foca is told that a suspect is down.
//!
//! Foca probes the members and keeps the list. When a probe fails, foca sets a timer for its verdict, and that is how
//! this module sees the failure. It drops the timer, and [`Suspicions`](super::suspicion) times the verdict instead. It
//! does so for suspicions heard from other nodes too, so that no verdict depends on one node staying alive.

use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroU32;
use std::time::Duration;

use foca::{Codec, Header, Member, Message, PostcardCodec, ProbeNumber, State, Timer};

use super::suspicion::{Accuser, LONGEST, Suspicion, Verdict, Waits};
use super::timing::suspicion;
use super::{Membership, config};
use crate::protocol::broadcast::{Accusation, News, Probe};
use crate::protocol::identity::Identity;
use crate::protocol::node_state::{NodeStates, RENEWALS};
use crate::types::ablation::Safeguard;
use crate::types::dirty::Dirty;
use crate::types::name::NodeName;
use crate::types::time::Instant;

/// A process that wakes up this late stood still, so all suspects get their whole time again. Half a suspicion timeout
/// counts too, if that is less.
const STALLED: Duration = Duration::from_secs(2);
/// The members are looked at this often at least: with each probe, and four times per timeout while one is suspected.
const LOOK: Duration = Duration::from_secs(1);
/// Up to this many members are probed quickly when a suspect stays silent.
const QUICK_PROBES: usize = 8;
/// The pause between two such series, so that many suspicions in a row do not make this node loud.
const QUICK_PAUSE: Duration = Duration::from_secs(10);

/// A probe that waits for its answer.
#[derive(Debug)]
pub(super) struct ProbeUnderWay {
    target: Identity,
    sent: Instant,
    /// Foca's number for the probe, once it is sent.
    number: Option<ProbeNumber>,
    /// When to ask others to reach the target as well.
    ask_others: Option<(Instant, Timer<Identity>)>,
    /// How many others were asked.
    asked: u8,
    /// An answer before this time counts as early.
    early_until: Instant,
    is_early: bool,
}

impl Membership {
    /// The suspicion against a member, if there is one.
    pub fn suspicion(&self, name: &NodeName) -> Option<&Suspicion> {
        self.suspicions.get(name)
    }

    /// The members whose own probes of the suspect failed, as far as this node knows.
    pub fn accusers<'a>(&'a self, held: &'a Suspicion) -> &'a [Accuser] {
        self.suspicions.accusers(held)
    }

    /// How long the last direct answer of a member to a probe took.
    pub fn round_trip(&self, name: &NodeName) -> Option<Duration> {
        self.round_trips.get(name).copied()
    }

    /// Why a member is down.
    pub fn verdict(&self, name: &NodeName) -> Option<&Verdict> {
        self.verdicts.get(name)
    }

    /// Since when a member is suspected or down without a refutal.
    pub fn silent_since(&self, name: &NodeName) -> Option<Instant> {
        let held = self.suspicions.get(name).map(|held| held.since);
        let given_up = |verdict: &Verdict| verdict.suspicion.as_ref().map_or(verdict.since, |held| held.since);
        held.or_else(|| self.verdicts.get(name).map(given_up))
    }

    /// How long this member needs to refute a suspicion that began at `since`.
    pub fn refutes_within(&self, name: &NodeName, since: Instant) -> Duration {
        self.suspicions.needs(name, since, self.shortest_suspicion())
    }

    /// Notes a datagram from this member. Returns whether the member is suspected.
    pub fn heard(&mut self, now: Instant, name: &NodeName) -> bool {
        self.suspicions.hear(now, name)
    }

    /// When to call [`Self::look_at_suspects`] again, and to tell the suspects that they are suspected. If the next probe
    /// comes early enough, one wake-up serves both.
    pub fn next_look(&self, now: Instant) -> Instant {
        let at_rest = self.suspicions.is_empty();
        let every = LOOK.min(if at_rest { self.timing.probe_period } else { suspicion(&self.timing, 1) / 4 });
        self.next_probe().filter(|at| *at > now).map_or(now + every, |probe| probe.min(now + every))
    }

    /// A member that was declared down had been silent for at least this time, for this node or another.
    pub fn shortest_suspicion(&self) -> Duration {
        self.shortest_suspicion
    }

    /// Stores one of foca's timers. The worse this node is doing, the longer it waits for answers.
    pub(super) fn schedule(&mut self, now: Instant, after: Duration, timer: Timer<Identity>) {
        let patient = now + after * self.timeout();
        match timer {
            // Only the newest timer counts; an earlier one belongs to a past state.
            Timer::PeriodicGossip(token) => {
                self.token = token;
                self.round = Some((now + after, timer));
            }
            Timer::ProbeRandomMember(token) => {
                self.token = token;
                self.probe = Some((patient, timer));
            }
            Timer::SendIndirectProbe { ref probed_id, .. } => {
                let target = probed_id.clone();
                let ask_others = Some((patient, timer));
                let early_until = now + after;
                let probe = ProbeUnderWay {
                    target,
                    sent: now,
                    number: None,
                    ask_others,
                    asked: 0,
                    early_until,
                    is_early: false,
                };
                self.under_way = Some(probe);
            }
            Timer::ChangeSuspectToDown { ref member_id, incarnation, .. } => {
                self.failed = Some((member_id.clone(), incarnation));
                if !self.safeguards.has(Safeguard::DownNoticeFilter) {
                    self.timers.push(now + after, timer);
                }
            }
            _ => self.timers.push(now + after, timer),
        }
    }

    pub(super) fn next_timer(&self) -> Option<Instant> {
        [self.timers.next_at(), self.asks_others_at(), self.next_probe()].into_iter().flatten().min()
    }

    fn next_probe(&self) -> Option<Instant> {
        self.probe.as_ref().map(|(due, _)| *due)
    }

    fn asks_others_at(&self) -> Option<Instant> {
        self.under_way.as_ref()?.ask_others.as_ref().map(|(due, _)| *due)
    }

    pub(super) fn next_verdict(&self) -> Option<Instant> {
        self.suspicions.next(self.waits(), self.sized_for).map(|(due, _)| due)
    }

    pub(super) fn shortest_wait(&self) -> Duration {
        // The score counts against this node only if several others raised it. Of two nodes, the dying one raises it
        // too, and no other is left to lower it.
        let others = u32::try_from(self.sized_for).map_or(u32::MAX, |nodes| nodes.saturating_sub(1).max(1));
        self.shortest_suspicion() * self.timeout().min(others)
    }

    fn waits(&self) -> Waits {
        // A suspect that still sends datagrams, however late, is not dying.
        let longest = (self.shortest_suspicion() * self.timeout()).mul_f64(LONGEST);
        Waits { shortest: self.shortest_wait(), longest }
    }

    pub(super) fn timeout(&self) -> u32 {
        if self.safeguards.has(Safeguard::LocalHealth) { self.local_health.multiplier() } else { 1 }
    }

    /// A late loop may have unread answers, and the others did not hear this node meanwhile.
    pub(super) fn record_lateness(&mut self, now: Instant) {
        let late = self.next_timer().map_or(Duration::ZERO, |due| now.since(due));
        let too_late = self.timing.probe_rtt / 2;
        if late >= too_late {
            self.local_health.worse();
        }
        // Members that are asked only now to reach the target need time to answer.
        if self.asks_others_at().is_some_and(|due| now.since(due) >= too_late) {
            let answers_by = now + (self.timing.probe_period - self.timing.probe_rtt);
            if let Some((due, _)) = &mut self.probe {
                *due = answers_by.max(*due);
            }
        }
        let is_stalled = late >= STALLED.min(suspicion(&self.timing, 1) / 2);
        if is_stalled && self.safeguards.has(Safeguard::StallPostponement) {
            self.suspicions.restart_waits(now);
        }
    }

    /// Asks others to reach the probed member, if that is due.
    pub(super) fn ask_others(&mut self, now: Instant) {
        let ask = self.under_way.as_mut().and_then(|probe| probe.ask_others.take_if(|(due, _)| *due <= now));
        if let Some((_, timer)) = ask {
            self.fire(now, timer);
        }
    }

    /// After an answer, this node need not wake up to ask others. Foca must still get that timer, and then asks nobody.
    pub(super) fn record_answer(&mut self, now: Instant, header: &Header<Identity>) {
        let Header { src, message: Message::Ack(number), .. } = header else { return };
        let is_answered = |probe: &&mut ProbeUnderWay| probe.target == *src && probe.number == Some(*number);
        let Some(probe) = self.under_way.as_mut().filter(is_answered) else { return };
        probe.is_early |= now < probe.early_until;
        let took = now.since(probe.sent);
        if self.round_trips.insert(src.name.clone(), took).is_none() {
            let active: BTreeSet<_> = self.foca.iter_members().map(|member| &member.id().name).collect();
            self.round_trips.retain(|name, _| active.contains(name));
        }
        let Some(probe) = self.under_way.as_mut() else { return };
        if let Some((_, timer)) = probe.ask_others.take() {
            self.fire(now, timer);
        }
        if self.quick_probes > 0 {
            self.end_probe_soon(now);
        }
    }

    /// Starts the next probe soon, not after a whole period.
    fn end_probe_soon(&mut self, now: Instant) {
        let soon = now + self.timing.probe_rtt / 10;
        let asks_others = self.under_way.as_mut().and_then(|probe| probe.ask_others.as_mut());
        for (due, _) in [asks_others, self.probe.as_mut()].into_iter().flatten() {
            *due = soon.min(*due);
        }
    }

    /// Servers often fail together. If a suspect stays silent for a round trip, this node probes the other members
    /// quickly.
    pub(super) fn look_for_more(&mut self, now: Instant) {
        let is_rested = self.alarmed.is_none_or(|alarmed| now.since(alarmed) >= QUICK_PAUSE);
        if self.suspicions.raise_alarm(now.before(self.timing.probe_rtt)) && is_rested {
            self.alarmed = Some(now);
            self.probe_quickly(now);
        }
    }

    /// Probes several members one right after the other.
    pub(super) fn probe_quickly(&mut self, now: Instant) {
        self.quick_probes = self.active().count().min(QUICK_PROBES);
        if self.under_way.as_ref().is_none_or(|probe| probe.ask_others.is_none() && probe.asked == 0) {
            self.end_probe_soon(now);
        }
    }

    /// When to probe the other members because a suspect is silent.
    pub(super) fn next_alarm(&self) -> Option<Instant> {
        self.suspicions.next_alarm().map(|since| since + self.timing.probe_rtt)
    }

    /// Ends a probe and starts the next.
    pub(super) fn end_probe(&mut self, now: Instant, timer: Timer<Identity>, node_states: &NodeStates) {
        let ended = self.under_way.take();
        let was_accused = ended.as_ref().is_some_and(|probe| self.accuses(&probe.target.name));
        self.quick_probes = self.quick_probes.saturating_sub(1);
        self.fire(now, timer);
        match (self.failed.take(), ended) {
            (Some((suspect, incarnation)), probe) => {
                // A member that has left does not answer, and an accused one still does not. Neither says anything
                // about this node.
                if !was_accused && !node_states.has_left(&suspect) {
                    self.local_health.worse();
                }
                let probe = Probe { asked: probe.map_or(0, |probe| probe.asked) };
                let accuser = self.identity().name.clone();
                self.accuse(now, &Accusation { suspect, incarnation, accuser, probe });
            }
            (None, Some(probe)) if self.active().any(|active| *active == probe.target) => {
                self.local_health.better(probe.is_early);
            }
            (None, _) => {}
        }
        self.hurry_past_the_silent(now, node_states);
    }

    /// Whether this node's own probe of a suspect has failed.
    fn accuses(&self, name: &NodeName) -> bool {
        let own = &self.identity().name;
        self.suspicions.get(name).is_some_and(|held| held.accusers.iter().any(|accuser| accuser.name == *own))
    }

    /// Foca also probes members that have left, but this node does not wait for their answers: the next member may be
    /// dead. In a series of quick probes, the same holds for a member that already failed this node's probe.
    fn hurry_past_the_silent(&mut self, now: Instant, node_states: &NodeStates) {
        let is_silent =
            |member: &Identity| node_states.has_left(member) || (self.quick_probes > 0 && self.accuses(&member.name));
        let has_next = self.active().any(|other| !is_silent(other));
        if has_next && self.under_way.as_ref().is_some_and(|probe| is_silent(&probe.target)) {
            self.end_probe_soon(now);
        }
    }

    /// This node's own probe of a member has failed. Others that find the same need to know.
    fn accuse(&mut self, now: Instant, accusation: &Accusation) {
        if self.suspicions.accuse(now, accusation) {
            // Foca refuses it only if enough others have reported the same.
            let _ = self.foca.add_broadcast(&News::Accusation(accusation.clone()).encode());
            self.look_for_gossip(now);
        }
    }

    /// Takes in the broadcasts that came with a packet.
    pub(super) fn apply_broadcasts(&mut self, now: Instant) {
        while let Ok(news) = self.news.try_recv() {
            match news {
                News::NodeState(node_state) => self.node_states.push(node_state),
                News::Receipt(receipt) => self.receipts.push(receipt),
                News::Accusation(accusation) => self.hear(now, &accusation),
            }
        }
    }

    fn hear(&mut self, now: Instant, accusation: &Accusation) {
        let Accusation { suspect, incarnation, accuser, .. } = accusation;
        if suspect == self.identity() {
            if *incarnation >= self.incarnation {
                self.suspect(now, suspect.clone(), *incarnation);
            }
            return;
        }
        let is_open = |member: &Member<Identity>| member.id() == suspect && member.incarnation() <= *incarnation;
        if *accuser == self.identity().name || *accuser == suspect.name || !self.foca.iter_members().any(is_open) {
            return;
        }
        // The accusation may arrive before foca's own update.
        self.suspect(now, suspect.clone(), *incarnation);
        if self.safeguards.has(Safeguard::Confirmations) {
            self.suspicions.accuse(now, accusation);
        }
    }

    fn suspect(&mut self, now: Instant, identity: Identity, incarnation: u16) {
        let suspected = Member::new(identity, incarnation, State::Suspect);
        let _ = self.foca.apply_many(std::iter::once(suspected), true, &mut self.runtime);
        self.collect(now);
    }

    /// Refutes a suspicion against this node, and tells the node that asked first.
    pub fn refute(&mut self, now: Instant, identity: &Identity, incarnation: u16, asker: &NodeName) {
        if identity != self.identity() {
            return;
        }
        // Packets that were queued before do not contain the refutal.
        let before = self.sends.len();
        self.suspect(now, identity.clone(), incarnation);
        let asker = self.active().find(|active| active.name == *asker).cloned();
        let Some(dst) = asker.filter(|asker| !self.sends.iter().skip(before).any(|(to, _)| to == asker)) else {
            return;
        };
        let (src, src_incarnation) = (self.identity().clone(), self.incarnation);
        let header = Header { src, src_incarnation, dst: dst.clone(), message: Message::Gossip };
        let mut data = Vec::new();
        if PostcardCodec.encode_header(&header, &mut data).is_ok() {
            self.sends.push((dst, data));
        }
    }

    /// Reads this node's incarnation from a packet that it sends. A higher one means that it had to refute.
    pub(super) fn record_own(&mut self, header: &Header<Identity>) {
        if header.src_incarnation > self.incarnation {
            self.incarnation = header.src_incarnation;
            self.local_health.worse();
        }
        match (&header.message, &mut self.under_way) {
            (Message::Ping(number), Some(probe)) if probe.target == header.dst => probe.number = Some(*number),
            (Message::PingReq { .. }, Some(probe)) => probe.asked = probe.asked.saturating_add(1),
            _ => {}
        }
    }

    /// Notes the members whose state on foca's list has changed since the last look.
    pub fn record_states(&mut self) {
        let not_alive = self.foca.iter_membership_state().filter(|member| member.state() != State::Alive);
        let mut not_alive: Vec<_> = not_alive.cloned().collect();
        // Sorted by name, so that many long dead members cost little.
        not_alive.sort_unstable_by(|one, other| one.id().name.cmp(&other.id().name));
        let differing = |these: &[Member<Identity>], those: &[Member<Identity>]| {
            let is_among_those = |member: &Member<Identity>| {
                let at = those.binary_search_by(|other| other.id().name.cmp(&member.id().name));
                at.is_ok_and(|at| those[at] == *member)
            };
            these.iter().filter(|member| !is_among_those(member)).map(|member| member.id().name.clone()).collect()
        };
        for (these, those) in [(&not_alive, &self.not_alive), (&self.not_alive, &not_alive)] {
            self.changes.members.join(Dirty::These(differing(these, those)));
        }
        self.not_alive = not_alive;
    }

    /// Brings the suspicions in line with foca's list, regularly and when the list has changed. Foca does not report
    /// that a member is suspected, has refuted or is forgotten.
    pub fn look_at_suspects(&mut self, now: Instant) {
        self.record_states();
        let suspects: Vec<_> = self.suspects().map(|(identity, incarnation)| (identity.clone(), incarnation)).collect();
        for (identity, incarnation) in &suspects {
            self.suspicions.hold(now, identity, *incarnation);
        }
        for identity in self.not_alive.iter().filter(|member| member.state() == State::Down).map(Member::id) {
            if self.verdicts.get(&identity.name).is_none_or(|verdict| verdict.identity != *identity) {
                let suspicion = self.suspicions.remove(&identity.name).filter(|held| held.identity == *identity);
                let verdict = Verdict { identity: identity.clone(), since: now, is_own: false, suspicion };
                self.verdicts.insert(identity.name.clone(), verdict);
            }
        }
        let suspected: BTreeSet<_> =
            suspects.iter().map(|(identity, incarnation)| (&identity.name, *incarnation)).collect();
        let over = self.suspicions.retain(|held| suspected.contains(&(&held.identity.name, held.incarnation)));
        if over.is_empty() && self.verdicts.is_empty() {
            return;
        }
        let active: BTreeMap<_, _> = self.active().map(|active| (active.name.clone(), active.generation)).collect();
        // A slightly higher generation is the same process, which had to prove that it is alive. A much higher one is a
        // new process, which cannot answer for the old one.
        let has_answered = |held: &Suspicion| {
            let returned = active.get(&held.identity.name);
            returned.is_some_and(|generation| generation.saturating_sub(held.identity.generation) <= RENEWALS)
        };
        for wrong in over.into_iter().filter(has_answered) {
            self.suspicions.was_wrong(now, &wrong);
            let is_same_life = active.get(&wrong.identity.name) == Some(&wrong.identity.generation);
            if is_same_life && now.since(wrong.since) > self.timing.probe_period {
                self.changes.refuted.push(wrong);
            }
        }
        // A member that was silent for long was cut off, which does not mean that it is slow.
        let timeout = self.shortest_suspicion().mul_f64(LONGEST);
        let is_slow = |held: &Suspicion| held.heard.is_some() || now.since(held.since) <= timeout;
        let returned = self.verdicts.extract_if(.., |name, _| active.contains_key(name));
        let suspicions = returned.filter_map(|(_, verdict)| verdict.suspicion);
        for wrong in suspicions.filter(|held| has_answered(held) && is_slow(held)) {
            self.suspicions.was_wrong(now, &wrong);
        }
    }

    /// Declares suspects down whose time is over, and tells foca.
    pub(super) fn give_up(&mut self, now: Instant) {
        self.ask_suspects(now);
        while let Some((due, held)) = self.suspicions.next(self.waits(), self.sized_for) {
            if due > now {
                return;
            }
            let (member_id, incarnation) = (held.identity.clone(), held.incarnation);
            let suspicion = self.suspicions.remove(&member_id.name);
            // The suspect may have refuted since the last look.
            let still = |member: &Member<Identity>| {
                *member.id() == member_id && member.state() == State::Suspect && member.incarnation() == incarnation
            };
            if self.foca.iter_members().any(still) {
                let name = member_id.name.clone();
                let verdict = Verdict { identity: member_id.clone(), since: now, is_own: true, suspicion };
                self.verdicts.insert(name, verdict);
                self.fire(now, Timer::ChangeSuspectToDown { member_id, incarnation, token: self.token });
            }
        }
    }

    /// Adapts foca's config to the size of the cluster.
    pub(super) fn resize(&mut self) {
        let nodes = self.foca.num_members() + 1;
        if nodes != self.sized_for {
            (self.sized_for, self.shortest_suspicion) = (nodes, suspicion(&self.timing, nodes));
            // Foca refuses only changes of settings that stay the same here.
            let _ = self.foca.set_config(self.foca_config(nodes));
        }
    }

    pub(super) fn foca_config(&self, nodes: usize) -> foca::Config {
        let mut config = config(&self.timing, nodes, self.max_packet);
        if !self.safeguards.has(Safeguard::Transmissions) {
            let size = NonZeroU32::MIN.saturating_add(u32::try_from(nodes).unwrap_or(u32::MAX) - 1);
            config.max_transmissions = foca::Config::new_lan(size).max_transmissions;
        }
        config
    }
}
