//! One machine of a simulation: what runs on it, and what is true about it, whatever the nodes report.

use std::net::SocketAddr;
use std::time::Duration;

use picored_core::node::{Input, Invocation, OwnedAddresses};
use picored_core::protocol::identity::Place;
use picored_core::protocol::receipt::Receipt;
use picored_core::protocol::restart::RestartNote;
use picored_core::types::name::NodeName;
use picored_core::types::time::{Instant, Wall};

use crate::network::{GRACE, TOLERATED_OUTAGE, UNNOTICED};
use crate::program::Program;
use crate::provider::{Answer, Asked};
use crate::simulation::{EPOCH_MS, Turn};
use crate::template::{address, node_name};

/// How many datagrams wait for a program that stands still, as in a socket's buffer.
const BUFFERED: usize = 256;

/// Something in transit, or going on outside of the nodes.
pub(crate) enum Arrival {
    Datagram {
        to: SocketAddr,
        from: SocketAddr,
        data: Vec<u8>,
    },
    CheckDone {
        machine: usize,
        life: u32,
        number: u64,
        good: bool,
    },
    /// An input about a connection.
    Told {
        machine: usize,
        life: u32,
        input: Box<Input>,
    },
    /// The program gets CPU time, and reads the datagrams that have arrived.
    Read {
        machine: usize,
        life: u32,
    },
    /// The next step of a connection.
    Stream {
        id: u64,
        turn: Turn,
    },
    RunDone {
        machine: usize,
        life: u32,
        /// When the run started.
        began: Instant,
        run: Box<Invocation>,
        answer: Answer,
    },
    /// The provider carries out what a run requested, even though that run has ended.
    Late(Asked),
}

pub(crate) struct Machine {
    pub(crate) name: NodeName,
    pub(crate) address: SocketAddr,
    pub(crate) moves: u8,
    /// `None` while the machine is down.
    pub(crate) program: Option<Program>,
    /// Grows with each start and each end, so that an answer never reaches a later program than the one that asked.
    pub(crate) life: u32,
    /// The highest generation in use, as kept on the disk.
    pub(crate) durable_generation: u64,
    /// The members that its disk keeps.
    pub(crate) remembered: Vec<Place>,
    /// The receipts that its disk keeps.
    pub(crate) receipts: Vec<Receipt>,
    /// The claims that its disk keeps.
    pub(crate) claimed: OwnedAddresses,
    /// The note that its last program has left for the next one.
    pub(crate) restart_note: Option<RestartNote>,
    /// When a program on it last ended for a restart.
    pub(crate) handed_over: Option<Instant>,
    /// When the simulation started, by its wall clock.
    pub(crate) epoch: Wall,
    /// The datagrams that its program has not read yet.
    pub(crate) unread: Vec<(SocketAddr, Vec<u8>)>,
    /// Everything that waits while the program stands still. `None` while it does not.
    pub(crate) held: Option<Vec<Arrival>>,
    /// Whether its applications answer.
    pub(crate) app_answers: bool,
    /// Whether its applications are out of reach for all others.
    pub(crate) is_hidden: bool,
    /// Whether its last verdict on its own applications was `down`, even if that was before a restart.
    pub(crate) calls_app_down: bool,
    /// Whether it was stopped, told to leave or forgotten, and has not been started since.
    pub(crate) leaves: bool,
    /// When it was last started after that.
    pub(crate) returned: Option<Instant>,
    /// Until when it counts for the size of the cluster, even if it is down.
    pub(crate) counts_until: Instant,
    /// Since when it has been up, or down.
    pub(crate) since: Instant,
    /// When it last came up.
    came_up: Instant,
    /// How long it was down before that.
    pub(crate) away: Duration,
    /// How long it was up in total before `since`.
    pub(crate) was_up: Duration,
    /// When its program wants to be called.
    pub(crate) wake: Option<Instant>,
}

impl Machine {
    pub(crate) fn new(number: usize) -> Self {
        Self {
            name: node_name(number),
            address: address(number, 0),
            moves: 0,
            program: None,
            life: 0,
            durable_generation: 0,
            remembered: Vec::new(),
            receipts: Vec::new(),
            claimed: OwnedAddresses::new(),
            restart_note: None,
            handed_over: None,
            epoch: Wall(EPOCH_MS),
            unread: Vec::new(),
            held: None,
            app_answers: true,
            is_hidden: false,
            calls_app_down: false,
            leaves: false,
            returned: None,
            counts_until: Instant::default(),
            since: Instant::default(),
            came_up: Instant::default(),
            away: Duration::ZERO,
            was_up: Duration::ZERO,
            wake: None,
        }
    }

    /// Whether other nodes can reach its applications.
    pub(crate) fn is_reached(&self) -> bool {
        self.is_up() && self.app_answers && !self.is_hidden
    }

    /// Whether a program runs on it, even if it stands still.
    pub(crate) fn runs(&self) -> bool {
        self.program.is_some()
    }

    /// Whether a program runs on it and does not stand still.
    pub(crate) fn is_there(&self) -> bool {
        self.runs() && self.held.is_none()
    }

    /// Whether other nodes may not have heard yet that it gave up the lead.
    pub(crate) fn hands_over(&self, now: Instant) -> bool {
        self.leaves || self.handed_over.is_some_and(|ended| now.since(ended) <= UNNOTICED)
    }

    /// Whether its node is up and does not leave.
    pub(crate) fn is_up(&self) -> bool {
        self.is_there() && !self.leaves
    }

    /// Whether it was recently down for longer than a cluster has to tolerate. `until_heard` is the time until it is
    /// heard again after a start.
    pub(crate) fn was_away(&self, now: Instant, until_heard: Duration) -> bool {
        self.away + until_heard > TOLERATED_OUTAGE && now.since(self.since) <= GRACE
    }

    /// Records that it comes up or goes down now.
    pub(crate) fn turn(&mut self, now: Instant, up: bool) {
        let passed = now.since(self.since);
        if up {
            // A short absence does not end what a long one just before excuses.
            let is_unheard = self.away > TOLERATED_OUTAGE && self.since.since(self.came_up) <= UNNOTICED;
            self.away = if is_unheard { self.away + passed } else { passed };
            self.came_up = now;
        } else {
            self.was_up += passed;
        }
        self.since = now;
    }

    /// How long it has been up in total.
    pub(crate) fn up_in_all(&self, now: Instant) -> Duration {
        self.was_up + if self.is_there() { now.since(self.since) } else { Duration::ZERO }
    }

    /// Keeps what arrives while the program stands still, and returns whether there was room.
    pub(crate) fn hold(&mut self, arrival: Arrival) -> bool {
        let Some(held) = &mut self.held else { return false };
        let is_datagram = |arrival: &Arrival| matches!(arrival, Arrival::Datagram { .. });
        if is_datagram(&arrival) && held.iter().filter(|arrival| is_datagram(arrival)).count() >= BUFFERED {
            return false;
        }
        held.push(arrival);
        true
    }
}
