//! Whether the records of this node's applications have this node. A node that drains or stops waits for this.

use super::Dispatcher;
use super::records::Records;
use crate::cluster::known::Known;
use crate::node::effect::Listing;
use crate::types::name::AppName;

impl Dispatcher {
    /// Where this node is published, according to the receipts and, while runs fail, the state of each name.
    pub(crate) fn own_listing(&self, known: &Known) -> Listing {
        let is_own = |app: &AppName| known.settings.apps.iter().any(|it| it.name == *app);
        let own = &known.settings.name;
        let records: Vec<_> = self.records(known).into_iter().filter(|it| is_own(&it.scope.1)).collect();
        let ttl = records.iter().filter_map(|it| it.ttl).max();
        let mut listing = Listing { ttl, is_handled: !records.is_empty(), ..Listing::default() };
        for (receipt, _) in known.published_last().filter(|(receipt, _)| is_own(&receipt.app)) {
            listing.is_handled = true;
            let is_outdated = records.iter().any(|it| it.scope == receipt.scope() && !it.states.is_empty());
            if receipt.has_published(own) && !is_outdated {
                listing.is_listed = true;
                listing.writable.insert(receipt.app.clone());
            }
        }
        for Records { scope, states, failure, .. } in &records {
            // If all names fail, the fault may be the runner's, and the next node may succeed.
            let do_all_fail = !states.iter().any(|state| state.is_up_to_date());
            if states.iter().any(|state| state.had(own) && (state.is_up_to_date() || do_all_fail)) {
                listing.writable.insert(scope.1.clone());
            }
            listing.is_listed |= states.iter().any(|state| state.had(own));
            listing.is_possible |=
                states.iter().any(|state| state.may_have(own)) || states.is_empty() && failure.is_some();
        }
        listing.is_possible |= listing.is_listed;
        listing
    }
}
