//! Readers for values that several sections have: names, durations, counts, addresses, paths. Each checks the range and
//! gives a remedy.

use std::fmt;
use std::net::{IpAddr, SocketAddr};
use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::str::FromStr;
use std::time::Duration;

use toml::Spanned;
use toml::de::DeValue;

use super::super::advice::meant;
use super::super::error::{Findings, Reported};
use super::super::raw::{Table, Text, wrong_type};
use super::remedy;
use crate::permissions::policy::{host_name_problem, quoted};
use crate::types::name::NameError;

/// The maximum length of a path in bytes, as in the system.
pub(super) const MAX_PATH: usize = 4095;

/// The units of durations in milliseconds, the longest first.
const UNITS: [(&str, u64); 5] = [("d", 86_400_000), ("h", 3_600_000), ("m", 60_000), ("s", 1000), ("ms", 1)];

/// The name at `key`.
pub fn name<T: FromStr<Err = NameError>>(
    table: &Table<'_>,
    key: &str,
    example: &str,
    findings: &mut Findings,
) -> Result<T, Reported> {
    let text = table.required(key, example, findings)?;
    parse_name(key, &text, findings)
}

/// `text`, found at `key`, as a name.
pub fn parse_name<T: FromStr<Err = NameError>>(
    key: &str,
    text: &Text<'_>,
    findings: &mut Findings,
) -> Result<T, Reported> {
    text.get_ref().parse().map_err(|error: NameError| {
        let message = format!("`{key}` is not a valid name: {error}");
        findings.report(text.span(), message, remedy::name(text.get_ref()))
    })
}

/// The duration at `key`, or `default`.
pub fn duration(
    table: &Table<'_>,
    key: &str,
    default: Duration,
    range: RangeInclusive<Duration>,
    findings: &mut Findings,
) -> Result<Duration, Reported> {
    let Some(value) = table.get(key) else { return Ok(default) };
    read_duration(key, value, range, &format!("; the default is {}", Spoken(default)), findings)
}

/// The duration at `key`, which is required because no default suits everyone. `example` is used in messages.
pub fn required_duration(
    table: &Table<'_>,
    key: &str,
    example: Duration,
    range: RangeInclusive<Duration>,
    findings: &mut Findings,
) -> Result<Duration, Reported> {
    let Some(value) = table.get(key) else {
        return Err(table.missing(key, &format!("\"{}\"", Spoken(example)), findings));
    };
    read_duration(key, value, range, "", findings)
}

fn read_duration(
    key: &str,
    value: &Spanned<DeValue<'_>>,
    range: RangeInclusive<Duration>,
    more: &str,
    findings: &mut Findings,
) -> Result<Duration, Reported> {
    let (from, to) = (Spoken(*range.start()), Spoken(*range.end()));
    let help = || {
        meant(value.get_ref()).and_then(|written| remedy::duration(key, &written, &range)).unwrap_or_else(|| {
            format!("use {from} to {to}, in quotes, as whole numbers with d, h, m, s or ms and the longer unit first")
        })
    };
    let text = match value.get_ref() {
        DeValue::String(text) => text.as_ref(),
        DeValue::Integer(_) | DeValue::Float(_) => {
            return Err(findings.report(value.span(), format!("`{key}` is a number without a unit"), help()));
        }
        _ => return Err(wrong_type(key, value, "a duration", &help(), findings)),
    };
    let Some(duration) = parse_duration(text) else {
        return Err(findings.report(value.span(), format!("`{key}` is not a duration: \"{}\"", quoted(text)), help()));
    };
    if range.contains(&duration) {
        Ok(duration)
    } else {
        let message = format!("`{key}` is out of range: {}", Spoken(duration));
        Err(findings.report(value.span(), message, format!("use {from} to {to}{more}")))
    }
}

/// Reads a duration as the config writes it: whole numbers with units, each unit once, the longer one first.
pub fn parse_duration(text: &str) -> Option<Duration> {
    let mut rest = text;
    let mut units = UNITS.iter();
    let mut total = Duration::ZERO;
    while !rest.is_empty() {
        let (digits, tail) = rest.split_at(rest.find(|c: char| !c.is_ascii_digit())?);
        let (unit, after) = tail.split_at(tail.find(|c: char| !c.is_ascii_alphabetic()).unwrap_or(tail.len()));
        let (_, each) = units.find(|(name, _)| *name == unit)?;
        let milliseconds = digits.parse::<u64>().ok()?.checked_mul(*each)?;
        total = total.checked_add(Duration::from_millis(milliseconds))?;
        rest = after;
    }
    (!text.is_empty()).then_some(total)
}

/// A duration in the config's notation.
#[derive(Clone, Copy, Debug)]
pub struct Spoken(pub Duration);

impl fmt::Display for Spoken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut rest = self.0.as_millis();
        if rest == 0 {
            return f.write_str("0s");
        }
        for (unit, each) in UNITS {
            let count = rest / u128::from(each);
            rest %= u128::from(each);
            if count > 0 {
                write!(f, "{count}{unit}")?;
            }
        }
        Ok(())
    }
}

/// The count at `key`, or `default`.
pub fn count(
    table: &Table<'_>,
    key: &str,
    default: u32,
    range: RangeInclusive<u32>,
    findings: &mut Findings,
) -> Result<u32, Reported> {
    let Some(value) = table.integer(key, findings)? else { return Ok(default) };
    u32::try_from(*value.get_ref()).ok().filter(|count| range.contains(count)).ok_or_else(|| {
        let help = format!("use {} to {}; the default is {default}", range.start(), range.end());
        findings.report(value.span(), format!("`{key}` is out of range: {}", value.get_ref()), help)
    })
}

/// The ratio at `key`, from 0 to 1.
pub(super) fn ratio(table: &Table<'_>, key: &str, default: f64, findings: &mut Findings) -> Result<f64, Reported> {
    let Some(value) = table.get(key) else { return Ok(default) };
    let help = || {
        let respelled = meant(value.get_ref()).and_then(|written| remedy::ratio(key, &written));
        respelled.unwrap_or_else(|| format!("use 0 to 1; the default is {default:?}"))
    };
    let number = match value.get_ref() {
        DeValue::Float(number) => number.as_str().parse().ok(),
        DeValue::Integer(number) => number.as_str().parse().ok(),
        _ => return Err(wrong_type(key, value, "a number", &help(), findings)),
    };
    let number = number.filter(|number| (0.0..=1.0).contains(number));
    number.ok_or_else(|| findings.report(value.span(), format!("`{key}` is out of range"), help()))
}

/// The path at `key`, as it is written.
pub(in crate::config) fn path(
    table: &Table<'_>,
    key: &str,
    findings: &mut Findings,
) -> Result<Option<PathBuf>, Reported> {
    table.text(key, findings)?.map(|text| parse_path(key, &text, text.get_ref(), MAX_PATH, findings)).transpose()
}

/// `path`, which is part of `text` at `key`, as a path of at most `limit` bytes.
pub(super) fn parse_path(
    key: &str,
    text: &Text<'_>,
    path: &str,
    limit: usize,
    findings: &mut Findings,
) -> Result<PathBuf, Reported> {
    let mut report = |message: String, help: &str| Err(findings.report(text.span(), message, help));
    if path.is_empty() {
        return report(format!("`{key}` has an empty path"), "write a path, or leave the key out if it is optional");
    }
    if path.contains('\0') {
        return report(format!("`{key}` has a zero byte in its path"), "leave it out: file names cannot have one");
    }
    if path.len() > limit {
        let message = format!("`{key}` has a path of {} bytes, the system takes {limit}", path.len());
        return report(message, "choose a shorter path");
    }
    Ok(PathBuf::from(path))
}

/// `text`, found at `key`, as an address and port. The caller checks for port 0 and for unusable addresses. `usual` is
/// the port that a remedy suggests.
pub(super) fn socket_address(
    key: &str,
    text: &Text<'_>,
    usual: u16,
    findings: &mut Findings,
) -> Result<SocketAddr, Reported> {
    let written = *text.get_ref();
    written.parse().map_err(|_| {
        let help = remedy::socket_address(key, written, usual);
        findings.report(text.span(), format!("`{key}` is not an address with a port: \"{}\"", quoted(written)), help)
    })
}

/// Whether a resolver would look up `host`. If the last label has only digits, it is a mistyped address.
pub(super) fn is_resolvable(host: &str) -> bool {
    let last = host.rsplit('.').next().unwrap_or_default();
    host_name_problem(host).is_none() && !last.bytes().all(|byte| byte.is_ascii_digit())
}

/// An address that visitors can connect to. `help` replaces the usual advice, unless the address is only misspelled.
pub(super) fn dialable(
    key: &str,
    text: &Text<'_>,
    help: Option<&str>,
    findings: &mut Findings,
) -> Result<IpAddr, Reported> {
    let written = *text.get_ref();
    let Ok(address) = written.parse::<IpAddr>() else {
        let message = format!("`{key}` has no address in \"{}\"", quoted(written));
        return Err(findings.report(text.span(), message, remedy::ip_address(written)));
    };
    let Some((what, usual)) = not_dialable(address, None) else { return Ok(address) };

    let help = help.filter(|_| address == address.to_canonical()).map_or(usual, str::to_owned);
    Err(findings.report(text.span(), format!("`{key}` has {what}: {address}"), help))
}

/// Why no node could connect to `address`, if that is so, and what to write instead. `port` is the one that was
/// written with it.
pub(super) fn not_dialable(address: IpAddr, port: Option<u16>) -> Option<(&'static str, String)> {
    const ONE: &str = "write one server's own address";
    let broadcast = matches!(address, IpAddr::V4(address) if address.is_broadcast());
    let mapped = matches!(address, IpAddr::V6(address) if address.to_ipv4_mapped().is_some());
    if address.is_unspecified() {
        Some(("the unspecified address", ONE.into()))
    } else if address.is_multicast() {
        Some(("a multicast address", ONE.into()))
    } else if broadcast {
        Some(("the broadcast address", ONE.into()))
    } else if mapped {
        let port = port.map(|port| format!(":{port}")).unwrap_or_default();
        Some(("an IPv4 address in IPv6 form", format!("write the address as \"{}{port}\"", address.to_canonical())))
    } else {
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_are_read_and_spoken() {
        let cases = [
            ("500ms", 500, "500ms"),
            ("5s", 5000, "5s"),
            ("5m", 300_000, "5m"),
            ("72h", 259_200_000, "3d"),
            ("1m30s", 90_000, "1m30s"),
            ("1d2h3m4s5ms", 93_784_005, "1d2h3m4s5ms"),
            ("90s", 90_000, "1m30s"),
            ("0s", 0, "0s"),
        ];
        for (text, milliseconds, spoken) in cases {
            let duration = parse_duration(text).expect(text);
            assert_eq!((duration.as_millis(), Spoken(duration).to_string().as_str()), (milliseconds, spoken), "{text}");
        }
        let bad =
            ["", "5", "s", "5 s", " 5s", "5s ", "-5s", "+5s", "1.5s", "5S", "5sec", "30s1m", "1s1s", "5s5", "5µs"];
        for text in bad.into_iter().chain(["18446744073709551615d", "99999999999999999999s", "5\u{0660}s"]) {
            assert_eq!(parse_duration(text), None, "{text}");
        }
    }
}
