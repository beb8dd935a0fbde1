//! Counts the splits of this node: the times that it had no majority, but could still connect to a receiver on another host.
//!
//! To the others, a split looks like a failed uplink. They find the count in the node state when this node is back, and
//! correct their uptime history. Nothing else depends on it.

use super::Guards;
use crate::boundary::effect::{Effect, Outbox};
use crate::cluster::known::Known;
use crate::protocol::node_state::AppState;
use crate::types::role::Contact;
use crate::types::time::Instant;

/// A server whose uplink returns may connect to a receiver this many probe periods before it sees the others again.
const REUNION_PROBES: u32 = 3;

#[derive(Debug, Default)]
pub(super) struct Isolation {
    state: State,
    splits: u8,
}

#[derive(Clone, Copy, Debug, Default)]
enum State {
    #[default]
    InMajority,
    /// No run has tried to connect since the majority was lost at this time.
    Untried(Instant),
    /// The first run that tried has connected, and ended at this time.
    Connected(Instant),
    /// It was counted, or cannot count any more.
    Judged,
}

fn has_failing_app(known: &Known) -> bool {
    let Some(own) = known.node_states.get(&known.settings.name) else { return false };
    own.apps.iter().any(|app| app.state == AppState::Down)
}

impl Guards {
    /// The number of splits since this node's start. It wraps around.
    pub(crate) const fn splits(&self) -> u8 {
        self.isolation.splits
    }

    /// Records whether a receiver's run that ends `now` has connected.
    pub(crate) fn record_isolated_run(&mut self, started: Instant, now: Instant, contact: Contact) {
        self.isolation.state = match (self.isolation.state, contact) {
            // After an outage of the uplink, a VPN may need much longer than the retry of an alert.
            (State::Untried(_) | State::Connected(_), Contact::Failed) => State::Judged,
            // An earlier run may have connected before the uplink failed.
            (State::Untried(since), Contact::Connected) if since <= started => State::Connected(now),
            (state, _) => state,
        };
    }

    /// Called about once a second.
    pub(crate) fn follow_isolation(&mut self, known: &Known, now: Instant, out: &mut Outbox) {
        if known.sees_majority() {
            self.isolation.state = State::InMajority;
            return;
        }

        let reunion_time = known.membership.probe_period() * REUNION_PROBES;
        match self.isolation.state {
            State::InMajority => self.isolation.state = State::Untried(now),
            // The site may need a database behind the same broken VPN. Then its visits are lost.
            State::Connected(_) if has_failing_app(known) => self.isolation.state = State::Judged,
            State::Connected(at) if self.has_seen_return_since(at.before(reunion_time)) => {
                self.isolation.state = State::Judged;
            }
            State::Connected(at) if now.since(at) >= reunion_time => {
                self.isolation.state = State::Judged;
                self.isolation.splits = self.isolation.splits.wrapping_add(1);
                out.push(Effect::Announce);
            }
            State::Untried(_) | State::Connected(_) | State::Judged => {}
        }
    }
}
