//! What the applications of the standby's recipes say about a site. `types/standby.rs` has their names.
//!
//! Only reports and alerts read this.

use super::Known;
use crate::types::name::{AppName, NodeName};
use crate::types::standby::{COPY_APP, PAGES_APP, PRIMARY_SUFFIX};

impl Known {
    fn app_named(&self, name: &str) -> Option<&AppName> {
        self.view.apps().find(|app| app.as_str() == name)
    }

    /// Whether the site uses the recipe for a standby.
    pub(crate) fn has_standby_recipe(&self) -> bool {
        self.app_named(COPY_APP).is_some()
    }

    /// A server on which the check of the application with this name fails.
    pub(crate) fn failing_server(&self, name: &str) -> Option<&NodeName> {
        let claims = self.view.claims(self.app_named(name)?);
        let (server, _) = claims.iter().find(|(_, claim)| claim.standing.fails_check())?;
        Some(server)
    }

    /// If the standby has saved pages of `app`: the application whose check passes only on the active server.
    pub(crate) fn primary_check(&self, app: &AppName) -> Option<&AppName> {
        self.app_named(PAGES_APP)?;
        self.view.apps().find(|other| other.as_str().strip_suffix(PRIMARY_SUFFIX) == Some(app.as_str()))
    }

    /// Whether `app` is the [`Self::primary_check`] of another application.
    pub(crate) fn is_primary_check(&self, app: &AppName) -> bool {
        self.view.apps().any(|other| self.primary_check(other) == Some(app))
    }

    /// Whether a passing check of `app` only shows that there are saved pages, because no server is known to accept writes.
    pub(crate) fn is_read_only(&self, app: &AppName) -> bool {
        let Some(primary_check) = self.primary_check(app) else { return false };

        // Saved pages were turned off on the active server, while the standby was away.
        let claims = self.view.claims(primary_check);
        if self.view.claims(app).keys().any(|server| !claims.contains_key(server) && self.serves(server, app)) {
            return false;
        }

        for (server, claim) in claims {
            // In maintenance, or with only its daemon away, the active server still takes the writes that the standby passes on.
            let has_passed = !claim.standing.fails_check() && self.check_failure(primary_check, server).is_none();
            if has_passed && (claim.is_running || self.site_answers(app, server)) {
                return false;
            }
        }
        true
    }
}
