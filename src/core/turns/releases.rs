//! The release of each server: the values with which its rolling handlers have last succeeded.
//!
//! Each node reports its own. From these reports, every node derives the progress of a deploy, the servers of an
//! application that differ, and the release to go back to.

use std::collections::{BTreeMap, BTreeSet};

use super::Facts;
use crate::cluster::known::Known;
use crate::protocol::turn::{StoredReleases, WorkReport};
use crate::types::digest::Digest;
use crate::types::name::{AppName, NodeName, ValueKey};
use crate::types::status::{DeployStatus, TurnPhase, TurnWork};
use crate::types::tag::Text;

/// A longer value is abbreviated in the node state. This is the length of a commit's id.
const MAX_REPORTED_LEN: usize = 40;
/// The digits of the hash that keeps abbreviations apart.
const HASH_LEN: usize = 6;

fn abbreviate(text: &Text) -> String {
    let text = text.as_str();
    if text.len() <= MAX_REPORTED_LEN {
        return text.to_owned();
    }
    // The end of a URL or an image's name has its version.
    let end = &text[text.ceil_char_boundary(text.len() - MAX_REPORTED_LEN / 2)..];
    format!("…{end}#{}", &Digest::of(text.as_bytes()).to_string()[..HASH_LEN])
}

/// The running members whose releases are known, each with its report if it has one.
fn reports(known: &Known) -> impl Iterator<Item = (&NodeName, Option<&WorkReport>)> {
    known.view.running().filter_map(|(name, _)| {
        let state = known.node_states.get(name)?;
        let report = state.work.as_deref();
        let is_known = report.is_none_or(|report| report.deployed.is_some());
        is_known.then_some((&state.node, report))
    })
}

/// The running members that deploy `key`, each with its release. That is empty before its first deploy.
fn deployers<'a>(known: &'a Known, key: &'a ValueKey) -> impl Iterator<Item = (&'a NodeName, &'a String)> {
    reports(known).filter_map(move |(name, report)| Some((name, report?.deployed.as_ref()?.get(key)?)))
}

fn keys(known: &Known) -> BTreeSet<&ValueKey> {
    known
        .node_states
        .iter()
        .filter_map(|state| state.work.as_ref()?.deployed.as_ref())
        .flat_map(BTreeMap::keys)
        .collect()
}

fn current(facts: &Facts<'_>, key: &ValueKey) -> Option<Text> {
    facts.values.value(key).map(|value| value.text)
}

fn has_action_turn(known: &Known, member: &NodeName) -> bool {
    known.turn(member).is_some_and(|turn| turn.work == TurnWork::Action && turn.phase != TurnPhase::Done)
}

/// Whether another member has each of the current values of this node's rolling handlers.
pub(super) fn is_deployed_elsewhere(known: &Known, facts: &Facts<'_>) -> bool {
    facts.rolling.deployed.keys().filter_map(|key| Some((key, abbreviate(&current(facts, key)?)))).all(|(key, text)| {
        deployers(known, key).any(|(name, deployed)| *name != known.settings.name && *deployed == text)
    })
}

/// Whether all members that serve have the current values. A deploy then only brings others up to date, so stopping it
/// would protect nobody.
pub(super) fn is_rolled_out(known: &Known, facts: &Facts<'_>) -> bool {
    let mut is_proven = false;
    for key in keys(known).into_iter().filter(|key| deployers(known, key).next().is_some()) {
        let Some(text) = current(facts, key) else { continue };
        let serving = Vec::from_iter(deployers(known, key).filter(|(name, _)| serves(known, name)));
        if serving.is_empty() || serving.iter().any(|(_, deployed)| **deployed != abbreviate(&text)) {
            return false;
        }
        is_proven = true;
    }
    is_proven
}

fn serves(known: &Known, member: &NodeName) -> bool {
    let apps = &known.view.members()[member].apps;
    (apps.is_empty() || apps.values().any(|app| app.up)) && known.work(member).is_none_or(|it| !it.is_held_back)
}

#[derive(Debug)]
pub(super) struct Releases(pub(super) StoredReleases);

impl Releases {
    pub(super) fn update(&mut self, known: &Known, facts: &Facts<'_>) {
        let StoredReleases { deployed, completed } = &mut self.0;
        deployed.retain(|key, _| facts.rolling.deployed.contains_key(key));
        deployed.extend(facts.rolling.deployed.iter().filter_map(|(key, text)| Some((key.clone(), text.clone()?))));
        let keys = keys(known);
        completed.retain(|key, _| keys.contains(key) || current(facts, key).is_some());
        for (key, text) in keys.into_iter().filter_map(|key| Some((key, current(facts, key)?))) {
            let latest = completed.get(key).map(|(latest, _)| latest.clone());
            if latest.as_ref() != Some(&text) && facts.leader.is_some() {
                let short = abbreviate(&text);
                if deployers(known, key).all(|(name, it)| *it == short && !has_action_turn(known, name)) {
                    completed.insert(key.clone(), (text, latest));
                }
            }
        }
    }

    /// This node's releases for its node state.
    pub(super) fn report(&self, known: &Known) -> BTreeMap<ValueKey, String> {
        let keys = known.deploy_handlers().flat_map(|handler| &handler.values);
        keys.map(|key| (key.clone(), self.0.deployed.get(key).map(abbreviate).unwrap_or_default())).collect()
    }

    /// The current values that this node has not deployed.
    fn owed<'a>(&'a self, facts: &'a Facts<'_>) -> impl Iterator<Item = (&'a ValueKey, Text)> {
        let values = facts.rolling.deployed.keys().filter_map(|key| Some((key, current(facts, key)?)));
        values.filter(|(key, text)| self.0.deployed.get(*key) != Some(text))
    }

    /// Whether this node has deployed all current values.
    pub(super) fn is_current(&self, facts: &Facts<'_>) -> bool {
        self.owed(facts).next().is_none()
    }

    /// Whether this node lacks a current value, and has not given up on it.
    pub(super) fn is_pending(&self, facts: &Facts<'_>) -> bool {
        facts.rolling.failure.is_none() && !self.is_current(facts)
    }

    /// What an action deploys now, such as `release v2`: the values that are new here, or else all.
    pub(super) fn describe(&self, facts: &Facts<'_>) -> String {
        let mut values: Vec<_> = self.owed(facts).collect();
        if values.is_empty() {
            values.extend(self.0.deployed.iter().map(|(key, text)| (key, text.clone())));
        }
        Vec::from_iter(values.iter().map(|(key, text)| format!("{key} {}", abbreviate(text)))).join(", ")
    }

    /// The last value of `key` before the current one that has reached all servers.
    fn previous(&self, facts: &Facts<'_>, key: &ValueKey) -> Option<&Text> {
        let (latest, before) = self.0.completed.get(key)?;
        if current(facts, key).as_ref() == Some(latest) { before.as_ref() } else { Some(latest) }
    }

    /// The commands that take the deploy of `holder` back.
    pub(super) fn way_back(&self, known: &Known, facts: &Facts<'_>, holder: &NodeName) -> Vec<String> {
        let Some(deployed) = known.work(holder).and_then(|report| report.deployed.as_ref()) else { return Vec::new() };
        let is_new = |key: &&ValueKey| self.0.completed.get(*key).map(|it| &it.0) != current(facts, key).as_ref();
        let keys = deployed.keys().filter(|key| deployed.len() == 1 || is_new(key));
        keys.filter_map(|key| Some(format!("`picored set {key} {}`", self.previous(facts, key)?))).collect()
    }

    pub(super) fn status(&self, known: &Known, facts: &Facts<'_>) -> Vec<DeployStatus> {
        let all = keys(known).into_iter().map(|key| self.deploy_status(known, facts, key));
        all.filter(|it| it.value.is_some() && !it.servers.is_empty() || it.servers.values().any(Option::is_some))
            .collect()
    }

    fn deploy_status(&self, known: &Known, facts: &Facts<'_>, key: &ValueKey) -> DeployStatus {
        let deployers: BTreeMap<_, _> = deployers(known, key).collect();
        let apps = |name: &NodeName| BTreeSet::from_iter(known.view.members()[name].apps.keys());
        // The key is for the applications that all its servers have.
        let common = deployers.keys().map(|name| apps(name)).reduce(|common, apps| &common & &apps).unwrap_or_default();
        let lacks =
            |name: &&NodeName| !deployers.contains_key(name) && !common.is_empty() && common.is_subset(&apps(name));
        let without_handler: Vec<_> = reports(known).map(|(name, _)| name).filter(lacks).collect();
        let mut releases: BTreeMap<&AppName, BTreeSet<&String>> = BTreeMap::new();
        for (name, release) in &deployers {
            apps(name).into_iter().for_each(|app| _ = releases.entry(app).or_default().insert(release));
        }
        releases.retain(|app, releases| releases.len() > 1 || !without_handler.is_empty() && common.contains(app));
        let is_pending =
            |name: &&NodeName| has_action_turn(known, name) || known.work(name).is_some_and(|it| it.is_pending);
        let (value, previous) = (current(facts, key), self.previous(facts, key).cloned());
        let full_texts: Vec<_> = value.iter().chain(&previous).map(|text| (abbreviate(text), text)).collect();
        let shown = |release: &String| match full_texts.iter().find(|(short, _)| short == release) {
            Some((_, text)) => Some(text.to_string()),
            None => Some(release.clone()).filter(|release| !release.is_empty()),
        };
        DeployStatus {
            key: key.to_string(),
            servers: deployers.iter().map(|(name, release)| (name.to_string(), shown(release))).collect(),
            value: value.as_ref().map(ToString::to_string),
            previous: previous.as_ref().map(ToString::to_string),
            without_handler: without_handler.iter().map(ToString::to_string).collect(),
            under_way: deployers.keys().any(is_pending),
            differing_apps: releases.into_keys().map(ToString::to_string).collect(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_values_stay_distinct_and_short() {
        let short = |start: &str| abbreviate(&format!("{start}{}:v2", "x".repeat(200)).parse().unwrap());
        assert!(short("a") != short("b") && short("a").len() <= MAX_REPORTED_LEN && short("a").contains(":v2"));
        assert_eq!(abbreviate(&"f".repeat(40).parse().unwrap()), "f".repeat(40));
    }
}
