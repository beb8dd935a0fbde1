//! A signing key for unit tests.

use minisign::KeyPair;

use super::{Order, OrderError, SignedOrder};

/// A new, unencrypted key.
pub(crate) struct TestKey(KeyPair);

impl TestKey {
    pub(crate) fn new() -> Self {
        Self(KeyPair::generate_unencrypted_keypair().unwrap())
    }

    /// The public key, as `keys` in `[operator]` takes it.
    pub(crate) fn public(&self) -> String {
        self.0.pk.to_base64()
    }

    /// The text of a `.minisig` file.
    pub(crate) fn minisig(&self, bytes: &[u8], comment: &str) -> String {
        minisign::sign(None, &self.0.sk, bytes, Some(comment), None).unwrap().into_string()
    }

    pub(crate) fn sign(&self, order: &Order) -> SignedOrder {
        order.sign(|bytes, comment| Ok::<_, OrderError>(self.minisig(bytes, comment))).unwrap()
    }
}
