//! A new address must answer another member before it enters DNS.
//!
//! The operator adds web2, and forgets port 80 in its firewall. Its check passes, so half of the visitors would get no page. web2
//! therefore calls its application untested (`cluster/known/websites.rs`), and the members that visit it report whether it
//! responds. web2 itself ends that state, so neither a restart nor a change of leader does.
//!
//! Silence alone proves nothing, because all firewalls may admit only a CDN. So it keeps web2 out only if web2 reaches another
//! member's site. The governor publishes an untested member anyway for as long as no other one is healthy. Such a *stopgap* must
//! still pass its test, or one short failure of the working server would send half of the visitors to a closed port for good.

use std::collections::BTreeMap;
use std::time::Duration;

use super::{Visited, Visits};
use crate::cluster::known::Known;
use crate::cluster::presence::Presence;
use crate::protocol::node_state::ShortDigest;
use crate::protocol::visit_reports::VisitReport;
use crate::types::name::{AppName, NodeName};
use crate::types::status::{ProblemKind, ProblemStatus};
use crate::types::time::Instant;

/// How long an untested application waits for any report, as from a member without its address family. A visit to three silent
/// members with two addresses each takes a minute.
const MAX_UNREPORTED: Duration = Duration::from_secs(90);
/// The same if no member can test it before the first run, which may itself be waiting for this application.
const MAX_UNNAMED: Duration = Duration::from_secs(10);

/// How far the test of one of this node's applications has got.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Test {
    /// Its check does not pass, or the servers to compare it with are away. No time limit runs.
    Postponed,
    Waiting {
        since: Instant,
    },
    /// A member gets no response from it, although this node reaches another member.
    Failed,
}

impl Visited {
    /// Whether this node reaches the site on `member`. A visit may be hours old, so a port that has closed since counts more.
    fn reaches(&self, member: &NodeName) -> Option<bool> {
        let has_responded = self.addresses.as_ref()?.has_response_from(member)?;
        Some(has_responded && !self.watch.as_ref().is_some_and(|watch| watch.has_lost(member)))
    }

    /// The next state of the `test`. `None` admits the application.
    fn advance(&self, known: &Known, now: Instant, test: Test) -> Option<Test> {
        let others = Vec::from_iter(known.view.claims(&self.app).keys().filter(|it| **it != known.settings.name));
        let reports = || others.iter().filter(|it| known.is_running(it)).filter_map(|it| known.responds_to(it));
        if reports().any(|responds| responds) {
            return None;
        }

        let releases = Vec::from_iter(others.iter().filter_map(|it| Some(known.node_states.get(it)?.release)));
        if !releases.is_empty() && !releases.iter().any(|release| release.tests_new_addresses()) {
            return None;
        }

        // A member that has just died or failed says nothing about firewalls.
        let addresses = self.addresses.as_ref()?;
        let mut visited = addresses.members();
        visited.retain(|it| known.view.presence(it).is_some_and(Presence::answers));
        visited.retain(|it| known.passes_check(it, &self.app));
        // Nor does another new server, which may have the same mistake. While the working one fails, no other is visited.
        let is_stopgap = is_stopgap(known, &self.app);
        if test == Test::Failed || is_stopgap {
            visited.retain(|it| known.view.claims(&self.app).get(*it).is_some_and(|claim| !claim.is_untested));
        }
        let is_closed = |it: &&NodeName| self.reaches(it) == Some(false) && !addresses.may_be_failing(it, now);
        if !visited.is_empty() && visited.iter().all(is_closed) {
            return None;
        }

        // A site that has outlived its daemon keeps the visitors. The time limit must not hand them to a closed port.
        let are_others_away = !others.is_empty() && !others.iter().any(|it| known.is_running(it));
        let reaches_other = visited.iter().any(|it| self.reaches(it) == Some(true));
        let max_wait = if is_unnamed(known, &self.app, &others) { MAX_UNNAMED } else { MAX_UNREPORTED };
        match test {
            _ if reaches_other && reports().next().is_some() => Some(Test::Failed),
            Test::Failed => Some(test),
            _ if are_others_away || is_stopgap && visited.is_empty() => Some(Test::Postponed),
            Test::Postponed => Some(Test::Waiting { since: now }),
            Test::Waiting { since } => (now.since(since) < max_wait).then_some(test),
        }
    }
}

/// Whether none of the `others` knows under which name to visit `app`. A backup without the DNS handler learns it from the first
/// run, but is not published while its primary is untested.
fn is_unnamed(known: &Known, app: &AppName, others: &[&NodeName]) -> bool {
    let is_observed = known.settings.apps.iter().any(|it| it.name == *app && it.observe.is_some());
    if others.is_empty() || is_observed || known.published_last().any(|(receipt, _)| receipt.app == *app) {
        return false;
    }

    let mut handlers = others.iter().filter_map(|it| known.node_states.get(it)).flat_map(|state| &state.handlers);
    !handlers.any(|handler| known.is_published_by(&(handler.name, app.clone())))
}

/// Whether a run has published this node's untested `app`, although it is not the only server.
fn is_stopgap(known: &Known, app: &AppName) -> bool {
    let own = &known.settings.name;
    // After a restart, this node knows a server that is off only from its disk.
    let mut remembered = known.remembered.iter().map(|(name, _)| name);
    let has_other = known.view.claims(app).len() > 1
        || remembered.any(|name| name != own && known.has_claimed(name, app) && known.may_return_with_addresses(name));
    has_other && known.is_in_receipt(app, own)
}

/// Whether `app` is healthy on a tested server. No stopgap is published then.
fn has_tested_server(known: &Known, app: &AppName) -> bool {
    known.view.claims(app).iter().any(|(name, claim)| !claim.is_untested && known.passes_check(name, app))
}

/// The tests of the applications that were stopgaps before this node's start.
pub(super) fn unfinished_tests(known: &Known) -> BTreeMap<AppName, Test> {
    let own = &known.settings.name;
    let published = known.stored_receipts.iter().filter(|receipt| receipt.published.names(own));
    let untested = published.filter(|receipt| !known.has_claimed(own, &receipt.app));
    untested.map(|receipt| (receipt.app.clone(), Test::Postponed)).collect()
}

impl Visits {
    /// This node's untested applications that may now be published. `is_in_dns` says whether a record has one already.
    pub(crate) fn admit(&mut self, known: &Known, now: Instant, is_in_dns: impl Fn(&AppName) -> bool) -> Vec<AppName> {
        let mut admitted = Vec::new();
        if self.planned.is_none() {
            return admitted;
        }

        let mut tests = std::mem::take(&mut self.tests);
        let is_failure_accepted = std::mem::take(&mut self.is_failure_accepted);
        for app in known.settings.apps.iter().filter(|app| known.is_untested(app)) {
            // A server that finds itself in DNS beside a tested one was published before it lost its disk.
            let was_published = !tests.contains_key(&app.name) && has_tested_server(known, &app.name);
            let needs_no_test = is_in_dns(&app.name) && (was_published || !is_stopgap(known, &app.name));

            let test = tests.remove(&app.name).unwrap_or(Test::Postponed);
            let is_accepted = known.are_ports_closed_on_purpose() || is_failure_accepted && test == Test::Failed;
            let visited = self.apps.iter().find(|it| it.app == app.name && it.addresses.is_some());

            let next = match visited {
                _ if is_accepted || needs_no_test => None,
                // Only a published name makes it a website.
                None => None,
                Some(visited) if known.passes_check(&known.settings.name, &app.name) => {
                    visited.advance(known, now, test)
                }
                // Nobody visits an application whose check fails. That neither ends a failed test nor begins one.
                Some(_) if test == Test::Failed => Some(test),
                Some(_) => Some(Test::Postponed),
            };
            match next {
                Some(test) => drop(self.tests.insert(app.name.clone(), test)),
                None => admitted.push(app.name.clone()),
            }
        }
        admitted
    }

    /// The warning of a stopgap that has all visitors, while no other member could report its closed port.
    pub(super) fn stopgap_problem(&self, known: &Known, app: &AppName) -> Option<ProblemStatus> {
        let own = &known.settings.name;
        if !self.tests.contains_key(app) || !is_stopgap(known, app) {
            return None;
        }
        if known.view.claims(app).keys().any(|name| name != own && known.is_running(name)) {
            return None;
        }

        let text = format!("{own} is in DNS for {app}, but is new and has not answered another server's test visit");
        let remedy = "Visitors may get no page. Check its firewall, and whether its web server listens at the published \
                      address. The warning lasts until another server is back to test it.";
        Some(ProblemKind::UnreachableAddress.about(app, text, remedy))
    }

    /// Whether a member waits for a visit that this node cannot make yet. Without the DNS handler, it learns the site's name
    /// only from another node's first run.
    pub(super) fn lacks_name_for_test(&self, known: &Known) -> bool {
        let mut unnamed = known.settings.apps.iter().filter(|app| !self.named.contains(&app.name));
        unnamed.any(|app| known.view.claims(&app.name).values().any(|claim| claim.is_untested))
    }

    /// Whether the visited members respond, for those that need to know: if either side is untested, or no third member has the
    /// site. One site that responds shows that a member's address works.
    pub(super) fn responses(&self, known: &Known) -> Vec<(ShortDigest, VisitReport)> {
        let mut responses = BTreeMap::new();
        for visited in &self.apps {
            let claims = known.view.claims(&visited.app);
            let is_untested = |name: &NodeName| claims.get(name).is_some_and(|claim| claim.is_untested);
            let tells_all = claims.len() <= 2 || is_untested(&known.settings.name);

            let members = visited.addresses.iter().flat_map(|addresses| addresses.members());
            for member in members.filter(|member| tells_all || is_untested(member)) {
                if let Some(responds) = visited.reaches(member) {
                    *responses.entry(member).or_insert(false) |= responds;
                }
            }
        }

        let report = |responds| if responds { VisitReport::SiteAnswers } else { VisitReport::SiteGone };
        responses.into_iter().map(|(member, responds)| (ShortDigest::of_visited(member), report(responds))).collect()
    }
}
