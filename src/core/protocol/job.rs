//! The leader's answer to a node that asks whether it is chosen for an application's jobs.

use crate::types::name::NodeName;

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
