//! The identity of the stock handlers when nodes compare their components.
//!
//! Every release rebuilds the stock handlers, but all builds of one handler write the same. So each is announced with
//! the digest that it had in an earlier release, and nodes of different releases agree during a rolling upgrade.

use crate::config::Source;
use crate::protocol::node_state::ShortDigest;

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
    // Other handlers have the start of the SHA-256 of their name.
    ("dns-digitalocean", 0xe581_75d1),
    ("dns-gandi", 0xb556_2cee),
    ("dns-linode", 0xa4bd_a573),
    ("dns-ovh", 0x2613_c8a9),
    ("dns-porkbun", 0x0fe0_679c),
    ("dns-rfc2136", 0xa526_f476),
    ("dns-vultr", 0xb8a5_71ef),
    ("floating-digitalocean", 0x92e0_cea6),
    ("floating-hetzner", 0x0f5f_7f31),
];

/// The digest that stands for every build of the stock handler at `source`.
pub(super) fn identity(source: &Source) -> Option<ShortDigest> {
    let Source::Builtin(name) = source else { return None };
    let (_, start) = RELEASED.iter().find(|(released, _)| released == name)?;
    let mut digest = [0; 32];
    digest[..4].copy_from_slice(&start.to_be_bytes());
    Some(ShortDigest::new(&digest))
}
