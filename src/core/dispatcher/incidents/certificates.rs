//! Notices about certificates that expire soon. All servers share one incident, because a renewal that fails usually fails
//! on all of them.

use std::time::Duration;

use super::assess::{Assessment, Notice};
use super::compare::{Finding, Grade};
use super::subject::Subject;
use super::wording::MAX_NAMES;
use crate::protocol::node_state::AppState;
use crate::types::certificate::Certificate;
use crate::types::name::{AppName, NodeName};
use crate::types::text::list;

/// How long a notice waits for the checks of other servers. A web server that reloads may also alternate between its old
/// and its new certificate for a moment.
const GATHER: Duration = Duration::from_secs(10);

/// An application on a server.
type Place<'a> = (&'a AppName, &'a NodeName);

impl Assessment<'_> {
    /// The next notice about the certificates of the servers that `concerns` accepts.
    pub(super) fn certificates(&mut self, concerns: impl Fn(&NodeName) -> bool) -> Option<Notice> {
        let known = self.cx.known;
        let mut findings = Vec::new();
        let mut expiring = Vec::new();
        for (server, member) in known.view.current().filter(|(server, _)| concerns(server)) {
            let Some(state) = known.node_states.get(server) else { continue };
            for report in state.apps.iter().filter(|report| self.handler.sees(&report.name)) {
                let subject = Subject::Certificate(server.clone(), report.name.clone());
                let warning = report.certificate.warning(report.state == AppState::Down, known.seen.wall);
                let finding = match (&report.certificate, warning) {
                    // After a restart, a failing check has not got as far as the certificate behind its redirect.
                    (Certificate::Fine, _) if !matches!(report.state, AppState::Unknown | AppState::Down) => {
                        Finding::Working(GATHER)
                    }
                    (_, Some((host, until))) if member.presence.is_running() => {
                        expiring.push((until, server, host, subject.clone()));
                        Finding::Failing(Grade::Usual, GATHER)
                    }
                    _ => Finding::Unknown,
                };
                findings.push((subject, finding));
            }
        }
        let change = self.compare(findings)?;

        let changed = places(&change.subjects);
        let remaining = places(&change.remaining);
        let first = expiring.into_iter().filter(|(.., subject)| change.subjects.contains(subject)).min();
        let text = if let Some((until, server, host, _)) = first {
            let (expires, is) = if until > known.seen.wall { ("expires soon", "is") } else { ("has expired", "was") };
            let until = until.rfc3339()[.."2026-01-31T12:00".len()].replace('T', " ");
            format!(
                "A certificate {expires} for {changed}. The certificate of {host} on {server} {is} valid until {until} UTC, \
                 and clients that verify it refuse it after that. Renew it, and reload the server that uses it."
            )
        } else if remaining.is_empty() {
            format!("All clear: no certificate expires soon for {changed}.")
        } else {
            format!("Update: no certificate expires soon for {changed}. A renewal is still missing for {remaining}.")
        };
        Some(change.notice(&text))
    }
}

/// `api on web1; www on web1 and web2`
fn places(subjects: &[Subject]) -> String {
    let mut sorted: Vec<_> = subjects.iter().filter_map(|it| it.app().zip(it.server())).collect();
    sorted.sort_unstable();
    let of_app = |group: &[Place<'_>]| {
        let servers: Vec<_> = group.iter().map(|(_, server)| server.as_str()).collect();
        format!("{} on {}", group[0].0, list(&servers, MAX_NAMES))
    };
    sorted.chunk_by(|a, b| a.0 == b.0).map(of_app).collect::<Vec<_>>().join("; ")
}
