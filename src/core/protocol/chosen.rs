//! The members that the leader has chosen for an application with backups or a fallback, or without a healthy member.
//!
//! The list travels among the [`Out`] entries of a decision, under digests that name no application and no member.
//!
//! The time of each entry is the epoch of the choice, so that every node can turn the list into the same [`Receipt`] and
//! persist it. It is 0 if the list has no receipt.

use crate::protocol::node_state::ShortDigest;
use crate::protocol::receipt::Receipt;
use crate::protocol::vote::Out;
use crate::types::name::{AppName, NodeName};

/// The published set of one application, as the leader has decided it.
pub(crate) struct Chosen(Vec<Out>);

impl Chosen {
    /// The entries for these members, or for the fallback, whose entry has the list's own digest as its member.
    pub(crate) fn entries<'a>(
        app: &AppName,
        members: impl Iterator<Item = &'a NodeName>,
        is_fallback: bool,
        epoch: u64,
    ) -> Vec<Out> {
        let list = ShortDigest::of_choice(app);
        let members = members.map(|member| ShortDigest::of_sight(app, member)).chain(is_fallback.then_some(list));
        members.map(|member| Out { app: list, member, since: epoch, weight: 0 }).collect()
    }

    /// The list of `app` among the entries of a decision.
    pub(crate) fn find(entries: &[Out], app: &AppName) -> Option<Self> {
        let list = ShortDigest::of_choice(app);
        let entries: Vec<_> = entries.iter().filter(|entry| entry.app == list).copied().collect();
        (!entries.is_empty()).then_some(Self(entries))
    }

    pub(crate) fn has(&self, app: &AppName, member: &NodeName) -> bool {
        let member = ShortDigest::of_sight(app, member);
        self.0.iter().any(|entry| entry.member == member)
    }

    pub(crate) fn epoch(&self) -> u64 {
        self.0.first().map_or(0, |entry| entry.since)
    }

    /// The receipt that `leader` issued for this choice. `None` if a chosen member is not among `members`.
    pub(crate) fn receipt<'a>(
        &self,
        app: &AppName,
        leader: &NodeName,
        members: impl Iterator<Item = &'a NodeName>,
    ) -> Option<Receipt> {
        let members: Vec<_> = members.filter(|member| self.has(app, member)).collect();
        let is_complete = members.len() + usize::from(self.is_fallback()) == self.0.len();
        is_complete.then(|| Receipt::of_choice(app, leader, self.epoch(), members.into_iter()))
    }

    pub(crate) fn is_fallback(&self) -> bool {
        self.0.iter().any(|entry| entry.member == entry.app)
    }
}
