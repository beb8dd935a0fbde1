//! Compares what a resolver serves with what the handlers have written. Each node does that for itself, without gossip.
//! The result is only reported: no decision reads it.
//!
//! Only an address that picored has removed is a problem, so the answer for a proxied record never is. Such an address is
//! looked up well after the TTL. If it is still served, it is looked up again when that answer has expired, because the
//! resolver may have cached the record with an earlier, longer TTL. Only the second answer makes it a problem.
//!
//! While one of two servers is alone, the other may be writing itself back. So a problem from that time ends when they meet again.
//!
//! An address that picored has never written is a *stray* one. It only keeps the site from being called protected.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;

use super::{RecordStore, Records};
use crate::cluster::known::Known;
use crate::config::Source;
use crate::dispatcher::facts::Context;
use crate::dispatcher::rendezvous;
use crate::dispatcher::scope::handler_of;
use crate::node::boundary::{Notice, Output};
use crate::node::effect::{Doubt, Outbox, Tick};
use crate::permissions::policy::domain;
use crate::types::lookup::LookupResult;
use crate::types::name::AppName;
use crate::types::status::{ProblemKind, ProblemStatus};
use crate::types::text::list;
use crate::types::time::{Instant, Now, Wall};

/// A removal has twice the TTL and this time to reach the provider's name servers and the resolver.
const PROPAGATION: Duration = Duration::from_secs(30);
/// A TTL that no handler reports may be this many times the default. A false alarm is worse than a late one.
const UNKNOWN_TTL_MARGIN: u32 = 5;
/// The longest wait for a cached answer to expire.
const MAX_CACHE_TIME: Duration = Duration::from_secs(24 * 3600);
/// TTLs are rounded to seconds.
const EXPIRY_MARGIN: Duration = Duration::from_secs(2);
/// The time between lookups while there is a problem, a note or no answer.
const RETRY: Duration = Duration::from_secs(60);
/// The records are examined at most this often, because that takes all members.
const MIN_PAUSE: Duration = Duration::from_secs(3);
/// This many lookups in a row without an answer get a note.
const MAX_FAILED_LOOKUPS: u8 = 2;
/// A text names this many addresses.
const MAX_NAMED: usize = 5;

#[derive(Debug, Default)]
pub(crate) struct Served {
    pub(crate) names: Vec<Watched>,
    /// When the records were last examined, and the revision of the view and the epoch of the receipts then.
    examined: (Instant, (u64, u64)),
    /// Since when this node, as one of two, is without the other.
    alone_since: Option<Wall>,
}

/// A published name.
#[derive(Debug)]
pub(crate) struct Watched {
    pub(crate) name: String,
    pub(crate) app: AppName,
    resolution: Resolution,
    /// How many lookups in a row have got no answer.
    failed_lookups: u8,
    /// Whether `removed` is complete.
    is_confirmed: bool,
    removed: Vec<(IpAddr, Removal)>,
    /// Since when the last removals that were looked up have had no effect. Publishing those addresses again proves nothing.
    failed_since: Option<Wall>,
    /// No lookup starts before this time.
    paused_until: Instant,
    /// When the last lookup started.
    asked: Instant,
    /// The last answer, until it has been found to have no stray address.
    answer: Vec<IpAddr>,
    stray: Option<IpAddr>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Resolution {
    Unknown,
    NeverResolved,
    Resolved,
    Skipped,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Removal {
    /// It may be served until then.
    Propagating(Instant),
    /// It was in an answer that expires then.
    Cached(Instant),
    Ineffective,
    Effective,
}

impl Removal {
    fn is_due(self, now: Instant) -> bool {
        match self {
            Self::Propagating(until) | Self::Cached(until) => until <= now,
            Self::Ineffective => true,
            Self::Effective => false,
        }
    }
}

/// What all handlers of one name have written.
struct Written {
    app: AppName,
    wanted: BTreeSet<IpAddr>,
    claimed: BTreeSet<IpAddr>,
    ttl: Duration,
    is_confirmed: bool,
    may_be_proxied: bool,
}

impl Written {
    fn has(&self, address: &IpAddr) -> bool {
        self.wanted.contains(address) || self.claimed.contains(address)
    }

    /// An address in `answer` that belongs neither to a member nor to a proxy.
    fn stray(&self, answer: &[IpAddr]) -> Option<IpAddr> {
        if self.may_be_proxied && !answer.iter().any(|address| self.has(address)) {
            return None;
        }

        // A resolver with DNS64 makes up an IPv6 address that ends with the IPv4 address.
        let is_synthesized = |address: &IpAddr| match address {
            IpAddr::V6(address) => self.has(&(address.to_bits() as u32).to_be_bytes().into()),
            IpAddr::V4(_) => false,
        };
        answer.iter().copied().filter(|address| !self.has(address) && !is_synthesized(address)).min()
    }
}

impl Watched {
    fn new(name: String, app: AppName, now: Instant) -> Self {
        let (resolution, paused_until) = (Resolution::Unknown, now + PROPAGATION);
        Self {
            name,
            app,
            resolution,
            failed_lookups: 0,
            is_confirmed: false,
            removed: Vec::new(),
            failed_since: None,
            paused_until,
            asked: now,
            answer: Vec::new(),
            stray: None,
        }
    }

    fn update(&mut self, now: Instant, Written { wanted, claimed, ttl, is_confirmed, .. }: &Written) {
        // A handler may leave the last addresses of a family in place.
        let is_removed = |it: &&IpAddr| !wanted.contains(it) && wanted.iter().any(|by| by.is_ipv4() == it.is_ipv4());
        let before: BTreeMap<_, _> = self.removed.iter().copied().collect();
        let new = is_confirmed.then_some(Removal::Propagating(now + *ttl * 2 + PROPAGATION));
        let removed = claimed.iter().filter(is_removed).filter_map(|it| Some((*it, before.get(it).copied().or(new)?)));
        (self.removed, self.is_confirmed) = (removed.collect(), *is_confirmed);
    }

    /// Looks for a stray address in the last answer. While there is one, the lookups are repeated.
    fn judge_answer(&mut self, written: &Written) {
        self.stray = written.stray(&self.answer);
        if self.stray.is_some() {
            self.paused_until = self.asked + RETRY;
        } else {
            self.answer = Vec::new();
        }
    }

    fn has_unjudged_answer(&self) -> bool {
        !self.answer.is_empty() && self.stray.is_none()
    }

    /// Why the lookups do not show that visitors get the written addresses.
    pub(super) fn doubt(&self) -> Option<Doubt> {
        match self.resolution {
            Resolution::Resolved => Some(Doubt::Stray(self.name.clone(), self.stray?)),
            Resolution::NeverResolved => Some(Doubt::Unresolved(self.name.clone())),
            Resolution::Unknown | Resolution::Skipped => None,
        }
    }

    fn is_due(&self, now: Instant) -> bool {
        // A lookup also shows that the comparison was turned off.
        let is_open = self.resolution != Resolution::Resolved
            || self.failed_lookups > 0
            || self.stray.is_some()
            || self.failed_since.is_some()
            || self.removed.iter().any(|(_, it)| it.is_due(now));
        self.is_confirmed && self.paused_until <= now && is_open
    }

    fn record_answer(&mut self, now: Now, answer: &[(IpAddr, Duration)]) {
        let has_resolved = self.resolution == Resolution::Resolved || !answer.is_empty();
        self.resolution = if has_resolved { Resolution::Resolved } else { Resolution::NeverResolved };
        self.answer = answer.iter().map(|(address, _)| *address).collect();
        let mut has_effect = false;
        for (address, removal) in self.removed.iter_mut().filter(|(_, it)| it.is_due(self.asked)) {
            *removal = match (answer.iter().find(|(served, _)| served == address), *removal) {
                (None, _) => Removal::Effective,
                (Some((_, ttl)), Removal::Propagating(_)) => {
                    Removal::Cached(now.at + MAX_CACHE_TIME.min(*ttl) + EXPIRY_MARGIN)
                }
                (Some(_), Removal::Cached(_)) => Removal::Ineffective,
                (Some(_), unchanged) => unchanged,
            };
            has_effect |= *removal == Removal::Effective;
        }
        self.failed_since = match self.removed.iter().any(|(_, removal)| *removal == Removal::Ineffective) {
            true => self.failed_since.or(Some(now.wall)),
            false => self.failed_since.filter(|_| !has_effect),
        };
        if has_resolved && self.problem().is_none() {
            self.paused_until = now.at;
        }
    }

    /// The problem that removed addresses are still served.
    pub(crate) fn problem(&self) -> Option<ProblemStatus> {
        let (name, since) = (&self.name, self.failed_since.filter(|_| self.resolution != Resolution::Skipped)?);
        let served = self.removed.iter().filter(|(_, removal)| *removal == Removal::Ineffective);
        let text = match &Vec::from_iter(served.map(|(address, _)| address.to_string()))[..] {
            [] => format!("the last removal from {name} had no effect on what is served"),
            addresses => format!(
                "{name} still resolves to {}, which picored removed more than twice the TTL ago",
                list(addresses, MAX_NAMED)
            ),
        };
        let remedy = format!(
            "Check with `dig +trace {name}` that the domain is delegated to the provider that picored updates, and that \
             all its name servers get the changes. If visitors get other answers than this server, set `resolver` in \
             [cluster]. This ends when a removal takes effect: put a server into maintenance to test that."
        );
        Some(ProblemKind::StillServed.about(name, text, remedy).since(since))
    }

    /// Why there is certainly no such problem, as a sentence. `None` while that is not known, as after a restart.
    pub(crate) fn all_clear(&self) -> Option<String> {
        let name = &self.name;
        if self.resolution == Resolution::Skipped {
            Some(format!("Update: picored no longer looks up {name}."))
        } else if !self.is_confirmed
            || self.failed_since.is_some()
            || self.removed.iter().any(|(_, removal)| *removal != Removal::Effective)
        {
            None
        } else if self.removed.is_empty() {
            Some(format!(
                "Update: all addresses of {name} are published again. The next removal may have no effect either."
            ))
        } else {
            Some(format!("All clear: {name} no longer resolves to a removed address."))
        }
    }

    fn note(&self) -> Option<ProblemStatus> {
        if self.failed_lookups >= MAX_FAILED_LOOKUPS {
            let text = format!("the resolver gives no answer for {}, so picored cannot see what is served", self.name);
            let remedy = "An answer from /etc/hosts does not count. Set `resolver` in [cluster] to one that this server \
                          reaches, or to \"off\".";
            return Some(ProblemKind::Unresolved.about(&self.name, text, remedy));
        }
        (self.resolution == Resolution::NeverResolved).then(|| {
            let text = format!("{} has not resolved on this server, so picored cannot see what is served", self.name);
            let remedy = "If the zone is private, set `resolver` in [cluster] to its name server, or to \"off\".";
            ProblemKind::Unresolved.about(&self.name, text, remedy)
        })
    }
}

impl Served {
    pub(crate) fn problems(&self) -> impl Iterator<Item = ProblemStatus> {
        self.names.iter().filter_map(|watched| watched.problem().or_else(|| watched.note()))
    }

    fn warnings(&self) -> Vec<ProblemStatus> {
        self.names.iter().filter_map(Watched::problem).collect()
    }
}

impl RecordStore {
    /// Follows the written records, and starts the lookups that are due. Called about once a second.
    pub(crate) fn compare_served(&mut self, cx: Context<'_>, out: &mut Outbox) {
        let Context { known, facts, .. } = cx;
        self.follow_peer(known, out);

        let (now, (examined, old_basis)) = (known.seen.at, self.served.examined);
        if !(known.is_ready() && facts.has_quorum) {
            // Other nodes may publish these addresses meanwhile.
            for watched in &mut self.served.names {
                watched.removed.retain(|(_, removal)| *removal == Removal::Ineffective);
                watched.is_confirmed = false;
            }
            return;
        }
        let basis = (known.view.revision(), known.receipts.next_epoch(Wall::default()));
        let is_open = |it: &Watched| it.is_due(now) || !it.is_confirmed || it.has_unjudged_answer();
        let is_urgent = basis != old_basis || self.served.names.iter().any(is_open);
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
                names.insert(index, Watched::new(name, written.app.clone(), now));
            }
            let watched = &mut names[index];
            watched.update(now, &written);
            watched.judge_answer(&written);
            if watched.is_due(now) {
                (watched.asked, watched.paused_until) = (now, now + RETRY);
                out.output(Output::LookUpRecord(watched.name.clone()));
            }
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
            if watched.failed_since.is_some_and(|since| since >= alone_since) {
                watched.failed_since = None;
                watched.removed.clear();
                watched.is_confirmed = false;
            }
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
            for name in records.names.iter().filter_map(|name| domain::to_ascii(name)) {
                let written = all.entry(name.to_ascii_lowercase()).or_insert_with(|| Written {
                    app: app.clone(),
                    wanted: BTreeSet::new(),
                    claimed: BTreeSet::new(),
                    ttl: Duration::ZERO,
                    is_confirmed: true,
                    may_be_proxied: false,
                });
                written.may_be_proxied |= Self::may_be_proxied(known, &records, &name);
                written.wanted.extend(wanted.iter().map(|endpoint| endpoint.address));
                written.claimed.extend(claimed.iter().filter(|address| !foreign.contains(address)));
                written.ttl = written.ttl.max(records.ttl.unwrap_or(records.cache_time() * UNKNOWN_TTL_MARGIN));
                written.is_confirmed &= records.failure.is_none() && receipt.revision == rendezvous::revision(wanted);
            }
        }
        all
    }

    /// Only stock handlers are certain to report a proxy.
    fn may_be_proxied(known: &Known, records: &Records<'_>, name: &str) -> bool {
        let scope = &records.scope;
        let is_stock = handler_of(known, scope).is_some_and(|handler| matches!(handler.source, Source::Builtin(_)));
        let runner = records.success.and_then(|success| known.node_states.get(&success.node));
        let has_reported = runner.is_some_and(|runner| runner.release.reports_proxied_names());

        !is_stock || !has_reported || records.proxied().iter().any(|it| it.eq_ignore_ascii_case(name))
    }

    pub(crate) fn on_lookup(&mut self, now: Now, name: &str, result: LookupResult, out: &mut Outbox) {
        let before = self.served.warnings();
        let Some(watched) = self.served.names.iter_mut().find(|watched| watched.name == name) else { return };
        watched.failed_lookups =
            if result == LookupResult::Failed { watched.failed_lookups.saturating_add(1) } else { 0 };
        match result {
            LookupResult::Answer(answer) => watched.record_answer(now, &answer),
            LookupResult::Failed => {}
            LookupResult::Skipped => watched.resolution = Resolution::Skipped,
        }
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
