//! What cosign signs, in the two forms that it has: "simple signing" under a tag of its own, and since its version 3 a
//! bundle that refers to the artifact. Both are texts that name the digest of a manifest.
//!
//! Nothing is verified here, and what a text says counts only once its signature was: `signature` sees to both.

use std::collections::BTreeMap;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use picored_core::types::digest::Digest;
use serde::Deserialize;

/// What a simple payload says that it is.
const SIMPLE: &str = "cosign container image signature";
/// What a bundle's statement says that it is; there are others, such as of how something was built.
const STATEMENT: &str = "https://sigstore.dev/cosign/sign/v1";

/// A text and its signatures.
pub(super) struct Signed {
    payload: Vec<u8>,
    /// Of what the signatures are, if not of the bare text.
    message: Option<Vec<u8>>,
    /// Any of which will do.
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

    /// What is in a bundle.
    pub(super) fn bundle(text: &[u8]) -> Result<Self, String> {
        let Bundle { dsse_envelope: envelope } = serde_json::from_slice(text).map_err(|error| error.to_string())?;
        let (kind, payload) = (envelope.payload_type, decoded(&envelope.payload)?);
        // DSSE's "pre-authentication encoding": the type is signed as well, and neither can run into the other.
        let head = format!("DSSEv1 {} {kind} {} ", kind.len(), payload.len());
        let message = Some([head.as_bytes(), &payload].concat());
        let signatures =
            envelope.signatures.iter().map(|signature| decoded(&signature.sig)).collect::<Result<_, _>>()?;
        Ok(Self { payload, message, signatures })
    }

    /// What the signatures are of.
    pub(super) fn message(&self) -> &[u8] {
        self.message.as_ref().unwrap_or(&self.payload)
    }

    /// Whether the text says that this manifest is signed, or what it says instead.
    pub(super) fn names(&self, manifest: &Digest) -> Result<(), String> {
        let unreadable = |error: serde_json::Error| format!("a text that cannot be read ({error})");
        let named = if self.message.is_some() {
            let Statement { predicate_type, subject } = serde_json::from_slice(&self.payload).map_err(unreadable)?;
            if predicate_type != STATEMENT {
                return Err(format!("a statement of the kind {predicate_type}"));
            }
            subject.into_iter().filter_map(|mut subject| subject.digest.remove("sha256")).collect()
        } else {
            let Payload { critical } = serde_json::from_slice(&self.payload).map_err(unreadable)?;
            if critical.kind != SIMPLE {
                return Err(format!("a text of the kind {}", critical.kind));
            }
            vec![critical.image.digest.trim_start_matches("sha256:").to_owned()]
        };
        if named.contains(&manifest.to_string()) { Ok(()) } else { Err(format!("sha256:{}", named.join(", sha256:"))) }
    }
}

fn decoded(text: &str) -> Result<Vec<u8>, String> {
    BASE64_STANDARD.decode(text).map_err(|error| error.to_string())
}
