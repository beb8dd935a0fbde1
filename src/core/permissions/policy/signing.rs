//! The schemes `hmac` and `jwt` of a grant: what the handler host signs, and where the signature goes.
//!
//! The grant fixes both, and a handler has no call that signs. With such a call, a hostile handler could sign a token for ten
//! years, or a request that no grant allows, and send the signature to its author. Nothing here reads a key.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use serde::Serialize;

use super::FieldPlace;
use super::template::Template;
use crate::types::quoting::{toml_key, toml_string};

/// An HMAC over parts of the request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Hmac {
    /// The hash function.
    pub hash: Hash,
    /// How the secret is decoded before it is used, if it is not used as text.
    pub secret_encoding: Option<Encoding>,
    /// The HMAC's key. It has the secret.
    pub key: Template,
    /// The text that is signed.
    pub message: Template,
    /// How the signature is written.
    pub encoding: Encoding,
    /// The text before the signature. Its only word is `{expires}`.
    pub prefix: Template,
    /// Where the signature goes.
    pub place: SignaturePlace,
}

/// A part of a request that takes a signature.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SignaturePlace {
    /// This header, in lower case.
    Header(String),
    /// This query parameter or body field.
    Field(FieldPlace, String),
}

/// A JSON Web Token with fixed claims.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Jwt {
    /// How it is signed.
    pub algorithm: JwtAlgorithm,
    /// How the secret of HS256 is decoded before it is used, if it is not used as text.
    pub secret_encoding: Option<Encoding>,
    /// The `kid` in its header.
    pub key_id: Option<String>,
    /// Its claims, except for `iat` and `exp`.
    pub claims: BTreeMap<String, Claim>,
    /// The time from `iat` to `exp`.
    pub lifetime: Duration,
    /// The request's header that takes it, in lower case.
    pub header: String,
    /// The text before it in that header.
    pub prefix: String,
}

/// The value of a claim.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(untagged)]
pub enum Claim {
    /// A string.
    Text(String),
    /// A whole number.
    Number(i64),
    /// `true` or `false`.
    Truth(bool),
    /// An array.
    List(Vec<Claim>),
    /// An object.
    Table(BTreeMap<String, Claim>),
}

/// The hash function of an HMAC.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Hash {
    /// SHA-1, which is still safe in an HMAC.
    Sha1,
    /// SHA-256.
    Sha256,
    /// SHA-384.
    Sha384,
    /// SHA-512.
    Sha512,
}

/// How bytes are written as text.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Encoding {
    /// Hexadecimal in lower case.
    Hex,
    /// Hexadecimal in upper case.
    UpperHex,
    /// Base64 with padding.
    Base64,
    /// Base64 with the alphabet for URLs, and without padding.
    Base64Url,
}

/// How a JWT is signed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum JwtAlgorithm {
    /// HMAC with SHA-256.
    Hs256,
    /// RSA with SHA-256.
    Rs256,
    /// ECDSA with P-256 and SHA-256.
    Es256,
}

impl Hash {
    /// All functions.
    pub const ALL: [Self; 4] = [Self::Sha1, Self::Sha256, Self::Sha384, Self::Sha512];

    /// The function as the config writes it.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Sha1 => "sha1",
            Self::Sha256 => "sha256",
            Self::Sha384 => "sha384",
            Self::Sha512 => "sha512",
        }
    }
}

impl Encoding {
    /// All encodings.
    pub const ALL: [Self; 4] = [Self::Hex, Self::UpperHex, Self::Base64, Self::Base64Url];

    /// The encoding as the config writes it.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Hex => "hex",
            Self::UpperHex => "upper-hex",
            Self::Base64 => "base64",
            Self::Base64Url => "base64url",
        }
    }

    /// `bytes` in this encoding.
    pub fn encode(self, bytes: &[u8]) -> String {
        match self {
            Self::Hex => data_encoding::HEXLOWER.encode(bytes),
            Self::UpperHex => data_encoding::HEXUPPER.encode(bytes),
            Self::Base64 => data_encoding::BASE64.encode(bytes),
            Self::Base64Url => data_encoding::BASE64URL_NOPAD.encode(bytes),
        }
    }

    /// The bytes that `text` stands for. Hexadecimal may have either case, and base64 needs no padding.
    pub fn decode(self, text: &str) -> Option<Vec<u8>> {
        let unpadded = text.trim_end_matches('=').as_bytes();
        match self {
            Self::Hex | Self::UpperHex => data_encoding::HEXLOWER_PERMISSIVE.decode(text.as_bytes()).ok(),
            Self::Base64 => data_encoding::BASE64_NOPAD.decode(unpadded).ok(),
            Self::Base64Url => data_encoding::BASE64URL_NOPAD.decode(unpadded).ok(),
        }
    }
}

impl JwtAlgorithm {
    /// All algorithms.
    pub const ALL: [Self; 3] = [Self::Hs256, Self::Rs256, Self::Es256];

    /// The algorithm as the config and a JWT write it.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Hs256 => "HS256",
            Self::Rs256 => "RS256",
            Self::Es256 => "ES256",
        }
    }
}

impl Hmac {
    /// Its keys of `auth`, with their values in TOML.
    pub fn entries(&self) -> Vec<(&'static str, String)> {
        let (place, name) = match &self.place {
            SignaturePlace::Header(name) => ("header", name),
            SignaturePlace::Field(place, name) => (place.as_str(), name),
        };

        let mut entries = vec![("hash", self.hash.as_str())];
        entries.extend(self.secret_encoding.map(|it| ("secret_encoding", it.as_str())));
        entries.extend([("key", self.key.as_str()), ("message", self.message.as_str())]);
        entries.extend([("encoding", self.encoding.as_str()), ("prefix", self.prefix.as_str()), (place, name)]);
        entries.into_iter().map(|(key, value)| (key, toml_string(value))).collect()
    }
}

impl Jwt {
    /// Its keys of `auth`, with their values in TOML.
    pub fn entries(&self) -> Vec<(&'static str, String)> {
        let mut entries = vec![("algorithm", toml_string(self.algorithm.as_str()))];
        entries.extend(self.secret_encoding.map(|it| ("secret_encoding", toml_string(it.as_str()))));
        entries.extend(self.key_id.as_deref().map(|id| ("key_id", toml_string(id))));
        entries.push(("claims", Claim::Table(self.claims.clone()).to_string()));
        entries.push(("lifetime", format!("\"{}s\"", self.lifetime.as_secs())));
        entries.extend([("header", toml_string(&self.header)), ("prefix", toml_string(&self.prefix))]);
        entries
    }
}

/// As the config writes it.
impl fmt::Display for Claim {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Text(text) => f.write_str(&toml_string(text)),
            Self::Number(number) => number.fmt(f),
            Self::Truth(truth) => truth.fmt(f),
            Self::List(items) => write!(f, "[{}]", Vec::from_iter(items.iter().map(Self::to_string)).join(", ")),
            Self::Table(entries) => {
                let entries = entries.iter().map(|(name, value)| format!("{} = {value}", toml_key(name)));
                write!(f, "{{ {} }}", Vec::from_iter(entries).join(", "))
            }
        }
    }
}
