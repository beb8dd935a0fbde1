//! Outgoing HTTP: `picored:handler/http` and `wasi:http`, within the grants of `[[handler.http]]`.
//!
//! This folder only translates. Both interfaces end in the client of `egress::http`, which checks the grants and sends.
//! `started` and `simulated` hold the requests of `http.start`.

mod simulated;
mod started;
mod wasi_http;

use std::sync::Arc;
use std::time::Duration;

use wasmtime::component::{HasSelf, Linker};
use wasmtime_wasi_http::WasiHttpCtx;

use self::started::Started;
use self::wasi_http::Hooks;
use super::{Capability, Report, Run};
use crate::handler::bindings::picored::handler::http;
use crate::handler::egress::http::client::{Client, Outcome, Request};
use crate::handler::egress::http::writes::{Throttled, Write};
use crate::handler::guest::store::State;

pub(crate) struct Http {
    client: Arc<Client>,
    started: Started,
    context: WasiHttpCtx,
    hooks: Hooks,
}

impl Capability for Http {
    fn link(linker: &mut Linker<State>) -> wasmtime::Result<()> {
        wasmtime_wasi_http::p2::add_only_http_to_linker_async(linker)?;
        wasi_http::limit_request_fields(linker)?;
        wasi_http::link_get_response(linker)?;
        http::add_to_linker::<_, HasSelf<Self>>(linker, |state| &mut state.capabilities.http)
    }

    fn start(run: &Run<'_>) -> Self {
        let grants = run.authority.as_ref().map(|it| run.egress.mode().http_section(&it.section).http_for_run());
        let client = Client::new(
            run.egress.clone(),
            run.share.clone(),
            grants.unwrap_or_default(),
            run.limits.http.clone(),
            run.metrics.of_handler(run.handler.as_str()),
            run.tls.clone(),
        );
        let mut context = WasiHttpCtx::new();
        context.set_field_size_limit(client.limits().request_header_bytes);
        Self { hooks: Hooks::new(client.clone()), started: Started::new(client.clone()), client, context }
    }

    async fn finish(self, _: bool, report: &mut Report) {
        report.signed = self.client.stub.signed();
        self.client.stub.report(&mut report.requests, &mut report.call_differences, &mut report.replayed);
        report.has_met_outage = self.client.trouble.has_met_outage();

        let (requests, is_truncated) = self.client.tracer.finish();
        report.trace.requests = requests;
        report.trace.is_truncated |= is_truncated;
        report.trace.secrets = Some(self.client.egress().secrets().clone());
    }
}

impl Http {
    /// The run's last write, if no server has accepted any. A test case may expect success after any status.
    pub(crate) fn refused_write(&self) -> Option<Write> {
        self.client.writes.refused().filter(|_| !self.client.egress().mode().is_simulated())
    }

    /// The first answer, if all had status 401 or 403.
    pub(crate) fn rejection(&self) -> Option<&str> {
        self.client.trouble.rejection().filter(|_| !self.client.egress().mode().is_simulated())
    }

    /// The API at which the run's last read has met an outage, if the run has attempted no write.
    pub(crate) fn abandoned_api(&self) -> Option<String> {
        if !self.client.writes.is_empty() || self.client.egress().mode().is_simulated() {
            return None;
        }

        self.client.trouble.failed_api()
    }

    /// The run's writes, if each got 429 or 503, or never connected.
    pub(crate) fn throttled(&self) -> Option<Throttled> {
        self.client.writes.throttled()
    }
}

impl http::Host for Http {
    async fn fetch(&mut self, request: http::Request) -> wasmtime::Result<Result<http::Response, http::Error>> {
        self.started.send_simulated().await;
        let request = self.client.counted(request.into()).await?;
        let slot = match self.client.enqueue() {
            Ok(slot) => slot.await,
            Err(error) => return Ok(for_guest(Err(error))),
        };
        let ended = self.client.clone().send_in_task(slot, request).await;
        self.client.egress().clock().advance_to(ended.at).await;
        Ok(for_guest(ended.outcome))
    }

    async fn start(&mut self, request: http::Request) -> wasmtime::Result<u32> {
        self.started.start(request.into()).await
    }

    async fn wait(&mut self, milliseconds: u32) -> wasmtime::Result<Option<http::Completion>> {
        let ended = self.started.wait(Duration::from_millis(milliseconds.into())).await?;
        Ok(ended.map(|(id, outcome)| http::Completion { id, outcome: for_guest(outcome) }))
    }

    fn cancel(&mut self, id: u32) -> wasmtime::Result<()> {
        self.started.cancel(id)
    }
}

impl From<http::Request> for Request {
    fn from(http::Request { method, url, headers, body }: http::Request) -> Self {
        let headers = headers.into_iter().map(|(name, value)| (name, value.into_bytes())).collect();
        Self { method, url, headers, body: body.into() }
    }
}

fn for_guest(outcome: Outcome) -> Result<http::Response, http::Error> {
    let response =
        outcome.map_err(|error| http::Error { kind: error.kind.as_str().to_owned(), reason: error.reason })?;
    let text = |value: &hyper::header::HeaderValue| String::from_utf8_lossy(value.as_bytes()).into_owned();
    let headers = response.headers.iter().map(|(name, value)| (name.to_string(), text(value))).collect();
    Ok(http::Response { status: response.status.as_u16(), headers, body: response.body.into() })
}
