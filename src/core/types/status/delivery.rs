//! The deliveries that wait, run or were given up.

use serde::{Deserialize, Serialize};

use super::{Status, state};
use crate::types::event::Origin;
use crate::types::stored_delivery::{LastEnd, StoredDelivery};

/// One delivery that runs, waits or was given up.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeliveryStatus {
    /// Its name.
    pub delivery: String,
    /// For which handler.
    pub handler: String,
    /// The scope's name: the application's, else the handler's.
    pub scope: String,
    /// The event's kind.
    pub event: String,
    /// The event's id.
    pub event_id: String,
    /// The member that it is about.
    pub member: Option<String>,
    /// Its state.
    pub state: state::Delivery,
    /// The try that runs or comes next; of one that was given up, the last that was made. From 1.
    pub attempt: u32,
    /// Since when it runs or when it is due, or when it was given up: RFC 3339, UTC.
    pub time: String,
    /// How the try before ended.
    pub last: Option<LastEnd>,
}

impl From<&StoredDelivery> for DeliveryStatus {
    fn from(stored: &StoredDelivery) -> Self {
        Self {
            delivery: stored.id().to_string(),
            handler: stored.handler.to_string(),
            scope: stored.app.as_ref().map_or_else(|| stored.handler.to_string(), ToString::to_string),
            event: stored.event.to_string(),
            event_id: stored.event_id.clone(),
            member: stored.member.as_ref().map(ToString::to_string),
            state: stored.outcome.as_str().into(),
            attempt: stored.attempt,
            time: stored.time.rfc3339(),
            last: Some(stored.last.clone()),
        }
    }
}

impl Status {
    /// Whether a run after this dead letter has succeeded in its scope, on any node. Each run writes the whole
    /// published set, so that one did its work too.
    ///
    /// A manual run of a notifier is only a test, and leaves no work. Its warning would stay for days after the repair,
    /// because no notice ever runs in its scope.
    pub fn is_made_up_for(&self, letter: &DeliveryStatus) -> bool {
        let is_notifier = self.handlers.iter().any(|handler| handler.name == letter.handler && handler.notifier);
        if is_notifier && letter.event_id.starts_with(Origin::MANUAL_PREFIX) {
            return true;
        }

        let receipts = self.receipts.iter().filter(|it| it.handler.as_ref() == Some(&letter.handler));
        let elsewhere = receipts.filter(|it| it.app == letter.scope && !it.revision.is_empty()).map(|it| &it.time);
        let handlers = self.handlers.iter().filter(|handler| handler.name == letter.handler);
        let here = handlers.filter_map(|handler| handler.succeeded.get(&letter.scope));
        elsewhere.chain(here).any(|time| *time > letter.time)
    }
}
