//! After a provider has refused a stock DNS handler, the record is reconciled again soon.
//!
//! Providers sometimes refuse a valid token for a few seconds, and the survivor of two servers has no stand-in that would try.
//! The pause doubles until the regular `reconcile` comes as soon, so a lasting refusal costs only a few runs of the quota. The
//! ledger still obeys a pause that the provider has asked for. Other handlers' `permanent` means that no try follows.

use std::collections::BTreeMap;
use std::time::Duration;

use super::RecordStore;
use crate::cluster::known::Known;
use crate::dispatcher::ledger::ScopeKey;
use crate::protocol::receipt::Receipt;
use crate::types::event::RunEnd;
use crate::types::time::Instant;

const FIRST_PAUSE: Duration = Duration::from_secs(5);

/// The refusals of one change.
#[derive(Debug)]
struct Refusal {
    /// The revision of the refused set.
    revision: String,
    /// The epoch of the receipt at that time. It changes when any node has written the record.
    confirmed: Option<u64>,
    pause: Duration,
    retry_at: Option<Instant>,
}

#[derive(Debug, Default)]
pub(super) struct Refusals(BTreeMap<ScopeKey, Refusal>);

impl Refusals {
    pub(super) fn poll_timeout(&self) -> Option<Instant> {
        self.0.values().filter_map(|refusal| refusal.retry_at).min()
    }

    /// The scopes whose pause has just ended.
    pub(super) fn take_due(&mut self, now: Instant) -> Vec<ScopeKey> {
        let mut due = Vec::new();
        for (key, refusal) in &mut self.0 {
            if refusal.retry_at.is_some_and(|at| at <= now) {
                refusal.retry_at = None;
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
    /// Plans another try if the run that was to publish `draft` has been refused.
    pub(crate) fn retry_if_refused(
        &mut self,
        known: &Known,
        now: Instant,
        key: &ScopeKey,
        draft: &Receipt,
        end: &RunEnd,
    ) {
        let Some(handler) = known.handler(key).filter(|handler| handler.is_stock_dns()) else { return };
        let Refusals(refusals) = &mut self.refusals;

        match end {
            RunEnd::Done { .. } => {
                refusals.remove(key);
            }
            RunEnd::Permanent(_) => {
                let confirmed = known.receipts.get(&draft.scope()).map(|receipt| receipt.epoch);
                let pause = match refusals.get(key) {
                    Some(last) if last.revision == draft.revision && last.confirmed == confirmed => {
                        last.pause.saturating_mul(2)
                    }
                    _ => FIRST_PAUSE,
                };

                let retry_at = (pause < handler.reconcile_every).then(|| now + pause);
                refusals.insert(key.clone(), Refusal { revision: draft.revision.clone(), confirmed, pause, retry_at });
            }
            // The ledger retries these.
            RunEnd::Retry(_) | RunEnd::RetryAfter(..) | RunEnd::Stopped(..) => {}
        }
    }
}
