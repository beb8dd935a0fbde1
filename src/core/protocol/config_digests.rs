//! What a node state says about its node's config and secrets, so that `drift` can compare them.
//!
//! Only digests travel, and never a name, a value or a file. Whoever reads gossip can test a guess against a digest, so a
//! short secret has none.

use std::collections::{BTreeMap, BTreeSet};

use crate::config::shared::Comparison;
use crate::protocol::short_digest::ShortDigest;
use crate::types::name::SecretName;

/// A shorter secret may be a password that somebody can guess.
pub const MIN_COMPARED_SECRET_BYTES: usize = 20;

/// The fingerprint of a secret's value, unless it is too short to have one.
pub fn fingerprint(secret: &[u8]) -> Option<ShortDigest> {
    (secret.len() >= MIN_COMPARED_SECRET_BYTES).then(|| ShortDigest::of_bytes(secret))
}

/// The digests of a node's running config.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ConfigDigests {
    /// The sections, by the digests of their titles.
    pub sections: BTreeMap<ShortDigest, SectionDigests>,
    /// The fingerprints of the shared secrets, by the digests of their names.
    pub secrets: BTreeMap<ShortDigest, ShortDigest>,
    /// The servers that the node finds left behind, by the digests of their names.
    pub behind: BTreeSet<ShortDigest>,
    /// Whether the config on disk is valid, and differs from the running one.
    pub needs_reload: bool,
    /// Whether the lists were left out for lack of room.
    pub is_cut: bool,
}

/// The short form of a [`Section`](crate::config::shared::Section).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SectionDigests {
    /// Its shared values. `None` if only the node's own files have the section.
    pub shared: Option<ShortDigest>,
    /// The keys that are declared to be the node's own.
    pub declared: Option<ShortDigest>,
}

impl ConfigDigests {
    /// The digests of `config`. Of the `fingerprints`, only those of its shared secrets are included.
    pub(crate) fn new(
        config: &Comparison,
        fingerprints: &BTreeMap<SecretName, ShortDigest>,
        needs_reload: bool,
    ) -> Self {
        let mut sections = BTreeMap::new();
        for (title, section) in &config.sections {
            let shared = section.shared.map(|digest| ShortDigest::new(digest.bytes()));
            let declared = section.declared.map(|digest| ShortDigest::new(digest.bytes()));
            sections.insert(ShortDigest::of_section(title), SectionDigests { shared, declared });
        }

        let shared = fingerprints.iter().filter(|(name, _)| config.shared_secrets.contains(*name));
        let secrets = shared.map(|(name, fingerprint)| (ShortDigest::of_secret(name), *fingerprint)).collect();
        Self { sections, secrets, needs_reload, ..Self::default() }
    }

    /// Leaves out the lists, and says so.
    pub(crate) fn cut(&mut self) {
        self.is_cut |= !self.sections.is_empty() || !self.secrets.is_empty();
        self.sections.clear();
        self.secrets.clear();
        self.behind.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_long_secrets_have_a_fingerprint() {
        assert_eq!(fingerprint(&[b'a'; 19]), None);
        assert!(fingerprint(&[b'a'; 20]).is_some_and(|first| Some(first) != fingerprint(&[b'b'; 20])));
    }
}
