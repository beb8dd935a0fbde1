//! Commands for the node and its cluster, each with its parameters, route and response.

use std::time::Duration;

use picored_core::config::diff::Plan;
use picored_core::types::maintenance::Note;
use picored_core::types::name::{AppName, HoldName, NodeName};
use picored_core::types::text::printable;
use picored_core::types::time::Wall;
use serde::{Deserialize, Serialize};
use url::form_urlencoded;

use super::drills::RecordDrill;
use super::jobs::Chosen;
use super::turns::Turn;
use super::{AnyCall, Call, Command, Query, encode_flag, encode_optional, parse_name, parse_only_flag, parse_value};
use crate::admin::ApiError;
use crate::admin::routes::Route;

command_list! {
    /// A received command for the node or its cluster.
    NodeCall in AnyCall::Node { Reload, Leave, Maintenance, Turn, Hold, Release, Forget, Beat, TryCheck, Chosen, RecordDrill }
}

/// Reads the config file again and applies it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reload {
    /// Apply it, and do nothing else.
    Apply,
    /// Only report what would change.
    DryRun,
    /// Also forget which ports, services and certificates have worked, so that their absence is no failure.
    Forget,
}

impl Command for Reload {
    const PATH: &'static str = "/v1/reload";
    type Body = ();
    type Response = Reloaded;

    fn encode(&self, query: &mut Query) -> Vec<String> {
        encode_flag(query, "dry-run", *self == Self::DryRun);
        encode_flag(query, "forget", *self == Self::Forget);
        Vec::new()
    }

    fn parse(_: &[String], query: &str) -> Result<Self, ApiError> {
        match query {
            "" => Ok(Self::Apply),
            "dry-run" => Ok(Self::DryRun),
            "forget" => Ok(Self::Forget),
            _ => Err(ApiError::bad_request("valid parameters: either `dry-run` or `forget`")),
        }
    }
}

/// The response to [`Reload`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reloaded {
    /// Whether the file's config is now in effect.
    pub applied: bool,
    /// What changed, or would change.
    #[serde(flatten)]
    pub plan: Plan,
    /// Settings that cannot work, each with a remedy. They do not stop the reload.
    pub warnings: Vec<String>,
    /// In a dry run: the files that new or changed templates would give.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub previews: Vec<Preview>,
}

/// The file that a template would give in the cluster as it is now.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Preview {
    /// The handler's name.
    pub handler: String,
    /// The file's name, unless the template gives no text.
    pub file: Option<String>,
    /// The file's text, or the text of its block.
    pub text: String,
    /// Why it would not be written.
    pub problems: Vec<String>,
}

/// Makes one check of an application as the config file has it now, without a reload. The result changes nothing.
#[derive(Debug)]
pub struct TryCheck {
    /// The application.
    pub app: AppName,
}

impl Command for TryCheck {
    const PATH: &'static str = "/v1/apps/NAME/try-check";
    type Body = ();
    type Response = TriedCheck;

    fn encode(&self, _: &mut Query) -> Vec<String> {
        vec![self.app.to_string()]
    }

    fn parse(names: &[String], _: &str) -> Result<Self, ApiError> {
        Ok(Self { app: parse_name("application", &names[0])? })
    }
}

/// The response to [`TryCheck`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TriedCheck {
    /// Why the check has failed, if it has.
    pub error: Option<String>,
}

/// Leaves the cluster and exits. The response is sent first.
#[derive(Debug)]
pub struct Leave {
    /// Leave without draining.
    pub now: bool,
}

impl Command for Leave {
    const PATH: &'static str = "/v1/leave";
    type Body = ();
    type Response = Leaving;

    fn encode(&self, query: &mut Query) -> Vec<String> {
        encode_flag(query, "now", self.now);
        Vec::new()
    }

    fn parse(_: &[String], query: &str) -> Result<Self, ApiError> {
        Ok(Self { now: parse_only_flag("now", query)? })
    }
}

/// The response to [`Leave`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Leaving {
    /// The node's name.
    pub node: String,
    /// How long the node keeps running after it is removed from DNS, in milliseconds; `None` if it leaves at once.
    pub drain_wait_ms: Option<u64>,
    /// The applications that stay in DNS because they are healthy on no other server.
    pub kept: Vec<String>,
}

/// Starts or ends maintenance of a node's applications.
#[derive(Debug)]
pub struct Maintenance {
    /// The node; `None` means this one.
    pub server: Option<NodeName>,
    /// The application; `None` means all.
    pub app: Option<AppName>,
    /// Whether maintenance starts.
    pub on: bool,
    /// The time after which maintenance ends automatically.
    pub limit: Option<Duration>,
    /// Why it starts.
    pub note: Option<Note>,
}

impl Command for Maintenance {
    const PATH: &'static str = "/v1/maintenance";
    type Body = ();
    type Response = Vec<Maintained>;

    fn encode(&self, query: &mut Query) -> Vec<String> {
        query.append_key_only(if self.on { "on" } else { "off" });
        encode_optional(query, "app", self.app.as_ref());
        encode_limit(query, self.limit);
        encode_optional(query, "server", self.server.as_ref());
        encode_optional(query, "note", self.note.as_ref().map(Note::as_str));
        Vec::new()
    }

    fn parse(_: &[String], query: &str) -> Result<Self, ApiError> {
        let (mut server, mut app, mut on, mut limit, mut note) = (None, None, None, None, None);
        for (key, value) in form_urlencoded::parse(query.as_bytes()) {
            match &*key {
                "on" => on = Some(true),
                "off" => on = Some(false),
                "server" => server = Some(parse_value(&key, &value)?),
                "note" => note = Some(parse_value(&key, &value)?),
                "app" => app = Some(parse_value(&key, &value)?),
                "for" => limit = Some(parse_limit(&value)?),
                _ => {
                    return Err(ApiError::bad_request(
                        "valid parameters: `on` or `off`, `app`, `for`, `server`, `note`",
                    ));
                }
            }
        }
        Ok(Self { server, note, app, on: on.ok_or_else(|| ApiError::bad_request("add `on` or `off`"))?, limit })
    }
}

/// An application in maintenance.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Maintained {
    /// The application's name.
    pub app: String,
    /// When maintenance ends automatically: RFC 3339, UTC.
    pub until: Option<String>,
    /// The operator's note.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub note: Option<String>,
    /// Whether the application stays in DNS because it is healthy on no other server.
    pub kept: bool,
}

/// Keeps an application or a member published. The response lists this node's holds.
#[derive(Debug)]
pub struct Hold {
    /// The application or member.
    pub name: HoldName,
    /// The time after which the hold ends automatically.
    pub limit: Option<Duration>,
}

impl Command for Hold {
    const PATH: &'static str = "/v1/hold/NAME";
    type Body = ();
    type Response = Vec<Held>;

    fn encode(&self, query: &mut Query) -> Vec<String> {
        encode_limit(query, self.limit);
        vec![self.name.to_string()]
    }

    fn parse(names: &[String], query: &str) -> Result<Self, ApiError> {
        let name = parse_name("application or server", &names[0])?;
        let mut limit = None;
        for (key, value) in form_urlencoded::parse(query.as_bytes()) {
            match &*key {
                "for" => limit = Some(parse_limit(&value)?),
                _ => return Err(ApiError::bad_request("the only valid parameter is `for`")),
            }
        }
        Ok(Self { name, limit })
    }
}

/// Ends a hold. The response lists this node's remaining holds.
#[derive(Debug)]
pub struct Release {
    /// The application or member.
    pub name: HoldName,
}

impl Command for Release {
    const PATH: &'static str = "/v1/release/NAME";
    type Body = ();
    type Response = Vec<Held>;

    fn encode(&self, _: &mut Query) -> Vec<String> {
        vec![self.name.to_string()]
    }

    fn parse(names: &[String], _: &str) -> Result<Self, ApiError> {
        Ok(Self { name: parse_name("application or server", &names[0])? })
    }
}

/// A hold that was set on this node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Held {
    /// The application's or the member's name.
    pub name: String,
    /// When the hold ends automatically: RFC 3339, UTC.
    pub until: Option<String>,
}

impl Held {
    /// Describes the hold on `name`.
    pub fn new(name: &HoldName, until: Option<Wall>) -> Self {
        Self { name: name.to_string(), until: until.map(|until| until.rfc3339()) }
    }
}

/// Forgets a member that is down.
#[derive(Debug)]
pub struct Forget {
    /// The member.
    pub member: NodeName,
}

impl Command for Forget {
    const PATH: &'static str = "/v1/members/NAME/forget";
    type Body = ();
    type Response = Forgotten;

    fn encode(&self, _: &mut Query) -> Vec<String> {
        vec![self.member.to_string()]
    }

    fn parse(names: &[String], _: &str) -> Result<Self, ApiError> {
        Ok(Self { member: parse_name("member", &names[0])? })
    }
}

/// The response to [`Forget`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Forgotten {
    /// The member's name.
    pub member: String,
}

/// Reports the health of an application with a TTL check.
#[derive(Debug)]
pub struct Beat {
    /// The application.
    pub app: AppName,
    /// Whether the application is unhealthy.
    pub fail: bool,
    /// Why it is unhealthy. Valid only with `fail`.
    pub reason: Option<String>,
}

impl Beat {
    /// Longer reasons are truncated.
    const MAX_REASON_CHARS: usize = 200;

    /// The check result that this beat reports.
    pub fn result(&self) -> Result<(), String> {
        match (self.fail, &self.reason) {
            (false, _) => Ok(()),
            (true, Some(reason)) => Err(printable(reason).into()),
            (true, None) => Err("it reported a failure".into()),
        }
    }

    fn truncate(reason: &str) -> String {
        reason.chars().take(Self::MAX_REASON_CHARS).collect()
    }
}

impl Command for Beat {
    const PATH: &'static str = "/v1/apps/NAME/beat";
    type Body = ();
    type Response = Beaten;

    fn encode(&self, query: &mut Query) -> Vec<String> {
        encode_flag(query, "fail", self.fail);
        encode_optional(query, "reason", self.reason.as_deref().map(Self::truncate));
        vec![self.app.to_string()]
    }

    fn parse(names: &[String], query: &str) -> Result<Self, ApiError> {
        let mut beat = Self { app: parse_name("application", &names[0])?, fail: false, reason: None };
        for (key, value) in form_urlencoded::parse(query.as_bytes()) {
            match &*key {
                "fail" => beat.fail = true,
                "reason" => beat.reason = Some(Self::truncate(&value)),
                _ => return Err(ApiError::bad_request("valid parameters: `fail`, `reason`")),
            }
        }
        if beat.reason.is_some() && !beat.fail {
            return Err(ApiError::bad_request("`reason` is valid only with `fail`"));
        }
        Ok(beat)
    }
}

/// The response to [`Beat`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Beaten {
    /// The application's name.
    pub app: String,
    /// Its new state: `unknown`, `up`, `down` or `maintenance`.
    pub state: String,
}

/// Appends `for=SECONDS`, rounded up.
fn encode_limit(query: &mut Query, limit: Option<Duration>) {
    encode_optional(query, "for", limit.map(|limit| limit.as_secs_f64().ceil()));
}

fn parse_limit(seconds: &str) -> Result<Duration, ApiError> {
    seconds.parse().map(Duration::from_secs).map_err(|_| ApiError::bad_request("`for` must be a number of seconds"))
}
