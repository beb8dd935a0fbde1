//! The incidents that one of two servers has opened while it missed the other.
//!
//! Both may have sent notices, and only the newer list survives their meeting. So each remembers what it has opened, and adds
//! that to any list that it adopts, until it has shown its own list to the other. A union of the two lists would also revive the
//! incidents that one of them has resolved.

use super::Incidents;
use super::assess::Changes;
use crate::boundary::effect::Outbox;
use crate::cluster::known::Known;
use crate::protocol::node_state::ShortDigest;
use crate::protocol::reports::Notified;
use crate::types::ablation::Safeguard;

/// The key under which these incidents are persisted beside the list of `handler`. They are never sent by themselves.
fn key(known: &Known, handler: ShortDigest) -> Option<ShortDigest> {
    let mut shared = known.settings.handlers.iter().filter(|it| known.mode(it).has_one_runner());
    let handler = shared.find(|it| ShortDigest::of_name(&it.name) == handler)?;
    Some(ShortDigest::of_scope(&handler.name, "opened alone"))
}

impl Incidents {
    /// Follows a notice that this node has sent.
    pub(super) fn record_alone(&mut self, known: &Known, handler: ShortDigest, changes: &Changes) {
        let Some(key) = key(known, handler) else { return };
        let is_alone = known.missing_peer().is_some() && known.safeguards.has(Safeguard::LoneIncidents);

        let mut open = self.notified.remove(&key).map(|list| list.open).unwrap_or_default();
        for (subject, reported) in changes {
            open.retain(|(other, _)| other != subject);
            if let Some(reported) = reported.filter(|_| is_alone) {
                open.push((*subject, reported));
            }
        }

        if !open.is_empty() {
            self.notified.insert(key, Notified { handler: key, epoch: 0, open });
        }
    }

    pub(super) fn lone_incidents(&self, known: &Known, handler: ShortDigest) -> Option<&Notified> {
        self.notified.get(&key(known, handler)?)
    }

    /// Completes the other server's newer `list`. If it lacked an incident, the result outranks it.
    pub(super) fn with_lone_incidents(&self, known: &Known, list: &Notified) -> Notified {
        let mut merged = list.clone();
        for incident @ (subject, _) in self.lone_incidents(known, list.handler).into_iter().flat_map(|it| &it.open) {
            if list.open.iter().all(|(other, _)| other != subject) {
                merged.open.insert(0, *incident);
                merged.epoch = list.epoch + 1;
            }
        }
        merged
    }

    /// Records that the other server has this node's list.
    pub(super) fn end_alone(&mut self, known: &Known, handler: ShortDigest, out: &mut Outbox) {
        let ended = key(known, handler).and_then(|key| self.notified.remove(&key));
        if ended.is_some() {
            self.persist_notified(out);
        }
    }
}
