//! What this node exchanges with its peers: who sealed a message, connections, comparing views, and finding the cluster
//! again.
//!
//! - `exchange`, `compare`: a node greets its seeds, and also the members on its disk, because all seeds may be gone.
//!   Two nodes then compare their views by digests, and each sends what the other lacks, over TCP if possible.
//! - `name_conflict`: if a split has let two nodes use one name, the one that has seen a majority for longer keeps it
//!   when the split heals. The other one exits, and is refused when it starts again.
//! - `problem`, `reachability`: datagrams of another cluster or key are never answered, but counted and reported.

mod compare;
mod datagram;
mod departed;
mod exchange;
mod families;
#[cfg(debug_assertions)]
mod future_release;
mod gone;
mod last_heard;
mod merge;
mod missing;
mod name_conflict;
#[cfg(debug_assertions)]
mod probe;
mod problem;
mod range;
mod reachability;
mod receipts;
mod rejoin;
mod stream;
mod summary;
mod survey;

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::net::SocketAddr;
use std::time::Duration;

use rand::RngExt;
use rand::rngs::StdRng;

use crate::boundary::effect::Outbox;
use crate::cluster::known::Known;
use crate::cluster::view::Member;
use crate::config::Seed;
use crate::protocol::envelope::{Cluster, OpenError, Sealer};
use crate::protocol::identity::{Identity, Place};
use crate::protocol::replay::Contacts;
use crate::types::name::NodeName;
use crate::types::time::{Instant, Now};

pub(crate) use self::gone::recall_gone;
pub use self::missing::MAX_REMEMBERED;

/// This node's own part in all conversations, and what it knows of its peers beside what they say of the cluster.
#[derive(Debug)]
pub(crate) struct Peers {
    keys: Cluster,
    sealer: Sealer,
    contacts: Contacts,
    exchange: exchange::State,
    hearing: last_heard::State,
    heal: rejoin::State,
    lacking: merge::Lacking,
    namesakes: name_conflict::State,
    problems: problem::State,
    reach: reachability::State,
    families: families::State,
    streams: stream::State,
    survey: survey::State,
    /// How many datagrams and frames had which fate.
    datagrams: BTreeMap<&'static str, u64>,
    /// When refusals for each reason were last reported.
    refusals_told: HashMap<OpenError, Instant>,
    rng: StdRng,
    pub(crate) out: Outbox,
}

impl Peers {
    /// Members that this node has only heard of since it started.
    pub(crate) fn unseen(&self) -> &BTreeSet<Place> {
        &self.exchange.unseen
    }

    /// The peers that know this node while it is joining.
    pub(crate) fn introduced_to(&self) -> impl Iterator<Item = (&NodeName, SocketAddr)> {
        self.exchange.peers.iter().filter_map(|(name, peer)| Some((name, peer.address?)))
    }

    /// Waits no longer for the forgotten member at this address, nor for stale seeds.
    pub(crate) fn desert(&mut self, known: &Known, address: SocketAddr) {
        let members = known.view.members().values().map(|member| member.address);
        let members = members.chain(self.unseen().iter().map(|(_, address)| *address)).collect();
        self.exchange.desert_stale_seeds(known.settings.advertise, &members);
        self.exchange.desert(address);
    }

    /// Looks for the cluster at these seeds from now on, and starts at once.
    pub(crate) fn set_seeds(&mut self, now: Instant, seeds: &[Seed], own: SocketAddr) {
        self.exchange.set_seeds(now, seeds, own);
    }

    /// Whether this node was away and does not know yet what the others hold. Deliveries wait meanwhile.
    pub(crate) fn is_reuniting(&self) -> bool {
        self.heal.reunion.is_some()
    }

    /// Whether this member answers over TCP only.
    pub(crate) fn is_degraded(&self, identity: &Identity) -> bool {
        self.streams.is_degraded(identity)
    }

    /// When this node last went on after a standstill, or was back from a cut. What it did not hear before says nothing
    /// about the others.
    pub(crate) fn awake_since(&self) -> Instant {
        self.hearing.awake_since
    }

    /// When this node last heard each member itself.
    pub(crate) const fn heard_at(&self) -> &BTreeMap<NodeName, Instant> {
        &self.hearing.heard
    }

    /// Forgets nodes that are no members any more.
    pub(crate) fn forget_heard(&mut self, members: &BTreeMap<NodeName, Member>) {
        if self.hearing.heard.len() > members.len() {
            self.hearing.heard.retain(|name, _| members.contains_key(name));
        }
        self.contacts.forget_others(|name| members.contains_key(name));
    }

    /// The protocol version that a peer speaks.
    pub(crate) fn protocol(&self, name: &NodeName) -> Option<u8> {
        self.contacts.protocol(name)
    }

    /// How many datagrams and frames had which fate.
    pub(crate) fn counts(&self) -> impl Iterator<Item = (&'static str, u64)> {
        self.datagrams.iter().map(|(fate, count)| (*fate, *count))
    }

    pub(crate) fn new(now: Instant, known: &Known, rng: StdRng) -> Self {
        let settings = &known.settings;
        let keys = Cluster::new(settings.cluster.clone(), settings.keys.clone());
        Self {
            sealer: Sealer::new(&keys, &settings.name, settings.boot),
            keys,
            contacts: Contacts::default(),
            exchange: exchange::State::new(now, known),
            hearing: last_heard::State::default(),
            heal: rejoin::State::default(),
            lacking: merge::Lacking::default(),
            namesakes: name_conflict::State::default(),
            problems: problem::State::default(),
            reach: reachability::State::default(),
            families: families::State::default(),
            streams: stream::State::default(),
            survey: survey::State::default(),
            datagrams: BTreeMap::new(),
            refusals_told: HashMap::new(),
            rng,
            out: Outbox::default(),
        }
    }

    /// When one of the owner's waits is over.
    pub(crate) fn poll_timeout(&self, known: &Known) -> Option<Instant> {
        let contact = Some(self.exchange.next_contact()).filter(|_| !known.is_leaving);
        [contact, self.survey_timeout(known), self.heal.poll_timeout()].into_iter().flatten().min()
    }

    /// Does what is due.
    pub(crate) fn handle_timeout(&mut self, known: &mut Known, now: Instant) {
        if !known.is_leaving {
            self.contact_due(known, now);
        }
        self.survey_due(known, now);
        self.heal_due(known, now);
    }

    /// The regular look at everything that no message reports.
    pub(crate) fn housekeeping(&mut self, known: &mut Known, now: Now) {
        self.look_at_members(known, now.at);
        self.probe_reachability(known, now.at);
        self.detect_problems(known, now);
        self.ask_again(known, now.at);
        #[cfg(debug_assertions)]
        self.speak_of_tomorrow(known, now.at);
    }

    fn look_at_members(&mut self, known: &mut Known, now: Instant) {
        if !self.is_reuniting() {
            known.membership.give_up_on_silent(now);
        }
        known.membership.look_at_suspects(now);
        self.record_losses(known, now);
        self.notify_suspects(known);
        if let Some(identity) = known.membership.later_self().cloned() {
            self.record_own_name(known, now, &identity);
        }
        self.probe_degraded(known);
        // After a power cut, a member that is not on the disk would count for no majority.
        if known.has_settled_in && std::mem::take(&mut self.exchange.has_met) {
            self.remember(known, now);
        }
    }

    fn jittered(&mut self, period: Duration) -> Duration {
        period.mul_f64(self.rng.random_range(0.8..=1.2))
    }
}
