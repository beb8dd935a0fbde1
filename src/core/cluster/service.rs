//! Whether an application is in service on a server, why not, and how long the cluster takes to notice a change.
//!
//! The history and the all-clear both use this, so that they name the same cause and length.

use std::time::Duration;

use crate::cluster::known::Known;
use crate::cluster::presence::Presence;
use crate::config::Check;
use crate::protocol::node_state::{AppState, ShortDigest};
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
    /// Whether its checks use up their time, so that the failure is noticed later.
    is_timeout: bool,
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
        let turn = known.turn(server).filter(|turn| turn.has_failed || turn.phase.is_maintenance());
        let is_rebooting = turn.is_some_and(|turn| turn.work == TurnWork::Reboot);

        let mut downtime = match (member.presence, turn) {
            (Presence::Dead | Presence::Lost, _) if !is_rebooting => Downtime::new(Cause::Unreachable, ""),
            (_, Some(turn)) if turn.has_failed || is_overdue => {
                Downtime { is_serving: is_standby, ..Downtime::new(Cause::FailedTurn, turn.work.noun()) }
            }
            (_, Some(turn)) => {
                let is_serving = is_running && turn.phase != TurnPhase::Working;
                Downtime { is_serving, ..Downtime::new(Cause::Turn, turn.work.noun()) }
            }
            (Presence::Stopped { .. } | Presence::Gone(_), None) => Downtime::new(Cause::Stop, ""),
            (_, None) => match seen.state {
                AppState::Unknown => return Self::Unknown,
                AppState::Maintenance if known.is_stopping(server) => {
                    Downtime { is_serving: true, ..Downtime::new(Cause::Stop, "") }
                }
                AppState::Maintenance if is_standby => return Self::Up,
                AppState::Maintenance => Downtime::maintenance(known, server, app),
                AppState::Down => Downtime::failed_check(Cause::Check, known, server, app),
                AppState::Up => Downtime::failed_check(Cause::Observers, known, server, app),
            },
        };

        // Checks go on during planned work.
        downtime.is_serving = downtime.is_serving && known.check_failure(app, server).is_none();
        Self::Down(downtime)
    }
}

impl Downtime {
    /// A time in which the application serves nobody.
    pub(crate) fn new(cause: Cause, detail: &str) -> Self {
        Self { cause, detail: shorten(detail, MAX_DETAIL), is_serving: false, is_timeout: false }
    }

    fn maintenance(known: &Known, server: &NodeName, app: &AppName) -> Self {
        let note = known.node_states.get(server).and_then(|state| state.app(app)?.maintenance.as_ref()?.note.as_ref());
        let note = note.map(ToString::to_string).unwrap_or_default();
        Self { is_serving: true, ..Self::new(Cause::Maintenance, &note) }
    }

    fn failed_check(cause: Cause, known: &Known, server: &NodeName, app: &AppName) -> Self {
        let Some(reporter) = known.failure_reporter(app, server) else { return Self::new(cause, "") };

        let check = ShortDigest::of_sight(app, server);
        let reason = reporter.reasons.of(check).unwrap_or_default();
        Self { is_timeout: reporter.reasons.is_timeout(check), ..Self::new(cause, reason) }
    }

    /// A standby that has visitors, but can accept no write.
    pub(crate) fn saved_pages() -> Self {
        Self::new(Cause::Fallback, "read-only saved pages")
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
                (Some((_, hanging)), _) if self.is_timeout => app.interval / 2 + hanging,
                (Some((refusing, _)), _) => app.interval / 2 + refusing,
                (None, Check::Ttl(ttl)) if self.is_timeout => *ttl / 2,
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
