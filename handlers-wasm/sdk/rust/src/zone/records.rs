//! Writes to APIs that have one record with an id for each address, and change one in each request.
//!
//! First, `anchor` edits the one record of each set that must not be deleted. The name then gets its new addresses, then
//! loses the dead ones and the duplicates, and its TTL comes last. So a run that ends after any of these requests leaves the
//! name with all healthy addresses that it had. Foreign records are never changed.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::net::IpAddr;

use super::anchor::{Anchors, retry_duplicate};
use super::{Sequence, Zone};
use crate::http::Failed;
use crate::record::{Family, Record, beside, beside_alias, is_duplicate, list};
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
    /// The seconds that the name servers may need to serve an accepted change. They are added to the reported TTL.
    const PROPAGATION_DELAY: u32 = 0;
    /// The provider may silently raise a shorter TTL to anything up to this, so such a record is not corrected.
    const MAX_RAISED_TTL: u32 = 0;

    /// The records of all names of `zone`. Other names and types may be among them.
    ///
    /// With [`Zone::with_attempt`], a run may call it again for a single name whose edit has failed.
    fn list(&mut self, zone: &Zone) -> Result<Vec<Entry>, Failure>;

    /// Creates a record of the type [`Family::of`] its address.
    fn add(&mut self, target: &Target, address: IpAddr, ttl: u32) -> Result<(), Failed>;

    /// Deletes a record.
    fn delete(&mut self, entry: &Entry) -> Result<(), Failed>;

    /// Changes the address of a record, which keeps its id and TTL. The refusal of a duplicate must be a permanent failure
    /// whose text has "duplicate", "identical" or "already exists".
    ///
    /// Without this method, two servers that write at the same moment can leave a name empty.
    fn set_address(&mut self, _entry: &Entry, _address: IpAddr) -> Result<(), Failed> {
        Err(Failure::Permanent("the handler does not implement `set_address`".to_string()).into())
    }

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

/// The requests of one extent.
#[derive(Debug, PartialEq)]
struct Change<'a> {
    writes: Vec<Write<'a>>,
    /// Whether the other addresses are still added after one is refused. Before the last extents, a refusal more
    /// likely concerns all of them.
    tries_each: bool,
}

/// The records of one name and type, each with its address.
type Set<'a> = Vec<(&'a Entry, IpAddr)>;

impl Zone {
    /// Lists the records, and changes those that differ.
    pub fn write_records<P: Records>(&self, provider: &mut P) -> Result<Outcome, Failure> {
        let entries = self.list_records(provider)?;
        let mut anchors = Anchors::new(self);
        self.each(|target| {
            let listed = find(P::NAME, target, &entries)?;
            let mut edited: Vec<_> = listed.iter().flatten().map(|(entry, _)| (*entry).clone()).collect();
            for family in Family::ALL {
                anchors.repoint(provider, target, family, &mut edited)?;
            }
            let sets = find(P::NAME, target, &edited)?;

            let sequence = RefCell::new(Sequence::new(|a, b| {
                matches!((a, b), (Write::Add(a, _), Write::Add(b, _)) if a == b) || a == b
            }));
            let step = |extent| {
                // The text tells the whole run's change, including the edits.
                let text = compare::<P>(target, &listed, &[], extent).text;
                Ok(Step { text, ..compare::<P>(target, &sets, &sequence.borrow().done, extent) })
            };
            let outcome = write(P::NAME, step, |change| send(provider, target, &mut sequence.borrow_mut(), change))?;
            let sequence = sequence.into_inner();
            let used = listed.iter().flatten().filter(|(_, address)| target.wanted.concerns(Family::of(*address)));
            let written = sequence.done.iter().map(|write| match write {
                Write::Add(_, ttl) | Write::SetTtl(_, ttl) => P::MAX_RAISED_TTL.max(*ttl),
                Write::Delete(_) => 0,
            });
            let ttl =
                used.map(|(entry, _)| entry.ttl).chain(written).fold(0, u32::max).saturating_add(P::PROPAGATION_DELAY);
            let foreign = target.wanted.foreign(sets.iter().flatten().map(|(_, address)| *address));
            let changed = sets != listed || !sequence.done.is_empty();
            Ok(Outcome { changed, ..outcome }.with_dns_record(&target.record, foreign).with_dns_ttl(ttl))
        })
    }

    pub(super) fn list_records(&self, provider: &mut impl Records) -> Result<Vec<Entry>, Failure> {
        let mut entries = provider.list(self)?;
        // A record appears on two pages if the zone changes between them.
        entries.sort_by(|a, b| a.id.cmp(&b.id));
        entries.dedup_by(|a, b| a.id == b.id);
        Ok(entries)
    }
}

fn send<'a>(
    provider: &mut impl Records,
    target: &Target,
    sequence: &mut Sequence<Write<'a>>,
    change: &Change<'a>,
) -> Result<(), Failed> {
    let mut request = |write: &Write<'_>| match *write {
        Write::Add(address, ttl) => retry_duplicate(target, provider.add(target, address, ttl)),
        Write::Delete(entry) => provider.delete(entry),
        Write::SetTtl(entry, ttl) => provider.set_ttl(entry, ttl),
    };
    for add in change.writes.iter().filter(|write| change.tries_each && matches!(write, Write::Add(..))) {
        // The sequence remembers a refusal, and returns it below.
        sequence.send([*add], &mut request).or_else(|failed| if failed.is_refusal() { Ok(()) } else { Err(failed) })?;
    }
    sequence.send(change.writes.iter().copied(), request)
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

/// The change of `extent`. `sets` are from before the requests that are `done`.
fn compare<'a, P: Records>(
    target: &Target,
    sets: &[Set<'a>; 2],
    done: &[Write<'a>],
    extent: Extent,
) -> Step<Change<'a>> {
    let record = |family: Family| {
        let mut record = record(&sets[family as usize]);
        // An address that this run has added lets the dead ones go.
        record.values.extend(done.iter().filter_map(|write| match (write, extent) {
            (Write::Add(address, _), Extent::Removal(_)) if Family::of(*address) == family => Some(*address),
            _ => None,
        }));
        record
    };
    let (mut adds, mut deletes, mut cleanups, mut ttls) = (Vec::new(), Vec::new(), Vec::new(), Vec::new());
    let (mut words, correct_ttls) = (Vec::new(), target.ttl..=target.ttl.max(P::MAX_RAISED_TTL));
    for family in Family::ALL {
        let (set, published) = (&sets[family as usize], target.wanted.published(family));
        let own = set.iter().copied().filter(|(_, address)| extent == Extent::Whole && published.contains(address));
        let ids = || set.iter().map(|(entry, address)| (entry.id.as_str(), *address));
        let (duplicates, staying): (Set<'a>, Set<'a>) =
            own.partition(|(entry, address)| is_duplicate(&entry.id, *address, ids()));
        let outdated: Vec<_> =
            staying.into_iter().map(|(entry, _)| entry).filter(|entry| !correct_ttls.contains(&entry.ttl)).collect();
        let mut current = record(family);
        if extent == Extent::Whole {
            // Each record has its own TTL, and only those of published addresses are corrected.
            current.ttl = outdated.first().map_or(target.ttl, |entry| entry.ttl);
        }
        let other = record(family.other());
        let Some(mut plan) = plan(&target.wanted, extent, family, &current, &other, target.ttl) else { continue };
        adds.extend(plan.added.iter().map(|address| Write::Add(*address, plan.ttl)));
        let dead = set.iter().filter(|(_, address)| plan.removed.contains(address));
        deletes.extend(dead.map(|(entry, _)| Write::Delete(entry)));
        cleanups.extend(duplicates.iter().map(|(entry, _)| Write::Delete(entry)));
        if !duplicates.is_empty() {
            let addresses: BTreeSet<_> = duplicates.iter().map(|(_, address)| address).collect();
            plan.note(format!("deleted duplicates of {}", list(addresses)));
        }
        ttls.extend(outdated.into_iter().map(|entry| Write::SetTtl(entry, target.ttl)));
        words.push(plan.to_string());
    }
    let writes = [adds, deletes, cleanups, ttls].concat();
    let change = (!writes.is_empty()).then_some(Change { writes, tries_each: matches!(extent, Extent::Alone(_)) });
    Step { change, text: format!("{} {}", target.label(), words.join(", ")) }
}

fn record(set: &Set<'_>) -> Record {
    let ttl = set.first().map_or(0, |(entry, _)| entry.ttl);
    Record { values: set.iter().map(|(_, address)| *address).collect(), ttl }
}
