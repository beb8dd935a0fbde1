//! The shell's part in turns: rolling actions, and the callers of `picored maintenance run`.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

use picored_core::config::Handler;
use picored_core::node::{Input, Invocation, TurnRequest};
use picored_core::protocol::node_state::ShortDigest;
use picored_core::types::event::RunEnd;
use picored_core::types::status::{TurnProgress, TurnStep};
use picored_core::types::tag::Text;
use picored_core::types::time::Instant;
use rand::RngExt;

use super::Simulation;
use crate::machine::Arrival;
use crate::measure::Truth;
use crate::trace::What;

/// How often a caller asks the daemon.
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// A caller gives up when the daemon has been away for this long.
const MAX_DAEMON_ABSENCE: Duration = Duration::from_secs(120);
/// How long a rolling action or a command takes. The applications do not answer meanwhile.
pub(super) const WORK_TAKES: Duration = Duration::from_secs(4);
/// How long a machine takes from the command that reboots it until it is up again.
const REBOOT_TAKES: Duration = Duration::from_secs(40);
/// For how many seconds a crashing release runs, and how many it takes to restart. The default checks miss the shortest
/// crashes.
const UPTIME: Range<u64> = 20..90;
const DOWNTIME: Range<u64> = 5..20;

/// What the command of a `picored maintenance run` does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Command {
    /// It restarts the applications, which also repairs them.
    Restart,
    /// It exits with an error.
    Fail,
    /// It succeeds, but the applications no longer answer.
    Break,
    /// With `--reboot`: it stops the daemon, and the machine boots again.
    Reboot,
    /// The same without stopping the daemon first.
    Reset,
    /// With `--reboot`: the machine goes down and stays down.
    Halt,
    /// With `--reboot`: it succeeds, but nothing happens.
    SkipReboot,
    /// It does nothing, and never ends.
    Hang,
}

impl Command {
    const fn is_reboot(self) -> bool {
        !matches!(self, Self::Restart | Self::Fail | Self::Break | Self::Hang)
    }
}

/// One `picored maintenance run`.
#[derive(Debug)]
pub struct Caller {
    /// The machine that it runs on.
    pub machine: usize,
    command: Command,
    /// The boot of the machine that it belongs to.
    boots: u64,
    step: TurnStep,
    answered: Instant,
    /// When its command started.
    pub started: Option<Instant>,
    /// What it last said that it waits for.
    pub shown: String,
    /// How it has ended.
    pub exit: Option<Result<(), String>>,
}

/// When a rolling handler calls its action.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Calls {
    /// Once for each write of a value, like `on-change`.
    #[default]
    OnChange,
    /// In every run, with the values as arguments.
    Always,
    /// In every run, with arguments that never repeat.
    AlwaysDifferent,
}

/// The work that turns are for.
#[derive(Debug, Default)]
pub struct Turns {
    /// The values with which a rolling action succeeds, but breaks the applications.
    pub bad_releases: BTreeSet<Text>,
    /// The values that break the applications as soon as they have visitors.
    pub fragile_releases: BTreeSet<Text>,
    /// The machines that have such a release, and have had no visitors yet.
    fragile: BTreeSet<usize>,
    /// The values with which the applications crash now and then, whatever the load.
    pub crashing_releases: BTreeSet<Text>,
    /// The machines that have such a release, each with the time of its next crash or restart.
    crashing: BTreeMap<usize, Instant>,
    /// When rolling handlers call their action.
    pub calls: Calls,
    /// The callers so far.
    pub callers: Vec<Caller>,
    /// The machine and the job of each action or command that has started: the values, or the name of the command.
    pub started: Vec<(usize, String)>,
}

/// The next step of a caller or of its command.
pub(crate) enum CallerStep {
    Poll,
    EndCommand,
    Boot,
}

/// The values that a run deploys.
fn release(run: &Invocation) -> String {
    Vec::from_iter(run.snapshot.values.values().map(|value| value.text.to_string())).join(" ")
}

impl Simulation {
    /// Starts `picored maintenance run`. Returns its index in [`Turns::callers`].
    pub fn run_in_turn(&mut self, machine: usize, command: Command) -> usize {
        self.fault(Some(machine), format!("is told to run {command:?} in a turn"));
        let (caller, boots) = (self.turns.callers.len(), self.machines[machine].boots);
        let (step, answered, shown) = (TurnStep::Request, self.now, String::new());
        self.turns.callers.push(Caller { machine, command, boots, step, answered, started: None, shown, exit: None });
        self.poll(caller);
        caller
    }

    /// SIGKILL for a caller. Its command goes on.
    pub fn kill_caller(&mut self, caller: usize) {
        self.fault(Some(self.turns.callers[caller].machine), format!("caller {caller} is killed"));
        self.turns.callers[caller].exit.get_or_insert(Err("killed".into()));
    }

    /// SIGINT for a caller. One that has not started its command withdraws its request.
    pub fn interrupt_caller(&mut self, caller: usize) {
        self.fault(Some(self.turns.callers[caller].machine), format!("caller {caller} is interrupted"));
        if self.turns.callers[caller].exit.is_none() && self.turns.callers[caller].started.is_none() {
            self.request_turn(caller, TurnStep::Cancel);
        }
        self.turns.callers[caller].exit.get_or_insert(Err("interrupted".into()));
    }

    pub(super) fn advance_caller(&mut self, caller: usize, step: &CallerStep) {
        let Caller { machine, boots, .. } = self.turns.callers[caller];
        let has_rebooted = boots != self.machines[machine].boots;
        match step {
            CallerStep::Boot if !self.runs(machine) => self.start(machine),
            CallerStep::Boot => {}
            _ if has_rebooted => drop(self.turns.callers[caller].exit.get_or_insert(Err("rebooted".into()))),
            CallerStep::Poll => self.poll(caller),
            CallerStep::EndCommand => self.end_command(caller),
        }
    }

    /// Sends one request. There is no answer while the daemon is down or stands still.
    fn request_turn(&mut self, caller: usize, step: TurnStep) -> Option<TurnProgress> {
        let Caller { machine, command, .. } = self.turns.callers[caller];
        let request =
            TurnRequest { caller: caller as u64, job: format!("{command:?}"), is_reboot: command.is_reboot(), step };
        self.oracle.turns.on_request(self.now, machine);
        self.goes_on(machine).then(|| self.with_node(machine, |node, now| node.request_turn(now, &request)))
    }

    fn poll(&mut self, index: usize) {
        if self.turns.callers[index].exit.is_some() {
            return;
        }
        let progress = self.request_turn(index, self.turns.callers[index].step.clone());
        let caller = &mut self.turns.callers[index];
        caller.answered = if progress.is_some() { self.now } else { caller.answered };
        match progress {
            _ if caller.step == TurnStep::Running => {}
            _ if caller.step == TurnStep::Succeeded && caller.command.is_reboot() => caller.exit = Some(Ok(())),
            Some(TurnProgress::Pending(text)) => caller.shown = text,
            Some(TurnProgress::Granted | TurnProgress::Done) if caller.started.is_none() => self.start_command(index),
            Some(TurnProgress::Granted | TurnProgress::Done) => caller.exit = Some(Ok(())),
            Some(TurnProgress::Failed(reason)) => caller.exit = Some(Err(reason)),
            None if self.now.since(caller.answered) >= MAX_DAEMON_ABSENCE => {
                caller.exit = Some(Err("no daemon".into()));
            }
            None => {}
        }
        self.arrivals.push(self.now + POLL_INTERVAL, Arrival::Caller(index, CallerStep::Poll));
    }

    fn start_command(&mut self, index: usize) {
        let caller = &mut self.turns.callers[index];
        (caller.started, caller.step) = (Some(self.now), TurnStep::Running);
        let (machine, command) = (caller.machine, caller.command);
        self.start_work(machine, format!("{command:?}"), command.is_reboot());
        if command == Command::Hang {
            return;
        }
        self.machines[machine].runs_command = true;
        self.arrivals.push(self.now + WORK_TAKES, Arrival::Caller(index, CallerStep::EndCommand));
        if matches!(command, Command::Reboot | Command::Halt) && self.goes_on(machine) {
            self.turns.callers[index].step = TurnStep::Succeeded;
            self.poll(index);
            self.stop(machine);
        }
    }

    fn end_command(&mut self, index: usize) {
        let Caller { machine, command, .. } = self.turns.callers[index];
        self.fault(Some(machine), format!("{command:?} ends"));
        self.turns.callers[index].step =
            if command == Command::Fail { TurnStep::Failed("exit status 1".into()) } else { TurnStep::Succeeded };
        let state = &mut self.machines[machine];
        state.runs_command = false;
        match command {
            Command::Restart | Command::Break => {
                state.is_broken = command == Command::Break;
                self.oracle.turns.on_work_done(self.now, machine);
            }
            Command::Fail | Command::SkipReboot | Command::Hang => {}
            Command::Halt => self.power_off(machine),
            Command::Reboot | Command::Reset => {
                self.power_off(machine);
                self.arrivals.push(self.now + REBOOT_TAKES, Arrival::Caller(index, CallerStep::Boot));
            }
        }
    }

    fn start_work(&mut self, machine: usize, job: String, is_reboot: bool) {
        let truth = Truth { now: self.now, machines: &self.machines, network: &self.network };
        let records = self.measures.records();
        let violations = self.oracle.on_work(&truth, records, machine, (&job, is_reboot));
        self.change(Some(machine), format!("starts {job} in its turn"));
        violations.into_iter().for_each(|violation| self.note(Some(machine), What::Broken(violation)));
        self.turns.started.push((machine, job));
    }

    /// The call of the rolling action that this run would make.
    fn rolling_call(&self, run: &Invocation) -> ShortDigest {
        let unique = (self.turns.calls == Calls::AlwaysDifferent).then(|| run.delivery.id.to_string());
        ShortDigest::of_call("deploy", &Vec::from_iter(unique.into_iter().chain([release(run)])))
    }

    /// Whether this run calls a rolling action that needs the turn.
    pub(super) fn calls_rolling_action(&mut self, machine: usize, handler: &Handler, run: &Invocation) -> bool {
        if !self.template.turns.is_rolling(handler) {
            return false;
        }
        let applied = self.machines[machine].disk.applied.get(&handler.name);
        let is_new = applied.is_none_or(|before| before.values != run.snapshot.values);
        let calls = !run.snapshot.values.is_empty() && (is_new || self.turns.calls != Calls::OnChange);
        let needs_turn = calls && (run.has_turn || !run.done_calls.contains(&self.rolling_call(run)));
        self.oracle.turns.on_run(machine, needs_turn && !is_new);
        needs_turn
    }

    pub(super) fn start_rolling_action(&mut self, machine: usize, run: &Invocation) {
        let truth = Truth { now: self.now, machines: &self.machines, network: &self.network };
        for violation in self.oracle.on_action(&truth, machine, &release(run)) {
            self.note(Some(machine), What::Broken(violation));
        }
        self.start_work(machine, release(run), false);
        self.machines[machine].runs_action = true;
    }

    /// Breaks the machines with a fragile release that a record has now.
    pub(super) fn visit_fragile_releases(&mut self) {
        let is_visited =
            |it: &usize| self.measures.records().values().any(|set| set.contains(&self.machines[*it].name));
        for machine in Vec::from_iter(self.turns.fragile.extract_if(.., is_visited)) {
            self.change(Some(machine), "its release fails under traffic");
            self.machines[machine].is_broken = true;
        }
    }

    /// Lets the applications of `machine` crash now and then, until it gets another release.
    pub fn start_crashing(&mut self, machine: usize) {
        let seconds = if self.machines[machine].has_crashed { DOWNTIME } else { UPTIME };
        let at = self.now + Duration::from_secs(self.rng.random_range(seconds));
        self.turns.crashing.insert(machine, at);
        self.arrivals.push(at, Arrival::Crash(machine));
    }

    pub(super) fn advance_crashes(&mut self, machine: usize) {
        if self.turns.crashing.get(&machine).is_some_and(|at| *at <= self.now) {
            let crashes = !self.machines[machine].has_crashed;
            self.change(Some(machine), if crashes { "its release crashes" } else { "its release has restarted" });
            self.machines[machine].has_crashed = crashes;
            self.start_crashing(machine);
        }
    }

    pub(super) fn end_rolling_action(&mut self, machine: usize, run: &Invocation, end: &RunEnd) {
        self.change(Some(machine), format!("its rolling action ends: {}", end.word()));
        let state = &mut self.machines[machine];
        state.runs_action = false;
        if matches!(end, RunEnd::Done { .. }) {
            let is_among =
                |releases: &BTreeSet<Text>| run.snapshot.values.values().any(|it| releases.contains(&it.text));
            (state.is_broken, state.has_crashed) = (is_among(&self.turns.bad_releases), false);
            self.oracle.turns.on_work_done(self.now, machine);
            let is_fragile = is_among(&self.turns.fragile_releases);
            _ = if is_fragile { self.turns.fragile.insert(machine) } else { self.turns.fragile.remove(&machine) };
            self.turns.crashing.remove(&machine);
            if is_among(&self.turns.crashing_releases) {
                self.start_crashing(machine);
            }
            let (handler, calls) = (run.delivery.key.handler.clone(), vec![self.rolling_call(run)]);
            self.tell(machine, Input::RollingCallsDone { handler, calls });
        }
    }
}
