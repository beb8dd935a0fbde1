//! A whole simulation as a value: how many machines, which network, what goes wrong and when. `picored sim` builds one
//! from its command line.

use std::time::Duration;

use crate::network::{Conditions, CutId};
use crate::program::System;
use crate::report::Report;
use crate::simulation::Simulation;
use crate::template::Template;

/// A simulation to run.
#[derive(Clone, Debug)]
pub struct Scenario {
    /// The seed of all randomness.
    pub seed: u64,
    /// The program that the machines run.
    pub system: System,
    /// The config of the machines.
    pub template: Template,
    /// How many machines there are, at least 1.
    pub nodes: usize,
    /// The time between the starts of two machines.
    pub stagger: Duration,
    /// The network.
    pub conditions: Conditions,
    /// How long the simulation lasts.
    pub length: Duration,
    /// The faults.
    pub faults: Vec<Fault>,
}

/// A fault that may last for a while.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Fault {
    /// When it starts, from the start of the simulation.
    pub from: Duration,
    /// When it ends. `None` means never.
    pub until: Option<Duration>,
    /// The kind of fault.
    pub kind: FaultKind,
}

/// The kinds of faults. Machines are numbered from 0.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FaultKind {
    /// The machine's program is killed, and started again at the end.
    Kill(usize),
    /// The machine's program stands still.
    Pause(usize),
    /// The machine's datagrams take this much longer, each way.
    Slow(usize, Duration),
    /// The machine's applications do not answer.
    Apps(usize),
    /// The network splits into groups of these sizes, in the order of the machines.
    Partition(Vec<usize>),
}

/// Why a simulation is impossible.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ScenarioError {
    /// There is no machine with this number, counted from 0.
    NoMachine(usize),
    /// The groups of a partition have this many machines in total, but the simulation has another number.
    Groups(usize),
    /// The fault starts after the end of the simulation, or ends before it starts.
    Time(Fault),
    /// The fault would hit a machine before that machine has started.
    TooEarly(usize, Duration),
}

/// How far a simulation has come.
#[derive(Clone, Copy, Debug)]
pub struct Progress {
    /// The simulated time so far.
    pub elapsed: Duration,
    /// The simulated time in total.
    pub length: Duration,
    /// How many false verdicts there were so far.
    pub false_downs: u64,
}

/// The start or the end of a fault.
enum Transition {
    Begin(usize),
    End(usize),
}

impl Scenario {
    /// Checks whether the faults fit the machines and the time.
    ///
    /// # Errors
    /// The first fault that does not.
    pub fn check(&self) -> Result<(), ScenarioError> {
        for fault in &self.faults {
            match &fault.kind {
                FaultKind::Kill(machine)
                | FaultKind::Pause(machine)
                | FaultKind::Apps(machine)
                | FaultKind::Slow(machine, _)
                    if *machine >= self.nodes =>
                {
                    return Err(ScenarioError::NoMachine(*machine));
                }
                FaultKind::Partition(groups) if groups.iter().sum::<usize>() != self.nodes => {
                    return Err(ScenarioError::Groups(groups.iter().sum()));
                }
                _ => {}
            }
            if let FaultKind::Kill(machine) | FaultKind::Pause(machine) | FaultKind::Apps(machine) = fault.kind
                && fault.from < self.starts(machine)
            {
                return Err(ScenarioError::TooEarly(machine, self.starts(machine)));
            }
            if fault.from >= self.length || fault.until.is_some_and(|until| until <= fault.from) {
                return Err(ScenarioError::Time(fault.clone()));
            }
        }
        Ok(())
    }

    /// When a machine is started.
    fn starts(&self, machine: usize) -> Duration {
        self.stagger.saturating_mul(u32::try_from(machine).unwrap_or(u32::MAX))
    }

    /// Runs the simulation, and reports its progress now and then. Returns its figures.
    ///
    /// # Errors
    /// See [`Scenario::check`].
    pub fn run(&self, mut progress: impl FnMut(Progress)) -> Result<(Report, Simulation), ScenarioError> {
        self.check()?;
        let mut simulation = Simulation::new(self.seed, self.system, self.template.clone(), self.nodes);
        simulation.network.conditions = self.conditions.clone();
        let mut transitions: Vec<(Duration, Transition)> = Vec::new();
        for (index, fault) in self.faults.iter().enumerate() {
            transitions.push((fault.from, Transition::Begin(index)));
            transitions.extend(fault.until.map(|until| (until, Transition::End(index))));
        }
        // The sort is stable: of two faults at the same time, the first one in the list happens first.
        transitions.sort_by_key(|(at, _)| *at);
        let mut transitions = transitions.into_iter().peekable();
        let mut cuts: Vec<Vec<CutId>> = vec![Vec::new(); self.faults.len()];
        // The steps are small, since a large cluster takes long for each.
        let step = Duration::from_secs((600 / self.nodes as u64).clamp(1, 60));
        loop {
            let elapsed = simulation.elapsed();
            while simulation.len() < self.nodes && self.starts(simulation.len()) <= elapsed {
                if simulation.add() + 1 == self.nodes {
                    simulation.admit_visitors();
                }
            }
            while let Some((_, transition)) = transitions.next_if(|(at, _)| *at <= elapsed) {
                self.apply(&mut simulation, &transition, &mut cuts);
            }
            if elapsed >= self.length {
                break;
            }
            let start = Some(self.starts(simulation.len())).filter(|_| simulation.len() < self.nodes);
            let transition = transitions.peek().map(|(at, _)| *at);
            let next = [start, transition].into_iter().flatten().fold(self.length.min(elapsed + step), Duration::min);
            simulation.run(next - elapsed);
            let (elapsed, false_downs) = (simulation.elapsed(), simulation.false_downs());
            progress(Progress { elapsed, length: self.length, false_downs });
        }
        Ok((simulation.report(), simulation))
    }

    fn apply(&self, simulation: &mut Simulation, transition: &Transition, cuts: &mut [Vec<CutId>]) {
        let (index, begins) = match transition {
            Transition::Begin(index) => (*index, true),
            Transition::End(index) => (*index, false),
        };
        match (&self.faults[index].kind, begins) {
            // A machine that has not started yet cannot fail.
            (FaultKind::Kill(machine) | FaultKind::Pause(machine), _) if *machine >= simulation.len() => {}
            (FaultKind::Kill(machine), true) => simulation.kill(*machine),
            (FaultKind::Kill(machine), false) => simulation.start(*machine),
            (FaultKind::Pause(machine), true) => simulation.pause(*machine),
            (FaultKind::Pause(machine), false) => simulation.resume(*machine),
            (FaultKind::Apps(machine), begins) if *machine < simulation.len() => simulation.set_apps(*machine, !begins),
            (FaultKind::Apps(_), _) => {}
            (FaultKind::Slow(machine, by), true) => simulation.set_slow(*machine, *by),
            (FaultKind::Slow(machine, _), false) => simulation.set_slow(*machine, Duration::ZERO),
            (FaultKind::Partition(sizes), true) => {
                let mut first = 0;
                let groups: Vec<Vec<usize>> = sizes
                    .iter()
                    .map(|size| {
                        first += size;
                        (first - size..first).collect()
                    })
                    .collect();
                cuts[index] = simulation.partition(&groups);
            }
            (FaultKind::Partition(_), false) => simulation.mend(&std::mem::take(&mut cuts[index])),
        }
    }
}
