//! The callers of `picored chosen`, judged by [`Invariant::OneChosen`].

use std::collections::BTreeMap;
use std::time::Duration;

use picored_core::node::{JobVerdict, MIN_JOB_GAP};
use picored_core::types::time::Instant;

use super::Simulation;
use crate::machine::Arrival;
use crate::oracle::Invariant;
use crate::trace::What;

/// Two servers that see each other's sites again need this long to agree.
const AGREE_TIME: Duration = Duration::from_secs(30);

/// The jobs of the first application.
#[derive(Debug, Default)]
pub struct Jobs {
    /// The latest answer on each machine that has had one, with its time.
    pub verdicts: BTreeMap<usize, (Instant, JobVerdict)>,
    /// Each machine that was chosen in place of another, with the time of its first "yes".
    pub chosen: Vec<(usize, Instant)>,
    last_yes: Instant,
    /// When two servers that may act alone last had no way to learn of each other.
    fully_split: Option<Instant>,
}

impl Simulation {
    /// Runs `picored chosen` on every machine, now and then again after each `period`.
    pub fn schedule_jobs(&mut self, period: Duration) {
        if self.is_fully_split() {
            self.jobs.fully_split = Some(self.now);
        }

        let app = self.template.apps[0].name.clone();
        for machine in 0..self.len() {
            if self.goes_on(machine) {
                self.with_node(machine, |node, now| node.ask_chosen(now, &app)).ok();
            }
        }
        self.arrivals.push(self.now + period, Arrival::Jobs(period));
    }

    fn is_fully_split(&self) -> bool {
        if self.len() != 2 || !self.template.trusts_survivor() {
            return false;
        }
        let has_gossip = self.network.reaches(0, 1) && self.network.reaches(1, 0);
        !has_gossip && !self.truth().has_site_path(0, 1)
    }

    pub(super) fn on_job_verdict(&mut self, machine: usize, verdict: JobVerdict) {
        if verdict == JobVerdict::Chosen {
            let previous = self.jobs.chosen.last().map(|(previous, _)| *previous);
            let gap = self.now.since(std::mem::replace(&mut self.jobs.last_yes, self.now));
            if previous != Some(machine) {
                self.jobs.chosen.push((machine, self.now));
            }
            let is_excused = self.jobs.fully_split.is_some_and(|at| self.now.since(at) <= AGREE_TIME);
            let mistake = match previous.filter(|previous| *previous != machine && gap < MIN_JOB_GAP && !is_excused) {
                Some(previous) => Some(format!("{gap:?} after {}", self.machines[previous].name)),
                None => self.machines[machine].calls_app_down.then(|| "although its check fails".into()),
            };
            if let Some(mistake) = mistake {
                let text = format!("{} is chosen {mistake}", self.machines[machine].name);
                self.note(Some(machine), What::Broken(Invariant::OneChosen.broken(text)));
            }
        }
        self.jobs.verdicts.insert(machine, (self.now, verdict));
    }
}
