//! Records the results of `picored drill`, and reports them in the status. The drill itself runs in the command line.
//!
//! The results are persisted with the turns. They are not gossiped, and no decision reads them.

mod check_text;

use super::Node;
use super::effect::Doubt;
use crate::config::App;
use crate::protocol::turn::StoredDrill;
use crate::types::digest::Digest;
use crate::types::name::AppName;
use crate::types::status::{DnsStatus, DrillResult, DrillStatus, ProblemKind, ProblemStatus};
use crate::types::text::shorten;
use crate::types::time::Now;

/// The maximum length of a reason, in bytes.
const MAX_REASON: usize = 300;

impl Node {
    /// Records a drill of `app`, and returns what the status says from now on. `None` if this node lacks the application.
    pub fn record_drill(&mut self, now: Now, app: &AppName, result: DrillResult, reason: &str) -> Option<DrillStatus> {
        let app = self.known.settings.apps.iter().find(|it| it.name == *app)?.clone();

        // A refused drill has not repeated the step that failed.
        let last = self.last_drill(&app);
        if result == DrillResult::Refused && last.result == DrillResult::Failed {
            return Some(last);
        }

        let drill =
            StoredDrill { result, time: now.wall, reason: shorten(reason, MAX_REASON), setup: self.setup(&app) };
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

        let text = format!("the last drill of {} on {} failed: {}", drill.app, self.known.settings.name, drill.reason);
        let remedy = "Correct that, and repeat `picored drill`. See `picored help drills`.";
        Some(ProblemStatus { since: drill.time.clone()?, ..ProblemKind::Drill.about(&drill.app, text, remedy) })
    }

    /// A failed drill has shown that the inferred protection of `app` may be wrong.
    pub(super) fn drill_doubt(&self, app: &AppName) -> Option<Doubt> {
        let app = self.known.settings.apps.iter().find(|it| it.name == *app)?;
        (self.last_drill(app).result == DrillResult::Failed).then_some(Doubt::Drill)
    }

    fn last_drill(&self, app: &App) -> DrillStatus {
        let stored = self.turns.last_drill(&app.name);
        let (result, reason) = match stored {
            None => (DrillResult::Untested, String::new()),
            Some(drill) if drill.setup != self.setup(app) => (DrillResult::Outdated, String::new()),
            Some(drill) => (drill.result.clone(), drill.reason.clone()),
        };
        DrillStatus { app: app.name.to_string(), result, time: stored.map(|it| it.time.rfc3339()), reason }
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
