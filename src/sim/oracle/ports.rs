//! What the connections to a published port have found, computed from the answers that the simulation gave them.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;

use picored_core::types::time::Instant;

/// A web server may restart for this long without leaving DNS.
const MAX_RESTART: Duration = Duration::from_secs(30);
/// A watcher tries a port again within this time.
const MAX_PAUSE: Duration = Duration::from_secs(70);

#[derive(Default)]
struct Connections {
    was_accepted: bool,
    failing_since: Option<Instant>,
    /// Until when the last result stands that left the port closed.
    closed_until: Option<Instant>,
}

/// The connections by server, watcher and address.
#[derive(Default)]
pub(crate) struct Ports(BTreeMap<(usize, usize, IpAddr), Connections>);

impl Ports {
    pub(crate) fn record(&mut self, now: Instant, watcher: usize, server: usize, address: IpAddr, is_accepted: bool) {
        let port = self.0.entry((server, watcher, address)).or_default();
        if is_accepted {
            port.was_accepted = true;
            port.failing_since = None;
            port.closed_until = port.closed_until.map(|until| until.min(now));
        } else if now.since(*port.failing_since.get_or_insert(now)) >= MAX_RESTART && port.was_accepted {
            port.closed_until = Some(now + MAX_PAUSE);
        }
    }

    /// How many machines have seen a port of `server` close, and found it closed at any time from `since` on.
    pub(super) fn watchers(&self, server: usize, since: Instant) -> usize {
        let closed = self.0.iter().filter(|((of, ..), port)| *of == server && port.closed_until >= Some(since));
        BTreeSet::from_iter(closed.map(|((_, watcher, _), _)| watcher)).len()
    }
}
