//! Taking in what other nodes say of themselves.
//!
//! A node state that is too large for a datagram travels without its longest list (see [`crate::protocol::wire`]). A
//! node that does not have that list yet asks for the whole state over TCP: the node itself first, and later any
//! member.

use std::collections::BTreeMap;
use std::time::Duration;

use rand::seq::IteratorRandom;

use super::Peers;
use crate::boundary::effect::Effect;
use crate::boundary::{Notice, Output};
use crate::cluster::known::Known;
use crate::protocol::node_state::{NodeState, RENEWALS, Version};
use crate::protocol::wire::Report;
use crate::types::name::NodeName;
use crate::types::time::{Instant, Now};

/// After this time a node asks somebody else for a node state.
const ASK_AGAIN: Duration = Duration::from_secs(1);
/// How many node states a node asks for at a time, besides those that it just heard of.
const AT_ONCE: usize = 4;

/// The node states that this node has heard of but does not have, with the time of the last question.
pub(super) type Lacking = BTreeMap<NodeName, (Version, Instant)>;

impl Peers {
    /// Takes in what a node says of itself. Returns the whole state if it is complete.
    pub(super) fn hear(&mut self, known: &Known, now: Instant, report: Report) -> Option<NodeState> {
        let (node, version) = (report.node().clone(), report.version());
        let held = known.node_states.get(&node);
        if held.is_some_and(|held| held.version() >= version) {
            return None;
        }
        let node_state = report.complete(held);
        if node_state.is_none() {
            let lacked = self.lacking.get(&node).copied();
            if lacked.is_none_or(|(lacked, _)| lacked < version) {
                let asked = lacked.map(|(_, asked)| asked).filter(|asked| now.since(*asked) < ASK_AGAIN);
                self.lacking.insert(node.clone(), (version, asked.unwrap_or(now)));
                if asked.is_none() {
                    self.ask_for(known, now, &node);
                }
            }
        }
        node_state
    }

    fn ask_for(&mut self, known: &Known, now: Instant, node: &NodeName) {
        let owner = known.membership.active().find(|member| member.name == *node).map(|member| member.address);
        if let Some(address) = owner {
            self.exchange_by_stream(known, now, address);
        }
    }

    /// Asks somebody for the node states that this node still lacks.
    pub(super) fn ask_again(&mut self, known: &Known, now: Instant) {
        let node_states = &known.node_states;
        self.lacking.retain(|node, (version, _)| node_states.get(node).is_none_or(|held| held.version() < *version));
        let due = self.lacking.values_mut().filter(|(_, asked)| now.since(*asked) >= ASK_AGAIN).take(AT_ONCE);
        let count = due.map(|(_, asked)| *asked = now).count();
        let members = known.membership.active().map(|member| member.address);
        for address in members.sample(&mut self.rng, count) {
            self.exchange_by_stream(known, now, address);
        }
    }

    /// Takes in all that gossip has brought.
    pub(crate) fn merge_gossip(&mut self, known: &mut Known, now: Now) {
        for report in known.membership.take_news() {
            if *report.node() == known.settings.name {
                self.refute_own_state(known, now.at, &report);
            } else if let Some(node_state) = self.hear(known, now.at, report) {
                known.merge_state(node_state);
            }
        }
        let receipts = known.membership.take_receipts();
        self.take_receipts(known, now.at, receipts);
        let changes = known.membership.take_changes();
        if !changes.members.is_empty() {
            self.record_losses(known, now.at);
            known.dirty.join(changes.members);
        }
        if changes.rejoined {
            let generation = known.membership.identity().generation;
            self.out.output(Output::RaiseGeneration(generation));
            // A new boot or a new address was reported already.
            if generation != known.settings.boot && self.survey.moved_in != Some(generation) {
                self.out.notice(Notice::Rejoined { generation });
            }
            self.contact_soon(now.at);
            // Others may have said something of this node meanwhile, and what it said itself may be lost.
            self.out.push(Effect::Outrank(0));
            if generation - known.settings.boot > RENEWALS / 2 {
                self.start_new_boot(known, now.at, generation, 0, None);
            }
        }
        for suspicion in &changes.refuted {
            let evidence = Box::new(known.refuted(now, suspicion));
            self.out.notice(Notice::Refuted { member: suspicion.identity.name.clone(), evidence });
        }
        for identity in changes.returned {
            if known.lost_peer() == Some(&identity.name) && !self.is_reuniting() {
                // It may have led alone too.
                self.reunite(known, now.at, &identity.name, Some(identity.address));
            }

            self.exchange.has_met = true;
            self.doubt_state(known, &identity);
            self.meet(known, now.at, &identity);
            self.out.push(Effect::Met(identity.clone()));
            self.dial_newcomer(known, now.at, &identity);
        }
        self.ask_suspects(known, now.at);
    }

    /// Publishes this node's own state again if another node has said something newer about it: that it was forgotten,
    /// which is over. The new state outranks that.
    pub(super) fn refute_own_state(&mut self, known: &mut Known, now: Instant, said: &Report) {
        let (said_boot, said_sequence) = said.version();
        self.record_later_self(known, now, said_boot);
        let own = known.node_states.get(&known.settings.name);
        let is_newer = own.is_some_and(|own| said_boot == own.boot && said_sequence >= own.sequence);
        let Some(sequence) = said_sequence.checked_add(1).filter(|_| is_newer) else { return };
        if said.clone().complete(own).as_ref() != own {
            self.out.push(Effect::Outrank(sequence));
        }
    }
}
