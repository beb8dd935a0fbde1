//! Passing on what was published: the receipts of runs, and the addresses that members have claimed.
//!
//! After a restart of all nodes, the disks can differ, and the first leader must have the newest receipt of any voter. So
//! a node sends its receipts when it joins with newer ones than it was told, and again with its vote for a first leader.

use super::Peers;
use super::compare::in_parts;
use crate::boundary::Output;
use crate::boundary::effect::Effect;
use crate::cluster::known::Known;
use crate::protocol::message::{Message, Rest};
use crate::protocol::receipt::Receipt;
use crate::protocol::route::Route;
use crate::protocol::vote::{Phase, VoteRequest};
use crate::protocol::wire;
use crate::types::name::NodeName;
use crate::types::status::TurnPhase;
use crate::types::time::Instant;

impl Peers {
    /// Takes the receipts from when this node last ran, unless it was told newer ones, and sends them to the members.
    pub(super) fn recall_receipts(&mut self, known: &mut Known, now: Instant) {
        let mut kept = std::mem::take(&mut known.stored_receipts);
        kept.retain(|receipt| known.receipts.is_newer(receipt));
        let members: Vec<_> = known.membership.active().map(|member| member.address).collect();
        for member in members {
            self.send_unasked(known, member.into(), kept.iter().cloned());
        }
        self.take_receipts(known, now, kept);
    }

    /// Sends the receipts to a candidate that knows no decision, ahead of this node's vote.
    pub(crate) fn inform_candidate(&mut self, known: &Known, from: Route, request: &VoteRequest) {
        if matches!(request.phase, Phase::Promise((None, _))) {
            self.send_unasked(known, from, known.receipts.iter().cloned());
        }
    }

    /// Sends receipts outside of an exchange.
    fn send_unasked(&mut self, known: &Known, to: Route, receipts: impl Iterator<Item = Receipt>) {
        for told in in_parts(receipts, known.budget(to)) {
            self.send(to, &Message::Receipts { told, rest: None });
        }
    }

    /// Sends the receipts to the members whose turn waits for one. Gossip may have missed them, and is not repeated.
    pub(crate) fn repeat_receipts(&mut self, known: &Known, now: Instant) {
        for (name, member) in known.running_others() {
            let waits = known.turn(name).is_some_and(|turn| turn.phase == TurnPhase::Returning);
            if !waits {
                continue;
            }

            for told in in_parts(known.receipts.iter().cloned(), known.budget(member.address.into())) {
                self.tell(known, now, name, &Message::Receipts { told, rest: None });
            }
        }
    }

    /// Has the receipts kept for the next start if they say anything new. The kept ones are not overwritten before they
    /// were recalled.
    pub(crate) fn persist_receipts(&mut self, known: &mut Known) {
        if known.stored_receipts.is_empty() && known.receipts.take_news() {
            self.out.output(Output::KeepReceipts(known.receipts.iter().cloned().collect()));
        }
    }

    /// A peer has sent its receipts.
    pub(super) fn on_receipts(
        &mut self,
        known: &mut Known,
        now: Instant,
        sender: &NodeName,
        told: Vec<Receipt>,
        rest: Option<Rest>,
    ) {
        let count = told.len();
        self.take_receipts(known, now, told);
        self.record_receipts(known, now, sender, count, rest.as_ref().map(|rest| rest.known));
        if let Some(rest) = rest.filter(|_| !known.has_settled_in) {
            self.record_rest(known, now, sender, rest);
        }
    }

    /// Takes receipts that other nodes have issued.
    pub(super) fn take_receipts(&mut self, known: &mut Known, now: Instant, receipts: Vec<Receipt>) {
        for receipt in receipts.into_iter().filter(Receipt::is_sound) {
            known.membership.broadcast_receipt(now, &receipt);
            if !receipt.revision.is_empty() {
                self.out.push(Effect::Written(receipt.scope()));
            }
            if known.receipts.take(now, receipt) {
                self.out.push(Effect::Govern);
            }
        }
    }

    /// Sends the receipts to a node that looks for its cluster or was away from it.
    pub(super) fn send_receipts(&mut self, known: &Known, to: Route) {
        let count = u16::try_from(known.receipts.len()).unwrap_or(u16::MAX);
        let mut rest = Some(Rest { known: count, unseen: self.missed(known) });
        let room = known.budget(to).saturating_sub(wire::size(&rest));
        let mut parts = in_parts(known.receipts.iter().cloned(), room);
        if parts.is_empty() {
            parts.push(Vec::new());
        }
        for told in parts {
            self.send(to, &Message::Receipts { told, rest: rest.take() });
        }
    }

    /// Tells a newcomer what members have ever claimed.
    pub(super) fn send_claims(&mut self, known: &Known, to: Route) {
        let claims = known.claims.iter();
        let claims = claims.flat_map(|(app, addresses)| addresses.iter().map(|(address, _)| (app.clone(), *address)));
        for claims in in_parts(claims, known.budget(to)) {
            self.send(to, &Message::Claims(claims));
        }
    }

    /// Stores a receipt that was made on this node, and gossips it unless it is a copy of the leader's.
    pub(crate) fn spread_receipt(known: &mut Known, now: Instant, receipt: &Receipt) {
        if known.receipts.take(now, receipt.clone()) {
            known.membership.broadcast_receipt(now, receipt);
            if receipt.node == known.settings.name {
                known.membership.gossip(now);
            }
        }
    }
}
