//! Turns this node's problems into the warnings that it gossips for the notifiers.
//!
//! Only the shell has the whole list, because it knows the disk and the config's files. It passes the list in when
//! [`Node::wants_problems`] says so.

use std::time::Duration;

use super::Node;
use crate::boundary::effect::{Doubt, Effect};
use crate::types::status::{ProblemKind, ProblemStatus, Warning, Warnings};
use crate::types::time::{Instant, Now};

const REVIEW_EVERY: Duration = Duration::from_secs(60);

impl Node {
    /// Whether [`Self::set_problems`] is due. It never is in a cluster without a notifier.
    pub fn wants_problems(&self, now: Instant) -> bool {
        let (own, handlers) = (&self.dispatcher.incidents.own_warnings, &self.known.handlers);
        let has_notifier = !handlers.notifiers.is_empty() || handlers.remote.values().any(|it| it.is_notifier);
        if !has_notifier || !self.known.is_ready() || self.known.is_leaving {
            return false;
        }

        now >= own.next_review || own.current.has_no_seeds() != self.peers.has_lost_all_seeds(&self.known)
    }

    /// Takes all problems that `picored status` would show on this server.
    pub fn set_problems(&mut self, now: Now, problems: &[ProblemStatus]) {
        let before = self.dispatcher.incidents.own_warnings.current;
        let mut warnings =
            if self.peers.has_lost_all_seeds(&self.known) { Warnings::NO_SEEDS } else { Warnings::default() };

        for problem in problems.iter().filter(|problem| self.is_own_warning(problem)) {
            let Some(warning) = Warning::named(&problem.kind) else { continue };
            // An incident that begins later does not end a warning.
            if before.contains(warning) || !self.has_incident(now, &problem.kind, problems) {
                warnings.insert(warning);
            }
        }

        let doubts = self.dispatcher.records.doubts(&self.known);
        if doubts
            .iter()
            .any(|(_, doubt)| matches!(doubt, Doubt::Foreign(..) | Doubt::ForeignRecord(..) | Doubt::Stray(..)))
        {
            warnings.insert(Warning::FOREIGN);
        }

        // The chat's delay includes the time that the status waits for a change to reach all servers.
        if self.drift.is_behind(&self.known.settings.name) {
            warnings.insert(Warning::DRIFT);
        }

        // The status shows this as part of the server's condition, but the server is up and has no incident.
        if self.known.view.unreached_families.values().any(|servers| servers.contains_key(&self.known.settings.name)) {
            warnings.insert(Warning::UNREACHABLE_ADDRESS);
        }

        let own = &mut self.dispatcher.incidents.own_warnings;
        (own.current, own.next_review) = (warnings, now.at + REVIEW_EVERY);
        if warnings != before {
            self.carry_out(now, Effect::Announce);
            self.settle(now);
        }
    }

    fn is_own_warning(&self, problem: &ProblemStatus) -> bool {
        match problem.kind {
            // All servers show a hold, but only one can release it.
            ProblemKind::Hold => self.known.held.iter().any(|(name, _)| name.as_str() == problem.subject),
            // All servers show it, but the chat should name the one that was left behind.
            ProblemKind::Drift => problem.subject == self.known.settings.name.as_str(),
            // Failed updates, files and actions have their own incidents.
            ProblemKind::FailedRun => {
                let handler = self.known.settings.handlers.iter().find(|it| it.name.as_str() == problem.subject);
                handler.map(|it| self.known.mode(it)).is_none_or(|mode| !mode.publishes && !mode.changes_machine)
            }
            _ => true,
        }
    }

    /// Whether another incident reports the cause of this kind of problem.
    fn has_incident(&self, now: Now, kind: &ProblemKind, problems: &[ProblemStatus]) -> bool {
        let has = |other: ProblemKind| problems.iter().any(|problem| problem.kind == other);
        match kind {
            ProblemKind::UnreachableAddress => self.dispatcher.incidents.reports_lost_address(&self.known, now.wall),
            ProblemKind::Witness => has(ProblemKind::Unprotected),
            ProblemKind::Release => has(ProblemKind::Turn),
            _ => false,
        }
    }
}
