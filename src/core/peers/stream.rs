//! TCP beside UDP: the connections that this node opens, and frames on any connection.
//!
//! There are two uses for a connection. Views are compared over TCP, because nothing of them may get lost. A suspect is
//! asked over TCP before its verdict, because a network may drop datagrams only. The process has to answer, not just
//! the kernel: a process that stands still accepts connections but never answers.
//!
//! If TCP does not work, everything goes on by datagrams. A conversation ends with its answer, or after `MAX_DURATION`,
//! whatever the shell does.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use rand::RngExt;

use super::Peers;
use super::range::{Range, cover_everything};
use crate::boundary::effect::Tick;
use crate::boundary::{Notice, Output};
use crate::cluster::known::Known;
use crate::cluster::presence::{Presence, Reach};
use crate::membership::own_standing;
use crate::protocol::envelope::{MAX_DATAGRAM, MAX_FRAME};
use crate::protocol::identity::Identity;
use crate::protocol::message::{Entry, Message, Standing};
use crate::protocol::replay::Opened;
use crate::protocol::route::{Connection, Route};
use crate::types::ablation::Safeguard;
use crate::types::name::NodeName;
use crate::types::time::{Instant, Now};

/// The longest conversation.
const MAX_DURATION: Duration = Duration::from_secs(5);
/// A refused connection is refused within this time.
const REFUSED_WITHIN: Duration = Duration::from_secs(2);
/// How many connections this node has open at once.
const CONVERSATIONS: usize = 64;
/// A member that answers over TCP is shown as degraded once it has missed this many questions by datagram.
const MISSED: u8 = 3;

/// The purpose of a conversation.
#[derive(Debug)]
pub(crate) enum About {
    /// Finding the cluster through a seed.
    Greeting,
    /// Comparing views, with the ranges compared so far.
    Exchange(Vec<Range>),
    /// Asking a suspect whether it is alive.
    Verdict(NodeName),
    /// Testing whether a member that came up accepts connections.
    Reach,
    /// Getting an answer that is too large for a datagram, such as the leader's decisions or a part of a component.
    Decisions,
    /// Asking the holder of a name whether it is alive, because another node claims the name.
    Name,
    /// Asking a member which address a new connection comes from.
    Address,
}

/// How a conversation ended without an answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Unanswered {
    /// The connection was refused at once.
    Refused,
    /// No connection was made in time.
    Silent,
    /// The other side ended the connection.
    Cut,
    /// The connection was made, but no answer came in time.
    Mute,
}

#[derive(Debug)]
struct Conversation {
    to: SocketAddr,
    about: About,
    since: Instant,
    is_made: bool,
    /// Whether the other side has sent anything authentic.
    is_answered: bool,
}

/// A member that has answered over TCP while it was suspected.
#[derive(Debug)]
struct ByStream {
    generation: u64,
    /// The nonce of the question by datagram. Its answer ends this state.
    nonce: u64,
    missed: u8,
}

#[derive(Debug, Default)]
pub(crate) struct State {
    opened: u64,
    conversations: BTreeMap<u64, Conversation>,
    by_stream: BTreeMap<NodeName, ByStream>,
}

impl State {
    pub(crate) fn is_degraded(&self, identity: &Identity) -> bool {
        let held = self.by_stream.get(&identity.name);
        held.is_some_and(|held| held.missed >= MISSED && held.generation == identity.generation)
    }
}

impl Peers {
    /// How to reach a member. One that gets no datagrams is asked over TCP.
    pub(crate) fn way_to(&mut self, known: &Known, now: Instant, name: &NodeName) -> Option<Route> {
        let member = known.view.members().get(name)?;
        let address = member.address;
        if member.presence == Presence::Running(Reach::TcpOnly) {
            self.dial(known, now, address, About::Decisions)
        } else {
            Some(address.into())
        }
    }

    /// Opens a connection, unless too many are open.
    pub(crate) fn dial(&mut self, known: &Known, now: Instant, to: SocketAddr, about: About) -> Option<Route> {
        if self.streams.conversations.len() >= CONVERSATIONS || known.is_leaving {
            return None;
        }
        self.streams.opened += 1;
        let number = self.streams.opened;
        let new = Conversation { to, about, since: now, is_made: false, is_answered: false };
        self.streams.conversations.insert(number, new);
        self.out.wake(now + MAX_DURATION, Tick::HangUp(number));
        let connection = Connection::Dialed(number);
        self.out.output(Output::Dial { connection, to });
        Some(Route::Stream { connection, peer: to })
    }

    /// Starts to compare views with the node at `to`, and returns whether a connection could be tried. If the
    /// connection fails, datagrams are used.
    pub(super) fn exchange_by_stream(&mut self, known: &Known, now: Instant, to: SocketAddr) -> bool {
        let route = self.dial(known, now, to, About::Exchange(Vec::new()));
        if let Some(route) = route {
            self.send_summary(known, route);
        }
        route.is_some()
    }

    /// Goes on to compare views on the connection on which a seed was greeted, now that it is known.
    pub(super) fn start_exchange_on_stream(&mut self, known: &Known, route: Route) {
        if let Some(conversation) = self.conversation(route) {
            conversation.about = About::Exchange(Vec::new());
            self.send_digest(known, route, None, None, true);
        }
    }

    fn conversation(&mut self, route: Route) -> Option<&mut Conversation> {
        match route.connection()? {
            Connection::Dialed(number) => self.streams.conversations.get_mut(&number),
            Connection::Accepted(_) => None,
        }
    }

    pub(crate) fn on_connected(&mut self, known: &mut Known, now: Instant, connection: Connection) {
        if let Connection::Dialed(number) = connection
            && let Some(conversation) = self.streams.conversations.get_mut(&number)
        {
            conversation.is_made = true;
            if let About::Verdict(suspect) = &conversation.about {
                known.membership.await_answer(now, suspect, now.since(conversation.since));
            }
        }
    }

    /// Records that `sender` has answered on a connection.
    fn record_answered(&mut self, route: Route, sender: &NodeName) {
        let Some(conversation) = self.conversation(route) else { return };
        conversation.is_answered = true;
        let is_over = matches!(conversation.about, About::Reach);
        self.record_reached(sender);
        if is_over {
            self.close(route);
        }
    }

    pub(crate) fn on_frame(
        &mut self,
        known: &mut Known,
        now: Now,
        connection: Connection,
        from: SocketAddr,
        data: &[u8],
    ) {
        let is_open = |peers: &Self| match connection {
            Connection::Dialed(number) => peers.streams.conversations.contains_key(&number),
            Connection::Accepted(_) => true,
        };
        if !is_open(self) {
            return;
        }
        let route = Route::Stream { connection, peer: from };
        let is_confirmed = match self.contacts.open(&self.keys, now.at, route, data, MAX_FRAME) {
            Ok(Opened::Confirmed(sender, payload)) => {
                self.record_answered(route, &sender);
                self.on_payload(known, now, route, &sender, &payload);
                true
            }
            Ok(Opened::Stranger(id, payload)) => {
                self.record_answered(route, &id.0);
                self.on_stranger(known, now, route, &id, payload);
                false
            }
            Err(refusal) if self.refuse_sealed(known, now, route, refusal, data) => false,
            Err(_) => {
                self.out.output(Output::Close { connection });
                return self.on_closed(known, now.at, connection);
            }
        };
        if is_open(self) {
            // A node that this one dialed has only the one connection that was opened for it.
            let is_trusted = is_confirmed || matches!(connection, Connection::Dialed(_));
            let at_most = if is_trusted { MAX_FRAME } else { MAX_DATAGRAM };
            self.out.output(Output::Listen { connection, at_most });
        }
    }

    /// Takes the end of a connection. A comparison that is not finished goes on by datagrams.
    pub(crate) fn on_closed(&mut self, known: &mut Known, now: Instant, connection: Connection) {
        let Connection::Dialed(number) = connection else { return };
        let ended = self.streams.conversations.remove(&number);
        if let Some(Conversation { to, about, since, is_made, is_answered: false }) = &ended {
            let took = now.since(*since);
            let how = match (is_made, took) {
                (true, took) if took >= MAX_DURATION => Unanswered::Mute,
                (true, _) => Unanswered::Cut,
                (false, took) if took < REFUSED_WITHIN => Unanswered::Refused,
                (false, _) => Unanswered::Silent,
            };
            self.record_unanswered(known, now, *to, about, how);
        }
        match ended.map(|ended| (ended.to, ended.about)) {
            Some((to, About::Exchange(_))) if !known.is_leaving => {
                self.send_summary(known, to);
                self.compare_with_next(known, now);
            }
            Some((_, About::Verdict(suspect))) => known.membership.stop_waiting(&suspect),
            _ => {}
        }
    }

    /// Ends a conversation whose time is over.
    pub(crate) fn close_expired(&mut self, known: &mut Known, now: Instant, number: u64) {
        if self.streams.conversations.contains_key(&number) {
            let connection = Connection::Dialed(number);
            self.out.output(Output::Close { connection });
            self.on_closed(known, now, connection);
        }
    }

    pub(crate) fn close(&mut self, route: Route) {
        if let Some(connection @ Connection::Dialed(number)) = route.connection() {
            self.streams.conversations.remove(&number);
            self.out.output(Output::Close { connection });
        }
    }

    /// Records that a peer has sent its digest of a range, after all entries in it that this node lacked.
    pub(super) fn record_range(&mut self, known: &Known, now: Instant, route: Route, range: Range) {
        if let Some(Conversation { about: About::Exchange(compared), .. }) = self.conversation(route) {
            compared.push(range);
            if cover_everything(compared) {
                self.close(route);
                self.compare_with_next(known, now);
            }
        }
    }

    /// The peers with which views are being compared over TCP.
    pub(super) fn comparing(&self) -> impl Iterator<Item = SocketAddr> {
        self.streams.conversations.values().filter(|it| matches!(it.about, About::Exchange(_))).map(|it| it.to)
    }

    /// Asks suspects over TCP before this node gives a verdict on them.
    pub(super) fn ask_suspects(&mut self, known: &mut Known, now: Instant) {
        for (identity, incarnation) in known.membership.take_questions() {
            let about = About::Verdict(identity.name.clone());
            let may_ask = known.safeguards.has(Safeguard::Question);
            match may_ask.then(|| self.dial(known, now, identity.address, about)).flatten() {
                Some(route) => self.send(route, &Message::Suspected { identity, incarnation }),
                None => known.membership.stop_waiting(&identity.name),
            }
        }
    }

    /// Answers a suspicion that came over TCP on the same connection, whatever happens to the gossip. The answer is an
    /// incarnation that refutes it.
    pub(super) fn answer_suspicion(&mut self, known: &Known, route: Route, asked: &Identity, incarnation: u16) {
        if route.connection().is_none() {
            return;
        }
        let mut entry = Self::own_entry(known);
        if let Some((own, standing)) = &mut entry.member
            && own == asked
        {
            // This node has refuted it already, so its own counter is at least this high by now.
            *standing = Standing { incarnation: incarnation.saturating_add(1), ..own_standing(own) };
        }
        self.send_entries(known, route, vec![entry]);
    }

    /// Takes entries. If they clear a suspect and came on a connection, datagrams may not reach that member, so it is
    /// asked by datagram as well.
    pub(super) fn take_entries(
        &mut self,
        known: &mut Known,
        now: Instant,
        route: Route,
        sender: &NodeName,
        entries: Vec<Entry>,
    ) {
        let is_suspect = |known: &Known| known.membership.suspects().any(|(suspect, _)| suspect.name == *sender);
        let was_suspect = route.connection().is_some() && is_suspect(known);
        if was_suspect {
            known.membership.answered_otherwise(sender);
        }
        self.on_entries(known, now, entries);
        if matches!(self.conversation(route), Some(Conversation { about: About::Verdict(name), .. }) if name == sender)
        {
            self.close(route);
        }
        let member = known.membership.active().find(|member| member.name == *sender);
        let Some(member) = member.filter(|_| was_suspect && !is_suspect(known)).cloned() else { return };
        let held = self.streams.by_stream.get(sender).is_some_and(|held| held.generation == member.generation);
        if !held {
            let nonce = self.rng.random();
            let new = ByStream { generation: member.generation, nonce, missed: 0 };
            self.streams.by_stream.insert(member.name, new);
            self.send(member.address, &Message::Challenge { nonce });
        }
    }

    /// Asks the members that answered over TCP again by datagram.
    pub(super) fn probe_degraded(&mut self, known: &mut Known) {
        if self.streams.by_stream.is_empty() {
            return;
        }
        let active: BTreeMap<_, _> =
            known.membership.active().map(|member| (&member.name, (member.generation, member.address))).collect();
        let mut gone = Vec::new();
        let mut questions = Vec::new();
        let mut degraded = Vec::new();
        for (name, held) in &mut self.streams.by_stream {
            let Some((_, address)) = active.get(name).filter(|(generation, _)| *generation == held.generation) else {
                gone.push(name.clone());
                continue;
            };
            held.missed = held.missed.saturating_add(1);
            if held.missed == MISSED {
                degraded.push(name.clone());
            }
            questions.push((*address, held.nonce));
        }
        self.streams.by_stream.retain(|name, _| !gone.contains(name));
        gone.iter().chain(&degraded).for_each(|name| known.dirty.add(name));
        for (to, nonce) in questions {
            self.send(to, &Message::Challenge { nonce });
        }
        for member in degraded {
            self.out.notice(Notice::Degraded { member, recovered: false });
        }
    }

    /// Ends the degraded state of a member that has answered a challenge by datagram.
    pub(super) fn record_datagrams_pass(&mut self, known: &mut Known, route: Route, sender: &NodeName, nonce: u64) {
        let held = self.streams.by_stream.get(sender).filter(|held| held.nonce == nonce);
        if let (Route::Datagram(_), Some(held)) = (route, held) {
            let was_degraded = held.missed >= MISSED;
            self.streams.by_stream.remove(sender);
            if was_degraded {
                known.dirty.add(sender);
                self.out.notice(Notice::Degraded { member: sender.clone(), recovered: true });
            }
        }
    }

    /// Sends a message of the election to a member.
    pub(crate) fn tell(&mut self, known: &Known, now: Instant, member: &NodeName, message: &Message) {
        self.way_to(known, now, member).into_iter().for_each(|route| self.send(route, message));
    }

    /// Asks a question whose answer is too large for a datagram.
    pub(crate) fn fetch(&mut self, known: &Known, now: Instant, from: SocketAddr, question: &Message) {
        self.dial(known, now, from, About::Decisions).into_iter().for_each(|route| self.send(route, question));
    }
}
