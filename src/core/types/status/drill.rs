//! The last `picored drill` on this node, for each of its applications.

use serde::{Deserialize, Serialize};

use super::open_enum::open_enum;

open_enum! {
    /// What a drill has shown.
    DrillResult {
        /// There was no drill yet.
        Untested = "untested",
        /// Each step has passed.
        Passed = "passed",
        /// No step has failed, but one was skipped or proved too little.
        Partial = "partial",
        /// The drill would have been unsafe, so it changed nothing.
        Refused = "refused",
        /// A step has failed, or has found a server that gives an error. No drill has passed that step since.
        Failed = "failed",
        /// The check or a publisher has changed since the drill.
        Outdated = "outdated",
    }
}

/// The last drill of one application.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DrillStatus {
    /// The application.
    pub app: String,
    /// The result.
    pub result: DrillResult,
    /// When the drill ended: RFC 3339, UTC.
    pub time: Option<String>,
    /// Why it failed, was refused, or passed only in part. Empty otherwise.
    pub reason: String,
}
