//! Applications of other members, probed from outside: an owner's own check does not notice that no other node reaches
//! the application.
//!
//! The observers of an application are chosen by rendezvous hash among the members that are configured to observe it,
//! with or without having it. So all nodes agree without messages. An observer lists in its node state the members that
//! it reached once and cannot reach any more. If there are at least two observers and more than half of them say so,
//! the application counts as down there. Similar majorities are used by Route 53 (18% of its checkers) and Cloudflare
//! (most of its regions).
//!
//! They judge IPv4 and IPv6 separately (`sight`), and the same majority can report one family alone. The leader
//! upholds their verdict until one of them reports that it reaches the application again (`publisher::verdicts`).
//!
//! Observers never overrule an owner that calls its application down. An observer that never reached the application
//! says nothing, as the fault may be its own.
//!
//! A restart of all servers erases the reports of observers. A server that they had taken out returns to DNS when its
//! own check passes.

use std::collections::{BTreeMap, BTreeSet};

use super::Local;
use super::sight::{Sight, recalled_verdict};
use crate::boundary::effect::Effect;
use crate::boundary::{Notice, Output};
use crate::cluster::known::Known;
use crate::cluster::rendezvous;
use crate::config::{App, Check};
use crate::local::health::Health;
use crate::protocol::node_state::{AppState, NodeState, RESERVED_SEES_DOWN, ShortDigest, Version};
use crate::protocol::overflow;
use crate::protocol::restart::Checked;
use crate::protocol::verdicts::Verdicts;
use crate::protocol::vote::Out;
use crate::types::address::Family;
use crate::types::dirty::Dirty;
use crate::types::failure::Failure;
use crate::types::name::{AppName, NodeName};
use crate::types::time::Instant;

/// The members that observe an application, and how many observers each of them wants: none if it lacks the application.
type Observers = BTreeMap<NodeName, u8>;

/// The applications of each member that their observers report down, each with the newest report.
type Unreached = BTreeMap<NodeName, BTreeMap<AppName, Version>>;
/// The members of each application that their observers reach over one family only, with the other family.
type UnreachedFamilies = BTreeMap<AppName, BTreeMap<NodeName, Family>>;

#[derive(Debug, Default)]
pub(crate) struct State {
    sights: BTreeMap<(AppName, NodeName), Sight>,
    /// The observers from which this node's share was chosen.
    chosen_from: BTreeMap<AppName, Observers>,
    /// The results from before a restart. Each stands until this node has joined, and knows the member again.
    pub(super) recalled: BTreeMap<(AppName, NodeName), Vec<Checked>>,
}

impl State {
    pub(crate) fn poll_timeout(&self) -> Option<Instant> {
        self.sights.values().flat_map(|sight| &sight.probes).filter_map(|probe| probe.health.poll_timeout()).min()
    }
}

impl Local {
    /// Chooses again what to observe, because the config changed.
    pub(super) fn reset_observed(&mut self, known: &mut Known) {
        self.observe.chosen_from.clear();
        known.dirty = Dirty::All;
    }

    /// Chooses what this node observes, from the members as they are now.
    pub(super) fn choose_observed(&mut self, known: &Known, now: Instant) {
        let own = || known.settings.apps.iter().chain(&known.settings.observed).filter(|app| app.observe.is_some());
        if own().next().is_none() && self.observe.sights.is_empty() && self.observe.recalled.is_empty() {
            return;
        }

        let outside = known.outside_observers();
        let mut observers = BTreeMap::new();
        for app in own() {
            observers.insert(app.name.clone(), Self::possible_observers(known, &outside, &app.name));
        }
        let is_same = observers == self.observe.chosen_from;

        let mut sights = BTreeMap::new();
        for app in own() {
            let Some(observe) = &app.observe else { continue };
            let Some(observers) = observers.get(&app.name) else { continue };
            for (name, count) in observers {
                if *name == known.settings.name || *count == 0 {
                    continue;
                }

                let key = (app.name.clone(), name.clone());
                let is_chosen = if is_same {
                    self.observe.sights.contains_key(&key)
                } else {
                    let chosen = rendezvous::observers(&app.name, name, observers.keys(), (*count).into());
                    chosen.contains(&&known.settings.name)
                };
                if is_chosen {
                    let publish = known.view.members()[name].apps[&app.name].publish.clone();
                    let check = Check::Http(observe.check.clone());
                    sights.insert(key, App { publish, check, observe: None, ..app.clone() });
                }
            }
        }

        self.observe.chosen_from = observers;
        self.set_observed_apps(known, now, sights);
    }

    /// The members that can observe `app`, each with the number of observers that it wants for itself.
    fn possible_observers(known: &Known, outside: &[&NodeState], app: &AppName) -> Observers {
        let mut observers = Observers::new();
        for state in outside {
            if state.only_observes(app) {
                observers.insert(state.node.clone(), 0);
            }
        }

        for (name, member) in known.view.running() {
            if let Some(seen) = member.apps.get(app)
                && seen.observers > 0
            {
                observers.insert(name.clone(), seen.observers);
            }
        }
        observers
    }

    /// Observes these applications from now on.
    fn set_observed_apps(&mut self, known: &Known, now: Instant, apps: BTreeMap<(AppName, NodeName), App>) {
        let mut before = std::mem::take(&mut self.observe.sights);
        let mut ended = Vec::new();
        for (key, app) in apps {
            let reported = |family| Self::is_reported_down(known, ShortDigest::of_observation(&key.0, &key.1, family));
            let recalled = self.observe.recalled.get(&key).map(Vec::as_slice).unwrap_or_default();
            let mut sight = before.remove(&key).unwrap_or_default();
            ended.extend(sight.aim(now, &app, recalled, reported));
            self.observe.sights.insert(key, sight);
        }
        ended.extend(before.into_values().flat_map(|sight| sight.probes));

        if known.is_joined() {
            let is_awaited =
                |member: &NodeName| known.view.members().get(member).is_none_or(|seen| seen.handlers.is_none());
            self.observe.recalled.retain(|(_, member), _| is_awaited(member));
        }

        let unwanted = ended.iter().filter_map(|probe| probe.health.running());
        self.out.outputs(unwanted.map(|number| Output::EndCheck { number }));
        self.publish_observations(known);
    }

    /// Whether the leader upholds this failure, or a running member reports it.
    fn is_reported_down(known: &Known, tag: ShortDigest) -> bool {
        known.verdicts.since(tag).is_some() || known.view.running().any(|(_, member)| member.sees_down.contains(&tag))
    }

    pub(super) fn start_observing(&mut self, now: Instant) {
        for probe in self.observe.sights.values_mut().flat_map(|sight| &mut sight.probes) {
            let number = self.checks_started + 1;
            if probe.health.start_check(now, number) {
                self.checks_started = number;
                self.out.output(Output::Observe { number, app: Box::new(probe.app.clone()) });
            }
        }
    }

    /// Handles a check's result if it belongs to an observer's probe.
    pub(super) fn on_observed(&mut self, known: &Known, now: Instant, number: u64, result: &Result<(), Failure>) {
        let is_its = |sight: &Sight| sight.probes.iter().any(|probe| probe.health.running() == Some(number));
        let Some(((app, member), sight)) = self.observe.sights.iter_mut().find(|(_, it)| is_its(it)) else { return };
        if let Some((state, reason)) = sight.finish_check(now, number, result, &mut self.rng) {
            self.out.notice(Notice::Observed { app: app.clone(), member: member.clone(), state, reason });
        }
        self.publish_observations(known);
    }

    /// Changes this node's state if what it observes has changed.
    fn publish_observations(&mut self, known: &Known) {
        let said = known.node_states.get(&known.settings.name).map(|node_state| &node_state.sees_down);
        if said.is_some_and(|said| !overflow::stands_for(said, &self.sees_down_tags(known))) {
            self.out.push(Effect::Announce);
        }
    }

    /// What this node reports in its node state: the verdicts that it ends, then the applications that are down, then
    /// single families. A long list may be cut, so it ends with the reports that change nothing. Each verdict that the leader
    /// upholds thereby makes room for the next report.
    pub(super) fn sees_down_tags(&self, known: &Known) -> Vec<ShortDigest> {
        let (mut recovered, mut down) = (Vec::new(), BTreeSet::new());
        for (key, sight) in &self.observe.sights {
            let families = std::iter::once(None).chain(Family::ALL.map(Some));
            let reached = families.filter(|family| !known.verdicts.is_empty() && sight.is_reached(*family));
            let reached = reached.map(|family| ShortDigest::of_observation(&key.0, &key.1, family));
            recovered.extend(reached.filter_map(|tag| known.verdicts.recovery_tag(tag, &known.settings.name)));
            down.extend(sight.is_down().then_some((None, key)));
            down.extend(sight.failed_family().map(|family| (Some(family), key)));
        }
        down.extend(self.observe.recalled.iter().filter_map(|(key, it)| Some((recalled_verdict(it)?, key))));
        let mut down = Vec::from_iter(down);
        if recovered.len() + down.len() > RESERVED_SEES_DOWN {
            down.sort_by_cached_key(|(family, (app, member))| {
                let own = known.node_states.get(member).and_then(|state| state.app(app));
                own.is_none_or(|own| own.state != AppState::Up)
                    || known.verdicts.since(ShortDigest::of_observation(app, member, *family)).is_some()
            });
        }
        let down = down.into_iter().map(|(family, (app, member))| ShortDigest::of_observation(app, member, family));
        recovered.into_iter().chain(down).chain(known.port_observations.iter().copied()).collect()
    }

    /// The failing checks behind this node's reports.
    pub(super) fn observed_health(&self) -> impl Iterator<Item = (&AppName, &NodeName, &Health)> {
        self.observe.sights.iter().filter_map(|((app, member), sight)| Some((app, member, sight.failure()?)))
    }

    /// This node's results as an observer, to be persisted across a restart.
    pub(crate) fn observed(&self) -> Vec<((AppName, NodeName), Checked)> {
        let mut observed = self.observe.recalled.clone();
        for (key, sight) in &self.observe.sights {
            observed.entry(key.clone()).or_insert_with(|| sight.checked());
        }
        observed.into_iter().flat_map(|(key, results)| results.into_iter().map(move |it| (key.clone(), it))).collect()
    }

    /// Adopts the verdicts of the leader's last decision. Returns whether they have changed.
    pub(crate) fn adopt_verdicts(known: &mut Known, decision: &[Out]) -> bool {
        known.has_cut_decision = decision.last() == Some(&overflow::OVERFLOW_ENTRY);
        let verdicts = Verdicts::find(decision);
        let has_changed = verdicts != known.verdicts;
        if has_changed {
            (known.verdicts, known.dirty) = (verdicts, Dirty::All);
        }
        has_changed
    }

    /// What most observers report, or the leader upholds.
    pub(crate) fn observed_down(known: &Known) -> (Unreached, UnreachedFamilies) {
        let (mut down, mut families) = (Unreached::new(), UnreachedFamilies::new());
        for tally in known.tallies() {
            let upheld = known.verdicts.since(tally.tag).map(|since| (since, 0));
            let Some(version) = upheld.or_else(|| tally.majority()) else { continue };
            let (app, member) = (tally.app.clone(), tally.member.clone());
            if let Some(family) = tally.family {
                families.entry(app).or_default().entry(member).or_insert(family);
            } else {
                down.entry(member).or_default().insert(app, version);
            }
        }
        (down, families)
    }
}
