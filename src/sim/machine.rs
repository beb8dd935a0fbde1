//! One machine of a simulation: what runs on it, and what is true about it, whatever the nodes report.

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use picored_core::boundary::rollout::Store;
use picored_core::config::{App, Handler};
use picored_core::node::Input;
use picored_core::protocol::keys::Keyring;
use picored_core::types::address::InterfaceAddress;
use picored_core::types::name::{HandlerName, NodeName};
use picored_core::types::time::{Instant, Now, Wall};
use picored_core::uptime::Recorder;

use crate::disk::{Disk, DiskState};
use crate::network::{Datagram, GRACE, TOLERATED_OUTAGE, UNNOTICED};
use crate::program::Program;
use crate::provider::{Asked, Request};
use crate::simulation::refusal_rule::Maintenance;
use crate::simulation::{CallerStep, EPOCH_MS, Run, StreamStep};
use crate::template::{address, node_name};
use crate::visitors::Load;

/// How many datagrams wait for a program that stands still, as in a socket's buffer.
const BUFFERED: usize = 256;

type Write = Box<dyn FnOnce(&mut Disk)>;

/// Something in transit, or going on outside of the nodes.
pub(crate) enum Arrival {
    Datagram(Datagram),
    /// An input for the program of this life.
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
    /// The pause of a program ends.
    Resume {
        machine: usize,
        life: u32,
    },
    /// The next step of a connection.
    Stream {
        id: u64,
        step: StreamStep,
    },
    /// A run of a handler sends a request, or ends.
    RunStep {
        machine: usize,
        life: u32,
        run: Box<Run>,
    },
    /// A disk has written the orders.
    OrdersWritten {
        machine: usize,
        life: u32,
        store: Store,
    },
    /// The next step of a `picored maintenance run`.
    Caller(usize, CallerStep),
    /// The release on this machine crashes, or has restarted.
    Crash(usize),
    /// A job is due on all machines, and again after this period.
    Jobs(Duration),
    /// The provider carries out what a run requested, even though that run has ended.
    Late(Asked),
    /// The same for a request that changes one record.
    LateRequest(Request),
}

/// The operator's files on a machine, as far as the warning `drift` concerns them.
#[derive(Clone, Debug)]
pub struct Files {
    /// The text of the main config.
    pub shared: String,
    /// The text of `local.toml`.
    pub local: String,
    /// The value of the secret `token`.
    pub token: String,
}

pub(crate) struct Machine {
    pub(crate) name: NodeName,
    pub(crate) address: SocketAddr,
    pub(crate) moves: u8,
    /// The old address with which a NAT still sends this machine's datagrams, and whether answers to it arrive.
    pub(crate) kept_address: Option<(SocketAddr, bool)>,
    /// `None` while the machine is down.
    pub(crate) program: Option<Program>,
    /// Grows with each start and each end, so that an answer never reaches a later program than the one that asked.
    pub(crate) life: u32,
    pub(crate) disk: Disk,
    pub(crate) recorder: Recorder,
    /// When its program last had a timeout.
    pub(crate) last_called: Instant,
    /// The splits that its node had counted then.
    pub(crate) splits: u8,
    /// For how long its program has run since it was last online.
    pub(crate) offline_for: Duration,
    /// The writes that the disk has refused. The program repeats them until they work.
    pub(crate) refused: Vec<Write>,
    /// The answers to the writes that a stalled disk has not finished.
    pub(crate) stalled: Vec<Input>,
    /// When the disk has written the orders that it was given so far.
    pub(crate) writes_until: Instant,
    /// Its cluster keys, if they are no longer the template's.
    pub(crate) keys: Option<Keyring>,
    /// The applications and handlers of its running config.
    pub(crate) apps: Vec<App>,
    pub(crate) handlers: Vec<Handler>,
    /// The operator's files, and their state at the last start or reload.
    pub(crate) files: Option<Files>,
    pub(crate) loaded_files: Option<Files>,
    pub(crate) interfaces: Vec<InterfaceAddress>,
    /// How often its interfaces got other addresses.
    pub(crate) renumberings: u8,
    /// Whether it was rebooted since its last program started.
    pub(crate) was_rebooted: bool,
    /// How often it has rebooted.
    pub(crate) boots: u64,
    /// Whether its last program ended by itself, after a stop or a leave.
    pub(crate) has_left: bool,
    /// When the last maintenance that an operator ordered ends.
    pub(crate) maintained_until: Option<Instant>,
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
    /// Whether they refuse connections.
    pub(crate) refuses: bool,
    /// Until when its kernel refuses the connections of visitors.
    pub(crate) refuses_until: Instant,
    /// What the handler `refuse` has stored about maintenance.
    pub(crate) refusal_maintenance: Option<Maintenance>,
    /// How often a refusal has reloaded the web server.
    pub(crate) web_server_reloads: u32,
    pub(crate) load: Load,
    /// Whether a rolling action or the command of a turn is restarting them.
    pub(crate) runs_action: bool,
    pub(crate) runs_command: bool,
    /// Whether the last such work has broken them.
    pub(crate) is_broken: bool,
    /// Whether their release has crashed, and has not restarted yet.
    pub(crate) has_crashed: bool,
    /// Whether its applications are out of reach for all others.
    pub(crate) is_hidden: bool,
    /// Whether its firewall keeps the visitors out.
    pub(crate) has_closed_port: bool,
    /// Whether only its daemon was ended. Otherwise its applications end with the daemon.
    pub(crate) outlives_daemon: bool,
    /// Whether its uplink has failed.
    pub(crate) is_offline: bool,
    /// Whether its last verdict on its own applications was `down`, even if that was before a restart.
    pub(crate) calls_app_down: bool,
    /// Whether it was stopped, told to leave or forgotten, and has not been started since.
    pub(crate) leaves: bool,
    /// When it got that order.
    pub(crate) left_at: Instant,
    /// The same without a stop.
    pub(crate) is_removed: bool,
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
            kept_address: None,
            program: None,
            life: 0,
            disk: Disk::default(),
            recorder: Recorder::default(),
            last_called: Instant::default(),
            splits: 0,
            offline_for: Duration::ZERO,
            refused: Vec::new(),
            stalled: Vec::new(),
            writes_until: Instant::default(),
            keys: None,
            apps: Vec::new(),
            handlers: Vec::new(),
            files: None,
            loaded_files: None,
            interfaces: Vec::new(),
            renumberings: 0,
            was_rebooted: false,
            boots: 0,
            has_left: false,
            maintained_until: None,
            handed_over: None,
            epoch: Wall(EPOCH_MS),
            unread: Vec::new(),
            held: None,
            app_answers: true,
            refuses: false,
            refuses_until: Instant::default(),
            refusal_maintenance: None,
            web_server_reloads: 0,
            load: Load::default(),
            runs_action: false,
            runs_command: false,
            is_broken: false,
            has_crashed: false,
            is_hidden: false,
            has_closed_port: false,
            outlives_daemon: false,
            is_offline: false,
            calls_app_down: false,
            leaves: false,
            left_at: Instant::default(),
            is_removed: false,
            returned: None,
            counts_until: Instant::default(),
            since: Instant::default(),
            came_up: Instant::default(),
            away: Duration::ZERO,
            was_up: Duration::ZERO,
            wake: None,
        }
    }

    /// What its clocks show at this time.
    pub(crate) fn clock(&self, at: Instant) -> Now {
        Now { at, wall: self.epoch.after(at.since_origin()) }
    }

    /// Writes to the state directory, now or when the disk works again. Returns whether it is done.
    pub(crate) fn persist(&mut self, change: impl FnOnce(&mut Disk) + 'static) -> bool {
        let works = self.disk.state == DiskState::Working;
        if works {
            change(&mut self.disk);
        } else {
            self.refused.push(Box::new(change));
        }
        works
    }

    pub(crate) fn handler(&self, name: &HandlerName) -> Option<&Handler> {
        self.handlers.iter().find(|handler| handler.name == *name)
    }

    /// The addresses at which it serves `app`.
    pub(crate) fn addresses_of(&self, app: &App) -> impl Iterator<Item = IpAddr> {
        let dynamic = self.interfaces.iter().filter(|_| !app.publish_from.is_empty()).map(|it| it.address);
        app.publish.iter().copied().chain(dynamic)
    }

    pub(crate) fn has_address(&self, address: &IpAddr) -> bool {
        self.apps.iter().flat_map(|app| self.addresses_of(app)).any(|own| own == *address)
    }

    /// Whether it publishes `auto`, and its NAT forwards the site's port at `address` to it.
    pub(crate) fn is_forwarded_from(&self, address: IpAddr) -> bool {
        let mut sources = self.apps.iter().flat_map(|app| &app.publish_from);
        self.address.ip() == address && sources.any(|source| source.interface.is_none())
    }

    /// Whether its applications answer their own checks.
    pub(crate) const fn serves(&self) -> bool {
        let is_restarting = self.runs_action || self.runs_command || self.has_crashed;
        self.app_answers && !self.refuses && !is_restarting && !self.is_broken
    }

    /// Whether other nodes can reach its applications.
    pub(crate) fn is_reached(&self) -> bool {
        (self.is_up() || self.outlives_daemon) && self.serves() && !self.is_hidden && !self.is_offline
    }

    /// Whether a program runs on it, even if it stands still.
    pub(crate) fn runs(&self) -> bool {
        self.program.is_some()
    }

    /// Whether a datagram to this address reaches it.
    pub(crate) fn receives_at(&self, to: SocketAddr) -> bool {
        self.address == to || self.kept_address == Some((to, true))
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
        let is_datagram = |arrival: &Arrival| matches!(arrival, Arrival::Datagram(_));
        if is_datagram(&arrival) && held.iter().filter(|arrival| is_datagram(arrival)).count() >= BUFFERED {
            return false;
        }
        held.push(arrival);
        true
    }
}
