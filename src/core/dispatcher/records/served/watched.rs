//! Judges the answers for one published name. `served` says what was written, and starts the lookups.
//!
//! Only an address that picored has removed is a problem, so the answer for a proxied record never is. Such an address is
//! looked up well after the TTL. If it is still served, it is looked up again when that answer has expired, because the
//! resolver may have cached the record with an earlier, longer TTL. Only the second answer makes it a problem.
//!
//! The problem ends when an address that was served since then is removed and disappears. An old copy of the zone also lacks a
//! backup's address, so absence alone proves nothing.
//!
//! An address that picored has never written is a *stray* one. It keeps the site from being called protected.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;

use super::RETRY;
use crate::boundary::effect::Doubt;
use crate::permissions::policy::closed_range;
use crate::protocol::reports::StillServed;
use crate::types::lookup::LookupResult;
use crate::types::name::AppName;
use crate::types::status::{ProblemKind, ProblemStatus};
use crate::types::text::list;
use crate::types::time::{Instant, Now, Wall};

/// A removal has twice the TTL and this time to reach the provider's name servers and the resolver.
const PROPAGATION: Duration = Duration::from_secs(30);
/// The longest wait for a cached answer to expire.
const MAX_CACHE_TIME: Duration = Duration::from_secs(24 * 3600);
/// TTLs are rounded to seconds.
const EXPIRY_MARGIN: Duration = Duration::from_secs(2);
/// This many lookups in a row without an answer get a note.
const MAX_FAILED_LOOKUPS: u8 = 2;
/// A text names this many addresses.
const MAX_NAMED: usize = 5;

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
    /// The written addresses that were in an answer, since a removal last had no effect.
    seen: Vec<IpAddr>,
    /// Whether picored itself publishes internal addresses under this name.
    is_private: bool,
    /// Since when the last removals that were looked up have had no effect. Publishing those addresses again proves nothing.
    failed_since: Option<Wall>,
    /// No lookup starts before this time.
    paused_until: Instant,
    /// The time between two lookups while all is well.
    interval: Duration,
    /// When this node learned of the name.
    known_since: Instant,
    /// When the last lookup started.
    asked: Instant,
    /// The last answer, until it has been found to have no stray address.
    answer: Vec<IpAddr>,
    stray: Option<IpAddr>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Resolution {
    Unknown,
    /// The last answer had no address.
    Empty,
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
    Absent,
}

impl Removal {
    fn is_due(self, now: Instant) -> bool {
        match self {
            Self::Propagating(until) | Self::Cached(until) => until <= now,
            Self::Ineffective => true,
            Self::Absent => false,
        }
    }
}

/// What all handlers of one name have written.
pub(super) struct Written {
    pub(super) app: AppName,
    pub(super) wanted: BTreeSet<IpAddr>,
    pub(super) claimed: BTreeSet<IpAddr>,
    pub(super) ttl: Duration,
    /// How long the provider may need to serve a change.
    pub(super) lag: Duration,
    /// The shortest `reconcile_every`.
    pub(super) interval: Duration,
    pub(super) is_confirmed: bool,
    pub(super) may_be_proxied: bool,
}

/// Whether `address` is of a kind that split DNS or a hosts file gives, such as a private or a loopback address.
fn is_internal(address: IpAddr) -> bool {
    !matches!(closed_range(address), None | Some("documentation" | "benchmarks"))
}

impl Written {
    fn has(&self, address: &IpAddr) -> bool {
        self.wanted.contains(address) || self.claimed.contains(address)
    }

    /// A public address in `answer` that belongs neither to a member nor to a proxy.
    fn stray(&self, answer: &[IpAddr]) -> Option<IpAddr> {
        if self.may_be_proxied && !answer.iter().any(|address| self.has(address)) {
            return None;
        }

        // A resolver with DNS64 makes up an IPv6 address that ends with the IPv4 address.
        let is_synthesized = |address: &IpAddr| match address {
            IpAddr::V6(address) => self.has(&(address.to_bits() as u32).to_be_bytes().into()),
            IpAddr::V4(_) => false,
        };
        answer.iter().copied().filter(|it| !self.has(it) && !is_internal(*it) && !is_synthesized(it)).min()
    }
}

impl Watched {
    pub(super) fn new(name: String, written: &Written, now: Instant) -> Self {
        Self {
            name,
            app: written.app.clone(),
            resolution: Resolution::Unknown,
            failed_lookups: 0,
            is_confirmed: false,
            removed: Vec::new(),
            seen: Vec::new(),
            is_private: false,
            failed_since: None,
            paused_until: now,
            interval: written.interval,
            known_since: now,
            asked: now,
            answer: Vec::new(),
            stray: None,
        }
    }

    /// The problem, as the next start needs it. Only another removal could show it again.
    pub(super) fn stored(&self) -> Option<StillServed> {
        let since = self.failed_since.filter(|_| self.resolution != Resolution::Skipped)?;
        Some(StillServed { name: self.name.clone(), since, seen: self.seen.clone() })
    }

    pub(super) fn restore(&mut self, stored: StillServed) {
        self.failed_since = Some(stored.since);
        self.seen = stored.seen;
    }

    pub(super) fn update(&mut self, now: Instant, written: &Written) {
        let Written { wanted, claimed, ttl, is_confirmed, .. } = written;
        self.interval = written.interval;
        self.is_private = wanted.iter().copied().any(is_internal);
        self.seen.retain(|address| written.has(address));
        if self.resolution == Resolution::Unknown {
            // The report with the lag can arrive after the receipt.
            self.paused_until = self.paused_until.max(self.known_since + written.lag + PROPAGATION);
        }

        // A handler may leave the last addresses of a family in place.
        let is_removed = |it: &&IpAddr| !wanted.contains(it) && wanted.iter().any(|by| by.is_ipv4() == it.is_ipv4());
        let before: BTreeMap<_, _> = self.removed.iter().copied().collect();
        let new = is_confirmed.then_some(Removal::Propagating(now + *ttl * 2 + PROPAGATION));
        let removed = claimed.iter().filter(is_removed).filter_map(|it| Some((*it, before.get(it).copied().or(new)?)));
        (self.removed, self.is_confirmed) = (removed.collect(), *is_confirmed);
    }

    /// Forgets the removals that have not failed, until the next update.
    pub(super) fn suspend(&mut self) {
        self.removed.retain(|(_, removal)| *removal == Removal::Ineffective);
        self.is_confirmed = false;
    }

    /// Ends a problem that has begun at `time` or later.
    pub(super) fn forget_failure_since(&mut self, time: Wall) {
        if self.failed_since.is_some_and(|since| since >= time) {
            self.failed_since = None;
            self.removed.clear();
            self.is_confirmed = false;
        }
    }

    /// Looks for a stray address in the last answer. While there is one, the lookups are repeated.
    pub(super) fn judge_answer(&mut self, written: &Written) {
        self.stray = written.stray(&self.answer);
        if self.stray.is_some() {
            self.paused_until = self.asked + RETRY.min(self.interval);
        } else {
            self.answer = Vec::new();
        }
    }

    pub(super) fn needs_update(&self, now: Instant) -> bool {
        let has_unjudged_answer = !self.answer.is_empty() && self.stray.is_none();
        self.is_due(now) || !self.is_confirmed || has_unjudged_answer
    }

    /// Why the lookups do not show that visitors get the written addresses.
    pub(crate) fn doubt(&self) -> Option<Doubt> {
        match (self.resolution, self.stray) {
            (Resolution::Resolved, Some(stray)) => Some(Doubt::Stray(self.name.clone(), stray)),
            (Resolution::Empty, _) => Some(Doubt::Unresolved(self.name.clone())),
            (Resolution::Skipped, _) => None,
            _ => self.failed_since.map(|_| Doubt::StillServed(self.name.clone())),
        }
    }

    pub(super) fn is_due(&self, now: Instant) -> bool {
        // A lookup also shows that the comparison was turned off.
        let is_open = self.resolution != Resolution::Resolved
            || now.since(self.asked) >= self.interval
            || self.failed_lookups > 0
            || self.stray.is_some()
            || self.failed_since.is_some()
            || self.removed.iter().any(|(_, it)| it.is_due(now));
        self.is_confirmed && self.paused_until <= now && is_open
    }

    pub(super) fn start_lookup(&mut self, now: Instant) {
        (self.asked, self.paused_until) = (now, now + RETRY);
    }

    pub(super) fn record_lookup(&mut self, now: Now, result: LookupResult) {
        self.failed_lookups = if result == LookupResult::Failed { self.failed_lookups.saturating_add(1) } else { 0 };
        match result {
            LookupResult::Answer(answer) => self.record_answer(now, &answer),
            LookupResult::Failed => {}
            LookupResult::Skipped => self.resolution = Resolution::Skipped,
        }
    }

    fn record_answer(&mut self, now: Now, answer: &[(IpAddr, Duration)]) {
        self.resolution = if answer.is_empty() { Resolution::Empty } else { Resolution::Resolved };
        self.answer = answer.iter().map(|(address, _)| *address).collect();

        for (address, removal) in self.removed.iter_mut().filter(|(_, it)| it.is_due(self.asked)) {
            *removal = match (answer.iter().find(|(served, _)| served == address), *removal) {
                (None, _) => Removal::Absent,
                (Some((_, ttl)), Removal::Propagating(_)) => {
                    Removal::Cached(now.at + MAX_CACHE_TIME.min(*ttl) + EXPIRY_MARGIN)
                }
                (Some(_), Removal::Cached(_)) => Removal::Ineffective,
                (Some(_), unchanged) => unchanged,
            };
        }

        let is_what_visitors_get = self.answer.iter().any(|address| self.is_private || !is_internal(*address));
        if self.removed.iter().any(|(_, removal)| *removal == Removal::Ineffective) {
            self.failed_since.get_or_insert(now.wall);
            self.seen.clear();
        } else if is_what_visitors_get && self.has_effective_removal() {
            self.failed_since = None;
        }
        self.seen.extend(&self.answer);
        self.seen.sort();
        self.seen.dedup();

        if !answer.is_empty() && self.problem().is_none() {
            self.paused_until = now.at;
        }
    }

    /// Whether an address was served, and no longer is since its removal.
    fn has_effective_removal(&self) -> bool {
        let mut absent = self.removed.iter().filter(|(_, removal)| *removal == Removal::Absent);
        absent.any(|(address, _)| self.seen.contains(address) && !self.answer.contains(address))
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
             [cluster]. This ends when a removal takes effect. To test that, keep a published server in maintenance for \
             twice the TTL and two more minutes."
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
            || self.removed.iter().any(|(_, removal)| *removal != Removal::Absent)
        {
            None
        } else if self.removed.is_empty() {
            Some(format!(
                "Update: all addresses of {name} are published again. The next removal may have no effect either."
            ))
        } else if self.has_effective_removal() {
            Some(format!("All clear: {name} no longer resolves to a removed address."))
        } else {
            Some(format!("Update: {name} has no removed address now. The next removal may have no effect either."))
        }
    }

    pub(super) fn note(&self) -> Option<ProblemStatus> {
        if self.failed_lookups >= MAX_FAILED_LOOKUPS {
            let text = format!("the resolver gives no answer for {}, so picored cannot see what is served", self.name);
            let remedy = "An answer from /etc/hosts does not count. Set `resolver` in [cluster] to one that this server \
                          reaches, or to \"off\".";
            return Some(ProblemKind::Unresolved.about(&self.name, text, remedy));
        }
        (self.resolution == Resolution::Empty).then(|| {
            let text = format!("{} has not resolved on this server, so picored cannot see what is served", self.name);
            let remedy = "If the zone is private, set `resolver` in [cluster] to its name server, or to \"off\".";
            ProblemKind::Unresolved.about(&self.name, text, remedy)
        })
    }
}
