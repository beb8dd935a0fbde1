//! Notices about a server to whose site others can no longer connect, in a cluster of three or more.
//!
//! Several members watch each server, and gossip what they find. The runner turns that into one incident, which outlives any
//! watcher. Two servers cannot rely on a runner for this, and use `address` instead.

use std::time::Duration;

use super::assess::{Assessment, Notice, Wait};
use super::{address, wording};
use crate::cluster::known::ports::ClosedPort;
use crate::protocol::node_state::ShortDigest;
use crate::protocol::reports::Reported;
use crate::types::event::EventKind;
use crate::types::name::NodeName;

/// How long a notice waits for the other watchers. They also need a moment to try a server that has returned from its repair.
const GATHER: Duration = Duration::from_secs(5);
/// How long an incident stays open without any report. Its only watcher may be out of touch for a moment.
const MAX_UNREPORTED: Duration = Duration::from_secs(60);

fn notice(server: &NodeName, state: &'static str, text: &str) -> Notice {
    Notice {
        kind: EventKind::Reconcile,
        app: None,
        server: None,
        incident: format!("port/{server}"),
        state,
        attributes: vec![("cause".into(), address::CAUSE.into()), wording::message(text)],
        changes: vec![(ShortDigest::of_closed_ports(server), (state == "open").then(Reported::default))],
    }
}

impl Assessment<'_> {
    /// The next notice about the ports of the servers that `concerns` accepts.
    pub(super) fn closed_ports(&mut self, concerns: impl Fn(&NodeName) -> bool) -> Option<Notice> {
        let known = self.cx.known;
        let mut closed = known.closed_ports();
        closed.retain(|it| self.handler.sees(&it.app) && concerns(&it.server));
        if closed.is_empty() && self.open.is_empty() {
            return None;
        }

        // All servers are assessed, so that each wait continues.
        let mut first = None;
        for server in known.view.members().keys() {
            let next = if self.open.contains_key(&ShortDigest::of_closed_ports(server)) {
                self.resolve_port(server, &closed)
            } else {
                self.report_port(server, &closed)
            };
            first = first.or(next);
        }
        first
    }

    fn report_port(&mut self, server: &NodeName, closed: &[ClosedPort]) -> Option<Notice> {
        let port = closed.iter().find(|it| it.server == *server && self.cx.known.serves(server, &it.app))?;
        if self.waited(Wait::Port(server.clone())) < GATHER {
            return None;
        }

        Some(notice(server, "open", &format!("{}. {}", port.text(), port.remedy())))
    }

    fn resolve_port(&mut self, server: &NodeName, closed: &[ClosedPort]) -> Option<Notice> {
        let known = self.cx.known;
        if closed.iter().any(|it| it.server == *server) {
            return None;
        }

        if known.view.apps().any(|app| self.handler.sees(app) && known.is_port_reopened(app, server)) {
            return Some(notice(
                server,
                "resolved",
                &format!("All clear: the site on {server} accepts connections again."),
            ));
        }

        // The watchers have been reloaded or are gone, so the port may still be closed.
        let is_gone = known.is_forgotten(server);
        if !is_gone && self.waited(Wait::Port(server.clone())) < MAX_UNREPORTED {
            return None;
        }

        let text = format!("Update: the closed port on {server} is no longer reported, but may still be closed.");
        Some(notice(server, "resolved", &text))
    }
}
