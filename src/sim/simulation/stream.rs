//! TCP on the virtual network: lost pieces are sent again, frames arrive in order, and a connection that makes no
//! progress ends.
//!
//! Each piece of a frame travels like a datagram, and is counted as one. As with a real kernel, a machine whose program
//! stands still accepts connections, and one whose program is gone refuses them. The limits that a node sets are kept
//! as the shell keeps them.

use std::collections::{BTreeMap, VecDeque};
use std::net::SocketAddr;
use std::time::Duration;

use picored_core::node::{Input, Output};
use picored_core::protocol::envelope::{MAX_DATAGRAM, MAX_FRAME, OpenError};
use picored_core::protocol::route::Connection;
use picored_core::types::time::Instant;

use super::Simulation;
use crate::machine::Arrival;
use crate::network::{Kind, Tcp};

/// How many bytes one piece has at most.
const PIECE: usize = 1400;
/// How many bytes an empty piece takes with its headers, beyond those of a datagram.
const HEADER: usize = 32;
/// A lost frame is sent again after this time, which doubles with each try.
const AGAIN: Duration = Duration::from_millis(200);
/// A request for a connection is sent again after this time.
const CONNECT_RETRY: Duration = Duration::from_secs(1);
/// A connection that is not made by then is given up, as in the shell.
const CONNECT: Duration = Duration::from_secs(3);
/// The longest time that a connection lasts, as in the shell.
const MAX_DURATION: Duration = Duration::from_secs(10);

/// The two ends of a connection.
const DIALER: usize = 0;
const ACCEPTOR: usize = 1;

/// The next step of a connection.
#[derive(Clone, Copy)]
pub(crate) enum StreamStep {
    /// Request the connection again.
    Knock,
    /// The connection is made, or refused.
    Answer(bool),
    /// Send the first frame of this end again. The second number counts the tries.
    Again(usize, u32),
    /// The first frame of this end has arrived.
    Arrived(usize),
    /// The connection's time is over.
    Over,
}

struct Link {
    ends: [usize; 2],
    /// The dialer's own number of the connection.
    number: u64,
    to: SocketAddr,
    since: Instant,
    is_made: bool,
    /// The frames that each end has to send. The first one is in transit.
    queues: [VecDeque<Vec<u8>>; 2],
    /// The frames that have arrived at each end and are not read yet.
    arrived: [VecDeque<Vec<u8>>; 2],
    /// How many bytes each end reads next. `None` until it asks for a frame.
    reads: [Option<usize>; 2],
    closes: [bool; 2],
    /// Whether the connection ends once the dialer has read what has arrived.
    is_over: bool,
}

#[derive(Default)]
pub(super) struct Streams {
    links: BTreeMap<u64, Link>,
    last: u64,
}

impl Simulation {
    pub(super) fn on_stream(&mut self, machine: usize, output: Output) {
        match output {
            Output::Dial { connection: Connection::Dialed(number), to } => self.dial(machine, number, to),
            Output::Frame { connection, data } => {
                assert!(data.len() <= MAX_FRAME, "a frame has {} bytes", data.len());
                self.network.traffic.frames += 1;
                let Some((id, end)) = self.link(machine, connection) else { return };
                let Some(link) = self.streams.links.get_mut(&id) else { return };
                link.queues[end].push_back(data);
                if link.is_made && link.queues[end].len() == 1 {
                    self.transmit(id, end, 0);
                }
            }
            Output::Listen { connection, at_most } => {
                let Some((id, end)) = self.link(machine, connection) else { return };
                let Some(link) = self.streams.links.get_mut(&id) else { return };
                link.reads[end] = Some(at_most);
                self.read(id, end);
            }
            Output::Close { connection } => {
                let Some((id, end)) = self.link(machine, connection) else { return };
                let Some(link) = self.streams.links.get_mut(&id) else { return };
                link.closes[end] = true;
                if link.queues[end].is_empty() {
                    self.hang_up(id, end);
                }
            }
            _ => {}
        }
    }

    fn link(&self, machine: usize, connection: Connection) -> Option<(u64, usize)> {
        match connection {
            Connection::Accepted(id) => Some((id, ACCEPTOR)),
            Connection::Dialed(number) => {
                let is_it = |link: &Link| link.ends[DIALER] == machine && link.number == number;
                let (id, _) = self.streams.links.iter().find(|(_, link)| is_it(link))?;
                Some((*id, DIALER))
            }
        }
    }

    fn dial(&mut self, machine: usize, number: u64, to: SocketAddr) {
        self.network.traffic.dials += 1;
        self.streams.last += 1;
        let id = self.streams.last;
        // An address without a machine never answers, like a cut cable.
        let acceptor = self.addresses.get(&to).copied().filter(|other| self.machines[*other].address == to);
        if self.network.tcp_at(acceptor.unwrap_or(usize::MAX)) == Tcp::Ignored {
            return;
        }
        let link = Link {
            ends: [machine, acceptor.unwrap_or(usize::MAX)],
            number,
            to,
            since: self.now,
            is_made: false,
            queues: Default::default(),
            arrived: Default::default(),
            reads: [Some(MAX_FRAME), Some(MAX_DATAGRAM)],
            closes: [false; 2],
            is_over: false,
        };
        self.streams.links.insert(id, link);
        self.arrivals.push(self.now + MAX_DURATION, Arrival::Stream { id, step: StreamStep::Over });
        self.knock(id);
    }

    pub(super) fn on_stream_step(&mut self, id: u64, step: StreamStep) {
        let Some(link) = self.streams.links.get_mut(&id) else { return };
        match step {
            StreamStep::Knock if self.now.since(link.since) >= CONNECT => self.disconnect(id, true),
            StreamStep::Knock => self.knock(id),
            StreamStep::Over | StreamStep::Answer(false) => self.disconnect(id, true),
            StreamStep::Answer(true) => {
                link.is_made = true;
                let (dialer, connection) = (link.ends[DIALER], Connection::Dialed(link.number));
                self.hand(dialer, Input::Connected { connection });
                for end in [DIALER, ACCEPTOR] {
                    self.transmit(id, end, 0);
                }
            }
            StreamStep::Again(end, times) => self.transmit(id, end, times),
            StreamStep::Arrived(end) => {
                let frame = link.queues[end].pop_front();
                link.arrived[1 - end].extend(frame);
                let is_last = link.queues[end].is_empty() && link.closes[end];
                self.read(id, 1 - end);
                if is_last {
                    self.hang_up(id, end);
                } else {
                    self.transmit(id, end, 0);
                }
            }
        }
    }

    /// Requests a connection, and plans the other machine's answer.
    fn knock(&mut self, id: u64) {
        let Some(Link { ends: [dialer, acceptor], .. }) = self.streams.links.get(&id) else { return };
        let (dialer, acceptor) = (*dialer, *acceptor);
        let tcp = self.network.tcp_at(acceptor);
        let there =
            (acceptor != usize::MAX && tcp != Tcp::Dropped).then(|| self.carry_piece(dialer, acceptor, 0)).flatten();
        let back = there.and_then(|there| Some(self.carry_piece(acceptor, dialer, 0)? + (there - self.now)));
        let (at, step) = match back {
            Some(at) => (at, StreamStep::Answer(tcp == Tcp::Open && self.machines[acceptor].runs())),
            None => (self.now + CONNECT_RETRY, StreamStep::Knock),
        };
        self.arrivals.push(at, Arrival::Stream { id, step });
    }

    /// Sends the first frame of this end, if there is one.
    fn transmit(&mut self, id: u64, end: usize, times: u32) {
        let Some(link) = self.streams.links.get(&id) else { return };
        let Some(len) = link.queues[end].front().map(Vec::len) else { return };
        let (from, to) = (link.ends[end], link.ends[1 - end]);
        let mut last = Some(self.now);
        for start in (0..len.max(1)).step_by(PIECE) {
            let arrival = self.carry_piece(from, to, PIECE.min(len - start));
            last = last.and_then(|last| Some(arrival?.max(last)));
        }
        let (at, step) = match last {
            Some(at) => (at, StreamStep::Arrived(end)),
            None => (self.now + AGAIN * 2_u32.pow(times.min(5)), StreamStep::Again(end, times + 1)),
        };
        self.arrivals.push(at, Arrival::Stream { id, step });
    }

    /// When a piece that is sent now arrives, if it does.
    fn carry_piece(&mut self, from: usize, to: usize, len: usize) -> Option<Instant> {
        let arrivals = self.network.carry(self.now, &mut self.rng, (from, Some(to)), Kind::Stream, len + HEADER);
        // The kernel takes it, and drops duplicates.
        self.network.packets.delivered += arrivals.into_iter().flatten().count() as u64;
        arrivals[0]
    }

    /// Gives an end the next frame, if it reads one.
    fn read(&mut self, id: u64, end: usize) {
        let Some(link) = self.streams.links.get_mut(&id) else { return };
        let Some(at_most) = link.reads[end] else { return };
        let Some(data) = link.arrived[end].pop_front() else { return };
        link.reads[end] = None;
        let (machine, dialer, number, to) = (link.ends[end], link.ends[DIALER], link.number, link.to);
        let caller = SocketAddr::new(self.machines[dialer].address.ip(), 50_000);
        let is_dialer = end == DIALER;
        if data.len() > at_most {
            if !is_dialer {
                self.hand(machine, Input::FrameRefused { from: caller, refusal: OpenError::Length });
            }
            return self.disconnect(id, true);
        }
        let (connection, from) =
            if is_dialer { (Connection::Dialed(number), to) } else { (Connection::Accepted(id), caller) };
        self.hand(machine, Input::Frame { connection, from, data });
        if self.streams.links.get(&id).is_some_and(|link| link.is_over && link.arrived[DIALER].is_empty()) {
            self.disconnect(id, true);
        }
    }

    /// An end has sent all that it wanted to. The dialer reads what has arrived before it learns of the end.
    fn hang_up(&mut self, id: u64, end: usize) {
        let Some(link) = self.streams.links.get_mut(&id) else { return };
        link.is_over = end == ACCEPTOR && !link.arrived[DIALER].is_empty();
        if !link.is_over {
            self.disconnect(id, end == ACCEPTOR);
        }
    }

    /// Ends a connection. The dialer is told, unless it has ended the connection itself.
    fn disconnect(&mut self, id: u64, is_told: bool) {
        if let Some(link) = self.streams.links.remove(&id).filter(|_| is_told) {
            self.hand(link.ends[DIALER], Input::Closed { connection: Connection::Dialed(link.number) });
        }
    }

    /// Ends the connections of a program that is gone, as its kernel does.
    pub(super) fn end_streams(&mut self, machine: usize) {
        let ended: Vec<_> = self.streams.links.extract_if(.., |_, link| link.ends.contains(&machine)).collect();
        for (_, link) in ended {
            let [dialer, acceptor] = link.ends;
            if acceptor == machine && self.network.reaches(machine, dialer) {
                self.hand(dialer, Input::Closed { connection: Connection::Dialed(link.number) });
            }
        }
    }

    /// Gives a program an input about a connection.
    fn hand(&mut self, machine: usize, input: Input) {
        self.schedule_input(machine, Duration::ZERO, input);
    }
}
