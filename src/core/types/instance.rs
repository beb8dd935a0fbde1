//! An application on one member, as handlers read it with `instances`.
//!
//! A published set is never empty, so it cannot show an outage. Instances report the health itself, and no decision
//! about DNS depends on them.

use crate::types::name::NodeName;
use crate::types::tag::Tags;
use crate::types::time::Wall;

/// Whether an instance works, and why not.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Health {
    /// Its check passes.
    Healthy,
    /// Its member answers, but its own check or those of its observers fail.
    Failing,
    /// Its member has failed, or is cut off.
    Unreachable,
    /// It is out of service for planned work.
    Maintenance,
    /// Its daemon was stopped, or drains in order to stop.
    Stopped,
    /// This node cannot tell.
    Unknown,
}

impl Health {
    /// All values.
    pub const ALL: [Self; 6] =
        [Self::Healthy, Self::Failing, Self::Unreachable, Self::Maintenance, Self::Stopped, Self::Unknown];

    /// The name in the contract and in cases.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Healthy => "healthy",
            Self::Failing => "failing",
            Self::Unreachable => "unreachable",
            Self::Maintenance => "maintenance",
            Self::Stopped => "stopped",
            Self::Unknown => "unknown",
        }
    }

    /// Whether the instance is down, and not on purpose.
    pub const fn is_failure(self) -> bool {
        matches!(self, Self::Failing | Self::Unreachable)
    }

    /// Whether it is down on purpose.
    pub const fn is_planned(self) -> bool {
        matches!(self, Self::Maintenance | Self::Stopped)
    }
}

/// Whose check makes an instance fail.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    /// The check of its own member.
    Check,
    /// Only the checks of its observers.
    Observers,
}

impl Cause {
    /// All values.
    pub const ALL: [Self; 2] = [Self::Check, Self::Observers];

    /// The name in the contract and in cases.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Check => "check",
            Self::Observers => "observers",
        }
    }
}

/// Why no other member is known to be in all cached DNS answers that lead to this node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NoCompanion {
    /// This node knows of no such answer.
    NotCached,
    /// Some of them may have only this node.
    Alone,
    /// An operator holds the application.
    Held,
}

impl NoCompanion {
    /// All values.
    pub const ALL: [Self; 3] = [Self::NotCached, Self::Alone, Self::Held];

    /// The name in the contract and in cases.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::NotCached => "none",
            Self::Alone => "alone",
            Self::Held => "held",
        }
    }
}

/// An application on one member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Instance {
    /// The member.
    pub member: NodeName,
    /// Its health.
    pub health: Health,
    /// Whether the published set has the member.
    pub is_published: bool,
    /// When this node first saw that health.
    pub since: Wall,
    /// The error of the failed check, if this node knows it.
    pub reason: Option<String>,
    /// Whose check fails, if it is failing or in maintenance, and this node knows that.
    pub cause: Option<Cause>,
    /// The other members in all DNS answers that may still lead here, although the published set no longer has this
    /// member. Only a handler with files or actions gets them, and only for its own node.
    pub cached_with: Vec<NodeName>,
    /// Why that handler gets none.
    pub no_companion: Option<NoCompanion>,
    /// The granted tags of the application, without the member's own.
    pub tags: Tags,
}

impl Instance {
    /// An instance without any details.
    pub const fn new(member: NodeName, health: Health, is_published: bool, since: Wall) -> Self {
        Self {
            member,
            health,
            is_published,
            since,
            reason: None,
            cause: None,
            cached_with: Vec::new(),
            no_companion: None,
            tags: Tags::new(),
        }
    }
}
