//! One node: it owns all state machines, and the shell talks to nothing else.
//!
//! Inputs go in through [`Node::handle`], and time through [`Node::handle_timeout`], due at [`Node::poll_timeout`].
//! Effects come out of [`Node::poll_output`]. There are no callbacks and no shared state.
//!
//! Ten owners share the work. Each is a type that knows none of the others. It gets what the node knows (`Known`) and
//! a few facts, and gives back values and effects (`boundary::effect`). `wiring` passes them on.
//!
//! | owner | what it does |
//! |---|---|
//! | `peers` | messages, connections, comparing views, finding the cluster again |
//! | `local` | checks, node states, orders of operators; what has changed in the cluster |
//! | `election` | who leads, who votes, whether a majority gives a member up |
//! | `publisher` | which members are published |
//! | `dispatcher` | which version of a handler runs where and when, and what is owed |
//! | `values` | the cluster-wide values and their replication |
//! | `rollout` | signed orders: their replication, staging and probation |
//! | `turns` | which nodes may do work that takes them out of service, one at a time |
//! | `jobs` | which node runs an application's scheduled jobs |
//! | `visits` | whether the published addresses answer, and the checks see the site |
//!
//! A change passes through them in `Node::settle`, in five calls: `look`, `govern`, `deliver`, `dispatch`, and
//! `on_run_done` when the run has ended.

mod described;
mod drift;
mod drills;
mod jobs;
mod keys;
mod lost;
mod orders;
#[cfg(debug_assertions)]
mod probe;
mod protection;
mod reconfigure;
mod restart;
mod rollouts;
mod settle;
mod status;
mod survivor;
mod turns;
mod uptime;
mod visits;
mod warnings;
mod wiring;

use std::collections::VecDeque;

use rand::SeedableRng;
use rand::rngs::StdRng;

use self::described::Originals;
use crate::boundary::effect::{Effect, Tick};
use crate::cluster::known::{Known, PERIOD};
use crate::dispatcher::{self, Dispatcher};
use crate::drift::Drift;
use crate::election::Election;
use crate::jobs::Jobs;
use crate::lifecycle::Lifecycle;
use crate::local::Local;
use crate::peers::Peers;
use crate::protocol::drill::DrillNews;
use crate::publisher::Publisher;
use crate::rollout::Rollouts;
use crate::turns::Turns;
use crate::types::name::HandlerName;
use crate::types::time::{Instant, Now, TimerQueue};
use crate::values::Values;
use crate::visits::Visits;

pub use self::keys::KeyImpact;
pub use self::reconfigure::Reconfiguration;
pub use crate::boundary::orders::{Held, Maintained, Maintenance, RemoteMaintenanceError};
pub use crate::boundary::{ActionResults, Input, Invocation, JobVerdict, Notice, Output, Stored};
pub use crate::cluster::known::cost::Cost;
pub use crate::cluster::known::websites::website_ports;
pub use crate::cluster::settings::{Settings, SettingsError};
pub use crate::dispatcher::ManualError;
pub use crate::jobs::{MIN_JOB_GAP, UnknownApp};
pub use crate::local::{BeatError, ForgetError, HoldError, NoSuchApp};
pub use crate::peers::MAX_REMEMBERED;
pub use crate::rollout::SubmitError;
pub use crate::turns::TurnRequest;
pub use crate::types::address::OwnedAddresses;
pub use crate::values::ValueError;

/// One node.
pub struct Node {
    known: Known,
    peers: Peers,
    local: Local,
    election: Election,
    publisher: Publisher,
    dispatcher: Dispatcher,
    values: Values,
    rollouts: Rollouts,
    turns: Turns,
    jobs: Jobs,
    visits: Visits,
    drift: Drift,
    /// Changes of other members wait until then, so that a large cluster handles them in batches.
    next_look: Instant,
    /// When to assess the protection for the notifiers.
    next_review: Instant,
    /// What this node's state says about its drills.
    announced_drills: Vec<DrillNews>,
    timers: TimerQueue<Tick>,
    outputs: VecDeque<Output>,
    originals: Originals,
}

impl Node {
    /// Creates a node that starts to look for its cluster at once.
    pub fn new(now: Now, settings: Settings, stored: Stored) -> Result<Self, SettingsError> {
        let mut seeds = StdRng::from_seed(settings.random);
        let mut rng = || StdRng::from_rng(&mut seeds);

        let local_clock = crate::local::Clock::new(now, &stored);
        let known = Known {
            claims: stored.claimed,
            gone: crate::peers::recall_gone(stored.gone, &stored.remembered),
            remembered: stored.remembered,
            is_newcomer: stored.is_newcomer,
            stored_receipts: stored.receipts,
            stored_roles: stored.roles,
            restart_note: stored.restart_note.filter(|note| note.is_for(&settings.name, now.wall)),
            maintained: stored.maintained,
            held: stored.held,
            ..Known::new(now, settings, rng())
        };
        let mut node = Self {
            peers: Peers::new(now.at, &known, rng()),
            local: Local::new(now, &known.settings, local_clock, rng()),
            election: Election::new(now.at, &known, rng()),
            publisher: Publisher::default(),
            dispatcher: Dispatcher::new(stored.feeds, stored.proven, stored.notified, rng()),
            values: Values::new(&stored.values, rng()),
            rollouts: Rollouts::new(rng()),
            turns: Turns::new(&known, stored.turns, rng()),
            jobs: Jobs::new(rng()),
            visits: Visits::new(&known, stored.ports),
            drift: Drift::new(stored.agreements),
            next_look: now.at,
            next_review: now.at,
            announced_drills: Vec::new(),
            timers: TimerQueue::default(),
            outputs: VecDeque::new(),
            originals: Originals::default(),
            known,
        };

        node.local.resume_checks(&node.known, now.at);
        node.announced_drills = node.drill_news();
        let node_state = node.own_state(1);
        crate::local::state_fits(&node_state)?;
        node.known.membership.broadcast(now.at, &node_state);
        node.known.node_states.take(node_state);
        node.timers.push(node.known.membership.next_look(now.at), Tick::Look);
        node.timers.push(now.at + PERIOD, Tick::Exchange);
        node.local(now, Local::end_foreign_maintenance);
        node.local(now, Local::forget_removed_handlers);
        node.dispatcher(now, |it, cx| it.start(cx.known, now, stored.deliveries));
        Ok(node)
    }

    /// Keeps only these defences on from now on.
    #[cfg(debug_assertions)]
    pub fn set_safeguards(&mut self, safeguards: crate::types::ablation::Safeguards) {
        self.known.safeguards = safeguards;
        self.known.membership.set_safeguards(safeguards);
    }

    /// Makes this node one of a later release.
    #[cfg(debug_assertions)]
    pub fn fake_future_release(&mut self, at: Instant) {
        self.peers(Now { at, ..self.known.seen }, Peers::fake_future_release);
    }

    /// Makes this node report another release.
    #[cfg(debug_assertions)]
    pub fn fake_release(&mut self, at: Instant, release: crate::protocol::node_state::Release) {
        self.known.release = release;
        self.announce(at);
    }

    /// Whether this node has found its cluster. Before that it decides nothing.
    pub const fn is_joined(&self) -> bool {
        self.known.is_joined()
    }

    /// Whether this node knows enough to decide.
    pub fn is_ready(&self) -> bool {
        self.known.is_ready()
    }

    /// Whether this node is the leader.
    pub fn leads(&self, now: Instant) -> bool {
        self.election.leads(now)
    }

    /// Whether there is a leader, so that a majority of the cluster is alive.
    pub fn has_quorum(&self, now: Instant) -> bool {
        self.election.has_quorum(&self.known, now)
    }

    /// Until when this node may act for the cluster. No other leader is elected before, unless this one hands over.
    pub fn acts_until(&self, now: Instant) -> Option<Instant> {
        self.election.acts_until(&self.known, now)
    }

    /// The life cycle of one of this node's handlers.
    pub fn lifecycle(&self, handler: &HandlerName) -> Option<&Lifecycle> {
        self.dispatcher.scheduler.versions.lifecycle(handler)
    }

    /// Starts the runs of `handler` one at a time from now on, because they would wait for each other's storage.
    pub fn run_serially(&mut self, handler: &HandlerName) {
        self.dispatcher.scheduler.ledger.set_serial(handler);
    }

    /// Handles one input.
    pub fn handle(&mut self, now: Now, input: Input) {
        match input {
            // No decision reads this visit, so there is nothing to settle.
            Input::Visited(number, _) if !self.visits.is_awaited(number) => self.take(now, input),
            _ => self.handle_all(now, [input]),
        }
    }

    /// Handles inputs that arrived together, in order, and acts on them once. A node that is short of CPU time gets
    /// larger batches.
    pub fn handle_all(&mut self, now: Now, inputs: impl IntoIterator<Item = Input>) {
        let mut inputs = inputs.into_iter().peekable();
        if inputs.peek().is_some() {
            self.detect_pause(now);
            inputs.for_each(|input| self.take(now, input));
            self.settle(now);
        }
    }

    fn take(&mut self, now: Now, input: Input) {
        match input {
            Input::Datagram { from, data } => self.peers(now, |it, known| it.on_datagram(known, now, from, &data)),
            Input::Frame { connection, from, data } => {
                self.peers(now, |it, known| it.on_frame(known, now, connection, from, &data));
            }
            Input::FrameRefused { from, refusal } => self.peers(now, |it, _| it.refuse(now.at, from, refusal)),
            Input::Connected { connection } => self.peers(now, |it, known| {
                it.on_connected(known, now.at, connection);
                it.await_silent(known, now.at, connection);
            }),
            Input::Closed { connection } => self.peers(now, |it, known| it.on_closed(known, now.at, connection)),
            Input::RecordLookedUp(name, result) => {
                self.dispatcher(now, |it, _| it.records.on_lookup(now, &name, result, &mut it.scheduler.out));
            }
            Input::Resolved { name, port, addresses } => {
                self.peers(now, |it, known| it.on_resolved(known, now.at, name, port, addresses));
            }
            Input::Interfaces(addresses) => self.peers(now, |it, known| it.on_interfaces(known, now.at, addresses)),
            Input::CheckDone { number, result } => {
                self.local(now, |it, known| it.on_check_done(known, now.at, number, result));
            }
            Input::Visited(number, finding) => self.on_visited(now, number, &finding),
            Input::Certificate(app, seen) => self.local(now, |it, known| it.on_certificate(known, &app, seen)),
            Input::RunDone { id, end, took, version, is_crash, contact, has_read_health, has_met_outage, actions } => {
                let version = version.map(|version| (version, is_crash));
                self.dispatcher(now, |it, cx| {
                    it.scheduler.repeat_if_incomplete(cx, &id, &end, has_met_outage);
                    it.single.record_actions(&it.scheduler.ledger, &id, &end, actions);
                    it.on_run_done(cx, &id, end, took, contact, version);
                    if has_read_health {
                        it.scheduler.record_health_read(cx, &id.handler);
                    }
                });
                self.turns.on_run_done(&self.known, &id.handler);
            }
            Input::LoadHandlers => {
                self.dispatcher(now, |it, cx| it.scheduler.versions.load_next(cx.known, now, &mut it.scheduler.out));
            }
            Input::Version(handler, event) => {
                self.dispatcher(now, |it, cx| {
                    it.scheduler.versions.on_version(cx.known, now, &handler, *event, &mut it.scheduler.out);
                });
            }
            Input::HandlerAsks { handler, missing } => {
                self.dispatcher(now, |it, _| it.scheduler.versions.on_handler_asks(&handler, missing));
            }
            Input::Access(handler, access) => {
                self.dispatcher.verifiers.on_access(&self.known, now.at, &handler, access);
            }
            Input::Verified(handler, result) => {
                self.dispatcher(now, |it, cx| {
                    it.verifiers.on_verified(cx.known, now, &handler, result, &mut it.scheduler.out);
                });
            }
            Input::HandlerLock { handler, pinned, held, lock } => {
                self.dispatcher(now, |it, _| {
                    it.scheduler.versions.on_lock(&handler, pinned, held, *lock, &mut it.scheduler.out);
                });
            }
            Input::RollingCallsDone { handler, calls } => self.turns.on_calls(&self.known, handler, calls),
            Input::HandlerTargetsChanged { handler } => {
                self.turns.on_order(&self.known, &handler);
                self.dispatcher(now, |it, cx| {
                    it.single.on_targets_changed(cx, &mut it.scheduler, &handler);
                });
            }
            Input::ValuesPersisted { digest, is_saved } => self.values.on_persisted(digest, is_saved),
            Input::TurnsPersisted { is_saved } => self.turns(now, |it, known, facts| {
                it.on_persisted(now.at, is_saved);
                it.advance(known, facts);
            }),
            Input::Rollout(end) => self.rollouts(now, |it, known, _| it.on_task_end(known, now.at, *end)),
            Input::Stop => {
                // A member that has joined a moment ago is not on the disk yet, and the next start would lead without it.
                self.peers(now, |it, known| it.remember(known, now.at));
                let listing = self.own_listing();
                self.local(now, |it, known| it.stop(known, now.at, &listing));
            }
            Input::Leave => {
                let is_irreplaceable = self.election.is_irreplaceable(&self.known, now.at);
                let listing = self.own_listing();
                self.local(now, |it, known| it.leave(known, now.at, is_irreplaceable, &listing));
            }
        }
    }

    /// Does everything that is due.
    pub fn handle_timeout(&mut self, now: Now) {
        self.detect_pause(now);
        self.local(now, |it, known| it.follow_clock(known, now));
        self.known.membership.handle_timeout(now.at, &self.known.node_states);
        self.local(now, |it, known| it.handle_timeout(known, now));
        self.peers(now, |it, known| it.handle_timeout(known, now.at));
        if self.dispatcher.poll_timeout().is_some_and(|at| at <= now.at) {
            self.dispatcher(now, |it, cx| it.handle_timeout(cx));
        }
        self.election(now, |it, known, facts| it.handle_timeout(known, facts, now));
        self.values(now, |it, known| it.handle_timeout(known, now.at));
        while let Some(tick) = self.timers.pop_due(now.at) {
            match tick {
                Tick::Look => self.housekeeping(now),
                Tick::Exchange => {
                    self.peers(now, |it, known| it.exchange_with_somebody(known, now.at));
                    self.peers(now, |it, known| it.remember(known, now.at));
                    self.peers(now, |it, known| it.repeat_receipts(known, now.at));
                    Local::forget_the_long_gone(&mut self.known, now.at);
                    self.refresh_reasons(now.at);
                    self.local.recheck_remote_handlers();
                    self.dispatcher(now, |it, cx| it.records.repeat_failures(cx.known, &mut it.scheduler.out));
                    self.dispatcher(now, |it, cx| dispatcher::watch_tokens(cx.known, &mut it.scheduler.out));
                    self.dispatcher(now, |it, _| it.scheduler.expire_dead_letters(now.wall));
                    self.values(now, |it, known| it.resync(known, now));
                    self.advance_rollouts(now);
                    self.review_drift(now);
                }
                Tick::Notices => self.dispatcher.incidents.mark_changed(),
                Tick::SpreadLeave => self.local(now, |it, _| it.spread_leave(now.at)),
                Tick::HangUp(number) => self.peers(now, |it, known| it.close_expired(known, now.at, number)),
            }
        }
        self.settle(now);
    }

    /// Doubts what this node knew before it was paused.
    fn detect_pause(&mut self, now: Now) {
        if Peers::was_paused(&self.known, now.at) {
            self.local(now, |it, _| it.expire_results(now.at));
            self.peers(now, |it, known| it.record_standstill(known, now));
        }
    }

    fn housekeeping(&mut self, now: Now) {
        self.peers(now, |it, known| it.housekeeping(known, now));
        self.peers(now, |it, known| it.ask_silent(known, now.at));
        self.dispatcher(now, |it, cx| it.scheduler.runners.retry_after_all_failed(cx.known, now.at));
        self.dispatcher(now, |it, cx| {
            it.verifiers.verify_due(cx, &it.records, &mut it.scheduler);
        });
        self.adopt_blind_checks(now);
        self.announce_drills(now);
        self.review_protection(now);
        self.follow_drift(now);
        self.dispatcher(now, |it, cx| it.incidents.tick(cx, &it.records, &mut it.scheduler));
        self.dispatcher(now, |it, cx| it.guards.follow_isolation(cx.known, now.at, &mut it.scheduler.out));
        self.dispatcher.records.forget_removed_failures(&self.known);
        self.dispatcher.feeds.tick();
        self.update_exposures(now);
        self.dispatcher(now, |it, cx| it.records.compare_served(cx, &mut it.scheduler.out));
        self.tick_visits(now);
        self.local(now, Local::update_remote_handlers);
        self.follow_fleet(now);
        self.election(now, |it, known, _| it.update_voters(known, now));
        for name in self.election.dropped_voters(now.at) {
            Local::end_vote(&mut self.known, now.at, &name);
        }
        let awaited_returns = self.known.awaits_returns;
        let overdue = self.known.end_wait_for_returns(now.at);
        if awaited_returns != self.known.awaits_returns {
            self.publisher.look_again();
        }
        if !overdue.is_empty() {
            self.carry_out(now, Effect::Reconcile(overdue));
        }
        self.local(now, |it, known| it.persist_owned_addresses(known, now));
        let current =
            (self.says_ready(), self.dispatcher.local_health(&self.known), self.local.survivor_rule(&self.known));
        if self
            .known
            .node_states
            .get(&self.known.settings.name)
            .is_some_and(|own| (own.ready, own.local_health, own.survivor_rule) != current)
        {
            self.carry_out(now, Effect::Announce);
        }
        // Before this node runs handlers, it waits for a time that may come without any change.
        if !self.known.has_settled_in && now.at >= self.next_look {
            self.known.dirty.add(&self.known.settings.name);
        }
        self.timers.push(self.known.membership.next_look(now.at), Tick::Look);
    }

    /// When to call [`Node::handle_timeout`], at the latest.
    pub fn poll_timeout(&self) -> Option<Instant> {
        let Self { known, peers, local, election, publisher, dispatcher, values, .. } = self;
        let now = known.seen.at;
        let next_delivery = || dispatcher.next_delivery(self.context(&self.dispatcher_facts()));
        let owners = [
            peers.poll_timeout(known),
            local.poll_timeout(known),
            election.poll_timeout(known, &wiring::election_facts(now, known, peers, local, publisher, dispatcher)),
            publisher.poll_timeout(known),
            dispatcher.poll_timeout(),
            dispatcher.feeds.poll_timeout(known),
            values.poll_timeout(),
            self.rollouts.poll_timeout(),
            self.turns.poll_timeout(),
            self.jobs.poll_timeout(),
            self.visits.poll_timeout(known),
            Some(self.next_look).filter(|at| *at > now && !known.dirty.is_empty()),
            if dispatcher.scheduler.is_idle() { None } else { next_delivery() },
        ];
        owners.into_iter().chain([self.timers.next_at(), self.known.membership.poll_timeout()]).flatten().min()
    }

    /// The next effect, in order.
    pub fn poll_output(&mut self) -> Option<Output> {
        self.outputs.pop_front()
    }
}
