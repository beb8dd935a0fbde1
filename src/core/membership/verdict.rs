//! Asks a suspect once more, by TCP instead of gossip, before it is declared down.
//!
//! The node itself asks. This module knows which suspects to ask and when. A suspect answers with a higher incarnation,
//! which ends the suspicion. The question goes out before the shortest wait is over, so that it does not delay the
//! verdict. If this node was too late for that, the verdict waits for the answer, but only for one round trip.

use std::time::Duration;

use super::Membership;
use crate::protocol::identity::Identity;
use crate::types::name::NodeName;
use crate::types::time::Instant;

/// The question goes out this many round trips before the verdict: the first packet of a connection may get lost once.
const ASK_BEFORE: u32 = 3;
/// On an open connection the answer comes within this many round trips: a member may challenge the question first.
const ANSWER_WITHIN: u32 = 3;

impl Membership {
    /// When the next suspect is to be asked.
    pub(super) fn next_question(&self) -> Option<Instant> {
        let (confirmed, _) = self.suspicions.next_unasked(self.shortest_wait())?;
        Some(confirmed - self.timing.probe_rtt * ASK_BEFORE)
    }

    /// Notes which suspects to ask now. Their verdicts wait for one round trip, or for
    /// [`stop_waiting`](Self::stop_waiting).
    pub(super) fn ask_suspects(&mut self, now: Instant) {
        while let Some((_, held)) = self.suspicions.next_unasked(self.shortest_wait())
            && self.next_question().is_some_and(|ask_at| ask_at <= now)
        {
            let (identity, incarnation) = (held.identity.clone(), held.incarnation);
            self.suspicions.ask(&identity.name, now + self.timing.probe_rtt);
            self.questions.push((identity, incarnation));
        }
    }

    /// The suspects to ask, and the incarnation that is suspected.
    pub fn take_questions(&mut self) -> Vec<(Identity, u16)> {
        std::mem::take(&mut self.questions)
    }

    /// The suspect's machine has accepted the connection after `round_trip`. A distant member gets the time that its
    /// answer needs; a frozen one nearby gains nothing.
    pub fn await_answer(&mut self, now: Instant, member: &NodeName, round_trip: Duration) {
        let needs = (round_trip * ANSWER_WITHIN).min(self.shortest_suspicion());
        self.suspicions.keep_waiting(member, now + needs);
    }

    /// The question will not be answered.
    pub fn stop_waiting(&mut self, member: &NodeName) {
        self.suspicions.stop_waiting(member);
    }

    /// The answer came by another way than gossip. Its delay does not show how slow the member is.
    pub fn answered_otherwise(&mut self, member: &NodeName) {
        self.suspicions.answered_otherwise(member);
    }
}
