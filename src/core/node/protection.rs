//! Gives `protection` the rules of the other owners, and passes its answers on to the status and the notifiers.

use std::time::Duration;

use super::Node;
use crate::protection::{self, Answer, Facts};
use crate::types::status::{ProblemStatus, ProtectionStatus};
use crate::types::time::Now;

/// How often the node that sends the notices assesses the site.
const REVIEW_EVERY: Duration = Duration::from_secs(10);

impl Node {
    fn assess_protection<T>(&self, read: impl FnOnce(&Facts<'_>, &[Answer<'_>]) -> T) -> T {
        let Self { known, election, dispatcher, .. } = self;
        let dns_doubts = dispatcher.records.doubts(known);
        let facts = Facts {
            has_quorum: election.has_quorum(known, known.seen.at),
            size: election.known_size(known),
            is_first_setup: election.awaits_expected(),
            unseen: self.unseen(),
            governor: self.publisher.governor(),
            is_majority: &|running| election.is_majority(known, running),
            is_voter: &|name| election.is_voter(name),
            publishers: &|app| dispatcher.records.publishers(known, app),
            provider_location: &|handler| dispatcher.verifiers.provider_location(handler),
            is_verifiable: &|handler| dispatcher.verifiers.is_verifiable(known, handler),
            doubt: &|app| {
                let of_dns = dns_doubts.iter().filter(|(of, _)| of == app.as_str()).map(|(_, doubt)| doubt.clone());
                of_dns.chain(self.visits.doubt(known, app)).chain(self.drill_doubt(app)).min()
            },
            can_run: &|handler, running| crate::dispatcher::can_run(known, handler, running),
        };
        read(&facts, &protection::assess(known, &facts))
    }

    /// The answer for each application, and the warnings and notes that follow.
    pub(super) fn protection_status(&self) -> (Vec<ProtectionStatus>, Vec<ProblemStatus>) {
        self.assess_protection(|facts, answers| {
            (answers.iter().map(Answer::status).collect(), protection::problems(&self.known, facts, answers))
        })
    }

    /// Renews what this node's notifiers know, if that is due.
    pub(super) fn review_protection(&mut self, now: Now) {
        if now.at < self.next_review {
            return;
        }
        self.next_review = now.at + REVIEW_EVERY;
        let is_sender =
            crate::dispatcher::sends_notices(self.context(&self.dispatcher_facts()), &self.dispatcher.scheduler);
        let news =
            is_sender.then(|| self.assess_protection(|facts, answers| protection::news(&self.known, facts, answers)));
        self.dispatcher.incidents.set_protection(news);
    }
}
