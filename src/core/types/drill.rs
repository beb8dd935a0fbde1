//! What `picored drill` tells the node about one application: its result, and the steps that have passed or found a fault.

use serde::{Deserialize, Serialize};

use super::status::DrillResult;

/// A part of a drill that can find a fault, and that a later drill can pass.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum DrillStep {
    /// Each server serves the site.
    Look,
    /// The handlers write the record without this server.
    Remove,
    /// DNS serves that change.
    Dns,
    /// The old answers expire.
    Drain,
    /// The application stops, and the other servers do without it.
    Stop,
    /// Part of `stop`: the check fails although the web server still answers.
    Check,
    /// The application starts.
    Start,
    /// The server returns.
    Return,
    /// A whole drill that stops the application. It stands for a step that is not known.
    #[serde(other)]
    Full,
}

impl DrillStep {
    /// All of them.
    pub const ALL: [Self; 9] = [
        Self::Look,
        Self::Remove,
        Self::Dns,
        Self::Drain,
        Self::Stop,
        Self::Check,
        Self::Start,
        Self::Return,
        Self::Full,
    ];

    /// Its spelling everywhere.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Look => "look",
            Self::Remove => "remove",
            Self::Dns => "dns",
            Self::Drain => "drain",
            Self::Stop => "stop",
            Self::Check => "check",
            Self::Start => "start",
            Self::Return => "return",
            Self::Full => "full",
        }
    }

    /// Whether only a drill with `--stop` and `--start` has it.
    pub const fn needs_commands(self) -> bool {
        !matches!(self, Self::Look | Self::Remove | Self::Dns | Self::Return)
    }
}

/// What one drill has shown of one application.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DrillReport {
    /// The result.
    pub result: DrillResult,
    /// Why the drill did not pass in full.
    pub reason: String,
    /// The step that has found a fault. If the drill was only refused, that fault may be deliberate.
    pub step: Option<DrillStep>,
    /// The steps that have passed. An empty list with the result `passed` stands for all.
    pub passed: Vec<DrillStep>,
}

impl DrillReport {
    /// Whether the drill ends what an earlier one has found in `step`.
    pub fn has_passed(&self, step: DrillStep) -> bool {
        self.passed.contains(&step) || (self.passed.is_empty() && self.result == DrillResult::Passed)
    }
}
