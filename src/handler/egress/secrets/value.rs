//! Reads and validates the value of one secret.
//!
//! Surrounding whitespace is trimmed, so a file may end with a newline. The value is zeroed on drop. Errors name the
//! secret and its source, but never its content.
//!
//! A secret may be the whole value of a header, such as `GenieKey KEY` or `Token token=KEY`, so its key is also
//! redacted where it stands alone. That covers everything after the first space. It also covers each part of at least
//! 8 bytes between spaces, quotes, `=`, `:`, `,`, `;` and `&`. The names of schemes and parameters stay readable. A
//! name is the first word or a word before `=VALUE`, and has at most 24 characters, which are all letters, `-` or
//! `_`.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use picored_core::permissions::policy::{Encoding, JwtAlgorithm};
use picored_core::types::name::SecretName;
use picored_core::types::text::{is_invisible, trim_invisible};
use zeroize::Zeroizing;

use super::redact::Needles;
use super::{jwt, ovh, service_key, tsig};
use crate::sys::file_stamp::Stamp;
use crate::sys::small_file;

/// The minimum length of a secret in bytes. A shorter one could be guessed, and redacting it would damage unrelated
/// text.
pub const MIN_SECRET_BYTES: usize = 8;
/// The maximum length of a secret in bytes, since it must fit in a header.
pub const MAX_SECRET_BYTES: usize = 4096;

/// The longest word that counts as the name of a scheme or a parameter, such as `SharedAccessSignature`.
const MAX_NAME_BYTES: usize = 24;
/// A file modified less than this long before it was read could change again without a change in its timestamps.
const MIN_STAMP_AGE: Duration = Duration::from_secs(2);
const QUOTES: [char; 7] = ['"', '\'', '`', '“', '”', '‘', '’'];
const TOO_LONG: &str = "it is too long";

/// Why a secret cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum SecretError {
    /// The file could not be read.
    #[error("cannot read the secret {name} from {}: {error}{}", .path.display(), remedy(.error))]
    Read {
        /// The secret.
        name: SecretName,
        /// Its file.
        path: PathBuf,
        /// The underlying error.
        error: io::Error,
    },
    /// The path is not a regular file, but for example a directory, device or FIFO.
    #[error("the secret {name} is not in a regular file: {}", .path.display())]
    NotAFile {
        /// The secret.
        name: SecretName,
        /// The configured path.
        path: PathBuf,
    },
    /// The environment variable is not set.
    #[error("the secret {name} is not in the environment: set {variable} where picored is started")]
    NoVariable {
        /// The secret.
        name: SecretName,
        /// The variable.
        variable: String,
    },
    /// systemd passed no credentials.
    #[error(
        "the secret {name} is a credential, but there is no CREDENTIALS_DIRECTORY: start picored by systemd with \
         LoadCredential={credential}:/path in its unit"
    )]
    NoCredentials {
        /// The secret.
        name: SecretName,
        /// The credential.
        credential: String,
    },
    /// The value cannot be both sent and reliably redacted.
    #[error(
        "the secret {name} in {place} cannot be used, {reason}: it must be one line of {MIN_SECRET_BYTES} to \
         {MAX_SECRET_BYTES} bytes of text"
    )]
    Content {
        /// The secret.
        name: SecretName,
        /// The file or variable it came from.
        place: String,
        /// What is wrong, without the value.
        reason: String,
    },
    /// The value lacks the structure that its use requires.
    #[error("the secret {name} in {place} cannot be used: {advice}")]
    Format {
        /// The secret.
        name: SecretName,
        /// The file or variable it came from.
        place: String,
        /// How to write it.
        advice: String,
    },
}

/// The structure of a secret, which follows from how the grants use it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Format {
    /// Any line of text, such as a password.
    Plain,
    /// A token in a URL, a body or a signature.
    Bare,
    /// Any line of text, with parts that are redacted too.
    Prefixed,
    /// What follows `Bearer` or `Token` in a header.
    Token,
    /// A header's value, which may have a prefix before the key, as in `GenieKey KEY` or `Token token=KEY`.
    Header,
    /// A line, OVH's keys or a TSIG key, whichever the content has. For a token whose handler is not loaded yet.
    Any,
    /// A key of any bytes, which are written in this encoding.
    Encoded(Encoding),
    /// A private key in PEM format, for this algorithm.
    PrivateKey(JwtAlgorithm),
    /// OVH's three keys.
    Ovh,
    /// A service account's key in JSON.
    ServiceKey,
    /// A TSIG key with its name and algorithm.
    Tsig,
}

impl Format {
    /// Whether a provider has issued it. Unlike a password, it then has neither quotes nor invisible characters.
    fn is_issued(self) -> bool {
        !matches!(self, Self::Plain | Self::Prefixed)
    }
}

fn remedy(error: &io::Error) -> &'static str {
    match error.kind() {
        io::ErrorKind::NotFound => ": write it there, in a file that picored's user can read and no other",
        io::ErrorKind::PermissionDenied => ": give the user that picored runs as the right to read it",
        _ => "",
    }
}

/// A secret's bytes.
pub(super) struct Value(Zeroizing<Vec<u8>>, Format);

impl Value {
    pub(super) fn new(name: &SecretName, place: String, bytes: &[u8], format: Format) -> Result<Self, SecretError> {
        let unusable = |advice: String| SecretError::Format { name: name.clone(), place: place.clone(), advice };
        let text = small_file::decode(bytes).map_err(|error| unusable(error.to_string()))?;
        let format = match format {
            Format::Any if tsig::normalize(bytes).is_ok() => Format::Tsig,
            Format::Any if ovh::Keys::parse(bytes.trim_ascii()).is_some() => Format::Ovh,
            format => format,
        };
        let key = match format {
            Format::Tsig => tsig::normalize(bytes).map(Some),
            Format::ServiceKey => service_key::normalize(bytes).map(Some),
            Format::PrivateKey(algorithm) => jwt::normalize(bytes, algorithm).map(Some),
            _ => Ok(None),
        };
        let key = key.map_err(|advice| unusable(advice.to_owned()))?;
        let value = match &key {
            Some(line) => line.as_str(),
            None if format.is_issued() => trim_invisible(text),
            None => text.trim_ascii(),
        };
        if format == Format::Ovh && ovh::Keys::parse(value.as_bytes()).is_none() {
            return Err(unusable(format!("the scheme ovh needs all three keys in one line, as {}", ovh::FORM)));
        }
        if let Format::Encoded(encoding) = format {
            decode(value, encoding).map_err(|advice| unusable(advice.to_owned()))?;
        }
        let reason = match value.len() {
            0 => "it is empty".to_owned(),
            _ if value.contains(char::is_control) => "it has more than one line, or a control character".into(),
            size if size < MIN_SECRET_BYTES => format!("it has only {size} bytes"),
            size if size > MAX_SECRET_BYTES => TOO_LONG.into(),
            _ => return Ok(Self(Zeroizing::new(value.into()), format)),
        };
        Err(SecretError::Content { name: name.clone(), place, reason })
    }

    pub(super) fn bytes(&self) -> &[u8] {
        &self.0
    }

    /// The key of an HMAC: the secret as it is, or the bytes that it has in `encoding`.
    pub(super) fn key(&self, encoding: Option<Encoding>) -> Result<Zeroizing<Vec<u8>>, &'static str> {
        let Some(encoding) = encoding else { return Ok(self.0.clone()) };
        decode(str::from_utf8(&self.0).unwrap_or_default(), encoding)
    }

    /// What a token seems to have brought along when it was copied. This is no error, because its server has the last word.
    pub(super) fn doubt(&self) -> Option<&'static str> {
        let is_token = matches!(self.1, Format::Bare | Format::Token | Format::Header | Format::Any);
        doubt_about_token(str::from_utf8(&self.0).ok().filter(|_| is_token)?, self.1)
    }

    /// The patterns to redact: the whole value, and its confidential parts, which are the last ones.
    pub(super) fn needles(&self) -> Needles {
        let parts = self.0.rsplit(|byte| *byte == b':').map(<[u8]>::trim_ascii);
        let confidential = match self.1 {
            Format::Plain | Format::Bare => 0,
            Format::Prefixed | Format::Token | Format::Header | Format::Any => {
                return Needles::of_parts(keys(self.bytes()).chain([self.bytes()]));
            }
            Format::Tsig => 1,
            Format::Ovh => 2,
            Format::Encoded(encoding) => return self.needles_with_key(encoding),
            Format::ServiceKey | Format::PrivateKey(_) => {
                return Needles::of_each(service_key::pem_lines(self.bytes()));
            }
        };
        Needles::of_parts(parts.take(confidential).chain([self.bytes()]))
    }

    /// The patterns of the secret, and of the key that it encodes.
    fn needles_with_key(&self, encoding: Encoding) -> Needles {
        let key = self.key(Some(encoding)).unwrap_or_default();
        // The search skips line breaks, which a binary key may have.
        let unbroken = Zeroizing::new(Vec::from_iter(key.iter().copied().filter(|byte| !b"\r\n".contains(byte))));
        Needles::of_parts([self.bytes(), &key, &unbroken].into_iter().filter(|part| part.len() >= MIN_SECRET_BYTES))
    }
}

fn decode(text: &str, encoding: Encoding) -> Result<Zeroizing<Vec<u8>>, &'static str> {
    let key = encoding.decode(text).map(Zeroizing::new).filter(|key| key.len() >= MIN_SECRET_BYTES);
    key.ok_or("it is no key of at least 8 bytes in the grant's `secret_encoding`: write only the key, without a prefix such as whsec_")
}

fn doubt_about_token(token: &str, format: Format) -> Option<&'static str> {
    let first_word = token.split(' ').next().unwrap_or_default();
    let (variable, value) = token.trim_start_matches("export ").split_once('=').unwrap_or_default();
    // Base64 ends with `=`, and PagerDuty's tokens really begin with `token=`.
    let is_variable = variable.chars().all(|c| c.is_ascii_uppercase() || c.is_ascii_digit() || c == '_');
    if (is_variable || variable.ends_with(' ')) && value.starts_with(|c| c != '=') {
        return Some("begins with the name of a variable");
    }
    let has_scheme = ["bearer", "token", "authorization:"].iter().any(|word| first_word.eq_ignore_ascii_case(word));
    if has_scheme && format == Format::Token {
        return Some("begins with a part of the header, which picored adds itself");
    }
    if token.starts_with(QUOTES) && token.ends_with(QUOTES) {
        return Some("is in quotes");
    }
    token.contains(is_invisible).then_some("has an invisible character")
}

/// What a server may quote of a value with a prefix: all that follows the first word, the last word, and each part that
/// is not a name.
fn keys(value: &[u8]) -> impl Iterator<Item = &[u8]> {
    let after_scheme = value.splitn(2, |byte| *byte == b' ').nth(1).map(<[u8]>::trim_ascii);
    let last = value.rsplit(|byte| b" =:\"".contains(byte)).find(|word| !word.is_empty());
    let mut start = 0;
    let parts = value.split(|byte| b" =:\"',;&".contains(byte)).filter(move |part| {
        let (is_first, rest) = (start == 0, &value[start + part.len()..]);
        start += part.len() + 1;
        !is_name(part, is_first, rest)
    });
    let keys = after_scheme.into_iter().chain(last).chain(parts);
    keys.filter(|key| (MIN_SECRET_BYTES..value.len()).contains(&key.len())).collect::<BTreeSet<_>>().into_iter()
}

/// Whether `part`, which `rest` follows, names a scheme or a parameter. The `=` that pads Base64 has no value after it.
fn is_name(part: &[u8], is_first: bool, rest: &[u8]) -> bool {
    let is_word = part.len() <= MAX_NAME_BYTES && part.iter().all(|it| it.is_ascii_alphabetic() || b"-_".contains(it));
    is_word
        && match rest {
            [b' ', ..] => is_first,
            [b'=', b'"' | b'\'', next, ..] | [b'=', next, ..] => next.is_ascii_alphanumeric(),
            _ => false,
        }
}

/// Reads the value from a file. Also returns the file's stamp if it is reliable.
pub(super) fn from_file(name: &SecretName, path: &Path, format: Format) -> Result<(Value, Option<Stamp>), SecretError> {
    let read = |error| SecretError::Read { name: name.clone(), path: path.to_owned(), error };
    // Check before opening, because opening a FIFO would block until it has a writer.
    if !fs::metadata(path).map_err(read)?.is_file() {
        return Err(SecretError::NotAFile { name: name.clone(), path: path.to_owned() });
    }
    let file = File::open(path).map_err(read)?;
    let found = file.metadata().map_err(read)?;
    let bytes = small_file::read_limited(file, 2 * MAX_SECRET_BYTES).map(Zeroizing::new);
    let bytes = bytes.map_err(|error| match error.kind() {
        io::ErrorKind::FileTooLarge => {
            SecretError::Content { name: name.clone(), place: path.display().to_string(), reason: TOO_LONG.into() }
        }
        _ => read(error),
    })?;
    let value = Value::new(name, path.display().to_string(), small_file::without_bom(&bytes), format)?;
    let age = found.modified().ok().and_then(|modified| SystemTime::now().duration_since(modified).ok());
    Ok((value, age.filter(|age| *age > MIN_STAMP_AGE).map(|_| Stamp::of(&found))))
}

/// The value of an environment variable.
pub(super) fn from_environment(name: &SecretName, variable: &str, format: Format) -> Result<Value, SecretError> {
    use std::os::unix::ffi::OsStringExt;
    let found = std::env::var_os(variable)
        .ok_or_else(|| SecretError::NoVariable { name: name.clone(), variable: variable.to_owned() })?;
    Value::new(name, format!("the environment variable {variable}"), &Zeroizing::new(found.into_vec()), format)
}

/// Returns the file's permission bits if it is world-readable or world-writable.
pub(super) fn open_to_others(path: &Path) -> Option<u32> {
    let mode = fs::metadata(path).ok()?.permissions().mode() & 0o7777;
    (mode & 0o006 != 0).then_some(mode)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn value(text: &str, format: Format) -> Value {
        Value::new(&"key".parse().unwrap(), String::new(), text.as_bytes(), format).unwrap()
    }

    #[test]
    fn invisible_ends_are_dropped_from_a_token_but_not_from_a_password() {
        let pasted = "\u{200b}abcKEY123456\u{a0}";
        for format in [Format::Bare, Format::Token, Format::Header, Format::Any] {
            assert_eq!(value(pasted, format).bytes(), b"abcKEY123456");
        }
        assert_eq!(value(pasted, Format::Plain).bytes(), pasted.as_bytes());
    }

    #[test]
    fn only_a_token_with_something_around_it_is_doubted() {
        assert!(value("Bearer abcKEY12", Format::Token).doubt().is_some());
        assert_eq!(value("Bearer abcKEY12", Format::Header).doubt(), None);
        for text in
            ["'abcKEY12'", "“abcKEY12”", "A_B=abcKEY12", "export A='abcKEY12'", "a = abcKEY12", "a\u{200b}KEY123"]
        {
            assert!(value(text, Format::Bare).doubt().is_some(), "{text}");
            assert_eq!(value(text, Format::Plain).doubt(), None, "{text}");
        }
        for text in
            ["abcKEY123456", "QUJDREVGRw==", "ABCDEF12345=", "token=abcKEY123456", "bearer_abcKEY12", "'Grüße|.-"]
        {
            assert_eq!(value(text, Format::Token).doubt(), None, "{text}");
        }
    }

    #[test]
    fn every_long_part_is_a_key_unless_it_is_a_name() {
        for (value, hidden, shown) in [
            ("Token token=\"abcKEY123456\", email=\"ops@example.org\"", "abcKEY123456", "Token"),
            ("Zoho-oauthtoken key=onlyletters,account_name=a", "onlyletters", "Zoho-oauthtoken"),
            ("OAuth signature=\"paddedletters=\", account_name=\"a\"", "paddedletters", "account_name"),
            ("sso-key abcKEYID1234:abcKEYSEC123456", "abcKEYID1234", "sso-key"),
            ("abcKEY123456 account_name=a", "abcKEY123456", "account_name"),
            ("GenieKey token=abc,12345", "abc,12345", "GenieKey"),
        ] {
            let has = |part: &str| keys(value.as_bytes()).any(|key| key == part.as_bytes());
            assert!(has(hidden) && !has(shown), "{value}");
        }
    }
}
