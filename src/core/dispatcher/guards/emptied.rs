//! The survivor of two servers checks that its change has not left a name empty, and repairs it otherwise.
//!
//! In a split, both servers may list the record and then delete each other's address. The built-in handlers prevent that, but a
//! handler that can only add and delete cannot. The next write may be minutes away, and resolvers cache an empty answer.
//!
//! The check only reads, because a write would take the record from the other server, which would take it back in turn. It leaves
//! no receipt, because so soon after a change a provider may still list the old addresses.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::survivor::MAX_STALE_READ;
use crate::cluster::known::Known;
use crate::types::ablation::Safeguard;
use crate::types::delivery::ScopeKey;
use crate::types::dns_report::{DnsReport, MAX_FOREIGN};
use crate::types::event::RunEnd;
use crate::types::time::Instant;

/// The time between a change and its first check, and the delay of a check whose scope is busy.
const DELAY: Duration = Duration::from_secs(2);
/// The server whose name sorts last checks this much later. If both repaired the name at once, it would have both addresses
/// again, and their next writes would empty it again.
const STAGGER: Duration = Duration::from_secs(8);

/// The checks and repairs that this node owes.
#[derive(Debug, Default)]
pub(crate) struct EmptyNames {
    checks: BTreeMap<ScopeKey, Checks>,
    /// The scopes with an empty name. Their next run writes, whatever this node's rank is.
    repairs: BTreeSet<ScopeKey>,
}

#[derive(Debug)]
struct Checks {
    next: Instant,
    /// No listing after this time is older than the change.
    last: Instant,
}

impl EmptyNames {
    /// Plans the checks after a run that was allowed to write.
    pub(crate) fn record_write(&mut self, known: &Known, now: Instant, key: &ScopeKey, end: &RunEnd) {
        let RunEnd::Done { changed, attributes, .. } = end else { return };
        // If a handler reports no addresses, its names always look empty. Its repairs must not cause further repairs.
        if self.repairs.remove(key) {
            return;
        }

        let Some(other) = known.lost_peer() else { return };
        if !changed || DnsReport::from_attributes(attributes).is_none() || !known.safeguards.has(Safeguard::EmptyNames)
        {
            return;
        }

        let next = if known.settings.name < *other { now + DELAY } else { now + DELAY + STAGGER };
        self.checks.insert(key.clone(), Checks { next, last: next + MAX_STALE_READ });
    }

    pub(crate) fn poll_timeout(&self) -> Option<Instant> {
        self.checks.values().map(|checks| checks.next).min()
    }

    /// The scopes to check now. A scope that is not ready is checked later.
    pub(crate) fn take_due(&mut self, now: Instant, is_ready: impl Fn(&ScopeKey) -> bool) -> Vec<ScopeKey> {
        let mut due = Vec::new();
        for (key, checks) in &mut self.checks {
            if checks.next > now {
                continue;
            }

            if is_ready(key) {
                due.push(key.clone());
                checks.next = checks.last;
            } else {
                checks.next = now + DELAY;
            }
        }

        self.checks.retain(|_, checks| checks.next > now);
        due
    }

    /// Records the end of a check. Its run has claimed no address, so it reports all of them as foreign.
    pub(crate) fn record_check(&mut self, known: &Known, key: &ScopeKey, end: &RunEnd) {
        let (RunEnd::Done { attributes, .. }, Some(app)) = (end, &key.app) else { return };
        let Some(report) = DnsReport::from_attributes(attributes) else { return };
        if report.foreign.len() >= MAX_FOREIGN {
            // The report may be cut.
            return;
        }

        let claimed = known.claimed(app);
        for (_, addresses) in report.records() {
            if !addresses.iter().any(|address| claimed.contains(address)) {
                self.repairs.insert(key.clone());
            }
        }
    }

    pub(crate) fn needs_repair(&self, key: &ScopeKey) -> bool {
        self.repairs.contains(key)
    }
}
