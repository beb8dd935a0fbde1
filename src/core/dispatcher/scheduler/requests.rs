//! What a handler with files or actions may ask for in its outcome: an early next run, and a note in `status`.
//!
//! Both serve a handler that holds a lease on its server. It renews the lease without polling while there is none, and
//! the operator sees that it holds one.

use std::time::Duration;

use super::Scheduler;
use crate::cluster::known::Known;
use crate::types::delivery::ScopeKey;
use crate::types::event::RunEnd;
use crate::types::status::{ProblemKind, ProblemStatus};
use crate::types::text::shorten;
use crate::types::time::Instant;

/// Each run may start a process as root, so a handler cannot ask for less.
const MIN_PAUSE: Duration = Duration::from_secs(5);
/// A node without a majority runs no handlers, and would otherwise show a note long after its lease has ended.
const MAX_NOTE_AGE: Duration = Duration::from_secs(30);
const MAX_NOTE_LEN: usize = 200;

#[derive(Debug)]
pub(super) struct Note {
    text: String,
    at: Instant,
}

impl Scheduler {
    /// Acts on the attributes `next-run-in` and `status-note` of a run that has ended.
    pub(crate) fn follow_requests(&mut self, known: &Known, now: Instant, key: &ScopeKey, end: &RunEnd) {
        let Some(handler) = known.handler(key).filter(|handler| known.mode(handler).changes_machine) else { return };
        let Some(activity) = self.activity.get_mut(&key.handler) else { return };

        // A dry run has done nothing that its note could be about.
        let note = end.attribute("status-note").filter(|_| !handler.dry_run);
        activity.note = note.map(|text| Note { text: shorten(text, MAX_NOTE_LEN), at: now });

        let Some(seconds) = end.attribute("next-run-in").and_then(|text| text.parse::<u32>().ok()) else { return };
        let pause = MIN_PAUSE.max(Duration::from_secs(seconds.into()));
        activity.reconcile_at = activity.reconcile_at.min(now + pause);
    }

    /// The notes of the latest runs.
    pub(crate) fn notes(&self, known: &Known) -> Vec<ProblemStatus> {
        let mut notes = Vec::new();
        for (handler, activity) in &self.activity {
            let Some(note) = &activity.note else { continue };
            let age = known.seen.at.since(note.at);
            if age <= MAX_NOTE_AGE {
                let text = format!("{} (the handler {handler}, {} s ago)", note.text, age.as_secs());
                notes.push(ProblemKind::HandlerNote.about(handler, text, ""));
            }
        }
        notes
    }
}
