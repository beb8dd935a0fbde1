//! The result of each step of the demo, with its measured times and its evidence. `--json` prints these objects, and
//! `timeline` puts them into words.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::time::{Duration, SystemTime};

use picored_core::types::uptime::AppUptime;
use serde::{Serialize, Serializer};

use super::client::Tally;
use super::logs::Run;

/// The result of a step.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub struct Step {
    /// The step's name.
    pub step: &'static str,
    /// Whether the step passed.
    pub ok: bool,
    /// The node that the step acts on.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub node: Option<&'static str>,
    /// From the action (such as a stop, a kill or a start) until its expected result.
    #[serde(serialize_with = "seconds")]
    pub seconds: Duration,
    /// Where that time went.
    #[serde(flatten, skip_serializing_if = "Option::is_none")]
    pub split: Option<Split>,
    /// The record's addresses afterwards.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub addresses: Option<BTreeSet<IpAddr>>,
    /// What the visitor saw.
    #[serde(flatten, skip_serializing_if = "Option::is_none")]
    pub visits: Option<Visits>,
    /// The evidence that a handler was replaced.
    #[serde(flatten, skip_serializing_if = "Option::is_none")]
    pub replacement: Option<Replacement>,
    /// The evidence that a request was refused.
    #[serde(flatten, skip_serializing_if = "Option::is_none")]
    pub denial: Option<Denial>,
    /// What each handler did about one failure.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub handlers: Vec<Reaction>,
    /// The evidence that an endless loop blocked no failover.
    #[serde(flatten, skip_serializing_if = "Option::is_none")]
    pub runaway: Option<Runaway>,
    /// The error of a version that was rolled back.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub crash: Option<String>,
    /// The events during a replacement.
    #[serde(flatten, skip_serializing_if = "Option::is_none")]
    pub events: Option<Events>,
    /// What a deploy did on each server.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub results: Vec<String>,
    /// What `picored uptime` reports about the website.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub uptime: Option<AppUptime>,
    /// Why the step failed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
}

/// Where the time of a step went. Detect, deliver and record make up the whole.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Split {
    /// From the beginning until a node logged the event.
    #[serde(serialize_with = "seconds")]
    pub detect_seconds: Duration,
    /// From there until a handler was started.
    #[serde(serialize_with = "seconds")]
    pub deliver_seconds: Duration,
    /// From there until the record was changed.
    #[serde(serialize_with = "seconds")]
    pub record_seconds: Duration,
    /// How long the handler ran, as measured by the host.
    #[serde(serialize_with = "seconds")]
    pub handler_seconds: Duration,
    /// The node that ran it.
    pub handler_node: String,
}

impl Split {
    /// How the time from `begin` to `changed` was spent; `None` if no node logged the run's event.
    pub fn new(begin: SystemTime, run: &Run, changed: SystemTime) -> Option<Self> {
        let noticed = run.noticed?;
        // All times come from one wall clock. If it was set back in between, the difference is clamped to zero.
        let between = |from: SystemTime, to: SystemTime| to.duration_since(from).unwrap_or_default();
        Some(Self {
            detect_seconds: between(begin, noticed),
            deliver_seconds: between(noticed, run.started),
            record_seconds: between(run.started, changed),
            handler_seconds: run.run,
            handler_node: run.node.clone(),
        })
    }
}

/// What the visitor saw.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Visits {
    /// How many requests.
    pub requests: u64,
    /// How many of them failed.
    pub failures: u64,
    /// See [`Tally::fixed_record_failures`].
    pub fixed_record_failures: u64,
    /// See [`Tally::longest_outage`].
    #[serde(serialize_with = "seconds")]
    pub longest_outage_seconds: Duration,
}

impl From<Tally> for Visits {
    fn from(tally: Tally) -> Self {
        let Tally { requests, failures, fixed_record_failures, longest_outage, .. } = tally;
        Self { requests, failures, fixed_record_failures, longest_outage_seconds: longest_outage }
    }
}

/// The nodes' process ids and the handler's message, before and after its component was replaced.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Replacement {
    /// The process ids that the nodes reported before.
    pub pids_before: [u32; 3],
    /// The process ids that they reported afterwards.
    pub pids_after: [u32; 3],
    /// The body that the old component posted.
    pub message_before: String,
    /// The body that the new component posted.
    pub message_after: String,
}

/// A handler's request that no grant allows, and its attempts to learn a token.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Denial {
    /// The requested URL.
    pub url: String,
    /// The error that the handler got.
    pub denial: String,
    /// The number of connections that reached the server at `url`.
    pub connections: usize,
    /// What the handler got when it asked for the token's file.
    pub file: String,
    /// What it got from an API that echoes the token.
    pub echo: String,
}

/// What one handler did about a failure.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Reaction {
    /// The language of its source.
    pub language: &'static str,
    /// What the DNS server or the chat has seen of it.
    pub action: String,
}

/// A handler's endless loop. Both times count from its start.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Runaway {
    /// Until the failed server left DNS.
    #[serde(serialize_with = "seconds")]
    pub failover_seconds: Duration,
    /// Until the loop was stopped.
    #[serde(serialize_with = "seconds")]
    pub loop_seconds: Duration,
    /// Why it was stopped.
    pub stopped: String,
}

/// The events during a step.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Events {
    /// How many the demo caused.
    pub events_sent: usize,
    /// How many different ones the script posted.
    pub events_received: usize,
}

/// Seconds with microseconds, which is as exact as the logs are.
fn seconds<S: Serializer>(duration: &Duration, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_f64((duration.as_secs_f64() * 1e6).round() / 1e6)
}

impl Step {
    /// The step for programs: one line of JSON.
    pub fn json(&self) -> String {
        serde_json::to_string(self).expect("a step is plain data with text for keys")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(ms: u64) -> SystemTime {
        SystemTime::UNIX_EPOCH + Duration::from_secs(1_000_000) + Duration::from_millis(ms)
    }

    fn killed() -> Step {
        let run =
            Run { node: "web2".into(), noticed: Some(at(5600)), started: at(5601), run: Duration::from_micros(8200) };
        Step {
            step: "node-killed",
            ok: true,
            node: Some("web1"),
            seconds: Duration::from_millis(5608),
            split: Split::new(at(0), &run, at(5608)),
            addresses: Some(["127.0.0.13", "127.0.0.2"].map(|text| text.parse().unwrap()).into()),
            ..Step::default()
        }
    }

    #[test]
    fn a_step_serializes_to_one_json_object() {
        assert_eq!(
            killed().json(),
            concat!(
                r#"{"step":"node-killed","ok":true,"node":"web1","seconds":5.608,"#,
                r#""detect_seconds":5.6,"deliver_seconds":0.001,"record_seconds":0.007,"#,
                r#""handler_seconds":0.0082,"handler_node":"web2","addresses":["127.0.0.2","127.0.0.13"]}"#
            )
        );
        let visits = Visits {
            requests: 20,
            failures: 3,
            fixed_record_failures: 7,
            longest_outage_seconds: Duration::from_millis(250),
        };
        let client = Step { step: "client", ok: true, visits: Some(visits), ..Step::default() };
        assert_eq!(
            client.json(),
            concat!(
                r#"{"step":"client","ok":true,"seconds":0.0,"requests":20,"failures":3,"#,
                r#""fixed_record_failures":7,"longest_outage_seconds":0.25}"#
            )
        );
        let failed = Step { step: "web-back", error: Some("a \"b\"\nc".into()), ..Step::default() };
        assert_eq!(failed.json(), r#"{"step":"web-back","ok":false,"seconds":0.0,"error":"a \"b\"\nc"}"#);
    }

    #[test]
    fn split_times_add_up_and_are_never_negative() {
        let split = killed().split.unwrap();
        assert_eq!(split.detect_seconds + split.deliver_seconds + split.record_seconds, Duration::from_millis(5608));
        let run = Run { node: "web1".into(), noticed: Some(at(5)), started: at(4), run: Duration::ZERO };
        assert_eq!(Split::new(at(6), &run, at(7)).unwrap().detect_seconds, Duration::ZERO);
        assert_eq!(Split::new(at(6), &Run { noticed: None, ..run }, at(7)), None);
    }
}
