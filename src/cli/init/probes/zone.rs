//! What the zone has today at the site's names, and what picored would change there.
//!
//! Pure: `provider_trial` fills a [`Zone`], and the plan shows its conclusions. No advice here deletes a record, because
//! resolvers would remember that the name does not exist.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use picored_core::config::MAX_RECORD_NAMES;

use crate::cli::init::files::answers::words;
use crate::cli::init::files::dns::is_in_zone;

/// A longer chain of CNAMEs counts as a loop.
const MAX_CHAIN: usize = 8;

/// What one name has.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Entry {
    Empty,
    /// Its addresses, and the seconds for which resolvers may keep them.
    Addresses(Vec<IpAddr>, Option<u32>),
    /// A CNAME for this name.
    Alias(String),
}

/// The part of a zone that was read.
#[derive(Clone, Debug)]
pub(crate) struct Zone {
    pub(crate) name: String,
    pub(crate) entries: BTreeMap<String, Entry>,
    /// The names behind the provider's proxy, whose addresses no resolver sees.
    pub(crate) proxied: BTreeSet<String>,
}

/// Which names may be added to those that were given.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Additions<'a> {
    None,
    /// The targets of CNAMEs.
    Targets,
    /// Also the bare domain beside `www`, or the reverse, if both lead to one of these addresses.
    TargetsAndTwins(&'a [IpAddr]),
}

/// The names for the handler's `record`.
#[derive(Debug, Default)]
pub(crate) struct Selection {
    pub(crate) records: Vec<String>,
    /// Why they differ from the given names.
    pub(crate) remarks: Vec<String>,
}

impl Zone {
    /// The names that must be read to know where `name` leads, given its own entry.
    pub(crate) fn depends_on(&self, name: &str) -> Vec<String> {
        match self.entries.get(name) {
            Some(Entry::Alias(target)) if is_in_zone(target, &self.name) => vec![target.clone()],
            Some(Entry::Empty) if !name.starts_with('*') => {
                let parents = name.match_indices('.').map(|(dot, _)| &name[dot + 1..]);
                parents.filter(|parent| is_in_zone(parent, &self.name)).map(|parent| format!("*.{parent}")).collect()
            }
            _ => Vec::new(),
        }
    }

    /// The bare domain for `www`, and the reverse.
    pub(crate) fn twin(&self, name: &str) -> Option<String> {
        match name.strip_prefix("www.") {
            Some(bare) => is_in_zone(bare, &self.name).then(|| bare.to_owned()),
            None => (name == self.name).then(|| format!("www.{name}")),
        }
    }

    /// The target of a CNAME, or the wildcard that answers for an empty name.
    fn next(&self, name: &str) -> Option<String> {
        let is_alias = matches!(self.entries.get(name), Some(Entry::Alias(_)));
        let exists = |name: &String| self.entries.get(name).is_some_and(|entry| *entry != Entry::Empty);
        self.depends_on(name).into_iter().find(|next| is_alias || exists(next))
    }

    /// The addresses that visitors get for `name`, also through CNAMEs and wildcards, and how long they keep them.
    pub(crate) fn resolve(&self, name: &str) -> (&[IpAddr], Option<u32>) {
        for name in std::iter::successors(Some(name.to_owned()), |name| self.next(name)).take(MAX_CHAIN) {
            if let Some(Entry::Addresses(addresses, ttl)) = self.entries.get(&name) {
                return (addresses, *ttl);
            }
        }
        (&[], None)
    }

    /// The name at which the CNAMEs from `name` end, or `name` if it is none. `None` if they leave the zone or never end.
    fn canonical<'a>(&'a self, mut name: &'a str) -> Option<&'a str> {
        for _ in 0..MAX_CHAIN {
            match self.entries.get(name)? {
                Entry::Alias(target) => name = target,
                _ => return Some(name),
            }
        }
        None
    }

    /// Chooses the names that picored must write, so that the `given` ones fail over.
    pub(crate) fn select(&self, given: &[String], additions: Additions<'_>) -> Selection {
        let mut selection = Selection::default();
        for name in given {
            let mut record = self.canonical(name).unwrap_or(name).to_owned();
            if matches!(additions, Additions::None) && !given.contains(&record) {
                record.clone_from(name);
            }
            if record != *name {
                selection.remarks.push(format!("{name} is left out: it stays a CNAME, and follows {record}"));
            }
            if !selection.records.contains(&record) {
                selection.records.push(record);
            }
        }

        if let Additions::TargetsAndTwins(own) = additions {
            let leads_here = |name: &str| self.resolve(name).0.iter().any(|address| own.contains(address));
            for twin in given.iter().filter(|name| leads_here(name)).filter_map(|name| self.twin(name)) {
                let is_new = !selection.records.contains(&twin) && selection.records.len() < MAX_RECORD_NAMES;
                if is_new && leads_here(&twin) && matches!(self.entries.get(&twin), Some(Entry::Addresses(..))) {
                    selection.remarks.push(format!("{twin} is added, because it leads to the same server"));
                    selection.records.push(twin);
                }
            }
        }

        for added in selection.records.iter().filter(|record| !given.contains(record)) {
            selection.remarks.push(format!("mail and ssh to {added} would move between the servers too"));
            selection
                .remarks
                .push(format!("each server must answer for {added}, and the token must allow changing it"));
        }
        selection
    }

    /// Why picored cannot write `name`, with the remedy.
    pub(crate) fn obstacle(&self, name: &str) -> Option<String> {
        let Entry::Alias(target) = self.entries.get(name)? else { return None };
        let remedy = match self.canonical(name) {
            Some(end) => format!("add {end} to the names (--record {end}), which moves mail and ssh to it too"),
            None => format!("publish {target} in its own zone"),
        };
        Some(format!(
            "{name} is a CNAME for {target}, so picored cannot write it. Either {remedy}. Or replace the CNAME with its \
             present addresses in one step, so that the name is never empty"
        ))
    }

    /// What happens to `name` once picored publishes these addresses, a line each.
    pub(crate) fn changes(&self, name: &str, published: &[IpAddr]) -> Vec<String> {
        if let Some(obstacle) = self.obstacle(name) {
            return vec![obstacle];
        }

        let present = self.resolve(name).0;
        let (kept, added): (Vec<IpAddr>, Vec<IpAddr>) = published.iter().partition(|it| present.contains(it));

        let mut lines = Vec::new();
        if let Some(wildcard) = self.next(name) {
            lines.push(format!("{name} gets records of its own, so {wildcard} no longer answers for it"));
        }
        if !kept.is_empty() {
            lines.push(format!("{name} keeps {}", words(&kept)));
        }
        if !added.is_empty() {
            lines.push(format!("{name} gets {}", words(&added)));
        }
        lines.extend(self.unpublished(name, published));
        if self.proxied.contains(name) {
            lines.push(format!("{name} stays behind the proxy"));
        }
        lines
    }

    /// What happens to the addresses that `name` has beside the `published` ones.
    pub(crate) fn unpublished(&self, name: &str, published: &[IpAddr]) -> Option<String> {
        let others: Vec<IpAddr> = self.resolve(name).0.iter().copied().filter(|it| !published.contains(it)).collect();
        if others.is_empty() {
            return None;
        }

        Some(match self.next(name) {
            Some(wildcard) => format!("{name} loses {} of {wildcard}, unless a server publishes that", words(&others)),
            None => format!(
                "{name} also keeps {}, because picored removes only the addresses of your servers",
                words(&others)
            ),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HERE: [IpAddr; 1] = [IpAddr::V4(std::net::Ipv4Addr::new(192, 0, 2, 1))];

    /// The zone `z`, from words such as `www.z>z` for a CNAME, `z=192.0.2.1` and `empty.z`.
    fn zone(text: &str) -> Zone {
        let mut entries = BTreeMap::new();
        for word in text.split(' ') {
            let (name, entry) = match (word.split_once('>'), word.split_once('=')) {
                (Some((name, target)), _) => (name, Entry::Alias(target.into())),
                (_, Some((name, all))) => {
                    (name, Entry::Addresses(all.split(',').map(|it| it.parse().unwrap()).collect(), None))
                }
                _ => (word, Entry::Empty),
            };
            entries.insert(name.to_owned(), entry);
        }
        Zone { name: "z".into(), entries, proxied: BTreeSet::new() }
    }

    #[test]
    fn targets_and_twins_are_proposed_but_a_script_gets_no_other_name() {
        for (entries, given, proposed, in_script) in [
            ("www.z>z z=192.0.2.1", "www.z", "z", "www.z"),
            ("www.z>z z=192.0.2.1", "www.z z", "z", "z"),
            ("www.z>z z=192.0.2.1", "z", "z", "z"),
            ("www.z>a.z a.z>b.z b.z=192.0.2.1 z=192.0.2.1", "www.z", "b.z z", "www.z"),
            ("www.z=192.0.2.1 z=192.0.2.1", "www.z", "www.z z", "www.z"),
            ("www.z=192.0.2.1 z=192.0.2.1", "z", "z www.z", "z"),
            ("www.z *.z=192.0.2.1 z=192.0.2.1", "www.z", "www.z z", "www.z"),
            ("www.z=192.0.2.1 z=192.0.2.9", "www.z", "www.z", "www.z"),
            ("www.z z=192.0.2.1", "www.z", "www.z", "www.z"),
            ("www.z>cdn.net z=192.0.2.1", "www.z", "www.z", "www.z"),
            ("www.z>a.z a.z>www.z", "www.z a.z", "www.z a.z", "www.z a.z"),
        ] {
            let (zone, given) = (zone(entries), Vec::from_iter(given.split(' ').map(String::from)));
            assert_eq!(zone.select(&given, Additions::None).records.join(" "), in_script, "{entries}");

            let Selection { records, remarks } = zone.select(&given, Additions::TargetsAndTwins(&HERE));
            assert_eq!(records.join(" "), proposed, "{entries}");
            let has_added = records.iter().any(|record| !given.contains(record));
            assert_eq!(remarks.concat().contains("mail and ssh"), has_added, "{entries}");
        }
    }

    #[test]
    fn changes_name_each_address_that_visitors_gain_or_lose() {
        for (entries, expected) in [
            ("a.b.z", "a.b.z gets 192.0.2.1"),
            ("a.b.z=192.0.2.1,::9", "a.b.z keeps 192.0.2.1; a.b.z also keeps ::9"),
            (
                "a.b.z *.b.z *.z>z z=192.0.2.1,::9",
                "*.z no longer answers for it; a.b.z keeps 192.0.2.1; a.b.z loses ::9",
            ),
            ("a.b.z>z z=192.0.2.1", "(--record z)"),
            ("a.b.z>cdn.net", "publish cdn.net in its own zone"),
        ] {
            let changes = zone(entries).changes("a.b.z", &HERE).join("; ");
            assert!(changes.contains(expected), "{changes}");
        }
    }
}
