//! The publishers of an application, on any node, as `protection` needs to know them.

use std::collections::BTreeSet;

use super::{RecordStore, Records};
use crate::boundary::effect::{AppPublisher, Doubt};
use crate::cluster::known::Known;
use crate::dispatcher::scope::handler_of;
use crate::protocol::node_state::ShortDigest;
use crate::protocol::receipt::Scope;
use crate::types::event::EventKind;
use crate::types::name::{AppName, NodeName};

impl RecordStore {
    /// The handlers that send visitors to `app`, including those that only dead members have.
    pub(crate) fn publishers(&self, known: &Known, app: &AppName) -> Vec<AppPublisher> {
        let mut scopes = BTreeSet::new();
        for handler in &known.settings.handlers {
            if known.publishes(handler, app) {
                scopes.insert((ShortDigest::of_name(&handler.name), app.clone()));
            }
        }

        let written = known.receipts.iter().map(|receipt| receipt.scope()).chain(self.reports.keys().cloned());
        for scope in written {
            if scope.1 == *app && known.is_published_by(&scope) && known.view.has_handler(scope.0) {
                scopes.insert(scope);
            }
        }
        let mut publishers: Vec<_> = scopes.into_iter().filter_map(|scope| self.publisher(known, scope)).collect();

        // Nodes say that they maintain files, but not with which handlers or for which applications. A node with such
        // handlers of its own assumes that the others have the same.
        let has_files = |name: &NodeName| known.node_states.get(name).is_some_and(|state| state.has_files);
        if publishers.is_empty()
            && !has_files(&known.settings.name)
            && known.view.current().any(|(name, _)| has_files(name))
        {
            publishers.push(AppPublisher { is_confirmed: true, ..AppPublisher::default() });
        }
        publishers
    }

    /// The applications whose visitors get other addresses than those that picored controls, each with the evidence.
    pub(crate) fn doubts(&self, known: &Known) -> Vec<(String, Doubt)> {
        let mut doubts = Vec::new();
        for foreign in self.foreign_status(known) {
            let name = foreign.record.as_deref().unwrap_or("its record").trim_end_matches('.');
            let of_address = foreign.addresses.first().map(|address| Doubt::Foreign(name.to_owned(), *address));
            let of_record = foreign.record_type.map(|kind| Doubt::ForeignRecord(name.to_owned(), kind));
            doubts.extend(of_address.or(of_record).map(|doubt| (foreign.app, doubt)));
        }
        for watched in &self.served.names {
            doubts.extend(watched.doubt().map(|doubt| (watched.app.to_string(), doubt)));
        }
        doubts
    }

    /// `None` for a DNS handler that sees the application, but has records only for others.
    fn publisher(&self, known: &Known, scope: Scope) -> Option<AppPublisher> {
        let has_names = |scope: &Scope| !self.record_names(known, scope).is_empty();
        if !has_names(&scope) && self.reports.keys().any(|other| other.0 == scope.0 && has_names(other)) {
            return None;
        }
        let (own, records) = (handler_of(known, &scope), self.records_of(known, scope.clone()));
        Some(AppPublisher {
            name: own.map(|it| &it.name).or_else(|| Some(&known.handlers.remote.get(&scope.0)?.name)).cloned(),
            tag: own.is_none_or(|it| !known.mode(it).is_per_node()).then_some(scope.0),
            is_dns: has_names(&scope),
            is_direct: records.as_ref().is_some_and(|it| it.names.iter().any(|name| !it.proxied().contains(name))),
            // The leader may decide after the event's run, and then only a `reconcile` brings the new set.
            misses_runs: own.is_some_and(|it| {
                !known.mode(it).reconciles && (has_names(&scope) || !it.on.contains(&EventKind::AppDown))
            }),
            is_failing: records.as_ref().is_some_and(|it| it.failure.is_some()),
            is_unproven: records.as_ref().is_some_and(Records::is_unproven),
            is_confirmed: records.is_none_or(|it| !it.has_receipts || it.receipt.is_some() || it.success.is_some()),
            unusable: self.unusable(known, &scope).into_iter().cloned().collect(),
        })
    }
}
