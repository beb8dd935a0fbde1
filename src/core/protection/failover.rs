//! Whether a failover needs a person, even if nothing is wrong with the setup.

use crate::cluster::known::Known;
use crate::governor::Governor;
use crate::types::name::AppName;

/// What it takes to get full service back after a failure.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Failover {
    Automatic,
    /// The record follows a primary, which picored never promotes.
    Promotion,
    /// The same with the recipe for a standby.
    Takeover,
    /// The standby shows saved pages until then.
    TakeoverForWrites,
}

impl Failover {
    pub(super) fn of(known: &Known, governor: &Governor, app: &AppName) -> Self {
        if known.primary_check(app).is_some() {
            Self::TakeoverForWrites
        } else if !governor.follows_primary(app) {
            Self::Automatic
        } else if known.is_moved_by_standby(app) {
            Self::Takeover
        } else {
            Self::Promotion
        }
    }

    /// The answer for an application without a gap.
    pub(super) const fn text(self) -> &'static str {
        match self {
            Self::Automatic => "protected against the failure of any one server",
            Self::Promotion => {
                "protected, but not automatically: if the primary fails, a person or another tool must promote a standby"
            }
            Self::Takeover => {
                "protected, but not automatically: if the active server dies, run `sudo standby take-over --force` on the \
                 standby"
            }
            Self::TakeoverForWrites => {
                "protected for readers only: if the active server dies, saved public pages stay readable, and writes need \
                 `sudo standby take-over --force` on the standby"
            }
        }
    }
}
