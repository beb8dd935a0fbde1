//! Warns about DNS handlers whose regular reads use up their provider's quota, so that it would refuse a failover.
//!
//! It counts the fewest reads that a run needs. The pages of a large zone and other clients of the account come on top.

use picored_core::config::{Config, Handler, Source};
use picored_core::permissions::policy::{Grant, domain};
use picored_core::types::event::EventKind;
use picored_core::types::text::list;

/// Regular reads may use this share of a quota. The rest is for changes.
const MAX_SHARE: f64 = 0.9;
/// The advice leaves more, for other clients of the account.
const ADVISED_SHARE: f64 = 0.5;

/// A provider's limit on requests, as in `docs/providers.md`.
struct Quota {
    handler: &'static str,
    provider: &'static str,
    requests: u32,
    period: Period,
    /// Whether only handlers with the same token are known to share it. Otherwise the account has it.
    is_per_token: bool,
    /// The reads of a run that changes nothing.
    reads: fn(&Handler) -> usize,
}

/// Seconds, and their wording.
struct Period(f64, &'static str);

const QUOTAS: [Quota; 6] = [
    Quota {
        handler: "dns-cloudflare",
        provider: "Cloudflare",
        requests: 1200,
        period: Period(300.0, "in 5 minutes"),
        is_per_token: false,
        reads: |handler| names(handler) + usize::from(!handler.config.contains_key("zone_id")),
    },
    Quota {
        handler: "dns-desec",
        provider: "deSEC",
        requests: 2000,
        period: Period(86_400.0, "a day"),
        is_per_token: false,
        reads: |_| 1,
    },
    Quota {
        handler: "dns-digitalocean",
        provider: "DigitalOcean",
        requests: 5000,
        period: Period(3600.0, "an hour"),
        is_per_token: true,
        reads: |_| 1,
    },
    Quota {
        handler: "dns-hetzner",
        provider: "Hetzner",
        requests: 3600,
        period: Period(3600.0, "an hour"),
        is_per_token: true,
        reads: names,
    },
    Quota {
        handler: "dns-porkbun",
        provider: "Porkbun",
        requests: 60,
        period: Period(60.0, "a minute"),
        is_per_token: false,
        reads: |_| 1,
    },
    Quota {
        handler: "dns-route53",
        provider: "Route 53",
        requests: 600,
        period: Period(60.0, "a minute"),
        is_per_token: false,
        reads: names,
    },
];

fn names(handler: &Handler) -> usize {
    domain::full_names(&handler.config).len()
}

/// `size` is the number of servers in the cluster.
pub(super) fn warnings(config: &Config, size: usize) -> Vec<String> {
    // In each `reconcile_every`, the leader reconciles and another server verifies.
    let runs = if size.max(config.cluster.expect) > 1 { 2 } else { 1 };
    let token = |handler: &Handler| config.secrets.get(handler.http.iter().flat_map(Grant::secrets).next()?);
    let mut found = Vec::new();
    for quota in &QUOTAS {
        let is_reader = |it: &&Handler| {
            matches!(&it.source, Source::Builtin(name) if name == quota.handler)
                && it.on.contains(&EventKind::Reconcile)
        };
        let mut rest: Vec<_> = config.handlers.iter().filter(is_reader).collect();
        while let Some(&first) = rest.first() {
            let sharing: Vec<_> = rest.extract_if(.., |it| !quota.is_per_token || token(it) == token(first)).collect();
            found.extend(quota.warning(&sharing, runs));
        }
    }
    found
}

impl Quota {
    /// The warning about `handlers`, which share this quota and each have `runs` runs in their `reconcile_every`.
    fn warning(&self, handlers: &[&Handler], runs: usize) -> Option<String> {
        let Self { provider, requests, period: Period(seconds, period), .. } = self;
        // What a handler would send in the period if it reconciled every second.
        let load = |handler: &Handler| (runs * (self.reads)(handler)) as f64 * seconds;
        let sent: f64 = handlers.iter().map(|it| load(it) / it.reconcile_every.as_secs_f64()).sum();
        if sent <= MAX_SHARE * f64::from(*requests) {
            return None;
        }
        let advised = handlers.iter().map(|it| load(it)).sum::<f64>() / (ADVISED_SHARE * f64::from(*requests));
        let minutes = (advised / 60.0).ceil();
        let names = list(&handlers.iter().map(|it| it.name.as_str()).collect::<Vec<_>>(), 3);
        let (subject, place) = match handlers {
            [_] => (format!("handler {names} sends"), "its section"),
            _ => (format!("the handlers {names} send"), "their sections"),
        };
        let owner = if self.is_per_token { "a token" } else { "an account" };
        Some(format!(
            "{subject} {provider} about {sent:.0} reads {period}, and {owner} has {requests} requests, so a failover may \
             be refused: set reconcile_every = \"{minutes}m\" or longer in {place}"
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const EIGHT_NAMES: &str = "record = ['@', 'a', 'b', 'c', 'd', 'e', 'f', 'g']";

    /// The warnings about `zones` handlers with these keys, in which `#` is the zone's number.
    fn warned(size: usize, provider: &str, zones: usize, keys: &str) -> Vec<String> {
        let more = match provider {
            "cloudflare" => "zone_id = '023e105f4ecef8ad9ca31a8372d0c353'",
            "porkbun" => "api_key = 'pk1_a'",
            "route53" => "zone_id = 'Z#'\naccess_key_id = 'K'",
            _ => "",
        };
        let token = if keys.contains("token_file") { "" } else { "token_file = '/t'" };
        let section = format!(
            "[[handler]]\nname = 'z#'\nprovider = '{provider}'\nzone = 'z#.example'\n{EIGHT_NAMES}\n{token}\n{more}\n{keys}\n"
        );
        let sections: String = (1..=zones).map(|zone| section.replace('#', &zone.to_string())).collect();
        let text = format!("node = {{ name = 'a', bind = '127.0.0.1:0' }}\ncluster = {{ name = 'a' }}\n{sections}");
        warnings(&Config::parse(&text).unwrap_or_else(|errors| panic!("{text}\n{errors}")), size)
    }

    #[test]
    fn warning_begins_with_the_zone_that_uses_up_the_quota_and_its_advice_ends_it() {
        for (provider, every, max_zones) in [
            ("cloudflare", "10s", 2),
            ("desec", "5m", 3),
            ("digitalocean", "10s", 6),
            ("hetzner", "5m", 16),
            ("porkbun", "10s", 4),
            ("route53", "10s", 5),
        ] {
            let keys = format!("reconcile_every = '{every}'");
            assert_eq!(warned(3, provider, max_zones, &keys), [""; 0], "{provider}");
            let [warning] = &warned(3, provider, max_zones + 1, &keys)[..] else { panic!("{provider}") };
            let advice = warning.split_once(": set ").unwrap().1.split_once(" or longer").unwrap().0;
            assert_eq!(warned(3, provider, max_zones + 1, advice), [""; 0], "{warning}");
        }
    }

    #[test]
    fn warning_names_the_reads_the_quota_and_the_remedy() {
        assert_eq!(
            warned(3, "desec", 1, "reconcile_every = '1m'"),
            ["handler z1 sends deSEC about 2880 reads a day, and an account has 2000 requests, so a failover may be \
              refused: set reconcile_every = \"3m\" or longer in its section"]
        );
    }

    #[test]
    fn ordinary_configs_get_no_warning() {
        for provider in ["cloudflare", "digitalocean", "porkbun", "route53", "vultr"] {
            assert_eq!(warned(3, provider, 31, ""), [""; 0], "{provider}");
        }
        assert_eq!(warned(3, "hetzner", 31, "token_file = '/project#'"), [""; 0]);
        assert_eq!(warned(3, "desec", 31, "reconcile_every = '1h'"), [""; 0]);
        assert_eq!(warned(3, "desec", 4, "on = ['app-*']"), [""; 0]);
        assert_eq!(warned(1, "desec", 4, ""), [""; 0], "no other server verifies");
    }
}
