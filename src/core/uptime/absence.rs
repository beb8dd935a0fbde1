//! Servers that are away although the view does not call them down: stopped ones, and those that this node has not seen
//! since it started.
//!
//! An orderly stop is planned work until the application is back, within the limits that a turn has for a reboot. The
//! recorder keeps these times across its interruptions, and asks here for the state of each server.
//!
//! The times are not persisted, so a restart of this node begins them again.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::cluster::known::Known;
use crate::cluster::presence::Presence;
use crate::cluster::service::{Downtime, Service};
use crate::node::Node;
use crate::types::name::{AppName, NodeName};
use crate::types::status::{TurnPhase, TurnStatus, TurnWork};
use crate::types::time::{Instant, Now};
use crate::types::uptime::{Cause, length};

#[derive(Debug)]
struct Absence {
    /// When this node noticed it.
    since: Instant,
    /// A stopped server had a failing check. An unseen one was in DNS, or was removed from it for a failure.
    has_failed: bool,
    returned: Option<Instant>,
}

#[derive(Debug)]
pub(super) struct Absences(BTreeMap<NodeName, Absence>);

fn is_stopped(known: &Known, server: &NodeName) -> bool {
    known.announced_departure(server).is_some_and(Presence::is_stopped)
}

fn down(cause: Cause, detail: String) -> Service {
    Service::Down(Downtime::new(cause, &detail))
}

/// The servers of each application that this node has not seen since it started.
pub(super) fn unseen_servers(node: &Node) -> BTreeMap<&AppName, BTreeSet<&NodeName>> {
    let (known, unseen) = (node.known(), node.unseen_members());
    if unseen.is_empty() {
        return BTreeMap::new();
    }
    let apps = known.claims.iter().filter_map(|(app, claims)| {
        let owners = || claims.iter().filter_map(|(_, owner)| owner.as_ref());
        // Claims outlast an application. It is gone if servers that have had it are back, and none has it now.
        let is_gone = known.view.claims(app).is_empty() && owners().any(|it| !unseen.contains(it));
        let servers: BTreeSet<_> = owners().filter(|it| unseen.contains(it)).collect();
        (!is_gone && !servers.is_empty()).then_some((app, servers))
    });
    apps.collect()
}

impl Absences {
    pub(super) fn new(node: &Node, now: Instant) -> Self {
        let mut absences = Self(BTreeMap::new());
        absences.update(node, now);
        absences
    }

    /// Records who is away now.
    pub(super) fn update(&mut self, node: &Node, now: Instant) {
        let known = node.known();
        let mut away = node.unseen_members();
        for (name, member) in known.view.members() {
            if member.presence.is_stopped() {
                away.insert(name);
            }
        }

        self.0.retain(|server, absence| {
            if away.contains(server) {
                return absence.returned.is_none();
            }
            let returned = *absence.returned.get_or_insert(now);
            now.since(returned) < known.settings.turns.recover_within
        });

        for server in away {
            if !self.0.contains_key(server) {
                let has_failed = Self::begins_as_failure(known, server);
                self.0.insert(server.clone(), Absence { since: now, has_failed, returned: None });
            }
        }
    }

    /// Whether the absence of `server` counts as a failure from its start.
    fn begins_as_failure(known: &Known, server: &NodeName) -> bool {
        if let Some(member) = known.view.members().get(server) {
            return member.apps.keys().any(|app| known.check_failure(app, server).is_some());
        }

        // The stored receipts wait in the settings until the node has joined.
        let mut receipts = known.receipts.iter().chain(&known.stored_receipts);
        receipts.any(|receipt| receipt.has_published(server) || receipt.failure(Duration::ZERO, server).is_some())
    }

    /// The state of `app` on a member of the view, which was `last` before.
    pub(super) fn of_member(
        &self,
        (known, turns): (&Known, &[TurnStatus]),
        (server, app): (&NodeName, &AppName),
        last: &Service,
        now: Now,
    ) -> Service {
        let is_overdue = turns.iter().any(|it| it.node == server.as_str() && it.phase == TurnPhase::Failed);
        match Service::of(known, server, app, is_overdue) {
            Service::Down(it) if it.cause == Cause::Stop && self.is_overdue(known, server, now) => lost(known),
            Service::Down(it) if it.cause == Cause::Check && self.is_starting(known, server, last, now.at) => {
                Service::Unknown
            }
            state => state,
        }
    }

    /// The state of a server that this node has not seen since it started.
    pub(super) fn of_unseen(&self, (known, turns): (&Known, &[TurnStatus]), server: &NodeName, now: Now) -> Service {
        let reboot = turns.iter().find(|it| it.node == server.as_str() && it.work == TurnWork::Reboot);
        let is_overdue = self.is_overdue(known, server, now);
        let has_failed = !known.awaits_returns && self.0.get(server).is_some_and(|it| it.has_failed);
        match (reboot, is_stopped(known, server)) {
            (Some(turn), _) if turn.phase == TurnPhase::Failed => down(Cause::FailedTurn, turn.work.noun().into()),
            (Some(turn), _) => down(Cause::Turn, turn.work.noun().into()),
            (None, true) if is_overdue => lost(known),
            (None, true) => down(Cause::Stop, String::new()),
            _ if has_failed || is_overdue => {
                down(Cause::Unreachable, format!("not seen since {} started", known.settings.name))
            }
            // It may have been stopped for a reboot.
            _ => Service::Unknown,
        }
    }

    /// Whether `server` has been away for longer than a reboot may take, and no maintenance explains that.
    fn is_overdue(&self, known: &Known, server: &NodeName, now: Now) -> bool {
        self.0.get(server).is_some_and(|it| it.returned.is_none() && known.outlasts_reboot(server, it.since, now))
    }

    /// Whether a failing check only means that the application starts more slowly than picored.
    fn is_starting(&self, known: &Known, server: &NodeName, last: &Service, now: Instant) -> bool {
        match last {
            Service::Down(last) if last.cause == Cause::Stop => self.0.get(server).is_some_and(|it| !it.has_failed),
            // A node does not know how its previous run has ended.
            Service::Unknown => {
                *server == known.settings.name && now.since(known.started) < known.settings.turns.recover_within
            }
            _ => false,
        }
    }
}

/// The state of a stopped server that is overdue. It has no cause of its own, because earlier releases could not read one.
fn lost(known: &Known) -> Service {
    down(Cause::Unreachable, format!("not back {} after a stop", length(known.settings.turns.reboot_within)))
}
