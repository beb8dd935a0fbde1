//! The answers of a dry run, for a second run that sends nothing, and how far that run gets with them.
//!
//! The first finding counts, because all replies after it are made up. The capabilities report to it, and
//! `testing::removal` reads the result.

use std::sync::OnceLock;

use bytes::Bytes;
use http_body_util::Full;
use picored_core::config::case::DnsRecord;

use super::Kind;
use crate::handler::recording::{Trace, TracedAnswer, TracedRequest};

/// What a rehearsal has shown.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Finding {
    /// The run has reached its first write, or has succeeded without one.
    Passed,
    /// It has crashed or was denied before that.
    Failed(String),
    /// It has needed an answer that the dry run lacks, or has given up by itself.
    Unknown,
}

pub(crate) struct Replay {
    trace: Trace,
    /// Whether the dry run has succeeded.
    has_succeeded: bool,
    finding: OnceLock<Finding>,
}

impl Replay {
    pub(crate) fn new(trace: Trace, has_succeeded: bool) -> Self {
        Self { trace, has_succeeded, finding: OnceLock::new() }
    }

    /// Records `finding` unless there is an earlier one, and returns the one that counts.
    pub(crate) fn conclude(&self, finding: Finding) -> &Finding {
        self.finding.get_or_init(|| finding)
    }

    /// Records a denied call, unless the dry run has shown that the handler can do without it.
    pub(crate) fn record_denial(&self, reason: &str) {
        let is_same =
            |it: &TracedRequest| matches!(&it.answer, TracedAnswer::Error(Kind::Denied, own) if own == reason);
        if !(self.has_succeeded && self.trace.requests.iter().any(is_same)) {
            self.conclude(Finding::Failed(format!("denied: {reason}")));
        }
    }

    /// The dry run's response to this read. An outage or a rate limit of the provider is not replayed.
    pub(crate) fn response(&self, method: &str, url: &str, body: &Bytes) -> Option<hyper::Response<Full<Bytes>>> {
        let is_same = |it: &&TracedRequest| it.method == method && it.url == url && it.body.as_ref() == Some(body);
        let request = self.trace.requests.iter().filter(|it| it.is_sent).find(is_same)?;
        let TracedAnswer::Response { status: status @ (200..400 | 404), headers, body } = &request.answer else {
            return None;
        };

        let mut response = hyper::Response::builder().status(*status);
        for (name, value) in headers {
            response = response.header(name, value);
        }
        response.body(Full::new(body.clone()?)).ok()
    }

    /// The records that the dry run has got for this DNS query.
    pub(crate) fn records(&self, query: &str) -> Option<Vec<DnsRecord>> {
        self.trace.dns.iter().find(|call| call.request == query)?.answer.clone()?.ok()
    }
}
