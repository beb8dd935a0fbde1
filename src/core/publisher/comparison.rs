//! Tells one member's failure from a failure that all members share, before a failed check removes anything.
//!
//! Members check at different moments. So at the start of a shared failure some still count as healthy, and at its end
//! some still count as failed. The leader therefore asks for fresh checks in two steps:
//!
//! 1. A healthy member, the *reference*, must pass a check after the leader has learnt of the failure.
//! 2. The failed member, the *subject*, must fail another check after that.
//!
//! Until then the governor sees the subject as unknown, so it stays published and no backup replaces it. The second check
//! is delayed by about one interval if the failure was shared, so that the subject can recover with the others. It is also
//! delayed if only observers report the failure, so that their reports about the other members can arrive.
//!
//! Checks that pass and fail in turn may never give these answers. So the doubt also ends when another member has stayed
//! healthy for longer than a shared failure takes to show. That is a minute, or the time that the checks take to detect
//! a failure if they are slower.
//!
//! A `ttl` check cannot be repeated on demand, so a healthy member's last beat counts as its fresh check. If that beat
//! is older than half the `ttl`, the leader waits for the next one, for at most half the `ttl` and at most 30 s. When
//! one member recovers, the others get the same time to report their own recovery.
//!
//! Members that fail one after the other are removed, and return when the last one fails. Removals belong to the same
//! failure if each came within a minute of the next. A member that was removed for an earlier failure, and has not
//! recovered since, is not brought back by a later one.
//!
//! The last check before a removal takes one more `timeout` if the application hangs. If only observers see the
//! failure, the removal waits for another `interval` plus `timeout`. With a `ttl` check, it can wait up to 30 seconds
//! for a healthy server's next beat.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::boundary::effect::{Effect, Outbox};
use crate::cluster::app_health::{AppCondition, AppHealth};
use crate::cluster::known::Known;
use crate::config::Check;
use crate::governor::Policy;
use crate::protocol::message::{CheckRequest, Message};
use crate::types::name::{AppName, NodeName};
use crate::types::time::{Instant, Now};

/// How many healthy members are asked at a time.
const MAX_REFERENCES: usize = 3;
/// The doubt ends after this time beside a healthy member, unless the application's checks are slower.
const MAX_DOUBT: Duration = Duration::from_secs(60);

type Claims = BTreeMap<NodeName, AppHealth>;

/// A request for a fresh check.
#[derive(Debug)]
struct Question {
    id: u64,
    is_delayed: bool,
    sent: Option<Instant>,
    /// When the member last acknowledged it, or when it was first asked.
    heard: Instant,
    has_passed: Option<bool>,
}

/// A published member whose check fails.
#[derive(Debug)]
struct Subject {
    failed_at: Instant,
    step: Step,
}

#[derive(Debug)]
enum Step {
    /// It needs a reference that was asked at this time or later.
    AwaitsReference(Instant),
    Asked(Question),
    Confirmed,
}

/// The comparison among the members of one application.
#[derive(Debug, Default)]
pub(super) struct Comparison {
    subjects: BTreeMap<NodeName, Subject>,
    /// The members that are being asked in step 1, and when that began.
    references: BTreeMap<NodeName, Question>,
    references_asked: Instant,
    /// The references that failed when they were last asked. They must not take a subject's place.
    failed_references: BTreeSet<NodeName>,
    /// Since when each healthy member has been so, while there are subjects.
    up_since: BTreeMap<NodeName, Instant>,
    /// The members whose current failure was shared by all others at some time. Every node tracks them, as it may lead next.
    shared: BTreeSet<NodeName>,
    next_update: Option<Instant>,
}

/// Sends the questions about one application.
pub(super) struct Asker<'a> {
    pub(super) known: &'a Known,
    pub(super) app: &'a AppName,
    pub(super) time: Now,
    pub(super) last_id: &'a mut u64,
    pub(super) out: &'a mut Outbox,
}

impl Asker<'_> {
    fn resend_interval(&self) -> Duration {
        self.known.membership.probe_period() / 2
    }

    /// How long a member can count as healthy although it shares a failure.
    fn max_doubt(&self) -> Duration {
        let app = self.known.settings.apps.iter().find(|app| app.name == *self.app);
        let until_down = app.and_then(|app| match app.check {
            Check::Ttl(ttl) => Some(ttl),
            _ => Some(app.interval + app.time_to_down()?.1),
        });
        until_down.unwrap_or_default().max(MAX_DOUBT)
    }

    fn question(&mut self, is_delayed: bool) -> Question {
        // The wall clock keeps the ids of two boots apart.
        *self.last_id = self.time.wall.0.max(*self.last_id + 1);
        Question { id: *self.last_id, is_delayed, sent: None, heard: self.time.at, has_passed: None }
    }

    /// Sends `question` if that is due. A member is `assumed` to confirm its node state if it stays silent for longer than
    /// it takes to find a dead member.
    fn ask(&mut self, member: &NodeName, question: &mut Question, assumed: bool) -> Option<bool> {
        let (known, now) = (self.known, self.time.at);
        if now.since(question.heard) >= known.failover_time() {
            question.has_passed.get_or_insert(assumed);
        }
        if question.has_passed.is_none() && question.sent.is_none_or(|sent| now.since(sent) >= self.resend_interval()) {
            question.sent = Some(now);
            let request = CheckRequest { id: question.id, app: self.app.clone(), is_delayed: question.is_delayed };
            self.out.push(Effect::Tell(member.clone(), Message::CheckRequest(request)));
        }
        question.has_passed
    }
}

impl Comparison {
    /// Marks the failures that all members share or have shared. Without a majority this node may miss the healthy ones.
    pub(super) fn mark_shared(&mut self, claims: &mut Cow<'_, Claims>, has_majority: bool) {
        let is_unchecked = |claim: &AppHealth| claim.standing == AppCondition::Unknown && claim.is_running;
        self.shared.retain(|member| claims.get(member).is_some_and(|it| it.standing.fails_check() || is_unchecked(it)));
        if has_majority && !claims.values().any(|claim| claim.standing == AppCondition::Up || is_unchecked(claim)) {
            self.shared.extend(claims.iter().filter(|(_, it)| it.standing.fails_check()).map(|(name, _)| name.clone()));
        }
        for member in &self.shared {
            claims.to_mut().entry(member.clone()).and_modify(|claim| claim.is_shared = true);
        }
    }

    /// Ends all questions.
    pub(super) fn cancel(&mut self) {
        *self = Self { shared: std::mem::take(&mut self.shared), ..Self::default() };
    }

    /// Advances the comparison on the leader, and makes the claims unknown that it still doubts.
    pub(super) fn update(
        &mut self,
        asker: &mut Asker<'_>,
        claims: &mut Claims,
        published: &BTreeSet<&NodeName>,
        policy: Option<&Policy>,
    ) {
        let now = asker.time.at;
        let is_subject = |member: &NodeName| {
            published.contains(member) && claims.get(member).is_some_and(|it| it.standing.fails_check() && !it.is_held)
        };
        self.subjects.retain(|member, _| is_subject(member));
        for member in claims.keys().filter(|member| is_subject(member)) {
            self.subjects.entry(member.clone()).or_insert(Subject { failed_at: now, step: Step::AwaitsReference(now) });
        }
        // Without a healthy member, the governor removes no running one.
        if self.subjects.is_empty() || claims.values().all(|claim| claim.standing != AppCondition::Up) {
            return self.cancel();
        }
        self.end_long_doubts(now, asker.max_doubt(), claims);
        let passed_since = self.ask_references(asker, claims, published, policy);
        self.ask_subjects(asker, claims, passed_since);

        let failed_references = self.failed_references.iter().filter(|member| !published.contains(member));
        for member in self.doubted().map(|(member, _)| member).chain(failed_references) {
            claims.get_mut(member).into_iter().for_each(|claim| claim.standing = AppCondition::Unknown);
        }
        let is_over = self.doubted().next().is_none();
        self.next_update =
            Some(now + asker.resend_interval()).filter(|_| !is_over || !self.failed_references.is_empty());
        if is_over {
            (self.references, self.failed_references) = Default::default();
        }
    }

    /// Confirms the subjects that have been down for `limit`, while one member was healthy all that time.
    fn end_long_doubts(&mut self, now: Instant, limit: Duration, claims: &Claims) {
        let healthy = claims.iter().filter(|(_, claim)| claim.standing == AppCondition::Up).map(|(member, _)| member);
        self.up_since = healthy.map(|it| (it.clone(), self.up_since.get(it).copied().unwrap_or(now))).collect();
        let Some(up_since) = self.up_since.values().min() else { return };
        for subject in self.subjects.values_mut().filter(|it| now.since(it.failed_at.max(*up_since)) >= limit) {
            subject.step = Step::Confirmed;
        }
    }

    /// Step 1. When it has succeeded, returns the time at which it began.
    fn ask_references(
        &mut self,
        asker: &mut Asker<'_>,
        claims: &Claims,
        published: &BTreeSet<&NodeName>,
        policy: Option<&Policy>,
    ) -> Option<Instant> {
        let now = asker.time.at;
        let is_up = |member: &NodeName| claims.get(member).is_some_and(|claim| claim.standing == AppCondition::Up);
        self.references.retain(|member, _| is_up(member));
        let is_due = |subject: &Subject| matches!(subject.step, Step::AwaitsReference(since) if since <= now);
        if self.references.is_empty() && self.subjects.values().any(is_due) {
            // The best members come first, because one of them would succeed the subject.
            let mut healthy: Vec<_> = claims.keys().filter(|member| is_up(member)).collect();
            healthy.sort_by_key(|member| policy.map(|policy| policy.priority(member)));
            healthy.truncate(MAX_REFERENCES);
            self.references = healthy.into_iter().map(|member| (member.clone(), asker.question(false))).collect();
            self.references_asked = now;
        }
        let (mut has_passed, mut is_open, mut is_successor_open) = (false, false, false);
        for (member, question) in &mut self.references {
            let answer = asker.ask(member, question, true);
            has_passed |= answer == Some(true);
            is_open |= answer.is_none();
            is_successor_open |= answer.is_none() && !published.contains(member);
        }
        if self.references.is_empty() || is_successor_open || is_open && !has_passed {
            return None;
        }
        let references = std::mem::take(&mut self.references).into_iter();
        self.failed_references = references.filter(|(_, it)| it.has_passed == Some(false)).map(|it| it.0).collect();
        for (member, subject) in self.subjects.iter_mut().filter(|(_, subject)| !has_passed && is_due(subject)) {
            self.shared.insert(member.clone());
            subject.step = Step::AwaitsReference(now + asker.resend_interval());
        }
        has_passed.then_some(self.references_asked)
    }

    /// Step 2, for the subjects that failed before `passed_since` and those that have been asked already.
    fn ask_subjects(&mut self, asker: &mut Asker<'_>, claims: &Claims, passed_since: Option<Instant>) {
        for (member, subject) in &mut self.subjects {
            let is_unreached = claims[member].standing == AppCondition::Unreached;
            let is_delayed = is_unreached || self.shared.contains(member);
            let must_ask = match &subject.step {
                Step::AwaitsReference(since) => passed_since.is_some_and(|passed| passed >= *since),
                Step::Asked(question) => question.is_delayed != is_delayed,
                Step::Confirmed => false,
            };
            if must_ask {
                subject.step = Step::Asked(asker.question(is_delayed));
            }
            let Step::Asked(question) = &mut subject.step else { continue };
            match asker.ask(member, question, false) {
                Some(true) if !is_unreached => {
                    subject.step = Step::AwaitsReference(asker.time.at + asker.resend_interval());
                }
                Some(_) => subject.step = Step::Confirmed,
                None => {}
            }
        }
    }

    /// Records a member's acknowledgement or result. Returns whether it is a result that was missing.
    pub(super) fn record_response(&mut self, now: Instant, member: &NodeName, id: u64, result: Option<bool>) -> bool {
        let as_subject = self.subjects.get_mut(member).and_then(|subject| match &mut subject.step {
            Step::Asked(question) => Some(question),
            Step::AwaitsReference(_) | Step::Confirmed => None,
        });
        let mut questions = as_subject.into_iter().chain(self.references.get_mut(member));
        let Some(question) = questions.find(|it| it.id == id && it.has_passed.is_none()) else { return false };
        (question.heard, question.has_passed) = (now, result);
        result.is_some()
    }

    /// The subjects that are not confirmed yet, and when the leader learnt of each failure.
    pub(super) fn doubted(&self) -> impl Iterator<Item = (&NodeName, Instant)> {
        let open = self.subjects.iter().filter(|(_, subject)| !matches!(subject.step, Step::Confirmed));
        open.map(|(member, subject)| (member, subject.failed_at))
    }

    pub(super) const fn poll_timeout(&self) -> Option<Instant> {
        self.next_update
    }
}
