//! For how long each trouble has lasted within the last hour. `cover` compares that with `notify_after`.
//!
//! The times are summed, because a flapping server never fails for long. Every node with such a notifier tracks them, so a new
//! runner does not start the wait again.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::Sources;
use super::condition::{Condition, Health};
use super::subject::Subject;
use super::turns::is_part_of_turn;
use crate::protocol::node_state::Symptom;
use crate::types::time::Instant;

const WINDOW: Duration = Duration::from_secs(3600);

#[derive(Debug, Default)]
struct History {
    /// The start and the end of each period that is over.
    periods: Vec<(Instant, Instant)>,
    /// Set while the trouble lasts.
    since: Option<Instant>,
    /// Whether the server had visitors when one of the periods began.
    was_published: bool,
    /// Whether the other one of two servers has been out of all records since it fell silent.
    was_removed: bool,
}

#[derive(Debug, Default)]
pub(super) struct Troubles(BTreeMap<Subject, History>);

impl Troubles {
    /// Follows a change of the site.
    pub(super) fn track(&mut self, sources: Sources<'_>) {
        let (cx, now) = (sources.cx, sources.cx.now.at);
        if cx.known.settings.handlers.iter().all(|handler| handler.notify_after.is_zero()) {
            return self.0.clear();
        }

        // A node that is cut off does not know who is down.
        let current = if cx.facts.has_quorum { current(sources) } else { BTreeSet::new() };
        for (trouble, history) in &mut self.0 {
            if !current.contains(trouble) {
                history.periods.extend(history.since.take().map(|since| (since, now)));
            }
            history.periods.retain(|(_, end)| now.since(*end) < WINDOW);
        }
        self.0.retain(|_, history| history.since.is_some() || !history.periods.is_empty());

        for trouble in current {
            let history = self.0.entry(trouble.clone()).or_default();
            if history.since.is_none() {
                history.since = Some(now);
                history.was_published |= is_published(sources, &trouble);
                history.was_removed = false;
            }

            let is_lost = cx.known.lost_peer().is_some_and(|peer| trouble.server() == Some(peer));
            history.was_removed = is_lost && (history.was_removed || !is_published(sources, &trouble));
        }
    }

    /// For how long this node has seen `trouble` within the last hour.
    pub(super) fn total(&self, trouble: &Subject, now: Instant) -> Duration {
        let Some(history) = self.0.get(trouble) else { return Duration::ZERO };
        let periods = history.periods.iter().copied().chain(history.since.map(|since| (since, now)));
        periods.map(|(start, end)| now.since(start).min(WINDOW).saturating_sub(now.since(end))).sum()
    }

    pub(super) fn was_removed(&self, trouble: &Subject) -> bool {
        self.0.get(trouble).is_some_and(|history| history.was_removed)
    }

    /// Whether this node has seen that the server had no visitors when it failed.
    pub(super) fn began_on_standby(&self, trouble: &Subject) -> bool {
        self.0.get(trouble).is_some_and(|history| !history.was_published)
    }
}

fn current(Sources { cx, records, .. }: Sources<'_>) -> BTreeSet<Subject> {
    let mut found = BTreeSet::new();
    for (server, member) in cx.known.view.current() {
        for app in member.apps.keys().map(Some).chain([None]) {
            let condition = Condition::of(cx, (&[], &BTreeSet::new()), (server, Some(member)), app);
            if let Health::Down(cause) = condition.health
                && !cause.is_planned()
                && !is_part_of_turn(cx.known, server, cause)
            {
                found.insert(Subject::Server(server.clone(), app.cloned()));
            }
        }

        if member.apps.values().any(|app| app.up && app.symptom == Symptom::Intermittent) {
            found.insert(Subject::Intermittent(server.clone()));
        }
    }

    for (app, _) in cx.facts.governor.shared_failures() {
        let mut claims = cx.known.view.claims(app).values();
        if claims.any(|claim| claim.standing.fails_check() || claim.symptom == Symptom::Intermittent) {
            found.insert(Subject::Shared(app.clone()));
        }
    }

    if records.failing(cx.known).next().is_some() {
        for record in records.maintained(cx.known) {
            if record.failure.is_some() {
                found.insert(Subject::Updates(record.scope));
            }
        }
    }
    found
}

fn is_published(Sources { cx, records, .. }: Sources<'_>, trouble: &Subject) -> bool {
    let Subject::Server(server, Some(app)) = trouble else { return false };
    records.maintained(cx.known).iter().any(|it| it.scope.1 == *app && it.has(cx.known, server) == Some(true))
}
