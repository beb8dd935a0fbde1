//! Turns: the nodes that hold one or wait for one, and how far they have got.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// What a turn is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum TurnWork {
    /// A handler runs a rolling action.
    Action,
    /// `picored maintenance run`.
    Command,
    /// `picored maintenance run --reboot`.
    Reboot,
}

impl TurnWork {
    /// Its name in a sentence.
    pub const fn noun(self) -> &'static str {
        match self {
            Self::Action => "a deploy",
            Self::Command => "a command",
            Self::Reboot => "a reboot",
        }
    }
}

/// The phases of a turn, in order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum TurnPhase {
    /// The node is in the queue.
    Waiting,
    /// It asks the leader and the voters.
    Claiming,
    /// It leaves DNS and the proxies' files, and waits for its visitors.
    Draining,
    /// The work is under way.
    Working,
    /// Its checks have to be good for a while.
    Recovering,
    /// It is being published again.
    Returning,
    /// The work or the checks have failed, and nothing happens until an operator acts.
    Failed,
    /// The turn has ended well. Nodes with the same job may now go together.
    Done,
}

impl TurnPhase {
    /// The phase's name in JSON and events.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Waiting => "waiting",
            Self::Claiming => "claiming",
            Self::Draining => "draining",
            Self::Working => "working",
            Self::Recovering => "recovering",
            Self::Returning => "returning",
            Self::Failed => "failed",
            Self::Done => "done",
        }
    }

    /// Whether the turn counts against the limit.
    pub const fn is_open(self) -> bool {
        !matches!(self, Self::Waiting | Self::Done)
    }

    /// Whether the turn keeps the node out of DNS, at least while the site can do without it.
    pub const fn is_maintenance(self) -> bool {
        matches!(self, Self::Draining | Self::Working | Self::Recovering | Self::Failed)
    }
}

/// A node that holds a turn or waits for one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TurnStatus {
    /// The node.
    pub node: String,
    /// What the turn is for.
    pub work: TurnWork,
    /// How far it has got. The turn of a node that is overdue counts as `failed`.
    pub phase: TurnPhase,
    /// What the node does or waits for, to follow its name in a sentence.
    pub text: String,
    /// Why the turn has failed. This stays set during a repair.
    pub failure: Option<String>,
    /// The release with which `failure` begins, if a deploy has failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failed_release: Option<String>,
    /// Why it needs attention although it has not failed, to follow the node's name in a sentence.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stuck: Option<String>,
    /// How an operator ends a turn that has failed or is stuck.
    pub remedy: Option<String>,
}

/// A value that rolling handlers deploy.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeployStatus {
    /// Its key.
    pub key: String,
    /// The current value, unless it is unset.
    pub value: Option<String>,
    /// The last other value that has reached all servers.
    pub previous: Option<String>,
    /// The running servers with a handler for it, each with the value that it has last deployed.
    pub servers: BTreeMap<String, Option<String>>,
    /// The running servers that have the same applications, but no such handler.
    pub without_handler: Vec<String>,
    /// Whether a server has a turn for it, or waits for one.
    pub under_way: bool,
    /// The applications whose servers do not all have the same value.
    pub differing_apps: Vec<String>,
}

/// How far the turn of a `picored maintenance run` has got.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", tag = "state", content = "text")]
pub enum TurnProgress {
    /// The caller has to ask again. The text follows the server's name in a sentence.
    Pending(String),
    /// The command may run.
    Granted,
    /// The server is healthy again, or the request is withdrawn.
    Done,
    /// The turn has failed, or the caller has none any more.
    Failed(String),
}

/// What a `picored maintenance run` reports with each request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TurnStep {
    /// It waits for a turn.
    Request,
    /// It will not start its command.
    Cancel,
    /// Its command is running.
    Running,
    /// Its command has succeeded.
    Succeeded,
    /// Its command has failed, for this reason.
    Failed(String),
}

impl TurnStatus {
    /// The release and the reason, if a deploy has failed.
    pub fn failed_deploy(&self) -> Option<(&str, String)> {
        let release = self.failed_release.as_deref()?;
        let reason = self.failure.as_ref()?.strip_prefix(release)?.strip_prefix(": ")?;

        let reason = match failed_action(reason) {
            Some((action, error)) => format!("the {action} failed ({error})"),
            None => reason.to_owned(),
        };
        Some((release, reason))
    }
}

/// The action and its error, if `reason` is a handler's report of a failed action. This only shortens a quotation.
pub(crate) fn failed_action(reason: &str) -> Option<(&str, &str)> {
    match reason.splitn(4, ": ").collect::<Vec<_>>()[..] {
        [_handler, action, "failed", error] if action.starts_with("action `") => Some((action, error)),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failure_of_a_deploy_is_split_into_release_and_reason() {
        let mut status = TurnStatus {
            node: "web1".into(),
            work: TurnWork::Action,
            phase: TurnPhase::Failed,
            text: String::new(),
            failure: Some("release fix: v9: deploy: action `deploy`: failed: sh exited with 1: disk full".into()),
            failed_release: Some("release fix: v9".into()),
            stuck: None,
            remedy: None,
        };
        let reason = "the action `deploy` failed (sh exited with 1: disk full)";
        assert_eq!(status.failed_deploy(), Some(("release fix: v9", reason.into())));

        status.failed_release = None;
        assert_eq!(status.failed_deploy(), None);
    }
}
