//! The node's interface for signed orders, except for the results of the shell's tasks.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::{Node, SubmitError};
use crate::boundary::rollout::{Store, Terms, Trust};
use crate::config::Handler;
use crate::protocol::rollout::Record;
use crate::types::digest::Digest;
use crate::types::event::Event;
use crate::types::snapshot::Snapshot;
use crate::types::time::Now;

impl Node {
    /// Restores the stored orders. Call it before the first input, on a node whose handler settings already reflect
    /// the orders in `store`.
    pub fn restore_orders(&mut self, now: Now, store: Store, trust: Trust) {
        self.rollouts.restore(store);
        self.trust_orders(now, trust);
    }

    /// Follows a config that may trust other orders than before. The node starts all unfinished operations again.
    pub fn trust_orders(&mut self, now: Now, trust: Trust) {
        self.rollouts.trust(now.at, trust);
        self.advance_rollouts(now);
    }

    /// Starts the rollout of a verified order.
    ///
    /// # Errors
    /// If the order is outdated, or cannot start now.
    pub fn submit_order(&mut self, now: Now, order: Digest, terms: Terms) -> Result<(), SubmitError> {
        self.rollouts(now, |it, known, facts| it.submit(known, facts, now.at, (order, terms)))?;
        self.settle(now);
        Ok(())
    }

    /// The orders as they are persisted.
    pub fn orders(&self) -> Store {
        self.rollouts.store()
    }

    /// The orders that are signed by a configured operator key.
    pub fn trusted_orders(&self) -> Vec<(Terms, Record)> {
        self.rollouts.trusted()
    }

    /// The digests of the orders and components that the node still needs.
    pub fn order_files(&self) -> BTreeSet<Digest> {
        self.rollouts.files()
    }

    /// The event and the snapshot for a dry run of `handler`, which need not be one of this node's handlers.
    pub fn trial(&mut self, now: Now, handler: &Handler, is_notifier: bool) -> (Event, Arc<Snapshot>) {
        self.dispatcher(now, |_, cx| crate::dispatcher::Dispatcher::trial(cx, handler, is_notifier))
    }

    pub(super) fn advance_rollouts(&mut self, now: Now) {
        self.rollouts(now, |it, known, facts| it.advance(known, facts, now));
    }
}
