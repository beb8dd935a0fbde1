//! Which applications are websites, and which of their addresses are *untested*: new, and not yet shown to answer visitors.
//!
//! A node stores its own address among the claimed ones only once `visits/admission.rs` has admitted it. Until then its node
//! state calls the application untested, also after a restart, and the governor does not add it to the published set.

use std::net::IpAddr;

use super::Known;
use crate::config::{App, Check, CheckProtocol, HttpCheck, Mode};
use crate::protocol::node_state::{AppState, ShortDigest};
use crate::protocol::visit_reports::VisitReport;
use crate::types::name::{AppName, NodeName};

/// The application's check, if that asks for a page.
pub(crate) fn page_check(app: &App) -> Option<&HttpCheck> {
    match &app.check {
        Check::Http(check) if !matches!(check.options.protocol, CheckProtocol::Grpc { .. }) => Some(check),
        _ => None,
    }
}

/// The schemes and ports at which visitors ask for `app`. `None` if it is not known to be a website. In a trial on one machine,
/// whatever listens at ports 80 and 443 is not assumed to be the site.
pub(crate) fn origins(app: &App, is_trial: bool) -> Option<Vec<(&str, u16)>> {
    let usual = vec![("http", 80), ("https", 443)];
    match (app.port, app.check.port(), page_check(app)) {
        (Some(port), checked, Some(check)) if port == checked && check.options.socket.is_none() => {
            Some(vec![(check.url.scheme(), port)])
        }
        (Some(443), ..) | (None, 443, _) => Some(vec![("https", 443)]),
        (Some(80), ..) | (None, 80, _) => Some(usual),
        // The `primary` mode is for databases.
        (None, _, Some(_)) if !is_trial && app.selection.mode != Mode::Primary => Some(usual),
        _ => None,
    }
}

/// Those ports, on a node that gossips at `address`.
pub fn website_ports(app: &App, address: IpAddr) -> Vec<u16> {
    origins(app, address.is_loopback()).into_iter().flatten().map(|(_, port)| port).collect()
}

impl Known {
    /// Whether this node's `app` must answer another member before it is published.
    pub(crate) fn is_untested(&self, app: &App) -> bool {
        let is_trial = self.membership.identity().address.ip().is_loopback();
        let is_website = app.observe.is_some() || origins(app, is_trial).is_some();
        if is_trial || !is_website || !self.settings.test_visits || app.selection.mode == Mode::Primary {
            return false;
        }

        let addresses = self.addresses.published(app);
        !addresses.is_empty() && !self.addresses_of(&self.settings.name, &app.name).any(|it| addresses.contains(&it))
    }

    /// Whether a handler's last run has published `app` on `member`.
    pub(crate) fn is_in_receipt(&self, app: &AppName, member: &NodeName) -> bool {
        self.published_last().any(|(receipt, _)| receipt.app == *app && receipt.published.names(member))
    }

    /// The untested addresses of `app` whose checks do not fail, unless a handler has published them.
    pub(super) fn untested_addresses(&self, app: &AppName) -> impl Iterator<Item = &IpAddr> {
        let unpublished = self.view.running().filter(move |(name, _)| !self.is_in_receipt(app, name));
        let seen = unpublished.filter_map(move |(_, member)| member.apps.get(app));
        let untested = seen.filter(|it| it.is_untested && matches!(it.state, AppState::Up | AppState::Unknown));
        untested.flat_map(|it| &it.publish)
    }

    /// Whether the addresses of this node respond to the visits of `visitor`, if that says so.
    pub(crate) fn responds_to(&self, visitor: &NodeName) -> Option<bool> {
        self.reaches(visitor, &self.settings.name)
    }

    /// Whether `visitor` gets a response from the addresses of `member`, if it says so.
    fn reaches(&self, visitor: &NodeName, member: &NodeName) -> Option<bool> {
        let report = self.node_states.get(visitor)?.visit_report(ShortDigest::of_visited(member))?;
        Some(report == VisitReport::SiteAnswers)
    }

    /// Whether the others get no response from `app` on `member`, which does get one from them. Behind firewalls that admit only
    /// a CDN, nobody gets one.
    pub(crate) fn fails_test(&self, app: &AppName, member: &NodeName) -> bool {
        let others = || self.view.claims(app).keys().filter(|it| *it != member && self.is_running(it));
        let responses = Vec::from_iter(others().filter_map(|other| self.reaches(other, member)));
        if responses.is_empty() || responses.contains(&true) {
            return false;
        }
        others().any(|other| self.reaches(member, other) == Some(true))
    }
}
