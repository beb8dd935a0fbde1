//! Applications of other members, probed from outside: an owner's own check does not notice that no other node reaches
//! the application.
//!
//! The observers of an application are chosen by rendezvous hash among the members that have it and are configured to
//! observe it. So all nodes agree without messages. An observer lists in its node state the members that it reached
//! once and cannot reach any more. If there are at least two observers and more than half of them say so, the
//! application counts as down there. Similar majorities are used by Route 53 (18% of its checkers) and Cloudflare (most
//! of its regions).
//!
//! Observers never overrule an owner that calls its application down. An observer that never reached the application
//! says nothing, as the fault may be its own.

use std::collections::{BTreeMap, BTreeSet};

use super::Local;
use crate::cluster::dirty::Dirty;
use crate::cluster::known::Known;
use crate::cluster::view::Member;
use crate::config::{App, Check};
use crate::dispatcher::rendezvous;
use crate::local::health::Health;
use crate::node::boundary::{Notice, Output};
use crate::node::effect::Effect;
use crate::protocol::node_state::{AppState, MAX_SEES_DOWN, NodeState, ShortDigest, Version};
use crate::protocol::restart::Checked;
use crate::types::name::{AppName, NodeName};
use crate::types::time::Instant;

/// Fewer observers than these decide nothing.
const ENOUGH: usize = 2;

/// The members that observe an application, and how many observers each of them wants.
type Observers = BTreeMap<NodeName, u8>;

/// One application of another member, as this node sees it from outside.
#[derive(Debug)]
struct Sight {
    /// The request, and the addresses to try.
    app: App,
    health: Health,
    /// Whether the application was reached once.
    was_up: bool,
}

#[derive(Debug, Default)]
pub(crate) struct State {
    sights: BTreeMap<(AppName, NodeName), Sight>,
    /// The observers from which this node's share was chosen.
    chosen_from: BTreeMap<AppName, Observers>,
    /// The results from before a restart. Each stands until this node has joined, and knows the member again.
    pub(super) recalled: BTreeMap<(AppName, NodeName), Checked>,
}

impl State {
    pub(crate) fn poll_timeout(&self) -> Option<Instant> {
        self.sights.values().filter_map(|sight| sight.health.poll_timeout()).min()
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
        let is_observed = known.settings.apps.iter().any(|app| app.observe.is_some());
        if !is_observed && self.observe.sights.is_empty() && self.observe.recalled.is_empty() {
            return;
        }
        let active = || known.view.members().iter().filter(|(_, member)| member.state.is_active());
        let own = known.settings.apps.iter().filter(|app| app.observe.is_some());
        let observers = own.map(|app| {
            let having =
                active().filter_map(|(name, member)| Some((name.clone(), member.apps.get(&app.name)?.observers)));
            (app.name.clone(), having.filter(|(_, observers)| *observers > 0).collect())
        });
        let observers: BTreeMap<AppName, Observers> = observers.collect();
        let is_same = observers == self.observe.chosen_from;
        let mut sights = BTreeMap::new();
        for app in &known.settings.apps {
            let (Some(observe), Some(observers)) = (&app.observe, observers.get(&app.name)) else { continue };
            for (name, count) in observers.iter().filter(|(name, _)| **name != known.settings.name) {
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

    /// Observes these applications from now on.
    fn set_observed_apps(&mut self, known: &Known, now: Instant, apps: BTreeMap<(AppName, NodeName), App>) {
        let mut before = std::mem::take(&mut self.observe.sights);
        let sights = apps.into_iter().map(|(key, app)| {
            // At a new address nothing is known yet.
            let sight = before.extract_if(.., |it, sight| *it == key && sight.app == app).next();
            let sight = sight.map(|(_, sight)| sight).unwrap_or_else(|| {
                if let Some(health) = self.observe.recalled.get(&key).and_then(|it| Health::resumed(now, &app, it)) {
                    return Sight { app, health, was_up: true };
                }
                let health = Health::new(now, &app.check);
                // If another observer has reached it once, an observer that takes its place, or has just started, need
                // not do so itself.
                let tag = ShortDigest::of_sight(&key.0, &key.1);
                let says_so = |it: &Member| it.state.is_active() && it.sees_down.contains(&tag);
                Sight { app, health, was_up: known.view.members().values().any(says_so) }
            });
            (key, sight)
        });
        self.observe.sights = sights.collect();
        if known.is_joined() {
            let is_awaited =
                |member: &NodeName| known.view.members().get(member).is_none_or(|it| it.handlers.is_none());
            self.observe.recalled.retain(|(_, member), _| is_awaited(member));
        }
        let unwanted = before.values().filter_map(|sight| sight.health.running());
        self.out.outputs(unwanted.map(|number| Output::EndCheck { number }));
        self.publish_observations(known);
    }

    pub(super) fn start_observing(&mut self, now: Instant) {
        for sight in self.observe.sights.values_mut() {
            let number = self.checks_started + 1;
            if sight.health.start_check(now, number) {
                self.checks_started = number;
                self.out.output(Output::Observe { number, app: Box::new(sight.app.clone()) });
            }
        }
    }

    /// Takes the result of a check that may have been an observer's.
    pub(super) fn on_observed(&mut self, known: &Known, now: Instant, number: u64, result: &Result<(), String>) {
        let mut sights = self.observe.sights.iter_mut();
        let Some(((app, member), sight)) = sights.find(|(_, it)| it.health.running() == Some(number)) else { return };
        if !sight.health.finish_check(now, number, &sight.app, result, &mut self.rng) {
            return;
        }
        let state = sight.health.state();
        sight.was_up |= state == AppState::Up;
        let reason = if state == AppState::Down { sight.health.reason().to_owned() } else { String::new() };
        let notice = Notice::Observed { app: app.clone(), member: member.clone(), state, reason };
        self.out.notice(notice);
        self.publish_observations(known);
    }

    /// Changes this node's state if what it observes has changed.
    fn publish_observations(&mut self, known: &Known) {
        let said = known.node_states.get(&known.settings.name).map(|record| &record.sees_down);
        if said.is_some_and(|said| *said != self.sees_down_tags()) {
            self.out.push(Effect::Announce);
        }
    }

    /// What this node reports as down in its node state. If there is no room for a report, the owner's word counts.
    pub(super) fn sees_down_tags(&self) -> Vec<ShortDigest> {
        let sights = self.observe.sights.iter();
        let down = sights.filter(|(_, sight)| sight.was_up && sight.health.state() == AppState::Down);
        let recalled = self.observe.recalled.iter().filter(|(_, checked)| checked.is_up == Some(false));
        let down: BTreeSet<_> = down.map(|(key, _)| key).chain(recalled.map(|(key, _)| key)).collect();
        down.into_iter().map(|(app, member)| ShortDigest::of_sight(app, member)).take(MAX_SEES_DOWN).collect()
    }

    /// The observed applications that this node has reached at least once.
    pub(super) fn observed_health(&self) -> impl Iterator<Item = (&AppName, &NodeName, &Health)> {
        let reached = self.observe.sights.iter().filter(|(_, sight)| sight.was_up);
        reached.map(|((app, member), sight)| (app, member, &sight.health))
    }

    /// What this node has found as an observer, for its next life.
    pub(crate) fn observed(&self) -> Vec<((AppName, NodeName), Checked)> {
        let reached = self.observe.sights.iter().filter(|(_, sight)| sight.was_up);
        reached
            .map(|(key, sight)| (key.clone(), sight.health.checked(&sight.app)))
            .chain(self.observe.recalled.clone())
            .collect()
    }

    /// The applications that their observers call down, from the current members and node states, each with the newest
    /// report. There are nearly always none, and then nothing is computed.
    pub(super) fn observed_down(known: &Known) -> BTreeMap<NodeName, BTreeMap<AppName, Version>> {
        let mut down: BTreeMap<NodeName, BTreeMap<AppName, Version>> = BTreeMap::new();
        if known.node_states.iter().all(|record| record.sees_down.is_empty()) {
            return down;
        }
        let own = known.node_states.get(&known.settings.name).filter(|_| !known.is_leaving);
        let others = known.membership.active().filter(|identity| !known.node_states.has_left(identity));
        let others = others.filter_map(|identity| known.node_states.get(&identity.name));
        let active: Vec<&NodeState> = own.into_iter().chain(others).collect();
        let observed =
            |record: &&NodeState, app: &AppName| record.apps.iter().any(|it| it.name == *app && it.observers > 0);
        let names: BTreeSet<&AppName> = active.iter().flat_map(|record| &record.apps).map(|app| &app.name).collect();
        for app in names {
            let observers: BTreeMap<&NodeName, &NodeState> =
                active.iter().filter(|record| observed(record, app)).map(|record| (&record.node, *record)).collect();
            for (member, record) in &observers {
                let tag = ShortDigest::of_sight(app, member);
                if !observers.values().any(|it| it.sees_down.contains(&tag)) {
                    continue;
                }
                let count = record.apps.iter().find(|it| it.name == *app).map_or(0, |it| it.observers);
                let chosen = rendezvous::observers(app, member, observers.keys().copied(), count.into());
                let words = chosen.iter().map(|name| observers[name]).filter(|it| it.sees_down.contains(&tag));
                let words: Vec<Version> = words.map(NodeState::version).collect();
                if let Some(newest) = words.iter().max()
                    && chosen.len() >= ENOUGH
                    && words.len() * 2 > chosen.len()
                {
                    down.entry((*member).clone()).or_default().insert(app.clone(), *newest);
                }
            }
        }
        down
    }
}
