//! Commands for handlers and their deliveries, each with its parameters, route and response.

use hyper::StatusCode;
use picored_core::dispatcher::ManualEvent;
use picored_core::permissions::wants::Want;
use picored_core::types::digest::Digest;
use picored_core::types::dry_run::{RecordedCall, RecordedRequest};
use picored_core::types::event::{DeliveryId, EventKind, NoDeliveryId};
use picored_core::types::name::{AppName, HandlerName, NodeName};
use picored_core::types::status::HeldStatus;
use serde::{Deserialize, Serialize};
use url::form_urlencoded;

use super::recordings::{LastFailure, Record};
use super::{AnyCall, Call, Command, Query, encode_flag, encode_optional, parse_name, parse_value};
use crate::admin::routes::Route;
use crate::admin::{ApiError, Upload};
pub use crate::registry::Provenance;

command_list! {
    /// A received command for a handler or a delivery.
    HandlerCall in AnyCall::Handler { Run, Record, LastFailure, TestNotice, Describe, Upgrade, Approve, Rollback, Redeliver }
}

/// Runs a handler once.
#[derive(Debug)]
pub struct Run {
    /// The handler.
    pub handler: HandlerName,
    /// The event to deliver.
    pub event: EventKind,
    /// The event's application. May be omitted if there is only one.
    pub app: Option<AppName>,
    /// The server that the event is about; this one by default.
    pub member: Option<NodeName>,
    /// Record writes instead of sending them.
    pub dry_run: bool,
    /// Ask the handler to repeat what it remembers as done.
    pub replay: bool,
}

impl Run {
    pub(crate) fn manual_event(&self) -> ManualEvent {
        ManualEvent { kind: self.event, member: self.member.clone(), is_replay: self.replay }
    }
}

impl Command for Run {
    const PATH: &'static str = "/v1/handlers/NAME/run";
    type Body = ();
    type Response = HandlerRun;

    fn encode(&self, query: &mut Query) -> Vec<String> {
        query.append_pair("event", &self.event.to_string());
        encode_optional(query, "app", self.app.as_ref());
        encode_optional(query, "member", self.member.as_ref());
        encode_flag(query, "dry-run", self.dry_run);
        encode_flag(query, "replay", self.replay);
        vec![self.handler.to_string()]
    }

    fn parse(names: &[String], query: &str) -> Result<Self, ApiError> {
        let handler = parse_name("handler", &names[0])?;
        let mut run =
            Self { handler, event: EventKind::Reconcile, app: None, member: None, dry_run: false, replay: false };
        for (key, value) in form_urlencoded::parse(query.as_bytes()) {
            match &*key {
                "event" => run.event = parse_value(&key, &value)?,
                "app" => run.app = Some(parse_value(&key, &value)?),
                "member" => run.member = Some(parse_value(&key, &value)?),
                "dry-run" => run.dry_run = true,
                "replay" => run.replay = true,
                _ => {
                    return Err(ApiError::bad_request(
                        "valid parameters: `event`, `app`, `member`, `dry-run`, `replay`",
                    ));
                }
            }
        }
        Ok(run)
    }
}

/// Has a notifier send a message that is marked as a test.
#[derive(Debug)]
pub struct TestNotice {
    /// The handler.
    pub handler: HandlerName,
}

impl Command for TestNotice {
    const PATH: &'static str = "/v1/handlers/NAME/test-notice";
    type Body = ();
    type Response = HandlerRun;

    fn encode(&self, _: &mut Query) -> Vec<String> {
        vec![self.handler.to_string()]
    }

    fn parse(names: &[String], _: &str) -> Result<Self, ApiError> {
        Ok(Self { handler: parse_name("handler", &names[0])? })
    }
}

/// The response to [`Run`] and [`TestNotice`].
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct HandlerRun {
    /// The handler's name.
    pub handler: String,
    /// The kind of event that was delivered.
    pub event: String,
    /// The scope's name: the application's, otherwise the handler's.
    pub scope: String,
    /// The delivery's id; `None` for a dry run.
    pub delivery: Option<String>,
    /// The delivery's outcome.
    pub outcome: Option<String>,
    /// How the run ended: `done`, `retry`, `retry-after`, `permanent`, or why the host stopped it; `None` if the
    /// handler did not run.
    pub ended_as: Option<String>,
    /// Whether the handler reported an external change.
    pub changed: bool,
    /// The handler's message.
    pub text: String,
    /// The run's duration in milliseconds.
    pub run_ms: f64,
    /// The requests that a dry run sent or would have sent, in order. Empty for a real run.
    pub requests: Vec<RecordedRequest>,
    /// The files and actions that a dry run would have written and run, in order. Empty for a real run.
    pub calls: Vec<RecordedCall>,
    /// What the handler logged and printed, each line after its level.
    pub log: Vec<String>,
    /// The warning of a run that succeeded.
    pub warning: Option<String>,
    /// The run as a case file, in the response to [`Record`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub case: Option<String>,
    /// The handler's `notify_after` in milliseconds, in the response to [`TestNotice`]. `None` if it does not wait.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub notify_after_ms: Option<u64>,
}

/// Compiles the uploaded component, and returns what it asks for. It gets no grant, and nothing is installed.
#[derive(Debug)]
pub struct Describe {
    /// The handler that it is meant for, which need not exist yet.
    pub handler: HandlerName,
}

impl Command for Describe {
    const PATH: &'static str = "/v1/handlers/NAME/describe";
    type Body = Upload;
    type Response = Described;

    fn encode(&self, _: &mut Query) -> Vec<String> {
        vec![self.handler.to_string()]
    }

    fn parse(names: &[String], _: &str) -> Result<Self, ApiError> {
        Ok(Self { handler: parse_name("handler", &names[0])? })
    }
}

/// The response to [`Describe`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Described {
    /// What the component asks for, in its own words.
    pub wants: Vec<Want>,
}

/// Replaces a handler's component with the one in the request body.
#[derive(Debug)]
pub struct Upgrade {
    /// The handler.
    pub handler: HandlerName,
    /// The component's origin.
    pub provenance: Provenance,
    /// If the component is an older version, only say so in the response.
    pub no_downgrade: bool,
}

impl Command for Upgrade {
    const PATH: &'static str = "/v1/handlers/NAME/upgrade";
    type Body = Upload;
    type Response = HandlerChange;

    fn encode(&self, query: &mut Query) -> Vec<String> {
        encode_optional(query, "reference", self.provenance.reference.as_ref());
        encode_optional(query, "signer", self.provenance.signer.as_ref());
        encode_flag(query, "no-downgrade", self.no_downgrade);
        vec![self.handler.to_string()]
    }

    fn parse(names: &[String], query: &str) -> Result<Self, ApiError> {
        const MAX_BYTES: usize = 1024;
        let handler = parse_name("handler", &names[0])?;
        let (mut provenance, mut no_downgrade) = (Provenance::default(), false);
        for (key, value) in form_urlencoded::parse(query.as_bytes()) {
            let field = match &*key {
                "reference" => &mut provenance.reference,
                "signer" => &mut provenance.signer,
                "no-downgrade" => {
                    no_downgrade = true;
                    continue;
                }
                _ => return Err(ApiError::bad_request("valid parameters: `reference`, `signer`, `no-downgrade`")),
            };
            if value.is_empty() || value.len() > MAX_BYTES || value.chars().any(char::is_control) {
                return Err(ApiError::bad_request(format!("`{key}` must be one line of 1 to {MAX_BYTES} bytes")));
            }
            *field = Some(value.into_owned());
        }
        Ok(Self { handler, provenance, no_downgrade })
    }
}

/// The response to [`Upgrade`], [`Approve`] and [`Rollback`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct HandlerChange {
    /// The handler's name.
    pub handler: String,
    /// The SHA-256 of the component that now runs, in hexadecimal.
    pub version: String,
    /// The SHA-256 of the previous component, if any. Equal to `version` if nothing changed.
    pub before: Option<String>,
    /// The versions that the previous and the new component declare, if the new one is older.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub downgrade: Option<[String; 2]>,
    /// The new component, if it is waiting for approval.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub held: Option<HeldStatus>,
    /// What the daemon has tried with the new component before it took over.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub trials: Vec<Trial>,
}

/// One test of a new component.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Trial {
    /// `preflight` or `rehearsal`.
    pub kind: String,
    /// `None` if the test could not tell.
    pub passed: Option<bool>,
    /// The result for people.
    pub text: String,
}

/// Activates the component that is waiting for approval.
#[derive(Debug)]
pub struct Approve {
    /// The handler.
    pub handler: HandlerName,
    /// The component's SHA-256 as the operator typed it. Required because another component may be waiting by now.
    pub version: String,
}

impl Approve {
    /// Parses `version`. A prefix is refused because an author can craft two components whose digests share it.
    pub fn digest(&self) -> Result<Digest, ApiError> {
        let reason = "name the component by its whole SHA-256: `picored handler list` shows the command";
        self.version.parse().map_err(|_| ApiError::bad_request(reason))
    }
}

impl Command for Approve {
    const PATH: &'static str = "/v1/handlers/NAME/approve";
    type Body = ();
    type Response = HandlerChange;

    fn encode(&self, query: &mut Query) -> Vec<String> {
        query.append_pair("version", &self.version);
        vec![self.handler.to_string()]
    }

    fn parse(names: &[String], query: &str) -> Result<Self, ApiError> {
        let version = query.strip_prefix("version=").unwrap_or_default().to_owned();
        Ok(Self { handler: parse_name("handler", &names[0])?, version })
    }
}

/// Returns a handler to its previous component.
#[derive(Debug)]
pub struct Rollback {
    /// The handler.
    pub handler: HandlerName,
}

impl Command for Rollback {
    const PATH: &'static str = "/v1/handlers/NAME/rollback";
    type Body = ();
    type Response = HandlerChange;

    fn encode(&self, _: &mut Query) -> Vec<String> {
        vec![self.handler.to_string()]
    }

    fn parse(names: &[String], _: &str) -> Result<Self, ApiError> {
        Ok(Self { handler: parse_name("handler", &names[0])? })
    }
}

/// Queues a dead delivery again.
#[derive(Debug)]
pub struct Redeliver {
    /// The delivery.
    pub delivery: DeliveryId,
}

impl Command for Redeliver {
    const PATH: &'static str = "/v1/deliveries/HANDLER/NUMBER/redeliver";
    type Body = ();
    type Response = Redelivered;

    fn encode(&self, _: &mut Query) -> Vec<String> {
        self.delivery.to_string().split('/').map(str::to_owned).collect()
    }

    fn parse(names: &[String], _: &str) -> Result<Self, ApiError> {
        let not_found = |error: NoDeliveryId| ApiError::new(StatusCode::NOT_FOUND, error.to_string());
        Ok(Self { delivery: names.join("/").parse().map_err(not_found)? })
    }
}

/// The response to [`Redeliver`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Redelivered {
    /// The delivery's id.
    pub delivery: String,
    /// The scope's name: the application's, otherwise the handler's.
    pub scope: String,
}
