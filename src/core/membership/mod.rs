//! Which members are alive, suspected or down: foca (SWIM with suspicion), and what picored adds to it from outside.
//!
//! Foca's timers wait in one ordered queue here, and its packets leave through [`Membership::take_sends`]. The state of
//! members is read from foca's list, never counted from its notifications: those only say that the list may have
//! changed.
//!
//! Foca knows members by name, so a restart or a new address is the same member. picored adds these rules:
//!
//! - No down notice is sent to a member that refuted in time.
//! - Every update is sent at least ten times. A suspect is told of the suspicion each second, and can refute it
//!   directly.
//! - Each node times each verdict by Lifeguard's rules (`suspicion`, `local_health`). A node with problems of its own
//!   waits longer, and a suspicion that two other members confirm by their own probes ends twice as fast.
//! - A suspect that is still heard, or was slow before, gets more time. Before the verdict it is asked over TCP
//!   (`verdict`).
//! - If a suspect stays silent, the other members are probed quickly, because servers often fail together.
//! - While a node sees at least as many members down as alive, itself included, it does not spread its verdicts and
//!   looks for the others each second. At the first answer it joins again under a new generation (`rejoin`).

mod local_health;
mod probe_failure;
mod rejoin;
mod restart;
mod suspicion;
#[cfg(test)]
mod tests;
mod timing;
mod verdict;

use std::collections::BTreeMap;
use std::sync::mpsc;
use std::time::Duration;

use foca::{AccumulatingRuntime, Codec, Foca, Member, Message, OwnedNotification, PostcardCodec, State};
use rand::SeedableRng;
use rand::rngs::StdRng;

use self::local_health::LocalHealth;
use self::probe_failure::ProbeUnderWay;
use self::suspicion::Suspicions;
pub use self::suspicion::{Accuser, Suspicion, Verdict};
pub use self::timing::FORGET_AFTER;
use self::timing::{FORGET_LATER, Timing, config, timing};
use crate::config::Profile;
use crate::protocol::broadcast::{Broadcasts, News};
use crate::protocol::identity::Identity;
use crate::protocol::message::Standing;
use crate::protocol::node_state::{MAX_BROADCAST, NodeState, NodeStates};
use crate::protocol::receipt::Receipt;
use crate::protocol::wire::Report;
use crate::types::ablation::{Safeguard, Safeguards};
use crate::types::dirty::Dirty;
use crate::types::name::NodeName;
use crate::types::time::{Instant, TimerQueue};

/// A member that this node holds for dead is told so at most this often.
const DOWN_NOTICE_PAUSE: Duration = Duration::from_secs(1);

/// The changes since the last call of [`Membership::take_changes`].
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Changes {
    /// The members whose state may have changed.
    pub members: Dirty,
    /// These members came up or have a new identity: ask them for what they say of themselves.
    pub returned: Vec<Identity>,
    /// Wrong suspicions that took longer than a probe to refute.
    pub refuted: Vec<Suspicion>,
    /// The others took this node for dead, so it has a new identity.
    pub rejoined: bool,
}

/// This node's view of the members.
pub struct Membership {
    foca: Foca<Identity, PostcardCodec, StdRng, Broadcasts>,
    runtime: AccumulatingRuntime<Identity>,
    timers: TimerQueue<foca::Timer<Identity>>,
    /// The next round of gossip, if foca has one. While there is nothing to send, this node does not wake up for it and
    /// skips the rounds that pass.
    round: Option<(Instant, foca::Timer<Identity>)>,
    has_gossip: bool,
    /// All timers that were due by this time have run.
    done_until: Instant,
    /// The end of the current probe, which starts the next one.
    probe: Option<(Instant, foca::Timer<Identity>)>,
    under_way: Option<ProbeUnderWay>,
    /// The number of quick probes that are still to come.
    quick_probes: usize,
    /// How long the last direct answer of each member took.
    round_trips: BTreeMap<NodeName, Duration>,
    /// When the last series of quick probes started.
    alarmed: Option<Instant>,
    /// The member whose probe has just failed, and its incarnation.
    failed: Option<(Identity, u16)>,
    /// Marks those of foca's timers that still count.
    token: foca::TimerToken,
    local_health: LocalHealth,
    suspicions: Suspicions,
    /// The suspected and down members of foca's list when this node last looked, sorted by name.
    not_alive: Vec<Member<Identity>>,
    /// Why each down member is down.
    verdicts: BTreeMap<NodeName, Verdict>,
    /// This node's own incarnation.
    incarnation: u16,
    /// Members that this node took for dead while it was cut off, and has heard nothing of since.
    unsure: Vec<Identity>,
    /// Suspects that the node must ask.
    questions: Vec<(Identity, u16)>,
    /// Whether this node holds most others for dead. Then it may be wrong, and tells no other node.
    is_cut_off: bool,
    /// Foca has taken a new identity, but its old verdicts must not spread under it.
    must_start_over: bool,
    /// The random numbers for the next instance of foca.
    rng: StdRng,
    news: mpsc::Receiver<News>,
    node_states: Vec<Report>,
    receipts: Vec<Receipt>,
    sends: Vec<(Identity, Vec<u8>)>,
    /// When this node last told a member that it holds the member for dead.
    recent_down_notices: BTreeMap<NodeName, Instant>,
    changes: Changes,
    safeguards: Safeguards,
    timing: Timing,
    max_packet: usize,
    sized_for: usize,
    /// It follows from the size, and is needed after each input.
    shortest_suspicion: Duration,
}

impl Membership {
    /// Starts as the only member. `max_packet` is the room that the envelope leaves in a datagram, in bytes.
    pub fn new(identity: Identity, profile: Profile, max_packet: usize, mut rng: StdRng) -> Self {
        let own_rng = StdRng::from_rng(&mut rng);
        let timing = timing(profile);
        let (broadcasts, news) = Broadcasts::new(identity.name.clone());
        let config = config(&timing, 1, max_packet);
        Self {
            foca: Foca::with_custom_broadcast(identity, config, rng, PostcardCodec, broadcasts),
            runtime: AccumulatingRuntime::new(),
            timers: TimerQueue::default(),
            round: None,
            has_gossip: false,
            done_until: Instant::default(),
            probe: None,
            under_way: None,
            quick_probes: 0,
            round_trips: BTreeMap::new(),
            alarmed: None,
            failed: None,
            token: foca::TimerToken::default(),
            local_health: LocalHealth::default(),
            suspicions: Suspicions::default(),
            not_alive: Vec::new(),
            verdicts: BTreeMap::new(),
            incarnation: 0,
            unsure: Vec::new(),
            questions: Vec::new(),
            is_cut_off: false,
            must_start_over: false,
            rng: own_rng,
            news,
            node_states: Vec::new(),
            receipts: Vec::new(),
            sends: Vec::new(),
            recent_down_notices: BTreeMap::new(),
            changes: Changes::default(),
            safeguards: Safeguards::default(),
            shortest_suspicion: timing::suspicion(&timing, 1),
            timing,
            max_packet,
            sized_for: 1,
        }
    }

    /// Switches off all defences but these.
    #[cfg(debug_assertions)]
    pub fn set_safeguards(&mut self, safeguards: Safeguards) {
        self.safeguards = safeguards;
        let _ = self.foca.set_config(self.foca_config(self.sized_for));
    }

    /// How often a member is probed.
    pub fn probe_period(&self) -> Duration {
        self.timing.probe_period
    }

    /// How long a probe waits for a direct answer.
    pub fn probe_timeout(&self) -> Duration {
        self.timing.probe_rtt
    }

    /// This node's identity; its generation grows when it has to refute its own death.
    pub fn identity(&self) -> &Identity {
        self.foca.identity()
    }

    /// All members that this node remembers, including the dead ones, without this node itself.
    pub fn members(&self) -> impl Iterator<Item = (&Identity, Standing)> {
        let down = |identity: &Identity| Standing { down: true, ..own_standing(identity) };
        self.listed().chain(self.unsure().map(move |identity| (identity, down(identity))))
    }

    /// The members that this node reports to others. It leaves out the dead while it may itself be cut off.
    pub fn reported(&self) -> impl Iterator<Item = (&Identity, Standing)> {
        self.listed().filter(|(_, standing)| !(standing.down && self.is_cut_off))
    }

    fn listed(&self) -> impl Iterator<Item = (&Identity, Standing)> {
        // When foca hears of an earlier life of this node, it lists that life as a dead member.
        let own = &self.identity().name;
        let others = self.foca.iter_membership_state().filter(move |member| member.id().name != *own);
        others.map(|member| (member.id(), standing(member)))
    }

    /// The active members.
    pub fn active(&self) -> impl Iterator<Item = &Identity> {
        self.foca.iter_members().map(Member::id)
    }

    /// What this node reports about itself.
    pub fn standing(&self) -> Standing {
        Standing { incarnation: self.incarnation, ..own_standing(self.identity()) }
    }

    /// The suspected members, and the incarnation that is suspected.
    pub fn suspects(&self) -> impl Iterator<Item = (&Identity, u16)> {
        self.foca
            .iter_members()
            .filter(|member| member.state() == State::Suspect)
            .map(|member| (member.id(), member.incarnation()))
    }

    /// Takes in one of foca's packets and returns its sender. An error means that the packet was malformed or not meant
    /// for this node.
    pub fn handle_data(&mut self, now: Instant, data: &[u8]) -> Result<Identity, foca::Error> {
        let sent = self.sends.len();
        let result = self.foca.handle_data(data, &mut self.runtime);
        self.collect(now);
        let header = PostcardCodec.decode_header(&mut &*data);
        if let Ok(header) = &header {
            self.record_answer(now, header);
        }
        self.apply_broadcasts(now);
        if self.not_alive.iter().any(|member| member.state() == State::Suspect) {
            // The packet may refute a suspicion.
            self.look_at_suspects(now);
        }
        self.start_over_if_needed(now, sent);
        result.and(header.map(|header| header.src).map_err(|error| foca::Error::Decode(Box::new(error))))
    }

    /// Runs all timers that are due. A member that has left according to `node_states` is not expected to answer.
    pub fn handle_timeout(&mut self, now: Instant, node_states: &NodeStates) {
        self.record_lateness(now);

        while let Some(timer) = self.timers.pop_due(now) {
            let is_stopped = |member: &Identity| node_states.get(&member.name).is_some_and(NodeState::says_stopped);
            if matches!(&timer, foca::Timer::RemoveDown(member) if self.is_cut_off || is_stopped(member)) {
                // Without these members, a minority or one of two servers would take itself for the whole cluster.
                self.timers.push(now + FORGET_LATER, timer);
            } else {
                self.fire(now, timer);
            }
        }

        self.look_for_more(now);
        self.ask_others(now);
        if let Some((_, timer)) = self.probe.take_if(|(due, _)| *due <= now) {
            self.end_probe(now, timer, node_states);
        }

        self.give_up(now);
        if let Some((_, timer)) = self.round.take_if(|(due, _)| self.has_gossip && *due <= now) {
            self.fire(now, timer);
        }
        self.done_until = now;
    }

    fn fire(&mut self, now: Instant, timer: foca::Timer<Identity>) {
        // Foca returns an error for a timer of a past state, which does no harm.
        let _ = self.foca.handle_timer(timer, &mut self.runtime);
        self.collect(now);
    }

    /// Checks whether there is gossip to send. After a pause, the rounds continue in their old rhythm. Sending at once,
    /// and several times, would reach only the few members that a new node happens to know first.
    fn look_for_gossip(&mut self, now: Instant) {
        let had = self.has_gossip;
        self.has_gossip = self.foca.updates_backlog() > 0 || self.foca.custom_broadcast_backlog() > 0;
        if let Some((due, _)) = &mut self.round
            && self.has_gossip
            && !had
        {
            let period = self.timing.gossip_period;
            let late = now.since(*due).as_nanos();
            // The round that is due right now is over if its timers have already run.
            let is_over = self.done_until == now && *due <= now;
            let passed = if is_over { late / period.as_nanos() + 1 } else { late.div_ceil(period.as_nanos()) };
            *due = *due + period.saturating_mul(u32::try_from(passed).unwrap_or(u32::MAX));
        }
    }

    /// When to call [`Self::handle_timeout`] next.
    pub fn poll_timeout(&self) -> Option<Instant> {
        let round = self.round.as_ref().filter(|_| self.has_gossip).map(|(due, _)| *due);
        [self.next_timer(), self.next_verdict(), self.next_question(), self.next_alarm(), round]
            .into_iter()
            .flatten()
            .min()
    }

    /// Asks `peer` to accept this node as a member.
    pub fn announce(&mut self, now: Instant, peer: Identity) {
        let _ = self.foca.announce(peer, &mut self.runtime);
        self.collect(now);
    }

    /// Takes over the member list of a peer. Foca's own rules decide what is news.
    pub fn apply(&mut self, now: Instant, members: Vec<(Identity, Standing)>, should_gossip: bool) {
        let members = members.into_iter().map(|(identity, standing)| member(identity, standing));
        let sent = self.sends.len();
        let _ = self.foca.apply_many(members, should_gossip, &mut self.runtime);
        self.collect(now);
        self.start_over_if_needed(now, sent);
    }

    /// Spreads this node's own state, or notes another node's state that came by an exchange.
    pub fn broadcast(&mut self, now: Instant, node_state: &NodeState) {
        let news = News::NodeState(Report::from(node_state).within(MAX_BROADCAST - 1));
        let _ = self.foca.add_broadcast(&news.encode());
        self.look_for_gossip(now);
    }

    /// Spreads something that this release cannot read.
    #[cfg(debug_assertions)]
    pub fn broadcast_later(&mut self, now: Instant, text: &[u8]) {
        let _ = self.foca.add_broadcast(text);
        self.look_for_gossip(now);
    }

    /// Sends the waiting updates to a few members now, not with the next round.
    pub fn gossip(&mut self, now: Instant) {
        let _ = self.foca.gossip(&mut self.runtime);
        self.collect(now);
    }

    /// The packets to send, oldest first.
    pub fn take_sends(&mut self) -> Vec<(Identity, Vec<u8>)> {
        std::mem::take(&mut self.sends)
    }

    /// The node states that came with packets.
    pub fn take_news(&mut self) -> Vec<Report> {
        std::mem::take(&mut self.node_states)
    }

    /// The receipts that came with packets.
    pub fn take_receipts(&mut self) -> Vec<Receipt> {
        std::mem::take(&mut self.receipts)
    }

    /// Spreads this node's own receipt, or notes that another node's is known.
    pub fn broadcast_receipt(&mut self, now: Instant, receipt: &Receipt) {
        let _ = self.foca.add_broadcast(&News::Receipt(receipt.clone()).encode());
        self.look_for_gossip(now);
    }

    /// The changes since the last call.
    pub fn take_changes(&mut self) -> Changes {
        std::mem::take(&mut self.changes)
    }

    fn collect(&mut self, now: Instant) {
        while let Some((after, timer)) = self.runtime.to_schedule() {
            self.schedule(now, after, timer);
        }
        let mut has_changed = false;
        while let Some(notification) = self.runtime.to_notify() {
            has_changed = true;
            match &notification {
                OwnedNotification::MemberUp(identity) | OwnedNotification::MemberDown(identity) => {
                    self.changes.members.add(&identity.name);
                }
                _ => self.changes.members = Dirty::All,
            }
            match notification {
                OwnedNotification::MemberUp(identity) | OwnedNotification::Rename(_, identity) => {
                    self.changes.returned.retain(|known| known.name != identity.name);
                    self.changes.returned.push(identity);
                }
                OwnedNotification::Rejoin(_) => {
                    self.changes.rejoined = true;
                    self.incarnation = 0;
                    self.must_start_over |= self.is_cut_off;
                }
                _ => {}
            }
        }
        while let Some((to, data)) = self.runtime.to_send() {
            if self.may_send(now, &to, &data) {
                self.sends.push((to, data.into()));
            }
        }
        self.resize();
        if has_changed {
            self.look_at_suspects(now);
        }
        self.look_for_gossip(now);
    }

    /// Decides whether a packet of foca's is sent. Its header also says what has become of this node.
    fn may_send(&mut self, now: Instant, to: &Identity, mut data: &[u8]) -> bool {
        let Ok(header) = PostcardCodec.decode_header(&mut data) else { return true };
        self.record_own(&header);
        let is_other = header.message != Message::TurnUndead || !self.safeguards.has(Safeguard::DownNoticeFilter);
        is_other || self.is_down_notice_due(now, to)
    }

    /// Whether to tell `to` now that this node holds it for dead. Foca sends that notice too often:
    /// - It tells a suspect that it is dead even after the suspect refuted in time. A healthy member would then renew
    ///   its identity, and others would see it die.
    /// - It answers each packet of a dead member with the notice. Two nodes that do so to each other would never stop.
    ///
    /// A node that was cut off holds healthy members for dead, so it sends none.
    fn is_down_notice_due(&mut self, now: Instant, to: &Identity) -> bool {
        self.recent_down_notices.retain(|_, sent| now.since(*sent) < DOWN_NOTICE_PAUSE);
        let is_alive = self.foca.iter_members().any(|member| member.id() == to);
        let is_due = !self.is_cut_off && !is_alive && !self.recent_down_notices.contains_key(&to.name);
        if is_due {
            self.recent_down_notices.insert(to.name.clone(), now);
        }
        is_due
    }
}

fn standing(member: &Member<Identity>) -> Standing {
    let down = member.state() == State::Down;
    Standing {
        generation: member.id().generation,
        down,
        // Foca keeps the incarnation in which it first heard of the death, and that differs between nodes. If it were
        // sent, the nodes would never agree.
        incarnation: if down { 0 } else { member.incarnation() },
        suspect: member.state() == State::Suspect,
    }
}

fn member(identity: Identity, standing: Standing) -> Member<Identity> {
    let state = match standing {
        Standing { down: true, .. } => State::Down,
        Standing { suspect: true, .. } => State::Suspect,
        _ => State::Alive,
    };
    Member::new(identity, standing.incarnation, state)
}

/// The standing of a node that was never suspected.
pub fn own_standing(identity: &Identity) -> Standing {
    Standing { generation: identity.generation, down: false, incarnation: 0, suspect: false }
}
