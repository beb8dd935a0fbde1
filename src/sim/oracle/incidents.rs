//! Judges the messages of notifiers: [`Invariant::OneNotice`].

use std::collections::BTreeMap;

use picored_core::node::Invocation;
use picored_core::types::name::HandlerName;

use super::invariant::{Invariant, Violation};
use crate::handlers::attribute;

#[derive(Default)]
pub(crate) struct Incidents {
    /// The incidents that are open in the chat of each notifier, with the cause that was last reported.
    open: BTreeMap<(HandlerName, String), String>,
}

impl Incidents {
    /// Judges a message that has reached the chat.
    pub(crate) fn on_message(&mut self, run: &Invocation) -> Option<Violation> {
        let (incident, state) = (attribute(run, "incident")?, attribute(run, "incident-state")?);
        let key = (run.delivery.key.handler.clone(), incident.to_owned());
        let cause = attribute(run, "cause").unwrap_or_default();
        let mistake = match state {
            // A rollback is over when it is reported.
            _ if cause == "rollout" => None,
            // Planned work that turns into a failure is reported again, with the new cause.
            "open" => self.open.insert(key, cause.into()).filter(|before| before == cause).map(|_| "is opened again"),
            "resolved" => self.open.remove(&key).is_none().then_some("is resolved although it is not open"),
            _ => (!self.open.contains_key(&key)).then_some("is updated although it is not open"),
        };
        mistake.map(|mistake| Invariant::OneNotice.broken(format!("{incident} {mistake}")))
    }

    /// The incidents that are still open.
    pub(super) fn unresolved(&self) -> impl Iterator<Item = Violation> {
        self.open.keys().map(|(_, incident)| Invariant::OneNotice.broken(format!("{incident} is never resolved")))
    }
}
