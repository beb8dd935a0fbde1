//! Compatibility with DNS handlers that set no attributes, such as those built with the SDKs of 0.2.0.
//!
//! Such a handler lists foreign addresses in its text, `A: 192.0.2.1 (unchanged; kept foreign 198.51.100.9)`, and has the
//! record's name in the config key `record`. No other module of the core knows either convention.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use crate::types::dns_report::{DnsReport, MAX_FOREIGN};

/// The addresses follow these words, with a space between them, up to the next `;` or `)`.
const WORDS: &str = "kept foreign ";

/// The report of a run without DNS attributes.
pub(super) fn report(text: &str) -> DnsReport {
    DnsReport { foreign: foreign(text).into_iter().collect(), ..DnsReport::default() }
}

/// The name of a record for the status: the `reported` one, or else that in the handler's `config`. If both are the same
/// name, the status keeps the config's spelling.
pub(super) fn record_name(reported: Option<&str>, config: Option<&BTreeMap<String, String>>) -> Option<String> {
    let configured = config.and_then(|config| config.get("record")).map(String::as_str);
    let agrees =
        |name: &&str| reported.is_none_or(|reported| name.trim_end_matches('.').eq_ignore_ascii_case(reported));
    configured.filter(agrees).or(reported).map(str::to_owned)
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
    fn reported_name_wins_over_the_config() {
        let config = BTreeMap::from([("record".to_owned(), "WWW.example.org.".to_owned())]);
        for (reported, config, expected) in [
            (None, None, None),
            (None, Some(&config), Some("WWW.example.org.")),
            (Some("www.example.org"), Some(&config), Some("WWW.example.org.")),
            (Some("api.example.org"), Some(&config), Some("api.example.org")),
            (Some("api.example.org"), None, Some("api.example.org")),
        ] {
            assert_eq!(record_name(reported, config).as_deref(), expected);
        }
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
