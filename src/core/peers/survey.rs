//! Asks members at which address they see this node, for `auto`, and acts when an address of this node changes.
//!
//! A NAT changes its address without notice, so one member is asked every two seconds. Several are asked only if that
//! answer is a surprise, an interface has changed, or there is no address. Answers go back to the question's source, so
//! they arrive even while the members still gossip to an old address. `cluster::dynamic_addresses` counts them.
//!
//! A NAT may keep the old address for a UDP flow as long as gossip uses that flow. A new TCP connection always gets the
//! present one. So some rounds use TCP, and when that has shown a change, only TCP decides until datagrams agree again.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use rand::RngExt;
use rand::seq::IteratorRandom;

use super::Peers;
use super::stream::About;
use crate::boundary::Notice;
use crate::boundary::effect::Effect;
use crate::cluster::dynamic_addresses::Survey;
use crate::cluster::known::Known;
use crate::protocol::identity::Identity;
use crate::protocol::message::Message;
use crate::protocol::route::Route;
use crate::types::address::InterfaceAddress;
use crate::types::name::NodeName;
use crate::types::time::Instant;

/// The time between two rounds of questions.
const INTERVAL: Duration = Duration::from_secs(2);
/// How long a round waits for answers. A node that has just started begins the next one then.
const TIMEOUT: Duration = Duration::from_millis(700);
/// The longest time between two rounds over TCP.
const TCP_INTERVAL: Duration = Duration::from_secs(30);
/// How many members a full round asks.
const MAX_ASKED: usize = 5;

#[derive(Debug)]
struct Round {
    nonce: u64,
    started: Instant,
    deadline: Instant,
    uses_tcp: bool,
    asked: usize,
    is_full: bool,
    seen: BTreeMap<NodeName, IpAddr>,
}

#[derive(Debug, Default)]
pub(crate) struct State {
    round: Option<Round>,
    next: Instant,
    /// Whether the next round must be a full one.
    is_in_doubt: bool,
    /// From when on the next round uses TCP. `None` before the first round.
    next_tcp: Option<Instant>,
    /// Whether TCP has shown another address, which no datagram has confirmed yet.
    distrusts_udp: bool,
    /// The last node that greeted this one. It may be unable to join before this node knows its address.
    greeter: Option<SocketAddr>,
    /// The generation that this node took when its advertised address last changed.
    pub(super) moved_in: Option<u64>,
}

impl Peers {
    pub(crate) fn on_interfaces(&mut self, known: &mut Known, now: Instant, interfaces: Vec<InterfaceAddress>) {
        known.addresses.set_interfaces(now, interfaces);
        (self.survey.round, self.survey.next, self.survey.is_in_doubt) = (None, now, true);
        self.apply_addresses(known, now);
    }

    /// The number of the questions that are being asked.
    #[cfg(debug_assertions)]
    pub(crate) fn survey_nonce(&self) -> Option<u64> {
        self.survey.round.as_ref().map(|round| round.nonce)
    }

    pub(super) fn record_greeter(&mut self, from: Route) {
        if let Route::Datagram(address) = from {
            self.survey.greeter = Some(address);
        }
    }

    /// Tells a member where its question came from.
    pub(super) fn on_address_request(&mut self, from: Route, nonce: u64) {
        self.send(from, &Message::AddressResponse { nonce, address: from.peer().ip() });
    }

    pub(super) fn on_address_response(
        &mut self,
        known: &mut Known,
        now: Instant,
        from: Route,
        sender: &NodeName,
        nonce: u64,
        address: IpAddr,
    ) {
        self.close(from);
        let round = self.survey.round.as_mut().filter(|round| round.nonce == nonce && *sender != known.settings.name);
        let Some(round) = round else { return };
        round.seen.insert(sender.clone(), address);
        match (round.uses_tcp, known.addresses.is_surprising(address)) {
            (true, true) => self.survey.distrusts_udp = true,
            (false, false) => self.survey.distrusts_udp = false,
            _ => {}
        }
        if round.seen.len() >= round.asked {
            self.end_round(known, now);
            self.apply_addresses(known, now);
        }
    }

    pub(crate) fn survey_timeout(&self, known: &Known) -> Option<Instant> {
        let round = self.survey.round.as_ref().map_or(self.survey.next, |round| round.deadline);
        let round = Some(round).filter(|_| known.addresses.needs_surveys());
        round.into_iter().chain(known.addresses.poll_timeout(known.joined_at)).min()
    }

    pub(super) fn survey_due(&mut self, known: &mut Known, now: Instant) {
        if self.survey.round.as_ref().is_some_and(|round| round.deadline <= now) {
            self.end_round(known, now);
        }
        if self.survey.round.is_none() && self.survey.next <= now && known.addresses.needs_surveys() {
            self.start_round(known, now);
        }
        known.addresses.handle_timeout(now, known.joined_at);
        self.apply_addresses(known, now);
    }

    fn start_round(&mut self, known: &Known, now: Instant) {
        let is_only_peer = self.other_names(known).len() <= 1;
        let is_full = std::mem::take(&mut self.survey.is_in_doubt) || known.addresses.needs_full_survey(is_only_peer);
        let count = if is_full { MAX_ASKED } else { 1 };
        let active = known.membership.active().filter(|member| !known.node_states.has_left(member));
        let mut asked = active.map(|member| member.address).sample(&mut self.rng, count);
        if asked.len() < count.min(2) {
            // This node is joining, or takes the others for dead because their gossip goes to its old address.
            let others = Self::others(known).map(|member| member.address).chain(self.exchange.seeds());
            let others = others.chain(self.exchange.remembered.iter().map(|(_, address)| *address));
            let is_new = |address: &SocketAddr| *address != known.settings.advertise && !asked.contains(address);
            let others: BTreeSet<_> = others.chain(self.survey.greeter).filter(is_new).collect();
            asked.extend(others.into_iter().sample(&mut self.rng, count - asked.len()));
        }
        let nonce = self.rng.random();
        let is_tcp_due = *self.survey.next_tcp.get_or_insert(now + TCP_INTERVAL) <= now;
        let uses_tcp = is_tcp_due || (is_full && self.survey.distrusts_udp);
        if uses_tcp {
            self.survey.next_tcp = Some(now + TCP_INTERVAL);
        }
        for to in asked.iter().copied() {
            let route = if uses_tcp { self.dial(known, now, to, About::Address) } else { Some(to.into()) };
            route.into_iter().for_each(|route| self.send(route, &Message::AddressRequest { nonce }));
        }
        // A connection needs a round trip of its own.
        let deadline = now + if uses_tcp { 2 * TIMEOUT } else { TIMEOUT };
        let (asked, seen) = (asked.len(), BTreeMap::new());
        self.survey.round = Some(Round { nonce, started: now, deadline, uses_tcp, asked, is_full, seen });
    }

    /// The other members, dead or alive.
    fn others(known: &Known) -> impl Iterator<Item = &Identity> {
        known.membership.members().map(|(member, _)| member).filter(|member| !known.node_states.has_left(member))
    }

    /// Their names, and those of the members from before this node's start.
    fn other_names<'a>(&'a self, known: &'a Known) -> BTreeSet<&'a NodeName> {
        let remembered = self.exchange.remembered.iter().map(|(member, _)| member);
        let remembered = remembered.filter(|member| **member != known.settings.name);
        Self::others(known).map(|member| &member.name).chain(remembered).collect()
    }

    fn end_round(&mut self, known: &mut Known, now: Instant) {
        let Some(Round { started, uses_tcp, is_full, seen, .. }) = self.survey.round.take() else { return };
        if seen.is_empty() && !uses_tcp && known.is_joined() {
            // The answers may have gone to an old address.
            self.survey.next_tcp = Some(now);
        }
        if !is_full {
            self.survey.is_in_doubt = seen.values().any(|address| known.addresses.is_surprising(*address));
            self.survey.next = if self.survey.is_in_doubt { now } else { started + INTERVAL };
            return;
        }
        let name = &known.settings.name;
        let others = self.other_names(known).into_iter().chain(seen.keys()).collect::<BTreeSet<_>>().len();
        let advertised = known.settings.advertise.ip();
        let claimed = known.claims.values().flatten().filter(|(_, member)| member.as_ref() == Some(name));
        let own = claimed.map(|(address, _)| *address).chain([advertised]).collect();
        let (is_complete, is_only_peer) = (seen.len() == others, others <= 1);
        let seen = seen.into_values().collect();
        known.addresses.record_survey(&Survey { seen, is_complete, is_only_peer, advertised, own });
        self.survey.next = started + if known.addresses.is_starting() { TIMEOUT } else { INTERVAL };
    }

    /// Tells the members what has changed. A new advertised address needs a new generation, which overrides the old one.
    fn apply_addresses(&mut self, known: &mut Known, now: Instant) {
        let Some(changes) = known.addresses.take_news().filter(|_| !known.is_leaving) else { return };
        changes.into_iter().for_each(|change| self.out.notice(Notice::Address(Box::new(change))));
        let old = known.settings.advertise;
        if let Some(address) = known.addresses.advertised(old.ip()).filter(|address| *address != old.ip()) {
            known.settings.advertise.set_ip(address);
            known.membership.move_to(now, known.settings.advertise);
            self.survey.moved_in = Some(known.membership.identity().generation);
            self.exchange.has_met = true;
        }
        self.out.push(Effect::Announce);
    }
}
