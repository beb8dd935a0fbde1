//! Beats: an application with a `ttl` reports its own state, and counts as down if a report is late.
//!
//! A beat changes this node's verdict like any check. The driver calls this when a beat arrives over the admin socket,
//! and the node's timer when one is due.

use super::{Local, NoSuchApp};
use crate::cluster::known::Known;
use crate::config::Check;
use crate::protocol::node_state::AppState;
use crate::types::name::AppName;
use crate::types::time::{Instant, Now};

/// Why a beat does not count.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BeatError {
    /// This node has no such application.
    #[error(transparent)]
    NoSuchApp(#[from] NoSuchApp),
    /// This node checks the application itself.
    #[error("this server checks {0} itself: beats count where the config has check = {{ ttl = \"30s\" }}")]
    IsChecked(AppName),
}

impl Local {
    pub(crate) fn beat(
        &mut self,
        known: &Known,
        now: Now,
        app: &AppName,
        result: &Result<(), String>,
    ) -> Result<AppState, BeatError> {
        let index =
            known.settings.apps.iter().position(|own| own.name == *app).ok_or_else(|| Self::no_such_app(known, app))?;
        let (own, health) = (&known.settings.apps[index], &mut self.health[index]);
        let Check::Ttl(ttl) = own.check else { return Err(BeatError::IsChecked(app.clone())) };
        if health.beat(now.at, own, ttl, result) {
            self.verdict_changed(known, index);
        } else {
            self.announce_symptoms(known);
        }
        self.answer_check_requests(known, now.at);
        let state = self.health[index].state();
        Ok(if known.maintained.contains_key(app) { AppState::Maintenance } else { state })
    }

    /// Finds the applications whose beat is late.
    pub(super) fn expire_beats(&mut self, known: &Known, now: Instant) {
        for index in 0..self.health.len() {
            let app = &known.settings.apps[index];
            if let Check::Ttl(ttl) = app.check
                && self.health[index].expire_beat(now, app, ttl)
            {
                self.verdict_changed(known, index);
            }
        }
    }
}
