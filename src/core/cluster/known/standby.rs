//! What the applications of the standby's recipes say about a site. `types/standby.rs` has their names.
//!
//! Only reports and alerts read this.

use std::collections::BTreeSet;

use super::Known;
use crate::cluster::presence::Presence;
use crate::config::Mode;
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

    /// The applications that the recipe may move: those in the primary mode on its servers. With saved pages, the name tells.
    /// Otherwise it is one that a handler publishes.
    pub(crate) fn standby_candidates(&self) -> BTreeSet<&AppName> {
        let Some(copy) = self.app_named(COPY_APP) else { return BTreeSet::new() };

        let mut candidates = BTreeSet::new();
        for state in self.view.claims(copy).keys().filter_map(|server| self.node_states.get(server)) {
            for app in &state.apps {
                if app.selection.as_ref().is_some_and(|selection| selection.mode == Mode::Primary) {
                    candidates.insert(&app.name);
                }
            }
        }

        let is_published = |app: &&AppName| self.published_last().any(|(receipt, _)| receipt.app == **app);
        if candidates.iter().any(|app| self.is_primary_check(app)) {
            candidates.retain(|app| self.is_primary_check(app));
        } else if candidates.iter().any(is_published) {
            candidates.retain(is_published);
        }
        candidates
    }

    /// Whether `standby take-over` is known to move the primary of `app`. Advised for a database that has lost its primary, it
    /// would force a takeover of a working site.
    pub(crate) fn is_moved_by_standby(&self, app: &AppName) -> bool {
        self.standby_candidates() == BTreeSet::from([self.primary_check(app).unwrap_or(app)])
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
        let site = app.as_str().strip_suffix(PRIMARY_SUFFIX).and_then(|site| self.app_named(site));
        site.is_some_and(|site| self.primary_check(site) == Some(app))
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
            let answers = self.site_answers(app, server) || self.stopped_site_answers(app, server);
            if self.has_passed(primary_check, server) && (claim.is_running || answers) {
                return false;
            }
        }
        true
    }

    /// Whether the last check of `app` on `server` has passed, whatever has happened to the server since.
    fn has_passed(&self, app: &AppName, server: &NodeName) -> bool {
        let has_failed = self.view.claims(app).get(server).is_none_or(|claim| claim.standing.fails_check());
        !has_failed && self.check_failure(app, server).is_none()
    }

    /// Whether `status` and the alerts may say that the standby can only show saved pages. `app` is the site or its primary check.
    pub(crate) fn shows_only_saved_pages(&self, app: &AppName) -> bool {
        let site = self.view.apps().find(|site| self.primary_check(site) == Some(app)).unwrap_or(app);
        let Some(primary_check) = self.primary_check(site) else { return false };

        // Only one of two servers visits a stopped one. Without a visit, nothing shows that more than picored has stopped.
        for server in self.view.claims(primary_check).keys() {
            let is_stopped = self.view.presence(server).is_some_and(Presence::is_stopped);
            if is_stopped && self.missing_peer() != Some(server) && self.has_passed(primary_check, server) {
                return false;
            }
        }

        // After a failed takeover, no server has saved pages.
        self.is_read_only(site) && self.view.claims(site).keys().any(|server| self.serves(server, site))
    }
}
