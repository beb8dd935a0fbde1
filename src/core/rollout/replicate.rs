//! Merges the members' reports into this node's orders, and writes this node's own report.
//!
//! A handler keeps two orders at most: the newest committed one, which decides what runs, and a newer one that is
//! being staged or was refused. Every other order is ignored, so replaying it changes nothing.

use std::collections::{BTreeMap, BTreeSet};

use super::probation::Ballot;
use super::{Rollout, Rollouts, key};
use crate::boundary::Notice;
use crate::boundary::effect::Effect;
use crate::boundary::rollout::{Probation, Task, Terms};
use crate::cluster::known::Known;
use crate::protocol::rollout::{FAILED, Line, MAX_REASON, MAX_REJECTED, Record, Report};
use crate::protocol::wire;
use crate::types::digest::Digest;
use crate::types::name::{HandlerName, NodeName};
use crate::types::status::{Phase, RejectedOrder, Step};
use crate::types::text::shorten;
use crate::types::time::Instant;

/// The maximum number of unknown orders that are checked or remembered as rejected.
const MAX_CHECKS: usize = 2 * MAX_REJECTED;

/// An order that a member reports for `handler`.
#[derive(Debug)]
pub(super) struct Check {
    handler: HandlerName,
    /// Whether a member says that the order is in force.
    is_committed: bool,
    state: State,
}

#[derive(Debug, PartialEq, Eq)]
enum State {
    Fetching,
    /// The disk did not take it, for this reason. It is fetched again.
    Unstored(String),
    Verifying,
    Valid(Terms),
    Rejected(String),
}

impl Check {
    pub(super) fn is_fetching(&self) -> bool {
        matches!(self.state, State::Fetching | State::Unstored(_))
    }

    /// Why this node does not follow the order.
    const fn refusal(&self) -> Option<&String> {
        if let State::Unstored(reason) | State::Rejected(reason) = &self.state { Some(reason) } else { None }
    }

    pub(super) fn is_verifying(&self) -> bool {
        self.state == State::Verifying
    }

    pub(super) const fn needs_file(&self) -> bool {
        !matches!(self.state, State::Rejected(_))
    }
}

/// The other members that are up and take part in rollouts, each with the digest of its report.
pub(super) fn participants(known: &Known) -> impl Iterator<Item = (&NodeName, u64)> {
    known.running_others().filter_map(|(name, _)| Some((name, known.node_states.get(name)?.rollouts?)))
}

impl Rollouts {
    pub(super) fn report_of(&self, member: &NodeName) -> Option<&Report> {
        self.reports.get(self.heard.get(member)?)
    }

    /// Whether `record` would replace or add to the orders that this node has for `handler`.
    fn is_news(&self, handler: &HandlerName, record: &Record) -> bool {
        let held = |is_committed| self.rollouts.get(&(handler.clone(), is_committed)).map(|it| &it.record);
        let is_newer = match record.phase.is_committed() {
            true => held(true).is_none_or(|held| record > held),
            false => {
                held(true).is_none_or(|held| record.sequence > held.sequence)
                    && held(false).is_none_or(|held| record > held)
            }
        };
        is_newer && self.has_room_for(handler)
    }

    /// Adopts `record` if it is news, and returns whether it was. Progress with the same version carries over.
    pub(super) fn adopt(&mut self, now: Instant, terms: Terms, mut record: Record) -> bool {
        if terms.probation == Probation::None && record.phase.is_committed() {
            record = Record { phase: Phase::Confirmed, time: 0, reason: String::new(), ..record };
        }
        if !self.is_news(&terms.handler, &record) {
            return false;
        }
        let key = key(&terms.handler, &record);
        let is_replaced = |(handler, is_committed): &super::Key, held: &mut Rollout| {
            *handler == key.0 && *is_committed <= key.1 && held.record.sequence <= record.sequence
        };
        let replaced: Vec<_> = self.rollouts.extract_if(.., is_replaced).map(|(_, held)| held).collect();
        let mut new = Rollout::new(now, terms, record);
        if let Some(held) = replaced.into_iter().find(|it| it.version() == new.version() && it.step != Step::Unchanged)
        {
            let is_commit = key.1 && !held.record.phase.is_committed();
            let since = if held.record.phase == new.record.phase { held.since } else { now };
            new = Rollout { record: new.record, since, ..held };
            if new.step == Step::Refused && is_commit {
                // The others were not stopped by this, so it may have been a passing fault, as in a dry run.
                new.set_step(Step::Waiting);
            }
        }
        self.rollouts.insert(key, new);
        true
    }

    /// Like [`Self::adopt`], and persists and reports the change.
    pub(super) fn merge(&mut self, now: Instant, terms: Terms, record: Record) {
        let (handler, key) = (terms.handler.clone(), key(&terms.handler, &record));
        let stage = |rollout: &Rollout| (rollout.record.sequence, rollout.record.phase);
        let before = self.rollouts.get(&key).map(stage);
        if !self.adopt(now, terms, record) {
            return;
        }
        self.is_unsaved = true;
        self.distrusted.retain(|(terms, _)| terms.handler != handler);
        if let Some(rollout) = self.rollouts.get(&key).filter(|rollout| Some(stage(rollout)) != before) {
            let Record { sequence, phase, reason, .. } = rollout.record.clone();
            self.out.notice(Notice::Rollout { handler, sequence, phase, reason });
        }
    }

    /// Adopts the news in the members' reports. Orders that this node has not seen are fetched and verified first.
    pub(super) fn merge_reports(&mut self, known: &Known, now: Instant) {
        let heard = participants(known).filter_map(|(member, digest)| {
            let digest = if self.reports.contains_key(&digest) { digest } else { *self.heard.get(member)? };
            Some((member.clone(), digest))
        });
        self.heard = heard.collect();
        let digests: BTreeSet<_> = self.heard.values().copied().collect();
        self.reports.retain(|digest, _| digests.contains(digest) || Some(*digest) == self.digest);
        let lines = digests.iter().filter_map(|digest| self.reports.get(digest)).flat_map(|report| &report.lines);
        let news = lines.filter(|line| self.is_news(&line.handler, &line.record));
        let news: BTreeSet<_> = news.map(|line| (line.handler.clone(), line.record.clone())).collect();
        let mut checks = BTreeMap::new();
        for (handler, record) in news.into_iter().rev() {
            let order = record.order;
            // Of an order's records, the one with the latest phase comes first.
            let is_committed = record.phase.is_committed();
            checks.extend(self.checks.remove(&order).map(|check| (order, Check { is_committed, ..check })));
            let held = self.rollouts.values().find(|rollout| rollout.record.order == order);
            let terms = match (held, checks.get(&order)) {
                (Some(Rollout { terms, .. }), _) | (_, Some(Check { state: State::Valid(terms), .. })) => terms.clone(),
                (None, None) if checks.len() < MAX_CHECKS && self.is_news(&handler, &record) => {
                    checks.insert(order, Check { handler, is_committed, state: State::Fetching });
                    continue;
                }
                _ => continue,
            };
            if (&terms.handler, terms.sequence) == (&handler, record.sequence) {
                self.merge(now, terms, record);
            }
        }
        self.checks = checks;
    }

    /// Has an order verified that was just fetched.
    pub(super) fn verify(&mut self, order: Digest) {
        if let Some(check) = self.checks.get_mut(&order).filter(|check| check.is_fetching()) {
            check.state = State::Verifying;
            self.start(Task::Verify(order));
        }
    }

    /// Refuses an order for as long as the disk does not take it.
    pub(super) fn on_unstored(&mut self, order: Digest, reason: &str) {
        let Some(check) = self.checks.get_mut(&order) else { return };
        let reason = shorten(reason, MAX_REASON);
        if check.state == State::Fetching {
            self.out.notice(Notice::UpgradeRefused { handler: check.handler.clone(), reason: reason.clone() });
        }
        check.state = State::Unstored(reason);
    }

    pub(super) fn on_verified(&mut self, order: Digest, terms: Result<Terms, String>) {
        let Some(check) = self.checks.get_mut(&order) else { return };
        check.state = match terms {
            Ok(terms) => State::Valid(terms),
            Err(reason) => {
                let reason = shorten(&reason, MAX_REASON);
                self.out.notice(Notice::UpgradeRefused { handler: check.handler.clone(), reason: reason.clone() });
                State::Rejected(reason)
            }
        };
    }

    /// The orders that are in force on other nodes, but fail this node's verification.
    pub(crate) fn rejected(&self) -> Vec<RejectedOrder> {
        let rejected = self.checks.iter().filter(|(_, check)| check.is_committed).filter_map(|(order, check)| {
            Some(RejectedOrder { handler: check.handler.to_string(), order: *order, reason: check.refusal()?.clone() })
        });
        rejected.collect()
    }

    /// Updates this node's report, and announces it if it has changed.
    pub(super) fn write_report(&mut self) {
        let line = |rollout: &Rollout| {
            let ballot = Some(&rollout.ballot).filter(|_| rollout.record.phase == Phase::Probation);
            let refusal = rollout.refusal.as_ref().map(|(_, reason)| reason.as_str());
            Line {
                handler: rollout.terms.handler.clone(),
                record: rollout.record.clone(),
                step: self.own_step(rollout),
                reason: refusal.or(ballot.map(Ballot::reason)).unwrap_or_default().to_owned(),
                failures: ballot.and_then(Ballot::own_failure).map_or(0, |_| FAILED),
                has_succeeded: ballot.is_some_and(|ballot| ballot.works),
                vote: ballot.map(|ballot| ballot.vote).unwrap_or_default(),
                later: wire::Later::default(),
            }
        };
        let rejected = self.checks.iter().filter_map(|(order, check)| Some((*order, check.refusal()?.clone())));
        let report = Report {
            lines: self.rollouts.values().map(line).collect(),
            rejected: rejected.take(MAX_REJECTED).collect(),
        };
        let digest = self.is_enabled.then(|| wire::short_hash(&report.encode()));
        self.reports.extend(digest.map(|digest| (digest, report)));
        if std::mem::replace(&mut self.digest, digest) != digest {
            self.out.push(Effect::Announce);
        }
    }
}
