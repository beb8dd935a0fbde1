//! Runs that only read or connect, because a write could do harm now. `offline`, `receivers`, `survivor` and `unwritten`
//! have the reasons. `emptied` adds reads of its own.
//!
//! A guard never changes what is published, and never skips a run: it only turns the run into a read, whose result goes into the
//! receipt. So what nodes report stays true, and each reason ends by itself or after a bounded pause.

mod emptied;
mod isolation;
mod offline;
mod receivers;
mod silence;
mod survivor;
mod unwritten;

use std::collections::BTreeMap;

use crate::boundary::effect::Outbox;
use crate::dispatcher::facts::Context;
use crate::dispatcher::records::RecordStore;
use crate::dispatcher::scope::is_unwritten;
use crate::protocol::receipt::Receipt;
use crate::types::delivery::{Delivery, ScopeKey};
use crate::types::dns_report::DnsReport;
use crate::types::event::{DeliveryId, EventKind, Origin, RunEnd};
use crate::types::role::Contact;
use crate::types::time::Instant;

pub(super) use self::offline::await_report;
pub(super) use self::survivor::narrow_to_own;
pub(super) use self::unwritten::claim_nothing;

/// Why a run only reads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Read {
    /// It finds out whether this node is online.
    Provider,
    /// The same for a receiver, whose run only connects.
    Receiver,
    /// The record is left to the other one of two servers.
    Record,
    /// It finds out which servers are in a record that picored has never written.
    Unwritten,
    /// It finds out whether two servers have emptied a name between them.
    EmptyNames,
}

#[derive(Debug, Default)]
pub(crate) struct Guards {
    /// The runs in progress that only read.
    reads: BTreeMap<DeliveryId, (ScopeKey, Read)>,
    probes: offline::Probes,
    destinations: receivers::Destinations,
    /// When a member last came up.
    returned_at: Option<Instant>,
    survivor: survivor::Survivor,
    silence: silence::Silence,
    isolation: isolation::Isolation,
    found: unwritten::Found,
    pub(super) empty_names: emptied::EmptyNames,
}

impl Guards {
    /// Decides whether the run that starts now only reads. `is_doubted` says that earlier tries of its feed could not connect.
    pub(super) fn start_read(
        &mut self,
        cx: Context<'_>,
        records: &mut RecordStore,
        delivery: &Delivery,
        is_doubted: bool,
    ) -> Option<Read> {
        let Delivery { id, key, event, .. } = delivery;
        if let Some((_, read)) = self.reads.get(id) {
            return Some(*read);
        }

        let writes_state = cx.known.scope_mode(key).is_some_and(|mode| mode.publishes && mode.has_receipts());
        let read = if self.must_connect_first(cx, delivery, is_doubted || records.is_unreached(cx.known)) {
            Some(Read::Receiver)
        } else if !writes_state || event.origin == Origin::Manual {
            None
        } else if event.kind == EventKind::Reconcile && is_unwritten(cx, key) {
            Some(Read::Unwritten)
        } else if self.may_be_offline(cx, records, key) {
            Some(Read::Provider)
        } else {
            (self.yields_record(cx, records, key) && !self.empty_names.needs_repair(key)).then_some(Read::Record)
        };
        self.probes.after.remove(key);
        self.reads.extend(read.map(|read| (id.clone(), (key.clone(), read))));
        read
    }

    /// Makes the run of `delivery`, which is about to start, a check for empty names.
    pub(super) fn start_empty_check(&mut self, delivery: &Delivery) {
        self.reads.insert(delivery.id.clone(), (delivery.key.clone(), Read::EmptyNames));
    }

    /// Why a run that has ended has only read, if it has.
    pub(super) fn take_read(&mut self, id: &DeliveryId) -> Option<(ScopeKey, Read)> {
        self.reads.remove(id)
    }

    /// Turns the success of a run that has read the record into that of an ordinary run which has changed nothing.
    pub(super) fn end_read(
        &mut self,
        cx: Context<'_>,
        key: &ScopeKey,
        end: &mut RunEnd,
        contact: Contact,
        draft: &mut Option<Receipt>,
        out: &mut Outbox,
    ) {
        let RunEnd::Done { changed, text, attributes } = end else { return };
        // A handler without declared reads has sent nothing.
        let asked = draft.take().filter(|_| contact.has_connected());
        let found = (std::mem::take(changed), DnsReport::from_attributes(attributes));
        *draft = asked.and_then(|asked| self.as_read(cx, key, asked, found, out));
        "only read, because the other server may be running".clone_into(text);
    }
}
