//! Tries a handler's config. A handler that fails before its first call to the outside is usually misconfigured.
//!
//! Nothing is sent or stored, and a preflight ends at its first request, file or action.
//! Used by `picored check`, by a reload, and for each script that takes over.

use std::sync::Arc;
use std::time::Duration;

use picored_core::config::Handler;
use picored_core::types::event::{Event, RunEnd, StopReason};
use picored_core::types::name::FileName;
use picored_core::types::snapshot::Snapshot;

use crate::handler::Loaded;
use crate::handler::capabilities::local::Call;
use crate::handler::egress::stub::{FirstCall, Mode};

/// A failure that takes longer than this is not a mistake in the config.
const TIMEOUT: Duration = Duration::from_secs(1);

impl Loaded {
    /// The first file that the handler would write and its text, before any shape is applied; or else how the run ends.
    /// This is a dry run that cannot reach the network.
    pub async fn render(self: &Arc<Self>, event: Event, snapshot: Arc<Snapshot>) -> Result<(FileName, String), RunEnd> {
        let section = Handler { http: Vec::new(), dns: Vec::new(), ..self.handler().clone() };
        let (end, report) = self.run_in(Mode::DryRun, Arc::new(section), event, 1, snapshot).await;
        let written = report.trace.calls.into_iter().find_map(|traced| match traced.call {
            Call::Put { file, text } => Some((FileName::new(&file).ok()?, text)),
            Call::Run { .. } => None,
        });
        written.ok_or(end)
    }

    /// Why the handler fails permanently on this event before any call to the outside; `None` if it gets that far.
    pub async fn preflight(self: &Arc<Self>, event: Event, snapshot: Arc<Snapshot>) -> Option<String> {
        self.run_until_first_call(event, snapshot, &Arc::default()).await
    }

    /// Why the handler's first call on this event is denied, if it is.
    pub async fn first_denial(self: &Arc<Self>, event: Event, snapshot: Arc<Snapshot>) -> Option<String> {
        let first_call = Arc::default();
        self.run_until_first_call(event, snapshot, &first_call).await;
        first_call.denial.get().cloned()
    }

    async fn run_until_first_call(
        self: &Arc<Self>,
        event: Event,
        snapshot: Arc<Snapshot>,
        first_call: &Arc<FirstCall>,
    ) -> Option<String> {
        let run =
            self.run_in(Mode::Preflight(first_call.clone()), Arc::new(self.handler().clone()), event, 1, snapshot);
        tokio::select! {
            biased;
            () = first_call.attempted.notified() => None,
            (end, _) = run => match end {
                RunEnd::Permanent(reason) => Some(reason),
                RunEnd::Stopped(reason, text) if !matches!(reason, StopReason::Load | StopReason::Fenced) => Some(text),
                _ => None,
            },
            () = tokio::time::sleep(TIMEOUT) => None,
        }
    }
}
