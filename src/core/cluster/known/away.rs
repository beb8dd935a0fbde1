//! What is known about the site on a member whose daemon is stopped or silent.
//!
//! `visits/absent.rs` asks for that site, and `publisher/away.rs` acts on the result. The leader may be a node without the
//! application, which cannot ask. So each result is also a report in the visitor's node state.

use super::Known;
use crate::protocol::node_state::{AppReport, AppState, ShortDigest};
use crate::protocol::visit_reports::VisitReport;
use crate::types::name::{AppName, NodeName};

/// What test visits show about such a site.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum AwaySite {
    Answers,
    /// It no longer answers, or a stranger does in its place.
    Gone,
}

impl AwaySite {
    /// Its form in a node state.
    pub(crate) const fn report(self) -> VisitReport {
        match self {
            Self::Answers => VisitReport::SiteAnswers,
            Self::Gone => VisitReport::SiteGone,
        }
    }
}

impl Known {
    /// The last report of `member` about `app`, if its check passed then or had never run, and no operator had taken it out.
    pub(crate) fn last_passing_report(&self, app: &AppName, member: &NodeName) -> Option<&AppReport> {
        let state = self.node_states.get(member)?;
        let report = state.app(app)?;

        // A stop shows as maintenance, but without the term of an operator's order.
        let is_only_stopped = state.is_stopping
            && self.absent.as_ref() != Some(member)
            && report.maintenance.is_none()
            && state.turn.is_none_or(|turn| !turn.has_failed)
            && self.check_failure(app, member).is_none();
        // A daemon that has ended before its very first check says nothing against a site that worked without it.
        let is_unchecked = report.state == AppState::Unknown && report.is_untested;
        (report.state == AppState::Up || is_only_stopped || is_unchecked).then_some(report)
    }

    /// What the running members find at the site of `member`. One answer outweighs any silence, which may be the visitor's fault.
    pub(crate) fn away_site(&self, app: &AppName, member: &NodeName) -> Option<AwaySite> {
        let subject = ShortDigest::of_away_site(app, member);
        let mut found = self.away_sites.get(&subject).copied();

        for state in self.node_states.iter().filter(|state| self.is_running(&state.node)) {
            match state.visit_report(subject) {
                Some(VisitReport::SiteAnswers) => return Some(AwaySite::Answers),
                Some(VisitReport::SiteGone) => found = found.or(Some(AwaySite::Gone)),
                _ => {}
            }
        }
        found
    }
}
