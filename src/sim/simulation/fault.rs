//! The faults that a simulation can cause in its machines and in the network between them.
//!
//! Each fault is noted in the trace, and the measures learn what is true from then on.

use std::net::SocketAddr;
use std::time::Duration;

use picored_core::dispatcher::versions::Takeover;
use picored_core::node::{ForgetError, Input, Settings};
use picored_core::types::digest::Digest;
use rand::RngExt;

use super::Simulation;
use crate::machine::Machine;
use crate::measure::Truth;
use crate::network::CutId;
use crate::program::Program;
use crate::template::address;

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
        self.machines.push(Machine::new(machine));
        self.names.insert(self.machines[machine].name.clone(), machine);
        let mut settings = self.settings(machine);
        change(&mut settings);
        self.start_as(machine, settings);
        machine
    }

    /// The settings that a program on this machine would start with now.
    pub fn settings(&mut self, machine: usize) -> Settings {
        let Machine { name, address, durable_generation, remembered, receipts, claimed, .. } = &self.machines[machine];
        Settings {
            name: name.clone(),
            cluster: self.template.cluster.clone(),
            keys: self.template.key.clone().into(),
            boot: (durable_generation + 1).max(self.now_on(machine).wall.0),
            advertise: *address,
            advertise_from: None,
            seeds: self.template.seeds(),
            remembered: remembered.clone(),
            claimed: claimed.clone(),
            receipts: receipts.clone(),
            notified: Vec::new(),
            profile: self.template.profile,
            expect: self.template.expect,
            two_node: self.template.two_node,
            witness: self.template.witness.clone(),
            governor: self.template.governor,
            tags: Default::default(),
            apps: self.template.apps_of(machine),
            maintained: Default::default(),
            maintained_by_clock: false,
            held_by_clock: false,
            held: Default::default(),
            values: Default::default(),
            letters: Vec::new(),
            restart_note: self.machines[machine].restart_note.clone(),
            handlers: if self.without_handlers.contains(&machine) {
                Vec::new()
            } else {
                self.template.handlers.clone()
            },
            random: self.rng.random(),
        }
    }

    /// Starts the program of a machine. If one runs there, it is killed first.
    pub fn start(&mut self, machine: usize) {
        let settings = self.settings(machine);
        self.start_as(machine, settings);
    }

    /// Starts the program of a machine with the caller's settings.
    pub fn start_as(&mut self, machine: usize, settings: Settings) {
        if self.machines[machine].runs() {
            self.kill(machine);
        }
        self.fault(Some(machine), format!("starts at {} as #{}", settings.advertise, settings.boot));
        let (now, at) = (self.now_on(machine), self.now);
        let handlers: Vec<_> = settings.handlers.iter().map(|handler| handler.name.clone()).collect();
        #[cfg(feature = "controls")]
        let (safeguards, is_of_tomorrow) = (self.safeguards, self.of_tomorrow.contains(&machine));
        self.addresses.insert(settings.advertise, machine);
        let state = &mut self.machines[machine];
        (state.durable_generation, state.address) = (settings.boot, settings.advertise);
        self.oracle.on_return(machine, state.since, at);
        state.turn(at, true);
        state.life += 1;
        if state.leaves {
            state.returned = Some(at);
        }
        (state.held, state.leaves, state.restart_note) = (None, false, None);
        state.program = Some(Program::start(self.system, now, settings, self.size));
        #[cfg(feature = "controls")]
        if let Some(node) = self.node_mut(machine) {
            node.set_safeguards(safeguards);
            if is_of_tomorrow {
                node.fake_future_release(at);
            }
        }
        self.measures.on_start(at, machine);
        self.record_change();
        self.after(machine);
        for handler in handlers {
            let version = Digest::new([1; 32]);
            self.tell(machine, Input::HandlerReady { handler, version, takeover: Takeover::Load });
        }
    }

    /// SIGUSR1: the program ends without leaving, as it is about to be started again.
    pub fn stop_for_restart(&mut self, machine: usize) {
        self.fault(Some(machine), "ends for a restart");
        let now = self.now_on(machine);
        let state = &mut self.machines[machine];
        if let Some(node) = state.program.as_mut().and_then(Program::node_mut) {
            state.restart_note = Some(node.end_for_restart(now));
            state.handed_over = Some(now.at);
            self.after(machine);
        }
        self.end(machine, true);
    }

    /// SIGKILL.
    pub fn kill(&mut self, machine: usize) {
        self.fault(Some(machine), "is killed");
        self.end(machine, true);
    }

    pub(super) fn end(&mut self, machine: usize, crashed: bool) {
        let state = &mut self.machines[machine];
        if state.program.take().is_none() {
            return;
        }
        if state.held.take().is_none() {
            state.turn(self.now, false);
        }
        state.life += 1;
        state.unread.clear();
        self.rewake(machine);
        self.end_streams(machine);
        let truth = Truth { now: self.now, machines: &self.machines, network: &self.network };
        self.measures.on_gone(&truth, machine, crashed);
        self.record_change();
    }

    /// Tells the measures and the oracle that a machine or the network has changed.
    pub(super) fn record_change(&mut self) {
        let truth = Truth { now: self.now, machines: &self.machines, network: &self.network };
        self.measures.record_dead(&truth);
        self.oracle.on_change(&truth);
    }

    /// Gives a machine an empty disk, so that its program knows nobody. Only the highest generation is kept, as the
    /// clock may be behind.
    pub fn lose_disk(&mut self, machine: usize) {
        self.fault(Some(machine), "loses its disk");
        let state = &mut self.machines[machine];
        (state.remembered, state.receipts, state.claimed, state.restart_note) = Default::default();
    }

    /// SIGSTOP: the program stands still, and what arrives waits while there is room.
    pub fn pause(&mut self, machine: usize) {
        self.fault(Some(machine), "stands still");
        let state = &mut self.machines[machine];
        if state.runs() && state.held.is_none() {
            state.held = Some(Vec::new());
            state.turn(self.now, false);
            self.rewake(machine);
            let truth = Truth { now: self.now, machines: &self.machines, network: &self.network };
            self.measures.on_gone(&truth, machine, false);
            self.record_change();
        }
    }

    /// SIGCONT: what has waited and what is due come at once, in random order.
    pub fn resume(&mut self, machine: usize) {
        self.fault(Some(machine), "goes on");
        let Some(held) = self.machines[machine].held.take() else { return };
        self.oracle.on_return(machine, self.machines[machine].since, self.now);
        self.machines[machine].turn(self.now, true);
        self.record_change();
        let timers_first = self.rng.random_bool(0.5);
        if timers_first {
            self.call(machine);
        }
        for arrival in held {
            self.arrive(arrival);
        }
        self.rewake(machine);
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
        self.depart(machine, Duration::ZERO);
        self.tell(machine, Input::Leave);
    }

    /// Records an operator's order to take a machine out, after which it still counts for this time.
    fn depart(&mut self, machine: usize, counts_for: Duration) {
        let state = &mut self.machines[machine];
        (state.leaves, state.counts_until) = (true, state.counts_until.min(self.now + counts_for));
        self.record_change();
    }

    /// Types `picored forget` on a machine, for another one that is gone for good.
    ///
    /// # Errors
    /// The node's refusal.
    pub fn forget(&mut self, machine: usize, gone: usize) -> Result<(), ForgetError> {
        let (now, name) = (self.now_on(machine), self.machines[gone].name.clone());
        self.fault(Some(machine), format!("is told to forget {name}"));
        let Some(node) = self.machines[machine].program.as_mut().and_then(Program::node_mut) else { return Ok(()) };
        node.forget(now, &name)?;
        self.depart(gone, Duration::ZERO);
        self.after(machine);
        Ok(())
    }

    /// Sets whether the applications of a machine answer.
    pub fn set_apps(&mut self, machine: usize, answer: bool) {
        self.fault(Some(machine), if answer { "its applications answer" } else { "its applications fail" });
        self.machines[machine].app_answers = answer;
    }

    /// Sets whether the applications of a machine are out of reach for all others, while its own checks succeed.
    pub fn set_hidden(&mut self, machine: usize, is_hidden: bool) {
        self.fault(Some(machine), if is_hidden { "is out of reach for observers" } else { "is reached by observers" });
        self.machines[machine].is_hidden = is_hidden;
    }

    /// Sets the share of datagrams that are lost, from 0 to 1.
    pub fn set_loss(&mut self, loss: f64) {
        self.fault(None, format!("{:.0}% of the datagrams are lost", loss * 100.0));
        self.network.conditions.loss = loss;
    }

    /// Makes the datagrams of a machine take this much longer, each way.
    pub fn set_slow(&mut self, machine: usize, by: Duration) {
        self.fault(Some(machine), format!("its datagrams take {by:?} longer each way"));
        self.network.slow.insert(machine, by);
        self.record_change();
    }

    /// Lets only TCP through to this machine and from it, or lets datagrams through everywhere again.
    pub fn bar_datagrams(&mut self, machine: Option<usize>) {
        self.fault(machine, if machine.is_some() { "gets no datagrams" } else { "all machines get datagrams" });
        self.network.no_datagrams = machine.into_iter().collect();
        self.record_change();
    }

    /// Gives a machine another address. A running program keeps the old one until it is restarted.
    pub fn move_address(&mut self, machine: usize) {
        self.fault(Some(machine), "gets another address");
        let state = &mut self.machines[machine];
        state.moves = state.moves.checked_add(1).expect("a machine moves at most 255 times");
        state.address = address(machine, state.moves);
    }

    /// Sets the wall clock of a machine back.
    pub fn set_clock_back(&mut self, machine: usize, by: Duration) {
        self.fault(Some(machine), format!("its clock is set back by {by:?}"));
        self.machines[machine].epoch = self.machines[machine].epoch.before(by);
    }

    /// Sets the wall clock of a machine forward.
    pub fn set_clock_forward(&mut self, machine: usize, by: Duration) {
        self.fault(Some(machine), format!("its clock is set forward by {by:?}"));
        self.machines[machine].epoch = self.machines[machine].epoch.after(by);
    }

    /// Splits the network into groups, until it is mended.
    pub fn partition(&mut self, groups: &[Vec<usize>]) -> Vec<CutId> {
        self.fault(None, format!("the network splits: {groups:?}"));
        let now = self.now;
        let others = |group: &Vec<usize>| groups.iter().filter(|other| *other != group).flatten().copied().collect();
        let sides: Vec<(Vec<usize>, Vec<usize>)> = groups.iter().map(|group| (group.clone(), others(group))).collect();
        let cuts = sides.into_iter().map(|(from, to)| self.network.cut(now, from, to)).collect();
        self.record_change();
        cuts
    }

    /// Cuts one machine off from all others.
    pub fn cut_off(&mut self, machine: usize) -> Vec<CutId> {
        let others = (0..self.len()).filter(|other| *other != machine).collect();
        self.partition(&[vec![machine], others])
    }

    /// Lets nothing through from one machine to another. The way back stays open.
    pub fn cut_one_way(&mut self, from: usize, to: usize) -> CutId {
        self.fault(None, format!("nothing gets from {from} to {to}"));
        let cut = self.network.cut(self.now, [from], [to]);
        self.record_change();
        cut
    }

    /// Ends cuts.
    pub fn mend(&mut self, cuts: &[CutId]) {
        self.fault(None, "the network is whole again");
        self.network.mend(self.now, cuts);
        let truth = Truth { now: self.now, machines: &self.machines, network: &self.network };
        self.measures.on_mended(&truth);
        self.record_change();
    }

    /// Gives a node a datagram that no machine has sent.
    pub fn inject(&mut self, machine: usize, from: SocketAddr, data: Vec<u8>) {
        self.tell(machine, Input::Datagram { from, data });
    }

    /// Gives a node of picored's an input.
    pub fn tell(&mut self, machine: usize, input: Input) {
        let now = self.now_on(machine);
        if let Some(node) = self.machines[machine].program.as_mut().and_then(Program::node_mut) {
            node.handle(now, input);
            self.after(machine);
        }
    }
}
