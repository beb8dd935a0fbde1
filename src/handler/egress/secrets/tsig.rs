//! A TSIG key (RFC 8945) as a secret: its name, its algorithm and its bytes, in the forms that DNS tools print.
//!
//! The three belong together, so they are one secret and are replaced in one step. Outside this module the key's bytes
//! can only be used to compute and verify a MAC.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use picored_core::permissions::policy::DnsName;
use picored_core::types::name::SecretName;
use ring::hmac;
use zeroize::Zeroizing;

use super::{MIN_SECRET_BYTES, Secrets};
use crate::handler::egress::{EgressError, Kind};

const ALGORITHMS: [(&str, hmac::Algorithm); 3] =
    [("hmac-sha256", hmac::HMAC_SHA256), ("hmac-sha384", hmac::HMAC_SHA384), ("hmac-sha512", hmac::HMAC_SHA512)];
const FORM: &str = "a TSIG key is the output of `tsig-keygen NAME` or `keymgr -t NAME`, or one line \
                    hmac-sha256:NAME:BASE64";

/// A key that is ready for use.
pub(crate) struct Key {
    pub(crate) name: DnsName,
    /// As in TSIG records: `hmac-sha256`.
    pub(crate) algorithm: &'static str,
    key: hmac::Key,
}

impl Key {
    /// The current key in the secret `name`.
    pub(crate) fn of(secrets: &Secrets, name: &SecretName) -> Result<Self, EgressError> {
        let value =
            secrets.value(name).ok_or_else(|| Kind::Denied.because(format!("the secret {name} is not there")))?;
        Self::parse(value.bytes()).map_err(|advice| Kind::Denied.because(format!("the secret {name}: {advice}")))
    }

    /// Reads `ALGORITHM:NAME:BASE64`. The error never quotes the text.
    pub(crate) fn parse(line: &[u8]) -> Result<Self, &'static str> {
        let parts: Vec<&str> = str::from_utf8(line).map_err(|_| FORM)?.split(':').collect();
        let [algorithm, name, secret] = parts[..] else { return Err(FORM) };
        let known = ALGORITHMS.into_iter().find(|(known, _)| known.eq_ignore_ascii_case(algorithm));
        let (algorithm, digest) = known.ok_or(
            "its algorithm must be hmac-sha256, hmac-sha384 or hmac-sha512: make a new key with `tsig-keygen NAME` or \
             `keymgr -t NAME`",
        )?;
        let name = name.parse().map_err(|_| "the key's name is not a domain name")?;
        let secret = Zeroizing::new(STANDARD.decode(secret).map_err(|_| "the key is not base64: copy all of it")?);
        if secret.len() < MIN_SECRET_BYTES {
            return Err("the key is too short: make a new one with `tsig-keygen NAME` or `keymgr -t NAME`");
        }
        Ok(Self { name, algorithm, key: hmac::Key::new(digest, &secret) })
    }

    pub(crate) fn mac(&self, data: &[u8]) -> Vec<u8> {
        hmac::sign(&self.key, data).as_ref().to_vec()
    }

    /// Compares in constant time. A truncated MAC is refused.
    pub(crate) fn verifies(&self, data: &[u8], mac: &[u8]) -> bool {
        hmac::verify(&self.key, data, mac).is_ok()
    }
}

/// The key in `text` as `ALGORITHM:NAME:BASE64`. `text` is such a line, a `key` statement of BIND, or a `key` section of
/// Knot.
pub(super) fn normalize(text: &[u8]) -> Result<Zeroizing<String>, &'static str> {
    let lines = str::from_utf8(text).map_err(|_| FORM)?.lines().map(str::trim);
    let lines = lines.filter(|line| !line.starts_with('#') && !line.starts_with("//"));
    let words = lines.flat_map(|line| line.split([' ', '\t', '{', '}', ';', '"']));
    let words: Vec<&str> = words.filter(|word| !word.is_empty()).collect();
    let parts = match words[..] {
        [line] => vec![line],
        ["key", name, "algorithm", algorithm, "secret", secret]
        | ["key", name, "secret", secret, "algorithm", algorithm]
        | ["key:", "-", "id:", name, "algorithm:", algorithm, "secret:", secret] => vec![algorithm, name, secret],
        _ => return Err(FORM),
    };
    let line = Zeroizing::new(parts.join(":"));
    Key::parse(line.as_bytes())?;
    Ok(line)
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECRET: &str = "//8AAQIDBAUGBwgJCgsMDQ==";

    #[test]
    fn keys_are_read_as_the_tools_print_them() {
        let line = format!("hmac-sha256:picored:{SECRET}");
        for text in [
            format!("{line}\n"),
            format!("key \"picored\" {{\n\talgorithm hmac-sha256;\n\tsecret \"{SECRET}\";\n}};\n"),
            format!("// note\r\nkey picored{{secret \"{SECRET}\";algorithm hmac-sha256;}};"),
            format!("# {line}\nkey:\n  - id: picored\n    algorithm: hmac-sha256\n    secret: {SECRET}\n"),
        ] {
            assert_eq!(*normalize(text.as_bytes()).unwrap(), line, "{text}");
        }
    }

    #[test]
    fn unusable_keys_get_advice() {
        let statement = format!("key a {{ algorithm hmac-sha256; secret \"{SECRET}\"; }};");
        for (text, advice) in [
            (String::new(), FORM),
            (SECRET.to_owned(), FORM),
            (statement.repeat(2), FORM),
            (format!("hmac-md5:a:{SECRET}"), "its algorithm must be hmac-sha256"),
            (format!("hmac-sha256::{SECRET}"), "the key's name"),
            (format!("hmac-sha256:a:{}", &SECRET[1..]), "the key is not base64"),
            ("hmac-sha256:a:AAAA".to_owned(), "the key is too short"),
        ] {
            assert!(normalize(text.as_bytes()).unwrap_err().starts_with(advice), "{text}");
        }
    }
}
