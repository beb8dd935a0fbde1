//! Support for providers that store record sets: for each name and type, a TTL and a list of values that are written
//! together. [`zone`](crate::zone) uses it for each name.
//!
//! It finds the sets in a provider's listing and selects those to write; `record` computes their values. It sends
//! nothing.

use std::ops::RangeInclusive;

use crate::http::Failed;
use crate::record::{Change, Family, Plan, Record, Wanted, beside_alias};
use crate::write::{Extent, Step, plan, write};
use crate::{Failure, Outcome, cluster, config, name};

/// The name to maintain, and its wanted state.
#[derive(Clone, Debug)]
pub struct Target {
    /// The zone, [canonical](name::canonical).
    pub zone: String,
    /// The full name in it, canonical too.
    pub record: String,
    /// The TTL in seconds.
    pub ttl: u32,
    /// The application's addresses.
    pub wanted: Wanted,
}

/// The current A and AAAA records of a name.
#[derive(Clone, Debug, Default)]
pub struct Found([Record; 2]);

/// The result of a comparison.
#[derive(Clone, Debug)]
pub struct Update {
    /// The sets that differ.
    pub changes: Vec<Plan>,
    /// For the event log.
    pub text: String,
}

impl Target {
    /// Reads `zone`, `record` and `ttl` from the config, and the addresses of `app`. `ttl` is the default, and `ttls`
    /// the range that the provider [usually accepts](config::ttl).
    pub fn configured(app: &str, ttl: u32, ttls: RangeInclusive<u32>) -> Result<Self, Failure> {
        let (zone, record) = name::configured()?;
        let ttl = config::ttl(ttl, ttls)?;
        Ok(Self { zone, record, ttl, wanted: cluster::wanted(app)? })
    }

    /// Parses this name's sets as `provider` lists them: type, TTL and values. Other types are ignored, except for a
    /// CNAME, which is an error.
    pub fn find<'a, V: IntoIterator<Item = &'a str>>(
        &self,
        provider: &str,
        sets: impl IntoIterator<Item = (&'a str, u32, V)>,
    ) -> Result<Found, Failure> {
        let mut found = Found::default();
        for (kind, ttl, values) in sets {
            let mut values = values.into_iter();
            if kind == "CNAME" {
                return Err(beside_alias(self.label(), values.next().unwrap_or_default(), provider));
            }
            let Some(family) = Family::ALL.into_iter().find(|family| family.name() == kind) else { continue };
            let values = values.map(|value| family.parse(value)).collect::<Result<_, _>>()?;
            found.0[family as usize] = Record { values, ttl };
        }
        Ok(found)
    }

    /// Compares the current records with the wanted ones.
    pub fn compare(&self, found: &Found) -> Update {
        self.compare_for(Extent::Whole, found)
    }

    /// Compares the current records with the wanted ones, and calls `send` to apply the changes, or as many as
    /// `provider` [accepts](write). The outcome has the [DNS attributes](Outcome::with_dns_record).
    pub fn write(
        &self,
        provider: &str,
        found: &Found,
        mut send: impl FnMut(&[Plan]) -> Result<(), Failed>,
    ) -> Result<Outcome, Failure> {
        let mut ttl = 0;
        let step = |extent| Ok(self.step(found, extent));
        let outcome = write(provider, step, |changes: &Vec<Plan>| {
            send(changes)?;
            ttl = changes.iter().map(|plan| plan.ttl).fold(ttl, u32::max);
            Ok(())
        })?;
        Ok(self.report(found, outcome).with_dns_ttl(ttl))
    }

    pub(crate) fn step(&self, found: &Found, extent: Extent) -> Step<Vec<Plan>> {
        let Update { changes, text } = self.compare_for(extent, found);
        Step { change: (!changes.is_empty()).then_some(changes), text }
    }

    /// Adds the DNS attributes of what was `found`.
    pub(crate) fn report(&self, found: &Found, outcome: Outcome) -> Outcome {
        let used = Family::ALL.into_iter().filter(|family| self.wanted.concerns(*family));
        let ttl = used.map(|family| found.0[family as usize].ttl).fold(0, u32::max);
        let values = found.0.iter().flat_map(|record| record.values.iter().copied());
        outcome.with_dns_record(&self.record, self.wanted.foreign(values)).with_dns_ttl(ttl)
    }

    fn compare_for(&self, extent: Extent, Found([a, aaaa]): &Found) -> Update {
        let plan = |family| {
            let (current, other) = if family == Family::A { (a, aaaa) } else { (aaaa, a) };
            plan(&self.wanted, extent, family, current, other, self.ttl)
        };
        let plans: Vec<Plan> = Family::ALL.into_iter().filter_map(plan).collect();
        let words: Vec<String> = plans.iter().map(Plan::to_string).collect();
        let text = format!("{} {}", self.label(), words.join(", "));
        Update { changes: plans.into_iter().filter(|plan| plan.change != Change::None).collect(), text }
    }

    /// The name without the final dot.
    pub fn label(&self) -> &str {
        self.record.trim_end_matches('.')
    }

    /// The name relative to the zone; empty for the apex.
    pub fn relative(&self) -> &str {
        name::below(&self.zone, &self.record)
    }

    /// The name relative to the zone; `@` for the apex.
    pub fn relative_or_at(&self) -> &str {
        Some(self.relative()).filter(|name| !name.is_empty()).unwrap_or("@")
    }

    /// Whether `relative` is this name in either relative form, in any case.
    pub fn is_named(&self, relative: &str) -> bool {
        [self.relative(), self.relative_or_at()].iter().any(|name| name.eq_ignore_ascii_case(relative))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn target(published: &[&str], claimed: &[&str]) -> Target {
        let addresses = |texts: &[&str]| texts.iter().map(|text| text.parse().unwrap()).collect();
        let wanted = Wanted::new(addresses(published), addresses(claimed));
        Target { zone: "example.org.".to_string(), record: "www.example.org.".to_string(), ttl: 60, wanted }
    }

    #[test]
    fn only_differing_sets_are_written_but_all_are_described() {
        let target = target(&["192.0.2.1", "2001:db8::1"], &["192.0.2.2"]);
        let sets = [
            ("TXT", 300, vec!["\"192.0.2.9\""]),
            ("A", 60, vec!["192.0.2.1", "192.0.2.2"]),
            ("AAAA", 60, vec!["2001:DB8:0::1"]),
        ];
        let update = target.compare(&target.find("Somebody", sets).unwrap());
        assert_eq!(update.text, "www.example.org A: 192.0.2.1 (removed 192.0.2.2), AAAA: 2001:db8::1 (unchanged)");
        let changes: Vec<_> = update.changes.iter().map(|plan| (plan.family, plan.change)).collect();
        assert_eq!(changes, [(Family::A, Change::Replace)]);
    }

    #[test]
    fn missing_sets_are_created() {
        let target = target(&["192.0.2.1"], &[]);
        let update = target.compare(&Found::default());
        assert_eq!(update.text, "www.example.org A: 192.0.2.1 (added 192.0.2.1)");
        assert_eq!(update.changes.len(), 1);
    }

    #[test]
    fn cname_and_invalid_address_are_refused() {
        let target = target(&["192.0.2.1"], &[]);
        for (kind, value, reason) in [
            (
                "CNAME",
                "site.example.net.",
                "`www.example.org` is a CNAME for `site.example.net.`, so it cannot have addresses: publish its \
                 target instead, or replace it at Somebody in one step",
            ),
            ("A", "nonsense", "`nonsense` is not a valid address for type A: fix the record first"),
        ] {
            let Err(Failure::Permanent(found)) = target.find("Somebody", [(kind, 60, [value])]) else {
                panic!("{kind}")
            };
            assert_eq!(found, reason);
        }
    }
}
