//! Runs of a publisher that only read, because a write could do harm now. `offline` and `survivor` have the reasons.

use std::collections::BTreeMap;
use std::time::Duration;

use super::{Dispatcher, Facts};
use crate::cluster::known::Known;
use crate::dispatcher::ledger::{Delivery, ScopeKey};
use crate::types::dns_report::DnsReport;
use crate::types::event::{DeliveryId, Origin, RunEnd};
use crate::types::role::Contact;
use crate::types::time::Now;

/// Why a run only reads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Read {
    /// It finds out whether this node is online.
    Provider,
    /// The record is left to the other one of two servers.
    Record,
}

/// The runs in progress that only read.
pub(super) type Reads = BTreeMap<DeliveryId, (ScopeKey, Read)>;

impl Dispatcher {
    /// Decides whether the run that starts now only reads.
    pub(super) fn start_read(
        &mut self,
        known: &Known,
        facts: &Facts<'_>,
        now: Now,
        delivery: &Delivery,
    ) -> Option<Read> {
        let Delivery { id, key, event, .. } = delivery;
        let writes_state = known.scope_mode(key).is_some_and(|mode| mode.publishes && mode.has_receipts());
        let read = if !writes_state || event.origin == Origin::Manual {
            None
        } else if self.may_be_offline(known, facts, key) {
            Some(Read::Provider)
        } else {
            self.yields_record(known, facts, now.at, key).then_some(Read::Record)
        };
        self.probes.after.remove(key);
        self.reads.extend(read.map(|read| (id.clone(), (key.clone(), read))));
        read
    }

    /// Turns the end of such a run into that of an ordinary run which has changed nothing. `None` if nothing is left to do.
    pub(super) fn end_read(
        &mut self,
        known: &Known,
        facts: &Facts<'_>,
        now: Now,
        (id, key, read): (&DeliveryId, &ScopeKey, Read),
        (end, took, contact): (RunEnd, Duration, Contact),
    ) -> Option<RunEnd> {
        match (read, end) {
            (Read::Provider, end) if matches!(end, RunEnd::Done { .. }) || contact != Contact::Failed => {
                self.end_offline(known, now, id, took);
                None
            }
            (Read::Record, RunEnd::Done { changed, attributes, .. }) => {
                // A handler without declared reads has sent nothing.
                let draft = self.drafts.remove(id).filter(|_| contact == Contact::Connected);
                let found = (changed, DnsReport::from_attributes(&attributes));
                let receipt = draft.and_then(|draft| self.as_read(known, facts, key, draft, found));
                self.drafts.extend(receipt.map(|receipt| (id.clone(), receipt)));
                let text = "only read, because the other server may be running".to_owned();
                Some(RunEnd::Done { changed: false, text, attributes })
            }
            (_, failure) => Some(failure),
        }
    }
}
