//! Finds the outages in which a server was only cut off from the majority, so that visitors may have reached it.
//!
//! Such a server says so when it is back, and the recorder holds the outage back until then. The visits that DNS has sent to it
//! are then unknown instead of lost. Its own outage stays, and so does the lower end of the site's range. That matters because
//! the evidence is weak: one connection to a receiver says little about the rest of the time.
//!
//! Suppose that web3 was cut off, and web1 keeps the history. The visits stay lost in these cases:
//!
//! - web3 tried no alert. It needs a notifier, and waits about 40 seconds or for `notify_after`. Of several servers
//!   that are cut off together, only one sends the alert.
//! - Its first try could not connect, or one of its own checks was failing then. A chat on web3 itself proves nothing.
//! - The daemon of web1 or web3 has restarted meanwhile.
//! - The split lasted over five minutes. web1 waits up to that long before it writes an unreachable server's outage to
//!   disk. If web1 crashes while it waits, that time becomes unknown.

use std::collections::BTreeMap;
use std::time::Duration;

use super::silence::MAX_HOLD;
use crate::cluster::known::Known;
use crate::types::name::NodeName;
use crate::types::time::Instant;

/// What the list of outages says about a split.
pub(super) const DETAIL: &str = "visitors may have reached it";

#[derive(Debug, Default)]
pub(super) struct Splits {
    /// The last outage of each server, while it may still turn out to be a split.
    candidates: BTreeMap<NodeName, Candidate>,
    found: Vec<Split>,
}

#[derive(Debug)]
struct Candidate {
    start: Instant,
    end: Option<Instant>,
    /// From the server's last node state before the outage.
    boot: u64,
    splits: u8,
}

#[derive(Debug)]
struct Split {
    server: NodeName,
    start: Instant,
    end: Instant,
}

impl Splits {
    /// Follows a sample, in which these servers have been `unreachable` since these times.
    pub(super) fn update(&mut self, known: &Known, unreachable: &BTreeMap<NodeName, Instant>, now: Instant) {
        for (server, mut candidate) in std::mem::take(&mut self.candidates) {
            if !unreachable.contains_key(&server) {
                candidate.end.get_or_insert(now);
            }

            let state = known.node_states.get(&server);
            let is_split = state.is_some_and(|it| it.boot == candidate.boot && it.splits != candidate.splits);
            if is_split && let Some(end) = candidate.end {
                self.found.push(Split { server, start: candidate.start, end });
            } else {
                self.candidates.insert(server, candidate);
            }
        }

        for (server, start) in unreachable {
            let is_new = self.candidates.get(server).is_none_or(|it| it.end.is_some());
            if is_new && let Some(state) = known.node_states.get(server) {
                let candidate = Candidate { start: *start, end: None, boot: state.boot, splits: state.splits };
                self.candidates.insert(server.clone(), candidate);
            }
        }
    }

    /// The end of the time that may be written, which is at most `certain`.
    pub(super) fn writable_until(&self, certain: Instant, now: Instant) -> Instant {
        let mut until = certain;
        for candidate in self.candidates.values() {
            // The node state may arrive a little after the return.
            let is_undecided = candidate.end.is_none_or(|end| end >= certain);
            if is_undecided && now.since(candidate.start) < MAX_HOLD {
                until = until.min(candidate.start);
            }
        }
        until
    }

    /// Forgets what has ended before `time`.
    pub(super) fn expire(&mut self, time: Instant) {
        self.candidates.retain(|_, it| it.end.is_none_or(|end| end >= time));
        self.found.retain(|it| it.end >= time);
    }

    /// Whether the outage of `server` that began `at` this time was a split.
    pub(super) fn contains(&self, server: Option<&NodeName>, at: Instant) -> bool {
        self.found.iter().any(|it| Some(&it.server) == server && (it.start..it.end).contains(&at))
    }
}

/// Takes `visits` out of the site's known `times`, from `start` on.
///
/// The history has no unknown share. So a third of the visits of one minute is recorded as 20 s of unknown time.
pub(super) fn make_unknown(times: &mut Vec<(Instant, Instant)>, start: Instant, mut visits: Duration) {
    for (from, until) in std::mem::take(times) {
        let gap_start = from.max(start);
        let gap = until.since(gap_start).min(visits);
        visits -= gap;

        if gap.is_zero() {
            times.push((from, until));
        } else {
            times.extend([(from, gap_start), (gap_start + gap, until)]);
        }
    }
    times.retain(|(from, until)| until.since(*from) >= Duration::from_millis(1));
}
