//! The runs of handlers: the oracle judges each one when it starts, and the provider carries it out.

use std::time::Duration;

use picored_core::node::{Input, Invocation};
use picored_core::types::digest::Digest;
use picored_core::types::event::{RunEnd, StopReason};
use picored_core::types::time::Instant;
use rand::RngExt;

use super::Simulation;
use crate::machine::Arrival;
use crate::measure::Truth;
use crate::provider::{self, Answer, Asked, RUN_TIMEOUT};
use crate::trace::{What, listed};

impl Simulation {
    pub(super) fn start_run(&mut self, machine: usize, run: Box<Invocation>) {
        let (life, asked) = (self.machines[machine].life, Asked::new(&run));
        self.note(Some(machine), What::Run(listed(&asked.wanted)));
        let (scope, id) = ((machine, life, run.delivery.key.clone()), run.delivery.id.clone());
        let before = self.runs.insert(scope, (id.clone(), true));
        let is_in_order = before.is_none_or(|(before, still_runs)| !still_runs && before.number <= id.number);
        assert!(is_in_order, "deliveries of a scope run in order, one at a time: {id}");
        self.open.insert((machine, life, id));
        self.measures.on_run();
        let truth = Truth { now: self.now, machines: &self.machines, network: &self.network };
        for mistake in self.oracle.on_run(&truth, machine, &asked, self.measures.records()) {
            self.note(Some(machine), What::Wrong(mistake));
        }
        let is_change = asked.wanted.iter().any(|(app, members)| self.record(app) != Some(members));
        let answer = match self.next_write_takes.take_if(|_| is_change) {
            Some(delay) => Answer::late(delay),
            None => provider::answer(&self.moods, &mut self.rng, self.run_takes),
        };
        if answer.failure.is_some() || self.run_ends.contains_key(&machine) {
            self.oracle.on_fault(&Truth { now: self.now, machines: &self.machines, network: &self.network });
        }
        if let Some(after) = answer.late.filter(|_| !self.run_ends.contains_key(&machine)) {
            self.arrivals.push(self.now + after, Arrival::Late(asked));
        }
        self.arrivals.push(self.now + answer.takes, Arrival::RunDone { machine, life, began: self.now, run, answer });
    }

    pub(super) fn end_run(&mut self, machine: usize, began: Instant, run: &Invocation, answer: Answer) {
        let stopped = || RunEnd::Stopped(StopReason::Fenced, "there is no leader".into());
        let is_fenced = self.node(machine).is_some_and(|node| node.acts_until(self.now).is_none());
        // A program that stood still until the run's timeout was over sends nothing more.
        let is_late = self.now > began + RUN_TIMEOUT + Duration::from_secs(1);
        let forced = if is_fenced || is_late { Some(stopped()) } else { self.run_ends.get(&machine).cloned() };
        let is_sent = forced.is_none() && answer.late.is_none();
        let changed = is_sent && self.write(Some(machine), &Asked::new(run), answer.share, false);
        let done = || RunEnd::Done { changed, text: String::new(), attributes: Vec::new() };
        let (id, version) = (run.delivery.id.clone(), Some(Digest::new([1; 32])));
        self.runs.insert((machine, self.machines[machine].life, run.delivery.key.clone()), (id.clone(), false));
        let end = forced.or(answer.failure).unwrap_or_else(done);
        self.tell(machine, Input::RunDone { id, end, took: answer.takes, version });
    }

    /// The provider carries out this share of a run's removals. With a share of 0 it writes nothing at all. Returns
    /// whether a DNS record has changed.
    pub(super) fn write(&mut self, machine: Option<usize>, asked: &Asked, share: f64, is_late: bool) -> bool {
        if share == 0.0 {
            return false;
        }
        let mut sets = asked.wanted.clone();
        for (app, set) in &mut sets {
            let before = self.record(app).cloned().unwrap_or_default();
            set.extend(before.into_iter().filter(|it| !asked.removes(app, it) || !self.rng.random_bool(share)));
        }
        let changed = sets.iter().any(|(app, members)| self.record(app) != Some(members));
        if changed {
            self.judge_records();
            self.note(machine, What::Written(listed(&sets)));
        }
        let truth = Truth { now: self.now, machines: &self.machines, network: &self.network };
        if let Some(mistake) = self.measures.on_written(&truth, sets, share == 1.0, is_late) {
            self.note(machine, mistake);
        }
        changed
    }
}
