//! The incident `dns`: the runs of publishers keep failing.

use std::collections::BTreeMap;

use super::assess::{Assessment, Notice};
use super::condition::lasting_failure;
use super::subject::Subject;
use super::wording;
use crate::dispatcher::records::Records;
use crate::protocol::node_state::ShortDigest;
use crate::protocol::reports::Reported;
use crate::types::event::EventKind;

impl Assessment<'_> {
    /// The next notice about DNS updates, and the updates of handlers without records. Those that fail together, as
    /// with one revoked token, share it. All are one incident, because a handler may name its records only once it works.
    pub(super) fn updates(&mut self) -> Option<Notice> {
        let key = |records: &Records<'_>| ShortDigest::of_records(records.scope.0, &records.scope.1);
        let seen =
            self.records.iter().chain(self.without_records).filter(|records| self.handler.sees(&records.scope.1));
        let (known, all) = (self.cx.known, self.records);
        let is_partial = |records: &Records<'_>| all.iter().any(|it| it.scope == records.scope && it.is_up_to_date());
        // If the names that worked fail too, the incident is reported again.
        let has_spread = |records: &Records<'_>| records.failure.is_some() && !is_partial(records);
        let is_open =
            |it: &&Records<'_>| self.open.get(&key(it)).is_some_and(|open| !(open.is_in_dns && has_spread(it)));
        let (open, others): (Vec<_>, Vec<_>) = seen.filter(|records| !records.is_up_to_date()).partition(is_open);
        let failing: Vec<_> = others.into_iter().filter(|records| records.failure.is_some()).collect();
        let (working, left): (Vec<_>, Vec<_>) = open.into_iter().partition(|records| records.works);
        let is_unsettled = !left.is_empty() || working.iter().any(|records| self.is_changing(records));
        let mut is_due = false;
        for records in failing.iter().filter(|it| lasting_failure(known, it).is_some()) {
            is_due |= !self.may_defer(Subject::Updates(records.scope.clone()), Some(&records.scope.1));
        }
        let (state, text, records, reported) = if is_due {
            ("open", wording::update_failure(self.cx, &failing), failing, Some(Reported::default()))
        } else if working.is_empty() || is_unsettled && self.may_wait(None) {
            return None;
        } else {
            let state = if left.is_empty() { "resolved" } else { "update" };
            (state, wording::update_recovery(self.cx.known, &working, &left), working, None)
        };
        let change = |it: &&Records<'_>| (key(it), reported.map(|open| Reported { is_in_dns: is_partial(it), ..open }));
        let changes: BTreeMap<_, _> = records.iter().map(change).collect();
        let cause = if records[0].is_dns() { "dns" } else { "handler" };
        Some(Notice {
            kind: EventKind::Reconcile,
            app: Some(records[0].scope.1.clone()),
            server: None,
            incident: "dns".into(),
            state,
            attributes: vec![("cause".into(), cause.into()), wording::message(&text)],
            changes: changes.into_iter().collect(),
        })
    }
}
