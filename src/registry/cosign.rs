//! Parses cosign's two signature formats: "simple signing" under a separate tag and, since cosign 3, a bundle that
//! refers to the artifact. In both, the signed payload names the digest of a manifest.
//!
//! This module verifies nothing. `signature` checks the signature first and only then trusts the payload.

use std::collections::BTreeMap;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use picored_core::types::digest::Digest;
use serde::{Deserialize, Serialize};

/// The `type` of a simple signing payload.
const SIMPLE: &str = "cosign container image signature";
/// The predicate type of a signature. Bundles can hold other statements too, such as build provenance.
const STATEMENT: &str = "https://sigstore.dev/cosign/sign/v1";

/// A payload and its signatures.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Signed {
    payload: Base64,
    /// The payload's type, if it comes from a bundle.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    payload_type: Option<String>,
    /// One valid signature is enough.
    pub(super) signatures: Vec<Base64>,
}

/// Bytes that JSON has in base64.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
pub(super) struct Base64(pub(super) Vec<u8>);

impl From<Base64> for String {
    fn from(bytes: Base64) -> Self {
        BASE64_STANDARD.encode(bytes.0)
    }
}

impl TryFrom<String> for Base64 {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        decoded(&text)
    }
}

#[derive(Deserialize)]
struct Payload {
    critical: Critical,
}

#[derive(Deserialize)]
struct Critical {
    image: Image,
    #[serde(rename = "type")]
    kind: String,
}

#[derive(Deserialize)]
struct Image {
    #[serde(rename = "docker-manifest-digest")]
    digest: String,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Bundle {
    dsse_envelope: Envelope,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Envelope {
    payload: String,
    payload_type: String,
    signatures: Vec<Signature>,
}

#[derive(Deserialize)]
struct Signature {
    sig: String,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Statement {
    predicate_type: String,
    subject: Vec<Subject>,
}

#[derive(Deserialize)]
struct Subject {
    digest: BTreeMap<String, String>,
}

impl Signed {
    /// A simple payload, and its signature in base64.
    pub(super) fn simple(payload: Vec<u8>, signature: &str) -> Result<Self, String> {
        Ok(Self { payload: Base64(payload), payload_type: None, signatures: vec![decoded(signature)?] })
    }

    /// Parses a Sigstore bundle.
    pub(super) fn bundle(text: &[u8]) -> Result<Self, String> {
        let Bundle { dsse_envelope: envelope } = serde_json::from_slice(text).map_err(|error| error.to_string())?;
        let signatures =
            envelope.signatures.iter().map(|signature| decoded(&signature.sig)).collect::<Result<_, _>>()?;
        Ok(Self { payload: decoded(&envelope.payload)?, payload_type: Some(envelope.payload_type), signatures })
    }

    /// Returns the bytes that were signed.
    pub(super) fn message(&self) -> Vec<u8> {
        let Base64(payload) = &self.payload;
        // DSSE's pre-authentication encoding: it covers the type too, and length prefixes keep the fields apart.
        let head = self.payload_type.as_ref().map(|kind| format!("DSSEv1 {} {kind} {} ", kind.len(), payload.len()));
        [head.unwrap_or_default().as_bytes(), payload].concat()
    }

    /// Checks that the payload names this manifest. The error describes what was signed instead.
    pub(super) fn names(&self, manifest: &Digest) -> Result<(), String> {
        let unreadable = |error: serde_json::Error| format!("an unreadable payload ({error})");
        let named = if self.payload_type.is_some() {
            let Statement { predicate_type, subject } = serde_json::from_slice(&self.payload.0).map_err(unreadable)?;
            if predicate_type != STATEMENT {
                return Err(format!("a statement of type {predicate_type}"));
            }
            subject.into_iter().filter_map(|mut subject| subject.digest.remove("sha256")).collect()
        } else {
            let Payload { critical } = serde_json::from_slice(&self.payload.0).map_err(unreadable)?;
            if critical.kind != SIMPLE {
                return Err(format!("a payload of type {}", critical.kind));
            }
            vec![critical.image.digest.trim_start_matches("sha256:").to_owned()]
        };
        if named.contains(&manifest.to_string()) { Ok(()) } else { Err(format!("sha256:{}", named.join(", sha256:"))) }
    }
}

fn decoded(text: &str) -> Result<Base64, String> {
    BASE64_STANDARD.decode(text).map(Base64).map_err(|error| error.to_string())
}
