//! The handler without a host. `cases.toml` tests the built component.

mod language;
mod omissions;

use std::collections::{BTreeMap, BTreeSet};

use crate::snapshot::{Entry, MEMBERS, Snapshot};

/// A cluster with these entries, as its first one sees it. The value `release` is set, and `unset` is not.
fn cluster(entries: &[&str]) -> Snapshot {
    let entries: Vec<_> = entries.iter().map(|line| Entry::parse(line).unwrap()).collect();
    let apps: BTreeSet<_> = entries.iter().map(|entry| entry.list.clone()).filter(|list| list != MEMBERS).collect();
    Snapshot {
        node: Entry { list: MEMBERS.into(), ..entries[0].clone() },
        entries,
        apps: apps.into_iter().collect(),
        retained: Vec::new(),
        values: BTreeMap::from([("release".into(), Some("v2".into())), ("unset".into(), None)]),
        vanished: Vec::new(),
        loaded: BTreeSet::new(),
        read_instances: |_| Vec::new(),
        time: "2026-01-31T12:00:00.000Z".into(),
    }
}
