//! Counts the reports of observers. `local` derives the view from the tallies, and the leader its verdicts.

use std::collections::{BTreeMap, BTreeSet};

use super::Known;
use crate::dispatcher::rendezvous;
use crate::protocol::node_state::{NodeState, ShortDigest, Version};
use crate::types::address::Family;
use crate::types::name::{AppName, NodeName};

/// Fewer observers than these reach no verdict.
const MIN_OBSERVERS: usize = 2;

/// What the observers say about an application on one member, or about one address family of it.
pub(crate) struct Tally<'a> {
    pub(crate) app: &'a AppName,
    pub(crate) member: &'a NodeName,
    pub(crate) family: Option<Family>,
    /// The tag under which observers report the failure.
    pub(crate) tag: ShortDigest,
    /// Its live observers. A member that is away has none.
    pub(crate) observers: Vec<&'a NodeState>,
}

impl Tally<'_> {
    /// The version of the newest report, if most of the observers report the failure.
    pub(crate) fn majority(&self) -> Option<Version> {
        let reports = self.observers.iter().filter(|it| it.sees_down.contains(&self.tag));
        let is_enough = self.observers.len() >= MIN_OBSERVERS && reports.clone().count() * 2 > self.observers.len();
        reports.map(|it| it.version()).max().filter(|_| is_enough)
    }
}

impl Known {
    /// Whether enough of the `running` members observe `app` on `member` for a verdict.
    pub(crate) fn can_observe(&self, app: &AppName, member: &NodeName, running: &BTreeSet<&NodeName>) -> bool {
        let running = running.iter().filter_map(|name| self.node_states.get(name));
        let count = self.node_states.get(member).and_then(|it| it.app(app)).map_or(0, |it| it.observers);
        observers(app, member, running, count).len() >= MIN_OBSERVERS
    }

    /// A tally for each failure that an observer reports or the leader upholds. Nearly always there is none.
    pub(crate) fn tallies(&self) -> Vec<Tally<'_>> {
        if self.verdicts.is_empty() && self.node_states.iter().all(|node_state| node_state.sees_down.is_empty()) {
            return Vec::new();
        }
        let own = self.node_states.get(&self.settings.name).filter(|_| !self.is_leaving);
        let others = self.membership.active().filter(|identity| !self.node_states.has_left(identity));
        let others = others.filter_map(|identity| self.node_states.get(&identity.name));
        let active: BTreeMap<_, _> =
            own.into_iter().chain(others).map(|node_state| (&node_state.node, node_state)).collect();
        let reported: BTreeSet<_> = active.values().flat_map(|node_state| &node_state.sees_down).collect();
        let mut tallies = Vec::new();
        for node_state in self.node_states.iter().filter(|node_state| !node_state.is_gone()) {
            let member = &node_state.node;
            for report in node_state.apps.iter().filter(|report| report.observers > 0) {
                let app = &report.name;
                let families =
                    Family::ALL.into_iter().filter(|it| report.publish.iter().any(|a| Family::of(*a) == *it));
                for family in std::iter::once(None).chain(families.map(Some)) {
                    let tag = ShortDigest::of_observation(app, member, family);
                    if !reported.contains(&tag) && self.verdicts.since(tag).is_none() {
                        continue;
                    }
                    let count = if active.contains_key(member) { report.observers } else { 0 };
                    let chosen = observers(app, member, active.values().copied(), count);
                    let observers = chosen.into_iter().map(|name| active[name]).collect();
                    tallies.push(Tally { app, member, family, tag, observers });
                }
            }
        }
        tallies
    }
}

/// The `count` observers of `app` on `member`, from the `running` members.
fn observers<'a>(
    app: &AppName,
    member: &NodeName,
    running: impl Iterator<Item = &'a NodeState>,
    count: u8,
) -> Vec<&'a NodeName> {
    let eligible = running.filter(|it| it.app(app).is_some_and(|own| own.observers > 0));
    rendezvous::observers(app, member, eligible.map(|it| &it.node), count.into())
}
