//! The state of one feed, and how events and their outcomes change it.

use std::collections::BTreeMap;

use crate::protocol::feed::{Belief, Fate, Feed, Owed, Told};
use crate::protocol::node_state::ShortDigest;
use crate::protocol::wire::short_hash;
use crate::types::event::EventKind;
use crate::types::name::{AppName, NodeName};

/// The subject of an event. An event about a member also names the application of its scope.
pub(super) fn subject(kind: EventKind, member: &NodeName, app: Option<&AppName>) -> ShortDigest {
    match (kind, app) {
        (EventKind::AppUp | EventKind::AppDown, Some(app)) => ShortDigest::of_sight(app, member),
        _ => ShortDigest::of_node(member),
    }
}

/// What a receiver believes after an event of this kind.
pub(super) const fn belief_after(kind: EventKind) -> Belief {
    if matches!(kind, EventKind::MemberUp | EventKind::AppUp) { Belief::Up } else { Belief::Down }
}

fn id_hash(id: &str) -> u16 {
    (short_hash(id.as_bytes()) as u16).max(1)
}

impl Owed {
    pub(super) fn subject(&self) -> ShortDigest {
        subject(self.kind, &self.member, self.app.as_ref())
    }
}

impl Told {
    /// Whether the latest event in the direction of `kind` had this id.
    pub(super) fn had_id(&self, kind: EventKind, id: &str) -> bool {
        id_hash(id) == if belief_after(kind) == Belief::Up { self.up_id } else { self.down_id }
    }

    pub(super) fn record_id(&mut self, kind: EventKind, id: &str, again: u64) {
        self.again = again;
        *if belief_after(kind) == Belief::Up { &mut self.up_id } else { &mut self.down_id } = id_hash(id);
    }
}

impl Feed {
    pub(super) fn told(&self, subject: ShortDigest) -> Told {
        let found = self.delivered.binary_search_by_key(&subject, |it| it.subject);
        found.map_or(Told { subject, ..Told::default() }, |at| self.delivered[at])
    }

    pub(super) fn told_mut(&mut self, subject: ShortDigest) -> &mut Told {
        let at = self.delivered.binary_search_by_key(&subject, |it| it.subject).unwrap_or_else(|at| {
            self.delivered.insert(at, Told { subject, ..Told::default() });
            at
        });
        &mut self.delivered[at]
    }

    /// What the receiver will believe after the queue, for the subjects in it.
    pub(super) fn pending(&self) -> BTreeMap<ShortDigest, Belief> {
        let mut pending = BTreeMap::new();
        pending.extend(self.owed.iter().map(|it| (it.subject(), belief_after(it.kind))));
        pending
    }

    /// The entry of `subject` as it will be after the queue.
    pub(super) fn expected(&self, subject: ShortDigest) -> Told {
        let (told, last) = (self.told(subject), self.owed.iter().rfind(|it| it.subject() == subject));
        Told { belief: last.map_or(told.belief, |it| belief_after(it.kind)), fate: Fate::Settled, ..told }
    }

    pub(super) fn owes(&self, id: &str) -> bool {
        self.owed.iter().any(|it| it.id == id)
    }

    /// Records the end of an event. One that was given up changes no belief.
    pub(super) fn end(&mut self, event: &Owed, fate: Fate) {
        if let Some(at) = self.owed.iter().position(|it| it.id == event.id) {
            self.owed.remove(at);
        }
        let told = self.told_mut(event.subject());
        told.fate = fate;
        if fate != Fate::GivenUp {
            told.belief = belief_after(event.kind);
        }
        self.apply_silent();
    }

    /// Applies the silent events that no earlier event about their subject holds back.
    pub(super) fn apply_silent(&mut self) {
        if self.owed.iter().all(|it| !it.is_silent) {
            return;
        }
        let mut held = Vec::new();
        for event in std::mem::take(&mut self.owed) {
            let subject = event.subject();
            if event.is_silent && !held.contains(&subject) {
                let told = self.told_mut(subject);
                (told.belief, told.fate) = (belief_after(event.kind), Fate::Settled);
            } else {
                held.extend((!held.contains(&subject)).then_some(subject));
                self.owed.push(event);
            }
        }
    }

    /// Joins the feed of a node that was a majority by itself at the same time. The receiver has heard both, in any order.
    /// What either has not sent yet was seen across a split, and is dropped.
    pub(super) fn join_fork(&mut self, other: &Self) {
        self.owed.clear();
        for theirs in other.delivered.iter().filter(|it| it.belief != Belief::Untold) {
            let own = self.told_mut(theirs.subject);
            if own.belief == Belief::Untold {
                *own = *theirs;
            } else if own.belief != theirs.belief {
                own.belief = Belief::Unknown;
            }
        }
    }

    /// Has every subject told once more, because events may have been sent that this feed does not know.
    pub(super) fn end_mixed(&mut self) {
        self.is_mixed = false;
        for told in self.delivered.iter_mut().filter(|it| it.belief != Belief::Untold) {
            // The receiver may know the ids already, and should be able to tell.
            *told = Told { subject: told.subject, belief: Belief::Unknown, ..Told::default() };
        }
    }

    /// Whether a later retry has delivered this event, which had been given up.
    pub(super) fn has_made_up(&self, event: &Owed) -> bool {
        let told = self.told(event.subject());
        told.fate == Fate::MadeUp && told.belief == belief_after(event.kind) && told.had_id(event.kind, &event.id)
    }

    /// Whether a feed from a message or a disk can be used.
    pub(super) fn is_valid(&self) -> bool {
        self.delivered.is_sorted_by(|a, b| a.subject < b.subject)
            && self.owed.first().is_none_or(|it| !it.is_silent)
            && self.owed.iter().all(|it| it.kind != EventKind::Reconcile)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn after_a_fork_the_receiver_believes_what_only_one_side_has_told_it() {
        let subject = ShortDigest::of_node(&NodeName::new("web1").unwrap());
        for (own, theirs, expected) in [
            (Belief::Untold, Belief::Down, Belief::Down),
            (Belief::Up, Belief::Untold, Belief::Up),
            (Belief::Up, Belief::Down, Belief::Unknown),
        ] {
            let mut feed = Feed::default();
            feed.told_mut(subject).belief = own;
            let mut fork = Feed::default();
            fork.told_mut(subject).belief = theirs;

            feed.join_fork(&fork);
            assert_eq!(feed.told(subject).belief, expected);
        }
    }
}
