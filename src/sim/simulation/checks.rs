//! The answers to health checks: of a node's own applications, of observers, and of the witness.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;

use picored_core::config::App;
use picored_core::node::Input;
use picored_core::types::failure::Failure;
use picored_core::types::name::AppName;
use rand::RngExt;

use super::Simulation;

/// How long a check takes that gets an answer without waiting in a queue.
const GOOD_CHECK: Duration = Duration::from_millis(5);

/// Faults of single checks, beyond [`Simulation::set_apps`] and [`Simulation::set_hidden`], and what nodes have checked.
#[derive(Debug, Default)]
pub struct Checks {
    /// Applications whose own checks fail, each with its machine.
    pub failing: BTreeSet<(usize, AppName)>,
    /// Machines whose applications answer every second check.
    pub flapping: BTreeSet<usize>,
    /// Observers that reach no application.
    pub blind: BTreeSet<usize>,
    /// Observers, each with a machine whose applications it does not reach.
    pub unreached: BTreeSet<(usize, usize)>,
    /// Published addresses that no observer reaches.
    pub broken: BTreeSet<IpAddr>,
    /// Machines that do not reach the witness.
    pub unwitnessed: BTreeSet<usize>,
    /// How many checks of its own applications each machine has started.
    pub started: BTreeMap<usize, u64>,
    /// The checks that nodes have cancelled: the machine and the check's number.
    pub cancelled: Vec<(usize, u64)>,
    /// How often the witness was asked.
    pub witness_requests: u64,
}

impl Simulation {
    pub(super) fn check(&mut self, machine: usize, number: u64, app: &App) {
        *self.checks.started.entry(machine).or_default() += 1;
        self.machines[machine].app_answers ^= self.checks.flapping.contains(&machine);
        let is_good = self.machines[machine].serves() && !self.checks.failing.contains(&(machine, app.name.clone()));
        self.serve_check((machine, machine), number, app, is_good);
    }

    pub(super) fn ask_witness(&mut self, machine: usize, number: u64, witness: &App) {
        self.checks.witness_requests += 1;
        let answers = !self.checks.unwitnessed.contains(&machine) && !self.machines[machine].is_offline;
        self.answer_check(machine, number, witness, answers);
    }

    pub(super) fn observe(&mut self, observer: usize, number: u64, app: &App) {
        let Some(subject) = app.publish.iter().find_map(|address| self.publishers.get(address)).copied() else {
            return self.answer_check(observer, number, app, false);
        };
        let (checks, machine) = (&self.checks, &self.machines[subject]);
        let is_routed = |address: &IpAddr| machine.has_address(address) && !checks.broken.contains(address);
        let is_good = machine.is_reached()
            && app.publish.iter().any(is_routed)
            && !checks.blind.contains(&observer)
            && !checks.unreached.contains(&(observer, subject));
        self.serve_check((observer, subject), number, app, is_good);
    }

    /// Treats a check like a visit to `subject`.
    fn serve_check(&mut self, (checker, subject): (usize, usize), number: u64, app: &App, is_answered: bool) {
        let server = &self.machines[subject];
        let wait = GOOD_CHECK + Duration::from_secs_f64(server.load.queue);
        let (took, result) = if server.refuses {
            (GOOD_CHECK, Err(Failure::refused()))
        } else if !is_answered || wait > app.timeout {
            (app.timeout, Err(Failure::timeout("timed out".into())))
        } else if server.load.errors > 0.0 && self.rng.random_bool(server.load.errors) {
            (wait, Err("status 502".into()))
        } else {
            (wait, Ok(()))
        };
        self.oracle.on_check(self.now, (checker, subject), &app.name, result.is_ok());
        self.schedule_input(checker, took, Input::CheckDone { number, result });
    }

    fn answer_check(&mut self, machine: usize, number: u64, app: &App, is_good: bool) {
        let (took, result) =
            if is_good { (GOOD_CHECK, Ok(())) } else { (app.timeout, Err(Failure::timeout("timed out".into()))) };
        self.schedule_input(machine, took, Input::CheckDone { number, result });
    }
}
