//! When this node last heard the others, and what arrives after it stood still.

mod first_hand;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use rand::seq::IteratorRandom;

use super::Peers;
use crate::boundary::effect::Effect;
use crate::cluster::known::Known;
use crate::types::name::NodeName;
use crate::types::time::{Instant, Now};

/// A node that heard nobody for this many probe periods stood still.
const SILENT_PROBES: u32 = 3;
/// Datagrams that arrive within this time after a standstill may have waited in the socket. Reading a full socket takes
/// much less.
const OLD_DATAGRAMS: Duration = Duration::from_millis(100);

#[derive(Debug, Default)]
pub(super) struct State {
    /// When this node last heard each member.
    pub(super) heard: BTreeMap<NodeName, Instant>,
    /// When this node last heard any member.
    pub(super) last_heard: Option<Instant>,
    /// When this node last went on after a standstill, and until when datagrams may arrive that waited meanwhile.
    pub(super) awake_since: Instant,
    old_until: Option<Instant>,
    first_hand: first_hand::State,
}

impl Peers {
    pub(super) fn record_heard(&mut self, known: &Known, now: Instant, member: &NodeName) {
        // A node may be its own seed and hear itself. Frames that have waited are old news too.
        if *member == known.settings.name || self.is_old_news(now) {
            return;
        }
        self.hearing.last_heard = Some(now);
        self.out.push(Effect::Heard(member.clone()));
        match self.hearing.heard.get_mut(member) {
            Some(heard) => *heard = now,
            // A member that the view does not know yet does not count.
            None if known.view.members().contains_key(member) => {
                self.hearing.heard.insert(member.clone(), now);
            }
            None => {}
        }
    }

    /// When this node last heard a member itself.
    pub(super) fn heard(&self, member: &NodeName) -> Option<Instant> {
        self.hearing.heard.get(member).copied()
    }

    /// Whether this node stood still since its last input.
    pub(crate) fn was_paused(known: &Known, now: Instant) -> bool {
        now.since(known.seen.at) > known.membership.probe_period() * SILENT_PROBES
    }

    /// Goes on after a standstill. This node has heard nobody, other nodes may have acted, and what arrives now may have
    /// waited. So no handler runs before one of them has sent what it holds.
    pub(crate) fn record_standstill(&mut self, known: &mut Known, now: Now) {
        (self.hearing.old_until, self.hearing.awake_since) = (Some(now.at + OLD_DATAGRAMS), now.at);
        if !known.is_member() {
            return;
        }
        if self.heal.has_lost_lately(known.seen.at) {
            // The others may know better by now, and would believe what this node holds.
            known.membership.start_over(now.at);
        }
        known.seen = now;
        if let Some((name, address)) = self.draw_member(known) {
            self.hearing.heard.clear();
            self.hearing.last_heard = None;
            self.reunite(known, now.at, &name, Some(address));
            self.heal.record_standstill();
        }
    }

    /// Whether arriving datagrams may have waited while this node stood still. What other nodes believed then is over,
    /// and must not be spread again.
    pub(super) fn is_old_news(&self, now: Instant) -> bool {
        self.hearing.old_until.is_some_and(|until| now < until)
    }

    /// A random member that is not known to be down.
    pub(super) fn draw_member(&mut self, known: &Known) -> Option<(NodeName, SocketAddr)> {
        let member = known.membership.active().choose(&mut self.rng)?;
        Some((member.name.clone(), member.address))
    }
}
