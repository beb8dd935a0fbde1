//! The addresses of a name at a provider that keeps record sets: for each name and type a time to live and a list of
//! values, written as a whole.
//!
//! Finds the sets in what a provider lists, and says which of them are to be written; what one shall hold is computed by
//! `record`. Sends nothing. For the handlers of Hetzner, deSEC and Route 53.

use std::ops::RangeInclusive;

use crate::http::Failed;
use crate::record::{Change, Family, Plan, Record, Wanted, beside_alias};
use crate::write::{Extent, Step, plan, write};
use crate::{Failure, Outcome, cluster, config, name};

/// The name whose records are kept, and what they shall be.
#[derive(Clone, Debug)]
pub struct Target {
    /// The zone, [canonical](name::canonical).
    pub zone: String,
    /// The full name in it, canonical too.
    pub record: String,
    /// How long resolvers may keep the records, in seconds.
    pub ttl: u32,
    /// What is published.
    pub wanted: Wanted,
}

/// The A and AAAA records of a name as they stand.
#[derive(Clone, Debug, Default)]
pub struct Found([Record; 2]);

/// What is to be written, if anything, and what is published with it.
#[derive(Clone, Debug)]
pub struct Update {
    /// The sets that differ.
    pub changes: Vec<Plan>,
    /// For the event log.
    pub text: String,
}

impl Target {
    /// Takes it from `zone`, `record` and `ttl` of the config, and from what is wanted of `app`. `ttl` is what holds
    /// without one, `ttls` what the provider [usually takes](config::ttl).
    pub fn configured(app: &str, ttl: u32, ttls: RangeInclusive<u32>) -> Result<Self, Failure> {
        let (zone, record) = name::in_zone(&config::required("zone")?, &config::required("record")?)?;
        let ttl = config::ttl(ttl, ttls)?;
        Ok(Self { zone, record, ttl, wanted: cluster::wanted(app)? })
    }

    /// Reads the sets of this name as `provider` lists them: type, time to live and values of each. Types without
    /// addresses are left aside, but for a CNAME, which excludes every address.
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

    /// Compares what stands with what is wanted.
    pub fn compare(&self, found: &Found) -> Update {
        self.compare_for(Extent::Whole, found)
    }

    /// Compares what stands with what is wanted, and has `send` carry out the changes: all of them, or as much as
    /// `provider` [takes](write).
    pub fn write(
        &self,
        provider: &str,
        found: &Found,
        mut send: impl FnMut(&[Plan]) -> Result<(), Failed>,
    ) -> Result<Outcome, Failure> {
        let step = |extent| {
            let Update { changes, text } = self.compare_for(extent, found);
            Ok(Step { change: (!changes.is_empty()).then_some(changes), text })
        };
        write(provider, step, |changes: &Vec<Plan>| send(changes))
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

    /// The name as people write it.
    pub fn label(&self) -> &str {
        self.record.trim_end_matches('.')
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
    fn the_sets_that_differ_are_to_be_written_and_all_are_told() {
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
    fn a_name_without_sets_gets_those_that_it_needs() {
        let target = target(&["192.0.2.1"], &[]);
        let update = target.compare(&Found::default());
        assert_eq!(update.text, "www.example.org A: 192.0.2.1 (added 192.0.2.1)");
        assert_eq!(update.changes.len(), 1);
    }

    #[test]
    fn what_excludes_an_address_or_is_none_is_refused() {
        let target = target(&["192.0.2.1"], &[]);
        for (kind, value, reason) in [
            (
                "CNAME",
                "site.example.net.",
                "`www.example.org` is a CNAME for `site.example.net.`, beside which no address can stand: delete it at \
                 Somebody first",
            ),
            ("A", "nonsense", "`nonsense` stands in a record of type A: mend that first"),
        ] {
            let Err(Failure::Permanent(found)) = target.find("Somebody", [(kind, 60, [value])]) else {
                panic!("{kind}")
            };
            assert_eq!(found, reason);
        }
    }
}
