//! Compatibility with DNS handlers that set no attributes, such as those built with the SDKs of 0.2.0.
//!
//! Such a handler lists foreign addresses in its text, `A: 192.0.2.1 (unchanged; kept foreign 198.51.100.9)`, and has the
//! record's name, TTL and application in the config keys `record`, `ttl` and `app`.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;

use crate::permissions::policy::domain;
use crate::types::dns_report::{DnsReport, MAX_FOREIGN};
use crate::types::name::AppName;

/// A handler's `[handler.config]`.
type Settings = BTreeMap<String, String>;

/// The addresses follow these words, with a space between them, up to the next `;` or `)`.
const WORDS: &str = "kept foreign ";

/// The report of a run without DNS attributes.
pub(super) fn report(text: &str, config: &Settings, app: &AppName) -> DnsReport {
    let foreign: Vec<_> = foreign(text).into_iter().collect();
    // The text does not say which name has them.
    let counts = std::iter::once(foreign.len() as u8).chain(std::iter::repeat(0));
    let names = records(config, app).into_iter().zip(counts).collect();
    complete(DnsReport { foreign, names, ..DnsReport::default() }, config)
}

/// Adds the configured TTL to a report that names a record but has no TTL.
pub(super) fn complete(report: DnsReport, config: &Settings) -> DnsReport {
    DnsReport { ttl: report.ttl.or_else(|| ttl(config).filter(|_| !report.names.is_empty())), ..report }
}

/// The configured names of the records of `app`, each once, with their `zone` and without the final dot.
pub(super) fn records(config: &Settings, app: &AppName) -> Vec<String> {
    if config.get("app").is_none_or(|only| only == app.as_str()) { domain::full_names(config) } else { Vec::new() }
}

pub(super) fn ttl(config: &Settings) -> Option<Duration> {
    config.get("ttl")?.parse::<u32>().ok().map(|seconds| Duration::from_secs(seconds.into()))
}

/// `name` as the config spells it, if the config has the same name.
pub(super) fn spelling(name: String, config: Option<&Settings>) -> String {
    let mut configured = config.into_iter().flat_map(domain::records);
    configured.find(|it| it.trim_end_matches('.').eq_ignore_ascii_case(&name)).map_or(name, str::to_owned)
}

/// The foreign addresses that `text` names.
fn foreign(text: &str) -> BTreeSet<IpAddr> {
    let lists = text.split(WORDS).skip(1).map(|rest| match rest.find([';', ')']) {
        Some(end) => &rest[..end],
        // The text was cut off here, so the last address may be incomplete.
        None => rest.rsplit_once(' ').map_or("", |(whole, _)| whole),
    });
    lists.flat_map(|list| list.split(' ')).filter_map(|address| address.parse().ok()).take(MAX_FOREIGN).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn config_names_the_record_of_a_handler_without_attributes() {
        let config = Settings::from([("record".into(), "WWW.example.org.".into()), ("ttl".into(), "300".into())]);
        let www = AppName::new("www").unwrap();
        let found = report("A: 192.0.2.1 (kept foreign 198.51.100.9)", &config, &www);
        assert_eq!((found.names, found.ttl), (vec![("WWW.example.org".into(), 1)], Some(Duration::from_secs(300))));
        assert_eq!(report("sent", &Settings::from([("ttl".into(), "300".into())]), &www), DnsReport::default());
        let other = Settings::from([("record".into(), "api.example.org".into()), ("app".into(), "api".into())]);
        assert_eq!(report("skipped", &other, &www), DnsReport::default());
        for (name, full) in [("www", "www.a.org"), ("@", "a.org"), ("A.org", "A.org"), ("www.a.org.", "www.a.org")] {
            let config = Settings::from([("record".into(), name.into()), ("zone".into(), "a.org.".into())]);
            assert_eq!(records(&config, &www), [full]);
        }
        let several = Settings::from([("record".into(), "@ www * WWW.a.org.".into()), ("zone".into(), "a.org".into())]);
        assert_eq!(records(&several, &www), ["a.org", "www.a.org", "*.a.org"]);
        assert_eq!(spelling("www.example.org".into(), Some(&config)), "WWW.example.org.");
        assert_eq!(spelling("api.example.org".into(), Some(&config)), "api.example.org");
    }

    #[test]
    fn only_whole_addresses_after_the_words_are_foreign() {
        let found = |text: &str| foreign(text).iter().map(IpAddr::to_string).collect::<Vec<_>>().join(" ");
        let text = "A: 192.0.2.1 (removed 192.0.2.3; kept foreign 198.51.100.9 203.0.113.7; ttl 300 to 60), AAAA: \
                    2001:db8::1 (unchanged; kept foreign 2001:db8::9)";
        assert_eq!(found(text), "198.51.100.9 203.0.113.7 2001:db8::9");
        assert_eq!(found("A: 192.0.2.1 (unchanged)"), "");
        assert_eq!(found("kept foreign 198.51.100.9 198.51.100.1…"), "198.51.100.9", "cut off");
        assert_eq!(found("kept foreign"), "");
        assert_eq!(found("kept foreign names; all of them)"), "");
        let many = (0..99).map(|last| format!("192.0.2.{last}")).collect::<Vec<_>>().join(" ");
        assert_eq!(foreign(&format!("kept foreign {many})")).len(), MAX_FOREIGN);
    }
}
