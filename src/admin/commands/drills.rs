//! The command with which `picored drill` reports its result.

use picored_core::types::drill::{DrillReport, DrillStep};
use picored_core::types::name::AppName;
use picored_core::types::status::{DrillResult, DrillStatus};
use picored_core::types::text::printable;
use url::form_urlencoded;

use super::{Command, Query, parse_value};
use crate::admin::ApiError;

/// Records the result of a drill for one of this node's applications.
#[derive(Debug)]
pub struct RecordDrill {
    /// The application.
    pub app: AppName,
    /// What the drill has shown.
    pub report: DrillReport,
}

impl Command for RecordDrill {
    const PATH: &'static str = "/v1/drill";
    type Body = ();
    type Response = DrillStatus;

    fn encode(&self, query: &mut Query) -> Vec<String> {
        query.append_pair("app", self.app.as_str());
        query.append_pair("result", &self.report.result);
        query.append_pair("reason", &self.report.reason);
        if let Some(step) = self.report.step {
            query.append_pair("step", step.as_str());
        }
        for step in &self.report.passed {
            query.append_pair("passed", step.as_str());
        }
        Vec::new()
    }

    fn parse(_: &[String], query: &str) -> Result<Self, ApiError> {
        let (mut app, mut result, mut reason) = (None, DrillResult::Untested, String::new());
        let (mut step, mut passed) = (None, Vec::new());
        for (key, value) in form_urlencoded::parse(query.as_bytes()) {
            match &*key {
                "app" => app = Some(parse_value(&key, &value)?),
                "result" => result = DrillResult::from(&*value),
                "reason" => reason = printable(&value).into_owned(),
                "step" => step = Some(parse_step(&key, &value)?),
                "passed" => passed.push(parse_step(&key, &value)?),
                _ => {
                    return Err(ApiError::bad_request(
                        "the parameters are `app`, `result`, `reason`, `step` and `passed`",
                    ));
                }
            }
        }

        let app = app.ok_or_else(|| ApiError::bad_request("`app` is needed"))?;
        if !matches!(result, DrillResult::Passed | DrillResult::Partial | DrillResult::Refused | DrillResult::Failed) {
            return Err(ApiError::bad_request("`result` must be passed, partial, refused or failed"));
        }
        if step.is_some() && !matches!(result, DrillResult::Refused | DrillResult::Failed) {
            return Err(ApiError::bad_request("`step` needs the result refused or failed"));
        }
        Ok(Self { app, report: DrillReport { result, reason, step, passed } })
    }
}

fn parse_step(key: &str, value: &str) -> Result<DrillStep, ApiError> {
    DrillStep::ALL.into_iter().find(|step| step.as_str() == value).ok_or_else(|| {
        ApiError::bad_request(format!("`{key}` must be one of {}", DrillStep::ALL.map(DrillStep::as_str).join(", ")))
    })
}
