//! The DNS records of the site: their names, their last confirmed content, and whether they can be written.
//!
//! Only a DNS handler has records. Its runs name them in their attributes, or its config does (see `configured`), and it has a grant
//! that can write. The receipts of other publishers, as of a floating address, say nothing about DNS. But their failures count like
//! those of DNS updates.
//!
//! All that this part says follows from the ends of runs: the runner gossips a `receipt` after a success, and sends its `reports`
//! to all members. A failed run leaves each name's state in doubt (`names`), and a write may arrive late (`late_writes`). A drain
//! counts both against itself, so it never ends too early.

mod cached;
mod configured;
mod exposure;
mod late_writes;
mod listing;
mod names;
mod publishers;
mod receipt;
mod recheck;
mod reports;
mod retries;
mod role;
mod served;
mod shares;
mod unserved;
mod unusable;

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;

use self::reports::Success;
use crate::cluster::known::Known;
use crate::config::{Drain, Handler, Writes};
use crate::dispatcher::scope::handler_of;
use crate::permissions::policy::domain;
use crate::protocol::name_state::NameState;
use crate::protocol::node_state::ShortDigest;
use crate::protocol::receipt::{Members, Receipt, Scope};
use crate::types::delivery::{Delivery, ScopeKey};
use crate::types::event::{DeliveryId, Outcome, RunEnd};
use crate::types::name::{AppName, HandlerName, NodeName};
use crate::types::status::{DnsFailure, DnsStatus, FailedUpdate, ForeignStatus, NameStatus, UpdateWarning};
use crate::types::time::{Instant, Wall};

pub(super) use self::reports::{Failure, UNPROVEN};
pub(super) use self::role::dry_run_text;
pub(super) use self::served::{Served, Watched};
pub(crate) use self::shares::{RecordSet, Shares};

/// A pause that the provider asks for counts as a failure after this time.
const MAX_DELAY: Duration = Duration::from_secs(60);

/// The records that one handler maintains for one application.
#[derive(Clone)]
pub(super) struct Records<'a> {
    pub(super) scope: Scope,
    pub(super) handler: Option<&'a HandlerName>,
    /// Empty unless it is a DNS handler.
    pub(super) names: Vec<String>,
    /// Whether the handler's runs have receipts.
    pub(super) has_receipts: bool,
    pub(super) receipt: Option<&'a Receipt>,
    /// While runs fail, the state of each name. It replaces the receipt.
    pub(super) states: Vec<&'a NameState>,
    success: Option<&'a Success>,
    pub(super) failure: Option<&'a Failure>,
    /// Whether the last run that this node has heard of since its start succeeded.
    pub(super) works: bool,
    is_receipt_unproven: bool,
    pub(super) ttl: Option<Duration>,
}

impl Records<'_> {
    pub(super) fn is_dns(&self) -> bool {
        !self.names.is_empty()
    }

    /// Whether the handler is more than presumed to be a publisher. One that only other nodes have may be a webhook, until one of
    /// them has described it.
    pub(super) fn has_known_role(&self) -> bool {
        self.handler.is_some() || self.is_dns()
    }

    /// For how long resolvers may cache these records. Nothing caches the work of other publishers.
    fn cache_time(&self) -> Duration {
        self.ttl.unwrap_or(if self.is_dns() { Drain::DEFAULT_TTL } else { Duration::ZERO })
    }

    /// Whether the last run succeeded only because it had nothing to write, after a change was refused.
    pub(super) fn is_unproven(&self) -> bool {
        self.is_receipt_unproven || self.success.is_some_and(|run| run.dns.warning.as_deref() == Some(UNPROVEN))
    }

    fn failure_status(&self, known: &Known) -> Option<DnsFailure> {
        self.failure.map(|failure| DnsFailure {
            node: failure.node.to_string(),
            since: known.seen.wall.before(known.seen.at.since(failure.since)).rfc3339(),
            reason: failure.reason.clone(),
        })
    }

    fn warning(&self) -> Option<String> {
        self.failure.and_then(|it| it.warning.clone()).or_else(|| self.success?.dns.warning.clone())
    }

    fn proxied(&self) -> &[String] {
        self.success.map_or(&[], |success| &success.dns.proxied)
    }

    fn disabled(&self) -> &[IpAddr] {
        self.success.map_or(&[], |success| &success.dns.disabled)
    }

    /// Whether the zone's operator has disabled all addresses of `member`.
    pub(super) fn is_disabled(&self, known: &Known, member: &NodeName) -> bool {
        let app = || known.view.members().get(member)?.apps.get(&self.scope.1);
        !self.disabled().is_empty()
            && app().is_some_and(|app| app.publish.iter().all(|it| self.disabled().contains(it)))
    }

    /// The members that were last confirmed in the first name. After [`Self::by_state`] all names have them.
    pub(super) fn published(&self) -> Option<&Members> {
        self.states.first().map_or(self.receipt.map(|it| &it.published), |state| state.published.as_ref())
    }

    /// Whether `member` is in the [published](Self::published) set. `None` if no run has confirmed one.
    pub(super) fn has(&self, known: &Known, member: &NodeName) -> Option<bool> {
        Some(self.published()?.contains(member) && !self.is_disabled(known, member))
    }

    /// The servers in the [published](Self::published) set that this node has not seen since it started.
    pub(super) fn unseen<'k>(&self, known: &'k Known) -> BTreeSet<&'k NodeName> {
        self.published().map(|published| known.unseen_among(&self.scope.1, published)).unwrap_or_default()
    }

    /// Whether a failed run may have added `member`.
    pub(super) fn is_unconfirmed(&self, member: &NodeName) -> bool {
        self.states.iter().any(|state| state.may_have(member) && !state.had(member))
    }

    /// Whether the last run wrote these names, although it failed for others.
    pub(super) fn is_up_to_date(&self) -> bool {
        self.states.first().is_some_and(|state| state.is_up_to_date())
    }

    /// One part for each state among the names. Names that are up to date have no failure.
    pub(super) fn by_state(self) -> Vec<Self> {
        let mut parts: Vec<Self> = Vec::new();
        for (name, state) in self.names.iter().zip(self.states.iter().copied()) {
            if let Some(part) = parts.iter_mut().find(|part| part.states[0] == state) {
                part.names.push(name.clone());
                part.states.push(state);
            } else {
                let failure = self.failure.filter(|_| !state.is_up_to_date());
                parts.push(Self { names: vec![name.clone()], states: vec![state], failure, ..self.clone() });
            }
        }
        if parts.is_empty() { vec![self] } else { parts }
    }

    fn name_status(&self, known: &Known) -> Vec<NameStatus> {
        let status = |(name, state): (&String, &&NameState)| {
            let members = known.view.claims(&self.scope.1);
            let mut possible = BTreeSet::from_iter(members.keys().filter(|member| state.may_have(member)));
            possible.extend(state.published.iter().flat_map(|published| known.unseen_among(&self.scope.1, published)));
            let (had, unconfirmed): (Vec<_>, Vec<_>) = possible.into_iter().partition(|member| state.had(member));
            NameStatus {
                name: name.clone(),
                up_to_date: state.is_up_to_date(),
                published: state.published.as_ref().map(|_| had.iter().map(ToString::to_string).collect()),
                fallback: state.published.as_ref().is_some_and(Members::is_empty),
                time: state.published.as_ref().map(|_| Wall(state.epoch).rfc3339()),
                unconfirmed: unconfirmed.iter().map(ToString::to_string).collect(),
            }
        };
        self.names.iter().zip(&self.states).map(status).collect()
    }
}

#[derive(Debug, Default)]
pub(crate) struct RecordStore {
    reports: BTreeMap<Scope, reports::Runs>,
    /// The receipt of each run in progress, to be gossiped when the run succeeds.
    drafts: BTreeMap<DeliveryId, Receipt>,
    late_writes: late_writes::LateWrites,
    rechecks: recheck::Rechecks,
    retries: retries::Retries,
    exposures: exposure::Exposures,
    cached_answers: cached::CachedAnswers,
    served: Served,
    /// The handlers whose running version has reported like a publisher, and could not get that role by it.
    ignored: BTreeSet<HandlerName>,
}

impl RecordStore {
    pub(super) fn follow_config(&mut self, known: &Known) {
        self.ignored.retain(|name| known.settings.handlers.iter().any(|handler| handler.name == *name));
        self.retries.follow_config(known);
    }

    pub(crate) const fn served(&self) -> &Served {
        &self.served
    }

    /// Plans the reconciles that must follow a run on this node.
    pub(super) fn record_end(
        &mut self,
        known: &Known,
        now: Instant,
        delivery: &Delivery,
        end: &RunEnd,
        outcome: Outcome,
    ) {
        self.record_own_run(known, now, &delivery.key, end, outcome);
        self.rechecks.record_change(known, now, delivery, end);
    }

    /// When a record is reconciled next.
    pub(super) fn poll_timeout(&self) -> Option<Instant> {
        self.late_writes
            .poll_timeout()
            .into_iter()
            .chain(self.rechecks.poll_timeout())
            .chain(self.retries.poll_timeout())
            .min()
    }

    /// The scopes that this node must reconcile now.
    pub(super) fn take_due(
        &mut self,
        known: &Known,
        now: Instant,
        is_own: impl Fn(&ScopeKey) -> bool,
    ) -> Vec<ScopeKey> {
        let mut due = self.late_writes.take_due(known, now);
        due.extend(self.retries.take_due(now));
        due.retain(&is_own);
        due.extend(self.rechecks.take_due(now, is_own));

        let (paused, due): (Vec<_>, _) = due.into_iter().partition(|key| self.is_paused(known, now, key));
        for key in &paused {
            self.postpone(key);
        }
        due
    }

    /// The names of the records in `scope`. Empty unless its handler is a DNS handler.
    pub(super) fn record_names(&self, known: &Known, scope: &Scope) -> Vec<String> {
        match self.reports.get(scope).and_then(|runs| runs.failure(known, scope)).filter(|it| !it.names.is_empty()) {
            Some(failure) => failure.names.iter().map(|(name, _)| name.clone()).collect(),
            None => self.confirmed_names(known, scope),
        }
    }

    /// The names that the receipt of `scope` is about. A name that was added since is not among them.
    pub(super) fn confirmed_names(&self, known: &Known, scope: &Scope) -> Vec<String> {
        let runs = self.reports.get(scope);
        let success = runs.and_then(|runs| runs.success.as_ref());
        let reported = success.map(|it| &it.dns.names).or_else(|| Some(&runs?.failure(known, scope)?.names));
        match (reported, handler_of(known, scope)) {
            (Some(names), _) => names.iter().map(|(name, _)| name.clone()).collect(),
            (None, Some(handler)) if may_report_dns(known, handler) => configured::records(&handler.config, &scope.1),
            (None, _) => Vec::new(),
        }
    }

    /// The DNS records of all applications.
    pub(super) fn records<'a>(&'a self, known: &'a Known) -> Vec<Records<'a>> {
        self.maintained(known).into_iter().filter(Records::is_dns).collect()
    }

    /// What the publishers that this node or another one has now maintain, in DNS or elsewhere.
    pub(super) fn maintained<'a>(&'a self, known: &'a Known) -> Vec<Records<'a>> {
        let mut records = self.reported(known, |handler| known.mode(handler).has_role);
        records.retain(|it| known.is_published_by(&it.scope));
        records
    }

    /// The records of the own handlers that `counts` accepts, and of those that only other nodes have.
    fn reported<'a>(&'a self, known: &'a Known, counts: impl Fn(&Handler) -> bool) -> Vec<Records<'a>> {
        let (apps, remote): (Vec<_>, _) = (known.view.apps().collect(), known.remote_handlers());
        let own = known.settings.handlers.iter().filter(|it| counts(it)).flat_map(|handler| {
            let tag = ShortDigest::of_name(&handler.name);
            apps.iter().filter(|app| handler.sees(app)).map(move |app| (tag, (*app).clone()))
        });
        let others = self.reports.keys().filter(|(tag, app)| remote.contains_key(tag) && apps.contains(&app));
        let scopes: BTreeSet<_> = own.chain(others.cloned()).collect();
        scopes.into_iter().filter_map(|scope| self.records_of(known, scope)).collect()
    }

    pub(super) fn records_of<'a>(&'a self, known: &'a Known, scope: Scope) -> Option<Records<'a>> {
        let (now, own, runs) = (known.seen.at, handler_of(known, &scope), self.reports.get(&scope));
        let success = runs.and_then(|runs| runs.success.as_ref());
        let failure = runs.and_then(|runs| runs.failure(known, &scope));
        let has_receipts = own.is_none_or(|handler| known.mode(handler).has_receipts());
        let names = Some(self.record_names(known, &scope)).filter(|names| has_receipts || !names.is_empty())?;
        let reported_ttl = success.and_then(|it| Some(it.dns.ttl?.max(it.cached_until.since(now))));
        Some(Records {
            handler: own.map(|it| &it.name).or_else(|| known.handlers.remote.get(&scope.0).map(|it| &it.name)),
            names,
            has_receipts,
            states: failure.into_iter().flat_map(|it| &it.states).collect(),
            receipt: known.receipts.get(&scope).filter(|_| has_receipts),
            success,
            is_receipt_unproven: runs.is_some_and(|runs| runs.is_receipt_unproven(known, &scope)),
            works: runs.is_some() && failure.is_none(),
            failure: failure.filter(|it| !it.is_delay || now.since(it.since) >= MAX_DELAY),
            ttl: reported_ttl.or_else(|| configured::ttl(&own?.config)),
            scope,
        })
    }

    /// The names of the DNS records that `receipt` is about.
    pub(crate) fn receipt_records(&self, known: &Known, receipt: &Receipt) -> Vec<String> {
        let scope = receipt.scope();
        let config = handler_of(known, &scope).map(|handler| &handler.config);
        self.confirmed_names(known, &scope).into_iter().map(|name| configured::spelling(name, config)).collect()
    }

    pub(crate) fn dns_status(&self, known: &Known) -> Vec<DnsStatus> {
        let status = |records: Records<'_>| DnsStatus {
            app: records.scope.1.to_string(),
            handler: records.handler.map(ToString::to_string),
            proxied: records.proxied().to_vec(),
            disabled: records.disabled().to_vec(),
            ttl: records.ttl.map(|ttl| ttl.as_millis().div_ceil(1000) as u64),
            failure: records.failure_status(known),
            refused_on: self.reports.get(&records.scope).and_then(|runs| Some(runs.refused_on.as_ref()?.to_string())),
            warning: records.warning(),
            names: records.name_status(known),
            records: records.names,
        };
        self.records(known).into_iter().map(status).collect()
    }

    /// The failures that [`Self::dns_status`] does not have.
    pub(crate) fn failed_updates(&self, known: &Known) -> Vec<FailedUpdate> {
        let status = |it: Records<'_>| {
            let failure = it.failure_status(known)?;
            Some(FailedUpdate { app: it.scope.1.to_string(), handler: it.handler.map(ToString::to_string), failure })
        };
        self.maintained(known).into_iter().filter(|it| !it.is_dns()).filter_map(status).collect()
    }

    /// The unusable members, and the warnings that [`Self::dns_status`] does not have.
    pub(crate) fn update_warnings(&self, known: &Known) -> Vec<UpdateWarning> {
        let status = |it: Records<'_>| UpdateWarning {
            app: it.scope.1.to_string(),
            handler: it.handler.map(ToString::to_string),
            warning: it.warning().filter(|_| !it.is_dns() && !self.warns_needlessly(known, &it.scope)),
            unusable: self.unusable(known, &it.scope).into_iter().map(ToString::to_string).collect(),
        };
        let all = self.reported(known, |handler| !handler.dry_run).into_iter().map(status);
        all.filter(|it| it.warning.is_some() || !it.unusable.is_empty()).collect()
    }

    pub(crate) fn foreign_status(&self, known: &Known) -> Vec<ForeignStatus> {
        let claimed = |app: &AppName| known.claims.get(app).into_iter().flatten();
        let is_claimed = |app: &AppName, address: &IpAddr| claimed(app).any(|(claimed, _)| claimed == address);
        let published = self.published_names(known);
        // Another application's handler may write the same name, for example its other family.
        let is_shared = |name: &str, address: &IpAddr| {
            published.iter().any(|(app, other)| *other == domain::normalized(name) && is_claimed(app, address))
        };
        let mut all = Vec::new();
        for (scope @ (_, app), runs) in self.reports.iter().filter(|(scope, _)| known.is_published_by(scope)) {
            let Some(success) = runs.success.as_ref().filter(|it| it.expires > known.seen.at) else { continue };
            let config = handler_of(known, scope).map(|handler| &handler.config);
            all.extend(success.dns.records().map(|(name, foreign)| {
                let record_type = name.and_then(|name| success.dns.foreign_type(name));
                let name = name.map(str::to_owned).or_else(|| configured::records(config?, app).into_iter().next());
                let mut addresses = foreign.to_vec();
                // An address that a member had before this node started may stay in the DNS record for a while.
                addresses.retain(|it| !is_claimed(app, it) && !name.as_ref().is_some_and(|name| is_shared(name, it)));
                ForeignStatus {
                    app: app.to_string(),
                    record: name.map(|name| configured::spelling(name, config)),
                    node: success.node.to_string(),
                    time: success.time.wall.rfc3339(),
                    addresses,
                    record_type,
                }
            }));
        }
        all.retain(|status| !status.addresses.is_empty() || status.record_type.is_some());
        all
    }
}

/// Whether what `handler` says about DNS records counts. The node that runs it decides, because grants may differ
/// between machines.
pub(super) fn may_report_dns(known: &Known, handler: &Handler) -> bool {
    known.mode(handler).has_role && handler.writes() != Writes::No
}
