//! Writes a change of a DNS record, or as much of it as the provider accepts.
//!
//! A provider may refuse a setting, such as a TTL that the account's plan does not allow, or one of the two records. A
//! dead address must still be removed, so a refused change is retried in smaller steps: only the addresses, then each
//! record separately, then only the removal of dead addresses. The outcome says what was refused. The handler computes
//! the change for each [`Extent`].

use std::net::IpAddr;

use crate::http::Failed;
use crate::record::{Family, Plan, Record, Wanted};
use crate::{Failure, Outcome, log};

/// The contract's limit for `dns-warning`, in bytes.
const MAX_WARNING: usize = 200;

/// How much of a change is sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Extent {
    /// The addresses, the TTL and all other settings of the config.
    Whole,
    /// Only the addresses. The TTL and other settings keep their current values.
    Addresses,
    /// The addresses of one record, which is created if it is missing.
    Alone(Family),
    /// Only the removal of dead addresses from one record, provided that a healthy address remains.
    Removal(Family),
}

/// The change for one extent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Step<C> {
    /// The change to send, or `None` if the record is already correct.
    pub change: Option<C>,
    /// For the event log.
    pub text: String,
}

impl Outcome {
    /// Adds the `seconds` that the name servers may need to serve an accepted change to every TTL reported so far. Call
    /// it last, and also if nothing changed, because another server may just have written the record.
    pub fn with_propagation_delay(mut self, seconds: u32) -> Self {
        for (_, value) in self.attributes.iter_mut().filter(|(key, _)| key == "dns-ttl") {
            if let Ok(ttl) = value.parse::<u32>() {
                *value = ttl.saturating_add(seconds).to_string();
            }
        }
        self
    }
}

/// Details of the record that [`Outcome::with_dns_record`] named last.
impl Outcome {
    /// Reports that resolvers may hold the record for `seconds`. Pass the TTL that was read and the one that was written:
    /// the largest counts.
    pub fn with_dns_ttl(mut self, seconds: u32) -> Self {
        // It directly follows its record, because the host reads only the first attributes.
        let place = self.attributes.iter().rposition(|(key, _)| key == "dns-record").map_or(0, |record| record + 1);
        match self.attributes.get_mut(place).filter(|(key, _)| key == "dns-ttl") {
            Some((_, value)) => *value = seconds.max(value.parse().unwrap_or_default()).to_string(),
            None => self.attributes.insert(place, ("dns-ttl".to_string(), seconds.to_string())),
        }
        self
    }

    /// Reports published addresses that the record lacks because the zone's operator has disabled them.
    pub fn with_dns_missing(mut self, addresses: impl IntoIterator<Item = IpAddr>) -> Self {
        self.attributes.extend(addresses.into_iter().map(|address| ("dns-missing".to_string(), address.to_string())));
        self
    }

    /// Reports that visitors of the record `name` get the addresses of the provider's proxy, and not those in the record.
    pub fn with_dns_proxied(mut self, name: &str) -> Self {
        self.attributes.push(("dns-proxied".to_string(), name.trim_end_matches('.').to_string()));
        self
    }

    /// Reports that `name` has a record of type `kind` whose addresses the handler can neither read nor remove, such as an alias.
    pub fn with_dns_foreign_record(mut self, name: &str, kind: &str) -> Self {
        self.attributes.push(("dns-foreign-record".to_string(), format!("{} {kind}", name.trim_end_matches('.'))));
        self
    }

    /// Reports a lasting problem of the zone, in one line with its remedy. Repeat it in every run until it is fixed.
    /// The text is cut to 200 bytes, so a provider's own words belong at its end.
    pub fn with_dns_warning(mut self, text: &str) -> Self {
        let mut line = text.replace(char::is_control, " ");
        if line.len() > MAX_WARNING {
            let end = (0..=MAX_WARNING - '…'.len_utf8()).rfind(|end| line.is_char_boundary(*end));
            line.replace_range(end.unwrap_or_default().., "…");
        }
        self.attributes.push(("dns-warning".to_string(), line));
        self
    }
}

/// Sends the whole change that `step` computes. If `provider` refuses it permanently, falls back to the next extent.
/// The run succeeds if all healthy addresses end up in the record. Add [`Outcome::with_dns_record`] to the result.
pub fn write<C: PartialEq>(
    provider: &str,
    step: impl Fn(Extent) -> Result<Step<C>, Failure>,
    send: impl FnMut(&C) -> Result<(), Failed>,
) -> Result<Outcome, Failure> {
    let (mut outcome, refusal) = written(step, send)?;
    if let Some(refusal) = refusal {
        let note = format!("{provider} refuses the ttl or another setting, which keeps its old value: {refusal}");
        log::warn(&note);
        outcome.text += &format!("; {note}");
    }
    Ok(outcome)
}

/// The outcome, and the provider's reason if it refused the settings.
fn written<C: PartialEq>(
    step: impl Fn(Extent) -> Result<Step<C>, Failure>,
    mut send: impl FnMut(&C) -> Result<(), Failed>,
) -> Result<(Outcome, Option<String>), Failure> {
    let Step { change, text } = step(Extent::Whole)?;
    let Some(whole) = change else { return Ok((Outcome::unchanged(text), None)) };
    let Some(detail) = refusal(send(&whole))? else { return Ok((Outcome::changed(text), None)) };

    let Step { change, text } = step(Extent::Addresses)?;
    if change.is_none() {
        return Ok((Outcome::unchanged(text), Some(detail)));
    }
    let (mut refused, mut reason) = (vec![whole], detail.clone());
    let mut is_accepted = |change: Option<C>| {
        // An identical change would be refused again.
        let Some(change) = change.filter(|change| !refused.contains(change)) else { return Ok(false) };
        let Some(refusal) = refusal(send(&change))? else { return Ok(true) };
        reason = refusal;
        refused.push(change);
        Ok::<_, Failure>(false)
    };
    if is_accepted(change)? {
        return Ok((Outcome::changed(text), Some(detail)));
    }

    let (mut written, mut removed_dead) = (Vec::new(), false);
    for family in Family::ALL {
        if is_accepted(step(Extent::Alone(family))?.change)? {
            written.push(family);
        } else {
            removed_dead |= is_accepted(step(Extent::Removal(family))?.change)?;
        }
    }
    // If only one record needed a change, that change was already refused. So a written record implies a second one.
    let note = match (written.as_slice(), removed_dead) {
        ([], false) => String::new(),
        ([], true) => "; dead addresses were removed, but a healthy one is missing".to_string(),
        ([one], _) => {
            let (one, other) = (one.name(), one.other().name());
            let rest = if removed_dead { "only lost its dead addresses" } else { "stays as it was" };
            format!("; the {one} record was written, the {other} record {rest}")
        }
        _ => return Ok((Outcome::changed(text), Some(detail))),
    };
    Err(Failure::Permanent(reason + &note))
}

/// The server's reason if it refused this request permanently. Any other failure ends the run.
fn refusal(sent: Result<(), Failed>) -> Result<Option<String>, Failure> {
    match sent {
        Ok(()) => Ok(None),
        Err(Failed { kind, failure: Failure::Permanent(reason) }) if kind == "status" => Ok(Some(reason)),
        Err(failed) => Err(failed.into()),
    }
}

/// Like [`Wanted::plan`], but limited to `extent`. `other` is the record of the other family: a record created with
/// [`Extent::Addresses`] copies its TTL.
pub fn plan(
    wanted: &Wanted,
    extent: Extent,
    family: Family,
    current: &Record,
    other: &Record,
    ttl: u32,
) -> Option<Plan> {
    let existing = [current, other].into_iter().find(|record| !record.values.is_empty());
    let existing_ttl = existing.map_or(ttl, |record| record.ttl);
    let published = wanted.published(family);
    match extent {
        Extent::Whole => wanted.plan(family, current, ttl),
        Extent::Addresses => wanted.plan(family, current, existing_ttl),
        Extent::Alone(only) | Extent::Removal(only) if only != family => None,
        // With nothing to publish in this family, the only possible change is a removal.
        Extent::Alone(_) if !published.is_empty() => wanted.plan(family, current, existing_ttl),
        Extent::Alone(_) | Extent::Removal(_) => {
            let missing = &published - &current.values;
            // The name must keep a healthy address, and so must each family that has one.
            let is_up =
                |record: &Record| Family::ALL.iter().any(|it| !wanted.published(*it).is_disjoint(&record.values));
            let stays = (published.is_empty() || missing != published) && (is_up(current) || is_up(other));
            wanted.without(&missing).plan(family, current, existing_ttl).filter(|_| stays)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::record::Change;

    fn failed(kind: &str, failure: Failure) -> Failed {
        Failed { kind: kind.to_string(), failure }
    }

    fn refused() -> Failed {
        failed("status", Failure::Permanent("status 400: no".to_string()))
    }

    /// How a run ended: whether it changed something, the last extent of both records, and what was refused.
    type End = Result<(bool, &'static str, Option<&'static str>), &'static str>;

    #[test]
    fn refused_change_falls_back_to_smaller_extents() {
        const NO: &str = "status 400: no";
        const REMOVED: &str = "status 400: no; dead addresses were removed, but a healthy one is missing";
        const A_ALONE: &str = "status 400: no; the A record was written, the AAAA record stays as it was";
        const A_AND_REMOVED: &str =
            "status 400: no; the A record was written, the AAAA record only lost its dead addresses";
        const AAAA_ALONE: &str = "status 400: no; the AAAA record was written, the A record stays as it was";
        // Each letter is a change and a space is none, in the order: whole, addresses, A alone, A removal, AAAA alone,
        // AAAA removal. The other columns are the accepted changes, the expected end, and the changes sent.
        let cases: [(&str, &str, End, &str); 14] = [
            ("      ", "", Ok((false, "Whole", None)), ""),
            ("ab    ", "a", Ok((true, "Whole", None)), "a"),
            ("ab    ", "b", Ok((true, "Addresses", Some(NO))), "ab"),
            ("a     ", "", Ok((false, "Addresses", Some(NO))), "a"),
            // One record changes.
            ("aaa   ", "", Err(NO), "a"),
            ("aaaa  ", "", Err(NO), "a"),
            ("abbb  ", "", Err(NO), "ab"),
            ("abbc  ", "c", Err(REMOVED), "abc"),
            // Both records change.
            ("abcdef", "", Err(NO), "abcdef"),
            ("abcdef", "c", Err(A_ALONE), "abcef"),
            ("abcdef", "cf", Err(A_AND_REMOVED), "abcef"),
            ("abcdef", "e", Err(AAAA_ALONE), "abcde"),
            ("abcdef", "df", Err(REMOVED), "abcdef"),
            ("abcdef", "ce", Ok((true, "Addresses", Some(NO))), "abce"),
        ];
        for (steps, taken, expected, requests) in cases {
            let step = |extent| {
                let place = match extent {
                    Extent::Whole => 0,
                    Extent::Addresses => 1,
                    Extent::Alone(family) => 2 + 2 * family as usize,
                    Extent::Removal(family) => 3 + 2 * family as usize,
                };
                let change = steps.chars().nth(place).filter(|change| *change != ' ');
                Ok(Step { change, text: format!("{extent:?}") })
            };
            let mut sent = String::new();
            let end = written(step, |change| {
                sent.push(*change);
                if taken.contains(*change) { Ok(()) } else { Err(refused()) }
            });
            match (end, expected) {
                (Ok((outcome, refusal)), Ok((changed, text, refused))) => {
                    assert_eq!((outcome.changed, outcome.text.as_str()), (changed, text), "{steps}, {taken}");
                    assert_eq!(refusal.as_deref(), refused, "{steps}, {taken}");
                }
                (Err(Failure::Permanent(reason)), Err(expected)) => assert_eq!(reason, expected, "{steps}, {taken}"),
                (end, _) => panic!("{steps}, {taken}: {end:?}"),
            }
            assert_eq!(sent, requests, "{steps}, {taken}");
        }
    }

    #[test]
    fn each_record_is_followed_by_its_largest_ttl() {
        let outcome = Outcome::changed("").with_dns_record("a.example.", ["192.0.2.9".parse().unwrap()]);
        let outcome = outcome.with_dns_ttl(60).with_dns_ttl(300).with_dns_ttl(30);
        let outcome = outcome.with_dns_record("b.example.", []).with_dns_ttl(5);
        let found: Vec<_> = outcome.attributes.iter().map(|(key, value)| format!("{key}={value}")).collect();
        assert_eq!(
            found.join(" "),
            "dns-record=a.example dns-ttl=300 dns-foreign=192.0.2.9 dns-record=b.example dns-ttl=5"
        );
    }

    #[test]
    fn warning_is_one_line_of_at_most_200_bytes() {
        let warning = |text: &str| Outcome::changed("").with_dns_warning(text).attributes.remove(0).1;
        assert_eq!(warning("two\nlines"), "two lines");
        assert_eq!(warning(&"ä".repeat(100)), "ä".repeat(100));
        assert_eq!(warning(&"ä".repeat(101)), "ä".repeat(98) + "…");
    }

    #[test]
    fn other_failures_end_the_run() {
        for (kind, failure) in
            [("status", Failure::Retry("busy".to_string())), ("denied", Failure::Permanent("no grant".to_string()))]
        {
            let step = |_| Ok(Step { change: Some(1), text: String::new() });
            let mut sent = 0;
            let end = written(step, |_| {
                sent += 1;
                Err(failed(kind, failure.clone()))
            });
            assert!(end.is_err() && sent == 1, "{kind}");
        }
    }

    #[test]
    fn each_extent_writes_less() {
        let addresses = |texts: &[&str]| texts.iter().map(|text| text.parse().unwrap()).collect();
        let wanted = Wanted::new(addresses(&["192.0.2.1", "192.0.2.2"]), addresses(&["192.0.2.9", "2001:db8::9"]));
        let record = |values: &[&str], ttl| Record { values: addresses(values), ttl };
        let none = Record::default();
        let planned = |extent, family, current: &Record, other: &Record| {
            plan(&wanted, extent, family, current, other, 30).map(|plan| (plan.change, plan.values, plan.ttl))
        };
        let current = record(&["192.0.2.1", "192.0.2.9"], 60);
        let all = addresses(&["192.0.2.1", "192.0.2.2"]);
        for (extent, expected) in [
            (Extent::Whole, (Change::Replace, all, 30)),
            (Extent::Addresses, (Change::Replace, addresses(&["192.0.2.1", "192.0.2.2"]), 60)),
            (Extent::Alone(Family::A), (Change::Replace, addresses(&["192.0.2.1", "192.0.2.2"]), 60)),
            (Extent::Removal(Family::A), (Change::Replace, addresses(&["192.0.2.1"]), 60)),
        ] {
            assert_eq!(planned(extent, Family::A, &current, &none), Some(expected), "{extent:?}");
        }
        let dead = record(&["192.0.2.9"], 60);
        assert_eq!(
            planned(Extent::Removal(Family::A), Family::A, &dead, &none),
            None,
            "the record would lose its last address"
        );
        let made = planned(Extent::Addresses, Family::A, &none, &record(&["2001:db8::9"], 300)).unwrap();
        assert_eq!(made.2, 300, "a new record copies the other record's TTL");
        assert_eq!(planned(Extent::Addresses, Family::A, &none, &none).unwrap().2, 30, "there is no other");
        let old = record(&["2001:db8::9"], 300);
        assert_eq!(
            planned(Extent::Removal(Family::Aaaa), Family::Aaaa, &old, &dead),
            None,
            "the name would lose its last address"
        );
        assert_eq!(
            planned(Extent::Alone(Family::Aaaa), Family::Aaaa, &old, &dead),
            None,
            "the name would lose its last address"
        );
        let first = planned(Extent::Alone(Family::A), Family::A, &none, &none).unwrap();
        assert_eq!((first.0, first.2), (Change::Replace, 30), "a new name gets the record that may be written");
        assert_eq!(planned(Extent::Alone(Family::Aaaa), Family::A, &current, &old), None, "the other record alone");
        let gone = planned(Extent::Removal(Family::Aaaa), Family::Aaaa, &old, &current).unwrap();
        assert_eq!(gone.0, Change::Delete, "a family without addresses is deleted");
    }
}
