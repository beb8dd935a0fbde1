//! How a feed gets from its runner to the members, and from them to the next runner.
//!
//! A new runner asks with a higher term. A member that has answered refuses lower terms, so the previous runner can start no
//! further event: it would need a majority for that. The new runner continues the newest feed of a majority.
//!
//! A node does not answer while it runs an event of the scope, and the new runner waits for the previous one if that is alive.
//! So no two nodes send events at once. If a node of that majority has no copy, the new runner waits for all live members.
//!
//! A datagram carries the start of a long queue, which is enough to go on. The rest is fetched over TCP.

use std::time::Duration;

use super::queue::{self, queued};
use super::unchanged::Compared;
use super::{Feeds, Pass, Scope, shared_tag};
use crate::boundary::effect::{Effect, Outbox};
use crate::cluster::known::Known;
use crate::dispatcher::facts::Context;
use crate::dispatcher::replicas::{self, Replicas};
use crate::dispatcher::scheduler::Scheduler;
use crate::protocol::envelope::{self, MAX_DATAGRAM};
use crate::protocol::feed::{self, Body, Death, Feed, FeedCopy, FeedMessage, MAX_DEATHS, MAX_FEED, Stamp, Term};
use crate::protocol::message::Message;
use crate::protocol::node_state::ShortDigest;
use crate::protocol::receipt::{LAST_EPOCH, MAX_SCOPES};
use crate::protocol::route::{Connection, Route};
use crate::protocol::vote::MAX_VOTERS;
use crate::protocol::wire;
use crate::types::ablation::Safeguard;
use crate::types::delivery::ScopeKey;
use crate::types::event::EventKind;
use crate::types::name::NodeName;
use crate::types::time::Instant;

/// Two nodes may both take themselves for the runner for a moment. One that was refused waits this long.
const CLAIM_PAUSE: Duration = Duration::from_millis(500);
/// The time between two offers.
const OFFER_PAUSE: Duration = Duration::from_millis(500);
/// The size of a message without its feed, deaths and events, in bytes.
const HEADER: usize = 64;

/// This node as the runner of a feed.
#[derive(Debug)]
pub(super) struct Lead {
    pub(super) term: Term,
    pub(super) since: Instant,
    /// Whether it has taken the feed over.
    pub(super) is_active: bool,
    /// The stamp and the length of the newest feed among the answers.
    newest: (Stamp, u64),
    /// Whether this node or one that has answered has no copy from any runner.
    has_blank_copy: bool,
    /// The step since which the first event is the first, and whether a majority has that step.
    pub(super) head_step: u64,
    pub(super) is_committed: bool,
    /// A feed that was changed alone, and that the newest one does not continue.
    pub(super) fork: Option<Feed>,
    /// The last comparison, if it has left nothing open.
    pub(super) compared: Option<Compared>,
    /// An answer to the first question counts as step 0.
    replicas: Replicas,
}

fn datagram_room(known: &Known) -> usize {
    MAX_DATAGRAM - envelope::overhead(&known.settings.name) - HEADER
}

impl Lead {
    pub(super) fn new(term: Term, since: Instant) -> Self {
        let (newest, fork, compared, replicas) = Default::default();
        Self {
            term,
            since,
            is_active: false,
            newest,
            has_blank_copy: false,
            head_step: 0,
            is_committed: false,
            fork,
            compared,
            replicas,
        }
    }

    /// Whether a majority has this step.
    fn has_majority(&self, Pass { cx: Context { known, .. }, quorum, .. }: &Pass<'_>, step: u64) -> bool {
        quorum.is_majority(|name| *name == known.settings.name || self.replicas.answered(name) >= Some(step))
    }
}

impl Scope {
    fn version(&self) -> (Stamp, u64) {
        self.feed.as_ref().map(|it| (it.stamp, it.owed.len() as u64)).unwrap_or_default()
    }

    fn is_author(&self, known: &Known) -> bool {
        self.version().0.term.node == ShortDigest::of_node(&known.settings.name)
    }

    fn message(&self, body: Body) -> Message {
        Message::Feed(Box::new(FeedMessage { scope: self.tag, term: self.promised, body }))
    }

    fn update(&self, known: &Known) -> Message {
        self.message(Body::Update(self.feed.as_ref().map(|it| it.copy(datagram_room(known))).unwrap_or_default()))
    }

    fn state(&self, known: &Known, is_frame: bool) -> Message {
        let deaths: Vec<_> = self.deaths.iter().map(|(death, _)| death.clone()).take(MAX_DEATHS).collect();
        let room = if is_frame { MAX_FEED } else { datagram_room(known) - wire::size(&deaths) };
        self.message(Body::State(self.feed.as_ref().map(|it| it.copy(room)).unwrap_or_default(), deaths))
    }

    /// Sends this node's feed to the runner of `term`, which ignores it if a later term has begun.
    fn show(&mut self, known: &Known, term: Term, to: Route, out: &mut Outbox) {
        if term == self.promised {
            self.shown = self.version().0;
        }
        out.send(to, self.state(known, matches!(to.connection(), Some(Connection::Accepted(_)))));
    }

    /// Begins a new term, unless this node has one or was just refused.
    pub(super) fn claim(&mut self, Pass { cx: Context { known, now, .. }, .. }: &Pass<'_>) {
        if self.lead.is_none() && self.claim_at <= now.at {
            let time = now.wall.0.max(self.promised.time + 1);
            self.promised = Term { time, node: ShortDigest::of_node(&known.settings.name) };
            self.lead = Some(Lead::new(self.promised, now.at));
        }
    }

    /// Whether the new runner has the newest feed of a majority, and the previous runner has ended its run.
    pub(super) fn has_caught_up(&self, pass: &Pass<'_>) -> bool {
        let (known, Some(lead)) = (pass.cx.known, &self.lead) else { return false };
        let author = lead.newest.max(self.version()).0.term.node;
        // A reinstalled server has lost its copy. With a server that was away, it is a majority that knows nothing of the last
        // events, so the receiver would never hear that a server is back. The third one has the feed.
        let may_have_more =
            |name: &NodeName| ShortDigest::of_node(name) == author || lead.has_blank_copy && lead.replicas.has(name);
        let is_awaited = |name: &NodeName| {
            replicas::is_live(known, name) && lead.replicas.answered(name).is_none() && may_have_more(name)
        };
        let is_complete = lead.newest <= self.version() && !known.view.members().keys().any(is_awaited);
        lead.has_majority(pass, 0)
            && (is_complete || pass.cx.now.at.since(lead.since) >= replicas::handover_time(pass.handler))
    }

    /// Sends the question or the feed to the members that lack it. Returns whether that may have to be repeated.
    pub(super) fn replicate(&mut self, pass: &Pass<'_>, out: &mut Outbox) -> bool {
        let (Pass { cx: Context { known, now, .. }, quorum, .. }, step) = (*pass, self.version().0.step);
        let Some(lead) = &mut self.lead else { return false };
        let is_small = known.view.members().len() <= MAX_VOTERS;
        lead.replicas.follow(known, |it| is_small || quorum.voters.contains(it));
        lead.is_committed |= lead.is_active && lead.has_majority(pass, lead.head_step);
        let step = if lead.is_active { step } else { 0 };
        let is_blocked = !lead.is_committed;
        let due = lead.replicas.take_due(now.at, step, is_blocked);
        let may_resend = is_blocked || lead.replicas.may_resend(step);
        let (unasked, behind): (Vec<_>, Vec<_>) = due.into_iter().partition(|it| lead.replicas.answered(it).is_none());
        unasked.into_iter().for_each(|member| out.push(Effect::Tell(member, self.message(Body::Ask))));
        if !behind.is_empty() {
            let update = self.update(known);
            behind.into_iter().for_each(|member| out.push(Effect::Tell(member, update.clone())));
        }
        may_resend
    }

    /// Passes on the outcome of a run that has outlasted this node's time as the runner.
    pub(super) fn report_last_outcome(&mut self, known: &Known, out: &mut Outbox) {
        match self.claimant.take() {
            Some(claimant) => out.push(Effect::Tell(claimant, self.state(known, false))),
            None if self.lead.is_none() && self.promised == self.version().0.term => {
                out.broadcast(known, &self.update(known));
            }
            None => {}
        }
    }

    /// Reminds `runner` of this node's queue. A former runner offers no event, because the feed has them.
    pub(super) fn offer(&mut self, known: &Known, scheduler: &mut Scheduler, key: &ScopeKey, runner: &NodeName) {
        let now = known.seen.at;
        if self.offer_at <= now && !scheduler.ledger.is_running(key) {
            self.offer_at = now + OFFER_PAUSE;
            let strays = queued(scheduler, key).filter(|_| !self.is_author(known)).filter_map(queue::to_owed);
            let strays = strays.map(|it| feed::Owed { tries: 0, ..it });
            let offer = self.message(Body::Offer(feed::within(strays, datagram_room(known))));
            scheduler.out.push(Effect::Tell(runner.clone(), offer));
        }
    }

    /// Stores another node's feed, if it is newer. `key` is set if this node has a queue in that scope.
    fn adopt(&mut self, known: &Known, scheduler: &mut Scheduler, key: Option<&ScopeKey>, theirs: &Feed) {
        if (theirs.stamp, theirs.owed.len() as u64) <= self.version() {
            return;
        }
        if let Some(key) = key {
            let was_author = self.is_author(known);
            queue::hand_over(scheduler, known.seen.at, key, |it| {
                was_author && !it.is_redelivery() || theirs.owes(&it.event.id)
            });
        }
        let own = self.feed.replace(Feed { is_alone: false, ..theirs.clone() });
        self.deaths.retain(|(death, _)| own.as_ref().is_some_and(|own| is_unchanged(own, theirs, death)));
        self.is_dirty = true;
    }

    /// Handles a member's answer to the runner's question.
    fn on_state(
        &mut self,
        known: &Known,
        scheduler: &mut Scheduler,
        key: Option<&ScopeKey>,
        sender: &NodeName,
        (copy, deaths): (&FeedCopy, Vec<Death>),
    ) {
        let own_term = self.version().0.term;
        let Some(lead) = &mut self.lead else { return };
        let is_active = lead.is_active;
        lead.replicas.record(sender, 0);
        lead.has_blank_copy |= own_term == Term::default() || copy.stamp.term == Term::default();
        lead.newest = lead.newest.max((copy.stamp, copy.length));
        let Some(theirs) = &copy.feed else { return };
        let older = self.feed.iter().flat_map(|own| [own, theirs]).min_by_key(|it| it.stamp);
        let own_stamp = self.feed.as_ref().map(|it| it.stamp);
        if let Some(older) = older.filter(|it| it.is_alone && Some(copy.stamp) != own_stamp) {
            lead.fork = Some(older.clone());
        }
        if !is_active {
            self.adopt(known, scheduler, key, theirs);
        }
        let Some(own) = &self.feed else { return };
        let is_new = |death: &Death| {
            is_unchanged(own, theirs, death) && self.deaths.iter().all(|it| it.0.member != death.member)
        };
        let deaths: Vec<_> = deaths.into_iter().filter(is_new).map(|death| (death, known.seen.at)).collect();
        self.deaths.extend(deaths);
    }

    fn on_ack(&mut self, sender: &NodeName, stamp: Stamp) {
        let (Some(lead), Some(feed)) = (&mut self.lead, &mut self.feed) else { return };
        if stamp.term == lead.term && lead.replicas.answered(sender).is_some() {
            lead.replicas.record(sender, stamp.step);
            self.is_dirty |= stamp == feed.stamp && std::mem::take(&mut feed.is_alone);
        }
    }

    fn on_offer(&mut self, known: &Known, sender: &NodeName, events: Vec<feed::Owed>) {
        let (Some(lead), Some(feed)) = (self.lead.as_mut().filter(|it| it.is_active), &mut self.feed) else { return };
        lead.replicas.include(known, sender);
        for event in events.into_iter().filter(|it| it.kind != EventKind::Reconcile) {
            if !feed.owes(&event.id) {
                feed.owed.push(feed::Owed { is_silent: false, ..event });
            }
        }
        // Only a new step is sure to reach the sender.
        self.has_changed = true;
    }
}

/// Whether no event about the dead member lies between two feeds.
fn is_unchanged(one: &Feed, other: &Feed, death: &Death) -> bool {
    let subject = ShortDigest::of_node(&death.member);
    one.expected(subject) == other.expected(subject)
}

impl Feeds {
    pub(crate) fn on_message(
        &mut self,
        known: &Known,
        scheduler: &mut Scheduler,
        (from, sender): (Route, NodeName),
        FeedMessage { scope: tag, term, body }: FeedMessage,
    ) {
        let is_valid =
            |it: &Feed| it.scope == tag && it.stamp.term <= term && it.stamp.step < LAST_EPOCH && it.is_valid();
        let has_valid_feed = match &body {
            Body::State(copy, _) | Body::Update(copy) => copy.feed.as_ref().is_none_or(is_valid),
            Body::Ask | Body::Ack(_) | Body::Offer(_) => true,
        };
        let has_room = self.scopes.len() < MAX_SCOPES || self.scopes.contains_key(&tag);
        if !(has_valid_feed && has_room && term.time < LAST_EPOCH && known.safeguards.has(Safeguard::SharedFeed)) {
            return;
        }
        self.mark_changed(known, tag);
        let key = match self.scopes.get(&tag).and_then(|scope| scope.key.as_ref()).filter(|key| shared_tag(key) == tag)
        {
            Some(key) => Some(key).filter(|key| scheduler.ledger.queued(key).next().is_some()).cloned(),
            None => scheduler.ledger.queues().find(|key| shared_tag(key) == tag).cloned(),
        };
        let (key, scope) = (key.as_ref(), self.scopes.entry(tag).or_insert_with(|| Scope::new(tag)));
        if term > scope.promised {
            (scope.promised, scope.lead, scope.claim_at) = (term, None, known.seen.at + CLAIM_PAUSE);
        }
        let is_current = term == scope.promised;
        let is_busy = scope.lead.is_none() && key.is_some_and(|key| scheduler.ledger.is_running_feed(key));
        // A feed that was changed alone is replaced only by a runner that has seen it.
        let is_unseen = scope.feed.as_ref().is_some_and(|it| it.is_alone) && scope.shown != scope.version().0;
        // An answer on a connection that this node has opened had all the room there is.
        let is_fetched = matches!(from.connection(), Some(Connection::Dialed(_)));
        let mut offered = (Stamp::default(), 0);
        match body {
            Body::Ask | Body::Update(_) if is_busy => scope.claimant = Some(sender.clone()),
            Body::Update(_) if is_unseen && is_current => scope.show(known, term, from, &mut scheduler.out),
            Body::Ask => scope.show(known, term, from, &mut scheduler.out),
            Body::Update(copy) => {
                if is_current && scope.lead.is_none() {
                    copy.feed.iter().for_each(|theirs| scope.adopt(known, scheduler, key, theirs));
                    offered = (copy.stamp, copy.length);
                }
                scheduler.out.send(from, scope.message(Body::Ack(scope.version().0)));
            }
            Body::State(copy, deaths) if is_current && scope.lead.is_some() => {
                scope.on_state(known, scheduler, key, &sender, (&copy, deaths));
                offered = (copy.stamp, copy.length);
            }
            // The runner's answer over TCP.
            Body::State(FeedCopy { feed: Some(theirs), .. }, _)
                if is_fetched && theirs.stamp.term == scope.promised && !is_busy =>
            {
                scope.adopt(known, scheduler, key, &theirs);
                scheduler.out.push(Effect::Tell(sender.clone(), scope.message(Body::Ack(scope.version().0))));
            }
            Body::State(..) => {}
            Body::Ack(stamp) => scope.on_ack(&sender, stamp),
            Body::Offer(events) => scope.on_offer(known, &sender, events),
        }
        scheduler.out.push(Effect::Close(from));
        if let Some(member) = known.view.members().get(&sender).filter(|_| offered > scope.version() && !is_fetched) {
            scheduler.out.push(Effect::Fetch(member.address, scope.message(Body::Ask)));
        }
    }
}
