//! The one comparison of what is wrong now with what was reported.
//!
//! A kind of incident passes in a [`Finding`] for each subject that exists, and puts the resulting [`Change`] into words. It need not
//! think of subjects that no longer exist, because `vanished` ends each open one that has had no finding.

use std::time::Duration;

use super::assess::{Assessment, Changes, Notice, Wait};
use super::subject::Subject;
use super::wording;
use crate::protocol::reports::Reported;
use crate::types::event::EventKind;

/// How bad a failure is. A higher grade is worth another message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Grade {
    /// A file has only a warning, a turn is only stuck, only some names fail, or a closed port has no visitors.
    Minor,
    Usual,
    /// An overload, several primaries, or the loss of all seeds.
    Severe,
}

impl Grade {
    /// The flags that stand for this grade in the lists of all releases.
    fn flags(self, subject: &Subject) -> Reported {
        match (self, subject) {
            (Self::Minor, Subject::Updates(_)) | (Self::Severe, _) => {
                Reported { is_in_dns: true, ..Reported::default() }
            }
            (Self::Minor, _) => Reported { is_planned: true, ..Reported::default() },
            (Self::Usual, _) => Reported::default(),
        }
    }
}

/// The state of a subject. Each duration says how long the state must last before it is reported.
#[derive(Clone, Copy, Debug)]
pub(super) enum Finding {
    Failing(Grade, Duration),
    Working(Duration),
    /// This node cannot tell, so nothing opens and nothing closes.
    Unknown,
}

impl Finding {
    pub(super) const FAILING: Self = Self::Failing(Grade::Usual, Duration::ZERO);
    pub(super) const WORKING: Self = Self::Working(Duration::ZERO);
}

/// What the next notice of an incident must say.
pub(super) struct Change {
    /// Whether the subjects have failed or got worse. Otherwise their failure is over.
    pub(super) is_failure: bool,
    /// Never empty.
    pub(super) subjects: Vec<Subject>,
    /// The incident's other subjects that are open.
    pub(super) remaining: Vec<Subject>,
    /// The attributes `incident-state` and `cause`.
    pub(super) state: &'static str,
    pub(super) cause: Option<&'static str>,
    entries: Changes,
}

impl Change {
    pub(super) fn notice(self, text: &str) -> Notice {
        let subject = &self.subjects[0];
        let cause = self.cause.map(|cause| ("cause".to_owned(), cause.to_owned()));
        Notice {
            kind: EventKind::Reconcile,
            app: subject.app().filter(|_| subject.server().is_none()).cloned(),
            server: None,
            incident: subject.incident(),
            state: self.state,
            attributes: cause.into_iter().chain([wording::message(text)]).collect(),
            changes: self.entries,
        }
    }
}

impl Assessment<'_> {
    /// The grade with which `subject` was reported, if it is open.
    pub(super) fn reported_grade(&self, subject: &Subject) -> Option<Grade> {
        // A digest is costly, and usually nothing is open.
        if self.open.is_empty() {
            return None;
        }

        let flags = *self.open.get(&subject.digest(&self.handler.name))?;
        Some([Grade::Minor, Grade::Severe].into_iter().find(|it| it.flags(subject) == flags).unwrap_or(Grade::Usual))
    }

    pub(super) fn is_open(&self, subject: &Subject) -> bool {
        self.reported_grade(subject).is_some()
    }

    /// Compares the findings of one incident with its open entries. Failures come before recoveries, and subjects that change
    /// together share a notice as soon as one of them is due.
    pub(super) fn compare(&mut self, findings: impl IntoIterator<Item = (Subject, Finding)>) -> Option<Change> {
        let (mut failed, mut recovered) = (Vec::new(), Vec::new());
        let (mut is_failure_due, mut is_recovery_due) = (false, false);
        for (subject, finding) in findings {
            let before = self.reported_grade(&subject);
            if before.is_some() {
                self.found.insert(subject.clone());
            }

            match finding {
                Finding::Failing(grade, wait) if is_news(&subject, before, grade) => {
                    debug_assert!(subject.is_found_by_its_names(), "add {subject:?} to `Subject::with_names`");
                    let is_deferred = before.is_none() && self.may_defer(&subject);
                    is_failure_due |= self.has_lasted(&subject, true, wait) && !is_deferred;
                    failed.push((subject, Some(grade)));
                }
                Finding::Working(wait) if before.is_some() => {
                    is_recovery_due |= self.has_lasted(&subject, false, wait);
                    recovered.push((subject, None));
                }
                _ => {}
            }
        }

        if is_failure_due {
            return Some(self.change(failed));
        }
        is_recovery_due.then(|| self.change(recovered))
    }

    fn has_lasted(&mut self, subject: &Subject, is_failure: bool, wait: Duration) -> bool {
        wait.is_zero() || self.waited(Wait::Finding { subject: subject.clone(), is_failure }) >= wait
    }

    /// The change that gives subjects of one incident these grades, or closes them.
    pub(super) fn change(&self, grades: Vec<(Subject, Option<Grade>)>) -> Change {
        let (incident, cause, is_failure) = (grades[0].0.incident(), grades[0].0.cause(), grades[0].1.is_some());
        let (mut subjects, mut entries) = (Vec::new(), Changes::new());
        for (subject, grade) in grades {
            entries.push((subject.digest(&self.handler.name), grade.map(|grade| grade.flags(&subject))));
            subjects.push(subject);
        }

        let mut remaining: Vec<_> = self.subjects.iter().filter(|it| it.incident() == incident).cloned().collect();
        let was_open = !remaining.is_empty();
        remaining.retain(|it| !subjects.contains(it));
        let state = match is_failure {
            true if !was_open => "open",
            false if remaining.is_empty() => "resolved",
            _ => "update",
        };
        Change { is_failure, subjects, remaining, state, cause, entries }
    }
}

fn is_news(subject: &Subject, before: Option<Grade>, grade: Grade) -> bool {
    match subject {
        // No primary is no improvement on several. A closed port's alert must not go on saying that visitors fail there.
        Subject::Primary(_) | Subject::Port(_) => Some(grade) != before,
        _ => Some(grade) > before,
    }
}
