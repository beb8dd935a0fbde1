//! The incident of an application whose checks fail on several servers, while none is healthy.
//!
//! When a shared database stops, a message for each server would hide that the whole site is down. So this incident stands for their
//! failed checks. It ends once a server is healthy again, and those that still fail then get their own.

use std::time::Duration;

use super::assess::{self, Assessment, MAX_WAIT, Notice, Wait};
use super::compare::Finding;
use super::condition::{Cause, Condition, Health, Obstacle};
use super::missed;
use super::subject::Subject;
use super::turns::is_part_of_turn;
use super::wording::{self, MAX_NAMES};
use crate::cluster::app_health::AppCondition;
use crate::cluster::known::Known;
use crate::dispatcher::records::Records;
use crate::governor::Gate;
use crate::types::event::EventKind;
use crate::types::name::AppName;
use crate::types::text::list;

/// The assumed `interval` of an application that only other servers have.
const REMOTE_INTERVAL: Duration = Duration::from_secs(5);
/// For the gossip of a result, and the jitter of checks.
const MARGIN: Duration = Duration::from_secs(2);
/// An alert waits no longer than this for the checks of other servers.
const MAX_SPREAD: Duration = Duration::from_secs(12);

const fn fails_check(condition: &Condition<'_>) -> bool {
    matches!(condition.health, Health::Down(Cause::Check(_) | Cause::Observers(_)))
}

/// Whether visitors may get an answer there. The last working server stays in DNS if only its daemon is stopped, or if it is put
/// into maintenance, and the site is not down then.
fn may_serve(known: &Known, app: &AppName, condition: &Condition<'_>) -> bool {
    match condition.health {
        Health::Up | Health::Unknown | Health::Down(Cause::Link(_)) => true,
        Health::Down(Cause::Maintenance) => {
            condition.is_in_dns == Some(true) && known.works_in_maintenance(app, condition.server)
        }
        _ => condition.obstacle == Some(Obstacle::Gate(Gate::SiteAnswers)),
    }
}

impl<'a> Assessment<'a> {
    /// The next notice about `app` as a whole. Must be called before those about its servers.
    pub(super) fn no_healthy_server(&mut self, app: &'a AppName) -> Option<Notice> {
        let known = self.cx.known;
        let subject = Subject::NoHealthyServer(app.clone());
        let is_open = self.is_open(&subject);
        let claims = known.view.claims(app);
        let is_usual = !is_open && claims.values().any(|claim| claim.standing == AppCondition::Up);
        // Replicas fail their checks by design, and a missing primary has its own incident.
        if is_usual || self.cx.facts.governor.follows_primary(app) || !self.handler.on.contains(&EventKind::AppDown) {
            return None;
        }

        let of = |server| {
            Condition::of(self.cx, (self.records, self.dead), (server, known.view.members().get(server)), Some(app))
        };
        let conditions: Vec<_> = claims.keys().map(of).collect();
        let healthy: Vec<_> = conditions.iter().filter(|it| it.health == Health::Up).collect();
        let mut failing: Vec<_> = conditions.iter().filter(|it| fails_check(it)).collect();
        failing.retain(|it| !is_part_of_turn(known, it.server, Cause::Check(None)));

        // After a power cut, a healthy server may be the last one to return.
        let is_awaiting = known.awaits_returns && !self.cx.facts.unseen.is_empty();
        let is_down = !is_awaiting && !conditions.iter().any(|it| may_serve(known, app, it));
        if is_down && conditions.len() > 1 {
            self.none_healthy.insert(app);
        }
        // In an overload, the checks of all servers come and go. Its own incident stays open meanwhile, while this one would flap.
        let do_all_fail = is_down && failing.len() > 1 && !self.is_open(&Subject::Shared(app.clone()));
        if is_open || do_all_fail {
            self.all_failing.insert(app);
        }

        let finding = if !healthy.is_empty() {
            Finding::WORKING
        } else if do_all_fail {
            Finding::FAILING
        } else {
            Finding::Unknown
        };
        let change = self.compare([(subject, finding)])?;

        let records: Vec<_> = self.records.iter().filter(|it| it.scope.1 == *app && it.has_receipts).collect();
        if !change.is_failure {
            let is_waiting = self.awaits_recoveries(app, &records, &conditions);
            return (!is_waiting).then(|| change.notice(&self.recovery_text(app, &records, &healthy, &failing)));
        }
        if records.iter().any(|it| self.is_changing(it)) && self.may_wait(None) {
            return None;
        }

        let mut notice = change.notice(&self.failure_text(app, &records, &failing));
        for condition in failing {
            if !self.open.contains_key(&assess::subject(condition.server, Some(app))) {
                self.report_failure_of(condition.server, &mut notice.changes);
            }
        }
        Some(notice)
    }

    /// Whether that incident stands for `condition`.
    pub(super) fn fails_with_all_others(&self, condition: &Condition<'_>) -> bool {
        fails_check(condition) && condition.app.is_some_and(|app| self.all_failing.contains(app))
    }

    /// How long the alert about `condition` waits to see whether the other servers fail too.
    pub(super) fn wait_for_other_failures(&self, condition: &Condition<'_>) -> Duration {
        let Some(app) = condition.app.filter(|_| fails_check(condition)) else { return Duration::ZERO };
        // An earlier runner has waited already, and could not send the alert.
        if self.tombstones.contains(&missed::mark(&self.handler.name, condition.server)) {
            return Duration::ZERO;
        }

        let mut claims = self.cx.known.view.claims(app).values();
        let may_follow = claims.any(|claim| matches!(claim.standing, AppCondition::Up | AppCondition::Unknown));
        if may_follow && !self.cx.known.mode(self.handler).is_for_subject { self.spread(app) } else { Duration::ZERO }
    }

    /// The first sentence of an alert about a single server, if that leaves none healthy. Otherwise empty.
    pub(super) fn no_healthy_server_sentence(&self, conditions: &[&Condition<'_>]) -> String {
        let failed = conditions.iter().filter(|it| it.has_failed()).filter_map(|it| it.app);
        let apps: Vec<_> = failed.filter(|app| self.none_healthy.contains(app)).collect();
        match apps.len() {
            0 => String::new(),
            1 => format!("{} is healthy on no server. ", apps[0]),
            _ => format!("{} are healthy on no server. ", list(&apps, MAX_NAMES)),
        }
    }

    /// How far apart the checks of two servers may notice the same change. This node's config stands for theirs.
    fn spread(&self, app: &AppName) -> Duration {
        let own = self.cx.known.settings.apps.iter().find(|it| it.name == *app);
        MAX_SPREAD.min(own.map_or(REMOTE_INTERVAL, |it| it.interval) + MARGIN)
    }

    /// Whether the last notice waits for servers that still fail, or for DNS.
    fn awaits_recoveries(&mut self, app: &AppName, records: &[&Records<'_>], conditions: &[Condition<'_>]) -> bool {
        let waited = self.waited(Wait::Recovery(app.clone()));
        let is_unsettled = records.iter().any(|it| self.is_changing(it))
            || conditions
                .iter()
                .any(|it| matches!(it.obstacle, Some(Obstacle::Pending | Obstacle::Gate(Gate::Untested))));
        conditions.iter().any(fails_check) && waited < self.spread(app) || is_unsettled && waited < MAX_WAIT
    }

    fn failure_text(&self, app: &AppName, records: &[&Records<'_>], failing: &[&Condition<'_>]) -> String {
        let known = self.cx.known;
        let reasons: Vec<_> =
            failing.iter().filter_map(|it| Some((it.server, known.check_failure(app, it.server)?))).collect();
        let reason = match reasons.first() {
            None => String::new(),
            Some((_, first)) if reasons.iter().all(|(_, reason)| reason == first) => format!(" ({first})"),
            Some((server, reason)) => format!(" ({server}: {reason})"),
        };

        let text = format!("{app} is healthy on no server: the check failed on {}{reason}.", servers(failing));
        if failing.iter().all(|it| it.obstacle == Some(Obstacle::Unwritten)) {
            return format!("{text} {}", wording::unwritten(records));
        }

        let contents = self.contents(records);
        if let Some(server) = known.view.claims(app).keys().find(|it| known.works_in_maintenance(app, it)) {
            return format!(
                "{text}{contents} {server} is in maintenance, and its check passes. If it is ready, run `picored maintenance \
                 off` there."
            );
        }
        format!("{text}{contents} Look at what these servers have in common, such as a database.")
    }

    fn recovery_text(
        &self,
        app: &AppName,
        records: &[&Records<'_>],
        healthy: &[&Condition<'_>],
        failing: &[&Condition<'_>],
    ) -> String {
        let up = servers(healthy);
        let contents = self.contents(records);
        if !failing.is_empty() {
            return format!("Update: {app} is up on {up}, but still down on {}.{contents}", servers(failing));
        }

        // A server with an incident of its own has failed before the others.
        let subjects = healthy.iter().map(|it| assess::subject(it.server, Some(app)));
        let outage = self.outages.sentence(subjects.filter(|subject| !self.open.contains_key(subject)));
        format!("All clear: {app} is up on {up}.{contents}{outage}")
    }

    /// A sentence about the confirmed records, to be appended to another.
    fn contents(&self, records: &[&Records<'_>]) -> String {
        let confirmed: Vec<_> = records.iter().copied().filter(|it| it.published().is_some()).collect();
        if confirmed.is_empty() { String::new() } else { format!(" {}.", wording::contents(self.cx.known, &confirmed)) }
    }
}

fn servers(conditions: &[&Condition<'_>]) -> String {
    wording::servers(&Vec::from_iter(conditions.iter().map(|it| it.server)))
}
