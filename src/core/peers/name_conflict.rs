//! One name for one node: which of two live nodes keeps a name, and how a node comes back that the others refuse.
//!
//! A peer that starts a new boot must answer a challenge first. What happens next depends on its address:
//!
//! - It is where the name was heard last, or where the holder of the name says that it is. Then it gets the name at
//!   once. The earlier boot is gone, or was a copy that runs elsewhere with the same `advertise`.
//! - It is elsewhere. Then the holder is asked, by datagram and over TCP. While the holder answers, it keeps the name,
//!   the other node is refused, and both learn the other one's address. If the holder is silent for `HOLDER_SILENT`,
//!   the node has moved.
//!
//! This applies to every message, by datagram or frame.
//!
//! Peers may also know a later boot of a live node than the one that runs. A copy of it ran, its state was lost while
//! its clock was wrong, or its machine went back to a snapshot. Peers tell the node once it has answered a challenge,
//! and it starts a new boot above the one that they know. After a snapshot, the node seals with nonces that it has used
//! before, until the first peer that has seen them says so.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use rand::RngExt;

use super::Peers;
use super::stream::About;
use crate::boundary::effect::Effect;
use crate::boundary::{Notice, Output};
use crate::cluster::known::Known;
use crate::protocol::envelope::{self, OpenError, Sealer};
use crate::protocol::identity::{ABSURD, Identity};
use crate::protocol::message::Message;
use crate::protocol::node_state::RENEWALS;
use crate::protocol::replay::Boot;
use crate::protocol::route::Route;
use crate::types::name::NodeName;
use crate::types::status::{NameClaimStatus, ProblemKind, ProblemStatus, RenewedStatus};
use crate::types::time::{Instant, Now};

/// A holder that does not answer for this long at its old address loses its name to a node elsewhere.
const HOLDER_SILENT: Duration = Duration::from_secs(3);
/// It is asked at least this often before that.
const ASK_HOLDER: u32 = 3;
/// How long an answer of the holder counts. Then it is asked again, as it may go in the meantime.
const ANSWER_COUNTS: Duration = Duration::from_secs(1);
/// The holder is asked over TCP at most this often.
const DIAL_HOLDER: Duration = Duration::from_secs(1);
/// A contest is over when nothing was heard of it for this long. In a large cluster a member hears from another one
/// less than once a minute.
const FORGET_CONTEST: Duration = Duration::from_secs(120);
/// The holder of a name hears about a claim at most this often, and logs the same claim at most this often.
const CONFLICT_REPORT_INTERVAL: Duration = Duration::from_secs(60);
/// Another member with this node's name is asked for its age at most this often.
const CONFLICT_QUERY_INTERVAL: Duration = Duration::from_secs(1);
/// Times that differ by less count as alike, since messages may be late.
const ALIKE: Duration = Duration::from_secs(5);
/// How long `status` shows a claim after it was last heard of.
const SHOW_CLAIM: Duration = Duration::from_secs(600);
/// A node raises its boot by at most this many milliseconds at a time, which is the span of all 32-bit clocks. With the
/// pause between two raises, a broken or hostile peer would need years to use up all boots.
const FARTHEST: u64 = 1 << 42;
/// The pause between two new boots: the first pause, which doubles with each new boot that follows soon, and the
/// longest.
const PAUSE: Duration = Duration::from_secs(1);
const MAX_PAUSE: Duration = Duration::from_secs(64);
/// A new boot within this time follows soon.
const SOON: Duration = Duration::from_secs(600);

/// A node claims the name of another node that was heard elsewhere.
#[derive(Debug)]
struct NameConflict {
    /// The nonce of the question to the holder. It goes only to where the holder was last heard and to its advertised
    /// address.
    nonce: u64,
    /// When the first question was asked since the holder was last heard.
    since: Instant,
    last: Instant,
    /// How many questions were asked since then.
    asked: u32,
    dialed: Option<Instant>,
    answered: Option<Instant>,
    /// When the holder was last told about the claim, with its address and the claimant's.
    told: Option<(Instant, SocketAddr, SocketAddr)>,
}

#[derive(Debug, Default)]
pub(crate) struct State {
    contests: BTreeMap<NodeName, NameConflict>,
    /// A live node elsewhere that claims this node's name: when it was last heard of, and when it was logged.
    claim: Option<(Instant, Instant, NameClaimStatus)>,
    /// When another member with this node's name was last asked for its age.
    asked: Option<Instant>,
    /// When this node last started a new boot, and the pause before the next one.
    renewed: Option<(Instant, Duration, RenewedStatus)>,
}

impl Peers {
    /// Whether a live stranger may have its name, and replace the boot that had it. If not yet, this asks the holder of
    /// the name.
    pub(super) fn may_have_name(&mut self, known: &Known, now: Instant, from: Route, id: &Boot) -> bool {
        let is_there = |place: &SocketAddr| from.dialable() == Some(*place);
        let advertised = self.contacts.advertised(&id.0);
        let Some(place) = self.place_of(known, &id.0).filter(|place| !is_there(place)) else { return true };
        if advertised.as_ref().is_some_and(is_there) {
            return true;
        }
        let heard = self.hearing.heard.get(&id.0);
        let contests = &mut self.namesakes.contests;
        contests.retain(|_, contest| now.since(contest.last) < FORGET_CONTEST);
        let nonce = self.rng.random_range(1..=u64::MAX);
        let new = NameConflict { nonce, since: now, last: now, asked: 0, dialed: None, answered: None, told: None };
        let contest = contests.entry(id.0.clone()).or_insert(new);
        contest.last = now;
        if contest.answered.is_some_and(|answered| now.since(answered) < ANSWER_COUNTS) {
            self.turn_away(now, id, place);
            return false;
        }
        if contest.asked == 0 || heard.is_some_and(|heard| *heard > contest.since) {
            (contest.since, contest.asked) = (now, 0);
        }
        if contest.asked >= ASK_HOLDER && now.since(contest.since) >= HOLDER_SILENT {
            return true;
        }
        contest.asked = contest.asked.saturating_add(1);
        let shall_dial = contest.dialed.is_none_or(|dialed| now.since(dialed) >= DIAL_HOLDER);
        contest.dialed = if shall_dial { Some(now) } else { contest.dialed };
        let question = Message::Challenge { nonce: contest.nonce };
        // Three times, since the holder would lose its name if all of them were lost.
        for _ in 0..3 {
            self.send(place, &question);
        }
        // Datagrams may be blocked between this node and the holder.
        if shall_dial && let Some(route) = self.dial(known, now, advertised.unwrap_or(place), About::Name) {
            self.send(route, &question);
        }
        false
    }

    /// Whether a stranger has answered the question that went to the holder of its name, which means that it is where
    /// the holder was.
    pub(super) fn is_in_place(&self, id: &Boot, nonce: u64) -> bool {
        self.namesakes.contests.get(&id.0).is_some_and(|contest| contest.nonce == nonce)
    }

    /// Where the holder of this name was last heard, or where it should be.
    fn place_of(&self, known: &Known, name: &NodeName) -> Option<SocketAddr> {
        let member = || known.membership.active().find(|member| member.name == *name).map(|member| member.address);
        let remembered = || self.exchange.remembered.iter().find(|(it, _)| it == name).map(|(_, address)| *address);
        let heard = self.contacts.known(name).and_then(|(_, address)| address);
        heard.or_else(member).or_else(remembered).filter(|_| *name != known.settings.name)
    }

    /// Ends a contest, because a stranger has its name now.
    pub(super) fn end_contest(&mut self, name: &NodeName) {
        self.namesakes.contests.remove(name);
    }

    /// Takes an answer of the holder of a contested name, and refuses all others that claim it.
    pub(super) fn record_holder(&mut self, now: Instant, from: Route, sender: &NodeName, nonce: u64) {
        let contest = self.namesakes.contests.get_mut(sender).filter(|contest| contest.nonce == nonce);
        let Some(contest) = contest else { return };
        (contest.answered, contest.asked) = (Some(now), 0);
        self.close(from);
        for id in self.contacts.claimants(sender, now.before(ANSWER_COUNTS)) {
            self.turn_away(now, &id, from.peer());
        }
    }

    /// Refuses a stranger because a live node has its name, and tells both.
    fn turn_away(&mut self, now: Instant, id: &Boot, holder: SocketAddr) {
        let mut claimant = None;
        for (route, payload) in self.contacts.turn_away(id) {
            if let Some(Message::Hello { nonce, .. }) = Message::decode(&payload) {
                self.reject_claimant(route, nonce, holder);
                claimant = Some(route.peer());
            }
        }
        let contest = self.namesakes.contests.get_mut(&id.0);
        let contest =
            contest.filter(|contest| contest.told.is_none_or(|(told, ..)| now.since(told) >= CONFLICT_REPORT_INTERVAL));
        if let (Some(claimant), Some(contest)) = (claimant, contest) {
            contest.told = Some((now, holder, claimant));
            self.send(holder, &Message::NameContested { nonce: None, holder, claimant });
        }
    }

    /// Tells a node whose hello came by `route` that its name is taken.
    pub(super) fn reject_claimant(&mut self, route: Route, nonce: u64, holder: SocketAddr) {
        let claimant = route.peer();
        self.send(route, &Message::NameContested { nonce: Some(nonce), holder, claimant });
    }

    /// Takes the answer to this node's own hello that its name is taken.
    pub(super) fn on_name_taken(&mut self, known: &Known, nonce: u64, holder: SocketAddr, own: SocketAddr) {
        if self.take_greeted(nonce) {
            let joined = known.is_joined();
            self.out.notice(Notice::NameTaken { holder, own, joined, ends: !joined });
        }
    }

    /// Reports that another live node claims this node's name and is refused.
    pub(super) fn record_claim(&mut self, now: Now, holder: SocketAddr, claimant: SocketAddr) {
        let (holder, claimant, time) = (holder.to_string(), claimant.to_string(), now.wall.rfc3339());
        let claim = NameClaimStatus { holder, claimant, time };
        let logged = self.namesakes.claim.as_ref().map(|(_, logged, _)| *logged);
        let logged = logged.filter(|logged| now.at.since(*logged) < CONFLICT_REPORT_INTERVAL);
        self.namesakes.claim = Some((now.at, logged.unwrap_or(now.at), claim.clone()));
        if logged.is_none() {
            self.out.notice(Notice::NameClaimed(Box::new(claim)));
        }
    }

    /// Refuses a datagram or frame, and returns whether something was answered. If it is authentic but outdated, its
    /// sender may be alive. So the sender is asked, and once it answers it is told which boot this node knows.
    pub(super) fn refuse_sealed(
        &mut self,
        known: &Known,
        now: Now,
        from: Route,
        refusal: OpenError,
        data: &[u8],
    ) -> bool {
        self.refuse(now.at, from.peer(), refusal);
        if !matches!(refusal, OpenError::Stale | OpenError::Replay) || known.is_leaving || self.is_old_news(now.at) {
            return false;
        }
        let opened = self.contacts.open_outdated(&self.keys, data, envelope::MAX_FRAME);
        let Some((id, payload)) = opened.filter(|((name, _), _)| *name != known.settings.name) else { return false };
        let answer = match Message::decode(&payload) {
            Some(Message::Response { nonce }) if self.contacts.answer_outdated(&id, nonce) => {
                self.notify_outdated(known, from, &id.0);
                return true;
            }
            Some(Message::Challenge { nonce }) if self.contacts.outdated_lives(now.at, &id) => {
                Some(Message::Response { nonce })
            }
            _ => {
                let nonce = self.contacts.question_outdated(now.at, &id, &mut self.rng);
                // An attacker who replays recordings from a foreign address must not cause more traffic there than it
                // sends itself.
                let fits = |question: &Message| {
                    envelope::overhead(&known.settings.name) + question.encode().len() <= data.len()
                };
                nonce.map(|nonce| Message::Challenge { nonce }).filter(fits)
            }
        };
        let is_answered = answer.is_some();
        answer.iter().for_each(|answer| self.send(from, answer));
        is_answered
    }

    /// Takes the answer of a contact that was asked whether it is alive although its counters are old. They still are,
    /// but this node happens not to have seen some of them.
    pub(super) fn record_outdated_answer(&mut self, known: &Known, from: Route, sender: &NodeName, nonce: u64) {
        let id = self.contacts.known(sender).map(|(boot, _)| (sender.clone(), boot));
        if id.is_some_and(|id| self.contacts.answer_outdated(&id, nonce)) {
            self.notify_outdated(known, from, sender);
        }
    }

    fn notify_outdated(&mut self, known: &Known, to: Route, name: &NodeName) {
        let (latest, scatter) = (self.latest_boot(known, name), self.rng.random());
        self.send(to, &Message::Outdated { latest, scatter });
    }

    /// The latest boot or generation of a peer that this node has heard of.
    fn latest_boot(&self, known: &Known, name: &NodeName) -> u64 {
        let contact = self.contacts.known(name).map(|(boot, _)| boot);
        let members = known.membership.members().filter(|(member, _)| member.name == *name);
        let member = members.map(|(member, _)| member.generation).max();
        let node_state = known.node_states.get(name).map(|node_state| node_state.boot);
        [contact, member, node_state].into_iter().flatten().filter(|boot| *boot < ABSURD).max().unwrap_or_default()
    }

    /// Takes a report that others know a later generation of this node.
    pub(super) fn record_later_self(&mut self, known: &mut Known, now: Instant, generation: u64) {
        if generation > known.membership.identity().generation {
            self.start_new_boot(known, now, generation, 0, None);
        }
    }

    /// Takes a report of a member with this node's name. If it advertises another address, it may be another live node.
    pub(super) fn record_own_name(&mut self, known: &mut Known, now: Instant, identity: &Identity) {
        if identity.address != known.settings.advertise && known.is_joined() && self.may_ask_namesake(now) {
            self.send_namesake(known, now, identity.address.into());
        }
        self.record_later_self(known, now, identity.generation);
    }

    fn send_namesake(&mut self, known: &Known, now: Instant, to: Route) {
        let majority_for = u64::try_from(known.majority_for(now).as_millis()).unwrap_or(u64::MAX);
        self.send(to, &Message::Namesake { majority_for, address: known.settings.advertise });
    }

    /// Decides between this node and another member with its name. The node that has seen a majority for longer keeps
    /// the name: a server that was cut off may have been replaced meanwhile. If both times are alike, the node with the
    /// lower address keeps it. The other one ends. When its process is started again, it is refused like any copy.
    pub(super) fn on_namesake(
        &mut self,
        known: &Known,
        now: Instant,
        from: Route,
        majority_for: u64,
        address: SocketAddr,
    ) {
        let own = known.settings.advertise;
        if address == own || !known.is_joined() || known.is_leaving {
            return;
        }
        let (own_time, other_time) = (known.majority_for(now), Duration::from_millis(majority_for));
        let is_alike = own_time.abs_diff(other_time) < ALIKE;
        let stays = if is_alike { own < address } else { own_time > other_time };
        if !stays {
            self.out.notice(Notice::NameTaken { holder: address, own, joined: true, ends: true });
        } else if self.may_ask_namesake(now) {
            self.send_namesake(known, now, from);
        }
    }

    fn may_ask_namesake(&mut self, now: Instant) -> bool {
        let may = self.namesakes.asked.is_none_or(|asked| now.since(asked) >= CONFLICT_QUERY_INTERVAL);
        self.namesakes.asked = if may { Some(now) } else { self.namesakes.asked };
        may
    }

    /// Starts a new boot above `latest`, because peers know that one and refuse the boot that runs.
    pub(super) fn start_new_boot(
        &mut self,
        known: &mut Known,
        now: Instant,
        latest: u64,
        scatter: u16,
        by: Option<(&NodeName, Route)>,
    ) {
        let last = self.namesakes.renewed.as_ref().map(|(at, pause, _)| (now.since(*at), *pause));
        let is_early = last.is_some_and(|(since, pause)| since < pause);
        if latest < known.settings.boot || latest >= ABSURD || is_early || known.is_leaving {
            return;
        }
        let pause = last.filter(|(since, _)| *since < SOON).map_or(PAUSE, |(_, pause)| (pause * 2).min(MAX_PAUSE));
        let (own, wall) = (known.membership.identity().generation, known.seen.wall);
        let above = latest.max(own).saturating_add(RENEWALS).max(wall.0).min(own.saturating_add(FARTHEST));
        let boot = above.saturating_add(u64::from(scatter) + self.rng.random_range(1..=u64::from(u16::MAX)));
        // On the disk before the first datagram of the new boot is sent, with room for its renewals.
        self.out.output(Output::RaiseGeneration(boot.saturating_add(2 * RENEWALS)));
        known.settings.boot = boot;
        self.sealer = Sealer::new(&self.keys, &known.settings.name, boot);
        known.membership.start_over_with(now, boot);
        if !known.is_member() {
            known.membership.give_up_on_silent(now);
        }
        self.out.push(Effect::Announce);
        let status = RenewedStatus { time: wall.rfc3339(), told_by: by.map(|(name, _)| name.to_string()) };
        self.namesakes.renewed = Some((now, pause, status.clone()));
        self.out.notice(Notice::Renewed { generation: boot, status: Box::new(status) });
        // If another live node has the name, the answer says so.
        self.greet(known, now, by.and_then(|(_, route)| route.dialable()).into_iter().collect());
    }

    /// The other members' names that this node has lately refused to a second machine.
    pub(crate) fn name_conflicts(&self, now: Instant) -> impl Iterator<Item = ProblemStatus> {
        self.namesakes.contests.iter().filter_map(move |(name, contest)| {
            let (_, holder, claimant) = contest.told.filter(|(told, ..)| now.since(*told) < FORGET_CONTEST)?;
            let (holder, claimant) = (holder.ip(), claimant.ip());
            let text = format!("two machines are called {name}: {claimant} is refused while {holder} answers");
            let remedy = "Disable picored on the wrong one, or give it another node.name and remove its state_dir.";
            Some(ProblemKind::NameConflict.about(name, text, remedy))
        })
    }

    /// The live node that claims this node's name, and the last new boot.
    pub(crate) fn name_status(&self, known: &Known) -> (Option<NameClaimStatus>, Option<RenewedStatus>) {
        let State { claim, renewed, .. } = &self.namesakes;
        let claim = claim.as_ref().filter(|(last, ..)| known.seen.at.since(*last) < SHOW_CLAIM);
        (claim.map(|(.., status)| status.clone()), renewed.as_ref().map(|(.., status)| status.clone()))
    }
}
