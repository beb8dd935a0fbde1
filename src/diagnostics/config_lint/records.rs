//! Finds wrong names in a list under `record`.
//!
//! A handler's trial run ends at its first request, and a DNS handler reports a wrong name only after it has written the
//! others. So the trial finds a wrong name only if it stands alone.

use std::collections::BTreeMap;

use picored_core::permissions::policy::domain::{records, to_ascii};

/// The names of a list that lie outside `zone`. A name without a dot is relative to the zone.
pub(super) fn outside_zone(config: &BTreeMap<String, String>) -> Vec<&str> {
    let suffix = |name: &str| Some(format!(".{}", to_ascii(name)?.trim().trim_end_matches('.').to_ascii_lowercase()));
    let zone = config.get("zone").and_then(|zone| suffix(zone));
    let Some(zone) = zone.filter(|_| records(config).count() > 1) else { return Vec::new() };
    records(config).filter(|name| name.contains('.') && suffix(name).is_some_and(|it| !it.ends_with(&zone))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_full_names_of_other_zones_are_found() {
        let names = "@ www Bücher.example. *.xn--bcher-kva.example a.www www.example.com altebücher.example";
        let config = [("zone".into(), "bücher.example.".into()), ("record".into(), names.into())].into();
        assert_eq!(outside_zone(&config), ["a.www", "www.example.com", "altebücher.example"]);
    }
}
