//! Notices about applications in the primary mode. A failed check is no incident there, but it is one if the check passes
//! on no server, or on several, for longer than a switchover takes.

use std::time::Duration;

use super::assess::{Assessment, Notice};
use super::compare::{Finding, Grade};
use super::condition::{Cause, Condition, Health};
use super::subject::Subject;
use super::turns::is_part_of_turn;
use super::wording;
use crate::cluster::app_health::AppCondition;
use crate::cluster::presence::Presence;
use crate::cluster::view::Member;
use crate::dispatcher::facts::Context;
use crate::types::name::AppName;
use crate::types::standby;

/// For how long a switchover may leave an application with no primary, or with two.
const MAX_SWITCHOVER: Duration = Duration::from_secs(30);

/// If only picored is stopped or unreachable on the primary, a takeover would create a second one.
const TAKE_OVER: &str = "Check whether the last primary still accepts writes. If it does not, and no standby is \
                         promoted automatically, somebody must take over: picored promotes none.";

impl Assessment<'_> {
    /// A sentence for the death of the only primary, or for a failure that leaves only saved pages. Otherwise empty.
    pub(super) fn takeover_sentence(&self, conditions: &[&Condition<'_>]) -> String {
        for condition in conditions.iter().filter(|condition| condition.has_failed()) {
            if let Some(app) = condition.app.filter(|app| self.cx.known.is_read_only(app)) {
                // This may be a switchover. If it is none, the alert about the missing primary brings the advice.
                let is_advised_later = self.is_everybody_running(app)
                    && self.cx.known.primary_check(app).is_some_and(|check| self.handler.sees(check));
                let advice = if is_advised_later { String::new() } else { self.takeover_advice(app) };
                return self.pages_sentence(app) + &advice;
            }
        }

        let governor = self.cx.facts.governor;
        let dead = conditions.iter().filter(|it| it.health == Health::Down(Cause::Unreachable));
        for (server, app) in dead.filter_map(|it| Some((it.server, it.app?))) {
            let has_primary = self.cx.known.view.claims(app).values().any(|claim| claim.standing == AppCondition::Up);
            if governor.follows_primary(app) && governor.is_published(app, server) && !has_primary {
                return self.takeover_advice(app);
            }
        }
        String::new()
    }

    fn takeover_advice(&self, app: &AppName) -> String {
        let advice = if self.cx.known.is_moved_by_standby(app) { standby::TAKE_OVER } else { TAKE_OVER };
        format!(" {advice}")
    }

    /// A sentence for `app` while only saved pages are left of it. Otherwise empty.
    fn pages_sentence(&self, app: &AppName) -> String {
        if self.cx.known.shows_only_saved_pages(app) { format!(" {}", standby::READ_ONLY) } else { String::new() }
    }

    /// Whether picored runs on all servers of `app`, as it does in a switchover.
    pub(super) fn is_everybody_running(&self, app: &AppName) -> bool {
        let view = &self.cx.known.view;
        let mut servers = view.members().values().filter(|member| member.apps.contains_key(app));
        // A server that was replaced stays in the view, and would make each later switchover look like a death.
        let is_running_or_gone = |member: &Member| matches!(member.presence, Presence::Running(_) | Presence::Gone(_));

        self.cx.facts.unseen.is_empty() && servers.all(is_running_or_gone)
    }

    /// The next notice about the primary of `app`.
    pub(super) fn primary(&mut self, app: &AppName) -> Option<Notice> {
        let (known, follows_primary) = (self.cx.known, self.cx.facts.governor.follows_primary(app));
        let claims = known.view.claims(app);
        // An operator who took over from a primary that is only in maintenance would have two of them.
        let is_maintained =
            |server| self.cx.facts.governor.is_published(app, server) && known.works_in_maintenance(app, server);
        let passing = claims
            .iter()
            .filter(|(server, claim)| follows_primary && (claim.standing == AppCondition::Up || is_maintained(server)));
        let passing: Vec<_> = passing.map(|(server, _)| server).collect();
        let finding = match passing.len() {
            count if count == 1 || !follows_primary => Finding::WORKING,
            // The only server of an application takes its turn without a successor.
            _ if claims.keys().all(|server| is_part_of_turn(known, server, Cause::Stop)) => Finding::Unknown,
            0 => Finding::Failing(Grade::Usual, MAX_SWITCHOVER),
            _ => Finding::Failing(Grade::Severe, MAX_SWITCHOVER),
        };
        let change = self.compare([(Subject::Primary(app.clone()), finding)])?;

        let records: Vec<_> = self.records.iter().filter(|it| it.scope.1 == *app && it.has_receipts).collect();
        // A server that has not been checked yet may be a second primary.
        let is_unsettled = claims.values().any(|claim| claim.standing == AppCondition::Unknown)
            || !self.cx.facts.governor.published(app).eq(passing.iter().copied())
            || records.iter().any(|it| self.is_changing(it));
        if passing.len() == 1 && is_unsettled && self.may_wait(None) {
            return None;
        }

        let (names, update) = (wording::servers(&passing), if change.state == "update" { "Update: " } else { "" });
        let text = match passing.len() {
            _ if !follows_primary => format!("All clear: {app} no longer has the primary mode."),
            0 => format!("{update}{app} has no primary: no server in service passes its check."),
            1 => format!("All clear: {names} is the only primary of {app}."),
            _ => format!("{update}{app} has more than one primary: its check passes on {names}."),
        };
        let text = if records.is_empty() { text } else { format!("{text} {}.", wording::contents(known, &records)) };
        let advice = match passing[..] {
            [] if change.is_failure => self.advice(app),
            // After a takeover, this all-clear may be the last message, while the record still leads to the dead server.
            [primary] if records.iter().any(|it| it.failure.is_some() && it.has(known, primary) == Some(false)) => {
                format!(" Visitors do not reach {primary} yet, because the updates of the record fail.")
            }
            _ => String::new(),
        };
        Some(change.notice(&(text + &advice)))
    }

    /// What to do while `app` has no primary.
    fn advice(&self, app: &AppName) -> String {
        let Context { known, facts, .. } = self.cx;
        if known.shows_only_saved_pages(app) {
            return self.pages_sentence(app) + &self.takeover_advice(app);
        }

        let mut published =
            known.view.claims(app).iter().filter(|(server, _)| facts.governor.is_published(app, server));
        let Some((server, claim)) = published.find(|(_, claim)| claim.standing == AppCondition::TakenOut) else {
            return self.takeover_advice(app);
        };

        let state = if claim.is_running { "is in maintenance" } else { "no longer runs picored" };
        format!(" {server} {state}.{}", self.takeover_advice(app))
    }
}
