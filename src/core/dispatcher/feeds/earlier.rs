//! Compatibility with nodes of 0.5.0 and earlier, which have no feeds and make events from their own view.
//!
//! Such a node may tell the receiver anything. So a feed is *mixed* while one is a member, and tells the present state of every
//! subject once afterwards. Until then, the two kinds of nodes report their outcomes to each other, which avoids most repeats.

use super::queue;
use super::{Feeds, shared_tag};
use crate::boundary::effect::{Effect, Outbox};
use crate::cluster::known::Known;
use crate::dispatcher::scheduler::Scheduler;
use crate::protocol::message::Message;
use crate::protocol::reports::QueueReport;
use crate::protocol::wire::short_hash;
use crate::types::ablation::Safeguard;
use crate::types::delivery::{Delivery, ScopeKey};
use crate::types::name::NodeName;

/// Whether this node shares its feeds. Only the simulator's stand-in for an earlier release does not.
pub(super) fn has_feeds(known: &Known) -> bool {
    known.safeguards.has(Safeguard::SharedFeed)
}

pub(super) fn lacks_feeds(known: &Known, member: &NodeName) -> bool {
    known.node_states.get(member).is_some_and(|state| !state.release.has_feeds())
}

/// Whether any member lacks feeds, even one that is down.
pub(super) fn is_mixed(known: &Known) -> bool {
    known.view.current().any(|(name, _)| lacks_feeds(known, name))
}

/// The name of an event in reports.
fn event_hash(Delivery { key, event, .. }: &Delivery) -> u64 {
    short_hash([key.handler.as_str(), key.scope(), &event.id].join("\0").as_bytes())
}

/// Tells the members without feeds that they need not deliver an event.
pub(super) fn report_done(known: &Known, delivery: &Delivery, out: &mut Outbox) {
    for member in known.membership.active().filter(|it| lacks_feeds(known, &it.name)) {
        let report =
            QueueReport { scope: shared_tag(&delivery.key), done: vec![event_hash(delivery)], ..Default::default() };
        out.push(Effect::Tell(member.name.clone(), Message::QueueReport(Box::new(report))));
    }
}

impl Feeds {
    /// Ends the events from this node's time with an earlier release that such a node has delivered.
    pub(crate) fn on_queue_report(&self, known: &Known, scheduler: &mut Scheduler, report: &QueueReport) {
        let is_it = |key: &&ScopeKey| shared_tag(key) == report.scope;
        let is_runner = self.scopes.get(&report.scope).is_some_and(|scope| scope.lead.is_some());
        let key = scheduler.ledger.queues().find(is_it).filter(|_| !is_runner).cloned();
        if let Some(key) = key {
            let has_ended = |hash| report.done.contains(&hash) || report.given_up.contains(&hash);
            queue::hand_over(scheduler, known.seen.at, &key, |it| has_ended(event_hash(it)));
        }
    }
}
