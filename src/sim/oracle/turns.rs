//! Judges the start of each turn's work, and says when a turn is a cause for a removal.
//!
//! A server counts as holding a turn from the start of its work until that has succeeded, its check has passed, and
//! `healthy_for` is over. Before that, only an operator or the loss of its disk ends the turn. The check need not pass if it
//! failed before the work, or fails on the other servers too. A server that catches up holds no turn after its work.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use picored_core::config::{App, Mode};
use picored_core::types::name::AppName;
use picored_core::types::status::TurnPhase;
use picored_core::types::time::Instant;

use super::Oracle;
use super::invariant::{Invariant, Violation};
use crate::machine::Machine;
use crate::measure::Truth;
use crate::provider::Sets;
use crate::template::Template;

/// For how long after its last request a node may still serve a caller.
const CALLER_LINGERS: Duration = Duration::from_secs(4);
const FOREVER: Instant = Instant::from_origin(Duration::MAX);

struct Holder {
    job: String,
    is_reboot: bool,
    /// When the work succeeded.
    done: Option<Instant>,
    /// The applications that were healthy before the work, each with whether its check has passed since.
    baseline: BTreeMap<AppName, bool>,
    /// Whether it has missed this deploy.
    is_catching_up: bool,
}

/// The last work of a machine.
struct LastWork {
    job: String,
    started: Instant,
    /// The applications that it can be blamed for.
    baseline: Vec<AppName>,
}

/// The checks of an application by its own server.
#[derive(Default)]
struct Health {
    /// How many of the latest ones have passed, or have failed.
    passes: u32,
    failures: u32,
    /// The last one after which the server could still call it up.
    up_at: Option<Instant>,
    /// Since when the server must call it down.
    down_since: Option<Instant>,
    /// The last failed check, also of an observer.
    failed_at: Option<Instant>,
    rise: u32,
}

#[derive(Default)]
pub(crate) struct Turns {
    holders: BTreeMap<usize, Holder>,
    /// The machines that were forgotten in their turn. They hold nobody back, but may return and prove their job.
    forgotten: BTreeMap<usize, Holder>,
    last_work: BTreeMap<usize, LastWork>,
    /// The machines whose handler waits for a turn, although it owes no value.
    repeating: BTreeSet<usize>,
    /// The jobs with which a turn has ended well.
    proven: BTreeSet<String>,
    health: BTreeMap<(usize, AppName), Health>,
    requested: BTreeMap<usize, Instant>,
    /// The machines that are still in the turn of earlier work, or in one from their disk.
    continued: BTreeSet<usize>,
    /// Until when each machine is drained for work that was asked for.
    drained: BTreeMap<usize, Instant>,
    /// Until when each machine lacks a deploy that it may have missed while it was off.
    behind: BTreeMap<usize, Instant>,
}

/// Whether a rolling action of `machine` has not run with the values that any machine has.
fn owes_action(template: &Template, truth: &Truth<'_>, machine: &Machine) -> bool {
    machine.handlers.iter().filter(|handler| template.turns.is_rolling(handler)).any(|handler| {
        handler.values.iter().any(|key| {
            let applied = machine.disk.applied.get(&handler.name).and_then(|snapshot| snapshot.values.get(key));
            let current = |it: &Machine| Some(it.program.as_ref()?.node()?.status().values);
            let stored = truth.machines.iter().filter_map(|it| it.disk.values.value(key)).map(|it| it.revision);
            let running = truth.machines.iter().filter_map(current).flatten().filter(|it| it.key == *key);
            let mut revisions = stored.chain(running.map(|it| it.revision));
            revisions.any(|revision| applied.is_none_or(|it| it.revision != revision))
        })
    })
}

fn end(times: &mut BTreeMap<usize, Instant>, machine: usize, now: Instant) {
    times.entry(machine).and_modify(|until| *until = now.min(*until));
}

impl Turns {
    pub(crate) fn on_request(&mut self, now: Instant, machine: usize) {
        self.requested.insert(machine, now);
    }

    pub(crate) fn on_work_done(&mut self, now: Instant, machine: usize) {
        if let Some(holder) = self.worker(machine) {
            holder.done = Some(now);
            holder.baseline.values_mut().for_each(|has_passed| *has_passed = false);
        }
    }

    /// The unfinished work of `machine`, whether or not it still holds a turn.
    fn worker(&mut self, machine: usize) -> Option<&mut Holder> {
        self.holders.get_mut(&machine).or(self.forgotten.get_mut(&machine))
    }

    pub(crate) fn on_reboot(&mut self, now: Instant, machine: usize) {
        if self.worker(machine).is_some_and(|holder| holder.is_reboot && holder.done.is_none()) {
            self.on_work_done(now, machine);
        }
    }

    /// Records that an operator has freed the turn of `machine`, or that its disk is lost.
    pub(crate) fn free(&mut self, machine: usize) {
        self.holders.remove(&machine);
        self.forgotten.remove(&machine);
        self.last_work.entry(machine).and_modify(|work| work.baseline.clear());
    }

    /// Records that an operator has forgotten `machine`.
    pub(crate) fn forget(&mut self, machine: usize) {
        let holder = self.holders.remove(&machine);
        self.free(machine);
        self.forgotten.extend(holder.map(|holder| (machine, holder)));
    }

    /// Records whether the latest run of a rolling handler has asked for a turn.
    pub(crate) fn on_run(&mut self, machine: usize, is_repeating: bool) {
        _ = if is_repeating { self.repeating.insert(machine) } else { self.repeating.remove(&machine) };
    }

    pub(super) fn on_failed_check(&mut self, now: Instant, machine: usize, app: &AppName) {
        self.health.entry((machine, app.clone())).or_default().failed_at = Some(now);
    }

    /// Whether `machine` must call `app` up. The result of the latest check may not have reached it.
    pub(super) fn is_steady(&self, machine: usize, app: &AppName) -> bool {
        self.health.get(&(machine, app.clone())).is_some_and(|health| health.passes > health.rise)
    }

    /// The machines that were healthy when they began `job` after `since`, each with the time from which it is down.
    pub(super) fn victims(&self, job: &str, since: Instant) -> impl Iterator<Item = (usize, Instant)> {
        let reached = self.last_work.iter().filter(move |(_, work)| work.job == job && work.started >= since);
        reached.filter_map(|(machine, work)| {
            Some((
                *machine,
                work.baseline.iter().find_map(|app| self.health.get(&(*machine, app.clone()))?.down_since)?,
            ))
        })
    }

    /// Whether `machine` has `job` already, or is being repaired.
    pub(super) fn is_affected(&self, machine: usize, job: &str) -> bool {
        self.continued.contains(&machine) || self.last_work.get(&machine).is_some_and(|work| work.job == job)
    }

    pub(super) fn on_check(&mut self, now: Instant, machine: usize, app: &App, is_good: bool) {
        let health = self.health.entry((machine, app.name.clone())).or_default();
        (health.passes, health.failures) = if is_good { (health.passes + 1, 0) } else { (0, health.failures + 1) };
        health.up_at = if health.failures < app.fall { Some(now) } else { health.up_at };
        (health.down_since, health.rise) =
            (health.down_since.or(Some(now)).filter(|_| health.failures >= app.fall), app.rise);
        // A replica ends its turn with a failed check.
        let is_enough = is_good || app.selection.mode == Mode::Primary;
        if let Some(has_passed) = self.worker(machine).and_then(|holder| holder.baseline.get_mut(&app.name)) {
            *has_passed |= is_enough;
        }
    }

    /// Until when a turn, or a missed deploy, is a reason to remove `machine`.
    pub(super) fn out_until(&self, machine: usize) -> Option<Instant> {
        self.drained.get(&machine).max(self.behind.get(&machine)).copied()
    }
}

impl Oracle {
    /// Records that a program starts on `machine`.
    pub(crate) fn on_turn_start(&mut self, truth: &Truth<'_>, machine: usize) {
        if truth.machines[machine].disk.turns.own.is_some() {
            self.turns.drained.insert(machine, FOREVER);
            self.turns.continued.insert(machine);
        } else {
            self.turns.continued.remove(&machine);
            end(&mut self.turns.drained, machine, truth.now);
        }
        if owes_action(&self.template, truth, &truth.machines[machine]) {
            self.turns.behind.insert(machine, FOREVER);
        }
    }

    /// Records that a value was set. The nodes without a leader may still be arriving.
    pub(crate) fn on_set(&mut self, truth: &Truth<'_>) {
        for (number, machine) in truth.machines.iter().enumerate() {
            let node = machine.program.as_ref().and_then(|program| program.node());
            let has_arrived = node.is_some_and(|node| node.is_ready() && node.has_quorum(truth.now));
            if !has_arrived && owes_action(&self.template, truth, machine) {
                self.turns.behind.insert(number, FOREVER);
            }
        }
    }

    /// Records that a run of an action has ended.
    pub(crate) fn on_action_end(&mut self, truth: &Truth<'_>, machine: usize) {
        self.turns.holders.retain(|holder, it| *holder != machine || !it.is_catching_up || it.done.is_some());
        if self.turns.behind.get(&machine) == Some(&FOREVER)
            && !owes_action(&self.template, truth, &truth.machines[machine])
        {
            end(&mut self.turns.behind, machine, truth.now);
        }
    }

    /// Records the phase that a node reports. A drain is a cause only if some work asks for it.
    pub(crate) fn on_turn_phase(&mut self, truth: &Truth<'_>, machine: usize, phase: Option<TurnPhase>) {
        let has_caller = self.turns.requested.get(&machine).is_some_and(|at| truth.now.since(*at) <= CALLER_LINGERS);
        if !phase.is_some_and(TurnPhase::is_open) {
            self.turns.continued.remove(&machine);
        } else if phase == Some(TurnPhase::Failed) {
            self.turns.continued.insert(machine);
        }
        if !phase.is_some_and(TurnPhase::is_maintenance) {
            end(&mut self.turns.drained, machine, truth.now);
        } else if self.turns.continued.contains(&machine)
            || self.turns.repeating.contains(&machine)
            || has_caller
            || owes_action(&self.template, truth, &truth.machines[machine])
        {
            self.turns.drained.insert(machine, FOREVER);
        }
    }

    /// Ends the turns whose work has proven itself by now.
    pub(crate) fn end_finished_turns(&mut self, truth: &Truth<'_>) {
        let rules = &self.template.turns;
        let Turns { holders, forgotten, proven, health, .. } = &mut self.turns;
        let is_over = |number: &usize, it: &mut Holder| {
            let Some(done) = it.done else { return false };
            let has_failed = |other: usize, app: &AppName| {
                health.get(&(other, app.clone())).is_some_and(|it| it.failed_at >= Some(done))
            };
            let is_shared = |app| (0..truth.machines.len()).any(|other| other != *number && has_failed(other, app));
            let is_excused =
                |app| truth.now.since(done) >= rules.recover_within && (it.is_catching_up || is_shared(app));
            it.baseline.iter().all(|(app, has_passed)| *has_passed || is_excused(app))
                && truth.now.since(done) >= rules.healthy_for
        };
        proven.extend(holders.extract_if(.., is_over).map(|(_, holder)| holder.job));
        proven.extend(forgotten.extract_if(.., is_over).map(|(_, holder)| holder.job));
    }

    /// Judges an action or a command that starts now.
    pub(crate) fn on_work(
        &mut self,
        truth: &Truth<'_>,
        records: &Sets,
        machine: usize,
        (job, is_reboot): (&str, bool),
    ) -> Vec<Violation> {
        self.end_finished_turns(truth);
        self.turns.forgotten.remove(&machine);

        let (rules, window, own) = (&self.template.turns, self.window(), &truth.machines[machine]);
        let is_healthy = |app: &&App| {
            let failed_at = self.turns.health.get(&(machine, app.name.clone())).and_then(|it| it.failed_at);
            self.turns.is_steady(machine, &app.name)
                && !own.is_hidden
                && failed_at.is_none_or(|at| truth.now.since(at) > window)
        };
        let baseline: Vec<_> = own.apps.iter().filter(is_healthy).map(|app| app.name.clone()).collect();
        let Turns { holders, proven, health, continued, behind, last_work, .. } = &mut self.turns;
        let is_repair = holders.remove(&machine).is_some();
        let is_catching_up = behind.get(&machine) == Some(&FOREVER) && last_work.values().any(|work| work.job == job);
        let blamed = if is_catching_up { Vec::new() } else { baseline.clone() };
        last_work.insert(machine, LastWork { job: job.into(), started: truth.now, baseline: blamed });
        let mut violations = Vec::new();
        let share = (truth.machines.len() as f64 * rules.together_ratio) as usize;
        // A server may keep its turn for longer than it has to, or fail after it, and get new work in that turn.
        let is_continued = !continued.insert(machine);
        let is_running = |other: &&usize| truth.machines[**other].runs_action || truth.machines[**other].runs_command;
        let (rivals, may_share) = match is_repair || is_continued {
            true => (holders.keys().filter(is_running).count(), true),
            false => (holders.len(), proven.contains(job)),
        };
        if rivals >= if may_share { share.max(1) } else { 1 } {
            let others: Vec<_> = holders.keys().map(|other| truth.machines[*other].name.as_str()).collect();
            violations.push(Invariant::TurnLimit.broken(format!("{} starts {job} beside {others:?}", own.name)));
        }
        for app in &own.apps {
            let health = |machine: usize| health.get(&(machine, app.name.clone()));
            let has_app = |(other, it): &(usize, &Machine)| {
                *other != machine && !it.is_removed && it.apps.iter().any(|it| it.name == app.name)
            };
            let others: Vec<_> = truth.machines.iter().enumerate().filter(has_app).map(|(other, _)| other).collect();
            // The result of the latest check may not have reached the node.
            if others.is_empty() || health(machine).is_none_or(|it| it.passes <= app.rise) {
                continue;
            }
            let is_published = records.get(&app.name).is_some_and(|record| record.contains(&own.name));
            if is_published {
                violations.push(Invariant::TurnDrained.broken(format!("{} starts {job} in DNS", own.name)));
            }
            let may_be_up = |other: &usize| {
                let up_at = health(*other).and_then(|it| it.up_at);
                !holders.contains_key(other) && up_at.is_some_and(|at| truth.now.since(at) <= app.interval + window)
            };
            // A server that waits for its repair, or has restarted in its turn, is out of service already.
            if (is_published || !is_repair && !is_continued) && !others.iter().any(may_be_up) {
                let text = format!("{} starts {job} as the last healthy server of {}", own.name, app.name);
                violations.push(Invariant::TurnCover.broken(text));
            }
        }
        let baseline = baseline.into_iter().map(|app| (app, false)).collect();
        holders.insert(machine, Holder { job: job.into(), is_reboot, done: None, baseline, is_catching_up });
        violations
    }
}
