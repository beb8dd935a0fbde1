//! The gate `shared`: a removal that does not help is undone, and the members then stay for a while.
//!
//! A failed check does not say whether the server is broken or has too many visitors. Its removal shows which: if the
//! server recovers while most of the remaining ones have begun to fail, the failure has moved with the visitors. Errors that
//! come and go on most servers need no removal to show that. A server has such errors if at least 3 of its last 12
//! checks have failed, and not all in a row. It then does not count as healthy.
//!
//! During a stay, a server that breaks looks like an overloaded one. So each stay ends, early if most servers are healthy, and
//! removals test the failure again. That costs visits, which is why the next stay is longer.
//!
//! If the returning visitors change nobody's health, load was not the cause after all. A first stay then ends early.
//!
//! Every node follows the removals, because it may lead next. Only the leader changes the [`Episode`].

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::{Governed, Governor, Published};
use crate::cluster::app_health::{AppCondition, AppHealth};
use crate::config::Mode;
use crate::protocol::episode::{Episode, Phase};
use crate::protocol::node_state::Symptom;
use crate::types::name::{AppName, NodeName};
use crate::types::time::Instant;

/// The length of the first stay.
const FIRST_STAY: Duration = Duration::from_secs(300);
/// The length of a stay doubles this many times from one stay to the next. Shorter stays would mean more retests, which cost
/// visits in an overload.
const DOUBLINGS: u8 = 2;
/// A phase ends when most of the published members have been healthy for the stay's length divided by this.
const CALM_DIVISOR: u32 = 5;
/// For this long after a shared failure, the next stay is longer.
const REPEAT_WINDOW: Duration = Duration::from_secs(1800);
/// A failure that begins within the TTL and this time after a removal may be caused by it.
const EFFECT_MARGIN: Duration = Duration::from_secs(60);
/// If only one member remained, that time ends this soon after the return. Its checks need a while to show an overload.
const RETURN_MARGIN: Duration = Duration::from_secs(20);

type Claims = BTreeMap<NodeName, AppHealth>;

/// The removal of a failed member, until its effect is known.
#[derive(Debug)]
struct Removal {
    /// The members that took over its visitors.
    remaining: Vec<NodeName>,
    /// Failures that begin later are not its effect.
    until: Instant,
    /// Whether it had fallen silent, which no load explains.
    is_for_silence: bool,
    is_up: bool,
    /// Whether it has been healthy and in service again since.
    is_back: bool,
}

#[derive(Debug, Default)]
pub(super) struct State {
    /// The latest episode, and since when this node knows its phase.
    episode: Option<(Episode, Instant)>,
    /// Since when each member has been failing in a way that others can share.
    ailing: BTreeMap<NodeName, Instant>,
    /// The members that have failed in any way, and since when.
    failed: BTreeMap<NodeName, Instant>,
    /// Those of them that are down.
    silent: BTreeMap<NodeName, Instant>,
    /// The failed members that were published at the last update.
    leaving: BTreeSet<NodeName>,
    removals: BTreeMap<NodeName, Removal>,
    /// Since when most of the published members have been healthy.
    calm_since: Option<Instant>,
    /// How long a change of the record may take to show in the members' health.
    effect_time: Duration,
    /// When the stay ends, unless a member fails or recovers before.
    needs_effect_by: Option<Instant>,
}

/// Whether a member fails in a way that load or a common dependency can cause.
fn is_ailing(claim: &AppHealth) -> bool {
    match claim.standing {
        AppCondition::Up => claim.symptom == Symptom::Intermittent,
        standing => standing.fails_check() && claim.symptom != Symptom::Refused,
    }
}

/// Updates since when `holds` is true of each member.
fn track(times: &mut BTreeMap<NodeName, Instant>, now: Instant, claims: &Claims, holds: fn(&AppHealth) -> bool) {
    let members = claims.iter().filter(|(_, claim)| holds(claim));
    *times = members.map(|(name, _)| (name.clone(), times.get(name).copied().unwrap_or(now))).collect();
}

fn stay_length(episode: Episode) -> Duration {
    FIRST_STAY * (1 << episode.doublings)
}

impl Governor {
    /// The current or latest shared failure of `app`.
    pub(crate) fn episode(&self, app: &AppName) -> Option<Episode> {
        Some(self.apps.get(app)?.shared.episode?.0)
    }

    /// Whether the members of `app` share a failure.
    pub(crate) fn has_shared_failure(&self, app: &AppName) -> bool {
        self.apps.get(app).is_some_and(|governed| governed.shared.is_open())
    }

    /// The applications with a shared failure, and since when this node knows its current phase.
    pub(crate) fn shared_failures(&self) -> impl Iterator<Item = (&AppName, Instant)> {
        let episodes = self.apps.iter().filter_map(|(app, governed)| Some((app, governed.shared.episode?.1)));
        episodes.filter(|(app, _)| self.has_shared_failure(app))
    }

    /// Whether the failure of `member` may be the shared one: it has not gone on without visitors.
    pub(crate) fn may_share_failure(&self, now: Instant, app: &AppName, member: &NodeName) -> bool {
        self.apps.get(app).filter(|it| it.shared.ailing.contains_key(member)).is_some_and(|governed| {
            governed.published.contains_key(member)
                || governed.shared.removals.get(member).is_some_and(|it| now < it.until)
        })
    }

    /// Takes over the leader's episode.
    pub(crate) fn adopt_episode(&mut self, now: Instant, app: &AppName, episode: Option<Episode>) {
        if self.episode(app) != episode {
            let state = &mut self.apps.entry(app.clone()).or_default().shared;
            (state.episode, state.needs_effect_by) = (episode.map(|episode| (episode, now)), None);
        }
    }

    /// Follows the members' health before an update. `claims` must include the failures that are not confirmed yet.
    pub(crate) fn watch_shared_failure(&mut self, now: Instant, app: &AppName, claims: &Claims) {
        let governed = self.apps.entry(app.clone()).or_default();
        let (state, published) = (&mut governed.shared, &governed.published);
        // The other modes publish one member, so no load can be spread.
        if claims.is_empty() || governed.standby.policy.as_ref().is_some_and(|policy| policy.mode != Mode::All) {
            *state = State::default();
            return;
        }
        state.record_health(now, claims, published);
        governed.follow_removals(now, claims);
    }

    /// Records the removals of an update. `ttl` gives the time that an application's visitors take to follow.
    pub(crate) fn record_removals(&mut self, now: Instant, ttl: &dyn Fn(&AppName) -> Duration) {
        for (app, governed) in &mut self.apps {
            let (state, published) = (&mut governed.shared, &governed.published);
            for (member, removal) in &mut state.removals {
                if removal.is_up && removal.remaining.len() < 2 && published.contains_key(member) {
                    removal.until = removal.until.min(now + RETURN_MARGIN);
                }
            }

            for member in state.leaving.extract_if(.., |member| !published.contains_key(member)) {
                // Failed members are about to leave too, unless there are no others.
                let (failed, healthy): (Vec<_>, Vec<_>) =
                    published.keys().cloned().partition(|it| state.failed.contains_key(it));
                let remaining = if healthy.is_empty() { failed } else { healthy };
                state.effect_time = ttl(app) + EFFECT_MARGIN;
                let until = now + state.effect_time;
                let is_for_silence = state.silent.contains_key(&member);
                state
                    .removals
                    .insert(member, Removal { remaining, until, is_for_silence, is_up: false, is_back: false });
            }
        }
    }
}

impl Governed {
    fn follow_removals(&mut self, now: Instant, claims: &Claims) {
        let is_staying = self.shared.is_staying();
        let State { removals, ailing, .. } = &mut self.shared;
        removals.retain(|member, removal| {
            let is_in_service = self.published.contains_key(member) || self.standby.members.contains(member);
            if removal.is_up && !is_in_service {
                // While a gate keeps a healthy member out, the others may fail for lack of it at any time.
                removal.until = removal.until.max(now);
            }
            let was_up = removal.is_up;
            removal.is_up = claims.get(member).is_some_and(|claim| claim.standing == AppCondition::Up);
            removal.is_back |= is_in_service && (was_up || removal.is_up);
            // The load moves back slowly. But one failure after another's end is too common to mean anything.
            let is_open = now <= removal.until && !(removal.is_back && removal.remaining.len() < 2);
            let has_effect = removal.remaining.iter().any(|other| removal.affects(ailing, other));
            (is_open || has_effect) && !(is_staying && removal.is_back)
        });
    }
}

impl Removal {
    fn affects(&self, ailing: &BTreeMap<NodeName, Instant>, member: &NodeName) -> bool {
        ailing.get(member).is_some_and(|since| *since <= self.until)
    }
}

impl State {
    /// When the current stay began.
    fn stay(&self) -> Option<Instant> {
        self.episode.filter(|(episode, _)| episode.phase == Phase::Stay).map(|(_, since)| since)
    }

    pub(super) fn is_staying(&self) -> bool {
        self.stay().is_some()
    }

    /// Whether there is a stay, or the test after one.
    pub(super) fn is_open(&self) -> bool {
        self.episode.is_some_and(|(episode, _)| episode.phase != Phase::Over)
    }

    /// Whether `member` has failed, and the stay covers it. It does not cover a member that has failed ever since its
    /// removal, nor one that fails for so long that a removal is worth the test.
    pub(super) fn keeps(&self, member: &NodeName) -> bool {
        self.stay().zip(self.failed.get(member)).is_some_and(|(stay, failed)| stay.since(*failed) < FIRST_STAY)
            && self.ailing.contains_key(member)
            && self.removals.get(member).is_none_or(|removal| removal.is_back)
    }

    fn record_health(&mut self, now: Instant, claims: &Claims, published: &Published) {
        self.needs_effect_by.take_if(|_| {
            claims.iter().any(|(member, it)| it.standing.has_failed() != self.failed.contains_key(member))
        });
        track(&mut self.ailing, now, claims, is_ailing);
        track(&mut self.failed, now, claims, |claim| claim.standing.has_failed());
        track(&mut self.silent, now, claims, |claim| claim.standing == AppCondition::MemberDown);
        self.leaving.retain(|member| self.failed.contains_key(member));
        self.leaving.extend(self.failed.keys().filter(|member| published.contains_key(*member)).cloned());
        let is_calm = published.keys().any(|member| !self.failed.contains_key(member))
            && !self.most(published.keys(), claims, |member| self.ailing.contains_key(member));
        self.calm_since = self.calm_since.or(Some(now)).filter(|_| is_calm);
    }

    /// Whether `holds` for more than half of those `members` that can take visitors.
    fn most<'a>(
        &self,
        members: impl Iterator<Item = &'a NodeName>,
        claims: &Claims,
        holds: impl Fn(&NodeName) -> bool,
    ) -> bool {
        let is_up = |member: &NodeName| claims.get(member).is_some_and(|claim| claim.standing == AppCondition::Up);
        let serving = members.filter(|member| is_up(member) || self.ailing.contains_key(*member));
        serving.map(|member| if holds(member) { 1 } else { -1 }).sum::<i32>() > 0
    }

    /// Whether a removed member has recovered, while most of those that took over its visitors have begun to fail.
    fn has_failure_moved(&self, claims: &Claims, published: &Published) -> bool {
        let is_retest = self.episode.is_some_and(|(episode, _)| episode.phase == Phase::Retest);
        self.removals.values().filter(|removal| removal.is_up && !removal.is_for_silence).any(|removal| {
            let remaining = || removal.remaining.iter();
            let is_affected = |member: &NodeName| removal.affects(&self.ailing, member);
            // At the start and the end of an outage, members only seem to differ until they are compared.
            let mut confirmed =
                remaining().filter(|it| is_affected(it) && claims[*it].standing != AppCondition::Unknown);
            if is_retest || remaining().all(is_affected) {
                return confirmed.next().is_some();
            }
            // If the others have left too and the rest carries the load, the removals have helped.
            confirmed.any(|member| published.contains_key(member)) && self.most(remaining(), claims, is_affected)
        })
    }

    /// Whether a member is about to leave for errors that come and go, on it and on most of the others.
    fn are_errors_everywhere(&self, claims: &Claims, published: &Published) -> bool {
        let is_intermittent =
            |member: &NodeName| self.ailing.contains_key(member) && claims[member].symptom == Symptom::Intermittent;
        self.leaving.iter().find(|member| is_intermittent(member)).is_some_and(|member| {
            let others = published.keys().filter(|other| *other != member);
            self.most(others, claims, is_intermittent)
        })
    }

    /// Starts and ends the phases on the leader. In `claims`, failures that are not confirmed yet are unknown.
    pub(super) fn advance(&mut self, now: Instant, claims: &Claims, published: &Published) {
        if let Some((episode, _)) = self.episode.filter(|_| self.deadline().is_some_and(|at| at <= now)) {
            let phase = match episode.phase {
                Phase::Stay if !self.leaving.is_empty() || self.calm_since.is_none() => Some(Phase::Retest),
                Phase::Stay | Phase::Retest => Some(Phase::Over),
                Phase::Over => None,
            };
            self.episode = phase.map(|phase| (Episode { phase, ..episode }, now));
        }
        if self.is_staying() {
            return;
        }
        let has_moved = self.has_failure_moved(claims, published);
        if has_moved || self.are_errors_everywhere(claims, published) {
            self.needs_effect_by =
                (has_moved && self.episode.is_none()).then(|| now + self.effect_time.min(FIRST_STAY));
            let (number, doublings) = self.episode.map_or((0, 0), |(last, _)| {
                (
                    last.number.wrapping_add(1),
                    (last.doublings + if has_moved { DOUBLINGS } else { 0 }).min(Episode::MAX_DOUBLINGS),
                )
            });
            self.episode = Some((Episode { number, phase: Phase::Stay, doublings }, now));
        }
    }

    /// When the phase ends, because its time is up or the members have been healthy for long enough.
    pub(super) fn deadline(&self) -> Option<Instant> {
        let (episode, since) = self.episode?;
        let calm = self.calm_since.map(|calm| calm.max(since) + stay_length(episode) / CALM_DIVISOR);
        match episode.phase {
            Phase::Stay => calm.into_iter().chain(self.needs_effect_by.or(Some(since + stay_length(episode)))).min(),
            Phase::Retest => calm,
            Phase::Over => Some(since + REPEAT_WINDOW),
        }
    }
}
