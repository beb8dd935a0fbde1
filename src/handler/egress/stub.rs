//! Which calls of a run really leave the daemon.
//!
//! The decision is made here for all capabilities. Each capability supplies its own stubbed replies.

use std::borrow::Cow;
use std::sync::{Arc, OnceLock};

use picored_core::config::Handler;
use picored_core::protocol::node_state::ShortDigest;
use picored_core::types::name::ActionName;
use tokio::sync::Notify;

use super::replay::Replay;
use crate::handler::case::Case;

/// The purpose of a run.
#[derive(Clone)]
pub(crate) enum Mode {
    /// The component describes itself. Nothing is granted.
    Describe,
    /// A real delivery.
    Live {
        rolling: Rolling,
        /// Whether the run may write a text whose reload has failed before.
        is_recovery: bool,
        /// Whether the fence stops the run as soon as it has connected.
        is_connect_only: bool,
    },
    /// A test message: requests are sent without the fence, and nothing is stored.
    TestNotice,
    /// Reads are sent, because the writes depend on them. Writes are only recorded.
    DryRun,
    /// A trial of the config. The first call notifies the caller, which then ends the run.
    Preflight(Arc<FirstCall>),
    /// A test case supplies every reply.
    Case(Arc<Case>),
    /// A rehearsal: reads get the answers of an earlier dry run, and nothing is sent.
    Replay(Arc<Replay>),
}

/// Which rolling actions a real run may call.
#[derive(Clone, Debug, Default)]
pub struct Rolling {
    /// Whether it may run them.
    pub has_turn: bool,
    /// The calls that are done. Without the turn, they succeed and do nothing.
    pub done_calls: Vec<ShortDigest>,
}

/// The first call of a preflight.
#[derive(Debug, Default)]
pub(crate) struct FirstCall {
    pub(crate) attempted: Notify,
    /// Why it was denied. This is set before the run next yields.
    pub(crate) denial: OnceLock<String>,
    /// The granted action whose output it asked for.
    pub(crate) output_of: OnceLock<ActionName>,
}

impl Mode {
    /// The section whose HTTP grants apply in this mode.
    pub(crate) fn http_section<'s>(&self, section: &'s Handler) -> Cow<'s, Handler> {
        if matches!(self, Self::DryRun | Self::Replay(_)) && section.is_publisher() && section.can_write_only_by_get() {
            return Cow::Owned(section.with_declared_reads_only());
        }
        Cow::Borrowed(section)
    }

    /// Call this first whenever the guest attempts a call to the outside, granted or not.
    pub(crate) fn record_attempt(&self) {
        if let Self::Preflight(first_call) = self {
            first_call.attempted.notify_one();
        }
    }

    /// Whether the run gets made-up input, so that nothing that it says belongs in the log.
    pub(crate) const fn is_made_up(&self) -> bool {
        matches!(self, Self::Preflight(_) | Self::Replay(_))
    }

    /// Whether every reply is stubbed, so that waiting advances the run's clock instead of taking time. A dry run
    /// really waits, because its reads go to real servers.
    pub(crate) fn is_simulated(&self) -> bool {
        self.stubs(false)
    }

    /// Whether the capabilities collect a trace, from which the run can be recorded.
    pub(crate) fn is_traced(&self) -> bool {
        matches!(self, Self::Live { .. } | Self::DryRun)
    }

    /// Whether a granted call gets a stubbed reply instead of leaving the daemon.
    pub(crate) fn stubs(&self, is_write: bool) -> bool {
        match self {
            Self::Live { .. } | Self::TestNotice => false,
            Self::DryRun => is_write,
            Self::Describe | Self::Preflight(_) | Self::Case(_) | Self::Replay(_) => true,
        }
    }
}
