//! The faults that a simulation can cause in its machines and in the network between them.
//!
//! Each fault is noted in the trace, and the measures learn what is true from then on.

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use picored_core::node::Input;
use picored_core::types::address::InterfaceAddress;
use picored_core::types::name::AppName;
use rand::RngExt;

use super::Simulation;
use crate::disk::{Disk, DiskState};
use crate::machine::Arrival;
use crate::measure::Truth;
use crate::network::CutId;
use crate::provider::Asked;
use crate::template::address;

impl Simulation {
    /// SIGKILL.
    pub fn kill(&mut self, machine: usize) {
        self.fault(Some(machine), "is killed");
        self.end(machine, true);
    }

    /// Stops or kills the daemon of a machine, whose applications go on serving visitors.
    pub fn end_daemon_only(&mut self, machine: usize, is_crash: bool) {
        if is_crash {
            self.kill(machine);
        } else {
            self.stop(machine);
        }
        self.machines[machine].outlives_daemon = true;
    }

    /// Destroys a machine that has `leave_on_stop`. The others may stop counting it ten seconds later.
    pub fn terminate(&mut self, machine: usize) {
        self.power_off(machine);

        let state = &mut self.machines[machine];
        (state.is_removed, state.counts_until) = (true, self.now + Duration::from_secs(10));
        self.record_change();
    }

    pub(super) fn end(&mut self, machine: usize, crashed: bool) {
        self.end_recorder(machine, crashed);
        let state = &mut self.machines[machine];
        if state.program.take().is_none() {
            return;
        }
        if state.held.take().is_none() {
            state.turn(self.now, false);
        }
        state.life += 1;
        state.unread.clear();
        state.refused.clear();
        state.stalled.clear();
        if std::mem::take(&mut state.runs_action) {
            self.oracle.turns.on_work_done(self.now, machine);
        }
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
        let disk = &mut self.machines[machine].disk;
        *disk = Disk { generation: disk.generation, awake: disk.awake, ..Disk::default() };
        // A turn that has ended well before still counts as the first success of its job.
        self.oracle.end_finished_turns(&Truth { now: self.now, machines: &self.machines, network: &self.network });
        self.oracle.turns.free(machine);
        self.oracle.incidents.on_disk_fault(self.now, machine);
    }

    /// Sets how the disk of a machine treats writes.
    pub fn set_disk(&mut self, machine: usize, state: DiskState) {
        self.fault(Some(machine), format!("its disk is {state:?}"));
        let host = &mut self.machines[machine];
        if std::mem::replace(&mut host.disk.state, state) != DiskState::Working {
            self.oracle.incidents.on_disk_fault(self.now, machine);
        }
        for write in std::mem::take(&mut host.refused) {
            host.persist(write);
        }
        if state == DiskState::Working {
            for answer in std::mem::take(&mut host.stalled) {
                self.schedule_input(machine, Duration::ZERO, answer);
            }
        }
    }

    /// A power cut: the program is killed, and the next one has only the wall clock to tell how much time has passed.
    pub fn power_off(&mut self, machine: usize) {
        self.fault(Some(machine), "loses power");
        self.end(machine, true);
        self.machines[machine].outlives_daemon = false;
        self.machines[machine].refuses_until = self.now;
        self.machines[machine].was_rebooted = true;
        self.machines[machine].boots += 1;
        self.machines[machine].runs_command = false;
        self.oracle.turns.on_reboot(self.now, machine);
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

    /// Pauses a program, and resumes it after this time.
    pub fn pause_for(&mut self, machine: usize, time: Duration) {
        self.pause(machine);
        self.arrivals.push(self.now + time, Arrival::Resume { machine, life: self.machines[machine].life });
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

    /// The provider puts exactly these machines into a DNS record, as if it had lost a write or made one late.
    pub fn overwrite_record(&mut self, app: &AppName, machines: impl IntoIterator<Item = usize>) {
        self.fault(None, format!("the provider changes the record of {app}"));
        let entries = machines.into_iter().map(|machine| &self.machines[machine]).flat_map(|machine| {
            let own = machine.apps.iter().filter(|own| own.name == *app);
            own.flat_map(|own| machine.addresses_of(own)).map(|address| (address, machine.name.clone()))
        });
        self.write(None, &Asked::replacing(&self.zone, app, entries.collect()), 1.0, true);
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

    /// Changes the address at which others see a machine, as a NAT does. Its program is not told.
    pub fn translate_address(&mut self, machine: usize, ip: IpAddr) {
        self.fault(Some(machine), format!("is seen at {ip}"));
        self.machines[machine].address.set_ip(ip);
        self.addresses.insert(self.machines[machine].address, machine);
    }

    /// Makes a machine's NAT keep its UDP flows from now on, so that datagrams leave with the present address even after
    /// a change. `is_routed` says whether answers to that address still arrive then.
    pub fn keep_udp_flows(&mut self, machine: usize, is_routed: bool) {
        self.machines[machine].kept_address = Some((self.machines[machine].address, is_routed));
    }

    /// Gives the published interfaces of a machine their next addresses.
    pub fn renumber(&mut self, machine: usize) {
        let state = &mut self.machines[machine];
        state.renumberings = state.renumberings.wrapping_add(1);
        let interfaces = self.template.interfaces_of(machine, state.renumberings);
        self.set_interfaces(machine, interfaces);
    }

    /// Sets all addresses of a machine's interfaces.
    pub fn set_interfaces(&mut self, machine: usize, interfaces: Vec<InterfaceAddress>) {
        let addresses: Vec<_> = interfaces.iter().map(|it| it.address).collect();
        self.fault(Some(machine), format!("has the addresses {addresses:?}"));
        self.machines[machine].interfaces.clone_from(&interfaces);
        self.record_addresses(machine);
        self.schedule_input(machine, Duration::ZERO, Input::Interfaces(interfaces));
    }

    /// Tells a node with a new config the addresses of its interfaces.
    pub(super) fn announce_addresses(&mut self, machine: usize) {
        self.record_addresses(machine);
        if !self.machines[machine].interfaces.is_empty() {
            self.tell(machine, Input::Interfaces(self.machines[machine].interfaces.clone()));
        }
    }

    fn record_addresses(&mut self, machine: usize) {
        let state = &self.machines[machine];
        self.publishers.extend(state.apps.iter().flat_map(|app| state.addresses_of(app)).map(|it| (it, machine)));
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

    /// Closes or opens the way from each machine to the sites of the others, which cuts do not affect. Visitors get through.
    pub fn close_site_paths(&mut self, are_closed: bool) {
        self.fault(
            None,
            if are_closed { "no machine reaches another's site" } else { "the machines reach each other's sites" },
        );
        self.network.are_sites_closed = are_closed;
        self.record_change();
    }

    /// The uplink of these machines fails. They reach only each other: no witness, no provider and no visitors.
    pub fn go_offline(&mut self, group: &[usize]) -> Vec<CutId> {
        let others = (0..self.len()).filter(|other| !group.contains(other)).collect();
        self.fault(None, format!("the uplink of {group:?} fails"));
        group.iter().for_each(|machine| self.machines[*machine].is_offline = true);
        self.partition(&[group.to_vec(), others])
    }

    /// Ends an outage that [`Self::go_offline`] has begun with these cuts.
    pub fn go_online(&mut self, group: &[usize], cuts: &[CutId]) {
        self.fault(None, format!("the uplink of {group:?} works"));
        group.iter().for_each(|machine| self.machines[*machine].is_offline = false);
        self.mend(cuts);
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

    /// Lets nothing through between the two machines of each pair.
    pub fn cut_links(&mut self, pairs: impl IntoIterator<Item = (usize, usize)>) -> Vec<CutId> {
        let pairs: Vec<_> = pairs.into_iter().collect();
        self.fault(None, format!("these links are cut: {pairs:?}"));
        let directions = pairs.into_iter().flat_map(|(one, other)| [(one, other), (other, one)]);
        let cuts = directions.map(|(from, to)| self.network.cut(self.now, [from], [to])).collect();
        self.record_change();
        cuts
    }

    /// Ends all cuts.
    pub fn mend_all(&mut self) {
        let cuts: Vec<_> = self.network.cuts().iter().map(|cut| cut.id).collect();
        self.mend(&cuts);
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
}
