//! From a change of the cluster to the parts that act on it.
//!
//! A handler that writes the whole state gets the view's events directly, on the node that runs it. For all others the view's
//! events only mark the moment: `feeds` and `incidents` compare states.

use super::{Context, Dispatcher, Quorum, feeds, scope};
use crate::boundary::Notice;
use crate::boundary::effect::{Listing, TurnNews};
use crate::cluster::known::Known;
use crate::config::Handler;
use crate::protocol::receipt::Scope;
use crate::protocol::reports::RunReport;
use crate::types::delivery::ScopeKey;
use crate::types::event::{Event, EventKind};
use crate::types::name::{AppName, NodeName};
use crate::types::time::{Instant, Now};

/// The queues of `handler` that an event goes to, and the event as each of them gets it. A handler for certain applications
/// hears of the members that have them. An application that was never up has nothing to publish, so its events are skipped.
fn scopes_of(cx: Context<'_>, handler: &Handler, event: &Event) -> Vec<(ScopeKey, Event)> {
    let Context { known, facts, .. } = cx;
    let apps: Vec<AppName> = match (&event.app, &event.member) {
        (Some(app), _) => vec![app.clone()],
        (None, Some(member)) => {
            known.view.members().get(member).into_iter().flat_map(|member| member.apps.keys().cloned()).collect()
        }
        (None, None) => Vec::new(),
    };
    if known.mode(handler).has_single_scope() {
        let is_told = handler.apps.is_empty() || apps.iter().any(|app| handler.sees(app));
        return is_told.then(|| (scope::key(handler, None), event.clone())).into_iter().collect();
    }
    let was_up = |app: &&AppName| facts.governor.wanted(app).is_some();
    let in_scope = |app: Option<&AppName>| (scope::key(handler, app), Event { app: app.cloned(), ..event.clone() });
    let told: Vec<_> = apps.iter().filter(|app| handler.sees(app)).filter(was_up).map(Some).map(in_scope).collect();
    if !told.is_empty() || event.app.is_some() || !handler.apps.is_empty() {
        return told;
    }
    // The handler may write a record at any event. So the event goes to the queue of an application, if there is any.
    match known.view.apps().next() {
        Some(_) => known.view.apps().find(was_up).map(Some).map(in_scope).into_iter().collect(),
        None => vec![in_scope(None)],
    }
}

impl Dispatcher {
    /// Determines the scopes that this node runs, and returns those that it did not run before.
    pub(crate) fn claim_scopes(&mut self, cx: Context<'_>) -> Vec<ScopeKey> {
        self.scheduler.runners.claim_scopes(cx, &self.scheduler.versions)
    }

    /// Gives all scopes up, because other nodes may have run them. The next update reclaims them.
    pub(crate) fn release_scopes(&mut self) {
        self.scheduler.runners.release_scopes();
        self.single.lose_majority();
        self.feeds.resign();
    }

    /// Hands the events to the handlers, and has the applications reconciled whose published set has changed. That may
    /// happen without an event: an address moves while its application stays up, or a gate opens.
    pub(crate) fn deliver(&mut self, cx: Context<'_>, events: &[Event], new_scopes: &[ScopeKey], changed: &[AppName]) {
        let Context { known, now, .. } = cx;
        self.incidents.record_events(known, now.at, events);
        self.feeds.record(known, events);
        self.guards.confirm_silence(cx, &mut self.scheduler.out);
        for event in events {
            let member = event.member.as_ref().filter(|_| event.kind == EventKind::MemberDown);
            if let Some((member, evidence)) = member.and_then(|name| Some((name, known.evidence(now, name)?))) {
                self.scheduler.out.notice(Notice::Verdict { member: member.clone(), evidence: Box::new(evidence) });
            }
            if let Some(member) =
                event.member.as_ref().filter(|it| event.kind == EventKind::MemberUp && **it != known.settings.name)
            {
                self.on_return(now.at, member);
            }
            self.scheduler.out.notice(Notice::Event(event.clone()));
            self.offer(cx, event);
        }
        self.scheduler.versions.follow_rollbacks(known, now, &mut self.scheduler.out);
        self.scheduler.versions.follow_proofs(known, now, &mut self.scheduler.out);
        self.scheduler.runners.update_standings(known, &mut self.scheduler.out);
        if known.is_ready() {
            self.scheduler.runners.report_mismatches(known, &self.scheduler.versions, &mut self.scheduler.out);
        }
        new_scopes.iter().for_each(|key| self.take_over(cx, key));
        self.reconcile_apps(cx, changed);
        if !events.is_empty() {
            self.scheduler.reconcile_where(cx, |key| scope::needs_first_read(cx, key));
        }
    }

    fn on_return(&mut self, now: Instant, member: &NodeName) {
        self.guards.send_reports(member, &mut self.scheduler.out);
        self.guards.record_return(now);

        // This node may be the one that is back, and have nothing left to send that would show it.
        for handler in self.guards.unreached_receivers() {
            self.scheduler.runners.end_cooldown(handler, &mut self.scheduler.out);
        }
    }

    fn offer(&mut self, cx: Context<'_>, event: &Event) {
        let Context { known, now, .. } = cx;
        for handler in known.settings.handlers.iter().filter(|handler| handler.on.contains(&event.kind)) {
            let mode = known.mode(handler);
            if mode.is_notifier || mode.queues_events {
                continue;
            }
            for (key, event) in scopes_of(cx, handler, event) {
                if self.scheduler.runs(cx, &key, event.member.as_ref()) {
                    self.scheduler.enqueue(known, now, key, event);
                }
            }
        }
    }

    /// Reconciles a scope that this node takes over, as it does not know what became of its deliveries.
    fn take_over(&mut self, cx: Context<'_>, key: &ScopeKey) {
        if self.records.repeats_refusal(cx, key) {
            self.records.postpone(key);
        } else if cx.known.scope_mode(key).is_some_and(|mode| !mode.has_single_scope()) {
            // `single` queues the first run of a single scope.
            self.scheduler.reconcile_scope(cx, key);
        }
        super::guards::await_report(cx, &mut self.scheduler, key);
        self.records.take_over(cx.known, cx.now.at, key);
    }

    /// Queues a `reconcile` for these applications, in the scopes that this node runs.
    pub(crate) fn reconcile_apps(&mut self, cx: Context<'_>, apps: &[AppName]) {
        self.scheduler.reconcile_where(cx, |key| key.app.as_ref().is_some_and(|app| apps.contains(app)));
        self.incidents.mark_changed();
    }

    /// Makes, copies and queues the events of all feeds.
    pub(crate) fn advance_feeds(&mut self, cx: Context<'_>, quorum: &Quorum<'_>) {
        let describe = |event: &Event, is_past_death| self.incidents.cause_attributes(cx, event, is_past_death);
        let sources = feeds::Sources { cx, quorum, is_probing: self.guards.is_probing(cx), describe: &describe };
        self.feeds.advance(sources, &mut self.scheduler);
    }

    /// Handles the report of a run on `node`, which may be this one.
    pub(crate) fn on_report(&mut self, known: &Known, now: Now, node: NodeName, report: RunReport) {
        self.guards.record_report(known, &node, &report, &mut self.scheduler.out);
        if self.records.is_new(&report) {
            self.scheduler.versions.judge_report(known, now, (&node, &report), &mut self.scheduler.out);
        }
        self.records.store_report(known, now, node, report, &mut self.scheduler.out);
        self.incidents.mark_changed();
    }

    /// Another node's run has succeeded, so the provider works again.
    pub(crate) fn record_written(&mut self, scope: &Scope) {
        self.scheduler.runners.record_written(scope);
        self.incidents.mark_changed();
    }

    pub(crate) fn on_turns(&mut self, cx: Context<'_>, news: TurnNews) {
        self.single.on_turns(cx, &mut self.scheduler, news);
        self.incidents.mark_changed();
    }

    /// Where this node is published, in records or in the files of proxies.
    pub(crate) fn listing(&self, cx: Context<'_>) -> Listing {
        self.records.listing(cx.known, &|| self.single.own_listed_apps(cx))
    }

    /// Follows until when resolvers may have this node's addresses.
    pub(crate) fn update_exposures(&mut self, cx: Context<'_>, needs_all: bool) {
        self.records.update_exposures(cx, needs_all, &|| self.single.own_listed_apps(cx));
    }
}
