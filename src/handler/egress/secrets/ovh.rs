//! OVH's request signature, and the secret that holds its three keys.
//!
//! The keys are issued and revoked together, so they are one secret and are replaced in one step. This module reads no
//! clock and sends nothing.

use data_encoding::HEXLOWER;
use ring::digest::{Context, SHA1_FOR_LEGACY_USE_ONLY};

use super::MIN_SECRET_BYTES;

/// How the secret is written.
pub(super) const FORM: &str = "APPLICATION_KEY:APPLICATION_SECRET:CONSUMER_KEY";

/// The parts of the secret.
pub(super) struct Keys<'a> {
    pub(super) application_key: &'a [u8],
    pub(super) application_secret: &'a [u8],
    pub(super) consumer_key: &'a [u8],
}

impl<'a> Keys<'a> {
    /// Splits a secret that is written as [`FORM`].
    pub(super) fn parse(secret: &'a [u8]) -> Option<Self> {
        let parts: Vec<&[u8]> = secret.split(|byte| *byte == b':').map(<[u8]>::trim_ascii).collect();
        let [application_key, application_secret, consumer_key] = parts[..] else { return None };
        let keys = Self { application_key, application_secret, consumer_key };
        parts.iter().all(|part| part.len() >= MIN_SECRET_BYTES).then_some(keys)
    }

    /// The value of `X-Ovh-Signature` for a request to the absolute `url`.
    pub(super) fn sign(&self, method: &str, url: &str, body: &[u8], timestamp: &str) -> String {
        let mut digest = Context::new(&SHA1_FOR_LEGACY_USE_ONLY);
        digest.update(self.application_secret);
        for part in [self.consumer_key, method.as_bytes(), url.as_bytes(), body, timestamp.as_bytes()] {
            digest.update(b"+");
            digest.update(part);
        }
        format!("$1${}", HEXLOWER.encode(digest.finish().as_ref()))
    }
}
