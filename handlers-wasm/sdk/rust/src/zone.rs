//! Everything that DNS handlers share: the configured names, the order of writes, and the outcome of a run.
//!
//! A handler reads its [`Zone`], and calls the method that fits the provider's API:
//!
//! | the API | implement | call |
//! |---|---|---|
//! | replaces many record sets in one atomic request | [`RecordSets`] | [`Zone::write_sets`] |
//! | replaces one record set in each request | a closure | [`Zone::write_each_set`] |
//! | has one record with an id for each address | [`Records`] | [`Zone::write_records`] |
//! | takes atomic batches of any other form | [`Batches`] | [`Zone::write_batches`] |
//!
//! All of them keep foreign addresses, never leave a name without an address, fall back to smaller changes after a
//! [refusal](crate::write), and write the other names if one fails.

mod anchor;
mod api;
mod batches;
mod records;
mod sequence;
mod sets;

use std::ops::RangeInclusive;

pub use self::api::{Api, pages};
pub use self::batches::Batches;
pub use self::records::{Entry, Records};
pub use self::sequence::Sequence;
pub use self::sets::RecordSets;
use crate::http::{is_rate_limit, reason};
use crate::rrset::Target;
use crate::{Delay, Failure, Outcome, cluster, config, name};

/// The config keys that [`Zone::configured`] requires: kind, value and reason.
pub const WANTS: [(&str, &str, &str); 2] = [
    ("config", "zone", "The zone, such as example.org"),
    ("config", "record", "The name in it, such as www.example.org, or a list such as [\"@\", \"www\"]"),
];

/// A zone, and the names in it that the handler maintains.
#[derive(Clone, Debug)]
pub struct Zone {
    /// The zone's name, [canonical](name::canonical).
    pub name: String,
    /// One for each valid name in the config. Never empty.
    pub targets: Vec<Target>,
    /// Why the other names are invalid.
    invalid: Vec<Failure>,
    /// Which try of its event this run is.
    attempt: u32,
}

impl Zone {
    /// Reads `zone`, `record` and `ttl` from the config, and the addresses of `app`. `ttl` is the default, and `ttls`
    /// the range that the provider [usually accepts](config::ttl).
    pub fn configured(app: &str, ttl: u32, ttls: RangeInclusive<u32>) -> Result<Self, Failure> {
        let zone = name::canonical(&config::domain("zone")?);
        let (names, invalid) = parse_names(&zone, &config::domain("record")?)?;
        let (ttl, wanted) = (config::ttl(ttl, ttls)?, cluster::wanted(app)?);
        let target = |record| Target { zone: zone.clone(), record, ttl, wanted: wanted.clone() };
        Ok(Self { targets: names.into_iter().map(target).collect(), name: zone, invalid, attempt: 1 })
    }

    /// Sets the event's `attempt`. From the third on, [`write_records`](Self::write_records) adds and deletes records if an
    /// edit still gets a temporary error, such as status 500. Without this call, it only retries the edit.
    pub fn with_attempt(mut self, attempt: u32) -> Self {
        self.attempt = attempt;
        self
    }

    /// Replaces the configured TTL by the one that the provider would store. Without this, every run would rewrite a
    /// TTL that the provider rounds.
    pub fn round_ttl(mut self, round: impl Fn(u32) -> u32) -> Self {
        self.targets.iter_mut().for_each(|target| target.ttl = round(target.ttl));
        self
    }

    /// The zone's name without the final dot.
    pub fn label(&self) -> &str {
        self.name.trim_end_matches('.')
    }

    /// Calls `publish` for each name, and merges the results. The run fails if any name fails, but only a rate limit
    /// keeps the remaining names from being tried.
    pub fn each(&self, mut publish: impl FnMut(&Target) -> Result<Outcome, Failure>) -> Result<Outcome, Failure> {
        let (mut all, mut correct, mut failed) = (Outcome::unchanged(""), Vec::new(), Vec::new());
        for target in &self.targets {
            match publish(target) {
                Ok(Outcome { changed, text, attributes }) => {
                    all.changed |= changed;
                    all.text += if correct.is_empty() { "" } else { "; " };
                    all.text += &text;
                    all.attributes.extend(attributes);
                    correct.push(target.label());
                }
                Err(failure) if self.targets.len() + self.invalid.len() == 1 => return Err(failure),
                Err(failure) => {
                    let must_stop = is_rate_limit(&failure);
                    failed.push((Some(target.label()), failure));
                    if must_stop {
                        break;
                    }
                }
            }
        }
        failed.extend(self.invalid.iter().map(|failure| (None, failure.clone())));
        if failed.is_empty() { Ok(all) } else { Err(merge_failures(&failed, &correct)) }
    }
}

/// The valid names among `records`, each once, and the errors of the others. At least one name must be valid.
fn parse_names(zone: &str, records: &str) -> Result<(Vec<String>, Vec<Failure>), Failure> {
    if records.contains([',', ';']) {
        let names = records.split([',', ';', ' ']).filter(|name| !name.is_empty()).collect::<Vec<_>>().join("\", \"");
        return Err(config::invalid("record", format_args!("`{records}` is not a single name: write [\"{names}\"]")));
    }
    let (mut names, mut invalid) = (Vec::new(), Vec::new());
    for record in records.split_whitespace() {
        match name::in_zone(zone, record) {
            Ok((_, name)) if names.contains(&name) => {}
            Ok((_, name)) => names.push(name),
            Err(failure) => invalid.push(failure),
        }
    }
    if names.is_empty() {
        return Err(invalid.into_iter().next().unwrap_or_else(|| config::invalid("record", "has no name")));
    }
    Ok((names, invalid))
}

/// One failure with each reason once. It is retried if a retry may help any of the names.
fn merge_failures(failed: &[(Option<&str>, Failure)], correct: &[&str]) -> Failure {
    let mut parts = Vec::new();
    for (index, (_, failure)) in failed.iter().enumerate() {
        let is_same = |(_, other): &&(_, Failure)| reason(other) == reason(failure);
        if !failed[..index].iter().any(|earlier| is_same(&earlier)) {
            let names: Vec<_> = failed.iter().filter(is_same).filter_map(|(name, _)| *name).collect();
            let separator = if names.is_empty() { "" } else { ": " };
            parts.push(format!("{}{separator}{}", names.join(", "), reason(failure)));
        }
    }
    if !correct.is_empty() {
        parts.push(format!("up to date: {}", correct.join(", ")));
    }
    let reason = parts.join("; ");
    let delay = failed.iter().find_map(|(_, failure)| match failure {
        Failure::RetryAfter(delay) => Some(delay.milliseconds),
        _ => None,
    });
    match delay {
        Some(milliseconds) => Failure::RetryAfter(Delay { milliseconds, reason }),
        None if failed.iter().any(|(_, failure)| matches!(failure, Failure::Retry(_))) => Failure::Retry(reason),
        None => Failure::Permanent(reason),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::http::Failed;
    use crate::record::Wanted;

    fn zone(records: &str) -> Zone {
        let (names, invalid) = parse_names("a.org.", records).unwrap();
        let wanted = Wanted::new([[192, 0, 2, 1].into()].into(), [].into());
        let target = |record| Target { zone: "a.org.".into(), record, ttl: 60, wanted: wanted.clone() };
        Zone { name: "a.org.".into(), targets: names.into_iter().map(target).collect(), invalid, attempt: 1 }
    }

    /// Each name ends as its first label says. Returns the names that were tried, and the end of the run.
    fn run(records: &str) -> (usize, String) {
        let mut tried = 0;
        let end = zone(records).each(|target| {
            tried += 1;
            match target.relative().trim_end_matches(char::is_numeric) {
                "no" => Err(Failure::Permanent("refused".into())),
                "busy" => Err(Failure::Retry("GET u: status 500".into())),
                "limit" => Err(Failed::from_status(429, Failure::Retry("GET u: status 429".into())).into()),
                "wait" => Err(Failure::RetryAfter(Delay { milliseconds: 7, reason: "later".into() })),
                name => Ok(Outcome { changed: name == "new", ..Outcome::unchanged(name) }),
            }
        });
        let text = match &end {
            Ok(outcome) => format!("{} {}", outcome.changed, outcome.text),
            Err(Failure::Permanent(reason)) => format!("permanent {reason}"),
            Err(Failure::Retry(reason)) => format!("retry {reason}"),
            Err(Failure::RetryAfter(delay)) => format!("after {} {}", delay.milliseconds, delay.reason),
        };
        (tried, text)
    }

    #[test]
    fn only_a_rate_limit_holds_up_other_names() {
        for (records, tried, end) in [
            ("new old OLD.a.org.", 2, "true new; old"),
            ("no", 1, "permanent refused"),
            ("no1 old no2", 3, "permanent no1.a.org, no2.a.org: refused; up to date: old.a.org"),
            ("no busy", 2, "retry no.a.org: refused; busy.a.org: GET u: status 500"),
            ("limit old", 1, "retry limit.a.org: GET u: status 429"),
            ("no wait old", 2, "after 7 no.a.org: refused; wait.a.org: later"),
            (
                "b.org new",
                1,
                "permanent config key `record`: `b.org.` does not lie in zone `a.org.`: write the full name; up to \
                 date: new.a.org",
            ),
        ] {
            assert_eq!(run(records), (tried, end.to_string()), "{records}");
        }
    }

    #[test]
    fn config_without_a_valid_name_is_refused() {
        for (records, end) in
            [("www, api", "write [\"www\", \"api\"]"), (" ", "has no name"), ("b.org", "write the full name")]
        {
            assert!(reason(&parse_names("a.org.", records).unwrap_err()).ends_with(end), "{records}");
        }
    }
}
