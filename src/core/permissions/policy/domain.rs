//! The two spellings of a domain name outside ASCII: Unicode and Punycode.
//!
//! The conversion follows UTS 46, as in browsers. Its tables are too large for every guest to carry, so the host converts
//! for them. Grants, URL templates and a handler's config thereby agree on what a name is.

use std::borrow::Cow;
use std::collections::BTreeMap;

use super::host_name_problem;

/// The config keys that name a zone or a record by convention.
const DNS_KEYS: [&str; 2] = ["zone", RECORD];
/// The only config key that may hold several names.
const RECORD: &str = "record";

/// `name` in Punycode, or `None` if it is not a valid international name. ASCII text is returned as it is.
pub fn to_ascii(name: &str) -> Option<Cow<'_, str>> {
    if name.is_ascii() { Some(name.into()) } else { parse(name.trim()).map(Cow::Owned) }
}

/// `name` in Unicode and lower case, or `None` if it is not a valid name.
pub fn to_unicode(name: &str) -> Option<String> {
    parse(name.trim()).map(|ascii| url::quirks::domain_to_unicode(&ascii))
}

/// The value that a handler reads under `key`. Besides the keys of `config`, `ascii:KEY` and `unicode:KEY` have the
/// domain name under `KEY` in that spelling.
pub fn config_value<'c>(config: &'c BTreeMap<String, String>, key: &str) -> Option<Cow<'c, str>> {
    if let Some(value) = config.get(key) {
        return Some(value.into());
    }
    match key.split_once(':')? {
        ("ascii", RECORD) => convert_each(config.get(RECORD)?, |name| to_ascii(name).map(Cow::into_owned)),
        ("unicode", RECORD) => convert_each(config.get(RECORD)?, to_unicode),
        ("ascii", key) => to_ascii(config.get(key)?),
        ("unicode", key) => to_unicode(config.get(key)?).map(Cow::Owned),
        _ => None,
    }
}

/// The names in the setting `record`, as they were written.
pub fn records(config: &BTreeMap<String, String>) -> impl Iterator<Item = &str> {
    config.get(RECORD).into_iter().flat_map(|names| names.split_whitespace())
}

/// The names in the setting `record`, each once, with their `zone` and without the final dot.
pub fn full_names(config: &BTreeMap<String, String>) -> Vec<String> {
    let zone = config.get("zone").map(|zone| zone.trim_end_matches('.'));
    let mut names: Vec<String> = Vec::new();
    for name in records(config) {
        let is_in = |zone: &str| format!(".{}", name.to_lowercase()).ends_with(&format!(".{}", zone.to_lowercase()));
        let name = match zone {
            Some(zone) if name == "@" => zone.to_owned(),
            Some(zone) if !name.ends_with('.') && !is_in(zone) => format!("{name}.{zone}"),
            _ => name.trim_end_matches('.').to_owned(),
        };
        if !names.iter().any(|known| known.eq_ignore_ascii_case(&name)) {
            names.push(name);
        }
    }
    names
}

/// `name` in Punycode and lower case, without the final dot.
pub fn normalized(name: &str) -> String {
    to_ascii(name).unwrap_or(name.into()).trim_end_matches('.').to_ascii_lowercase()
}

/// Whether `name` is one of the [`normalized`] `names`, or lies below a wildcard among them.
pub fn is_among(name: &str, names: &[impl AsRef<str>]) -> bool {
    let name = normalized(name);
    names.iter().map(AsRef::as_ref).any(|it| it.strip_prefix('*').map_or(it == name, |suffix| name.ends_with(suffix)))
}

/// A name that cannot be converted stays as it is, so that it does not hold up the others.
fn convert_each(names: &str, convert: impl Fn(&str) -> Option<String>) -> Option<Cow<'static, str>> {
    let converted: Vec<_> = names.split_whitespace().map(|name| convert(name).ok_or(name)).collect();
    converted.iter().any(Result::is_ok).then(|| {
        converted.iter().map(|name| name.as_deref().unwrap_or_else(|name| name)).collect::<Vec<_>>().join(" ").into()
    })
}

/// The value of `{key}` in a URL template. `{zone}` and `{record}` are in Punycode, as DNS APIs expect them.
pub fn template_value<'c>(config: &'c BTreeMap<String, String>, key: &str) -> Option<Cow<'c, str>> {
    let name = config.get(key).filter(|_| DNS_KEYS.contains(&key));
    name.and_then(|name| to_ascii(name)).or_else(|| config_value(config, key))
}

/// `text` in lower case and Punycode and without its final dot, if it is a domain name of two labels or more. `text` may
/// be percent-encoded, as in a path.
pub(super) fn canonical(text: &str) -> Option<String> {
    let ascii = if text.is_ascii() && !text.contains('%') { text.to_ascii_lowercase() } else { parse(text)? };
    let name = ascii.strip_suffix('.').unwrap_or(&ascii);
    (name.contains('.') && host_name_problem(name).is_none()).then(|| name.to_owned())
}

fn parse(name: &str) -> Option<String> {
    match url::Host::parse(name) {
        Ok(url::Host::Domain(ascii)) => Some(ascii),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::permissions::policy::PathPrefix;

    fn config(key: &str, value: &str) -> BTreeMap<String, String> {
        BTreeMap::from([(key.to_owned(), value.to_owned())])
    }

    #[test]
    fn config_has_both_spellings_of_a_name() {
        for (typed, ascii, unicode) in [
            ("bücher.example", Some("xn--bcher-kva.example"), Some("bücher.example")),
            (" BU\u{308}CHER.example. ", Some("xn--bcher-kva.example."), Some("bücher.example.")),
            ("XN--bcher-kva.example", Some("XN--bcher-kva.example"), Some("bücher.example")),
            ("*.straße.example", Some("*.xn--strae-oqa.example"), Some("*.straße.example")),
            ("例え。テスト", Some("xn--r8jz45g.xn--zckzah"), Some("例え.テスト")),
            ("bücher", Some("xn--bcher-kva"), Some("bücher")),
            ("@", Some("@"), None),
            ("zwei bücher.example", None, None),
        ] {
            let config = config("zone", typed);
            let value = |key| config_value(&config, key);
            assert_eq!(value("zone").as_deref(), Some(typed));
            assert_eq!((value("ascii:zone").as_deref(), value("unicode:zone").as_deref()), (ascii, unicode), "{typed}");
            assert_eq!((value("ascii:record"), value("other:zone")), (None, None));
        }
    }

    #[test]
    fn each_name_of_a_list_is_converted() {
        let config = config("record", "@ bücher ü<.example *.büro.example");
        assert_eq!(config_value(&config, "ascii:record").unwrap(), "@ xn--bcher-kva ü<.example *.xn--bro-hoa.example");
        assert_eq!(records(&config).count(), 4);
    }

    #[test]
    fn templates_convert_only_zone_and_record_unasked() {
        for (key, template, expected) in [
            ("zone", "zone", "xn--bro-hoa.example"),
            ("record", "record", "xn--bro-hoa.example"),
            ("zone", "unicode:zone", "büro.example"),
            ("file", "file", "büro.example"),
            ("site", "ascii:site", "xn--bro-hoa.example"),
        ] {
            assert_eq!(template_value(&config(key, "büro.example"), template).as_deref(), Some(expected), "{template}");
        }
    }

    #[test]
    fn grant_allows_the_configured_zone_in_either_spelling() {
        let spellings = ["bücher.example", "BÜCHER.example.", "xn--bcher-kva.example"];
        for granted in spellings.into_iter().chain(["b%C3%BCcher.example"]) {
            let prefix: PathPrefix = format!("/zones/{granted}/rrsets").parse().unwrap();
            let allows = |zone: &str, requested: &str| {
                let path = format!("/zones/{requested}/rrsets");
                prefix.for_config(&config("zone", zone)).iter().any(|prefix| prefix.matches(&path))
            };
            for zone in spellings {
                assert!(allows(zone, "xn--bcher-kva.example"), "{granted}, {zone}");
                assert!(allows(zone, "xn--bcher-kva.example."), "{granted}, {zone}");
                assert!(!allows(zone, "bucher.example"), "{granted}, {zone}");
            }
            assert!(!allows("büro.example", "xn--bro-hoa.example"), "{granted}");
        }
    }
}
