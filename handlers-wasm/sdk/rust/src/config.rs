//! The handler's config: the strings in `[handler.config]`.
//!
//! A missing or invalid value is a permanent failure that names its key, because a retry would read the same value.
//! Values are not cached.

use std::fmt::Display;
use std::ops::RangeInclusive;

use crate::Failure;
use crate::bindings::wasi::config::store;

/// The value of `key`, if it is set and not empty.
pub fn optional(key: &str) -> Result<Option<String>, Failure> {
    match store::get(key) {
        Ok(value) => Ok(value.filter(|value| !value.is_empty())),
        Err(store::Error::Upstream(reason) | store::Error::Io(reason)) => {
            Err(Failure::Retry(format!("config key `{key}` could not be read: {reason}")))
        }
    }
}

/// The value of `key`, which must be set.
pub fn required(key: &str) -> Result<String, Failure> {
    optional(key)?
        .ok_or_else(|| Failure::Permanent(format!("config key `{key}` is missing: set it in the handler's config")))
}

/// The domain name under `key`, which must be set. The host converts a name in Unicode to Punycode; a value that it
/// cannot convert is returned as it is.
pub fn domain(key: &str) -> Result<String, Failure> {
    optional(&format!("ascii:{key}"))?.map_or_else(|| required(key), Ok)
}

/// The number under `key`, or `default` if there is none.
pub fn number(key: &str, default: u32, range: RangeInclusive<u32>) -> Result<u32, Failure> {
    optional(key)?.map_or(Ok(default), |value| number_in(key, &value, range))
}

/// The TTL in seconds under the key `ttl`, or `default`. `usual` is the range that the provider normally accepts. A
/// number outside it is still returned, because some plans allow more and the provider can refuse it (see
/// [`write`](crate::write)).
pub fn ttl(default: u32, usual: RangeInclusive<u32>) -> Result<u32, Failure> {
    optional("ttl")?.map_or(Ok(default), |value| ttl_of(&value, usual))
}

/// The boolean under `key`, if it is set.
pub fn boolean(key: &str) -> Result<Option<bool>, Failure> {
    optional(key)?.map(|value| parse_bool(key, &value)).transpose()
}

/// A permanent failure about the value of `key`.
pub fn invalid(key: &str, problem: impl Display) -> Failure {
    Failure::Permanent(format!("config key `{key}`: {problem}"))
}

fn number_in(key: &str, value: &str, range: RangeInclusive<u32>) -> Result<u32, Failure> {
    value.trim().parse().ok().filter(|number| range.contains(number)).ok_or_else(|| {
        invalid(key, format_args!("`{value}` is not a number from {} to {}", range.start(), range.end()))
    })
}

/// The largest TTL that DNS allows, in seconds.
const MAX_TTL: u32 = i32::MAX as u32;

fn ttl_of(value: &str, usual: RangeInclusive<u32>) -> Result<u32, Failure> {
    number_in("ttl", value, 0..=MAX_TTL).map_err(|_| {
        let (least, most) = (usual.start(), usual.end());
        let remedy = seconds(value.trim()).map(|seconds| format!(": write {seconds}")).unwrap_or_default();
        invalid("ttl", format_args!("`{value}` is not a number from {least} to {most}{remedy}"))
    })
}

/// Converts a duration such as `5m` to seconds.
fn seconds(text: &str) -> Option<u32> {
    let (number, unit) = text.split_at(text.len().checked_sub(1).filter(|at| text.is_char_boundary(*at))?);
    let unit = match unit {
        "s" => 1,
        "m" => 60,
        "h" => 3600,
        "d" => 86_400,
        _ => return None,
    };
    number.trim().parse::<u32>().ok()?.checked_mul(unit)
}

fn parse_bool(key: &str, value: &str) -> Result<bool, Failure> {
    value.trim().parse().map_err(|_| invalid(key, format_args!("`{value}` is neither true nor false")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn number_in_range_is_accepted() {
        assert_eq!(number_in("ttl", "1", 1..=86_400).unwrap(), 1);
        assert_eq!(number_in("ttl", " 86400 ", 1..=86_400).unwrap(), 86_400);
    }

    #[test]
    fn invalid_number_fails_permanently_with_key_value_and_range() {
        for value in ["0", "86401", "-1", "60s", "4294967297", "1.5"] {
            let Err(Failure::Permanent(reason)) = number_in("ttl", value, 1..=86_400) else { panic!("took {value}") };
            assert_eq!(reason, format!("config key `ttl`: `{value}` is not a number from 1 to 86400"));
        }
    }

    #[test]
    fn unusual_ttl_is_accepted_and_duration_is_refused_with_advice() {
        for ttl in [0, 30, 86_401, 2_147_483_647] {
            assert_eq!(ttl_of(&ttl.to_string(), 60..=86_400).unwrap(), ttl);
        }
        for (value, remedy) in [
            ("5m", ": write 300"),
            ("1 h", ": write 3600"),
            ("60s", ": write 60"),
            ("soon", ""),
            ("1.5", ""),
            ("-1", ""),
            ("m", ""),
            ("é", ""),
            ("2147483648", ""),
            ("4294967295d", ""),
        ] {
            let Err(Failure::Permanent(reason)) = ttl_of(value, 60..=86_400) else { panic!("took {value}") };
            assert_eq!(reason, format!("config key `ttl`: `{value}` is not a number from 60 to 86400{remedy}"));
        }
    }

    #[test]
    fn boolean_is_true_or_false() {
        assert!(parse_bool("proxied", "true").unwrap() && !parse_bool("proxied", " false ").unwrap());
        let Err(Failure::Permanent(reason)) = parse_bool("proxied", "yes") else { panic!("taken") };
        assert_eq!(reason, "config key `proxied`: `yes` is neither true nor false");
    }
}
