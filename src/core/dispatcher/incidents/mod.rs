//! Incidents, for handlers that notify people. Such a notifier gets one delivery for each failure and one for its end,
//! instead of the events.
//!
//! A notice is the difference between the site as it is and the incidents reported so far. It is worded when its run
//! starts, also for a retry, so it is true when it is sent. All nodes persist the list of reported incidents, and a new
//! runner continues it (`replicate`).
//!
//! Each kind of incident has a file that says what is wrong now, and has the words. `compare` finds the difference, and `vanished`
//! ends whatever no kind has mentioned. Only `server` (in `assess`), `majority` and `address` have comparisons of their own.

mod address;
mod alone;
mod assess;
mod attributes;
mod certificates;
mod compare;
mod condition;
mod cover;
mod departures;
mod fallback;
mod intermittent;
mod local;
mod majority;
mod missed;
mod names;
mod next;
mod no_healthy_server;
mod outages;
mod ports;
mod primary;
mod protection;
mod refusal;
mod reminder;
mod replicate;
mod served;
mod shared;
mod subject;
mod switches;
mod takeover;
mod troubles;
mod turns;
mod updates;
mod vanished;
mod warnings;
mod wording;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use self::assess::{Changes, Notice, Wait};
use self::subject::Subject;
use crate::boundary::Output;
use crate::boundary::effect::{AddressNews, Outbox, ProtectionNews, TurnNews};
use crate::cluster::known::Known;
use crate::config::Handler;
use crate::dispatcher::facts::Context;
use crate::dispatcher::records::RecordStore;
use crate::dispatcher::scheduler::Scheduler;
use crate::protocol::node_state::ShortDigest;
use crate::protocol::reports::{MAX_OPEN_INCIDENTS, Notified, StillServed, StoredNotified, SubjectNames};
use crate::types::delivery::{Delivery, ScopeKey};
use crate::types::event::{Event, EventKind, INCIDENT_KINDS, Origin, Outcome};
use crate::types::name::{AppName, HandlerName, NodeName};
use crate::types::status::{ProblemKind, ProblemStatus};
use crate::types::time::{Instant, Now, Wall};

pub(crate) use self::attributes::test_notice;

/// Planned work is reported only if it began this recently.
const RECENT: Duration = Duration::from_secs(300);
/// After a delivery was given up, the notifier pauses for this long, or until something else happens.
const PAUSE: Duration = Duration::from_secs(60);

/// What an assessment reads of the other parts.
#[derive(Clone, Copy)]
pub(super) struct Sources<'a> {
    pub(super) cx: Context<'a>,
    pub(super) records: &'a RecordStore,
    pub(super) turns: &'a TurnNews,
}

#[derive(Debug, Default)]
pub(crate) struct Incidents {
    /// Whether the site may have changed since the last assessment.
    is_changed: bool,
    /// Whether time alone may lead to a notice.
    is_timed: bool,
    /// When each server last stopped, or an application on it went down while it ran.
    recent: BTreeMap<NodeName, Instant>,
    /// The servers that have died and not returned. A dead server that is forgotten has left, but not on purpose.
    dead: BTreeSet<NodeName>,
    /// By handler, for all of this node's handlers that have reported anything.
    notified: BTreeMap<ShortDigest, Notified>,
    /// What the entries of those lists are about.
    names: BTreeMap<ShortDigest, SubjectNames>,
    /// When this node next tries to name the other entries.
    next_naming: Instant,
    notifiers: BTreeMap<HandlerName, Notifier>,
    majority: majority::Majority,
    outages: outages::Outages,
    departures: departures::Departures,
    troubles: troubles::Troubles,
    warnings: warnings::WarningTimes,
    pub(crate) own_warnings: warnings::OwnWarnings,
    /// The handlers whose component asks for warnings and reminders.
    subscribers: BTreeSet<HandlerName>,
    /// Set while this node sends the notices.
    protection: Option<ProtectionNews>,
    /// What this node finds at the addresses of the other one of two servers, and since when.
    addresses: Option<(Wall, AddressNews)>,
    /// What was last persisted of this node's lookups.
    pub(super) still_served: Vec<StillServed>,
}

/// What counts as reported when a run succeeds.
#[derive(Debug)]
enum Draft {
    Changes(Changes),
    /// The start or the end of an incident that only this node reports, by the key of its list.
    Own(ShortDigest),
    Switch(AppName, Changes),
}

#[derive(Debug, Default)]
struct Notifier {
    waiting: BTreeMap<Wait, Instant>,
    /// What the current run reports.
    draft: Option<Draft>,
    /// Whether this node's last run has failed.
    has_failed: bool,
    /// The servers whose failure was due to be reported at the last assessment.
    due: BTreeSet<NodeName>,
    has_majority_notice: bool,
    /// While that notice waits for `notify_after`, it is not sent before this time.
    majority_deferred_until: Instant,
    /// The applications that this node has taken back from the other one of two servers, until that is reported.
    switches: BTreeSet<AppName>,
    /// The subjects whose site has answered on that server since their last notice.
    answered: BTreeSet<ShortDigest>,
    /// After a delivery was given up, the next one starts no sooner than this.
    paused_until: Instant,
    /// Set while this node is the one runner of the handler.
    replication: Option<replicate::Replication>,
    /// Whether a new runner waits for this node to cease.
    is_awaited: bool,
}

impl Incidents {
    pub(crate) fn new(stored: Vec<StoredNotified>) -> Self {
        let mut incidents = Self::default();
        for StoredNotified { list, names, still_served } in stored {
            incidents.notified.insert(list.handler, list);
            incidents.names.extend(names);
            incidents.still_served.extend(still_served);
        }
        incidents.notified.remove(&ShortDigest::of_still_served());
        incidents
    }

    pub(crate) const fn mark_changed(&mut self) {
        self.is_changed = true;
    }

    /// Stores a new assessment and schedules a review of all incidents, which also finds overdue stops.
    pub(crate) fn set_protection(&mut self, news: Option<ProtectionNews>) {
        self.is_changed |= news.is_some();
        self.protection = news;
    }

    /// The lists of incidents that fill their message. Every node with the notifier has at least that part.
    pub(crate) fn overflows(&self, known: &Known) -> impl Iterator<Item = ProblemStatus> {
        known.handlers.notifiers.iter().filter_map(|name| {
            let list = self.notified.get(&ShortDigest::of_name(name)).filter(|it| is_full(it))?;
            let text = format!(
                "the servers share only the newest {MAX_OPEN_INCIDENTS} open incidents of {name}: after a change of the \
                 leader, older ones may be reported again or get no all-clear"
            );
            let remedy = "Repair the servers that fail, or divide the applications between notifiers with `apps`.";
            Some(ProblemKind::Overflow.about(name, text, remedy).since(Wall(list.epoch)))
        })
    }

    pub(super) fn record_switch(&mut self, known: &Known, app: &AppName) {
        for name in &known.handlers.notifiers {
            self.notifiers.entry(name.clone()).or_default().switches.insert(app.clone());
        }
        self.resume();
    }

    /// Lets notifiers that have given up try again, because something has changed.
    pub(super) fn resume(&mut self) {
        self.notifiers.values_mut().for_each(|notifier| notifier.paused_until = Instant::default());
        self.is_changed = true;
    }

    pub(super) fn record_events(&mut self, known: &Known, now: Instant, events: &[Event]) {
        self.is_changed = true;
        for (kind, server) in events.iter().filter_map(|event| Some((event.kind, event.member.as_ref()?))) {
            self.resume();
            match kind {
                EventKind::AppDown | EventKind::MemberLeft => drop(self.recent.insert(server.clone(), now)),
                EventKind::MemberDown => drop(self.dead.insert(server.clone())),
                EventKind::MemberUp => drop(self.dead.remove(server)),
                EventKind::AppUp | EventKind::Reconcile => {}
            }
        }
        let is_listed = |subject| self.notified.values().flat_map(|it| &it.open).any(|(open, _)| *open == subject);
        let is_open = |server: &NodeName, app: &AppName| {
            is_listed(assess::subject(server, Some(app)))
                || known.handlers.notifiers.iter().any(|notifier| {
                    is_listed(missed::mark(notifier, server))
                        || is_listed(Subject::NoHealthyServer(app.clone()).digest(notifier))
                })
        };
        self.outages.record(known, now, events, is_open);
        // A switch that has waited until its split was over must not be reported in the next split.
        if known.absent.is_none() {
            self.notifiers.values_mut().for_each(|notifier| notifier.switches.clear());
        }
        self.recent.retain(|_, time| now.since(*time) < RECENT);
        self.dead.retain(|name| known.view.members().contains_key(name));
    }

    /// Whether [`Self::queue_notices`] has anything to do.
    pub(crate) fn has_news(&self, known: &Known) -> bool {
        self.is_changed && !known.handlers.notifiers.is_empty()
    }

    /// Queues a delivery for each idle notifier that has something to report.
    pub(super) fn queue_notices(&mut self, sources: Sources<'_>, scheduler: &mut Scheduler) {
        let cx = sources.cx;
        let Context { known, now, .. } = cx;
        (self.is_changed, self.is_timed) = (false, false);
        self.departures.track(known, now.at);
        self.troubles.track(sources);
        self.warnings.track(cx);

        for handler in known.settings.handlers.iter().filter(|it| known.mode(it).is_notifier) {
            self.update_replication(cx, scheduler, handler);
            // A delivery that waits already may start for this notice too.
            self.update_majority_notice(sources, scheduler, handler);
            // A server may fail and recover between two retries.
            if self.notifiers.get(&handler.name).is_some_and(|it| it.has_failed && it.draft.is_none()) {
                self.assess(sources, scheduler, handler);
                self.mark_missed_alerts(known, sources.records, handler, &mut scheduler.out);
            }
            let is_paused = self.notifiers.get(&handler.name).is_some_and(|it| now.at < it.paused_until);
            self.is_timed |= is_paused;
            if !is_paused
                && scheduler.ledger.pending(&handler.name) == 0
                && let Some((event, _)) = self.next_notice(sources, scheduler, handler)
            {
                scheduler.ledger.offer(now.at, ScopeKey { handler: handler.name.clone(), app: None }, event);
            }
        }
    }

    /// Words the notice of a delivery that starts now. `None` if there is nothing to report any more.
    pub(super) fn draft_notice(
        &mut self,
        sources: Sources<'_>,
        scheduler: &mut Scheduler,
        key: &ScopeKey,
    ) -> Option<Event> {
        // Events that were queued before the component was known are in the scopes of applications. An upgrade may have
        // turned a notifier into another kind of handler.
        let handler =
            sources.cx.known.handler(key).filter(|it| key.app.is_none() && sources.cx.known.mode(it).is_notifier);
        let Some((event, draft)) = handler.and_then(|it| self.next_notice(sources, scheduler, it)) else {
            self.is_timed = true;
            return None;
        };
        self.notifiers.entry(key.handler.clone()).or_default().draft = Some(draft);
        Some(event)
    }

    fn update_majority_notice(
        &mut self,
        sources: Sources<'_>,
        scheduler: &Scheduler,
        handler: &Handler,
    ) -> Option<Event> {
        let event = self.majority_notice(sources, scheduler, handler);
        self.notifiers.entry(handler.name.clone()).or_default().has_majority_notice = event.is_some();
        event
    }

    /// The next notice that this node must send for `handler`. Records those that the handler does not subscribe to.
    fn next_notice(
        &mut self,
        sources: Sources<'_>,
        scheduler: &mut Scheduler,
        handler: &Handler,
    ) -> Option<(Event, Draft)> {
        if let Some(event) = self.update_majority_notice(sources, scheduler, handler) {
            return Some((event, Draft::Own(majority::list_key(handler))));
        }
        if let Some(event) = self.address_notice(sources.cx, handler) {
            return Some((event, Draft::Own(address::list_key(handler))));
        }
        loop {
            let Notice { kind, app, server, incident, state, mut attributes, changes } =
                self.assess(sources, scheduler, handler)?;
            if server.is_some() && !handler.on.contains(&kind) {
                self.record_notified(
                    sources.cx.known,
                    sources.records,
                    sources.cx.now,
                    (handler, changes),
                    &mut scheduler.out,
                );
                continue;
            }
            let epoch = self.notified.get(&ShortDigest::of_name(&handler.name)).map_or(0, missed::sent_epoch);
            debug_assert!(INCIDENT_KINDS.iter().any(|kind| incident.split('/').next() == Some(kind)), "{incident}");
            let id = format!("incident/{incident}/{state}/{epoch}");
            let draft = match &app {
                Some(app) if switches::is_switch(&attributes) => Draft::Switch(app.clone(), changes),
                _ => Draft::Changes(changes),
            };
            if self.is_only_service(sources.cx.known, handler, &incident) {
                attributes.push(("only-service".into(), "true".into()));
            }
            attributes.extend([("incident".into(), incident), ("incident-state".into(), state.into())]);
            return Some((
                Event { attributes, origin: Origin::Notice, ..Event::new(id, kind, app, server, sources.cx.now.wall) },
                draft,
            ));
        }
    }

    /// Records the end of a notifier's run.
    pub(super) fn end_notice(
        &mut self,
        known: &Known,
        records: &RecordStore,
        now: Now,
        (key, outcome): (&ScopeKey, Outcome),
        out: &mut Outbox,
    ) {
        self.is_changed = true;
        let (Some(handler), Some(notifier)) = (known.handler(key), self.notifiers.get_mut(&key.handler)) else {
            return;
        };
        let has_failed = notifier.draft.is_some() && outcome != Outcome::Done;
        notifier.has_failed = has_failed;
        match (notifier.draft.take(), outcome) {
            (Some(draft), Outcome::Done) => {
                notifier.paused_until = now.at;
                match draft {
                    Draft::Changes(changes) => self.record_notified(known, records, now, (handler, changes), out),
                    Draft::Own(key) => self.record_own_notice(key, out),
                    Draft::Switch(app, changes) => {
                        notifier.switches.remove(&app);
                        self.record_notified(known, records, now, (handler, changes), out);
                    }
                }
            }
            (Some(_), Outcome::Dead | Outcome::Permanent) => notifier.paused_until = now.at + PAUSE,
            _ => {}
        }
        if has_failed {
            self.mark_missed_alerts(known, records, handler, out);
        }
    }

    fn record_notified(
        &mut self,
        known: &Known,
        records: &RecordStore,
        now: Now,
        (handler, changes): (&Handler, Changes),
        out: &mut Outbox,
    ) {
        let tag = ShortDigest::of_name(&handler.name);
        if let Some(notifier) = self.notifiers.get_mut(&handler.name) {
            notifier.answered.retain(|subject| changes.iter().all(|(changed, _)| changed != subject));
        }
        self.record_alone(known, tag, &changes);
        let notified = self.notified.entry(tag).or_insert(Notified { handler: tag, epoch: 0, open: Vec::new() });
        notified.epoch = now.wall.0.max(notified.epoch + 1);
        notified.open.retain(|(subject, _)| changes.iter().all(|(changed, _)| changed != subject));
        let mut tombstones = self.departures.tombstones(known, &handler.name, now.at);
        if notified.open.iter().any(|(_, reported)| *reported == missed::MARK) {
            tombstones.extend(known.view.current().map(|(server, _)| missed::mark(&handler.name, server)));
        }
        notified.open.retain(|(subject, reported)| !reported.is_tombstone || tombstones.contains(subject));
        // The newest come first, because a message may not have room for all.
        notified.open.splice(..0, changes.into_iter().filter_map(|(subject, reported)| Some((subject, reported?))));
        notified.open.sort_by_key(|(_, reported)| reported.is_tombstone);
        debug_assert!(notified.epoch >= now.wall.0, "a list outranks all that were written before it");

        self.name_subjects(known, records);
        if let Some(full) = self.notified.get_mut(&tag).filter(|it| is_full(it)) {
            full.open.retain(|(subject, reported)| reported.is_tombstone || self.names.contains_key(subject));
        }
        self.persist_notified(out);
        self.spread_list(known, handler, out);
    }

    /// Records that such a notice or its all-clear was sent. The list exists while the incident is open.
    fn record_own_notice(&mut self, key: ShortDigest, out: &mut Outbox) {
        let resolved = self.notified.remove(&key);
        if resolved.is_none() {
            self.notified.insert(key, Notified { handler: key, epoch: 0, open: Vec::new() });
        }
        self.persist_notified(out);
    }

    fn persist_notified(&self, out: &mut Outbox) {
        let mut stored = Vec::new();
        for list in self.notified.values() {
            let names = list.open.iter().filter_map(|(digest, _)| Some((*digest, self.names.get(digest)?.clone())));
            stored.push(StoredNotified { list: list.clone(), names: names.collect(), still_served: Vec::new() });
        }
        if !self.still_served.is_empty() {
            let list = Notified { handler: ShortDigest::of_still_served(), epoch: 0, open: Vec::new() };
            stored.push(StoredNotified { list, names: Vec::new(), still_served: self.still_served.clone() });
        }
        out.output(Output::KeepNotified(stored));
    }

    /// Called about once a second.
    pub(crate) fn tick(&mut self, cx: Context<'_>, records: &RecordStore, scheduler: &mut Scheduler) {
        if self.next_naming <= cx.now.at {
            self.update_names(cx, records, &mut scheduler.out);
        }
        let still_served = records.served().stored();
        if still_served != self.still_served {
            self.still_served = still_served;
            self.persist_notified(&mut scheduler.out);
        }
        self.is_changed |= self.is_timed;
        self.track_majority(cx);
        // A reload or an upgrade may have ended a notifier.
        self.notifiers.retain(|name, it| cx.known.handlers.notifiers.contains(name) || it.draft.is_some());
        for handler in &cx.known.settings.handlers {
            if self.notifiers.get(&handler.name).is_some_and(|it| it.replication.is_some()) {
                self.update_replication(cx, scheduler, handler);
                self.replicate(cx.known, handler, &mut scheduler.out);
            } else if let Some(list) = self.notified.get(&ShortDigest::of_name(&handler.name)) {
                // Each server tries a refused notice in turn. Only one of them gets to send it after the repair.
                scheduler.settle_notices(&handler.name, Wall(list.epoch));
            }
        }
    }
}

/// Whether `delivery` stands for its handler's next notice. Only a manual run of a notifier keeps its event.
pub(super) fn is_notice(known: &Known, delivery: &Delivery) -> bool {
    match delivery.event.origin {
        Origin::Manual => false,
        Origin::Notice | Origin::LeaderlessNotice => true,
        _ => known.scope_mode(&delivery.key).is_some_and(|mode| mode.is_notifier),
    }
}

/// Whether this node is the runner of a notifier.
pub(crate) fn sends_notices(cx: Context<'_>, scheduler: &Scheduler) -> bool {
    let mut keys = cx.known.handlers.notifiers.iter().map(|name| ScopeKey { handler: name.clone(), app: None });
    keys.any(|key| scheduler.runner(cx, &key) == Some(&cx.known.settings.name))
}

/// Whether the open incidents of `list` fill its message.
fn is_full(list: &Notified) -> bool {
    list.open.iter().filter(|(_, reported)| !reported.is_tombstone).count() >= MAX_OPEN_INCIDENTS
}
