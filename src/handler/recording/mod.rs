//! Records a real run as a test case.
//!
//! During every live or dry run, the capabilities collect a bounded `Trace`, which shares the bodies of the run
//! instead of copying them. Only [`Recording::to_case`] does real work: `redact` removes the secrets, `pattern` replaces
//! what differs between runs with wildcards, and `render` writes the file. Nothing here touches the disk.
//!
//! After a failed run, the case is redacted and written on another thread.

mod credentials;
mod pattern;
mod redact;
mod render;
mod toml;

use std::sync::Arc;

use picored_core::config::Handler;
use picored_core::types::digest::Digest;
use picored_core::types::event::{Event, RunEnd, StopReason};
use picored_core::types::snapshot::Snapshot;
use picored_core::types::time::Wall;

use crate::handler::egress::stub::{Mode, Rolling};
use crate::handler::egress::traffic::TracedAnswer;
use crate::handler::guest::report::{Recorded, Trace};
use crate::handler::guest::script_error::ScriptError;
use crate::handler::run::loaded::Loaded;
use crate::sys::clock;

/// One run, with everything that is needed to repeat it.
pub struct Recording {
    section: Arc<Handler>,
    component: Digest,
    event: Event,
    attempt: u32,
    snapshot: Arc<Snapshot>,
    is_dry_run: bool,
    ended_at: Wall,
    trace: Trace,
    end: RunEnd,
}

impl Recording {
    /// Whether a script has crashed, although all that it asked for has succeeded.
    pub fn is_crash(&self) -> bool {
        let Trace { requests, calls, is_truncated, script_error, .. } = &self.trace;
        *script_error != ScriptError::None
            && requests.iter().all(|it| matches!(it.answer, TracedAnswer::Response { status: 200..300, .. }))
            && calls.iter().all(|call| call.result.is_ok())
            && !is_truncated
    }

    /// The text of a case file that replays the run, with secrets redacted. Reads every body several times, so call
    /// it on a blocking thread.
    pub fn to_case(&self) -> String {
        render::case(self)
    }
}

impl Loaded {
    /// Like [`Loaded::run`]. If the handler fails, the run's recording is returned too.
    pub async fn run_and_record_failure(
        self: &Arc<Self>,
        event: Event,
        attempt: u32,
        snapshot: Arc<Snapshot>,
        rolling: Rolling,
        is_recovery: bool,
    ) -> (RunEnd, Recorded, Option<Recording>) {
        let kind = event.kind;
        let (end, recorded, recording) =
            self.record(Mode::Live { rolling, is_recovery, is_connect_only: false }, event, attempt, snapshot).await;
        if self.needs_preflight() && matches!(end, RunEnd::Done { .. }) {
            self.health.record_success(kind);
        }
        let is_failure =
            !matches!(end, RunEnd::Done { .. } | RunEnd::Stopped(picored_core::types::event::StopReason::Busy, _));
        (end, recorded, recording.filter(|_| is_failure))
    }

    /// Like [`Loaded::dry_run`], with the run's recording unless the host was at fault.
    pub async fn record_dry_run(
        self: &Arc<Self>,
        event: Event,
        snapshot: Arc<Snapshot>,
    ) -> (RunEnd, Recorded, Option<Recording>) {
        self.record(Mode::DryRun, event, 1, snapshot).await
    }

    async fn record(
        self: &Arc<Self>,
        mode: Mode,
        event: Event,
        attempt: u32,
        snapshot: Arc<Snapshot>,
    ) -> (RunEnd, Recorded, Option<Recording>) {
        let event = self.as_delivered(event, &mode);
        let (section, is_dry_run) = (Arc::new(self.handler().clone()), matches!(mode, Mode::DryRun));
        let (end, mut report) = self.run_in(mode, section.clone(), event.clone(), attempt, snapshot.clone()).await;
        // A case cannot repeat a run that was fenced or never started.
        let can_replay = !matches!(&end, RunEnd::Stopped(reason, _) if !StopReason::OF_GUESTS.contains(reason));
        let recording = can_replay.then(|| Recording {
            section,
            component: self.digest(),
            event,
            attempt,
            snapshot,
            is_dry_run,
            ended_at: clock::now(),
            trace: std::mem::take(&mut report.trace),
            end: end.clone(),
        });
        // A failed rolling action fails its turn, even if the handler ignores the error.
        let end = report.failed_action.take().filter(|_| matches!(end, RunEnd::Done { .. })).map_or(end, RunEnd::Retry);
        (end, report.into(), recording)
    }
}
