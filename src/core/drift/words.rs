//! The text and the remedy of the warning `drift`. Gossip has only digests, so the names come from what this node knows.

use std::collections::BTreeSet;

use super::{Drift, Finding, GRACE, local_sections};
use crate::boundary::agreements::Item;
use crate::cluster::known::Known;
use crate::config::SECTIONS;
use crate::config::shared::{LOCAL_DIRECTORY, LOCAL_DROP_IN, title};
use crate::protocol::node_state::ShortDigest;
use crate::types::name::NodeName;
use crate::types::status::{ProblemKind, ProblemStatus};
use crate::types::text::list;

/// How many servers or sections a message names.
const MAX_NAMES: usize = 5;
const MANUAL: &str = "See `picored help problems.a-server-that-was-left-behind`.";

impl Drift {
    /// The problems of the servers that have been behind for longer than a change takes.
    pub(crate) fn problems(&self, known: &Known) -> Vec<ProblemStatus> {
        let mut problems = Vec::new();
        for (server, finding) in &self.findings {
            let (start, wall) = finding.since;
            if known.seen.at.since(start) < GRACE {
                continue;
            }

            for (text, remedy) in self.words(known, server, finding) {
                problems.push(ProblemKind::Drift.about(server, text, remedy).since(wall));
            }
        }
        problems
    }

    fn words(&self, known: &Known, server: &NodeName, finding: &Finding) -> Vec<(String, String)> {
        let mut words = Vec::new();
        if finding.needs_reload {
            let text = format!("the config of {server} was edited, but not reloaded");
            words.push((text, format!("Run `sudo picored reload` on {server}, or undo the edit.")));
        }

        for (ahead, items) in &finding.items {
            let source = &ahead[0];
            let push = format!("If {source} is right, run `sh picored-push {source} {server}` on your computer.");
            let names: Vec<_> = ahead.iter().map(NodeName::as_str).collect();
            let others = format!("{} {}", list(&names, MAX_NAMES), if ahead.len() == 1 { "has" } else { "have" });

            for item in items {
                let Item::Secret(name) = item else { continue };
                let secret = self.names.get(name).map_or("a secret".to_owned(), |name| format!("the secret {name}"));
                let declare =
                    format!("If {server} needs its own, move it to {LOCAL_DIRECTORY}/, leave a symlink, and reload.");
                words.push((
                    format!("{server} still has {secret} that {others} replaced"),
                    format!("{push} {declare} {MANUAL}"),
                ));
            }

            // The files on its disk may already be right.
            let titles = self.titles(known, [server, source], items);
            if !titles.is_empty() && !finding.needs_reload {
                let declare =
                    format!("If the difference is intended, put it into /etc/picored.d/{LOCAL_DROP_IN}, and reload.");
                words.push((
                    format!(
                        "{server} lacks a change of the shared config that {others}, in {}",
                        list(&titles, MAX_NAMES)
                    ),
                    format!("{push} {declare} {MANUAL}"),
                ));
            }
        }

        if let Some(reporter) = finding.reporter.as_ref().filter(|_| words.is_empty()) {
            let text = format!("{server} lacks a change of the shared config or of a secret");
            words.push((text, format!("Run `picored status` on {reporter} for details.")));
        }
        words
    }

    /// The titles of the sections among `items`, which differ between the two `servers`.
    fn titles(&self, known: &Known, servers: [&NodeName; 2], items: &[Item]) -> Vec<String> {
        let mut sections = BTreeSet::new();
        for item in items {
            match item {
                Item::Section(title) => drop(sections.insert(*title)),
                Item::SectionList => {
                    let [first, second] = servers.map(|server| sections_of(known, server));
                    sections.extend(&(&first ^ &second) - &local_sections(known));
                }
                Item::Secret(_) => {}
            }
        }

        let titles: BTreeSet<_> = sections.into_iter().map(|digest| self.title(known, digest)).collect();
        titles.into_iter().collect()
    }

    fn title(&self, known: &Known, digest: ShortDigest) -> String {
        if let Some(own) = self.names.get(&digest) {
            return own.clone();
        }

        let fixed = SECTIONS.iter().map(|(name, _)| title(&[name]));
        let apps = known.view.all_apps().map(|app| title(&["app", app.as_str()]));
        let handlers = known.handlers.remote.values().map(|handler| title(&["handler", handler.name.as_str()]));
        let found = fixed.chain(apps).chain(handlers).find(|title| ShortDigest::of_section(title) == digest);
        found.unwrap_or_else(|| format!("a section that {} does not have", known.settings.name))
    }
}

fn sections_of(known: &Known, server: &NodeName) -> BTreeSet<ShortDigest> {
    let digests = known.node_states.get(server).and_then(|state| state.config.as_ref());
    digests.into_iter().flat_map(|digests| digests.sections.keys().copied()).collect()
}
