//! Events for handlers that subscribe to single events only, such as notices to people. No later run makes up for a lost
//! one. So each node keeps an event until the leader says that it has delivered everything up to that time: it tells the
//! others for how long the oldest event has waited that it still owes.

use std::collections::VecDeque;
use std::time::Duration;

use super::{Dispatcher, Facts};
use crate::cluster::known::Known;
use crate::config::RunOn;
use crate::dispatcher::ledger::{Pending, ScopeKey};
use crate::types::event::EventKind;
use crate::types::time::{Instant, Now};

/// Two nodes may see the same event this long apart.
const KNOWN_BY_ALL: Duration = Duration::from_secs(1);
/// At most this many events wait to be delivered one after the other.
const MAX_UNDELIVERED: usize = 64;

impl Dispatcher {
    /// How long other nodes remember an event that hangs on one node: by then they know whether that node is dead.
    fn remembered_for(known: &Known) -> Duration {
        known.membership.shortest_suspicion() * 3
    }

    /// How long the oldest event has waited that this node has not delivered yet, to handlers that hear of single events
    /// only. Runs that fail for longer do not count.
    pub(crate) fn owed_for(&self, known: &Known, facts: &Facts<'_>, now: Instant) -> Duration {
        let hears_single = |key: &ScopeKey| {
            known.handler(key).is_some_and(|it| it.run_on == RunOn::One && !it.on.contains(&EventKind::Reconcile))
        };
        let in_line = self.ledger.all_pending().map(|pending| match pending {
            Pending::Running(delivery) | Pending::Waiting(delivery, _) => delivery,
        });
        let in_line = in_line.filter(|it| hears_single(&it.key)).map(|it| now.since(it.since));
        let in_line = in_line.filter(|age| *age < Self::remembered_for(known)).max();
        let mut shared = self.undelivered.iter().rev().filter(|(_, key, _)| hears_single(key));
        let oldest = shared.find(|(_, key, event)| self.runs(known, facts, key, event.member.as_ref()));
        oldest.map(|(since, ..)| now.since(*since)).max(in_line).unwrap_or_default()
    }

    /// Delivers events to handlers that hear of single events only, one after the other. All nodes remember them until
    /// the leader has delivered them, as it may die before. The next leader does it then, perhaps a second time. If
    /// another node runs the handler, they cannot know, and remember the events for a while.
    pub(crate) fn deliver_one_shot_events(&mut self, known: &Known, facts: &Facts<'_>, now: Now) {
        let told_until = facts.told_until.map(|until| until.before(KNOWN_BY_ALL));
        let mut left = VecDeque::new();
        while let Some((since, key, event)) = self.undelivered.pop_back() {
            let is_own = self.runs(known, facts, &key, event.member.as_ref());
            let has_room = self.undelivered.len() + left.len() < MAX_UNDELIVERED;
            // Without room, the event replaces the one that waits, and people are told.
            if is_own && (!has_room || self.ledger.waiting(&key).is_none()) {
                self.enqueue(now, key.clone(), event);
                self.persist_waiting(now, &key);
            } else if has_room {
                let is_told = match told_until {
                    _ if is_own => false,
                    _ if self.runner(known, facts, &key) != facts.leader => {
                        now.at.since(since) >= Self::remembered_for(known)
                    }
                    told_until => told_until.is_some_and(|until| since <= until),
                };
                if !is_told {
                    left.push_front((since, key, event));
                }
            }
        }
        self.undelivered = left;
    }
}
