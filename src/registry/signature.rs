//! Verifies a component's signatures: minisign signs its bytes, cosign signs its manifest.
//!
//! Verification is offline and uses only public keys from files. The config's `[[registry]]` section says which
//! signatures are required.

use std::fs::File;
use std::io::Read;
use std::path::Path;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use data_encoding::HEXLOWER;
use ed25519_dalek::{Digest as _, Sha512, VerifyingKey};
use minisign_verify::{PublicKey, Signature};
use picored_core::config::{SignatureScheme, Signers};
use picored_core::types::digest::Digest;
use ring::signature::{ECDSA_P256_SHA256_ASN1, UnparsedPublicKey};
use rustls::pki_types::SubjectPublicKeyInfoDer;
use rustls::pki_types::pem::PemObject;

use super::cosign::Signed;
use crate::sys::small_file;

/// Maximum size of a key file.
const MAX_KEY_BYTES: usize = 16 << 10;
/// The DER prefixes that precede the raw key in a `PUBLIC KEY` for P-256 and for Ed25519.
const P256_PREFIX: &[u8] =
    b"\x30\x59\x30\x13\x06\x07\x2a\x86\x48\xce\x3d\x02\x01\x06\x08\x2a\x86\x48\xce\x3d\x03\x01\x07\x03\x42\x00";
const ED25519_PREFIX: &[u8] = b"\x30\x2a\x30\x05\x06\x03\x2b\x65\x70\x03\x21\x00";

/// Why a signature is missing, invalid or cannot be checked.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum SignatureError {
    #[error("cannot use the key {path}: {why}")]
    Key { path: String, why: String },
    #[error("it is not signed: there is nothing {place}")]
    Unsigned { place: String },
    #[error("its signature cannot be read: {0}")]
    Unreadable(String),
    #[error("it is signed by none of the keys that are demanded: {keys}")]
    Foreign { keys: String },
    #[error("its signature is a good one, but of something else: {0}")]
    Other(String),
    #[error("its signature is wrong: the bytes are not those that {signer} signed")]
    Wrong { signer: String },
    #[error("it cannot be read: {0}")]
    Component(std::io::ErrorKind),
}

impl SignatureError {
    fn component(error: std::io::Error) -> Self {
        Self::Component(error.kind())
    }
}

/// The trusted public keys.
pub(crate) struct Keys {
    scheme: SignatureScheme,
    keys: Vec<Key>,
}

struct Key {
    /// `minisign key E7620F1842B4E81F`, with minisign's key ID, or `cosign key` and a prefix of the key's SHA-256.
    name: String,
    public: Public,
}

enum Public {
    Minisign(PublicKey),
    Cosign(CosignKey),
}

enum CosignKey {
    P256(UnparsedPublicKey<Vec<u8>>),
    Ed25519(VerifyingKey),
}

impl CosignKey {
    /// Parses the DER form of a `PUBLIC KEY`.
    fn parse(info: &[u8]) -> Option<Self> {
        match info.strip_prefix(P256_PREFIX) {
            Some(point) => Some(Self::P256(UnparsedPublicKey::new(&ECDSA_P256_SHA256_ASN1, point.to_vec()))),
            None => VerifyingKey::try_from(info.strip_prefix(ED25519_PREFIX)?).ok().map(Self::Ed25519),
        }
    }

    fn has_signed(&self, message: &[u8], signature: &[u8]) -> bool {
        match self {
            Self::P256(key) => key.verify(message, signature).is_ok(),
            // Since version 2.6 cosign signs the message's SHA-512 (Ed25519ph), and before that the message itself.
            Self::Ed25519(key) => ed25519_dalek::Signature::from_slice(signature).is_ok_and(|signature| {
                key.verify_prehashed_strict(Sha512::new_with_prefix(message), None, &signature).is_ok()
                    || key.verify_strict(message, &signature).is_ok()
            }),
        }
    }
}

impl Keys {
    /// Reads the key files.
    pub(crate) fn read(signers: &Signers) -> Result<Self, SignatureError> {
        let read = |path: &std::path::PathBuf| {
            let key = text(path).and_then(|text| match signers.scheme {
                SignatureScheme::Minisign => minisign_key(&text),
                SignatureScheme::Cosign => cosign_key(&text),
            });
            key.map_err(|why| SignatureError::Key { path: path.display().to_string(), why })
        };
        Ok(Self { scheme: signers.scheme, keys: signers.keys.iter().map(read).collect::<Result<_, _>>()? })
    }

    pub(crate) fn scheme(&self) -> SignatureScheme {
        self.scheme
    }

    /// Verifies `component` and returns the signer's name. `signature` is the content of a `.minisig` file.
    pub(crate) fn minisign(&self, component: &[u8], signature: &str) -> Result<String, SignatureError> {
        self.minisign_stream(component, signature)
    }

    /// Like [`Self::minisign`], for a file that is not read into memory.
    pub(super) fn minisign_file(&self, path: &Path, signature: &str) -> Result<String, SignatureError> {
        self.minisign_stream(File::open(path).map_err(SignatureError::component)?, signature)
    }

    fn minisign_stream(&self, mut component: impl Read, signature: &str) -> Result<String, SignatureError> {
        let signature = Signature::decode(signature).map_err(|error| SignatureError::Unreadable(error.to_string()))?;
        for Key { name, public } in &self.keys {
            let Public::Minisign(key) = public else { continue };
            match key.verify_stream(&signature) {
                Ok(mut verifier) => {
                    let mut chunk = [0; 8 << 10];
                    while let count @ 1.. = component.read(&mut chunk).map_err(SignatureError::component)? {
                        verifier.update(&chunk[..count]);
                    }
                    let wrong = |_| SignatureError::Wrong { signer: name.clone() };
                    return verifier.finalize().map(|()| name.clone()).map_err(wrong);
                }
                Err(minisign_verify::Error::UnexpectedKeyId) => {}
                Err(minisign_verify::Error::UnsupportedLegacyMode) => {
                    let why = "it has minisign's old format: sign again with minisign 0.10 or later";
                    return Err(SignatureError::Unreadable(why.into()));
                }
                Err(_) => return Err(SignatureError::Wrong { signer: name.clone() }),
            }
        }
        Err(self.foreign())
    }

    /// Verifies a cosign signature, whose payload must name `manifest`, and returns the signer's name.
    pub(super) fn cosign(&self, signed: &Signed, manifest: &Digest) -> Result<String, SignatureError> {
        let is_by = |key: &&Key| match &key.public {
            Public::Cosign(key) => signed.signatures.iter().any(|one| key.has_signed(&signed.message(), &one.0)),
            Public::Minisign(_) => false,
        };
        let signer = self.keys.iter().find(is_by).ok_or_else(|| self.foreign())?;
        signed.names(manifest).map_err(SignatureError::Other)?;
        Ok(signer.name.clone())
    }

    fn foreign(&self) -> SignatureError {
        let names: Vec<&str> = self.keys.iter().map(|key| key.name.as_str()).collect();
        SignatureError::Foreign { keys: names.join(", ") }
    }
}

fn text(path: &Path) -> Result<String, String> {
    small_file::read_text(path, MAX_KEY_BYTES).map_err(|error| error.to_string())
}

/// Parses a minisign `.pub` file, or just its last line.
fn minisign_key(text: &str) -> Result<Key, String> {
    let wrong =
        |_| "it is not a public key of minisign, whose file has a comment and one line that begins with RW".to_owned();
    let line = text.lines().map(str::trim).rfind(|line| !line.is_empty()).unwrap_or_default();
    let key = PublicKey::from_base64(line).map_err(wrong)?;
    // Two bytes for the algorithm, then the key ID in little-endian order.
    let bytes = BASE64_STANDARD.decode(line).unwrap_or_default();
    let number: String = bytes.iter().skip(2).take(8).rev().map(|byte| format!("{byte:02X}")).collect();
    Ok(Key { name: format!("minisign key {number}"), public: Public::Minisign(key) })
}

/// Parses a `cosign.pub`: a P-256 or Ed25519 public key in PEM.
fn cosign_key(text: &str) -> Result<Key, String> {
    let wrong = "it is not a public key on P-256 or of Ed25519 from BEGIN PUBLIC KEY to END, as `cosign generate-key-pair` \
                 writes it";
    let info = SubjectPublicKeyInfoDer::from_pem_slice(text.as_bytes()).map_err(|_| wrong)?;
    let key = CosignKey::parse(&info).ok_or(wrong)?;
    let number = ring::digest::digest(&ring::digest::SHA256, &info);
    let number = HEXLOWER.encode(&number.as_ref()[..8]);
    Ok(Key { name: format!("cosign key {number}"), public: Public::Cosign(key) })
}
