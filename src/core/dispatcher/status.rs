//! Builds the status of the handlers and their deliveries.

use std::sync::Arc;

use super::Dispatcher;
use crate::cluster::known::Known;
use crate::config::Handler;
use crate::dispatcher::ledger::Pending;
use crate::dispatcher::stored_delivery::{LastEnd, StoredDelivery};
use crate::protocol::node_state::ShortDigest;
use crate::types::name::NodeName;
use crate::types::status::{DeliveryStatus, HandlerStatus, MismatchStatus, state};
use crate::types::time::Now;

impl Dispatcher {
    /// `differing_keys` compares the sections of a handler on two nodes.
    pub(crate) fn handler_status(
        &self,
        known: &Known,
        differing_keys: fn(&Known, &Handler, [&NodeName; 2]) -> Option<Vec<String>>,
    ) -> Vec<HandlerStatus> {
        let handlers = known.settings.handlers.iter().map(|handler| {
            let book = self.books.get(&handler.name);
            let keys = |odd: &NodeName| {
                let (tag, mismatches) = (ShortDigest::of_name(&handler.name), &book?.mismatches);
                let mut members = known.view.members().iter();
                let (usual, _) =
                    members.find(|(name, it)| it.handler(tag).is_some() && !mismatches.contains_key(*name))?;
                differing_keys(known, handler, [odd, usual])
            };
            HandlerStatus {
                name: handler.name.to_string(),
                source: handler.source.to_string(),
                state: book.map_or(state::Handler::Starting, |book| {
                    // The reason why it cannot be loaded matters more.
                    let is_odd =
                        book.lifecycle.version().is_some() && book.mismatches.contains_key(&known.settings.name);
                    if is_odd { state::Handler::ConfigMismatch } else { book.lifecycle.state().into() }
                }),
                run_on: handler.run_on.as_str().into(),
                notifier: known.mode(handler).is_notifier,
                role: self.role_status(known, handler),
                mismatches: book
                    .into_iter()
                    .flat_map(|book| &book.mismatches)
                    .map(|(node, differs)| MismatchStatus {
                        node: node.to_string(),
                        differs: differs.as_str().into(),
                        keys: keys(node).unwrap_or_default(),
                        has_failed: Self::has_rejected_component(known, &handler.name, node),
                    })
                    .collect(),
                failing: Self::failing_status(known, handler),
                missing: book.map_or_else(Vec::new, |book| book.missing.clone()),
                version: book.and_then(|book| book.lifecycle.version()).map(|version| version.to_string()),
                watched: handler.watch,
                pin: book.map_or("", |book| book.pin(handler)).to_owned(),
                pinned: book.and_then(|book| book.pinned.as_deref().cloned()),
                held: book.and_then(|book| book.held.as_deref().cloned()),
                lock: book.map(|book| book.lock.clone()).unwrap_or_default(),
                // The shell knows where a section comes from.
                signed: None,
                upgrade: book.and_then(|book| book.upgrade.clone()),
                pending: self.ledger.pending(&handler.name),
                dead: self.ledger.dead().iter().filter(|letter| letter.handler == handler.name).count(),
                dead_dropped: book.map_or(0, |book| book.dead_dropped),
                outcomes: book
                    .into_iter()
                    .flat_map(|book| &book.outcomes)
                    .map(|(outcome, count)| ((*outcome).to_owned(), *count))
                    .collect(),
                succeeded: book
                    .into_iter()
                    .flat_map(|book| &book.succeeded)
                    .map(|(scope, time)| (scope.clone(), time.rfc3339()))
                    .collect(),
                last: book.and_then(|book| book.last.clone()),
            }
        });
        handlers.collect()
    }

    /// The deliveries that run or wait.
    pub(crate) fn delivery_status(&self, known: &Known) -> Vec<DeliveryStatus> {
        self.ledger.all_pending().map(|pending| Self::one_delivery_status(known, &pending)).collect()
    }

    pub(crate) fn dead_letters(&self) -> &[Arc<StoredDelivery>] {
        self.ledger.dead()
    }

    fn one_delivery_status(known: &Known, pending: &Pending<'_>) -> DeliveryStatus {
        let Now { at, wall } = known.seen;
        let (delivery, state, time) = match *pending {
            Pending::Running(delivery) => (delivery, state::Delivery::Running, wall.before(at.since(delivery.since))),
            Pending::Waiting(delivery, due) => {
                (delivery, state::Delivery::Waiting, wall.after(due.since(at)).before(at.since(due)))
            }
        };
        DeliveryStatus {
            delivery: delivery.id.to_string(),
            handler: delivery.key.handler.to_string(),
            scope: delivery.key.scope().to_owned(),
            event: delivery.event.kind.to_string(),
            event_id: delivery.event.id.clone(),
            member: delivery.event.member.as_ref().map(ToString::to_string),
            state,
            attempt: delivery.attempt,
            time: time.rfc3339(),
            last: delivery.last.as_deref().filter(|last| **last != LastEnd::none()).cloned(),
        }
    }
}
