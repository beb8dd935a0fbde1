//! The result of the last run of each handler that has DNS records or receipts, for each application. All nodes know it.
//!
//! The runner sends a report to all members after each run, so the next run makes up for a lost message. Failures are
//! also repeated regularly, and a later receipt ends them. `records` combines the reports with the receipts.

use std::time::Duration;

use super::names::FailedNames;
use super::{RecordStore, configured, may_report_dns, role, unusable};
use crate::boundary::effect::{Effect, Outbox};
use crate::cluster::known::Known;
use crate::dispatcher::scope::handler_of;
use crate::protocol::identity::Identity;
use crate::protocol::message::Message;
use crate::protocol::name_state::NameState;
use crate::protocol::node_state::ShortDigest;
use crate::protocol::receipt::{MAX_SCOPES, Receipt, Scope};
use crate::protocol::reports::{MAX_REASON, RunFailure, RunReport, StateOfNames};
use crate::types::delivery::ScopeKey;
use crate::types::dns_report::{DnsReport, MAX_TTL};
use crate::types::event::{RunEnd, StopReason};
use crate::types::name::NodeName;
use crate::types::role::{Cached, Contact};
use crate::types::text::shorten;
use crate::types::time::{Instant, Now, Wall};

/// On a node without the handler, foreign addresses expire after this time. Otherwise they expire after three runs.
const KEEP: Duration = Duration::from_secs(3600);

/// The report of a new handler may arrive this much earlier than the node state that lists the handler.
const REMOVED_AFTER: Duration = Duration::from_secs(10);

/// The warning of runs that only read, after a change was refused.
pub(crate) const UNPROVEN: &str = "the provider refused the last change, and none was needed since. Check the token's \
                                   right to write, and test it with `picored maintenance run -- true`";

/// What is known about the runs in one scope.
#[derive(Debug, Default)]
pub(super) struct Runs {
    /// The epoch of the newest report.
    pub(super) epoch: u64,
    /// Whether the newest report is this node's.
    is_own: bool,
    /// The component in that report.
    component: Option<ShortDigest>,
    pub(super) success: Option<Success>,
    /// The failure since that success.
    failure: Option<Failure>,
    /// The last node whose run has failed permanently, until it reports another result. This outlasts the success of a stand-in.
    pub(super) refused_on: Option<NodeName>,
    /// The revision of the receipt when the provider refused this node a change, until a write has succeeded.
    refused_at: Option<String>,
    /// When a run last wrote any name.
    pub(super) written_at: Instant,
    /// Until when an earlier write may arrive, as the last successful run has reported.
    late_until: Option<Instant>,
    /// The members that the handler cannot publish. A success replaces them, and a failure adds to them.
    pub(super) unusable: Vec<ShortDigest>,
}

/// The last successful run.
#[derive(Debug)]
pub(super) struct Success {
    pub(super) node: NodeName,
    pub(super) time: Now,
    pub(super) dns: DnsReport,
    pub(super) expires: Instant,
    /// Until when resolvers may use an answer from before that run. A TTL that was lowered since still counts.
    pub(super) cached_until: Instant,
}

impl Success {
    /// What is left of an earlier TTL, if that is more than the present one.
    pub(super) fn earlier_ttl(&self, now: Instant) -> Option<Duration> {
        Some(self.cached_until.since(now)).filter(|left| *left > self.dns.ttl.unwrap_or_default())
    }

    /// Until when resolvers may use the answers that this run has found, if the next run reports `next` at `now`.
    fn cached_until_after(&self, now: Instant, next: &DnsReport) -> Instant {
        // The zone's operator may have turned the proxy on only a moment ago.
        if next.proxied.iter().any(|name| !self.dns.proxied.contains(name)) {
            return self.cached_until.max(now + self.dns.ttl.unwrap_or_default());
        }
        self.cached_until
    }
}

/// The last failed run.
#[derive(Debug)]
pub(crate) struct Failure {
    pub(crate) node: NodeName,
    /// The time of the first failure in this series.
    pub(crate) since: Instant,
    last: Instant,
    pub(super) is_delay: bool,
    pub(crate) is_unreached: bool,
    pub(crate) reason: String,
    pub(super) names: Vec<(String, u8)>,
    /// The state of each name. Empty for a handler without receipts.
    pub(super) states: Vec<NameState>,
    /// The warning of a run that has failed only because a member is unusable.
    pub(super) warning: Option<String>,
}

impl Runs {
    /// The failure, unless a later run has succeeded.
    pub(super) fn failure(&self, known: &Known, scope: &Scope) -> Option<&Failure> {
        let is_later = known.receipts.get(scope).is_some_and(|it| !it.revision.is_empty() && it.epoch > self.epoch);
        self.failure.as_ref().filter(|_| !is_later)
    }

    /// Whether a receipt has ended a refusal without changing anything, and the report of its run has not arrived yet.
    pub(super) fn is_receipt_unproven(&self, known: &Known, scope: &Scope) -> bool {
        let is_unchanged = known.receipts.get(scope).is_some_and(|it| self.refused_at.as_ref() == Some(&it.revision));
        is_unchanged && self.failure.is_some() && self.failure(known, scope).is_none()
    }

    /// The message that describes the last run.
    fn message(&self, known: &Known, scope: &Scope) -> Option<Message> {
        let (handler, app) = scope.clone();
        let report = |dns, failure| {
            let unusable = self.unusable.clone();
            let states = StateOfNames::group(self.failure.iter().flat_map(|it| it.states.iter().cloned()));
            let Self { epoch, component, .. } = *self;
            let late_for = self.late_until.map(|at| at.since(known.seen.at)).filter(|it| !it.is_zero());
            let success = self.success.as_ref().filter(|_| self.failure.is_none());
            let cached_for = success.and_then(|it| it.earlier_ttl(known.seen.at));
            let app = app.clone();
            let report =
                RunReport { handler, app, epoch, dns, failure, unusable, states, component, late_for, cached_for };
            Message::RunReport(Box::new(report.fit(&known.settings.name)))
        };
        match (&self.failure, &self.success) {
            (Some(Failure { node, since, is_delay, is_unreached, reason, names, warning, .. }), _) => {
                let failure = RunFailure {
                    age: known.seen.at.since(*since),
                    is_delay: *is_delay,
                    reason: reason.clone(),
                    is_unreached: *is_unreached,
                    is_permanent: self.refused_on.as_ref() == Some(node),
                };
                let dns = DnsReport { names: names.clone(), warning: warning.clone(), ..DnsReport::default() };
                Some(report(dns, Some(failure)))
            }
            (None, Some(Success { dns, .. })) => Some(report(dns.clone(), None)),
            (None, None) => None,
        }
    }
}

impl RecordStore {
    /// Stores and sends the report of a run on this node, if its handler maintains DNS records or has receipts.
    /// `draft` has the set that the run was asked to publish.
    pub(crate) fn report_run(
        &mut self,
        known: &Known,
        now: Now,
        (key, draft): (&ScopeKey, Option<&Receipt>),
        (end, contact): (&RunEnd, Contact),
        out: &mut Outbox,
    ) {
        let (Some(app), Some(handler)) = (&key.app, known.handler(key)) else { return };
        let scope = (ShortDigest::of_name(&key.handler), app.clone());
        let is_unproven = self.track_refusal(known, &scope, draft, end);
        let before = self.reports.get(&scope);
        let is_watched = !self.record_names(known, &scope).is_empty() || known.mode(handler).has_receipts();
        let warning = if let RunEnd::Done { attributes, .. } = end { DnsReport::warning(attributes) } else { None };
        let warning = warning.or_else(|| is_unproven.then(|| UNPROVEN.to_owned()));
        let (dns, failure, states) = match end {
            // All that other nodes learn of a dry run is its text.
            _ if handler.dry_run => {
                let warning = DnsReport::warning(&[("dns-warning".into(), role::dry_run_text(end.word(), end.text()))]);
                (DnsReport { warning, ..DnsReport::default() }, None, Vec::new())
            }
            RunEnd::Done { attributes, .. } if draft.is_none_or(|it| unusable::has_published(it, end)) => {
                let reported =
                    DnsReport::from_attributes(attributes).map(|dns| configured::complete(dns, &handler.config));
                let dns = reported.unwrap_or_else(|| configured::report(&handler.config, app));
                let dns = if may_report_dns(known, handler) { dns } else { DnsReport::default() };
                (DnsReport { warning, ..dns }, None, Vec::new())
            }
            // A fenced run says nothing about the provider.
            RunEnd::Stopped(StopReason::Fenced, _) => return,
            _ if !is_watched => return,
            _ => {
                let earlier = before.and_then(|runs| runs.failure(known, &scope));
                let age = earlier.map_or(Duration::ZERO, |earlier| now.at.since(earlier.since));
                let FailedNames { reason, names, states } = self.failed_names(known, (handler, &scope), draft, end);
                let (is_delay, is_unreached) = (matches!(end, RunEnd::RetryAfter(..)), contact == Contact::Failed);
                let is_permanent = matches!(end, RunEnd::Permanent(_));
                let failure = RunFailure { age, is_delay, reason, is_unreached, is_permanent };
                (DnsReport { names, warning, ..DnsReport::default() }, Some(failure), states)
            }
        };
        if dns == DnsReport::default() && !is_watched && before.is_none() {
            return;
        }
        let epoch = self.next_epoch(known, now, &scope);
        let unusable = draft.map(|draft| unusable::of_run(known, handler, draft, end)).unwrap_or_default();
        let component = known.node_states.get(&known.settings.name).and_then(|own| own.handler(scope.0)?.component);
        let late_for = self.late_writes.deadline(&scope).filter(|at| *at > now.at && failure.is_none());
        let late_for = late_for.map(|at| at.since(now.at));
        let report = RunReport {
            handler: scope.0,
            app: app.clone(),
            epoch,
            dns,
            failure,
            unusable,
            states,
            component,
            late_for,
            cached_for: None,
        };
        self.store_report(known, now, known.settings.name.clone(), report, out);
        if known.mode(handler).has_one_runner()
            && let Some(message) = self.reports.get(&scope).and_then(|runs| runs.message(known, &scope))
        {
            out.broadcast(known, &message);
        }
    }

    /// Follows refused changes. Returns whether this run has succeeded after one only because it had nothing to write.
    fn track_refusal(&mut self, known: &Known, scope: &Scope, draft: Option<&Receipt>, end: &RunEnd) -> bool {
        let (Some(runs), Some(draft), Some(held)) = (self.reports.get_mut(scope), draft, known.receipts.get(scope))
        else {
            return false;
        };
        let is_change = draft.revision != held.revision;
        match end {
            RunEnd::Permanent(_) if is_change => runs.refused_at = Some(held.revision.clone()),
            RunEnd::Done { changed, .. } if *changed || is_change => runs.refused_at = None,
            _ => {}
        }
        matches!(end, RunEnd::Done { .. }) && runs.refused_at.as_ref() == Some(&held.revision)
    }

    /// The epoch of the newest report in `scope`.
    pub(crate) fn epoch(&self, scope: &Scope) -> u64 {
        self.reports.get(scope).map_or(0, |runs| runs.epoch)
    }

    pub(crate) fn is_new(&self, report: &RunReport) -> bool {
        report.epoch > self.epoch(&(report.handler, report.app.clone()))
    }

    /// The scopes with reports.
    pub(crate) fn scopes(&self) -> impl Iterator<Item = &Scope> {
        self.reports.keys()
    }

    /// The failure of the last run in `scope`, on any node.
    pub(crate) fn failure(&self, known: &Known, scope: &Scope) -> Option<&Failure> {
        self.reports.get(scope)?.failure(known, scope)
    }

    /// The scopes whose last run has failed.
    pub(crate) fn failing<'a>(&'a self, known: &'a Known) -> impl Iterator<Item = &'a Scope> {
        self.scopes().filter(|scope| self.failure(known, scope).is_some())
    }

    /// Whether the last run of a publisher could not even connect.
    pub(crate) fn is_unreached(&self, known: &Known) -> bool {
        self.scopes().any(|scope| self.failure(known, scope).is_some_and(|failure| failure.is_unreached))
    }

    /// Whether a provider has answered since `time`, and none is out of reach now.
    pub(crate) fn is_online_since(&self, known: &Known, time: Wall) -> bool {
        let mut successes = self.reports.values().filter_map(|runs| runs.success.as_ref());
        !self.is_unreached(known) && successes.any(|it| it.time.wall >= time && !it.dns.names.is_empty())
    }

    /// An epoch that is later than all receipts, and than the reports in `scope`.
    pub(super) fn next_epoch(&self, known: &Known, now: Now, scope: &Scope) -> u64 {
        known.receipts.next_epoch(now.wall).max(self.epoch(scope) + 1)
    }

    /// Stores the report of a run on `node`, if it is the newest.
    pub(crate) fn store_report(
        &mut self,
        known: &Known,
        now: Now,
        node: NodeName,
        report: RunReport,
        out: &mut Outbox,
    ) {
        if self.is_new(&report) {
            role::learn_role(known, &report, out);
        }
        self.late_writes.record_report(known, now.at, &report);
        let dns = report.dns.validated();
        self.exposures.unserved.record_foreign(known, &report.app, &dns.foreign);
        let states = self.merged_states(known, &report, &dns.names);
        let RunReport { handler, app, epoch, failure, unusable, component, late_for, cached_for, .. } = report;
        let scope = (handler, app);
        let own_handler = handler_of(known, &scope).map(|it| &it.name);
        let expires = expiry(known, now.at, &scope);
        let held = known.receipts.get(&scope).map(|receipt| &receipt.revision);
        let is_valid = epoch < crate::protocol::receipt::LAST_EPOCH;
        let Some(runs) = self.runs_of(scope).filter(|runs| is_valid && epoch > runs.epoch) else { return };
        (runs.epoch, runs.is_own, runs.component) = (epoch, node == known.settings.name, component);
        runs.late_until = late_for.map(|wait| now.at + wait);
        if failure.is_none() || states.iter().any(NameState::is_up_to_date) {
            runs.written_at = now.at;
        }
        // Another node may have written meanwhile.
        runs.refused_at.take_if(|revision| Some(&*revision) != held);
        let before = std::mem::take(&mut runs.unusable);
        let kept = before.iter().copied().filter(|_| failure.is_some());
        runs.unusable = unusable::bounded(unusable.into_iter().chain(kept));
        let must_govern = runs.unusable != before;
        if failure.as_ref().is_some_and(|it| it.is_permanent) {
            runs.refused_on = Some(node.clone());
        } else if runs.refused_on.as_ref() == Some(&node) {
            runs.refused_on = None;
        }
        if let Some(RunFailure { age, is_delay, reason, is_unreached, .. }) = failure {
            let (since, reason) = (now.at.before(age), shorten(&reason, MAX_REASON));
            let DnsReport { names, warning, .. } = dns;
            runs.failure =
                Some(Failure { node, since, last: now.at, is_delay, is_unreached, reason, names, states, warning });
        } else {
            let stored = own_handler.and_then(|name| known.stored_roles.get(name)?.cached);
            let stored = stored.map(|it| it.remaining(now.wall)).unwrap_or_default();
            let earlier = runs.success.as_ref().map_or(now.at + stored, |it| it.cached_until_after(now.at, &dns));
            let reported = dns.ttl.max(cached_for).unwrap_or_default().min(MAX_TTL);
            let cached_until = earlier.max(now.at + reported);

            let length = cached_until.since(now.at);
            let is_new_ttl = runs.success.as_ref().is_none_or(|it| it.dns.ttl != dns.ttl);
            if let Some(name) = own_handler.filter(|_| is_new_ttl && length > stored) {
                out.push(Effect::Cached(name.clone(), Cached { since: now.wall, length }));
            }

            runs.success = Some(Success { node, time: now, dns, expires, cached_until });
            runs.failure = None;
        }
        if must_govern {
            out.push(Effect::Govern);
        }
    }

    /// The entry of `scope`. If the table is full, a new one replaces the oldest.
    fn runs_of(&mut self, scope: Scope) -> Option<&mut Runs> {
        if self.reports.len() >= MAX_SCOPES && !self.reports.contains_key(&scope) {
            let oldest = self.reports.iter().min_by_key(|(_, runs)| runs.epoch)?.0.clone();
            self.reports.remove(&oldest);
        }
        Some(self.reports.entry(scope).or_default())
    }

    /// Forgets the failures of removed handlers and applications. No run would ever end them, so they would be reported as soon as
    /// an operator used the name again.
    pub(crate) fn forget_removed_failures(&mut self, known: &Known) {
        let now = known.seen.at;
        self.reports.retain(|scope, runs| {
            let is_over = runs.failure.as_ref().is_some_and(|it| now.since(it.last) > REMOVED_AFTER)
                && self.late_writes.deadline(scope).is_none_or(|deadline| deadline < now);
            !(is_over && (known.is_handler_removed(scope.0) || known.view.claims(&scope.1).is_empty()))
        });
    }

    /// This node's reports that are still the newest, if other nodes use them.
    fn own_reports<'a>(&'a self, known: &'a Known) -> impl Iterator<Item = (&'a Scope, &'a Runs)> {
        let is_shared =
            |scope: &Scope| handler_of(known, scope).is_some_and(|handler| known.mode(handler).has_one_runner());
        self.reports.iter().filter(move |(scope, runs)| runs.is_own && is_shared(scope))
    }

    /// The reports of the scopes whose last run was this node's.
    pub(crate) fn own_messages(&self, known: &Known) -> Vec<Message> {
        self.own_reports(known).filter_map(|(scope, runs)| runs.message(known, scope)).collect()
    }

    /// Sends this node's reports to a member that has just come up.
    pub(crate) fn send_reports(&self, known: &Known, member: &Identity, out: &mut Outbox) {
        // A new server is not in the view yet, so its name leads nowhere.
        let is_in_view = known.view.members().contains_key(&member.name);

        for message in self.own_messages(known) {
            if is_in_view {
                out.push(Effect::Tell(member.name.clone(), message));
            } else {
                out.push(Effect::Send(member.address.into(), message));
            }
        }
    }

    /// Sends this node's failures again, because a permanent one is not followed by another run soon.
    pub(crate) fn repeat_failures(&self, known: &Known, out: &mut Outbox) {
        let failed = self.own_reports(known).filter(|(scope, runs)| runs.failure(known, scope).is_some());
        let messages: Vec<_> = failed.filter_map(|(scope, runs)| runs.message(known, scope)).collect();
        messages.iter().for_each(|message| out.broadcast(known, message));
    }
}

fn expiry(known: &Known, now: Instant, scope: &Scope) -> Instant {
    now + handler_of(known, scope).map_or(KEEP, |handler| handler.reconcile_every * 3)
}
