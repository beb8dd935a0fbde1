//! Ends the probation of an order by a vote.
//!
//! Each node votes once: for its own verdict on the version, or for the first one that it hears of. So the two sides of
//! a split cannot both decide, and a node that was cut off cannot undo what the others have done.

use std::collections::BTreeMap;

use super::{Facts, Rollout, Rollouts};
use crate::boundary::effect::Judgement;
use crate::boundary::rollout;
use crate::cluster::known::Known;
use crate::lifecycle::{PROVEN_AFTER, Probation, Verdict};
use crate::protocol::rollout::{FAILED, Line, MAX_REASON, Vote};
use crate::types::name::{HandlerName, NodeName};
use crate::types::status::{Phase, Step};
use crate::types::text::shorten;
use crate::types::time::Instant;

/// This node's part in a probation.
#[derive(Debug, Default)]
pub(super) struct Ballot {
    /// Its own verdict. A failure stands, whatever runs follow.
    verdict: Verdict,
    /// Whether a run has succeeded, and none has failed here since.
    pub(super) works: bool,
    pub(super) vote: Vote,
    /// For a vote to roll back: where and how the version has failed.
    reason: String,
}

impl Ballot {
    /// How the version has failed on this node, if it has to be rolled back for that.
    pub(super) fn own_failure(&self) -> Option<&str> {
        if let Verdict::RollBack(reason) = &self.verdict { Some(reason) } else { None }
    }

    pub(super) fn reason(&self) -> &str {
        self.own_failure().unwrap_or(&self.reason)
    }
}

fn runs_on_each(known: &Known, rollout: &Rollout) -> bool {
    known.settings.handlers.iter().any(|it| it.name == rollout.terms.handler && known.mode(it).runs_everywhere())
}

impl Rollouts {
    pub(crate) fn on_judgement(&mut self, now: Instant, handler: HandlerName, judgement: Judgement) {
        let Judgement { verdict, since, has_way_back, works } = judgement;
        let is_meant = |it: &&mut Rollout| it.record.phase == Phase::Probation && it.since == since;
        let Some(Rollout { ballot, record, .. }) = self.rollouts.get_mut(&(handler, true)).filter(is_meant) else {
            return;
        };
        ballot.works = works;
        ballot.verdict = match (std::mem::take(&mut ballot.verdict), verdict) {
            (Verdict::RollBack(reason), _) | (_, Verdict::RollBack(reason)) => {
                Verdict::RollBack(shorten(&reason, MAX_REASON))
            }
            (_, verdict) => verdict,
        };
        self.is_unsaved |= !has_way_back && self.without_way_back.insert(record.order);
        self.due = Some(now);
    }

    /// For each order whose new version runs here: the terms of its probation, or `None` if it is confirmed.
    pub(super) fn probations(&self, known: &Known) -> BTreeMap<HandlerName, Option<Probation>> {
        let applied = self.rollouts.values().filter(|it| it.step == Step::Done && it.record.phase != Phase::RolledBack);
        let probation = |rollout: &Rollout| Probation {
            since: rollout.since,
            is_first_version: rollout.terms.probation == rollout::Probation::FirstRun,
            has_way_back: self.has_way_back(rollout),
            works_elsewhere: runs_on_each(known, rollout) && self.lines(rollout).any(|(_, line)| line.has_succeeded),
        };
        let is_open = |rollout: &Rollout| rollout.record.phase == Phase::Probation;
        applied.map(|it| (it.terms.handler.clone(), is_open(it).then(|| probation(it)))).collect()
    }

    /// The fallback of a first version is no handler at all, which only an operator may choose.
    fn has_way_back(&self, rollout: &Rollout) -> bool {
        rollout.terms.probation == rollout::Probation::Full && !self.without_way_back.contains(&rollout.record.order)
    }

    /// What the other members report on an order.
    fn lines<'a>(&'a self, rollout: &'a Rollout) -> impl Iterator<Item = (&'a NodeName, &'a Line)> {
        self.heard.keys().filter_map(|node| Some((node, self.report_of(node)?.line(&rollout.record.order)?)))
    }

    /// Whether the version works: on one node, or on all that take part if each of them runs the handler.
    pub(super) fn has_succeeded(&self, known: &Known, rollout: &Rollout) -> bool {
        let takes_part = |step| !matches!(step, Step::Offline | Step::Unable | Step::Refused);
        let mut results = self.progress(known, rollout).filter(|(_, step, _)| takes_part(*step)).map(|(node, ..)| {
            if *node == known.settings.name {
                return rollout.ballot.works;
            }
            self.report_of(node).and_then(|it| it.line(&rollout.record.order)).is_some_and(|line| line.has_succeeded)
        });
        if runs_on_each(known, rollout) { results.all(|works| works) } else { results.any(|works| works) }
    }

    /// Casts this node's vote on each order on probation, if it can.
    pub(super) fn vote(&mut self, known: &Known, now: Instant) {
        let open = self.rollouts.iter().filter(|(_, it)| it.record.phase == Phase::Probation);
        let open = open.filter(|(_, rollout)| rollout.ballot.vote == Vote::None);
        let votes = open.filter_map(|(key, rollout)| Some((key.clone(), self.choice(known, now, rollout)?)));
        for (key, (vote, reason)) in votes.collect::<Vec<_>>() {
            if let Some(Rollout { ballot, .. }) = self.rollouts.get_mut(&key) {
                (ballot.vote, ballot.reason) = (vote, shorten(&reason, MAX_REASON));
            }
        }
    }

    fn choice(&self, known: &Known, now: Instant, rollout: &Rollout) -> Option<(Vote, String)> {
        let own = rollout.ballot.own_failure().map(|reason| format!("{}: {reason}", known.settings.name));
        let mut heard = self.lines(rollout).filter_map(|(node, line)| match line.failures {
            FAILED.. => Some(format!("{node}: {}", line.reason)),
            _ => (line.vote == Vote::RollBack).then(|| line.reason.clone()),
        });
        if let Some(reason) = own.or_else(|| heard.next()).filter(|_| self.has_way_back(rollout)) {
            return Some((Vote::RollBack, reason));
        }
        let is_proven = rollout.ballot.verdict == Verdict::Proven
            && (self.has_succeeded(known, rollout) || now.since(rollout.since) >= PROVEN_AFTER);
        (is_proven || self.lines(rollout).any(|(_, line)| line.vote == Vote::Confirm))
            .then(|| (Vote::Confirm, String::new()))
    }

    /// The phase that follows probation and the reason for it, if it is decided. A tie goes back.
    pub(super) fn judge_probation(
        &self,
        known: &Known,
        facts: &Facts<'_>,
        rollout: &Rollout,
    ) -> Option<(Phase, String)> {
        let Ballot { vote, reason, .. } = &rollout.ballot;
        let votes = 1 + self.lines(rollout).filter(|(_, line)| line.vote == *vote).count();
        // A member that rejects the order itself reports nothing on it.
        let abstains = |(node, step, _): &(&NodeName, Step, &str)| {
            *step == Step::Refused && **node != known.settings.name && self.lines(rollout).all(|(it, _)| it != *node)
        };
        let abstentions = self.progress(known, rollout).filter(abstains).count();
        let voters = self.voters(known, facts, rollout).saturating_sub(abstentions);
        match vote {
            Vote::RollBack if 2 * votes >= voters => Some((Phase::RolledBack, reason.clone())),
            Vote::Confirm if 2 * votes > voters => Some((Phase::Confirmed, String::new())),
            _ => None,
        }
    }
}
