//! The identity of the stock handlers when nodes compare their components.
//!
//! Every release rebuilds the stock handlers, but all builds of one handler write the same. So each is announced with
//! the digest that it had in an earlier release, and nodes of different releases agree during a rolling upgrade.

use crate::config::{Source, stock};
use crate::protocol::node_state::ShortDigest;
use crate::types::digest::Digest;

/// This list is closed. Every other stock handler has the start of the SHA-256 of its name.
const RELEASED: &[(&str, u32)] = &[
    // The digests of 0.2.0.
    ("dns-cloudflare", 0x0ab4_bda6),
    ("dns-desec", 0xaa5c_47d2),
    ("dns-hetzner", 0x994d_eca3),
    ("dns-powerdns", 0x214d_45d1),
    ("dns-route53", 0xf85d_a4e9),
    ("notify", 0x4fa3_8111),
    ("webhook", 0x7830_6556),
    // The digests of 0.3.0.
    ("on-change", 0x4008_e46d),
    ("template", 0xf901_7800),
];

/// The digest that stands for every build of the stock handler at `source`.
pub(super) fn identity(source: &Source) -> Option<ShortDigest> {
    let Source::Builtin(name) = source else { return None };
    let mut digest = *Digest::of(stock::names().find(|own| own == name)?.as_bytes()).bytes();
    if let Some((_, start)) = RELEASED.iter().find(|(released, _)| released == name) {
        digest[..4].copy_from_slice(&start.to_be_bytes());
    }
    Some(ShortDigest::new(&digest))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn identities_are_those_of_earlier_releases() {
        let of = |name: &str| identity(&Source::Builtin(name.into()));
        for (name, start) in
            [("dns-powerdns", 0x214d_45d1_u32), ("dns-vultr", 0xb8a5_71ef), ("floating-hetzner", 0x0f5f_7f31)]
        {
            let mut digest = [0; 32];
            digest[..4].copy_from_slice(&start.to_be_bytes());
            assert_eq!(of(name), Some(ShortDigest::new(&digest)), "{name}");
        }
        assert_eq!(of("unknown"), None);
    }
}
