//! Computes the new A and AAAA records of a name from the current ones. It is pure, independent of the provider, and
//! shared by all DNS handlers.
//!
//! The published addresses replace every address that a member of the cluster has ever claimed. All other addresses are
//! foreign and stay. Addresses are compared by value, and records as sets. A record type in which the application has
//! never had an address is not touched.

use std::collections::BTreeSet;
use std::fmt::{self, Display};
use std::net::IpAddr;

use crate::Failure;
use crate::bindings::picored::handler::cluster::EndpointSet;

/// The permissions that every DNS handler requests: kind, value and reason.
pub const ASKS: [(&str, &str, &str); 5] = [
    ("event", "member-*", "Updates the record when a server joins, fails or leaves"),
    ("event", "app-*", "Updates the record when an application goes up or down"),
    ("event", "reconcile", "Repairs a record that somebody else changed"),
    ("cluster", "endpoints", "The addresses to publish"),
    ("config", "app", "Needed if the handler sees several applications: the one to publish"),
];

/// The two record types that hold addresses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Family {
    /// IPv4.
    A,
    /// IPv6.
    Aaaa,
}

impl Family {
    /// Both types.
    pub const ALL: [Self; 2] = [Self::A, Self::Aaaa];

    /// The record type's name.
    pub fn name(self) -> &'static str {
        match self {
            Self::A => "A",
            Self::Aaaa => "AAAA",
        }
    }

    /// The type that holds `address`.
    pub fn of(address: IpAddr) -> Self {
        if address.is_ipv4() { Self::A } else { Self::Aaaa }
    }

    /// The other type.
    pub fn other(self) -> Self {
        match self {
            Self::A => Self::Aaaa,
            Self::Aaaa => Self::A,
        }
    }

    /// Parses a value of a record of this type.
    pub fn parse(self, value: &str) -> Result<IpAddr, Failure> {
        value.parse().ok().filter(|address| self.holds(address)).ok_or_else(|| {
            Failure::Permanent(format!(
                "`{value}` is not a valid address for type {}: fix the record first",
                self.name()
            ))
        })
    }

    fn holds(self, address: &IpAddr) -> bool {
        address.is_ipv4() == (self == Self::A)
    }

    fn among(self, addresses: &BTreeSet<IpAddr>) -> BTreeSet<IpAddr> {
        addresses.iter().filter(|address| self.holds(address)).copied().collect()
    }
}

/// The addresses of an application.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Wanted {
    published: BTreeSet<IpAddr>,
    claimed: BTreeSet<IpAddr>,
}

impl Wanted {
    /// Takes the addresses to publish, and all that members have ever claimed.
    pub fn new(published: BTreeSet<IpAddr>, claimed: BTreeSet<IpAddr>) -> Self {
        Self { published, claimed }
    }

    /// Parses the host's endpoint set. An empty set is refused although the host promises not to send one, because
    /// publishing nothing is never right.
    pub fn from_endpoints(set: &EndpointSet) -> Result<Self, Failure> {
        let address = |text: &str| {
            text.parse::<IpAddr>()
                .map_err(|_| Failure::Permanent(format!("the endpoint `{text}` is not an IP address")))
        };
        let published = set.endpoints.iter().map(|endpoint| address(&endpoint.address)).collect::<Result<_, _>>()?;
        if set.endpoints.is_empty() {
            return Err(Failure::Retry("there is no endpoint to publish: the record stays as it is".to_string()));
        }
        let claims = set.attributes.iter().filter(|(key, _)| key == "claimed");
        let claimed = claims.map(|(_, value)| address(value)).collect::<Result<_, _>>()?;
        Ok(Self { published, claimed })
    }

    /// The addresses of one family to be published.
    pub fn published(&self, family: Family) -> BTreeSet<IpAddr> {
        family.among(&self.published)
    }

    /// A copy in which `addresses` are neither published nor removed.
    pub fn without(&self, addresses: &BTreeSet<IpAddr>) -> Self {
        Self { published: &self.published - addresses, claimed: &self.claimed - addresses }
    }

    /// Whether the application has, or ever had, an address of that family. If not, that record is left alone.
    pub fn concerns(&self, family: Family) -> bool {
        self.published.iter().chain(&self.claimed).any(|address| family.holds(address))
    }

    /// The foreign addresses among a name's `values`, for [`Outcome::with_dns_record`](crate::Outcome::with_dns_record).
    /// That includes a record that does not [concern](Self::concerns) the application, because visitors get it too.
    pub fn foreign(&self, values: impl IntoIterator<Item = IpAddr>) -> BTreeSet<IpAddr> {
        let is_ours = |address: &IpAddr| self.published.contains(address) || self.claimed.contains(address);
        values.into_iter().filter(|address| !is_ours(address)).collect()
    }

    /// Plans the record of one family from its `current` state and the wanted `ttl` in seconds. Returns `None` if the
    /// application has never had an address of that family.
    pub fn plan(&self, family: Family, current: &Record, ttl: u32) -> Option<Plan> {
        if !self.concerns(family) {
            return None;
        }
        let published = self.published(family);
        let foreign = self.foreign(current.values.iter().copied());
        let values = &published | &foreign;
        // A record with only foreign addresses keeps its TTL.
        let ttl = if published.is_empty() { current.ttl } else { ttl };
        let change = if values == current.values && (ttl == current.ttl || values.is_empty()) {
            Change::None
        } else if values.is_empty() {
            Change::Delete
        } else {
            Change::Replace
        };
        let added = &values - &current.values;
        let removed = &current.values - &values;
        let old_ttl = (ttl != current.ttl && !current.values.is_empty()).then_some(current.ttl);
        let notes = Vec::new();
        Some(Plan { family, change, values, ttl, published, added, removed, foreign, old_ttl, notes })
    }
}

/// The current record of one type. The default is a missing record.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Record {
    /// Its addresses.
    pub values: BTreeSet<IpAddr>,
    /// The TTL in seconds; 0 if the provider chooses it.
    pub ttl: u32,
}

/// The action that a record needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Change {
    /// The record is correct.
    None,
    /// Write all values and the TTL.
    Replace,
    /// No value remains.
    Delete,
}

/// The planned state of a record. `Display` describes the change for the event log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Plan {
    /// The record's type.
    pub family: Family,
    /// The action to take.
    pub change: Change,
    /// All new values. Empty only if nothing of this family is published.
    pub values: BTreeSet<IpAddr>,
    /// The new TTL in seconds.
    pub ttl: u32,
    /// The values that the cluster publishes.
    pub published: BTreeSet<IpAddr>,
    /// The values to add.
    pub added: BTreeSet<IpAddr>,
    /// The values to remove.
    pub removed: BTreeSet<IpAddr>,
    foreign: BTreeSet<IpAddr>,
    old_ttl: Option<u32>,
    notes: Vec<String>,
}

impl Plan {
    /// The record that the plan was made from.
    pub fn current(&self) -> Record {
        let values = &(&self.values - &self.added) | &self.removed;
        Record { ttl: if values.is_empty() { 0 } else { self.old_ttl.unwrap_or(self.ttl) }, values }
    }

    /// Whether the values change, and not just the TTL.
    pub fn changes_values(&self) -> bool {
        !self.added.is_empty() || !self.removed.is_empty()
    }

    /// Whether the record exists and its TTL changes.
    pub fn changes_ttl(&self) -> bool {
        self.change == Change::Replace && self.old_ttl.is_some()
    }

    /// Adds a provider-specific change to the description.
    pub fn note(&mut self, words: String) {
        self.notes.push(words);
    }
}

impl Display for Plan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.family.name(), if self.published.is_empty() { "none" } else { "" })?;
        f.write_str(&list(&self.published))?;
        let mut notes = Vec::new();
        if self.change == Change::None && self.notes.is_empty() {
            notes.push("unchanged".to_string());
        }
        for (word, addresses) in [("added", &self.added), ("removed", &self.removed), ("kept foreign", &self.foreign)] {
            if !addresses.is_empty() {
                notes.push(format!("{word} {}", list(addresses)));
            }
        }
        match self.old_ttl.filter(|_| self.change == Change::Replace) {
            Some(0) => notes.push(format!("ttl {}", self.ttl)),
            Some(old) => notes.push(format!("ttl {old} to {}", self.ttl)),
            None => {}
        }
        notes.extend_from_slice(&self.notes);
        write!(f, " ({})", notes.join("; "))
    }
}

/// Whether another of the records `all`, each an id and an address, has the address of this one and a smaller id.
///
/// Every run keeps the same record, so overlapping runs cannot delete all copies. A shorter id is smaller, which orders
/// numbers by value.
pub fn is_duplicate<'a>(id: &str, address: IpAddr, all: impl IntoIterator<Item = (&'a str, IpAddr)>) -> bool {
    all.into_iter().any(|(other, value)| value == address && (other.len(), other) < (id.len(), id))
}

/// The failure for a name that is a CNAME.
pub fn beside_alias(name: &str, target: &str, provider: &str) -> Failure {
    beside("a CNAME", name, target, provider)
}

pub(crate) fn beside(alias: &str, name: &str, target: &str, provider: &str) -> Failure {
    let problem = format!("`{name}` is {alias} for `{target}`, so it cannot have addresses");
    // Resolvers would remember that a deleted name does not exist.
    Failure::Permanent(format!("{problem}: publish its target instead, or replace it at {provider} in one step"))
}

/// Formats addresses, separated by spaces.
pub fn list<'a>(addresses: impl IntoIterator<Item = &'a IpAddr>) -> String {
    addresses.into_iter().map(IpAddr::to_string).collect::<Vec<_>>().join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::bindings::picored::handler::cluster::Endpoint;

    fn addresses(texts: &[&str]) -> BTreeSet<IpAddr> {
        texts.iter().map(|text| text.parse().unwrap()).collect()
    }

    fn wanted(published: &[&str], claimed: &[&str]) -> Wanted {
        Wanted::new(addresses(published), addresses(claimed))
    }

    fn record(values: &[&str], ttl: u32) -> Record {
        Record { values: addresses(values), ttl }
    }

    /// The change, the values and the description of a record's plan.
    fn planned(wanted: &Wanted, family: Family, current: &Record) -> (Change, BTreeSet<IpAddr>, String) {
        let plan = wanted.plan(family, current, 60).expect("this family is ours");
        (plan.change, plan.values.clone(), plan.to_string())
    }

    #[test]
    fn dead_address_is_removed_and_foreign_address_stays() {
        let wanted = wanted(&["192.0.2.1", "192.0.2.2"], &["192.0.2.1", "192.0.2.2", "192.0.2.3"]);
        let current = record(&["192.0.2.1", "192.0.2.2", "192.0.2.3", "198.51.100.9"], 60);
        let words = "A: 192.0.2.1 192.0.2.2 (removed 192.0.2.3; kept foreign 198.51.100.9)";
        let values = addresses(&["192.0.2.1", "192.0.2.2", "198.51.100.9"]);
        assert_eq!(planned(&wanted, Family::A, &current), (Change::Replace, values, words.to_string()));
    }

    #[test]
    fn foreign_addresses_are_unclaimed_ones_of_either_family() {
        let values = addresses(&["192.0.2.1", "192.0.2.2", "198.51.100.9", "2001:db8::9"]);
        assert_eq!(wanted(&["192.0.2.1"], &["192.0.2.2"]).foreign(values), addresses(&["198.51.100.9", "2001:db8::9"]));
    }

    #[test]
    fn correct_record_is_unchanged() {
        let wanted = wanted(&["192.0.2.2", "192.0.2.1"], &["192.0.2.1", "192.0.2.2"]);
        let current = record(&["192.0.2.1", "192.0.2.2"], 60);
        let words = "A: 192.0.2.1 192.0.2.2 (unchanged)".to_string();
        assert_eq!(planned(&wanted, Family::A, &current), (Change::None, current.values.clone(), words));
        let current = record(&["192.0.2.1", "192.0.2.2", "198.51.100.9"], 60);
        let words = "A: 192.0.2.1 192.0.2.2 (unchanged; kept foreign 198.51.100.9)".to_string();
        assert_eq!(planned(&wanted, Family::A, &current), (Change::None, current.values.clone(), words));
    }

    #[test]
    fn only_the_smallest_id_of_an_address_is_no_duplicate() {
        let (one, two): (IpAddr, IpAddr) = ([192, 0, 2, 1].into(), [192, 0, 2, 2].into());
        for (ids, smallest) in [(["10", "9", "100"], "9"), (["b1", "c0", "a7"], "a7"), (["1a", "10", "2"], "2")] {
            let all = || ids.map(|id| (id, one)).into_iter().chain([("1", two)]);
            let kept: Vec<_> = ids.into_iter().filter(|id| !is_duplicate(id, one, all())).collect();
            assert_eq!(kept, [smallest]);
        }
    }

    #[test]
    fn missing_record_is_created() {
        let wanted = wanted(&["192.0.2.1"], &[]);
        let words = "A: 192.0.2.1 (added 192.0.2.1)".to_string();
        let expected = (Change::Replace, addresses(&["192.0.2.1"]), words);
        assert_eq!(planned(&wanted, Family::A, &Record::default()), expected);
    }

    #[test]
    fn different_ttl_is_rewritten() {
        let wanted = wanted(&["192.0.2.1"], &["192.0.2.1"]);
        let words = "A: 192.0.2.1 (ttl 300 to 60)".to_string();
        let expected = (Change::Replace, addresses(&["192.0.2.1"]), words);
        assert_eq!(planned(&wanted, Family::A, &record(&["192.0.2.1"], 300)), expected);
        let words = "A: 192.0.2.1 (ttl 60)".to_string();
        let expected = (Change::Replace, addresses(&["192.0.2.1"]), words);
        assert_eq!(
            planned(&wanted, Family::A, &record(&["192.0.2.1"], 0)),
            expected,
            "the record had the provider's default"
        );
    }

    #[test]
    fn plan_distinguishes_value_changes_from_ttl_changes() {
        let wanted = wanted(&["192.0.2.1"], &[]);
        let changes = |current: &Record| {
            let plan = wanted.plan(Family::A, current, 60).unwrap();
            assert_eq!(plan.current(), *current);
            (plan.changes_values(), plan.changes_ttl())
        };
        assert_eq!(changes(&record(&["192.0.2.1"], 60)), (false, false));
        assert_eq!(changes(&record(&["192.0.2.1"], 300)), (false, true));
        assert_eq!(changes(&record(&["192.0.2.9"], 60)), (true, false));
        assert_eq!(changes(&record(&["192.0.2.9"], 300)), (true, true));
        assert_eq!(changes(&Record::default()), (true, false), "a new record has no TTL to change");
    }

    #[test]
    fn provider_notes_appear_in_the_description() {
        let wanted = wanted(&["192.0.2.1"], &["192.0.2.1"]);
        let mut plan = wanted.plan(Family::A, &record(&["192.0.2.1"], 60), 60).unwrap();
        plan.note("no longer proxied".to_string());
        assert_eq!(plan.to_string(), "A: 192.0.2.1 (no longer proxied)");
    }

    #[test]
    fn a_family_that_was_never_claimed_is_not_touched() {
        let wanted = wanted(&["192.0.2.1"], &["192.0.2.1"]);
        assert_eq!(wanted.plan(Family::Aaaa, &record(&["2001:db8::1"], 300), 60), None);
        assert_eq!(wanted.plan(Family::Aaaa, &Record::default(), 60), None);
    }

    #[test]
    fn a_family_with_nothing_left_to_publish_loses_our_values_only() {
        let wanted = wanted(&["192.0.2.1"], &["192.0.2.1", "2001:db8::1"]);
        let words = "AAAA: none (removed 2001:db8::1)".to_string();
        let gone = (Change::Delete, BTreeSet::new(), words);
        assert_eq!(planned(&wanted, Family::Aaaa, &record(&["2001:db8::1"], 60)), gone);

        let words = "AAAA: none (removed 2001:db8::1; kept foreign 2001:db8::9)".to_string();
        let shared = record(&["2001:db8::1", "2001:db8::9"], 300);
        let kept = (Change::Replace, addresses(&["2001:db8::9"]), words);
        assert_eq!(planned(&wanted, Family::Aaaa, &shared), kept);
        assert_eq!(wanted.plan(Family::Aaaa, &shared, 60).unwrap().ttl, 300, "a foreign record keeps its TTL");

        let words = "AAAA: none (unchanged; kept foreign 2001:db8::9)".to_string();
        let foreign = record(&["2001:db8::9"], 300);
        assert_eq!(planned(&wanted, Family::Aaaa, &foreign), (Change::None, foreign.values.clone(), words));
        let absent = (Change::None, BTreeSet::new(), "AAAA: none (unchanged)".to_string());
        assert_eq!(planned(&wanted, Family::Aaaa, &Record::default()), absent);
    }

    #[test]
    fn addresses_are_compared_by_value() {
        let wanted = wanted(&["2001:db8::1"], &["2001:DB8:0:0::2"]);
        let current = record(&["2001:0db8:0000::0001", "2001:db8::2"], 60);
        let words = "AAAA: 2001:db8::1 (removed 2001:db8::2)".to_string();
        assert_eq!(planned(&wanted, Family::Aaaa, &current), (Change::Replace, addresses(&["2001:db8::1"]), words));
    }

    #[test]
    fn endpoint_set_is_parsed_and_validated() {
        let endpoint = |address: &str| Endpoint {
            member: "web1".to_string(),
            address: address.to_string(),
            port: 80,
            attributes: Vec::new(),
        };
        let attribute = |key: &str, value: &str| (key.to_string(), value.to_string());
        let mut set = EndpointSet {
            revision: "r".to_string(),
            endpoints: vec![endpoint("192.0.2.1"), endpoint("2001:db8::1")],
            attributes: vec![
                attribute("claimed", "192.0.2.1"),
                attribute("claimed", "192.0.2.2"),
                attribute("new", "?"),
            ],
        };
        let expected = wanted(&["192.0.2.1", "2001:db8::1"], &["192.0.2.1", "192.0.2.2"]);
        assert_eq!(Wanted::from_endpoints(&set).unwrap(), expected);

        set.endpoints.push(endpoint("[2001:db8::1]:80"));
        let Err(Failure::Permanent(reason)) = Wanted::from_endpoints(&set) else { panic!("taken") };
        assert_eq!(reason, "the endpoint `[2001:db8::1]:80` is not an IP address");

        set.endpoints.clear();
        assert!(matches!(Wanted::from_endpoints(&set), Err(Failure::Retry(_))), "an empty set is never published");
    }

    #[test]
    fn a_value_of_the_wrong_family_is_refused() {
        assert_eq!(Family::A.parse("192.0.2.1").unwrap(), addresses(&["192.0.2.1"]).pop_first().unwrap());
        for (family, value) in [(Family::A, "2001:db8::1"), (Family::Aaaa, "192.0.2.1"), (Family::A, "192.0.2.01")] {
            let Err(Failure::Permanent(reason)) = family.parse(value) else { panic!("{value} taken") };
            assert_eq!(
                reason,
                format!("`{value}` is not a valid address for type {}: fix the record first", family.name())
            );
        }
    }
}
