//! Recognizes credentials that are not in `[secrets]` by the name that they go by: a token in a handler's config, or
//! one that a login returned.
//!
//! This is a heuristic. It prefers redacting too much, because a value that is replaced everywhere still replays.

use std::ops::Range;

/// A name with one of these endings is that of a credential.
const CERTAIN: [&str; 11] = [
    "token",
    "secret",
    "password",
    "passwd",
    "passphrase",
    "credential",
    "credentials",
    "authorization",
    "cookie",
    "apikey",
    "privatekey",
];
/// A name with one of these endings is that of a credential if its value looks random.
const POSSIBLE: [&str; 7] = ["key", "auth", "pass", "pwd", "sig", "signature", "session"];
/// Values that switch a credential on or off.
const SWITCHES: [&str; 8] = ["true", "false", "yes", "no", "on", "off", "none", "null"];
/// A value in a text is judged by its start, which keeps the search linear.
const MAX_JUDGED_BYTES: usize = 256;
/// A shorter value does not look random.
const MIN_RANDOM_BYTES: usize = 16;

/// Whether `value` is a credential, judging by its `name`.
pub(super) fn is_credential(name: &[u8], value: &[u8]) -> bool {
    // `{secret}` and the variables of templates only stand for a credential.
    let is_placeholder = [&b"{{"[..], b"${", b"{secret}", b"%7Bsecret"].iter().any(|start| value.starts_with(start));
    if value.is_empty() || is_placeholder || SWITCHES.iter().any(|word| value.eq_ignore_ascii_case(word.as_bytes())) {
        return false;
    }
    has_ending(name, &CERTAIN) || (has_ending(name, &POSSIBLE) && looks_random(value))
}

/// Ignores case and punctuation, so that `X-API-Key`, `api_key` and `apiKey` are one name.
fn has_ending(name: &[u8], endings: &[&str]) -> bool {
    let letters = name.iter().rev().filter(|byte| byte.is_ascii_alphabetic()).map(u8::to_ascii_lowercase);
    endings.iter().any(|ending| letters.clone().take(ending.len()).eq(ending.bytes().rev()))
}

fn looks_random(value: &[u8]) -> bool {
    let has = |class: fn(&u8) -> bool| value.iter().any(class);
    let classes = [u8::is_ascii_digit, u8::is_ascii_lowercase, u8::is_ascii_uppercase].map(has);
    value.len() >= MIN_RANDOM_BYTES && !has(u8::is_ascii_whitespace) && classes.iter().filter(|has| **has).count() > 1
}

/// The parts of a URL's path that look random. The URLs of chat webhooks have their credential there.
pub(super) fn in_path(url: &str) -> impl Iterator<Item = &str> {
    let rest = url.strip_prefix("https://").or_else(|| url.strip_prefix("http://")).unwrap_or_default();
    let segments = rest.split(['?', '#']).next().unwrap_or_default().split('/').skip(1);
    segments.filter(|segment| !segment.contains(['.', '{']) && looks_random(segment.as_bytes()))
}

/// The places of the credentials in `text`, in order: in JSON, XML, queries, forms, and the passwords of URLs.
pub(super) fn find(text: &[u8]) -> Vec<Range<usize>> {
    let is_name = |byte: &u8| byte.is_ascii_alphanumeric() || matches!(byte, b'_' | b'-');
    let (mut found, mut at) = (Vec::new(), 0);
    while let Some(start) = text[at..].iter().position(is_name).map(|skipped| at + skipped) {
        at = start + text[start..].iter().take_while(|byte| is_name(byte)).count();
        let (name, rest) = (&text[start..at], &text[at..]);
        let value = if rest.starts_with(b"://") {
            password(rest)
        } else if has_ending(name, &CERTAIN) || has_ending(name, &POSSIBLE) {
            let is_element = text[..start].ends_with(b"<");
            let head = &rest[..rest.len().min(MAX_JUDGED_BYTES)];
            let is_found = value(head, is_element).is_some_and(|value| is_credential(name, &head[value]));
            if is_found { value(rest, is_element) } else { None }
        } else {
            None
        };
        if let Some(value) = value {
            found.push(at + value.start..at + value.end);
            at += value.end;
        }
    }
    found
}

/// The password in `://user:password@host`.
fn password(rest: &[u8]) -> Option<Range<usize>> {
    let authority = up_to(rest, 3, b"/?#\"'<> \t\r\n");
    let end = rest[..authority.end].iter().rposition(|byte| *byte == b'@')?;
    // A user without a password is usually a token.
    Some(rest[3..end].iter().position(|byte| *byte == b':').map_or(3, |colon| colon + 4)..end)
        .filter(|password| !password.is_empty())
}

/// The value that follows a name: `=value`, `="value"`, `": "value"`, the same inside a JSON string, or `>value<`.
fn value(rest: &[u8], is_element: bool) -> Option<Range<usize>> {
    let skip = |from: usize, bytes: &[u8]| from + rest[from..].iter().take_while(|byte| bytes.contains(byte)).count();
    let separator = skip(0, b"\\\"' ");
    match rest.get(separator)? {
        b'>' if is_element => Some(up_to(rest, separator + 1, b"<")),
        sign @ (b':' | b'=') => {
            let start = skip(separator + 1, b" \t\r\n");
            match &rest[start..] {
                [b'\\', b'"', ..] => Some(up_to(rest, start + 2, b"\\")),
                [b'\'', ..] => Some(up_to(rest, start + 1, b"'")),
                [b'"', ..] if start > separator + 1 || *sign == b':' || !is_end_of_string(&rest[start + 1..]) => {
                    Some(json_string(rest, start + 1))
                }
                _ if *sign == b'=' => Some(up_to(rest, separator + 1, b"&;,\"'<>\\ \t\r\n")),
                _ => None,
            }
        }
        _ => None,
    }
}

/// Whether the quote before `rest` closes a JSON string, as in `"https://example.org/?token=",`.
fn is_end_of_string(rest: &[u8]) -> bool {
    rest.first().is_none_or(|byte| b",}] \r\n".contains(byte))
}

fn up_to(text: &[u8], start: usize, ends: &[u8]) -> Range<usize> {
    start..start + text[start..].iter().take_while(|byte| !ends.contains(byte)).count()
}

fn json_string(text: &[u8], start: usize) -> Range<usize> {
    let mut end = start;
    while text.get(end).is_some_and(|byte| *byte != b'"') {
        end += if text[end] == b'\\' { 2 } else { 1 };
    }
    start..end.min(text.len())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn credentials_are_found_by_their_names() {
        for (text, expected) in [
            (r#"{"access_token": "a\"b", "token_type": "Bearer"}"#, vec![r#"a\"b"#]),
            (r#"{"body":"{\"clientSecret\":\"abc\"}"}"#, vec!["abc"]),
            ("https://a.example/?page=2&api_key=abc&b=1", vec!["abc"]),
            ("redis://user:p:w@host/ https://t0ken@host/a@b", vec!["p:w", "t0ken"]),
            ("<SessionToken>abc</SessionToken><Name>x</Name>", vec!["abc"]),
            ("password = 'a b' secret=\"c\"", vec!["a b", "c"]),
            (r#"{"key": "environment-name", "routing_key": "0123456789abcdef"}"#, vec!["0123456789abcdef"]),
            (r#"{"token": null, "password": "", "next": "/?token=", "secret": 5}"#, vec![]),
            ("token={secret} use_token=true the token: expired", vec![]),
            ("token\":\"cut\\", vec!["cut\\"]),
        ] {
            let found: Vec<&str> = find(text.as_bytes()).into_iter().map(|place| &text[place]).collect();
            assert_eq!(found, expected, "{text}");
            // No prefix makes it read beyond the end.
            (0..text.len()).for_each(|end| drop(find(&text.as_bytes()[..end])));
        }
    }

    #[test]
    fn only_random_path_segments_count() {
        let found = |url| in_path(url).collect::<Vec<_>>();
        assert_eq!(found("https://chat.example/hooks/T01/aB3dE5gH7jK9mN1pQ?wait=1"), ["aB3dE5gH7jK9mN1pQ"]);
        assert_eq!(found("https://a.example/api/v1/zones/www2.example.org./notification-channels"), [""; 0]);
    }
}
