//! What a handler with files or actions may ask for in its outcome: an early next run, and a note in `status`.
//!
//! Both serve a handler that holds a lease on its server. It renews the lease without polling while there is none, and
//! the operator sees that it holds one. If that lease refuses connections, the other nodes hear of it too, for their alerts.

use std::time::Duration;

use super::Scheduler;
use crate::boundary::effect::Effect;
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
    /// Whether the handler refuses connections, if it says so.
    refuses: Option<bool>,
}

impl Note {
    fn is_current(&self, now: Instant) -> bool {
        now.since(self.at) <= MAX_NOTE_AGE
    }
}

impl Scheduler {
    /// Acts on the attributes `next-run-in`, `status-note` and `refuses` of a run that has ended.
    pub(crate) fn follow_requests(&mut self, known: &Known, now: Instant, key: &ScopeKey, end: &RunEnd) {
        let Some(handler) = known.handler(key).filter(|handler| known.mode(handler).changes_machine) else { return };
        let Some(activity) = self.activity.get_mut(&key.handler) else { return };

        // A dry run has done nothing that its note could be about.
        let note = end.attribute("status-note").filter(|_| !handler.dry_run);
        let refuses = note.and(end.attribute("refuses")).map(|word| word == "yes");
        let before = activity.note.take().and_then(|note| note.refuses.map(|it| (it, note.is_current(now))));
        if before != refuses.map(|it| (it, true)) {
            self.out.push(Effect::Announce);
        }
        activity.note = note.map(|text| Note { text: shorten(text, MAX_NOTE_LEN), at: now, refuses });

        let Some(seconds) = end.attribute("next-run-in").and_then(|text| text.parse::<u32>().ok()) else { return };
        let pause = MIN_PAUSE.max(Duration::from_secs(seconds.into()));
        activity.reconcile_at = activity.reconcile_at.min(now + pause);
    }

    /// Whether a handler refuses connections, if one has said so lately.
    pub(crate) fn refuses(&self, known: &Known) -> Option<bool> {
        let notes = self.activity.values().filter_map(|activity| activity.note.as_ref());
        notes.filter(|note| note.is_current(known.seen.at)).filter_map(|note| note.refuses).max()
    }

    /// The notes of the latest runs.
    pub(crate) fn notes(&self, known: &Known) -> Vec<ProblemStatus> {
        let mut notes = Vec::new();
        for (handler, activity) in &self.activity {
            let Some(note) = &activity.note else { continue };
            if note.is_current(known.seen.at) {
                let age = known.seen.at.since(note.at);
                let text = format!("{} (the handler {handler}, {} s ago)", note.text, age.as_secs());
                notes.push(ProblemKind::HandlerNote.about(handler, text, ""));
            }
        }
        notes
    }
}
