//! The site as a feed sees it: each subject is up, down, or not certain yet.
//!
//! A node's own network may be the reason for what it sees. So a death counts only if the node is still in touch with a
//! majority afterwards, and a return only if the node has heard the member itself.

use std::collections::BTreeMap;

use super::state::subject;
use super::{Pass, planned};
use crate::boundary::effect::{Effect, Outbox};
use crate::cluster::known::Known;
use crate::cluster::presence::{Presence, Reach};
use crate::cluster::view::{self, Member};
use crate::dispatcher::facts::Context;
use crate::protocol::feed::{Belief, Feed};
use crate::protocol::node_state::{AppState, ShortDigest};
use crate::types::event::{Event, EventKind};
use crate::types::name::{AppName, NodeName};
use crate::types::time::Instant;

/// A member that this node cannot hear itself is back after this many probe periods, if others hear it.
const HEARSAY_PROBES: u32 = 20;

/// The present state of one subject.
pub(super) struct Finding<'a> {
    pub(super) subject: ShortDigest,
    pub(super) member: &'a NodeName,
    /// `None` for the member itself.
    pub(super) app: Option<&'a AppName>,
    /// The event that describes it. `None` while it is not certain, or is hidden from the handler.
    pub(super) kind: Option<EventKind>,
    /// Whether the subject belongs to the scope. Otherwise it only did so when it was last told.
    pub(super) belongs: bool,
}

#[derive(Debug, Default)]
pub(super) struct Site {
    /// The view's latest event about each subject, for its id and time.
    latest: BTreeMap<ShortDigest, Event>,
    /// The revision of the view when the events of members that are gone were last dropped.
    pruned: u64,
    /// The members that seem to be back: since when, and when they were last asked.
    returns: BTreeMap<NodeName, (Instant, Instant)>,
    /// Whether time alone may make a subject certain.
    pub(super) is_waiting: bool,
    /// The time of the newest verdict that counts only when this node has heard the leader after it.
    pub(super) unconfirmed_since: Option<Instant>,
}

impl Site {
    pub(super) fn record(&mut self, known: &Known, events: &[Event]) {
        for event in events {
            let Some(member) = &event.member else { continue };
            self.latest.insert(subject(event.kind, member, event.app.as_ref()), event.clone());
        }

        let members = known.view.members();
        if self.pruned < known.view.last_removal() {
            self.latest.retain(|_, event| event.member.as_ref().is_some_and(|name| members.contains_key(name)));
            self.pruned = known.view.revision();
        }

        self.returns.retain(|name, _| members.get(name).is_some_and(|member| member.presence.answers()));
    }

    /// The subjects of a scope, each member before its applications.
    pub(super) fn findings<'a>(&mut self, pass: &Pass<'a>, feed: &Feed, out: &mut Outbox) -> Vec<Finding<'a>> {
        self.findings_where(pass, feed, out, |_| true)
    }

    /// The same for the members that `is_wanted` accepts. It gets `None` for one that was not seen since the start.
    pub(super) fn findings_where<'a>(
        &mut self,
        pass: &Pass<'a>,
        feed: &Feed,
        out: &mut Outbox,
        is_wanted: impl Fn(Option<&Member>) -> bool,
    ) -> Vec<Finding<'a>> {
        let Pass { cx: Context { known, facts, .. }, handler, key, mode, .. } = *pass;
        let members = known.view.members();
        let unseen = facts.unseen.iter().map(|(name, _)| name).filter(|name| !members.contains_key(*name));
        let mut all = BTreeMap::new();
        let seen = members.iter().map(|(name, member)| (name, Some(member)));
        all.extend(seen.chain(unseen.map(|name| (name, None))).filter(|(_, member)| is_wanted(*member)));
        all.retain(|name, _| !mode.is_for_subject || **name == known.settings.name);

        let is_in_scope =
            |app: &&AppName| key.app.as_ref() == Some(app) || mode.has_single_scope() && handler.sees(app);
        let mut apps_with_set = pass.apps();
        let apps: Vec<_> = apps_with_set.iter().copied().filter(is_in_scope).collect();
        apps_with_set.retain(|app| pass.has_set(app));

        let mut findings = Vec::new();
        for (member, seen) in all {
            let described = seen.filter(|seen| seen.handlers.is_some());
            let has = |app: &AppName| match described {
                Some(described) => described.apps.contains_key(app),
                None => known.has_claimed(member, app),
            };
            let is_for_all = key.app.is_none() && handler.apps.is_empty();
            let belongs = apps.iter().any(|app| has(app))
                || is_for_all && (mode.has_single_scope() || !apps_with_set.iter().any(|app| has(app)));

            let subject = seen.map_or_else(|| ShortDigest::of_node(member), |seen| seen.digest);
            let belief = feed.expected(subject).belief;
            if !belongs && belief == Belief::Untold {
                continue;
            }

            let presence = self.presence(pass, (member, seen), belief, out);
            findings.push(Finding { subject, member, app: None, kind: presence, belongs });

            // A suspect still reports its own checks.
            let is_present = presence == Some(EventKind::MemberUp)
                || belief == Belief::Up && seen.is_some_and(|seen| seen.presence.is_suspect());
            for app in apps.iter().copied() {
                let kind = match presence {
                    Some(EventKind::MemberDown) if known.site_answers(app, member) => None,
                    Some(EventKind::MemberDown | EventKind::MemberLeft) => Some(EventKind::AppDown),
                    _ if is_present => described.and_then(|described| health(described, app)),
                    _ => None,
                };
                let on_member = seen.and_then(|seen| seen.apps.get(app));
                let subject = on_member.map_or_else(|| ShortDigest::of_sight(app, member), |app| app.digest);
                findings.push(Finding { subject, member, app: Some(app), kind, belongs: has(app) });
            }
        }

        for finding in findings.iter_mut().filter(|finding| mode.only_failures && planned::is_hidden(pass, finding)) {
            // The maintenance of a dead server runs out without any message, and so does the time for a reboot.
            let presence = known.view.presence(finding.member);
            self.is_waiting |= presence.is_some_and(|presence| presence == Presence::Dead || presence.is_stopped());
            finding.kind = None;
        }
        findings
    }

    fn presence(
        &mut self,
        pass: &Pass<'_>,
        (name, member): (&NodeName, Option<&Member>),
        belief: Belief,
        out: &mut Outbox,
    ) -> Option<EventKind> {
        let known = pass.cx.known;
        let kind = match member.map(|member| member.presence) {
            None | Some(Presence::Dead | Presence::Lost) => EventKind::MemberDown,
            Some(Presence::Stopped { .. } | Presence::Gone(_)) => EventKind::MemberLeft,
            Some(Presence::Running(Reach::Suspect)) => return None,
            Some(Presence::Running(_)) if member?.handlers.is_none() => return None,
            Some(Presence::Running(_)) => EventKind::MemberUp,
        };

        let was_away = matches!(belief, Belief::Down | Belief::Unknown) && *name != known.settings.name;
        let is_certain = match member {
            None => !known.awaits_returns,
            Some(member) if member.presence == Presence::Dead => self.is_dead(pass, name),
            Some(member) if member.presence.is_running() && was_away => self.is_back(pass, name, out),
            Some(_) => true,
        };

        let awaits_probe = kind == EventKind::MemberDown && pass.is_probing && pass.mode.is_receiver();
        if !is_certain || awaits_probe {
            self.is_waiting = true;
            return None;
        }
        Some(kind)
    }

    /// Whether a member that is down in the view is dead. The leader has asked the voters about a published one.
    fn is_dead(&mut self, pass: &Pass<'_>, name: &NodeName) -> bool {
        let Pass { cx: Context { known, now, .. }, quorum, .. } = pass;
        if quorum.given_up.contains(name) {
            return true;
        }

        let verdict_at = known.membership.verdict(name).map(|verdict| verdict.since);
        if quorum.leader_heard_at.is_none() || quorum.leader_heard_at < verdict_at {
            self.unconfirmed_since = self.unconfirmed_since.max(verdict_at);
            return false;
        }

        let is_steady = quorum.steady_since.is_some_and(|since| now.at.since(since) >= known.failover_time());
        is_steady && !quorum.doubted.contains(name)
    }

    /// A node that was cut off forgets its verdicts, so a dead member may look alive for a while.
    fn is_back(&mut self, pass: &Pass<'_>, name: &NodeName, out: &mut Outbox) -> bool {
        let (now, period) = (pass.cx.now.at, pass.cx.known.membership.probe_period());
        let (since, ask_at) = self.returns.entry(name.clone()).or_insert((now, now));
        let is_heard = pass.cx.facts.heard.get(name).is_some_and(|heard| *heard + period >= *since);
        if !is_heard && *ask_at <= now {
            *ask_at = now + period;
            out.push(Effect::Challenge(name.clone()));
        }
        is_heard || now.since(*since) >= period * HEARSAY_PROBES
    }

    /// Whether this node has seen the change that gave `finding` this `kind`.
    pub(super) fn has_seen(&self, finding: &Finding<'_>, kind: EventKind) -> bool {
        self.latest.get(&finding.subject).is_some_and(|it| it.kind == kind)
    }

    /// The event that gives `finding` this `kind`. It has the id of the view's event, if this node has seen one.
    pub(super) fn event(&self, pass: &Pass<'_>, finding: &Finding<'_>, kind: EventKind, step: u64) -> Event {
        let mut event = match self.latest.get(&finding.subject) {
            Some(latest) if latest.kind == kind => latest.clone(),
            _ => {
                let id = Self::event_id(pass.cx.known, finding, kind, step);
                Event::new(id, kind, None, Some(finding.member.clone()), pass.cx.now.wall)
            }
        };

        event.app = finding.app.or(pass.key.app.as_ref()).cloned();
        if pass.mode.only_failures
            && let Some(failed_at) = planned::failed_at(pass, finding)
        {
            event.time = event.time.max(failed_at);
        }
        event
    }

    /// The id of an event that this node's view has not seen.
    fn event_id(known: &Known, finding: &Finding<'_>, kind: EventKind, step: u64) -> String {
        let name = finding.member;
        // The generation of a member that has not returned from a restart of all nodes is not known.
        let generation = known.view.members().get(name).map_or(step, |member| member.generation);
        let Some(app) = finding.app else { return view::member_event_id(kind, name, generation) };

        let cause = match (known.view.presence(name), known.node_states.get(name)) {
            (Some(Presence::Running(_)), Some(report)) => return view::app_event_id(kind, app, report),
            (Some(Presence::Stopped { .. } | Presence::Gone(_)), _) => EventKind::MemberLeft,
            _ => EventKind::MemberDown,
        };
        format!("{}/{app}", view::member_event_id(cause, name, generation))
    }
}

fn health(member: &Member, app: &AppName) -> Option<EventKind> {
    match member.apps.get(app) {
        Some(app) if app.state == AppState::Unknown => None,
        Some(app) if app.up => Some(EventKind::AppUp),
        _ => Some(EventKind::AppDown),
    }
}
