//! Finds the grants of a section that its component does not ask for, for the review.
//!
//! An upgrade removes no grant, so those of earlier versions would otherwise pile up unnoticed.

use picored_core::config::{Handler, matches};
use picored_core::permissions::policy::{DnsGrant, Grant};
use picored_core::permissions::wants::{self, Named, Need, Want, WantStatus};

/// One line for each grant that no want has any use for. Empty if the component lists no wants at all.
pub(super) fn grants(section: &Handler, wants: &[Want]) -> Vec<String> {
    if wants.is_empty() {
        return Vec::new();
    }
    let values = |kind: &'static str| {
        wants.iter().filter(move |it| it.kind == kind && it.need(section) != Need::Unused).map(|it| it.value.as_str())
    };
    let http = section.http.iter().flat_map(split);
    let http = http.filter(|grant| !values("http").any(|value| serves(grant, value, section)));
    let mut lines: Vec<_> = http.flat_map(|grant| grant.summary()).map(|line| format!("http {line}")).collect();

    let asked: Vec<_> = values("dns").flat_map(|value| DnsGrant::wanted(value, &section.config)).collect();
    for grant in &section.dns {
        let is_asked = |name: &_| asked.iter().any(|it| it.server == grant.server && it.names.contains(name));
        let names: Vec<_> = grant.names.iter().filter(|name| !is_asked(name)).cloned().collect();
        lines.extend((!names.is_empty()).then(|| format!("dns {}", DnsGrant { names, ..grant.clone() }.summary())));
    }
    for named in Named::ALL {
        // A want without a name leaves the choice to the operator.
        let asked: Vec<_> = values(named.as_str()).flat_map(|value| named.wanted(value, &section.config)).collect();
        let is_asked = |entry: &str| {
            asked.iter().any(|name| name.as_ref().is_none_or(|name| matches(entry, name) || matches(name, entry)))
        };
        let entries = named.granted(section).into_iter().filter(|entry| !is_asked(entry));
        lines.extend(entries.map(|entry| format!("{} {entry}", named.as_str())));
    }
    lines
}

/// A grant for each method and path of `grant`.
fn split(grant: &Grant) -> impl Iterator<Item = Grant> {
    grant.methods.iter().flat_map(move |method| {
        grant.paths.iter().map(|path| Grant {
            methods: vec![method.clone()],
            paths: vec![path.clone()],
            ..grant.clone()
        })
    })
}

/// Whether `grant` allows all requests of the want with this value, or some of them.
fn serves(grant: &Grant, value: &str, section: &Handler) -> bool {
    let is_part_of = |wanted: Grant| {
        wanted.origin.covers(&grant.origin)
            && wanted.methods == grant.methods
            && wanted.paths.iter().any(|prefix| grant.paths.iter().any(|path| prefix.matches(path.as_str())))
    };
    wants::http(value, &Handler { http: vec![grant.clone()], ..section.clone() }) == WantStatus::Granted
        || wants::granted(value, section, &[]).is_ok_and(is_part_of)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn unasked(wants: &[(&str, &str)]) -> Vec<String> {
        let text = r#"[[handler]]
            name = "h"
            source = "builtin:a"
            actions = ["deploy"]
            tags = ["rack-*"]
            config.api = "https://a.example"
            http = [{ allow = "https://a.example", methods = ["GET", "DELETE"], paths = ["/zones/one"] }]
            dns = [{ server = "ns.example", zone = "a.org", names = ["www", "mail"], secret = "key" }]"#;
        let wants: Vec<_> = wants.iter().map(|(kind, value)| Want::new(kind, value, "")).collect();
        grants(&Handler::parse_section(text).unwrap(), &wants)
    }

    #[test]
    fn each_unused_method_and_name_is_listed() {
        let lines = unasked(&[("http", "GET {api}/zones/{zone}"), ("dns", "ns.example a.org www"), ("tag", "rack-a")]);
        let [http, dns, action] = &lines[..] else { panic!("{lines:?}") };
        assert_eq!([http, action], ["http DELETE https://a.example/zones/one", "action deploy"]);
        assert!(dns.contains("mail") && !dns.contains("www"), "{dns}");
    }

    #[test]
    fn wider_and_narrower_grants_are_asked_for() {
        let wants = [
            ("http", "GET {api}/zones/one/records"),
            ("http", "DELETE {api}/"),
            ("dns", "ns.example a.org www mail ftp"),
            ("action", "*"),
            ("tag", "r*"),
        ];
        assert_eq!([unasked(&wants), unasked(&[])], [[""; 0]; 2]);
    }
}
