//! The phase of an application's shared failure, as the leader has decided it.
//!
//! It travels among the [`Out`] entries of a decision, like [`super::chosen`] lists. The entry has no time: each node
//! counts from when it first sees a phase, so a wrong clock can neither shorten a stay nor make it endless.

use crate::protocol::node_state::ShortDigest;
use crate::protocol::vote::Out;
use crate::types::name::AppName;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Phase {
    /// Failing members stay published.
    Stay = 0,
    /// Failing members leave again, which shows whether the failure is still shared.
    Retest = 1,
    /// The failure is over, and only remembered for the length of the next stay.
    Over = 2,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Episode {
    /// Counts the stays, so that a node that misses a phase still sees the change.
    pub(crate) number: u64,
    pub(crate) phase: Phase,
    /// How often the length of the stay has doubled.
    pub(crate) doublings: u8,
}

impl Episode {
    pub(crate) const MAX_DOUBLINGS: u8 = 3;

    /// Whether a failure has moved with the visitors after an earlier stay.
    pub(crate) const fn is_overload(self) -> bool {
        self.doublings > 0
    }

    pub(crate) fn entry(self, app: &AppName) -> Out {
        let tag = ShortDigest::of_shared_failure(app);
        Out { app: tag, member: tag, since: self.number, weight: self.doublings << 2 | self.phase as u8 }
    }

    /// The episode of `app` among the entries of a decision.
    pub(crate) fn find(entries: &[Out], app: &AppName) -> Option<Self> {
        let entry = entries.iter().find(|it| it.app == it.member && it.app == ShortDigest::of_shared_failure(app))?;
        let phase = *[Phase::Stay, Phase::Retest, Phase::Over].get(usize::from(entry.weight & 0b11))?;
        Some(Self { number: entry.since, phase, doublings: (entry.weight >> 2).min(Self::MAX_DOUBLINGS) })
    }
}
