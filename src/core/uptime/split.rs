//! Finds the outages in which a server was only cut off from the majority, so that visitors may have reached it.
//!
//! Such a server says so when it is back, and the recorder holds the outage back until then. The site's uptime is unknown for
//! as long as that server had visitors. Its own outage stays, because the receiver that it has reached may run on the same
//! machine, and an outage of the uplink must not vanish from the list.

use std::collections::BTreeMap;

use super::silence::MAX_HOLD;
use super::traffic::Traffic;
use crate::cluster::known::Known;
use crate::types::name::NodeName;
use crate::types::time::Instant;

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

    /// The parts of `times` in which no visitor went to a server that was in a split.
    pub(super) fn subtract(&self, mut times: Vec<(Instant, Instant)>, traffic: &Traffic) -> Vec<(Instant, Instant)> {
        for Split { server, start, end } in &self.found {
            let Some(end) = traffic.last_visit(server, *start, *end) else { continue };

            for (from, until) in std::mem::take(&mut times) {
                times.push((from, until.min(*start)));
                times.push((from.max(end), until));
            }
            times.retain(|(from, until)| from < until);
        }
        times
    }
}
