//! Keeps the retries of a handler from running actions whose reason is over.
//!
//! A script promotes a replica when the primary fails, and its command fails at first. If a retry succeeded after the primary
//! has recovered, there would be two primaries. So that event is given up. A handler that also gets the recovery can undo its
//! work, and its retries go on.
//!
//! So do the retries after any other failure, because an alert is of use even if it is late. But they do not repeat an action
//! that has succeeded. Otherwise a script that restarts an application, and then fails to tell the chat, would restart the
//! recovered application at each try.

use super::SingleScopes;
use crate::boundary::ActionResults;
use crate::cluster::presence::Presence;
use crate::dispatcher::facts::Context;
use crate::dispatcher::instances::instance;
use crate::dispatcher::ledger::Ledger;
use crate::protocol::node_state::ShortDigest;
use crate::types::delivery::Delivery;
use crate::types::event::{DeliveryId, EventKind, RunEnd};
use crate::types::instance::Health;
use crate::types::name::HandlerName;

impl SingleScopes {
    /// Records the actions of the run `id`, which is just ending.
    pub(crate) fn record_actions(&mut self, ledger: &Ledger, id: &DeliveryId, end: &RunEnd, actions: ActionResults) {
        let (Some(delivery), Some(book)) = (ledger.running(id), self.books.get_mut(&id.handler)) else { return };
        let is_done = matches!(end, RunEnd::Done { .. });
        if !end.is_inconclusive() {
            book.runs.may_retry_late = !actions.has_failed && !is_done;
        }

        let (event, succeeded) = &mut book.runs.done_actions;
        if is_done || *event != delivery.event.id {
            event.clone_from(&delivery.event.id);
            succeeded.clear();
        }
        succeeded.extend(actions.succeeded.into_iter().filter(|_| !is_done));
    }

    /// Lets the next try of `handler` run in full, because an operator has asked for it.
    pub(in crate::dispatcher) fn allow_late_retry(&mut self, handler: &HandlerName) {
        if let Some(book) = self.books.get_mut(handler) {
            book.runs.may_retry_late = true;
            book.runs.done_actions = Default::default();
        }
    }

    /// Why `delivery` must not be tried again, if that is so.
    pub(in crate::dispatcher) fn stale_reason(&self, cx: Context<'_>, delivery: &Delivery) -> Option<String> {
        let handler = cx.known.handler(&delivery.key).filter(|handler| !handler.actions.is_empty())?;
        if self.books.get(&handler.name).is_some_and(|book| book.runs.may_retry_late) {
            return None;
        }

        let (_, subject) = recovery(cx, delivery).filter(|(kind, _)| !handler.on.contains(kind))?;
        Some(format!("its action is not tried again, because {subject} is up by now"))
    }

    /// The actions that this try of `delivery` must take as done.
    pub(in crate::dispatcher) fn stale_actions(&self, cx: Context<'_>, delivery: &Delivery) -> Vec<ShortDigest> {
        let Some((event, succeeded)) = self.books.get(&delivery.key.handler).map(|book| &book.runs.done_actions) else {
            return Vec::new();
        };
        if succeeded.is_empty() || *event != delivery.event.id || recovery(cx, delivery).is_none() {
            return Vec::new();
        }
        succeeded.iter().copied().collect()
    }
}

/// If `delivery` is the retry of a failure that is over: the event that says so, and its subject in words.
fn recovery(cx: Context<'_>, delivery: &Delivery) -> Option<(EventKind, String)> {
    let member = delivery.event.member.as_ref().filter(|_| delivery.is_of_feed() && delivery.attempt > 1)?;
    match delivery.event.kind {
        EventKind::AppDown => {
            let app = delivery.event.app.as_ref()?;
            let is_up = instance(cx, app, member)?.health == Health::Healthy;
            is_up.then(|| (EventKind::AppUp, format!("{app} on {member}")))
        }
        EventKind::MemberDown => {
            let is_up = cx.known.view.presence(member).is_some_and(Presence::answers);
            is_up.then(|| (EventKind::MemberUp, member.to_string()))
        }
        _ => None,
    }
}
