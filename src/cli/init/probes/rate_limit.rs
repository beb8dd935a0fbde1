//! Reads the rate limit that a response announces, so that `init` writes no check that uses it up.
//!
//! There is no standard yet. This knows the usual `X-RateLimit-` headers, and the forms of the IETF's drafts.

use std::collections::BTreeMap;
use std::time::Duration;

/// The period of a limit that names none, as Laravel's.
const USUAL_PERIOD: u64 = 60;
/// A larger number of seconds is a Unix time.
const MAX_PERIOD: u64 = 366 * 86_400;

/// A number of requests in a period.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct RateLimit {
    pub(crate) requests: u64,
    pub(crate) seconds: u64,
}

impl RateLimit {
    /// The strictest limit in `headers`. `now` is the Unix time in seconds.
    pub(crate) fn announced(headers: &BTreeMap<String, String>, now: u64) -> Option<Self> {
        let policies = header(headers, "-policy").or(header(headers, "-limit")).unwrap_or_default();
        let policies = policies.split(',').filter_map(Self::of_policy);
        if let Some(strictest) = policies.min_by_key(|it| it.requests.saturating_mul(MAX_PERIOD) / it.seconds.max(1)) {
            return Some(strictest);
        }

        let combined = header(headers, "").unwrap_or_default();
        let requests = header(headers, "-limit").and_then(first_number).or(parameter(combined, "limit="))?;
        // The rest of the current period is all that is known of its length.
        let seconds = match header(headers, "-reset").and_then(first_number).or(parameter(combined, "reset=")) {
            None => USUAL_PERIOD,
            Some(seconds @ ..=MAX_PERIOD) => seconds,
            Some(milliseconds) if milliseconds > now + MAX_PERIOD => (milliseconds / 1000).saturating_sub(now),
            Some(time) => time.saturating_sub(now),
        };
        Some(Self { requests, seconds })
    }

    /// Reads `100;w=60` or `"name";q=100;w=60`.
    fn of_policy(text: &str) -> Option<Self> {
        Some(Self { requests: parameter(text, "q=").or(first_number(text))?, seconds: parameter(text, "w=")? })
    }

    /// Whether a request at each `interval` takes more than half of the limit. Retries and test visits need room too.
    pub(crate) fn is_too_low_for(self, interval: Duration) -> bool {
        self.seconds / interval.as_secs().max(1) > self.requests / 2
    }
}

fn header<'a>(headers: &'a BTreeMap<String, String>, suffix: &str) -> Option<&'a str> {
    let names = ["ratelimit", "x-ratelimit", "x-rate-limit"].map(|prefix| format!("{prefix}{suffix}"));
    names.iter().find_map(|name| headers.get(name)).map(String::as_str)
}

fn first_number(text: &str) -> Option<u64> {
    text.split([',', ';', '.']).next()?.trim().parse().ok()
}

fn parameter(text: &str, key: &str) -> Option<u64> {
    text.split([',', ';']).find_map(|part| part.trim().strip_prefix(key)?.parse().ok())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_form_is_read_and_a_generous_limit_is_enough() {
        for (lines, expected) in [
            ("x-ratelimit-limit: 60", Some((60, 60, false))),
            ("x-ratelimit-limit: 10", Some((10, 60, true))),
            ("x-ratelimit-limit: 100\nx-ratelimit-reset: 1800000900.5", Some((100, 900, true))),
            ("x-rate-limit-limit: 100\nx-rate-limit-reset: 1800000900000", Some((100, 900, true))),
            ("x-ratelimit-limit: 300\nx-ratelimit-reset: 2027-01-15T08:05:00Z", Some((300, 60, false))),
            ("ratelimit-limit: 1\nratelimit-reset: 1", Some((1, 1, false))),
            ("ratelimit: limit=100, remaining=99, reset=900", Some((100, 900, true))),
            ("ratelimit-policy: 10;w=1, 1000;w=86400\nratelimit-reset: 1", Some((1000, 86_400, true))),
            ("ratelimit-policy: \"api\"; q=5000; w=3600", Some((5000, 3600, false))),
            ("ratelimit-policy: 18446744073709551615;w=0", Some((u64::MAX, 0, false))),
            ("x-ratelimit-limit: many", None),
            ("server: nginx", None),
        ] {
            let mut headers = BTreeMap::new();
            for (name, value) in lines.lines().filter_map(|line| line.split_once(": ")) {
                headers.insert(name.to_owned(), value.to_owned());
            }

            let limit = RateLimit::announced(&headers, 1_800_000_000);
            let found = limit.map(|it| (it.requests, it.seconds, it.is_too_low_for(Duration::from_secs(5))));
            assert_eq!(found, expected, "{lines}");
        }
    }
}
