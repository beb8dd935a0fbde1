//! Until when resolvers may have cached this node's addresses, for each of its applications. Every drain waits for that
//! instant, whatever has taken the node out of DNS.

use std::collections::BTreeMap;
use std::time::Duration;

use super::RecordStore;
use super::late_writes::timeout;
use super::listing::Proxied;
use super::unserved::Unserved;
use crate::boundary::effect::Listing;
use crate::cluster::known::Known;
use crate::config::Drain;
use crate::dispatcher::facts::Context;
use crate::protocol::node_state::{NodeState, Version};
use crate::types::name::AppName;
use crate::types::time::Instant;

/// The records are read at most this often, unless this node's own state or `drain_wait` changes.
const MAX_AGE: Duration = Duration::from_millis(200);
/// The report with a run's TTL and deadline may arrive this long after its receipt.
const REPORT_DELAY: Duration = Duration::from_secs(2);

#[derive(Debug)]
struct Exposure {
    listing: Listing,
    /// Set while no record and no file has this node.
    removal: Option<Removal>,
}

#[derive(Clone, Copy, Debug)]
struct Removal {
    since: Instant,
    /// Until when a run that was adding this node may still be reported. Any deadline until then may be that of its write.
    adding_until: Option<Instant>,
    /// Until when a write from before the removal may arrive. Later writes do not have this node.
    late_until: Option<Instant>,
    /// By when such a write has been undone.
    final_at: Instant,
    /// When the last answer with this node expires, whatever `drain_wait` says.
    expires: Instant,
}

#[derive(Debug, Default)]
pub(super) struct Exposures {
    apps: BTreeMap<AppName, Exposure>,
    /// When each application was last found in the published set.
    published_at: BTreeMap<AppName, Instant>,
    pub(super) unserved: Unserved,
    updated: (Instant, (Option<Version>, Drain)),
}

impl Exposures {
    fn record_published(&mut self, known: &Known, is_published: impl Fn(&AppName) -> bool) {
        let apps = &known.settings.apps;
        self.published_at.retain(|name, _| apps.iter().any(|app| app.name == *name));

        for app in apps.iter().filter(|app| is_published(&app.name)) {
            self.published_at.insert(app.name.clone(), known.seen.at);
            self.unserved.record_served(known, &app.name);
        }
    }
}

impl RecordStore {
    /// Follows the applications that are not published here. With `needs_all`, as in a turn, it follows the others too.
    pub(crate) fn update_exposures(&mut self, cx: Context<'_>, needs_all: bool, proxied: Proxied<'_>) {
        let Context { known, facts, .. } = cx;
        let (now, own) = (known.seen.at, &known.settings.name);
        let rules = known.settings.turns.drain;
        let inputs = (known.node_states.get(own).map(NodeState::version), rules);
        if inputs == self.exposures.updated.1 && now.since(self.exposures.updated.0) < MAX_AGE {
            return;
        }
        let is_published = |app: &AppName| facts.governor.is_published(app, own);
        self.exposures.record_published(known, is_published);
        self.update_unserved(known, proxied);

        let apps = known.settings.apps.iter().map(|app| &app.name).filter(|app| needs_all || !is_published(app));
        let listings = self.listings(known, proxied, apps);
        for (app, _) in listings.iter().filter(|(_, listing)| listing.is_listed) {
            self.exposures.unserved.record_served(known, app);
        }

        let apps = listings.into_iter().map(|(app, mut listing)| {
            let before = self.exposures.apps.get(app);
            // A node without a majority would not hear that it is published again.
            let is_out = !listing.is_possible && !is_published(app) && known.sees_majority();
            let cache_time = listing.cache_time(Drain { wait: None, ..rules });
            let removal = is_out.then(|| self.follow_removal(known, app, before.and_then(|it| it.removal), cache_time));
            listing.final_at = removal.map(|it| it.final_at);
            listing.cached_until = removal.map(|it| {
                // A reload may set or remove `drain_wait` during the wait.
                let wait = if rules.wait.is_some() { listing.cache_time(rules) } else { it.expires.since(it.final_at) };
                it.final_at + wait.saturating_sub(self.exposures.unserved.earlier_absence(app))
            });
            (app.clone(), Exposure { listing, removal })
        });
        self.exposures.apps = apps.collect();
        self.exposures.updated = (now, inputs);
    }

    fn follow_removal(&self, known: &Known, app: &AppName, before: Option<Removal>, cache_time: Duration) -> Removal {
        let now = known.seen.at;
        let mut removal =
            before.unwrap_or(Removal { since: now, adding_until: None, late_until: None, final_at: now, expires: now });
        let (is_new, was_final_at) = (now.since(removal.since) <= REPORT_DELAY, removal.final_at);
        if is_new {
            removal.adding_until = removal.adding_until.max(self.pending_addition(known, app));
        }
        removal.final_at = removal.final_at.max(removal.adding_until.unwrap_or_default());

        // If that run times out, the success of a stand-in may replace its report at once, and this node never sees the failure.
        let may_be_added = is_new || removal.adding_until >= Some(now);
        for (scope, runs) in self.reports.iter().filter(|(scope, _)| scope.1 == *app) {
            // The last write of a removed handler may still arrive, but no further run is worth waiting for.
            let is_removed = known.is_handler_removed(scope.0);
            if !is_removed && !known.is_published_by(scope) {
                continue;
            }

            let deadline = self.late_writes.deadline(scope).filter(|at| may_be_added && *at > removal.since);
            removal.late_until = removal.late_until.max(deadline);
            // The run at the deadline undoes the write, unless it fails.
            let is_failing = !is_removed
                && runs.failure(known, scope).is_some()
                && Some(runs.written_at) < removal.late_until
                && self.records_of(known, scope.clone()).is_none_or(|it| it.has_known_role());
            let undone_from = deadline.max(is_failing.then_some(now));
            removal.final_at =
                undone_from.map_or(removal.final_at, |at| removal.final_at.max(at + timeout(known, scope)));
        }
        if is_new || removal.final_at > was_final_at {
            removal.expires = removal.expires.max(removal.final_at + cache_time);
        }
        debug_assert!(
            removal.since <= removal.final_at && removal.final_at <= removal.expires,
            "a drain only gets longer"
        );
        removal
    }

    /// By when a run has been reported that may be adding this node right now.
    ///
    /// A node that has just returned may drain again before the slow run ends that publishes it. The receipt does not have the
    /// node then, but that is no sign of a removal.
    fn pending_addition(&self, known: &Known, app: &AppName) -> Option<Instant> {
        let published_at = *self.exposures.published_at.get(app)?;

        let mut reported_by = None;
        for (receipt, _) in known.published_last().filter(|(receipt, _)| receipt.app == *app) {
            let scope = receipt.scope();
            let written_at = self.reports.get(&scope).map(|runs| runs.written_at);
            if known.receipts.arrival(&scope).max(written_at) <= Some(published_at) {
                reported_by = reported_by.max(Some(published_at + timeout(known, &scope) + REPORT_DELAY));
            }
        }
        reported_by
    }

    /// Where this node was published with `app` at the last update, if that has followed it.
    pub(crate) fn exposure(&self, app: &AppName) -> Option<&Listing> {
        self.exposures.apps.get(app).map(|it| &it.listing)
    }
}
