//! The condition of an application on a server: whether it works, why not, and whether DNS reflects that.

use std::collections::BTreeSet;
use std::time::Duration;

use crate::cluster::known::Known;
use crate::cluster::presence::{Presence, Reach};
use crate::cluster::view::{Member, MemberApp};
use crate::dispatcher::facts::Context;
use crate::dispatcher::records::{Failure, Records};
use crate::governor::Gate;
use crate::protocol::node_state::AppState;
use crate::types::name::{AppName, NodeName};

/// A DNS failure is worth a notice after this time. Before, a retry or another node may still make up for it.
pub(super) const LASTING_FAILURE: Duration = Duration::from_secs(10);

/// Why something is down.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Cause<'a> {
    /// Its own check fails, for this reason.
    Check(Option<&'a str>),
    /// The checks of its observers fail.
    Observers(Option<&'a str>),
    Unreachable,
    /// This server cannot reach it, but its site answers.
    Link(&'a NodeName),
    Maintenance,
    Stop,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Health<'a> {
    Up,
    /// Its check fails in the primary mode.
    Standby,
    Down(Cause<'a>),
    /// It is suspected, or has not been checked yet.
    Unknown,
}

/// Why DNS does not reflect the health.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Obstacle<'a> {
    Gate(Gate),
    /// The DNS handler keeps failing, for this reason.
    Failure(&'a str),
    /// The operator of the zone has disabled its addresses.
    Disabled,
    /// Its port is closed to the other servers, which has an incident of its own.
    ClosedPort,
    /// No check has ever passed, so there is nothing to write.
    Unwritten,
    /// It is in maintenance, and goes on working as the primary.
    Primary,
    /// The change is under way.
    Pending,
}

/// An application on a server, or a server without applications.
pub(super) struct Condition<'a> {
    pub(super) server: &'a NodeName,
    pub(super) app: Option<&'a AppName>,
    pub(super) health: Health<'a>,
    /// Whether it is healthy, but not needed.
    pub(super) is_standby: bool,
    /// Without an obstacle, all records of the application; otherwise those that do not reflect the health. Empty if
    /// the application has no DNS handler.
    pub(super) records: Vec<&'a Records<'a>>,
    /// Whether any of these records has the server. `None` if none is known to have it, and one was never read.
    pub(super) is_in_dns: Option<bool>,
    pub(super) obstacle: Option<Obstacle<'a>>,
}

impl Cause<'_> {
    pub(super) const fn is_planned(self) -> bool {
        matches!(self, Self::Maintenance | Self::Stop)
    }

    pub(super) const fn is_server_wide(self) -> bool {
        matches!(self, Self::Unreachable | Self::Link(_) | Self::Stop)
    }
}

impl<'a> Condition<'a> {
    /// The condition of `app` on a server, given all records and the servers that have died.
    pub(super) fn of(
        cx: Context<'a>,
        (all, dead): (&'a [Records<'a>], &BTreeSet<NodeName>),
        (server, member): (&'a NodeName, Option<&Member>),
        app: Option<&'a AppName>,
    ) -> Self {
        let Context { known, facts, .. } = cx;
        let member = member.filter(|_| !dead.contains(server) && !known.is_overdue(server));
        let health = member.map_or(Health::Down(Cause::Unreachable), |member| health(known, server, member, app));
        let is_back = known.is_peer_back && app.is_some_and(|app| known.stopped_site_answers(app, server));
        let answers = is_back
            || health == Health::Down(Cause::Unreachable) && app.is_some_and(|app| known.site_answers(app, server));
        let health = if answers { Health::Down(Cause::Link(&known.settings.name)) } else { health };
        let is_role = app.is_some_and(|app| facts.governor.follows_primary(app));
        let health = if is_role && matches!(health, Health::Down(Cause::Check(_))) { Health::Standby } else { health };
        let mut records: Vec<_> = all.iter().filter(|it| Some(&it.scope.1) == app && it.has_receipts).collect();
        let is_standby = health == Health::Up && app.is_some_and(|app| facts.governor.is_standby(app, server));
        let is_wanted = health == Health::Up && !is_standby;
        let has = |it: &Records<'_>| it.has(known, server).filter(|_| is_wanted || !it.is_unconfirmed(server));
        let is_right = |it: &Records<'_>| has(it) == Some(is_wanted);
        let obstacle = app.filter(|_| !records.iter().all(|it| is_right(it))).map(|app| {
            records.retain(|it| !is_right(it));
            let has_nothing_to_write = health != Health::Up && facts.governor.wanted(app).is_none();
            if let Some((_, gate)) = facts.governor.delays(app).find(|(name, _)| *name == server) {
                let is_primary = is_role && gate == Gate::NeverEmpty && known.works_in_maintenance(app, server);
                if is_primary { Obstacle::Primary } else { Obstacle::Gate(gate) }
            } else if is_wanted && member.and_then(|it| it.apps.get(app)).is_some_and(MemberApp::has_closed_port) {
                Obstacle::ClosedPort
            } else if let Some(failure) = records.iter().find_map(|it| lasting_failure(known, it)) {
                Obstacle::Failure(&failure.reason)
            } else if records.iter().all(|it| it.is_disabled(known, server)) {
                Obstacle::Disabled
            } else if has_nothing_to_write && records.iter().all(|it| it.published().is_none()) {
                Obstacle::Unwritten
            } else if (is_role || has_nothing_to_write)
                && known.view.claims(app).values().all(|it| it.standing.has_failed())
            {
                // No gate lists a server that this node has not seen healthy since its start, but no other replaces it either.
                Obstacle::Gate(Gate::NeverEmpty)
            } else {
                Obstacle::Pending
            }
        });
        let listed: Vec<_> = records.iter().map(|it| has(it)).collect();
        let is_in_dns = if listed.contains(&Some(true)) { Some(true) } else { listed.into_iter().min().flatten() };
        Self { server, app, health, is_standby, records, is_in_dns, obstacle }
    }

    /// Whether it is down, and not on purpose.
    pub(super) const fn has_failed(&self) -> bool {
        matches!(self.health, Health::Down(cause) if !cause.is_planned())
    }
}

/// The failure of `records`, if it has lasted long enough for a notice.
pub(super) fn lasting_failure<'a>(known: &Known, records: &Records<'a>) -> Option<&'a Failure> {
    records.failure.filter(|failure| known.seen.at.since(failure.since) >= LASTING_FAILURE)
}

fn health<'a>(known: &'a Known, server: &NodeName, member: &Member, app: Option<&AppName>) -> Health<'a> {
    match member.presence {
        Presence::Stopped { .. } | Presence::Gone(_) => return Health::Down(Cause::Stop),
        Presence::Dead | Presence::Lost => return Health::Down(Cause::Unreachable),
        Presence::Running(Reach::Suspect) => return Health::Unknown,
        Presence::Running(_) => {}
    }

    let Some(app) = app else { return Health::Up };
    let Some(seen) = member.apps.get(app) else { return Health::Up };
    if seen.up || seen.has_closed_port() {
        return Health::Up;
    }

    let cause = match seen.state {
        AppState::Unknown => return Health::Unknown,
        AppState::Maintenance if known.is_stopping(server) => Cause::Stop,
        AppState::Maintenance => match known.failure_before_work(app, server) {
            Some(reason) => Cause::Check(Some(reason)),
            None => Cause::Maintenance,
        },
        AppState::Down => Cause::Check(known.check_failure(app, server)),
        AppState::Up => Cause::Observers(known.check_failure(app, server)),
    };
    Health::Down(cause)
}
