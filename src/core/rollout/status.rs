//! Each node's progress with an order, as far as its report tells.

use std::collections::{BTreeMap, BTreeSet};

use super::{Facts, Rollout, Rollouts};
use crate::cluster::known::Known;
use crate::types::name::NodeName;
use crate::types::status::{NodeProgress, Phase, RolloutStatus, Step};

impl Rollouts {
    /// The step of every member, with the reason if it refuses or cannot take part.
    pub(super) fn progress<'a>(
        &'a self,
        known: &'a Known,
        rollout: &'a Rollout,
    ) -> impl Iterator<Item = (&'a NodeName, Step, &'a str)> {
        known.view.members().iter().map(move |(name, member)| {
            if *name == known.settings.name {
                let refusal = rollout.refusal.as_ref().map_or("", |(_, reason)| reason.as_str());
                return (name, self.own_step(rollout), refusal);
            }
            if !member.presence.is_running() {
                return (name, Step::Offline, "");
            }

            let (step, reason) = self.reported_step(known, name, rollout);
            (name, step, reason)
        })
    }

    /// This node is done only when its switch is on the disk.
    pub(super) fn own_step(&self, rollout: &Rollout) -> Step {
        match rollout.step {
            Step::Done if self.unsaved_switches.contains(&rollout.terms.handler) => Step::Ready,
            step => step,
        }
    }

    pub(super) fn reported_step(&self, known: &Known, member: &NodeName, rollout: &Rollout) -> (Step, &str) {
        if known.node_states.get(member).is_some_and(|state| state.rollouts.is_none()) {
            return (Step::Unable, "its config names no operator key");
        }

        let Some(report) = self.report_of(member) else { return (Step::Waiting, "") };
        if let Some((_, reason)) = report.rejected.iter().find(|(order, _)| *order == rollout.record.order) {
            return (Step::Refused, reason);
        }
        let line = report.line(&rollout.record.order);
        match line.filter(|line| line.record.version() == rollout.version()) {
            Some(line) if line.step == Step::Refused => (line.step, &line.reason),
            Some(line) => (line.step, ""),
            None => (Step::Waiting, ""),
        }
    }

    /// Each handler's order in force, and then a newer one that is staged or was refused. `unseen` are the members
    /// that this node knows only by name.
    pub(crate) fn status(&self, known: &Known, facts: &Facts<'_>, unseen: &BTreeSet<&NodeName>) -> Vec<RolloutStatus> {
        let keys = self.handlers().into_iter().flat_map(|handler| [(handler.clone(), true), (handler.clone(), false)]);
        keys.filter_map(|key| self.rollouts.get(&key))
            .map(|rollout| self.status_of(known, facts, unseen, rollout))
            .collect()
    }

    fn status_of(
        &self,
        known: &Known,
        facts: &Facts<'_>,
        unseen: &BTreeSet<&NodeName>,
        rollout: &Rollout,
    ) -> RolloutStatus {
        let record = &rollout.record;
        let mut nodes: BTreeMap<_, _> = unseen.iter().map(|name| (*name, (Step::Offline, ""))).collect();
        nodes.extend(self.progress(known, rollout).map(|(name, step, reason)| match step {
            _ if record.phase == Phase::Refused && !step.is_final() => (name, (Step::Unchanged, "")),
            step => (name, (step, reason)),
        }));
        let progress = |(node, (step, reason)): (&NodeName, (Step, &str))| NodeProgress {
            node: node.to_string(),
            step,
            reason: reason.to_owned(),
        };
        let answers = nodes.values().filter(|(step, _)| !matches!(step, Step::Waiting | Step::Offline | Step::Unable));
        RolloutStatus {
            lacks_majority: !facts.has_quorum || 2 * answers.count() <= self.voters(known, facts, rollout),
            handler: rollout.terms.handler.to_string(),
            order: record.order,
            sequence: record.sequence,
            phase: record.phase,
            reason: record.reason.clone(),
            has_succeeded: record.phase == Phase::Confirmed
                || record.phase == Phase::Probation && self.has_succeeded(known, rollout),
            nodes: nodes.into_iter().map(progress).collect(),
        }
    }
}
