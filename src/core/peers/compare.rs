//! Comparing views with one peer: digests say which versions a node has, and entries bring what the other lacks.

use std::cell::LazyCell;
use std::collections::BTreeMap;
use std::net::SocketAddr;

use super::Peers;
use super::departed::Departed;
use crate::boundary::effect::Effect;
use crate::cluster::known::Known;
use crate::protocol::envelope::MAX_DATAGRAM;
use crate::protocol::message::{Digest, DigestLine, Entry, Message};
use crate::protocol::node_state::{MAX_BROADCAST, MAX_NODE_STATE, NodeState};
use crate::protocol::route::Route;
use crate::protocol::wire::{self, Report, Wire};
use crate::types::name::NodeName;
use crate::types::time::Instant;

impl Peers {
    /// The digest lines for all names between `from` and `to`, including both.
    pub(super) fn digest_lines(
        known: &Known,
        from: Option<&NodeName>,
        to: Option<&NodeName>,
    ) -> BTreeMap<NodeName, DigestLine> {
        let mut lines: BTreeMap<NodeName, DigestLine> = BTreeMap::new();
        let in_range = |name: &NodeName| from.is_none_or(|from| name >= from) && to.is_none_or(|to| name <= to);
        let line = |node: &NodeName| DigestLine { node: node.clone(), standing: None, node_state: None };
        let own = (known.membership.identity(), known.membership.standing());
        let departed = Departed::new(known);
        let others =
            known.membership.reported().filter(|(identity, standing)| departed.is_passed_on(identity, *standing));
        let members = others.chain([own]);
        for (identity, standing) in members.filter(|(identity, _)| in_range(&identity.name)) {
            lines.entry(identity.name.clone()).or_insert_with(|| line(&identity.name)).standing = Some(standing);
        }
        for node_state in known.node_states.range(from, to) {
            lines.entry(node_state.node.clone()).or_insert_with(|| line(&node_state.node)).node_state =
                Some(node_state.version());
        }
        lines
    }

    /// Sends a digest of a range of names, in as many datagrams as needed. Neighbouring parts share a name, so that no
    /// name that only the receiver knows falls between them.
    pub(super) fn send_digest(
        &mut self,
        known: &Known,
        to: impl Into<Route>,
        from_name: Option<NodeName>,
        to_name: Option<NodeName>,
        reply: bool,
    ) {
        let lines = Self::digest_lines(known, from_name.as_ref(), to_name.as_ref());
        // A node that was away knows as little of what was published as a newcomer.
        let joined = known.is_joined() && !self.is_reuniting();
        let mut chunks: Vec<Vec<DigestLine>> = vec![Vec::new()];
        let to = to.into();
        let budget = known.budget(to);
        let mut room = budget;
        for line in lines.into_values() {
            let size = wire::size(&line);
            if size > room {
                let shared = chunks.last().and_then(|chunk| chunk.last()).cloned();
                room = budget.saturating_sub(size);
                chunks.push(shared.into_iter().collect());
            }
            room = room.saturating_sub(size);
            if let Some(chunk) = chunks.last_mut() {
                chunk.push(line);
            }
        }
        let last = chunks.len() - 1;
        for (index, lines) in chunks.into_iter().enumerate() {
            let first_name = lines.first().map(|line| line.node.clone());
            let last_name = lines.last().map(|line| line.node.clone());
            let digest = Digest {
                from: if index == 0 { from_name.clone() } else { first_name },
                to: if index == last { to_name.clone() } else { last_name },
                reply,
                joined,
                lines,
            };
            self.send(to, &Message::Digest(digest));
        }
    }

    pub(super) fn on_digest(
        &mut self,
        known: &mut Known,
        now: Instant,
        from: Route,
        sender: &NodeName,
        digest: &Digest,
    ) {
        self.confirm_state(known, sender, digest);
        let ours = Self::digest_lines(known, digest.from.as_ref(), digest.to.as_ref());
        let theirs: BTreeMap<&NodeName, &DigestLine> = digest.lines.iter().map(|line| (&line.node, line)).collect();
        let own = &known.settings.name;
        let departed = Departed::new(known);
        let behind = theirs.iter().any(|(name, line)| {
            let held = ours.get(*name);
            // The sender may still list a departed member that this node has dropped.
            let standing = line.standing.filter(|standing| !departed.is_obsolete(name, *standing));
            // A node knows its own state best.
            *name != own
                && (standing > held.and_then(|held| held.standing)
                    || line.node_state > held.and_then(|held| held.node_state))
        });
        let mut lacking = Vec::new();
        // Foca's list is not sorted, and a newcomer lacks all of it.
        let identities = LazyCell::new(|| {
            let members =
                known.membership.reported().map(|(identity, _)| identity).chain([known.membership.identity()]);
            members.filter(|it| ours.contains_key(&it.name)).map(|it| (&it.name, it)).collect::<BTreeMap<_, _>>()
        });
        for (name, line) in &ours {
            let held = theirs.get(name);
            let standing = line.standing > held.and_then(|held| held.standing);
            let node_state = line.node_state > held.and_then(|held| held.node_state);
            if standing || node_state {
                let member = line.standing.filter(|_| standing).map(|standing| (identities[name].clone(), standing));
                lacking.push(Entry { member, ..Self::entry(known, name, false, node_state) });
            }
        }
        // A newcomer, or a node that was away, must know what is published before it decides anything.
        if digest.reply && digest.to.is_none() && (!digest.joined || !lacking.is_empty()) {
            self.send_receipts(known, from);
            if !digest.joined {
                self.send_claims(known, from);
            }
        }
        self.send_entries(known, from, lacking);
        let version = || known.node_states.get(own).map(NodeState::version);
        if known.is_leaving && theirs.get(own).is_some_and(|line| line.node_state >= version()) {
            self.out.push(Effect::KnowsOfLeave(sender.clone()));
        }
        if digest.reply {
            self.send_digest(known, from, digest.from.clone(), digest.to.clone(), false);
        } else if !known.is_joined() {
            let matched = (!behind).then(|| (digest.from.clone(), digest.to.clone()));
            self.record_view(known, now, sender, from.peer(), digest.joined, matched);
        } else if !behind && (digest.joined || !self.heal.stood_still()) {
            // Of two nodes that stood still, neither can bring the other up to date.
            self.record_match(known, now, sender, (digest.from.clone(), digest.to.clone()));
        }
        if !digest.reply {
            self.record_range(known, now, from, (digest.from.clone(), digest.to.clone()));
        }
    }

    pub(crate) fn entry(known: &Known, name: &NodeName, standing: bool, node_state: bool) -> Entry {
        let member = if !standing {
            None
        } else if *name == known.settings.name {
            Some((known.membership.identity().clone(), known.membership.standing()))
        } else {
            let found = known.membership.reported().find(|(identity, _)| identity.name == *name);
            found.map(|(identity, standing)| (identity.clone(), standing))
        };
        Entry { member, node_state: known.node_states.get(name).filter(|_| node_state).map(Report::from) }
    }

    pub(super) fn own_entry(known: &Known) -> Entry {
        Self::entry(known, &known.settings.name, true, true)
    }

    pub(crate) fn send_entries(&mut self, known: &Known, to: impl Into<Route>, entries: Vec<Entry>) {
        let to = to.into();
        let budget = known.budget(to);
        // Only a whole frame has room for a large node state.
        let at_most = if budget > MAX_DATAGRAM { MAX_NODE_STATE } else { MAX_BROADCAST };
        let entries = entries
            .into_iter()
            .map(|entry| Entry { node_state: entry.node_state.map(|report| report.within(at_most)), ..entry });
        for entries in in_parts(entries, budget) {
            self.send(to, &Message::Entries(entries));
        }
    }

    pub(super) fn on_entries(&mut self, known: &mut Known, now: Instant, entries: Vec<Entry>) {
        if known.is_leaving {
            return;
        }
        let own = known.membership.identity().clone();
        known.cost.entries += entries.len() as u64;
        let mut members = Vec::new();
        for Entry { member, node_state } in entries {
            if let Some((identity, _)) = member.as_ref().filter(|(identity, _)| identity.name == own.name) {
                self.record_own_name(known, now, identity);
            }
            // About this node itself, only a report that it is suspected or dead is news. foca refutes it.
            members.extend(member.filter(|(identity, standing)| {
                let is_other =
                    identity.name != own.name && !(standing.down && self.was_cut_off_too(known, now, identity));
                is_other || (*identity == own && (standing.down || standing.suspect))
            }));
            match node_state {
                Some(report) if *report.node() == own.name => self.refute_own_state(known, now, &report),
                Some(report) => {
                    if let Some(node_state) = self.hear(known, now, report) {
                        known.membership.broadcast(now, &node_state);
                        known.merge_state(node_state);
                    }
                }
                None => {}
            }
        }
        // The others know what a newcomer learns.
        known.membership.apply(now, members, known.is_joined());
    }

    /// Tells a member that this node leaves, and asks whether it knows.
    pub(crate) fn send_goodbye(&mut self, known: &Known, to: SocketAddr) {
        self.send_entries(known, to, vec![Self::own_entry(known)]);
        let own = Some(known.settings.name.clone());
        self.send_digest(known, to, own.clone(), own, true);
    }
}

/// Splits `items` into parts that each fit into one message.
pub(super) fn in_parts<T: Wire>(items: impl IntoIterator<Item = T>, budget: usize) -> Vec<Vec<T>> {
    let (mut parts, mut room) = (Vec::new(), 0);
    for item in items {
        let size = wire::size(&item);
        if size > room {
            parts.push(Vec::new());
            room = budget;
        }
        room = room.saturating_sub(size);
        parts.last_mut().expect("there is one").push(item);
    }
    parts
}
