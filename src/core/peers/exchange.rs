//! Finding the cluster, and choosing the peer to compare views with.
//!
//! Only the address of a seed is known at first. So the node greets that address, the seed answers with its name, and
//! foca joins by that name. Then both compare their views (`compare`). This brings a newcomer up to date, asks a
//! restarted member for its state, repairs what gossip lost, and reunites a split cluster.
//!
//! A node is joined once it has taken over a member's view. Before that it decides nothing.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::net::SocketAddr;
use std::time::Duration;

use rand::RngExt;
use rand::seq::IteratorRandom;

use super::Peers;
use super::missing::MAX_REMEMBERED;
use super::range::{Range, cover_everything};
use super::stream::About;
use crate::boundary::effect::{Effect, Tick};
use crate::boundary::{Notice, Output};
use crate::cluster::known::{Known, PERIOD};
use crate::config::{Seed, one_way_each};
use crate::protocol::gone::StoredGone;
use crate::protocol::identity::{Identity, Place};
use crate::protocol::message::{Message, Rest};
use crate::protocol::route::Route;
use crate::types::ablation::Safeguard;
use crate::types::dirty::Dirty;
use crate::types::name::NodeName;
use crate::types::time::{Instant, Now};

/// How often a node that looks for its cluster asks again.
pub(super) const RETRY: Duration = Duration::from_secs(1);

/// How often a member looks for missing members.
const LOOK_FOR_MISSING: Duration = Duration::from_secs(30);
/// A member greets a seed that it has never met at this fraction of its own age, if that is sooner.
const LOOK_FOR_SEEDS_PART: u32 = 10;
/// How often a member looks up the names of its seeds.
const RESOLVE_AGAIN: Duration = Duration::from_secs(300);
/// How many missing members are greeted at a time.
const MISSING_AT_ONCE: usize = 3;
/// How many addresses of one name are greeted.
const ADDRESSES_OF_A_NAME: usize = 8;
/// A greeting gets no answer after this time.
const FORGET_GREETING: Duration = Duration::from_secs(10);
/// While every peer that answers is still looking for the cluster itself, this node waits this long for a member.
/// Datagrams get lost, and a node that goes on without the rest of its cluster publishes only a part of it.
const TIMEOUT: Duration = Duration::from_secs(10);
/// A node without seeds is its own cluster if it has heard nobody by then. Members that knew it before a restart would
/// speak to it: each probes it every few seconds.
const LISTEN: Duration = Duration::from_secs(3);

/// A peer's view, as far as it is known while this node joins.
#[derive(Debug, Default)]
pub(super) struct Peer {
    pub(super) address: Option<SocketAddr>,
    /// When the peer last said that it has joined the cluster.
    joined: Option<Instant>,
    /// The ranges of names in which the peer holds nothing that this node lacks.
    matched: Vec<Range>,
    /// For how many scopes the peer has a receipt, once it has said so.
    pub(super) receipts: Option<u16>,
}

#[derive(Debug, Default)]
pub(crate) struct State {
    pub(super) started: Instant,
    /// Seeds that are given as addresses and are not this node.
    seed_addresses: BTreeSet<SocketAddr>,
    /// The addresses found for seeds that are given as names, a few for each.
    pub(super) named: BTreeMap<(String, u16), BTreeSet<SocketAddr>>,
    /// Seeds that led to this node although it advertises another address. They are still greeted, because an address
    /// can move to another machine.
    aliases: BTreeSet<SocketAddr>,
    /// Addresses whose members have left or were forgotten, and where no member was seen since.
    deserted: BTreeSet<SocketAddr>,
    /// The servers that are gone for good. A name among them counts again while it has another address.
    pub(super) gone: StoredGone,
    /// The same as it was last persisted.
    pub(super) stored_gone: StoredGone,
    /// The members as they were last kept for the next start.
    pub(super) remembered: BTreeSet<Place>,
    /// The voters when this node last had a leader. Empty unless a member has `leave_on_stop`.
    pub(super) voters: BTreeSet<NodeName>,
    /// How many members were known by name at the last count.
    pub(super) named_members: usize,
    /// Whether a member has come up or moved since then.
    pub(super) has_met: bool,
    /// Remembered members that were not seen since this node started. Some were remembered by this node, others by the
    /// nodes that told it. A place is dropped when any member is seen at its address.
    pub(super) unseen: BTreeSet<Place>,
    resolved: Option<Instant>,
    /// The seeds whose names are being looked up. A resolver that hangs must not be asked again and again.
    looking_up: BTreeSet<(String, u16)>,
    /// When each greeting was sent, and to which address.
    greetings: HashMap<u64, (Instant, SocketAddr)>,
    /// When to look next for the cluster or for missing members.
    next_contact: Instant,
    pub(super) peers: BTreeMap<NodeName, Peer>,
    /// The peers that wait for their comparison. A newcomer compares with one at a time, so that only the first sends it the
    /// whole view. If that takes longer than [`RETRY`], it asks several by datagram.
    uncompared: BTreeSet<SocketAddr>,
}

impl State {
    pub(crate) fn new(now: Instant, known: &Known) -> Self {
        let settings = &known.settings;
        let remembered: BTreeSet<_> = known.remembered.iter().take(MAX_REMEMBERED).cloned().collect();
        let mut state = Self {
            started: now,
            remembered: remembered.clone(),
            deserted: known.gone.addresses.clone(),
            gone: known.gone.clone(),
            stored_gone: known.gone.clone(),
            ..Self::default()
        };
        state.miss(remembered.into_iter().collect(), (&settings.name, settings.advertise));
        state.set_seeds(now, &settings.seeds, settings.advertise);
        state
    }

    /// Looks for the cluster at these seeds from now on, and starts at once.
    pub(crate) fn set_seeds(&mut self, now: Instant, seeds: &[Seed], own: SocketAddr) {
        let addresses = seeds.iter().filter_map(|seed| match seed {
            Seed::Address(address) => Some(*address),
            Seed::Name(..) => None,
        });
        self.seed_addresses = addresses.filter(|address| *address != own).collect();
        (self.resolved, self.next_contact) = (None, now);
        let names = seeds.iter().filter_map(|seed| match seed {
            Seed::Address(_) => None,
            Seed::Name(name, port) => Some((name.clone(), *port)),
        });
        self.named = names.map(|name| (name, BTreeSet::new())).collect();
    }

    /// Whether a seed has this address.
    pub(super) fn is_seed(&self, address: &SocketAddr) -> bool {
        self.seed_addresses.contains(address) || self.named.values().any(|found| found.contains(address))
    }

    /// Records that the greeting with `nonce` has reached this node itself. Returns whether that is news.
    fn record_alias(&mut self, nonce: u64) -> bool {
        let greeted = self.greetings.get(&nonce).map(|(_, to)| *to).filter(|to| self.is_seed(to));
        let Some(alias) = greeted.filter(|alias| !self.aliases.contains(alias)) else { return false };
        self.aliases = self.aliases.iter().copied().filter(|old| self.is_seed(old)).chain([alias]).collect();
        true
    }

    /// Whether a seed's `address` is this node, which advertises `own`.
    fn is_own(&self, address: SocketAddr, own: SocketAddr) -> bool {
        address == own || self.aliases.contains(&address)
    }

    /// The addresses of the seeds, without those whose members have left.
    pub(crate) fn seeds(&self) -> impl Iterator<Item = SocketAddr> {
        let all = self.seed_addresses.iter().chain(self.named.values().flatten());
        all.filter(|address| !self.deserted.contains(address)).copied()
    }

    /// Whether no seed is left that could be another node. A name that leads to this node alone may have led to others,
    /// unless an operator has forgotten them.
    fn is_seedless(&self, own: SocketAddr) -> bool {
        let is_clear = self.named.is_empty() || !self.deserted.is_empty();
        is_clear && self.seeds().all(|address| self.is_own(address, own)) && self.unresolved().next().is_none()
    }

    /// Waits no longer for the node at this address.
    pub(crate) fn desert(&mut self, address: SocketAddr) {
        self.deserted.insert(address);
    }

    /// Waits no longer for the seeds at which none of `members` is, such as the old address of a replaced server. They have
    /// no name by which an operator could forget them. If they are as many as the members, they may be servers with a
    /// leader of their own, and still count.
    pub(super) fn desert_stale_seeds(&mut self, own: SocketAddr, members: &BTreeSet<SocketAddr>) {
        let stale: BTreeSet<_> =
            self.seeds().filter(|seed| !members.contains(seed) && !self.is_own(*seed, own)).collect();
        let unresolved: Vec<_> = self.unresolved().cloned().collect();
        if stale.len() + unresolved.len() < members.len() {
            self.deserted.extend(&stale);
            self.gone.addresses.extend(stale);
            self.gone.names.extend(unresolved);
        }
    }

    /// Seeds that are given as names and for which no address was found.
    pub(super) fn unresolved(&self) -> impl Iterator<Item = &(String, u16)> {
        self.named
            .iter()
            .filter(|(name, found)| found.is_empty() && !self.gone.names.contains(name))
            .map(|(name, _)| name)
    }

    /// How many other nodes the seeds stand for, without those that have left. `has_vote` has the addresses of
    /// the members. A name without an address stands for one node.
    pub(crate) fn count_seeds(&mut self, own: SocketAddr, has_vote: &BTreeMap<SocketAddr, bool>) -> usize {
        let addresses: BTreeSet<_> = self.seed_addresses.iter().chain(self.named.values().flatten()).copied().collect();

        self.deserted.retain(|address| !has_vote.contains_key(address));
        for address in &addresses {
            if has_vote.get(address) == Some(&false) {
                self.deserted.insert(*address);
            }
        }

        let others = addresses.difference(&self.deserted).filter(|address| !self.is_own(**address, own)).count();
        others + self.unresolved().count()
    }

    pub(super) fn has_greeted(&self, nonce: u64) -> bool {
        self.greetings.contains_key(&nonce)
    }

    pub(super) fn next_contact(&self) -> Instant {
        self.next_contact
    }
}

impl Peers {
    /// Records how many receipts a peer has, and which members it misses. This may come just after this node has
    /// joined, and the missing members count all the same.
    pub(super) fn record_rest(&mut self, known: &mut Known, now: Instant, peer: &NodeName, rest: Rest) {
        self.exchange.miss(rest.unseen, (&known.settings.name, known.settings.advertise));
        if known.is_joined() {
            return self.out.push(Effect::Govern);
        }
        self.exchange.peers.entry(peer.clone()).or_default().receipts = Some(rest.known);
        self.consider_joined(known, now);
    }

    /// Looks for the cluster, or for missing members, if that is due.
    pub(super) fn contact_due(&mut self, known: &mut Known, now: Instant) {
        if self.exchange.next_contact() <= now {
            self.contact(known, now);
        }
    }

    /// Does not wait for the next round, because something is wrong with this node's view.
    pub(super) fn contact_soon(&mut self, now: Instant) {
        self.exchange.next_contact = self.exchange.next_contact.min(now + RETRY);
    }

    fn contact(&mut self, known: &mut Known, now: Instant) {
        let joined = known.is_joined();
        self.exchange.greetings.retain(|_, (sent, _)| now.since(*sent) < FORGET_GREETING);

        let running: BTreeSet<SocketAddr> = known.membership.active().map(|identity| identity.address).collect();
        let addresses = self.addresses_to_greet(known, &running);
        if !joined || known.safeguards.has(Safeguard::Greeting) {
            self.greet(known, now, addresses);
        }

        let lookup_due = self.exchange.resolved.is_none_or(|last| now.since(last) >= RESOLVE_AGAIN);
        if running.is_empty() || lookup_due {
            self.exchange.resolved = Some(now);
            for seed in &known.settings.seeds {
                if let Seed::Name(name, port) = seed
                    && self.exchange.looking_up.insert((name.clone(), *port))
                {
                    self.out.output(Output::Resolve { name: name.clone(), port: *port });
                }
            }
        }

        if !joined {
            self.compare_while_joining(known, now);
            // Seeds and remembered members separately: many that are long gone must not delay a seed that is alive.
            let State { seed_addresses, remembered, .. } = &self.exchange;
            let addresses = remembered.iter().map(|(_, address)| *address);
            let unseen = addresses.filter(|address| !seed_addresses.contains(address)).collect();
            self.greet_by_stream(known, now, seed_addresses.iter().copied().collect());
            self.greet_by_stream(known, now, unseen);
        }

        let mut wait = if known.is_ready() { self.jittered(LOOK_FOR_MISSING) } else { RETRY };
        if self.unmet_seeds(known).next().is_some() {
            // That seed may be about to start, and to form a second cluster with its own seeds.
            wait = wait.min(RETRY.max(now.since(self.exchange.started) / LOOK_FOR_SEEDS_PART));
        }
        if let Some(soon) = self.heal.look_after(now) {
            wait = wait.min(soon);
        }
        self.exchange.next_contact = now + wait;
    }

    /// The seeds at which no member is `running`, and a random few of the members that are missing.
    fn addresses_to_greet(&mut self, known: &Known, running: &BTreeSet<SocketAddr>) -> Vec<SocketAddr> {
        let mut missing = Vec::new();
        for (identity, standing) in known.membership.members() {
            if standing.down && !known.has_lost_its_vote(&identity.name) {
                missing.push(identity.address);
            }
        }

        let mut addresses: Vec<_> = self.exchange.seed_addresses.difference(running).copied().collect();
        addresses.extend(missing.into_iter().sample(&mut self.rng, MISSING_AT_ONCE));
        if known.is_joined() {
            addresses.extend(self.unmet_seeds(known));
        }
        addresses.sort_unstable();
        addresses.dedup();

        // Members from the last run may start after this node, and know nothing of it.
        let remembered = self.exchange.remembered.iter().map(|(_, address)| *address);
        let is_other = |address: &SocketAddr| *address != known.settings.advertise && !running.contains(address);
        let unseen = remembered.filter(|address| is_other(address) && !addresses.contains(address));
        let chosen = unseen.sample(&mut self.rng, MISSING_AT_ONCE);
        addresses.extend(chosen);
        addresses
    }

    /// Whether a new server with this node's config could not join, because its seeds were servers that have gone. Only a
    /// node with `leave_on_stop` expects such servers.
    pub(crate) fn has_lost_all_seeds(&self, known: &Known) -> bool {
        let settings = &known.settings;
        let exchange = &self.exchange;
        let is_seed = settings.seeds.contains(&Seed::Address(settings.advertise));
        if !settings.leave_on_stop || is_seed || !exchange.named.is_empty() || !known.sees_majority() {
            return false;
        }

        let mut deserted = &exchange.seed_addresses & &exchange.deserted;
        for (name, member) in known.view.members().iter().filter(|(_, member)| exchange.is_seed(&member.address)) {
            let is_expected_back = member.presence.is_member() && !known.is_transient(name);
            if member.presence.is_running() || is_expected_back {
                return false;
            }
            deserted.insert(member.address);
        }

        // A seed that has answered may be a member at another of its addresses.
        !deserted.is_empty() && exchange.seed_addresses.difference(&deserted).all(|seed| !self.reach.has_answered(seed))
    }

    /// Seeds that have never answered since this node started to look for them, and whose address no member has.
    pub(super) fn unmet_seeds(&self, known: &Known) -> impl Iterator<Item = SocketAddr> {
        let is_member = |seed: &SocketAddr| known.view.members().values().any(|member| member.address == *seed);
        self.exchange
            .seeds()
            .filter(move |seed| *seed != known.settings.advertise && !self.reach.has_answered(seed) && !is_member(seed))
    }

    pub(crate) fn on_resolved(
        &mut self,
        known: &Known,
        now: Instant,
        name: String,
        port: u16,
        addresses: Vec<SocketAddr>,
    ) {
        self.exchange.looking_up.remove(&(name.clone(), port));
        let addresses = one_way_each(known.settings.advertise, addresses);
        if let Some(found) = self.exchange.named.get_mut(&(name, port)) {
            if !addresses.is_empty() {
                *found = addresses.iter().copied().take(ADDRESSES_OF_A_NAME).collect();
            }
            self.greet_by_stream(known, now, addresses.clone());
            self.greet(known, now, addresses);
        }
    }

    /// Greets the nodes at `addresses`.
    pub(super) fn greet(&mut self, known: &Known, now: Instant, addresses: Vec<SocketAddr>) {
        if known.is_leaving {
            return;
        }
        let own = known.settings.advertise;
        let limit = ADDRESSES_OF_A_NAME.max(self.exchange.seed_addresses.len() + 2 * MISSING_AT_ONCE);
        for to in addresses.into_iter().filter(|address| *address != own).take(limit) {
            let nonce = self.rng.random();
            self.exchange.greetings.insert(nonce, (now, to));
            let identity = known.membership.identity().clone();
            self.send(to, &Message::Hello { nonce, identity });
        }
    }

    /// Greets a few addresses over TCP. This starts with the second round of the search, if no node has answered a
    /// datagram.
    fn greet_by_stream(&mut self, known: &Known, now: Instant, addresses: Vec<SocketAddr>) {
        if known.is_joined() || now.since(self.exchange.started) < RETRY || !self.exchange.peers.is_empty() {
            return;
        }
        let others = addresses.into_iter().filter(|address| *address != known.settings.advertise);
        for to in others.sample(&mut self.rng, MISSING_AT_ONCE) {
            if let Some(route) = self.dial(known, now, to, About::Greeting) {
                let nonce = self.rng.random();
                self.exchange.greetings.insert(nonce, (now, to));
                let identity = known.membership.identity().clone();
                self.send(route, &Message::Hello { nonce, identity });
            }
        }
    }

    pub(super) fn on_hello(&mut self, known: &Known, now: Now, from: Route, nonce: u64, identity: &Identity) {
        let own = known.membership.identity().clone();
        if *identity == own {
            // The seed is this node, at another of its addresses.
            if self.exchange.record_alias(nonce) {
                self.out.push(Effect::Govern);
            }
            self.take_greeted(nonce);
            return;
        }
        if known.is_leaving {
            return;
        }
        if identity.name == own.name {
            // Two nodes have one name. A node that is joined keeps it; of two that are joining, the one that started
            // first.
            if known.is_joined() || own.generation < identity.generation {
                self.reject_claimant(from, nonce, own.address);
                self.record_claim(now, own.address, from.peer());
            }
            return;
        }
        self.send(from, &Message::Welcome { nonce, identity: own });
    }

    /// Whether an answer belongs to a greeting that this node has sent.
    pub(super) fn take_greeted(&mut self, nonce: u64) -> bool {
        let greeted = self.exchange.greetings.remove(&nonce);
        greeted.inspect(|(_, to)| self.record_greeted(*to)).is_some()
    }

    pub(super) fn on_welcome(&mut self, known: &mut Known, now: Instant, from: Route, nonce: u64, identity: Identity) {
        if let Some(&(_, greeted)) = self.exchange.greetings.get(&nonce) {
            self.record_advertised(greeted, identity.address);
        }
        let was_greeted = self.take_greeted(nonce);
        if !was_greeted || identity.name == known.settings.name || known.is_leaving {
            return;
        }
        let to = identity.address;
        self.record_answer(known, now, &identity);
        if !known.is_joined() {
            self.exchange.peers.entry(identity.name.clone()).or_default().address = Some(to);
        }
        known.membership.announce(now, identity);
        if from.connection().is_some() {
            self.start_exchange_on_stream(known, from);
            return;
        }
        if known.is_joined() || self.comparing().next().is_none() {
            self.compare_with(known, now, to);
        } else if self.comparing().all(|other| other != to) {
            self.exchange.uncompared.insert(to);
        }
    }

    fn compare_with(&mut self, known: &Known, now: Instant, peer: SocketAddr) {
        if !self.exchange_by_stream(known, now, peer) {
            self.send_digest(known, peer, None, None, true);
        }
    }

    /// Goes on with the next peer that has welcomed this node while it was joining.
    pub(super) fn compare_with_next(&mut self, known: &Known, now: Instant) {
        if let Some(peer) = self.exchange.uncompared.pop_first() {
            self.compare_with(known, now, peer);
        }
    }

    /// Asks a member that came up or restarted for its node state, unless that has arrived. A newcomer does not ask, as it
    /// learns all members from the one that it joins by. It sends them its own state instead, which is sooner than gossip.
    pub(super) fn meet(&mut self, known: &Known, now: Instant, identity: &Identity) {
        if known.joined_at.is_none_or(|joined| now.since(joined) < RETRY) {
            let entry = Self::own_entry(known);
            return self.send_entries(known, identity.address, vec![entry]);
        }
        let range = Some(identity.name.clone());
        let has_arrived = known.node_states.get(&identity.name).is_some_and(|it| it.boot == identity.generation);
        if !has_arrived && known.safeguards.has(Safeguard::Exchange) {
            self.send_digest(known, identity.address, range.clone(), range, true);
        }
    }

    pub(crate) fn exchange_with_somebody(&mut self, known: &Known, now: Instant) {
        let peer = known.membership.active().map(|identity| identity.address).choose(&mut self.rng);
        if let Some(peer) = peer.filter(|_| !known.is_leaving && known.safeguards.has(Safeguard::Exchange))
            && !self.exchange_by_stream(known, now, peer)
        {
            self.send_summary(known, peer);
        }
        let wait = self.jittered(PERIOD);
        self.out.wake(now + wait, Tick::Exchange);
    }

    fn compare_while_joining(&mut self, known: &mut Known, now: Instant) {
        self.consider_joined(known, now);
        for peer in self.exchange.peers.values_mut() {
            peer.matched.clear();
        }
        let peers: Vec<_> = known.membership.active().map(|identity| identity.address).take(MISSING_AT_ONCE).collect();
        for peer in peers {
            self.send_digest(known, peer, None, None, true);
        }
    }

    /// Records what a peer's digest says while this node joins, and the range in which the peer has nothing more.
    pub(super) fn record_view(
        &mut self,
        known: &mut Known,
        now: Instant,
        peer: &NodeName,
        address: SocketAddr,
        joined: bool,
        matched: Option<Range>,
    ) {
        let peer = self.exchange.peers.entry(peer.clone()).or_default();
        (peer.joined, peer.address) = (joined.then_some(now), Some(address));
        if let Some(range) = matched {
            peer.matched.push(range);
            self.consider_joined(known, now);
        }
    }

    /// Decides whether this node is joined. It is when one of these holds:
    ///
    /// - it holds all that a member holds;
    /// - no member is heard, and it holds all that every seed holds;
    /// - no member is heard for a while, and it holds all that one peer holds;
    /// - it has no seeds, or their members were forgotten, and nobody speaks to it;
    /// - it is one of two nodes that may act alone, and hears nobody for a while.
    ///
    /// A newcomer's patience never ends. Silence most likely means that its port is still closed, and it knows no other
    /// server's addresses, so it could not even ask for their sites before it published itself.
    fn consider_joined(&mut self, known: &mut Known, now: Instant) {
        if known.is_joined() {
            return;
        }
        let matched: Vec<_> = self.exchange.peers.values().filter(|peer| cover_everything(&peer.matched)).collect();
        let is_recent = |since: Instant| now.since(since) < TIMEOUT;
        let has_receipts = |peer: &Peer| peer.receipts.is_some_and(|count| known.receipts.len() >= count.into());
        // Not all receipts of a later version may be readable here.
        let is_told = |peer: &Peer| has_receipts(peer) || !is_recent(self.exchange.started);
        let by_member = matched.iter().any(|peer| peer.joined.is_some() && is_told(peer));
        let member_heard = self.exchange.peers.values().any(|peer| peer.joined.is_some_and(is_recent));
        let names = known.settings.seeds.iter().filter(|seed| matches!(seed, Seed::Name(..))).count();
        let matches = |seed: &SocketAddr| matched.iter().any(|peer| peer.address == Some(*seed) && is_told(peer));
        let State { seed_addresses, aliases, gone, .. } = &self.exchange;
        let mut awaited = seed_addresses.difference(aliases).filter(|seed| !gone.addresses.contains(seed));
        let all_seeds = names == 0 && awaited.all(matches);
        let patience_over = !known.is_newcomer && !member_heard && !is_recent(self.exchange.started);
        let found = !matched.is_empty() && (by_member || (all_seeds && !member_heard) || patience_over);
        let unheard = self.exchange.peers.is_empty() && known.membership.active().next().is_none();
        let is_alone = self.exchange.is_seedless(known.settings.advertise)
            && unheard
            && now.since(self.exchange.started) >= LISTEN;
        // The other one of two nodes may be dead.
        let is_silent = self.hearing.last_heard.is_none_or(|heard| !is_recent(heard));
        let is_survivor = is_silent && patience_over && known.is_survivor;
        if found || is_alone || is_survivor {
            known.joined_at = Some(now);
            self.exchange.peers.clear();
            self.recall_receipts(known, now);
            known.dirty = Dirty::All;
            self.out.push(Effect::Joined);
            self.out.notice(Notice::Joined { members: known.membership.active().count() + 1 });
        }
    }
}
