//! What the members of a cluster of three or more report about each other's published ports.
//!
//! `visits/watch.rs` makes the reports, and the status and the incident `port` read them. A report is one of the reasons in its
//! watcher's node state, which earlier releases pass on. Its text is the address that is closed, or [`REOPENED`].

use std::net::SocketAddr;

use super::Known;
use crate::protocol::node_state::{AppState, NodeState, ShortDigest};
use crate::types::name::{AppName, NodeName};
use crate::types::text::list;

/// The report of a port that was closed, and accepts connections again.
pub(crate) const REOPENED: &str = "reopened";
/// A text names this many watchers.
const MAX_NAMED: usize = 3;

/// A published address at which the site has answered, and which no longer accepts connections.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ClosedPort {
    pub(crate) app: AppName,
    pub(crate) server: NodeName,
    pub(crate) address: SocketAddr,
    pub(crate) watchers: Vec<NodeName>,
}

impl ClosedPort {
    pub(crate) fn text(&self) -> String {
        let Self { app, server, address, watchers } = self;
        let watchers = list(watchers, MAX_NAMED);
        format!("{watchers} can no longer connect to {app} at {address} ({server}), whose check passes")
    }

    pub(crate) fn remedy(&self) -> String {
        let (server, watchers) = (&self.server, list(&self.watchers, MAX_NAMED));
        format!(
            "Visitors may fail there too, and picored does not remove {server} for this. Check its firewall, its \
             uplink and whether it still has that address, or run `picored maintenance on` there. If you have blocked \
             only {watchers} on purpose, `picored reload` on {watchers} accepts that."
        )
    }
}

/// What `watchers` report about `app` on `server`. Of several closed addresses, the first one stands for all.
fn closed_port(watchers: &[&NodeState], app: &AppName, server: &NodeName) -> Option<ClosedPort> {
    let subject = ShortDigest::of_port(app, server);
    let address_of = |state: &NodeState| state.reasons.of(subject)?.parse::<SocketAddr>().ok();

    let address = watchers.iter().find_map(|it| address_of(it))?;
    let watchers = watchers.iter().filter(|it| address_of(it) == Some(address)).map(|it| it.node.clone()).collect();
    Some(ClosedPort { app: app.clone(), server: server.clone(), address, watchers })
}

impl Known {
    /// Whether `member` runs, and says that it serves `app`.
    pub(crate) fn serves(&self, member: &NodeName, app: &AppName) -> bool {
        let Some(member) = self.view.members().get(member) else { return false };
        member.state.is_active() && member.apps.get(app).is_some_and(|it| it.up && it.state == AppState::Up)
    }

    /// The ports that running members report as closed, including those of servers that are out of service by now.
    pub(crate) fn closed_ports(&self) -> Vec<ClosedPort> {
        let has_report = |state: &&NodeState| state.reasons.texts().any(|it| it.parse::<SocketAddr>().is_ok());
        let watchers = Vec::from_iter(self.node_states.iter().filter(has_report).filter(|it| self.is_active(&it.node)));
        if watchers.is_empty() {
            return Vec::new();
        }

        let mut closed = Vec::new();
        for (server, member) in self.view.members().iter().filter(|(_, it)| !it.is_gone()) {
            closed.extend(member.apps.keys().filter_map(|app| closed_port(&watchers, app, server)));
        }
        closed
    }

    /// Whether a running member has just found the closed port of `app` on `server` open again.
    pub(crate) fn is_port_reopened(&self, app: &AppName, server: &NodeName) -> bool {
        let subject = ShortDigest::of_port(app, server);
        self.node_states.iter().any(|it| it.reasons.of(subject) == Some(REOPENED) && self.is_active(&it.node))
    }
}
