//! An author's signatures in a form that travels with a component, so that a node can enforce its `[[registry]]` rules
//! without asking the registry.
//!
//! The command line collects whatever signatures it finds, because it cannot know which keys the nodes trust.

use std::path::Path;

use picored_core::config::{Reference, Registry, SignatureScheme};
use picored_core::types::digest::Digest;
use serde::{Deserialize, Serialize};

use super::client::Client;
use super::cosign::Signed;
use super::manifest::Manifest;
use super::{Keys, RegistryError, SignatureError, TIMEOUT, related_manifest};

/// The maximum number of cosign signatures that travel.
const MAX_COSIGN_SIGNATURES: usize = 4;
/// The maximum size of each manifest and signature that travels. Real ones have about a kilobyte.
const MAX_PART_BYTES: usize = 4 << 10;

/// A component's origin.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Provenance {
    /// The reference that it was fetched by, such as `oci://HOST/REPOSITORY:TAG@sha256:DIGEST` or `file:PATH`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reference: Option<String>,
    /// The signer whose signature was verified.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub signer: Option<String>,
}

/// The signatures of a component's author. The default has none.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Evidence {
    /// The text of a `.minisig` file.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    minisign: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    cosign: Option<Cosigned>,
}

/// cosign signs the digest of a manifest, which has the digest of the component.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Cosigned {
    manifest: String,
    signatures: Vec<Signed>,
}

impl Evidence {
    /// The evidence of a file, from the text of the `.minisig` file beside it.
    pub fn minisign(signature: String) -> Self {
        Self { minisign: Some(signature), cosign: None }
    }

    /// Whether there is no signature.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// Downloads the signatures of the artifact at `reference`, without verifying them.
    pub(crate) async fn collect(reference: &Reference, rules: &Registry) -> Result<Self, RegistryError> {
        let collecting = tokio::time::timeout(TIMEOUT, Self::collect_all(reference, rules));
        collecting.await.unwrap_or_else(|_| Err(RegistryError::Slow { place: reference.registry().to_owned() }))
    }

    async fn collect_all(reference: &Reference, rules: &Registry) -> Result<Self, RegistryError> {
        let mut client = Client::new(reference, rules)?;
        let (digest, manifest) = client.manifest(&reference.asked(), reference.digest()).await?;
        let component = manifest.component().and_then(|layer| layer.sha256());
        let component =
            component.map_err(|why| RegistryError::NoComponent { reference: reference.to_string(), why })?;

        let related = related_manifest(&mut client, &format!("sha256-{component}.minisig")).await?;
        let minisign = match related.as_ref().and_then(Manifest::only_layer) {
            Some(layer) => small_text(client.text("the signature", layer).await?),
            None => None,
        };
        let signatures = cosign_signatures(&mut client, &digest).await?;
        let manifest = small_text(manifest.bytes).filter(|_| !signatures.is_empty());
        Ok(Self { minisign, cosign: manifest.map(|manifest| Cosigned { manifest, signatures }) })
    }

    /// Checks that one of `keys` signed the component in `file`, whose SHA-256 is `digest`, and returns the signer.
    pub(crate) fn verify(&self, keys: &Keys, file: &Path, digest: &Digest) -> Result<String, SignatureError> {
        let unsigned = || SignatureError::Unsigned { place: format!("from {} in the order", keys.scheme().as_str()) };
        if keys.scheme() == SignatureScheme::Minisign {
            return keys.minisign_file(file, self.minisign.as_ref().ok_or_else(unsigned)?);
        }
        let Cosigned { manifest, signatures } = self.cosign.as_ref().ok_or_else(unsigned)?;
        let parsed = serde_json::from_str::<Manifest>(manifest).map_err(|error| error.to_string());
        let named = parsed.and_then(|parsed| parsed.component()?.sha256()).map_err(SignatureError::Unreadable)?;
        if named != *digest {
            return Err(SignatureError::Other(format!("the component sha256:{named}")));
        }
        let manifest = Digest::of(manifest.as_bytes());
        let verdicts = signatures.iter().map(|signed| keys.cosign(signed, &manifest));
        verdicts.reduce(Result::or).unwrap_or_else(|| Err(unsigned()))
    }
}

fn small_text(bytes: Vec<u8>) -> Option<String> {
    String::from_utf8(bytes).ok().filter(|text| text.len() <= MAX_PART_BYTES)
}

/// The readable signatures that name `manifest`, in both of cosign's layouts.
async fn cosign_signatures(client: &mut Client<'_>, manifest: &Digest) -> Result<Vec<Signed>, RegistryError> {
    let mut found = Vec::new();
    if let Some(related) = related_manifest(client, &format!("sha256-{manifest}.sig")).await? {
        for (payload, signature) in related.cosign_signatures().take(super::MAX_SIGNATURES) {
            found.extend(client.text("a signature", payload).await.ok().map(|it| Signed::simple(it, signature)));
        }
    }
    for referrer in client.referrers(manifest).await?.iter().take(super::MAX_SIGNATURES) {
        let related = related_manifest(client, &referrer.digest).await?;
        let Some(bundle) = related.as_ref().and_then(Manifest::bundle) else { continue };
        found.extend(client.text("a signature", bundle).await.ok().map(|bundle| Signed::bundle(&bundle)));
    }
    let is_small = |signed: &Signed| serde_json::to_vec(signed).is_ok_and(|json| json.len() <= MAX_PART_BYTES);
    let usable = found.into_iter().flatten().filter(|signed| signed.names(manifest).is_ok() && is_small(signed));
    Ok(usable.take(MAX_COSIGN_SIGNATURES).collect())
}
