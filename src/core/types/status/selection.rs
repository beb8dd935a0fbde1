//! The status of an application with backups, the single-server mode or a fallback.

use std::collections::BTreeMap;
use std::net::IpAddr;

use serde::{Deserialize, Serialize};

use super::{AppStatus, Status, state};

/// The settings that apply to an application in the whole cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SelectionStatus {
    /// The application.
    pub app: String,
    /// Its mode.
    pub mode: state::Mode,
    /// The next priority is published too while fewer servers than this are up.
    pub min_up: usize,
    /// The addresses to publish when no server is healthy.
    pub fallback: Vec<IpAddr>,
    /// For how long no server must be healthy before that.
    pub fallback_after_ms: u64,
    /// Whether the fallback should be published now. The receipts say whether it is.
    pub fallback_active: bool,
    /// The keys on which the servers disagree: each value as the config writes it, and the servers that have it.
    pub differences: BTreeMap<String, BTreeMap<String, Vec<String>>>,
    /// Whether `standby take-over` is known to move its primary.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub moved_by_standby: bool,
    /// Whether no server accepts its writes, and the standby shows saved pages.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub only_saved_pages: bool,
    /// In the primary mode: the published server, if it is in maintenance and its check passes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub primary_in_maintenance: Option<String>,
}

impl Status {
    /// The running servers on which `app` is healthy, and a working primary in maintenance. `None` unless it has the primary mode.
    pub fn primaries(&self, app: &str) -> Option<Vec<&str>> {
        let selection = self.selections.iter().find(|it| it.app == app && it.mode == state::Mode::Primary)?;
        let mut primaries = self.healthy_servers(app);
        primaries.extend(selection.primary_in_maintenance.as_deref());
        Some(primaries)
    }

    /// The running servers on which `app` is healthy.
    pub fn healthy_servers(&self, app: &str) -> Vec<&str> {
        let running =
            self.members.iter().filter(|member| !matches!(member.state, state::Member::Down | state::Member::Left));
        let passes = |it: &AppStatus| it.name == app && it.state == state::Health::Up && !it.observed_down;
        running.filter(|member| member.apps.iter().any(passes)).map(|member| member.name.as_str()).collect()
    }
}
