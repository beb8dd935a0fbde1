//! Feeds: the events of handlers that must get each one. An event is the difference between the site and what the handler has
//! been told, and each scope has one [`Feed`] that stores the latter.
//!
//! - Only the scope's runner makes events, and only with a majority (`compare`, `site`).
//! - A majority has each event before it is sent, and the next runner continues the newest feed of a majority (`replicate`).
//!   A handler that runs on every node has a feed on each, which is not copied.
//! - The ledger runs the events, and each outcome changes what the handler has been told (`queue`).
//!
//! This is safe because any two majorities share a node. So the next runner knows every event that may have been sent, and can
//! only repeat one. Whatever a runner has missed remains a difference, so the last event becomes true. Two servers that each
//! act alone share no node: when they meet, every subject on which they differ is told again.

mod compare;
mod declined;
mod doubt;
mod passes;
mod planned;
mod queue;
mod replicate;
mod site;
mod state;
mod unchanged;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use self::replicate::Lead;
use self::site::Site;
use self::unchanged::Compared;
use crate::cluster::known::Known;
use crate::cluster::mode::Mode;
use crate::cluster::view::Member;
use crate::config::Handler;
use crate::dispatcher::facts::{Context, Quorum};
use crate::dispatcher::instances::{apps, is_known_app, is_planned_absence};
use crate::dispatcher::ledger::MAX_ATTEMPTS;
use crate::dispatcher::scheduler::Scheduler;
use crate::protocol::feed::{Belief, Death, Fate, Feed, MAX_FEED, Stamp, StoredFeed, Term};
use crate::protocol::node_state::ShortDigest;
use crate::types::ablation::Safeguard;
use crate::types::delivery::{Delivery, ScopeKey};
use crate::types::event::{Event, EventKind, Outcome};
use crate::types::name::{AppName, HandlerName, NodeName};
use crate::types::time::Instant;

/// Gives an event its cause. The flag marks a death that is over by now.
pub(super) type Describe<'a> = &'a dyn Fn(&Event, bool) -> Vec<(String, String)>;

/// What the passes over all scopes read.
#[derive(Clone, Copy)]
pub(super) struct Sources<'a> {
    pub(super) cx: Context<'a>,
    pub(super) quorum: &'a Quorum<'a>,
    /// Whether the silent members are being probed again.
    pub(super) is_probing: bool,
    pub(super) describe: Describe<'a>,
}

impl<'a> Sources<'a> {
    fn pass(self, handler: &'a Handler, key: &'a ScopeKey) -> Pass<'a> {
        let Self { cx, quorum, is_probing, describe } = self;
        Pass { cx, quorum, is_probing, describe, handler, mode: cx.known.mode(handler), key }
    }
}

/// All that a pass over one scope reads: the [`Sources`], and its handler.
#[derive(Clone, Copy)]
struct Pass<'a> {
    cx: Context<'a>,
    quorum: &'a Quorum<'a>,
    is_probing: bool,
    describe: Describe<'a>,
    handler: &'a Handler,
    mode: Mode,
    key: &'a ScopeKey,
}

impl<'a> Pass<'a> {
    /// The applications on which the scope's events can depend.
    fn apps(&self) -> BTreeSet<&'a AppName> {
        let known = self.cx.known;
        let Some(app) = &self.key.app else { return apps(known) };
        is_known_app(known, app).then_some(app).into_iter().collect()
    }

    /// Whether the handler may run for `app`. A publisher has nothing to publish for one that was never up.
    fn has_set(&self, app: &AppName) -> bool {
        !self.mode.has_role || self.cx.facts.governor.wanted(app).is_some()
    }
}

/// One feed, and this node's part in it.
#[derive(Debug, Default)]
struct Scope {
    tag: ShortDigest,
    /// The scope of this node's handler that has used it in the last full pass.
    key: Option<ScopeKey>,
    feed: Option<Feed>,
    /// Whether the feed has changed since its last step, and since it was persisted.
    has_changed: bool,
    is_dirty: bool,
    /// The highest term that this node knows.
    promised: Term,
    lead: Option<Lead>,
    /// No new term begins before this time.
    claim_at: Instant,
    /// The new runner that waits for the end of this node's run.
    claimant: Option<NodeName>,
    /// The version of the feed that this node has last sent to a runner.
    shown: Stamp,
    offer_at: Instant,
    /// The deaths that the feed lacks, each with the time at which this node learned of it.
    deaths: Vec<(Death, Instant)>,
    /// Whether this node has reported itself since it last heard any member.
    has_reported_itself: bool,
    /// Whether the handler had `only-failures` at the last pass.
    only_failures: bool,
    /// This node's applications that the handler believed to be up before this start, until the first comparison.
    up_before_start: Vec<ShortDigest>,
}

#[derive(Debug, Default)]
pub(crate) struct Feeds {
    /// By the digest of the scope. A node also keeps copies for handlers that it lacks.
    scopes: BTreeMap<ShortDigest, Scope>,
    site: Site,
    /// The handlers that a new config has added or changed since the last pass.
    added: BTreeSet<HandlerName>,
    has_joined: bool,
    has_had_majority: bool,
    /// Whether a pass is needed now, or at the next tick.
    is_due: bool,
    is_timed: bool,
    /// The scopes that the current full pass has yet to visit, in their order.
    unvisited: VecDeque<ShortDigest>,
    /// No slice of a full pass begins before this time.
    paused_until: Instant,
    /// The scopes that need a pass of their own.
    changed: BTreeSet<ShortDigest>,
    /// The first change of the feeds since they were persisted.
    dirty_since: Option<Instant>,
    /// Whether the last write had no events and no deaths, so that changes without an event may wait.
    is_batching: bool,
}

fn is_shared(known: &Known, mode: Mode) -> bool {
    mode.has_one_runner() && known.safeguards.has(Safeguard::SharedFeed)
}

fn shared_tag(key: &ScopeKey) -> ShortDigest {
    ShortDigest::of_scope(&key.handler, key.app.as_ref().map_or("", AppName::as_str))
}

fn tag(known: &Known, key: &ScopeKey) -> ShortDigest {
    match known.scope_mode(key).is_some_and(|mode| is_shared(known, mode)) {
        true => shared_tag(key),
        false => {
            ShortDigest::of_scope(&key.handler, &format!("\0own\0{}", key.app.as_ref().map_or("", AppName::as_str)))
        }
    }
}

/// This node's handlers that have feeds.
fn handlers(known: &Known) -> impl Iterator<Item = &Handler> {
    let gets_events = |handler: &Handler| handler.on.iter().any(|kind| *kind != EventKind::Reconcile);
    known.settings.handlers.iter().filter(move |it| known.mode(it).queues_events && gets_events(it))
}

/// Assumes that all subjects of the scope have been reported as up.
fn include_site(pass: &Pass<'_>, feed: &mut Feed, site: &mut Site, scheduler: &mut Scheduler) {
    for finding in site.findings(pass, feed, &mut scheduler.out).iter().filter(|it| it.belongs) {
        feed.told_mut(finding.subject).belief = Belief::Up;
    }
}

impl Scope {
    fn new(tag: ShortDigest) -> Self {
        Self { tag, ..Self::default() }
    }

    fn empty_feed(&self, pass: &Pass<'_>) -> Feed {
        let handler = is_shared(pass.cx.known, pass.mode).then(|| ShortDigest::of_name(&pass.handler.name));
        Feed { scope: self.tag, handler, ..Feed::default() }
    }

    /// Starts from the present state. The failures that this node has seen remain to be told, unless the handler `is_new`.
    /// Any feed of another node outranks this one.
    fn start_from_view(&mut self, pass: &Pass<'_>, site: &mut Site, scheduler: &mut Scheduler, is_new: bool) {
        if self.feed.is_none() {
            let mut feed = self.empty_feed(pass);
            for finding in site.findings(pass, &feed, &mut scheduler.out) {
                if let Some(belief) =
                    finding.kind.map(state::belief_after).filter(|it| *it == Belief::Up || is_new && finding.belongs)
                {
                    feed.told_mut(finding.subject).belief = belief;
                }
            }
            self.feed = Some(feed);
        }
    }

    /// Prepares a feed that is not shared when this node has joined. The node's own applications are news after each start.
    fn start_own(&mut self, pass: &Pass<'_>, site: &mut Site, scheduler: &mut Scheduler) {
        let belief = if self.feed.is_some() { Belief::Unknown } else { Belief::Untold };
        self.start_from_view(pass, site, scheduler, false);
        let settings = &pass.cx.known.settings;
        let is_own =
            |subject| settings.apps.iter().any(|app| ShortDigest::of_sight(&app.name, &settings.name) == subject);
        let own = self.feed.iter_mut().flat_map(|feed| &mut feed.delivered).filter(|it| is_own(it.subject));
        for told in own {
            if std::mem::replace(&mut told.belief, belief) == Belief::Up {
                self.up_before_start.push(told.subject);
            }
        }
    }

    /// Starts a mixed feed if this node was a member before its start but has none, because it may have sent events.
    /// It outranks only a feed from the view, so a runner that has lost its disk learns what the site was like.
    fn inherit(&mut self, pass: &Pass<'_>, site: &mut Site, scheduler: &mut Scheduler) {
        if self.feed.is_none() && !pass.cx.known.remembered.is_empty() {
            let mut feed =
                Feed { is_mixed: true, stamp: Stamp { step: 1, ..Stamp::default() }, ..self.empty_feed(pass) };
            include_site(pass, &mut feed, site, scheduler);
            self.feed = Some(feed);
        }
    }

    /// The feed that a new runner continues.
    fn take_feed(&mut self, pass: &Pass<'_>, site: &mut Site, scheduler: &mut Scheduler) -> Feed {
        let mut feed = self.feed.take().unwrap_or_else(|| self.empty_feed(pass));
        if feed.is_mixed && feed.stamp.term == Term::default() {
            include_site(pass, &mut feed, site, scheduler);
        }
        feed
    }

    /// Does the runner's work. Returns whether time alone may bring more.
    fn lead(&mut self, pass: &Pass<'_>, site: &mut Site, scheduler: &mut Scheduler) -> bool {
        let is_shared = is_shared(pass.cx.known, pass.mode);
        self.claim(pass);
        let may_begin = self.lead.as_ref().is_some_and(|it| !it.is_active) && (!is_shared || self.has_caught_up(pass));
        if may_begin {
            let mut feed = self.take_feed(pass, site, scheduler);
            queue::drop_expired(&mut feed, pass.cx.now);
            feed.stamp.term = self.promised;
            self.lead.iter_mut().for_each(|lead| (lead.is_active, lead.head_step) = (true, feed.stamp.step + 1));
            (self.feed, self.has_changed) = (Some(feed), true);
        }
        if self.lead.as_ref().is_some_and(|lead| lead.is_active) {
            self.make_events(pass, site, scheduler);
        }
        let may_resend = is_shared && self.replicate(pass, &mut scheduler.out);
        may_resend || self.lead.is_none() || self.feed.as_ref().is_some_and(|feed| feed.retry.is_some())
    }

    fn make_events(&mut self, pass: &Pass<'_>, site: &mut Site, scheduler: &mut Scheduler) {
        let Pass { cx: Context { known, now, .. }, quorum, key, .. } = *pass;
        let (Some(feed), Some(lead)) = (&mut self.feed, &mut self.lead) else { return };
        debug_assert!(feed.stamp.term == lead.term && lead.term == self.promised, "only the runner changes a feed");
        // A restart is planned work too. `start_own` cannot know the attribute, because no component is loaded by then.
        for subject in self.up_before_start.drain(..).filter(|_| pass.mode.only_failures) {
            feed.told_mut(subject).belief = Belief::Up;
        }
        if let Some(fork) = lead.fork.take() {
            feed.join_fork(&fork);
            queue::hand_over(scheduler, now.at, key, |it| !it.is_redelivery());
            self.has_changed = true;
        }
        let head = queue::queued(scheduler, key).next().filter(|it| feed.owes(&it.event.id)).map(|it| it.id.clone());
        self.has_changed |= queue::adopt_strays(scheduler, key, feed);
        self.has_changed |= doubt::withdraw(pass, scheduler, feed);
        self.has_changed |= declined::withdraw(pass, scheduler, feed);
        if feed.is_mixed {
            feed.end_mixed();
            self.has_changed = true;
        }
        let compared = lead.compared.take();
        let has_set = key.app.as_ref().is_none_or(|app| pass.has_set(app));
        if has_set {
            let is_settled = now.at.since(lead.since) >= known.failover_time();
            // The other one of two servers may have acted alone too, and have called this one down.
            let is_alone = feed.handler.is_some() && pass.cx.facts.heard.is_empty() && pass.cx.known.is_survivor;

            let may_skip = !self.has_changed && !is_alone && self.deaths.is_empty();
            let compared = compared.filter(|it| may_skip && it.holds(pass, feed));
            let is_skipped = |member: Option<&Member>| compared.as_ref().is_some_and(|it| it.covers(member));
            let findings = site.findings_where(pass, feed, &mut scheduler.out, |it| !is_skipped(it));
            debug_assert!(
                site.findings_where(pass, feed, &mut scheduler.out, is_skipped)
                    .iter()
                    .all(|it| unchanged::is_told(feed, site, it)),
                "a comparison of all members finds nothing more"
            );

            if !std::mem::replace(&mut self.has_reported_itself, is_alone) && is_alone {
                let own = findings.iter().filter(|it| it.belongs && *it.member == known.settings.name);
                own.for_each(|it| feed.told_mut(it.subject).belief = Belief::Unknown);
            }
            for finding in findings.iter().filter(|it| it.app.is_some_and(|app| known.site_answers(app, it.member))) {
                // That server may have reported its own recovery, so its next silence is news.
                if feed.told(finding.subject).belief == Belief::Down {
                    feed.told_mut(finding.subject).belief = Belief::Unknown;
                    self.has_changed = true;
                }
            }
            self.has_changed |= self.compare(pass, site, &findings, is_settled, compared.is_none());
        }
        let Some(feed) = &mut self.feed else { return };
        self.has_changed |= queue::enqueue(pass, scheduler, feed);
        if self.has_changed {
            feed.is_alone |= feed.handler.is_some() && quorum.is_majority(|name| *name == known.settings.name);
            let has_new_head = head.as_ref() != queue::queued(scheduler, key).next().map(|it| &it.id);
            self.step(has_new_head);
        }

        if let (true, Some(feed), Some(lead)) = (has_set, &self.feed, &mut self.lead) {
            lead.compared = Compared::new(pass, feed, site);
        }
    }

    /// Makes the changes so far a new version of the feed.
    fn step(&mut self, has_new_head: bool) {
        let Some(feed) = &mut self.feed else { return };
        debug_assert!(feed.is_valid(), "a silent event waits only behind one that is sent");
        feed.stamp.step += 1;
        (self.has_changed, self.is_dirty) = (false, true);
        if let Some(lead) = self.lead.as_mut().filter(|_| has_new_head) {
            (lead.head_step, lead.is_committed) = (feed.stamp.step, false);
        }
    }

    fn is_stored(&self) -> bool {
        self.feed.as_ref().is_some_and(|feed| feed.stamp != Stamp::default())
    }

    fn has_deaths_or_owed_events(&self) -> bool {
        !self.deaths.is_empty() || self.feed.as_ref().is_some_and(|feed| !feed.owed.is_empty())
    }

    /// Whether the scope stays although this node does not use it.
    fn outlives_its_use(&self, known: &Known) -> bool {
        let Some(feed) = &self.feed else {
            // Only a promise, whose feed is on its way.
            return known.seen.at.since(self.claim_at) < known.failover_time();
        };
        self.is_stored() && (known.awaits_returns || feed.handler.is_some_and(|tag| known.view.has_handler(tag)))
    }

    fn to_stored(&self) -> Option<StoredFeed> {
        if !self.is_stored() {
            return None;
        }

        let feed = self.feed.as_ref()?.cut(MAX_FEED)?;
        let deaths = self.deaths.iter().map(|(death, _)| death.clone()).collect();
        Some(StoredFeed { feed, deaths })
    }
}

impl Feeds {
    pub(super) fn new(stored: Vec<StoredFeed>) -> Self {
        let mut feeds = Self::default();
        for StoredFeed { feed, deaths } in stored.into_iter().filter(|it| it.feed.is_valid()) {
            let (tag, deaths) = (feed.scope, deaths.into_iter().map(|it| (it, Instant::default())).collect());
            feeds.scopes.insert(tag, Scope { promised: feed.stamp.term, feed: Some(feed), deaths, ..Scope::new(tag) });
        }
        feeds
    }

    /// Asks for a pass, because the site, a runner or a queue may have changed.
    pub(crate) const fn mark_due(&mut self) {
        self.is_due = true;
    }

    /// Called about once a second.
    pub(crate) const fn tick(&mut self) {
        self.is_due |= self.is_timed;
    }

    /// Since when the news of a death waits for a word from the leader.
    pub(crate) const fn awaits_leader_since(&self) -> Option<Instant> {
        self.site.unconfirmed_since
    }

    /// Asks for a pass if that word has come.
    pub(crate) fn on_leader_heard(&mut self, heard_at: Instant) {
        if self.site.unconfirmed_since.is_some_and(|since| since <= heard_at) {
            self.site.unconfirmed_since = None;
            self.is_due = true;
        }
    }

    pub(super) fn on_configured(&mut self, handler: &HandlerName) {
        self.added.insert(handler.clone());
        self.scopes.values_mut().filter_map(|scope| scope.lead.as_mut()).for_each(|lead| lead.compared = None);
    }

    /// Ends this node's terms, because other nodes may have run the scopes.
    pub(super) fn resign(&mut self) {
        self.scopes.values_mut().for_each(|scope| scope.lead = None);
        self.is_due = true;
    }

    /// Follows the changes of the view.
    pub(super) fn record(&mut self, known: &Known, events: &[Event]) {
        if handlers(known).next().is_none() {
            self.site = Site::default();
            return;
        }
        self.site.record(known, events);
        for event in events.iter().filter(|it| it.kind == EventKind::MemberDown) {
            let Some((name, member)) = event.member.as_ref().and_then(|it| known.view.members().get_key_value(it))
            else {
                continue;
            };
            let death = Death { member: name.clone(), generation: member.generation, time: event.time };
            let is_planned = is_planned_absence(known, name);
            for Scope { feed, deaths, is_dirty, only_failures, .. } in self.scopes.values_mut() {
                if is_planned && *only_failures {
                    continue;
                }
                let is_up =
                    feed.as_ref().is_some_and(|it| it.expected(ShortDigest::of_node(name)).belief == Belief::Up);
                if is_up && deaths.iter().all(|(it, _)| it.member != *name) {
                    deaths.push((death.clone(), known.seen.at));
                    *is_dirty = true;
                }
            }
        }
    }

    /// Whether a delivery must go on waiting, because this node may not send it yet.
    pub(super) fn holds(&self, known: &Known, delivery: &Delivery) -> bool {
        let key = &delivery.key;
        let Some(mode) = known.scope_mode(key).filter(|mode| mode.queues_events && delivery.is_of_feed()) else {
            return false;
        };
        let may_send = self.scopes.get(&tag(known, key)).is_some_and(|Scope { lead, feed, .. }| {
            // A failover waits for no copy.
            lead.as_ref()
                .is_some_and(|it| it.is_active && (it.is_committed || mode.publishes || !is_shared(known, mode)))
                && feed.as_ref().is_some_and(|feed| feed.owes(&delivery.event.id))
        });
        !may_send
    }

    /// Whether the deaths that are owed in `key` may come from an outage of their runner.
    pub(super) fn is_doubted(&self, known: &Known, key: &ScopeKey) -> bool {
        self.scopes.get(&tag(known, key)).and_then(|scope| scope.feed.as_ref()).is_some_and(|feed| feed.is_doubted)
    }

    /// Records whether a try has left that doubt. Called before [`Self::on_outcome`].
    pub(super) fn record_try(&mut self, known: &Known, delivery: &Delivery, may_be_offline: bool) {
        let feed = self.scopes.get_mut(&tag(known, &delivery.key)).and_then(|scope| scope.feed.as_mut());
        if let (Some(feed), Some(event)) = (feed, queue::to_owed(delivery).filter(|_| delivery.is_of_feed())) {
            doubt::record_try(feed, delivery, &event, may_be_offline);
        }
    }

    /// Records the end of a try.
    pub(super) fn on_outcome(
        &mut self,
        known: &Known,
        scheduler: &mut Scheduler,
        delivery: &Delivery,
        outcome: Outcome,
    ) {
        self.mark_changed(known, tag(known, &delivery.key));
        let mode = known.scope_mode(&delivery.key).filter(|_| delivery.is_of_feed());
        let (Some(mode), Some(event)) = (mode, queue::to_owed(delivery)) else { return };
        let Some(scope) = self.scopes.get_mut(&tag(known, &delivery.key)) else { return };
        let Some(feed) = &mut scope.feed else { return };
        match outcome {
            Outcome::Retry => {
                let tries =
                    queue::queued(scheduler, &delivery.key).find(|it| it.id == delivery.id).map(|it| it.attempt - 1);
                let owed = feed.owed.iter_mut().find(|it| it.id == event.id);
                owed.zip(tries)
                    .into_iter()
                    .for_each(|(owed, tries)| (owed.tries, owed.tried) = (tries, known.seen.wall));
            }
            Outcome::Done if delivery.attempt > MAX_ATTEMPTS => feed.end(&event, Fate::MadeUp),
            // Another try would run the action again.
            Outcome::Dead | Outcome::Superseded if !mode.changes_machine => feed.end(&event, Fate::GivenUp),
            _ => feed.end(&event, Fate::Settled),
        }
        scope.step(outcome != Outcome::Retry);
        if is_shared(known, mode) {
            scope.report_last_outcome(known, &mut scheduler.out);
        }
    }
}
