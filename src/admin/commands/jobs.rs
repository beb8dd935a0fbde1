//! The command behind `picored chosen`. It is no `GET`, because it renews a lease.

use picored_core::node::JobVerdict;
use picored_core::types::name::{AppName, NodeName};
use serde::{Deserialize, Serialize};

use super::{Command, Query, parse_name};
use crate::admin::ApiError;

/// Asks whether this server is chosen for the jobs of an application.
#[derive(Debug)]
pub struct Chosen {
    /// The application.
    pub app: AppName,
}

impl Command for Chosen {
    const PATH: &'static str = "/v1/apps/NAME/chosen";
    type Body = ();
    type Response = Choice;

    fn encode(&self, _: &mut Query) -> Vec<String> {
        vec![self.app.to_string()]
    }

    fn parse(names: &[String], _: &str) -> Result<Self, ApiError> {
        Ok(Self { app: parse_name("application", &names[0])? })
    }
}

/// The response to [`Chosen`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Choice {
    /// Whether this server is chosen.
    pub chosen: bool,
    /// The chosen server, if one is known.
    pub server: Option<String>,
    /// The same for people, with the reason if no server is known.
    pub text: String,
}

impl Choice {
    /// The response of the server `own`.
    pub fn new(own: &NodeName, app: &AppName, verdict: &JobVerdict) -> Self {
        let none = |reason: &str| (None, format!("{own} skips this job of {app}: {reason}"));
        let (server, text) = match verdict {
            JobVerdict::Chosen => (Some(own), format!("this server, {own}, is chosen for {app}")),
            JobVerdict::Other(other) => (Some(other), format!("{other} is chosen for {app}, and this is {own}")),
            JobVerdict::Silent(other) => none(&format!(
                "{other} is chosen, but only its site answers, so it may skip the job too; see `picored status`"
            )),
            JobVerdict::Changing => none("no server is chosen for up to 20 s after a failover or a change of leader"),
            JobVerdict::NoCandidate => none("no server is both healthy and published; see `picored status`"),
            JobVerdict::NoLeader => none("no leader has answered; see `picored status`"),
        };
        Self { chosen: *verdict == JobVerdict::Chosen, server: server.map(ToString::to_string), text }
    }
}
