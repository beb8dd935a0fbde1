//! The end of the incident of a server that has left or was forgotten. It is reported first, and ends once the server is out of
//! DNS.
//!
//! Such a server stays down, so its failure would be news again at once. The list of incidents therefore keeps a tombstone, for
//! longer than any node takes the departure for news.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::assess::{Assessment, Changes, Notice, Wait};
use super::condition::{Condition, Obstacle};
use super::subject::Subject;
use super::{RECENT, wording};
use crate::cluster::known::Known;
use crate::cluster::presence::Presence;
use crate::protocol::node_state::ShortDigest;
use crate::protocol::reports::Reported;
use crate::types::event::EventKind;
use crate::types::name::{HandlerName, NodeName};
use crate::types::time::Instant;

/// The last notice about a lost member waits this long. If the member is only cut off, it reports its lost majority
/// meanwhile, and a pager ends that alert with the last notice.
const LAST_NOTICE_DELAY: Duration = Duration::from_secs(45);

/// When this node first saw each member as gone.
#[derive(Debug, Default)]
pub(super) struct Departures(BTreeMap<NodeName, Instant>);

impl Departures {
    pub(super) fn track(&mut self, known: &Known, now: Instant) {
        let members = known.view.members();
        self.0.retain(|name, _| members.get(name).is_some_and(|member| !member.presence.is_member()));

        for (name, member) in members {
            if !member.presence.is_member() && !self.0.contains_key(name) {
                self.0.insert(name.clone(), now);
            }
        }
    }

    fn age(&self, server: &NodeName, now: Instant) -> Duration {
        self.0.get(server).map_or(Duration::ZERO, |since| now.since(*since))
    }

    /// The tombstones that the list of `notifier` must still keep.
    pub(super) fn tombstones(&self, known: &Known, notifier: &HandlerName, now: Instant) -> BTreeSet<ShortDigest> {
        let recent = self.0.keys().filter(|server| self.age(server, now) < 2 * RECENT);
        recent.map(|server| tombstone(known, notifier, server)).collect()
    }
}

/// The subject of a tombstone. It includes the generation, because the server may return and leave again.
fn tombstone(known: &Known, notifier: &HandlerName, server: &NodeName) -> ShortDigest {
    let generation = known.node_states.get(server).and_then(|state| state.leaving).unwrap_or_default();
    ShortDigest::of_scope(notifier, &format!("removed {server} {generation}"))
}

impl<'a> Assessment<'a> {
    /// The next notice about a member that is gone.
    pub(super) fn departure(&mut self, server: &NodeName, conditions: &[Condition<'_>]) -> Option<Notice> {
        let known = self.cx.known;
        // A node that has joined since cannot tell whether the tombstone has expired.
        let has_seen_it_go = self.dead.contains(server) || self.recent.contains(server);
        let is_news = has_seen_it_go
            && self.departures.age(server, self.cx.now.at) < RECENT
            && !self.tombstones.contains(&tombstone(known, &self.handler.name, server));

        if !self.is_out(server, conditions) {
            // A record that is merely unconfirmed does not revive the incidents of all earlier servers.
            let may_open = is_news || conditions.iter().any(|condition| condition.is_in_dns == Some(true));
            if may_open && let Some(notice) = self.failure(server, conditions) {
                return Some(notice);
            }
            return self.dns_update(server, conditions);
        }

        let unreported = if is_news { self.new_failures(server, conditions) } else { Vec::new() };
        let is_deferred = !unreported.is_empty();
        if is_deferred && !self.may_defer_failures(&unreported) {
            return self.failure(server, conditions);
        }

        let notice = self.removal(server, conditions, is_deferred)?;
        let is_lost = known.view.presence(server) == Some(Presence::Lost);
        if is_lost && self.departures.age(server, self.cx.now.at) < LAST_NOTICE_DELAY {
            // A wait makes the notifier look again.
            self.waited(Wait::Lost(server.clone()));
            return None;
        }
        Some(notice)
    }

    /// The next notice about a server that is gone and no member, as when it left before this node started.
    pub(super) fn earlier_departure(&self) -> Option<Notice> {
        if self.open.is_empty() {
            return None;
        }

        let known: &'a Known = self.cx.known;
        for state in known.node_states.iter() {
            let server = &state.node;
            if !known.is_former_member(server)
                || known.view.members().contains_key(server)
                || self.cx.facts.unseen.iter().any(|(unseen, _)| unseen == server)
                || self.open_subjects(server).is_empty()
            {
                continue;
            }

            let conditions = self.conditions(server, None);
            if self.is_out(server, &conditions) {
                return self.removal(server, &conditions, false);
            }
        }
        None
    }

    /// Whether no publisher sends visitors to `server` any more.
    fn is_out(&self, server: &NodeName, conditions: &[Condition<'_>]) -> bool {
        let mut elsewhere = self.without_records.iter().filter(|it| self.handler.sees(&it.scope.1));
        conditions.iter().all(|it| matches!(it.obstacle, None | Some(Obstacle::Unwritten)))
            && !elsewhere.any(|it| it.has(self.cx.known, server) == Some(true))
    }

    /// The entries that the incident of `server` has in the list.
    pub(super) fn open_subjects(&self, server: &NodeName) -> Vec<ShortDigest> {
        let own = self.subjects.iter().filter(|it| matches!(it, Subject::Server(name, _) if name == server));
        own.map(|subject| subject.digest(&self.handler.name)).collect()
    }

    /// The last notice about `server`. It also reports a death that `is_deferred` by `notify_after`.
    fn removal(&self, server: &NodeName, conditions: &[Condition<'_>], is_deferred: bool) -> Option<Notice> {
        let known = self.cx.known;
        let open = self.open_subjects(server);
        if open.is_empty() && !is_deferred {
            return None;
        }

        let reason = match known.node_states.get(server) {
            _ if is_deferred => "became unreachable, and was forgotten",
            Some(state) if state.says_forgotten() => "was forgotten",
            _ => "has left the cluster",
        };
        let dns = wording::dns(known, &Vec::from_iter(conditions));
        let mut attributes = vec![wording::message(format!("Removed: {server} {reason}. {dns}").trim_end())];
        // A pager shows a notice with this cause without an alert, but it resolves none either.
        if open.is_empty() {
            attributes.push(wording::risk());
        }

        let mut changes: Changes = open.into_iter().map(|subject| (subject, None)).collect();
        let reported = Reported { is_tombstone: true, ..Reported::default() };
        changes.push((tombstone(known, &self.handler.name, server), Some(reported)));
        Some(Notice {
            kind: EventKind::Reconcile,
            app: None,
            server: None,
            incident: format!("server/{server}"),
            state: "resolved",
            attributes,
            changes,
        })
    }
}
