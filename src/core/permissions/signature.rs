//! Operator keys and their signatures, in minisign's format.
//!
//! A signature is made for one [`Purpose`], which is part of the signed bytes. So a key that signs orders, values and
//! components cannot be tricked into signing one as the other. Only the command line signs.

use std::fmt;
use std::str::FromStr;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use minisign_verify::PublicKey;

/// What an operator signs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Purpose {
    /// A change to a handler.
    Order,
    /// A cluster-wide value.
    Value,
}

impl Purpose {
    /// The signature's trusted comment, and the first line of the signed bytes.
    pub const fn label(self) -> &'static str {
        match self {
            Self::Order => "picored order 1",
            Self::Value => "picored value 1",
        }
    }

    /// The bytes to sign for `payload`.
    pub fn message(self, payload: &str) -> Vec<u8> {
        format!("{}\n{payload}", self.label()).into_bytes()
    }
}

/// An operator's public key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OperatorKey {
    id: KeyId,
    key: PublicKey,
}

/// The number by which minisign names a key. It selects a key and proves nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KeyId(u64);

/// The error for a text that is not a public key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("a public key has 56 characters and begins with RW")]
pub struct NotAKey;

/// The two signatures of a `.minisig` file in base64, joined by a colon. The comments follow from the purpose.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Signature {
    key: KeyId,
    text: String,
}

/// Why a signature is not accepted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SignatureError {
    /// The text is not a signature.
    #[error("its signature cannot be read")]
    Malformed,
    /// None of the trusted keys has the signature's key ID.
    #[error("it is signed by the key {0}, which is not in `keys` of [operator]")]
    UnknownKey(KeyId),
    /// The key did not sign these bytes.
    #[error("it was altered after the key {0} signed it")]
    Invalid(KeyId),
}

impl KeyId {
    /// Keys and signatures begin with two bytes for the algorithm, followed by the ID.
    fn of(bytes: &[u8]) -> Option<Self> {
        bytes.get(2..)?.first_chunk().map(|id| Self(u64::from_le_bytes(*id)))
    }
}

impl fmt::Display for KeyId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016X}", self.0)
    }
}

impl OperatorKey {
    /// The key's ID.
    pub const fn id(&self) -> KeyId {
        self.id
    }
}

impl FromStr for OperatorKey {
    type Err = NotAKey;

    fn from_str(text: &str) -> Result<Self, NotAKey> {
        let id = BASE64_STANDARD.decode(text).ok().and_then(|bytes| KeyId::of(&bytes)).ok_or(NotAKey)?;
        Ok(Self { id, key: PublicKey::from_base64(text).map_err(|_| NotAKey)? })
    }
}

impl Signature {
    /// Reads the text of a `.minisig` file.
    ///
    /// # Errors
    /// If it is not one.
    pub fn from_minisig(text: &str) -> Result<Self, SignatureError> {
        match text.lines().collect::<Vec<_>>()[..] {
            [_, signature, _, global] => format!("{signature}:{global}").parse(),
            _ => Err(SignatureError::Malformed),
        }
    }

    /// The ID of the key that the signature names. Only [`Self::verify`] shows that this key made it.
    pub const fn key(&self) -> KeyId {
        self.key
    }

    /// Checks that one of `keys` signed `payload` for `purpose`, and returns that key's ID.
    ///
    /// # Errors
    /// If none did.
    pub fn verify(&self, keys: &[OperatorKey], purpose: Purpose, payload: &str) -> Result<KeyId, SignatureError> {
        let key = keys.iter().find(|key| key.id == self.key).ok_or(SignatureError::UnknownKey(self.key))?;
        let comment = format!("\ntrusted comment: {}\n", purpose.label());
        let file = format!("untrusted comment:\n{}", self.text.replacen(':', &comment, 1));
        let signature = minisign_verify::Signature::decode(&file).map_err(|_| SignatureError::Malformed)?;
        key.key.verify(&purpose.message(payload), &signature, false).map_err(|_| SignatureError::Invalid(key.id))?;
        Ok(key.id)
    }
}

impl FromStr for Signature {
    type Err = SignatureError;

    fn from_str(text: &str) -> Result<Self, SignatureError> {
        let decode = |part: &str, length: usize| BASE64_STANDARD.decode(part).ok().filter(|it| it.len() == length);
        let key = text.split_once(':').and_then(|(signature, global)| {
            decode(global, 64)?;
            KeyId::of(&decode(signature, 74)?)
        });
        Ok(Self { key: key.ok_or(SignatureError::Malformed)?, text: text.to_owned() })
    }
}

impl fmt::Display for Signature {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}
