//! Notices about files and actions that fail. All servers share one incident, because one mistake usually hits them all.

use std::time::Duration;

use super::assess::{Assessment, Notice};
use super::compare::{Finding, Grade};
use super::subject::Subject;
use super::wording::MAX_NAMES;
use crate::protocol::node_state::LocalHealth;
use crate::types::name::NodeName;
use crate::types::text::list;

/// How long a notice waits for other servers that fail or recover for the same reason.
const GATHER: Duration = Duration::from_secs(3);

impl Assessment<'_> {
    /// The next notice about the files and actions of the servers that `concerns` accepts.
    pub(super) fn local_work(&mut self, concerns: impl Fn(&NodeName) -> bool) -> Option<Notice> {
        let known = self.cx.known;
        let mut findings = Vec::new();
        for (server, member) in known.view.current().filter(|(server, _)| concerns(server)) {
            let finding = match known.node_states.get(server).map(|state| state.local_health) {
                _ if !member.presence.is_running() => Finding::Unknown,
                Some(LocalHealth::Failing) => Finding::Failing(Grade::Usual, GATHER),
                Some(LocalHealth::Warning) => Finding::Failing(Grade::Minor, GATHER),
                Some(LocalHealth::Working) => Finding::Working(GATHER),
                _ => Finding::Unknown,
            };
            findings.push((Subject::Local(server.clone()), finding));
        }
        let change = self.compare(findings)?;

        let servers: Vec<_> = change.subjects.iter().filter_map(Subject::server).collect();
        let remaining: Vec<_> = change.remaining.iter().filter_map(Subject::server).collect();
        let names = list(&servers, MAX_NAMES);
        let text = if change.is_failure {
            let health = |server: &NodeName| Some(known.node_states.get(server)?.local_health);
            let failing = servers.iter().copied().find(|server| health(server) == Some(LocalHealth::Failing));
            let first = failing.unwrap_or(servers[0]);
            let problem = if failing.is_some() { "fails" } else { "needs attention" };
            let source = if servers.len() > 1 { format!(". {first} reports") } else { String::new() };
            format!("A file or action {problem} on {names}{source}: {}", known.fault(first).unwrap_or_default())
        } else if remaining.is_empty() {
            format!("All clear: files and actions no longer fail on {names}.")
        } else {
            let remaining = list(&remaining, MAX_NAMES);
            format!("Update: files and actions no longer fail on {names}. They have not recovered on {remaining}.")
        };
        Some(change.notice(&text))
    }
}
