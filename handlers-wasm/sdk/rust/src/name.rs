//! Normalises domain names from configs and providers, so that DNS handlers can compare them. It resolves nothing.

use crate::{Failure, config};

/// A name in lower case and with the final dot.
pub fn canonical(name: &str) -> String {
    format!("{}.", name.trim().trim_end_matches('.').to_ascii_lowercase())
}

/// [`in_zone`] for the config keys `zone` and `record`, which may be written in Unicode.
pub fn configured() -> Result<(String, String), Failure> {
    in_zone(&config::domain("zone")?, &config::domain("record")?)
}

/// The zone and the full name of a record in it, both [canonical]. A single label such as `www` is a name in the zone, and
/// `@` is the zone itself. A name elsewhere is refused, since many providers would add their zone's name to it.
pub fn in_zone(zone: &str, record: &str) -> Result<(String, String), Failure> {
    let zone = canonical(zone);
    let record = match record.trim() {
        "@" => zone.clone(),
        // With a final dot it would be a top-level domain; the zone may be one.
        label if !label.is_empty() && !label.contains('.') && canonical(label) != zone && zone != "." => {
            canonical(&format!("{label}.{zone}"))
        }
        name => canonical(name),
    };
    if !record.is_ascii() {
        return Err(config::invalid("record", format_args!("`{record}` is not ASCII: write it in Punycode (xn--...)")));
    }
    if record.contains(|character: char| character.is_whitespace() || matches!(character, ',' | ';')) {
        let problem = format!("`{record}` is not a single name: use one [[handler]] for each name");
        return Err(config::invalid("record", problem));
    }
    let inside = record.strip_suffix(zone.as_str()).is_some_and(|rest| rest.is_empty() || rest.ends_with('.'));
    if zone == "." || !inside {
        let problem = format!("`{record}` does not lie in zone `{zone}`: write the full name");
        return Err(config::invalid("record", problem));
    }
    Ok((zone, record))
}

/// The record's name relative to the zone, both [canonical]. It is empty for the apex.
pub fn below<'a>(zone: &str, record: &'a str) -> &'a str {
    record.strip_suffix(zone).unwrap_or(record).trim_end_matches('.')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_record_must_lie_in_its_zone() {
        for (zone, record) in
            [("example.org", "example.org."), ("Example.org.", "a.b.example.ORG"), ("org", "example.org")]
        {
            assert_eq!(in_zone(zone, record).unwrap(), (canonical(zone), canonical(record)));
        }
        for (zone, record) in [
            ("example.org", "www."),
            ("example.org", "www.notexample.org"),
            ("example.org", "a.www"),
            (".", "a."),
            ("", "a."),
        ] {
            let Err(Failure::Permanent(reason)) = in_zone(zone, record) else { panic!("{record} in {zone}") };
            assert!(
                reason.starts_with("config key `record`: `") && reason.ends_with("write the full name"),
                "{reason}"
            );
        }
    }

    #[test]
    fn a_single_label_is_a_name_in_the_zone() {
        for (zone, record, expected) in [
            ("example.org", "www", "www.example.org."),
            ("Example.org.", " WWW ", "www.example.org."),
            ("example.org", "*", "*.example.org."),
            ("example.org", "@", "example.org."),
            ("localdomain", "localdomain", "localdomain."),
            ("localdomain", "web", "web.localdomain."),
        ] {
            assert_eq!(in_zone(zone, record).unwrap().1, expected, "{record} in {zone}");
        }
    }

    #[test]
    fn non_ascii_name_is_refused() {
        let Err(Failure::Permanent(reason)) = in_zone("exämple.org", "www.exämple.org") else { panic!("taken") };
        let words = "`www.exämple.org.` is not ASCII: write it in Punycode (xn--...)";
        assert_eq!(reason, format!("config key `record`: {words}"));
    }

    #[test]
    fn list_of_names_is_refused() {
        for record in ["example.org,www.example.org", "example.org www.example.org", "www;api", "www, api"] {
            let Err(Failure::Permanent(reason)) = in_zone("example.org", record) else { panic!("took {record}") };
            assert!(reason.ends_with("is not a single name: use one [[handler]] for each name"), "{reason}");
        }
    }

    #[test]
    fn relative_name_omits_the_zone() {
        assert_eq!(below("example.org.", "a.www.example.org."), "a.www");
        assert_eq!(below("example.org.", "*.example.org."), "*");
        assert_eq!(below("example.org.", "example.org."), "");
    }
}
