//! After a provider has refused a stock DNS handler, the record is reconciled again soon.
//!
//! Providers sometimes refuse a valid token for a few seconds, and the survivor of two servers has no stand-in that would try.
//! The pause doubles until the regular `reconcile` comes as soon, so a lasting refusal costs only a few runs of the quota. The
//! ledger still obeys a pause that the provider has asked for. Other handlers' `permanent` means that no try follows.
//!
//! Nodes that all fail keep passing the scope to each other, and each takeover asks for reconciles. With any handler, those wait for
//! the end of this node's pause. Another published set is written at once.

use std::collections::BTreeMap;
use std::time::Duration;

use super::RecordStore;
use crate::cluster::known::Known;
use crate::cluster::rendezvous;
use crate::dispatcher::facts::Context;
use crate::protocol::receipt::{Receipt, Scope};
use crate::types::delivery::ScopeKey;
use crate::types::event::RunEnd;
use crate::types::name::HandlerName;
use crate::types::time::Instant;

const FIRST_PAUSE: Duration = Duration::from_secs(5);

/// The retries of one change.
#[derive(Debug)]
struct Retry {
    scope: Scope,
    /// The revision of the refused set.
    revision: String,
    /// The epoch of the receipt at that time. It changes when any node has written the record.
    confirmed: Option<u64>,
    pause: Duration,
    paused_until: Instant,
    retry_at: Option<Instant>,
}

#[derive(Debug, Default)]
pub(super) struct Retries(BTreeMap<ScopeKey, Retry>);

impl Retries {
    pub(super) fn poll_timeout(&self) -> Option<Instant> {
        self.0.values().filter_map(|retry| retry.retry_at).min()
    }

    /// The scopes whose pause has just ended.
    pub(super) fn take_due(&mut self, now: Instant) -> Vec<ScopeKey> {
        let mut due = Vec::new();
        for (key, retry) in &mut self.0 {
            if retry.retry_at.is_some_and(|at| at <= now) {
                retry.retry_at = None;
                due.push(key.clone());
            }
        }
        due
    }

    pub(super) fn follow_config(&mut self, known: &Known) {
        self.0.retain(|key, _| known.handler(key).is_some());
    }
}

impl RecordStore {
    /// Whether this node was refused in `key`, its pause lasts, and no run has succeeded since.
    pub(super) fn is_paused(&self, known: &Known, now: Instant, key: &ScopeKey) -> bool {
        let Some(retry) = self.retries.0.get(key) else { return false };
        let confirmed = known.receipts.get(&retry.scope).map(|receipt| receipt.epoch);
        now < retry.paused_until && confirmed == retry.confirmed && self.failure(known, &retry.scope).is_some()
    }

    /// Whether a run in `key` would only repeat a refused one before the end of the pause.
    pub(crate) fn repeats_refusal(&self, cx: Context<'_>, key: &ScopeKey) -> bool {
        let Some(retry) = self.retries.0.get(key) else { return false };
        let wanted = cx.facts.governor.wanted(&retry.scope.1).unwrap_or_default();
        self.is_paused(cx.known, cx.now.at, key) && retry.revision == rendezvous::revision(wanted)
    }

    /// Plans a reconcile for the end of the pause.
    pub(crate) fn postpone(&mut self, key: &ScopeKey) {
        if let Some(retry) = self.retries.0.get_mut(key) {
            retry.retry_at = Some(retry.paused_until);
        }
    }

    /// Forgets the retries of `handler`, because it has another version or config.
    pub(crate) fn forget_refusals(&mut self, handler: &HandlerName) {
        self.retries.0.retain(|key, _| key.handler != *handler);
    }

    /// Plans another try if the run that was to publish `draft` has been refused.
    pub(crate) fn retry_if_refused(
        &mut self,
        known: &Known,
        now: Instant,
        key: &ScopeKey,
        draft: &Receipt,
        end: &RunEnd,
    ) {
        let Some(handler) = known.handler(key) else { return };
        let Retries(retries) = &mut self.retries;

        match end {
            RunEnd::Done { .. } => {
                retries.remove(key);
            }
            RunEnd::Permanent(_) => {
                let confirmed = known.receipts.get(&draft.scope()).map(|receipt| receipt.epoch);
                let pause = match retries.get(key) {
                    Some(last) if last.revision == draft.revision && last.confirmed == confirmed => {
                        last.pause.saturating_mul(2)
                    }
                    _ => FIRST_PAUSE,
                };

                let paused_until = now + pause.min(handler.reconcile_every);
                let retry_at = (handler.is_stock_dns() && pause < handler.reconcile_every).then_some(paused_until);
                let (scope, revision) = (draft.scope(), draft.revision.clone());
                retries.insert(key.clone(), Retry { scope, revision, confirmed, pause, paused_until, retry_at });
            }
            // The ledger retries these.
            RunEnd::Retry(_) | RunEnd::RetryAfter(..) | RunEnd::Stopped(..) => {}
        }
    }
}
