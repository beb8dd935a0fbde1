//! Writes to APIs that have one record with an id for each address, and change one in each request.
//!
//! A name first gets its new addresses, then loses the dead ones, and its TTL comes last. So a run that ends after any
//! request leaves the name with all healthy addresses that it had. Foreign records are never changed.

use std::net::IpAddr;

use super::{Sequence, Zone};
use crate::http::Failed;
use crate::record::{Family, Record, beside, beside_alias};
use crate::rrset::Target;
use crate::write::{Extent, Step, plan, write};
use crate::{Failure, Outcome};

/// A record as the provider lists it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// The provider's id.
    pub id: String,
    /// The name relative to the zone. For the apex it is empty or `@`.
    pub name: String,
    /// The type, such as `A`.
    pub kind: String,
    /// For A and AAAA, the address.
    pub value: String,
    /// The TTL that resolvers get, in seconds.
    pub ttl: u32,
}

/// An API that changes one record in each request.
pub trait Records {
    /// The provider's name, for messages.
    const NAME: &'static str;

    /// The records of all names of `zone`. Other names and types may be among them.
    fn list(&mut self, zone: &Zone) -> Result<Vec<Entry>, Failure>;

    /// Creates a record of the type [`Family::of`] its address.
    fn add(&mut self, target: &Target, address: IpAddr, ttl: u32) -> Result<(), Failed>;

    /// Deletes a record.
    fn delete(&mut self, entry: &Entry) -> Result<(), Failed>;

    /// Changes the TTL of a record.
    fn set_ttl(&mut self, entry: &Entry, ttl: u32) -> Result<(), Failed>;
}

/// One request. The order of the variants is the order in which they are sent.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Write<'a> {
    Add(IpAddr, u32),
    Delete(&'a Entry),
    SetTtl(&'a Entry, u32),
}

/// The records of one name and type, each with its address.
type Set<'a> = Vec<(&'a Entry, IpAddr)>;

impl Zone {
    /// Lists the records once, and changes those that differ.
    pub fn write_records<P: Records>(&self, provider: &mut P) -> Result<Outcome, Failure> {
        let mut entries = provider.list(self)?;
        // A record appears on two pages if the zone changes between them.
        entries.sort_by(|a, b| a.id.cmp(&b.id));
        entries.dedup_by(|a, b| a.id == b.id);
        self.each(|target| {
            let sets = find(P::NAME, target, &entries)?;
            let mut sequence =
                Sequence::new(|a, b| matches!((a, b), (Write::Add(a, _), Write::Add(b, _)) if a == b) || a == b);
            let step = |extent| Ok(compare(target, &sets, extent));
            let outcome = write(P::NAME, step, |writes| {
                sequence.send(writes.iter().copied(), |write| match *write {
                    Write::Add(address, ttl) => provider.add(target, address, ttl),
                    Write::Delete(entry) => provider.delete(entry),
                    Write::SetTtl(entry, ttl) => provider.set_ttl(entry, ttl),
                })
            })?;
            let used = sets.iter().flatten().filter(|(_, address)| target.wanted.concerns(Family::of(*address)));
            let written = sequence.done.iter().map(|write| match write {
                Write::Add(_, ttl) | Write::SetTtl(_, ttl) => *ttl,
                Write::Delete(_) => 0,
            });
            let ttl = used.map(|(entry, _)| entry.ttl).chain(written).fold(0, u32::max);
            let foreign = target.wanted.foreign(sets.iter().flatten().map(|(_, address)| *address));
            let changed = !sequence.done.is_empty();
            Ok(Outcome { changed, ..outcome }.with_dns_record(&target.record, foreign).with_dns_ttl(ttl))
        })
    }
}

/// The A and the AAAA records of `target`. An alias at the name is an error.
fn find<'a>(provider: &str, target: &Target, entries: &'a [Entry]) -> Result<[Set<'a>; 2], Failure> {
    let mut sets = [Set::new(), Set::new()];
    for entry in entries.iter().filter(|entry| target.is_named(&entry.name)) {
        match entry.kind.as_str() {
            "CNAME" => return Err(beside_alias(target.label(), &entry.value, provider)),
            "ALIAS" => return Err(beside("an ALIAS", target.label(), &entry.value, provider)),
            _ => {}
        }
        if let Some(family) = Family::ALL.into_iter().find(|family| family.name() == entry.kind) {
            sets[family as usize].push((entry, family.parse(&entry.value)?));
        }
    }
    Ok(sets)
}

fn compare<'a>(target: &Target, sets: &[Set<'a>; 2], extent: Extent) -> Step<Vec<Write<'a>>> {
    let (mut adds, mut deletes, mut ttls, mut words) = (Vec::new(), Vec::new(), Vec::new(), Vec::new());
    for family in Family::ALL {
        let (set, published) = (&sets[family as usize], target.wanted.published(family));
        let staying = set.iter().filter(|(_, address)| extent == Extent::Whole && published.contains(address));
        let outdated: Vec<_> = staying.map(|(entry, _)| *entry).filter(|entry| entry.ttl != target.ttl).collect();
        let mut current = record(set);
        if extent == Extent::Whole {
            // Each record has its own TTL, and only those of published addresses are corrected.
            current.ttl = outdated.first().map_or(target.ttl, |entry| entry.ttl);
        }
        let other = record(&sets[family.other() as usize]);
        let Some(plan) = plan(&target.wanted, extent, family, &current, &other, target.ttl) else { continue };
        adds.extend(plan.added.iter().map(|address| Write::Add(*address, plan.ttl)));
        let dead = set.iter().filter(|(_, address)| plan.removed.contains(address));
        deletes.extend(dead.map(|(entry, _)| Write::Delete(entry)));
        ttls.extend(outdated.into_iter().map(|entry| Write::SetTtl(entry, target.ttl)));
        words.push(plan.to_string());
    }
    let writes = [adds, deletes, ttls].concat();
    Step { change: (!writes.is_empty()).then_some(writes), text: format!("{} {}", target.label(), words.join(", ")) }
}

fn record(set: &Set<'_>) -> Record {
    let ttl = set.first().map_or(0, |(entry, _)| entry.ttl);
    Record { values: set.iter().map(|(_, address)| *address).collect(), ttl }
}
