//! The cluster-wide values: a last-writer-wins map that every node replicates, and the pages in which it travels.
//!
//! An unset key leaves a tombstone, so that its old value does not return from a node that was off. Only the newest
//! [`MAX_TOMBSTONES`] are kept, and the store's floor stands for the older ones: a store that lacks a key has deleted
//! every write of it up to its floor.

use std::collections::BTreeMap;
use std::fmt;
use std::ops::Bound;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use crate::permissions::signature::{Signature, SignatureError};
use crate::protocol::accepted::Accepted;
use crate::protocol::wire;
use crate::types::digest::Digest;
use crate::types::name::{NodeName, ValueKey};
use crate::types::snapshot::Value;
use crate::types::tag::Text;

/// A node refuses to set a new key if this many are set.
pub const MAX_VALUES: usize = 64;
/// Nodes that are cut off from each other can each fill their store. Beyond this number, a merge unsets the newest keys.
pub const MAX_MERGED_VALUES: usize = 4 * MAX_VALUES;
/// The number of unset keys that are remembered by name.
pub const MAX_TOMBSTONES: usize = 256;
/// The highest counter. Programs that read JSON numbers as floats can still represent it.
pub const MAX_COUNTER: u64 = 1 << 53;

/// The latest `set` or `unset` of a key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Write {
    /// Higher than every counter that the writer knew of, and at least the writer's time in milliseconds.
    pub counter: u64,
    /// The writer.
    pub node: NodeName,
    /// The value; `None` is a tombstone.
    pub text: Option<Text>,
}

impl Write {
    /// Identifies this write on every node.
    pub fn revision(&self) -> String {
        format!("{}-{}", self.counter, self.node)
    }

    /// Of two writes, the one with the higher rank wins.
    fn rank(&self) -> (u64, &NodeName, bool, Option<&Text>) {
        (self.counter, &self.node, self.text.is_none(), self.text.as_ref())
    }
}

/// An operator's signature of a value, or of its removal.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ValueSignature {
    /// Orders the signed values of a key: the time of signing in Unix milliseconds, unless the operator chose a number.
    pub counter: u64,
    /// The signature of [`Self::payload`].
    pub signature: Signature,
}

impl ValueSignature {
    /// The keys under which the store has signatures begin with this.
    pub const PREFIX: &str = "picored.signature.";

    /// The text to sign. No part can contain a line break, and a value is never empty.
    pub fn payload(cluster: &str, key: &ValueKey, text: Option<&Text>, counter: u64) -> String {
        format!("{cluster}\n{key}\n{}\n{counter}\n", text.map_or("", Text::as_str))
    }

    /// The key under which the store has the signature of `key`.
    pub fn key(key: &ValueKey) -> ValueKey {
        let hash = Digest::of(key.as_str().as_bytes()).to_string();
        ValueKey::new(&format!("{}{}", Self::PREFIX, &hash[..32])).expect("it is short enough")
    }

    pub(crate) fn is_reserved(key: &ValueKey) -> bool {
        key.as_str().starts_with(Self::PREFIX)
    }
}

/// A valid text for a value.
impl fmt::Display for ValueSignature {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.counter, self.signature)
    }
}

impl FromStr for ValueSignature {
    type Err = SignatureError;

    fn from_str(text: &str) -> Result<Self, SignatureError> {
        let (counter, signature) = text.split_once(':').ok_or(SignatureError::Malformed)?;
        Ok(Self { counter: counter.parse().map_err(|_| SignatureError::Malformed)?, signature: signature.parse()? })
    }
}

/// What a node state says about its node's store.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Summary {
    /// A hash of the store; 0 if it is empty.
    pub digest: u64,
    /// The highest counter in the store. A node may announce a later reading of the clock that gives writes their counters.
    pub counter: u64,
}

/// Consecutive entries of a store, as many as fit into one message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Page {
    /// The number of the request that this page answers.
    pub request: u64,
    /// The digest of the whole store.
    pub digest: u64,
    /// The floor of the store.
    pub floor: u64,
    /// Whether no entries follow these.
    pub is_last: bool,
    /// The entries, sorted by key.
    pub entries: Vec<(ValueKey, Write)>,
}

/// One node's copy of all values.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Store {
    /// The counter of the newest tombstone that was dropped.
    pub floor: u64,
    /// The latest write of each key.
    pub entries: BTreeMap<ValueKey, Write>,
    /// The newest signed write of each key that needs a signature here. It is persisted, but not replicated.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) accepted: BTreeMap<ValueKey, Accepted>,
}

impl Store {
    /// The value of `key`, if it is set.
    pub fn value(&self, key: &ValueKey) -> Option<Value> {
        let write = self.entries.get(key)?;
        Some(Value { text: write.text.clone()?, revision: write.revision() })
    }

    /// The entries of the keys that are set, without signatures.
    pub fn live(&self) -> impl Iterator<Item = (&ValueKey, &Write)> {
        self.entries.iter().filter(|(key, write)| write.text.is_some() && !ValueSignature::is_reserved(key))
    }

    pub(crate) fn summary(&self) -> Summary {
        if self.floor == 0 && self.entries.is_empty() {
            return Summary::default();
        }
        let counter = self.entries.values().map(|write| write.counter).fold(self.floor, u64::max);
        Summary { digest: wire::short_hash(&[wire::bytes(&self.floor), wire::bytes(&self.entries)].concat()), counter }
    }

    /// Whether a node that follows the rules could have this store.
    pub(crate) fn is_valid(&self) -> bool {
        self.entries.len() <= MAX_MERGED_VALUES + MAX_TOMBSTONES
            && self.entries.values().map(|write| write.counter).chain([self.floor]).all(|it| it <= MAX_COUNTER)
    }

    /// The entries after the key `after` that fit into `budget` bytes, and whether they are the last ones.
    pub(crate) fn page(&self, after: Option<&ValueKey>, mut budget: usize) -> (Vec<(ValueKey, Write)>, bool) {
        let mut entries = Vec::new();
        let range = (after.map_or(Bound::Unbounded, Bound::Excluded), Bound::Unbounded);
        for (key, write) in self.entries.range::<ValueKey, _>(range) {
            let entry = (key.clone(), write.clone());
            let Some(rest) = budget.checked_sub(wire::size(&entry)) else { return (entries, false) };
            budget = rest;
            entries.push(entry);
        }
        (entries, true)
    }

    /// Takes everything from `other` that is newer. `other` must be a whole store, unless its floor is 0.
    pub(crate) fn merge(&mut self, other: &Self) {
        self.entries.retain(|key, own| own.counter > other.floor || other.entries.contains_key(key));
        for (key, write) in &other.entries {
            if self.entries.get(key).map_or(write.counter > self.floor, |own| write.rank() > own.rank()) {
                self.entries.insert(key.clone(), write.clone());
            }
        }
        self.floor = self.floor.max(other.floor);
        self.enforce_limits();
    }

    fn enforce_limits(&mut self) {
        let mut writes: Vec<_> = self.entries.values_mut().collect();
        writes.sort_by_key(|write| write.counter);
        for write in writes.iter_mut().filter(|write| write.text.is_some()).skip(MAX_MERGED_VALUES) {
            write.text = None;
        }
        if let Some(dropped) = writes.iter().rev().filter(|write| write.text.is_none()).nth(MAX_TOMBSTONES) {
            self.floor = self.floor.max(dropped.counter);
        }
        self.entries.retain(|_, write| write.text.is_some() || write.counter > self.floor);
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    /// A store with one write for each key and counter.
    pub(crate) fn store(node: &str, writes: impl IntoIterator<Item = (String, u64)>, text: Option<&str>) -> Store {
        let write = |counter| Write { counter, node: node.parse().unwrap(), text: text.map(|it| it.parse().unwrap()) };
        let entries = writes.into_iter().map(|(key, counter)| (key.parse().unwrap(), write(counter)));
        Store { entries: entries.collect(), ..Store::default() }
    }

    fn one(node: &str, counter: u64, text: Option<&str>) -> Store {
        store(node, [("release".to_owned(), counter)], text)
    }

    fn many(prefix: &str, count: usize, text: Option<&str>) -> Store {
        store("a", (100..).take(count).map(|counter| (format!("{prefix}{counter}"), counter)), text)
    }

    /// Merges in both directions, and asserts that the results are equal and stable.
    fn merged(left: &Store, right: &Store) -> Store {
        let merge = |into: &Store, from: &Store| {
            let mut into = into.clone();
            into.merge(from);
            into
        };
        let both = merge(left, right);
        assert_eq!([merge(right, left), merge(&both, left), merge(&both, right)], [(); 3].map(|()| both.clone()));
        both
    }

    #[test]
    fn higher_counter_wins_then_higher_name() {
        for (loser, winner) in [
            (one("b", 1, Some("x")), one("a", 2, Some("y"))),
            (one("a", 2, Some("y")), one("b", 2, Some("x"))),
            (one("b", 1, Some("x")), one("a", 2, None)),
            (one("b", 1, None), one("a", 2, Some("x"))),
            (one("a", 2, Some("x")), one("a", 2, None)),
        ] {
            assert_eq!(merged(&loser, &winner), winner);
        }
    }

    #[test]
    fn unset_key_stays_unset_after_its_tombstone_is_dropped() {
        let kept = store("a", [("kept".to_owned(), 1)], Some("x"));
        let stale = merged(&kept, &one("a", 2, Some("v1")));
        let mut current = merged(&stale, &one("a", 3, None));
        current.merge(&many("gone", MAX_TOMBSTONES + 10, None));
        assert_eq!(current.entries.len(), MAX_TOMBSTONES + 1);
        assert!(!current.entries.contains_key("release") && current.entries.contains_key("kept"));
        assert_eq!(merged(&current, &stale), current);
        assert_eq!(merged(&current, &Store::default()), current, "a new node gets values below the floor");
        assert_eq!(merged(&current, &one("b", 999, Some("v2"))).live().count(), 2);
    }

    #[test]
    fn merge_keeps_the_oldest_values_within_the_limit() {
        let both = merged(&many("a", MAX_MERGED_VALUES, Some("x")), &many("b", MAX_MERGED_VALUES, Some("x")));
        assert_eq!(both.live().count(), MAX_MERGED_VALUES);
        assert!(both.is_valid() && both.value(&"b100".parse().unwrap()).is_some());
    }
}
