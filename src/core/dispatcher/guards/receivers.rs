//! A receiver hears of a death only after the second probe of `offline`, if this node may have been offline itself.
//!
//! A receiver has no request that only reads. So such a try stops as soon as it has connected, before it sends anything. Only the
//! receiver's own destination has to answer: a death is reported also while the provider or the witness is down.

use std::collections::BTreeMap;
use std::time::Duration;

use super::Guards;
use super::offline::silent_members;
use crate::boundary::effect::{Effect, Outbox};
use crate::dispatcher::facts::Context;
use crate::types::ablation::Safeguard;
use crate::types::delivery::Delivery;
use crate::types::event::{EventKind, Origin};
use crate::types::name::HandlerName;
use crate::types::role::Contact;
use crate::types::time::Instant;

/// After the longest probe, a connection counts for this long, so that the events about one death share it.
const PROOF_TIME: Duration = Duration::from_secs(5);

/// What this node has lately found out about a receiver's destination.
#[derive(Clone, Copy, Debug)]
pub(super) enum Destination {
    Unreached,
    /// It has answered again at this time, which started a probe.
    Reached(Instant),
}

pub(super) type Destinations = BTreeMap<HandlerName, Destination>;

/// Whether `delivery` may tell a receiver that a silent member is down. A notice is worded only when its run starts.
pub(super) fn may_report_death(cx: Context<'_>, delivery: &Delivery) -> bool {
    let Delivery { key, event, .. } = delivery;
    let Some(mode) = cx.known.scope_mode(key).filter(|mode| mode.is_receiver()) else { return false };
    if event.origin == Origin::Manual || !cx.known.safeguards.has(Safeguard::SecondProbe) {
        return false;
    }

    let is_down = matches!(event.kind, EventKind::MemberDown | EventKind::AppDown);
    silent_members(cx).any(|member| mode.is_notifier || is_down && event.member.as_ref() == Some(member))
}

impl Guards {
    /// Whether the run that starts now only connects. `seems_offline` says that a publisher or another node has failed to connect.
    pub(super) fn must_connect_first(&self, cx: Context<'_>, delivery: &Delivery, seems_offline: bool) -> bool {
        let is_doubtful = match self.destinations.get(&delivery.key.handler) {
            Some(Destination::Unreached) => true,
            Some(Destination::Reached(at)) if cx.now.at.since(*at) < cx.known.failover_time() * 2 + PROOF_TIME => false,
            _ => seems_offline || self.unreached_receivers().next().is_some(),
        };
        is_doubtful && may_report_death(cx, delivery)
    }

    /// The receivers to which this node could not connect at its last try.
    pub(crate) fn unreached_receivers(&self) -> impl Iterator<Item = &HandlerName> {
        self.destinations.iter().filter(|(_, it)| matches!(it, Destination::Unreached)).map(|(name, _)| name)
    }

    /// Records that a member has come up, which may mean that this node is online again.
    pub(crate) const fn record_return(&mut self, now: Instant) {
        self.returned_at = Some(now);
    }

    /// Whether a member has come up since `time`.
    pub(crate) fn has_seen_return_since(&self, time: Instant) -> bool {
        self.returned_at.is_some_and(|at| at > time)
    }

    /// Records whether a receiver's run has connected, and starts the probe if that ends a doubt.
    pub(crate) fn record_contact(
        &mut self,
        cx: Context<'_>,
        handler: &HandlerName,
        contact: Contact,
        is_connect_only: bool,
        out: &mut Outbox,
    ) {
        self.destinations.retain(|name, _| cx.known.settings.handlers.iter().any(|it| it.name == *name));
        let was_unreached = matches!(self.destinations.get(handler), Some(Destination::Unreached));

        if contact == Contact::Failed {
            self.destinations.insert(handler.clone(), Destination::Unreached);
        } else if contact.has_connected() && (was_unreached || is_connect_only) {
            self.destinations.insert(handler.clone(), Destination::Reached(cx.now.at));
            if silent_members(cx).next().is_some() && !self.is_probing(cx) {
                out.push(Effect::ProbeAgain);
            }
        }
    }
}
