//! The gate `untested`, which keeps a new address out until its own node says that it has answered (`visits/admission.rs`).
//!
//! Its port may be closed only to the other servers. So it is still better than a server that is known to fail.

use std::collections::BTreeMap;
use std::time::Duration;

use super::{Governed, Published};
use crate::cluster::app_health::{AppCondition, AppHealth};
use crate::types::name::NodeName;
use crate::types::time::Instant;

/// How long the first published set waits for the other untested members. Servers that start together pass a moment apart, and
/// resolvers would cache an answer with only the first of them.
const GATHER: Duration = Duration::from_secs(3);
/// How long a backup waits then for an untested primary, whose test takes at most 90 seconds unless it fails.
const MAX_PRIMARY_TEST: Duration = Duration::from_secs(100);

impl Governed {
    /// Whether the `untested` members must enter, given that no other member is up.
    pub(super) fn needs_untested(&self, claims: &BTreeMap<NodeName, AppHealth>, untested: &[&NodeName]) -> bool {
        // A member that is stopping or in maintenance has not failed, and its site may go on working.
        let may_work = |claim: &AppHealth| claim.standing == AppCondition::TakenOut && claim.is_running;
        if !self.wanted.is_empty() {
            let mut published = self.published.keys().filter_map(|member| claims.get(member));
            return !published.any(may_work) && !claims.iter().any(|it| self.is_reserved(it));
        }

        // Servers that start together are all new, and are about to test each other. Until then the record stays as it is.
        untested.len() == 1 && claims.values().all(|claim| claim.standing != AppCondition::Unknown && !may_work(claim))
    }

    /// Once a tested member is `published` or `available` again, removes the members that have stood in for it and fail their
    /// test. Returns them.
    ///
    /// Being untested is not enough: a published server is untested for a moment after it has lost its disk.
    pub(super) fn retire_stopgaps<'a>(
        &mut self,
        claims: &'a BTreeMap<NodeName, AppHealth>,
        published: &mut Published,
        available: &[&NodeName],
    ) -> Vec<&'a NodeName> {
        let mut healthy = published.keys().chain(available.iter().copied());
        if healthy.all(|member| claims[member].is_untested) {
            return Vec::new();
        }

        let mut retired = Vec::new();
        for (member, claim) in claims {
            if claim.fails_test && !claim.is_held && published.remove(member).is_some() {
                self.published.remove(member);
                retired.push(member);
            }
        }
        retired
    }

    /// Delays `available` members while nothing is published yet, and others are still `untested`. Otherwise a backup that passes
    /// its test first would get the visitors, and in the single mode keep them.
    pub(super) fn await_first_tests<'a>(
        &mut self,
        now: Instant,
        available: &mut Vec<&'a NodeName>,
        untested: &[&'a NodeName],
    ) {
        if !self.wanted.is_empty() || untested.is_empty() || available.is_empty() {
            self.awaits_tests_since = None;
            return;
        }

        let waited = now.since(*self.awaits_tests_since.get_or_insert(now));
        if waited < GATHER {
            available.clear();
        } else if let Some(policy) = self.standby.policy.as_ref().filter(|_| waited < MAX_PRIMARY_TEST) {
            let needed = policy.needed([available, untested].concat());
            // An equal member is no reason to wait. Its test may need the site's name, which only the first run reports.
            let best_untested = untested.iter().map(|member| policy.priority(member)).min();
            available.retain(|member| needed.contains(member) || Some(policy.priority(member)) <= best_untested);
        }
    }

    /// When those delays end.
    pub(super) fn test_deadlines(&self) -> impl Iterator<Item = Instant> {
        self.awaits_tests_since.into_iter().flat_map(|since| [since + GATHER, since + MAX_PRIMARY_TEST])
    }
}
