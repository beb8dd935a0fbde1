//! The part of the status that describes DNS records: which ones handlers maintain, and whether that works.

use std::net::IpAddr;

use serde::{Deserialize, Serialize};

use super::{ReceiptStatus, Status};

/// The DNS records that one handler maintains for one application. Their confirmed content is in the receipt,
/// or in `names`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DnsStatus {
    /// The application.
    pub app: String,
    /// The handler, if its name is known.
    pub handler: Option<String>,
    /// The names of the records, without the final dot.
    pub records: Vec<String>,
    /// Those of the records whose visitors go through the provider's proxy, as the last successful run has found.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub proxied: Vec<String>,
    /// Published addresses that the records lack, because the operator of the zone has disabled them.
    pub disabled: Vec<IpAddr>,
    /// For how many seconds resolvers may still use an earlier answer, if that is known.
    pub ttl: Option<u64>,
    /// Why the last run failed, unless a run on any node has succeeded since.
    pub failure: Option<DnsFailure>,
    /// The last server whose run has failed permanently, as with a rejected token, even if another has written since.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub refused_on: Option<String>,
    /// A problem that the handler reported although its last run succeeded.
    pub warning: Option<String>,
    /// While runs fail, the state of each name. It is newer than the receipt.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub names: Vec<NameStatus>,
}

/// One name of a DNS handler whose last run failed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NameStatus {
    /// The name, without the final dot.
    pub name: String,
    /// Whether that run wrote it, or found it right.
    pub up_to_date: bool,
    /// The members that it had when it was last confirmed. `None` if it never was.
    pub published: Option<Vec<String>>,
    /// Whether it had the fallback instead.
    pub fallback: bool,
    /// When it was last confirmed: RFC 3339, UTC.
    pub time: Option<String>,
    /// Other members that it may have, because a failed write can take effect.
    pub unconfirmed: Vec<String>,
}

impl NameStatus {
    /// Whether it had `server` when it was last confirmed. `None` if it never was.
    pub fn had(&self, server: &str) -> Option<bool> {
        Some(self.published.as_ref()?.iter().any(|it| it == server))
    }

    /// Whether it can have `server` now.
    pub fn may_have(&self, server: &str) -> bool {
        self.had(server) == Some(true) || self.unconfirmed.iter().any(|it| it == server)
    }
}

/// The last confirmed content of some DNS records.
#[derive(Debug)]
pub struct Content<'a> {
    /// Their names.
    pub records: Vec<&'a str>,
    /// The members that they had.
    pub published: &'a [String],
    /// Whether they had the fallback instead.
    pub fallback: bool,
}

impl Status {
    /// Whether the state of each name replaces `receipt`, because runs have failed since.
    pub(super) fn is_outdated(&self, receipt: &ReceiptStatus) -> bool {
        self.dns.iter().any(|dns| (&dns.app, &dns.handler) == (&receipt.app, &receipt.handler) && !dns.names.is_empty())
    }

    /// What the DNS records of `app` had when they were last confirmed.
    pub fn contents(&self, app: &str) -> Vec<Content<'_>> {
        let receipts = self.receipts.iter().filter(|it| it.app == app && it.record.is_some() && !self.is_outdated(it));
        let of_receipts = receipts.map(|it| Content {
            records: it.records.iter().map(String::as_str).collect(),
            published: &it.published,
            fallback: it.fallback,
        });
        let names = self.dns.iter().filter(|dns| dns.app == app).flat_map(|dns| &dns.names);
        let of_names = names.filter_map(|it| {
            Some(Content { records: vec![&it.name], published: it.published.as_ref()?, fallback: it.fallback })
        });
        of_receipts.chain(of_names).collect()
    }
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
