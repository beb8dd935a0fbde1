//! Which servers have once had the same version of an item, and which of them lack its latest change.
//!
//! Servers whose versions are equal join one group, and stay in it when their versions change. Only a difference within a
//! group is drift. So a server that has always had its own token causes no alarm, and two servers need no majority.

use std::collections::{BTreeMap, BTreeSet};

use crate::boundary::agreements::{Version, Versions};
use crate::protocol::node_state::ShortDigest;
use crate::types::name::{AppName, NodeName};

/// What a running server reports about an item.
pub(super) struct Report<'a> {
    pub(super) value: ShortDigest,
    pub(super) declared: Option<ShortDigest>,
    /// It is compared with the servers that have one of these too: its applications, or `None` for a secret.
    pub(super) scopes: Vec<Option<&'a AppName>>,
}

/// The reports about one item.
pub(super) type Reports<'a> = BTreeMap<&'a NodeName, Report<'a>>;

/// Records the `reports`, and merges the groups of servers that are equal now.
pub(super) fn update(versions: &mut Versions, reports: &Reports<'_>) {
    let next_change = versions.values().map(|it| it.change).max().unwrap_or_default().saturating_add(1);
    let mut next_group = versions.values().map(|it| it.group).max().unwrap_or_default();
    for (server, &Report { value, declared, .. }) in reports {
        let before = versions.get(*server).copied();
        let change = before.map_or(0, |it| if it.value == value { it.change } else { next_change });

        // The operator has moved a setting to `local.toml`, and perhaps out of the shared file. That difference is intended,
        // so the server leaves its group. It joins again below, unless it still differs.
        let group = before.filter(|it| it.declared == declared).map(|it| it.group);
        let group = group.unwrap_or_else(|| {
            next_group = next_group.wrapping_add(1);
            next_group
        });
        versions.insert((*server).clone(), Version { group, value, declared, change });
    }

    let mut first_with = BTreeMap::new();
    for (server, report) in reports {
        for scope in &report.scopes {
            let first: &NodeName = first_with.entry((report.value, *scope)).or_insert(*server);
            merge(versions, first, server);
        }
    }
}

fn merge(versions: &mut Versions, first: &NodeName, second: &NodeName) {
    let groups = [versions[first].group, versions[second].group];
    if groups[0] == groups[1] {
        return;
    }

    for version in versions.values_mut().filter(|it| groups.contains(&it.group)) {
        version.group = groups[0].min(groups[1]);
    }
}

/// Each server that lacks the latest change of its group, with the servers that have it.
pub(super) fn left_behind<'a>(versions: &Versions, reports: &Reports<'a>) -> Vec<(&'a NodeName, Vec<&'a NodeName>)> {
    let mut groups: BTreeMap<u32, BTreeMap<ShortDigest, Vec<&NodeName>>> = BTreeMap::new();
    for (server, report) in reports {
        groups.entry(versions[*server].group).or_default().entry(report.value).or_default().push(*server);
    }

    let mut behind = Vec::new();
    for by_value in groups.into_values().filter(|by_value| by_value.len() > 1) {
        let recency = |servers: &Vec<&NodeName>| (servers.iter().map(|it| versions[*it].change).max(), servers.len());
        let mut by_recency: Vec<_> = by_value.into_values().collect();
        by_recency.sort_by_cached_key(recency);
        let Some(ahead) = by_recency.pop() else { continue };

        // A server that was given other applications has another job now, and a push would not change its config.
        let scopes: BTreeSet<_> = ahead.iter().flat_map(|server| &reports[server].scopes).collect();
        let is_compared = |server: &&NodeName| reports[server].scopes.iter().any(|scope| scopes.contains(scope));
        behind.extend(by_recency.into_iter().flatten().filter(is_compared).map(|server| (server, ahead.clone())));
    }
    behind
}
