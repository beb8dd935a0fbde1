//! Whether an application would survive the next failure.

use serde::{Deserialize, Serialize};

use super::open_enum::open_enum;

open_enum! {
    /// The answers to that question.
    Protection {
        /// The record would follow the failure of any one server, or of the application on it.
        Protected = "protected",
        /// It would not follow some failure.
        Unprotected = "unprotected",
        /// The same, because the config says so.
        ByChoice = "by-choice",
        /// The same, until planned work ends.
        PlannedWork = "planned-work",
        /// This node cannot tell.
        Unknown = "unknown",
    }
}

/// The answer for one application.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProtectionStatus {
    /// The application.
    pub app: String,
    /// The answer.
    pub state: Protection,
    /// The answer and its reason, for people.
    pub text: String,
}
