//! The incident `dns`: the runs of publishers keep failing.

use std::time::Duration;

use super::assess::{Assessment, Notice};
use super::compare::{Finding, Grade};
use super::condition::lasting_failure;
use super::subject::Subject;
use super::wording;
use crate::dispatcher::records::Records;

impl Assessment<'_> {
    /// The next notice about DNS updates, and the updates of handlers without records. Those that fail together, as
    /// with one revoked token, share it. All are one incident, because a handler may name its records only once it works.
    pub(super) fn updates(&mut self) -> Option<Notice> {
        let all = self.records.iter().chain(self.without_records);
        let mut seen: Vec<_> = all.filter(|records| self.handler.sees(&records.scope.1)).collect();
        let mut findings: Vec<_> = seen.iter().map(|it| (subject(it), self.update_finding(it))).collect();
        // The names of one handler come in parts, and a part that fails decides.
        findings.sort_by_key(|(subject, it)| (subject.clone(), matches!(it, Finding::Unknown)));
        findings.dedup_by(|a, b| a.0 == b.0);
        let mut change = self.compare(findings)?;

        seen.retain(|records| !records.is_up_to_date());
        let [changed, remaining] = [&change.subjects, &change.remaining]
            .map(|subjects| Vec::from_iter(seen.iter().copied().filter(|it| subjects.contains(&subject(it)))));
        let is_unsettled = !change.remaining.is_empty() || changed.iter().any(|records| self.is_changing(records));
        let text = if change.is_failure {
            wording::update_failure(self.cx, &changed)
        } else if is_unsettled && self.may_wait(None) {
            return None;
        } else {
            wording::update_recovery(self.cx.known, &changed, (change.state != "resolved").then_some(&remaining[..]))
        };

        if !changed[0].is_dns() {
            change.cause = Some("handler");
        }
        Some(Notice { app: Some(changed[0].scope.1.clone()), ..change.notice(&text) })
    }

    fn update_finding(&self, records: &Records<'_>) -> Finding {
        if records.failure.is_none() {
            // A run that has left an unseen server in the record has not tried the removal, which may be what fails.
            let is_confirmed = records.works && records.unseen(self.cx.known).is_empty();
            return if is_confirmed { Finding::WORKING } else { Finding::Unknown };
        }

        if !records.has_known_role() {
            return Finding::Unknown;
        }

        let is_partial = self.records.iter().any(|it| it.scope == records.scope && it.is_up_to_date());
        // A younger failure is only reported along with a lasting one.
        let is_due = lasting_failure(self.cx.known, records).is_some();
        Finding::Failing(
            if is_partial { Grade::Minor } else { Grade::Usual },
            if is_due { Duration::ZERO } else { Duration::MAX },
        )
    }
}

fn subject(records: &Records<'_>) -> Subject {
    Subject::Updates(records.scope.clone())
}
