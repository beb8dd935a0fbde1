//! What an operator can do on a machine: start and stop its program, and give orders to its node.

use std::net::SocketAddr;
use std::time::Duration;

use picored_core::boundary::rollout::Trust;
use picored_core::node::{
    ForgetError, Input, Maintenance, NoSuchApp, Reconfiguration, RemoteMaintenanceError, Settings, SettingsError,
    Stored, ValueError,
};
use picored_core::protocol::keys::Keyring;
use picored_core::protocol::message::MaintenanceOrder;
use picored_core::types::name::ValueKey;
use picored_core::types::tag::Text;
use rand::RngExt;

use super::Simulation;
use crate::machine::Machine;
use crate::measure::Truth;
use crate::program::Program;

/// A leader may drop a voter that has been stopped for this long.
const STOPPED_VOTER_STAYS: Duration = Duration::from_secs(3600);

impl Simulation {
    /// Adds a machine and starts a program on it. Returns its number, which is 0 for the first one.
    pub fn add(&mut self) -> usize {
        self.add_with(|_| {})
    }

    /// The same with settings of its own for the first start.
    pub fn add_with(&mut self, change: impl FnOnce(&mut Settings)) -> usize {
        let machine = self.machines.len();
        let mut settings = self.settings(machine);
        change(&mut settings);
        self.start_as(machine, settings);
        machine
    }

    /// Adds a machine as the script of `picored join-script` does.
    pub fn add_newcomer(&mut self) -> usize {
        let machine = self.machines.len();
        let settings = self.settings(machine);
        self.start_from(machine, settings.advertise, settings, Stored { is_newcomer: true, ..Stored::default() });
        self.machines[machine].disk.is_newcomer = true;
        machine
    }

    /// The settings that a program on this machine would start with now. The machine need not exist yet.
    pub fn settings(&mut self, machine: usize) -> Settings {
        let new = Machine::new(machine);
        let state = self.machines.get(machine).unwrap_or(&new);
        let (disk, template) = (&state.disk, &self.template);
        let only_observes = self.observes_without_apps && self.without_apps.contains(&machine);
        Settings {
            name: state.name.clone(),
            cluster: template.cluster.clone(),
            keys: state.keys.clone().unwrap_or_else(|| template.key.clone().into()),
            boot: (disk.generation + 1).max(state.clock(self.now).wall.0),
            advertise: state.address,
            advertise_from: None,
            seeds: template.seeds(),
            profile: template.profile,
            expect: template.expect,
            two_node: template.two_node,
            witness: template.witness.clone(),
            test_visits: true,
            leave_on_stop: template.leave_on_stop,
            governor: template.governor,
            turns: template.turns.clone(),
            machine_boot: state.boots.to_string(),
            tags: Default::default(),
            apps: if self.without_apps.contains(&machine) { Vec::new() } else { template.apps_of(machine) },
            observed: if only_observes { template.observed() } else { Vec::new() },
            handlers: if self.without_handlers.contains(&machine) { Vec::new() } else { template.handlers.clone() },
            random: self.rng.random(),
        }
    }

    /// The state that a program on this machine would find on its disk now.
    pub fn stored(&self, machine: usize) -> Stored {
        let Some(state) = self.machines.get(machine) else { return Stored::default() };
        let disk = &state.disk;

        Stored {
            remembered: disk.remembered.clone(),
            gone: disk.gone.clone(),
            is_newcomer: disk.is_newcomer,
            claimed: disk.claimed.clone(),
            receipts: disk.receipts.clone(),
            notified: disk.notified.clone(),
            feeds: disk.feeds.clone(),
            proven: disk.proven.clone(),
            turns: disk.turns.clone(),
            maintained: disk.maintained.iter().cloned().collect(),
            maintained_by_clock: state.was_rebooted,
            held: disk.held.iter().cloned().collect(),
            held_by_clock: state.was_rebooted,
            values: disk.values.clone(),
            deliveries: disk.deliveries.values().cloned().collect(),
            roles: disk.roles.clone(),
            ports: disk.ports.clone(),
            agreements: disk.agreements.clone(),
            restart_note: disk.restart_note.clone(),
        }
    }

    /// Starts the program of a machine. If one runs there, it is killed first.
    pub fn start(&mut self, machine: usize) {
        let settings = self.settings(machine);
        self.start_as(machine, settings);
    }

    /// Starts the program of a machine with the caller's settings. The next free number adds a machine.
    pub fn start_as(&mut self, machine: usize, settings: Settings) {
        self.start_at(machine, settings.advertise, settings);
    }

    /// The same, at an address that may differ from the advertised one.
    pub fn start_at(&mut self, machine: usize, address: SocketAddr, settings: Settings) {
        self.start_from(machine, address, settings, self.stored(machine));
    }

    /// The same, with a state that may differ from that on the machine's disk.
    pub fn start_from(&mut self, machine: usize, address: SocketAddr, settings: Settings, stored: Stored) {
        if machine == self.machines.len() {
            self.machines.push(Machine::new(machine));
            self.names.insert(self.machines[machine].name.clone(), machine);
            self.machines[machine].interfaces = self.template.interfaces_of(machine, 0);
        } else if self.machines[machine].runs() {
            self.kill(machine);
        }
        self.fault(Some(machine), format!("starts at {address} as #{}", settings.boot));
        self.addresses.insert(address, machine);
        self.handlers.slots.retain(|(other, _), _| *other != machine);
        let state = &mut self.machines[machine];
        (state.disk.generation, state.address) = (settings.boot, address);
        (state.apps, state.handlers) = (settings.apps.clone(), settings.handlers.clone());
        self.oracle.on_return(machine, state.since, self.now);
        state.turn(self.now, true);
        state.life += 1;
        state.outlives_daemon = false;
        if state.leaves {
            state.returned = Some(self.now);
        }
        (state.held, state.disk.restart_note) = (None, None);
        (state.leaves, state.is_removed, state.has_left, state.was_rebooted) = (false, false, false, false);
        state.program = Some(Program::start(self.system, state.clock(self.now), settings, stored, self.size));
        self.prepare_node(machine);
        self.measures.on_start(self.now, machine);
        let truth = Truth { now: self.now, machines: &self.machines, network: &self.network };
        self.oracle.actions.on_boot(&truth, machine);
        self.oracle.on_turn_start(&truth, machine);
        self.record_change();
        self.flush(machine);
        self.announce_addresses(machine);
        self.load_missing(machine);
        self.reload_files(machine);
    }

    /// Gives a new node what its settings cannot carry.
    fn prepare_node(&mut self, machine: usize) {
        let now = self.now_on(machine);
        let Machine { program, disk, .. } = &mut self.machines[machine];
        let Some(node) = program.as_mut().and_then(Program::node_mut) else { return };
        #[cfg(debug_assertions)]
        {
            node.set_safeguards(self.safeguards);
            if self.of_tomorrow.contains(&machine) {
                node.fake_future_release(self.now);
            }
        }
        if self.template.has_operator_key {
            let trust = Trust { is_enabled: !self.rollouts.keyless.contains(&machine), ..Trust::default() };
            node.restore_orders(now, disk.orders.clone(), trust);
        }
    }

    /// The config that a node has now.
    #[cfg(debug_assertions)]
    pub fn running_config(&self, machine: usize) -> Reconfiguration {
        let Settings {
            tags,
            apps,
            observed,
            handlers,
            seeds,
            expect,
            two_node,
            witness,
            test_visits,
            governor,
            turns,
            ..
        } = self.node(machine).expect("a node runs on the machine").settings().clone();
        Reconfiguration {
            tags,
            apps,
            observed,
            handlers,
            seeds,
            expect,
            two_node,
            witness,
            test_visits,
            governor,
            turns,
        }
    }

    /// `picored reload` with another config. The next start has the template's again.
    ///
    /// # Errors
    /// The node's refusal.
    pub fn reconfigure(&mut self, machine: usize, new: Reconfiguration) -> Result<(), SettingsError> {
        self.fault(Some(machine), "reloads its config");
        let (now, apps, handlers) = (self.now_on(machine), new.apps.clone(), new.handlers.clone());
        self.node_mut(machine).reconfigure(now, new)?;
        (self.machines[machine].apps, self.machines[machine].handlers) = (apps, handlers);
        self.flush(machine);
        self.announce_addresses(machine);
        self.load_missing(machine);
        Ok(())
    }

    /// Gives a machine other cluster keys. A running node takes them at once, even if they cut it off.
    pub fn replace_keys(&mut self, machine: usize, keys: Keyring) {
        self.fault(Some(machine), format!("gets the keys {:?}", keys.fingerprints()));
        self.machines[machine].keys = Some(keys.clone());
        if self.node(machine).is_some() {
            self.with_node(machine, |node, now| node.replace_keys(now, keys));
        }
    }

    /// `picored set`, or `picored unset` if there is no text.
    ///
    /// # Errors
    /// The node's refusal.
    pub fn set_value(&mut self, machine: usize, key: &ValueKey, text: Option<Text>) -> Result<(), ValueError> {
        self.fault(Some(machine), format!("is told to set {key} to {text:?}"));
        self.with_node(machine, |node, now| node.write_value(now, key, text))?;
        self.oracle.on_set(&Truth { now: self.now, machines: &self.machines, network: &self.network });
        Ok(())
    }

    /// `picored maintenance`, for the machine's own applications.
    ///
    /// # Errors
    /// The node's refusal.
    pub fn maintain(&mut self, machine: usize, order: &MaintenanceOrder) -> Result<Maintenance, NoSuchApp> {
        self.fault(Some(machine), format!("is given {order:?}"));
        let end = order.limit.map_or(super::FOREVER, |limit| self.now + limit);
        let state = &mut self.machines[machine];
        state.maintained_until = if order.on { Some(end) } else { state.maintained_until.map(|it| it.min(self.now)) };
        if !order.on && order.app.is_none() {
            self.oracle.turns.free(machine);
        }
        self.with_node(machine, |node, now| node.maintain(now, order))
    }

    /// `picored maintenance off --server`, typed on `machine`.
    ///
    /// # Errors
    /// The node's refusal.
    pub fn end_maintenance_of(&mut self, machine: usize, server: usize) -> Result<(), RemoteMaintenanceError> {
        let (name, order) = (self.machines[server].name.clone(), MaintenanceOrder { on: false, ..Default::default() });
        self.fault(Some(machine), format!("is told to end the maintenance of {name}"));
        self.oracle.turns.free(server);
        self.with_node(machine, |node, now| node.order_maintenance(now, &name, order)).map(drop)
    }

    /// SIGUSR1: the program ends without leaving, as it is about to be started again.
    pub fn stop_for_restart(&mut self, machine: usize) {
        self.fault(Some(machine), "ends for a restart");
        if self.node(machine).is_some() {
            self.machines[machine].handed_over = Some(self.now);
            let note = self.with_node(machine, |node, now| node.end_for_restart(now));
            self.machines[machine].persist(|disk| disk.restart_note = Some(note));
        }
        self.end(machine, true);
    }

    /// `systemctl stop`: the node takes its addresses out of DNS and ends. It keeps its vote, unless it is one of two.
    pub fn stop(&mut self, machine: usize) {
        self.fault(Some(machine), "is stopped");
        let size = (0..self.len()).filter(|other| self.is_member(*other)).count();
        self.depart(machine, if size > 2 { STOPPED_VOTER_STAYS } else { Duration::ZERO });
        self.tell(machine, Input::Stop);
    }

    /// `picored leave --now`: the node leaves the cluster for good.
    pub fn leave(&mut self, machine: usize) {
        self.fault(Some(machine), "is told to leave");
        self.machines[machine].is_removed = true;
        self.depart(machine, Duration::ZERO);
        self.tell(machine, Input::Leave);
    }

    /// Records an operator's order to take a machine out, after which it still counts for this time.
    fn depart(&mut self, machine: usize, counts_for: Duration) {
        let state = &mut self.machines[machine];
        if !state.leaves {
            state.left_at = self.now;
        }
        (state.leaves, state.counts_until) = (true, state.counts_until.min(self.now + counts_for));
        self.record_change();
    }

    /// Types `picored forget` on a machine, for another one that is gone for good.
    ///
    /// # Errors
    /// The node's refusal.
    pub fn forget(&mut self, machine: usize, gone: usize) -> Result<(), ForgetError> {
        let (now, name) = (self.now_on(machine), crate::template::node_name(gone));
        self.fault(Some(machine), format!("is told to forget {name}"));
        if self.node(machine).is_some() {
            self.node_mut(machine).forget(now, &name)?;
            if gone < self.len() {
                self.machines[gone].is_removed = true;
                self.oracle.turns.forget(gone);
                self.depart(gone, Duration::ZERO);
            }
            self.flush(machine);
        }
        Ok(())
    }
}
