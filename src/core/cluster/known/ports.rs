//! What the members of a cluster of three or more report about each other's published ports, and what follows for DNS.
//!
//! `visits/watch.rs` makes the reports, and the status and the incident `port` read them. A report is part of its watcher's
//! node state (`protocol/visit_reports.rs`).
//!
//! Watchers that have seen the port open also report it as observers do, and `observers` counts them. But a firewall that admits
//! only a CDN, or that bans the other servers, looks like a closed port. So their reports count only while the visitors lose
//! nothing by a removal: see [`Known::can_do_without`].

use std::collections::BTreeMap;
use std::net::SocketAddr;

use super::Known;
use crate::cluster::presence::Presence;
use crate::config::{Handler, Mode};
use crate::protocol::node_state::{AppReport, AppState, NodeState, ShortDigest, Symptom};
use crate::protocol::visit_reports::VisitReport;
use crate::types::address::Family;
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
        let others = if *is_shared { ", and the port is closed on all other healthy servers too" } else { "" };
        format!("{watchers} cannot connect to {app} at {address} ({server}), whose check passes{others}")
    }

    pub(crate) fn consequence(&self, known: &Known) -> Consequence {
        let Self { app, server, address, .. } = self;
        let Some(seen) = known.view.members().get(server).and_then(|it| it.apps.get(app)) else {
            return Consequence::Nothing;
        };
        let mut receipts = known.published_last().filter(|(receipt, _)| receipt.app == *app);
        let is_in_dns = receipts.any(|(receipt, _)| receipt.has_published(server));
        let withdrawn = known.view.unreached_families.get(app).and_then(|families| families.get(server));

        if !is_in_dns && seen.has_closed_port() {
            Consequence::Removed
        } else if !is_in_dns && seen.is_untested {
            Consequence::NotAdded
        } else if seen.up && withdrawn == Some(&Family::of(address.ip())) {
            Consequence::Withdrawn
        } else {
            Consequence::Nothing
        }
    }

    pub(crate) fn remedy(&self, known: &Known) -> String {
        let is_guess = known.settings.apps.iter().any(|app| app.name == self.app && app.has_guessed_ports());
        let other_port = if is_guess { " If visitors use another port, set `port` in [[app]]." } else { "" };
        self.repair(known) + other_port
    }

    fn repair(&self, known: &Known) -> String {
        const STEPS: &str = "Check its firewall, its uplink and whether its web server listens at that address";

        let server = &self.server;
        let is_untested = known.view.claims(&self.app).get(server).is_some_and(|claim| claim.is_untested);
        match self.consequence(known) {
            Consequence::Removed => format!("{server} is out of DNS until the port opens. {STEPS}."),
            Consequence::NotAdded => format!("{server} is new, and stays out of DNS until it answers. {STEPS}."),
            Consequence::Withdrawn => format!("picored withdraws that address from DNS until the port opens. {STEPS}."),
            Consequence::Nothing if self.is_shared => {
                "Visitors may fail on all of them. Check their firewalls and web servers.".to_owned()
            }
            Consequence::Nothing if is_untested => {
                format!("{server} is new, and is in DNS only while no other server is healthy. {STEPS}.")
            }
            Consequence::Nothing => format!(
                "Visitors may fail there too, and picored does not keep {server} out of DNS for this. {STEPS}, or run \
                 `picored maintenance on` there."
            ),
        }
    }
}

/// What a closed port has done to DNS.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Consequence {
    Nothing,
    /// The server has left DNS.
    Removed,
    /// The server is new, and has not entered DNS.
    NotAdded,
    /// Only the addresses of that family leave DNS.
    Withdrawn,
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
        "If the port is closed on purpose, set `notify_ignore = {kinds:?}` for the handler {} on all servers. Closed ports \
         then keep no server out of DNS.",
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

    /// The same, or it would if its port were open.
    pub(crate) fn passes_check(&self, member: &NodeName, app: &AppName) -> bool {
        let seen = self.view.members().get(member).and_then(|it| it.apps.get(app));
        self.serves(member, app) || seen.is_some_and(|it| it.has_closed_port())
    }

    /// Whether the visitors of `server`, or those of one address `family`, have equal servers to go to. Otherwise a ban of the
    /// other servers could move them to a backup or to saved pages, or take the last working address out of DNS.
    pub(super) fn can_do_without(
        &self,
        running: &BTreeMap<&NodeName, &NodeState>,
        server: &NodeName,
        report: &AppReport,
        family: Option<Family>,
    ) -> bool {
        let priorities = self.priorities(&report.name);
        let Some(&own_priority) = priorities.get(server) else { return false };

        // A server whose uplink is broken reaches nobody, which says nothing about the others. But if only one other runs, nobody
        // else can notice that its port closes too. And a watcher's death does not open the ports that it has found closed.
        let others_running = running.values().filter(|it| it.node != *server && it.app(&report.name).is_some());
        let has_other_watcher = others_running.count() > 1;
        let is_watcher = |state: &&NodeState| {
            state.reports_failed_port() && !state.has_no_vote() && (state.node != *server || !has_other_watcher)
        };
        let watchers = Vec::from_iter(self.node_states.iter().filter(is_watcher));

        let mut others = Vec::new();
        let mut min_up = 1;
        for (name, &priority) in &priorities {
            let Some(state) = self.node_states.get(name) else { continue };
            let Some(other) = state.app(&report.name) else { continue };
            if let Some(selection) = &other.selection {
                if selection.mode != Mode::All {
                    return false;
                }
                min_up = min_up.max(selection.min_up);
            }

            let takes_visitors =
                priority <= own_priority && running.contains_key(name) && self.is_healthy(state, other);
            if name == server || !takes_visitors {
                continue;
            }

            // web3 has only banned the other servers, and then web1's port closes. Without web3, half of the visitors would go to
            // web1 instead of a third. Nobody can tell which of the two is the ban.
            if reported_port(&watchers, &report.name, name, PortState::Unreached).is_some() {
                return false;
            }
            others.push((other, priority));
        }

        let has_equal = others.iter().any(|(_, priority)| *priority == own_priority);
        let has_family = |family| others.iter().flat_map(|(it, _)| &it.publish).any(|it| Family::of(*it) == family);
        let mut lost =
            report.publish.iter().map(|it| Family::of(*it)).filter(|it| family.is_none_or(|only| only == *it));
        has_equal && others.len() >= min_up.into() && lost.all(has_family)
    }

    /// Whether an application takes visitors and has no trouble with them. The view may not have caught up with `report` yet.
    fn is_healthy(&self, state: &NodeState, report: &AppReport) -> bool {
        let seen = self.view.members().get(&state.node).and_then(|member| member.apps.get(&report.name));
        let passes = report.state == AppState::Up || report.state == AppState::Unknown && seen.is_some_and(|it| it.up);
        passes && !report.is_untested && report.symptom != Symptom::Intermittent
    }

    /// Whether the watchers' reports about `app` on `server` may be about to take it out of DNS.
    pub(crate) fn is_port_removal_likely(&self, app: &AppName, server: &NodeName) -> bool {
        self.tallies().iter().any(|tally| tally.is_of_port && tally.app == app && tally.member == server)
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
        let servers = Vec::from_iter(self.view.claims(app).keys().filter(|server| self.passes_check(server, app)));
        let mut ports = Vec::new();
        for &server in &servers {
            if watchers.iter().all(|watcher| watcher.node != *server) {
                return None;
            }

            // One server that is cut off in both directions loses all others, and they lose it.
            let port = reported_port(watchers, app, server, PortState::Unreached)?;
            let subject = ShortDigest::of_port(app, server);
            let reports =
                watchers.iter().filter_map(|it| reported_address(it.visit_report(subject)?, PortState::Unreached));
            if servers.len() > 2 && reports.count() < 2 {
                return None;
            }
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

    /// Whether no notifier reports closed ports. Only then may `reload --forget` forget them.
    pub(crate) fn accepts_closed_ports(&self) -> bool {
        self.has_loaded_handlers() && self.port_notifier().is_none()
    }

    /// Whether the config says that ports are closed on purpose. One without notifiers says nothing.
    pub(crate) fn are_ports_closed_on_purpose(&self) -> bool {
        self.accepts_closed_ports() && self.settings.handlers.iter().any(ignores_closed_ports)
    }

    /// The sentence that says how to end the warning about a port that is closed on purpose.
    pub(crate) fn acceptance_advice(&self) -> String {
        match self.port_notifier() {
            Some(handler) => acceptance_advice(handler),
            None => "If the port is closed on purpose, run `picored reload --forget` on all servers.".to_owned(),
        }
    }
}
