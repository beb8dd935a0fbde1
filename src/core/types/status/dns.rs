//! The part of the status that describes DNS records: which ones handlers maintain, and whether that works.

use std::net::IpAddr;

use serde::{Deserialize, Serialize};

/// The DNS records that one handler maintains for one application. Their confirmed content is in the receipt.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DnsStatus {
    /// The application.
    pub app: String,
    /// The handler, if its name is known.
    pub handler: Option<String>,
    /// The names of the records, without the final dot.
    pub records: Vec<String>,
    /// Published addresses that the records lack, because the operator of the zone has disabled them.
    pub disabled: Vec<IpAddr>,
    /// For how many seconds resolvers may still use an earlier answer, if that is known.
    pub ttl: Option<u64>,
    /// Why the last run failed, unless a run on any node has succeeded since.
    pub failure: Option<DnsFailure>,
    /// A problem that the handler reported although its last run succeeded.
    pub warning: Option<String>,
}

/// A handler that keeps something other than DNS records in step with an application, and whose last run failed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FailedUpdate {
    /// The application.
    pub app: String,
    /// The handler, if its name is known.
    pub handler: Option<String>,
    /// Why the last run on any node failed.
    pub failure: DnsFailure,
}

/// A lasting problem that a handler without DNS records has reported, or members that a handler cannot publish.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct UpdateWarning {
    /// The application.
    pub app: String,
    /// The handler, if its name is known.
    pub handler: Option<String>,
    /// The problem, with its remedy.
    pub warning: Option<String>,
    /// The members that the handler cannot publish.
    pub unusable: Vec<String>,
}

/// A series of failed runs of a handler.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DnsFailure {
    /// The node of the last run.
    pub node: String,
    /// The time of the first failure since the last success: RFC 3339, UTC.
    pub since: String,
    /// The handler's message, shortened.
    pub reason: String,
}
