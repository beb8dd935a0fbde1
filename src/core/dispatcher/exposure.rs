//! Until when resolvers may have cached this node's addresses, for each of its applications. Every drain waits for that
//! instant, whatever has taken the node out of DNS.

use std::collections::BTreeMap;
use std::time::Duration;

use super::reconcile::LATE_WRITE_MARGIN;
use super::reports::handler_of;
use super::{Dispatcher, Facts};
use crate::cluster::known::Known;
use crate::config::Drain;
use crate::node::effect::Listing;
use crate::protocol::node_state::{NodeState, Version};
use crate::protocol::receipt::Scope;
use crate::protocol::reports::RunReport;
use crate::types::name::AppName;
use crate::types::time::Instant;

/// The records are read at most this often, unless this node's own state or `drain_wait` changes.
const MAX_AGE: Duration = Duration::from_millis(200);
/// The report with a run's TTL may arrive this long after its receipt.
const REPORT_DELAY: Duration = Duration::from_secs(2);
/// The assumed `timeout` of a handler that only other nodes have.
const REMOTE_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Debug)]
struct Exposure {
    listing: Listing,
    /// Since when no record and no file has had this node.
    out_since: Option<Instant>,
    /// When the last answer with this node expires, whatever `drain_wait` says.
    expires: Option<Instant>,
}

#[derive(Debug, Default)]
pub(super) struct Exposures {
    apps: BTreeMap<AppName, Exposure>,
    updated: (Instant, (Option<Version>, Drain)),
}

fn timeout(known: &Known, scope: &Scope) -> Duration {
    handler_of(known, scope).map_or(REMOTE_TIMEOUT, |handler| handler.timeout)
}

impl Dispatcher {
    /// Records a failed run that tried to publish this node, or was to undo such a write. Its report may be outdated.
    pub(super) fn record_late_write(&mut self, known: &Known, now: Instant, report: &RunReport) {
        let scope = (report.handler, report.app.clone());
        let Some(runs) = self.reports.get_mut(&scope).filter(|_| report.failure.is_some()) else { return };
        let mut attempted = report.states.iter().filter_map(|it| it.state.attempted.as_ref());
        let is_uncorrected = runs.late_write > runs.success.as_ref().map(|success| success.time.at + REPORT_DELAY);
        if is_uncorrected || attempted.any(|members| members.contains(&known.settings.name)) {
            runs.late_write = Some(now + timeout(known, &scope) + LATE_WRITE_MARGIN);
        }
    }

    /// Follows the applications that are not published here. With `needs_all`, as in a turn, it follows the others too.
    pub(crate) fn update_exposures(&mut self, known: &Known, facts: &Facts<'_>, needs_all: bool) {
        let (now, own) = (known.seen.at, &known.settings.name);
        let rules = known.settings.turns.drain;
        let inputs = (known.node_states.get(own).map(NodeState::version), rules);
        if inputs == self.exposures.updated.1 && now.since(self.exposures.updated.0) < MAX_AGE {
            return;
        }
        let corrected = self.late_writes_corrected(known);
        let is_published = |app: &AppName| facts.governor.is_published(app, own);
        let apps = known.settings.apps.iter().map(|app| &app.name).filter(|app| needs_all || !is_published(app));
        let apps = self.listings(known, facts, apps).into_iter().map(|(app, mut listing)| {
            let before = self.exposures.apps.get(app);
            // A node without a majority would not hear that it is published again.
            let is_out = !listing.is_possible && !is_published(app) && known.sees_majority();
            let out_since = is_out.then(|| before.and_then(|it| it.out_since).unwrap_or(now));
            let removed_at = |since: Instant| since.max(corrected.get(app).copied().unwrap_or(since));
            let expires = out_since.map(|since| {
                let until = removed_at(since) + listing.cache_time(Drain { wait: None, ..rules });
                match before.and_then(|it| it.expires) {
                    Some(fixed) if now.since(since) > REPORT_DELAY && corrected.get(app).is_none_or(|at| *at < now) => {
                        fixed
                    }
                    earlier => until.max(earlier.unwrap_or(until)),
                }
            });
            // A reload may set or remove `drain_wait` during the wait.
            listing.cached_until = match rules.wait {
                Some(_) => out_since.map(|since| removed_at(since) + listing.cache_time(rules)),
                None => expires,
            };
            (app.clone(), Exposure { listing, out_since, expires })
        });
        self.exposures = Exposures { apps: apps.collect(), updated: (now, inputs) };
    }

    /// For each application, by when its runner has undone a failed write that may have published this node late.
    fn late_writes_corrected(&self, known: &Known) -> BTreeMap<&AppName, Instant> {
        let mut corrected = BTreeMap::new();
        for (scope, at) in self.reports.iter().filter_map(|(scope, runs)| Some((scope, runs.late_write?))) {
            let by = at + timeout(known, scope);
            corrected.entry(&scope.1).and_modify(|latest| *latest = by.max(*latest)).or_insert(by);
        }
        corrected
    }

    /// Where this node was published with `app` at the last update, if that has followed it.
    pub(crate) fn exposure(&self, app: &AppName) -> Option<&Listing> {
        self.exposures.apps.get(app).map(|it| &it.listing)
    }
}
