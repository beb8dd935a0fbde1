//! Ending for a restart, and going on after it. [`crate::protocol::restart`] says what outlasts it.

use super::Node;
use crate::protocol::restart::RestartNote;
use crate::types::time::{Instant, Now};

impl Node {
    /// Hands over the lead, and returns the note for the next start. The node must get no input after this.
    pub fn end_for_restart(&mut self, now: Now) -> RestartNote {
        self.detect_pause(now);
        self.election(now, |it, known, _| it.hand_over(known, now.at));
        RestartNote {
            node: self.known.settings.name.clone(),
            ended: now.wall,
            lease: self.election.granted(now.at),
            silent: self.known.membership.silences(now.at, self.peers.awake_since()),
            checks: self.local.checked(&self.known),
            observed: self.local.observed(),
        }
    }

    /// Goes on with the suspicions in the note, as this node has joined. If that took long, it may have been cut off.
    pub(super) fn recall_silences(&mut self, now: Instant) {
        let known = &mut self.known;
        let is_prompt = now.since(known.started) <= known.membership.shortest_suspicion();
        if let Some(note) = known.restart_note.take().filter(|_| is_prompt) {
            known.membership.resume(now, &note.silent);
        }
    }
}
