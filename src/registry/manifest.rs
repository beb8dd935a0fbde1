//! What an artifact consists of, in the words of the OCI image manifest: which of its layers is the component, and
//! which are signatures. Other registries' or tools' additions are passed over.

use std::collections::BTreeMap;

use picored_core::types::digest::Digest;
use serde::Deserialize;

use crate::telemetry::log::printable;

/// The one kind of manifest that holds a component.
pub(super) const MANIFEST: &str = "application/vnd.oci.image.manifest.v1+json";
/// A list of manifests.
pub(super) const INDEX: &str = "application/vnd.oci.image.index.v1+json";
/// What `wkg oci push` writes as the config's type.
const WASM_CONFIG: &str = "application/vnd.wasm.config.v0+json";
/// What `oras push` writes where it is given no config.
const EMPTY_CONFIG: &str = "application/vnd.oci.empty.v1+json";
const WASM: &str = "application/wasm";
/// What cosign signs, and where the signature of it stands.
const SIMPLE_SIGNING: &str = "application/vnd.dev.cosign.simplesigning.v1+json";
const COSIGN_SIGNATURE: &str = "dev.cosignproject.cosign/signature";
/// The same and more, since cosign's version 3.
const BUNDLE: &str = "application/vnd.dev.sigstore.bundle.v0.3+json";

/// What a bundle states, as its descriptor says; and that which `cosign sign` writes.
const PREDICATE: &str = "dev.sigstore.bundle.predicateType";
const COSIGN_SIGN: &str = "https://sigstore.dev/cosign/sign/v1";

/// An image manifest, as far as it matters here.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Manifest {
    config: Descriptor,
    layers: Vec<Descriptor>,
}

/// An index, as far as it matters here.
#[derive(Debug, Deserialize)]
pub(super) struct Index {
    pub(super) manifests: Vec<Descriptor>,
}

/// A blob or a manifest, by what it is and what it hashes to.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Descriptor {
    media_type: String,
    /// `sha256:` and the digits.
    pub(super) digest: String,
    /// In bytes.
    pub(super) size: u64,
    /// In a list: what the artifact says that it is.
    #[serde(default)]
    artifact_type: String,
    #[serde(default)]
    annotations: BTreeMap<String, String>,
}

impl Descriptor {
    /// Its SHA-256, which alone is taken.
    pub(super) fn sha256(&self) -> Result<Digest, String> {
        let digest = self.digest.strip_prefix("sha256:").and_then(|digits| digits.parse().ok());
        digest.ok_or_else(|| format!("a part has the digest {}, and only sha256 is taken", short(&self.digest)))
    }

    /// What it says that it is, for people.
    fn kind(&self) -> String {
        short(&self.media_type)
    }

    /// Whether it is a bundle, according to the list that it is in.
    pub(super) fn is_bundle(&self) -> bool {
        self.artifact_type == BUNDLE
    }

    /// Whether it may be a signature by cosign, and no other statement.
    pub(super) fn may_be_signature(&self) -> bool {
        self.annotations.get(PREDICATE).is_none_or(|kind| kind == COSIGN_SIGN)
    }
}

/// A stranger's word, so short that it is no message of its own, and on one line.
fn short(word: &str) -> String {
    printable(&word.chars().take(100).collect::<String>()).into_owned()
}

impl Manifest {
    /// The layer that is the component, or why there is none.
    pub(super) fn component(&self) -> Result<&Descriptor, String> {
        if ![WASM_CONFIG, EMPTY_CONFIG].contains(&self.config.media_type.as_str()) {
            return Err(format!("its config is {}, that of a component is {WASM_CONFIG}", self.config.kind()));
        }
        match self.only_layer() {
            Some(layer) if layer.media_type == WASM => Ok(layer),
            Some(layer) => Err(format!("its layer is {}, that of a component is {WASM}", layer.kind())),
            None => Err(format!("it has {} layers, a component has one", self.layers.len())),
        }
    }

    /// Its layer, if it has one and no other.
    pub(super) fn only_layer(&self) -> Option<&Descriptor> {
        match &self.layers[..] {
            [layer] => Some(layer),
            _ => None,
        }
    }

    /// A bundle with a signature, or with another statement.
    pub(super) fn bundle(&self) -> Option<&Descriptor> {
        self.only_layer().filter(|layer| layer.media_type == BUNDLE)
    }

    /// What was signed, and the signature in base64.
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
        assert!(manifest(WASM_CONFIG, &[WASM]).component().unwrap().sha256().is_err(), "two digits are no digest");
    }
}
