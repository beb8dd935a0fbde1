//! Finds the servers that were left behind by a change of the shared config or of a secret: the warning `drift`.
//!
//! Each node gossips digests of its config, and compares those of all running members, so every server shows the same warning.
//! `groups` has the rule, and `words` the text. Nothing here influences a decision. The node calls [`Drift::review`].

mod groups;
mod words;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use self::groups::{Report, Reports};
use crate::boundary::agreements::{Agreements, Item, Versions};
use crate::cluster::known::Known;
use crate::config::shared::Comparison;
use crate::protocol::config_digests::ConfigDigests;
use crate::protocol::node_state::{NodeState, ShortDigest};
use crate::types::name::{NodeName, SecretName};
use crate::types::time::{Instant, Now, Wall};

/// Servers differ for a while during every change, because the operator changes one after another.
const GRACE: Duration = Duration::from_secs(120);
/// Up to this many servers, one that has left is remembered too, because it may return with its old config.
const MAX_WITH_FORMER_MEMBERS: usize = 64;

/// This node's digests, and what it knows about those of all members.
#[derive(Default)]
pub(crate) struct Drift {
    /// `None` until the shell has reported them.
    own: Option<ConfigDigests>,
    /// The titles of this node's sections and the names of its secrets, by their digests.
    names: BTreeMap<ShortDigest, String>,
    versions: BTreeMap<Item, Versions>,
    findings: BTreeMap<NodeName, Finding>,
    /// How many running servers had digests at the last review.
    reviewed_servers: usize,
}

/// How one server was left behind.
struct Finding {
    since: (Instant, Wall),
    needs_reload: bool,
    /// The items whose latest change it lacks, by the servers that have that change.
    items: BTreeMap<Vec<NodeName>, Vec<Item>>,
    /// A server that finds it left behind. A node that is new, or has lost its disk, has no other way to know.
    reporter: Option<NodeName>,
}

impl Drift {
    pub(crate) fn new(stored: Agreements) -> Self {
        Self { versions: stored.into_iter().collect(), ..Self::default() }
    }

    /// Takes the digests of this node's config. Returns whether they have changed.
    pub(crate) fn set_own(
        &mut self,
        config: &Comparison,
        fingerprints: &BTreeMap<SecretName, ShortDigest>,
        needs_reload: bool,
    ) -> bool {
        let own = Some(ConfigDigests::new(config, fingerprints, needs_reload));
        if own == self.own {
            return false;
        }

        let sections = config.sections.keys().map(|title| (ShortDigest::of_section(title), title.clone()));
        let secrets = fingerprints.keys().map(|name| (ShortDigest::of_secret(name), name.to_string()));
        self.names = sections.chain(secrets).collect();
        self.own = own;
        true
    }

    /// The digests for this node's state.
    pub(crate) fn own_digests(&self, known: &Known) -> Option<Box<ConfigDigests>> {
        let mut own = self.own.clone()?;
        // Sections are compared only between servers with a common application.
        if known.settings.apps.is_empty() {
            own.sections.clear();
        }
        own.behind = self.reported(known);
        Some(own.into())
    }

    /// The servers that this node tells the others about: itself, and those for which it is the source to push from. If each
    /// node reported all, a push to a large cluster would change every node state once for each server.
    pub(crate) fn reported(&self, known: &Known) -> BTreeSet<ShortDigest> {
        let own = &known.settings.name;
        let is_reported = |(server, finding): &(&NodeName, &Finding)| {
            finding.items.keys().any(|ahead| *server == own || ahead.first() == Some(own))
        };
        self.findings.iter().filter(is_reported).map(|(server, _)| ShortDigest::of_node(server)).collect()
    }

    /// Whether a config has changed since the last review, or a server has come or gone.
    pub(crate) fn has_news(&self, known: &Known) -> bool {
        known.has_config_news || running(known).count() != self.reviewed_servers
    }

    /// Whether `server` is behind, even if only for a moment.
    pub(crate) fn is_behind(&self, server: &NodeName) -> bool {
        self.findings.contains_key(server)
    }

    /// Compares the digests of the running members. Returns what to persist, if that has changed.
    ///
    /// `unseen` has the members that this node has not seen since its start.
    pub(crate) fn review(&mut self, known: &Known, now: Now, unseen: &BTreeSet<NodeName>) -> Option<Agreements> {
        self.reviewed_servers = running(known).count();
        let comparable: Vec<_> = running(known).filter(|(_, digests)| !digests.is_cut).collect();
        let reports = reports(known, &comparable);
        let before = self.versions.clone();

        // A server that is down keeps its versions, because it is the likeliest one to miss a change.
        let reporters: BTreeSet<_> = comparable.iter().map(|(state, _)| &state.node).collect();
        let is_expected = |server: &NodeName| match known.node_states.get(server) {
            Some(_) => !known.is_former_member(server),
            None => unseen.contains(server) || known.remembered.iter().any(|(name, _)| name == server),
        };
        for (item, versions) in &mut self.versions {
            let has_item = |server: &NodeName| reports.get(item).is_some_and(|it| it.contains_key(server));
            let has_room = versions.len() <= MAX_WITH_FORMER_MEMBERS;
            versions.retain(|server, _| match reporters.contains(server) {
                true => has_item(server),
                false => has_room || is_expected(server),
            });
        }
        self.versions.retain(|_, versions| !versions.is_empty());

        for (item, reports) in &reports {
            groups::update(self.versions.entry(*item).or_default(), reports);
        }
        self.update_findings(known, now, &reports);

        (self.versions != before).then(|| self.versions.clone().into_iter().collect())
    }

    fn update_findings(&mut self, known: &Known, now: Now, reports: &BTreeMap<Item, Reports<'_>>) {
        let before = std::mem::take(&mut self.findings);
        let new_finding = |server: &NodeName| Finding {
            since: before.get(server).map_or((now.at, now.wall), |finding| finding.since),
            needs_reload: false,
            items: BTreeMap::new(),
            reporter: None,
        };

        for (state, _) in running(known).filter(|(_, digests)| digests.needs_reload) {
            self.findings.insert(state.node.clone(), Finding { needs_reload: true, ..new_finding(&state.node) });
        }
        for (item, reports) in reports {
            for (server, ahead) in groups::left_behind(&self.versions[item], reports) {
                let finding = self.findings.entry(server.clone()).or_insert_with(|| new_finding(server));
                finding.items.entry(ahead.into_iter().cloned().collect()).or_default().push(*item);
            }
        }

        // This node's own state may still have the findings of the last review.
        let others = running(known).filter(|(state, _)| state.node != known.settings.name);
        let reporters: BTreeMap<_, _> =
            others.flat_map(|(state, digests)| digests.behind.iter().map(|server| (*server, &state.node))).collect();
        for (NodeState { node: server, .. }, _) in running(known) {
            let Some(reporter) = reporters.get(&ShortDigest::of_node(server)) else { continue };
            let finding = self.findings.entry(server.clone()).or_insert_with(|| new_finding(server));
            finding.reporter = Some((*reporter).clone());
        }
    }
}

/// The running members that report digests. Those of an older release do not.
fn running(known: &Known) -> impl Iterator<Item = (&NodeState, &ConfigDigests)> {
    let reporting = known.node_states.iter().filter_map(|state| Some((state, state.config.as_deref()?)));
    reporting.filter(|(state, _)| known.is_running(&state.node))
}

fn reports<'a>(known: &Known, members: &[(&'a NodeState, &ConfigDigests)]) -> BTreeMap<Item, Reports<'a>> {
    let local = local_sections(known);
    let mut reports: BTreeMap<Item, Reports<'a>> = BTreeMap::new();
    for (state, digests) in members {
        let mut add = |item, report| drop(reports.entry(item).or_default().insert(&state.node, report));
        for (name, &value) in &digests.secrets {
            add(Item::Secret(*name), Report { value, declared: None, scopes: vec![None] });
        }
        if state.apps.is_empty() {
            continue;
        }

        let apps = || state.apps.iter().map(|app| Some(&app.name)).collect();
        for (title, section) in &digests.sections {
            let Some(value) = section.shared else { continue };
            add(Item::Section(*title), Report { value, declared: section.declared, scopes: apps() });
        }
        let value = ShortDigest::of_list(digests.sections.keys().filter(|title| !local.contains(title)));
        add(Item::SectionList, Report { value, declared: None, scopes: apps() });
    }
    reports
}

/// The sections that a member has only in its own files. They are in no list of sections: a handler that web3 has moved to
/// `local.toml` is neither missing there, nor on the other servers.
fn local_sections(known: &Known) -> BTreeSet<ShortDigest> {
    let members =
        known.node_states.iter().filter(|state| state.config.is_some() && !known.is_former_member(&state.node));
    let sections = members.filter_map(|state| state.config.as_ref()).flat_map(|digests| &digests.sections);
    sections.filter(|(_, section)| section.shared.is_none()).map(|(title, _)| *title).collect()
}
