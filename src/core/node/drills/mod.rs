//! Records the results of `picored drill`, and reports them in the status. The drill itself runs in the command line.
//!
//! A finding stays until a drill passes the same step, or until the settings change that this step has tested.
//!
//! The results are persisted with the turns, and `gossip` shares the failures. No decision reads them.
//!
//! If a drill on web3 finds one of these faults, `picored status` on web3 no longer calls the site protected:
//!
//! | What the drill found | `picored status` shows |
//! |---|---|
//! | A step failed. | A warning |
//! | One server answered with a 5xx status, a 404 or a bad certificate. | A warning |
//! | One server showed a different page, or refused the connection. | A note, because that may be deliberate |
//! | The site redirects to a name that picored does not manage, and which therefore does not fail over. | A note, for the same reason |
//!
//! While web3 has the warning, the other servers do not call the site protected either.
//!
//! The warning or note says which drill to repeat. It stays until a drill passes the same step, or until you change
//! what that step has tested. For `stop`, that is the check. For `remove`, `dns` and `drain`, it is a handler that
//! publishes the site. For the other steps, either change counts.

mod check_text;
mod gossip;

use super::Node;
use crate::boundary::effect::Doubt;
use crate::config::{App, Mode};
use crate::protocol::drill::{BlindCheck, DrillFinding, StoredDrill};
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
            let (setup, reason) = (Some(self.setup(&app, step)), reason.clone());
            findings.push(DrillFinding { step, is_failure, time: now.wall, reason, setup, is_adopted: false });
        }

        let blind_check = match report.step {
            Some(DrillStep::Check) => Some(BlindCheck { check: check_text::shared_digest(&app.check), time: now.wall }),
            _ => self.turns.last_drill(&app.name).and_then(|drill| drill.blind_check),
        };
        let (result, time, reason) = match own_failure(&findings) {
            Some(failure) => (DrillResult::Failed, failure.time, failure.reason.clone()),
            None => (report.result.clone(), now.wall, reason),
        };
        let (setup, components) = (self.setup(&app, DrillStep::Full), Some(self.components(&app)));
        self.store_drill(now, &app, StoredDrill { result, time, reason, setup, components, findings, blind_check });
        Some(self.last_drill(&app))
    }

    fn store_drill(&mut self, now: Now, app: &App, drill: StoredDrill) {
        self.turns(now, |turns, known, facts| turns.record_drill(known, facts, app.name.clone(), drill));
    }

    /// The last drill of each of this node's applications that has DNS records.
    pub(super) fn drill_status(&self, dns: &[DnsStatus]) -> Vec<DrillStatus> {
        let has_records = |app: &&App| dns.iter().any(|it| it.app == app.name.as_str());
        self.known.settings.apps.iter().filter(has_records).map(|app| self.last_drill(app)).collect()
    }

    /// The warning about the application of `drill`, if a failure stands.
    pub(super) fn drill_problem(&self, drill: &DrillStatus) -> Option<ProblemStatus> {
        let (app, server) = (self.own_app(&drill.app)?, &self.known.settings.name);
        let findings = self.findings(app);
        let failure = own_failure(&findings).or_else(|| findings.iter().find(|it| it.is_adopted))?;

        let text = if failure.is_adopted {
            format!(
                "a drill on another server has shown that the check of {} passes while visitors get an error, and \
                 {server} has the same check",
                app.name
            )
        } else {
            format!("a drill of {} on {server} failed: {}", app.name, failure.reason)
        };
        Some(ProblemKind::Drill.about(&drill.app, text, remedy(app, &findings)).since(failure.time))
    }

    /// What drills have found against the inferred protection of `app`.
    pub(super) fn drill_doubt(&self, app: &AppName) -> Option<Doubt> {
        let mut doubts = Vec::from_iter(self.member_with_failure(app).cloned().map(Doubt::DrillFinding));
        for finding in self.own_app(app.as_str()).map(|app| self.findings(app)).unwrap_or_default() {
            doubts.push(match finding {
                DrillFinding { is_adopted: true, .. } => Doubt::BlindCheck,
                DrillFinding { is_failure: true, .. } => Doubt::Drill,
                DrillFinding { reason, .. } => Doubt::Difference(reason),
            });
        }
        doubts.into_iter().min()
    }

    fn own_app(&self, name: &str) -> Option<&App> {
        self.known.settings.apps.iter().find(|app| app.name.as_str() == name)
    }

    /// The findings that still stand.
    fn findings(&self, app: &App) -> Vec<DrillFinding> {
        let Some(stored) = self.turns.last_drill(&app.name) else { return Vec::new() };
        let mut findings = stored.findings.clone();

        // 0.7.0 has not stored which step failed.
        if stored.result == DrillResult::Failed && findings.is_empty() {
            let (step, time, reason) = (DrillStep::Full, stored.time, stored.reason.clone());
            findings.push(DrillFinding { step, is_failure: true, time, reason, setup: None, is_adopted: false });
        }

        findings.retain(|finding| match finding.setup {
            Some(setup) => setup == self.setup(app, finding.step),
            None => stored.setup == self.setup(app, DrillStep::Full),
        });
        findings
    }

    fn last_drill(&self, app: &App) -> DrillStatus {
        let stored = self.turns.last_drill(&app.name).filter(|drill| drill.result != DrillResult::Untested);
        let findings = self.findings(app);

        let (result, time, reason) = match (own_failure(&findings), stored) {
            (Some(failure), _) => (DrillResult::Failed, Some(failure.time), failure.reason.clone()),
            (None, Some(drill)) if self.is_outdated(app, drill) => {
                (DrillResult::Outdated, Some(drill.time), String::new())
            }
            (None, Some(drill)) => (drill.result.clone(), Some(drill.time), drill.reason.clone()),
            (None, None) => (DrillResult::Untested, None, String::new()),
        };
        DrillStatus { app: app.name.to_string(), result, time: time.map(|it| it.rfc3339()), reason }
    }

    /// Whether `drill` has tested other settings, or another version of a publisher.
    fn is_outdated(&self, app: &App, drill: &StoredDrill) -> bool {
        let is_new = |version: &Digest| drill.components.as_ref().is_some_and(|tested| !tested.contains(version));
        drill.setup != self.setup(app, DrillStep::Full) || self.components(app).iter().any(is_new)
    }

    /// The loaded versions of the publishers of `app` that are not built in.
    fn components(&self, app: &App) -> Vec<Digest> {
        let publishers = self.known.settings.handlers.iter().filter(|it| self.known.publishes(it, &app.name));
        publishers.filter_map(|handler| self.dispatcher.scheduler.versions.custom_version(handler)).collect()
    }

    /// A digest of the settings that `step` tests: the check of `app`, this node's publishers, or both.
    ///
    /// Otherwise a new `ttl` would end the warning about a blind check, and a new check that about a read-only token.
    fn setup(&self, app: &App, step: DrillStep) -> Digest {
        let tests_check = !matches!(step, DrillStep::Remove | DrillStep::Dns | DrillStep::Drain);
        let tests_publishers = !matches!(step, DrillStep::Stop | DrillStep::Check);

        let mut parts = Vec::from_iter(tests_check.then(|| check_text::of(&app.check)));
        for handler in &self.known.settings.handlers {
            if tests_publishers && self.known.publishes(handler, &app.name) {
                parts.push(format!("{} {}", handler.source, handler.digest()));
            }
        }

        parts.sort();
        Digest::of(parts.join("\n").as_bytes())
    }
}

/// The latest failure of a drill on this server.
fn own_failure(findings: &[DrillFinding]) -> Option<&DrillFinding> {
    findings.iter().rfind(|it| it.is_failure && !it.is_adopted)
}

/// Names the command that repeats the steps of all `findings`.
fn remedy(app: &App, findings: &[DrillFinding]) -> &'static str {
    let only_looks = app.selection.mode != Mode::All;
    let is_blind = findings.iter().any(|it| it.step == DrillStep::Check);

    if is_blind && only_looks {
        "Point the check at a page that fails with the site, and run `picored reload`."
    } else if is_blind {
        "Point the check at a page that fails with the site, and run `picored reload`. If you have corrected the page \
         instead, run `picored drill --stop COMMAND --start COMMAND` on this server. See `picored help drills`."
    } else if only_looks && findings.iter().any(|it| it.step != DrillStep::Look) {
        "In this `mode`, no drill repeats that step. The warning ends when you change the check or publisher that has failed."
    } else if findings.iter().any(|it| it.step.needs_commands()) {
        "Correct that, and repeat `picored drill --stop COMMAND --start COMMAND`. See `picored help drills`."
    } else {
        "Correct that, and repeat `picored drill`. See `picored help drills`."
    }
}
