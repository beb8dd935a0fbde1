//! The drain before the work: the node leaves DNS and the proxies' files, and waits until no resolver can have its
//! addresses. It gives up if the site turns out to need it.

use std::collections::BTreeSet;
use std::time::Duration;

use super::own::Own;
use super::phases::give_back;
use super::policy::{self, Obstacle};
use super::{Facts, OwnApp, Turns, watch};
use crate::cluster::known::Known;
use crate::protocol::node_state::AppState;
use crate::types::name::AppName;
use crate::types::status::TurnPhase;
use crate::types::time::Instant;

/// Added to the wait for visitors, for resolvers that round the TTL and for requests in flight.
pub(super) const MARGIN: Duration = Duration::from_secs(2);
/// The first and the longest pause after a drain that was given up. It doubles, because each attempt changes DNS twice.
const PAUSES: (Duration, Duration) = (Duration::from_secs(30), Duration::from_secs(600));
/// The same after an obstacle whose end the node sees.
const OBSTACLE_PAUSES: (Duration, Duration) = (Duration::from_secs(2), Duration::from_secs(600));
/// A published application counts as stalled, and not as broken, for `recover_within` and at least this long.
const MIN_STALL: Duration = Duration::from_secs(30);

#[derive(Debug, Default)]
pub(super) struct Draining {
    /// The applications that must leave DNS before the work.
    must_leave: BTreeSet<AppName>,
    /// The applications that were healthy at some time in the queue.
    pub(super) healthy_since_order: BTreeSet<AppName>,
    /// How many drains in a row were given up, and why the last one was.
    pub(super) failures: u32,
    pub(super) failure: String,
    pub(super) retry_at: Instant,
}

/// Whether another server has `app`. The only server of an application stays published.
pub(super) fn can_leave(known: &Known, facts: &Facts<'_>, app: &AppName) -> bool {
    policy::other_servers(known, facts, &known.settings.name, app) > 0
}

/// Whether visitors have nothing to lose here.
fn is_broken(known: &Known, app: &OwnApp<'_>) -> bool {
    let stall = known.settings.turns.recover_within.max(MIN_STALL);
    let may_be_stalled = app.is_published && known.seen.at.since(app.passed_at.unwrap_or(known.started)) < stall;
    app.state == AppState::Down && !may_be_stalled
}

/// This node's applications that may be serving visitors, or would when needed.
///
/// That includes those that have failed everywhere since the work was ordered. Such work is no repair, and no check could
/// judge it before it had reached all servers.
pub(super) fn serving<'a>(known: &Known, facts: &Facts<'a>, own: &Own) -> Vec<&'a AppName> {
    let announced = policy::serving(known, &known.settings.name);
    let serves = |(name, app): &(&&AppName, &OwnApp<'_>)| match is_broken(known, app) {
        true => {
            own.drain.healthy_since_order.contains(**name) && !policy::others_with(known, name).any(|(_, it)| it.up)
        }
        false => app.is_published || announced.contains(name),
    };
    facts.apps.iter().filter(serves).map(|(name, _)| *name).collect()
}

pub(super) fn begin(known: &Known, facts: &Facts<'_>, own: &mut Own) {
    let leaving = serving(known, facts, own).into_iter().filter(|app| can_leave(known, facts, app));
    own.drain.must_leave = leaving.cloned().collect();
    own.enter(known, TurnPhase::Draining);
}

impl Own {
    /// When the last visitors are gone. `None` while DNS or a file has an application that must leave.
    pub(super) fn drained_at(&self, known: &Known, facts: &Facts<'_>) -> Option<Instant> {
        let is_watched = watch::is_watched_elsewhere(known, self.turn.job);
        let mut end = self.since;
        for (name, app) in &facts.apps {
            let (listing, must_leave) = (app.listing?, self.drain.must_leave.contains(*name));
            match listing.cached_until.filter(|_| !app.is_published) {
                None if must_leave => return None,
                Some(until) if listing.is_handled => end = end.max(until + MARGIN),
                _ => {}
            }
            // The previous server's visitors test the work meanwhile, even if this server had none.
            if must_leave && is_watched {
                end = end.max(self.since + listing.cache_time(known.settings.turns.drain) + MARGIN);
            }
        }
        Some(end)
    }

    fn give_up_drain(&mut self, known: &Known, reason: String, (first, max): (Duration, Duration)) {
        let pause = first.saturating_mul(2_u32.saturating_pow(self.drain.failures)).min(max);
        (self.drain.failure, self.drain.retry_at) = (reason, known.seen.at + pause);
        self.drain.failures += 1;
        give_back(known, self);
    }
}

impl Turns {
    /// Why a drain that has begun must not lead to the work.
    pub(super) fn drain_obstacle(&self, known: &Known, facts: &Facts<'_>, own: &Own) -> Option<Obstacle> {
        let (name, apps) = (&known.settings.name, Vec::from_iter(&own.drain.must_leave));
        self.stop(known, facts, (name, own.turn.has_failed), own.turn.job)
            .or_else(|| self.danger(known, facts, name, own.turn.work, &apps))
    }

    /// Adds the other applications that matter: they are published after all, are still in DNS, or have recovered while no
    /// other server is healthy.
    fn update_must_leave(&self, known: &Known, facts: &Facts<'_>, own: &mut Own) {
        for (name, app) in facts.apps.iter().filter(|(_, app)| app.state != AppState::Down) {
            let is_last =
                || !known.maintained.contains_key(*name) && self.healthy_others(known, &known.settings.name, name) == 0;
            if can_leave(known, facts, name)
                && (app.is_published || app.listing.is_some_and(|it| it.is_listed) || is_last())
            {
                own.drain.must_leave.insert((*name).clone());
            }
        }
    }

    /// Waits until the visitors are gone. The conditions are checked until the work has started.
    pub(super) fn drain(&self, known: &Known, facts: &Facts<'_>, own: &mut Own) {
        self.update_must_leave(known, facts, own);
        let obstacle = self.drain_obstacle(known, facts, own);
        let drained_at = own.drained_at(known, facts).filter(|_| obstacle.is_none());
        // Work that does not start, for example because the disk is full, must not block the other servers either.
        let is_working = own.turn.phase == TurnPhase::Working;
        let is_late = own.has_held(known, drained_at.is_none() || is_working, known.settings.turns.drain.timeout);
        if obstacle.as_ref().is_some_and(|it| is_late || *it != Obstacle::NoLeader) {
            // An election is no reason to start over.
            own.give_up_drain(known, "the site could not do without it".into(), OBSTACLE_PAUSES);
        } else if is_late && is_working {
            own.give_up_drain(known, "its work did not start".into(), PAUSES);
        } else if is_late {
            own.give_up_drain(known, "it could not leave DNS or a proxy's file".into(), PAUSES);
        } else if is_working && drained_at.is_none() {
            own.enter(known, TurnPhase::Draining);
        } else if !is_working && drained_at.is_some_and(|at| at <= known.seen.at) {
            own.machine_boot.clone_from(&known.settings.machine_boot);
            own.baseline.extend(facts.healthy().cloned());
            own.release = if own.is_action() { self.releases.describe(facts) } else { String::new() };
            own.enter(known, TurnPhase::Working);
        }
    }
}
