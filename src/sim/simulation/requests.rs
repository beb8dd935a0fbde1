//! A run of a DNS handler at a provider that changes one record in each request.
//!
//! The run lists the records, and spreads its requests over the rest of its time. Anything may happen between two of them:
//! another run writes, the fence closes, or the machine dies. `runs` starts and ends it.

use std::collections::VecDeque;

use picored_core::types::event::RunEnd;
use rand::RngExt;

use super::{Run, Simulation};
use crate::handlers::Role;
use crate::machine::Arrival;
use crate::provider::{Asked, Request, Sets};

/// How far such a run has got.
#[derive(Default)]
pub(super) struct Progress {
    /// The requests that remain. `None` before the listing.
    requests: Option<VecDeque<Request>>,
    /// The members that the run is to remove.
    pub(super) removed: Sets,
    pub(super) has_written: bool,
}

impl Simulation {
    /// Takes the next step of a run, which for most runs is their end.
    pub(super) fn advance_run(&mut self, machine: usize, mut run: Box<Run>) {
        let Some(mut progress) = run.progress.take() else { return self.end_run(machine, &run) };
        let end = run.began + run.answer.takes;

        match (self.forced_end(machine, &run, Role::Dns), &mut progress.requests) {
            (None | Some(RunEnd::Done { .. }), None) => progress = self.list_records(&run),
            (None | Some(RunEnd::Done { .. }), Some(requests)) => {
                match requests.pop_front().map(|request| self.send_request(Some(machine), &request)) {
                    Some(Ok(())) => progress.has_written = true,
                    Some(Err(error)) => {
                        run.answer.failure = Some(RunEnd::Retry(error.into()));
                        requests.clear();
                    }
                    None => {}
                }
            }
            (failure, requests) => {
                run.answer.failure = failure;
                *requests = Some(VecDeque::new());
            }
        }

        let remaining = progress.requests.as_ref().map_or(0, VecDeque::len) as u32;
        run.progress = Some(progress);
        if remaining == 0 && self.now >= end {
            return self.end_run(machine, &run);
        }

        let next = self.now + end.since(self.now) / remaining.max(1);
        self.arrivals.push(next, Arrival::RunStep { machine, life: self.machines[machine].life, run });
    }

    /// Plans the requests, and drops those that a provider in a bad mood does not carry out in time.
    fn list_records(&mut self, run: &Run) -> Progress {
        let (api, asked) = (self.provider.api, Asked::new(&run.invocation));
        let mut requests = self.provider.list(self.now, &self.zone).requests(api, &asked);

        let share = if run.answer.late.is_some() { self.provider.rng.random() } else { run.answer.share };
        let mut unanswered = requests.split_off((requests.len() as f64 * share) as usize);
        if let (Some(after), Some(request)) = (run.answer.late, unanswered.pop_front()) {
            self.arrivals.push(self.now.max(run.began + after), Arrival::LateRequest(request));
        }

        Progress { requests: Some(requests), removed: self.zone.removed_by(&asked), has_written: false }
    }

    /// The provider gets a request. It has no `machine` if its run has ended.
    pub(super) fn send_request(&mut self, machine: Option<usize>, request: &Request) -> Result<(), &'static str> {
        let app = request.app();
        let before = Vec::from_iter(self.zone.entries(app).cloned());
        self.provider.record_version(self.now, &self.zone);
        self.zone.carry_out(self.provider.api, request)?;

        let changed = self.zone.entries(app).ne(&before);
        let members = self.zone.entries(app).map(|(_, member)| member.clone()).collect();
        self.record_write(machine, Sets::from([(app.clone(), members)]), changed, false, machine.is_none());
        Ok(())
    }
}
