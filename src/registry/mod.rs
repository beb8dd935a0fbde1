//! Fetches components from OCI registries, where they are stored as artifacts with a single layer, and verifies the
//! signatures stored alongside them. `push` stores both.
//!
//! Any invalid response aborts the fetch with an error; nothing is retried. Only the CLI fetches: the daemon never
//! contacts a registry, and only verifies [`Evidence`].

mod challenge;
mod client;
mod cosign;
mod credentials;
mod evidence;
mod manifest;
#[cfg(any(test, fuzzing))]
pub(crate) mod properties;
mod proxy;
mod push;
mod signature;
mod sudo;
mod transport;

use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use picored_core::config::{Reference, Registry, SignatureScheme};
use picored_core::types::digest::Digest;

use self::client::Client;
use self::cosign::Signed;
pub use self::evidence::{Evidence, Provenance};
use self::manifest::Manifest;
pub(crate) use self::push::{Artifact, Content, Minisig, Pushed, push};
pub(crate) use self::signature::{Keys, SignatureError};

/// Deadline for the whole fetch, from the first request to the last byte.
const TIMEOUT: Duration = Duration::from_secs(600);
/// At most this many signatures of one artifact are checked.
const MAX_SIGNATURES: usize = 32;

/// The signer's name, or the reason why no signature is valid.
type Verdict = Result<String, SignatureError>;

/// Why a fetch failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum RegistryError {
    #[error("{place} cannot be asked: {why}")]
    Unreachable { place: String, why: String },
    #[error("incomplete response from {place}: {why}")]
    Broken { place: String, why: String },
    #[error(
        "the download from {place} timed out after {:?}: try again when the registry or the network is faster",
        TIMEOUT
    )]
    Slow { place: String },
    #[error("there is no {what} at {place}: check the reference, and that this login may read it")]
    Missing { what: String, place: String },
    #[error("{place} does not let us {action} this ({status}){help}")]
    Denied { place: String, action: &'static str, status: u16, help: String },
    #[error("{place} is busy ({status}): try again {when}")]
    Busy { place: String, status: u16, when: String },
    #[error("{place} answers with status {status} where 200 was expected")]
    Status { place: String, status: u16 },
    #[error("{place} sends us to {origin}, which was not followed; {help}")]
    Redirect { place: String, origin: String, help: String },
    #[error("invalid registry response from {place}: {why}")]
    Protocol { place: String, why: String },
    #[error(
        "the tag {tag} was moved: it names sha256:{now}, and the reference is pinned to sha256:{pinned}. If the new one is \
         wanted, pin that; if the old one is, leave the tag out"
    )]
    Moved { tag: String, now: Digest, pinned: Digest },
    #[error(
        "sha256:{pinned} is the digest of the component, but a reference pins that of the manifest: {}",
        match manifest {
            Some(manifest) => format!("write @sha256:{manifest}"),
            None => "`picored handler verify` with the tag prints the pinned reference".to_owned(),
        }
    )]
    ComponentDigest { pinned: Digest, manifest: Option<Digest> },
    #[error("{place} refuses the upload ({status}): {why}")]
    Rejected { place: String, status: u16, why: String },
    #[error(
        "{reference} exists already with other content, and servers refuse a tag that was moved: use a new tag, or \
         --force to move this one"
    )]
    TagTaken { reference: String },
    #[error("{what} is not what its digest says: sha256:{wanted} was expected, sha256:{found} came")]
    Digest { what: &'static str, wanted: Digest, found: Digest },
    #[error("{what} breaks off after {found} of {wanted} bytes")]
    Truncated { what: &'static str, wanted: u64, found: u64 },
    #[error("{what} does not end where it should, after {limit} bytes: the rest was not read")]
    TooLong { what: &'static str, limit: u64 },
    #[error("cannot use {reference}: {why}")]
    NoComponent { reference: String, why: String },
    #[error("{reference} is refused: {error}")]
    Signature { reference: String, error: SignatureError },
    #[error("the ca_file {} {why}", .path.display())]
    CaFile { path: PathBuf, why: String },
    #[error(transparent)]
    Keys(#[from] SignatureError),
    #[error("cannot write the download to a temporary file: {0}; set TMPDIR to use another directory")]
    Keep(#[from] io::Error),
}

/// A component that was downloaded and matches its digest.
#[derive(Debug)]
pub(crate) struct Fetched {
    /// The reference, pinned to the digest it resolved to.
    pub(crate) reference: Reference,
    /// The verified signer, if a signature was required.
    pub(crate) signer: Option<String>,
}

/// Checks that the CA file and the keys named in this `[[registry]]` section are usable.
pub(crate) fn look(rules: &Registry) -> Result<(), RegistryError> {
    transport::tls_for(rules)?;
    rules.require.as_ref().map_or(Ok(()), |signers| Ok(Keys::read(signers).map(drop)?))
}

/// Downloads the component, of at most `largest` bytes, to a new file at `path`. After an error, the file must not be
/// used.
pub(crate) async fn fetch(
    reference: &Reference,
    rules: &Registry,
    largest: u64,
    path: &Path,
) -> Result<Fetched, RegistryError> {
    let fetching = tokio::time::timeout(TIMEOUT, fetch_all(reference, rules, largest, path));
    fetching.await.unwrap_or_else(|_| Err(RegistryError::Slow { place: reference.registry().to_owned() }))
}

/// All tags of the repository of `reference`. They are the registry's own text, and not validated.
pub(crate) async fn tags(reference: &Reference, rules: &Registry) -> Result<Vec<String>, RegistryError> {
    let mut client = Client::new(reference, rules)?;
    let listing = tokio::time::timeout(TIMEOUT, client.tags());
    listing.await.unwrap_or_else(|_| Err(RegistryError::Slow { place: reference.registry().to_owned() }))
}

async fn fetch_all(
    reference: &Reference,
    rules: &Registry,
    largest: u64,
    path: &Path,
) -> Result<Fetched, RegistryError> {
    let keys = rules.require.as_ref().map(Keys::read).transpose()?;
    let mut client = Client::new(reference, rules)?;
    let found = client.manifest(&reference.asked(), reference.digest()).await;
    if let (Err(RegistryError::Missing { .. } | RegistryError::Status { .. }), None, Some(&pinned)) =
        (&found, reference.tag(), reference.digest())
        && client.has_blob(&pinned).await
    {
        return Err(RegistryError::ComponentDigest { pinned, manifest: None });
    }
    let (digest, manifest) = found?;
    let pinned = reference.pinned(digest);
    let no_component = |why| RegistryError::NoComponent { reference: pinned.to_string(), why };
    let layer = manifest.component().map_err(no_component)?;
    if layer.size > largest {
        return Err(no_component(format!("it has {} bytes, the limit is {largest}", layer.size)));
    }
    client.blob("the component", layer, &mut File::create_new(path)?).await?;
    let signer = match &keys {
        None => None,
        Some(keys) => {
            let signed = match keys.scheme() {
                SignatureScheme::Cosign => cosign(&mut client, &digest, keys).await?,
                SignatureScheme::Minisign => {
                    let component = std::fs::read(path)?;
                    minisign(&mut client, layer.sha256().map_err(no_component)?, &component, keys).await?
                }
            };
            Some(signed.map_err(|error| RegistryError::Signature { reference: pinned.to_string(), error })?)
        }
    };
    Ok(Fetched { reference: pinned, signer })
}

/// Fetches the manifest of a related artifact by tag or digest. Returns `None` if it is missing or is not a valid image
/// manifest.
async fn related_manifest(client: &mut Client<'_>, name: &str) -> Result<Option<Manifest>, RegistryError> {
    let pinned = name.strip_prefix("sha256:").and_then(|digits| digits.parse().ok());
    match client.manifest(name, pinned.as_ref()).await {
        Ok((_, manifest)) => Ok(Some(manifest)),
        Err(RegistryError::Missing { .. } | RegistryError::NoComponent { .. }) => Ok(None),
        Err(error) => Err(error),
    }
}

/// Verifies the signatures that `cosign sign --key` stores for a manifest: under a tag or, since cosign 3, as referrers
/// of the manifest. One valid signature is enough; if none is valid, the last error is reported.
async fn cosign(client: &mut Client<'_>, signed: &Digest, keys: &Keys) -> Result<Verdict, RegistryError> {
    let tag = format!("sha256-{signed}.sig");
    let mut verdict = Err(SignatureError::Unsigned { place: format!("under the tag {tag}, and no bundle for it") });
    if let Some(manifest) = related_manifest(client, &tag).await? {
        for (payload, signature) in manifest.cosign_signatures().take(MAX_SIGNATURES) {
            let payload = client.text("a signature", payload).await;
            verdict = verify_cosign(payload.map(|payload| Signed::simple(payload, signature)), signed, keys);
            if verdict.is_ok() {
                return Ok(verdict);
            }
        }
    }
    let referrers = client.referrers(signed).await?;
    for referrer in referrers.iter().take(MAX_SIGNATURES) {
        let manifest = related_manifest(client, &referrer.digest).await?;
        let Some(bundle) = manifest.as_ref().and_then(Manifest::bundle) else { continue };
        let bundle = client.text("a signature", bundle).await;
        verdict = verify_cosign(bundle.map(|bundle| Signed::bundle(&bundle)), signed, keys);
        if verdict.is_ok() {
            return Ok(verdict);
        }
    }
    Ok(verdict)
}

/// Verifies one cosign signature. A failed download only invalidates this signature, so the others are still tried.
fn verify_cosign(found: Result<Result<Signed, String>, RegistryError>, signed: &Digest, keys: &Keys) -> Verdict {
    let found = found.map_err(|error| error.to_string()).flatten();
    found.map_err(SignatureError::Unreadable).and_then(|found| keys.cosign(&found, signed))
}

/// Verifies the minisign signature of the component's bytes, which is stored under a tag derived from their digest.
async fn minisign(
    client: &mut Client<'_>,
    digest: Digest,
    component: &[u8],
    keys: &Keys,
) -> Result<Verdict, RegistryError> {
    let tag = minisign_tag(&digest);
    let Some(manifest) = related_manifest(client, &tag).await? else {
        return Ok(Err(SignatureError::Unsigned { place: format!("under the tag {tag}") }));
    };
    let Some(layer) = manifest.only_layer() else {
        return Ok(Err(SignatureError::Unreadable("the artifact is not a minisign signature".into())));
    };
    let signature = client.text("the signature", layer).await?;
    Ok(keys.minisign(component, &String::from_utf8_lossy(&signature)))
}

/// The tag of the minisign signature of the component with this digest.
fn minisign_tag(component: &Digest) -> String {
    format!("sha256-{component}.minisig")
}
