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
use std::time::Duration;

use bytes::Bytes;
use picored_core::config::Handler;
use picored_core::types::digest::Digest;
use picored_core::types::event::{Event, RunEnd, StopReason};
use picored_core::types::snapshot::Snapshot;
use picored_core::types::time::Wall;

use super::capabilities::dns::TracedDns;
use super::capabilities::keyvalue::Entries;
use super::capabilities::local::{Call, Reply};
use super::egress::Kind;
use super::egress::stub::Mode;
use super::runtime::script_error::ScriptError;
use super::{Loaded, Managed, Recorded, Secrets};

/// What a run has read from outside its snapshot, and what it has sent. Secrets are not redacted yet.
#[derive(Default)]
pub(crate) struct Trace {
    /// The secrets that the run had; `None` if it never started.
    pub(crate) secrets: Option<Arc<Secrets>>,
    /// The data in `wasi:keyvalue` before the run.
    pub(crate) state: Arc<Entries>,
    pub(crate) requests: Vec<TracedRequest>,
    pub(crate) dns: Vec<TracedDns>,
    pub(crate) calls: Vec<TracedCall>,
    /// The shapes of the files and actions.
    pub(crate) managed: Option<Arc<Managed>>,
    /// Whether requests or calls are missing, because they exceeded the size limits.
    pub(crate) is_truncated: bool,
    /// The programming error with which a script has ended.
    pub(crate) script_error: ScriptError,
}

/// Shows nothing, because the content is not redacted.
impl std::fmt::Debug for Trace {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Trace").finish_non_exhaustive()
    }
}

/// A request as the guest made it. A body that exceeds the size limit is `None`.
pub(crate) struct TracedRequest {
    pub(crate) method: String,
    pub(crate) url: String,
    pub(crate) headers: Vec<(String, String)>,
    pub(crate) body: Option<Bytes>,
    pub(crate) answer: TracedAnswer,
    /// Whether it has left the daemon.
    pub(crate) is_sent: bool,
    /// The time until the answer, or else until the end of the run.
    pub(crate) took: Duration,
}

/// What the guest got for a request.
pub(crate) enum TracedAnswer {
    /// The run ended first.
    Pending,
    Response {
        status: u16,
        headers: Vec<(String, String)>,
        body: Option<Bytes>,
    },
    Error(Kind, String),
}

/// A write of a file or a run of an action.
pub(crate) struct TracedCall {
    pub(crate) call: Call,
    /// Its reply, or the kind and reason of its error.
    pub(crate) result: Result<Reply, (String, String)>,
}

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
        rolling: super::Rolling,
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
            ended_at: crate::telemetry::log::now(),
            trace: std::mem::take(&mut report.trace),
            end: end.clone(),
        });
        // A failed rolling action fails its turn, even if the handler ignores the error.
        let end = report.failed_action.take().filter(|_| matches!(end, RunEnd::Done { .. })).map_or(end, RunEnd::Retry);
        (end, report.into(), recording)
    }
}
