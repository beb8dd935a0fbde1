//! Details of an application on a member: its maintenance, and an address family that does not work.

use std::net::IpAddr;

use serde::{Deserialize, Serialize};

use crate::types::address::Family;

/// What the operator has said about an application's maintenance.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MaintenanceStatus {
    /// When it ends by itself: RFC 3339, UTC.
    pub until: Option<String>,
    /// The operator's note, as it was typed.
    pub note: Option<String>,
}

/// Most observers reach an application over one address family only.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UnreachedFamily {
    /// The family that does not work.
    pub family: Family,
    /// The observers that report it.
    pub by: Vec<String>,
    /// Why an observer's check fails.
    pub reason: Option<String>,
    /// The addresses that are left out of the published set for that reason.
    pub withdrawn: Vec<IpAddr>,
}

/// An application in maintenance that a managed file may still list.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ListedStatus {
    /// The member that is in maintenance.
    pub member: String,
    /// Its application.
    pub app: String,
    /// The node that has the file.
    pub node: String,
    /// Whether that node has said so. Otherwise it has not answered yet.
    pub has_answered: bool,
}
