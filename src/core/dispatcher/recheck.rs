//! After a run has changed a DNS record, the handler reads it again.
//!
//! A provider may accept a change and lose it, or carry out an older one up to a minute late. The next regular
//! `reconcile` is minutes away, so one more follows soon after the change. If that one changes the DNS record again,
//! the next waits twice as long. A provider that never keeps a change must not use up its quota of requests.
//!
//! A node that takes a scope over cannot know what the runner before it has sent, so it reads again too.

use std::time::Duration;

use super::scope::Timer;
use super::{Dispatcher, Facts};
use crate::cluster::known::Known;
use crate::dispatcher::ledger::{Delivery, ScopeKey};
use crate::types::event::{EventKind, RunEnd};
use crate::types::time::{Instant, Now};

/// A change that is carried out a minute late is visible by then.
const AFTER: Duration = Duration::from_secs(65);

/// The next reconcile of a changed DNS record.
#[derive(Debug)]
pub(super) struct Recheck {
    due: Instant,
    /// The time between the change and `due`.
    pause: Duration,
}

impl Dispatcher {
    /// Plans another reconcile if a run has changed something.
    pub(super) fn record_change(
        &mut self,
        known: &Known,
        now: Instant,
        Delivery { key, event, .. }: &Delivery,
        end: &RunEnd,
    ) {
        let handler = known.handler(key).filter(|handler| !known.mode(handler).is_per_node());
        let (RunEnd::Done { changed, .. }, Some(handler)) = (end, handler) else { return };
        let scope = self.scopes.entry(key);
        let last = scope.recheck.as_ref().map(|last| (last.due <= now, last.pause));
        if !changed {
            if let Some((true, _)) = last {
                scope.recheck = None;
            }
            return;
        }
        let pause = match last.filter(|_| event.kind == EventKind::Reconcile) {
            Some((true, pause)) => pause * 2,
            // The provider keeps losing changes, and the next one is due anyway.
            Some((false, pause)) if pause > AFTER => return,
            Some((false, _)) | None => AFTER,
        };
        self.plan_recheck(now, key, pause, handler.reconcile_every);
    }

    /// Plans the recheck that the previous runner of a DNS record may have owed.
    pub(super) fn inherit_recheck(&mut self, known: &Known, now: Instant, key: &ScopeKey) {
        if let Some(handler) =
            known.handler(key).filter(|handler| key.app.is_some() && !known.mode(handler).is_per_node())
        {
            self.plan_recheck(now, key, AFTER, handler.reconcile_every);
        }
    }

    fn plan_recheck(&mut self, now: Instant, key: &ScopeKey, pause: Duration, every: Duration) {
        let pause = pause.min(every);
        // The regular reconcile comes as soon.
        let due = if pause < every { now + pause } else { now };
        let scope = self.scopes.entry(key);
        scope.recheck = Some(Recheck { due, pause });
        scope.set(Timer::Recheck, (due > now).then_some(due));
    }

    pub(super) fn on_recheck(&mut self, known: &Known, facts: &Facts<'_>, now: Now, key: &ScopeKey) {
        if self.scopes.is_own(key) {
            self.reconcile_scope(known, facts, now, key);
        } else {
            self.scopes.entry(key).recheck = None;
        }
    }
}
