//! What a DNS handler's config says about its records, in the keys `record`, `zone`, `ttl` and `app`.
//!
//! That counts until a run has reported them, and for a handler that sets no attributes.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::permissions::policy::domain;
use crate::types::dns_report::DnsReport;
use crate::types::name::AppName;

/// A handler's `[handler.config]`.
type Settings = BTreeMap<String, String>;

/// The report of a run without DNS attributes.
pub(super) fn report(config: &Settings, app: &AppName) -> DnsReport {
    let names = records(config, app).into_iter().map(|name| (name, 0)).collect();
    complete(DnsReport { names, ..DnsReport::default() }, config)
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn config_names_the_record_of_a_handler_without_attributes() {
        let config = Settings::from([("record".into(), "WWW.example.org.".into()), ("ttl".into(), "300".into())]);
        let www = AppName::new("www").unwrap();
        let found = report(&config, &www);
        assert_eq!((found.names, found.ttl), (vec![("WWW.example.org".into(), 0)], Some(Duration::from_secs(300))));
        assert_eq!(report(&Settings::from([("ttl".into(), "300".into())]), &www), DnsReport::default());
        let other = Settings::from([("record".into(), "api.example.org".into()), ("app".into(), "api".into())]);
        assert_eq!(report(&other, &www), DnsReport::default());
        for (name, full) in [("www", "www.a.org"), ("@", "a.org"), ("A.org", "A.org"), ("www.a.org.", "www.a.org")] {
            let config = Settings::from([("record".into(), name.into()), ("zone".into(), "a.org.".into())]);
            assert_eq!(records(&config, &www), [full]);
        }
        let several = Settings::from([("record".into(), "@ www * WWW.a.org.".into()), ("zone".into(), "a.org".into())]);
        assert_eq!(records(&several, &www), ["a.org", "www.a.org", "*.a.org"]);
        assert_eq!(spelling("www.example.org".into(), Some(&config)), "WWW.example.org.");
        assert_eq!(spelling("api.example.org".into(), Some(&config)), "api.example.org");
    }
}
