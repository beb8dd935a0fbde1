//! Cloudflare's records, and the batch that changes them to the wanted state. It sends nothing.
//!
//! Other names and types are ignored, except for a CNAME, which is an error. Foreign records are not changed, nor are
//! the comments, tags and settings of any record. A new record gets those that the name's other records share.
//!
//! Cloudflare proxies a name if any of its records is proxied. So all of the cluster's records get the state of their
//! name, which then does not depend on the servers that remain.

use std::collections::BTreeSet;
use std::net::IpAddr;

use picored_handler::Failure;
use picored_handler::record::{Family, Record, Wanted, beside_alias, is_duplicate, list};
use picored_handler::write::{Extent, Step, plan};
use serde::{Deserialize, Serialize};
use serde_json::Value;

/// The seconds that Cloudflare's automatic TTL, written as 1, stands for.
const AUTOMATIC_TTL: u32 = 300;

/// A record as Cloudflare lists it. Types other than A, AAAA and CNAME may lack some fields.
#[derive(Clone, Debug, Deserialize)]
pub(crate) struct Entry {
    pub(crate) id: String,
    pub(crate) name: String,
    r#type: String,
    #[serde(default)]
    pub(crate) content: String,
    #[serde(default)]
    ttl: u32,
    #[serde(default)]
    proxied: bool,
    comment: Option<String>,
    tags: Option<Vec<String>>,
    settings: Option<Value>,
}

/// The configured settings for the cluster's records.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Settings {
    /// In seconds; with 1, Cloudflare chooses.
    pub(crate) ttl: u32,
    /// Whether visitors go through Cloudflare's proxy. Without it the name stays as it is.
    pub(crate) proxied: Option<bool>,
}

/// Changes that are applied atomically, in this order.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub(crate) struct Batch {
    #[serde(skip_serializing_if = "Vec::is_empty")]
    deletes: Vec<Delete>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    patches: Vec<Patch>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    posts: Vec<Post>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
struct Delete {
    id: String,
}

/// Omitted fields keep their values.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
struct Patch {
    id: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    content: Option<IpAddr>,
    #[serde(skip_serializing_if = "Option::is_none")]
    ttl: Option<u32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    proxied: Option<bool>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
struct Post {
    name: String,
    r#type: &'static str,
    content: IpAddr,
    ttl: u32,
    proxied: bool,
    #[serde(flatten)]
    details: Details,
}

/// The fields of a record that only the zone's operator sets.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
struct Details {
    #[serde(skip_serializing_if = "Option::is_none")]
    comment: Option<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    tags: Vec<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    settings: Option<Value>,
}

impl Details {
    /// The details that all A and AAAA records among `found` have.
    fn shared(found: &[Entry]) -> Self {
        let mut entries = found.iter().filter(|entry| entry.address().is_some());
        let Some(Entry { mut comment, tags, mut settings, .. }) = entries.next().cloned() else {
            return Self::default();
        };
        let mut tags = tags.unwrap_or_default();

        for entry in entries {
            if entry.comment != comment {
                comment = None;
            }
            if entry.settings != settings {
                settings = None;
            }
            tags.retain(|tag| entry.tags.as_deref().unwrap_or_default().contains(tag));
        }

        let settings = settings.filter(|settings| settings.as_object().is_some_and(|fields| !fields.is_empty()));
        Self { comment, tags, settings }
    }
}

impl Entry {
    /// The address of an A or AAAA record.
    pub(crate) fn address(&self) -> Option<IpAddr> {
        Family::ALL.into_iter().find(|family| family.name() == self.r#type)?.parse(&self.content).ok()
    }
}

impl Settings {
    /// The new TTL and proxy setting for the records of a name that currently is or is not `proxied`.
    fn of(self, proxied: bool) -> (u32, bool) {
        match self.proxied.unwrap_or(proxied) {
            // For a proxied record, Cloudflare answers with its own addresses and TTL.
            true => (1, true),
            false => (self.ttl, false),
        }
    }
}

impl Batch {
    /// One batch with the changes of all.
    pub(crate) fn merge<'a>(batches: impl Iterator<Item = &'a Self>) -> Self {
        batches.fold(Self::default(), |mut all, batch| {
            all.deletes.extend_from_slice(&batch.deletes);
            all.patches.extend_from_slice(&batch.patches);
            all.posts.extend_from_slice(&batch.posts);
            all
        })
    }

    /// The addresses that it writes.
    pub(crate) fn addresses(&self) -> impl Iterator<Item = IpAddr> {
        let patched = self.patches.iter().filter_map(|patch| patch.content);
        patched.chain(self.posts.iter().map(|post| post.content))
    }

    /// The largest TTL that it writes, in seconds.
    pub(crate) fn max_ttl(&self) -> u32 {
        let patched = self.patches.iter().filter_map(|patch| patch.ttl);
        patched.chain(self.posts.iter().map(|post| post.ttl)).map(seconds).fold(0, u32::max)
    }

    /// Makes the deletions from `set` depend on a record that remains.
    ///
    /// Two servers that have lost contact may both list the set, and each delete the other's record. So the batch also patches
    /// a remaining record with the TTL that it has. If that record is gone, Cloudflare applies nothing.
    fn require_remaining(&mut self, set: &Entries<'_>, published: &BTreeSet<IpAddr>) {
        let is_deleted = |entry: &Entry| self.deletes.iter().any(|delete| delete.id == entry.id);
        let is_patched = |entry: &Entry| self.patches.iter().any(|patch| patch.id == entry.id);
        if !set.iter().any(|(entry, _)| is_deleted(entry)) || set.iter().any(|(entry, _)| is_patched(entry)) {
            return;
        }

        let remaining = set.iter().find(|(entry, address)| published.contains(address) && !is_deleted(entry));
        if let Some((entry, _)) = remaining {
            self.patches.push(Patch { id: entry.id.clone(), content: None, ttl: Some(entry.ttl), proxied: None });
        }
    }

    fn is_empty(&self) -> bool {
        self.deletes.is_empty() && self.patches.is_empty() && self.posts.is_empty()
    }
}

/// Whether the name with the records `found` is proxied after the `written` batches.
pub(crate) fn is_proxied(found: &[Entry], written: &[Batch]) -> bool {
    let Batch { deletes, patches, posts } = Batch::merge(written.iter());
    let is_proxied = |entry: &Entry| {
        let patch = patches.iter().find(|patch| patch.id == entry.id);
        let is_deleted = deletes.iter().any(|delete| delete.id == entry.id);
        !is_deleted && patch.and_then(|patch| patch.proxied).unwrap_or(entry.proxied)
    };
    found.iter().any(is_proxied) || posts.iter().any(|post| post.proxied)
}

/// The largest TTL among the records of the types that the application uses, in seconds.
pub(crate) fn max_ttl(found: &[Entry], wanted: &Wanted) -> u32 {
    let is_used = |entry: &&Entry| Family::ALL.iter().any(|it| it.name() == entry.r#type && wanted.concerns(*it));
    found.iter().filter(is_used).map(|entry| seconds(entry.ttl)).fold(0, u32::max)
}

fn seconds(ttl: u32) -> u32 {
    if ttl == 1 { AUTOMATIC_TTL } else { ttl }
}

/// Compares the records of the name `record` with the wanted ones, and returns the batch for `extent`.
pub(crate) fn compare(
    record: &str,
    found: &[Entry],
    wanted: &Wanted,
    settings: Settings,
    extent: Extent,
) -> Result<Step<Batch>, Failure> {
    let name = record.trim_end_matches('.');
    if let Some(alias) = found.iter().find(|entry| entry.r#type == "CNAME") {
        return Err(beside_alias(name, &alias.content, "Cloudflare"));
    }
    let [a, aaaa] = Family::ALL.map(|family| addresses(found, family));
    let (a, aaaa) = (a?, aaaa?);
    let (mut batch, mut words) = (Batch::default(), Vec::new());
    let was_proxied = is_proxied(found, &[]);
    let details = if extent == Extent::Whole { Details::shared(found) } else { Details::default() };
    for (family, current, other) in [(Family::A, &a, &aaaa), (Family::Aaaa, &aaaa, &a)] {
        // Each record has its own TTL, which is compared below. The plan sees the wanted one.
        let ttl = settings.ttl;
        let set = |entries: &Entries<'_>| Record { values: entries.iter().map(|(_, address)| *address).collect(), ttl };
        let Some(mut plan) = plan(wanted, extent, family, &set(current), &set(other), ttl) else { continue };

        let mut added = plan.added.iter().copied();
        for (entry, _) in current.iter().filter(|(_, address)| plan.removed.contains(address)) {
            // Reuse a removed record for an added address, because a batch reaches Cloudflare's servers record by
            // record.
            let id = entry.id.clone();
            match added.next() {
                Some(address) if extent == Extent::Whole => {
                    let (ttl, proxied) = settings.of(was_proxied);
                    batch.patches.push(Patch { id, content: Some(address), ttl: Some(ttl), proxied: Some(proxied) });
                }
                Some(address) => batch.patches.push(Patch { id, content: Some(address), ttl: None, proxied: None }),
                None => batch.deletes.push(Delete { id }),
            }
        }
        let beside = current.iter().chain(other).find(|(entry, _)| entry.proxied == was_proxied);
        let beside = beside.filter(|_| extent != Extent::Whole);
        batch.posts.extend(added.map(|content| {
            let (ttl, proxied) = match beside {
                Some((entry, _)) => (entry.ttl, entry.proxied),
                None => settings.of(was_proxied),
            };
            Post { name: name.to_string(), r#type: family.name(), content, ttl, proxied, details: details.clone() }
        }));
        let (mut altered, mut duplicated) = (BTreeSet::new(), BTreeSet::new());
        let own = current.iter().filter(|(_, address)| extent == Extent::Whole && plan.published.contains(address));
        for (entry, address) in own {
            let (ttl, proxied) = settings.of(was_proxied);
            if is_duplicate(&entry.id, *address, current.iter().map(|(other, address)| (other.id.as_str(), *address))) {
                batch.deletes.push(Delete { id: entry.id.clone() });
                duplicated.insert(*address);
            } else if (entry.ttl, entry.proxied) != (ttl, proxied) {
                let (ttl, proxied) = (Some(ttl), Some(proxied));
                batch.patches.push(Patch { id: entry.id.clone(), content: None, ttl, proxied });
                altered.insert(*address);
            }
        }
        if !duplicated.is_empty() {
            plan.note(format!("deleted duplicates of {}", list(&duplicated)));
        }
        if !altered.is_empty() {
            plan.note(format!("set ttl or proxying of {}", list(&altered)));
        }
        batch.require_remaining(current, &plan.published);
        words.push(plan.to_string());
    }
    Ok(Step { change: (!batch.is_empty()).then_some(batch), text: format!("{name} {}", words.join(", ")) })
}

/// Records of one type, each with its address.
type Entries<'a> = Vec<(&'a Entry, IpAddr)>;

fn addresses(found: &[Entry], family: Family) -> Result<Entries<'_>, Failure> {
    let of_family = found.iter().filter(|entry| entry.r#type == family.name());
    of_family.map(|entry| Ok((entry, family.parse(&entry.content)?))).collect()
}

#[cfg(test)]
mod tests;
