//! How a node takes over the published set: a follower from its leader, a new leader from the previous one, and the first
//! leader after a restart of all nodes from the receipts on their disks.
//!
//! **Invariant: a change of leader or a restart never changes by itself who is published.** So taking over only copies.
//! A member leaves the set here only if the leader's decision or a receipt says that it is out, never because of its
//! health as this node sees it. Whether a member must leave now is for the governor to decide, with all its gates.
//!
//! A decision lists only the members that are out. A member that it does not list is either published or unknown to
//! the leader, and [`take_over`] tells the two apart. For applications with a policy, `selection` then narrows the result.

use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::{Facts, Publisher};
use crate::cluster::app_health::{AppCondition, AppHealth};
use crate::cluster::known::Known;
use crate::governor::{Past, Role};
use crate::protocol::node_state::ShortDigest;
use crate::protocol::overflow::{is_packed_entry, is_packed_out};
use crate::protocol::receipt::{Members, Receipt};
use crate::protocol::vote::{Out, State};
use crate::types::name::{AppName, NodeName};
use crate::types::time::{Now, Wall};

/// Two nodes may differ by this many seconds about when a member was taken out.
const SAME_TIME: u64 = 2;
/// The number that stands for a weight of one in a decision.
const WEIGHT: f64 = 16.0;

/// The position of the node that takes over.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Position {
    /// There is no leader.
    Leaderless,
    /// Another node leads.
    Follower,
    /// It has just been elected, and continues from its predecessor's decision.
    Successor,
    /// It leads, and the decision is its own. The first leader after a restart of all nodes starts here.
    Leader,
}

/// What the newest receipt says about a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum InReceipt {
    /// It names the member as published.
    Listed,
    /// It omits the member, and may be newer than the decision: this node issued it, or has missed decisions lately.
    Omitted,
    /// Nothing that counts against the decision.
    Unclear,
}

/// All that is known about one member of an application.
#[derive(Clone, Copy, Debug)]
struct Evidence {
    position: Position,
    /// What the last decision says. [`Past::Published`] only means that the member is not listed as out.
    decision: Past,
    receipt: InReceipt,
    /// The member's health, as this node sees it.
    health: AppCondition,
    /// Whether this node meets the member for the first time since it joined, or since the member was stopped.
    is_new: bool,
    /// Whether this node has heard from the member directly since it started.
    is_heard: bool,
    /// Whether the member may have been published when this node started, and still has time to return.
    is_awaited: bool,
    /// Whether one of the member's addresses was claimed before. A new address cannot be in the DNS record.
    has_known_address: bool,
}

/// Whether a member is published or out. `None` leaves it as it is on this node. The first matching row applies.
fn take_over(evidence: Evidence) -> Option<Past> {
    use AppCondition::{CheckFailed, MemberDown, TakenOut, Unknown, Unreached, Up};
    use InReceipt::{Listed, Omitted};
    use Position::{Follower, Leader, Successor};

    let Evidence { position, decision, receipt, health, is_new, is_heard, is_awaited, has_known_address } = evidence;
    match (position, decision, receipt, health) {
        // Decisions do not cover a member that an operator took out, because every node sees that order itself.
        (_, _, _, TakenOut) => None,
        // The leader has nothing to take over about a member that it already knows.
        (Leader, ..) if !is_new => None,
        // A member that the decision lists as out is out.
        (_, Past::Out | Past::Failed(..), ..) => Some(decision),
        // Voters that restart can lose a removal, so a member that the receipt omits stays out until it is heard.
        (Successor, _, Omitted, _) if !is_heard => Some(Past::Out),
        // A healthy member that the leader has not taken out is published.
        (Follower | Successor, _, _, Up) => Some(Past::Published),
        // A failing member that the receipt lists is published, because a gate keeps it or this node is wrong about it.
        (Follower | Successor, _, Listed, MemberDown | CheckFailed | Unreached) => Some(Past::Published),
        // A member that the receipt lists stays published while it waits for its first check after a restart.
        (_, _, Listed, Unknown) if has_known_address => Some(Past::Published),
        // A member that returns in time after a restart of all nodes is still published.
        _ if is_new && is_awaited && has_known_address => Some(Past::Published),
        // Nothing shows that the member was published, so only the governor can add it.
        _ => None,
    }
}

/// What the leader has decided about a member. Until a leader is known, the receipt and its age stand in.
fn decided(
    state: &State,
    receipt: Option<(Duration, &Receipt)>,
    now: Wall,
    (app, member): (ShortDigest, &NodeName),
    digest: impl FnOnce() -> ShortDigest,
) -> Past {
    if state.ballot.is_none() {
        let Some((age, receipt)) = receipt.filter(|(_, it)| !it.has_published(member)) else { return Past::Published };
        return receipt.failure(age, member).map_or(Past::Out, |(ago, weight)| Past::Failed(ago, weight));
    }
    // Mostly no member is out, and the digest is not needed.
    let member = LazyCell::new(digest);
    match state.out.iter().find(|out| out.app == app && out.member == *member) {
        None => Past::Published,
        Some(Out { weight: 0, .. }) => Past::Out,
        Some(Out { since, weight, .. }) => {
            Past::Failed(now.since(Wall(since.saturating_mul(1000))), f64::from(*weight) / WEIGHT)
        }
    }
}

impl Publisher {
    pub(super) const fn position(&self, role: Role) -> Position {
        match role {
            Role::Waits => Position::Leaderless,
            Role::Follows => Position::Follower,
            Role::Leads if self.must_adopt => Position::Successor,
            Role::Leads => Position::Leader,
        }
    }

    /// Remembers the last receipt from before this node had a leader. A later one may lack the members
    /// that have not returned yet, although their addresses are still in the DNS record.
    fn record_receipt_at_start(&mut self, known: &Known, time: Now, app: &AppName) {
        if !known.awaits_returns {
            self.receipts_at_start.clear();
        } else if !known.sees_majority()
            && let Some((_, receipt)) = known.newest_receipt(time, app)
        {
            self.receipts_at_start.insert(app.clone(), receipt.clone());
        }
    }

    /// Gathers the evidence about each member of `app`, and applies [`take_over`] to the published set.
    pub(super) fn adopt(
        &mut self,
        known: &Known,
        facts: &Facts<'_>,
        time: Now,
        app: &AppName,
        claims: &BTreeMap<NodeName, AppHealth>,
    ) {
        self.record_receipt_at_start(known, time, app);
        let position = self.position(facts.role);
        let met = self.met.entry(app.clone()).or_default();
        let new: BTreeSet<_> = claims.keys().filter(|it| !met.contains(*it) && met.insert((*it).clone())).collect();
        // A stop concerns one boot. If it has not reached the record yet, the next boot is still published.
        let stopped = claims.iter().filter(|(member, claim)| {
            claim.standing == AppCondition::TakenOut && (!claim.is_running || known.is_stopping(member))
        });
        let stopped: BTreeSet<_> = stopped.map(|(member, _)| member.clone()).collect();
        let restarted = &self.stopped.insert(app.clone(), stopped.clone()).unwrap_or_default() - &stopped;
        if position == Position::Leader && new.is_empty() && restarted.is_empty() {
            // The table would leave every member as it is.
            return;
        }
        let (own, app_digest) = (&known.settings.name, ShortDigest::of_held(app.as_str()));
        let (newest, at_start) = (known.newest_receipt(time, app), self.receipts_at_start.get(app));
        let claimed =
            LazyCell::new(|| BTreeSet::from_iter(known.claims.get(app).into_iter().flatten().map(|it| &it.0)));
        let in_receipt = |member: &NodeName| match newest.map(|(_, it)| (it, it.has_published(member))) {
            // The form "all but these" also covers members that joined later, so it proves nothing about them.
            Some((receipt, true)) if matches!(receipt.published, Members::These(_)) => InReceipt::Listed,
            Some((receipt, false)) if receipt.node == *own || facts.was_away => InReceipt::Omitted,
            _ => InReceipt::Unclear,
        };
        let has_packed = facts.decisions.out.iter().any(is_packed_entry);
        let is_packed = |member: &NodeName| {
            has_packed
                && known.node_states.get(member).is_some_and(|state| is_packed_out(&facts.decisions.out, state, app))
        };
        let decision = |member: &NodeName| {
            let digest =
                || known.view.members().get(member).map_or_else(|| ShortDigest::of_node(member), |it| it.digest);
            match decided(facts.decisions, newest, time.wall, (app_digest, member), digest) {
                Past::Published if is_packed(member) => Past::Out,
                past => past,
            }
        };
        let past = |member: &NodeName| {
            // That a decision does not list a new member as out may only mean that the leader has not met it yet.
            let is_new_address = claims[member].is_untested && in_receipt(member) != InReceipt::Listed;
            let past = take_over(Evidence {
                position,
                decision: decision(member),
                receipt: in_receipt(member),
                health: claims[member].standing,
                is_new: new.contains(member) || restarted.contains(member),
                is_heard: member == own || facts.heard.contains_key(member),
                is_awaited: new.contains(member)
                    && known.awaits_returns
                    && at_start.is_none_or(|it| it.has_published(member)),
                has_known_address: claims[member].endpoints.iter().any(|it| claimed.contains(&it.address)),
            });
            past.filter(|past| *past != Past::Published || !is_new_address)
        };
        // Only the decision takes a published member out, or else a new leader's receipt.
        let stays = |member: &NodeName| {
            position != Position::Successor
                && self.governor.is_published(app, member)
                && decision(member) == Past::Published
        };
        debug_assert!(
            claims.keys().filter(|it| stays(it)).all(|it| matches!(past(it), None | Some(Past::Published))),
            "a comparison of all members changes nothing more"
        );
        let open: Vec<_> = claims.iter().filter(|(member, _)| !stays(member)).collect();
        self.compared_members += open.len() as u64;
        self.governor.adopt(time.at, app, open, past);
    }

    /// Takes the `members` in a record from before picored as the published set.
    pub(crate) fn adopt_record(&mut self, known: &Known, app: &AppName, members: &BTreeSet<NodeName>) {
        self.governor.adopt_exactly(app, known.view.claims(app), |member| members.contains(member), false);
        self.look_again();
    }

    /// The members that are out, for the other nodes and the next leader.
    pub(super) fn outs(&self, known: &Known, facts: &Facts<'_>, time: Now) -> Vec<Out> {
        let before = &facts.decisions.out;
        let mut outs = Vec::new();
        for app in known.view.apps() {
            let published: BTreeSet<_> = self.governor.published(app).collect();
            let claims = known.view.claims(app);
            let out = claims
                .iter()
                .filter(|(member, claim)| !published.contains(member) && claim.standing != AppCondition::TakenOut);
            for (member, _) in out {
                let (ago, weight) = self.governor.failure(app, member, time.at).unwrap_or_default();
                let (app, member) = (ShortDigest::of_held(app.as_str()), ShortDigest::of_node(member));
                let weight = (weight * WEIGHT).clamp(0.0, 255.0) as u8;
                let since = if weight == 0 { 0 } else { time.wall.before(ago).0 / 1000 };
                let is_same = |out: &&Out| {
                    (out.app, out.member, out.weight) == (app, member, weight) && out.since.abs_diff(since) <= SAME_TIME
                };
                outs.push(before.iter().find(is_same).copied().unwrap_or(Out { app, member, since, weight }));
            }
        }
        outs.sort_unstable();
        outs
    }
}

#[cfg(test)]
mod tests;
