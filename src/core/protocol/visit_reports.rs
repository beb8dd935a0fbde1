//! What a node's test visits have found at other members' sites and ports. It is part of the node state.
//!
//! Rules decide by these reports, so they have a field of their own, which is never cut silently (`overflow`).

use std::collections::BTreeMap;
use std::net::SocketAddr;

use crate::protocol::node_state::{NodeState, ShortDigest};
use crate::protocol::overflow::OVERFLOW;

/// One result. The most important ones come first, because a list is cut at its end.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum VisitReport {
    /// The site works on a member whose daemon is away, or the address of a visited member responds.
    SiteAnswers,
    /// It does not answer there, or a stranger does in its place.
    SiteGone,
    /// Connections keep failing, although the watcher's network works.
    PortClosed(SocketAddr),
    /// Connections keep failing, but the watcher's own network may be the cause.
    PortUnreached(SocketAddr),
    /// The port was closed, and accepts connections again.
    PortReopened,
}

impl VisitReport {
    const fn is_failed_port(self) -> bool {
        matches!(self, Self::PortClosed(_) | Self::PortUnreached(_))
    }
}

/// Each result with its subjects, which come from `ShortDigest::of_away_site`, `of_visited` and `of_port`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct VisitReports(pub(super) BTreeMap<VisitReport, Vec<ShortDigest>>);

impl VisitReports {
    pub(crate) fn new(reports: &[(ShortDigest, VisitReport)]) -> Self {
        let mut groups: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for (subject, report) in reports {
            groups.entry(*report).or_default().push(*subject);
        }
        Self(groups)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn is_cut(&self) -> bool {
        self.0.values().any(|subjects| subjects.contains(&OVERFLOW))
    }

    /// How many of the reports are about ports.
    pub(super) fn ports(&self) -> usize {
        let groups = self.0.iter().filter(|(report, _)| **report > VisitReport::SiteGone);
        groups.flat_map(|(_, subjects)| subjects).filter(|subject| **subject != OVERFLOW).count()
    }

    /// Replaces the least important report by the mark of a cut list. Returns `false` if only the mark is left.
    pub(super) fn cut_last(&mut self) -> bool {
        let Some(mut last) = self.0.last_entry() else { return false };
        if last.get()[..] == [OVERFLOW] {
            let (report, mark) = last.remove_entry();
            let Some(before) = self.0.last_entry() else {
                self.0.insert(report, mark);
                return false;
            };
            last = before;
        }

        let subjects = last.get_mut();
        subjects.retain(|subject| *subject != OVERFLOW);
        subjects.pop();
        subjects.push(OVERFLOW);
        true
    }
}

impl NodeState {
    /// What the owner has found about `subject`.
    pub(crate) fn visit_report(&self, subject: ShortDigest) -> Option<VisitReport> {
        let (report, _) = self.visits.0.iter().find(|(_, subjects)| subjects.contains(&subject))?;
        Some(*report)
    }

    /// Whether the owner fails to connect to any port.
    pub(crate) fn reports_failed_port(&self) -> bool {
        self.visits.0.keys().any(|report| report.is_failed_port())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::protocol::node_state::tests::node_state;
    use crate::protocol::node_state::{AppState, MAX_BROADCAST};
    use crate::protocol::reasons::Reasons;
    use crate::protocol::wire::{self, Report, Wire};

    fn subject(number: usize) -> ShortDigest {
        ShortDigest::of_held(&number.to_string())
    }

    fn address(number: usize) -> SocketAddr {
        format!("[2001:db8::{number}]:443").parse().unwrap()
    }

    fn state(reports: &[(ShortDigest, VisitReport)]) -> NodeState {
        let reasons = Reasons::new([(subject(999), "status 502")].into_iter(), &[]);
        NodeState { visits: VisitReports::new(reports), reasons, ..node_state("web1", 1, 7, AppState::Down) }
    }

    fn sent(state: NodeState) -> NodeState {
        let report = Report::from(&state.fitted());
        assert!(wire::size(&report.clone().within(0)) < MAX_BROADCAST);

        Report::read(&mut &wire::bytes(&report)[..]).unwrap().complete(None).unwrap()
    }

    #[test]
    fn each_report_arrives() {
        for (report, is_failed_port) in [
            (VisitReport::SiteAnswers, false),
            (VisitReport::SiteGone, false),
            (VisitReport::PortClosed(address(1)), true),
            (VisitReport::PortUnreached(address(1)), true),
            (VisitReport::PortReopened, false),
        ] {
            let state = sent(state(&[(subject(1), report)]));
            assert_eq!(state.visit_report(subject(1)), Some(report));
            assert_eq!(state.visit_report(subject(2)), None);
            assert_eq!(state.reports_failed_port(), is_failed_port);
        }
    }

    #[test]
    fn the_field_follows_the_released_bytes() {
        let released = wire::bytes(&Report::from(&state(&[])));
        let bytes = wire::bytes(&Report::from(&state(&[(subject(1), VisitReport::SiteGone)])));

        // The first byte is the length.
        assert!(bytes[1..].starts_with(&released[1..]) && bytes.len() > released.len());
    }

    #[test]
    fn many_closed_ports_push_out_neither_sites_nor_reasons() {
        let sites = (0..64).map(|number| (subject(number), VisitReport::SiteAnswers));
        let ports = (100..300).map(|number| (subject(number), VisitReport::PortClosed(address(number % 4))));
        let reports: Vec<_> = ports.chain(sites).collect();

        let whole = sent(state(&reports[200..]));
        assert!(!whole.has_overflow());

        let cut = sent(state(&reports));
        assert!(cut.has_overflow());
        assert!((0..64).all(|number| cut.visit_report(subject(number)) == Some(VisitReport::SiteAnswers)));
        assert_eq!(cut.reasons.of(subject(999)), Some("status 502"));
        assert!(cut.visits.ports() > 50, "{}", cut.visits.ports());
    }

    #[test]
    fn too_many_sites_are_cut_with_a_mark() {
        let reports: Vec<_> = (0..400).map(|number| (subject(number), VisitReport::SiteAnswers)).collect();
        let cut = sent(state(&reports));

        assert!(cut.has_overflow());
        assert_eq!(cut.visit_report(subject(150)), Some(VisitReport::SiteAnswers));
    }
}
