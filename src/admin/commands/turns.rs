//! The command with which `picored maintenance run` asks for a turn and reports on it.

use picored_core::node::TurnRequest;
use picored_core::types::status::{TurnProgress, TurnStep};
use picored_core::types::text::printable;
use url::form_urlencoded;

use super::{Command, Query, encode_flag, parse_value};
use crate::admin::ApiError;

/// Asks for this node's turn or reports on its work, and returns how far the turn has got.
#[derive(Debug)]
pub struct Turn(pub TurnRequest);

impl Command for Turn {
    const PATH: &'static str = "/v1/turn";
    type Body = ();
    type Response = TurnProgress;

    fn encode(&self, query: &mut Query) -> Vec<String> {
        let TurnRequest { caller, job, is_reboot, step } = &self.0;
        query.append_pair("caller", &caller.to_string()).append_pair("job", job);
        encode_flag(query, "reboot", *is_reboot);
        match step {
            TurnStep::Request => query.append_pair("step", "request"),
            TurnStep::Cancel => query.append_pair("step", "cancel"),
            TurnStep::Running => query.append_pair("step", "running"),
            TurnStep::Succeeded => query.append_pair("step", "succeeded"),
            TurnStep::Failed(reason) => query.append_pair("step", "failed").append_pair("reason", reason),
        };
        Vec::new()
    }

    fn parse(_: &[String], query: &str) -> Result<Self, ApiError> {
        let (mut caller, mut job, mut is_reboot, mut step, mut reason) = (None, None, false, None, String::new());
        for (key, value) in form_urlencoded::parse(query.as_bytes()) {
            match &*key {
                "caller" => caller = Some(parse_value(&key, &value)?),
                "job" => job = Some(value.into_owned()),
                "reboot" if value.is_empty() => is_reboot = true,
                "step" => step = Some(value),
                "reason" => reason = printable(&value).into_owned(),
                _ => {
                    return Err(ApiError::bad_request(
                        "the parameters are `caller`, `job`, `reboot`, `step` and `reason`",
                    ));
                }
            }
        }
        let step = match step.as_deref() {
            Some("request") => TurnStep::Request,
            Some("cancel") => TurnStep::Cancel,
            Some("running") => TurnStep::Running,
            Some("succeeded") => TurnStep::Succeeded,
            Some("failed") => TurnStep::Failed(reason),
            _ => return Err(ApiError::bad_request("`step` must be request, cancel, running, succeeded or failed")),
        };
        let (caller, job) = caller.zip(job).ok_or_else(|| ApiError::bad_request("`caller` and `job` are needed"))?;
        Ok(Self(TurnRequest { caller, job, is_reboot, step }))
    }
}
