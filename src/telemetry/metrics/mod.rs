//! This node's metrics in Prometheus' text format, at `GET /metrics` on the admin socket and on the address of `[metrics]`.
//!
//! Most values come from the node's status. Only durations and failed requests are collected here, by the driver and
//! the handler host. The names are a stable interface, because dashboards rely on them.
//!
//! Every counter has its series from the start, at 0: Prometheus misses the increase of a series that appears with it.

mod status;

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use http_body_util::Full;
use hyper::header::{ALLOW, CONTENT_TYPE, HeaderValue};
use hyper::{Method, Request, Response, StatusCode};
use picored_core::types::status::{ProblemStatus, Status};
use prometheus::core::{Collector, MetricVec, MetricVecBuilder};
use prometheus::{Encoder, HistogramOpts, HistogramVec, IntCounterVec, IntGaugeVec, Opts, Registry, TextEncoder};
use tokio::net::TcpListener;

use crate::sys::memory::{self, Memory};
use crate::telemetry::status::StatusReader;

/// The URL path of the metrics.
pub const PATH: &str = "/metrics";
/// The content type of the metrics.
pub const CONTENT: HeaderValue = HeaderValue::from_static("text/plain; version=0.0.4; charset=utf-8");
/// Bounds of the buckets for the times of runs and checks, in seconds.
const SECONDS: [f64; 9] = [0.0005, 0.001, 0.005, 0.02, 0.1, 0.5, 1.0, 5.0, 30.0];
/// The kinds of failed HTTP requests, as in `wit/handler.wit`.
const HTTP_ERROR_KINDS: [&str; 9] =
    ["denied", "invalid", "resolve", "connect", "tls", "timeout", "too-large", "protocol", "limit"];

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
    list_problems: fn(&Status) -> Vec<ProblemStatus>,
}

/// For a host without a daemon, whose metrics nobody reads.
impl Default for Metrics {
    fn default() -> Self {
        Self::new(|_| Vec::new())
    }
}

impl Metrics {
    /// Empty metrics. Each scrape calls `list_problems`, which belongs to a higher layer.
    pub fn new(list_problems: fn(&Status) -> Vec<ProblemStatus>) -> Self {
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
                list_problems,
            }),
        }
    }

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
        let Collected { runs, waits, checks, http_errors, list_problems } = &*self.collected;
        // Looking a series up creates it.
        for handler in &status.handlers {
            runs.with_label_values(&[&handler.name]);
            waits.with_label_values(&[&handler.name]);
            for kind in HTTP_ERROR_KINDS {
                http_errors.with_label_values(&[handler.name.as_str(), kind]);
            }
        }
        for app in status::own_apps(status) {
            checks.with_label_values(&[&app.name]);
        }
        let collected: [Box<dyn Collector>; 4] =
            [Box::new(runs.clone()), Box::new(waits.clone()), Box::new(checks.clone()), Box::new(http_errors.clone())];
        collected
            .into_iter()
            .chain(status::metrics(status))
            .chain([status::problems(&list_problems(status))])
            .chain(of_process())
    }

    /// Drops the series of removed applications and handlers, which dashboards would otherwise show until a restart. A reload
    /// would be too early for that, because a check or a run that is under way creates its series again.
    fn remove_stale_series(&self, status: &Status) {
        let Collected { runs, waits, checks, http_errors, list_problems: _ } = &*self.collected;
        let handlers: Vec<_> = status.handlers.iter().map(|handler| handler.name.as_str()).collect();
        let apps: Vec<_> = status::own_apps(status).map(|app| app.name.as_str()).collect();

        retain_series(runs, "handler", &handlers);
        retain_series(waits, "handler", &handlers);
        retain_series(http_errors, "handler", &handlers);
        retain_series(checks, "app", &apps);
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
        self.remove_stale_series(status);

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
        debug_assert!(HTTP_ERROR_KINDS.contains(&kind), "add {kind} to HTTP_ERROR_KINDS");
        self.metrics.collected.http_errors.with_label_values(&[&*self.handler, kind]).inc();
    }
}

/// Keeps only the series of `metric` whose `label` has one of the `values`.
fn retain_series<T: MetricVecBuilder>(metric: &MetricVec<T>, label: &str, values: &[&str]) {
    for series in metric.collect().iter().flat_map(|family| family.get_metric()) {
        let labels: HashMap<_, _> = series.get_label().iter().map(|pair| (pair.name(), pair.value())).collect();
        if !values.contains(&labels[label]) {
            // Another scrape may have removed it already.
            let _ = metric.remove(&labels);
        }
    }
}

fn gauge(name: &str, help: &str, labels: &[&str]) -> IntGaugeVec {
    IntGaugeVec::new(Opts::new(name, help), labels).expect("the names are sound")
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
        tracing::error!(target: "picored::metrics", %error, "the metrics address cannot accept connections");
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
    fn counters_start_at_zero() {
        let text = String::from_utf8(Metrics::default().text(&status())).unwrap();
        for line in [
            r#"picored_deliveries_total{handler="d\"ns",outcome="permanent"} 0"#,
            r#"picored_datagrams_total{fate="key"} 0"#,
            r#"picored_handler_http_errors_total{handler="d\"ns",kind="tls"} 0"#,
            r#"picored_handler_run_seconds_count{handler="d\"ns"} 0"#,
            r#"picored_delivery_wait_seconds_count{handler="d\"ns"} 0"#,
            r#"picored_check_seconds_count{app="www"} 0"#,
        ] {
            assert!(text.lines().any(|found| found == line), "no {line} in\n{text}");
        }
    }

    #[test]
    fn removed_application_and_handler_lose_their_series() {
        let metrics = Metrics::default();
        metrics.checked("www", Duration::ZERO);
        metrics.checked("removed", Duration::ZERO);
        metrics.run_began("removed", Duration::ZERO);
        metrics.run_ended("removed", Duration::ZERO);
        metrics.of_handler("removed").http_error("tls");

        let text = String::from_utf8(metrics.text(&status())).unwrap();
        assert!(!text.contains("\"removed\""), "{text}");
        assert!(text.contains("picored_check_seconds_count{app=\"www\"} 1"), "{text}");
    }

    #[test]
    fn metrics_show_the_status_and_the_counters() {
        let metrics = Metrics::default();
        metrics.clone().run_ended("dns", Duration::from_millis(3));
        metrics.run_began("dns", Duration::ZERO);
        metrics.checked("www", Duration::from_secs(2));
        metrics.of_handler("dns").http_error("denied");
        let mut with_dns = status();
        with_dns.handlers.push(HandlerStatus { name: "dns".into(), ..Default::default() });
        let text = String::from_utf8(metrics.text(&with_dns)).unwrap();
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
