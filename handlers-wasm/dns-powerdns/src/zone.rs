//! The formats of the PowerDNS API: parses a zone and builds the change. It sends nothing.
//!
//! Other names are skipped, because old servers ignore the query's filter and send the whole zone. Disabled records are
//! written back unchanged, because PowerDNS replaces all records of a type at once.

use std::collections::BTreeSet;
use std::net::IpAddr;

use picored_handler::Failure;
use picored_handler::http::json;
use picored_handler::name::{canonical, in_zone};
use picored_handler::record::{Change, Family, Plan, Record, Wanted, beside_alias, list};
use picored_handler::write::{Extent, Step, plan};
use serde::{Deserialize, Serialize};

/// The zone and the name of the records, in lower case and with the final dot.
#[derive(Debug)]
pub(crate) struct Target {
    zone: String,
    record: String,
}

/// The current records of the name, and the zone's settings.
#[derive(Debug, Default)]
pub(crate) struct Found {
    sets: Vec<(Family, Set)>,
    /// The type of a record from which PowerDNS computes further addresses for the name.
    pub(crate) foreign_type: Option<String>,
    /// Whether other servers fetch the zone from this one, and are notified of changes.
    pub(crate) is_primary: bool,
    /// How an API change updates the zone's serial; empty if it does not. Old servers omit it.
    pub(crate) soa_edit_api: Option<String>,
}

/// The records of one type.
#[derive(Debug, Default)]
struct Set {
    live: Record,
    disabled: Vec<Entry>,
}

#[derive(Deserialize)]
struct Zone {
    name: String,
    rrsets: Vec<Rrset>,
    kind: Option<String>,
    soa_edit_api: Option<String>,
}

/// A record among the results of a search.
#[derive(Deserialize)]
struct Hit {
    name: String,
    zone: String,
    r#type: String,
    ttl: u32,
    #[serde(flatten)]
    entry: Entry,
}

#[derive(Deserialize)]
struct Rrset {
    name: String,
    r#type: String,
    ttl: u32,
    records: Vec<Entry>,
}

#[derive(Clone, Debug, PartialEq, Deserialize, Serialize)]
struct Entry {
    content: String,
    #[serde(default)]
    disabled: bool,
}

/// The body of a PATCH.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub(crate) struct Patch {
    rrsets: Vec<RrsetChange>,
}

#[derive(Clone, Debug, PartialEq, Serialize)]
struct RrsetChange {
    name: String,
    r#type: &'static str,
    changetype: &'static str,
    #[serde(skip_serializing_if = "Option::is_none")]
    ttl: Option<u32>,
    records: Vec<Entry>,
}

impl Patch {
    /// One patch with the changes of all.
    pub(crate) fn merge<'a>(patches: impl Iterator<Item = &'a Self>) -> Self {
        Self { rrsets: patches.flat_map(|patch| &patch.rrsets).cloned().collect() }
    }

    /// The largest TTL that it writes.
    pub(crate) fn max_ttl(&self) -> u32 {
        self.rrsets.iter().filter_map(|rrset| rrset.ttl).fold(0, u32::max)
    }
}

impl Entry {
    /// Whether PowerDNS answers queries for addresses from this record of type `kind`, although it is no A or AAAA record.
    fn computes_addresses(&self, kind: &str) -> bool {
        if self.disabled {
            return false;
        }

        // A LUA record begins with the type that it answers.
        let answered = self.content.split_whitespace().next().unwrap_or_default().to_ascii_uppercase();
        kind == "ALIAS" || (kind == "LUA" && matches!(answered.as_str(), "A" | "AAAA" | "CNAME"))
    }
}

impl Set {
    /// The addresses among `published` that the zone's operator has disabled.
    fn withheld(&self, published: &BTreeSet<IpAddr>) -> BTreeSet<IpAddr> {
        let disabled = self.disabled.iter().filter_map(|entry| entry.content.parse().ok());
        disabled.filter(|address| published.contains(address)).collect()
    }
}

impl Found {
    /// The addresses of all enabled records.
    pub(crate) fn addresses(&self) -> impl Iterator<Item = IpAddr> {
        self.sets.iter().flat_map(|(_, set)| set.live.values.iter().copied())
    }

    /// The largest TTL among the records of the types that the application uses.
    pub(crate) fn max_ttl(&self, wanted: &Wanted) -> u32 {
        self.sets.iter().filter(|(family, _)| wanted.concerns(*family)).map(|(_, set)| set.live.ttl).fold(0, u32::max)
    }

    /// The healthy addresses that are disabled. It is an error if they keep a dead address in its record.
    pub(crate) fn withheld(&self, wanted: &Wanted) -> Result<BTreeSet<IpAddr>, Failure> {
        let mut all = BTreeSet::new();
        for (family, set) in &self.sets {
            let published = wanted.published(*family);
            let withheld = set.withheld(&published);
            let dead = &set.live.values - &wanted.foreign(set.live.values.iter().copied());
            if !withheld.is_empty() && withheld == published && !dead.is_empty() {
                return Err(Failure::Permanent(format!(
                    "the {} record keeps {}, because all healthy addresses are disabled: enable {} in PowerDNS",
                    family.name(),
                    list(&dead),
                    list(&withheld)
                )));
            }
            all.extend(withheld);
        }
        Ok(all)
    }

    /// Adds the records of one type, if it is A or AAAA.
    fn add(&mut self, kind: &str, ttl: u32, records: Vec<Entry>) -> Result<(), Failure> {
        let Some(family) = Family::ALL.into_iter().find(|family| family.name() == kind) else { return Ok(()) };
        let (disabled, live): (Vec<_>, Vec<_>) = records.into_iter().partition(|entry| entry.disabled);
        let values = live.iter().map(|entry| family.parse(&entry.content)).collect::<Result<_, _>>()?;
        self.sets.push((family, Set { live: Record { values, ttl }, disabled }));
        Ok(())
    }
}

impl Target {
    /// Checks that the record's name lies in the zone.
    pub(crate) fn new(zone: &str, record: &str) -> Result<Self, Failure> {
        let (zone, record) = in_zone(zone, record)?;
        Ok(Self { zone, record })
    }

    pub(crate) fn record(&self) -> &str {
        &self.record
    }

    /// Reads the API's answer.
    pub(crate) fn read(&self, answer: &[u8]) -> Result<Found, Failure> {
        // Invalid JSON may come from a proxy while the server starts. JSON of the wrong shape fails permanently.
        let zone: Zone = serde_json::from_slice(answer).map_err(|error| {
            let reason = format!("the answer is not a PowerDNS zone: {error}");
            if error.is_data() { Failure::Permanent(reason) } else { Failure::Retry(reason) }
        })?;
        if canonical(&zone.name) != self.zone {
            let reason = format!("asked for zone `{}`, the answer is about `{}`", self.zone, zone.name);
            return Err(Failure::Permanent(reason));
        }
        // Before 4.5 a primary was called a master.
        let is_primary = zone.kind.is_some_and(|kind| {
            ["master", "primary", "producer"].iter().any(|primary| kind.eq_ignore_ascii_case(primary))
        });
        let mut found = Found { is_primary, soa_edit_api: zone.soa_edit_api, ..Found::default() };
        for rrset in zone.rrsets.into_iter().filter(|rrset| canonical(&rrset.name) == self.record) {
            rrset.records.iter().try_for_each(|entry| self.check_type(&rrset.r#type, entry, &mut found))?;
            found.add(&rrset.r#type, rrset.ttl, rrset.records)?;
        }
        Ok(found)
    }

    /// Parses the results of a search for the name, which was limited to `most` results.
    pub(crate) fn read_hits(&self, answer: &[u8], most: usize) -> Result<Found, Failure> {
        let hits: Vec<Hit> = json(answer, "PowerDNS")?;
        if hits.len() >= most {
            return Err(Failure::Permanent(format!("the search for `{}` has more than {most} results", self.record)));
        }
        let mut found = Found::default();
        let is_own = |hit: &&Hit| canonical(&hit.name) == self.record && canonical(&hit.zone) == self.zone;
        hits.iter().filter(is_own).try_for_each(|hit| self.check_type(&hit.r#type, &hit.entry, &mut found))?;
        for family in Family::ALL {
            let own: Vec<&Hit> = hits.iter().filter(is_own).filter(|hit| hit.r#type == family.name()).collect();
            if let Some(first) = own.first() {
                found.add(family.name(), first.ttl, own.iter().map(|hit| hit.entry.clone()).collect())?;
            }
        }
        Ok(found)
    }

    /// Fails if this record of the name is an enabled CNAME. A record that can keep a failed server in the answers is added to
    /// `found`.
    fn check_type(&self, kind: &str, entry: &Entry, found: &mut Found) -> Result<(), Failure> {
        if kind == "CNAME" && !entry.disabled {
            return Err(beside_alias(self.record.trim_end_matches('.'), &entry.content, "PowerDNS"));
        }
        if entry.computes_addresses(kind) {
            found.foreign_type = Some(kind.to_string());
        }
        Ok(())
    }

    /// Compares the current records with the wanted ones, and returns the change for `extent`.
    pub(crate) fn compare(&self, found: &Found, wanted: &Wanted, ttl: u32, extent: Extent) -> Step<Patch> {
        let none = Set::default();
        let (mut rrsets, mut words) = (Vec::new(), Vec::new());
        let set_of = |family| found.sets.iter().find(|(of, _)| *of == family).map_or(&none, |(_, set)| set);
        let [a, aaaa] = Family::ALL.map(set_of);
        for (family, set, other) in [(Family::A, a, aaaa), (Family::Aaaa, aaaa, a)] {
            let published = wanted.published(family);
            let withheld = set.withheld(&published);
            if !withheld.is_empty() && withheld == published {
                // Writing the remaining addresses would empty the record.
                words.push(format!("{}: left unchanged, because all healthy addresses are disabled", family.name()));
                continue;
            }
            let wanted = wanted.without(&withheld);
            let Some(plan) = plan(&wanted, extent, family, &set.live, &other.live, ttl) else { continue };
            rrsets.extend(self.change(&plan, set));
            words.push(plan.to_string());
            if !withheld.is_empty() {
                words.push(format!("left disabled {}", list(&withheld)));
            }
        }
        let change = (!rrsets.is_empty()).then_some(Patch { rrsets });
        Step { change, text: format!("{} {}", self.record, words.join(", ")) }
    }

    fn change(&self, plan: &Plan, set: &Set) -> Option<RrsetChange> {
        let live = plan.values.iter().map(|address| Entry { content: address.to_string(), disabled: false });
        let records: Vec<_> = live.chain(set.disabled.iter().cloned()).collect();
        let (changetype, ttl) = match plan.change {
            Change::None => return None,
            Change::Delete if records.is_empty() => ("DELETE", None),
            Change::Delete | Change::Replace => ("REPLACE", Some(plan.ttl)),
        };
        Some(RrsetChange { name: self.record.clone(), r#type: plan.family.name(), changetype, ttl, records })
    }
}

#[cfg(test)]
mod tests;
