//! Stopping and leaving: the node tells every member directly, and asks whether it knows, until all do or the time is up.
//!
//! If a process ended right after its message, its peers would miss it for seconds, and its end would look like a
//! failure. Runs in progress may also finish in that time, as no other node would send what a notifier was about to.
//!
//! A node that only stops keeps its vote, so reboots never change what a majority is. Of two nodes, the one that stops
//! gives its vote up. That is safe, because it is no majority when it returns alone.
//!
//! Only the node state says that a node leaves. foca's own message for it is the same as for a failure, and travels
//! separately. A member that heard it first would report a failure. So foca goes on until the process ends, and later
//! finds the node gone.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use super::Local;
use crate::boundary::Output;
use crate::boundary::effect::{Effect, Tick};
use crate::cluster::known::Known;
use crate::cluster::presence::Presence;
use crate::protocol::identity::Place;
use crate::types::name::NodeName;
use crate::types::snapshot::Departure;
use crate::types::time::Instant;

/// How often members that do not know yet are told again.
const RESEND_INTERVAL: Duration = Duration::from_millis(250);
/// After this time the process may end, even if not all members know.
const MAX_DURATION: Duration = Duration::from_secs(3);

#[derive(Debug)]
pub(crate) struct Leaving {
    until: Instant,
    pub(super) keeps_vote: bool,
    pub(super) departure: Departure,
    told: bool,
    ignorant: BTreeMap<NodeName, SocketAddr>,
}

impl Local {
    /// Makes the coming end of this node a leave for good.
    pub(crate) const fn give_up_vote(&mut self) {
        self.gives_up_vote = true;
    }

    /// Starts to leave a cluster of `size` members. Besides these, the peers that are `introduced` know this node.
    pub(crate) fn announce_leave(&mut self, known: &mut Known, now: Instant, size: usize, introduced: Vec<Place>) {
        if self.leaving.is_some() {
            return;
        }
        let active = known.membership.active().map(|identity| (identity.name.clone(), identity.address));
        let ignorant = introduced.into_iter().chain(active).collect();
        known.is_leaving = true;
        let keeps_vote = !self.gives_up_vote && size > 2;
        let departure = if self.gives_up_vote { Departure::Left } else { Departure::Stopped };
        self.leaving = Some(Leaving { until: now + MAX_DURATION, keeps_vote, departure, told: false, ignorant });
        self.out.push(Effect::Announce);
        self.spread_leave(now);
    }

    pub(crate) fn spread_leave(&mut self, now: Instant) {
        let Some(leaving) = self.leaving.as_ref().filter(|leaving| !leaving.told) else { return };
        leaving.ignorant.values().for_each(|to| self.out.push(Effect::Goodbye(*to)));
        self.out.wake(now + RESEND_INTERVAL, Tick::SpreadLeave);
    }

    pub(crate) fn record_leave_known(&mut self, member: &NodeName) {
        if let Some(leaving) = &mut self.leaving {
            leaving.ignorant.remove(member);
        }
    }

    /// Until when this node may take to leave. `None` if it stays, or has left.
    pub(crate) fn leaves_by(&self) -> Option<Instant> {
        self.leaving.as_ref().filter(|leaving| !leaving.told).map(|leaving| leaving.until)
    }

    /// Lets the process end if all members know and it is not needed any more, or if the time is up.
    pub(crate) fn end_leave(&mut self, known: &Known, now: Instant, is_needed: bool) {
        let Some(leaving) = &mut self.leaving else { return };
        // A member that has stopped too will not answer.
        leaving.ignorant.retain(|name, _| !known.view.presence(name).is_some_and(Presence::has_departed));

        if now >= leaving.until || (leaving.ignorant.is_empty() && !is_needed) {
            leaving.told = true;
            self.out.output(Output::Left);
        }
    }
}
