//! What must hold for any reference, and for any answer of a registry. `fuzzing` calls these.
//!
//! No link or redirect may lead to a server that the config does not name, and no signature may pass for anything but the
//! empty component in `tests/fixtures/signatures`, which is all that the keys there have signed.
#![allow(clippy::unwrap_used, reason = "a panic is a finding")]

use std::path::{Path, PathBuf};
use std::sync::LazyLock;

use hyper::Uri;
use hyper::header::{HeaderMap, HeaderName, HeaderValue, LINK, LOCATION, WWW_AUTHENTICATE};
use picored_core::config::{Reference, Registry, SignatureScheme, Signers};
use picored_core::types::digest::Digest;
use url::{Url, form_urlencoded};

use super::challenge::Challenge;
use super::client::Client;
use super::cosign::Signed;
use super::manifest::{Index, Manifest};
use super::{Evidence, Keys};

const PAGE: &str = "https://example.org/v2/acme/dns/tags/list";

static REFERENCE: LazyLock<Reference> = LazyLock::new(|| "oci://example.org/acme/dns:1".parse().unwrap());
static RULES: LazyLock<Registry> = LazyLock::new(|| Registry {
    prefix: "example.org/acme".into(),
    redirects: vec!["https://blobs.example.net".parse().unwrap()],
    ..Registry::unlisted()
});
static MINISIGN: LazyLock<Keys> = LazyLock::new(|| keys(SignatureScheme::Minisign, "acme.pub"));
static COSIGN: LazyLock<Keys> = LazyLock::new(|| keys(SignatureScheme::Cosign, "cosign.pub"));

/// A repository has one spelling. A second one would escape the `[[registry]]` section that demands its signature.
pub(crate) fn reference(bytes: &[u8]) -> bool {
    let Ok(reference) = String::from_utf8_lossy(bytes).parse::<Reference>() else { return false };
    assert_eq!(reference.to_string().parse().as_ref(), Ok(&reference));

    let written =
        format!("https://{}/v2/{}/manifests/{}", reference.registry(), reference.repository(), reference.asked());
    assert_eq!(Url::parse(&written).unwrap().as_str(), written);
    assert!(!reference.registry().split(':').any(|part| part.ends_with('.')), "a final dot names the same host");
    assert_eq!(RULES.covers(&reference), written.starts_with("https://example.org/v2/acme/"));
    true
}

/// `header` is the value of `WWW-Authenticate`. The client checks the URL for a password, and trusts that the URL for an
/// identity token is on the same server.
pub(crate) fn challenge(header: &[u8]) -> bool {
    let Some(Challenge::Bearer(bearer)) = Challenge::of(&headers(WWW_AUTHENTICATE, header)) else { return false };
    let Some(checked) = bearer.token_url("pull") else { return false };

    let (used, form) = bearer.form("pull", "identity").unwrap();
    assert_eq!((used.scheme(), used.authority()), (checked.scheme(), checked.authority()));

    let names = form_urlencoded::parse(form.as_bytes()).map(|(name, _)| name).filter(|name| name != "service");
    assert!(names.eq(["grant_type", "client_id", "scope", "refresh_token"]), "the registry has added a field: {form}");
    true
}

/// `header` is the value of `Link`.
pub(crate) fn link(header: &[u8]) -> bool {
    let Ok(Some(url)) = client().next_page(&PAGE.parse().unwrap(), &headers(LINK, header)) else { return false };
    assert_on(&url, &["example.org"]);
    true
}

/// `header` is the value of `Location`.
pub(crate) fn location(header: &[u8]) -> bool {
    let Ok(url) = client().redirect_target(&PAGE.parse().unwrap(), &headers(LOCATION, header)) else { return false };
    assert_on(&url, &["example.org", "blobs.example.net"]);
    true
}

fn assert_on(url: &Url, hosts: &[&str]) {
    assert_eq!((url.scheme(), url.port()), ("https", None), "{url}");
    assert!(hosts.contains(&url.host_str().unwrap()), "{url}");
    if let Ok(uri) = url.as_str().parse::<Uri>() {
        assert_eq!(uri.host(), url.host_str(), "two parsers differ about {url}");
    }
}

/// `json` is a manifest, or an index of signatures. The digests in it become parts of URLs.
pub(crate) fn manifest(json: &[u8]) -> bool {
    if let Ok(Index { manifests }) = serde_json::from_slice(json) {
        for referrer in manifests.iter().filter(|referrer| referrer.may_be_signature()) {
            assert_digest(&referrer.digest);
        }
    }

    let Ok(manifest) = serde_json::from_slice::<Manifest>(json) else { return false };
    if let Err(reason) = manifest.component().and_then(|layer| layer.sha256()) {
        assert!(!reason.contains(char::is_control), "{reason:?}");
        return false;
    }

    assert_digest(&manifest.only_layer().unwrap().digest);
    true
}

fn assert_digest(text: &str) {
    let digits = text.strip_prefix("sha256:").unwrap_or_default();
    assert!(digits.len() == 64 && digits.bytes().all(|byte| byte.is_ascii_hexdigit()), "{text:?} is no digest");
}

/// `json` is a bundle of cosign.
pub(crate) fn bundle(json: &[u8]) -> bool {
    let Ok(signed) = Signed::bundle(json) else { return false };
    let forwarded = serde_json::from_slice::<Signed>(&serde_json::to_vec(&signed).unwrap()).unwrap();
    assert_eq!(forwarded, signed);

    assert!(COSIGN.cosign(&signed, &digest_of("unsigned.wasm")).is_err());
    COSIGN.cosign(&signed, &digest_of("empty.manifest.json")).is_ok()
}

/// `json` has the signatures that travel with a handler from server to server.
pub(crate) fn evidence(json: &[u8]) -> bool {
    let Ok(evidence) = serde_json::from_slice::<Evidence>(json) else { return false };
    let is_signed =
        |name| [&MINISIGN, &COSIGN].iter().any(|keys| evidence.verify(keys, &fixture(name), &digest_of(name)).is_ok());

    assert!(!is_signed("unsigned.wasm"));
    is_signed("empty.wasm")
}

fn client() -> Client<'static> {
    Client::new(&REFERENCE, &RULES).unwrap()
}

/// Empty if HTTP does not allow the value.
fn headers(name: HeaderName, value: &[u8]) -> HeaderMap {
    HeaderMap::from_iter(HeaderValue::from_bytes(value).map(|value| (name, value)))
}

fn fixture(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/fixtures/signatures").join(name)
}

fn digest_of(name: &str) -> Digest {
    Digest::of(&std::fs::read(fixture(name)).unwrap())
}

fn keys(scheme: SignatureScheme, name: &str) -> Keys {
    Keys::read(&Signers { scheme, keys: vec![fixture(name)] }).unwrap()
}
