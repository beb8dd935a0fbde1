//! Judges what alerts say about DNS against the provider's records: [`Invariant::OutIsTrue`].
//!
//! A sender can know only of the writes that were answered, on a machine that it could reach. So a server that a late request or
//! the other side of a split has added is not held against it.

use std::collections::BTreeMap;

use picored_core::node::Invocation;
use picored_core::types::name::{AppName, NodeName};
use picored_core::types::time::Instant;

use super::Oracle;
use super::invariant::{Invariant, Violation};
use crate::handlers::attribute;
use crate::measure::Truth;
use crate::provider::Sets;

/// The write that has put a server into a record.
#[derive(Clone, Copy)]
struct Addition {
    at: Instant,
    /// `None` if its run had ended, or a person has edited the zone.
    writer: Option<usize>,
}

/// The servers in each record.
#[derive(Default)]
pub(crate) struct Additions(BTreeMap<AppName, BTreeMap<NodeName, Addition>>);

impl Additions {
    /// Records the content of some records after a write.
    pub(crate) fn on_written(&mut self, at: Instant, writer: Option<usize>, sets: &Sets) {
        for (app, members) in sets {
            let additions = self.0.entry(app.clone()).or_default();
            additions.retain(|name, _| members.contains(name));
            for name in members {
                additions.entry(name.clone()).or_insert(Addition { at, writer });
            }
        }
    }
}

impl Oracle {
    /// Judges an alert that `sender` has sent just now.
    pub(crate) fn judge_dns_claim(&self, truth: &Truth<'_>, sender: usize, run: &Invocation) -> Option<Violation> {
        if attribute(run, "dns") != Some("out") {
            return None;
        }

        let event = &run.delivery.event;
        let app = event.app.as_ref()?;
        let server = event.member.as_ref()?;
        let addition = self.additions.0.get(app)?.get(server)?;

        // By then the writer's run has ended, and its report has spread.
        let known_at = addition.at + self.window();
        let writer = addition.writer.filter(|_| known_at <= truth.now)?;
        if !self.history.had_contact(sender, writer, addition.at..=known_at) {
            return None;
        }

        Some(Invariant::OutIsTrue.broken(format!("an alert says that {app} on {server} is out of DNS")))
    }
}
