//! Coming back: how a node that was cut off, or taken for dead, finds its way back to the cluster and its view.
//!
//! Such a node cannot tell a cut of its own cable from the death of all others. So:
//!
//! - A node that hears a member which it takes for down or suspects tells that member at once.
//! - A node that has lost most others looks for them all the time.
//! - A node that hears the others again runs no handlers until one exchange is complete, or a short time is over.
//!
//! Whether this node is in the majority plays no part here.

use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::time::Duration;

use super::Peers;
use super::exchange::RETRY;
use super::range::{Range, cover_everything};
use crate::boundary::Notice;
use crate::boundary::effect::Effect;
use crate::cluster::known::Known;
use crate::cluster::presence::Presence;
use crate::protocol::identity::Identity;
use crate::protocol::message::Message;
use crate::protocol::route::Route;
use crate::types::ablation::Safeguard;
use crate::types::name::NodeName;
use crate::types::time::Instant;

/// Members that were lost within this time count as lost at once.
pub(crate) const AT_ONCE: Duration = Duration::from_secs(60);
/// The longest exchange with a member that is heard again.
const MAX_REJOIN_TIME: Duration = Duration::from_secs(3);
/// The member is asked again after this time, as datagrams may be lost.
const ASK_AGAIN: Duration = Duration::from_millis(250);
/// A member that is asked whether it is alive gets this long to answer. It is asked again at each report of its death.
const ANSWERS: Duration = Duration::from_secs(1);
/// A member is told at most this often that it is suspected or taken for down.
const RESEND_INTERVAL: Duration = Duration::from_millis(500);
/// A node that is cut off looks for the others at this fraction of the time since then, so less and less often.
const LOOK_AFTER_PART: u32 = 60;

/// The exchange with the first member that is heard again.
#[derive(Debug)]
pub(super) struct Reunion {
    peer: NodeName,
    address: SocketAddr,
    until: Instant,
    ask_again: Instant,
    /// Whether this node stood still, rather than being cut off from the network.
    stood_still: bool,
    told: Told,
}

/// The peer's answers since this node last asked.
#[derive(Debug, Default)]
struct Told {
    /// The ranges of names in which the peer holds nothing that this node lacks.
    matched: Vec<Range>,
    /// How many receipts the peer has sent, and for how many scopes it has one.
    receipts: usize,
    scopes: Option<usize>,
}

impl Told {
    /// Whether the peer has sent everything. A peer that has just started knows fewer scopes than the `known` ones of
    /// this node, so it does not count.
    fn is_all(&self, known: usize) -> bool {
        cover_everything(&self.matched) && self.scopes.is_some_and(|scopes| self.receipts >= scopes && scopes >= known)
    }
}

#[derive(Debug, Default)]
pub(crate) struct State {
    /// Members that are down and have not left.
    down: BTreeSet<NodeName>,
    /// Those of them that this node has seen alive, and when it lost them.
    lost: BTreeMap<NodeName, Instant>,
    /// Since when the members that are down or suspected are at least as many as those left, including this node.
    cut_off_since: Option<Instant>,
    /// The last time span in which that was so.
    was_cut_off: Option<(Instant, Instant)>,
    /// Whether most others were lost at once, and are still missing.
    has_lost_most: bool,
    pub(super) reunion: Option<Reunion>,
    /// When this node last came back after such a time.
    back_since: Option<Instant>,
    told: BTreeMap<NodeName, Instant>,
    /// Members that others call dead, and when this node asked them itself.
    asked: BTreeMap<NodeName, Instant>,
}

impl State {
    /// Whether a member was lost so shortly before `before` that not all nodes may know.
    pub(super) fn has_lost_lately(&self, before: Instant) -> bool {
        self.lost.values().any(|lost| before.since(*lost) < AT_ONCE)
    }

    /// Marks the reunion that has started as that of a node that stood still.
    pub(crate) fn record_standstill(&mut self) {
        self.reunion.iter_mut().for_each(|reunion| reunion.stood_still = true);
    }

    /// Whether this node stood still, and does not know yet what the others hold.
    pub(super) fn stood_still(&self) -> bool {
        self.reunion.as_ref().is_some_and(|reunion| reunion.stood_still)
    }

    /// How long to wait before the next look for missing members. `None` if most members are there.
    pub(super) fn look_after(&self, now: Instant) -> Option<Duration> {
        self.cut_off_since.map(|since| RETRY.max(now.since(since) / LOOK_AFTER_PART))
    }

    pub(crate) fn poll_timeout(&self) -> Option<Instant> {
        self.reunion.as_ref().map(|reunion| reunion.until.min(reunion.ask_again))
    }
}

impl Peers {
    /// Decides after a change of members whether the others are gone, or this node is cut off. It is called before the
    /// view takes the change.
    pub(super) fn record_losses(&mut self, known: &mut Known, now: Instant) {
        let taken = LazyCell::new(|| Self::taken(known));
        let mut down = BTreeSet::new();
        let mut places = BTreeSet::new();
        for (identity, standing) in known.membership.members() {
            if standing.down
                && !known.node_states.has_left(identity)
                && !taken.since(identity.address, identity.generation)
            {
                down.insert(identity.name.clone());
                places.insert(identity.address);
            }
        }
        if down.is_empty() && self.heal.down.is_empty() {
            return;
        }

        // A suspect answers no more than a dead member. A member that has left is neither there nor missing.
        let is_member = |identity: &&Identity| !known.node_states.has_left(identity);
        let suspects = known.membership.suspects().map(|(identity, _)| identity).filter(is_member).count();
        let left = known.membership.active().filter(is_member).count() + 1 - suspects;

        let heal = &mut self.heal;
        heal.lost.retain(|name, _| down.contains(name));
        for name in down.difference(&heal.down) {
            let was_running = known.view.presence(name).is_some_and(Presence::is_running);
            if was_running {
                heal.lost.insert(name.clone(), now);
            }
        }
        if heal.cut_off_since.is_some() && known.membership.active().any(|identity| heal.down.contains(&identity.name))
        {
            // The way to the other members may be open again too.
            self.hearing.awake_since = now;
        }
        heal.down = down;

        let is_cut_off = !heal.down.is_empty() && places.len() + suspects >= left;
        let is_new = is_cut_off && heal.cut_off_since.is_none();
        if is_new {
            heal.cut_off_since = Some(now);
        } else if !is_cut_off && let Some(since) = heal.cut_off_since.take() {
            heal.was_cut_off = Some((since, now));
        }
        known.membership.set_cut_off(is_cut_off);

        let at_once = heal.lost.values().filter(|lost| now.since(**lost) < AT_ONCE).count();
        let had_lost_most = heal.has_lost_most;
        heal.has_lost_most = is_cut_off && (had_lost_most || at_once > 0 && at_once + suspects > left);
        match (had_lost_most, heal.has_lost_most) {
            (false, true) => self.out.notice(Notice::CutOff { lost: at_once, left }),
            (true, false) => {
                heal.back_since = Some(now);
                self.out.notice(Notice::Reunited { members: left });
            }
            _ => {}
        }

        if is_new {
            self.contact_soon(now);
        }
    }

    /// Tells the sender of a message at once if this node takes it for down or suspects it. A node that takes most
    /// others for down asks first, as it may be wrong itself.
    pub(super) fn answer_doubts(&mut self, known: &mut Known, now: Instant, from: Route, sender: &NodeName) {
        let is_suspect = known.membership.heard(now, sender);
        let is_down = self.heal.down.contains(sender);
        if !(is_suspect || is_down) || !known.is_member() {
            return;
        }
        self.heal.told.retain(|_, told| now.since(*told) < RESEND_INTERVAL);
        if self.heal.told.contains_key(sender) {
            return;
        }
        self.heal.told.insert(sender.clone(), now);
        if is_down && self.heal.cut_off_since.is_some() {
            self.greet(known, now, from.dialable().into_iter().collect());
        } else if is_down {
            let verdict = Self::entry(known, sender, true, false);
            self.send_entries(known, from, vec![verdict]);
        } else if let Some(held) =
            known.membership.suspicion(sender).filter(|_| known.safeguards.has(Safeguard::BuddyNotice))
        {
            let (identity, incarnation) = (held.identity.clone(), held.incarnation);
            self.send(from, &Message::Suspected { identity, incarnation });
        }
    }

    /// Takes an answer from a member that this node takes for down. If it is the same generation, the verdict was
    /// wrong. If most others are down as well, the fault was this node's.
    pub(super) fn record_answer(&mut self, known: &mut Known, now: Instant, identity: &Identity) {
        let is_wrong = |member: &Identity| member.name == identity.name && member.generation == identity.generation;
        let mut down = known.membership.members().filter(|(_, standing)| standing.down);
        let is_cut_off = self.heal.cut_off_since.is_some() && !self.is_reuniting();
        if !is_cut_off || !down.any(|(member, _)| is_wrong(member)) {
            return;
        }
        drop(down);
        known.membership.start_over(now);
    }

    /// Starts an exchange with `peer`. This node was away, and must know what `peer` holds before it does anything.
    pub(super) fn reunite(&mut self, known: &Known, now: Instant, peer: &NodeName, address: Option<SocketAddr>) {
        let listed = || known.membership.active().find(|member| member.name == *peer).map(|member| member.address);
        let Some(address) = address.or_else(listed) else { return };
        self.hearing.awake_since = now;
        let until = now + MAX_REJOIN_TIME;
        let (peer, ask_again) = (peer.clone(), now + ASK_AGAIN);
        // A node that stood still has still done so when it learns that it was given up.
        let stood_still = self.heal.stood_still();
        self.heal.reunion = Some(Reunion { peer, address, until, ask_again, stood_still, told: Told::default() });
        self.send_digest(known, address, None, None, true);
    }

    /// Records that a member has sent its digest of a range of names, and this node lacks nothing of it.
    pub(super) fn record_match(&mut self, known: &mut Known, now: Instant, sender: &NodeName, range: Range) {
        self.record_told(known, now, sender, |told| told.matched.push(range));
    }

    /// Records that a member has sent some of its receipts. It has one for each of `scopes` scopes.
    pub(super) fn record_receipts(
        &mut self,
        known: &mut Known,
        now: Instant,
        sender: &NodeName,
        receipts: usize,
        scopes: Option<u16>,
    ) {
        self.record_told(known, now, sender, |told| {
            told.receipts += receipts;
            told.scopes = scopes.map(usize::from).or(told.scopes);
        });
    }

    fn record_told(&mut self, known: &mut Known, now: Instant, sender: &NodeName, note: impl FnOnce(&mut Told)) {
        // A node that stood still asks several members, and the answer of any of them is as good.
        let is_asked = |reunion: &&mut Reunion| reunion.stood_still || reunion.peer == *sender;
        let Some(reunion) = self.heal.reunion.as_mut().filter(is_asked) else { return };
        note(&mut reunion.told);
        if reunion.told.is_all(known.receipts.len()) {
            self.end_reunion(known, now);
        }
    }

    fn end_reunion(&mut self, known: &mut Known, now: Instant) {
        self.heal.reunion = None;
        self.heal.back_since = Some(now);
        known.membership.give_up_on_silent(now);
        self.out.push(Effect::Reunited);
    }

    /// Whether to ignore a report that a member is dead, because it was cut off together with this node. The report is
    /// then as wrong as one of this node's own death. If this node has not heard the member since it was cut off, it
    /// asks the member first. If there is no answer, the report stands.
    pub(super) fn was_cut_off_too(&mut self, known: &Known, now: Instant, identity: &Identity) -> bool {
        let was_away = self.heal.reunion.as_ref().is_some_and(|reunion| !reunion.stood_still);
        // The members report it one after the other.
        let is_just_back = self.heal.back_since.is_some_and(|back| now.since(back) < MAX_REJOIN_TIME);
        let is_away = self.heal.cut_off_since.is_some() || was_away || is_just_back;
        if !is_away || known.membership.active().all(|active| active != identity) {
            return false;
        }
        let was_lately = self.heal.was_cut_off.filter(|(_, until)| now.since(*until) < MAX_REJOIN_TIME * 2);
        let cut_off_since = self.heal.cut_off_since.or(was_lately.map(|(since, _)| since));
        let since = cut_off_since.unwrap_or(now.before(known.membership.shortest_suspicion()));
        if self.heard(&identity.name).is_some_and(|heard| heard >= since) {
            return true;
        }
        self.heal.asked.retain(|_, asked| now.since(*asked) < MAX_REJOIN_TIME);
        let asked = *self.heal.asked.entry(identity.name.clone()).or_insert(now);
        self.challenge(identity.address);
        now.since(asked) < ANSWERS
    }

    /// Asks again, and ends the waits whose time is over.
    pub(super) fn heal_due(&mut self, known: &mut Known, now: Instant) {
        let Some(mut reunion) = self.heal.reunion.take_if(|it| it.until.min(it.ask_again) <= now) else { return };
        if reunion.until <= now {
            self.end_reunion(known, now);
            return;
        }
        if reunion.stood_still {
            // The member that was asked may have died in the meantime.
            (reunion.peer, reunion.address) = self.draw_member(known).unwrap_or((reunion.peer, reunion.address));
        }
        reunion.ask_again = now + ASK_AGAIN;
        reunion.told = Told::default();
        let address = reunion.address;
        self.heal.reunion = Some(reunion);
        self.send_digest(known, address, None, None, true);
    }
}
