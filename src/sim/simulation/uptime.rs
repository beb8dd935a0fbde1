//! The shell's part in the uptime history, and [`Invariant::HonestUptime`].

use std::time::Duration;

use picored_core::types::uptime::{Query, Report};
use picored_core::uptime::{self, RETENTION, Segment};

use super::Simulation;
use crate::oracle::Invariant;
use crate::program::Program;
use crate::trace::What;

/// A program that was not called for longer was away.
const MAX_SILENCE: Duration = Duration::from_secs(5);
/// A node counts a split at most this long after it has connected to a receiver.
const MAX_SPLIT_DELAY: Duration = Duration::from_secs(15);

impl Simulation {
    /// Lets the recorder of a machine look at its node.
    pub(super) fn record_uptime(&mut self, machine: usize) {
        let (now, host) = (self.now_on(machine), &mut self.machines[machine]);
        let Some(node) = host.program.as_ref().and_then(Program::node) else { return };
        let silence = now.at.since(std::mem::replace(&mut host.last_called, now.at));
        let awake = if silence <= MAX_SILENCE { silence } else { Duration::ZERO };
        let splits = node.splits();
        host.disk.awake += awake;
        if let Some(segment) = host.recorder.observe(node, now) {
            host.persist(|disk| disk.uptime.push(segment));
        }
        self.judge_splits(machine, splits, awake);
    }

    /// A node that takes its failed uplink for a split would hide lost visits.
    fn judge_splits(&mut self, machine: usize, splits: u8, elapsed: Duration) {
        let host = &mut self.machines[machine];
        let offline_for = if host.is_offline { host.offline_for + elapsed } else { Duration::ZERO };
        let before = std::mem::replace(&mut host.splits, splits);
        host.offline_for = offline_for;

        if splits > before && offline_for > MAX_SPLIT_DELAY {
            let text = format!("{} counts a split, but has been offline for {offline_for:?}", host.name);
            self.note(Some(machine), What::Broken(Invariant::HonestUptime.broken(text)));
        }
    }

    /// Ends the recorder of a program. Only one that has not crashed writes its last segment.
    pub(super) fn end_recorder(&mut self, machine: usize, crashed: bool) {
        let host = &mut self.machines[machine];
        if let Some(segment) = std::mem::take(&mut host.recorder).pending().filter(|_| !crashed) {
            host.persist(|disk| disk.uptime.push(segment));
        }
    }

    /// Everything that a machine has recorded.
    pub fn uptime_history(&self, machine: usize) -> Vec<Segment> {
        let host = &self.machines[machine];
        host.disk.uptime.iter().cloned().chain(host.recorder.pending()).collect()
    }

    /// What `picored uptime` reports on a machine.
    pub fn uptime(&self, machine: usize) -> Report {
        let (name, query) = (self.machines[machine].name.as_str(), Query { app: None, since: RETENTION });
        uptime::report(name, self.uptime_history(machine), &query, self.now_on(machine).wall)
    }

    /// The visits that were lost since their count began, in seconds of the usual demand.
    pub fn lost_visits(&self) -> f64 {
        self.visitors.as_ref().map_or(0.0, |visitors| visitors.lost())
    }

    pub(super) fn judge_uptime(&mut self) {
        for machine in 0..self.len() {
            let (report, awake) = (self.uptime(machine), self.machines[machine].disk.awake);
            let mut totals = report.apps.iter().flat_map(|app| app.servers.iter().chain(&app.site)).map(|it| it.total);
            // Each period is rounded to milliseconds.
            let impossible =
                totals.find(|it| it.seen_ms > report.seen_ms || it.failed_ms + it.planned_ms > it.seen_ms + 100);
            if Duration::from_millis(report.seen_ms) > awake || impossible.is_some() {
                let text =
                    format!("{} ran for {awake:?}, and reports {} ms and {impossible:?}", report.node, report.seen_ms);
                self.note(None, What::Broken(Invariant::HonestUptime.broken(text)));
            }
        }
    }
}
