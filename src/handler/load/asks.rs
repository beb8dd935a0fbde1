//! Everything that a component asks for: its wants, and the rights that its description switches on without a grant.
//!
//! Pins, `handler inspect` and the review of an order use this list, so a right that is added here is shown and approved.

use picored_core::permissions::incidents::INCIDENTS;
use picored_core::permissions::wants::Want;

use super::description::Description;

impl Description {
    /// The rights that the component gets because its attributes say so.
    pub fn implied_wants(&self) -> impl Iterator<Item = Want> {
        let reason = "Gets incidents instead of events, with the error messages of other handlers";
        let incidents = || Want {
            kind: INCIDENTS.0.into(),
            value: INCIDENTS.1.into(),
            reason: reason.into(),
            applies: "required".into(),
        };
        self.is_notifier.then(incidents).into_iter()
    }

    /// Its wants, followed by the implied ones.
    pub fn asks(&self) -> impl Iterator<Item = Want> {
        self.wants.iter().cloned().chain(self.implied_wants())
    }
}
