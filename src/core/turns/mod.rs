//! Turns: maintenance for one node at a time, and only while the site can do without that node.
//!
//! A node gossips its own turn in its node state. Every node records the open turns on its disk (`registry`), and only a
//! later node state of the holder, or an operator's `forget`, removes a record. So no turn ends by time, by an election or
//! by a restart.
//!
//! A node starts its work only after the leader has granted the turn (`policy`), and a majority of the voters has recorded
//! it and then reported no rival (`claim`). Any two majorities share a voter, so the later of two claims sees the earlier
//! one, whoever leads. `phases` leads the turn from there to its end.

mod arrival;
mod claim;
mod command;
mod phases;
mod policy;
mod registry;
mod status;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use rand::rngs::StdRng;

use crate::cluster::known::Known;
use crate::node::boundary::Output;
use crate::node::effect::{Effect, Listing, Outbox, Rolling, TurnNews};
use crate::protocol::node_state::AppState;
use crate::protocol::turn::{StoredTurns, Turn};
use crate::publisher::governor::Governor;
use crate::types::name::{AppName, NodeName};
use crate::types::status::TurnPhase;
use crate::types::time::Instant;

pub use self::command::TurnRequest;

/// How often a turn in progress is advanced if nothing else happens.
const TICK: Duration = Duration::from_millis(250);
/// The pause before a failed write to the disk is repeated.
const DISK_RETRY: Duration = Duration::from_secs(5);

/// What turns need from the other owners.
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
    pub(crate) rolling: Rolling,
    /// Whether the values are on the disk, and no newer ones are about to arrive.
    pub(crate) are_values_settled: bool,
    /// This node's applications. Empty unless it has a turn or waits for one.
    pub(crate) apps: BTreeMap<&'a AppName, OwnApp>,
}

/// One of this node's applications.
pub(crate) struct OwnApp {
    /// The verdict of its checks, whatever maintenance there is.
    pub(crate) state: AppState,
    /// Whether it is up, and has passed a check since the turn's phase began and failed none after that.
    pub(crate) is_good: bool,
    /// Why its last check failed.
    pub(crate) reason: String,
    pub(crate) listing: Listing,
}

#[derive(Debug)]
pub(crate) struct Turns {
    own: Option<phases::Own>,
    registry: registry::Registry,
    caller: Option<command::Caller>,
    /// When turns were last advanced.
    advanced: Instant,
    /// The caller whose turn ended well last.
    succeeded: Option<u64>,
    arrival: arrival::Arrival,
    /// What the disk is known to have.
    durable: StoredTurns,
    /// What is being written. One write is in progress at a time.
    writing: Option<StoredTurns>,
    /// Set after a write has failed: when to try again.
    write_at: Option<Instant>,
    /// What the node state and the dispatcher were given last.
    announced: (Option<Turn>, arrival::Withheld),
    news: TurnNews,
    rng: StdRng,
    pub(crate) out: Outbox,
}

impl Turns {
    pub(crate) fn new(known: &Known, stored: StoredTurns, rng: StdRng) -> Self {
        let own = stored.own.clone().map(|held| phases::Own::resume(known, held));
        let mut turns = Self {
            caller: own.as_ref().and_then(|own| command::Caller::resume(known.started, own)),
            arrival: arrival::Arrival::new(known, &stored),
            own,
            registry: registry::Registry::new(&stored.open),
            advanced: known.started,
            succeeded: stored.succeeded,
            durable: stored,
            writing: None,
            write_at: None,
            announced: Default::default(),
            news: TurnNews::default(),
            rng,
            out: Outbox::default(),
        };
        turns.announced = (turns.own_turn(), turns.arrival.withheld(known));
        turns
    }

    /// Whether there is nothing to do until a member or a handler changes, as nearly always.
    pub(crate) fn is_idle(&self) -> bool {
        self.own.is_none()
            && self.caller.is_none()
            && self.registry.is_empty()
            && self.arrival.is_over()
            && self.write_at.is_none()
    }

    /// When this node's turn entered its phase, if it has a turn or waits for one.
    pub(crate) fn phase_since(&self) -> Option<Instant> {
        self.own.as_ref().map(|own| own.since)
    }

    /// This node's turn for its node state. The end of a turn is announced only when the disk has it, because a restart
    /// would bring the turn back.
    pub(crate) fn own_turn(&self) -> Option<Turn> {
        let turn = self.own.as_ref().map(|own| own.turn);
        let stored = self.durable.own.as_ref().or(self.writing.as_ref().and_then(|it| it.own.as_ref()));
        match stored.filter(|_| !turn.is_some_and(|turn| turn.phase.is_open())) {
            Some(stored) => Some(Turn { phase: TurnPhase::Returning, has_failed: false, ..stored.turn }),
            None => turn,
        }
    }

    /// Why this node's turn has failed.
    pub(crate) fn failure(&self) -> Option<&str> {
        self.own.as_ref()?.failure.as_deref()
    }

    /// The state that `app` must report instead of `up`, or of any state if it is `maintenance`.
    pub(crate) fn app_state(&self, app: &AppName) -> Option<AppState> {
        let (turn, withheld) = &self.announced;
        if turn.is_some_and(|turn| turn.phase.is_maintenance()) {
            Some(AppState::Maintenance)
        } else {
            withheld.get(app).copied()
        }
    }

    /// Acts on everything that has changed.
    pub(crate) fn advance(&mut self, known: &Known, facts: &Facts<'_>) {
        self.registry.update(known);
        self.expire_caller(known);
        self.advance_own(known, facts);
        self.advance_arrival(known, facts);
        self.persist(known.seen.at, facts);
        let announced = (self.own_turn(), self.arrival.withheld(known));
        if announced != self.announced {
            self.announced = announced;
            self.out.push(Effect::Announce);
        }
        let news = self.news(known, facts);
        if news != self.news {
            self.news = news.clone();
            self.out.push(Effect::Turns(news));
        }
    }

    fn persist(&mut self, now: Instant, facts: &Facts<'_>) {
        if self.writing.is_some() || self.write_at.is_some_and(|at| now < at) {
            return;
        }
        let stored = StoredTurns {
            own: self.own.as_ref().and_then(phases::Own::stored),
            open: self.registry.stored(),
            is_behind: facts.rolling.is_wanted || self.arrival.is_behind(),
            is_withheld: self.arrival.is_behind(),
            succeeded: self.succeeded,
        };
        if stored != self.durable || self.write_at.is_some() {
            self.out.output(Output::PersistTurns(Box::new(stored.clone())));
            self.writing = Some(stored);
        }
    }

    /// Whether no write is under way or has failed. A claim cannot succeed otherwise, and would only delay others.
    const fn is_disk_current(&self) -> bool {
        self.writing.is_none() && self.write_at.is_none()
    }

    /// The disk has accepted or refused the last [`Output::PersistTurns`].
    pub(crate) fn on_persisted(&mut self, now: Instant, is_saved: bool) {
        if let Some(stored) = self.writing.take().filter(|_| is_saved) {
            self.durable = stored;
        }
        self.write_at = (!is_saved).then_some(now + DISK_RETRY);
    }

    /// When to advance again. Waiting and failed turns need no more than the node's regular look.
    pub(crate) fn poll_timeout(&self, known: &Known) -> Option<Instant> {
        let phase = self.own.as_ref()?.turn.phase;
        (phase.is_open() && phase != TurnPhase::Failed).then(|| known.seen.at + TICK)
    }
}
