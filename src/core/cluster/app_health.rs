//! What the view says about an application on one member: whether it should be published, and its endpoints.

use std::sync::Arc;

use crate::protocol::node_state::Symptom;
use crate::types::address::Family;
use crate::types::snapshot::Endpoint;

/// An application's standing on a member. The reasons to remove it are sorted, the most certain first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum AppCondition {
    /// Up.
    Up,
    /// Not known yet: the published set stays as it is.
    Unknown,
    /// An operator took it out: its member has left, or the application is in maintenance.
    TakenOut,
    /// Its member is down.
    MemberDown,
    /// Its own node reports that its check fails.
    CheckFailed,
    /// Its own node reports that it is up, but most of its observers do not reach it.
    Unreached,
}

impl AppCondition {
    /// Whether it has failed, as far as the cluster knows.
    pub const fn has_failed(self) -> bool {
        matches!(self, Self::MemberDown | Self::CheckFailed | Self::Unreached)
    }

    /// Whether its member runs, but its own check or those of its observers fail.
    pub const fn fails_check(self) -> bool {
        matches!(self, Self::CheckFailed | Self::Unreached)
    }

    /// An explanation for people.
    pub const fn explanation(self) -> &'static str {
        match self {
            Self::Up => "it is healthy",
            Self::Unknown => "it has not been checked yet",
            Self::TakenOut => "it is in maintenance, or its server leaves",
            Self::MemberDown => "its server does not answer",
            Self::CheckFailed => "its check fails",
            Self::Unreached => "most of its observers cannot reach it",
        }
    }
}

/// An application on one member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AppHealth {
    /// Its standing.
    pub standing: AppCondition,
    /// How its own checks fail.
    pub symptom: Symptom,
    /// Whether its member is neither down nor stopped.
    pub is_running: bool,
    /// Whether all other members have shared its current failure.
    pub is_shared: bool,
    /// Whether a handler cannot publish it, as when a provider does not know the server.
    pub is_unusable: bool,
    /// Whether its addresses are new, and have not answered another member yet.
    pub is_untested: bool,
    /// Whether it is untested because others get no response from it, although it reaches them. Only the leader sets this.
    pub fails_test: bool,
    /// Whether an operator holds it: then it stays published even if it fails.
    pub is_held: bool,
    /// Whether its member still answers most of the voters, although the leader does not hear it.
    pub is_unconfirmed: bool,
    /// Whether its member is down, and it counts as up because its site still answers.
    pub is_answering: bool,
    /// Whether its daemon is away after a passed check, and no test visit shows what has become of its site.
    pub may_serve: bool,
    /// The address family over which most of its observers do not reach it, while they do over the other.
    pub unreached_family: Option<Family>,
    /// Its endpoints while it is up.
    pub endpoints: Arc<[Endpoint]>,
}
