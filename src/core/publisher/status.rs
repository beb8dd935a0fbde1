//! The status of the applications that have a policy or a shared failure.

use std::collections::BTreeMap;
use std::time::Duration;

use super::Publisher;
use crate::cluster::known::Known;
use crate::config::{Mode, Selection, Spoken};
use crate::types::name::AppName;
use crate::types::status::{ProblemKind, ProblemStatus, SelectionStatus};
use crate::types::time::Now;

impl Publisher {
    /// The shared failures. They need attention even at a moment when every check passes.
    pub(crate) fn problems(&self, now: Now) -> impl Iterator<Item = ProblemStatus> {
        self.governor.shared_failures().map(move |(app, since)| {
            let text = format!(
                "several servers of {app} have failed lately, so a failed check may not take a server out"
            );
            let cause = match self.governor.episode(app).is_some_and(|episode| episode.is_overload()) {
                true => "The failure moves with the visitors, so look for an overload.",
                false => "Look at what they have in common.",
            };
            let remedy = format!(
                "{cause} This ends once most of them stay healthy. To take out a broken server now, run `picored maintenance \
                 on` there."
            );
            ProblemKind::Shared.about(app, text, remedy).since(now.wall.before(now.at.since(since)))
        })
    }

    /// The notes for a cluster of two servers that may each act alone.
    pub(crate) fn split_risks(&self, known: &Known) -> Vec<ProblemStatus> {
        let note = |app: &AppName| {
            let policy = self.governor.policy(app).filter(|it| it.mode != Mode::Primary)?;
            let priorities = Vec::from_iter(policy.priorities.values().copied()).try_into().ok()?;
            let text = format!(
                "if both servers run, and neither reaches the other or its site, visitors of {app} are switched between them"
            );
            let remedy = "That matters if each has its own copy of the data. A third node prevents it.";
            policy.is_exclusive(priorities).then(|| ProblemKind::SplitRisk.about(app, text, remedy))
        };
        known.view.apps().filter_map(note).collect()
    }

    pub(crate) fn selection_status(&self, known: &Known) -> Vec<SelectionStatus> {
        let status = |app: &AppName| {
            let is_primary = self.governor.follows_primary(app);
            let (policy, active) = (self.governor.policy(app), self.governor.fallback(app));
            // A fallback that is in force stays until a server returns, even if no config has it any more.
            let fallback = active.or(policy.map(|it| &*it.fallback))?;
            let fallback_after = policy.map_or(Duration::ZERO, |it| it.fallback_after);
            let maintained = self.governor.published(app).find(|it| is_primary && known.works_in_maintenance(app, it));
            Some(SelectionStatus {
                app: app.to_string(),
                mode: policy.map(|it| it.mode).unwrap_or_default().as_str().into(),
                min_up: policy.map_or(1, |it| it.min_up),
                fallback: fallback.iter().map(|endpoint| endpoint.address).collect(),
                fallback_after_ms: fallback_after.as_millis().try_into().unwrap_or(u64::MAX),
                fallback_active: active.is_some(),
                differences: differences(known, app),
                moved_by_standby: known.is_moved_by_standby(app),
                only_saved_pages: known.shows_only_saved_pages(app),
                primary_in_maintenance: maintained.map(ToString::to_string),
            })
        };
        known.view.apps().filter_map(status).collect()
    }
}

/// The settings that differ among the members.
fn differences(known: &Known, app: &AppName) -> BTreeMap<String, BTreeMap<String, Vec<String>>> {
    let default = Selection::default();
    let mut keys: BTreeMap<_, BTreeMap<_, Vec<_>>> = BTreeMap::new();
    for (name, member) in known.view.members() {
        let Some(node_state) = known.node_states.get(name) else { continue };
        if member.presence.has_departed() {
            continue;
        }
        let Some(report) = node_state.app(app) else { continue };

        let Selection { min_up, mode, fallback, fallback_after, .. } = report.selection.as_deref().unwrap_or(&default);
        let addresses: Vec<_> = fallback.iter().map(ToString::to_string).collect();
        let values = [
            Some(("min_up", min_up.to_string())),
            Some(("mode", format!("{:?}", mode.as_str()))),
            Some(("fallback", format!("{addresses:?}"))),
            (!fallback.is_empty()).then(|| ("fallback_after", format!("\"{}\"", Spoken(*fallback_after)))),
        ];
        for (key, value) in values.into_iter().flatten() {
            keys.entry(key.to_owned()).or_default().entry(value).or_default().push(name.to_string());
        }
    }

    keys.retain(|_, values| values.len() > 1);
    keys
}
