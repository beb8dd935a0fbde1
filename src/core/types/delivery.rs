//! An event on its way to one handler, and the queue in which it waits. `dispatcher::ledger` keeps them.

use crate::types::event::{DeliveryId, Event};
use crate::types::name::{AppName, HandlerName};
use crate::types::stored_delivery::LastEnd;
use crate::types::time::Instant;

/// A scope of a handler, whose deliveries never overlap.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ScopeKey {
    /// The handler.
    pub handler: HandlerName,
    /// The application; `None` for events without one.
    pub app: Option<AppName>,
}

impl ScopeKey {
    /// The scope's name: that of the application, or else of the handler.
    pub fn scope(&self) -> &str {
        self.app.as_ref().map_or(self.handler.as_str(), AppName::as_str)
    }
}

/// An event for a handler.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Delivery {
    /// The delivery's id, unique on this node.
    pub id: DeliveryId,
    /// The scope whose line it waits in.
    pub key: ScopeKey,
    /// What happened.
    pub event: Event,
    /// The try, from 1.
    pub attempt: u32,
    /// When the event came, or the retry was due.
    pub since: Instant,
    /// How the try before ended, or that of the delivery that this one replaced. A delivery with such an end is kept on
    /// disk, so that a promised retry is not lost when a newer delivery replaces it.
    pub last: Option<Box<LastEnd>>,
    /// Whether no other delivery may replace it.
    pub is_queued: bool,
}
