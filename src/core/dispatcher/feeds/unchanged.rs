//! Lets a comparison skip the members about which it could find nothing new.
//!
//! When a comparison has left nothing open, an alive member needs no further look until the view updates it, or until the feed
//! or the applications change. So a newcomer costs a feed the same at any size of the cluster.

use super::Pass;
use super::site::{Finding, Site};
use super::state::belief_after;
use crate::cluster::presence::{Presence, Reach};
use crate::cluster::view::Member;
use crate::protocol::feed::{Belief, Fate, Feed, Stamp};
use crate::types::name::AppName;

/// A comparison that has left nothing open.
#[derive(Debug)]
pub(super) struct Compared {
    stamp: Stamp,
    /// The revision of the view.
    revision: u64,
    /// The applications of the pass, and whether the handler may run for each.
    apps: Vec<(AppName, bool)>,
}

impl Compared {
    /// `None` if the feed or the site still waits for something.
    pub(super) fn new(pass: &Pass<'_>, feed: &Feed, site: &Site) -> Option<Self> {
        if !feed.owed.is_empty() || feed.retry.is_some() || site.is_waiting {
            return None;
        }

        // What counts as a failure also depends on the published sets, and on the handler's version.
        if pass.mode.only_failures {
            return None;
        }

        let known = pass.cx.known;
        let apps = pass.apps().into_iter().map(|app| (app.clone(), pass.has_set(app))).collect();
        Some(Self { stamp: feed.stamp, revision: known.view.revision(), apps })
    }

    /// Whether it still holds for the members that it [covers](Self::covers).
    pub(super) fn holds(&self, pass: &Pass<'_>, feed: &Feed) -> bool {
        let known = pass.cx.known;
        let present = pass.apps().into_iter().map(|app| (app, pass.has_set(app)));
        let has_same_apps = present.eq(self.apps.iter().map(|(app, has_set)| (app, *has_set)));

        self.stamp == feed.stamp && known.view.last_removal() <= self.revision && has_same_apps
    }

    /// Whether a comparison may skip `member`. The state of one that is not alive depends on time.
    pub(super) fn covers(&self, member: Option<&Member>) -> bool {
        let Some(member) = member else { return false };
        member.revision <= self.revision && member.presence == Presence::Running(Reach::Direct)
    }
}

/// Whether a comparison would leave the subject of `finding` alone.
pub(super) fn is_told(feed: &Feed, site: &Site, finding: &Finding<'_>) -> bool {
    let Some(kind) = finding.kind else { return true };
    let (told, present) = (feed.told(finding.subject), belief_after(kind));
    let was_never_up =
        (told.belief, present) == (Belief::Untold, Belief::Down) && !(finding.belongs && site.has_seen(finding, kind));

    told.fate != Fate::GivenUp && (told.belief == present || was_never_up)
}
