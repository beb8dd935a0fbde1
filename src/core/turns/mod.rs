//! Turns: maintenance for one node at a time, and only while the site can do without that node.
//!
//! A node gossips its own turn in its node state. Every node records the open turns on its disk (`registry`), and only a
//! later node state of the holder, or an operator's `forget`, removes a record. So no turn ends by time, by an election or
//! by a restart.
//!
//! A node starts its work only after the leader has granted the turn (`policy`), and a majority of the voters has recorded
//! it and then reported no rival (`claim`). Any two majorities share a voter, so the later of two claims sees the earlier
//! one, whoever leads. `phases` leads the turn from there to its end.
//!
//! | rule | modules |
//! |---|---|
//! | Success and failure belong to the work, not to a disk. | `done`, `releases`, `registry`, `arrival` |
//! | Work stops when a server that has done it gets worse. | `watch`, `queue` |
//! | Checks fail a turn only for what it made worse. | `recovery` |
//! | A server that is held back is a standby. | `standby` |
//! | Work waits until no resolver has the server. | `drain` |
//! | No phase is silent for ever. | `stuck` |

mod arrival;
mod claim;
mod command;
mod done;
mod drain;
mod own;
mod phases;
mod policy;
mod queue;
mod recovery;
mod registry;
mod releases;
mod standby;
mod status;
mod stuck;
mod watch;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use rand::rngs::StdRng;

use crate::boundary::Output;
use crate::boundary::effect::{Effect, Listing, Outbox, Rolling, TurnNews};
use crate::cluster::known::Known;
use crate::governor::Governor;
use crate::protocol::drill::StoredDrill;
use crate::protocol::node_state::{AppState, NodeState, Version};
use crate::protocol::turn::{StoredTurns, Turn, WorkReport};
use crate::protocol::values::Store;
use crate::types::name::{AppName, NodeName};
use crate::types::status::TurnPhase;
use crate::types::time::Instant;

pub use self::command::TurnRequest;

/// How often a turn in progress is advanced if nothing else happens.
const TICK: Duration = Duration::from_millis(250);
/// The pause before a failed write to the disk is repeated.
const DISK_RETRY: Duration = Duration::from_secs(5);

/// The inputs that turns need from the other owners.
pub(crate) struct Facts<'a> {
    /// The leader, if a majority follows it.
    pub(crate) leader: Option<&'a NodeName>,
    /// The voters that count for the majority.
    pub(crate) voters: BTreeSet<&'a NodeName>,
    /// Members that this node has not seen since it started.
    pub(crate) unseen: BTreeSet<&'a NodeName>,
    /// Whether the cluster has two members and the other one is not seen.
    pub(crate) is_one_of_two: bool,
    pub(crate) governor: &'a Governor,
    /// Whether no change of the published sets is about to be decided.
    pub(crate) is_stable: bool,
    pub(crate) rolling: Rolling,
    pub(crate) values: &'a Store,
    /// Whether the values are on the disk, and no newer ones are about to arrive.
    pub(crate) are_values_settled: bool,
    /// This node's applications. Empty unless [`Turns::is_involved`].
    pub(crate) apps: BTreeMap<&'a AppName, OwnApp<'a>>,
}

impl Facts<'_> {
    fn healthy(&self) -> impl Iterator<Item = &AppName> {
        self.apps.iter().filter(|(_, app)| app.is_healthy()).map(|(name, _)| *name)
    }
}

/// One of this node's applications, whatever maintenance there is.
pub(crate) struct OwnApp<'a> {
    /// The verdict of its own checks.
    pub(crate) state: AppState,
    /// Whether most of its observers cannot reach it.
    pub(crate) is_unreached: bool,
    /// Whether this node can ask for a result. It cannot if the application sends beats.
    pub(crate) is_checked: bool,
    /// When its last good check began.
    pub(crate) passed_at: Option<Instant>,
    /// How much later than this node's own checks its beats or observers may show a recovery.
    pub(crate) verdict_delay: Duration,
    /// Why it has last failed.
    pub(crate) reason: &'a str,
    /// Whether the published set has this node.
    pub(crate) is_published: bool,
    /// Where it is published. Known while the turn is open.
    pub(crate) listing: Option<&'a Listing>,
}

impl OwnApp<'_> {
    fn is_healthy(&self) -> bool {
        self.state == AppState::Up && !self.is_unreached
    }

    fn has_failed(&self) -> bool {
        self.state == AppState::Down || self.is_unreached
    }
}

/// What turns add to the node state.
#[derive(Debug, Default, PartialEq)]
struct Announced {
    turn: Option<Turn>,
    report: Option<Box<WorkReport>>,
    restrictions: standby::Restrictions,
}

#[derive(Debug)]
pub(crate) struct Turns {
    own: Option<own::Own>,
    registry: registry::Registry,
    callers: command::Callers,
    /// The caller whose turn ended well last.
    succeeded: Option<u64>,
    /// The last node state that had a failed turn, once that has ended.
    cleared: Option<Version>,
    arrival: arrival::Arrival,
    done: done::Done,
    releases: releases::Releases,
    watch: Option<watch::Watch>,
    stays: standby::Stays,
    stuck: stuck::Stuck,
    drills: BTreeMap<AppName, StoredDrill>,
    /// When turns were last advanced, and whether anything has happened to them since.
    advanced: Instant,
    has_news: bool,
    /// The state that is known to be persisted.
    durable: StoredTurns,
    /// The state that is being persisted. One write is in progress at a time.
    writing: Option<Box<StoredTurns>>,
    /// Set after a write has failed: when to try again.
    write_at: Option<Instant>,
    /// Whether an operator has ended the turn that the disk still has.
    is_freed: bool,
    /// What the node state, the event log and the dispatcher were given last.
    announced: Announced,
    reported: Option<TurnPhase>,
    news: TurnNews,
    rng: StdRng,
    pub(crate) out: Outbox,
}

impl Turns {
    pub(crate) fn new(known: &Known, stored: StoredTurns, rng: StdRng) -> Self {
        let own = stored.own.clone().map(|held| own::Own::resume(known, held));
        let mut turns = Self {
            callers: command::Callers::new(known.started, own.as_ref()),
            own,
            registry: registry::Registry::new(&stored.open),
            succeeded: stored.succeeded,
            cleared: stored.cleared,
            arrival: arrival::Arrival::new(known, &stored),
            done: done::Done::new(known, &stored),
            releases: releases::Releases(stored.releases.clone()),
            watch: stored.watched.clone().map(|watched| watch::Watch::new(known.started, watched)),
            stays: standby::Stays::new(),
            stuck: stuck::Stuck::default(),
            drills: stored.drills.clone(),
            advanced: known.started,
            has_news: true,
            reported: stored.own.as_ref().map(|held| held.turn.phase),
            durable: stored,
            writing: None,
            write_at: None,
            is_freed: false,
            announced: Announced::default(),
            news: TurnNews::default(),
            rng,
            out: Outbox::default(),
        };
        turns.announced = turns.announcement(known, turns.first_restrictions(known), None);
        turns
    }

    /// Whether this node's applications matter to a turn.
    pub(crate) fn is_involved(&self) -> bool {
        self.own.is_some() || self.watch.is_some() || self.arrival != arrival::Arrival::Over
    }

    pub(crate) fn is_open(&self) -> bool {
        self.own.as_ref().is_some_and(|own| own.turn.phase.is_open())
    }

    /// Whether to advance although no member or handler has changed. That is rare, and costs at most one pass per [`TICK`].
    pub(crate) fn is_due(&self, now: Instant) -> bool {
        let is_active =
            self.is_involved() || !self.callers.is_empty() || !self.registry.is_empty() || self.write_at.is_some();
        self.has_news || is_active && self.advanced + TICK <= now
    }

    /// This node's turn for its node state. The end of a turn is announced only when the disk has it, because a restart
    /// would bring the turn back.
    fn own_turn(&self) -> Option<Turn> {
        let turn = self.own.as_ref().map(|own| own.turn);
        let stored = self.durable.own.as_ref().or(self.writing.as_ref().and_then(|it| it.own.as_ref()));
        match stored.filter(|_| !self.is_open() && !self.is_freed) {
            Some(stored) => Some(Turn { phase: TurnPhase::Returning, has_failed: false, ..stored.turn }),
            None => turn,
        }
    }

    /// Why this node's turn has failed.
    fn failure(&self) -> Option<&str> {
        self.own.as_ref()?.failure.as_deref()
    }

    /// Why this node's turn has failed or is stuck.
    pub(crate) fn trouble(&self) -> Option<&str> {
        self.failure().or(self.stuck.reason.as_deref())
    }

    /// The turn and the report for this node's state.
    pub(crate) fn own_state(&self) -> (Option<Turn>, Option<Box<WorkReport>>) {
        (self.announced.turn, self.announced.report.clone())
    }

    /// The state that `app` reports if its checks have found `health`.
    pub(crate) fn app_state(&self, app: &AppName, health: AppState) -> AppState {
        let is_out = self.announced.turn.is_some_and(|it| matches!(it.phase, TurnPhase::Draining | TurnPhase::Working));
        let restriction = self.announced.restrictions.get(app).copied();
        restriction.or(is_out.then_some(standby::Restriction::Out)).map_or(health, |it| it.apply(health))
    }

    fn announcement(&self, known: &Known, restrictions: standby::Restrictions, facts: Option<&Facts<'_>>) -> Announced {
        let is_arriving = matches!(self.arrival, arrival::Arrival::Comparing { .. });
        let report = WorkReport {
            deployed: Some(self.releases.report(known)),
            is_pending: is_arriving || facts.is_some_and(|facts| self.releases.is_pending(facts)),
            watched: self.watch.as_ref().map(|watch| watch.watched.job),
            is_worse: self.watch.as_ref().is_some_and(|watch| watch.is_worse),
            is_held_back: self.is_held_back(),
            standby: facts.map_or(0, |facts| standby::standby_bits(known, facts, &restrictions)),
            is_stuck: self.stuck.is_reported(),
            cleared: self.cleared,
            release_length: self.own.as_ref().map_or(0, |own| own.failed_release_length()),
        };
        let is_empty = report == WorkReport { deployed: Some(BTreeMap::new()), ..WorkReport::default() };
        Announced { turn: self.own_turn(), report: (!is_empty).then(|| Box::new(report)), restrictions }
    }

    /// Acts on everything that has changed.
    pub(crate) fn advance(&mut self, known: &Known, facts: &Facts<'_>) {
        let now = known.seen.at;
        self.callers.expire(now, now.since(self.advanced));
        (self.advanced, self.has_news) = (now, false);
        self.advance_registry(known);
        self.advance_done(known, facts);
        self.advance_own(known, facts);
        self.advance_watch(known, facts);
        self.record_failure(known);
        self.report_phase();
        self.releases.update(known, facts);
        self.advance_arrival(known, facts);
        self.is_freed &= !self.is_open();
        self.persist(known, facts);
        self.advance_stuck(known, facts);
        let restrictions = self.update_restrictions(known, facts);
        let announced = self.announcement(known, restrictions, Some(facts));
        if announced != self.announced {
            self.announced = announced;
            self.out.push(Effect::Announce);
        }
        let news = self.news(known, facts);
        if news != self.news {
            self.news = news.clone();
            self.out.push(Effect::Turns(Box::new(news)));
        }
    }

    /// Records what later decides whether a failure is repaired or over, if it has just begun or ended.
    fn record_failure(&mut self, known: &Known) {
        match self.own.as_mut().filter(|own| own.turn.has_failed) {
            Some(own) if own.has_just_failed => {
                own.has_just_failed = false;
                own.earlier_callers.extend(self.callers.dismiss());
            }
            None if self.announced.turn.is_some_and(|turn| turn.has_failed) => {
                self.cleared = known.node_states.get(&known.settings.name).map(NodeState::version);
            }
            _ => {}
        }
    }

    pub(crate) fn last_drill(&self, app: &AppName) -> Option<&StoredDrill> {
        self.drills.get(app)
    }

    /// Persists a drill, and drops those of applications that this node no longer has.
    pub(crate) fn record_drill(&mut self, known: &Known, facts: &Facts<'_>, app: AppName, drill: StoredDrill) {
        self.drills.retain(|name, _| known.settings.apps.iter().any(|it| it.name == *name));
        self.drills.insert(app, drill);
        self.persist(known, facts);
    }

    fn persist(&mut self, known: &Known, facts: &Facts<'_>) {
        if self.writing.is_some() || self.write_at.is_some_and(|at| known.seen.at < at) {
            return;
        }
        let is_waiting = (facts.rolling.is_wanted || self.durable.is_behind) && self.releases.is_pending(facts);
        let stored = StoredTurns {
            own: self.own.as_ref().and_then(own::Own::stored),
            open: self.registry.stored(),
            is_behind: is_waiting || self.arrival.is_behind(),
            is_withheld: self.arrival.is_behind(),
            waiting_boot: is_waiting.then(|| known.settings.machine_boot.clone()),
            succeeded: self.succeeded,
            cleared: self.cleared,
            watched: self.watch.as_ref().map(|watch| watch.watched.clone()),
            done: self.done.calls.clone(),
            releases: self.releases.0.clone(),
            drills: self.drills.clone(),
        };
        if stored != self.durable || self.write_at.is_some() {
            self.out.output(Output::PersistTurns(Box::new(stored.clone())));
            self.writing = Some(Box::new(stored));
        }
    }

    /// Whether no write is under way or has failed. A claim cannot succeed otherwise, and would only delay others.
    const fn is_disk_current(&self) -> bool {
        self.writing.is_none() && self.write_at.is_none()
    }

    /// The disk has accepted or refused the last [`Output::PersistTurns`].
    pub(crate) fn on_persisted(&mut self, now: Instant, is_saved: bool) {
        if let Some(stored) = self.writing.take().filter(|_| is_saved) {
            self.durable = *stored;
        }
        self.write_at = (!is_saved).then_some(now + DISK_RETRY);
    }

    /// When to advance again. Waiting and failed turns need no more than the node's regular look.
    pub(crate) fn poll_timeout(&self) -> Option<Instant> {
        let phase = self.own.as_ref()?.turn.phase;
        (phase.is_open() && phase != TurnPhase::Failed).then(|| self.advanced + TICK)
    }
}
