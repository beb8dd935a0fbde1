//! Notices about a fallback that has come into force or ended.

use super::assess::{Assessment, Notice};
use super::compare::Finding;
use super::subject::Subject;
use super::wording;
use crate::types::name::AppName;

impl Assessment<'_> {
    pub(super) fn fallback(&mut self, app: &AppName) -> Option<Notice> {
        let governor = self.cx.facts.governor;
        let active = governor.fallback(app);
        let finding = match (governor.wanted(app), active) {
            // A node that has just started does not know yet whether it has ended.
            (None, _) => Finding::Unknown,
            (_, Some(_)) => Finding::FAILING,
            (_, None) => Finding::WORKING,
        };
        let change = self.compare([(Subject::Fallback(app.clone()), finding)])?;

        let records: Vec<_> = self.records.iter().filter(|it| it.scope.1 == *app && it.has_receipts).collect();
        if records.iter().any(|it| self.is_changing(it)) && self.may_wait(None) {
            return None;
        }
        Some(change.notice(&wording::fallback(self.cx.known, app, active, &records)))
    }
}
