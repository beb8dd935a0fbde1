//! Each server's share of an application's confirmed DNS records, from which the uptime history estimates lost visits,
//! and the content of each name, from which the event history learns who has left DNS.

use std::collections::BTreeMap;
use std::time::Duration;

use super::{RecordStore, Records};
use crate::cluster::known::Known;
use crate::protocol::receipt::{Members, Scope};
use crate::types::name::{AppName, NodeName};
use crate::types::time::Instant;

/// What the records of one application have. Each name counts the same.
#[derive(Default)]
pub(crate) struct Shares {
    /// They add up to 1. `None` is the fallback.
    pub(crate) by_server: BTreeMap<Option<NodeName>, f64>,
    pub(crate) ttl: Duration,
    /// When this node learned that the last write had succeeded.
    pub(crate) written: Instant,
}

/// Names of one handler and application that have the same content.
pub(crate) struct RecordSet {
    pub(crate) scope: Scope,
    pub(crate) names: Vec<String>,
    /// `None` until a run has confirmed it, and while a run is adding members.
    pub(crate) published: Option<Members>,
    /// The members whose addresses the operator of the zone has disabled.
    pub(crate) disabled: Vec<NodeName>,
}

impl RecordStore {
    pub(crate) fn record_sets(&self, known: &Known) -> Vec<RecordSet> {
        let mut record_sets = Vec::new();
        for records in self.maintained(known).into_iter().flat_map(Records::by_state) {
            let is_unfinished = records.states.is_empty() && records.receipt.is_some_and(|it| it.revision.is_empty());
            let members = known.view.claims(&records.scope.1).keys();
            record_sets.push(RecordSet {
                published: records.published().filter(|_| !is_unfinished).cloned(),
                disabled: members.filter(|member| records.is_disabled(known, member)).cloned().collect(),
                scope: records.scope,
                names: records.names,
            });
        }
        record_sets
    }

    /// The shares of each application whose records are known. Other publishers count only without a DNS handler.
    pub(crate) fn shares(&self, known: &Known) -> BTreeMap<AppName, Shares> {
        let mut by_app: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for records in self.maintained(known).into_iter().flat_map(Records::by_state) {
            by_app.entry(records.scope.1.clone()).or_default().push(records);
        }
        by_app.into_iter().filter_map(|(app, all)| Some((app, shares(known, all)?))).collect()
    }
}

fn shares(known: &Known, mut all: Vec<Records<'_>>) -> Option<Shares> {
    let has_dns = all.iter().any(Records::is_dns);
    all.retain(|it| it.is_dns() == has_dns && it.published().is_some());
    let weight = |it: &Records<'_>| it.names.len().max(1) as f64;
    let (total, mut shares) = (all.iter().map(weight).sum::<f64>(), Shares::default());
    for records in &all {
        let published = records.published()?;
        let having = known.view.members().iter().filter(|(_, it)| it.apps.contains_key(&records.scope.1));
        let listed: Vec<_> = having.map(|(name, _)| name).filter(|name| published.contains(name)).collect();
        // The record has a server of which this node knows nothing.
        if matches!(published, Members::These(all) if all.len() > listed.len()) {
            return None;
        }
        let enabled = listed.into_iter().filter(|name| !records.is_disabled(known, name)).cloned();
        let targets: Vec<_> = enabled.map(Some).chain(published.is_empty().then_some(None)).collect();
        let each = weight(records) / total / targets.len() as f64;
        targets.into_iter().for_each(|target| *shares.by_server.entry(target).or_default() += each);
        shares.ttl = shares.ttl.max(records.cache_time());
        shares.written = shares.written.max(known.receipts.arrival(&records.scope).unwrap_or_default());
    }
    (!shares.by_server.is_empty()).then_some(shares)
}
