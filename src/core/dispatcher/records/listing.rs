//! Whether DNS records or the files of proxies have this node. A node that drains or stops waits for this.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::{RecordStore, Records};
use crate::boundary::effect::Listing;
use crate::cluster::known::Known;
use crate::config::Drain;
use crate::types::name::AppName;

/// This node's applications that the files of proxies may list. `None` if there is no proxy.
pub(super) type Proxied<'a> = &'a dyn Fn() -> Option<BTreeSet<AppName>>;

impl RecordStore {
    /// The longest TTL among the records of `app`.
    pub(crate) fn ttl(&self, known: &Known, app: &AppName) -> Duration {
        self.records(known).iter().filter(|it| it.scope.1 == *app).map(Records::cache_time).max().unwrap_or_default()
    }

    /// Whether a record of `app` has an address of this node, whether a handler or the operator has put it there.
    pub(crate) fn has_own_address(&self, known: &Known, app: &AppName) -> bool {
        let own = &known.settings.name;
        if known.is_in_receipt(app, own) {
            return true;
        }

        let Some(report) = known.node_states.get(own).and_then(|state| state.app(app)) else { return false };
        let records = self.records(known);
        let runs = records.iter().filter(|it| it.scope.1 == *app).filter_map(|it| it.success);
        runs.flat_map(|run| &run.dns.foreign).any(|address| report.publish.contains(address))
    }

    /// Where this node is published with each of its `apps`, according to the receipts and, while runs fail, the state of
    /// each name. This takes one pass over the records, however many applications there are.
    pub(super) fn listings<'a>(
        &self,
        known: &Known,
        proxied: Proxied<'_>,
        apps: impl Iterator<Item = &'a AppName>,
    ) -> BTreeMap<&'a AppName, Listing> {
        let mut listings: BTreeMap<_, _> =
            apps.map(|app| (app, Listing { is_complete: true, ..Listing::default() })).collect();
        if listings.is_empty() {
            return listings;
        }
        let (own, mut outdated) = (&known.settings.name, BTreeSet::new());
        for records in self.records(known) {
            listings.get_mut(&records.scope.1).into_iter().for_each(|listing| add_records(listing, known, &records));
            outdated.extend((!records.states.is_empty()).then_some(records.scope));
        }
        for (receipt, handler) in known.published_last() {
            let Some(listing) = listings.get_mut(&receipt.app) else { continue };
            listing.is_handled = true;
            if receipt.has_published(own) && !outdated.contains(&receipt.scope()) {
                let remote = || known.handlers.remote.get(&receipt.handler).map(|it| &it.name);
                listing.awaited.extend(handler.map(|it| &it.name).or_else(remote).cloned());
                (listing.is_listed, listing.is_possible) = (true, true);
                listing.writable.insert(receipt.app.clone());
            }
        }
        if let Some(listed) = proxied() {
            for (app, listing) in &mut listings {
                // No resolver caches a file.
                listing.ttl = if listing.is_handled { listing.ttl } else { Some(Duration::ZERO) };
                listing.is_handled = true;
                listing.is_possible |= listed.contains(*app);
            }
        }
        listings
    }

    /// The same for this node as a whole.
    pub(crate) fn listing(&self, known: &Known, proxied: Proxied<'_>) -> Listing {
        let mut all = Listing { is_complete: true, cached_until: Some(known.seen.at), ..Listing::default() };
        for (app, listing) in self.listings(known, proxied, known.settings.apps.iter().map(|app| &app.name)) {
            all.is_handled |= listing.is_handled;
            all.is_listed |= listing.is_listed;
            all.is_possible |= listing.is_possible;
            all.is_complete &= listing.is_complete;
            all.writable.extend(listing.writable);
            all.awaited.extend(listing.awaited);
            all.ttl = all.ttl.max(listing.ttl.or(listing.is_handled.then_some(Drain::DEFAULT_TTL)));
            all.final_at = all.final_at.max(self.exposure(app).and_then(|it| it.final_at));
            let cached_until = self.exposure(app).and_then(|it| it.cached_until);
            all.cached_until = all.cached_until.zip(cached_until).map(|(latest, until)| latest.max(until));
        }
        all
    }
}

fn add_records(listing: &mut Listing, known: &Known, records: &Records<'_>) {
    let (own, Records { scope, states, failure, .. }) = (&known.settings.name, records);
    listing.is_handled = true;
    listing.ttl = listing.ttl.max(records.ttl);
    listing.current_ttl = listing.current_ttl.max(records.success.and_then(|it| it.dns.ttl).or(records.ttl));
    listing.is_complete &=
        !records.has_receipts || records.has(known, own) == Some(true) || records.is_disabled(known, own);
    // If all names fail, the fault may be the runner's, and the next node may succeed.
    let do_all_fail = !states.iter().any(|state| state.is_up_to_date());
    if states.iter().any(|state| state.had(own) && (state.is_up_to_date() || do_all_fail)) {
        listing.writable.insert(scope.1.clone());
    }
    listing.is_listed |= states.iter().any(|state| state.had(own));
    listing.is_possible |=
        listing.is_listed || states.iter().any(|state| state.may_have(own)) || states.is_empty() && failure.is_some();
    listing.awaited.extend(failure.and(records.handler).cloned());
}
