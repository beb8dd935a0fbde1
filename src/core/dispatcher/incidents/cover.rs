//! Whether an incident may wait for the handler's `notify_after`, because picored has the trouble covered.
//!
//! An application has cover while its confirmed records send visitors to its usual servers, and these work. Only the opening of
//! an incident waits, so trouble that ends in time has no all-clear either.

use super::assess::{Assessment, MAX_WAIT, Wait};
use super::condition::{Cause, Condition, Health, Obstacle};
use super::subject::Subject;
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
            may_defer &= self.may_defer(trouble(condition), condition.app);
            // An overdue server has had its time already.
            may_defer &= !self.was_replaced(condition) && !self.cx.known.is_overdue(condition.server);
        }
        may_defer
    }

    /// Whether the notice of `trouble` may still wait. Without `app`, all published applications need cover.
    pub(super) fn may_defer(&mut self, trouble: Subject, app: Option<&AppName>) -> bool {
        if self.handler.notify_after.is_zero() {
            return false;
        }

        // `troubles` does not know the servers that this node has not seen since it started.
        let total = self.troubles.total(&trouble, self.cx.now.at);
        let lasted = total.max(self.waited(Wait::Deferred(trouble)));
        lasted < self.handler.notify_after && self.has_cover(app)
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
        let all = self.records.iter().chain(self.without_records);
        let concerned: Vec<_> = all.filter(|it| it.has_receipts && app.is_none_or(|app| it.scope.1 == *app)).collect();

        let mut has_cover = !concerned.is_empty();
        for records in concerned {
            has_cover &= self.serves_visitors(records);
            has_cover &= !self.uses_backup(&records.scope.1);
        }
        has_cover
    }

    /// Whether `records` have a working server, and any other one in them is just being removed.
    fn serves_visitors(&mut self, records: &Records<'_>) -> bool {
        let cx = self.cx;
        let members = cx.known.view.members().iter().map(|(name, member)| (name, Some(member)));
        let unseen = cx.facts.unseen.iter().map(|(name, _)| (name, None));

        let (mut has_working, mut has_stuck) = (false, false);
        for (server, member) in members.chain(unseen) {
            if records.has(cx.known, server) != Some(true) && !records.is_unconfirmed(server) {
                continue;
            }

            let only = std::slice::from_ref(records);
            let condition = Condition::of(cx, (only, self.dead), (server, member), Some(&records.scope.1));
            match (condition.health, condition.obstacle) {
                (Health::Up | Health::Unknown | Health::Down(Cause::Link(_)), _) => {
                    has_working |= !records.is_unconfirmed(server);
                }
                (_, Some(Obstacle::Pending)) => has_stuck |= self.waited(Wait::Removal(server.clone())) >= MAX_WAIT,
                _ => has_stuck = true,
            }
        }
        has_working && !has_stuck
    }

    /// Whether the fallback of `app` is in force, or a server is published that would not be if all were healthy.
    fn uses_backup(&self, app: &AppName) -> bool {
        let governor = self.cx.facts.governor;
        if governor.fallback(app).is_some() {
            return true;
        }

        let Some(policy) = governor.policy(app).filter(|policy| policy.mode == Mode::All) else { return false };
        governor.published(app).any(|server| {
            let preferred = policy.priorities.values().filter(|other| **other < policy.priority(server));
            preferred.count() >= policy.min_up.max(1)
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
