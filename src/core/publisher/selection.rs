//! The policies of applications with backups or a fallback, and how the leader's choice reaches the other nodes.
//!
//! A decision lists the members that are out, so a member that the leader has not met yet counts as published. That is
//! wrong for a backup. For these applications the leader therefore also lists the members that are in ([`Chosen`]).
//! It does the same during a shared failure and for an untested member, because other nodes add neither by themselves.
//!
//! Health does not tell which member was chosen, and decisions do not survive a restart of all nodes. So each choice has
//! a receipt, which a node persists as soon as it has the decision. No handler runs before a majority has the decision,
//! so a majority also has the receipt. The first leader after a restart gets it from its voters (`peers::receipts`).

use std::collections::{BTreeMap, BTreeSet};

use super::takeover::Position;
use super::{Facts, Publisher};
use crate::boundary::effect::Effect;
use crate::cluster::app_health::AppHealth;
use crate::cluster::known::Known;
use crate::config::{Mode, Selection};
use crate::governor::{FALLBACK, Gate, Policy, Role};
use crate::protocol::chosen::Chosen;
use crate::protocol::node_state::ShortDigest;
use crate::protocol::overflow::{OVERFLOW_ENTRY, pack};
use crate::protocol::receipt::{Members, Receipt};
use crate::protocol::vote::{MAX_OUT, Out};
use crate::types::name::{AppName, NodeName};
use crate::types::snapshot::Endpoint;
use crate::types::time::Now;

/// The policy of `app`, from the settings of its members. Where they disagree, a setting wins over the default: the
/// primary or else the single mode if any member has it, the highest `min_up`, and the first member's fallback.
fn policy(known: &Known, app: &AppName) -> Option<Policy> {
    let mut all_reports = known.node_states.iter().filter_map(|node_state| node_state.app(app));
    if !all_reports.any(|report| report.selection.is_some() || report.inherited_priority.is_some()) {
        return None;
    }

    let default = Selection::default();
    let mut reports = Vec::new();
    for (name, member) in known.view.members() {
        let Some(report) = known.node_states.get(name).and_then(|state| state.app(app)) else { continue };
        let selection = report.selection.as_deref().unwrap_or(&default);
        reports.push((member.presence, report.port, selection));
    }

    // The config of a member that is away may be outdated.
    if reports.iter().any(|(presence, ..)| !presence.has_departed()) {
        reports.retain(|(presence, ..)| !presence.has_departed());
    }
    reports.sort_by_key(|(presence, ..)| !presence.is_running());

    let mut fallback = Vec::new();
    let mut fallback_after = default.fallback_after;
    if let Some(&(_, port, selection)) = reports.iter().find(|(.., selection)| !selection.fallback.is_empty()) {
        let member = NodeName::new(FALLBACK).expect("letters");
        for &address in &selection.fallback {
            fallback.push(Endpoint { member: member.clone(), address, port });
        }
        fallback_after = selection.fallback_after;
    }

    Some(Policy {
        priorities: known.priorities(app),
        min_up: reports.iter().map(|(.., selection)| selection.min_up).max()?.into(),
        mode: reports.iter().map(|(.., selection)| selection.mode).max()?,
        fallback,
        fallback_after,
    })
}

impl Publisher {
    /// Updates the policy of `app`, and takes over what the leader has decided about it.
    pub(super) fn adopt_with_policy(
        &mut self,
        known: &Known,
        facts: &Facts<'_>,
        time: Now,
        app: &AppName,
        claims: &BTreeMap<NodeName, AppHealth>,
    ) {
        let Some(policy) = policy(known, app) else {
            self.governor.set_policy(app, None, false);
            self.adopt(known, facts, time, app, claims);
            let is_settled = self.position(facts.role) == Position::Leader;
            let chosen = Chosen::find(&facts.decisions.out, app).filter(|_| !is_settled);
            if let Some(chosen) = chosen.filter(|chosen| claims.keys().any(|member| chosen.has(app, member))) {
                self.governor.adopt_exactly(app, claims, |member| chosen.has(app, member), false);
            }
            return;
        };
        let before: BTreeSet<_> = self.governor.published(app).cloned().collect();
        self.adopt(known, facts, time, app, claims);
        let mut published: BTreeSet<_> = self.governor.published(app).cloned().collect();
        let receipt = known.newest_receipt(time, app).map(|(_, receipt)| receipt);
        let is_settled = self.position(facts.role) == Position::Leader;
        let chosen = Chosen::find(&facts.decisions.out, app);
        if let Some(chosen) = chosen.as_ref().filter(|_| facts.role != Role::Leads) {
            self.copy_receipt(known, facts, app, chosen);
        }
        let all_of = |is_in: &dyn Fn(&NodeName) -> bool| -> BTreeSet<_> {
            before.iter().chain(claims.keys()).filter(|member| is_in(member)).cloned().collect()
        };
        let mut is_fallback = false;
        // A node that was cut off can be elected with an old decision, if the others have restarted since they made a newer one.
        let is_newer = |receipt: &&Receipt| chosen.as_ref().is_some_and(|it| (1..receipt.epoch).contains(&it.epoch()));
        let newer =
            known.choice_receipt(app).filter(is_newer).filter(|_| self.position(facts.role) == Position::Successor);
        match &chosen {
            _ if let Some(newer) = newer => {
                (published, is_fallback) = (all_of(&|member| newer.has_published(member)), newer.is_fallback());
            }
            // The leader is the source. Only members that it has just met are in question.
            Some(_) if is_settled => {
                let is_serving = !before.is_empty();
                published.retain(|member| before.contains(member) || is_serving && policy.always_publishes(member));
            }
            Some(chosen) => {
                (published, is_fallback) = (all_of(&|member| chosen.has(app, member)), chosen.is_fallback());
                if published.is_empty() && !is_fallback && facts.role != Role::Leads {
                    // The leader has chosen a member that this node does not know yet.
                    published.clone_from(&before);
                }
            }
            // No leader has chosen yet, as after a restart of all nodes. The receipt tells what is published.
            None => {
                let is_listed = |member: &NodeName| receipt.is_some_and(|it| it.has_published(member));
                is_fallback = receipt.is_some_and(Receipt::is_fallback);
                if is_fallback || policy.mode != Mode::All && receipt.is_some() {
                    published = all_of(&is_listed);
                } else {
                    published.retain(|it| before.contains(it) || is_listed(it) || policy.always_publishes(it));
                }
            }
        }
        let is_waiting =
            chosen.is_none() && self.receipts_at_start.get(app).or(receipt).is_some_and(|it| is_awaited(known, it));
        self.governor.set_policy(app, Some(policy), is_waiting);
        self.governor.adopt_exactly(app, claims, |member| published.contains(member), is_fallback);
        if is_waiting {
            self.waiting.insert(app.clone());
        }
    }

    /// The entries of a decision: what the leader has chosen, who is out, and the verdicts of observers.
    pub(super) fn decision(
        &self,
        known: &Known,
        facts: &Facts<'_>,
        time: Now,
        epochs: &BTreeMap<AppName, u64>,
    ) -> Vec<Out> {
        let is_listed = |app: &&AppName| {
            self.governor.policy(app).is_some()
                || self.governor.delays(app).any(|(_, gate)| matches!(gate, Gate::NeverEmpty | Gate::Shared))
                || known
                    .view
                    .claims(app)
                    .iter()
                    .any(|(member, it)| it.is_untested && self.governor.is_published(app, member))
                || self.away.iter().any(|(member, of)| of == *app && !known.is_running(member))
        };
        let apps = known.view.apps().filter(|app| is_listed(app) && !self.waiting.contains(*app));
        let list = |app| {
            let epoch = epochs.get(app).copied().unwrap_or_default();
            Chosen::entries(app, self.governor.published(app), self.governor.fallback(app).is_some(), epoch)
        };
        let episodes = known.view.apps().filter_map(|app| Some(vec![self.governor.episode(app)?.entry(app)]));
        let mut lists: Vec<_> = episodes.chain(apps.map(list)).collect();
        lists.sort_by_key(Vec::len);
        let (outs, mut verdicts) = (self.outs(known, facts, time), self.verdicts(known, time));
        if outs.len() + lists.iter().chain(&verdicts).map(Vec::len).sum::<usize>() <= MAX_OUT {
            return lists.into_iter().chain([outs]).chain(verdicts).flatten().collect();
        }
        // A new verdict must not displace one that stands.
        verdicts.sort_by_key(|entries| entries.first().is_none_or(|it| known.verdicts.since(it.member).is_none()));
        let packed = pack(&outs, known.node_states.iter()).into_iter().map(|entry| vec![entry]);
        let (mut entries, mut is_cut) = (Vec::new(), false);
        // A part of a list would take the other members out. Without a list, the receipts stand in. Without a verdict, the
        // current reports of the observers count.
        for group in packed.chain(lists).chain(verdicts) {
            if entries.len() + group.len() < MAX_OUT {
                entries.extend(group);
            } else {
                is_cut = true;
            }
        }
        // Ordinary entries add the history of failures.
        entries.extend(outs.into_iter().take(MAX_OUT - 1 - entries.len()));
        entries.extend(is_cut.then_some(OVERFLOW_ENTRY));
        entries
    }

    /// Issues a receipt for each choice that has changed. Returns the epochs of the current choices, for the decision.
    pub(super) fn issue_receipts(&mut self, known: &Known, facts: &Facts<'_>, time: Now) -> BTreeMap<AppName, u64> {
        let mut epochs = BTreeMap::new();
        for app in known.view.apps() {
            if self.governor.policy(app).is_none() || self.governor.wanted(app).is_none() || self.waiting.contains(app)
            {
                continue;
            }
            // The previous leader's clock may have been ahead, and this node may not have its receipt.
            let decided = Chosen::find(&facts.decisions.out, app).map_or(0, |chosen| chosen.epoch());
            let epoch = known.receipts.next_epoch(time.wall).max(decided.saturating_add(1));
            let receipt = Receipt::of_choice(app, &known.settings.name, epoch, self.governor.published(app));
            let agrees = |other: &Receipt| other.published == receipt.published;
            let is_newest = known.newest_receipt(time, app).is_some_and(|(_, newest)| agrees(newest));
            if let Some(held) = known.choice_receipt(app).filter(|it| is_newest && agrees(it) && it.epoch >= decided) {
                epochs.insert(app.clone(), held.epoch);
            } else if receipt.is_sound() {
                epochs.insert(app.clone(), epoch);
                self.out.push(Effect::Receipt(receipt));
            }
        }
        epochs
    }

    /// Copies the receipt of the leader's choice from its decision. Gossip could bring it too late, or never.
    fn copy_receipt(&mut self, known: &Known, facts: &Facts<'_>, app: &AppName, chosen: &Chosen) {
        if chosen.epoch() > known.choice_receipt(app).map_or(0, |held| held.epoch)
            && let Some(ballot) = &facts.decisions.ballot
            && let Some(receipt) = chosen.receipt(app, &ballot.node, known.view.members().keys())
        {
            self.out.push(Effect::Receipt(receipt));
        }
    }
}

/// Whether `receipt` lists a member that has not returned since this node started, and still has time to.
fn is_awaited(known: &Known, receipt: &Receipt) -> bool {
    let Members::These(listed) = &receipt.published else { return false };
    if !known.awaits_returns {
        return false;
    }

    for tag in listed {
        let mut settled = known.node_states.iter().filter(|state| !known.may_return_with_addresses(&state.node));
        if !settled.any(|state| ShortDigest::of_node(&state.node) == *tag) {
            return true;
        }
    }
    false
}
