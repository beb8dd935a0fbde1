//! Whether a visited member's addresses respond at all. Members tell each other that, to admit a new address and to compare the
//! two directions between them.
//!
//! Any status counts, because the question is whether the port is open.

use std::collections::BTreeSet;

use super::{Addresses, Target};
use crate::cluster::known::Known;
use crate::types::address::Family;
use crate::types::name::NodeName;
use crate::types::time::Instant;

impl Addresses {
    /// The other members that are visited.
    pub(in crate::visits) fn members(&self) -> BTreeSet<&NodeName> {
        self.targets.iter().filter(|target| !target.is_own).map(|target| &target.member).collect()
    }

    /// The family in which this node and `member` can both be expected to work. Most visitors use IPv4, so that comes first.
    fn common_family(&self, member: &NodeName) -> Option<Family> {
        let has = |family, is_its: &dyn Fn(&Target) -> bool| {
            self.targets.iter().any(|target| is_its(target) && Family::of(target.address) == family)
        };
        let is_common = |family: &Family| has(*family, &|it| it.is_own) && has(*family, &|it| it.member == *member);
        Family::ALL.into_iter().find(is_common)
    }

    /// Whether `member` has responded to its last visit. `None` if it has had none, or if this node may be unable to reach it.
    pub(in crate::visits) fn has_response_from(&self, member: &NodeName) -> Option<bool> {
        let targets = self.targets.iter().filter(|target| !target.is_own && target.member == *member);
        match self.common_family(member) {
            Some(family) => {
                targets.filter(|it| Family::of(it.address) == family).filter_map(|it| it.has_responded).max()
            }
            None => targets.filter_map(|it| it.has_responded).find(|has_responded| *has_responded),
        }
    }

    /// Whether the silence of `member` may be a restart of its web server, or a failure that its own check has yet to notice.
    pub(in crate::visits) fn may_be_failing(&self, member: &NodeName, now: Instant) -> bool {
        let mut failures = self.targets.iter().filter(|it| it.member == *member).filter_map(|it| it.failure.as_ref());
        failures.any(|failure| failure.visits == 1 || now.since(failure.since) <= self.detection)
    }

    /// Whether a member has not responded yet, and stays out of DNS for that.
    pub(super) fn awaits_untested(&self) -> bool {
        self.targets.iter().any(|it| it.is_untested && !it.is_own && it.has_responded == Some(false))
    }

    /// Follows what the visited members say about this node's addresses.
    pub(in crate::visits) fn compare_directions(&mut self, known: &Known) {
        for index in 0..self.targets.len() {
            let target = &self.targets[index];
            let is_one_way = !target.is_own
                && !self.answered.contains(&target.address)
                && known.responds_to(&target.member) == Some(true)
                && self.common_family(&target.member) == Some(Family::of(target.address))
                && !known.are_ports_closed_on_purpose();

            // The pause after a visit that has shown nothing grows to hours.
            if is_one_way != target.is_one_way && target.has_responded == Some(false) {
                self.schedule.hurry();
            }
            self.targets[index].is_one_way = is_one_way;
        }
    }
}
