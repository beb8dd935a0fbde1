//! Records the results of `picored drill`, and reports them in the status. The drill itself runs in the command line.
//!
//! A finding stays until a drill passes the same step, or until the check or a publisher changes.
//!
//! The results are persisted with the turns. They are not gossiped, and no decision reads them.

mod check_text;

use super::Node;
use super::effect::Doubt;
use crate::config::{App, Mode};
use crate::protocol::turn::{DrillFinding, StoredDrill};
use crate::types::digest::Digest;
use crate::types::drill::{DrillReport, DrillStep};
use crate::types::name::AppName;
use crate::types::status::{DnsStatus, DrillResult, DrillStatus, ProblemKind, ProblemStatus};
use crate::types::text::shorten;
use crate::types::time::Now;

/// The maximum length of a reason, in bytes.
const MAX_REASON: usize = 300;

impl Node {
    /// Records a drill of `app`, and returns what the status says from now on. `None` if this node lacks the application.
    pub fn record_drill(&mut self, now: Now, app: &AppName, report: &DrillReport) -> Option<DrillStatus> {
        let app = self.own_app(app.as_str())?.clone();
        let reason = shorten(&report.reason, MAX_REASON);

        let mut findings = self.findings(&app);
        findings.retain(|finding| !report.has_passed(finding.step));

        let is_failure = report.result == DrillResult::Failed;
        if is_failure || report.step.is_some() {
            let step = report.step.unwrap_or(DrillStep::Full);
            findings.retain(|earlier| (earlier.step, earlier.is_failure) != (step, is_failure));
            findings.push(DrillFinding { step, is_failure, time: now.wall, reason: reason.clone() });
        }

        let (result, time, reason) = match findings.iter().rfind(|finding| finding.is_failure) {
            Some(failure) => (DrillResult::Failed, failure.time, failure.reason.clone()),
            None => (report.result.clone(), now.wall, reason),
        };
        let components = Some(self.components(&app));
        let drill = StoredDrill { result, time, reason, setup: self.setup(&app), components, findings };
        self.turns(now, |turns, known, facts| turns.record_drill(known, facts, app.name.clone(), drill));
        Some(self.last_drill(&app))
    }

    /// The last drill of each of this node's applications that has DNS records.
    pub(super) fn drill_status(&self, dns: &[DnsStatus]) -> Vec<DrillStatus> {
        let has_records = |app: &&App| dns.iter().any(|it| it.app == app.name.as_str());
        self.known.settings.apps.iter().filter(has_records).map(|app| self.last_drill(app)).collect()
    }

    /// The warning about `drill`, if it has failed.
    pub(super) fn drill_problem(&self, drill: &DrillStatus) -> Option<ProblemStatus> {
        if drill.result != DrillResult::Failed {
            return None;
        }

        let app = self.own_app(&drill.app)?;
        let text = format!("a drill of {} on {} failed: {}", drill.app, self.known.settings.name, drill.reason);
        let remedy = remedy(app, &self.findings(app));
        Some(ProblemStatus { since: drill.time.clone()?, ..ProblemKind::Drill.about(&drill.app, text, remedy) })
    }

    /// What drills have found against the inferred protection of `app`.
    pub(super) fn drill_doubt(&self, app: &AppName) -> Option<Doubt> {
        let finding = self.findings(self.own_app(app.as_str())?).into_iter().max_by_key(|it| it.is_failure)?;
        Some(if finding.is_failure { Doubt::Drill } else { Doubt::Difference(finding.reason) })
    }

    fn own_app(&self, name: &str) -> Option<&App> {
        self.known.settings.apps.iter().find(|app| app.name.as_str() == name)
    }

    /// The findings that still stand.
    fn findings(&self, app: &App) -> Vec<DrillFinding> {
        let stored = self.turns.last_drill(&app.name).filter(|drill| drill.setup == self.setup(app));
        let Some(StoredDrill { result, time, reason, findings, .. }) = stored else { return Vec::new() };

        // 0.7.0 has not stored which step failed.
        if *result == DrillResult::Failed && findings.is_empty() {
            return vec![DrillFinding { step: DrillStep::Full, is_failure: true, time: *time, reason: reason.clone() }];
        }
        findings.clone()
    }

    fn last_drill(&self, app: &App) -> DrillStatus {
        let stored = self.turns.last_drill(&app.name);
        let (result, reason) = match stored {
            None => (DrillResult::Untested, String::new()),
            Some(drill) if self.is_outdated(app, drill) => (DrillResult::Outdated, String::new()),
            Some(drill) => (drill.result.clone(), drill.reason.clone()),
        };
        DrillStatus { app: app.name.to_string(), result, time: stored.map(|it| it.time.rfc3339()), reason }
    }

    /// A new version of a publisher has passed no drill, but it does not show that a failure is repaired.
    fn is_outdated(&self, app: &App, drill: &StoredDrill) -> bool {
        let is_new = |version: &Digest| drill.components.as_ref().is_some_and(|tested| !tested.contains(version));
        drill.setup != self.setup(app) || drill.result != DrillResult::Failed && self.components(app).iter().any(is_new)
    }

    /// The loaded versions of the publishers of `app` that are not built in.
    fn components(&self, app: &App) -> Vec<Digest> {
        let publishers = self.known.settings.handlers.iter().filter(|it| self.known.publishes(it, &app.name));
        publishers.filter_map(|handler| self.dispatcher.scheduler.versions.custom_version(handler)).collect()
    }

    /// A digest of the settings that a drill of `app` tests: its check, and this node's publishers.
    fn setup(&self, app: &App) -> Digest {
        let mut parts = vec![check_text::of(&app.check)];
        for handler in &self.known.settings.handlers {
            if self.known.publishes(handler, &app.name) {
                parts.push(format!("{} {}", handler.source, handler.digest()));
            }
        }

        parts.sort();
        Digest::of(parts.join("\n").as_bytes())
    }
}

/// Names the command that repeats the steps of all `findings`.
fn remedy(app: &App, findings: &[DrillFinding]) -> &'static str {
    if app.selection.mode != Mode::All && findings.iter().any(|it| it.step != DrillStep::Look) {
        "In this `mode`, no drill repeats that step. The warning ends when the check or a publisher changes."
    } else if findings.iter().any(|it| it.step.needs_commands()) {
        "Correct that, and repeat `picored drill --stop COMMAND --start COMMAND`. See `picored help drills`."
    } else {
        "Correct that, and repeat `picored drill`. See `picored help drills`."
    }
}
