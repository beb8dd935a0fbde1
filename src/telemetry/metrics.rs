//! This node's metrics in Prometheus' text format, at `GET /metrics` on the admin socket and on the address of `[metrics]`.
//!
//! Most values come from the node's status. Only durations and failed requests are collected here, by the driver and
//! the handler host. The names are a stable interface, because dashboards rely on them.

use std::sync::Arc;
use std::time::Duration;

use http_body_util::Full;
use hyper::header::{ALLOW, CONTENT_TYPE, HeaderValue};
use hyper::{Method, Request, Response, StatusCode};
use picored_core::types::status::Status;
use prometheus::{
    Encoder, HistogramOpts, HistogramVec, IntCounterVec, IntGaugeVec, Opts, Registry, TextEncoder, core::Collector,
};
use tokio::net::TcpListener;

use crate::sys::memory::{self, Memory};
use crate::telemetry::status::StatusReader;

/// The URL path of the metrics.
pub const PATH: &str = "/metrics";
/// The content type of the metrics.
pub const CONTENT: HeaderValue = HeaderValue::from_static("text/plain; version=0.0.4; charset=utf-8");
/// Bounds of the buckets for the times of runs and checks, in seconds.
const SECONDS: [f64; 9] = [0.0005, 0.001, 0.005, 0.02, 0.1, 0.5, 1.0, 5.0, 30.0];
/// The states of a member and of an application. Each gets a series, even if its value is 0.
const MEMBER_STATES: [&str; 5] = ["alive", "degraded", "suspect", "down", "left"];
const APP_STATES: [&str; 4] = ["up", "down", "unknown", "maintenance"];

/// The collected metrics. Cheap to clone; all clones share the same counters.
#[derive(Clone, Debug)]
pub struct Metrics {
    collected: Arc<Collected>,
}

#[derive(Debug)]
struct Collected {
    runs: HistogramVec,
    waits: HistogramVec,
    checks: HistogramVec,
    http_errors: IntCounterVec,
}

impl Default for Metrics {
    fn default() -> Self {
        let histogram = |name, help, label| {
            let options = HistogramOpts::new(name, help).buckets(SECONDS.to_vec());
            HistogramVec::new(options, &[label]).expect("the names are sound")
        };
        let errors = Opts::new(
            "picored_handler_http_errors_total",
            "HTTP requests of a handler without a response, by kind; `denied`: not granted by the config",
        );
        Self {
            collected: Arc::new(Collected {
                runs: histogram("picored_handler_run_seconds", "Duration of a handler's runs", "handler"),
                waits: histogram(
                    "picored_delivery_wait_seconds",
                    "Time from when a delivery was due until its run started",
                    "handler",
                ),
                checks: histogram("picored_check_seconds", "Duration of an application's checks", "app"),
                http_errors: IntCounterVec::new(errors, &["handler", "kind"]).expect("the names are sound"),
            }),
        }
    }
}

impl Metrics {
    /// A handler's run began, after its delivery had been due for the time `wait`.
    pub fn run_began(&self, handler: &str, wait: Duration) {
        self.collected.waits.with_label_values(&[handler]).observe(wait.as_secs_f64());
    }

    /// A handler's run has ended.
    pub fn run_ended(&self, handler: &str, took: Duration) {
        self.collected.runs.with_label_values(&[handler]).observe(took.as_secs_f64());
    }

    /// An application's check has ended.
    pub fn checked(&self, app: &str, took: Duration) {
        self.collected.checks.with_label_values(&[app]).observe(took.as_secs_f64());
    }

    /// Returns the metrics of one handler.
    pub fn of_handler(&self, handler: &str) -> HandlerMetrics {
        HandlerMetrics { handler: handler.into(), metrics: self.clone() }
    }

    fn collectors(&self, status: &Status) -> impl Iterator<Item = Box<dyn Collector>> + use<> {
        let Collected { runs, waits, checks, http_errors } = &*self.collected;
        let collected: [Box<dyn Collector>; 4] =
            [Box::new(runs.clone()), Box::new(waits.clone()), Box::new(checks.clone()), Box::new(http_errors.clone())];
        collected.into_iter().chain(of_status(status)).chain(of_process())
    }

    /// Returns every metric's name and label names, including metrics without samples.
    pub fn names(&self) -> Vec<(String, Vec<String>)> {
        let collectors = self.collectors(&Status::default());
        let names = |it: Box<dyn Collector>| {
            it.desc().into_iter().map(|it| (it.fq_name.clone(), it.variable_labels.clone())).collect::<Vec<_>>()
        };
        collectors.flat_map(names).collect()
    }

    /// Renders all metrics in the text format.
    pub fn text(&self, status: &Status) -> Vec<u8> {
        let registry = Registry::new();
        let add = |collector| registry.register(collector).expect("no name is there twice");
        self.collectors(status).for_each(add);
        let mut text = Vec::new();
        TextEncoder::new().encode(&registry.gather(), &mut text).expect("memory can be written to");
        text
    }
}

/// The metrics of one handler.
#[derive(Clone, Debug)]
pub struct HandlerMetrics {
    handler: Arc<str>,
    metrics: Metrics,
}

impl HandlerMetrics {
    /// The handler's name.
    pub fn handler(&self) -> &str {
        &self.handler
    }

    /// A request got no response; `kind` as in `wit/handler.wit`.
    pub fn http_error(&self, kind: &str) {
        self.metrics.collected.http_errors.with_label_values(&[&*self.handler, kind]).inc();
    }
}

fn gauge(name: &str, help: &str, labels: &[&str]) -> IntGaugeVec {
    IntGaugeVec::new(Opts::new(name, help), labels).expect("the names are sound")
}

fn counter(name: &str, help: &str, labels: &[&str]) -> IntCounterVec {
    IntCounterVec::new(Opts::new(name, help), labels).expect("the names are sound")
}

/// The metrics derived from the node's status.
fn of_status(status: &Status) -> Vec<Box<dyn Collector>> {
    let joined = gauge("picored_joined", "1 if this node has joined its cluster", &[]);
    joined.with_label_values::<&str>(&[]).set(matches!(status.state.as_str(), "joined" | "draining").into());
    let quorum =
        gauge("picored_quorum", "1 if this node sees a majority of its cluster; without one it changes nothing", &[]);
    quorum.with_label_values::<&str>(&[]).set(status.quorum.into());
    let witness = gauge("picored_witness_up", "1 if the witness answers; missing without a witness", &[]);
    if let Some(status) = &status.witness {
        witness.with_label_values::<&str>(&[]).set((status.state == "up").into());
    }
    let held = gauge(
        "picored_held",
        "Servers that stay in DNS though they fail, or out of DNS though they are healthy",
        &["app", "reason"],
    );
    for hold in &status.holds {
        held.with_label_values(&[&hold.app, &hold.reason]).inc();
    }
    let members = gauge("picored_members", "Known members, including this node, by state", &["state"]);
    for state in MEMBER_STATES {
        let count = status.members.iter().filter(|member| member.state == state).count();
        members.with_label_values(&[state]).set(count.try_into().unwrap_or(i64::MAX));
    }
    let own = gauge("picored_app_state", "1 for the state that an application of this node is in", &["app", "state"]);
    for app in status.members.iter().filter(|member| member.name == status.node).flat_map(|member| &member.apps) {
        for state in APP_STATES {
            own.with_label_values(&[app.name.as_str(), state]).set((app.state == state).into());
        }
    }
    let apps = gauge("picored_apps", "Live members that have the application, by its state there", &["app", "state"]);
    let alive =
        status.members.iter().filter(|member| matches!(member.state.as_str(), "alive" | "degraded" | "suspect"));
    for app in alive.flat_map(|member| &member.apps) {
        apps.with_label_values(&[&app.name, &app.state]).inc();
    }
    let ready = gauge("picored_handler_ready", "1 if the handler can run", &["handler"]);
    let pending = gauge("picored_deliveries_pending", "A handler's deliveries that run or wait", &["handler"]);
    let dead = gauge("picored_deliveries_dead", "A handler's deliveries that were given up and are kept", &["handler"]);
    let outcomes =
        counter("picored_deliveries_total", "A handler's deliveries that ended, by outcome", &["handler", "outcome"]);
    for handler in &status.handlers {
        let name = handler.name.as_str();
        ready.with_label_values(&[name]).set((handler.state == "ready").into());
        pending.with_label_values(&[name]).set(handler.pending.try_into().unwrap_or(i64::MAX));
        dead.with_label_values(&[name]).set(handler.dead.try_into().unwrap_or(i64::MAX));
        for (outcome, count) in &handler.outcomes {
            outcomes.with_label_values(&[name, outcome.as_str()]).inc_by(*count);
        }
    }
    let datagrams = counter(
        "picored_datagrams_total",
        "Gossip messages by fate: sent, accepted, or why they were refused",
        &["fate"],
    );
    for (fate, count) in &status.datagrams {
        datagrams.with_label_values(&[fate]).inc_by(*count);
    }
    vec![
        Box::new(joined),
        Box::new(quorum),
        Box::new(witness),
        Box::new(held),
        Box::new(members),
        Box::new(own),
        Box::new(apps),
        Box::new(ready),
        Box::new(pending),
        Box::new(dead),
        Box::new(outcomes),
        Box::new(datagrams),
    ]
}

/// The metrics about this process and build.
fn of_process() -> Vec<Box<dyn Collector>> {
    let build = gauge("picored_build_info", "Always 1; the label has the version", &["version"]);
    build.with_label_values(&[env!("CARGO_PKG_VERSION")]).set(1);
    let mut all: Vec<Box<dyn Collector>> = vec![Box::new(build)];
    let Memory { resident_bytes, anonymous_bytes } = memory::current();
    for (name, help, bytes) in [
        ("process_resident_memory_bytes", "Memory in RAM, including mapped files", resident_bytes),
        ("picored_anonymous_memory_bytes", "Memory in RAM that no file backs", anonymous_bytes),
    ] {
        if let Some(bytes) = bytes {
            let gauge = gauge(name, help, &[]);
            gauge.with_label_values::<&str>(&[]).set(bytes.try_into().unwrap_or(i64::MAX));
            all.push(Box::new(gauge));
        }
    }
    all
}

/// Answers at a TCP address until dropped. There is no password: every client that reaches it can read it.
pub async fn serve(listener: TcpListener, metrics: Metrics, status: StatusReader) {
    let respond = move |request: Request<_>| {
        let (metrics, status) = (metrics.clone(), status.clone());
        async move { respond(&request, &metrics, &status).await }
    };
    if let Err(error) = crate::net::http::serve(&listener, respond).await {
        tracing::error!(target: "picored::metrics", %error, "the metrics address takes no connections");
    }
}

async fn respond<B>(request: &Request<B>, metrics: &Metrics, status: &StatusReader) -> Response<Full<bytes::Bytes>> {
    let plain = |code, text: &'static str| {
        let mut response = Response::new(Full::from(text));
        *response.status_mut() = code;
        response
    };
    if request.uri().path() != PATH {
        return plain(StatusCode::NOT_FOUND, "not found; metrics are at /metrics\n");
    }
    if !matches!(*request.method(), Method::GET | Method::HEAD) {
        let mut response = plain(StatusCode::METHOD_NOT_ALLOWED, "use GET\n");
        response.headers_mut().insert(ALLOW, HeaderValue::from_static("GET, HEAD"));
        return response;
    }
    let Some(status) = status.read().await else {
        return plain(StatusCode::SERVICE_UNAVAILABLE, "the daemon is stopping\n");
    };
    let mut response = Response::new(Full::from(metrics.text(&status)));
    response.headers_mut().insert(CONTENT_TYPE, CONTENT);
    response
}

#[cfg(test)]
mod tests {
    use picored_core::types::status::{AppStatus, HandlerStatus, HoldStatus, MemberStatus, WitnessStatus};

    use super::*;
    use crate::net::http::listen;

    fn status() -> Status {
        let app = |state: &str| AppStatus { name: "www".into(), state: state.into(), ..AppStatus::default() };
        let member = |name: &str, state: &str, app_state: &str| MemberStatus {
            name: name.into(),
            address: "127.0.0.1:1".into(),
            state: state.into(),
            generation: 1,
            apps: vec![app(app_state)],
            ..MemberStatus::default()
        };
        Status {
            node: "a".into(),
            cluster: "c".into(),
            state: "joined".into(),
            members: vec![member("a", "alive", "up"), member("b", "suspect", "down"), member("c", "down", "up")],
            handlers: vec![HandlerStatus {
                name: "d\"ns".into(),
                state: "ready".into(),
                outcomes: [("done".into(), 7), ("retry".into(), 2)].into(),
                pending: 3,
                dead: 1,
                ..Default::default()
            }],
            quorum: true,
            deliveries: Vec::new(),
            dead: Vec::new(),
            known_size: 3,
            witness: Some(WitnessStatus { address: "192.0.2.1:443".into(), state: "up".into() }),
            receipts: Vec::new(),
            operator_holds: Vec::new(),
            problems: Vec::new(),
            certificates: Vec::new(),
            foreign: Vec::new(),
            holds: vec![HoldStatus { app: "www".into(), member: "c".into(), reason: "budget".into() }],
            datagrams: [("sent".into(), 40), ("replay".into(), 1)].into(),
            ..Status::default()
        }
    }

    #[tokio::test]
    async fn unusable_address_is_reported_with_advice() {
        let taken = listen("metrics.listen", "127.0.0.1:0".parse().unwrap()).await.unwrap();
        let port = taken.local_addr().unwrap().port();
        for (address, remedy) in [
            (format!("127.0.0.1:{port}"), "choose another port"),
            ("192.0.2.1:0".into(), "choose an address that this machine has"),
        ] {
            let error = listen("metrics.listen", address.parse().unwrap()).await.unwrap_err().to_string();
            assert!(error.contains(&address) && error.ends_with(remedy), "{error}");
        }
    }

    #[test]
    fn metrics_show_the_status_and_the_counters() {
        let metrics = Metrics::default();
        metrics.clone().run_ended("dns", Duration::from_millis(3));
        metrics.run_began("dns", Duration::ZERO);
        metrics.checked("www", Duration::from_secs(2));
        metrics.of_handler("dns").http_error("denied");
        let text = String::from_utf8(metrics.text(&status())).unwrap();
        for line in [
            "picored_joined 1",
            "picored_quorum 1",
            "picored_witness_up 1",
            "picored_held{app=\"www\",reason=\"budget\"} 1",
            "picored_members{state=\"alive\"} 1",
            "picored_members{state=\"suspect\"} 1",
            "picored_members{state=\"left\"} 0",
            "picored_app_state{app=\"www\",state=\"up\"} 1",
            "picored_app_state{app=\"www\",state=\"down\"} 0",
            "picored_apps{app=\"www\",state=\"down\"} 1",
            "picored_apps{app=\"www\",state=\"up\"} 1",
            "picored_deliveries_total{handler=\"d\\\"ns\",outcome=\"done\"} 7",
            "picored_deliveries_pending{handler=\"d\\\"ns\"} 3",
            "picored_deliveries_dead{handler=\"d\\\"ns\"} 1",
            "picored_datagrams_total{fate=\"sent\"} 40",
            "picored_handler_run_seconds_bucket{handler=\"dns\",le=\"0.001\"} 0",
            "picored_handler_run_seconds_bucket{handler=\"dns\",le=\"0.005\"} 1",
            "picored_delivery_wait_seconds_count{handler=\"dns\"} 1",
            "picored_check_seconds_sum{app=\"www\"} 2",
            "picored_handler_http_errors_total{handler=\"dns\",kind=\"denied\"} 1",
        ] {
            assert!(text.lines().any(|found| found == line), "no {line} in\n{text}");
        }
        for (state, joined) in [("joining", 0), ("draining", 1), ("leaving", 0)] {
            let text = String::from_utf8(metrics.text(&Status { state: state.into(), ..status() })).unwrap();
            assert!(text.contains(&format!("\npicored_joined {joined}\n")), "{state}: {text}");
        }
    }
}
