//! The answers of a dry run, for a second run that sends nothing, and how far that run gets with them.
//!
//! The first finding counts, because all replies after it are made up. The capabilities report to it, and
//! `testing::removal` reads the result.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use http_body_util::Full;

use super::Kind;
use super::traffic::{TracedAnswer, TracedRequest, Traffic};
use crate::handler::case::DnsRecord;

/// What a rehearsal has shown.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Finding {
    /// The run has reached its first write.
    Passed,
    /// It has reached the write that adds a backup, but not the one that removes the primary.
    OnlyAdded,
    /// Its first write is also one of the dry run, such as a login, so the removal has not caused it.
    SameWrite,
    /// It has succeeded without a write.
    NoWrite,
    /// It has crashed or was denied before its first write.
    Failed(String),
    /// It has shown nothing, for this reason.
    Unknown(&'static str),
}

impl Finding {
    /// The run has sent a read that cannot be replayed.
    pub const UNANSWERED: Self =
        Self::Unknown("the handler needs an answer that the provider has not given in the dry run");
}

pub(crate) struct Replay {
    traffic: Arc<Traffic>,
    /// The bodies that replace those of the dry run, by the index of their request.
    edits: BTreeMap<usize, Bytes>,
    /// Whether the dry run has succeeded.
    has_succeeded: bool,
    finding: OnceLock<Finding>,
}

impl Replay {
    pub(crate) fn new(traffic: Arc<Traffic>, edits: BTreeMap<usize, Bytes>, has_succeeded: bool) -> Self {
        Self { traffic, edits, has_succeeded, finding: OnceLock::new() }
    }

    /// The finding if this request is the first write.
    pub(crate) fn judge_write(&self, method: &str, url: &str, body: &Bytes) -> Finding {
        let is_known = self.traffic.requests.iter().any(|it| is_request(it, method, url, body));
        if is_known { Finding::SameWrite } else { Finding::Passed }
    }

    /// Records `finding` unless there is an earlier one, and returns the one that counts.
    pub(crate) fn conclude(&self, finding: Finding) -> &Finding {
        self.finding.get_or_init(|| finding)
    }

    /// Records a denied call, unless the dry run has shown that the handler can do without it.
    pub(crate) fn record_denial(&self, reason: &str) {
        let is_same =
            |it: &TracedRequest| matches!(&it.answer, TracedAnswer::Error(Kind::Denied, own) if own == reason);
        if !(self.has_succeeded && self.traffic.requests.iter().any(is_same)) {
            self.conclude(Finding::Failed(format!("denied: {reason}")));
        }
    }

    /// The dry run's response to this read. An outage or a rate limit of the provider is not replayed.
    pub(crate) fn response(&self, method: &str, url: &str, body: &Bytes) -> Option<hyper::Response<Full<Bytes>>> {
        let index = self.traffic.requests.iter().position(|it| it.is_sent && is_request(it, method, url, body))?;
        let request = &self.traffic.requests[index];
        let TracedAnswer::Response { status: status @ (200..400 | 404), headers, body } = &request.answer else {
            return None;
        };

        let edited = self.edits.get(&index);
        let mut response = hyper::Response::builder().status(*status);
        for (name, value) in headers {
            if edited.is_none() || name != "content-length" {
                response = response.header(name, value);
            }
        }
        response.body(Full::new(edited.or(body.as_ref())?.clone())).ok()
    }

    /// The records that the dry run has got for this DNS query.
    pub(crate) fn records(&self, query: &str) -> Option<Vec<DnsRecord>> {
        self.traffic.dns.iter().find(|call| call.request == query)?.answer.clone()?.ok()
    }
}

fn is_request(request: &TracedRequest, method: &str, url: &str, body: &Bytes) -> bool {
    request.method == method && request.url == url && request.body.as_ref() == Some(body)
}
