//! A handler tried before anything happens: what it refuses by itself, before it asks anybody for anything, is most
//! often a fault of its config.
//!
//! Nothing is sent and nothing is kept: the run is over with its first request. Called for `picored check` and for a
//! reload.

use std::sync::Arc;
use std::time::Duration;

use http_body_util::Full;
use hyper::Method;
use picored_core::permissions::policy::Target;
use picored_core::types::event::{Event, RunEnd, StopReason};
use picored_core::types::snapshot::Snapshot;
use tokio::sync::Notify;

use crate::handler::Loaded;
use crate::handler::capabilities::http::{HttpError, Request, Response, Stub, StubReply};
use crate::handler::capabilities::keyvalue::Kept;
use crate::handler::egress::secrets::Secrets;
use crate::handler::runtime::loaded::Setting;

/// How long a handler is watched. Whatever takes longer is no mistake in a config.
const TIMEOUT: Duration = Duration::from_secs(1);

impl Loaded {
    /// Why the handler gives this event up without having sent a request; none if it got that far.
    pub async fn rehearse(self: &Arc<Self>, event: Event, snapshot: Arc<Snapshot>) -> Option<String> {
        let first = Arc::new(FirstRequest::default());
        let setting = Setting {
            config: Arc::new(self.handler().config.clone()),
            grants: self.handler().http.clone().into(),
            keyvalue: Kept::apart(Arc::default()),
            stub: Some(first.clone()),
        };
        let run = self.run_in(setting, event, 1, snapshot);
        tokio::select! {
            biased;
            () = first.made.notified() => None,
            () = tokio::time::sleep(TIMEOUT) => None,
            end = run => match end {
                RunEnd::Permanent(reason) => Some(reason),
                RunEnd::Stopped(reason, text) if !matches!(reason, StopReason::Load | StopReason::Fenced) => Some(text),
                _ => None,
            },
        }
    }
}

/// Ends the run: whatever comes after a request depends on its answer.
#[derive(Default)]
struct FirstRequest {
    made: Notify,
}

impl Stub for FirstRequest {
    fn begin(&self, _: &Request, _: &Secrets) {
        self.made.notify_one();
    }

    fn answer(&self, _: &Method, _: &Target) -> Option<(Duration, StubReply)> {
        // Nobody reads it, but without one the request would leave.
        Some((Duration::ZERO, Ok(hyper::Response::new(Full::default()))))
    }

    fn end(&self, _: &Result<Response, HttpError>, _: &Secrets) {}
}
