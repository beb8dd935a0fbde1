//! The envelope of every datagram and frame. It has the sender's name, and is sealed so that only the cluster can read
//! or write it.
//!
//! ```text
//! version 1 | cluster 4 | fingerprint 4 | boot 8 | counter 8 | name length 1 | name | ciphertext | tag 16
//! ```
//!
//! Integers are big-endian. The header before the ciphertext is authenticated with it. Each boot of each node has its
//! own key, derived with HKDF-SHA256 from the cluster's key, the cluster's name, the node's name and the boot. So a
//! plain counter is a safe nonce for ChaCha20-Poly1305. One shared key with random nonces would run out within weeks at
//! a few hundred nodes (NIST SP 800-38D allows 2^32 random nonces a key). A boot is never used twice, because it is
//! made durable before the first datagram. A sliding window refuses replays (RFC 4303, section 3.4.3), and a lower boot
//! than the known one is refused. Wall clocks are not compared.
//!
//! The fingerprint says from which of the cluster's keys the boot's key is derived. A boot has one counter and one window
//! for all of them, so a change of keys, even back to an earlier one, neither repeats a nonce nor admits a replay.
//!
//! This module proves who wrote a datagram. For unknown senders it does not prove that the datagram is new; that takes
//! a challenge, see [`crate::protocol::replay`].

use std::ops::RangeInclusive;

use ring::aead::{Aad, CHACHA20_POLY1305, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use ring::digest;

pub use crate::protocol::keys::ClusterKey;
use crate::protocol::keys::{Fingerprint, Keyring};
use crate::types::name::{ClusterName, MAX_LEN, NodeName};

/// The first byte of every datagram, and of every frame after its length: the newest version of the protocol that the
/// sender speaks. Nodes of different versions understand each other, see [`crate::protocol::wire`].
pub const VERSION: u8 = 6;
/// The versions that this release understands. Version 5 and earlier ones refuse all others. A later release that no
/// longer talks to this one takes a number above these, so that both can say so.
pub const UNDERSTOOD: RangeInclusive<u8> = 6..=31;
/// The maximum size of a datagram: the smallest MTU of IPv6 (1280) minus IP and UDP headers.
pub const MAX_DATAGRAM: usize = 1232;
/// The maximum size of a frame on a TCP connection, without the four bytes of its length. Until its sender is
/// confirmed, the limit is [`MAX_DATAGRAM`].
pub const MAX_FRAME: usize = 16 << 10;
const FIXED: usize = 26;
const TAG: usize = 16;

/// The number of bytes that the envelope adds to a payload sent by `name`.
pub fn overhead(name: &NodeName) -> usize {
    FIXED + name.as_str().len() + TAG
}

/// Why a datagram was refused. Each reason is counted under its word.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, thiserror::Error)]
pub enum OpenError {
    /// Shorter than an envelope, or larger than [`MAX_DATAGRAM`] or the limit of a frame.
    #[error("length: picored never sends datagrams or frames of this length")]
    Length,
    /// From a version of the protocol that this release does not understand, or not from picored.
    #[error("version: from a release of picored that this one cannot talk to, or not from picored")]
    Version,
    /// From another cluster.
    #[error("cluster: from a server with another cluster.name; check it on both sides")]
    Cluster,
    /// Sealed with another key.
    #[error("key: sealed with another key; compare the cluster.key_file of both sides")]
    Key,
    /// The sender's name is not valid.
    #[error("name: the sender's name is not valid")]
    Name,
    /// Changed on the way, or written without the key.
    #[error("forged: the seal is broken; altered on the way, or written without the key")]
    Forged,
    /// Seen before, or too old to know.
    #[error("replay: seen before, or older than the window")]
    Replay,
    /// From an earlier boot of the sender.
    #[error("stale: from an earlier start of the sender")]
    Stale,
    /// The seal is valid, but the message is not.
    #[error("malformed: sealed with the right key, but not a message of this version")]
    Malformed,
    /// Too many unknown senders or connections at once.
    #[error("crowded: too many unknown senders or connections at once")]
    Crowded,
    /// A connection that sent no complete frame in time.
    #[error("silent: connected over TCP and sent no whole frame in time")]
    Silent,
}

impl OpenError {
    /// The word under which it is counted.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Length => "length",
            Self::Version => "version",
            Self::Cluster => "cluster",
            Self::Key => "key",
            Self::Name => "name",
            Self::Forged => "forged",
            Self::Replay => "replay",
            Self::Stale => "stale",
            Self::Malformed => "malformed",
            Self::Crowded => "crowded",
            Self::Silent => "silent",
        }
    }
}

/// The values that all datagrams of a cluster share.
#[derive(Debug)]
pub struct Cluster {
    name: ClusterName,
    keys: Keyring,
    tag: [u8; 4],
}

impl Cluster {
    /// The cluster `name` with its `keys`.
    pub fn new(name: ClusterName, keys: impl Into<Keyring>) -> Self {
        let hash = digest::digest(&digest::SHA256, name.as_str().as_bytes());
        let tag = hash.as_ref()[..4].try_into().expect("SHA-256 has more than 4 bytes");
        Self { name, keys: keys.into(), tag }
    }

    /// The key with which `name` seals since `boot`, if it has the same primary key.
    pub fn boot_key(&self, name: &NodeName, boot: u64) -> BootKey {
        BootKey::derive(self.keys.primary(), &self.name, name, boot)
    }

    /// Reads the header of a datagram, which is not encrypted. Nothing in it is proven yet.
    pub fn read<'a>(&'a self, datagram: &'a [u8]) -> Result<Envelope<'a>, OpenError> {
        self.read_within(datagram, MAX_DATAGRAM)
    }

    /// The same for a datagram or frame of at most `at_most` bytes.
    pub fn read_within<'a>(&'a self, datagram: &'a [u8], at_most: usize) -> Result<Envelope<'a>, OpenError> {
        if datagram.first().is_some_and(|version| !UNDERSTOOD.contains(version)) {
            return Err(OpenError::Version);
        }
        let name_len = usize::from(*datagram.get(FIXED - 1).ok_or(OpenError::Length)?);
        if name_len == 0 || name_len > MAX_LEN {
            return Err(OpenError::Name);
        }
        let header_len = FIXED + name_len;
        if datagram.len() < header_len + TAG || datagram.len() > at_most {
            return Err(OpenError::Length);
        }
        let (header, sealed) = datagram.split_at(header_len);
        if header[1..5] != self.tag {
            return Err(OpenError::Cluster);
        }
        let key = self.keys.find(Fingerprint(header[5..9].try_into().expect("four bytes"))).ok_or(OpenError::Key)?;
        let sender = std::str::from_utf8(&header[FIXED..]).ok().and_then(|name| NodeName::new(name).ok());
        Ok(Envelope {
            version: header[0],
            sender: sender.ok_or(OpenError::Name)?,
            boot: u64::from_be_bytes(header[9..17].try_into().expect("eight bytes")),
            counter: u64::from_be_bytes(header[17..25].try_into().expect("eight bytes")),
            cluster: &self.name,
            key,
            header,
            sealed,
        })
    }
}

/// A datagram whose header was read, but not proven.
#[derive(Debug)]
pub struct Envelope<'a> {
    /// The newest version that the sender speaks.
    pub version: u8,
    /// The claimed sender.
    pub sender: NodeName,
    /// The sender's boot.
    pub boot: u64,
    /// The sender's counter.
    pub counter: u64,
    cluster: &'a ClusterName,
    key: &'a ClusterKey,
    header: &'a [u8],
    sealed: &'a [u8],
}

impl Envelope<'_> {
    /// Derives the key with which the header claims to be sealed.
    pub fn boot_key(&self) -> BootKey {
        BootKey::derive(self.key, self.cluster, &self.sender, self.boot)
    }

    /// Whether the header names the cluster key from which `key` is derived.
    pub fn has_source_of(&self, key: &BootKey) -> bool {
        key.source == self.key.fingerprint()
    }

    /// Opens the envelope with `cached`, the key of the sender's previous one in this boot. If the sender has changed to
    /// another cluster key, and the seal is valid, `cached` is replaced.
    pub fn open_cached(&self, cached: &mut BootKey) -> Result<Vec<u8>, OpenError> {
        if self.has_source_of(cached) {
            return self.open(cached);
        }
        let key = self.boot_key();
        self.open(&key).inspect(|_| *cached = key)
    }

    /// Checks the seal with the sender's key and returns the payload.
    pub fn open(&self, key: &BootKey) -> Result<Vec<u8>, OpenError> {
        let mut buffer = self.sealed.to_vec();
        let plain = key
            .cipher
            .open_in_place(nonce(self.counter), Aad::from(self.header), &mut buffer)
            .map_err(|_| OpenError::Forged)?
            .len();
        buffer.truncate(plain);
        Ok(buffer)
    }
}

/// One boot's key.
pub struct BootKey {
    cipher: LessSafeKey,
    /// The cluster key from which it is derived.
    source: Fingerprint,
}

impl BootKey {
    fn derive(key: &ClusterKey, cluster: &ClusterName, name: &NodeName, boot: u64) -> Self {
        let (cluster, name) = (cluster.as_str().as_bytes(), name.as_str().as_bytes());
        // The lengths make (ab, c) and (a, bc) different.
        let lengths = [cluster.len() as u8, name.len() as u8];
        let prk = key.derive(&[b"boot", &lengths, cluster, name, &boot.to_be_bytes()]);
        let okm = prk.expand(&[b""], &CHACHA20_POLY1305).expect("a key is within HKDF's limit");
        Self { cipher: LessSafeKey::new(UnboundKey::from(okm)), source: key.fingerprint() }
    }
}

impl std::fmt::Debug for BootKey {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("BootKey(..)")
    }
}

fn nonce(counter: u64) -> Nonce {
    let mut bytes = [0; NONCE_LEN];
    bytes[NONCE_LEN - 8..].copy_from_slice(&counter.to_be_bytes());
    Nonce::assume_unique_for_key(bytes)
}

/// The sending side: one boot of one node.
#[derive(Debug)]
pub struct Sealer {
    header: Vec<u8>,
    key: BootKey,
    counter: u64,
}

impl Sealer {
    /// A sealer for the node `name`, started as `boot`. Two sealers must never use the same (name, boot).
    pub fn new(cluster: &Cluster, name: &NodeName, boot: u64) -> Self {
        let mut header = Vec::with_capacity(FIXED + name.as_str().len());
        header.push(VERSION);
        header.extend(cluster.tag);
        header.extend(cluster.keys.primary().fingerprint().0);
        header.extend(boot.to_be_bytes());
        header.extend([0; 8]);
        header.push(name.as_str().len() as u8);
        header.extend(name.as_str().as_bytes());
        Self { header, key: cluster.boot_key(name, boot), counter: 0 }
    }

    /// Seals with the primary key of `cluster` from now on. The counter goes on, because that key may have been used
    /// before in this boot.
    pub fn rekey(&mut self, cluster: &Cluster) {
        let name = std::str::from_utf8(&self.header[FIXED..]).ok().and_then(|name| NodeName::new(name).ok());
        let boot = u64::from_be_bytes(self.header[9..17].try_into().expect("eight bytes"));
        self.key = cluster.boot_key(&name.expect("the header was written from a name"), boot);
        self.header[5..9].copy_from_slice(&self.key.source.0);
    }

    /// Claims to speak this version.
    #[cfg(debug_assertions)]
    pub fn speak(&mut self, version: u8) {
        self.header[0] = version;
    }

    /// Seals one payload.
    pub fn seal(&mut self, payload: &[u8]) -> Vec<u8> {
        self.counter += 1;
        let mut out = Vec::with_capacity(self.header.len() + payload.len() + TAG);
        out.extend(&self.header);
        out[17..25].copy_from_slice(&self.counter.to_be_bytes());
        out.extend(payload);
        let (header, text) = out.split_at_mut(self.header.len());
        let tag = self.key.cipher.seal_in_place_separate_tag(nonce(self.counter), Aad::from(header), text);
        out.extend(tag.expect("a datagram is far below the cipher's limit").as_ref());
        out
    }
}

/// The counters of one boot that were seen: the newest, and a bit for each of the 128 up to it.
#[derive(Clone, Copy, Debug, Default)]
pub struct Window {
    newest: u64,
    seen: u128,
}

impl Window {
    /// Whether `counter` would be new.
    pub fn is_new(&self, counter: u64) -> bool {
        counter > self.newest
            || (self.newest - counter < 128 && counter != 0 && self.seen & (1 << (self.newest - counter)) == 0)
    }

    /// Whether `counter` is higher than all seen ones.
    pub fn is_newest(&self, counter: u64) -> bool {
        counter > self.newest
    }

    /// Marks `counter` as seen, after its datagram's seal was checked.
    pub fn mark(&mut self, counter: u64) {
        if counter > self.newest {
            let shift = u32::try_from(counter - self.newest).unwrap_or(u32::MAX);
            self.seen = self.seen.checked_shl(shift).unwrap_or(0) | 1;
            self.newest = counter;
        } else if self.newest - counter < 128 {
            self.seen |= 1 << (self.newest - counter);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cluster(name: &str, key: u8) -> Cluster {
        Cluster::new(ClusterName::new(name).unwrap(), ClusterKey::new([key; 32]))
    }

    fn name(text: &str) -> NodeName {
        NodeName::new(text).unwrap()
    }

    #[test]
    fn only_an_unchanged_datagram_can_be_opened() {
        let ours = cluster("example", 1);
        let mut sealer = Sealer::new(&ours, &name("web1"), 7);
        let datagram = sealer.seal(b"hello");
        assert_eq!(datagram.len(), b"hello".len() + overhead(&name("web1")));
        let envelope = ours.read(&datagram).unwrap();
        assert_eq!((envelope.sender.as_str(), envelope.boot, envelope.counter), ("web1", 7, 1));
        assert_eq!(envelope.open(&ours.boot_key(&name("web1"), 7)).unwrap(), b"hello");
        // A datagram with one changed bit anywhere is refused.
        for at in 0..datagram.len() * 8 {
            let mut bent = datagram.clone();
            bent[at / 8] ^= 1 << (at % 8);
            let opened = ours.read(&bent).and_then(|e| e.open(&ours.boot_key(&e.sender, e.boot)));
            assert!(opened.is_err(), "bit {at}");
        }
        // A datagram that is cut off anywhere is refused.
        for len in 0..datagram.len() {
            let cut = &datagram[..len];
            assert!(ours.read(cut).and_then(|e| e.open(&ours.boot_key(&e.sender, e.boot))).is_err(), "length {len}");
        }
    }

    #[test]
    fn refusals_say_what_is_wrong() {
        let ours = cluster("example", 1);
        let from = |cluster: &Cluster| Sealer::new(cluster, &name("web1"), 7).seal(b"x");
        assert_eq!(ours.read(&from(&cluster("other", 1))).unwrap_err(), OpenError::Cluster);
        assert_eq!(ours.read(&from(&cluster("example", 2))).unwrap_err(), OpenError::Key);
        assert_eq!(ours.read(b"").unwrap_err(), OpenError::Length);
        assert_eq!(ours.read(b"GET / HTTP/1.1").unwrap_err(), OpenError::Version);
        assert_eq!(ours.read(&[VERSION; 20]).unwrap_err(), OpenError::Length);
        let mut long = from(&ours);
        long.resize(MAX_DATAGRAM + 1, 0);
        assert_eq!(ours.read(&long).unwrap_err(), OpenError::Length);
    }

    #[test]
    fn each_boot_and_each_name_has_its_own_key() {
        let ours = cluster("example", 1);
        let datagram = Sealer::new(&ours, &name("web1"), 7).seal(b"x");
        let envelope = ours.read(&datagram).unwrap();
        assert_eq!(envelope.open(&ours.boot_key(&name("web1"), 8)).unwrap_err(), OpenError::Forged);
        assert_eq!(envelope.open(&ours.boot_key(&name("web2"), 7)).unwrap_err(), OpenError::Forged);
    }

    #[test]
    fn returning_to_an_earlier_key_repeats_no_nonce() {
        let (first, second) = (cluster("example", 1), cluster("example", 2));
        let mut sealer = Sealer::new(&first, &name("web1"), 7);
        for (counter, cluster) in (1..).zip([&first, &second, &first]) {
            sealer.rekey(cluster);
            let datagram = sealer.seal(b"x");
            let envelope = cluster.read(&datagram).unwrap();
            assert_eq!((envelope.counter, envelope.open(&envelope.boot_key())), (counter, Ok(b"x".to_vec())));
        }
    }

    #[test]
    fn two_datagrams_never_look_alike() {
        let mut sealer = Sealer::new(&cluster("example", 1), &name("web1"), 7);
        assert_ne!(sealer.seal(b"same")[FIXED..], sealer.seal(b"same")[FIXED..]);
    }

    #[test]
    fn the_window_takes_each_counter_once() {
        let mut window = Window::default();
        assert!(!window.is_new(0), "counters start at 1");
        for counter in [1, 3, 2, 130, 5, 129, 131] {
            assert!(window.is_new(counter), "{counter}");
            window.mark(counter);
            assert!(!window.is_new(counter), "{counter}");
        }
        assert!(window.is_new(4), "in the window and not seen");
        assert!(!window.is_new(1) && !window.is_new(3), "seen or too old");
        window.mark(u64::MAX);
        assert!(!window.is_new(131) && window.is_new(u64::MAX - 1));
    }

    #[test]
    fn the_format_stays() {
        // A stored datagram: if this test fails, the version byte must change.
        let datagram = Sealer::new(&cluster("example", 1), &name("web1"), 0x0102_0304_0506_0708).seal(b"picored");
        let hex = data_encoding::HEXLOWER.encode(&datagram);
        assert_eq!(hex, include_str!("golden/envelope-6.hex").trim());
    }
}
