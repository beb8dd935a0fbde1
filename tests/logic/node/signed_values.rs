//! Signed values: what the handlers of a node see that demands the operator's signature, whatever its peers write.

use base64::prelude::{BASE64_STANDARD, Engine};
use picored_core::config::Config;
use picored_core::node::ValueError;
use picored_core::permissions::signature::Purpose;
use picored_core::protocol::values::{MAX_VALUES, ValueSignature};
use picored_core::types::tag::Text;
use picored_core::types::value_status::ResultState;
use ring::signature::{Ed25519KeyPair, KeyPair};

use crate::net::Net;
use crate::single_scope::{settled, with_file_handler};
use crate::values::{deployed, results, set, write};

/// The node that demands signatures. The first one only knows the key, and the second one knows nothing of signatures.
pub(crate) const STRICT: usize = 2;

/// Signs in minisign's format, but without its randomness, so that a seed always has the same history.
pub(crate) struct Operator {
    id: [u8; 8],
    key: Ed25519KeyPair,
}

/// Applies an `[operator]` with these keys and further settings.
pub(crate) fn configure(net: &mut Net, slot: usize, operators: &[&Operator], more: &str) {
    let keys: Vec<_> =
        operators.iter().map(|operator| operator.encode(b"Ed", operator.key.public_key().as_ref())).collect();
    let text = format!(
        "node = {{ name = \"a\", bind = \"127.0.0.1:0\" }}\ncluster = {{ name = \"shop\" }}\n\
         [operator]\nkeys = {keys:?}\n{more}"
    );
    net.with_node(slot, |node, now| node.set_value_signers(now, &Config::parse(&text).unwrap()));
}

impl Operator {
    pub(crate) fn new(number: u8) -> Self {
        Self { id: [number; 8], key: Ed25519KeyPair::from_seed_unchecked(&[number; 32]).unwrap() }
    }

    fn encode(&self, algorithm: &[u8], bytes: &[u8]) -> String {
        BASE64_STANDARD.encode([algorithm, &self.id, bytes].concat())
    }

    fn configure(&self, net: &mut Net, slot: usize, signed_values: &str) {
        configure(net, slot, &[self], &format!("signed_values = [{signed_values}]"));
    }

    pub(crate) fn sign(&self, cluster: &str, key: &str, text: Option<&str>, counter: u64) -> ValueSignature {
        let text: Option<Text> = text.map(|text| text.parse().unwrap());
        let payload = ValueSignature::payload(cluster, &key.parse().unwrap(), text.as_ref(), counter);
        let message = Purpose::Value.message(&payload);
        let signature = self.key.sign(blake2b_simd::blake2b(&message).as_bytes());
        let global = self.key.sign(&[signature.as_ref(), Purpose::Value.label().as_bytes()].concat());

        let text = format!("{}:{}", self.encode(b"ED", signature.as_ref()), BASE64_STANDARD.encode(global));
        ValueSignature { counter, signature: text.parse().unwrap() }
    }

    fn write(&self, net: &mut Net, slot: usize, key: &str, text: Option<&str>, counter: u64) -> Result<(), ValueError> {
        let (now, signature) = (net.now(), self.sign("shop", key, text, counter));
        let node = net.node_mut(slot);
        let text = text.map(|text| text.parse().unwrap());
        let written = node.write_signed_value(now, &key.parse().unwrap(), text, Some(&signature));
        net.flush(slot);
        written.map(drop)
    }
}

/// A cluster in which `release` is `v2`, signed with the counter 20.
fn cluster() -> (Net, Operator) {
    let (mut net, operator) = (settled(1, 3), Operator::new(1));
    operator.configure(&mut net, 0, "");
    operator.configure(&mut net, STRICT, "\"rel*\"");
    operator.write(&mut net, 0, "release", Some("v2"), 20).unwrap();
    net.run(5000);
    assert_eq!(deployed(&net, STRICT).last(), Some(&"v2"));
    net.trace.lines.clear();
    (net, operator)
}

#[test]
fn unsigned_write_changes_nothing_and_is_reported() {
    let (mut net, operator) = cluster();
    assert!(matches!(write(&mut net, STRICT, "release", Some("x")), Err(ValueError::Unsigned(_))));
    for text in [None, Some("v2"), Some("unsigned")] {
        write(&mut net, 1, "release", text).unwrap();
        net.run(5000);
    }
    assert_eq!((deployed(&net, 0).last(), deployed(&net, STRICT).len()), (Some(&"unsigned"), 0));
    assert_eq!(results(&mut net)[STRICT].state, ResultState::Failed);
    let shown = net.node(STRICT).status().values;
    assert!(matches!(&shown[..], [only] if only.is_ignored), "signatures are not listed: {shown:?}");

    net.kill(STRICT);
    net.start_with(STRICT, with_file_handler);
    operator.configure(&mut net, STRICT, "\"rel*\"");
    net.run(30_000);
    assert!(matches!(&deployed(&net, STRICT)[..], [first, ..] if *first == "v2"), "the signed value is persisted");
    assert!(deployed(&net, STRICT).iter().all(|text| *text == "v2"));

    operator.write(&mut net, 0, "release", None, 21).unwrap();
    net.run(5000);
    assert_eq!(deployed(&net, STRICT).last(), Some(&""));
}

#[test]
fn signature_counts_once_and_only_for_its_cluster_key_and_text() {
    let (mut net, operator) = cluster();
    let stranger = Operator::new(2);
    let recounted = ValueSignature { counter: 30, ..operator.sign("shop", "release", Some("v1"), 10) };
    for signature in [
        operator.sign("shop", "release", Some("v1"), 10),
        recounted,
        operator.sign("staging", "release", Some("v1"), 30),
        operator.sign("shop", "other", Some("v1"), 30),
        operator.sign("shop", "release", Some("v3"), 30),
        stranger.sign("shop", "release", Some("v1"), 30),
    ] {
        set(&mut net, 1, "v1");
        let key = ValueSignature::key(&"release".parse().unwrap());
        let node = net.node_mut(1);
        node.overwrite_value(&key, &signature.to_string());
        net.flush(1);
        set(&mut net, 1, "v1");
        net.run(5000);
        assert_eq!(net.disk(STRICT).values.value(&key).unwrap().text.as_str(), signature.to_string(), "it has arrived");
        assert_eq!(deployed(&net, STRICT), [""; 0], "{signature}");
    }
    assert!(matches!(operator.write(&mut net, STRICT, "release", Some("v1"), 20), Err(ValueError::OldSignature(..))));
    assert!(matches!(stranger.write(&mut net, 0, "release", Some("v1"), 40), Err(ValueError::Signature(..))));
}

#[test]
fn demanding_a_value_that_is_signed_already_causes_no_run() {
    let (mut net, operator) = cluster();
    operator.configure(&mut net, 0, "\"*\"");
    net.run(5000);
    assert_eq!(deployed(&net, 0), [""; 0]);
    assert!(!net.node(0).status().values[0].is_ignored);
}

#[test]
fn signatures_of_unset_keys_do_not_fill_the_store() {
    let (mut net, operator) = cluster();
    for number in 0..MAX_VALUES {
        operator.write(&mut net, 0, &format!("gone{number}"), None, 30).unwrap();
    }
    let entries = net.node(0).visible_values().entries.values();
    assert!(entries.filter(|write| write.text.is_some()).count() < 40);
    net.run(10_000);
    assert!(!net.node(STRICT).status().values[0].is_ignored);
}
