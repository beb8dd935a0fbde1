//! Parses cosign's two signature formats: "simple signing" under a separate tag and, since cosign 3, a bundle that
//! refers to the artifact. In both, the signed payload names the digest of a manifest.
//!
//! This module verifies nothing. `signature` checks the signature first and only then trusts the payload.

use std::collections::BTreeMap;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use picored_core::types::digest::Digest;
use serde::Deserialize;

/// The `type` of a simple signing payload.
const SIMPLE: &str = "cosign container image signature";
/// The predicate type of a signature. Bundles can hold other statements too, such as build provenance.
const STATEMENT: &str = "https://sigstore.dev/cosign/sign/v1";

/// A payload and its signatures.
pub(super) struct Signed {
    payload: Vec<u8>,
    /// The signed bytes, if they differ from the payload.
    message: Option<Vec<u8>>,
    /// One valid signature is enough.
    pub(super) signatures: Vec<Vec<u8>>,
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
        Ok(Self { payload, message: None, signatures: vec![decoded(signature)?] })
    }

    /// Parses a Sigstore bundle.
    pub(super) fn bundle(text: &[u8]) -> Result<Self, String> {
        let Bundle { dsse_envelope: envelope } = serde_json::from_slice(text).map_err(|error| error.to_string())?;
        let (kind, payload) = (envelope.payload_type, decoded(&envelope.payload)?);
        // DSSE's pre-authentication encoding: it covers the type too, and length prefixes keep the fields apart.
        let head = format!("DSSEv1 {} {kind} {} ", kind.len(), payload.len());
        let message = Some([head.as_bytes(), &payload].concat());
        let signatures =
            envelope.signatures.iter().map(|signature| decoded(&signature.sig)).collect::<Result<_, _>>()?;
        Ok(Self { payload, message, signatures })
    }

    /// Returns the bytes that were signed.
    pub(super) fn message(&self) -> &[u8] {
        self.message.as_ref().unwrap_or(&self.payload)
    }

    /// Checks that the payload names this manifest. The error describes what was signed instead.
    pub(super) fn names(&self, manifest: &Digest) -> Result<(), String> {
        let unreadable = |error: serde_json::Error| format!("an unreadable payload ({error})");
        let named = if self.message.is_some() {
            let Statement { predicate_type, subject } = serde_json::from_slice(&self.payload).map_err(unreadable)?;
            if predicate_type != STATEMENT {
                return Err(format!("a statement of type {predicate_type}"));
            }
            subject.into_iter().filter_map(|mut subject| subject.digest.remove("sha256")).collect()
        } else {
            let Payload { critical } = serde_json::from_slice(&self.payload).map_err(unreadable)?;
            if critical.kind != SIMPLE {
                return Err(format!("a payload of type {}", critical.kind));
            }
            vec![critical.image.digest.trim_start_matches("sha256:").to_owned()]
        };
        if named.contains(&manifest.to_string()) { Ok(()) } else { Err(format!("sha256:{}", named.join(", sha256:"))) }
    }
}

fn decoded(text: &str) -> Result<Vec<u8>, String> {
    BASE64_STANDARD.decode(text).map_err(|error| error.to_string())
}
