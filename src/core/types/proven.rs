//! The inputs from which a handler has written its files successfully: servers, tags and values.
//!
//! `dispatcher::single::recovery` records them after each successful run, and restricts a snapshot to them after a failed one.
//! They are persisted, because the rejection of a text outlasts a restart too.

use std::collections::BTreeMap;
use std::net::IpAddr;

use serde::{Deserialize, Serialize};

use crate::types::name::{AppName, HandlerName, NodeName, ValueKey};
use crate::types::snapshot::{Endpoint, EndpointSet, MemberState, Snapshot, Unpublished, Value};
use crate::types::tag::Tags;

/// Each list remembers this many servers that are no longer known. Others count as new when they return.
const MAX_ABSENT: usize = 64;

/// The proven inputs of each handler that maintains files.
pub type ProvenByHandler = BTreeMap<HandlerName, Proven>;

/// The inputs of one handler's last successful run.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Proven {
    /// The handler's config and component. Another one may produce any text from the same inputs.
    pub(crate) version: String,
    values: BTreeMap<ValueKey, Value>,
    members: BTreeMap<NodeName, Entry<IpAddr>>,
    apps: BTreeMap<AppName, Vec<Entry<Endpoint>>>,
}

/// A member or an endpoint.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Entry<A> {
    address: A,
    tags: Tags,
    used: Used,
}

/// When a successful run saw a member as active, or an endpoint as published.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Used {
    Now,
    Earlier,
    Never,
}

impl<A: Clone + PartialEq> Entry<A> {
    fn unused(&self) -> Self {
        Self::after(Some(self), self.address.clone(), self.tags.clone(), false)
    }

    fn after(before: Option<&Self>, address: A, tags: Tags, is_used: bool) -> Self {
        let used = match before {
            _ if is_used => Used::Now,
            Some(it) if it.used != Used::Never && it.address == address && it.tags == tags => Used::Earlier,
            _ => Used::Never,
        };
        Self { address, tags, used }
    }
}

impl Proven {
    /// The proven inputs after a successful run of `version` with `snapshot`.
    pub(crate) fn after(before: Option<&Self>, version: String, snapshot: &Snapshot) -> Self {
        let members = snapshot.members.iter().map(|it| {
            let before = before.and_then(|before| before.members.get(&it.name));
            (it.name.clone(), Entry::after(before, it.address, it.tags.clone(), it.state.is_active()))
        });
        let members: BTreeMap<_, _> = members.collect();
        let apps = snapshot.apps.iter().map(|(app, set)| {
            let entries = set.all().map(|endpoint| {
                let member = &endpoint.member;
                let tags = snapshot.app_tags.get(&(app.clone(), member.clone())).cloned().unwrap_or_default();
                // An endpoint inherits the tags of its member.
                let before = before
                    .filter(|it| it.members.get(member).map(|it| &it.tags) == members.get(member).map(|it| &it.tags));
                let before = before.and_then(|before| find(before.apps.get(app)?, endpoint));
                Entry::after(before, endpoint.clone(), tags, !set.unpublished.contains_key(endpoint))
            });
            (app.clone(), entries.collect())
        });
        let mut proven = Self { version, values: snapshot.values.clone(), apps: apps.collect(), members };
        before.into_iter().for_each(|before| proven.inherit_absent(before));
        proven
    }

    /// Keeps the servers and applications that a snapshot lacks. After a restart, a node does not know those that are
    /// still down.
    fn inherit_absent(&mut self, before: &Self) {
        let absent = before.members.iter().filter(|(name, _)| !self.members.contains_key(*name));
        let absent: Vec<_> = absent.take(MAX_ABSENT).map(|(name, entry)| (name.clone(), entry.unused())).collect();
        self.members.extend(absent);
        let absent = before.apps.keys().filter(|app| !self.apps.contains_key(*app));
        let absent: Vec<_> = absent.take(MAX_ABSENT).map(|app| (app.clone(), Vec::new())).collect();
        self.apps.extend(absent);
        for (app, entries) in &mut self.apps {
            let is_absent = |old: &&Entry<Endpoint>| entries.iter().all(|it| it.address.member != old.address.member);
            let absent = before.apps.get(app).into_iter().flatten().filter(is_absent);
            let absent: Vec<_> = absent.take(MAX_ABSENT).map(Entry::unused).collect();
            entries.extend(absent);
        }
    }

    /// `snapshot` without new servers, and with the proven tags and values. The caller renews its revisions.
    pub(crate) fn restrict(&self, mut snapshot: Snapshot) -> Snapshot {
        let whole = snapshot.apps.clone();
        let Snapshot { node, members, apps, app_tags, values, .. } = &mut snapshot;
        values.clone_from(&self.values);
        apps.retain(|app, _| self.apps.contains_key(app));
        for (app, set) in apps.iter_mut() {
            let entries = &self.apps[app];
            restrict_set(entries, set);
            app_tags.extend(entries.iter().map(|it| ((app.clone(), it.address.member.clone()), it.tags.clone())));
        }
        app_tags.retain(|(app, member), tags| {
            !tags.is_empty() && apps.get(app).is_some_and(|set| set.all().any(|it| it.member == *member))
        });
        let is_published = |name: &NodeName| apps.values().flat_map(|set| &set.endpoints).any(|it| it.member == *name);
        members.retain(|member| self.members.contains_key(&member.name) || is_published(&member.name));
        for member in members.iter_mut().chain([node]) {
            let Some(entry) = self.members.get(&member.name) else { continue };
            (member.address, member.tags) = (entry.address, entry.tags.clone());
            if entry.used == Used::Never && member.state.is_active() && !is_published(&member.name) {
                member.state = MemberState::Down;
            }
        }
        restrict_instances(&mut snapshot, &whole);
        snapshot
    }

    /// Whether `snapshot` has other active members or published endpoints than the last successful run.
    pub(crate) fn has_other_servers(&self, snapshot: &Snapshot) -> bool {
        let active = snapshot.members.iter().filter(|it| it.state.is_active()).map(|it| &it.name);
        active.ne(self.members.iter().filter(|(_, it)| it.used == Used::Now).map(|(name, _)| name))
            || snapshot
                .apps
                .iter()
                .any(|(app, set)| self.apps.get(app).is_none_or(|it| used_now(it).ne(&set.endpoints)))
    }

    /// Treats the servers that return in `failed` as new ones. Returns whether there were any.
    pub(crate) fn revoke_returns(&mut self, failed: &Snapshot) -> bool {
        let is_active = |name: &NodeName| failed.members.iter().any(|it| it.name == *name && it.state.is_active());
        let members = self.members.iter_mut().filter(|(name, _)| is_active(name)).map(|(_, it)| &mut it.used);
        let endpoints = self.apps.iter_mut().flat_map(|(app, entries)| {
            let published = failed.apps.get(app).map_or(&[][..], |set| &set.endpoints);
            entries.iter_mut().filter(|it| published.contains(&it.address)).map(|it| &mut it.used)
        });
        let mut has_revoked = false;
        for used in members.chain(endpoints).filter(|used| **used == Used::Earlier) {
            (*used, has_revoked) = (Used::Never, true);
        }
        has_revoked
    }
}

fn find<'a>(entries: &'a [Entry<Endpoint>], endpoint: &Endpoint) -> Option<&'a Entry<Endpoint>> {
    entries.iter().find(|entry| entry.address == *endpoint)
}

fn used_now(entries: &[Entry<Endpoint>]) -> impl Iterator<Item = &Endpoint> {
    entries.iter().filter(|entry| entry.used == Used::Now).map(|entry| &entry.address)
}

/// Unpublishes the endpoints that were never used, but never empties the set.
fn restrict_set(entries: &[Entry<Endpoint>], set: &mut EndpointSet) {
    let is_proven = |endpoint: &&Endpoint| find(entries, endpoint).is_some_and(|it| it.used != Used::Never);
    let mut kept: Vec<_> = set.endpoints.iter().filter(is_proven).cloned().collect();
    if kept.is_empty() {
        kept.extend(used_now(entries).filter(|old| set.endpoints.iter().any(|it| it.member == old.member)).cloned());
    }
    // If all servers in the file have failed, they can only leave together with the entry of their successors.
    if !kept.is_empty() {
        let wanted = std::mem::replace(&mut set.endpoints, kept);
        set.unpublished.extend(wanted.into_iter().map(|endpoint| (endpoint, Unpublished::Failing)));
    }
    set.unpublished.retain(|endpoint, _| find(entries, endpoint).is_some() && !set.endpoints.contains(endpoint));
}

/// Applies the restriction of the sets to the instances. `whole` has the sets from before it.
fn restrict_instances(snapshot: &mut Snapshot, whole: &BTreeMap<AppName, EndpointSet>) {
    for (app, instances) in &mut snapshot.instances {
        instances.retain_mut(|instance| {
            let lists = |set: &&EndpointSet| set.all().any(|endpoint| endpoint.member == instance.member);
            let Some(set) = snapshot.apps.get(app).filter(lists) else {
                return whole.get(app).filter(lists).is_none();
            };

            instance.is_published &= set.publishes(&instance.member);
            instance.tags = snapshot.app_tags.get(&(app.clone(), instance.member.clone())).cloned().unwrap_or_default();
            true
        });
    }
}
