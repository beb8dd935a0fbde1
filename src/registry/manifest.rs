//! Parses OCI image manifests to find the component layer and the signature layers. Unknown fields added by registries
//! or tools are ignored.

use std::collections::BTreeMap;

use picored_core::types::digest::Digest;
use picored_core::types::text::printable;
use serde::Deserialize;

/// The only manifest media type that can hold a component.
pub(super) const MANIFEST: &str = "application/vnd.oci.image.manifest.v1+json";
/// A list of manifests.
pub(super) const INDEX: &str = "application/vnd.oci.image.index.v1+json";
/// The config media type written by `wkg oci push`.
pub(super) const WASM_CONFIG: &str = "application/vnd.wasm.config.v0+json";
/// The config media type written by `oras push` when it is given no config.
pub(super) const EMPTY_CONFIG: &str = "application/vnd.oci.empty.v1+json";
pub(super) const WASM: &str = "application/wasm";
/// The media type of a handler that is a script.
pub(super) const SCRIPT: &str = "text/javascript";
/// The media type of cosign's payload, and the annotation that holds its signature.
const SIMPLE_SIGNING: &str = "application/vnd.dev.cosign.simplesigning.v1+json";
const COSIGN_SIGNATURE: &str = "dev.cosignproject.cosign/signature";
/// The media type of a Sigstore bundle, which holds payload and signature since cosign 3.
const BUNDLE: &str = "application/vnd.dev.sigstore.bundle.v0.3+json";

/// The annotation with a bundle's predicate type, and the value that `cosign sign` writes.
const PREDICATE: &str = "dev.sigstore.bundle.predicateType";
const COSIGN_SIGN: &str = "https://sigstore.dev/cosign/sign/v1";

/// The fields of an image manifest that picored uses.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Manifest {
    config: Descriptor,
    layers: Vec<Descriptor>,
    /// The manifest as the registry sent it, which is what its digest covers.
    #[serde(skip)]
    pub(super) bytes: Vec<u8>,
}

/// The fields of an image index that picored uses.
#[derive(Debug, Deserialize)]
pub(super) struct Index {
    pub(super) manifests: Vec<Descriptor>,
}

/// Identifies a blob or a manifest by media type and digest.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Descriptor {
    media_type: String,
    /// `sha256:` followed by hex digits.
    pub(super) digest: String,
    /// In bytes.
    pub(super) size: u64,
    /// The artifact's declared type; only set in an index.
    #[serde(default)]
    artifact_type: String,
    #[serde(default)]
    annotations: BTreeMap<String, String>,
}

impl Descriptor {
    /// Parses the digest. Only SHA-256 is supported.
    pub(super) fn sha256(&self) -> Result<Digest, String> {
        let digest = self.digest.strip_prefix("sha256:").and_then(|digits| digits.parse().ok());
        digest.ok_or_else(|| format!("a blob has the digest {}, but only sha256 is supported", sanitize(&self.digest)))
    }

    /// The media type, sanitized for messages.
    fn kind(&self) -> String {
        sanitize(&self.media_type)
    }

    /// Whether the index declares this entry to be a bundle.
    pub(super) fn is_bundle(&self) -> bool {
        self.artifact_type == BUNDLE
    }

    /// Whether this may be a cosign signature rather than another kind of statement. Its digest becomes a part of a URL, where
    /// a text such as `../..` would lead the request, with its login, out of the repository.
    pub(super) fn may_be_signature(&self) -> bool {
        self.sha256().is_ok() && self.annotations.get(PREDICATE).is_none_or(|kind| kind == COSIGN_SIGN)
    }
}

/// Truncates untrusted text and keeps it on one line, so that it cannot pass for a message of its own.
pub(super) fn sanitize(word: &str) -> String {
    printable(&word.chars().take(100).collect::<String>()).into_owned()
}

impl Manifest {
    /// Returns the component layer, or the reason why there is none.
    pub(super) fn component(&self) -> Result<&Descriptor, String> {
        if ![WASM_CONFIG, EMPTY_CONFIG].contains(&self.config.media_type.as_str()) {
            return Err(format!("its config is {}, that of a component is {WASM_CONFIG}", self.config.kind()));
        }
        match self.only_layer() {
            Some(layer) if [WASM, SCRIPT].contains(&layer.media_type.as_str()) => Ok(layer),
            Some(layer) => Err(format!("its layer is {}, that of a handler is {WASM} or {SCRIPT}", layer.kind())),
            None => Err(format!("it has {} layers, a component has one", self.layers.len())),
        }
    }

    /// Whether its component has this digest.
    pub(super) fn has_component(&self, digest: &Digest) -> bool {
        self.component().and_then(Descriptor::sha256).is_ok_and(|own| own == *digest)
    }

    /// Returns the layer if there is exactly one.
    pub(super) fn only_layer(&self) -> Option<&Descriptor> {
        match &self.layers[..] {
            [layer] => Some(layer),
            _ => None,
        }
    }

    /// Returns the bundle layer, which may hold a signature or another statement.
    pub(super) fn bundle(&self) -> Option<&Descriptor> {
        self.only_layer().filter(|layer| layer.media_type == BUNDLE)
    }

    /// Returns each signed payload with its signature in base64.
    pub(super) fn cosign_signatures(&self) -> impl Iterator<Item = (&Descriptor, &str)> {
        let signed = self.layers.iter().filter(|layer| layer.media_type == SIMPLE_SIGNING);
        signed.filter_map(|layer| Some((layer, layer.annotations.get(COSIGN_SIGNATURE)?.as_str())))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn manifest(config: &str, layers: &[&str]) -> Manifest {
        let part = |kind: &str| format!(r#"{{"mediaType":"{kind}","digest":"sha256:00","size":1,"data":"e30="}}"#);
        let layers: Vec<String> = layers.iter().map(|kind| part(kind)).collect();
        let text = format!(r#"{{"schemaVersion":2,"config":{},"layers":[{}]}}"#, part(config), layers.join(","));
        serde_json::from_str(&text).unwrap()
    }

    #[test]
    fn a_component_is_one_layer_of_webassembly() {
        assert!(manifest(WASM_CONFIG, &[WASM]).component().is_ok());
        assert!(manifest(EMPTY_CONFIG, &[WASM]).component().is_ok());
        for (config, layers, part) in [
            ("application/vnd.oci.image.config.v1+json", &[WASM][..], "its config is"),
            (WASM_CONFIG, &["application/vnd.oci.image.layer.v1.tar+gzip"], "its layer is"),
            (WASM_CONFIG, &[], "0 layers"),
            (WASM_CONFIG, &[WASM, WASM], "2 layers"),
        ] {
            let why = manifest(config, layers).component().unwrap_err();
            assert!(why.contains(part), "{why}");
        }
        assert!(manifest(WASM_CONFIG, &[WASM]).component().unwrap().sha256().is_err(), "the digest is too short");
    }
}
