//! Counts the reports of observers. `local` derives the view from the tallies, and the leader its verdicts.
//!
//! An *outside observer* observes an application that it does not have.
//!
//! An application without observers has the watchers of its ports in their place, on the terms of `ports`.

use std::collections::{BTreeMap, BTreeSet};

use super::Known;
use crate::cluster::rendezvous;
use crate::protocol::node_state::{NodeState, ShortDigest, Version};
use crate::protocol::visit_reports::VisitReport;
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
    /// Whether these are the watchers that report its port as closed, or as open again.
    pub(crate) is_of_port: bool,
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
        let running = running.iter().copied().chain([member]).filter_map(|name| self.node_states.get(name));
        let count = self.node_states.get(member).and_then(|it| it.app(app)).map_or(0, |it| it.observers);
        observers(app, member, running, count).len() >= MIN_OBSERVERS
    }

    /// The running members that count as outside observers of some application.
    pub(crate) fn outside_observers(&self) -> Vec<&NodeState> {
        let running = self.view.running().filter_map(|(name, _)| self.node_states.get(name));
        running.filter(|state| !state.observes.is_empty()).collect()
    }

    /// A tally for each failure that an observer reports or the leader upholds. Nearly always there is none.
    pub(crate) fn tallies(&self) -> Vec<Tally<'_>> {
        if self.verdicts.is_empty() && self.node_states.iter().all(|node_state| node_state.sees_down.is_empty()) {
            return Vec::new();
        }

        let running = self.running_states();
        let reported: BTreeSet<_> = running.values().flat_map(|node_state| &node_state.sees_down).collect();

        let mut tallies = Vec::new();
        for node_state in self.node_states.iter().filter(|node_state| !node_state.has_no_vote()) {
            let member = &node_state.node;
            for report in &node_state.apps {
                let app = &report.name;
                let is_published = |family: &Family| report.publish.iter().any(|ip| Family::of(*ip) == *family);
                let families = Family::ALL.into_iter().filter(is_published);
                for family in std::iter::once(None).chain(families.map(Some)) {
                    let tag = ShortDigest::of_observation(app, member, family);
                    let is_upheld = self.verdicts.since(tag).is_some();
                    if !reported.contains(&tag) && !is_upheld {
                        continue;
                    }

                    if report.observers > 0 {
                        let count = if running.contains_key(member) { report.observers } else { 0 };
                        let chosen = observers(app, member, running.values().copied(), count);
                        let observers = chosen.into_iter().map(|name| running[name]).collect();
                        tallies.push(Tally { app, member, family, tag, observers, is_of_port: false });
                    } else if reported.contains(&tag) && self.can_do_without(&running, member, report, family) {
                        let observers = port_watchers(app, member, tag, running.values().copied());
                        let tally = Tally { app, member, family, tag, observers, is_of_port: true };
                        let is_decided = is_upheld || tally.majority().is_some();
                        tallies.push(tally);

                        // Watchers report each family too. Withdrawing one would not wait for the budget.
                        if is_decided {
                            break;
                        }
                    }
                }
            }
        }
        tallies
    }

    /// The node states of the running members, according to the membership. The view may not have caught up with it.
    fn running_states(&self) -> BTreeMap<&NodeName, &NodeState> {
        let mut running = BTreeMap::new();
        if !self.is_leaving
            && let Some(own) = self.node_states.get(&self.settings.name)
        {
            running.insert(&own.node, own);
        }

        for identity in self.membership.active() {
            if !self.node_states.has_left(identity)
                && let Some(state) = self.node_states.get(&identity.name)
            {
                running.insert(&state.node, state);
            }
        }
        running
    }
}

/// The `count` observers of `app` on `member`, from the `running` members.
fn observers<'a>(
    app: &AppName,
    member: &NodeName,
    running: impl Iterator<Item = &'a NodeState>,
    count: u8,
) -> Vec<&'a NodeName> {
    let eligible = running.filter(|it| it.app(app).is_some_and(|own| own.observers > 0) || it.only_observes(app));
    rendezvous::observers(app, member, eligible.map(|it| &it.node), count.into())
}

/// The `running` members that report the port of `app` on `member` under this `tag`, or that have found it open again.
fn port_watchers<'a>(
    app: &AppName,
    member: &NodeName,
    tag: ShortDigest,
    running: impl Iterator<Item = &'a NodeState>,
) -> Vec<&'a NodeState> {
    let port = ShortDigest::of_port(app, member);
    let has_report = |state: &&NodeState| {
        state.sees_down.contains(&tag) || state.visit_report(port) == Some(VisitReport::PortReopened)
    };
    running.filter(has_report).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::protocol::node_state::AppState;
    use crate::protocol::node_state::tests::node_state;

    #[test]
    fn an_outside_observer_counts_only_for_its_application() {
        let mut states = ["web1", "web2", "third", "other"].map(|name| node_state(name, 1, 1, AppState::Up));
        states.iter_mut().for_each(|state| state.apps[0].observers = 3);
        for (state, app) in states[2..].iter_mut().zip(["www", "mail"]) {
            (state.apps, state.observes) = (Vec::new(), vec![ShortDigest::of_app(&app.parse().unwrap())]);
        }
        let chosen = observers(&states[0].apps[0].name, &states[0].node, states.iter(), 3);
        assert_eq!(BTreeSet::from_iter(chosen.into_iter().map(NodeName::as_str)), ["third", "web2"].into());
    }
}
