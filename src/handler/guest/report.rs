//! What the capabilities have observed during a run: for its outcome, a dry run, a test case or a recording.
//!
//! Each capability adds its part to the [`Report`] when the run ends.

use std::sync::Arc;

use picored_core::node::ActionResults;
use picored_core::protocol::node_state::ShortDigest;
use picored_core::types::dry_run::{RecordedCall, RecordedRequest};
use picored_core::types::role::Contact;

use super::capabilities::keyvalue::Entries;
use super::capabilities::local::{Call, Managed, Reply};
use super::script_error::ScriptError;
use crate::handler::compare::{Difference, Replayed};
use crate::handler::egress::dns::transcript::TracedDns;
use crate::handler::egress::secrets::Secrets;
use crate::handler::egress::traffic::TracedRequest;

/// What a dry run did or would have done.
#[derive(Debug, Default)]
pub struct Recorded {
    /// Its requests, in order.
    pub requests: Vec<RecordedRequest>,
    /// Its writes of files and its actions, in order.
    pub calls: Vec<RecordedCall>,
    /// The rolling actions that a live run has made in its turn.
    pub actions: Vec<ShortDigest>,
    /// What it logged and printed.
    pub log: Vec<String>,
    /// Whether it has reached another host.
    pub contact: Contact,
    /// Whether it has called `instances`.
    pub has_read_health: bool,
    /// Whether it asked for the output of an action, which only a real run has.
    pub lacks_output: bool,
    /// Whether a request has failed in the network, or has got status 429 or 5xx.
    pub has_met_outage: bool,
    /// What became of all its actions.
    pub action_results: ActionResults,
}

impl From<Report> for Recorded {
    fn from(report: Report) -> Self {
        let Report { requests, calls, actions, log, contact, has_read_health, lacks_output, has_met_outage, .. } =
            report;
        let has_failed = report.last_failed_action.is_some();
        let action_results = ActionResults { has_failed, succeeded: report.succeeded_actions };
        Self { requests, calls, actions, log, contact, has_read_health, lacks_output, has_met_outage, action_results }
    }
}

/// What the capabilities observed during a run.
#[derive(Debug, Default)]
pub(crate) struct Report {
    /// What commands printed in a live run, each after the name of its file or action.
    pub(crate) output: Vec<(String, String)>,
    /// The guest's log lines, and then the end of what it printed.
    pub(crate) log: Vec<String>,
    pub(crate) contact: Contact,
    pub(crate) has_read_health: bool,
    pub(crate) lacks_output: bool,
    pub(crate) has_met_outage: bool,
    /// The requests of a dry run, in order.
    pub(crate) requests: Vec<RecordedRequest>,
    /// The files and actions of a dry run, in order.
    pub(crate) calls: Vec<RecordedCall>,
    /// The rolling actions that a live run has made in its turn.
    pub(crate) actions: Vec<ShortDigest>,
    /// Why one of them has failed.
    pub(crate) failed_action: Option<String>,
    /// The actions of any kind that have succeeded, unless the guest has read their output.
    pub(crate) succeeded_actions: Vec<ShortDigest>,
    /// The last action of any kind whose command has failed.
    pub(crate) last_failed_action: Option<FailedAction>,
    /// A file that a live run has only failed to write.
    pub(crate) unwritten_file: Option<String>,
    /// Where the guest's calls differ from the case.
    pub(crate) call_differences: Vec<Difference>,
    /// Where the state after the run differs from the case.
    pub(crate) state_differences: Vec<Difference>,
    /// How the requests are signed that the case has an `auth` for.
    pub(crate) signed: Vec<String>,
    /// How the guest has used the answers of a recorded failure.
    pub(crate) replayed: Replayed,
    /// What a live or dry run has read and sent.
    pub(crate) trace: Trace,
}

/// Why an action has failed, in two versions.
#[derive(Debug)]
pub(crate) struct FailedAction {
    /// What the guest was told.
    pub(crate) told: String,
    /// What operators get: the same with the end of the command's output.
    pub(crate) whole: String,
}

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

/// A write of a file or a run of an action.
pub(crate) struct TracedCall {
    pub(crate) call: Call,
    /// Its reply, or the kind and reason of its error.
    pub(crate) result: Result<Reply, (String, String)>,
}
