//! Judges each lease with which a server refuses connections, against the machines and the provider's records.
//!
//! A refusal harms visitors if the site works here, or if their DNS answer has no working server to go on to. Nothing here
//! reads what a node has seen.

use std::collections::BTreeMap;
use std::time::Duration;

use picored_core::types::time::Instant;

use super::invariant::{Invariant, Violation};
use crate::measure::Truth;
use crate::provider::{Sets, ttl};

/// The time that checks and gossip may need to show a change.
const NOTICE_TIME: Duration = Duration::from_secs(30);
/// For this long after its TTL, a browser may still use an answer.
const CLIENT_CACHE_TIME: Duration = Duration::from_secs(660);

/// The last moment at which each condition was true, by machine.
#[derive(Default)]
pub(crate) struct Refusing {
    failed: BTreeMap<usize, Instant>,
    served: BTreeMap<usize, Instant>,
    /// Two machines were in one record.
    listed_together: BTreeMap<(usize, usize), Instant>,
    /// A machine had been alone in a record for a while.
    listed_alone: BTreeMap<usize, Instant>,
    /// A machine was not alone in a record.
    not_alone: BTreeMap<usize, Instant>,
}

impl Refusing {
    /// Records what has been true until now. It must be called before a machine or a record changes.
    pub(crate) fn observe(&mut self, truth: &Truth<'_>, records: &Sets) {
        for (index, machine) in truth.machines.iter().enumerate() {
            if !machine.serves() {
                self.failed.insert(index, truth.now);
            } else if machine.is_up() || machine.outlives_daemon {
                self.served.insert(index, truth.now);
            }
        }

        // Between two requests of one update, a record may have any single server.
        for (index, machine) in truth.machines.iter().enumerate() {
            let is_alone = records.values().any(|members| members.len() == 1 && members.contains(&machine.name));
            if !is_alone {
                self.not_alone.insert(index, truth.now);
            } else if self.not_alone.get(&index).is_none_or(|at| truth.now.since(*at) > NOTICE_TIME) {
                self.listed_alone.insert(index, truth.now);
            }
        }

        for members in records.values() {
            let listed = truth.machines.iter().enumerate().filter(|(_, machine)| members.contains(&machine.name));
            let listed: Vec<usize> = listed.map(|(index, _)| index).collect();
            for &one in &listed {
                self.listed_together.extend(listed.iter().map(|&other| ((one, other), truth.now)));
            }
        }
    }

    /// Judges a lease that `machine` takes or renews now.
    pub(crate) fn on_lease(&mut self, truth: &Truth<'_>, records: &Sets, machine: usize) -> Option<Violation> {
        self.observe(truth, records);

        let own = &truth.machines[machine];
        let is_within = |at: Option<&Instant>, limit: Duration| at.is_some_and(|at| truth.now.since(*at) <= limit);
        // A program that has stood still has had no time to notice a recovery.
        let failed = self.failed.get(&machine).map(|at| own.since.max(*at));
        if !is_within(failed.as_ref(), NOTICE_TIME) {
            return Some(Invariant::HarmlessRefusal.broken(format!("{} refuses although its site works", own.name)));
        }

        let ttl = own.handlers.iter().map(ttl).max().unwrap_or_default();
        if is_within(self.listed_alone.get(&machine), ttl) {
            return Some(Invariant::HarmlessRefusal.broken(format!("{} refuses, but was alone in DNS", own.name)));
        }

        let cache_time = ttl + CLIENT_CACHE_TIME + NOTICE_TIME;
        let is_alternative = |other: usize| {
            let is_cached = is_within(self.listed_together.get(&(machine, other)), cache_time);
            other != machine && is_cached && is_within(self.served.get(&other), NOTICE_TIME)
        };
        if (0..truth.machines.len()).any(is_alternative) {
            return None;
        }

        let text = format!("{} refuses, but no cached answer has both it and a server that works", own.name);
        Some(Invariant::HarmlessRefusal.broken(text))
    }
}
