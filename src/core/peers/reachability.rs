//! Which nodes can be reached over UDP and over TCP. A node learns this about its seeds, about itself from what
//! arrives, and about members from its own connections.
//!
//! Gossip goes to the address that a node advertises, but an answer goes back to the sender of the question. So a node
//! that gets answers but no gossip cannot be reached at its `advertise` over UDP. It cannot find out about TCP by
//! itself. So the three members that follow it by name dial it when it comes up, and tell it if they get no answer.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use rand::RngExt;

use super::Peers;
use super::stream::{About, Unanswered};
use crate::cluster::known::Known;
use crate::protocol::envelope::OpenError;
use crate::protocol::identity::Identity;
use crate::protocol::message::Message;
use crate::protocol::route::{Connection, Route};
use crate::types::name::NodeName;
use crate::types::time::Instant;

/// This node cannot be reached over UDP if it hears members but no gossip for this time, and for eight of their probes.
/// At a loss of 20% that happens by chance less than once in ten million times.
const NO_GOSSIP: Duration = Duration::from_secs(8);
const NO_PROBES: u32 = 8;
/// Datagrams count as arriving if one did within this time.
const LATELY: Duration = Duration::from_secs(10);
/// A node that was not called for this long stood still, and knows nothing of that time.
const STALL_THRESHOLD: Duration = Duration::from_millis(2500);
/// How many members dial a member that has come up.
const DIALERS: usize = 3;
/// A member is told after this many connections in a row without an answer.
const UNANSWERED: u8 = 4;
/// Until then it is dialed at this interval, whether the last connection has ended or not.
const DIAL: Duration = Duration::from_millis(900);
/// After that it is dialed at this interval, until it must have been told twice.
const DIAL_AGAIN: Duration = Duration::from_secs(3);
const SURELY_TOLD: u8 = 8;
/// Then it is dialed at this interval, so that it is told again before it forgets.
const REMIND: Duration = Duration::from_secs(25);
/// This node believes the report if it is repeated after this time and nobody has reached it in between.
const BELIEVE_AFTER: Duration = Duration::from_secs(2);
/// A report that is not repeated is forgotten after this time.
const FORGET: Duration = Duration::from_secs(60);

/// The results of greeting a seed.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Seed {
    /// Whether the seed ever answered a greeting.
    has_answered: bool,
    /// Why this node refuses the seed's datagrams.
    pub(super) refused: Option<OpenError>,
    /// How the last connection to the seed ended.
    pub(super) by_stream: Option<Unanswered>,
}

/// A member that has not answered over TCP yet.
#[derive(Debug)]
struct Test {
    generation: u64,
    address: SocketAddr,
    unanswered: u8,
    next: Instant,
    /// Whether to tell the member as soon as it is heard.
    owes_word: bool,
}

/// Reports of members that they cannot reach this node over TCP.
#[derive(Debug)]
struct Told {
    first: Instant,
    last: Instant,
    by: BTreeSet<NodeName>,
}

#[derive(Debug)]
struct Stranger {
    from: IpAddr,
    refusal: OpenError,
    last: Instant,
}

#[derive(Debug, Default)]
pub(crate) struct State {
    seeds: BTreeMap<SocketAddr, Seed>,
    stranger: Option<Stranger>,
    tests: BTreeMap<NodeName, Test>,
    told: Option<Told>,
    looked: Option<Instant>,
    /// For how long members have been heard since the last gossip came by datagram, and when they were last heard.
    heard: Option<(Duration, Instant)>,
    /// When the last datagram without gossip came.
    datagram: Option<Instant>,
}

impl State {
    /// Whether this seed ever answered a greeting.
    pub(super) fn has_answered(&self, seed: &SocketAddr) -> bool {
        self.seeds.get(seed).is_some_and(|seed| seed.has_answered)
    }

    pub(crate) fn seed(&self, seed: &SocketAddr) -> Seed {
        self.seeds.get(seed).copied().unwrap_or_default()
    }

    /// The address of a node whose datagrams are refused now, and the reason.
    pub(super) fn stranger(&self, now: Instant) -> Option<(IpAddr, OpenError)> {
        let stranger = self.stranger.as_ref().filter(|stranger| now.since(stranger.last) < FORGET);
        stranger.map(|stranger| (stranger.from, stranger.refusal))
    }
}

impl Peers {
    /// Records that the node at `greeted` has answered a greeting.
    pub(super) fn record_greeted(&mut self, greeted: SocketAddr) {
        if self.exchange.is_seed(&greeted) {
            self.reach.seeds.entry(greeted).or_default().has_answered = true;
        }
    }

    /// Records that something from `from` was refused. This node does not answer it, and remembers one stranger at
    /// most.
    pub(super) fn record_refused(&mut self, now: Instant, from: SocketAddr, refusal: OpenError) {
        if !matches!(refusal, OpenError::Cluster | OpenError::Key | OpenError::Version) {
            return;
        }
        if self.exchange.is_seed(&from) {
            self.reach.seeds.entry(from).or_default().refused = Some(refusal);
        } else {
            self.reach.stranger = Some(Stranger { from: from.ip(), refusal, last: now });
        }
    }

    /// Records that a message from a member has arrived.
    pub(super) fn record_arrival(
        &mut self,
        known: &Known,
        now: Instant,
        from: Route,
        sender: &NodeName,
        message: &Message,
    ) {
        if *sender == known.settings.name {
            return;
        }
        match from {
            Route::Datagram(_) => self.reach.datagram = Some(now),
            Route::Stream { connection: Connection::Accepted(_), .. } => self.reach.told = None,
            Route::Stream { connection: Connection::Dialed(_), .. } => {}
        }
        let is_gossip = matches!((from, message), (Route::Datagram(_), Message::Gossip(_)));
        // A long silence says nothing about UDP: the members may have been away.
        let at_most = known.membership.probe_period() * NO_PROBES / 2;
        let lasts = self.reach.heard.map_or(Duration::ZERO, |(lasts, last)| lasts + now.since(last).min(at_most));
        self.reach.heard = (!is_gossip).then_some((lasts, now));
        let Some(test) = self.reach.tests.get_mut(sender) else { return };
        if std::mem::take(&mut test.owes_word) {
            let address = test.address;
            self.send(from, &Message::Unreached { address });
        }
    }

    /// Records that a member has answered on a connection that this node opened.
    pub(super) fn record_reached(&mut self, member: &NodeName) {
        self.reach.tests.remove(member);
    }

    /// Records that `sender` cannot reach this node at `address` over TCP.
    pub(super) fn record_unreached(&mut self, known: &Known, now: Instant, sender: &NodeName, address: SocketAddr) {
        if address != known.settings.advertise {
            return;
        }
        let told = self.reach.told.get_or_insert_with(|| Told { first: now, last: now, by: BTreeSet::new() });
        told.last = now;
        if told.by.len() < DIALERS {
            told.by.insert(sender.clone());
        }
    }

    /// Tests whether a member that has come up accepts connections, if this node is one of the few that follow it by
    /// name.
    pub(super) fn dial_newcomer(&mut self, known: &Known, now: Instant, newcomer: &Identity) {
        let own = &known.settings.name;
        let follows = |name: &NodeName| (*name < newcomer.name, name.clone());
        let rank = follows(own);
        let before = known.membership.active().filter(|it| it.name != newcomer.name && follows(&it.name) < rank);
        if before.take(DIALERS).count() < DIALERS {
            self.test(now, newcomer);
        }
    }

    fn test(&mut self, now: Instant, member: &Identity) {
        let known = self.reach.tests.get(&member.name).is_some_and(|test| test.generation == member.generation);
        if !known {
            let Identity { generation, address, .. } = *member;
            let test = Test { generation, address, unanswered: 0, next: now, owes_word: false };
            self.reach.tests.insert(member.name.clone(), test);
        }
    }

    /// Records that a connection of this node ended without an answer.
    pub(super) fn record_unanswered(
        &mut self,
        known: &Known,
        now: Instant,
        to: SocketAddr,
        about: &About,
        how: Unanswered,
    ) {
        if matches!(about, About::Greeting) {
            if self.exchange.is_seed(&to) {
                self.reach.seeds.entry(to).or_default().by_stream = Some(how);
            }
            return;
        }
        let member = known.membership.active().find(|member| member.address == to).cloned();
        let Some(member) = member.filter(|_| known.is_member()) else { return };
        self.test(now, &member);
        if let Some(test) = self.reach.tests.get_mut(&member.name) {
            test.unanswered = test.unanswered.saturating_add(1);
            test.owes_word = test.unanswered >= UNANSWERED;
        }
    }

    /// Dials members that have not answered yet.
    pub(super) fn probe_reachability(&mut self, known: &Known, now: Instant) {
        let looked = self.reach.looked.replace(now);
        let stood_still = looked.is_some_and(|looked| now.since(looked) >= STALL_THRESHOLD);
        self.reach.heard.take_if(|(_, last)| stood_still || now.since(*last) >= FORGET);
        if self.reach.tests.is_empty() {
            return;
        }
        let active: BTreeMap<_, _> = known.membership.active().map(|it| (&it.name, it.generation)).collect();
        let mut due = Vec::new();
        self.reach.tests.retain(|name, test| {
            if test.next <= now {
                test.next = now
                    + match test.unanswered {
                        ..UNANSWERED => DIAL,
                        UNANSWERED..SURELY_TOLD => DIAL_AGAIN,
                        SURELY_TOLD.. => REMIND,
                    };
                due.push(test.address);
            }
            active.get(name) == Some(&test.generation)
        });
        for address in due {
            if let Some(route) = self.dial(known, now, address, About::Reach) {
                let nonce = self.rng.random();
                self.send(route, &Message::Challenge { nonce });
            }
        }
    }

    /// How long members have been heard without any gossip from them.
    fn without_gossip(&self) -> Duration {
        self.reach.heard.map_or(Duration::ZERO, |(lasts, _)| lasts)
    }

    /// Whether there are signs of a problem with this node's own address.
    pub(super) fn is_hard_to_reach(&self) -> bool {
        self.reach.told.is_some() || self.without_gossip() >= NO_GOSSIP / 2
    }

    /// What is wrong with this node's address over UDP, and what to check.
    pub(super) fn udp_problem(&self, known: &Known, now: Instant) -> Option<(String, String)> {
        let at_most = NO_GOSSIP.max(known.membership.probe_period() * NO_PROBES);
        known.membership.active().next().filter(|_| self.without_gossip() >= at_most)?;
        let own = known.settings.advertise;
        let words = if self.reach.datagram.is_some_and(|last| now.since(last) < LATELY) {
            (
                format!("the others hear this server, but what they send to {own} over UDP does not arrive"),
                format!(
                    "Check that node.advertise is the address of this server as the others see it, and that UDP port {} \
                     is open and forwarded to node.bind. If another server's router has just got a new address, restart that \
                     router.",
                    own.port()
                ),
            )
        } else {
            (
                format!("no UDP datagram from another server arrives at {own}: the others answer over TCP only"),
                format!("Open port {} for UDP, in both directions, in each firewall between the servers.", own.port()),
            )
        };
        Some(words)
    }

    /// What is wrong with this node's address over TCP, and what to check.
    pub(super) fn tcp_problem(&mut self, known: &Known, now: Instant) -> Option<(String, String)> {
        self.reach.told.take_if(|told| now.since(told.last) >= FORGET);
        let told = self.reach.told.as_ref().filter(|told| told.last.since(told.first) >= BELIEVE_AFTER)?;
        let own = known.settings.advertise;
        let by = told.by.iter().map(NodeName::as_str).collect::<Vec<_>>().join(", ");
        let remedy = format!(
            "Check that node.advertise is the address of this server as the others see it, and that TCP port {} is open \
             and forwarded to node.bind.",
            own.port()
        );
        Some((format!("{by} cannot reach this server at {own} over TCP"), remedy))
    }
}
