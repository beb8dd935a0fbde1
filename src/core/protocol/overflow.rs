//! Lists that outgrow their message. A node state must fit into a datagram, and a decision into a frame.
//!
//! A list is first given the room of less important parts, or a denser form. If it must still be cut, it ends with
//! [`OVERFLOW`], and every node reports a problem.
//!
//! An observer can report about 120 failures at a time, and fewer if names are long or many handlers fail.

use std::collections::BTreeSet;

use crate::protocol::node_state::{
    AppReport, MAX_BROADCAST, MAX_NODE_STATE, NodeState, RESERVED_FAILING, RESERVED_SEES_DOWN, ShortDigest,
};
use crate::protocol::reasons::Reasons;
use crate::protocol::vote::Out;
use crate::protocol::wire::{self, Report};
use crate::types::name::AppName;

/// The last digest of a list that was cut.
pub(crate) const OVERFLOW: ShortDigest = ShortDigest::new(b"this list has more than it shows");
/// The last entry of a decision that was cut.
pub(crate) const OVERFLOW_ENTRY: Out = Out { app: OVERFLOW, member: OVERFLOW, since: 0, weight: 0 };

/// The bytes that stay free for the kind of broadcast, and for a node that marks this state's owner as forgotten.
const MARGIN: usize = 16;
/// The applications in one packed entry. With more bits, it would be longer than an ordinary entry.
const APPS_PER_ENTRY: usize = 32;
/// This many reports about ports go before the reasons.
const RESERVED_PORTS: usize = 12;

impl NodeState {
    /// The same state within its limits. Digests of the config, reasons, releases and drills give way before the lists
    /// that decide who is published.
    ///
    /// Rules read the reasons too, but can do without them: a failing check then counts as passing during a stop or planned
    /// work, and a timeout as any other failure.
    pub(crate) fn fitted(mut self) -> Self {
        let is_short = self.failing.len() <= RESERVED_FAILING && self.sees_down.len() <= RESERVED_SEES_DOWN;
        let is_plain = self.work.is_none() && self.drills.is_empty() && self.splits == 0 && self.visits.is_empty();
        if is_short && is_plain && self.config.is_none() && self.apps.iter().all(|app| !app.is_untested) {
            return self;
        }

        // With an application, the digests take no room in a datagram, so leaving them out would not help there.
        let excess = if self.apps.is_empty() { self.excess() } else { excess_of_whole(&Report::from(&self)) };
        if let Some(digests) = self.config.as_mut().filter(|_| excess > 0) {
            digests.cut();
        }

        // Behind firewalls that admit only a CDN, all ports are closed for good. That must not cost every alert its reason.
        while self.visits.ports() > RESERVED_PORTS && self.excess() > 0 {
            self.visits.cut_last();
        }
        if self.excess() == 0 {
            return self;
        }

        self.reasons = Reasons::default();
        if let Some(report) = &mut self.work {
            report.release_length = 0;
        }
        if self.excess() > 0 {
            self.work.iter_mut().for_each(|report| report.deployed = None);
        }
        while !self.drills.is_empty() && self.excess() > 0 {
            self.drills.pop();
        }
        while self.excess() > 0 && self.visits.cut_last() {}
        cut(self.excess(), &mut self.sees_down, RESERVED_SEES_DOWN);
        cut(self.excess(), &mut self.failing, RESERVED_FAILING);
        self
    }

    /// Whether one of its lists was cut.
    pub(crate) fn has_overflow(&self) -> bool {
        let has_mark = [&self.sees_down, &self.failing].iter().any(|list| list.last() == Some(&OVERFLOW));
        has_mark || self.visits.is_cut() || self.config.as_ref().is_some_and(|digests| digests.is_cut)
    }

    /// By how many bytes it is too long, as a whole or as a broadcast.
    fn excess(&self) -> usize {
        let report = Report::from(self);
        let whole = excess_of_whole(&report);
        whole.max((wire::size(&report.within(0)) + MARGIN).saturating_sub(MAX_BROADCAST))
    }
}

fn excess_of_whole(report: &Report) -> usize {
    (wire::size(report) + MARGIN).saturating_sub(MAX_NODE_STATE)
}

fn cut(excess: usize, list: &mut Vec<ShortDigest>, reserved: usize) {
    if excess > 0 && list.len() > reserved {
        list.truncate(list.len().saturating_sub(excess.div_ceil(size_of::<ShortDigest>()) + 1).max(reserved));
        list.push(OVERFLOW);
    }
}

/// Whether the list that was `sent` is the `whole` one, or its start if it was cut.
pub(crate) fn stands_for(sent: &[ShortDigest], whole: &[ShortDigest]) -> bool {
    sent.strip_suffix(&[OVERFLOW]).map_or(sent == whole, |start| whole.len() > start.len() && whole.starts_with(start))
}

fn digest_of(apps: &[AppReport]) -> ShortDigest {
    ShortDigest::of_apps(apps.iter().map(|app| &app.name))
}

/// The same removals as `outs`, without their times and weights. The time of a packed entry has one bit for each of the
/// member's applications. Its digest names their list, so a node that knows another list does not misread the bits.
pub(crate) fn pack<'a>(outs: &[Out], members: impl Iterator<Item = &'a NodeState>) -> Vec<Out> {
    let outs: BTreeSet<_> = outs.iter().map(|out| (out.app, out.member)).collect();
    let mut packed = Vec::new();
    for state in members {
        let member = ShortDigest::of_node(&state.node);
        let is_out = |app: &AppReport| outs.contains(&(ShortDigest::of_held(app.name.as_str()), member));
        for apps in state.apps.chunks(APPS_PER_ENTRY) {
            let since = apps.iter().enumerate().map(|(bit, app)| u64::from(is_out(app)) << bit).sum();
            packed.extend((since != 0).then(|| Out { app: digest_of(apps), member, since, weight: 0 }));
        }
    }
    packed
}

/// Whether `entry` stands for several applications.
pub(crate) const fn is_packed_entry(entry: &Out) -> bool {
    entry.weight == 0 && entry.since != 0
}

/// Whether a packed entry has `app` as out on the owner of `state`.
pub(crate) fn is_packed_out(entries: &[Out], state: &NodeState, app: &AppName) -> bool {
    let mut packed = entries.iter().filter(|entry| is_packed_entry(entry)).peekable();
    packed.peek().is_some()
        && state.apps.chunks(APPS_PER_ENTRY).any(|apps| {
            let Some(bit) = apps.iter().position(|it| it.name == *app) else { return false };
            let member = ShortDigest::of_node(&state.node);
            packed.any(|entry| entry.member == member && (entry.since >> bit) & 1 == 1 && entry.app == digest_of(apps))
        })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::MAX_APPS;
    use crate::protocol::node_state::AppState;
    use crate::protocol::turn::WorkReport;
    use crate::protocol::visit_reports::{VisitReport, VisitReports};

    fn member(number: usize) -> NodeState {
        let app = |number| AppReport {
            name: format!("site{number}").parse().unwrap(),
            state: AppState::Up,
            symptom: Default::default(),
            is_untested: false,
            changed: 0,
            port: 0,
            publish: Vec::new(),
            observers: 0,
            maintenance: None,
            tags: Default::default(),
            selection: None,
            inherited_priority: None,
            certificate: Default::default(),
            later: Default::default(),
        };
        NodeState {
            apps: (0..MAX_APPS).map(app).collect(),
            ..NodeState::nothing(format!("web{number}").parse().unwrap(), 1)
        }
    }

    fn digests(count: u32) -> Vec<ShortDigest> {
        (0..count).map(|number| ShortDigest::of_held(&number.to_string())).collect()
    }

    #[test]
    fn deployed_values_give_way_before_the_reports_of_an_observer() {
        let deployed = (0..200).map(|number| (format!("key{number}").parse().unwrap(), "v".repeat(60))).collect();
        let work = WorkReport { deployed: Some(deployed), release_length: 9, is_worse: true, ..Default::default() };
        let state =
            NodeState { work: Some(work.into()), sees_down: digests(100), apps: Vec::new(), ..member(1) }.fitted();

        assert_eq!(*state.work.unwrap(), WorkReport { is_worse: true, ..Default::default() });
        assert_eq!(state.sees_down, digests(100));
    }

    #[test]
    fn lists_that_do_not_fit_keep_their_start_and_a_mark() {
        let whole = digests(5000);
        let visits = VisitReports::new(&[(whole[0], VisitReport::SiteGone)]);
        let state = NodeState { sees_down: whole.clone(), visits, apps: Vec::new(), ..member(1) }.fitted();

        assert!(state.excess() == 0 && state.visits.is_cut());
        assert!(stands_for(&state.sees_down, &whole));
        assert!(!stands_for(&state.sees_down, &whole[1..]));
    }

    #[test]
    fn packed_entries_have_exactly_the_removals() {
        let members: Vec<_> = (0..20).map(member).collect();
        let pairs =
            || members.iter().flat_map(|state| state.apps.iter().map(move |app| (state, &app.name))).enumerate();
        let out = |(_, (state, app)): (usize, (&NodeState, &AppName))| Out {
            app: ShortDigest::of_held(app.as_str()),
            member: ShortDigest::of_node(&state.node),
            since: 0,
            weight: 0,
        };
        let outs: Vec<_> = pairs().filter(|(index, _)| index % 3 > 0).map(out).collect();
        let packed = pack(&outs, members.iter());
        assert_eq!(packed.len(), 2 * members.len());
        assert!(pairs().all(|(index, (state, app))| is_packed_out(&packed, state, app) == (index % 3 > 0)));
    }
}
