//! This node's own turn, from the queue to its end.
//!
//! Until the work begins, the node gives the turn back whenever it is no longer safe or wanted. From then on it keeps the
//! turn until it is healthy and published again. New work of the same kind repairs a failed turn without queueing.

use std::collections::BTreeSet;
use std::time::Duration;

use super::claim::Claim;
use super::policy::{self, Obstacle};
use super::{Facts, OwnApp, Turns};
use crate::cluster::known::Known;
use crate::config::Spoken;
use crate::node::boundary::Notice;
use crate::protocol::node_state::{AppState, ShortDigest};
use crate::protocol::turn::{HeldTurn, Turn};
use crate::publisher::governor::Gate;
use crate::types::name::{AppName, NodeName};
use crate::types::status::{TurnPhase, TurnWork};
use crate::types::time::Instant;

/// Nodes that ask together have heard of each other after this time. Each place in the queue waits as long again, so the
/// first one usually claims alone, and one that cannot claim delays the others only briefly.
const QUEUE_STEP: Duration = Duration::from_secs(1);
/// A claim is withdrawn if it has not succeeded within this time.
const CLAIM_TIMEOUT: Duration = Duration::from_secs(10);
/// Added to the wait for visitors, for resolvers that round the TTL and for requests in flight.
const DRAIN_MARGIN: Duration = Duration::from_secs(2);
/// The pause after a drain that did not finish. It doubles each time, because each attempt changes DNS twice.
const FIRST_DRAIN_PAUSE: Duration = Duration::from_secs(30);
const MAX_DRAIN_PAUSE: Duration = Duration::from_secs(600);

/// Work that wants a turn.
pub(super) type Job = (TurnWork, ShortDigest);

#[derive(Debug)]
pub(super) struct Own {
    pub(super) turn: Turn,
    pub(super) failure: Option<String>,
    pub(super) caller: Option<u64>,
    machine_boot: String,
    /// When the phase began.
    pub(super) since: Instant,
    /// Since when the condition for the next phase has held.
    pub(super) steady_since: Option<Instant>,
    pub(super) claim: Claim,
    /// The applications that must leave DNS and the proxies' files before the work.
    must_leave: BTreeSet<AppName>,
    /// Whether any work has begun in this turn, and whether that of this phase has.
    has_worked: bool,
    pub(super) is_started: bool,
    /// The pause before the next claim, after drains that did not finish.
    pub(super) drain_pause: Duration,
}

impl Own {
    fn new(known: &Known, turn: Turn) -> Self {
        Self {
            turn,
            failure: None,
            caller: None,
            machine_boot: known.settings.machine_boot.clone(),
            since: known.seen.at,
            steady_since: None,
            claim: Claim::default(),
            must_leave: BTreeSet::new(),
            has_worked: false,
            is_started: false,
            drain_pause: Duration::ZERO,
        }
    }

    /// Continues a turn after a restart of the daemon.
    pub(super) fn resume(known: &Known, HeldTurn { turn, failure, caller, machine_boot }: HeldTurn) -> Self {
        let has_rebooted = machine_boot != known.settings.machine_boot;
        let mut own = Self {
            failure,
            caller,
            has_worked: true,
            is_started: turn.phase == TurnPhase::Working,
            ..Self::new(known, turn)
        };
        match (turn.phase, turn.work, has_rebooted) {
            (TurnPhase::Draining, ..) => own.abandon_repair(known),
            // The handler runs again, and asks for the turn if its action has not succeeded.
            (TurnPhase::Working, TurnWork::Action, _) | (TurnPhase::Working, TurnWork::Reboot, true) => {
                own.enter(known, TurnPhase::Recovering);
            }
            (TurnPhase::Working, TurnWork::Command, true) => {
                own.fail(known, "the server rebooted during the command".into());
            }
            _ => {}
        }
        own
    }

    /// The turn for the disk. Before its work it is not stored, so a restart gives it back.
    pub(super) fn stored(&self) -> Option<HeldTurn> {
        let Self { turn, failure, caller, machine_boot, .. } = self;
        (turn.phase.is_open() && self.has_worked || turn.phase == TurnPhase::Working).then(|| HeldTurn {
            turn: *turn,
            failure: failure.clone(),
            caller: *caller,
            machine_boot: machine_boot.clone(),
        })
    }

    pub(super) fn enter(&mut self, known: &Known, phase: TurnPhase) {
        (self.turn.phase, self.since, self.steady_since, self.claim) = (phase, known.seen.at, None, Claim::default());
        self.is_started = false;
    }

    pub(super) fn fail(&mut self, known: &Known, reason: String) {
        self.enter(known, TurnPhase::Failed);
        (self.turn.has_failed, self.failure) = (true, Some(reason));
    }

    pub(super) const fn start_work(&mut self) {
        (self.has_worked, self.is_started) = (true, true);
    }

    /// Takes back [`Self::start_work`], because the command was not started after all.
    pub(super) const fn cancel_work(&mut self) {
        (self.has_worked, self.is_started) = (self.turn.has_failed, false);
    }

    /// Returns to the phase that a repair has interrupted.
    fn abandon_repair(&mut self, known: &Known) {
        self.enter(known, if self.turn.has_failed { TurnPhase::Failed } else { TurnPhase::Recovering });
    }

    /// Records whether the condition for the next phase holds, and returns whether it has for `time`.
    fn has_held(&mut self, known: &Known, holds: bool, time: Duration) -> bool {
        self.steady_since = holds.then(|| self.steady_since.unwrap_or(known.seen.at));
        self.steady_since.is_some_and(|since| known.seen.at.since(since) >= time)
    }

    const fn job(&self) -> Job {
        (self.turn.work, self.turn.job)
    }

    /// Whether this node is neither in DNS nor in a file with the applications that must leave.
    pub(super) fn is_out(&self, known: &Known, facts: &Facts<'_>) -> bool {
        let is_out = |app: &AppName| {
            !is_wanted(known, facts, app) && facts.apps.get(app).is_none_or(|it| !it.listing.is_possible)
        };
        self.must_leave.iter().all(is_out)
    }

    /// How long visitors may still come once this node is out.
    pub(super) fn visitors_stay(&self, known: &Known, facts: &Facts<'_>) -> Duration {
        let handled = self.must_leave.iter().filter_map(|app| facts.apps.get(app)).filter(|it| it.listing.is_handled);
        handled.map(|app| known.settings.turns.drain.wait_for(app.listing.ttl) + DRAIN_MARGIN).max().unwrap_or_default()
    }
}

/// Whether the daemon is about to end. It would not see new work through, so it asks for no turn.
fn is_ending(known: &Known) -> bool {
    known.is_leaving || known.is_stopping(&known.settings.name)
}

/// Whether the published set of `app` has this node.
fn is_wanted(known: &Known, facts: &Facts<'_>, app: &AppName) -> bool {
    facts.governor.published(app).any(|member| *member == known.settings.name)
}

/// Whether another server has `app`. The only server of an application stays published.
fn can_leave(known: &Known, facts: &Facts<'_>, app: &AppName) -> bool {
    policy::other_servers(known, facts, &known.settings.name, app) > 0
}

/// This node's applications that may be serving visitors, or would when needed.
fn serving<'a>(known: &Known, facts: &Facts<'a>) -> Vec<&'a AppName> {
    let announced = policy::serving(known, &known.settings.name);
    let working = facts.apps.iter().filter(|(_, app)| app.state != AppState::Down).map(|(name, _)| *name);
    working.filter(|app| announced.contains(app) || is_wanted(known, facts, app)).collect()
}

/// This node's applications that have to be healthy at the end of a turn: those that no operator has taken out,
/// except replicas.
fn judged<'a>(known: &Known, facts: &'a Facts<'_>) -> impl Iterator<Item = (&'a AppName, &'a OwnApp)> {
    facts.apps.iter().map(|(name, app)| (*name, app)).filter(|(name, app)| {
        let is_replica =
            app.state == AppState::Down && facts.governor.follows_primary(name) && can_leave(known, facts, name);
        !is_replica && !known.settings.maintained.contains_key(*name)
    })
}

impl Turns {
    /// The work that wants a turn: an action, or else a command.
    fn wanted(&self, facts: &Facts<'_>, is_action: bool) -> Option<Job> {
        if is_action {
            facts.rolling.is_wanted.then_some((TurnWork::Action, facts.rolling.job))
        } else {
            self.caller_job()
        }
    }

    /// Why this node's turn cannot proceed to its work.
    pub(super) fn own_obstacle(&self, known: &Known, facts: &Facts<'_>, own: &Own) -> Option<Obstacle> {
        let name = &known.settings.name;
        if matches!(own.turn.phase, TurnPhase::Waiting | TurnPhase::Claiming) {
            return self.obstacle(known, facts, name, own.job(), &serving(known, facts));
        }
        let failed = self.failed_rival(known, name).filter(|_| !own.has_worked);
        failed.or_else(|| self.danger(known, facts, name, own.turn.work, &own.must_leave.iter().collect::<Vec<_>>()))
    }

    /// Moves this node's turn by at most one phase, so that the facts for the next one include its effects.
    pub(super) fn advance_own(&mut self, known: &Known, facts: &Facts<'_>) {
        let before = self.own.as_ref().map(|own| own.turn.phase);
        self.own = match self.own.take() {
            Some(own) if own.turn.phase != TurnPhase::Done => self.step(known, facts, own),
            // The next turn must not be taken for the previous one, whose end is not announced yet.
            done if self.own_turn().is_some() => done,
            done => self.enqueue(known, facts).or_else(|| done.filter(|own| is_job_pending(known, own.turn.job))),
        };
        let after = self.own.as_ref().map(|own| own.turn.phase);
        if after != before {
            self.out.notice(Notice::Turn { phase: after, failure: self.failure().map(str::to_owned) });
        }
    }

    fn enqueue(&self, known: &Known, facts: &Facts<'_>) -> Option<Own> {
        let (work, job) =
            self.wanted(facts, true).or_else(|| self.wanted(facts, false)).filter(|_| !is_ending(known))?;
        Some(Own::new(
            known,
            Turn { work, job, phase: TurnPhase::Waiting, ticket: next_ticket(known), has_failed: false },
        ))
    }

    fn step(&mut self, known: &Known, facts: &Facts<'_>, mut own: Own) -> Option<Own> {
        let wanted = self.wanted(facts, own.turn.work == TurnWork::Action).filter(|_| !is_ending(known));
        match (own.turn.phase, wanted) {
            (TurnPhase::Working, _) if own.is_started => self.await_work(known, facts, &mut own),
            (TurnPhase::Recovering | TurnPhase::Failed, Some(job)) => {
                (own.turn.work, own.turn.job) = job;
                self.begin_drain(known, facts, &mut own);
            }
            (TurnPhase::Recovering, None) => recover(known, facts, &mut own),
            (TurnPhase::Returning, _) => self.return_to_service(known, facts, &mut own),
            (TurnPhase::Failed | TurnPhase::Done, _) => {}
            // The work is no longer wanted, or has changed. Another job has to queue, as it must be tried alone.
            (_, wanted) if wanted != Some(own.job()) && own.has_worked => own.abandon_repair(known),
            (_, wanted) if wanted != Some(own.job()) => return None,
            // An action needs less than a command, so it must not wait behind one.
            (TurnPhase::Waiting, _) if own.turn.work != TurnWork::Action && facts.rolling.is_wanted => return None,
            (TurnPhase::Waiting, _) => {
                let is_free = own.since + own.drain_pause <= known.seen.at
                    && self.is_disk_current()
                    && self.own_obstacle(known, facts, &own).is_none();
                if own.has_held(known, is_free, QUEUE_STEP * (1 + place_in_queue(known, own.turn.ticket))) {
                    own.enter(known, TurnPhase::Claiming);
                }
            }
            (TurnPhase::Claiming, _) => {
                if self.own_obstacle(known, facts, &own).is_some() {
                    own.enter(known, TurnPhase::Waiting);
                } else if self.advance_claim(known, facts, &mut own.claim) {
                    self.begin_drain(known, facts, &mut own);
                } else if known.seen.at.since(own.since) >= CLAIM_TIMEOUT {
                    requeue(known, &mut own);
                }
            }
            (TurnPhase::Draining | TurnPhase::Working, _) => self.drain(known, facts, &mut own),
        }
        Some(own)
    }

    fn begin_drain(&self, known: &Known, facts: &Facts<'_>, own: &mut Own) {
        own.must_leave =
            serving(known, facts).into_iter().filter(|app| can_leave(known, facts, app)).cloned().collect();
        own.caller = self.caller_id().filter(|_| own.turn.work != TurnWork::Action);
        own.enter(known, TurnPhase::Draining);
    }

    /// Adds the other applications that matter: they are published after all, are still in DNS, or have recovered while no
    /// other server is healthy.
    fn update_must_leave(&self, known: &Known, facts: &Facts<'_>, own: &mut Own) {
        for (app, state) in
            facts.apps.iter().filter(|(app, it)| it.state != AppState::Down && can_leave(known, facts, app))
        {
            let is_last = !own.has_worked
                && !known.settings.maintained.contains_key(*app)
                && self.healthy_others(known, &known.settings.name, app) == 0;
            if is_last || is_wanted(known, facts, app) || state.listing.is_listed {
                own.must_leave.insert((*app).clone());
            }
        }
    }

    /// Waits until the visitors are gone. The conditions are checked until the work has started.
    fn drain(&self, known: &Known, facts: &Facts<'_>, own: &mut Own) {
        self.update_must_leave(known, facts, own);
        let obstacle = self.own_obstacle(known, facts, own);
        let is_out = obstacle.is_none() && own.is_out(known, facts);
        // Work that does not start, for example because the disk is full, must not block the other servers either.
        let is_stuck = !is_out || own.turn.phase == TurnPhase::Working;
        let is_late = is_stuck && known.seen.at.since(own.since) >= known.settings.turns.drain.timeout;
        // An election is no reason to start over.
        if !own.has_worked && (is_late || obstacle.is_some_and(|it| it != Obstacle::NoLeader)) {
            own.drain_pause =
                if is_late { (own.drain_pause * 2).clamp(FIRST_DRAIN_PAUSE, MAX_DRAIN_PAUSE) } else { Duration::ZERO };
            requeue(known, own);
        } else if own.turn.phase == TurnPhase::Working {
            if !is_out {
                own.enter(known, TurnPhase::Draining);
            }
        } else if own.has_held(known, is_out, own.visitors_stay(known, facts)) {
            own.machine_boot.clone_from(&known.settings.machine_boot);
            own.enter(known, TurnPhase::Working);
        }
    }

    /// Whether the work may start: the disk has the turn, so no restart can lose it.
    pub(super) fn may_work(&self) -> Option<Job> {
        let own = self.own.as_ref().filter(|own| own.turn.phase == TurnPhase::Working)?;
        (self.durable.own == own.stored()).then(|| own.job())
    }

    /// A handler has begun a run that may use the turn.
    pub(crate) fn on_action_started(&mut self) {
        self.own.iter_mut().for_each(Own::start_work);
    }

    fn await_work(&self, known: &Known, facts: &Facts<'_>, own: &mut Own) {
        let limit = known.settings.turns.reboot_within;
        match own.turn.work {
            TurnWork::Action if facts.rolling.is_running || self.wanted(facts, true) == Some(own.job()) => {}
            TurnWork::Action => own.enter(known, TurnPhase::Recovering),
            _ if self.caller_id().is_some_and(|caller| own.caller == Some(caller)) => own.since = known.seen.at,
            TurnWork::Command => own.fail(known, "`picored maintenance run` ended without a result".into()),
            TurnWork::Reboot if known.seen.at.since(own.since) >= limit => {
                own.fail(known, format!("the server has not rebooted within {}", Spoken(limit)));
            }
            TurnWork::Reboot => {}
        }
    }

    /// Ends the turn when each application is published again, or on standby.
    fn return_to_service(&mut self, known: &Known, facts: &Facts<'_>, own: &mut Own) {
        let name = &known.settings.name;
        let seen = |app: &AppName| known.view.members().get(name).and_then(|member| member.apps.get(app));
        let is_back = |(app, own): (&AppName, &OwnApp)| {
            let is_up = seen(app).is_some_and(|it| it.up && it.state == AppState::Up);
            let is_held = facts.governor.delays(app).any(|it| it == (name, Gate::Flap));
            let is_published = is_wanted(known, facts, app) && own.listing.is_complete;
            let has_no_address = seen(app).is_some_and(|it| it.publish.is_empty());
            is_up && !is_held && (is_published || has_no_address || facts.governor.is_standby(app, name))
        };
        let has_failed = |(app, own): &(&AppName, &OwnApp)| {
            own.state == AppState::Down || seen(app).is_some_and(|it| it.observed.is_some())
        };
        if let Some((app, own_app)) = judged(known, facts).find(has_failed) {
            let reason = known.check_failure(app, name).unwrap_or(&own_app.reason);
            own.fail(known, format!("{app} failed when it was to be published again: {reason}"));
        } else if facts.leader.is_some() && judged(known, facts).all(is_back) {
            self.succeeded = own.caller.or(self.succeeded);
            own.enter(known, TurnPhase::Done);
            (own.turn.has_failed, own.failure) = (false, None);
        }
    }

    /// Ends a turn that has failed, or whose node is not published again.
    pub(crate) fn free(&mut self, known: &Known, facts: &Facts<'_>) {
        if self.own.take_if(|own| matches!(own.turn.phase, TurnPhase::Failed | TurnPhase::Returning)).is_some() {
            self.out.notice(Notice::Turn { phase: None, failure: None });
            self.advance(known, facts);
        }
    }
}

/// Waits until the checks have been good for long enough.
fn recover(known: &Known, facts: &Facts<'_>, own: &mut Own) {
    let (rules, is_action) = (&known.settings.turns, own.turn.work == TurnWork::Action);
    let bad = judged(known, facts).find(|(_, app)| !app.is_good);
    if let Some(failure) = facts.rolling.failure.as_ref().filter(|_| is_action) {
        own.fail(known, failure.clone());
    } else if let Some((name, app)) = bad.filter(|_| known.seen.at.since(own.since) >= rules.recover_within) {
        let reason = if app.reason.is_empty() { "it was not checked" } else { &app.reason };
        own.fail(known, format!("{name} is not healthy after {}: {reason}", Spoken(rules.recover_within)));
    } else if own.has_held(known, bad.is_none(), rules.healthy_for) && (facts.rolling.is_settled || !is_action) {
        own.enter(known, TurnPhase::Returning);
    }
}

/// Gives the turn back, and goes to the end of the queue.
fn requeue(known: &Known, own: &mut Own) {
    own.enter(known, TurnPhase::Waiting);
    own.turn.ticket = next_ticket(known);
}

/// The other running members that wait, each as its place in the queue.
fn queue(known: &Known) -> impl Iterator<Item = (u16, &NodeName)> {
    let others = known.view.members().iter().filter(|(name, it)| **name != known.settings.name && it.state.is_active());
    others.filter_map(|(name, _)| Some((known.turn(name).filter(|it| it.phase == TurnPhase::Waiting)?.ticket, name)))
}

fn next_ticket(known: &Known) -> u16 {
    queue(known).map(|(ticket, _)| ticket.saturating_add(1)).max().unwrap_or_default()
}

fn place_in_queue(known: &Known, ticket: u16) -> u32 {
    queue(known).filter(|place| *place < (ticket, &known.settings.name)).count() as u32
}

/// Whether other members still wait to do this job, and might do it together.
fn is_job_pending(known: &Known, job: ShortDigest) -> bool {
    let is_pending = |name| known.turn(name).is_some_and(|it| it.job == job && it.phase != TurnPhase::Done);
    known.settings.turns.together_ratio > 0.0
        && known.view.members().iter().any(|(name, it)| it.state.is_active() && is_pending(name))
}
