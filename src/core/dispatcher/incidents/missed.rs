//! The closing message about servers that have failed and recovered while their alert could not be sent.
//!
//! Any other notice describes the present, so such a failure would leave no trace. A runner whose run fails therefore marks the
//! servers with a due alert in the list of incidents, where the next runner finds them. Sending the alert removes the mark.

use super::assess::{self, Assessment, Changes, Notice};
use super::condition::{Condition, Health};
use super::wording::MAX_NAMES;
use super::{Incidents, wording};
use crate::boundary::effect::Outbox;
use crate::cluster::known::Known;
use crate::config::Handler;
use crate::dispatcher::records::RecordStore;
use crate::protocol::node_state::ShortDigest;
use crate::protocol::reports::{Notified, Reported};
use crate::types::event::EventKind;
use crate::types::name::{HandlerName, NodeName};
use crate::types::text::list;

/// The flags of a mark.
pub(super) const MARK: Reported =
    Reported { is_planned: false, is_server_wide: true, is_in_dns: false, is_tombstone: true };

/// The subject of the mark for `server` in the list of `notifier`.
pub(super) fn mark(notifier: &HandlerName, server: &NodeName) -> ShortDigest {
    ShortDigest::of_scope(notifier, &format!("missed {server}"))
}

/// The epoch of `list` without its marks. A retry must keep its event id, by which a chat may recognise it.
pub(super) fn sent_epoch(list: &Notified) -> u64 {
    let marks = list.open.iter().filter(|(_, reported)| *reported == MARK);
    list.epoch.saturating_sub(marks.count() as u64)
}

impl Incidents {
    /// Marks the servers whose alert was due at the last assessment.
    pub(super) fn mark_missed_alerts(
        &mut self,
        known: &Known,
        records: &RecordStore,
        handler: &Handler,
        out: &mut Outbox,
    ) {
        let Some(notifier) = self.notifiers.get_mut(&handler.name) else { return };
        let due = std::mem::take(&mut notifier.due);
        // One of two servers that reaches neither the other, nor the provider, nor the chat is itself the one that is away.
        if due.is_empty() || known.lost_peer().is_some() && records.is_unreached(known) {
            return;
        }

        let tag = ShortDigest::of_name(&handler.name);
        let list = self.notified.entry(tag).or_insert(Notified { handler: tag, epoch: 0, open: Vec::new() });
        let before = list.epoch;
        for mark in due.iter().map(|server| mark(&handler.name, server)) {
            if list.open.iter().all(|(subject, _)| *subject != mark) {
                list.open.push((mark, MARK));
                // The clock would outrank a list whose runner has sent something, and would skip the weekly reminder.
                list.epoch += 1;
            }
        }

        if list.epoch != before {
            self.persist_notified(out);
            self.spread_list(known, handler, out);
        }
    }
}

impl Assessment<'_> {
    /// Records that the notice with these `changes` reports a failure of `server`.
    pub(super) fn report_failure_of(&mut self, server: &NodeName, changes: &mut Changes) {
        self.due.insert(server.clone());

        let mark = mark(&self.handler.name, server);
        if self.tombstones.contains(&mark) {
            changes.push((mark, None));
        }
    }

    /// One notice about all marked servers that have recovered.
    pub(super) fn missed_alerts(&self) -> Option<Notice> {
        if self.tombstones.is_empty() {
            return None;
        }

        let is_over = |condition: &Condition<'_>| {
            matches!(condition.health, Health::Up | Health::Standby)
                || self.open.contains_key(&assess::subject(condition.server, condition.app))
        };
        let mut recovered = Vec::new();
        let mut subjects = Vec::new();
        for (server, member) in self.cx.known.view.running() {
            if !self.tombstones.contains(&mark(&self.handler.name, server)) {
                continue;
            }

            let conditions = self.conditions(server, Some(member));
            if conditions.iter().all(is_over) {
                recovered.push(server);
                subjects.extend(conditions.iter().map(|it| assess::subject(server, it.app)));
            }
        }

        let first = recovered.first()?;
        let names = list(&recovered, MAX_NAMES);
        let outage =
            Some(self.outages.sentence(subjects.into_iter())).filter(|it| recovered.len() == 1 && !it.is_empty());
        let details = outage.unwrap_or_else(|| " `picored uptime` has the details.".into());
        let text = format!("Missed alert: {names} failed while no message could be sent, and recovered.{details}");
        Some(Notice {
            kind: EventKind::Reconcile,
            app: None,
            server: None,
            incident: format!("server/{first}"),
            state: if self.open_subjects(first).is_empty() { "resolved" } else { "update" },
            attributes: vec![wording::risk(), wording::message(&text)],
            changes: recovered.iter().map(|server| (mark(&self.handler.name, server), None)).collect(),
        })
    }
}
