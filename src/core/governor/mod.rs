//! Decides which endpoints an application's DNS record must have: those where the application is up, plus those that
//! must not be removed yet.
//!
//! A wrong removal is worse than a late one, so each removal must pass the gates, in the order of [`Gate`]. The first
//! closed gate keeps the endpoints published. The less certain the reason for a removal, the more gates apply:
//!
//! | reason | gates |
//! |---|---|
//! | an operator wants it (a leave, maintenance, an application that is gone from its node's config) | never empty |
//! | its member is down | also: operator, quorum, site answers, last IPv4 |
//! | its own node reports that its check fails | also: shared, panic |
//! | most of its observers do not reach it | also: budget |
//!
//! Additions pass at once, except for a member whose checks have failed several times lately (`flap`) and is not a primary, and
//! for one whose address is `untested`. A gate opens by itself when its cause is over. While no member is healthy, `outage` chooses the members that
//! `never empty` keeps.
//!
//! Other programs have the same gates:
//! - never an empty answer: external-dns once deleted a whole zone
//! - a budget for removals: octoDNS refuses plans over 30%
//! - a panic floor: Envoy, gdnsd
//! - a delay before a flapping server is published again: gdnsd
//!
//! Members are published and removed whole, with all their addresses. A [`Policy`] may keep healthy members on standby,
//! and `family` may withdraw one address family, or keep only the last IPv4 addresses.

mod family;
mod flap;
mod outage;
mod policy;
mod shared;
mod standby;
mod untested;

use std::borrow::Borrow;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

pub(crate) use self::flap::Blame;
use self::flap::Failure;
pub use self::policy::{FALLBACK, Policy};
use crate::cluster::app_health::{AppCondition, AppHealth};
use crate::config::GovernorRules;
use crate::types::name::{AppName, NodeName};
use crate::types::snapshot::Endpoint;
use crate::types::time::Instant;

/// A removal counts against the budget for this time, unless the member returns earlier.
const BUDGET_WINDOW: Duration = Duration::from_secs(300);
/// The panic gate needs at least this many members: in a smaller cluster one or two failed checks would close it.
const PANIC_FROM: usize = 6;

/// The gate that delays a change of the published set. If several gates are closed, the first one in this order counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Gate {
    /// The application is up nowhere, so members that fail are published.
    NeverEmpty,
    /// An operator holds the application or the member.
    Operator,
    /// There is no leader, or no majority finds that the member is down.
    Quorum,
    /// The member's daemon is away, and its site still answers. It is one of two, or no other member is healthy.
    SiteAnswers,
    /// The members share the failure, so a removal would not help.
    Shared,
    /// The member failed more than once lately, and has not been up for long enough since.
    Flap,
    /// Too many members were removed lately.
    Budget,
    /// Too many checks fail at once.
    Panic,
    /// No other published member has an IPv4 address.
    LastIpv4,
    /// The member's addresses are new, and have not answered another member yet.
    Untested,
}

impl Gate {
    /// All gates, in order.
    pub const ALL: [Self; 10] = [
        Self::NeverEmpty,
        Self::Operator,
        Self::Quorum,
        Self::SiteAnswers,
        Self::Shared,
        Self::Flap,
        Self::Budget,
        Self::Panic,
        Self::LastIpv4,
        Self::Untested,
    ];

    /// The gate's name in JSON, events and metrics.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::NeverEmpty => "never-empty",
            Self::Operator => "operator",
            Self::Quorum => "quorum",
            Self::SiteAnswers => "site-answers",
            Self::Shared => "shared",
            Self::Flap => "flap",
            Self::Budget => "budget",
            Self::Panic => "panic",
            Self::LastIpv4 => "last-ipv4",
            Self::Untested => "untested",
        }
    }

    /// Whether the gate delays an addition. All others delay a removal.
    pub const fn keeps_out(self) -> bool {
        matches!(self, Self::Flap | Self::Untested)
    }

    /// An explanation for people: what the gate does, and why.
    pub fn explanation(self) -> String {
        format!("it stays {} DNS: {}", if self.keeps_out() { "out of" } else { "in" }, self.reason())
    }

    /// Why the gate is closed.
    pub const fn reason(self) -> &'static str {
        match self {
            Self::NeverEmpty => "no server is healthy, and a record is never emptied",
            Self::Operator => "an operator holds it",
            Self::Quorum => "too few servers agree that it is down",
            Self::SiteAnswers => "its site still answers, so only the link or its daemon is broken",
            Self::Shared => "several servers have failed lately, so a removal might not help",
            Self::Flap => "it failed repeatedly, and must stay healthy for a while first",
            Self::Budget => "only its observers report it down, and too many others were removed within 5 minutes",
            Self::Panic => "too many checks fail at once to be believed",
            Self::LastIpv4 => "no other server has IPv4, and the A record is never emptied",
            Self::Untested => "its address is new, and has not answered another server yet",
        }
    }
}

impl fmt::Display for Gate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}

/// What this node has to do with a decision.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// It is the leader, and decides.
    Leads,
    /// Another node leads. This one only finds out which gates delay a change.
    Follows,
    /// There is no leader.
    Waits,
}

/// The state that all applications share.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Conditions {
    /// Now.
    pub now: Instant,
    /// This node's part.
    pub role: Role,
    /// How careful removals are.
    pub rules: GovernorRules,
}

/// The result of an update.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Update {
    /// Whether the published set changed.
    pub changed: bool,
    /// Members for which a gate has closed, or another gate than before, and how the application stands there.
    pub delayed: Vec<(NodeName, Gate, AppCondition)>,
    /// Members whose gate has opened.
    pub released: Vec<(NodeName, Gate)>,
}

/// What other nodes have done with a member.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Past {
    /// They publish it.
    Published,
    /// They removed it because it failed: how long ago, and how much its failures weighed then.
    Failed(Duration, f64),
    /// They do not publish it. If it failed, that was too long ago to count.
    Out,
}

/// The published members and their endpoints.
type Published = BTreeMap<NodeName, Arc<[Endpoint]>>;

#[derive(Debug, Default)]
struct Governed {
    published: Published,
    failures: BTreeMap<NodeName, Failure>,
    delays: BTreeMap<NodeName, Gate>,
    wanted: Vec<Endpoint>,
    /// What `wanted` was after the last update, if it has been set since.
    reported: Option<Vec<Endpoint>>,
    standby: standby::State,
    shared: shared::State,
    /// The failed members that this update removes.
    displaced: Vec<NodeName>,
    /// Whether the leader is about to publish or remove a member.
    is_undecided: bool,
    /// The members that were published at any time since no member is healthy.
    published_in_outage: BTreeSet<NodeName>,
    /// Since when the first published set has waited for untested members.
    awaits_tests_since: Option<Instant>,
    /// See [`Governor::set_abandoned`].
    is_abandoned: bool,
}

/// The published sets of all applications.
#[derive(Debug, Default)]
pub struct Governor {
    apps: BTreeMap<AppName, Governed>,
    /// When the next gate may open just because time passes.
    next: Option<Instant>,
}

impl Governor {
    /// The endpoints to publish for `app`, sorted by member and address; `None` if it was never up.
    pub fn wanted(&self, app: &AppName) -> Option<&[Endpoint]> {
        self.apps.get(app).map(|governed| &*governed.wanted).filter(|wanted| !wanted.is_empty())
    }

    /// The members of `app` whose publishing or removal is delayed, and the gate that delays it.
    pub fn delays(&self, app: &AppName) -> impl Iterator<Item = (&NodeName, Gate)> {
        self.apps.get(app).into_iter().flat_map(|governed| &governed.delays).map(|(member, gate)| (member, *gate))
    }

    /// The members whose endpoints are published for `app`.
    pub fn published(&self, app: &AppName) -> impl Iterator<Item = &NodeName> {
        self.apps.get(app).into_iter().flat_map(|governed| governed.published.keys())
    }

    /// Whether the endpoints of `member` are published for `app`.
    pub fn is_published(&self, app: &AppName, member: &NodeName) -> bool {
        self.apps.get(app).is_some_and(|governed| governed.published.contains_key(member))
    }

    /// The members that were removed from `app` because they failed, and are not back: how long ago, and how much their
    /// failures weighed.
    pub fn failures(&self, app: &AppName, now: Instant) -> impl Iterator<Item = (&NodeName, Duration, f64)> {
        let governed = self.apps.get(app).into_iter();
        let out = governed.flat_map(|governed| {
            governed.failures.iter().filter(|(member, _)| !governed.published.contains_key(*member))
        });
        out.map(move |(member, failure)| (member, now.since(failure.at), failure.weight))
    }

    /// How long ago this member was removed from `app` because it failed, and how much its failures weighed.
    pub fn failure(&self, app: &AppName, member: &NodeName, now: Instant) -> Option<(Duration, f64)> {
        self.failures(app, now).find(|(failed, ..)| *failed == member).map(|(_, ago, weight)| (ago, weight))
    }

    /// Takes over what the leader has decided. `past` says what is known of a member.
    pub fn adopt<'a>(
        &mut self,
        now: Instant,
        app: &AppName,
        claims: impl IntoIterator<Item = (&'a NodeName, &'a AppHealth)>,
        past: impl Fn(&NodeName) -> Option<Past>,
    ) {
        let governed = self.apps.entry(app.clone()).or_default();
        let mut has_changed = governed.published.is_empty();
        for (member, claim) in claims {
            let count = governed.published.len();
            match past(member) {
                Some(Past::Published) => {
                    governed.published.entry(member.clone()).or_insert_with(|| claim.endpoints.clone());
                }
                Some(Past::Failed(ago, weight)) => {
                    governed.published.remove(member);
                    let at = now.before(ago);
                    let up_since = governed.failures.get(member).and_then(|known| known.up_since);
                    let up_since = up_since.filter(|since| *since > at);
                    let before_silence = governed.failures.get(member).and_then(|known| known.before_silence);
                    let failure = Failure {
                        at,
                        weight,
                        up_since,
                        is_back: false,
                        has_recovered: up_since.is_some(),
                        before_silence,
                    };
                    governed.failures.insert(member.clone(), failure);
                }
                Some(Past::Out) => drop(governed.published.remove(member)),
                None => {}
            }
            has_changed |= governed.published.len() != count;
        }
        if has_changed {
            governed.set_wanted();
        }
    }

    /// Whether the leader is about to publish or remove a member.
    pub fn is_undecided(&self) -> bool {
        self.apps.values().any(|governed| governed.is_undecided)
    }

    /// When to call [`Self::update`] again even if nothing happens.
    pub fn poll_timeout(&self) -> Option<Instant> {
        self.next
    }

    /// What a leader would decide for `app` if its members had these `claims`, once all delays are over that earlier
    /// failures cause. The result knows only this application.
    pub fn what_if(&self, rules: GovernorRules, app: &AppName, claims: &BTreeMap<NodeName, AppHealth>) -> Self {
        let mut trial = Self::default();
        trial.set_policy(app, self.policy(app).cloned(), false);
        trial.adopt_exactly(app, claims, |member| self.is_published(app, member), false);
        let conditions = Conditions { now: Instant::default(), role: Role::Leads, rules };
        trial.update(&conditions, std::iter::once((app.clone(), claims)));
        trial
    }

    /// Decides again for all applications. `seen` has each application's claim on every member that has it.
    pub fn update(
        &mut self,
        conditions: &Conditions,
        seen: impl Iterator<Item = (AppName, impl Borrow<BTreeMap<NodeName, AppHealth>>)>,
    ) -> Vec<(AppName, Update)> {
        self.next = None;
        let updates = seen.map(|(app, claims)| {
            let governed = self.apps.entry(app.clone()).or_default();
            let update = governed.update(conditions, claims.borrow());
            self.next = [self.next, governed.next(conditions)].into_iter().flatten().min();
            (app, update)
        });
        updates.filter(|(_, update)| *update != Update::default()).collect()
    }
}

impl Governed {
    fn update(&mut self, conditions: &Conditions, claims: &BTreeMap<NodeName, AppHealth>) -> Update {
        let now = conditions.now;
        self.is_undecided = false;
        let leads = conditions.role == Role::Leads;
        if leads {
            self.shared.advance(now, claims, &self.published);
        }
        self.update_failures(now, claims);
        let standing = |member: &NodeName| claims.get(member).map_or(AppCondition::TakenOut, |claim| claim.standing);
        let mut delays = BTreeMap::new();
        let (mut published, mut available, mut flapping) = (Published::new(), Vec::new(), Vec::new());
        let mut untested = Vec::new();
        let is_flapping = |member: &NodeName| self.delays.get(member) == Some(&Gate::Flap);
        for (member, claim) in claims {
            match claim.standing {
                AppCondition::Up if self.published.contains_key(member) => {
                    published.insert(member.clone(), claim.endpoints.clone());
                }
                AppCondition::Up if claim.is_untested => untested.push(member),
                AppCondition::Up if self.may_return(conditions, member) => available.push(member),
                AppCondition::Up => flapping.push(member),
                AppCondition::Unknown if is_flapping(member) => drop(delays.insert(member.clone(), Gate::Flap)),
                _ => {}
            }
        }
        // A stopgap behind a closed port serves nobody, so the only working member must not wait for being flaky.
        let serves = |member: &&NodeName| !claims[*member].fails_test;
        let others = || Vec::from_iter(published.keys().chain(available.iter().copied()).filter(serves));
        if leads
            && !flapping.is_empty()
            && (self.needs_flapping(others(), &flapping) || family::adds_ipv4(claims, &others(), &flapping))
        {
            available.append(&mut flapping);
        }
        if leads {
            untested.extend(self.retire_stopgaps(claims, &mut published, &available));
        }
        if leads && published.is_empty() && available.is_empty() && self.needs_untested(claims, &untested) {
            available.append(&mut untested);
        }
        self.await_first_tests(now, &mut available, &untested);
        delays.extend(untested.into_iter().map(|member| (member.clone(), Gate::Untested)));
        delays.extend(flapping.into_iter().map(|member| (member.clone(), Gate::Flap)));
        self.watch_outage(now, claims);
        let entering = self.select(conditions.role, claims, available, &mut published, &mut delays);
        if leads {
            published.extend(entering.iter().map(|member| ((*member).clone(), claims[*member].endpoints.clone())));
        }
        self.is_undecided |= !leads && !entering.is_empty();
        let has_successor = self.standby.policy.is_some() && !entering.is_empty();
        let has_standby = self.standby.members.iter().any(|member| standing(member) == AppCondition::Up);
        let is_reserved = has_standby && claims.iter().any(|it| self.is_reserved(it));
        if published.is_empty() && has_successor {
            // The last members stay until the leader replaces them.
            published = self.published.clone();
            let blocked = published.keys().filter(|_| conditions.role == Role::Waits);
            delays.extend(blocked.map(|member| (member.clone(), Gate::Quorum)));
        } else if published.is_empty() && self.fall_back(conditions, claims) {
            delays.clear();
        } else {
            if published.is_empty() && !is_reserved {
                published = self.last_resort(conditions.role, claims);
                let down = published.keys().filter(|member| standing(member) != AppCondition::Unknown);
                delays.extend(down.map(|member| (member.clone(), Gate::NeverEmpty)));
            }
            self.pass_gates(conditions, claims, &mut published, &mut delays);
        }
        self.forgive_shared_failures(claims, &published);
        for member in std::mem::take(&mut self.displaced) {
            let claim = claims.get(&member);
            self.record_failure(now, member, claim);
        }
        let answering = published.keys().filter(|member| claims.get(*member).is_some_and(|claim| claim.is_answering));
        delays.extend(answering.map(|member| (member.clone(), Gate::SiteAnswers)));
        family::withdraw_unreached(&mut published, claims);
        self.take(published, delays, standing)
    }

    /// Adds the members to `published` that should leave, but that a gate keeps.
    fn pass_gates(
        &mut self,
        conditions: &Conditions,
        claims: &BTreeMap<NodeName, AppHealth>,
        published: &mut Published,
        delays: &mut BTreeMap<NodeName, Gate>,
    ) {
        let standing = |member: &NodeName| claims.get(member).map_or(AppCondition::TakenOut, |claim| claim.standing);
        let mut budget = self.budget(conditions, claims, published);
        let mut leaving: Vec<_> =
            self.published.iter().filter(|(member, _)| !published.contains_key(*member)).collect();
        let mut left = published.len() + leaving.len() + self.standby.members.len();
        // Certain failures use up the budget before uncertain ones.
        leaving.sort_by_key(|(member, _)| standing(member));
        for (index, &(member, endpoints)) in leaving.iter().enumerate() {
            // The members that come later have failed less certainly, so one of them keeps the A record instead.
            let later = leaving[index + 1..].iter().map(|(_, endpoints)| *endpoints);
            let is_last_ipv4 =
                || family::has_ipv4(endpoints) && !published.values().chain(later).any(|it| family::has_ipv4(it));
            let is_held = claims.get(member).is_some_and(|claim| claim.is_held);
            let is_unconfirmed = claims.get(member).is_some_and(|claim| claim.is_unconfirmed);
            let gate = match standing(member) {
                AppCondition::TakenOut => None,
                AppCondition::Unknown | AppCondition::Up => {
                    published.insert(member.clone(), endpoints.clone());
                    continue;
                }
                _ if is_held => Some(Gate::Operator),
                _ if conditions.role == Role::Waits || is_unconfirmed => Some(Gate::Quorum),
                _ if self.shared.keeps(member) => Some(Gate::Shared),
                AppCondition::Unreached if budget == 0 => Some(Gate::Budget),
                AppCondition::CheckFailed | AppCondition::Unreached
                    if is_panic(&conditions.rules, size(claims), left - 1) =>
                {
                    Some(Gate::Panic)
                }
                _ if !published.is_empty() && is_last_ipv4() => Some(Gate::LastIpv4),
                _ if conditions.role == Role::Follows => {
                    published.insert(member.clone(), endpoints.clone());
                    self.is_undecided = true;
                    continue;
                }
                AppCondition::MemberDown | AppCondition::CheckFailed | AppCondition::Unreached => {
                    budget = budget.saturating_sub(1);
                    self.displaced.push(member.clone());
                    None
                }
            };
            match gate {
                None => left -= 1,
                Some(Gate::LastIpv4) => {
                    delays.insert(member.clone(), Gate::LastIpv4);
                    published
                        .insert(member.clone(), endpoints.iter().filter(|it| it.address.is_ipv4()).cloned().collect());
                }
                Some(gate) => {
                    delays.insert(member.clone(), gate);
                    published.insert(member.clone(), endpoints.clone());
                }
            }
        }
    }

    fn take(
        &mut self,
        published: Published,
        delays: BTreeMap<NodeName, Gate>,
        standing: impl Fn(&NodeName) -> AppCondition,
    ) -> Update {
        let delayed = delays.iter().filter(|(member, gate)| self.delays.get(*member) != Some(*gate));
        let delayed = delayed.map(|(member, gate)| (member.clone(), *gate, standing(member))).collect();
        let released = self.delays.iter().filter(|(member, _)| !delays.contains_key(*member));
        let released = released.map(|(member, gate)| (member.clone(), *gate)).collect();
        // A surplus member and a stopgap have already left `self.published`.
        let has_changed = published != self.published || self.standby.policy.is_some() || delays != self.delays;
        (self.published, self.delays) = (published, delays);
        if !self.published.is_empty() {
            self.standby.fallback.clear();
        }
        if has_changed {
            self.set_wanted();
        }
        let changed = self.reported.take().is_some_and(|reported| reported != self.wanted);
        Update { changed, delayed, released }
    }

    fn set_wanted(&mut self) {
        let mut wanted: Vec<_> = self.published.values().flat_map(|endpoints| endpoints.iter()).cloned().collect();
        if self.published.is_empty() {
            wanted.clone_from(&self.standby.fallback);
        }
        wanted.sort();
        let before = std::mem::replace(&mut self.wanted, wanted);
        self.reported.get_or_insert(before);
    }

    fn may_return(&self, conditions: &Conditions, member: &NodeName) -> bool {
        let returns_at = self.failures.get(member).and_then(|failure| failure.returns_at(&conditions.rules));
        self.standby.follows_primary() || self.shared.is_staying() || returns_at.is_none_or(|at| at <= conditions.now)
    }

    /// How many more members may be removed, if those in `published` stay.
    fn budget(&self, conditions: &Conditions, claims: &BTreeMap<NodeName, AppHealth>, published: &Published) -> usize {
        let at_once = ((size(claims) as f64 * conditions.rules.budget_ratio) as usize).max(1);
        at_once
            .saturating_sub(self.spent(conditions.now).filter(|(member, _)| !published.contains_key(*member)).count())
    }

    /// The removals that count against the budget: of members that are not back.
    fn spent(&self, now: Instant) -> impl Iterator<Item = (&NodeName, Instant)> {
        let is_out = |member, failure: &Failure| !failure.is_back && !self.published.contains_key(member);
        let out = self.failures.iter().filter(move |(member, failure)| is_out(*member, failure));
        out.map(|(member, failure)| (member, failure.at)).filter(move |(_, at)| now.since(*at) < BUDGET_WINDOW)
    }

    /// When the next gate may open just because time passes.
    fn next(&self, conditions: &Conditions) -> Option<Instant> {
        let ends = self.delays.iter().filter_map(|(member, gate)| match gate {
            Gate::Flap => self.failures.get(member)?.returns_at(&conditions.rules),
            Gate::Budget => self.spent(conditions.now).map(|(_, at)| at + BUDGET_WINDOW).min(),
            Gate::NeverEmpty | Gate::Operator | Gate::Quorum | Gate::SiteAnswers | Gate::Shared | Gate::Panic => None,
            Gate::LastIpv4 | Gate::Untested => None,
        });
        let ends = ends.chain(self.shared.deadline()).chain(self.test_deadlines());
        ends.chain(self.standby.fallback_at()).filter(|end| *end > conditions.now).min()
    }
}

/// The number of members that have the application.
fn size(claims: &BTreeMap<NodeName, AppHealth>) -> usize {
    claims.values().filter(|claim| claim.standing != AppCondition::TakenOut).count()
}

/// Whether so few members would be left that the checks are more likely wrong than the members.
fn is_panic(rules: &GovernorRules, size: usize, left: usize) -> bool {
    size >= PANIC_FROM && (left as f64) < size as f64 * rules.panic_ratio
}

#[cfg(test)]
mod tests;
