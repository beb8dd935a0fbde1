//! Turns what a run has sent into the pattern that a replay must match.
//!
//! A replay has its own clock and random numbers, and may have a secret where the recording has the marker. So
//! timestamps, UUIDs and markers become wildcards.

use picored_core::types::time::Wall;
use serde_json::Value;

use super::redact::{CUT, MARK};
use picored_core::types::credential::is_suspect;

/// A number is taken for a Unix time if it is this close to the time of the run, in seconds.
const MAX_TIME_DISTANCE: u64 = 86_400;

/// The pattern for a redacted body. JSON stays JSON, so that it is still compared by value.
pub(super) fn body(body: &str, now: Wall) -> String {
    match serde_json::from_str::<Value>(body) {
        Ok(mut value) if value.is_object() || value.is_array() => {
            mask_json(&mut value, now);
            value.to_string()
        }
        _ => text(body, now),
    }
}

fn mask_json(value: &mut Value, now: Wall) {
    match value {
        Value::Array(items) => items.iter_mut().for_each(|item| mask_json(item, now)),
        Value::Object(entries) => entries.values_mut().for_each(|item| mask_json(item, now)),
        Value::String(string) => *string = text(string, now),
        Value::Number(number) if unix_time(&number.to_string(), now).is_some() => *value = "*".into(),
        _ => {}
    }
}

/// The pattern for a redacted text.
pub(super) fn text(text: &str, now: Wall) -> String {
    masked(text, "*", now, |character| character.is_control() && !character.is_ascii_whitespace())
}

/// The pattern for the redacted text with which a run has ended.
pub(super) fn outcome(text: &str, now: Wall) -> String {
    let text = match text.rfind(CUT).and_then(|cut| text[..cut].find(MARK)) {
        // The marker has another length than the secret, so a replay is cut elsewhere.
        Some(first) => text[..first + MARK.len()].to_owned(),
        // A word that was cut may be a part of a secret in any encoding.
        None => text.split(' ').map(|word| if word.contains(CUT) { MARK } else { word }).collect::<Vec<_>>().join(" "),
    };
    without_line_numbers(&self::text(&text, now))
}

/// The pattern for the redacted value of a header. It keeps what a fix may correct, such as a version or a scheme, but
/// nothing that may be a credential, a signature or a random number.
pub(super) fn header(name: &str, value: &str, now: Wall) -> String {
    const MIN_NONCE_BYTES: usize = 6;
    let pattern = text(value, now);
    let is_nonce = |run: &str| run.len() >= MIN_NONCE_BYTES && run.contains(|c: char| c.is_ascii_digit());
    let is_volatile = matches!(name, "content-length" | "user-agent")
        || value.contains("boundary=")
        || pattern.split(|c: char| !c.is_ascii_alphanumeric()).any(is_nonce);
    match super::credentials::split_scheme(value) {
        Some((scheme, _)) => format!("{scheme} *"),
        None if is_volatile || is_suspect(name.as_bytes()) => "*".to_owned(),
        None => pattern,
    }
}

/// `pattern` with wildcards for line numbers such as `hook.js:3`, because any edit moves them.
fn without_line_numbers(pattern: &str) -> String {
    let word = |word: &str| match word.split_once(':') {
        Some((file, rest)) if is_source_file(file) && rest.starts_with(|c: char| c.is_ascii_digit()) => {
            let after = rest.trim_start_matches(|c: char| c.is_ascii_digit() || c == ':');
            format!("{file}:*{after}")
        }
        _ => word.to_owned(),
    };
    pattern.split(' ').map(word).collect::<Vec<_>>().join(" ")
}

/// Whether `name` has a short extension. Taking a host with a port for a file costs only some precision.
fn is_source_file(name: &str) -> bool {
    name.rsplit_once('.')
        .is_some_and(|(_, it)| (1..=3).contains(&it.len()) && it.bytes().all(|c| c.is_ascii_lowercase()))
}

/// The pattern for a redacted path and query. In a case file, braces would name a key of the config.
pub(super) fn path_and_query(text: &str, now: Wall) -> String {
    masked(text, "{*}", now, |character| matches!(character, '{' | '}'))
}

fn masked(text: &str, wildcard: &str, now: Wall, is_unwritable: fn(char) -> bool) -> String {
    let (mut pattern, mut rest, mut is_in_word) = (String::with_capacity(text.len()), text, false);
    while let Some(character) = rest.chars().next() {
        let volatile = || timestamp(rest).or_else(|| uuid(rest)).or_else(|| unix_time(rest, now));
        let length = (rest.starts_with(MARK).then_some(MARK.len()))
            .or_else(|| is_unwritable(character).then_some(character.len_utf8()))
            .or_else(|| if is_in_word { None } else { volatile() });
        match length {
            Some(_) if pattern.ends_with(wildcard) => {}
            Some(_) => pattern += wildcard,
            None => pattern.push(character),
        }
        rest = &rest[length.unwrap_or(character.len_utf8())..];
        is_in_word = character.is_ascii_alphanumeric();
    }
    pattern
}

/// Whether `text` starts with `shape`, in which `9` is a digit, `f` a hexadecimal one, and `a` a letter.
fn has_shape(text: &str, shape: &str) -> bool {
    let fits = |(byte, shape): (u8, u8)| match shape {
        b'9' => byte.is_ascii_digit(),
        b'f' => byte.is_ascii_hexdigit(),
        b'a' => byte.is_ascii_alphabetic(),
        _ => byte == shape,
    };
    text.len() >= shape.len() && text.bytes().zip(shape.bytes()).all(fits)
}

/// The length of the time at the start of `text`: as in RFC 3339, also percent-encoded, or as HTTP, JavaScript and Go
/// write it.
pub(super) fn timestamp(text: &str) -> Option<usize> {
    let shapes = [
        "9999-99-99T99:99",
        "9999-99-99 99:99",
        "9999-99-99T99%3A99",
        "9999/99/99 99:99",
        "aaa, 99 aaa 9999 99:99",
        "aaa aaa 99 9999 99:99",
    ];
    let start = shapes.into_iter().find(|shape| has_shape(text, shape))?.len();
    Some(start + text[start..].bytes().take_while(|byte| byte.is_ascii_digit() || b":.+-Z%AB".contains(byte)).count())
}

fn uuid(text: &str) -> Option<usize> {
    const SHAPE: &str = "ffffffff-ffff-ffff-ffff-ffffffffffff";
    has_shape(text, SHAPE).then_some(SHAPE.len())
}

/// The length of the number at the start of `text`, if it is about `now` in seconds or a smaller unit.
fn unix_time(text: &str, now: Wall) -> Option<usize> {
    let digits = |text: &str| text.bytes().take_while(u8::is_ascii_digit).count();
    let whole = Some(digits(text)).filter(|count| [10, 13, 16, 19].contains(count))?;
    let is_now = text[..10].parse::<u64>().ok()?.abs_diff(now.0 / 1000) <= MAX_TIME_DISTANCE;
    let fraction = text[whole..].strip_prefix('.').map(digits).filter(|count| *count > 0);
    is_now.then_some(whole + fraction.map_or(0, |count| count + 1))
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: Wall = Wall(1_769_860_800_000);

    #[test]
    fn only_what_differs_between_runs_becomes_a_wildcard() {
        for (sent, expected) in [
            ("at 2026-01-31T12:00:00.123Z, é", "at *, é"),
            ("id=0f8fad5b-d9cb-469f-a165-70867728950e&t=1769860801.5&token=redacted", "id=*&t=*&token=*"),
            ("serial 2026013101 on 2026-01-31 from 192.0.2.1", "serial 2026013101 on 2026-01-31 from 192.0.2.1"),
            (r#"{"at": 1769860800123, "ttl": 30, "to": ["a redacted"]}"#, r#"{"at":"*","to":["a *"],"ttl":30}"#),
            ("down at Sat, 31 Jan 2026 12:00:00 GMT", "down at * GMT"),
            ("a\0\0b\n", "a*b\n"),
        ] {
            assert_eq!(body(sent, NOW), expected);
        }
        assert_eq!(
            without_line_numbers("a.js:12: at (src/lib.rs:3:7) 10.0.0.1:80"),
            "a.js:* at (src/lib.rs:*) 10.0.0.1:80"
        );
        assert_eq!(path_and_query("/?q=up{a}&at=2026-01-31T12%3A00%3A00Z&b", NOW), "/?q=up{*}a{*}&at={*}&b");
    }

    #[test]
    fn an_outcome_that_was_cut_matches_wherever_the_replay_is_cut() {
        assert_eq!(outcome("status 400: no hook redacted in this pa…", NOW), "status 400: no hook *");
        assert_eq!(outcome("status 400: t=a%2Fb… (hook.js:3)", NOW), "status 400: * (hook.js:*)");
        assert_eq!(outcome("status 400: no hook redacted here", NOW), "status 400: no hook * here");
    }

    #[test]
    fn headers_keep_what_a_fix_may_correct() {
        for (name, value, expected) in [
            ("x-api-version", "2022-11-28", "2022-11-28"),
            ("authorization", "Token redacted", "Token *"),
            ("authorization", "redacted", "*"),
            ("x-request-id", "k3j9x0a1", "*"),
            ("x-access-key", "sesame", "*"),
            ("content-type", "multipart/form-data; boundary=x", "*"),
        ] {
            assert_eq!(header(name, value, NOW), expected);
        }
    }
}
