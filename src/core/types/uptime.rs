//! The report of `picored uptime`, and the causes of outages. The module `uptime` computes it.

use std::time::Duration;

use serde::{Deserialize, Serialize};

/// Why a server was out of service. The history file stores the position of a variant, so add new ones at the end.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Cause {
    /// Its own check failed.
    Check,
    /// The checks of its observers failed.
    Observers,
    /// It did not answer the other servers.
    Unreachable,
    /// An operator put it into maintenance.
    Maintenance,
    /// picored was stopped there.
    Stop,
    /// It had a turn.
    Turn,
    /// Its turn had failed.
    FailedTurn,
    /// DNS had the fallback instead of any server, or a standby that only showed saved pages.
    Fallback,
}

impl Cause {
    /// Whether an operator intended it.
    pub const fn is_planned(self) -> bool {
        matches!(self, Self::Maintenance | Self::Stop | Self::Turn)
    }

    /// `the check failed (status 503)`. The detail may be empty.
    pub fn describe(self, detail: &str) -> String {
        let text = match self {
            Self::Check => "the check failed",
            Self::Observers => "the checks from other servers failed",
            Self::Unreachable => "the server was unreachable",
            Self::Maintenance => "maintenance",
            Self::Stop => "picored was stopped",
            Self::Turn => return format!("a turn for {detail}"),
            Self::FailedTurn => "its turn failed",
            Self::Fallback => "DNS had the fallback",
        };
        if detail.is_empty() { text.to_owned() } else { format!("{text} ({detail})") }
    }
}

/// `42 s`, `3 min 5 s`, `2 h` or `6 d 23 h`.
pub fn length(time: Duration) -> String {
    let (large, unit, small, small_unit) = match (time.as_millis() + 500) / 1000 {
        0 if !time.is_zero() => return "under 1 s".to_owned(),
        s @ 0..60 => (s, "s", 0, ""),
        s @ 60..3600 => (s / 60, "min", s % 60, "s"),
        s @ 3600..86_400 => (s / 3600, "h", s / 60 % 60, "min"),
        s => (s / 86_400, "d", s / 3600 % 24, "h"),
    };
    if small == 0 { format!("{large} {unit}") } else { format!("{large} {unit} {small} {small_unit}") }
}

/// What to report.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Query {
    /// Only this application, and with the days of each server.
    pub app: Option<String>,
    /// How far to look back.
    pub since: Duration,
}

/// The uptime of a site, as one node has seen it. Times are RFC 3339 in UTC.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Report {
    /// The node.
    pub node: String,
    /// The start of the reported time.
    pub from: String,
    /// Its end, which is the time of the request.
    pub until: String,
    /// When the node's history begins, if it has one.
    pub recorded_since: Option<String>,
    /// How much of the reported time the node has seen.
    pub seen_ms: u64,
    /// The length of each of [`Uptime::steps`], if the report is about one application and its history is short.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub step_ms: Option<u64>,
    /// The applications, by name.
    pub apps: Vec<AppUptime>,
    /// Failures and planned work, the newest first.
    pub outages: Vec<Outage>,
    /// The gaps in the history, the newest first.
    pub unknown: Vec<Gap>,
}

/// The uptime of one application.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct AppUptime {
    /// Its name.
    pub name: String,
    /// The share of visits that went to a healthy server. `None` if no publisher has confirmed a record.
    pub site: Option<Uptime>,
    /// The `uptime` of its servers, weighted by how long each was seen.
    pub average: Option<f64>,
    /// The same for their `availability`.
    pub average_availability: Option<f64>,
    /// Its servers, by name.
    pub servers: Vec<Uptime>,
}

/// The uptime of a server or a site.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Uptime {
    /// The server's name. Empty for a site.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub name: String,
    /// The share of the seen time that neither failures nor planned work have cost, from 0 to 1.
    pub uptime: f64,
    /// For a server: [`Times::availability`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub availability: Option<f64>,
    /// For a site: its uptime with the unknown time included.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub range: Option<Bounds>,
    /// The times that it follows from.
    #[serde(flatten)]
    pub total: Times,
    /// The same for each UTC day of the report.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub days: Vec<Times>,
    /// The same for each multiple of [`Report::step_ms`] since 1970 that the history covers. The last step has `until`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub steps: Vec<Times>,
}

/// The bounds of a site's uptime, from its first confirmed record on.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct Bounds {
    /// The uptime if all visits in the unknown time were lost.
    pub min: f64,
    /// The uptime if all of them were served.
    pub max: f64,
    /// The time in which the node did not know the state of the site.
    pub unknown_ms: u64,
}

/// The mean of a figure of these servers, weighted by how long each was seen.
pub fn average(servers: &[Uptime], figure: impl Fn(&Uptime) -> f64) -> Option<f64> {
    let seen: f64 = servers.iter().map(|it| it.total.seen_ms as f64).sum();
    (seen > 0.0).then(|| servers.iter().map(|it| figure(it) * it.total.seen_ms as f64).sum::<f64>() / seen)
}

/// Time seen and time out of service. For a site, three seconds in which a third of the visits are lost count as one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Times {
    /// For how long the state was known.
    pub seen_ms: u64,
    /// The part that was lost to failures.
    pub failed_ms: u64,
    /// The part that was lost to planned work.
    pub planned_ms: u64,
}

impl Times {
    /// The share of the seen time without a failure. Planned work does not lower it.
    pub fn availability(&self) -> f64 {
        self.seen_ms.saturating_sub(self.failed_ms) as f64 / self.seen_ms.max(1) as f64
    }
}

/// A time in which a server was out of service.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Outage {
    /// `None` for the fallback.
    pub server: Option<String>,
    /// The applications that it affected alike.
    pub apps: Vec<String>,
    /// Its estimated start.
    pub from: String,
    /// `None` while it lasts.
    pub until: Option<String>,
    /// How long the server was out of service.
    pub length_ms: u64,
    /// Whether the node missed its start or its end, so that it may have been longer.
    pub partial: bool,
    /// More than 1 if it sums up several outages of a flapping server.
    pub count: u32,
    /// Its first cause.
    pub cause: Cause,
    /// The cause in words, with its details.
    pub text: String,
    /// Whether an operator intended it.
    pub planned: bool,
    /// Whether the server was in DNS when it began, if that is known.
    pub was_in_dns: Option<bool>,
    /// How long after its start the server left DNS, if it did.
    pub dns_after_ms: Option<u64>,
}

/// A time in which the node was off, had no majority, or could not write its history.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Gap {
    /// Its start.
    pub from: String,
    /// Its length.
    pub length_ms: u64,
}
