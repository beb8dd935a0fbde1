//! `picored:dns/update`: dynamic DNS updates (RFC 2136), within the grants of `[[handler.dns]]`.
//!
//! A guest names records and addresses; it never sees a DNS message or the key. This file counts a call and finds its
//! grant, and `egress::dns` sends it. The number of calls and their timeouts have HTTP's limits.
//!
//! No call can express a type other than A and AAAA, and each change is a compare-and-set. The interface is a package
//! of its own in `wit/dns`, so that the contract and the SDKs do not depend on it.

use std::sync::Arc;

use picored_core::permissions::policy::{DnsGrant, check_dns};
use tokio::task::JoinSet;
use wasmtime::component::{HasSelf, Linker};

use super::{Capability, Report, Run};
use crate::handler::bindings::picored::dns::update;
use crate::handler::case::DnsRecord;
use crate::handler::egress::dns::call::{Call, Operation};
use crate::handler::egress::dns::error::Error;
use crate::handler::egress::dns::transcript::{self, TracedDns};
use crate::handler::egress::dns::{Answer, client};
use crate::handler::egress::replay::Finding;
use crate::handler::egress::stub::Mode;
use crate::handler::egress::{Egress, EgressError, Kind};
use crate::handler::guest::store::State;
use crate::handler::limits::HttpLimits;

pub(crate) struct Dns {
    egress: Arc<Egress>,
    grants: Vec<DnsGrant>,
    limits: HttpLimits,
    calls: Vec<TracedDns>,
}

impl Capability for Dns {
    fn link(linker: &mut Linker<State>) -> wasmtime::Result<()> {
        update::add_to_linker::<_, HasSelf<Self>>(linker, |state| &mut state.capabilities.dns)
    }

    fn start(run: &Run<'_>) -> Self {
        let grants = run.authority.as_ref().map(|authority| authority.section.dns.clone()).unwrap_or_default();
        Self { egress: run.egress.clone(), grants, limits: run.limits.http.clone(), calls: Vec::new() }
    }

    async fn finish(self, _: bool, report: &mut Report) {
        match self.egress.mode() {
            Mode::Case(case) => {
                transcript::compare(case, &self.calls, &mut report.call_differences, &mut report.replayed);
            }
            Mode::DryRun => report.requests.extend(self.calls.iter().map(|call| call.shown(self.egress.secrets()))),
            Mode::Describe | Mode::Live { .. } | Mode::TestNotice | Mode::Preflight(_) | Mode::Replay(_) => {}
        }
        if self.egress.mode().is_traced() {
            report.trace.dns = self.calls;
        }
    }
}

impl Dns {
    /// Whether the run has asked for an update.
    pub(crate) fn has_updates(&self) -> bool {
        self.calls.iter().any(TracedDns::is_update)
    }

    /// Counts, records and answers a call.
    async fn answer(&mut self, traced: TracedDns, call: Result<Call, EgressError>) -> Answer {
        self.egress.mode().record_attempt();
        if self.calls.len() >= self.limits.requests as usize {
            return Err(Kind::Limit.because(format!("more than {} DNS calls in one run", self.limits.requests)).into());
        }
        self.calls.push(traced);
        let answer = self.check_and_send(call).await;
        let traced = self.calls.last_mut().expect("it was just added");
        traced.end(answer.clone());
        if let Mode::Case(_) = self.egress.mode() {
            let changes = Some(traced.changes.join("; ")).filter(|changes| !changes.is_empty());
            tracing::info!(target: "picored::guest", changes, "{} -> {}", traced.request, traced.outcome());
        }
        answer
    }

    async fn check_and_send(&mut self, call: Result<Call, EgressError>) -> Answer {
        let Call { needs, operation } = call?;
        let grant = check_dns(&self.grants, &needs).inspect_err(|it| self.egress.record_denial(&it.reason))?.clone();
        if let Mode::Case(case) = self.egress.mode() {
            let ((delay, answer), total) = (transcript::reply(case, &mut self.calls), self.limits.total);
            self.egress.clock().advance_to(self.egress.clock().simulated() + delay.min(total)).await;
            if delay > total {
                return Err(Kind::Timeout.because(format!("{} did not answer within {total:?}", grant.server)).into());
            }
            return answer;
        }
        if let Mode::Replay(replay) = self.egress.mode() {
            let call = self.calls.last().expect("the call was recorded first");
            match replay.records(&call.request) {
                _ if call.is_update() => replay.conclude(Finding::Passed),
                Some(records) => return Ok(records),
                None => replay.conclude(Finding::UNANSWERED),
            };
        }
        if self.egress.mode().stubs(matches!(operation, Operation::Update(_))) {
            return Ok(Vec::new());
        }
        self.calls.last_mut().expect("the call was recorded first").was_sent = true;
        // Host calls are polled on the guest's small stack, which has no room for a DNS parser. Dropping the set cancels
        // the task.
        let (egress, limits, mut task) = (self.egress.clone(), self.limits.clone(), JoinSet::new());
        task.spawn(async move { client::send(&egress, &limits, &grant, &operation).await });
        match task.join_next().await {
            Some(Ok(answer)) => answer,
            _ => Err(Kind::Protocol.because("a fault in the host").into()),
        }
    }
}

impl update::Host for Dns {
    async fn query(&mut self, zone: update::Zone, name: String) -> wasmtime::Result<Result<Vec<update::Entry>, Error>> {
        let answer = self.answer(TracedDns::query(&zone, &name), Call::query(&zone, &name)).await;
        let entry = |DnsRecord { ttl, kind, value }| update::Entry { kind, ttl, value };
        Ok(answer.map(|records| records.into_iter().map(entry).collect()))
    }

    async fn update(
        &mut self,
        zone: update::Zone,
        changes: Vec<update::Change>,
    ) -> wasmtime::Result<Result<(), Error>> {
        Ok(self.answer(TracedDns::update(&zone, &changes), Call::update(&zone, &changes)).await.map(drop))
    }
}
