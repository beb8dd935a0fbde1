//! The cause and the length of recent outages, for their all-clear.
//!
//! Every node with a notifier tracks them, because any may become the runner. A node that did not see an outage begin says
//! nothing about it.

use std::collections::BTreeMap;
use std::time::Duration;

use super::assess::subject;
use crate::cluster::known::Known;
use crate::cluster::service::{Downtime, Service};
use crate::protocol::node_state::ShortDigest;
use crate::types::event::{Event, EventKind};
use crate::types::name::{AppName, NodeName};
use crate::types::time::Instant;
use crate::types::uptime::length;

#[derive(Debug)]
struct Outage {
    server: NodeName,
    app: AppName,
    downtime: Downtime,
    /// Set while the application is down.
    since: Option<Instant>,
    /// The sum and the number of the finished outages of this incident.
    total: Duration,
    count: u32,
}

/// By the subject of their incident.
#[derive(Debug, Default)]
pub(super) struct Outages(BTreeMap<ShortDigest, Outage>);

impl Outages {
    /// Follows the events. An outage that is over is kept while its incident `is_open`.
    pub(super) fn record(
        &mut self,
        known: &Known,
        now: Instant,
        events: &[Event],
        is_open: impl Fn(&NodeName, &AppName) -> bool,
    ) {
        // A node that is cut off does not know who is down.
        if known.handlers.notifiers.is_empty() || !known.sees_majority() {
            return self.0.clear();
        }
        if !events.is_empty() {
            self.0.retain(|_, outage| outage.since.is_some() || is_open(&outage.server, &outage.app));
        }
        // Planned work that turns into a failure causes no event.
        for outage in self.0.values_mut().filter(|it| it.since.is_some() && it.downtime.cause.is_planned()) {
            if let Service::Down(downtime) = Service::of(known, &outage.server, &outage.app, false)
                && !downtime.cause.is_planned()
            {
                (outage.downtime, outage.since) = (downtime, Some(now));
            }
        }
        for (kind, server, app) in events.iter().filter_map(|it| Some((it.kind, it.member.as_ref()?, it.app.as_ref()?)))
        {
            let key = subject(server, Some(app));
            match (kind, Service::of(known, server, app, false), self.0.get_mut(&key)) {
                (EventKind::AppDown, Service::Down(downtime), earlier) => {
                    let since = Some(now - downtime.detection_time(known, server, app));
                    let (total, count) = earlier.map(|it| (it.total, it.count)).unwrap_or_default();
                    self.0.insert(
                        key,
                        Outage { server: server.clone(), app: app.clone(), downtime, since, total, count },
                    );
                }
                (EventKind::AppUp, _, Some(outage)) => {
                    if let Some(since) = outage.since.take() {
                        outage.total += (now - outage.downtime.recovery_time(known, app)).since(since);
                        outage.count += 1;
                    }
                }
                _ => {}
            }
        }
    }

    /// A sentence about the longest finished outage of these subjects, to be appended to another. Empty if none is known.
    pub(super) fn sentence(&self, subjects: impl Iterator<Item = ShortDigest>) -> String {
        let finished = subjects.filter_map(|key| self.0.get(&key)).filter(|it| it.since.is_none());
        let Some(Outage { downtime, total, count, .. }) = finished.max_by_key(|it| it.total) else {
            return String::new();
        };
        let (cause, total) = (downtime.cause.describe(&downtime.detail), length(*total));
        match count {
            1 => format!(" It was down for {total}: {cause}."),
            _ => format!(" It was down {count} times, for {total} in all. The last cause: {cause}."),
        }
    }
}
