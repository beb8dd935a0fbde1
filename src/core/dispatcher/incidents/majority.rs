//! The notice of a lost majority, which is sent without a leader.
//!
//! Of the nodes that still reach each other, the first by name sends it, and later its all-clear. That node persists the
//! incident in a list of its own. The replicated list must not change without a leader, or it would replace the
//! majority's list when a split ends.

use std::collections::BTreeSet;
use std::time::Duration;

use super::{Incidents, Sources, wording};
use crate::cluster::known::Known;
use crate::cluster::presence::Presence;
use crate::config::Handler;
use crate::dispatcher::facts::Context;
use crate::dispatcher::instances::instance;
use crate::dispatcher::records::Records;
use crate::dispatcher::scheduler::Scheduler;
use crate::protocol::node_state::ShortDigest;
use crate::types::event::{Event, EventKind, Origin};
use crate::types::name::{HandlerName, NodeName};
use crate::types::status::{TurnPhase, TurnWork};
use crate::types::time::Instant;

/// The notice's attribute `cause`.
const CAUSE: &str = "majority";
/// An election or a restart ends well within this time.
const LASTING_LOSS: Duration = Duration::from_secs(30);
/// The all-clear waits until there has been a leader for this long.
const LASTING_RETURN: Duration = Duration::from_secs(5);
/// A server whose uplink returns may hear of its removal from DNS this much earlier than it sees the others again. It must not
/// page in between.
const REUNION_TIME: Duration = Duration::from_secs(3);
/// A group is known once its size has not changed for this many probe periods. The slowest probe takes nine.
const STEADY_PROBES: u32 = 12;
/// The same time while no member is suspected. Groups that merge when a split ends must not send the notice.
const STEADY_TIME: Duration = Duration::from_secs(15);
/// A group with less than one in this many servers is silent, so that a large cluster that falls apart does not flood
/// the chat.
const MAX_GROUPS: usize = 7;
/// This many servers, the first by name, send the notice however small their group is.
const FIXED_SENDERS: usize = 2;

/// Whether this node has a majority, and since when that is so.
#[derive(Debug, Default)]
pub(super) struct Majority {
    state: Option<(bool, Instant)>,
    has_existed: bool,
    /// Without a majority: how many members answer, and since when.
    reached: (usize, Instant),
}

impl Incidents {
    /// Whether the next run of `handler` is about the majority, so that it need not wait for a leader.
    pub(in crate::dispatcher) fn has_majority_notice(&self, handler: &HandlerName) -> bool {
        self.notifiers.get(handler).is_some_and(|notifier| notifier.has_majority_notice)
    }
}

/// The key of the list that exists while the incident is open.
pub(super) fn list_key(handler: &Handler) -> ShortDigest {
    ShortDigest::of_scope(&handler.name, "lost majority")
}

fn reached_count(known: &Known) -> usize {
    known.view.members().values().filter(|member| member.presence.answers()).count()
}

/// Whether each record, as it was last confirmed, has a server that this node knows to work.
fn reaches_published_server(Sources { cx, records, .. }: Sources<'_>, handler: &Handler) -> bool {
    let (known, reached) = (cx.known, Sides::of(cx).reached);
    let mut all: Vec<_> = records.maintained(known).into_iter().flat_map(Records::by_state).collect();
    all.retain(|it| it.published().is_some() && handler.sees(&it.scope.1));

    let works = |it: &Records<'_>| {
        reached.iter().any(|name| known.serves(name, &it.scope.1) && it.has(known, name) == Some(true))
    };
    !all.is_empty() && all.iter().all(works)
}

/// A sentence for each application that works on none of the `reached` servers. Without a leader no other notice says so, and
/// an operator who forgets the missing servers would be left with only broken ones.
fn failures_within_reach(cx: Context<'_>, handler: &Handler, reached: &[&NodeName]) -> String {
    let mut text = String::new();
    for app in cx.known.view.apps().filter(|app| handler.sees(app)) {
        if reached.iter().any(|name| cx.known.serves(name, app)) {
            continue;
        }

        let mut failing = reached.to_vec();
        failing.retain(|name| instance(cx, app, name).is_some_and(|it| it.health.is_failure()));
        if !failing.is_empty() {
            text += &format!(" {app} also fails on {}, so it may work nowhere.", wording::servers(&failing));
        }
    }
    text
}

/// The servers that count for the majority, as this node sees them.
struct Sides<'a> {
    reached: Vec<&'a NodeName>,
    missing: Vec<&'a NodeName>,
}

impl<'a> Sides<'a> {
    fn of(cx: Context<'a>) -> Self {
        let own = &cx.known.settings.name;
        let view = &cx.known.view;

        let mut all = BTreeSet::from([own]);
        for (name, member) in view.members() {
            if member.presence.has_vote() {
                all.insert(name);
            }
        }
        all.extend(cx.facts.unseen.iter().map(|(name, _)| name));

        let is_reached = |name: &&NodeName| *name == own || view.presence(name).is_some_and(Presence::answers);
        let (reached, missing) = all.into_iter().partition(is_reached);
        Self { reached, missing }
    }

    /// Whether missing servers explain the lack of a leader. A broken link to a live leader does not.
    fn has_lost_majority(&self, cx: Context<'_>) -> bool {
        let has_live_leader =
            cx.facts.leader.is_some_and(|leader| *leader != cx.known.settings.name && self.reached.contains(&leader));
        self.missing.len() >= self.reached.len() || !self.missing.is_empty() && !has_live_leader
    }

    fn is_sender(&self, known: &Known, handler: &Handler) -> bool {
        let (own, tag) = (&known.settings.name, ShortDigest::of_name(&handler.name));
        let can_send = |name: &&&NodeName| {
            known.node_states.get(name).is_none_or(|state| state.handler(tag).is_some_and(|it| it.component.is_some()))
        };
        let earlier = |names: &[&NodeName]| names.iter().take_while(|name| **name < own).filter(can_send).count();
        let is_large = self.reached.len() * MAX_GROUPS >= self.reached.len() + self.missing.len();
        earlier(&self.reached) == 0 && (is_large || earlier(&self.missing) < FIXED_SENDERS)
    }
}

impl Incidents {
    /// Records whether there is a majority, and has the notices assessed while one about it may become due.
    pub(super) fn track_majority(&mut self, cx: Context<'_>) {
        let Context { known, facts, .. } = cx;
        let Incidents { majority, is_changed, notifiers, .. } = self;
        if majority.state.is_none_or(|(had_quorum, _)| had_quorum != facts.has_quorum) {
            majority.state = Some((facts.has_quorum, known.seen.at));
            *is_changed = true;
        }
        majority.has_existed |= facts.has_quorum || facts.leader.is_some();
        // An upgrade may have turned a notifier into another kind of handler.
        notifiers.iter_mut().for_each(|(name, it)| it.has_majority_notice &= known.handlers.notifiers.contains(name));
        let count = if facts.has_quorum { 0 } else { reached_count(known) };
        if count != majority.reached.0 {
            majority.reached = (count, known.seen.at);
        }
        *is_changed |= !facts.has_quorum;
    }

    /// The notice about the majority that this node must send with `handler`.
    pub(super) fn majority_notice(
        &mut self,
        sources: Sources<'_>,
        scheduler: &Scheduler,
        handler: &Handler,
    ) -> Option<Event> {
        let cx = sources.cx;
        let Context { known, facts, .. } = cx;
        let is_open = self.notified.contains_key(&list_key(handler));
        // Without a leader, a handler must not get the chance to change DNS or this machine.
        if is_open != facts.has_quorum || known.mode(handler).has_single_scope() || handler.is_publisher() {
            return None;
        }
        self.is_timed = true;
        let (_, since) = self.majority.state.filter(|(had_quorum, _)| *had_quorum == facts.has_quorum)?;
        let wait = if is_open { LASTING_RETURN } else { LASTING_LOSS };
        if known.seen.at.since(since) < wait || known.is_leaving || scheduler.versions.is_loading(&handler.name) {
            return None;
        }
        // The others soon forget a member of a fleet, and a pager ends this alert with their last notice about it. A later alert
        // would stay open for good.
        let may_defer = !is_open && !known.settings.leave_on_stop;
        if may_defer && known.seen.at.since(since) < handler.notify_after {
            let notifier = self.notifiers.entry(handler.name.clone()).or_default();
            if reaches_published_server(sources, handler) {
                notifier.majority_deferred_until = known.seen.at + REUNION_TIME;
            }
            if known.seen.at < notifier.majority_deferred_until {
                return None;
            }
        }

        let own = &known.settings.name;
        let (state, text) = match is_open {
            true => ("resolved", format!("All clear: {own} is part of a majority again, and {} leads.", facts.leader?)),
            false => ("open", self.describe_loss(sources, handler)?),
        };
        let incident = format!("{CAUSE}/{own}");
        let id =
            format!("incident/{incident}/{state}/{}-{}", known.settings.boot, since.since(known.started).as_secs());
        let attributes = [("cause", CAUSE), ("incident", &incident), ("incident-state", state)];
        let attributes = attributes.into_iter().map(|(key, value)| (key.to_owned(), value.to_owned()));
        let attributes = attributes.chain([wording::message(&text)]).collect();
        let event = Event::new(id, EventKind::Reconcile, None, None, known.seen.wall);
        Some(Event { attributes, origin: Origin::LeaderlessNotice, ..event })
    }

    fn describe_loss(&self, sources: Sources<'_>, handler: &Handler) -> Option<String> {
        let Sources { cx, records, turns } = sources;
        let Context { known, facts, .. } = cx;
        let is_first_setup =
            !self.majority.has_existed && facts.unseen.is_empty() && known.receipts.iter().next().is_none();

        // A node that has lost many members finds them one by one, and takes minutes to declare them down.
        let (count, since) = self.majority.reached;
        let has_suspects = known.view.members().values().any(|member| member.presence.is_suspect());
        let wait = if has_suspects { known.membership.probe_period() * STEADY_PROBES } else { STEADY_TIME };
        let is_settled = count == reached_count(known) && known.seen.at.since(since) >= wait;
        if is_first_setup || !is_settled {
            return None;
        }

        let sides = Sides::of(cx);
        if !sides.has_lost_majority(cx) || !sides.is_sender(known, handler) {
            return None;
        }

        // A node that is alone may probe its suspects again before it gets to the last members. It would report those as reached.
        let hears_others = facts.heard.values().any(|heard| known.seen.at.since(*heard) < wait);
        if sides.reached.len() > 1 && !hears_others {
            return None;
        }

        // One of two servers reboots in its turn. That fails if it takes too long.
        let reboots = |name: &&NodeName| {
            let Some(turn) = turns.holders.get(*name) else { return false };
            turn.work == TurnWork::Reboot && turn.phase == TurnPhase::Working
        };
        if sides.missing.iter().all(reboots) {
            return None;
        }

        let own = &known.settings.name;
        let Sides { reached, missing } = sides;
        let all_records: Vec<_> = records.records(known).into_iter().flat_map(Records::by_state).collect();
        let records: Vec<_> = all_records.iter().filter(|record| handler.sees(&record.scope.1)).collect();
        let names = match missing.len() <= wording::MAX_NAMES {
            true => missing.iter().map(|name| name.as_str()).collect::<Vec<_>>().join(" "),
            false => "NAME...".into(),
        };
        Some(format!(
            "{own} has no majority: it reaches {} of {} servers, but not {}. Unless the missing servers have a majority of \
             their own, failover has stopped.{}{} Start them, or repair the network. If you know that they are switched off, \
             as in a power cut, it is safe to run `picored forget {names}` on {own}: they leave DNS, and join again by \
             themselves when they start. Do not run it if they may only be out of reach.",
            reached.len(),
            reached.len() + missing.len(),
            wording::servers(&missing),
            wording::last_known(known, &records, &[&missing[..], &reached].concat()),
            failures_within_reach(cx, handler, &reached),
        ))
    }
}
