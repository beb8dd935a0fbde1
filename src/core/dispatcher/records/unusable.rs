//! Members that a handler cannot publish, such as servers that the provider of a floating address does not know.
//!
//! A run names them in the attribute `unusable-member`, and its report carries them to all nodes. The publisher passes
//! them over when it chooses a single server.

use std::collections::{BTreeMap, BTreeSet};

use super::RecordStore;
use crate::cluster::known::Known;
use crate::config::{Handler, Writes};
use crate::dispatcher::scope::handler_of;
use crate::protocol::node_state::ShortDigest;
use crate::protocol::receipt::{Receipt, Scope};
use crate::protocol::reports::MAX_UNUSABLE;
use crate::types::event::RunEnd;
use crate::types::name::{AppName, NodeName};

const ATTRIBUTE: &str = "unusable-member";

/// The members that a run names as unusable. Invalid names are skipped.
pub(super) fn named(end: &RunEnd) -> impl Iterator<Item = NodeName> {
    let attributes = if let RunEnd::Done { attributes, .. } = end { attributes.as_slice() } else { &[] };
    attributes.iter().filter(|(key, _)| key == ATTRIBUTE).filter_map(|(_, value)| NodeName::new(value).ok())
}

/// Whether a run has published the set of its `draft`: it succeeded, and could use all members of that set.
pub(super) fn has_published(draft: &Receipt, end: &RunEnd) -> bool {
    matches!(end, RunEnd::Done { .. }) && !named(end).any(|member| draft.has_published(&member))
}

/// The unusable members for the report of a run. Those that it was asked to publish come first, so no limit drops them.
pub(super) fn of_run(known: &Known, handler: &Handler, draft: &Receipt, end: &RunEnd) -> Vec<ShortDigest> {
    // The leader may lack the handler, and then cannot check its grants.
    let mut members: Vec<_> = named(end).filter(|_| may_steer(known, handler)).collect();
    members.sort_by_key(|member| !draft.has_published(member));
    bounded(members.iter().map(ShortDigest::of_node))
}

/// The first [`MAX_UNUSABLE`] different members.
pub(super) fn bounded(members: impl Iterator<Item = ShortDigest>) -> Vec<ShortDigest> {
    let mut seen = BTreeSet::new();
    members.filter(|member| seen.insert(*member)).take(MAX_UNUSABLE).collect()
}

/// Whether `handler` may influence which server is published. A handler that can change nothing outside must not.
fn may_steer(known: &Known, handler: &Handler) -> bool {
    let mode = known.mode(handler);
    mode.has_role && mode.has_receipts() && handler.writes() == Writes::Yes
}

impl RecordStore {
    /// Whether the handler of `scope` warns only about members that lack the application, which it cannot know.
    pub(super) fn warns_needlessly(&self, known: &Known, scope: &Scope) -> bool {
        self.reports.get(scope).is_some_and(|runs| !runs.unusable.is_empty()) && self.unusable(known, scope).is_empty()
    }

    /// The members with the application that the handler of `scope` has reported as unusable.
    pub(super) fn unusable<'a>(&self, known: &'a Known, scope: &Scope) -> Vec<&'a NodeName> {
        let Some(runs) =
            self.reports.get(scope).filter(|runs| !runs.unusable.is_empty() && known.is_published_by(scope))
        else {
            return Vec::new();
        };
        let members = known.view.members().iter().filter(|(_, member)| member.apps.contains_key(&scope.1));
        members.map(|(name, _)| name).filter(|name| runs.unusable.contains(&ShortDigest::of_node(name))).collect()
    }

    /// The members that should not be chosen for each application, because a handler cannot publish them. A member in
    /// that handler's receipt is left out: otherwise a handler could make the choice oscillate.
    pub(crate) fn passed_over(&self, known: &Known) -> BTreeMap<AppName, BTreeSet<NodeName>> {
        let mut all: BTreeMap<_, BTreeSet<_>> = BTreeMap::new();
        for (scope @ (tag, app), _) in self.reports.iter().filter(|(_, runs)| !runs.unusable.is_empty()) {
            let counts = match handler_of(known, scope) {
                Some(handler) => may_steer(known, handler),
                None => known.remote_handlers().contains_key(tag),
            };
            let is_listed = |member: &NodeName| known.receipts.get(scope).is_some_and(|it| it.has_published(member));
            for member in self.unusable(known, scope).into_iter().filter(|member| counts && !is_listed(member)) {
                all.entry(app.clone()).or_default().insert(member.clone());
            }
        }
        all
    }
}
