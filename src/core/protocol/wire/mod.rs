//! The bytes of all values that travel between nodes. The types themselves decide things and may change freely.
//!
//! Nodes of different releases talk to each other, so the format can grow:
//!
//! - A message or broadcast starts with the number of its kind. A node skips kinds that it does not know, and passes
//!   such broadcasts on.
//! - A later release adds fields at the end, as an [`Option`] or list. A node that does not know them skips them. If a
//!   sender leaves them out, they are empty.
//! - Values that are passed on keep the bytes that a node does not know ([`Later`]).
//!
//! Everything else needs a new number for [`crate::protocol::envelope::VERSION`]. Files in `golden/` hold the bytes of each
//! version.

mod broadcast;
mod feed;
mod keys;
mod maintenance;
mod message;
mod node_state;
mod rollout;
mod turn;
mod values;
mod vote;

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use ring::digest;
use serde::Serialize;
use serde::de::DeserializeOwned;

pub use self::node_state::Report;
use crate::protocol::node_state::ShortDigest;
use crate::types::name::{AppName, HandlerName, NodeName, TagKey, ValueKey};
use crate::types::tag::Text;

/// A value that travels.
pub(crate) trait Wire: Sized {
    /// Appends its bytes.
    fn write(&self, to: &mut Vec<u8>);
    /// Takes its bytes from the front.
    fn read(from: &mut &[u8]) -> Option<Self>;

    /// Appends the bytes of several values.
    fn write_all(items: &[Self], to: &mut Vec<u8>) {
        items.iter().for_each(|item| item.write(to));
    }

    /// Takes several values from the front. A wrong `count` reserves no memory.
    fn read_all(count: u64, from: &mut &[u8]) -> Option<Vec<Self>> {
        // Each item has a byte at least, also one whose fields may all be missing.
        (0..count).map(|_| if from.is_empty() { None } else { Self::read(from) }).collect()
    }
}

/// The size of a value in bytes.
pub(crate) fn size(value: &impl Wire) -> usize {
    bytes(value).len()
}

/// A value as bytes.
pub(crate) fn bytes(value: &impl Wire) -> Vec<u8> {
    // Most messages fit.
    let mut bytes = Vec::with_capacity(128);
    value.write(&mut bytes);
    bytes
}

/// The start of the SHA-256 of these bytes.
pub(crate) fn short_hash(bytes: &[u8]) -> u64 {
    let hash = digest::digest(&digest::SHA256, bytes);
    u64::from_be_bytes(hash.as_ref()[..8].try_into().expect("SHA-256 has more than 8 bytes"))
}

/// The bytes at the end of a value that only a later release can read. A node passes them on.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Later(Box<[u8]>);

impl Later {
    /// These bytes.
    pub fn new(bytes: &[u8]) -> Self {
        Self(bytes.into())
    }
}

impl Wire for Later {
    fn write(&self, to: &mut Vec<u8>) {
        to.extend(&self.0);
    }

    fn read(from: &mut &[u8]) -> Option<Self> {
        Some(Self::new(std::mem::take(from)))
    }
}

fn write_plain(value: &impl Serialize, to: &mut Vec<u8>) {
    let before = std::mem::take(to);
    *to = postcard::to_extend(value, before).expect("plain values have no type that postcard refuses");
}

fn read_plain<T: DeserializeOwned>(from: &mut &[u8]) -> Option<T> {
    let (value, rest) = postcard::take_from_bytes(from).ok()?;
    *from = rest;
    Some(value)
}

/// Values that never change their form: numbers have as many bytes as they need, texts and addresses start with their
/// length or kind.
macro_rules! plain {
    ($($type:ty),+) => {$(
        impl Wire for $type {
            fn write(&self, to: &mut Vec<u8>) {
                write_plain(self, to);
            }

            fn read(from: &mut &[u8]) -> Option<Self> {
                read_plain(from)
            }
        }
    )+};
}

plain!(
    bool,
    u16,
    u32,
    u64,
    String,
    IpAddr,
    SocketAddr,
    NodeName,
    AppName,
    HandlerName,
    ShortDigest,
    TagKey,
    ValueKey,
    Text
);

impl Wire for u8 {
    fn write(&self, to: &mut Vec<u8>) {
        to.push(*self);
    }

    fn read(from: &mut &[u8]) -> Option<Self> {
        from.split_off_first().copied()
    }

    fn write_all(items: &[Self], to: &mut Vec<u8>) {
        to.extend_from_slice(items);
    }

    fn read_all(count: u64, from: &mut &[u8]) -> Option<Vec<Self>> {
        from.split_off(..usize::try_from(count).ok()?).map(<[u8]>::to_vec)
    }
}

/// A value, or nothing. At the end of a message it may be missing: then its sender does not know the field yet.
impl<T: Wire> Wire for Option<T> {
    fn write(&self, to: &mut Vec<u8>) {
        self.is_some().write(to);
        self.iter().for_each(|value| value.write(to));
    }

    fn read(from: &mut &[u8]) -> Option<Self> {
        if from.is_empty() || !bool::read(from)? { Some(None) } else { T::read(from).map(Some) }
    }
}

/// A list starts with its length. It may be missing like an [`Option`].
impl<T: Wire> Wire for Vec<T> {
    fn write(&self, to: &mut Vec<u8>) {
        (self.len() as u64).write(to);
        T::write_all(self, to);
    }

    fn read(from: &mut &[u8]) -> Option<Self> {
        let length = if from.is_empty() { 0 } else { u64::read(from)? };
        T::read_all(length, from)
    }
}

impl<T: Wire + Ord> Wire for BTreeSet<T> {
    fn write(&self, to: &mut Vec<u8>) {
        (self.len() as u64).write(to);
        self.iter().for_each(|item| item.write(to));
    }

    fn read(from: &mut &[u8]) -> Option<Self> {
        Vec::read(from).map(|items| items.into_iter().collect())
    }
}

impl<K: Wire + Ord, V: Wire> Wire for BTreeMap<K, V> {
    fn write(&self, to: &mut Vec<u8>) {
        (self.len() as u64).write(to);
        for (key, value) in self {
            key.write(to);
            value.write(to);
        }
    }

    fn read(from: &mut &[u8]) -> Option<Self> {
        Vec::<(K, V)>::read(from).map(|entries| entries.into_iter().collect())
    }
}

/// A time travels in whole milliseconds.
impl Wire for Duration {
    fn write(&self, to: &mut Vec<u8>) {
        u64::try_from(self.as_millis()).unwrap_or(u64::MAX).write(to);
    }

    fn read(from: &mut &[u8]) -> Option<Self> {
        u64::read(from).map(Self::from_millis)
    }
}

impl<T: Wire> Wire for Box<T> {
    fn write(&self, to: &mut Vec<u8>) {
        T::write(self, to);
    }

    fn read(from: &mut &[u8]) -> Option<Self> {
        T::read(from).map(Self::new)
    }
}

impl<A: Wire, B: Wire> Wire for (A, B) {
    fn write(&self, to: &mut Vec<u8>) {
        self.0.write(to);
        self.1.write(to);
    }

    fn read(from: &mut &[u8]) -> Option<Self> {
        Some((A::read(from)?, B::read(from)?))
    }
}

/// Writes something that can grow inside of something else, so its length comes first.
fn write_sized(to: &mut Vec<u8>, write: impl FnOnce(&mut Vec<u8>)) {
    let mut inner = Vec::new();
    write(&mut inner);
    (inner.len() as u64).write(to);
    to.append(&mut inner);
}

/// Takes the bytes that [`write_sized`] has written.
fn read_sized<'a>(from: &mut &'a [u8]) -> Option<&'a [u8]> {
    let length = usize::try_from(u64::read(from)?).ok()?;
    let (inner, rest) = from.split_at_checked(length)?;
    *from = rest;
    Some(inner)
}

/// Writes fields that may be missing, each encoded on its own. Empty ones at the end are left out unless `later`
/// follows, so a value that uses none of them has the bytes of the release before.
fn write_optional(to: &mut Vec<u8>, fields: &[Vec<u8>], later: &Later) {
    let used = fields.iter().rposition(|field| field != &[0]).map_or(0, |last| last + 1);
    let count = if later.0.is_empty() { used } else { fields.len() };
    fields[..count].iter().for_each(|field| to.extend(field));
    later.write(to);
}

/// Reads a field that [`write_optional`] may have left out.
fn read_optional<T: Wire + Default>(from: &mut &[u8]) -> Option<T> {
    if from.is_empty() { Some(T::default()) } else { T::read(from) }
}

/// The fields of a struct, in the order in which they travel. `fixed` structs never get another field; `growing` ones
/// can. An `optional` field was added after a release; its default must be encoded as one zero byte.
macro_rules! fields {
    (fixed $type:ident { $($field:ident),+ }) => {
        impl Wire for $type {
            fn write(&self, to: &mut Vec<u8>) {
                $(self.$field.write(to);)+
            }

            fn read(from: &mut &[u8]) -> Option<Self> {
                Some(Self { $($field: Wire::read(from)?),+ })
            }
        }
    };
    (growing $type:ident { $($field:ident),+; optional $($optional:ident),+; $later:ident }) => {
        impl Wire for $type {
            fn write(&self, to: &mut Vec<u8>) {
                write_sized(to, |to| {
                    $(self.$field.write(to);)+
                    super::write_optional(to, &[$(super::bytes(&self.$optional)),+], &self.$later);
                });
            }

            fn read(from: &mut &[u8]) -> Option<Self> {
                let mut fields = read_sized(from)?;
                Some(Self {
                    $($field: Wire::read(&mut fields)?,)+
                    $($optional: super::read_optional(&mut fields)?,)+
                    $later: Wire::read(&mut fields)?,
                })
            }
        }
    };
    (growing $type:ident { $($field:ident),+ $(; optional $($optional:ident),+)? }) => {
        impl Wire for $type {
            fn write(&self, to: &mut Vec<u8>) {
                write_sized(to, |to| {
                    $(self.$field.write(to);)+
                    $(super::write_optional(to, &[$(super::bytes(&self.$optional)),+], &super::Later::default());)?
                });
            }

            fn read(from: &mut &[u8]) -> Option<Self> {
                let mut fields = read_sized(from)?;
                Some(Self {
                    $($field: Wire::read(&mut fields)?,)+
                    $($($optional: super::read_optional(&mut fields)?,)+)?
                })
            }
        }
    };
}

/// The kinds of an enum, each with the number under which it travels and its fields.
macro_rules! kinds {
    ($type:ident {
        $($number:literal $kind:ident $(($($one:ident),+))? $({ $($field:ident),+ })?),+ $(,)?
    }) => {
        impl Wire for $type {
            fn write(&self, to: &mut Vec<u8>) {
                match self {
                    $($type::$kind $(($($one),+))? $({ $($field),+ })? => {
                        to.push($number);
                        $($($one.write(to);)+)?
                        $($($field.write(to);)+)?
                    })+
                }
            }

            fn read(from: &mut &[u8]) -> Option<Self> {
                Some(match u8::read(from)? {
                    $($number => {
                        $($(let $one = Wire::read(from)?;)+)?
                        $($(let $field = Wire::read(from)?;)+)?
                        $type::$kind $(($($one),+))? $({ $($field),+ })?
                    })+
                    _ => return None,
                })
            }
        }
    };
}

/// Writes and reads a message or a broadcast as a whole. `$kinds` is how many kinds of it this release knows.
macro_rules! alone {
    ($type:ident, $kinds:literal kinds) => {
        impl $type {
            /// Its bytes.
            pub fn encode(&self) -> Vec<u8> {
                super::bytes(self)
            }

            /// Reads it. What follows its last known field comes from a later release and is skipped.
            pub fn decode(mut bytes: &[u8]) -> Option<Self> {
                Self::read(&mut bytes)
            }

            /// Whether these bytes are of a kind that only a later release knows.
            pub fn is_later(bytes: &[u8]) -> bool {
                bytes.first().is_some_and(|kind| *kind >= $kinds)
            }
        }
    };
}

pub(crate) use {alone, fields, kinds};

#[cfg(test)]
mod tests;
