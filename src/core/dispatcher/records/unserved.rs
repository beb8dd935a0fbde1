//! Shortens the drain of a server that has never served. `exposure` subtracts the result from its wait.
//!
//! A node does not know what DNS had before its start, so it normally assumes that it was there until then. A new server would
//! thus wait a whole TTL before its first deploy, for visitors who do not exist.
//!
//! An empty state directory alone proves nothing, because web2 may have left DNS and lost its disk a moment ago. Such a node
//! counts from the last change of the record. Only the mark of `join-script` says that it is new.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;

use super::RecordStore;
use super::listing::Proxied;
use crate::cluster::known::Known;
use crate::protocol::node_state::AppState;
use crate::types::name::AppName;

/// The last reports reach a new member within this time. A later run may have removed an address that was entered by hand.
const REPORTS_WITHIN: Duration = Duration::from_secs(5);

/// Empty unless this node has started without memory.
#[derive(Debug, Default)]
pub(super) struct Unserved {
    /// For how long each application had been out of DNS when this node joined.
    absences: BTreeMap<AppName, Duration>,
    /// The applications that may have had visitors since this node's start.
    served: BTreeSet<AppName>,
}

impl Unserved {
    pub(super) fn record_served(&mut self, known: &Known, app: &AppName) {
        if known.remembered.is_empty() && !self.served.contains(app) {
            self.served.insert(app.clone());
        }
    }

    /// A server that the operator has put into DNS by hand had visitors before it had picored.
    pub(super) fn record_foreign(&mut self, known: &Known, app: &AppName, foreign: &[IpAddr]) {
        let Some(config) = known.settings.apps.iter().find(|it| it.name == *app) else { return };
        if known.addresses.published(config).iter().any(|address| foreign.contains(address)) {
            self.record_served(known, app);
        }
    }

    /// For how long this node had been out of DNS with `app` before it could see that itself.
    pub(super) fn earlier_absence(&self, app: &AppName) -> Duration {
        self.absences.get(app).filter(|_| !self.served.contains(app)).copied().unwrap_or_default()
    }
}

fn absence(known: &Known, app: &AppName) -> Duration {
    if known.is_newcomer {
        return Duration::MAX;
    }

    known.newest_receipt(known.seen, app).map(|(age, _)| age).unwrap_or_default()
}

impl RecordStore {
    /// Follows the applications of a node that has started without memory.
    pub(super) fn update_unserved(&mut self, known: &Known, proxied: Proxied<'_>) {
        let Some(joined_at) = known.joined_at.filter(|_| known.remembered.is_empty()) else { return };
        let Some(state) = known.node_states.get(&known.settings.name) else { return };
        let has_just_joined = known.seen.at.since(joined_at) <= REPORTS_WITHIN;

        for app in &state.apps {
            let unserved = &self.exposures.unserved;
            if unserved.served.contains(&app.name) {
                continue;
            }

            let is_undecided = has_just_joined && !unserved.absences.contains_key(&app.name);
            if is_undecided && self.has_all_reports(known, &app.name) {
                self.exposures.unserved.absences.insert(app.name.clone(), absence(known, &app.name));
            }

            // A proxy lists a healthy server whatever DNS has.
            if app.state == AppState::Up && proxied().is_some() {
                self.exposures.unserved.record_served(known, &app.name);
            }
        }
    }

    /// Only the report of a run says which addresses were entered by hand.
    fn has_all_reports(&self, known: &Known, app: &AppName) -> bool {
        self.records(known).iter().filter(|it| it.scope.1 == *app).all(|it| it.success.is_some())
    }
}
