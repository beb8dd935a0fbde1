//! What a node stores and answers when an operator orders a hold or maintenance.

use crate::types::maintenance::Term;
use crate::types::name::{AppName, HoldName, NodeName};
use crate::types::time::Wall;

/// A hold on this node: the name of an application or member, and when the hold ends by itself.
pub type Held = (HoldName, Option<Wall>);

/// An application in maintenance, with the end and the note of that.
pub type Maintained = (AppName, Term);

/// The result of a change of maintenance.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Maintenance {
    /// The applications that are in maintenance now.
    pub apps: Vec<Maintained>,
    /// The applications that stay published because they are up nowhere else.
    pub kept: Vec<AppName>,
}

/// How many orders a node waits for at a time.
pub(crate) const MAX_PENDING: usize = 16;

/// Why maintenance was not ordered on another node.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RemoteMaintenanceError {
    /// No member has this name.
    #[error("no server is named {0}: see `picored members`")]
    Unknown(NodeName),
    /// The member is down or has left.
    #[error("picored on {0} is stopped or does not answer, so it cannot take the order: repeat it when {0} is back")]
    Absent(NodeName),
    /// The member lacks the application.
    #[error("{0} has no application {1}: see `picored members`")]
    NoSuchApp(NodeName, AppName),
    /// Too many orders wait for an answer.
    #[error("{MAX_PENDING} orders for other servers are waiting for an answer: try again in a few seconds")]
    Busy,
    /// The order may or may not have been applied.
    #[error("{0} has not confirmed the order: see `picored status` for whether it took effect")]
    Unconfirmed(NodeName),
}
