//! What the governor needs to know about the cluster, and what follows from its decisions.
//!
//! The leader decides which members are published, and the other nodes take over its decisions. A member that is down is
//! taken out once it does not answer a majority of the voters either, unless its site answers, and it is one of two or the
//! last that works (`away`). A member that was out returns when the leader has
//! heard it itself, as others may be wrong about it. A failed check counts once `comparison` has confirmed it.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::comparison::Asker;
use super::takeover::Position;
use super::{Facts, Publisher, Unheard};
use crate::boundary::Notice;
use crate::boundary::effect::Effect;
use crate::cluster::app_health::{AppCondition, AppHealth};
use crate::cluster::known::Known;
use crate::cluster::presence::Presence;
use crate::config::Mode;
use crate::governor::{Conditions, Gate, Role};
use crate::protocol::episode::Episode;
use crate::protocol::node_state::{AppState, ShortDigest};
use crate::types::ablation::Safeguard;
use crate::types::name::{AppName, NodeName};
use crate::types::time::{Instant, Now};

/// A member that the leader cannot hear itself returns after this many probe periods, if others hear it.
const HEARSAY_PROBES: u32 = 10;

impl Publisher {
    /// Whether the published sets may change although nothing happened since the last look.
    pub(crate) fn govern_due(&self, known: &Known, now: Instant) -> bool {
        let has_waited = !self.waiting.is_empty() && !known.awaits_returns;
        let has_news = self.has_news || self.has_check_result;
        has_news || has_waited || self.govern_timeout(known).is_some_and(|due| due <= now)
    }

    /// When to look at the published sets although nothing happened.
    pub(super) fn govern_timeout(&self, known: &Known) -> Option<Instant> {
        let looked = self.looked;
        let doubts = self.unconfirmed.values().map(|since| *since + Self::decided_within(known));
        let asked = self.unheard.values().filter_map(|it| it.asked);
        let asked = asked.map(|at| at + known.membership.probe_period());
        let doubts = doubts.chain([self.awaits_site_until]).filter(|at| *at > looked);
        let compared = self.comparisons.values().filter_map(|comparison| comparison.poll_timeout());
        [self.governor.poll_timeout(), doubts.min(), asked.min(), compared.min()].into_iter().flatten().min()
    }

    /// Since when the leader has asked about the member that was last doubted.
    pub(crate) fn doubts_since(&self) -> Option<Instant> {
        self.unconfirmed.values().max().copied()
    }

    /// Whether the leader waits for the voters to say that a member is down.
    pub(crate) fn is_asking(&self, known: &Known, now: Instant) -> bool {
        self.doubts_since().is_some_and(|since| now.since(since) < Self::decided_within(known))
    }

    /// Whether the leader has just asked for fresh checks, and handlers wait for the result.
    pub(crate) const fn is_comparing(&self) -> bool {
        self.is_comparing
    }

    /// How long handlers wait for a decision that is about to be made: by then each voter knows whether a member answers.
    fn decided_within(known: &Known) -> Duration {
        known.membership.shortest_suspicion()
    }

    /// Whether the published sets are decided, so that handlers can act on them.
    pub(crate) fn is_decided(&self, known: &Known, now: Instant) -> bool {
        // Else a file would be written without the application whose only published member is awaited.
        self.waiting.iter().all(|app| self.governor.wanted(app).is_some())
            && self.undecided_since.is_none_or(|since| now.since(since) >= Self::decided_within(known))
    }

    /// When [`Self::is_decided`] may change by itself.
    pub(super) fn decided_at(&self, known: &Known) -> Option<Instant> {
        self.undecided_since.map(|since| since + Self::decided_within(known)).filter(|at| *at > known.seen.at)
    }

    /// How an application stands on each of its members, as far as the leader believes it.
    fn app_claims(
        &mut self,
        known: &Known,
        facts: &Facts<'_>,
        now: Instant,
        app: &AppName,
        mut claims: BTreeMap<NodeName, AppHealth>,
    ) -> BTreeMap<NodeName, AppHealth> {
        let timeout = Self::decided_within(known);
        let published: BTreeSet<_> = self.governor.published(app).cloned().collect();
        let is_unchecked = |member: &NodeName| known.view.members()[member].apps[app].state == AppState::Unknown;
        // An answer of its site keeps a member where the handlers last found it.
        let is_in_dns = |member: &NodeName| {
            let receipts = known.published_last().filter(|(receipt, _)| receipt.app == *app);
            receipts.map(|(receipt, _)| receipt.has_published(member)).max().unwrap_or(published.contains(member))
        };

        // It adds the member only in place of this node. With one server at a time, that would be a switch for good.
        let needs_other = claims.get(&known.settings.name).is_some_and(|own| own.standing == AppCondition::CheckFailed)
            && self.governor.policy(app).is_none_or(|policy| policy.mode == Mode::All);
        // A cancelled server's address may answer with a stranger's page, which is worse for visitors than this node's error.
        let may_add = needs_other && (known.recognised.contains(app) || !known.safeguards.has(Safeguard::SitePage));

        for (member, claim) in &mut claims {
            claim.fails_test = claim.is_untested && known.fails_test(app, member);
            match claim.standing {
                // The view keeps it up through a restart or a pause. That is enough to stay, but not to enter.
                AppCondition::Up if !published.contains(member) && is_unchecked(member) => {
                    claim.standing = AppCondition::Unknown;
                }
                _ if *member == known.settings.name => {}
                AppCondition::Up if !published.contains(member) => {
                    let must_wait = self.await_sign_of_life(known, facts, now, app, member);
                    if must_wait {
                        claim.standing = AppCondition::Unknown;
                    }
                }
                AppCondition::MemberDown if known.site_answers(app, member) && (may_add || is_in_dns(member)) => {
                    claim.standing = AppCondition::Up;
                    claim.is_answering = true;
                }
                AppCondition::TakenOut
                    if known.stopped_site_answers(app, member)
                        && (may_add || (needs_other || known.is_peer_back) && is_in_dns(member)) =>
                {
                    claim.standing = AppCondition::Up;
                    claim.is_answering = true;
                }
                AppCondition::MemberDown if published.contains(member) && !self.given_up.contains(member) => {
                    let since = *self.unconfirmed.entry(member.clone()).or_insert(now);
                    if now.since(since) < timeout {
                        claim.standing = AppCondition::Unknown;
                    } else {
                        claim.is_unconfirmed = true;
                    }
                }
                _ => {}
            }
        }
        claims
    }

    /// Records a healthy `member` that is suspected, or was not heard since its failure. Returns whether it must still
    /// wait before it is published.
    fn await_sign_of_life(
        &mut self,
        known: &Known,
        facts: &Facts<'_>,
        now: Instant,
        app: &AppName,
        member: &NodeName,
    ) -> bool {
        let failure = self.governor.failure(app, member, now);
        let failed_at = failure.map(|(ago, _)| now.before(ago)).unwrap_or_default();
        let is_suspect = known.view.presence(member).is_some_and(Presence::is_suspect);
        let was_heard = facts.heard.get(member).is_some_and(|heard| *heard >= failed_at);
        if was_heard && !is_suspect && !facts.outdated.contains(member) {
            return false;
        }

        let new = Unheard { since: now, asked: None, looked: now };
        let unheard = self.unheard.entry(member.clone()).or_insert(new);
        unheard.looked = now;

        // Perhaps only the way between the two is broken.
        is_suspect || now.since(unheard.since) < known.membership.probe_period() * HEARSAY_PROBES
    }

    /// Marks shared failures. The leader also hides the failed checks that it has not confirmed yet.
    fn compare(
        &mut self,
        known: &Known,
        role: Role,
        time: Now,
        app: &AppName,
        claims: &mut Cow<'_, BTreeMap<NodeName, AppHealth>>,
    ) {
        let comparison = self.comparisons.entry(app.clone()).or_default();
        // Replicas fail their checks all the time, which is no reason to wait for a demoted primary to recover.
        comparison.mark_shared(claims, role != Role::Waits && !self.governor.follows_primary(app));
        if role == Role::Leads && claims.values().any(|claim| claim.standing.fails_check()) {
            let asker = &mut Asker { known, app, time, last_id: &mut self.last_request, out: &mut self.out };
            comparison.update(
                asker,
                claims.to_mut(),
                &self.governor.published(app).collect(),
                self.governor.policy(app),
            );
        } else {
            comparison.cancel();
        }
    }

    /// Asks the members that may return once they are heard.
    fn ask_unheard(&mut self, known: &Known, now: Instant) {
        let period = known.membership.probe_period();
        self.unheard.retain(|_, unheard| unheard.looked == now);
        let is_due = |unheard: &Unheard| unheard.asked.is_none_or(|asked| now.since(asked) >= period);
        for (name, unheard) in self.unheard.iter_mut().filter(|(_, unheard)| is_due(unheard)) {
            unheard.asked = Some(now);
            self.out.push(Effect::Challenge(name.clone()));
        }
    }

    /// Updates the published sets, and returns the applications whose set changed.
    pub(crate) fn govern(&mut self, known: &Known, facts: &Facts<'_>, time: Now) -> Vec<AppName> {
        let now = time.at;
        self.has_news = false;
        self.has_check_result = false;
        self.looked = now;

        let Facts { role, given_up, .. } = *facts;
        let is_dead = |name: &NodeName| known.view.presence(name) == Some(Presence::Dead);
        self.unconfirmed.retain(|name, _| role == Role::Leads && is_dead(name));
        let unconfirmed = self.unconfirmed.len();
        if role != Role::Leads {
            self.unheard.clear();
        }

        let given_up_before = std::mem::take(&mut self.given_up);
        if role == Role::Leads {
            for name in known.view.members().keys().filter(|name| is_dead(name)) {
                if given_up_before.contains(name) || given_up.contains_key(&ShortDigest::of_node(name)) {
                    self.given_up.insert(name.clone());
                }
            }
        }

        let apps: Vec<_> = known.view.all_apps().cloned().collect();
        let fallbacks: Vec<_> = apps.iter().filter(|app| self.governor.fallback(app).is_some()).cloned().collect();
        self.reunion.update(known, now);
        self.waiting.clear();
        self.away.clear();

        let mut seen = Vec::new();
        let mut awaits_recorded = false;
        for app in apps {
            let claims = known.view.claims(&app);
            self.adopt_with_policy(known, facts, time, &app, claims);
            self.governor.restart_recovery(&app, &known.settings.name, facts.awake_since);
            let mode = self.governor.policy(&app).map_or(Mode::All, |policy| policy.mode);
            if mode != Mode::All && role == Role::Leads {
                awaits_recorded |= self.reunion.keep_recorded(known, now, &mut self.governor, (&app, claims));
            }
            if self.position(role) != Position::Leader {
                self.governor.adopt_episode(now, &app, Episode::find(&facts.decisions.out, &app));
            }
            if known.safeguards.has(Safeguard::Stay) {
                self.governor.watch_shared_failure(now, &app, claims);
            }
            self.governor.set_abandoned(&app, is_abandoned(known, time, &app, claims));

            let mut claims = match role {
                Role::Leads => Cow::Owned(self.app_claims(known, facts, now, &app, claims.clone())),
                Role::Follows | Role::Waits => Cow::Borrowed(claims),
            };
            if mode == Mode::All {
                self.keep_away_members(known, now, &app, &mut claims);
            }
            self.compare(known, role, time, &app, &mut claims);
            if mode == Mode::Single
                && let Some(unusable) = facts.unusable.get(&app)
            {
                for (member, claim) in claims.to_mut() {
                    claim.is_unusable = unusable.contains(member);
                }
            }
            seen.push((app, claims));
        }
        self.must_adopt &= role != Role::Leads;
        self.unconfirmed.retain(|name, _| !self.given_up.contains(name));

        let conditions = Conditions { now, role, rules: known.settings.governor };
        let updates = self.governor.update(&conditions, seen.into_iter());
        self.governor.record_removals(now, facts.ttl);

        let mut changed = Vec::new();
        for (app, update) in updates {
            // Each new server is untested for a second or two. One that stays so has a warning.
            for (member, reason, standing) in update.delayed.into_iter().filter(|it| it.1 != Gate::Untested) {
                self.out.notice(Notice::Held { app: app.clone(), member, reason, standing });
            }
            for (member, reason) in update.released.into_iter().filter(|it| it.1 != Gate::Untested) {
                let is_published = self.governor.published(&app).any(|published| *published == member);
                self.out.notice(Notice::Released { app: app.clone(), member, reason, is_published });
            }
            let is_active = self.governor.fallback(&app).is_some();
            if is_active != fallbacks.contains(&app) {
                self.out.notice(Notice::Fallback { app: app.clone(), is_active });
            }
            if update.changed {
                // The health of the new set may end a stay.
                self.has_news |= self.governor.has_shared_failure(&app);
                changed.push(app);
            }
        }

        // A member that may return and is alive answers within one probe period.
        let period = known.membership.probe_period();
        let may_return =
            self.unheard.values().any(|unheard| unheard.looked == now && now.since(unheard.since) < period);
        let is_told_soon = role == Role::Follows && self.governor.is_undecided();
        let doubted =
            self.comparisons.values().flat_map(|comparison| comparison.doubted()).map(|(_, since)| since).max();
        self.is_comparing = doubted.is_some_and(|since| now.since(since) < Self::decided_within(known));
        let is_undecided =
            self.is_asking(known, now) || self.is_comparing || may_return || is_told_soon || awaits_recorded;
        self.undecided_since = if is_undecided { self.undecided_since.or(Some(now)) } else { None };

        if role == Role::Leads {
            self.ask_unheard(known, now);
            let epochs = self.issue_receipts(known, facts, time);
            let is_unconfirmed = self.unconfirmed.len() > unconfirmed;
            self.out.push(Effect::Decide {
                out: self.decision(known, facts, time, &epochs),
                given_up: given_up.clone(),
                is_unconfirmed,
            });
        }
        changed
    }
}

/// Whether the last receipt of `app` lists only servers that do not run, and that have had their time to return.
fn is_abandoned(known: &Known, time: Now, app: &AppName, claims: &BTreeMap<NodeName, AppHealth>) -> bool {
    if known.awaits_returns || claims.values().any(|claim| claim.standing == AppCondition::Up) {
        return false;
    }
    known.newest_receipt(time, app).is_some_and(|(_, receipt)| {
        !receipt.is_fallback()
            && !claims.iter().any(|(member, claim)| claim.is_running && receipt.has_published(member))
    })
}
