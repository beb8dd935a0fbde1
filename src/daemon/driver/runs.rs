//! The handler runs that are under way. Each is a task of its own, which ends in a report. Part of the driver.

use std::sync::Arc;

use picored_core::node::{Input, Invocation};
use picored_core::types::event::RunEnd;
use tokio::sync::mpsc;
use tokio::time::Instant;

use super::Report;
use super::deliveries::LogEvent;
use super::failures::Failures;
use super::handlers::report;
use crate::handler::{Loaded, Recorded, Recording, Rolling};
use crate::storage::state_dir::StateDir;
use crate::telemetry::metrics::Metrics;

pub(super) struct Runs {
    pub(super) failures: Failures,
    metrics: Metrics,
    reports: mpsc::Sender<Report>,
}

impl Runs {
    pub(super) fn new(state: &StateDir, metrics: Metrics, reports: mpsc::Sender<Report>) -> Self {
        Self { failures: Failures::new(state.recordings()), metrics, reports }
    }

    /// Starts a run that was due at `since`, and returns the log event of its start.
    pub(super) fn start(&self, loaded: &Arc<Loaded>, run: Invocation, since: Instant) -> LogEvent {
        let (loaded, version, metrics) = (Arc::clone(loaded), loaded.digest(), self.metrics.clone());
        let Invocation { delivery, snapshot, queued, has_turn, done_calls, is_recovery, is_read_only, is_connect_only } =
            run;
        let rolling = Rolling { has_turn, done_calls };
        let waited = queued + since.elapsed();
        let event = LogEvent::Started(Box::new(delivery.clone()), waited, version);
        metrics.run_began(delivery.key.handler.as_str(), waited);
        let failures = self.failures.clone();
        report(&self.reports, async move {
            let begun = Instant::now();
            let (end, Recorded { log, actions, contact, has_read_health, has_met_outage, action_results, .. }, failure) =
                if is_read_only {
                    let (end, recorded) = loaded.read_only(delivery.event, snapshot).await;
                    (end, recorded, None)
                } else if is_connect_only {
                    let (end, recorded) = loaded.connect_only(delivery.event, delivery.attempt, snapshot).await;
                    (end, recorded, None)
                } else {
                    loaded
                        .run_and_record_failure(delivery.event, delivery.attempt, snapshot, rolling, is_recovery)
                        .await
                };
            let took = begun.elapsed();
            metrics.run_ended(delivery.key.handler.as_str(), took);
            let is_crash = failure.as_ref().is_some_and(Recording::is_crash);
            if let Some(recording) = failure {
                failures.save(delivery.key.handler, recording);
            }
            let calls = if matches!(end, RunEnd::Done { .. }) { actions } else { Vec::new() };
            let input = Input::RunDone {
                id: delivery.id.clone(),
                end,
                took,
                version: Some(version),
                is_crash,
                contact,
                has_read_health,
                has_met_outage,
                actions: action_results,
            };
            Report::Ran { id: delivery.id, input, log, calls }
        });
        event
    }
}
