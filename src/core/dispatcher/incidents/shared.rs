//! The incident of a failure that an application's servers share. While it is open, it stands for their failed checks,
//! which come and go.

use std::time::Duration;

use super::assess::{Assessment, Notice, Wait};
use super::compare::{Finding, Grade};
use super::condition::{Cause, Condition, Health};
use super::subject::Subject;
use super::wording;
use crate::protocol::node_state::Symptom;
use crate::protocol::reports::Reported;
use crate::types::name::AppName;

impl Assessment<'_> {
    /// Whether the incident of a shared failure covers `condition`, so that the server gets no notice of its own.
    pub(super) fn is_covered(&mut self, condition: &Condition<'_>, reported: Option<Reported>) -> bool {
        if self.fails_with_all_others(condition) {
            return true;
        }

        let Some(app) = condition.app.filter(|&app| self.is_open(&Subject::Shared(app.clone()))) else { return false };
        // The answer changes with time alone.
        self.waited(Wait::Covered);
        match condition.health {
            // A server that fails alone is named at once.
            Health::Down(Cause::Check(_) | Cause::Observers(_)) => {
                let may_share = |server| self.cx.facts.governor.may_share_failure(self.cx.known.seen.at, app, server);
                let mut others = self.cx.known.view.claims(app).keys().filter(|server| *server != condition.server);
                may_share(condition.server) && others.any(may_share)
            }
            // A passing check is no all-clear yet.
            Health::Up => reported.is_some_and(|it| !it.is_server_wide && !it.is_planned),
            _ => false,
        }
    }

    /// Whether checks come and go on another server, so that this failed check may soon be part of a shared failure.
    pub(super) fn may_become_shared(&self, condition: &Condition<'_>) -> bool {
        let (Some(app), Health::Down(Cause::Check(_))) = (condition.app, condition.health) else { return false };
        let known = self.cx.known;
        if !self.cx.facts.governor.may_share_failure(known.seen.at, app, condition.server) {
            return false;
        }

        for (name, member) in known.view.running() {
            let Some(seen) = member.apps.get(app) else { continue };
            if name != condition.server && seen.symptom == Symptom::Intermittent {
                return true;
            }
        }
        false
    }

    /// The next notice about a shared failure of `app`.
    pub(super) fn shared_failure(&mut self, app: &AppName) -> Option<Notice> {
        let (known, governor) = (self.cx.known, self.cx.facts.governor);
        let is_shared = governor.has_shared_failure(app);
        // One failure that follows a removal may be chance. If the retest moves it again, it comes with the visitors.
        let is_overload = is_shared && governor.episode(app).is_some_and(|episode| episode.is_overload());
        // When a database returns, its servers recover one after the other. That must not alert again after the all-clear.
        let mut claims = known.view.claims(app).values();
        let has_symptom = claims.any(|claim| claim.standing.fails_check() || claim.symptom == Symptom::Intermittent);
        let is_news = has_symptom && !self.all_failing.contains(app);
        let finding = match (is_shared, is_overload) {
            (true, _) if !is_news && !self.is_open(&Subject::Shared(app.clone())) => Finding::Unknown,
            (true, true) => Finding::Failing(Grade::Severe, Duration::ZERO),
            (true, false) => Finding::FAILING,
            (false, _) => Finding::WORKING,
        };
        let change = self.compare([(Subject::Shared(app.clone()), finding)])?;

        let claims = known.view.claims(app);
        let failed: Vec<_> = claims.iter().filter(|(_, it)| it.standing.has_failed()).map(|(name, _)| name).collect();
        let overload = "The failure has moved with the visitors more than once, which points to an overload.";
        let text = if change.state == "update" {
            format!("Update: the servers of {app} still stay published. {overload}")
        } else if is_shared {
            let example = failed.iter().find_map(|it| Some(format!(" ({it}: {})", known.check_failure(app, it)?)));
            let now = example.map(|example| format!(" It is down on {} now{example}.", wording::servers(&failed)));
            format!(
                "The servers of {app} may share a failure, because several have failed.{} Failing servers may stay published, \
                 but one that keeps failing alone leaves soon. {}",
                now.unwrap_or_default(),
                if is_overload { overload } else { "Look at what they have in common." }
            )
        } else if failed.is_empty() {
            format!("All clear: the shared failure of {app} is over.")
        } else {
            format!(
                "Update: failed checks take servers of {app} out again. It is still down on {}.",
                wording::servers(&failed)
            )
        };
        Some(change.notice(&text))
    }
}
