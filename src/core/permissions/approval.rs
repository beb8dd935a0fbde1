//! The approval of grants that a short section derives from a component that is not built in.
//!
//! Such a component runs only if an operator has approved each of its wants that can become a grant, for this handler.
//! The pin of the approved component lists them. Approved wants are templates, so the operator's own settings can change
//! without another approval. The life cycle asks here before any version takes over.

use std::collections::BTreeSet;

use super::lock::{Locked, Pin};
use super::wants::Want;
use crate::config::{Handler, Source};

/// The kinds of wants from which a short section derives its grants.
pub(super) const KINDS: [&str; 3] = ["http", "dns", "secret"];

/// The wants from which `handler` derives its grants, each with its need. Empty if its grants do not follow this component.
pub fn granted_wants(handler: &Handler, wants: &[Want]) -> BTreeSet<String> {
    // A stock handler needs no approval. Its wants are listed so that a copy of it can replace it.
    let is_stock = handler.derived.is_short && matches!(handler.source, Source::Builtin(_));
    if handler.derived.deferred.is_none() && !is_stock {
        return BTreeSet::new();
    }
    let line = |want: &Want| match want.is_optional() {
        true => format!("{} {} ({})", want.kind, want.value, want.applies),
        false => format!("{} {}", want.kind, want.value),
    };
    wants.iter().filter(|want| KINDS.contains(&want.kind.as_str())).map(line).collect()
}

impl Locked {
    /// Whether `handler` may run a component with these [`granted_wants`] without another approval.
    pub fn approves(&self, handler: &Handler, wants: &BTreeSet<String>) -> bool {
        let mut approved = [&self.pinned, &self.before, &self.replaced].into_iter().flatten();
        handler.derived.deferred.is_none() || wants.is_empty() || approved.any(|pin| wants.is_subset(&pin.grants))
    }

    /// The grants that the approval of `pin` would add to those of the pinned component.
    pub(super) fn new_grants<'a>(&'a self, pin: &'a Pin) -> impl Iterator<Item = &'a String> {
        pin.grants.iter().filter(|grant| self.measure(None).is_none_or(|own| !own.grants.contains(*grant)))
    }
}
