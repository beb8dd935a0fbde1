//! Maintenance: an operator removes this node's applications from DNS, for a while or until they are put back.
//!
//! The node state names maintenance as the application's state, so that every member acts on it. The application is not
//! up, and only the gate `never-empty` can delay its removal. Its checks go on, but it returns only after a new one, because
//! the work may have broken it since the last. Maintenance survives a restart.

use std::time::Duration;

use super::Local;
use crate::boundary::Output;
use crate::boundary::effect::Effect;
use crate::boundary::orders::Maintained;
use crate::cluster::known::Known;
use crate::protocol::message::MaintenanceOrder;
use crate::protocol::node_state::AppState;
use crate::types::maintenance::Term;
use crate::types::name::AppName;
use crate::types::status::TurnPhase;
use crate::types::time::{Instant, Now, Wall};

/// The note of the maintenance in which a retired node starts. Every server's status shows it.
const RETIRED: &str = "since `picored leave`; `picored maintenance off` there ends it";

/// This node has no such application.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("this server has no application {0}; it has {1}")]
pub struct NoSuchApp(AppName, String);

/// Whether a turn keeps `app` out, and `maintenance off` may end that. It does not end a drain, whose results are the
/// baseline for the work.
fn is_held_by_turn(known: &Known, app: &AppName) -> bool {
    known.node_states.get(&known.settings.name).is_some_and(|own| {
        own.app(app).is_some_and(|it| it.state == AppState::Maintenance)
            && own.turn.is_none_or(|turn| turn.phase != TurnPhase::Draining)
    })
}

impl Local {
    pub(crate) fn maintain(
        &mut self,
        known: &mut Known,
        now: Now,
        order: &MaintenanceOrder,
    ) -> Result<Vec<Maintained>, NoSuchApp> {
        let own: Vec<AppName> = known.settings.apps.iter().map(|app| app.name.clone()).collect();
        let apps = match &order.app {
            None => own,
            Some(app) if own.contains(app) => vec![app.clone()],
            Some(app) => return Err(Self::no_such_app(known, app)),
        };
        self.follow_clock(known, now);
        let term = Term { until: order.limit.map(|limit| now.wall.after(limit)), note: order.note.clone() };
        for app in apps {
            self.clock.counts_maintenance(&app);
            match order.on {
                true => drop(known.maintained.insert(app, term.clone())),
                false if known.maintained.remove(&app).is_some() || is_held_by_turn(known, &app) => {
                    self.check_before_return(known, now.at, &app);
                }
                false => {}
            }
        }
        self.maintenance_changed(known);
        Ok(known.maintained.clone().into_iter().collect())
    }

    pub(super) fn no_such_app(known: &Known, app: &AppName) -> NoSuchApp {
        let names: Vec<_> = known.settings.apps.iter().map(|own| own.name.as_str()).collect();
        NoSuchApp(app.clone(), if names.is_empty() { "none".to_owned() } else { names.join(", ") })
    }

    /// When the next maintenance ends by itself, or earlier: the clock may be set until then, so it is checked again
    /// within a minute.
    pub(super) fn maintenance_ends(known: &Known) -> Option<Instant> {
        Self::in_at_most_a_minute(known, known.maintained.values().map(|term| &term.until))
    }

    pub(super) fn in_at_most_a_minute<'a>(
        known: &Known,
        times: impl Iterator<Item = &'a Option<Wall>>,
    ) -> Option<Instant> {
        let next = times.flatten().min()?;
        Some(known.seen.at + next.since(known.seen.wall).min(Duration::from_secs(60)))
    }

    pub(super) fn maintenance_due(&mut self, known: &mut Known, now: Now) {
        let is_over = |_: &AppName, term: &mut Term| term.until.is_some_and(|until| until <= now.wall);
        let ended: Vec<_> = known.maintained.extract_if(.., is_over).collect();
        ended.iter().for_each(|(app, _)| self.check_before_return(known, now.at, app));
        if !ended.is_empty() {
            self.maintenance_changed(known);
        }
    }

    fn check_before_return(&mut self, known: &Known, now: Instant, app: &AppName) {
        if let Some((_, health)) = known.settings.apps.iter().zip(&mut self.health).find(|(it, _)| it.name == *app) {
            self.out.outputs(health.running().map(|number| Output::EndCheck { number }));
            health.require_new_result(now);
        }
    }

    pub(super) fn maintenance_changed(&mut self, known: &Known) {
        self.persist_maintenance(known);
        self.out.push(Effect::Announce);
    }

    /// Ends the maintenance of applications that this node no longer has, so that they are not in maintenance if they
    /// return.
    pub(crate) fn end_foreign_maintenance(&mut self, known: &mut Known) {
        let (apps, maintained) = (&known.settings.apps, &mut known.maintained);
        let before = maintained.len();
        maintained.retain(|name, _| apps.iter().any(|app| app.name == *name));
        if maintained.len() != before {
            self.persist_maintenance(known);
        }
    }

    /// Lets the next start be in maintenance. Somebody retires a server and forgets to disable the service, and a later boot
    /// would send visitors to its outdated site. This run announces nothing, so handlers hear only of the leave.
    pub(crate) fn retire(&mut self, known: &Known) {
        self.is_retired = true;
        self.persist_maintenance(known);
    }

    fn persist_maintenance(&mut self, known: &Known) {
        let mut maintained = known.maintained.clone();
        if self.is_retired {
            let term = Term { until: None, note: Some(RETIRED.parse().expect("one short line")) };
            maintained.extend(known.settings.apps.iter().map(|app| (app.name.clone(), term.clone())));
        }
        self.out.output(Output::Maintain(maintained.into_iter().collect()));
    }
}
