//! Writes a change of a DNS record, or as much of it as the provider takes.
//!
//! A provider may refuse a detail, such as a time to live that its plan does not have, or one of the two records. That
//! must not keep a dead address in the name. So a refused change is sent again with less in it: first the addresses
//! alone, then those of each record by itself, then only the removal of dead ones from a record that is still refused.
//! The run says what was refused. Decides nothing about records: the handler computes what each [`Extent`] takes.

use crate::http::Failed;
use crate::record::{Family, Plan, Record, Wanted};
use crate::{Failure, Outcome, log};

/// How much of a change is sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Extent {
    /// The addresses, the time to live, and all other details of the config.
    Whole,
    /// The addresses. The time to live and other details stay as they are at the provider.
    Addresses,
    /// The addresses of one record, also of a new one.
    Alone(Family),
    /// The removal of dead addresses from one record, as long as one that is up stays.
    Removal(Family),
}

/// What one extent takes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Step<C> {
    /// What is to be sent; nothing if all of it is so already.
    pub change: Option<C>,
    /// For the event log.
    pub text: String,
}

/// Sends the whole change that `step` computes. If `provider` refuses it for good, sends what is left of it with the next
/// extent. The run has worked if all addresses are in the record; it has failed if one that is up is missing.
pub fn write<C: PartialEq>(
    provider: &str,
    step: impl Fn(Extent) -> Result<Step<C>, Failure>,
    send: impl FnMut(&C) -> Result<(), Failed>,
) -> Result<Outcome, Failure> {
    let (mut outcome, refusal) = written(step, send)?;
    if let Some(refusal) = refusal {
        let note =
            format!("{provider} refuses the ttl or another detail of the config, which stays as it was: {refusal}");
        log::warn(&note);
        outcome.text += &format!("; {note}");
    }
    Ok(outcome)
}

/// What became of it, and why the details were refused, if they were.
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
    let mut is_taken = |change: Option<C>| {
        // The same again would be refused again.
        let Some(change) = change.filter(|change| !refused.contains(change)) else { return Ok(false) };
        let Some(refusal) = refusal(send(&change))? else { return Ok(true) };
        reason = refusal;
        refused.push(change);
        Ok::<_, Failure>(false)
    };
    if is_taken(change)? {
        return Ok((Outcome::changed(text), Some(detail)));
    }

    let (mut written, mut is_rid_of_dead) = (Vec::new(), false);
    for family in Family::ALL {
        if is_taken(step(Extent::Alone(family))?.change)? {
            written.push(family);
        } else {
            is_rid_of_dead |= is_taken(step(Extent::Removal(family))?.change)?;
        }
    }
    // If only one record had to change, its change has been refused before: one that was written is not the only one.
    let note = match (written.as_slice(), is_rid_of_dead) {
        ([], false) => String::new(),
        ([], true) => "; dead addresses were removed, and nothing was added".to_string(),
        ([one], _) => {
            let (one, other) = (one.name(), one.other().name());
            let rest = if is_rid_of_dead { "only lost its dead addresses" } else { "stays as it was" };
            format!("; the {one} record was written, the {other} record {rest}")
        }
        _ => return Ok((Outcome::changed(text), Some(detail))),
    };
    Err(Failure::Permanent(reason + &note))
}

/// Why the server refuses this very request for good, if it does. Any other failure is the run's.
fn refusal(sent: Result<(), Failed>) -> Result<Option<String>, Failure> {
    match sent {
        Ok(()) => Ok(None),
        Err(Failed { kind, failure: Failure::Permanent(reason) }) if kind == "status" => Ok(Some(reason)),
        Err(failed) => Err(failed.into()),
    }
}

/// What becomes of the record of one family: as [`Wanted::plan`], for as much of the change as `extent` has. `other` is
/// the record of the other family: a record that is made with [`Extent::Addresses`] gets its time to live.
pub fn plan(
    wanted: &Wanted,
    extent: Extent,
    family: Family,
    current: &Record,
    other: &Record,
    ttl: u32,
) -> Option<Plan> {
    let standing = [current, other].into_iter().find(|record| !record.values.is_empty());
    let standing_ttl = standing.map_or(ttl, |record| record.ttl);
    let published = wanted.published(family);
    match extent {
        Extent::Whole => wanted.plan(family, current, ttl),
        Extent::Addresses => wanted.plan(family, current, standing_ttl),
        Extent::Alone(only) | Extent::Removal(only) if only != family => None,
        // With nothing to publish in it, all that can change is that dead addresses go.
        Extent::Alone(_) if !published.is_empty() => wanted.plan(family, current, standing_ttl),
        Extent::Alone(_) | Extent::Removal(_) => {
            let missing = &published - &current.values;
            // The name keeps an address that is up, and so does each family that has one.
            let is_up =
                |record: &Record| Family::ALL.iter().any(|it| !wanted.published(*it).is_disjoint(&record.values));
            let stays = (published.is_empty() || missing != published) && (is_up(current) || is_up(other));
            wanted.without(&missing).plan(family, current, standing_ttl).filter(|_| stays)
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
    fn what_the_provider_refuses_is_left_out() {
        const NO: &str = "status 400: no";
        const REMOVED: &str = "status 400: no; dead addresses were removed, and nothing was added";
        const A_ALONE: &str = "status 400: no; the A record was written, the AAAA record stays as it was";
        const A_AND_REMOVED: &str =
            "status 400: no; the A record was written, the AAAA record only lost its dead addresses";
        const AAAA_ALONE: &str = "status 400: no; the AAAA record was written, the A record stays as it was";
        // Each change is a letter, a space is none: whole, addresses, then for A and for AAAA alone and removal. Beside
        // them are the changes that the provider takes, how the run ends, and the changes that are sent.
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
            // Both do.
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
        assert_eq!(made.2, 300, "a new record is like the one beside it");
        assert_eq!(planned(Extent::Addresses, Family::A, &none, &none).unwrap().2, 30, "there is no other");
        let old = record(&["2001:db8::9"], 300);
        assert_eq!(
            planned(Extent::Removal(Family::Aaaa), Family::Aaaa, &old, &dead),
            None,
            "the name would lose its last address"
        );
        assert_eq!(planned(Extent::Alone(Family::Aaaa), Family::Aaaa, &old, &dead), None, "so it would here");
        let first = planned(Extent::Alone(Family::A), Family::A, &none, &none).unwrap();
        assert_eq!((first.0, first.2), (Change::Replace, 30), "a new name gets the record that may be written");
        assert_eq!(planned(Extent::Alone(Family::Aaaa), Family::A, &current, &old), None, "the other record alone");
        let gone = planned(Extent::Removal(Family::Aaaa), Family::Aaaa, &old, &current).unwrap();
        assert_eq!(gone.0, Change::Delete, "a family that nobody has any more goes");
    }
}
