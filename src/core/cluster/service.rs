//! Whether an application is in service on a server, why not, and how long the cluster takes to notice a change.
//!
//! The history and the all-clear both use this, so that they name the same cause and length.

use std::time::Duration;

use crate::cluster::known::Known;
use crate::cluster::presence::Presence;
use crate::config::Check;
use crate::protocol::node_state::AppState;
use crate::types::name::{AppName, NodeName};
use crate::types::status::{TurnPhase, TurnWork};
use crate::types::text::shorten;
use crate::types::uptime::Cause;

/// The maximum length of a cause's detail, in bytes.
const MAX_DETAIL: usize = 120;

#[derive(Clone, Debug)]
pub(crate) struct Downtime {
    pub(crate) cause: Cause,
    pub(crate) detail: String,
    /// Whether visitors who still arrive get an answer, as during a drain.
    pub(crate) is_serving: bool,
}

#[derive(Debug)]
pub(crate) enum Service {
    Up,
    /// Not checked yet.
    Unknown,
    Down(Downtime),
}

impl Service {
    /// The state of `app` on `server`. A server that is away cannot report itself that its turn `is_overdue`.
    pub(crate) fn of(known: &Known, server: &NodeName, app: &AppName, is_overdue: bool) -> Self {
        let Some(member) = known.view.members().get(server) else { return Self::Unknown };
        let Some(seen) = member.apps.get(app) else { return Self::Unknown };
        if seen.up || known.site_answers(app, server) {
            return Self::Up;
        }
        let is_running = member.presence.is_running();
        let is_standby = is_running && known.is_turn_standby(server, app);
        let turn = known.turn(server).filter(|it| it.has_failed || it.phase.is_maintenance());
        let reason = || known.check_failure(app, server).unwrap_or_default();
        let term = known.node_states.get(server).and_then(|state| state.app(app)?.maintenance.as_ref());
        let note = term.and_then(|term| term.note.as_ref()).map(ToString::to_string).unwrap_or_default();
        let (cause, detail, is_serving) = match (member.presence, seen.state, turn) {
            (Presence::Dead | Presence::Lost, ..) if turn.is_none_or(|it| it.work != TurnWork::Reboot) => {
                (Cause::Unreachable, "", false)
            }
            (.., Some(turn)) if turn.has_failed || is_overdue => (Cause::FailedTurn, turn.work.noun(), is_standby),
            (.., Some(turn)) => (Cause::Turn, turn.work.noun(), is_running && turn.phase != TurnPhase::Working),
            (Presence::Stopped { .. } | Presence::Gone(_), ..) => (Cause::Stop, "", false),
            (_, AppState::Unknown, _) => return Self::Unknown,
            (_, AppState::Maintenance, _) if known.is_stopping(server) => (Cause::Stop, "", true),
            (_, AppState::Maintenance, _) if is_standby => return Self::Up,
            (_, AppState::Maintenance, _) => (Cause::Maintenance, note.as_str(), true),
            (_, AppState::Down, _) => (Cause::Check, reason(), false),
            (_, AppState::Up, _) => (Cause::Observers, reason(), false),
        };
        // Checks go on during planned work.
        let is_serving = is_serving && known.check_failure(app, server).is_none();
        Self::Down(Downtime { cause, detail: shorten(detail, MAX_DETAIL), is_serving })
    }
}

impl Downtime {
    /// A standby that has visitors, but can accept no write.
    pub(crate) fn saved_pages() -> Self {
        Self { cause: Cause::Fallback, detail: "read-only saved pages".to_owned(), is_serving: false }
    }

    /// The expected time from the failure until the cluster's verdict. Other servers are assumed to check as this one does.
    pub(crate) fn detection_time(&self, known: &Known, server: &NodeName, app: &AppName) -> Duration {
        match (self.cause, known.settings.apps.iter().find(|it| it.name == *app)) {
            (Cause::Unreachable, _) => {
                let verdict = known.membership.verdict(server);
                let suspected = verdict.and_then(|it| Some(it.since.since(it.suspicion.as_ref()?.since)));
                suspected.map_or(known.failover_time(), |time| time + known.membership.probe_period() * 3 / 2)
            }
            (Cause::Check | Cause::Observers, Some(app)) => match (app.time_to_down(), &app.check) {
                (Some((_, hanging)), _) if self.detail.contains("timed out") => app.interval / 2 + hanging,
                (Some((refusing, _)), _) => app.interval / 2 + refusing,
                (None, Check::Ttl(ttl)) if self.detail.starts_with("no beat") => *ttl / 2,
                (None, _) => Duration::ZERO,
            },
            _ => Duration::ZERO,
        }
    }

    /// The expected time from the repair until the application counts as up.
    pub(crate) fn recovery_time(&self, known: &Known, app: &AppName) -> Duration {
        let probed = known.settings.apps.iter().find(|it| it.name == *app && !matches!(it.check, Check::Ttl(_)));
        let Some(app) = probed else { return Duration::ZERO };
        let rise = app.retry_interval() * app.rise.saturating_sub(1);
        match self.cause {
            Cause::Check | Cause::Observers => app.interval / 2 + rise,
            Cause::Unreachable => rise,
            _ => Duration::ZERO,
        }
    }
}
