//! The leader's answer to a node that asks whether it is chosen for an application's jobs.

use crate::types::name::{AppName, NodeName};

/// A question or its answer, which another member passes between the asker and the leader.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JobRelay {
    /// The question's number.
    pub id: u64,
    /// The application.
    pub app: AppName,
    /// The node that asks.
    pub asker: NodeName,
    /// The leader's choice, on the way back.
    pub choice: Option<JobChoice>,
}

/// The leader's choice for one application.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum JobChoice {
    /// This node is chosen. If it is the one that asked, its lease has been renewed.
    Node(NodeName),
    /// The lease of a node that was chosen before may still be valid.
    Changing,
    /// The application is healthy and published on no node.
    NoCandidate,
}
