//! The comparison of a feed with the site. It is the only source of events for a handler with a feed.

use std::collections::BTreeSet;
use std::time::Duration;

use super::site::{Finding, Site};
use super::state::belief_after;
use super::{Pass, Scope};
use crate::cluster::known::Known;
use crate::cluster::view;
use crate::dispatcher::facts::Context;
use crate::dispatcher::ledger::MAX_ATTEMPTS;
use crate::protocol::feed::{Belief, Death, Fate, Feed, Owed};
use crate::protocol::node_state::{RENEWALS, ShortDigest};
use crate::types::event::{Event, EventKind};
use crate::types::name::AppName;
use crate::types::time::{Instant, Wall};

/// The pause before the present state is offered again, after an event was given up. It doubles with each failure.
const FIRST_RETRY: Duration = Duration::from_secs(15);
const MAX_RETRY: Duration = Duration::from_secs(300);
/// A feed keeps this many subjects that are no longer known, in case they return.
const MAX_UNKNOWN_SUBJECTS: usize = 128;

/// Whether `death.member` runs as another process now.
fn has_restarted(known: &Known, death: &Death) -> bool {
    let member = known.view.members().get(&death.member);
    member.is_some_and(|it| it.generation.saturating_sub(death.generation) > RENEWALS)
}

/// Adds an event to the feed, with its cause.
fn add(pass: &Pass<'_>, feed: &mut Feed, mut event: Event, is_death: bool, tries: u32) {
    let is_silent = !pass.handler.on.contains(&event.kind);
    if !is_silent {
        event.attributes = (pass.describe)(&event, is_death);
    }
    feed.owed.extend(Owed::new(&event, tries).map(|it| Owed { is_silent, ..it }));
}

impl Scope {
    /// A member that answers without having restarted was only out of reach.
    pub(super) fn forget_false_deaths(&mut self, Context { known, facts, .. }: Context<'_>) {
        let is_false = |(death, at): &mut (Death, Instant)| {
            let is_heard = facts.heard.get(&death.member).is_some_and(|heard| heard > at);
            is_heard && known.is_running(&death.member) && !has_restarted(known, death)
                || !known.awaits_returns && !known.view.members().contains_key(&death.member)
        };
        self.is_dirty |= self.deaths.extract_if(.., is_false).count() > 0;
    }

    /// Queues the differences between the site and what the handler will have been told. Returns whether the feed has
    /// changed. `is_settled` is false during the first seconds of a new runner, whose view may be behind. `is_complete` says
    /// that the findings are those of all members.
    pub(super) fn compare(
        &mut self,
        pass: &Pass<'_>,
        site: &mut Site,
        findings: &[Finding<'_>],
        is_settled: bool,
        is_complete: bool,
    ) -> bool {
        let Some(feed) = &mut self.feed else { return false };
        let state = |feed: &Feed| {
            let told = Vec::from_iter(findings.iter().map(|it| feed.told(it.subject)));
            (told, feed.delivered.len(), feed.owed.len(), feed.retry)
        };
        let before = state(feed);

        self.deaths.retain(|(death, _)| !report_missed(pass, feed, findings, death));
        let (is_retry_due, pending) = (advance_retry(feed, pass.cx.now.wall), feed.pending());
        for (finding, kind) in findings.iter().filter_map(|it| Some((it, it.kind?))) {
            let (told, queued) = (feed.told(finding.subject), pending.get(&finding.subject).copied());
            let (belief, present) = (queued.unwrap_or(told.belief), belief_after(kind));
            let is_given_up = told.fate == Fate::GivenUp && queued.is_none();
            match (belief, present) {
                // A node's own start is no event.
                (Belief::Untold, _) if finding.app.is_none() && *finding.member == pass.cx.known.settings.name => {
                    feed.told_mut(finding.subject).belief = Belief::Up;
                }
                // Nor is the failure of something that was never up.
                _ if belief == present
                    || (belief, present) == (Belief::Untold, Belief::Down)
                        && !(finding.belongs && site.has_seen(finding, kind)) =>
                {
                    if is_given_up {
                        feed.told_mut(finding.subject).fate = Fate::Settled;
                    }
                }
                _ if is_given_up && !is_retry_due => {}
                _ => {
                    let mut event = site.event(pass, finding, kind, feed.stamp.step);
                    let is_repeated = !is_given_up && is_repeated(feed, finding, &event);
                    // No other node can know better than a survivor, which takes that member out of DNS at once. If it waited,
                    // the member could return meanwhile, and the handler would miss the whole outage.
                    let is_own_verdict = pass.cx.known.is_survivor && pass.quorum.given_up.contains(finding.member);
                    if is_repeated && !is_settled && !is_own_verdict {
                        site.is_waiting = true;
                        continue;
                    }
                    let again = if is_given_up { told.again } else { feed.stamp.step * u64::from(is_repeated) };
                    feed.told_mut(finding.subject).record_id(kind, &event.id, again);
                    if again > 0 {
                        // A receiver may ignore the ids that it knows.
                        event.id = format!("{}/again/{again}", event.id);
                    }
                    add(pass, feed, event, false, if is_given_up { MAX_ATTEMPTS } else { 0 });
                }
            }
        }
        feed.apply_silent();
        forget_subjects(feed, findings);
        if is_complete {
            forget_unknown_subjects(feed, findings);
        }
        state(feed) != before
    }
}

/// Whether the present state is to be offered again now. The time is in the feed, because the runner may change with each try.
fn advance_retry(feed: &mut Feed, now: Wall) -> bool {
    let has_given_up = feed.delivered.iter().any(|it| it.fate == Fate::GivenUp);
    feed.retry = feed.retry.or(Some((now, FIRST_RETRY))).filter(|_| has_given_up);
    // Clocks differ, and may be set back.
    let due = feed.retry.as_mut().filter(|(last, pause)| now.since(*last).max(last.since(now)) >= *pause);
    due.map(|(last, pause)| (*last, *pause) = (now, MAX_RETRY.min(pause.saturating_mul(2)))).is_some()
}

/// Whether the receiver may know the id of `event` already. An application that comes or goes with its member has that one's id.
fn is_repeated(feed: &Feed, finding: &Finding<'_>, event: &Event) -> bool {
    let member = feed.told(ShortDigest::of_node(finding.member));
    let of_member = finding.app.and_then(|app| event.id.strip_suffix(app.as_str())?.strip_suffix('/'));
    feed.told(finding.subject).had_id(event.kind, &event.id)
        || member.again > 0 && of_member.is_some_and(|id| member.had_id(event.kind, id))
}

/// Reports a death that no majority saw, once the member is back with a new boot. Returns whether the death is dealt with.
fn report_missed(pass: &Pass<'_>, feed: &mut Feed, findings: &[Finding<'_>], death: &Death) -> bool {
    let Death { member, generation, time } = death;
    let id = view::member_event_id(EventKind::MemberDown, member, *generation);
    let event_of = |app: Option<&AppName>| {
        app.map_or((id.clone(), EventKind::MemberDown), |app| (format!("{id}/{app}"), EventKind::AppDown))
    };
    let subjects = || findings.iter().filter(|it| it.member == member);
    let is_told = |it: &Finding<'_>| feed.told(it.subject).had_id(EventKind::MemberDown, &event_of(it.app).0);
    if feed.expected(ShortDigest::of_node(member)).belief != Belief::Up || subjects().any(is_told) {
        return true;
    }
    if !(has_restarted(pass.cx.known, death) && subjects().any(|it| it.kind == Some(EventKind::MemberUp))) {
        return false;
    }
    for Finding { subject, app, .. } in subjects() {
        if feed.expected(*subject).belief == Belief::Up {
            let (id, kind) = event_of(*app);
            feed.told_mut(*subject).record_id(kind, &id, 0);
            let app = app.or(pass.key.app.as_ref()).cloned();
            add(pass, feed, Event::new(id, kind, app, Some(member.clone()), *time), true, 0);
        }
    }
    true
}

/// Drops the running members that have left the scope.
fn forget_subjects(feed: &mut Feed, findings: &[Finding<'_>]) {
    let has_left_scope = |it: &&Finding<'_>| !it.belongs && it.kind == Some(EventKind::MemberUp);
    for Finding { member, .. } in findings.iter().filter(has_left_scope) {
        let subjects = || findings.iter().filter(|it| it.member == *member);
        let is_told = |it: &Finding<'_>| {
            let belief = feed.told(it.subject).belief;
            belief == Belief::Untold || it.kind.map(belief_after) == Some(belief)
        };
        if subjects().all(is_told) && feed.owed.iter().all(|it| it.member != **member) {
            feed.delivered.retain(|told| subjects().all(|it| it.subject != told.subject));
        }
    }
}

/// Drops the long gone members if they pile up.
fn forget_unknown_subjects(feed: &mut Feed, findings: &[Finding<'_>]) {
    if feed.delivered.len() > findings.len() + MAX_UNKNOWN_SUBJECTS {
        let known: BTreeSet<_> = findings.iter().map(|it| it.subject).collect();
        feed.delivered.retain(|it| known.contains(&it.subject));
    }
}
