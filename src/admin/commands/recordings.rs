//! Commands that export a handler's run as a case file. A recording has the handler's config and its servers' answers,
//! so reading one is a `POST`, which needs write permission.

use picored_core::types::name::HandlerName;
use serde::{Deserialize, Serialize};

use super::handlers::{HandlerRun, Run};
use super::{Command, Query, parse_name};
use crate::admin::ApiError;

/// Records a dry run. The response has it in [`HandlerRun::case`].
#[derive(Debug)]
pub struct Record(pub Run);

impl Command for Record {
    const PATH: &'static str = "/v1/handlers/NAME/record";
    type Body = ();
    type Response = HandlerRun;

    fn encode(&self, query: &mut Query) -> Vec<String> {
        self.0.encode(query)
    }

    fn parse(names: &[String], query: &str) -> Result<Self, ApiError> {
        Ok(Self(Run { dry_run: true, ..Run::parse(names, query)? }))
    }
}

/// Gets the recording of a handler's last failed run on this node.
#[derive(Debug)]
pub struct LastFailure {
    /// The handler.
    pub handler: HandlerName,
}

impl Command for LastFailure {
    const PATH: &'static str = "/v1/handlers/NAME/last-failure";
    type Body = ();
    type Response = RecordedFailure;

    fn encode(&self, _: &mut Query) -> Vec<String> {
        vec![self.handler.to_string()]
    }

    fn parse(names: &[String], _: &str) -> Result<Self, ApiError> {
        Ok(Self { handler: parse_name("handler", &names[0])? })
    }
}

/// The response to [`LastFailure`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecordedFailure {
    /// The handler's name.
    pub handler: String,
    /// The text of the case file.
    pub case: String,
}
