//! Signed values: a node whose config demands it gives its handlers only what an operator has signed.
//!
//! The signature is an ordinary entry of the store under a reserved key, so every release that has values replicates
//! it. A node that demands signatures persists the newest signed write of each such key. An unsigned write, or the replay
//! of an older signed one, replaces the entry in the store but not that copy.

use std::collections::BTreeSet;

use super::{ValueError, Values};
use crate::config::Operator;
use crate::permissions::signature::Purpose;
use crate::protocol::values::{Accepted, MAX_MERGED_VALUES, MAX_TOMBSTONES, Store, ValueSignature, Write};
use crate::types::name::ValueKey;
use crate::types::tag::Text;

/// The signatures of this many unset keys stay in the store, for nodes that are off.
const MAX_UNSET_SIGNATURES: usize = 32;

/// Whose signatures this node accepts.
#[derive(Debug, Default)]
pub(super) struct Trust {
    cluster: String,
    operator: Operator,
}

impl Trust {
    fn verify(&self, key: &ValueKey, text: Option<&Text>, signed: &ValueSignature) -> Result<(), ValueError> {
        let payload = ValueSignature::payload(&self.cluster, key, text, signed.counter);
        let verdict = signed.signature.verify(&self.operator.keys, Purpose::Value, &payload);
        verdict.map(drop).map_err(|error| ValueError::Signature(error, self.cluster.clone()))
    }
}

impl Values {
    /// Sets whose signatures count in the cluster with this label, and which keys need one.
    pub(crate) fn set_trust(&mut self, cluster: String, operator: Operator) {
        self.trust = Trust { cluster, operator };
        let before = self.store.accepted.clone();
        self.accept_signed();
        if self.store.accepted != before {
            self.persist();
        }
    }

    /// The values as handlers see them.
    pub(crate) fn visible(&self) -> &Store {
        self.visible.as_ref().unwrap_or(&self.store)
    }

    /// Whether this node's handlers do not see the latest write of `key`, because it lacks a valid signature.
    pub(super) fn ignores(&self, key: &ValueKey) -> bool {
        self.visible().entries.get(key) != self.store.entries.get(key)
    }

    /// Checks an operator's write before it enters the store.
    pub(super) fn check_signature(
        &self,
        key: &ValueKey,
        text: Option<&Text>,
        signed: Option<&ValueSignature>,
    ) -> Result<(), ValueError> {
        if ValueSignature::is_reserved(key) {
            return Err(ValueError::Reserved(key.clone()));
        }
        match signed {
            None if self.trust.operator.requires_signature(key) => Err(ValueError::Unsigned(key.clone())),
            None => Ok(()),
            Some(signed) if self.store.accepted.get(key).is_some_and(|it| it.counter >= signed.counter) => {
                Err(ValueError::OldSignature(key.clone()))
            }
            Some(signed) => self.trust.verify(key, text, signed),
        }
    }

    /// The keys of the oldest signatures whose values are unset, beyond those that are kept.
    pub(super) fn expired_signatures(&self) -> Vec<ValueKey> {
        let in_use: BTreeSet<_> = self.store.live().map(|(key, _)| ValueSignature::key(key)).collect();
        let is_unused = |(key, write): &(&ValueKey, &Write)| {
            ValueSignature::is_reserved(key) && write.text.is_some() && !in_use.contains(*key)
        };
        let mut unused: Vec<_> = self.store.entries.iter().filter(is_unused).collect();
        unused.sort_by_key(|(_, write)| std::cmp::Reverse(write.counter));
        unused.into_iter().skip(MAX_UNSET_SIGNATURES).map(|(key, _)| key.clone()).collect()
    }

    /// Accepts the writes with a new, valid signature, and updates what handlers see.
    pub(super) fn accept_signed(&mut self) {
        let Self { store: Store { entries, accepted, .. }, trust, .. } = self;
        let is_demanded = |key: &ValueKey| trust.operator.requires_signature(key) && !ValueSignature::is_reserved(key);
        for (key, write) in entries.iter().filter(|(key, _)| is_demanded(key)) {
            let text = entries.get(&ValueSignature::key(key)).and_then(|signature| signature.text.as_ref());
            let Some(signed) = text.and_then(|text| text.as_str().parse::<ValueSignature>().ok()) else { continue };
            let is_newer = accepted.get(key).is_none_or(|known| signed.counter > known.counter);
            if is_newer && trust.verify(key, write.text.as_ref(), &signed).is_ok() {
                accepted.insert(key.clone(), Accepted { counter: signed.counter, write: write.clone() });
            }
        }
        while accepted.len() > MAX_MERGED_VALUES + MAX_TOMBSTONES {
            let oldest = accepted.iter().min_by_key(|(_, it)| (it.write.text.is_some(), it.counter));
            accepted.remove(&oldest.expect("there are many").0.clone());
        }
        let visible = (!trust.operator.signed_values.is_empty()).then(|| {
            let free = entries.iter().filter(|(key, _)| !is_demanded(key));
            let signed = accepted.iter().filter(|(key, _)| is_demanded(key)).map(|(key, it)| (key, &it.write));
            let entries = free.chain(signed).map(|(key, write)| (key.clone(), write.clone())).collect();
            Store { entries, ..Store::default() }
        });
        self.has_changed |= visible != self.visible;
        self.visible = visible;
    }
}

#[cfg(feature = "controls")]
impl Values {
    /// Writes any entry without a check, as a faulty member could.
    pub(crate) fn overwrite(&mut self, key: &ValueKey, text: &str) {
        let write = Write {
            counter: self.summary.counter + 1,
            node: "faulty".parse().expect("a name"),
            text: text.parse().ok(),
        };
        self.merge(&Store { entries: [(key.clone(), write)].into(), ..Store::default() });
    }
}
