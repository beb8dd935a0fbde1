//! Reports the state of turns to operators and to the dispatcher.

use std::time::Duration;

use super::policy::{self, Obstacle};
use super::registry::Record;
use super::{Facts, Turns, drain, queue};
use crate::boundary::effect::TurnNews;
use crate::cluster::known::Known;
use crate::config::Spoken;
use crate::protocol::node_state::ShortDigest;
use crate::protocol::turn::Turn;
use crate::types::name::NodeName;
use crate::types::status::{DeployStatus, TurnPhase, TurnStatus, TurnWork, failed_action};
use crate::types::value_status::{ResultState, ValueResult};

/// Describes a node's activity in this phase.
fn activity(phase: TurnPhase, work: TurnWork) -> String {
    match phase {
        TurnPhase::Waiting | TurnPhase::Claiming => "waits for its turn".into(),
        TurnPhase::Draining => "waits for DNS caches to expire".into(),
        TurnPhase::Working if work == TurnWork::Reboot => "reboots".into(),
        TurnPhase::Working => format!("runs {}", work.noun()),
        TurnPhase::Recovering => "waits for good checks".into(),
        TurnPhase::Returning | TurnPhase::Done => "waits until it is published again".into(),
        TurnPhase::Failed => "keeps its failed turn".into(),
    }
}

/// Describes a drain that is out of DNS and has this time `left`. The time is rounded, because commands print each new
/// text.
fn drain_activity(known: &Known, facts: &Facts<'_>, left: Duration) -> String {
    let listings = facts.apps.values().filter_map(|app| app.listing).filter(|it| it.is_handled);
    let cached = listings
        .filter(|it| it.cached_until.is_some_and(|at| known.seen.at < at + drain::MARGIN))
        .max_by_key(|it| it.cached_until);
    let rules = known.settings.turns.drain;
    let cause = match cached {
        Some(listing) if listing.final_at > Some(known.seen.at) => {
            format!(": an older write may still reach the DNS provider, and {}", listing.cache_cause(rules))
        }
        Some(listing) => format!(": {}", listing.cache_cause(rules)),
        None => String::new(),
    };

    let (seconds, remedy) = match left.as_secs() {
        seconds @ ..60 => ((seconds + 1).next_multiple_of(10), ""),
        ..90 => (60, ""),
        seconds => {
            ((seconds + 30) / 60 * 60, ". To wait less, set `drain_wait` in its [node] and run `picored reload`")
        }
    };
    let bound = if left.as_secs() < 60 { "at most" } else { "about" };
    format!("waits {bound} {} for DNS caches to expire{cause}{remedy}", Spoken(Duration::from_secs(seconds)))
}

/// The remedy for a turn that makes no progress.
fn stuck_remedy(node: &NodeName, phase: TurnPhase, work: TurnWork) -> String {
    let off = format!("`picored maintenance off --server {node}`");
    match phase {
        TurnPhase::Working => format!("If it hangs, end its process there. To end the turn while it runs, run {off}."),
        TurnPhase::Recovering | TurnPhase::Returning => {
            format!("Run `picored status` there. To let the others go on, run {off}.")
        }
        _ if work == TurnWork::Action => "Remove that cause, or stop the deploy with `picored unset KEY`.".into(),
        _ => format!("Remove that cause, or end `picored maintenance run` on {node}."),
    }
}

impl Turns {
    /// What this node does for an action or a command, or what that work waits for.
    pub(super) fn own_activity(&self, known: &Known, facts: &Facts<'_>, is_action: bool) -> String {
        let Some(own) = self.own.as_ref().filter(|own| own.turn.phase != TurnPhase::Done) else {
            return activity(TurnPhase::Waiting, TurnWork::Command);
        };
        let (phase, work) = (own.turn.phase, own.turn.work);
        let next = match phase {
            TurnPhase::Waiting | TurnPhase::Claiming => Some(own.work()),
            TurnPhase::Failed => self.follow_up(known, facts, own).filter(|_| is_action == own.is_action()),
            _ => None,
        };
        let obstacle = match phase {
            TurnPhase::Draining => self.drain_obstacle(known, facts, own),
            _ => next.and_then(|next| self.own_obstacle(known, facts, own, next)),
        };
        match (phase, obstacle) {
            _ if self.write_at.is_some() && !own.is_started => "waits until its state directory can be written".into(),
            (TurnPhase::Failed, _) if next.is_none() => {
                format!("waits because its own turn for {} has failed", work.noun())
            }
            (_, Some(obstacle)) => obstacle.to_string(),
            _ if is_action != own.is_action() => format!("waits for its own turn for {} to end", work.noun()),
            _ if next.is_some() && own.drain.retry_at > known.seen.at => {
                format!("has given its turn back, and tries again: {}", own.drain.failure)
            }
            _ if next.is_some() => activity(TurnPhase::Waiting, work),
            (TurnPhase::Draining, _) => match own.drained_at(known, facts) {
                Some(at) => drain_activity(known, facts, at.since(known.seen.at)),
                None => {
                    let handlers = facts.apps.values().filter_map(|app| app.listing).flat_map(|it| &it.awaited);
                    format!("waits until its addresses are withdrawn{}", crate::types::role::awaited(handlers))
                }
            },
            (TurnPhase::Recovering, _) => {
                format!("waits until it has been healthy for {}", Spoken(known.settings.turns.healthy_for))
            }
            _ => activity(phase, work),
        }
    }

    /// Why the turn of `member` has failed or is stuck, as it has reported.
    fn reason<'a>(&'a self, known: &'a Known, member: &NodeName) -> Option<&'a str> {
        let reported = || known.node_states.get(member)?.reasons.of(ShortDigest::of_turn(member));
        self.trouble().filter(|_| *member == known.settings.name).or_else(reported)
    }

    /// The status of a turn that has not failed.
    fn plain_status(&self, known: &Known, member: &NodeName, phase: TurnPhase, work: TurnWork) -> TurnStatus {
        let is_stuck = known.work(member).is_some_and(|report| report.is_stuck);
        let stuck = is_stuck.then(|| self.reason(known, member).unwrap_or("makes no progress").to_owned());
        let remedy = is_stuck.then(|| stuck_remedy(member, phase, work));
        TurnStatus {
            node: member.to_string(),
            work,
            phase,
            text: activity(phase, work),
            failure: None,
            failed_release: None,
            stuck,
            remedy,
        }
    }

    fn holder_status(&self, known: &Known, facts: &Facts<'_>, holder: &NodeName, record: &Record) -> TurnStatus {
        let (is_absent, phase) = (record.absent_since.is_some(), record.phase(known, holder));
        let announced = record.announced(known, holder).filter(|_| phase != TurnPhase::Failed);
        let work = announced.map_or(record.turn.work, |turn| turn.work);
        let mut status = self.plain_status(known, holder, phase, work);
        if is_absent && work != TurnWork::Reboot {
            status.text = "is down".into();
        }
        if !record.has_failed(known) {
            return status;
        }
        let reported = self.reason(known, holder).filter(|_| known.turn(holder).is_some_and(|turn| turn.has_failed));
        if let Some(reason) = reported
            && let Some(report) = known.work(holder)
            && report.release_length > 0
            && work == TurnWork::Action
        {
            status.failed_release = reason.get(..report.release_length.into()).map(str::to_owned);
        }

        let failure = match reported {
            Some(reason) => reason,
            None if !is_absent => "`picored status` there has the reason",
            None if work == TurnWork::Reboot => "the server has not come back from its reboot",
            None => "the server is down",
        };
        let remedy = match phase {
            TurnPhase::Failed if is_absent => {
                Some(format!("Start {holder}. If it is gone for good, run `picored forget {holder}`."))
            }
            TurnPhase::Failed => Some(format!(
                "{} To let the others go on anyway, run `picored maintenance off --server {holder}`.",
                self.repair(known, facts, holder, work)
            )),
            _ => status.remedy,
        };
        TurnStatus { failure: Some(failure.to_owned()), stuck: None, remedy, ..status }
    }

    /// A sentence about how to repair the failed turn of `holder`.
    fn repair(&self, known: &Known, facts: &Facts<'_>, holder: &NodeName, work: TurnWork) -> String {
        match &self.releases.way_back(known, facts, holder)[..] {
            _ if work != TurnWork::Action => "Repair it with `picored maintenance run` there.".into(),
            [] => "Repair it with a new `picored set`, or with `picored handler run` there.".into(),
            commands => format!("Go back with {}, or set a corrected release.", commands.join(" and ")),
        }
    }

    /// The running members that wait.
    fn waiting<'a>(&'a self, known: &'a Known) -> impl Iterator<Item = (&'a NodeName, Turn)> {
        known.view.running().filter_map(|(name, _)| {
            let turn = known.turn(name)?;
            let waits = turn.phase == TurnPhase::Waiting && self.registry.get(name).is_none();
            waits.then_some((name, turn))
        })
    }

    /// The holders, and then the running members that wait, in the order of the queue.
    pub(crate) fn status(&self, known: &Known, facts: &Facts<'_>) -> Vec<TurnStatus> {
        let mut waiting: Vec<_> = self.waiting(known).collect();
        waiting.sort_by_cached_key(|(name, turn)| queue::rank(known, facts, name, turn.ticket));
        let waiting = waiting.into_iter().map(|(name, turn)| {
            let status = self.plain_status(known, name, turn.phase, turn.work);
            let obstacle =
                || self.obstacle(known, facts, (name, false), (turn.work, turn.job), &policy::serving(known, name));
            let text = match *name == known.settings.name {
                true => self.own_activity(known, facts, turn.work == TurnWork::Action),
                false => obstacle().map_or(status.text, |obstacle| obstacle.to_string()),
            };
            TurnStatus { text, ..status }
        });
        let holders = self.registry.iter().map(|(holder, record)| {
            let status = self.holder_status(known, facts, holder, record);
            if *holder == known.settings.name && status.phase == TurnPhase::Draining {
                return TurnStatus { text: self.own_activity(known, facts, status.work == TurnWork::Action), ..status };
            }
            status
        });
        holders.chain(waiting).collect()
    }

    pub(crate) fn deploy_status(&self, known: &Known, facts: &Facts<'_>) -> Vec<DeployStatus> {
        self.releases.status(known, facts)
    }

    /// What `picored set --wait` shows while this node's rolling actions wait for a turn, have one, or are in doubt.
    fn action_result(&self, known: &Known, facts: &Facts<'_>) -> Option<ValueResult> {
        let own = self.own.as_ref().filter(|own| own.turn.phase != TurnPhase::Done);
        let Some(own) = own.filter(|own| own.is_action() || facts.rolling.is_wanted) else {
            self.watch.as_ref().filter(|watch| watch.has_stopped_work && watch.watched.job == facts.rolling.job)?;
            return Some(ValueResult::new(ResultState::Pending, "has failed since its turn, and may still recover"));
        };
        // A new value is about to repair a failed deploy.
        let stays_failed = |holder: &NodeName| {
            self.registry.get(holder).is_some_and(|it| {
                let keys =
                    |name| known.work(name).and_then(|it| it.deployed.as_ref()).into_iter().flat_map(|it| it.keys());
                let is_replaced = it.turn.work == TurnWork::Action
                    && it.turn.job != own.turn.job
                    && keys(holder).eq(keys(&known.settings.name));
                it.phase(known, holder) == TurnPhase::Failed && (it.absent_since.is_some() || !is_replaced)
            })
        };
        let name = &known.settings.name;
        let state = match (own.turn.phase, self.stop(known, facts, (name, false), own.turn.job)) {
            (TurnPhase::Failed, _) if !own.is_action() => ResultState::Blocked,
            (TurnPhase::Failed, _) if self.follow_up(known, facts, own).is_none() => {
                let failure = own.failure.as_deref().unwrap_or_default();
                // The result already names the release and the handler.
                let action = failure.split_once(": ").and_then(|(_release, reason)| failed_action(reason));
                let failure = action.map_or(failure, |(_, error)| error);
                let text = format!("{failure}. {}", self.repair(known, facts, name, TurnWork::Action));
                return Some(ValueResult::new(ResultState::Failed, &text));
            }
            (TurnPhase::Waiting, Some(Obstacle::Failed(holder))) if stays_failed(&holder) => ResultState::Blocked,
            (TurnPhase::Waiting, Some(Obstacle::Worse(_))) if self.stuck.is_reported() => ResultState::Blocked,
            _ => ResultState::Pending,
        };
        Some(ValueResult::new(state, &self.own_activity(known, facts, true)))
    }

    pub(super) fn news(&self, known: &Known, facts: &Facts<'_>) -> TurnNews {
        let holders = self.registry.iter().map(|(name, it)| (name.clone(), self.holder_status(known, facts, name, it)));
        let stuck = self.waiting(known).filter(|(name, _)| known.work(name).is_some_and(|report| report.is_stuck));
        let stuck = stuck.map(|(name, turn)| (name.clone(), self.plain_status(known, name, turn.phase, turn.work)));
        TurnNews {
            job: self.may_work().filter(|(work, _)| *work == TurnWork::Action).map(|(_, job)| job),
            done: self.done.calls.clone(),
            is_view_frozen: self.is_view_frozen(),
            result: self.action_result(known, facts),
            holders: holders.chain(stuck).collect(),
        }
    }
}
