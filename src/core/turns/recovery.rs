//! Judges a turn after its work. Checks fail it only for what it has made worse, by the same health that DNS uses.
//!
//! So only the applications of the baseline count, single failed checks do not, and neither does a failure that the other
//! servers share. `watch` goes on judging when the node has visitors again.

use std::time::Duration;

use super::own::Own;
use super::watch::Watch;
use super::{Facts, OwnApp, Turns, drain, policy};
use crate::boundary::effect::Effect;
use crate::cluster::known::Known;
use crate::config::Spoken;
use crate::governor::Gate;
use crate::protocol::node_state::AppState;
use crate::types::name::AppName;
use crate::types::status::TurnPhase;
use crate::types::time::Instant;

/// An application whose result is awaited is checked at least this often, whatever its `interval`.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// The work has failed if its applications fail this often after they had recovered.
pub(super) const MAX_RELAPSES: u8 = 2;

#[derive(Debug, Default)]
pub(super) struct Recovery {
    check_at: Instant,
    /// When the other servers last shared this node's failure.
    shared_at: Instant,
    relapses: u8,
}

/// The applications that can count against a turn: those that no operator has taken out, except replicas.
pub(super) fn judged<'a>(known: &Known, facts: &'a Facts<'_>) -> impl Iterator<Item = (&'a AppName, &'a OwnApp<'a>)> {
    facts.apps.iter().map(|(name, app)| (*name, app)).filter(|(name, app)| {
        let is_replica =
            app.state == AppState::Down && facts.governor.follows_primary(name) && drain::can_leave(known, facts, name);
        !is_replica && !known.maintained.contains_key(*name)
    })
}

/// Whether the failure of `app` is not this node's own: it fails on all other servers too, or moves with the load.
pub(super) fn is_shared(known: &Known, facts: &Facts<'_>, app: &AppName) -> bool {
    let others = || policy::others_with(known, app).map(|(_, app)| app);
    others().any(policy::fails) && !others().any(|app| app.up)
        || facts.governor.has_shared_failure(app)
            && facts.governor.may_share_failure(known.seen.at, app, &known.settings.name)
}

impl Turns {
    /// Waits until the applications have been healthy for long enough.
    pub(super) fn recover(&mut self, known: &Known, facts: &Facts<'_>, own: &mut Own) {
        let (now, rules) = (known.seen.at, &known.settings.turns);
        let is_awaited = |app: &OwnApp<'_>| !app.is_healthy() || app.passed_at.is_none_or(|at| at < own.since);
        let mut awaited: Vec<_> = judged(known, facts).filter(|(_, app)| is_awaited(app)).collect();
        if own.recovery.check_at <= now && !awaited.is_empty() {
            own.recovery.check_at = now + CHECK_INTERVAL;
            self.out.push(Effect::CheckSoon(awaited.iter().map(|(name, _)| (*name).clone()).collect()));
        }
        awaited.retain(|(name, _)| own.baseline.contains(*name));
        let failed = || awaited.iter().filter(|(_, app)| app.has_failed());
        let worse = failed().find(|(name, _)| !is_shared(known, facts, name));
        if worse.is_none() && failed().next().is_some() {
            own.recovery.shared_at = now;
        }
        // No verdict is no failure. But a repair must restore what was broken, however long the others fail too.
        let is_excused = now.since(own.since) >= rules.recover_within
            && worse.is_none()
            && !own.turn.has_failed
            && awaited.iter().all(|(_, app)| app.has_failed() || !app.is_checked);
        let worse = worse.or_else(|| awaited.iter().find(|(_, app)| app.is_checked && app.state == AppState::Unknown));
        let waited = now.since(own.since.max(own.recovery.shared_at));
        if let Some((name, app)) = worse.filter(|(_, app)| waited >= rules.recover_within + app.verdict_delay) {
            own.fail(known, &format!("{name} is not healthy after {}: {}", Spoken(rules.recover_within), app.reason));
        } else if own.has_held(known, awaited.is_empty() || is_excused, rules.healthy_for) && !own.is_reordered {
            own.enter(known, TurnPhase::Returning);
        }
    }

    /// Ends the turn when each healthy application is published again, or on standby.
    pub(super) fn return_to_service(&mut self, known: &Known, facts: &Facts<'_>, own: &mut Own) {
        let name = &known.settings.name;
        let is_back = |(app, own): (&AppName, &OwnApp<'_>)| {
            let seen = known.view.members().get(name).and_then(|member| member.apps.get(app));
            let is_up = seen.is_some_and(|it| it.up && it.state == AppState::Up);
            let is_held = facts.governor.delays(app).any(|it| it == (name, Gate::Flap));
            let is_published = own.is_published && own.listing.is_some_and(|it| it.is_complete);
            let has_no_address = seen.is_some_and(|it| it.publish.is_empty());
            is_up && !is_held && (is_published || has_no_address || facts.governor.is_standby(app, name))
        };
        let is_worse = |(name, app): &(&AppName, &OwnApp<'_>)| {
            own.baseline.contains(*name) && app.has_failed() && !is_shared(known, facts, name)
        };
        let is_due = |(name, app): &(&AppName, &OwnApp<'_>)| {
            app.is_healthy() || app.is_checked && !app.has_failed() && own.baseline.contains(*name)
        };
        let worse = judged(known, facts).find(is_worse);
        if let Some((name, app)) = worse {
            own.recovery.relapses += 1;
            match own.recovery.relapses < MAX_RELAPSES {
                true => own.enter(known, TurnPhase::Recovering),
                false => own.fail(known, &format!("{name} fails whenever it is to be published: {}", app.reason)),
            }
        } else if facts.leader.is_some() && judged(known, facts).filter(is_due).all(is_back) {
            self.succeeded = own.caller.or(self.succeeded);
            self.watch = Watch::begin(known, facts, own);
            if own.is_action() {
                self.done.end_turn(known.seen.at);
            }
            own.enter(known, TurnPhase::Done);
            (own.turn.has_failed, own.failure) = (false, None);
        }
    }
}
