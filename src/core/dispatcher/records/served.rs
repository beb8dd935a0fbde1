//! Compares what a resolver serves with what the handlers have written. Each node does that for itself, without gossip.
//! The result is only reported: no decision reads it.
//!
//! Each name is looked up once in `reconcile_every`, and after each removal. `watched` judges the answers. The first lookup waits
//! for the provider's lag, because a resolver would cache for hours that a new name does not exist.
//!
//! While one of two servers is alone, the other may be writing itself back. So a problem from that time ends when they meet again.

mod watched;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

pub(crate) use self::watched::Watched;
use self::watched::Written;
use super::{RecordStore, Records, configured};
use crate::boundary::effect::{Outbox, Tick};
use crate::boundary::{Notice, Output};
use crate::cluster::known::Known;
use crate::cluster::rendezvous;
use crate::config::Source;
use crate::dispatcher::facts::Context;
use crate::dispatcher::scope::handler_of;
use crate::permissions::policy::domain;
use crate::protocol::reports::StillServed;
use crate::types::lookup::LookupResult;
use crate::types::name::AppName;
use crate::types::status::ProblemStatus;
use crate::types::time::{Instant, Now, Wall};

/// A TTL that no handler reports may be this many times the default. A false alarm is worse than a late one.
const UNKNOWN_TTL_MARGIN: u32 = 5;
/// The time between lookups while there is a problem, a note or no answer.
const RETRY: Duration = Duration::from_secs(60);
/// The records are examined at most this often, because that takes all members.
const MIN_PAUSE: Duration = Duration::from_secs(3);
/// No provider has a longer lag.
const MAX_LAG: Duration = Duration::from_secs(300);
/// The assumed `reconcile_every` of a handler that only other nodes have.
const REMOTE_INTERVAL: Duration = Duration::from_secs(300);
/// A stored problem ends if no handler has reported its name within this time after the start.
const NAME_AWAITED: Duration = Duration::from_secs(3600);

#[derive(Debug, Default)]
pub(crate) struct Served {
    pub(crate) names: Vec<Watched>,
    /// When the records were last examined, and the revision of the view and the epoch of the receipts then.
    examined: (Instant, (u64, u64)),
    /// Since when this node, as one of two, is without the other.
    alone_since: Option<Wall>,
    /// The problems from before this start whose names are not watched yet.
    restored: Vec<StillServed>,
}

impl Served {
    /// The problems that must outlast a restart. The next start could not tell which ones end with the other server's return.
    pub(crate) fn stored(&self) -> Vec<StillServed> {
        let mut stored: Vec<_> = self.names.iter().filter_map(Watched::stored).collect();
        stored.retain(|problem| self.alone_since.is_none_or(|alone_since| problem.since < alone_since));
        stored.extend(self.restored.iter().cloned());
        stored
    }

    pub(crate) fn problems(&self) -> impl Iterator<Item = ProblemStatus> {
        self.names.iter().filter_map(|watched| watched.problem().or_else(|| watched.note()))
    }

    fn warnings(&self) -> Vec<ProblemStatus> {
        self.names.iter().filter_map(Watched::problem).collect()
    }
}

impl RecordStore {
    pub(crate) fn new(restored: Vec<StillServed>) -> Self {
        Self { served: Served { restored, ..Served::default() }, ..Self::default() }
    }

    /// Follows the written records, and starts the lookups that are due. Called about once a second.
    pub(crate) fn compare_served(&mut self, cx: Context<'_>, out: &mut Outbox) {
        let Context { known, facts, .. } = cx;
        self.follow_peer(known, out);

        let (now, (examined, old_basis)) = (known.seen.at, self.served.examined);
        if !(known.is_ready() && facts.has_quorum) {
            // Other nodes may publish these addresses meanwhile.
            self.served.names.iter_mut().for_each(Watched::suspend);
            return;
        }
        let basis = (known.view.revision(), known.receipts.next_epoch(Wall::default()));
        let is_urgent = basis != old_basis || self.served.names.iter().any(|it| it.needs_update(now));
        if now.since(examined) < if is_urgent { MIN_PAUSE } else { RETRY } {
            return;
        }
        self.served.examined = (now, basis);
        let (before, written) = (self.served.warnings(), self.written(cx));
        let names = &mut self.served.names;
        names.retain(|watched| written.contains_key(&watched.name));
        names.reserve_exact(written.len() - names.len());
        for (index, (name, written)) in written.into_iter().enumerate() {
            if names.get(index).is_none_or(|watched| watched.name != name) {
                names.insert(index, Watched::new(name, &written, now));
            }
            let watched = &mut names[index];
            if let Some(index) = self.served.restored.iter().position(|stored| stored.name == watched.name) {
                watched.restore(self.served.restored.remove(index));
            }
            watched.update(now, &written);
            watched.judge_answer(&written);
            if watched.is_due(now) {
                watched.start_lookup(now);
                out.output(Output::LookUpRecord(watched.name.clone()));
            }
        }
        if now.since(known.started) >= NAME_AWAITED {
            self.served.restored.clear();
        }
        self.report_served(now, &before, out);
    }

    /// Forgets what this node has found while it was alone, once the other one of two servers is back.
    fn follow_peer(&mut self, known: &Known, out: &mut Outbox) {
        if known.lost_peer().is_some() {
            self.served.alone_since.get_or_insert(known.seen.wall);
            return;
        }
        let Some(alone_since) = self.served.alone_since.take() else { return };

        let before = self.served.warnings();
        for watched in &mut self.served.names {
            watched.forget_failure_since(alone_since);
        }
        self.report_served(known.seen.at, &before, out);
    }

    /// The published names of all applications, normalized.
    pub(crate) fn published_names(&self, known: &Known) -> Vec<(AppName, String)> {
        let mut all = Vec::new();
        for records in self.records(known) {
            all.extend(records.names.iter().map(|name| (records.scope.1.clone(), domain::normalized(name))));
        }
        all.sort();
        all.dedup();
        all
    }

    fn written(&self, cx: Context<'_>) -> BTreeMap<String, Written> {
        let Context { known, facts, .. } = cx;
        let mut all = BTreeMap::new();
        for records in self.records(known) {
            let (app, Some(receipt)) = (&records.scope.1, records.receipt) else { continue };
            let (wanted, claimed) = (facts.governor.wanted(app).unwrap_or_default(), known.claimed(app));
            let foreign = records.success.map_or(&[][..], |success| &success.dns.foreign);

            let handler = handler_of(known, &records.scope);
            let interval = handler.map_or(REMOTE_INTERVAL, |it| it.reconcile_every);
            // Handlers report the sum of the TTL and the lag.
            let configured_ttl = handler.and_then(|it| configured::ttl(&it.config)).unwrap_or_default();
            let lag = records.ttl.unwrap_or_default().saturating_sub(configured_ttl).min(MAX_LAG);

            for name in records.names.iter().filter_map(|name| domain::to_ascii(name)) {
                let written = all.entry(name.to_ascii_lowercase()).or_insert_with(|| Written {
                    app: app.clone(),
                    wanted: BTreeSet::new(),
                    claimed: BTreeSet::new(),
                    ttl: Duration::ZERO,
                    lag,
                    interval,
                    is_confirmed: true,
                    may_be_proxied: false,
                });
                written.may_be_proxied |= Self::may_be_proxied(known, &records, &name);
                written.wanted.extend(wanted.iter().map(|endpoint| endpoint.address));
                written.claimed.extend(claimed.iter().filter(|address| !foreign.contains(address)));
                written.ttl = written.ttl.max(records.ttl.unwrap_or(records.cache_time() * UNKNOWN_TTL_MARGIN));
                written.lag = written.lag.max(lag);
                written.interval = written.interval.min(interval);
                written.is_confirmed &= records.failure.is_none() && receipt.revision == rendezvous::revision(wanted);
            }
        }
        all
    }

    /// Only stock handlers are certain to report a proxy.
    fn may_be_proxied(known: &Known, records: &Records<'_>, name: &str) -> bool {
        let scope = &records.scope;
        let is_stock = handler_of(known, scope).is_some_and(|handler| matches!(handler.source, Source::Builtin(_)));
        let has_reported = records.success.is_some();

        !is_stock || !has_reported || records.proxied().iter().any(|it| it.eq_ignore_ascii_case(name))
    }

    pub(crate) fn on_lookup(&mut self, now: Now, name: &str, result: LookupResult, out: &mut Outbox) {
        let before = self.served.warnings();
        let Some(watched) = self.served.names.iter_mut().find(|watched| watched.name == name) else { return };
        watched.record_lookup(now, result);
        self.report_served(now.at, &before, out);
    }

    /// Logs the problems that have begun or ended.
    fn report_served(&self, now: Instant, before: &[ProblemStatus], out: &mut Outbox) {
        let after = &self.served.warnings()[..];
        for (these, others, is_over) in [(before, after, true), (after, before, false)] {
            for problem in these.iter().filter(|it| others.iter().all(|other| other.subject != it.subject)) {
                out.notice(Notice::Problem { problem: Box::new(problem.clone()), is_over });
            }
        }
        out.wake(now, Tick::Notices);
    }
}
