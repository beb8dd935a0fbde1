//! Work stops when a server that has done it gets worse than those that have not.
//!
//! Some releases fail only under traffic, so a node watches itself for a while after its turn. While it is worse, no other
//! node begins the same work. One short failure may be chance, and the work goes on after it. A lasting or repeated one
//! fails the turn after all, unless no other node wants that work: it is then an ordinary outage.

use std::time::Duration;

use super::own::Own;
use super::recovery::{MAX_RELAPSES, is_shared, judged};
use super::{Facts, Turns, queue, releases};
use crate::cluster::known::Known;
use crate::governor::Gate;
use crate::protocol::node_state::{AppState, ShortDigest};
use crate::protocol::turn::Watched;
use crate::types::ablation::Safeguard;
use crate::types::name::NodeName;
use crate::types::time::Instant;

/// A node is watched for as long as the next drain takes, and this time more.
const WATCH_TIME: Duration = Duration::from_secs(600);

#[derive(Debug)]
pub(super) struct Watch {
    pub(super) watched: Watched,
    until: Instant,
    /// Whether an application has failed, and has not had visitors again yet.
    pub(super) is_worse: bool,
    /// Whether another node has wanted the same work while this one was worse.
    pub(super) has_stopped_work: bool,
    /// Since when an application has failed on this node alone.
    failed_since: Option<Instant>,
    /// Whether that application was published at the last look.
    was_published: bool,
    /// How often DNS has removed this node for such a failure.
    removals: u8,
}

impl Watch {
    pub(super) fn new(now: Instant, watched: Watched) -> Self {
        let until = now + WATCH_TIME;
        Self {
            watched,
            until,
            is_worse: false,
            has_stopped_work: false,
            failed_since: None,
            was_published: false,
            removals: 0,
        }
    }

    /// Begins at the end of the turn `own`.
    pub(super) fn begin(known: &Known, facts: &Facts<'_>, own: &Own) -> Option<Self> {
        let baseline = own.baseline.iter().chain(facts.healthy()).cloned().collect();
        let watched = Watched { work: own.turn.work, job: own.turn.job, release: own.release.clone(), baseline };
        let drains = facts.apps.values().filter_map(|app| Some(app.listing?.cache_time(known.settings.turns.drain)));
        let watch = Self::new(known.seen.at + drains.max().unwrap_or_default(), watched);
        known.safeguards.has(Safeguard::TurnWatch).then_some(watch)
    }

    /// Follows the applications, and returns why the work has failed if it has.
    fn update(&mut self, known: &Known, facts: &Facts<'_>) -> Option<String> {
        let (now, own) = (known.seen.at, &known.settings.name);
        let apps = || judged(known, facts).filter(|(name, _)| self.watched.baseline.contains(*name));
        // After a restart, the applications have to pass their checks first.
        self.is_worse = apps().any(|(name, app)| {
            let is_held_out = facts.governor.delays(name).any(|it| it == (own, Gate::Flap));
            app.has_failed() || is_held_out || app.is_checked && app.state == AppState::Unknown
        });
        self.has_stopped_work = self.is_worse && (self.has_stopped_work || queue::is_pending(known, self.watched.job));
        // A node that is cut off cannot compare itself with the others.
        let failed = apps().find(|(name, app)| app.has_failed() && !is_shared(known, facts, name));
        let failed = failed.filter(|_| known.sees_majority());
        self.failed_since = failed.map(|_| self.failed_since.unwrap_or(now));
        let is_published = failed.map_or_else(|| apps().all(|(_, app)| app.is_published), |(_, app)| app.is_published);
        if std::mem::replace(&mut self.was_published, is_published) && !is_published && failed.is_some() {
            self.removals = self.removals.saturating_add(1);
        }
        let ((name, app), since) = failed.zip(self.failed_since).filter(|_| self.has_stopped_work)?;
        if self.removals >= MAX_RELAPSES {
            Some(format!("{name} has failed repeatedly since it had visitors again: {}", app.reason))
        } else {
            (now.since(since) >= known.settings.turns.recover_within + app.verdict_delay)
                .then(|| format!("{name} has stayed down after the turn: {}", app.reason))
        }
    }
}

/// The members that are watched after this work, each with whether it has got worse or has died.
fn watched(known: &Known, job: ShortDigest) -> impl Iterator<Item = (&NodeName, bool)> {
    known.view.members().iter().filter_map(move |(name, member)| {
        let has_failed = member.presence.has_failed();
        if !member.presence.is_member() && !has_failed {
            return None;
        }

        let report = known.work(name)?;
        (report.watched == Some(job)).then_some((name, report.is_worse || has_failed))
    })
}

pub(super) fn is_watched_elsewhere(known: &Known, job: ShortDigest) -> bool {
    watched(known, job).any(|(name, _)| *name != known.settings.name)
}

/// A member that keeps `member` from doing this work. Nothing is saved by stopping one that has just done it too. Nor
/// does a dead member with `leave_on_stop` stop a newcomer from getting the release that all others have.
pub(super) fn worse<'a>(
    known: &'a Known,
    facts: &Facts<'_>,
    member: &NodeName,
    job: ShortDigest,
) -> Option<&'a NodeName> {
    let has_done_it = known.work(member).is_some_and(|report| report.watched == Some(job));
    let is_catching_up = || known.work(member).is_some_and(|it| it.is_pending) && releases::is_rolled_out(known, facts);
    let is_excused = |name: &NodeName| known.is_transient(name) && !known.is_running(name) && is_catching_up();
    watched(known, job).find(|(name, is_worse)| *is_worse && !has_done_it && !is_excused(name)).map(|(name, _)| name)
}

impl Turns {
    pub(super) fn advance_watch(&mut self, known: &Known, facts: &Facts<'_>) {
        let is_in_turn = self.is_open();
        let Some(watch) = self.watch.as_mut() else { return };
        if let Some(reason) = watch.update(known, facts).filter(|_| !is_in_turn) {
            let Watched { work, job, release, baseline } = watch.watched.clone();
            self.own = Some(Own { baseline, ..Own::failed(known, (work, job), release, &reason) });
            self.watch = None;
        } else if watch.until <= known.seen.at && !watch.has_stopped_work {
            self.watch = None;
        }
    }
}
