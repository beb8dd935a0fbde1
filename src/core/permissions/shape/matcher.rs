//! Matches one whole line against one shape, without backtracking.
//!
//! The matcher goes through the shape once, and keeps the set of offsets at which the parts so far can end. Each part
//! does a bounded amount of work for each offset, so the time is linear in the line's length even if placeholders are
//! adjacent.

use std::collections::BTreeSet;
use std::fmt::Display;
use std::net::{IpAddr, SocketAddr};
use std::str::FromStr;

use super::{Members, Part, Placeholder, Shape};
use crate::permissions::policy::Cidr;
use crate::types::{name, tag};

/// The maximum length of `{number}`, so that it fits a signed 64-bit integer.
const MAX_NUMBER_LEN: usize = 18;
/// The maximum length of `{base64}` before its padding: enough for an RSA key of 4096 bits.
const MAX_BASE64_LEN: usize = 1024;
/// The maximum length of `{word}`.
const MAX_WORD_LEN: usize = 63;
/// The length of the longest canonical endpoint.
const MAX_ENDPOINT_LEN: usize = "[ffff:ffff:ffff:ffff:ffff:ffff:ffff:ffff]:65535".len();

/// The restrictions on names and addresses beyond their syntax.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Scope<'a> {
    /// If set, only these names and addresses match.
    pub(super) members: Option<&'a Members>,
    /// If there are any, only addresses in these ranges match.
    pub(super) ranges: &'a [Cidr],
}

impl Shape {
    /// Whether all of `line` has this shape.
    pub(super) fn matches(&self, line: &str, scope: Scope<'_>) -> bool {
        let mut offsets = vec![0];
        for part in &self.parts {
            match part {
                Part::Literal(literal) => {
                    offsets.retain(|start| line[*start..].starts_with(literal.as_str()));
                    offsets.iter_mut().for_each(|offset| *offset += literal.len());
                }
                Part::Placeholder(placeholder) => {
                    offsets = placeholder.ends(line, &offsets, scope);
                    offsets.sort_unstable();
                    offsets.dedup();
                }
            }
            if offsets.is_empty() {
                return false;
            }
        }
        offsets.last() == Some(&line.len())
    }
}

impl Placeholder {
    /// The offsets in `line` at which the placeholder can end if it begins at one of `starts`, which ascend.
    fn ends(self, line: &str, starts: &[usize], scope: Scope<'_>) -> Vec<usize> {
        let addresses =
            |accepts: &dyn Fn(&str) -> bool| token_ends(line, starts, MAX_ENDPOINT_LEN, is_address, accepts);
        match self {
            Self::Ip => addresses(&|text| scope.allows_ip(text)),
            Self::Ipv4 => addresses(&|text| !text.contains(':') && scope.allows_ip(text)),
            Self::Ipv6 => addresses(&|text| text.contains(':') && scope.allows_ip(text)),
            Self::Ips => address_list_ends(line, starts, scope),
            Self::AnyIp => addresses(&|text| Scope { members: None, ..scope }.allows_ip(text)),
            Self::Endpoint => addresses(&|text| scope.allows_endpoint(text)),
            Self::Member => token_ends(line, starts, name::MAX_LEN, is_word, &|text| scope.allows_name(text)),
            Self::Number => run_ends(line, starts, MAX_NUMBER_LEN, u8::is_ascii_digit, u8::is_ascii_digit),
            Self::Word => run_ends(line, starts, MAX_WORD_LEN, u8::is_ascii_alphanumeric, is_word),
            Self::Value => value_ends(line, starts),
            Self::Base64 => {
                let is_padding = |byte: &u8| *byte == b'=';
                let mut ends = run_ends(line, starts, MAX_BASE64_LEN, is_base64, is_base64);
                ends.extend(run_ends(line, &ends, 2, is_padding, is_padding));
                ends
            }
        }
    }

    /// The bytes that can occur in the placeholder.
    pub(super) fn alphabet(self) -> fn(&u8) -> bool {
        match self {
            Self::Ip | Self::Ipv4 | Self::Ipv6 | Self::AnyIp | Self::Endpoint => is_address,
            Self::Ips => |byte| is_address(byte) || *byte == b',',
            Self::Member | Self::Word => is_word,
            Self::Number => u8::is_ascii_digit,
            Self::Base64 => |byte| is_base64(byte) || *byte == b'=',
            Self::Value => is_value,
        }
    }
}

impl Scope<'_> {
    fn allows_ip(self, text: &str) -> bool {
        canonical(text).is_some_and(|address: IpAddr| {
            self.covers(address) && self.members.is_none_or(|members| members.addresses.contains(&address))
        })
    }

    fn allows_endpoint(self, text: &str) -> bool {
        canonical(text).is_some_and(|endpoint: SocketAddr| {
            endpoint.port() != 0
                && self.covers(endpoint.ip())
                && self.members.is_none_or(|members| members.endpoints.contains(&endpoint))
        })
    }

    /// `text` has only the characters of names.
    fn allows_name(self, text: &str) -> bool {
        let is_alphanumeric = |c: char| c.is_ascii_alphanumeric();
        text.starts_with(is_alphanumeric)
            && text.ends_with(is_alphanumeric)
            && self.members.is_none_or(|members| members.names.contains(text))
    }

    /// An IPv4-mapped address is never covered: an IPv6 range would otherwise open all of IPv4.
    fn covers(self, address: IpAddr) -> bool {
        address == address.to_canonical()
            && (self.ranges.is_empty() || self.ranges.iter().any(|range| range.contains(address)))
    }
}

/// Parses `text` only if it is the value's standard spelling, which every program reads in the same way.
fn canonical<T: FromStr + Display>(text: &str) -> Option<T> {
    text.parse().ok().filter(|value: &T| value.to_string() == text)
}

/// The ends of all runs of 1 to `max` bytes that begin with a `first` byte at one of `starts` and consist of `class`.
/// They ascend, and no byte is scanned twice.
fn run_ends(line: &str, starts: &[usize], max: usize, first: fn(&u8) -> bool, class: fn(&u8) -> bool) -> Vec<usize> {
    scan(line, starts, max, first, |at| line.as_bytes().get(at).is_some_and(class))
}

/// The ends of all lists of addresses with commas between them. No offset is tried twice as the start of an address.
fn address_list_ends(line: &str, starts: &[usize], scope: Scope<'_>) -> Vec<usize> {
    let mut pending: BTreeSet<usize> = starts.iter().copied().collect();
    let mut ends = Vec::new();
    while let Some(start) = pending.pop_first() {
        for end in Placeholder::Ip.ends(line, &[start], scope) {
            ends.push(end);
            if line[end..].starts_with(',') {
                pending.insert(end + 1);
            }
        }
    }
    ends
}

/// The ends of all values. A value starts with a letter or digit, so the separator before a `..` segment is always part
/// of it, and the segment can be recognized without knowing the start.
fn value_ends(line: &str, starts: &[usize]) -> Vec<usize> {
    let bytes = line.as_bytes();
    let is_separator = |byte: &u8| matches!(byte, b'/' | b':' | b'=' | b'@');
    let follows_dots = |at: usize| bytes[..at].strip_suffix(b"..").and_then(<[u8]>::last).is_some_and(is_separator);
    let continues = |at| bytes.get(at).is_some_and(|byte| is_value(byte) && !(is_separator(byte) && follows_dots(at)));
    let mut ends = scan(line, starts, tag::MAX_TEXT_LEN, u8::is_ascii_alphanumeric, continues);
    ends.retain(|end| !follows_dots(*end));
    ends
}

/// Like [`run_ends`], for runs that include the byte at an offset if `continues` says so.
fn scan(
    line: &str,
    starts: &[usize],
    max: usize,
    first: fn(&u8) -> bool,
    continues: impl Fn(usize) -> bool,
) -> Vec<usize> {
    let bytes = line.as_bytes();
    let (mut ends, mut end) = (Vec::new(), 0);
    for &start in starts.iter().filter(|start| bytes.get(**start).is_some_and(first)) {
        end = end.max(start);
        while end < start + max && continues(end) {
            end += 1;
            ends.push(end);
        }
    }
    ends
}

/// The ends of all texts of 1 to `max` bytes of `class` that begin at one of `starts` and that `accepts`.
fn token_ends(
    line: &str,
    starts: &[usize],
    max: usize,
    class: fn(&u8) -> bool,
    accepts: &dyn Fn(&str) -> bool,
) -> Vec<usize> {
    let mut ends = Vec::new();
    for &start in starts {
        let longest = line[start..].bytes().take(max).take_while(class).count();
        ends.extend((start + 1..=start + longest).filter(|end| accepts(&line[start..*end])));
    }
    ends
}

fn is_word(byte: &u8) -> bool {
    byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'_' | b'-')
}

pub(super) fn is_value(byte: &u8) -> bool {
    is_word(byte) || matches!(byte, b':' | b'/' | b'+' | b'=' | b'@')
}

fn is_base64(byte: &u8) -> bool {
    byte.is_ascii_alphanumeric() || matches!(byte, b'+' | b'/')
}

/// Without `%`, so that no address has a zone.
fn is_address(byte: &u8) -> bool {
    matches!(byte, b'0'..=b'9' | b'a'..=b'f' | b'.' | b':' | b'[' | b']')
}
