//! The verdicts of observers that the leader upholds, although a majority of observers may no longer report them.
//!
//! They travel among the [`Out`] entries of a decision, like [`super::chosen`] lists.

use std::collections::BTreeMap;

use crate::protocol::node_state::ShortDigest;
use crate::protocol::vote::Out;
use crate::types::name::NodeName;

/// Stands in the place of the application in these entries.
const LIST: ShortDigest = ShortDigest::new(b"observers' verdicts that stand..");

/// The verdicts of one decision. Each is named by the tag under which observers report the failure.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Verdicts(BTreeMap<ShortDigest, u64>);

impl Verdicts {
    /// The entries for one verdict, which stands `since` this second of the leader's clock.
    pub(crate) fn entries<'a>(
        tag: ShortDigest,
        since: u64,
        dissenters: impl Iterator<Item = &'a NodeName>,
    ) -> impl Iterator<Item = Out> {
        let dissenters = dissenters.map(move |observer| (ShortDigest::of_dissent(tag, observer), 0));
        std::iter::once((tag, since)).chain(dissenters).map(|(member, since)| Out {
            app: LIST,
            member,
            since,
            weight: 0,
        })
    }

    /// The verdicts among the entries of a decision.
    pub(crate) fn find(entries: &[Out]) -> Self {
        Self(entries.iter().filter(|entry| entry.app == LIST).map(|entry| (entry.member, entry.since)).collect())
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Since when the verdict stands, if it does.
    pub(crate) fn since(&self, tag: ShortDigest) -> Option<u64> {
        self.0.get(&tag).copied()
    }

    /// Whether the verdict was reached against `observer`, so that its success is no news.
    pub(crate) fn has_dissenter(&self, tag: ShortDigest, observer: &NodeName) -> bool {
        self.0.contains_key(&ShortDigest::of_dissent(tag, observer))
    }

    /// The tag by which `observer` ends the verdict when it reaches the application. `None` if it cannot end one.
    pub(crate) fn recovery_tag(&self, tag: ShortDigest, observer: &NodeName) -> Option<ShortDigest> {
        let since = self.since(tag).filter(|_| !self.has_dissenter(tag, observer))?;
        Some(ShortDigest::of_recovery(tag, since))
    }
}
