//! The certificates that the checks of this node's applications have seen. They travel in the node state.

use super::Local;
use crate::boundary::effect::Effect;
use crate::cluster::known::Known;
use crate::config::App;
use crate::types::certificate::Certificate;
use crate::types::name::AppName;

impl Local {
    /// Records what a check of `app` has seen. A check without a response leaves the last state in place.
    pub(crate) fn on_certificate(&mut self, known: &Known, app: &AppName, seen: Certificate) {
        let Some(app) = known.settings.apps.iter().find(|it| it.name == *app && it.check.watches_certificate()) else {
            return;
        };
        if seen != Certificate::Unchecked && seen != self.certificate(app) {
            self.certificates.insert(app.name.clone(), seen);
            self.out.push(Effect::Announce);
        }
    }

    pub(super) fn certificate(&self, app: &App) -> Certificate {
        match self.certificates.get(&app.name) {
            Some(seen) => seen.clone(),
            None if app.check.verifies_certificate() => Certificate::Unchecked,
            None => Certificate::Fine,
        }
    }
}
