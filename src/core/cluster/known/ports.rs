//! What the members of a cluster of three or more report about each other's published ports.
//!
//! `visits/watch.rs` makes the reports, and the status and the incident `port` read them. A report is part of its watcher's
//! node state (`protocol/visit_reports.rs`).

use std::net::SocketAddr;

use super::Known;
use crate::cluster::presence::Presence;
use crate::config::Handler;
use crate::protocol::node_state::{AppState, NodeState, ShortDigest};
use crate::protocol::visit_reports::VisitReport;
use crate::types::name::{AppName, NodeName};
use crate::types::status::Warning;
use crate::types::text::list;
use crate::types::visit::PortState;

/// A text names this many watchers.
const MAX_NAMED: usize = 3;

/// A published address at which the site should answer, and which accepts no connections.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ClosedPort {
    pub(crate) app: AppName,
    pub(crate) server: NodeName,
    pub(crate) address: SocketAddr,
    pub(crate) watchers: Vec<NodeName>,
    /// Whether the port is closed on all servers of the application that are in service.
    pub(crate) is_shared: bool,
}

impl ClosedPort {
    pub(crate) fn text(&self) -> String {
        let Self { app, server, address, watchers, is_shared } = self;
        let watchers = list(watchers, MAX_NAMED);
        let others = if *is_shared { ", and the port is closed on all other servers too" } else { "" };
        format!("{watchers} cannot connect to {app} at {address} ({server}), whose check passes{others}")
    }

    pub(crate) fn remedy(&self) -> String {
        if self.is_shared {
            return "Visitors may fail on all of them. Check their firewalls and web servers.".to_owned();
        }

        format!(
            "Visitors may fail there too, and picored does not remove {} for this. Check its firewall, its uplink and \
             whether its web server listens at that address, or run `picored maintenance on` there.",
            self.server
        )
    }
}

/// Whether the operator has told this notifier that ports are closed on purpose.
pub(crate) fn ignores_closed_ports(handler: &Handler) -> bool {
    handler.notify_ignore.contains(&Warning::UNREACHABLE_ADDRESS.name())
}

/// The sentence that says how to do so.
pub(crate) fn acceptance_advice(handler: &Handler) -> String {
    let mut kinds = handler.notify_ignore.clone();
    kinds.push(Warning::UNREACHABLE_ADDRESS.name());
    format!(
        "If the port is closed on purpose, set `notify_ignore = {kinds:?}` for the handler {} on all servers.",
        handler.name
    )
}

/// The address in a report, if its port is in the state `least` or a worse one.
fn reported_address(report: VisitReport, least: PortState) -> Option<SocketAddr> {
    match report {
        VisitReport::PortClosed(address) => Some(address),
        VisitReport::PortUnreached(address) if least <= PortState::Unreached => Some(address),
        _ => None,
    }
}

/// What `watchers` report about `app` on `server`. Of several addresses, the first one stands for all.
fn reported_port(watchers: &[&NodeState], app: &AppName, server: &NodeName, least: PortState) -> Option<ClosedPort> {
    let subject = ShortDigest::of_port(app, server);
    let address_of = |state: &NodeState| reported_address(state.visit_report(subject)?, least);

    let address = watchers.iter().find_map(|it| address_of(it))?;
    let watchers = watchers.iter().filter(|it| address_of(it) == Some(address)).map(|it| it.node.clone()).collect();
    Some(ClosedPort { app: app.clone(), server: server.clone(), address, watchers, is_shared: false })
}

impl Known {
    /// Whether `member` runs, and says that it serves `app`.
    pub(crate) fn serves(&self, member: &NodeName, app: &AppName) -> bool {
        let Some(member) = self.view.members().get(member) else { return false };
        member.presence.is_running() && member.apps.get(app).is_some_and(|app| app.up && app.state == AppState::Up)
    }

    /// The ports that running members report as closed, including those of servers that are out of service by now.
    pub(crate) fn closed_ports(&self) -> Vec<ClosedPort> {
        let is_watcher = |state: &&NodeState| state.reports_failed_port() && self.is_running(&state.node);
        let watchers: Vec<_> = self.node_states.iter().filter(is_watcher).collect();
        if watchers.is_empty() {
            return Vec::new();
        }

        let mut closed = Vec::new();
        for app in self.view.apps() {
            if let Some(ports) = self.shared_closure(&watchers, app) {
                closed.extend(ports);
                continue;
            }

            for server in self.view.claims(app).keys() {
                if self.view.members()[server].presence.is_member() {
                    closed.extend(reported_port(&watchers, app, server, PortState::Closed));
                }
            }
        }
        closed
    }

    /// The ports of all servers of `app` that are in service, if none of these servers reaches another.
    ///
    /// One watcher that reaches no site may have a broken uplink. If all of them do, a new firewall rule is the likely cause.
    fn shared_closure(&self, watchers: &[&NodeState], app: &AppName) -> Option<Vec<ClosedPort>> {
        let mut ports = Vec::new();
        for server in self.view.claims(app).keys().filter(|server| self.serves(server, app)) {
            if watchers.iter().all(|watcher| watcher.node != *server) {
                return None;
            }

            let port = reported_port(watchers, app, server, PortState::Unreached)?;
            ports.push(ClosedPort { is_shared: true, ..port });
        }
        (ports.len() > 1).then_some(ports)
    }

    /// Whether a member could not connect to `app` on `server` when it last tried, even if that member is away by now.
    pub(crate) fn is_port_in_doubt(&self, app: &AppName, server: &NodeName) -> bool {
        let is_member = |name: &NodeName| self.view.presence(name).is_some_and(Presence::is_member);
        let watchers = Vec::from_iter(self.node_states.iter().filter(|state| is_member(&state.node)));

        is_member(server) && reported_port(&watchers, app, server, PortState::Unreached).is_some()
    }

    /// Whether a running member has just found the closed port of `app` on `server` open again.
    pub(crate) fn is_port_reopened(&self, app: &AppName, server: &NodeName) -> bool {
        let subject = ShortDigest::of_port(app, server);
        let mut running = self.node_states.iter().filter(|state| self.is_running(&state.node));
        running.any(|state| state.visit_report(subject) == Some(VisitReport::PortReopened))
    }

    /// A notifier of this node that reports closed ports.
    fn port_notifier(&self) -> Option<&Handler> {
        self.settings.handlers.iter().find(|handler| self.mode(handler).is_notifier && !ignores_closed_ports(handler))
    }

    /// Whether no notifier reports closed ports. Only then may a reload or a start forget them.
    pub(crate) fn accepts_closed_ports(&self) -> bool {
        self.has_loaded_handlers() && self.port_notifier().is_none()
    }

    /// The sentence that says how to end the warning about a port that is closed on purpose.
    pub(crate) fn acceptance_advice(&self) -> String {
        match self.port_notifier() {
            Some(handler) => acceptance_advice(handler),
            None => "If the port is closed on purpose, run `picored reload` on all servers.".to_owned(),
        }
    }
}
