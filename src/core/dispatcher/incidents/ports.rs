//! Notices about a server to whose site others can no longer connect, in a cluster of three or more.
//!
//! Several members watch each server, and gossip what they find. The runner turns that into one incident, which outlives any
//! watcher. Two servers cannot rely on a runner for this, and use `address` instead.

use std::time::Duration;

use super::assess::{Assessment, Notice};
use super::compare::{Finding, Grade};
use super::subject::Subject;
use crate::cluster::known::ports::ClosedPort;
use crate::types::name::NodeName;

/// How long a notice waits for the other watchers. They also need a moment to try a server that has returned from its repair.
const GATHER: Duration = Duration::from_secs(5);
/// How long an incident stays open without any report. Its only watcher may be out of touch for a moment.
const MAX_UNREPORTED: Duration = Duration::from_secs(60);

impl Assessment<'_> {
    /// The next notice about the ports of the servers that `concerns` accepts.
    pub(super) fn closed_ports(&mut self, concerns: impl Fn(&NodeName) -> bool) -> Option<Notice> {
        let known = self.cx.known;
        let mut closed = known.closed_ports();
        closed.retain(|it| self.handler.sees(&it.app) && concerns(&it.server));

        known.view.members().keys().map(|server| self.port(server, &closed)).fold(None, Option::or)
    }

    fn port(&mut self, server: &NodeName, closed: &[ClosedPort]) -> Option<Notice> {
        let (known, subject) = (self.cx.known, Subject::Port(server.clone()));
        let served = closed.iter().find(|it| it.server == *server && known.serves(server, &it.app));
        // The search for a reopened port visits all members.
        if served.is_none() && !self.is_open(&subject) {
            return None;
        }

        let (finding, text) = if let Some(port) = served {
            (Finding::Failing(Grade::Usual, GATHER), format!("{}. {}", port.text(), port.remedy()))
        } else if closed.iter().any(|it| it.server == *server) {
            (Finding::Unknown, String::new())
        } else if known.view.apps().any(|app| self.handler.sees(app) && known.is_port_reopened(app, server)) {
            (Finding::WORKING, format!("All clear: the site on {server} accepts connections again."))
        } else {
            // The watchers have been reloaded or are gone.
            let finding = if known.is_forgotten(server) { Finding::WORKING } else { Finding::Working(MAX_UNREPORTED) };
            (finding, format!("Update: the closed port on {server} is no longer reported, but may still be closed."))
        };
        Some(self.compare([(subject, finding)])?.notice(&text))
    }
}
