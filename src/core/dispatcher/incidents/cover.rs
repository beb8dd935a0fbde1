//! Whether an incident may wait for the handler's `notify_after`.
//!
//! It may, unless no published server is known to work, or the one active server of the mode `single` or `primary` has failed. Only the
//! opening of an incident waits, so trouble that ends in time has no all-clear either.
//!
//! The incidents `server`, `intermittent`, `shared` and `dns` add up their time over an hour, and keep it when the
//! leader changes. A shared failure counts only while checks fail. Other incidents must last without a break, and a new
//! leader starts their wait again.
//!
//! Four alerts do not wait:
//!
//! - Those of an application whose record was never confirmed, and all on a site without a publisher, because no
//!   published server is known to work.
//! - `address/NAME`, because one of two servers cannot tell whether its own port has closed too.
//! - `majority/NAME` from a server with `leave_on_stop`. The others soon forget that server, and nobody would end a
//!   later alert.
//! - That of a stopped server which has not returned within `reboot_within`, because it has had its time already.
//!
//! The delay applies only while a published server works. The fallback does not count as a working server, and neither
//! does a server whose port has closed. If a healthy backup server is just taking over, picored gives the DNS update 30
//! seconds before it alerts you. A replica gets the same 30 seconds to take over if only the check of a database's
//! primary has failed, and so does a standby that shows saved pages. For an application without a record, such as a
//! backend, any healthy server counts as working.
//!
//! A warning normally waits ten minutes. The warning that all seeds of an autoscaling group are gone is sent at once,
//! because no new server can join.

use super::assess::{Assessment, MAX_WAIT, Wait};
use super::condition::{Cause, Condition, Health, LASTING_FAILURE, Obstacle};
use super::subject::Subject;
use super::wording;
use crate::config::Mode;
use crate::dispatcher::records::Records;
use crate::types::name::AppName;
use crate::types::uptime::length;

fn trouble(condition: &Condition<'_>) -> Subject {
    Subject::Server(condition.server.clone(), condition.app.cloned())
}

impl Assessment<'_> {
    /// Whether there are unplanned failures among these conditions of one server, and all of them may still wait.
    pub(super) fn may_defer_failures(&mut self, conditions: &[&Condition<'_>]) -> bool {
        let mut may_defer = conditions.iter().any(|it| it.has_failed());
        for condition in conditions.iter().filter(|it| it.has_failed()) {
            may_defer &= self.may_defer(&trouble(condition));
            // An overdue server has had its time already.
            may_defer &= !self.was_replaced(condition) && !self.cx.known.is_overdue(condition.server);
        }
        may_defer
    }

    /// Whether the first notice about `subject` may still wait. One without an application needs cover for all of them.
    pub(super) fn may_defer(&mut self, subject: &Subject) -> bool {
        // A risk pages nobody, and has a longer wait of its own.
        if self.handler.notify_after.is_zero() || subject.cause() == Some(wording::RISK) {
            return false;
        }

        let mut lasted = self.troubles.total(subject, self.cx.now.at);
        // `troubles` knows neither all kinds, nor the servers that this node has not seen since it started.
        let waited = self.waited(Wait::Deferred(subject.clone()));
        // A shared failure outlasts its last failed check by minutes, and that time must not count.
        if !matches!(subject, Subject::Shared(_)) {
            lasted = lasted.max(waited);
        }
        lasted < self.handler.notify_after && self.has_cover(subject.app())
    }

    /// A sentence for a failure that has outlasted the wait, to be appended to another. Empty for any other.
    pub(super) fn duration_sentence(&self, condition: &Condition<'_>) -> String {
        let wait = self.handler.notify_after;
        if wait.is_zero() || self.troubles.total(&trouble(condition), self.cx.now.at) < wait {
            return String::new();
        }
        format!(" This has lasted for at least {} of the last hour.", length(wait))
    }

    fn has_cover(&mut self, app: Option<&AppName>) -> bool {
        let mut concerned: Vec<_> = self.records.iter().chain(self.without_records).collect();
        if let Some(app) = app.filter(|app| concerned.iter().all(|it| it.scope.1 != **app)) {
            return self.has_cover_without_record(app);
        }

        concerned.retain(|it| {
            it.published().is_some() && app.map_or(self.handler.sees(&it.scope.1), |app| it.scope.1 == *app)
        });

        let mut has_cover = !concerned.is_empty();
        for records in concerned {
            has_cover &= self.cx.facts.governor.fallback(&records.scope.1).is_none() && self.serves_visitors(records);
        }
        has_cover
    }

    /// A backend behind proxies has no record, so any healthy server counts. Otherwise each of its deploys would page. On a site
    /// without any publisher, nothing leads visitors away from the failed server.
    fn has_cover_without_record(&self, app: &AppName) -> bool {
        let known = self.cx.known;
        let has_publisher =
            !self.records.is_empty() || known.settings.handlers.iter().any(|it| known.mode(it).publishes);

        has_publisher && known.view.claims(app).keys().any(|server| known.serves(server, app))
    }

    /// Whether `records` have a working server, or are just getting one, as when a backup takes over.
    fn serves_visitors(&mut self, records: &Records<'_>) -> bool {
        // The standby passes its check with saved pages, while all writes wait for a person, unless this is a switchover.
        if self.cx.known.is_read_only(&records.scope.1) {
            return self.is_everybody_running(&records.scope.1)
                && self.waited(Wait::Successor(records.scope.clone())) < MAX_WAIT;
        }

        // At some providers, an update deletes the healthy server's record before it edits the failed one's. If it stops
        // there, the name has only the failed address, whatever the last receipt says.
        if self.is_removal_failing(records) && self.waited(Wait::Removal(records.scope.clone())) >= LASTING_FAILURE {
            return false;
        }

        let (cx, app) = (self.cx, &records.scope.1);
        let members = cx.known.view.members().iter().filter(|(_, member)| member.apps.contains_key(app));
        let unseen = cx.facts.unseen.iter().map(|(name, _)| (name, None));
        let closed = cx.known.closed_ports();

        let (mut has_successor, mut is_switching) = (false, false);
        for (server, member) in members.map(|(name, member)| (name, Some(member))).chain(unseen) {
            let only = std::slice::from_ref(records);
            let condition = Condition::of(cx, (only, self.dead), (server, member), Some(app));
            let works = match condition.health {
                Health::Up | Health::Unknown => !closed.iter().any(|it| it.server == *server && it.app == *app),
                Health::Down(Cause::Link(_)) => true,
                // In a split, the primary undoes its removal by the backup, which a dead server could not do.
                Health::Down(Cause::Unreachable) => {
                    self.troubles.was_removed(&trouble(&condition)) && !cx.facts.governor.is_published(app, server)
                }
                Health::Down(_) | Health::Standby => false,
            };
            if works && records.has(cx.known, server) == Some(true) {
                return true;
            }

            has_successor |= works && condition.health == Health::Up;
            is_switching |= condition.obstacle == Some(Obstacle::Pending);
        }
        has_successor && is_switching && self.waited(Wait::Successor(records.scope.clone())) < MAX_WAIT
    }

    /// Whether the last run has failed, and should have removed a failed or unseen server from `records`.
    fn is_removal_failing(&self, records: &Records<'_>) -> bool {
        if records.states.is_empty() || records.is_up_to_date() {
            return false;
        }

        let known = self.cx.known;
        if !records.unseen(known).is_empty() {
            return true;
        }

        let app = &records.scope.1;
        known.view.claims(app).iter().any(|(server, claim)| {
            claim.standing.has_failed()
                && !self.cx.facts.governor.is_published(app, server)
                && records.has(known, server) == Some(true)
        })
    }

    /// Whether only one server is published at a time, and this one may have been it.
    fn was_replaced(&self, condition: &Condition<'_>) -> bool {
        let policy = condition.app.and_then(|app| self.cx.facts.governor.policy(app));
        policy.is_some_and(|policy| policy.mode != Mode::All)
            && !matches!(condition.health, Health::Down(Cause::Link(_)))
            && !self.troubles.began_on_standby(&trouble(condition))
    }
}
