//! Prints what is in DNS during drawn histories of faults. `benches/compare/histories` compares two builds by it.
//!
//! The faults have their own random numbers, so each build meets the same faults at the same times. Arguments: the first
//! and the last history. A single history is printed with its trace.
#![expect(clippy::print_stdout, reason = "the output is all that this program is for")]

use std::collections::BTreeSet;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::time::Duration;

use picored_core::types::name::AppName;
use picored_core::types::status::Status;
use picored_sim::{CutId, Simulation, System, Template, node_name};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

/// How often the DNS record is compared with the truth.
const LOOK: Duration = Duration::from_millis(250);

struct History {
    simulation: Simulation,
    /// Machines whose application fails.
    failing: BTreeSet<usize>,
    /// The machine that is cut off.
    cut: Option<(usize, Vec<CutId>)>,
    /// What was last printed for each machine.
    printed: Vec<String>,
}

impl History {
    /// Ends the fault of a machine. Returns whether it had one.
    fn repair(&mut self, machine: usize) -> bool {
        if !self.simulation.runs(machine) {
            self.simulation.start(machine);
        } else if !self.simulation.goes_on(machine) {
            self.simulation.resume(machine);
        } else if self.failing.remove(&machine) {
            self.simulation.set_apps(machine, true);
        } else if let Some((_, cuts)) = self.cut.take_if(|(cut, _)| *cut == machine) {
            self.simulation.mend(&cuts);
        } else {
            return false;
        }
        true
    }

    fn harm(&mut self, machine: usize, rng: &mut StdRng) {
        match rng.random_range(0..8) {
            0 => self.simulation.set_loss(rng.random_range(0.0..0.2)),
            1 => self.simulation.pause(machine),
            2 => self.simulation.leave(machine),
            3 => self.simulation.start(machine),
            4 if self.cut.is_none() => self.cut = Some((machine, self.simulation.cut_off(machine))),
            5 => {
                self.failing.insert(machine);
                self.simulation.set_apps(machine, false);
            }
            _ => self.simulation.kill(machine),
        }
    }

    fn is_there(&self, machine: usize) -> bool {
        self.simulation.goes_on(machine) && self.cut.as_ref().is_none_or(|(cut, _)| *cut != machine)
    }

    /// Why the DNS record is wrong about a machine, as the nodes tell it.
    fn reason(statuses: &[Status], machine: usize, is_healthy: bool) -> String {
        let name = node_name(machine).to_string();
        let deciding = || statuses.iter().filter(|status| status.quorum);
        let members = || deciding().flat_map(|status| &status.members).filter(|member| member.name == name);
        let mut are_up =
            members().map(|it| !matches!(&*it.state, "down" | "left") && it.apps.iter().any(|app| app.state == "up"));
        match deciding().flat_map(|status| &status.holds).find(|hold| hold.member == name) {
            _ if deciding().next().is_none() => "no-majority".into(),
            Some(hold) => format!("gate-{}", hold.reason),
            None if members().next().is_none() => "never-met".into(),
            None if are_up.any(|is_up| is_up != is_healthy) => "not-noticed".into(),
            None => "not-written".into(),
        }
    }

    /// Lets time pass, and prints each change of what is right or wrong about a machine.
    fn watch(&mut self, seconds: u64) {
        let www = AppName::new("www").expect("letters");
        let end = self.simulation.elapsed() + Duration::from_secs(seconds);
        while self.simulation.elapsed() < end {
            let there = (0..self.simulation.len()).filter(|machine| self.is_there(*machine));
            let nodes: Vec<_> = there.filter_map(|machine| self.simulation.node(machine)).collect();
            let statuses = std::cell::LazyCell::new(|| nodes.iter().map(|node| node.status()).collect::<Vec<_>>());
            for machine in 0..self.simulation.len() {
                let is_healthy = self.is_there(machine) && !self.failing.contains(&machine);
                let is_in = self.simulation.record(&www).is_some_and(|record| record.contains(&node_name(machine)));
                let state = match (is_healthy, is_in) {
                    (true, false) => format!("missing:{}", Self::reason(&statuses, machine, true)),
                    (false, true) => format!("dead:{}", Self::reason(&statuses, machine, false)),
                    _ => "right".into(),
                };
                if state != self.printed[machine] {
                    println!("at {} {machine} {state}", self.simulation.elapsed().as_secs_f64());
                    self.printed[machine] = state;
                }
            }
            self.simulation.run(LOOK);
        }
    }
}

fn live(seed: u64) -> Simulation {
    let mut rng = StdRng::seed_from_u64(seed);
    let count = rng.random_range(3..=7);
    let mut simulation = Simulation::new(seed, System::Picored, Template::website(), count);
    for _ in 0..count {
        simulation.add();
        simulation.run(LOOK);
    }
    simulation.run(Duration::from_secs(40));
    let mut history = History { simulation, failing: BTreeSet::new(), cut: None, printed: vec!["right".into(); count] };
    for _ in 0..rng.random_range(3..9) {
        let machine = rng.random_range(0..count);
        if !history.repair(machine) {
            history.harm(machine, &mut rng);
        }
        // A leave is over by then in every build.
        history.watch(rng.random_range(7..40));
    }
    history.simulation.set_loss(0.0);
    for machine in 0..count {
        history.repair(machine);
    }
    history.watch(100);
    history.simulation
}

fn main() {
    let numbers: Vec<u64> = std::env::args().skip(1).map(|it| it.parse().expect("a number")).collect();
    let [first, last] = numbers[..] else { panic!("usage: histories FIRST LAST") };
    for seed in first..=last {
        let simulation = live(seed);
        let (report, mut hasher) = (simulation.report(), DefaultHasher::new());
        let trace: Vec<_> = simulation.lines().map(ToString::to_string).collect();
        (&trace, report.packets.bytes).hash(&mut hasher);
        let (end, wrong) = (simulation.elapsed().as_secs_f64(), report.wrong_removals() + report.dead_restored);
        println!("end {end} {seed} {wrong} {:x}", hasher.finish());
        if first == last {
            println!("{}", trace.join("\n"));
        }
    }
}
