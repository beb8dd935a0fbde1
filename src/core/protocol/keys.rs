//! The cluster's keys, and their fingerprints.
//!
//! A node seals with its primary key, and also accepts a secondary one. That lets a cluster rotate its key in three
//! steps, each taken by one node after the other: add the new key as secondary, swap the two, and remove the old one.
//! Two nodes that are at most one step apart can always talk to each other.

use std::fmt;
use std::sync::LazyLock;

use ring::{digest, hkdf};

/// A secret that the members of a cluster share.
#[derive(Clone)]
pub struct ClusterKey {
    bytes: [u8; 32],
    fingerprint: Fingerprint,
}

impl ClusterKey {
    /// A key of 32 random bytes.
    pub fn new(bytes: [u8; 32]) -> Self {
        struct Four;
        impl hkdf::KeyType for Four {
            fn len(&self) -> usize {
                4
            }
        }
        let mut id = [0; 4];
        derive(&bytes, &[b"key id"])
            .expand(&[b""], Four)
            .and_then(|okm| okm.fill(&mut id))
            .expect("four bytes are within HKDF's limit");
        Self { bytes, fingerprint: Fingerprint(id) }
    }

    /// The key of a cluster that has none. It is public: it keeps the format the same, but protects nothing. Only for
    /// loopback.
    pub fn none() -> Self {
        let digest = digest::digest(&digest::SHA256, b"picored: no key");
        Self::new(digest.as_ref().try_into().expect("SHA-256 has 32 bytes"))
    }

    /// The key's public name.
    pub const fn fingerprint(&self) -> Fingerprint {
        self.fingerprint
    }

    /// Derives an independent secret for the purpose that `parts` name.
    pub(super) fn derive(&self, parts: &[&[u8]]) -> hkdf::Prk {
        derive(&self.bytes, parts)
    }
}

fn derive(key: &[u8; 32], parts: &[&[u8]]) -> hkdf::Prk {
    let salt = hkdf::Salt::new(hkdf::HKDF_SHA256, b"picored envelope 1");
    let mut out = [0; 32];
    salt.extract(key)
        .expand(parts, hkdf::HKDF_SHA256)
        .and_then(|okm| okm.fill(&mut out))
        .expect("one block of HKDF is within its limit");
    hkdf::Prk::new_less_safe(hkdf::HKDF_SHA256, &out)
}

impl fmt::Debug for ClusterKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "ClusterKey({})", self.fingerprint)
    }
}

/// Four bytes of HKDF output that name a key and reveal nothing about it. Every envelope carries them in the clear.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Fingerprint(pub(super) [u8; 4]);

impl Fingerprint {
    /// Whether it names [`ClusterKey::none`].
    pub fn is_of_no_key(self) -> bool {
        static NONE: LazyLock<Fingerprint> = LazyLock::new(|| ClusterKey::none().fingerprint);
        self == *NONE
    }
}

impl fmt::Display for Fingerprint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:08x}", u32::from_be_bytes(self.0))
    }
}

/// The keys of one node.
#[derive(Clone, Debug)]
pub struct Keyring {
    primary: ClusterKey,
    secondary: Option<ClusterKey>,
}

impl Keyring {
    /// Seals with `primary`, and accepts both. `None` if an envelope could not tell them apart.
    pub fn pair(primary: ClusterKey, secondary: ClusterKey) -> Option<Self> {
        (primary.fingerprint != secondary.fingerprint).then_some(Self { primary, secondary: Some(secondary) })
    }

    /// The key that the node seals with.
    pub const fn primary(&self) -> &ClusterKey {
        &self.primary
    }

    /// The accepted key with this fingerprint.
    pub(super) fn find(&self, fingerprint: Fingerprint) -> Option<&ClusterKey> {
        std::iter::once(&self.primary).chain(&self.secondary).find(|key| key.fingerprint == fingerprint)
    }

    /// The public names of the keys.
    pub fn fingerprints(&self) -> Fingerprints {
        let secondary = self.secondary.as_ref().map(ClusterKey::fingerprint);
        Fingerprints { primary: self.primary.fingerprint, secondary }
    }
}

impl From<ClusterKey> for Keyring {
    fn from(primary: ClusterKey) -> Self {
        Self { primary, secondary: None }
    }
}

/// The keys of one node, as it announces them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Fingerprints {
    /// The key that the node seals with.
    pub primary: Fingerprint,
    /// The key that it accepts as well.
    pub secondary: Option<Fingerprint>,
}

impl Fingerprints {
    /// The accepted keys, the primary one first.
    pub fn iter(self) -> impl Iterator<Item = Fingerprint> {
        std::iter::once(self.primary).chain(self.secondary)
    }

    /// Whether the node opens what was sealed with `key`.
    pub fn accepts(self, key: Fingerprint) -> bool {
        self.iter().any(|own| own == key)
    }

    /// Whether each of two nodes opens what the other one seals.
    pub fn can_talk_to(self, other: Self) -> bool {
        self.accepts(other.primary) && other.accepts(self.primary)
    }
}

impl fmt::Display for Fingerprints {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.primary.fmt(f)?;
        self.secondary.map_or(Ok(()), |secondary| write!(f, ",{secondary}"))
    }
}
