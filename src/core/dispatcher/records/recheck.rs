//! After a run has changed a DNS record, the handler reads it again.
//!
//! A provider may accept a change and lose it, or carry out an older one up to a minute late. The next regular
//! `reconcile` is minutes away, so one more follows soon after the change. If that one changes the DNS record again,
//! the next waits twice as long. A provider that never keeps a change must not use up its quota of requests.
//!
//! A node that takes a scope over cannot know what the runner before it has sent, so it reads again too.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::cluster::known::Known;
use crate::types::delivery::{Delivery, ScopeKey};
use crate::types::event::{EventKind, RunEnd};
use crate::types::time::Instant;

/// A change that is carried out a minute late is visible by then.
const AFTER: Duration = Duration::from_secs(65);

/// For this long after a change, a listing without it is no surprise.
const STALE_LISTING: Duration = Duration::from_secs(10);

/// The next reconcile of a changed DNS record.
#[derive(Debug)]
struct Recheck {
    due: Instant,
    /// The time between the change and `due`.
    pause: Duration,
    /// Whether that reconcile is yet to be queued.
    is_armed: bool,
    /// When the run with the change ended, if it was this node's.
    changed_at: Option<Instant>,
}

#[derive(Debug, Default)]
pub(super) struct Rechecks(BTreeMap<ScopeKey, Recheck>);

impl Rechecks {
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
        let last = self.0.get(key).map(|last| (last.due <= now, last.pause));
        if !changed {
            if let Some((true, _)) = last {
                self.0.remove(key);
            }
            return;
        }
        let pause = match last.filter(|_| event.kind == EventKind::Reconcile) {
            Some((true, pause)) => pause * 2,
            // The provider keeps losing changes, and the next one is due anyway.
            Some((false, pause)) if pause > AFTER => return,
            Some((false, _)) | None => AFTER,
        };
        self.plan(now, key, pause, handler.reconcile_every).changed_at = Some(now);
    }

    /// Whether a run on this node has changed the record so recently that the provider may not list the change yet.
    pub(super) fn has_just_changed(&self, now: Instant, key: &ScopeKey) -> bool {
        self.0.get(key).and_then(|recheck| recheck.changed_at).is_some_and(|at| now.since(at) < STALE_LISTING)
    }

    /// Plans the recheck that the previous runner of a DNS record may have owed.
    pub(super) fn inherit(&mut self, known: &Known, now: Instant, key: &ScopeKey) {
        if let Some(handler) =
            known.handler(key).filter(|handler| key.app.is_some() && !known.mode(handler).is_per_node())
        {
            self.plan(now, key, AFTER, handler.reconcile_every);
        }
    }

    fn plan(&mut self, now: Instant, key: &ScopeKey, pause: Duration, every: Duration) -> &mut Recheck {
        let pause = pause.min(every);
        // The regular reconcile comes as soon.
        let due = if pause < every { now + pause } else { now };
        let recheck = Recheck { due, pause, is_armed: due > now, changed_at: None };
        self.0.entry(key.clone()).insert_entry(recheck).into_mut()
    }

    pub(super) fn poll_timeout(&self) -> Option<Instant> {
        self.0.values().filter(|it| it.is_armed).map(|it| it.due).min()
    }

    /// The scopes that are due and that this node still runs.
    pub(super) fn take_due(&mut self, now: Instant, is_own: impl Fn(&ScopeKey) -> bool) -> Vec<ScopeKey> {
        self.0.retain(|key, it| it.due > now || is_own(key));
        let due = self.0.iter_mut().filter(|(_, it)| it.due <= now);
        due.filter_map(|(key, it)| std::mem::take(&mut it.is_armed).then(|| key.clone())).collect()
    }
}
