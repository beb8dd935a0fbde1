//! Drawn faults, and what must never follow from them.

use std::collections::BTreeSet;
use std::time::Duration;

use picored_core::config::Mode;
use picored_sim::{Simulation, What, fallback_name, node_name};
use rand::RngExt;
use rand::seq::{IteratorRandom, SliceRandom};

use crate::known::assert_none;
use crate::setting::{number, secs};

/// Faults of the machines and the network that have not ended yet.
#[derive(Default)]
pub(crate) struct Troubles {
    /// Killed, stopped, or left.
    killed: BTreeSet<usize>,
    paused: BTreeSet<usize>,
    cuts: Vec<picored_sim::CutId>,
    /// Whether a machine has lost its disk. After a second one, perhaps no node knows whose address an old one was.
    has_lost_disk: bool,
    /// The machines that have left for good, and have not been started since.
    left: BTreeSet<usize>,
}

impl Troubles {
    /// Faults in which every machine keeps its disk.
    pub(crate) fn without_disk_loss() -> Self {
        Self { has_lost_disk: true, ..Self::default() }
    }

    /// Causes a random fault, or ends one.
    pub(crate) fn stir(&mut self, simulation: &mut Simulation) {
        let count = simulation.len();
        let machine = simulation.rng().random_range(0..count);
        self.stir_at(simulation, machine);
    }

    /// The same with further faults, and every second one hits the leader.
    pub(crate) fn storm(&mut self, simulation: &mut Simulation) {
        let count = simulation.len();
        let (machine, hits_leader) = (simulation.rng().random_range(0..count), simulation.rng().random());
        let machine = simulation.leader().filter(|_| hits_leader).unwrap_or(machine);
        match simulation.rng().random_range(0..20) {
            0 => simulation.bar_datagrams(Some(machine)),
            1 => simulation.bar_datagrams(None),
            2 => {
                // A power cut. Most machines return at once.
                (0..count).for_each(|machine| simulation.kill(machine));
                self.killed.extend(0..count);
                self.paused.clear();
                (0..=count / 2).for_each(|_| self.restart(simulation));
            }
            // The first two machines are the seeds.
            3 if machine >= 2 && self.killed.contains(&machine) => simulation.move_address(machine),
            _ => self.stir_at(simulation, machine),
        }
    }

    /// A storm in which most faults hit the applications: all at once, or only as observers see them.
    pub(crate) fn stir_applications(&mut self, simulation: &mut Simulation) {
        let count = simulation.len();
        let (machine, is_good) = (simulation.rng().random_range(0..count), simulation.rng().random_bool(0.3));
        match simulation.rng().random_range(0..10) {
            0 | 1 => Self::share_failure(simulation),
            2 => (0..count).for_each(|machine| simulation.set_apps(machine, is_good)),
            3 => simulation.set_apps(machine, is_good),
            4 | 5 => simulation.set_hidden(machine, !is_good),
            _ => self.storm(simulation),
        }
    }

    /// All applications fail, at once or within seconds, and most of them recover.
    fn share_failure(simulation: &mut Simulation) {
        for is_over in [false, true] {
            let max_gap = if simulation.rng().random() { 50 } else { 8000 };
            for machine in 0..simulation.len() {
                let answers = is_over && simulation.rng().random_bool(0.8);
                simulation.set_apps(machine, answers);
                let gap = simulation.rng().random_range(0..max_gap);
                simulation.run(Duration::from_millis(gap));
            }
            let length = simulation.rng().random_range(0..20);
            simulation.run(secs(length));
        }
    }

    fn stir_at(&mut self, simulation: &mut Simulation, machine: usize) {
        let count = simulation.len();
        let other = (machine + simulation.rng().random_range(1..count)) % count;
        let is_whole = !self.killed.contains(&machine) && !self.paused.contains(&machine);
        match simulation.rng().random_range(0..19) {
            10 => {
                let loss = simulation.rng().random_range(0.0..0.2);
                simulation.set_loss(loss);
            }
            11 => {
                // Slower machines have tests of their own.
                let late = simulation.rng().random_range(0..500);
                simulation.network.slow.clear();
                simulation.set_slow(machine, Duration::from_millis(late));
            }
            12 if simulation.rng().random() => simulation.set_clock_forward(machine, secs(3600)),
            12 => simulation.set_clock_back(machine, secs(3600)),
            13 if is_whole => {
                simulation.leave(machine);
                self.left.insert(machine);
                self.killed.insert(machine);
            }
            16 if is_whole => {
                simulation.stop(machine);
                self.killed.insert(machine);
            }
            17 => self.reboot_several(simulation),
            18 => Self::share_failure(simulation),
            14 if is_whole => {
                let away = simulation.rng().random_range(100..2500);
                if away % 3 == 0 {
                    simulation.kill(machine);
                } else {
                    simulation.stop_for_restart(machine);
                }
                simulation.run(Duration::from_millis(away));
                simulation.start(machine);
            }
            15 if is_whole && !self.has_lost_disk => {
                self.has_lost_disk = true;
                simulation.kill(machine);
                simulation.lose_disk(machine);
                self.killed.insert(machine);
            }
            0 | 1 if is_whole => {
                simulation.kill(machine);
                self.killed.insert(machine);
            }
            2 if is_whole => {
                simulation.pause(machine);
                self.paused.insert(machine);
            }
            3 => self.cuts.extend(simulation.cut_off(machine)),
            4 => self.cuts.push(simulation.cut_one_way(machine, other)),
            5 => {
                let groups: [Vec<usize>; 2] = {
                    let sides: Vec<bool> = (0..count).map(|_| simulation.rng().random()).collect();
                    [true, false].map(|side| (0..count).filter(|machine| sides[*machine] == side).collect())
                };
                self.cuts.extend(simulation.partition(&groups));
            }
            6 => simulation.mend(&std::mem::take(&mut self.cuts)),
            7 if is_whole => {
                let is_good = simulation.rng().random();
                simulation.set_apps(machine, is_good);
            }
            _ => self.restart(simulation),
        }
    }

    /// Unattended upgrades: two machines or more stop within seconds of each other, and any number of them return.
    fn reboot_several(&mut self, simulation: &mut Simulation) {
        let is_whole = |machine: &usize| !self.killed.contains(machine) && !self.paused.contains(machine);
        let mut machines: Vec<_> = (0..simulation.len()).filter(is_whole).collect();
        machines.shuffle(simulation.rng());
        let count = simulation.len();
        machines.truncate(simulation.rng().random_range(2..=count));
        // Timers that fire on all machines at once are as common as staggered ones.
        let max_gap = if simulation.rng().random() { 50 } else { 5000 };
        let wait = |simulation: &mut Simulation, max: u64| {
            let gap = simulation.rng().random_range(0..max);
            simulation.run(Duration::from_millis(gap));
        };
        for machine in &machines {
            simulation.stop(*machine);
            wait(simulation, max_gap);
        }
        wait(simulation, 20_000);
        machines.shuffle(simulation.rng());
        let returning = simulation.rng().random_range(0..=machines.len());
        self.killed.extend(machines.split_off(returning));
        for machine in machines {
            simulation.start(machine);
            wait(simulation, max_gap);
        }
    }

    /// Resumes one paused machine, and starts one that is down.
    fn restart(&mut self, simulation: &mut Simulation) {
        // Servers that have left are new servers when they start. Behind a cut, half of them could form a new cluster.
        if self.left.len() * 2 >= simulation.len() {
            simulation.mend(&std::mem::take(&mut self.cuts));
        }
        self.paused.pop_first().into_iter().for_each(|machine| simulation.resume(machine));
        if let Some(machine) = self.killed.iter().copied().choose(simulation.rng()) {
            self.killed.remove(&machine);
            self.left.remove(&machine);
            simulation.start(machine);
        }
    }

    /// Ends all faults.
    pub(crate) fn mend(&mut self, simulation: &mut Simulation) {
        simulation.network.conditions.loss = 0.0;
        simulation.network.slow.clear();
        simulation.bar_datagrams(None);
        simulation.mend(&std::mem::take(&mut self.cuts));
        while !self.paused.is_empty() || !self.killed.is_empty() {
            self.restart(simulation);
        }
        for machine in 0..simulation.len() {
            simulation.set_apps(machine, true);
            simulation.set_hidden(machine, false);
        }
    }

    /// Ends all faults. In half of the cases one is added that stays: a machine is down, or its application. Returns
    /// the healthy machines.
    pub(crate) fn end(mut self, simulation: &mut Simulation) -> Vec<usize> {
        self.mend(simulation);
        let count = simulation.len();
        let last = simulation.rng().random_range(0..count);
        let (is_bad, is_dead) = simulation.rng().random();
        // One of two is no majority. A server that had left counts only when it has met a leader again.
        let others = (0..count).filter(|machine| *machine != last && simulation.is_member(*machine)).count();
        match is_bad {
            true if is_dead && others >= 2 => simulation.kill(last),
            _ => simulation.set_apps(last, !is_bad),
        }
        (0..count).filter(|machine| !is_bad || *machine != last).collect()
    }
}

pub(crate) fn what_was_done(simulation: &Simulation) -> String {
    let is_shown = |what: &What| {
        simulation.trace.is_complete
            || matches!(what, What::Fault(_) | What::Written(_) | What::Wrong(_) | What::Broken(_))
    };
    simulation.lines().filter(|line| is_shown(&line.what)).map(|line| format!("{line}\n")).collect()
}

/// One line for each kind of mistake so far.
pub(crate) fn mistakes(simulation: &Simulation) -> Vec<String> {
    let report = simulation.report();
    let counts = [
        ("wrong removal", report.wrong_removals()),
        ("empty record", report.empty_records),
        ("illegal set", report.illegal_sets),
        ("stranded record", report.stranded_records),
        ("dead server restored", report.dead_restored),
        ("double outcome", report.double_outcomes),
        ("lost delivery", simulation.lost_deliveries().len() as u64),
    ];
    let counted = counts.into_iter().filter(|(_, count)| *count > 0).map(|(kind, count)| format!("{kind}: {count}"));
    counted.chain(simulation.violations().iter().map(ToString::to_string)).collect()
}

#[track_caller]
pub(crate) fn nothing_is_wrong(simulation: &Simulation) {
    assert_none(&mistakes(simulation), || what_was_done(simulation));
}

/// Asserts that a test's storms have given the oracle removals to judge. The replay of a single seed may have none.
#[track_caller]
pub(crate) fn were_judged(removals: u64) {
    assert!(removals > 0 || number("PICORED_SEED").is_some(), "no storm has removed a server");
}

/// Whether the DNS record is what the config asks for while exactly these machines are healthy.
pub(crate) fn is_right(simulation: &Simulation, healthy: &[usize]) -> bool {
    let (template, app) = (simulation.template(), &simulation.template().apps[0]);
    let Some(record) = simulation.record(&app.name) else { return false };
    let is_needed = |machine: &&usize| {
        let better = healthy.iter().filter(|other| template.priority(app, **other) < template.priority(app, **machine));
        better.count() < app.selection.min_up.into()
    };
    match app.selection.mode {
        _ if healthy.is_empty() => *record == [fallback_name()].into(),
        Mode::Single | Mode::Primary => healthy.iter().any(|machine| *record == [node_name(*machine)].into()),
        Mode::All => *record == healthy.iter().filter(is_needed).copied().map(node_name).collect(),
    }
}

/// The DNS record, the config that decides it, and the history.
pub(crate) fn explained(simulation: &Simulation, healthy: &[usize]) -> String {
    let (template, app) = (simulation.template(), &simulation.template().apps[0]);
    let (record, healthy) = (simulation.record(&app.name), Vec::from_iter(healthy.iter().copied().map(node_name)));
    let config = format!("{:?}, priorities {:?}", app.selection, template.priorities);
    format!("{record:?} is published and {healthy:?} are healthy; {config}\n{}", what_was_done(simulation))
}

/// Whether the leader keeps `machine` published because removals have not helped.
pub(crate) fn stays(simulation: &Simulation, machine: usize) -> bool {
    let holds = simulation.leader().and_then(|leader| simulation.node(leader)).map(|node| node.status().holds);
    holds.iter().flatten().any(|hold| hold.reason == "shared" && hold.member == node_name(machine).as_str())
}

/// Waits until the DNS record is right for these healthy machines. Without backups it then has exactly them. A stay may delay
/// that by its length.
#[track_caller]
pub(crate) fn publishes(simulation: &mut Simulation, healthy: &[usize], within: u64) {
    const LONGEST_STAY: u64 = 2400;
    let mut took = simulation.run_until(secs(within), |simulation| is_right(simulation, healthy));
    let has_stay = |simulation: &Simulation| (0..simulation.len()).any(|machine| stays(simulation, machine));
    if took.is_none() && has_stay(simulation) {
        let end = simulation.elapsed() + secs(LONGEST_STAY);
        while has_stay(simulation) && simulation.elapsed() < end {
            simulation.run(secs(1));
        }
        took = simulation.run_until(secs(within.max(1)), |simulation| is_right(simulation, healthy));
    }
    let mut mistakes = mistakes(simulation);
    mistakes.extend(took.is_none().then(|| "wrong record".into()));
    assert_none(&mistakes, || explained(simulation, healthy));
}

/// Waits until the leader reports no shared failure, but no longer than a healthy site needs after the longest stay.
pub(crate) fn await_calm(simulation: &mut Simulation) {
    for _ in 0..50 {
        let leader = simulation.leader().and_then(|leader| simulation.node(leader));
        if leader.is_none_or(|it| it.status().problems.iter().all(|problem| problem.kind.as_str() != "shared")) {
            return;
        }
        simulation.run(secs(10));
    }
}

/// Waits until the servers that had left for good have their votes back.
#[track_caller]
pub(crate) fn regain_votes(simulation: &mut Simulation) {
    let are_members = |simulation: &Simulation| (0..simulation.len()).all(|machine| simulation.is_member(machine));
    simulation.run_until(secs(45), are_members).expect("all have a leader");
    // The leader commits the change of the voters.
    simulation.run(secs(2));
}
