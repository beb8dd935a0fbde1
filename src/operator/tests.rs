//! Orders and components, with real signatures.

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use picored_core::config::Config;
use picored_core::permissions::signature::{Purpose, Signature, SignatureError};
use picored_core::types::digest::Digest;
use serde_json::json;
use tempfile::TempDir;

use super::admit::{self, AdmitError};
use super::testing::TestKey;
use super::*;

const COMPONENT: &[u8] = b"a component";
const ACME: &str = "oci://ghcr.io/acme/dns:1";

fn config(cluster: &str, key: &TestKey, more: &str) -> Config {
    let head = format!("node = {{ name = \"a\", bind = \"127.0.0.1:0\" }}\ncluster = {{ name = \"{cluster}\" }}");
    Config::parse(&format!("{head}\n[operator]\nkeys = [\"{}\"]\n{more}", key.public())).unwrap()
}

fn target(source: &str, evidence: Evidence) -> Target {
    Target {
        section: format!("[[handler]]\nname = \"dns\"\nsource = \"{source}\"\n"),
        digest: Some(Digest::of(COMPONENT)),
        size: COMPONENT.len() as u64,
        version: "1.0.0".into(),
        reference: None,
        evidence: Box::new(evidence),
    }
}

fn order() -> Order {
    let goal = Goal::Run(target(ACME, Evidence::default()));
    Order { cluster: "shop".into(), handler: "dns".parse().unwrap(), sequence: 7, goal, fallback: Some(Goal::Config) }
}

/// Signs any payload, as a later release or another program might.
fn signed_text(key: &TestKey, purpose: Purpose, payload: &str) -> SignedOrder {
    let signature = Signature::from_minisig(&key.minisig(&purpose.message(payload), purpose.label())).unwrap();
    SignedOrder::from_bytes(format!("{signature}\n{payload}").as_bytes()).unwrap()
}

#[test]
fn order_is_accepted_only_with_its_key_and_cluster() {
    let key = TestKey::new();
    let signed = SignedOrder::from_bytes(&key.sign(&order()).to_bytes()).unwrap();
    assert_eq!(signed.verify(&config("shop", &key, "")), Ok(order()));
    let foreign = signed.verify(&config("shop", &TestKey::new(), ""));
    assert!(matches!(foreign, Err(OrderError::Signature(SignatureError::UnknownKey(_)))));
    for other in [config("blog", &key, ""), config("shop", &key, "cluster_id = \"staging\"")] {
        assert!(matches!(signed.verify(&other), Err(OrderError::OtherCluster { .. })));
    }
    let off = Config { operator: Default::default(), ..config("shop", &key, "") };
    assert_eq!(signed.verify(&off), Err(OrderError::Disabled));
}

#[test]
fn every_byte_of_the_order_is_signed() {
    let key = TestKey::new();
    let (config, bytes) = (config("shop", &key, ""), key.sign(&order()).to_bytes());
    for index in (0..bytes.len()).step_by(5) {
        let mut altered = bytes.clone();
        altered[index] ^= 1;
        assert!(SignedOrder::from_bytes(&altered).and_then(|it| it.verify(&config)).is_err(), "byte {index}");
    }
    assert!(matches!(SignedOrder::from_bytes(&vec![b'x'; MAX_ORDER_BYTES + 1]), Err(OrderError::TooLarge(_))));
}

#[test]
fn signed_text_that_is_not_an_order_is_refused() {
    let key = TestKey::new();
    let (config, payload) = (config("shop", &key, ""), serde_json::to_string(&order()).unwrap());
    assert!(signed_text(&key, Purpose::Order, &payload).verify(&config).is_ok());
    assert!(matches!(signed_text(&key, Purpose::Value, &payload).verify(&config), Err(OrderError::Signature(_))));
    for (from, to) in [("\"handler\":\"dns\"", "\"handler\":\"mail\""), (":7,", ":0,"), (":7,", ":7,\"expires\":1,")] {
        let verdict = signed_text(&key, Purpose::Order, &payload.replace(from, to)).verify(&config);
        assert!(matches!(verdict, Err(OrderError::Malformed(_))), "{to}: {verdict:?}");
    }
}

#[test]
fn only_builtin_sections_have_no_digest() {
    let config = config("shop", &TestKey::new(), "");
    for (source, has_digest, is_ok) in
        [(ACME, true, true), (ACME, false, false), ("builtin:notify", false, true), ("builtin:notify", true, false)]
    {
        let mut target = target(source, Evidence::default());
        target.digest = target.digest.filter(|_| has_digest);
        assert_eq!(admit::section(&target, &config).is_ok(), is_ok, "{source} {has_digest}");
    }
}

/// A node whose `[[registry]]` requires `scheme` and `public_key` for acme's components.
struct Node {
    dir: TempDir,
    rules: String,
}

impl Node {
    fn requiring(scheme: &str, public_key: &str) -> Self {
        let dir = TempDir::new().unwrap();
        let key = dir.path().join("author.pub");
        std::fs::write(&key, public_key).unwrap();
        let rules = format!("[[registry]]\nprefix = \"ghcr.io/acme\"\nrequire = \"{scheme}\"\nkeys = [{key:?}]\n");
        Self { dir, rules }
    }

    fn admit(&self, more: &str, target: &Target, bytes: &[u8]) -> Result<Option<String>, AdmitError> {
        let file = self.dir.path().join("component");
        std::fs::write(&file, bytes).unwrap();
        let config = config("shop", &TestKey::new(), &format!("{more}\n{}", self.rules));
        admit::component(target, &config, &file).map(|provenance| provenance.signer)
    }
}

#[test]
fn claimed_origin_does_not_lower_the_registry_rules() {
    let author = TestKey::new();
    let node = Node::requiring("minisign", &author.public());
    let by = |key: &TestKey, bytes: &[u8]| Evidence::minisign(key.minisig(bytes, "dns"));
    let file = Target::file_source(Digest::of(COMPONENT)).to_string();
    for source in [ACME, "oci://elsewhere.example/dns:1", &file] {
        let signed = target(source, by(&author, COMPONENT));
        assert!(node.admit("", &signed, COMPONENT).unwrap().is_some());
        assert!(matches!(node.admit("", &signed, b"a componenT"), Err(AdmitError::Altered { .. })));
        for evidence in [Evidence::default(), by(&TestKey::new(), COMPONENT), by(&author, b"another")] {
            assert!(node.admit("", &target(source, evidence), COMPONENT).is_err(), "{source}");
        }
    }
    let (relaxed, unsigned) = ("unsigned_components = true\n", |source| target(source, Evidence::default()));
    assert_eq!(node.admit(relaxed, &unsigned(&file), COMPONENT).unwrap(), None);
    assert!(matches!(node.admit(relaxed, &unsigned(ACME), COMPONENT), Err(AdmitError::Author(_))));
    let replacing = format!("{relaxed}{}", unsigned(ACME).section);
    assert!(matches!(node.admit(&replacing, &unsigned(&file), COMPONENT), Err(AdmitError::Author(_))));
}

#[test]
fn cosign_evidence_must_lead_from_the_key_to_the_component() {
    use ed25519_dalek::{Signer, SigningKey};
    let author = SigningKey::from_bytes(&[7; 32]);
    let der = [b"\x30\x2a\x30\x05\x06\x03\x2b\x65\x70\x03\x21\x00", &author.verifying_key().as_bytes()[..]].concat();
    let pem = format!("-----BEGIN PUBLIC KEY-----\n{}\n-----END PUBLIC KEY-----\n", BASE64_STANDARD.encode(der));
    let node = Node::requiring("cosign", &pem);
    let manifest = |bytes: &[u8]| {
        let part =
            |kind: &str| json!({ "mediaType": kind, "digest": format!("sha256:{}", Digest::of(bytes)), "size": 1 });
        json!({ "config": part("application/vnd.wasm.config.v0+json"), "layers": [part("application/wasm")] })
            .to_string()
    };
    let admit = |key: &SigningKey, signed: &[u8], shown: &[u8]| {
        let image = json!({ "docker-manifest-digest": format!("sha256:{}", Digest::of(manifest(signed).as_bytes())) });
        let payload = json!({ "critical": { "image": image, "type": "cosign container image signature" } }).to_string();
        let signature = BASE64_STANDARD.encode(key.sign(payload.as_bytes()).to_bytes());
        let signed = json!({ "payload": BASE64_STANDARD.encode(payload), "signatures": [signature] });
        let evidence = json!({ "cosign": { "manifest": manifest(shown), "signatures": [signed] } });
        node.admit("", &target(ACME, serde_json::from_value(evidence).unwrap()), COMPONENT)
    };
    assert!(admit(&author, COMPONENT, COMPONENT).unwrap().is_some());
    assert!(admit(&SigningKey::from_bytes(&[8; 32]), COMPONENT, COMPONENT).is_err());
    assert!(admit(&author, b"another", COMPONENT).is_err());
    assert!(admit(&author, b"another", b"another").is_err());
}
