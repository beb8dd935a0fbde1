//! Resending: a runner sends its state to each member until that one has answered. Feeds and lists of incidents use this.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::cluster::known::Known;
use crate::cluster::presence::Presence;
use crate::config::Handler;
use crate::types::name::NodeName;
use crate::types::time::Instant;

/// The least time between two messages with the same version. Callers look about once a second.
const RESEND_AFTER: Duration = Duration::from_millis(500);
/// How often one version is sent to a member that does not answer, unless the runner cannot go on without answers.
const MAX_SENDS: u8 = 5;
/// A new runner waits no longer for a run of the previous one, whatever the handler's `timeout`.
const MAX_HANDOVER: Duration = Duration::from_secs(30);

/// For how long a new runner of `handler` waits for a live member, which does not answer while it runs the handler itself.
pub(super) fn handover_time(handler: &Handler) -> Duration {
    handler.timeout.min(MAX_HANDOVER) + Duration::from_secs(1)
}

/// Whether `member` is another node that is not even suspected.
pub(super) fn is_live(known: &Known, member: &NodeName) -> bool {
    *member != known.settings.name && known.view.presence(member).is_some_and(Presence::answers)
}

/// What a runner knows of the active members' copies.
#[derive(Debug, Default)]
pub(super) struct Replicas(BTreeMap<NodeName, Replica>);

#[derive(Debug, Default)]
struct Replica {
    generation: u64,
    /// The highest version that the member has confirmed.
    answered: Option<u64>,
    /// The version that was sent last, when, and how often.
    sent: Option<(u64, Instant, u8)>,
}

impl Replicas {
    pub(super) fn has(&self, member: &NodeName) -> bool {
        self.0.contains_key(member)
    }

    /// The highest version that `member` has confirmed, if it has answered at all.
    pub(super) fn answered(&self, member: &NodeName) -> Option<u64> {
        self.0.get(member)?.answered
    }

    /// Records an answer, and returns whether it is the member's first one.
    pub(super) fn record(&mut self, member: &NodeName, version: u64) -> bool {
        let Some(replica) = self.0.get_mut(member) else { return false };
        let is_first = replica.answered.is_none();
        replica.answered = replica.answered.max(Some(version));
        replica.sent.take_if(|_| is_first);
        is_first
    }

    /// Makes `member` a replica, and lets the next round send to it.
    pub(super) fn include(&mut self, known: &Known, member: &NodeName) {
        if let Some(generation) = known.view.members().get(member).map(|it| it.generation) {
            self.0.entry(member.clone()).or_insert(Replica { generation, ..Replica::default() }).sent = None;
        }
    }

    /// Follows the running members that `is_replica` accepts. One that was away starts over.
    pub(super) fn follow(&mut self, known: &Known, is_replica: impl Fn(&NodeName) -> bool) {
        self.0.retain(|name, replica| {
            let Some(member) = known.view.members().get(name) else { return false };
            member.presence.is_running() && member.generation == replica.generation
        });

        for (name, _) in known.running_others() {
            if !self.0.contains_key(name) && is_replica(name) {
                self.include(known, name);
            }
        }
    }

    /// The members to which `version` must be sent now.
    pub(super) fn take_due(&mut self, now: Instant, version: u64, is_blocked: bool) -> Vec<NodeName> {
        let mut due = Vec::new();
        for (name, replica) in self.0.iter_mut().filter(|(_, it)| it.answered < Some(version)) {
            let last = replica.sent.filter(|(sent, ..)| *sent == version);
            if last.is_none_or(|(_, at, count)| now.since(at) >= RESEND_AFTER && (is_blocked || count < MAX_SENDS)) {
                replica.sent = Some((version, now, last.map_or(1, |(.., count)| count.saturating_add(1))));
                due.push(name.clone());
            }
        }
        due
    }

    /// Whether a later round may have to send `version` again.
    pub(super) fn may_resend(&self, version: u64) -> bool {
        self.0.values().any(|it| it.answered < Some(version) && it.sent.is_none_or(|(.., count)| count < MAX_SENDS))
    }
}
