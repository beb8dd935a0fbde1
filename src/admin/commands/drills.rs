//! The command with which `picored drill` reports its result.

use picored_core::types::name::AppName;
use picored_core::types::status::{DrillResult, DrillStatus};
use url::form_urlencoded;

use super::{Command, Query, parse_value};
use crate::admin::Refusal;
use crate::telemetry::log::printable;

/// Records the result of a drill for one of this node's applications.
#[derive(Debug)]
pub struct RecordDrill {
    /// The application.
    pub app: AppName,
    /// The result.
    pub result: DrillResult,
    /// Why the drill did not pass in full.
    pub reason: String,
}

impl Command for RecordDrill {
    const PATH: &'static str = "/v1/drill";
    type Body = ();
    type Response = DrillStatus;

    fn encode(&self, query: &mut Query) -> Vec<String> {
        query.append_pair("app", self.app.as_str());
        query.append_pair("result", &self.result);
        query.append_pair("reason", &self.reason);
        Vec::new()
    }

    fn parse(_: &[String], query: &str) -> Result<Self, Refusal> {
        let (mut app, mut result, mut reason) = (None, DrillResult::Untested, String::new());
        for (key, value) in form_urlencoded::parse(query.as_bytes()) {
            match &*key {
                "app" => app = Some(parse_value(&key, &value)?),
                "result" => result = DrillResult::from(&*value),
                "reason" => reason = printable(&value).into_owned(),
                _ => return Err(Refusal::bad_request("the parameters are `app`, `result` and `reason`")),
            }
        }

        let app = app.ok_or_else(|| Refusal::bad_request("`app` is needed"))?;
        if !matches!(result, DrillResult::Passed | DrillResult::Partial | DrillResult::Refused | DrillResult::Failed) {
            return Err(Refusal::bad_request("`result` must be passed, partial, refused or failed"));
        }
        Ok(Self { app, result, reason })
    }
}
