//! The incident of a server whose checks pass and fail by turns. It never counts as down, so no other notice names it,
//! although its visitors get errors.

use std::time::Duration;

use super::assess::{self, Assessment, Notice};
use super::compare::{Finding, Grade};
use super::subject::Subject;
use super::wording::MAX_NAMES;
use crate::cluster::view::Member;
use crate::protocol::node_state::Symptom;
use crate::types::event::EventKind;
use crate::types::name::{AppName, NodeName};
use crate::types::text::list;

/// How long the symptom must last. It takes some checks to show, so this is a little less than a minute.
const LASTING_SYMPTOM: Duration = Duration::from_secs(55);
/// Rare errors show the symptom only at times. So the all-clear waits for this many checks, within the limits below.
const STEADY_CHECKS: u32 = 60;
const MIN_STEADY_TIME: Duration = Duration::from_secs(60);
const MAX_STEADY_TIME: Duration = Duration::from_secs(300);

impl Assessment<'_> {
    /// The next notice about intermittent checks on one server.
    pub(super) fn intermittent(&mut self, server: &NodeName, member: &Member) -> Option<Notice> {
        let mut apps = Vec::new();
        for (name, app) in &member.apps {
            if app.symptom == Symptom::Intermittent && member.presence.is_running() && self.handler.sees(name) {
                apps.push(name);
            }
        }
        let has_symptom = !apps.is_empty();
        apps.retain(|app| member.apps[*app].up && self.needs_own_notice(server, app));

        let finding = match apps[..] {
            [] if has_symptom => Finding::Unknown,
            [] => Finding::Working(self.steady_time()),
            _ => Finding::Failing(Grade::Usual, LASTING_SYMPTOM),
        };
        let change = self.compare([(Subject::Intermittent(server.clone()), finding)])?;

        let text = if change.is_failure { warning(server, &apps) } else { self.steady_again(server, member) };
        Some(change.notice(&text))
    }

    /// Whether the handler wants to hear of failed checks, and no other incident covers those of `app` on `server`.
    fn needs_own_notice(&self, server: &NodeName, app: &AppName) -> bool {
        self.handler.on.contains(&EventKind::AppDown)
            && !self.cx.facts.governor.has_shared_failure(app)
            && !self.open.contains_key(&assess::subject(server, Some(app)))
    }

    /// How long the all-clear waits. Intervals are not gossiped, so this node's stand in for those of the server.
    fn steady_time(&self) -> Duration {
        let apps = self.cx.known.settings.apps.iter().filter(|app| self.handler.sees(&app.name));
        match apps.map(|app| app.interval).max() {
            Some(interval) => (interval * STEADY_CHECKS).clamp(MIN_STEADY_TIME, MAX_STEADY_TIME),
            None => MAX_STEADY_TIME,
        }
    }

    /// The last message. The symptom also ends if the server fails completely, which is no all-clear.
    fn steady_again(&self, server: &NodeName, member: &Member) -> String {
        match member.apps.iter().find(|(name, app)| !app.up && self.handler.sees(name)) {
            None => format!("All clear: the checks on {server} pass steadily again."),
            Some((app, _)) => {
                format!("Update: the checks on {server} no longer pass and fail by turns, but {app} is not up there.")
            }
        }
    }
}

fn warning(server: &NodeName, apps: &[&AppName]) -> String {
    format!(
        "The checks of {} on {server} fail now and then, but too seldom in a row to take it out. Its visitors may get \
         errors. To take it out, run `picored maintenance on --server {server}`.",
        list(apps, MAX_NAMES)
    )
}
