//! Recognizes credentials that are not in `[secrets]` by their name or their shape: a token in a handler's config,
//! in a webhook's URL, or in the answer to a login.
//!
//! This is a heuristic. It prefers redacting too much, because a value that is replaced everywhere still replays.

use std::ops::Range;

use picored_core::types::credential::{SCHEMES, is_credential, is_one_of, is_suspect, looks_random};

use super::pattern::timestamp;

/// A value in a text is judged by its start, which keeps the search linear.
const MAX_JUDGED_BYTES: usize = 256;
/// A shorter value does not look random, even if it mixes digits and both cases.
const MIN_MIXED_BYTES: usize = 10;
/// The shortest run of letters and digits that may be an id or a part of a token.
const MIN_ID_BYTES: usize = 8;

/// Splits `Bearer TOKEN` into its scheme and its credential.
pub(super) fn split_scheme(value: &str) -> Option<(&str, &str)> {
    value.split_once(' ').filter(|(scheme, _)| is_one_of(scheme.as_bytes(), &SCHEMES))
}

/// Stricter than [`looks_random`] about words: `ListHostedZones` and `notification-channels-v2` are not opaque.
pub(super) fn is_opaque(value: &[u8]) -> bool {
    let count = |class: fn(&u8) -> bool| value.iter().filter(|byte| class(byte)).count();
    let [digits, lower, upper] = [u8::is_ascii_digit, u8::is_ascii_lowercase, u8::is_ascii_uppercase].map(count);
    let is_mixed = |id: &[u8]| id.iter().any(u8::is_ascii_digit) && id.iter().any(u8::is_ascii_alphabetic);
    (looks_random(value) && (ids(value).any(is_mixed) || 3 * upper >= value.len()))
        || (value.len() >= MIN_MIXED_BYTES && digits + lower + upper == value.len() && digits.min(lower).min(upper) > 0)
}

/// The long runs of letters and digits in `text`.
pub(super) fn ids(text: &[u8]) -> impl Iterator<Item = &[u8]> {
    text.split(|byte| !byte.is_ascii_alphanumeric()).filter(|run| run.len() >= MIN_ID_BYTES)
}

/// The path segments and query values of all URLs in `text` that could be tokens. Webhooks have their credential there.
pub(super) fn in_urls(text: &str) -> impl Iterator<Item = &str> {
    text.split("://").skip(1).flat_map(|rest| {
        let url = rest.split(|c: char| c.is_whitespace() || "\"'<>,#\\".contains(c)).next().unwrap_or_default();
        let (path, query) = url.split_once('?').unwrap_or((url, ""));
        let values = query.split('&').map(|pair| pair.split_once('=').map_or(pair, |(_, value)| value));
        // Host names, templates, times and encoded text are no tokens.
        path.split('/').skip(1).chain(values).filter(|part| {
            let is_of_base64 =
                |escape: &str| escape.get(..2).is_some_and(|it| is_one_of(it.as_bytes(), &["2b", "2f", "3d"]));
            !part.contains(['.', '{']) && timestamp(part).is_none() && part.split('%').skip(1).all(is_of_base64)
        })
    })
}

/// The places of the credentials in `text`, in order: in JSON, XML, YAML, headers, queries and forms, the passwords of
/// URLs, and JSON Web Tokens.
pub(super) fn find(text: &[u8]) -> Vec<Range<usize>> {
    let is_name = |byte: &u8| byte.is_ascii_alphanumeric() || matches!(byte, b'_' | b'-');
    let (mut found, mut at) = (Vec::new(), 0);
    while let Some(start) = text[at..].iter().position(is_name).map(|skipped| at + skipped) {
        at = start + text[start..].iter().take_while(|byte| is_name(byte)).count();
        let (name, rest) = (&text[start..at], &text[at..]);
        if name.starts_with(b"eyJ") && rest.starts_with(b".") {
            at += rest.iter().take_while(|byte| is_name(byte) || **byte == b'.').count();
            found.push(start..at);
            continue;
        }
        let head = &rest[..rest.len().min(MAX_JUDGED_BYTES)];
        let value = if rest.starts_with(b"://") {
            password(rest)
        } else if is_one_of(name, &SCHEMES)
            && matches!(rest, [b' ', next, ..] if *next != b'=')
            && bare(head, 1).is_some()
        {
            bare(rest, 1)
        } else if is_suspect(name) {
            let is_element = text[..start].ends_with(b"<");
            let is_found = value(head, is_element).is_some_and(|value| is_credential(name, &head[value]));
            if is_found { value(rest, is_element) } else { None }
        } else {
            None
        };
        if let Some(value) = value {
            // The scheme of `Bearer TOKEN` is no secret.
            let scheme = str::from_utf8(&rest[value.clone()]).ok().and_then(split_scheme);
            found.push(at + value.start + scheme.map_or(0, |(scheme, _)| scheme.len() + 1)..at + value.end);
            at += value.end;
        }
    }
    found
}

/// The value without quotes at `start`, unless it may be prose, as in `the token: expired`.
fn bare(rest: &[u8], start: usize) -> Option<Range<usize>> {
    let place = up_to(rest, start, b"&;,\"'<>\\ \t\r\n");
    let word = &rest[place.clone()];
    (looks_random(word) || (word.iter().any(u8::is_ascii_digit) && word.iter().any(u8::is_ascii_alphabetic)))
        .then_some(place)
}

/// The password in `://user:password@host`.
fn password(rest: &[u8]) -> Option<Range<usize>> {
    let authority = up_to(rest, 3, b"/?#\"'<> \t\r\n");
    let end = rest[..authority.end].iter().rposition(|byte| *byte == b'@')?;
    // A user without a password is usually a token.
    Some(rest[3..end].iter().position(|byte| *byte == b':').map_or(3, |colon| colon + 4)..end)
        .filter(|password| !password.is_empty())
}

/// The value that follows a name: `=value`, `="value"`, `: value`, `": "value"`, the same inside a JSON string, or
/// `>value<`.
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
                _ if separator == 0 => bare(rest, start),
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
            ("Authorization: Bearer abc123\nX-Api-Key: k3y\npass: hunter2\n", vec!["abc123", "k3y", "hunter2"]),
            (r#"Bearer realm="a", Basic authentication, {"jwt":"eyJh.eyJz.c2ln"}"#, vec!["eyJh.eyJz.c2ln"]),
            ("token_prod=0123456789abcdef&token_url=https://a.example/v2/x&auth=basic", vec!["0123456789abcdef"]),
            ("proxy_pass=http://a.example&bypass=cache&token_expires=2026-01-31T12:00:00Z", vec![]),
            (r#"{"apisessionid": "abc", "id": "0123456789abcdef"} PHPSESSID=def"#, vec!["abc", "def"]),
            (r#"{"ticket": "PVE:root@pam:0123ABCD", "support_ticket": "OPS-12"}"#, vec!["PVE:root@pam:0123ABCD"]),
            (r#"{"Authorization": "Token abc"}"#, vec!["abc"]),
            ("token\":\"cut\\", vec!["cut\\"]),
        ] {
            let found: Vec<&str> = find(text.as_bytes()).into_iter().map(|place| &text[place]).collect();
            assert_eq!(found, expected, "{text}");
            // No prefix makes it read beyond the end.
            (0..text.len()).for_each(|end| drop(find(&text.as_bytes()[..end])));
        }
    }

    #[test]
    fn only_opaque_parts_of_urls_count() {
        let found = |text| in_urls(text).filter(|part| is_opaque(part.as_bytes())).collect::<Vec<_>>();
        assert_eq!(found("https://chat.example/hooks/T01/aB3dE5gH7jK9mN1pQ?wait=1"), ["aB3dE5gH7jK9mN1pQ"]);
        let list = r#"["http://a/push/aB3dE5gH7j","http://b/?code=0123456789abcdef%3D"]"#;
        assert_eq!(found(list), ["aB3dE5gH7j", "0123456789abcdef%3D"]);
        assert_eq!(found("https://a.example/api/v1/zones/www2.example.org./notification-channels-v2"), [""; 0]);
        assert_eq!(found("http://a/?Action=ChangeResourceRecordSets&q=up%7Binstance%3D1%7D"), [""; 0]);
    }
}
