//! A delivery as it is kept on disk: one that waits for another try, or one that was given up.
//!
//! A delivery that was never tried is only kept if no later run makes up for it. Otherwise the node derives it from the view
//! again. The node writes these entries through its outputs, and gets them
//! back at its next start.

use serde::{Deserialize, Serialize};

use crate::types::event::{DeliveryId, Event, EventKind, Outcome, RunEnd, StopReason};
use crate::types::name::{AppName, HandlerName, NodeName};
use crate::types::time::Wall;

/// The maximum length of a text in bytes. Longer ones are cut at a whole character.
const MAX_TEXT: usize = 240;

/// How a try ended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LastEnd {
    /// `retry`, `retry-after`, `permanent`, or why the host stopped it; `untried` if no try has ended yet.
    pub ended_as: String,
    /// The handler's text, or its start.
    pub text: String,
}

impl LastEnd {
    /// Whether the handler has asked for a pause.
    pub(crate) fn is_retry_after(&self) -> bool {
        self.ended_as == RunEnd::RetryAfter(std::time::Duration::ZERO, String::new()).word()
    }

    /// Whether the host has ended the try because of the cluster's state.
    pub(crate) fn is_inconclusive(&self) -> bool {
        [StopReason::Fenced, StopReason::Busy].iter().any(|reason| self.ended_as == reason.as_str())
    }

    /// No try has ended yet.
    pub fn none() -> Self {
        Self { ended_as: "untried".into(), text: String::new() }
    }

    /// The part of `end` that is kept.
    pub fn new(end: &RunEnd) -> Self {
        let text = end.text();
        Self { ended_as: end.word().to_owned(), text: text[..text.floor_char_boundary(MAX_TEXT)].to_owned() }
    }
}

/// A kept delivery.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredDelivery {
    /// The handler.
    pub handler: HandlerName,
    /// The delivery's number.
    pub number: u64,
    /// The event's kind.
    pub event: EventKind,
    /// The event's id.
    pub event_id: String,
    /// The event's application, which is the delivery's scope.
    pub app: Option<AppName>,
    /// The event's application, if the handler has a single scope.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub event_app: Option<AppName>,
    /// The event's member.
    pub member: Option<NodeName>,
    /// The event's time.
    pub happened: Wall,
    /// The number of the next try, or of the last one if the delivery was given up. From 1.
    pub attempt: u32,
    /// When the next try is due, or when the delivery was given up.
    pub time: Wall,
    /// Whether its scope runs nothing before that time, because the provider asked for a pause.
    pub paused: bool,
    /// Whether no other delivery may replace it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_queued: bool,
    /// The attributes of a queued event.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub attributes: Vec<(String, String)>,
    /// `retry`, or how it was given up: `dead` or `permanent`.
    pub outcome: Outcome,
    /// How the last try ended.
    pub last: LastEnd,
}

impl StoredDelivery {
    /// The delivery's id.
    pub fn id(&self) -> DeliveryId {
        DeliveryId { handler: self.handler.clone(), number: self.number }
    }

    /// The event of the delivery.
    pub fn to_event(&self) -> Event {
        let (app, member) = (self.app.clone().or_else(|| self.event_app.clone()), self.member.clone());
        let event = Event::new(self.event_id.clone(), self.event, app, member, self.happened).decoded();
        Event { attributes: self.attributes.clone(), ..event }
    }
}
