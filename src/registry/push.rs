//! Uploads a handler and its signature: a component in the Wasm OCI artifact layout, a script as a plain artifact.
//!
//! The tag is written last, so that it never names an incomplete or unsigned artifact. Pushing the same bytes again keeps
//! the manifest, and with it the pinned references of operators.

use bytes::Bytes;
use minisign_verify::{PublicKey, Signature};
use picored_core::config::{Reference, Registry};
use picored_core::types::digest::Digest;
use serde_json::{Value, json};

use super::client::Client;
use super::manifest::{EMPTY_CONFIG, MANIFEST, SCRIPT, WASM, WASM_CONFIG};
use super::{RegistryError, minisign_tag};

/// The `artifactType` of manifests that have the empty config. It is the default of `oras`, because some registries accept
/// only the types that they know. Readers go by the layer's type.
const ARTIFACT: &str = "application/vnd.unknown.artifact.v1";

/// A handler to push.
pub(crate) struct Artifact {
    /// The name under which `oras pull` saves it.
    pub(crate) file_name: String,
    pub(crate) bytes: Bytes,
    pub(crate) content: Content,
    pub(crate) version: String,
    pub(crate) summary: String,
    /// The time of publication: RFC 3339.
    pub(crate) created: String,
    pub(crate) signature: Option<Minisig>,
}

/// The signature of an [`Artifact`].
pub(crate) struct Minisig {
    /// The text of the `.minisig` file.
    pub(crate) text: String,
    /// The signer's public key, in base64.
    pub(crate) public_key: String,
}

/// Where a pushed handler can be fetched.
pub(crate) struct Pushed {
    pub(crate) pinned: Reference,
    /// The origin that has its blob, if the registry sends readers to one that the rules do not allow yet.
    pub(crate) redirect: Option<String>,
}

/// What kind of handler the bytes are.
pub(crate) enum Content {
    Component {
        imports: Vec<String>,
        exports: Vec<String>,
    },
    Script,
    /// A program for WASI preview 1.
    Module,
}

struct Blob {
    media_type: &'static str,
    bytes: Bytes,
    digest: Digest,
}

impl Blob {
    fn new(media_type: &'static str, bytes: impl Into<Bytes>) -> Self {
        let bytes = bytes.into();
        let digest = Digest::of(&bytes);
        Self { media_type, bytes, digest }
    }

    fn descriptor(&self) -> Value {
        json!({ "mediaType": self.media_type, "digest": format!("sha256:{}", self.digest), "size": self.bytes.len() })
    }
}

/// Pushes `artifact` under the tag of `reference`. A tag that names other content is
/// moved only if `may_move`.
pub(crate) async fn push(
    reference: &Reference,
    rules: &Registry,
    artifact: Artifact,
    may_move: bool,
) -> Result<Pushed, RegistryError> {
    let Artifact { file_name, bytes, content, version, summary, created, signature } = artifact;
    let (mut client, tag) = (Client::new(reference, rules)?, reference.asked());
    let layer = Blob::new(if matches!(content, Content::Script) { SCRIPT } else { WASM }, bytes);
    let existing = match client.manifest(&tag, None).await {
        Ok((digest, manifest)) if manifest.has_component(&layer.digest) => Some(digest),
        Ok(_) | Err(RegistryError::NoComponent { .. }) if !may_move => {
            return Err(RegistryError::TagTaken { reference: reference.to_string() });
        }
        // Some registries deny reading a repository that does not exist yet.
        Ok(_)
        | Err(RegistryError::NoComponent { .. } | RegistryError::Missing { .. } | RegistryError::Denied { .. }) => None,
        Err(error) => return Err(error),
    };
    if let Some(Minisig { text, public_key }) = signature {
        let (tag, name) = (minisign_tag(&layer.digest), format!("{file_name}.minisig"));
        // The registry may not let the tag be written again.
        if may_move || !has_signature(&mut client, &tag, &layer.bytes, &public_key).await {
            let blobs = [Blob::new(EMPTY_CONFIG, "{}"), Blob::new("text/plain", text)];
            put(&mut client, &tag, json!({ "artifactType": ARTIFACT }), blobs, &name).await?;
        }
    }
    let content_digest = layer.digest;
    if let Some(digest) = existing {
        return Ok(Pushed { pinned: reference.pinned(digest), redirect: client.blob_redirect(&content_digest).await });
    }
    let mut manifest = json!({ "annotations": {
        "org.opencontainers.image.created": created,
        "org.opencontainers.image.description": summary,
        "org.opencontainers.image.version": version,
    }});
    let wasm_config = |os: &str| {
        let layers = [format!("sha256:{}", layer.digest)];
        json!({ "created": created, "architecture": "wasm", "os": os, "layerDigests": layers })
    };
    let config = match content {
        Content::Script => {
            manifest["artifactType"] = ARTIFACT.into();
            Blob::new(EMPTY_CONFIG, "{}")
        }
        Content::Module => Blob::new(WASM_CONFIG, wasm_config("wasip1").to_string()),
        Content::Component { imports, exports } => {
            let mut config = wasm_config("wasip2");
            config["component"] = json!({ "imports": imports, "exports": exports });
            Blob::new(WASM_CONFIG, config.to_string())
        }
    };
    let pinned = reference.pinned(put(&mut client, &tag, manifest, [config, layer], &file_name).await?);
    Ok(Pushed { pinned, redirect: client.blob_redirect(&content_digest).await })
}

/// Whether `tag` has a valid signature of `bytes` by `public_key`.
async fn has_signature(client: &mut Client<'_>, tag: &str, bytes: &[u8], public_key: &str) -> bool {
    let Ok((_, manifest)) = client.manifest(tag, None).await else { return false };
    let Some(layer) = manifest.only_layer() else { return false };
    let Ok(stored) = client.text("the signature", layer).await else { return false };
    let verify = |key: PublicKey| key.verify(bytes, &Signature::decode(&String::from_utf8_lossy(&stored))?, false);
    PublicKey::from_base64(public_key).and_then(verify).is_ok()
}

/// Uploads a config, one layer, and `manifest` completed with both. Returns the manifest's digest.
async fn put(
    client: &mut Client<'_>,
    tag: &str,
    mut manifest: Value,
    [config, layer]: [Blob; 2],
    file_name: &str,
) -> Result<Digest, RegistryError> {
    manifest["schemaVersion"] = 2.into();
    manifest["mediaType"] = MANIFEST.into();
    manifest["config"] = config.descriptor();
    manifest["layers"] = json!([layer.descriptor()]);
    manifest["layers"][0]["annotations"] = json!({ "org.opencontainers.image.title": file_name });
    for Blob { bytes, digest, .. } in [config, layer] {
        client.put_blob(&digest, bytes).await?;
    }
    let Blob { bytes, digest, .. } = Blob::new(MANIFEST, manifest.to_string());
    client.put_manifest(tag, bytes).await?;
    Ok(digest)
}
