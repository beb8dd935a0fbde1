//! Inserts a secret into a query or a JSON body that a guest wrote.
//!
//! A guest must not get the server to read the secret as part of another value, which the server might store or echo.
//! So the secret always comes first, where no text of the guest can open a string around it. A request is refused if
//! it has a name of its own that a server could merge with the secret's.

use std::collections::BTreeMap;

use percent_encoding::{percent_decode_str, percent_encode};
use picored_core::permissions::policy::Target;
use serde::de::IgnoredAny;
use zeroize::Zeroizing;

use super::sigv4::IN_QUERY;
use crate::handler::egress::{EgressError, Kind};

/// The path and query of `target`, with `parameter=secret` at the start of the query.
pub(super) fn in_query(target: &Target, parameter: &str, secret: &[u8]) -> Result<Zeroizing<String>, EgressError> {
    let query = target.path_and_query().split_once('?').map_or("", |(_, query)| query);
    // Some servers also split at `;`, and read `name[key]` as a part of `name`.
    let names = query.split(['&', ';']).map(|pair| pair.split_once('=').map_or(pair, |(name, _)| name));
    for name in names.map(|name| percent_decode_str(name).decode_utf8_lossy()) {
        if is_alias(&name, parameter) || name.split(['[', '\0']).next().is_some_and(|stem| is_alias(stem, parameter)) {
            return Err(Kind::Invalid.because(format!("the query parameter {parameter} is the host's to set")));
        }
    }
    let separator = if query.is_empty() { "" } else { "&" };
    Ok(Zeroizing::new(format!("{}?{parameter}={}{separator}{query}", target.path(), percent_encode(secret, IN_QUERY))))
}

/// The JSON object `body`, with `field` set to `secret` as its first member.
pub(super) fn in_json(body: &[u8], field: &str, secret: &[u8]) -> Result<Zeroizing<Vec<u8>>, EgressError> {
    let no_object = || Kind::Invalid.because(format!("the body must be a JSON object, for the host to add {field}"));
    let members: BTreeMap<String, IgnoredAny> = serde_json::from_slice(body).map_err(|_| no_object())?;
    if members.keys().any(|name| is_alias(name, field)) {
        return Err(Kind::Invalid.because(format!("the JSON field {field} is the host's to set")));
    }
    let rest = body.trim_ascii_start().strip_prefix(b"{").ok_or_else(no_object)?;
    // Large enough for every escape, because a reallocation would leave a copy of the secret in memory.
    let mut whole = Zeroizing::new(Vec::with_capacity(body.len() + field.len() + 2 * secret.len() + 8));
    whole.extend_from_slice(format!("{{\"{field}\":").as_bytes());
    serde_json::to_writer(&mut *whole, &String::from_utf8_lossy(secret)).map_err(|_| no_object())?;
    if !members.is_empty() {
        whole.push(b',');
    }
    whole.extend_from_slice(rest);
    Ok(whole)
}

/// Whether some server takes two names for the same. Servers fold case, by Unicode's rules too, and drop or rewrite
/// punctuation.
fn is_alias(a: &str, b: &str) -> bool {
    fn folded(name: &str) -> impl Iterator<Item = char> {
        name.chars().flat_map(char::to_uppercase).flat_map(char::to_lowercase).filter(|c| c.is_alphanumeric())
    }
    folded(a).eq(folded(b))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn query(query: &str) -> Result<String, String> {
        let target = Target::canonical(&format!("https://example.org/a{query}")).unwrap();
        in_query(&target, "api_key", b"s&c=r t").map(|path| path.to_string()).map_err(|error| error.reason)
    }

    fn json(body: &str) -> Result<String, String> {
        let whole = in_json(body.as_bytes(), "secretkey", br#"s"c\t"#).map_err(|error| error.reason)?;
        Ok(String::from_utf8(whole.to_vec()).unwrap())
    }

    #[test]
    fn secret_is_the_first_parameter() {
        assert_eq!(query("").unwrap(), "/a?api_key=s%26c%3Dr%20t");
        assert_eq!(query("?").unwrap(), "/a?api_key=s%26c%3Dr%20t");
        assert_eq!(query("?key=api_key&note=%").unwrap(), "/a?api_key=s%26c%3Dr%20t&key=api_key&note=%");
    }

    #[test]
    fn guest_cannot_send_the_parameter_in_any_spelling() {
        for name in ["api_key", "API_KEY", "api%5Fkey", "api.key", "api+key", "api[key", "api_key[x]", "api_key%00x"] {
            for text in [format!("?{name}"), format!("?a=1&{name}=x"), format!("?a=1;{name}=x")] {
                assert_eq!(query(&text).unwrap_err(), "the query parameter api_key is the host's to set", "{text}");
            }
        }
    }

    #[test]
    fn secret_is_the_first_field_and_the_rest_is_unchanged() {
        assert_eq!(json(" { } ").unwrap(), r#"{"secretkey":"s\"c\\t" } "#);
        let rest = r#""n": 12345678901234567890123, "inner": {"secretkey": 1}}"#;
        assert_eq!(json(&format!("{{{rest}")).unwrap(), format!(r#"{{"secretkey":"s\"c\\t",{rest}"#));
    }

    #[test]
    fn guest_cannot_send_the_field_in_any_spelling() {
        for name in ["secretkey", "SecretKey", "secret_key", r"\u0073ecretkey", "\u{17f}ecret\u{212a}ey"] {
            let body = format!(r#"{{"a": 1, "{name}": null}}"#);
            assert_eq!(json(&body).unwrap_err(), "the JSON field secretkey is the host's to set", "{body}");
        }
    }

    #[test]
    fn body_must_be_exactly_one_object() {
        for body in ["", "[{}]", "\"{}\"", "null", "{}{}", "{\"a\":\"", "{\"a\":1,}", "\u{feff}{}", "{/**/}", "a=b"] {
            assert!(json(body).unwrap_err().starts_with("the body must be a JSON object"), "{body}");
        }
    }
}
