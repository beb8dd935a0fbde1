//! A service account's key as a secret, and the JWT assertions (RFC 7523) that it signs.
//!
//! The key is the JSON file that Google issues. Its `token_uri` is ignored, because the grant says where an assertion
//! goes. This module reads no clock and sends nothing, and its errors never quote the key.

use picored_core::permissions::policy::{JwtAlgorithm, TokenEndpoint};
use serde::Deserialize;
use serde_json::json;
use zeroize::Zeroizing;

use super::MIN_SECRET_BYTES;
use super::jwt::Signer;

const FORM: &str =
    "the scheme oauth2-jwt needs a service account's key: a JSON file with `client_email` and `private_key`";
const KEY_FORM: &str =
    "its `private_key` must be an RSA key of 2048 to 4096 bits without a password, which starts with BEGIN PRIVATE KEY";
const CUT_JSON: &str = "its JSON ends too early: copy the service account's whole key file again";
const BROKEN_JSON: &str = "it is not valid JSON, as when a tool has changed its quotes, or turned each \\n of `private_key` into a \
                           line break: copy the service account's key file again, unchanged";
/// How long an assertion is valid. It is used at once, so this only allows for a clock that is behind.
const ASSERTION_SECONDS: u64 = 600;
const PEM_LINE_BYTES: usize = 64;

#[derive(Deserialize)]
struct KeyFile {
    client_email: String,
    private_key: String,
    #[serde(default)]
    private_key_id: String,
}

/// Validates a key file, and returns it as the line `ISSUER KEY_ID BASE64`.
pub(super) fn normalize(file: &[u8]) -> Result<Zeroizing<String>, &'static str> {
    let cause = |error: serde_json::Error| match error {
        _ if error.is_data() || !file.contains(&b'{') => FORM,
        _ if error.is_eof() => CUT_JSON,
        _ => BROKEN_JSON,
    };
    let KeyFile { client_email, private_key, private_key_id } = serde_json::from_slice(file).map_err(cause)?;
    let pem = Zeroizing::new(private_key);
    if client_email.is_empty() || client_email.contains(' ') || private_key_id.contains(' ') {
        return Err(FORM);
    }
    let body = pem.trim().strip_prefix("-----BEGIN PRIVATE KEY-----");
    let body = body.and_then(|rest| rest.strip_suffix("-----END PRIVATE KEY-----")).ok_or(KEY_FORM)?;
    // Allocated once, because a reallocation would leave a copy of the key in memory.
    let mut line = Zeroizing::new(String::with_capacity(file.len()));
    line.extend([&client_email, " ", &private_key_id, " "].into_iter().chain(body.split_whitespace()));
    Key::parse(line.as_bytes())?;
    Ok(line)
}

/// The lines of the private key in a normalized secret, as its file has them.
pub(super) fn pem_lines(line: &[u8]) -> impl Iterator<Item = &[u8]> {
    let body = line.rsplit(|byte| *byte == b' ').next().unwrap_or_default();
    body.chunks(PEM_LINE_BYTES).filter(|chunk| chunk.len() >= MIN_SECRET_BYTES)
}

/// A key that is ready for use.
pub(super) struct Key<'a> {
    issuer: &'a str,
    id: &'a str,
    signer: Signer,
}

impl<'a> Key<'a> {
    /// Reads the result of [`normalize`].
    pub(super) fn parse(line: &'a [u8]) -> Result<Self, &'static str> {
        let parts: Vec<&str> = str::from_utf8(line).map_err(|_| FORM)?.split(' ').collect();
        let [issuer, id, body] = parts[..] else { return Err(FORM) };
        let signer = Signer::of_private_key(body.as_bytes(), JwtAlgorithm::Rs256).map_err(|_| KEY_FORM)?;
        Ok(Self { issuer, id, signer })
    }

    /// An assertion for `endpoint`, issued at `now` in seconds since 1970.
    pub(super) fn assertion(&self, endpoint: &TokenEndpoint, now: u64) -> Result<Zeroizing<String>, &'static str> {
        let mut claims =
            json!({ "iss": self.issuer, "aud": endpoint.url(), "iat": now, "exp": now + ASSERTION_SECONDS });
        // Google reads the scope here, and not from the form.
        if let Some(scope) = &endpoint.scope {
            claims["scope"] = scope.as_str().into();
        }
        if let Some(subject) = &endpoint.subject {
            claims["sub"] = subject.as_str().into();
        }
        self.signer.encode(Some(self.id).filter(|id| !id.is_empty()), &claims)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unusable_key_files_get_advice() {
        let file = |key: &str| json!({ "client_email": "a@example.org", "private_key": key }).to_string();
        for (text, advice) in [
            ("a client secret".to_owned(), FORM),
            (r#"{ "installed": { "client_secret": "x" } }"#.to_owned(), FORM),
            (file("AAAA"), KEY_FORM),
            (file("AAAA").replace('}', ""), CUT_JSON),
            (file("AAAA").replace('"', "'"), BROKEN_JSON),
            (file("AA\nAA").replace("\\n", "\n"), BROKEN_JSON),
            (file("-----BEGIN PRIVATE KEY-----\nAAAA\n-----END PRIVATE KEY-----\n"), KEY_FORM),
        ] {
            assert_eq!(normalize(text.as_bytes()).err(), Some(advice), "{text}");
        }
    }
}
