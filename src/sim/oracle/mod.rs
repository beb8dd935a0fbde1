//! Judges every removal from a DNS record by the promise in `docs/dns.md`.
//!
//! There is one rule: a removal is right only if it had a [`Cause`] within the last [`CAUSE_WINDOW`]. That time passes
//! only while the removed server is in touch with a majority, because otherwise nobody can know that it has recovered.
//! Causes follow from the faults and from the answers to checks. What a node believes is never a cause.
//!
//! A removal is judged once, when a run first asks for it. A retry or a correction of a late write is the same removal.
//! `stranding` judges what stays in a record, and [`Invariant`] lists the rules of the other features.

mod actions;
mod checks;
mod claims;
mod drift;
mod events;
mod healed;
mod health;
mod history;
mod incidents;
mod invariant;
mod lone;
mod majority;
mod pair;
mod ports;
mod protection;
mod refusing;
mod stranding;
mod turns;
mod work;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use picored_core::config::{Mode, Profile};
use picored_core::types::name::{AppName, HandlerName, NodeName};
use picored_core::types::status::Phase;
use picored_core::types::time::Instant;

use self::actions::Actions;
use self::checks::Checks;
use self::events::Events;
use self::health::Healths;
use self::history::History;
use self::incidents::Incidents;
pub use self::invariant::{Invariant, Violation};
pub use self::protection::judge_protection;
pub use self::stranding::SETTLE_TIME;
use self::stranding::Stranding;
use self::turns::Turns;
use crate::measure::Truth;
use crate::network::UNNOTICED;
use crate::provider::Sets;
use crate::template::{Template, fallback_name};

/// How long after the end of its cause a removal is still right. It covers a run in progress and an election. The `wan`
/// profile has five times as long.
pub const CAUSE_WINDOW: Duration = Duration::from_secs(20);

/// How long a node may act after it has lost its majority: a lease, and some time for the network.
const fn max_lease(profile: Profile) -> Duration {
    Duration::from_secs(if matches!(profile, Profile::Wan) { 31 } else { 4 })
}

/// A documented reason to remove a server from DNS.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Cause {
    /// It was stopped, put into maintenance, drained for a turn, told to leave, or forgotten. A stop is a cause only until the others can
    /// know that the server is back.
    Order,
    /// A majority that reached each other could not reach it for more than three seconds.
    Unreachable,
    /// The other one of two servers could not reach it for that long, and the config lets that one act alone.
    SoleSurvivor,
    /// Its own check failed `fall` times in a row.
    FailedCheck,
    /// The checks of at least two observers failed `fall` times in a row, or two other servers have seen its port close.
    Observers,
    /// It is a backup, and the same run publishes `min_up` servers of a better priority that passed a check.
    Standby,
}

impl Cause {
    /// All causes, in the order in which they are tried.
    pub const ALL: [Self; 6] =
        [Self::Order, Self::Unreachable, Self::SoleSurvivor, Self::FailedCheck, Self::Observers, Self::Standby];

    /// The name in JSON.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Order => "order",
            Self::Unreachable => "unreachable",
            Self::SoleSurvivor => "sole-survivor",
            Self::FailedCheck => "failed-check",
            Self::Observers => "observers",
            Self::Standby => "standby",
        }
    }
}

/// The oracle's verdicts on the removals of one simulation.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Removals {
    /// How many were judged. Each of them is excused or wrong.
    pub judged: u64,
    /// How many had each cause.
    pub causes: BTreeMap<Cause, u64>,
    /// How many had no cause.
    pub wrong: u64,
    /// How many runs removed a server although their node had been without a majority for longer than a lease.
    pub by_minority: u64,
}

impl Removals {
    /// How many had a cause.
    pub fn excused(&self) -> u64 {
        self.causes.values().sum()
    }
}

pub(crate) struct Oracle {
    template: Template,
    history: History,
    /// By application and server, then by the machine that checks.
    checks: BTreeMap<(AppName, usize), BTreeMap<usize, Checks>>,
    /// The published sets of the latest runs.
    wanted: Sets,
    pub(crate) removals: Removals,
    /// How many runs saw a published set that the config rules out.
    pub(crate) illegal_sets: u64,
    stranding: Stranding,
    /// How often the records were judged after faults had settled, and how often one was stranded.
    settled_records: u64,
    stranded_records: u64,
    pub(crate) actions: Actions,
    pub(crate) additions: claims::Additions,
    pub(crate) events: Events,
    pub(crate) healths: Healths,
    pub(crate) incidents: Incidents,
    pub(crate) pair: pair::Pair,
    pub(crate) ports: ports::Ports,
    pub(crate) refusing: refusing::Refusing,
    lone: lone::LoneFailures,
    pub(crate) turns: Turns,
    pub(crate) work: work::Work,
    /// The phases that any node has reported, by handler and sequence number.
    phases: BTreeSet<(HandlerName, u64, Phase)>,
}

impl Oracle {
    pub(crate) fn new(template: &Template) -> Self {
        Self {
            template: template.clone(),
            history: History::new(template.trusts_survivor()),
            checks: BTreeMap::new(),
            wanted: Sets::new(),
            removals: Removals::default(),
            illegal_sets: 0,
            stranding: Stranding::default(),
            settled_records: 0,
            stranded_records: 0,
            actions: Actions::default(),
            additions: claims::Additions::default(),
            events: Events::default(),
            healths: Healths::default(),
            incidents: Incidents::default(),
            pair: pair::Pair::new(template),
            ports: ports::Ports::default(),
            refusing: refusing::Refusing::default(),
            lone: lone::LoneFailures::default(),
            turns: Turns::default(),
            work: work::Work::default(),
            phases: BTreeSet::new(),
        }
    }

    /// Records that a machine or the network has changed.
    pub(crate) fn on_change(&mut self, truth: &Truth<'_>) {
        self.history.record(truth);
        self.actions.on_change(truth);
        self.pair.on_change(truth);
    }

    /// Records that something goes wrong or is repaired now, at a server or at the provider.
    pub(crate) fn on_fault(&mut self, truth: &Truth<'_>) {
        self.stranding.record_fault(truth);
        self.pair.on_change(truth);
    }

    /// Judges the `records` just before a fault or a write. Returns the mistakes.
    pub(crate) fn judge_records(&mut self, truth: &Truth<'_>, records: &Sets) -> Vec<String> {
        (self.settled_records, self.stranded_records) = self.record_counts(truth, records);
        let stranded = self.stranded(truth, records).unwrap_or_default();
        stranded.into_iter().map(|app| format!("the record of {app} has only dead or unreachable servers")).collect()
    }

    /// How often the records were judged and found stranded, including now.
    pub(crate) fn record_counts(&self, truth: &Truth<'_>, records: &Sets) -> (u64, u64) {
        let (settled, stranded) = self.stranded(truth, records).map_or((0, 0), |apps| (1, apps.len() as u64));
        (self.settled_records + settled, self.stranded_records + stranded)
    }

    fn stranded<'a>(&self, truth: &Truth<'_>, records: &'a Sets) -> Option<Vec<&'a AppName>> {
        if truth.now < self.pair.excused_until() {
            return None;
        }
        self.stranding.judge(truth, &self.history, self.scaled(SETTLE_TIME), records, |app| self.follows_primary(app))
    }

    /// Records that a machine is about to start or to be resumed.
    pub(crate) fn on_return(&mut self, machine: usize, away_since: Instant, now: Instant) {
        self.history.record_return(machine, away_since, now);
    }

    /// Records the result of a check of `subject` by `checker`, which is the same machine or an observer.
    pub(crate) fn on_check(&mut self, now: Instant, (checker, subject): (usize, usize), app: &AppName, is_good: bool) {
        let Some(app) = self.template.app(app) else { return };
        let checks = self.checks.entry((app.name.clone(), subject)).or_default();
        checks.entry(checker).or_default().record(now, app, is_good);
        if checker == subject {
            self.turns.on_check(now, subject, app, is_good);
            self.lone.on_check(now, &app.name, subject, is_good);
        }
        if !is_good {
            self.turns.on_failed_check(now, subject, &app.name);
        }
    }

    /// Judges a phase of a rollout that `machine` reports, if no node has reported it before.
    pub(crate) fn on_phase(
        &mut self,
        truth: &Truth<'_>,
        machine: usize,
        reached: (HandlerName, u64, Phase),
    ) -> Option<Violation> {
        let text = format!("order {} of {} is {}", reached.1, reached.0, reached.2);
        (reached.2 != Phase::Staging && self.phases.insert(reached) && !self.may_act(truth, machine))
            .then(|| Invariant::RolloutMajority.broken(text))
    }

    /// Judges a request that a handler with `run_on = "one"` sends now.
    pub(crate) fn on_request(&self, truth: &Truth<'_>, machine: usize, handler: &HandlerName) -> Option<Violation> {
        let text = || format!("{handler} sends a request from {} without a majority", truth.machines[machine].name);
        (!self.may_act(truth, machine)).then(|| Invariant::Fence.broken(text()))
    }

    /// Whether `machine` had a majority at most a lease ago.
    fn may_act(&self, truth: &Truth<'_>, machine: usize) -> bool {
        self.history.had_majority(machine, truth.now.before(max_lease(self.template.profile)), truth.now)
    }

    fn follows_primary(&self, app: &AppName) -> bool {
        self.template.app(app).is_some_and(|app| app.selection.mode == Mode::Primary)
    }

    /// Judges the servers that a run adds in the primary mode. Must be called before [`Self::on_run`].
    pub(crate) fn judge_additions(&self, truth: &Truth<'_>, sets: &Sets) -> Vec<Violation> {
        let mut violations = Vec::new();
        for (app, wanted) in sets.iter().filter(|(app, _)| self.follows_primary(app)) {
            let is_added = |name| wanted.contains(name) && self.wanted.get(app).is_none_or(|it| !it.contains(name));
            for (number, machine) in truth.machines.iter().enumerate().filter(|(_, it)| is_added(&it.name)) {
                let since = self.history.in_touch_since(number, self.window(), truth.now);
                let own = self.checks.get(&(app.clone(), number)).and_then(|checks| checks.get(&number));
                if own.and_then(|checks| checks.good_until).is_none_or(|until| until < since) {
                    violations.push(Invariant::NoReplica.broken(format!("{app} is added on {}", machine.name)));
                }
            }
        }
        violations
    }

    /// Judges a run that removes the last IPv4 address of `app`, which is that of `server`.
    pub(crate) fn judge_last_ipv4(&self, truth: &Truth<'_>, app: &AppName, server: &NodeName) -> Option<Violation> {
        let subject = truth.machines.iter().position(|machine| machine.name == *server)?;
        let has_failed = !matches!(self.cause(truth, app, subject)?, Cause::Order | Cause::Standby);
        let has_room = self.template.app(app)?.selection.mode == Mode::All;
        (has_failed && has_room).then(|| Invariant::KeepsIpv4.broken(format!("{app} loses its A record with {server}")))
    }

    /// Judges a run that starts now, by the members that it publishes and removes. Returns its mistakes.
    pub(crate) fn on_run(&mut self, truth: &Truth<'_>, runner: usize, sets: &Sets, removed: &Sets) -> Vec<String> {
        let (mut mistakes, mut removes_any) = (Vec::new(), false);
        for (app, wanted) in sets {
            let is_single = self.template.app(app).is_some_and(|app| app.selection.mode != Mode::All);
            if wanted.len() > 1 && (is_single || wanted.contains(&fallback_name())) {
                self.illegal_sets += 1;
                mistakes.push(format!("publishes {app} on more than one"));
            }
            let before = self.wanted.insert(app.clone(), wanted.clone()).unwrap_or_default();
            removes_any |= !removed[app].is_empty();
            for name in removed[app].intersection(&before) {
                let Some(subject) = truth.machines.iter().position(|machine| machine.name == *name) else { continue };
                self.removals.judged += 1;
                if let Some(cause) = self.cause(truth, app, subject) {
                    *self.removals.causes.entry(cause).or_default() += 1;
                    if cause == Cause::Observers {
                        self.stranding.record_unreachable(subject);
                    }
                } else {
                    self.removals.wrong += 1;
                    mistakes.push(format!("removes {app} on {name} without a cause"));
                }
            }
        }
        if removes_any && !self.may_act(truth, runner) {
            self.removals.by_minority += 1;
            mistakes.push("removes a server without a majority".into());
        }
        mistakes
    }

    fn cause(&self, truth: &Truth<'_>, app: &AppName, subject: usize) -> Option<Cause> {
        let since = self.history.in_touch_since(subject, self.window(), truth.now);
        let is_recent = |until: Option<Instant>| until.is_some_and(|until| until >= since);
        let checks = self.checks.get(&(app.clone(), subject)).into_iter().flatten();
        let (own, observers): (Vec<_>, Vec<_>) =
            checks.filter(|(_, checks)| is_recent(checks.down_until)).partition(|(checker, _)| **checker == subject);
        let machine = &truth.machines[subject];
        let heard_since = self.history.in_touch_since(subject, self.scaled(UNNOTICED), truth.now);
        let is_maintained = is_recent(machine.maintained_until) || is_recent(self.turns.out_until(subject));
        (machine.leaves || is_maintained || machine.returned.is_some_and(|returned| returned >= heard_since))
            .then_some(Cause::Order)
            .or_else(|| self.history.was_lost(subject, since, truth.now))
            .or((!own.is_empty()).then_some(Cause::FailedCheck))
            .or((observers.len() >= 2 || self.ports.watchers(subject, since) >= 2).then_some(Cause::Observers))
            .or_else(|| self.is_displaced(truth, app, subject).then_some(Cause::Standby))
    }

    /// Whether the latest run publishes enough healthy servers of a better priority. The single mode has no failback.
    fn is_displaced(&self, truth: &Truth<'_>, name: &AppName, subject: usize) -> bool {
        let Some(app) = self.template.app(name).filter(|app| app.selection.mode == Mode::All) else { return false };
        let is_better = |machine: &usize| self.template.priority(app, *machine) < self.template.priority(app, subject);
        let is_published = |machine: &usize| self.wanted[name].contains(&truth.machines[*machine].name);
        let is_healthy = |machine: &usize| {
            let own = self.checks.get(&(name.clone(), *machine)).and_then(|checks| checks.get(machine));
            own.and_then(|checks| checks.good_until).is_some_and(|until| truth.now <= until + self.window())
        };
        let successors = (0..truth.machines.len()).filter(is_better).filter(is_published).filter(is_healthy);
        successors.count() >= app.selection.min_up.into()
    }

    fn window(&self) -> Duration {
        self.scaled(CAUSE_WINDOW)
    }

    fn scaled(&self, time: Duration) -> Duration {
        if self.template.profile == Profile::Wan { time * 5 } else { time }
    }
}
