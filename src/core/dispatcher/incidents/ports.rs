//! Notices about a server to whose site others cannot connect, in a cluster of three or more.
//!
//! Several members watch each server, and gossip what they find. The runner turns that into one incident, which outlives any
//! watcher. Two servers cannot rely on a runner for this, and use `address` instead.

use std::time::Duration;

use super::assess::{Assessment, Notice};
use super::compare::{Finding, Grade};
use super::subject::Subject;
use crate::cluster::known::ports::{ClosedPort, Consequence, acceptance_advice, ignores_closed_ports};
use crate::types::name::NodeName;

/// How long a notice waits for the other watchers. They also need a moment to try a server that has returned from its repair.
const GATHER: Duration = Duration::from_secs(5);
/// How long it waits for the second watcher and for DNS instead, so that one message can say what has happened.
const MAX_REMOVAL: Duration = Duration::from_secs(30);
/// How long an incident stays open without any report. A watcher with a new disk needs up to two minutes to find the port again.
const MAX_UNREPORTED: Duration = Duration::from_secs(180);

impl Assessment<'_> {
    /// The next notice about the ports of the servers that `concerns` accepts.
    pub(super) fn closed_ports(&mut self, concerns: impl Fn(&NodeName) -> bool) -> Option<Notice> {
        let known = self.cx.known;
        let mut closed = known.closed_ports();
        closed.retain(|it| self.handler.sees(&it.app) && concerns(&it.server));

        known.view.members().keys().map(|server| self.port(server, &closed)).fold(None, Option::or)
    }

    /// One firewall rule for all servers is one fault, so it pages once.
    fn needs_own_incident(&self, port: &ClosedPort, closed: &[ClosedPort]) -> bool {
        if !port.is_shared {
            return true;
        }

        let shared = Vec::from_iter(closed.iter().filter(|other| other.app == port.app));
        if self.is_open(&Subject::Port(port.server.clone())) {
            return true;
        }
        let is_reported = shared.iter().any(|other| self.is_open(&Subject::Port(other.server.clone())));
        !is_reported && shared[0].server == port.server
    }

    /// The finding and the text for a port that is closed. Its grade says whether visitors still go there.
    fn closed_port(&self, port: &ClosedPort, subject: &Subject) -> (Finding, String) {
        let known = self.cx.known;
        let is_open = self.is_open(subject);

        // The first watcher that reaches the port again brings its server back, and the all-clear follows the last one.
        if is_open && known.is_port_reopened(&port.app, &port.server) {
            return (Finding::Unknown, String::new());
        }

        let finding = match port.consequence(known) {
            Consequence::Removed | Consequence::NotAdded | Consequence::Withdrawn => {
                Finding::Failing(Grade::Minor, GATHER)
            }
            Consequence::Nothing if is_open || known.is_port_removal_likely(&port.app, &port.server) => {
                Finding::Failing(Grade::Usual, MAX_REMOVAL)
            }
            Consequence::Nothing => Finding::Failing(Grade::Usual, GATHER),
        };
        let start = if is_open { "Update: " } else { "" };
        (finding, format!("{start}{}. {} {}", port.text(), port.remedy(known), acceptance_advice(self.handler)))
    }

    fn port(&mut self, server: &NodeName, closed: &[ClosedPort]) -> Option<Notice> {
        let known = self.cx.known;
        let subject = Subject::Port(server.clone());
        let served = closed.iter().find(|port| port.server == *server && known.passes_check(server, &port.app));
        // The search for a reopened port visits all members.
        if served.is_none() && !self.is_open(&subject) {
            return None;
        }

        let apps = Vec::from_iter(known.view.apps().filter(|app| self.handler.sees(app)));
        let (finding, text) = if ignores_closed_ports(self.handler) {
            (Finding::WORKING, format!("Update: the port on {server} now counts as closed on purpose."))
        } else if let Some(port) = served.filter(|port| self.needs_own_incident(port, closed)) {
            self.closed_port(port, &subject)
        } else if closed.iter().any(|port| port.server == *server) {
            (Finding::Unknown, String::new())
        } else if apps.iter().any(|app| known.is_port_reopened(app, server)) {
            (Finding::WORKING, format!("All clear: the site on {server} accepts connections again."))
        } else if apps.iter().any(|app| known.is_port_in_doubt(app, server)) {
            (Finding::Unknown, String::new())
        } else {
            // The server, its address or its watchers are gone.
            let is_member = known.view.members()[server].presence.is_member();
            let finding = if is_member { Finding::Working(MAX_UNREPORTED) } else { Finding::WORKING };
            (finding, format!("Update: the closed port on {server} is no longer reported, but may still be closed."))
        };
        Some(self.compare([(subject, finding)])?.notice(&text))
    }
}
