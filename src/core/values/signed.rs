//! Signed values: a node whose config demands it gives its handlers only what an operator has signed.
//!
//! The signature is an ordinary entry of the store under a reserved key, so every release that has values replicates
//! it. A node that demands signatures persists the newest signed write of each such key. An unsigned write, or the replay
//! of an older signed one, replaces the entry in the store but not that copy. The copy also outlives its signer's key,
//! because handlers must not lose a value when a key is replaced.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::{ValueError, Values};
use crate::config::Operator;
use crate::permissions::signature::{Purpose, SignatureError};
use crate::protocol::accepted::{Accepted, Signer};
use crate::protocol::values::{MAX_MERGED_VALUES, MAX_TOMBSTONES, Store, ValueSignature, Write};
use crate::types::name::ValueKey;
use crate::types::tag::Text;
use crate::types::time::Wall;

/// The signatures of this many unset keys stay in the store, for nodes that are off.
const MAX_UNSET_SIGNATURES: usize = 32;
/// How far a signature may be ahead of the node through which it enters the cluster. Other nodes do not check this, so
/// a node with a wrong clock still follows the values.
const MAX_CLOCK_SKEW: Duration = Duration::from_secs(5 * 60);

/// Whose signatures this node accepts.
#[derive(Debug, Default)]
pub(super) struct Trust {
    cluster: String,
    operator: Operator,
    /// One for each key of `operator`.
    signers: Vec<Signer>,
}

impl Trust {
    fn verify(&self, key: &ValueKey, text: Option<&Text>, signed: &ValueSignature) -> Result<(), SignatureError> {
        let payload = ValueSignature::payload(&self.cluster, key, text, signed.counter);
        signed.signature.verify(&self.operator.keys, Purpose::Value, &payload).map(drop)
    }

    /// The signer of `signed`, if it is valid.
    fn signer(&self, signed: &ValueSignature) -> Signer {
        Signer::new(&self.cluster, signed.signature.key())
    }

    /// The counter that `signed` must exceed to replace `accepted`.
    fn threshold(&self, now: Wall, accepted: Option<&Accepted>, signed: &ValueSignature) -> Option<u64> {
        Some(accepted?.threshold(self.signer(signed), &self.signers, now))
    }
}

/// The signature that the store has for `key`. It need not be valid, nor belong to the latest write.
fn stored_signature(entries: &BTreeMap<ValueKey, Write>, key: &ValueKey) -> Option<ValueSignature> {
    entries.get(&ValueSignature::key(key))?.text.as_ref()?.as_str().parse().ok()
}

impl Values {
    /// Sets whose signatures count in the cluster with this label, and which keys need one.
    pub(crate) fn set_trust(&mut self, now: Wall, cluster: String, operator: Operator) {
        let signers = operator.keys.iter().map(|key| Signer::new(&cluster, key.id())).collect();
        self.trust = Trust { cluster, operator, signers };
        self.recheck_signatures(now);
    }

    /// Accepts the signatures that a change of the config or the clock has made acceptable.
    pub(super) fn recheck_signatures(&mut self, now: Wall) {
        let before = self.store.accepted.clone();
        self.migrate_signers(now);
        self.accept_signed(now);
        if self.store.accepted != before {
            self.persist();
        }
    }

    /// Adds the signers to writes that 0.3.0 has accepted. If the store no longer has the signature, any of the listed
    /// keys may have made it.
    fn migrate_signers(&mut self, now: Wall) {
        let Self { store: Store { entries, accepted, .. }, trust, .. } = self;
        for (key, accepted) in accepted.iter_mut().filter(|(_, it)| !it.has_signer()) {
            let signers = match stored_signature(entries, key).filter(|signed| signed.counter == accepted.counter) {
                Some(signed) => match trust.verify(key, accepted.write.text.as_ref(), &signed) {
                    Ok(()) | Err(SignatureError::UnknownKey(_)) => vec![trust.signer(&signed)],
                    // The cluster had another label, which is lost.
                    Err(_) => vec![Signer::new("", signed.signature.key())],
                },
                None => trust.signers.clone(),
            };
            signers.into_iter().for_each(|signer| accepted.record_signer(signer, now));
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

    /// Why this node's handlers do not see the latest write of `key`.
    pub(super) fn why_ignored(&self, now: Wall, key: &ValueKey) -> String {
        let accepted = self.store.accepted.get(key);
        match self.valid_signature(key).and_then(|signed| self.trust.threshold(now, accepted, &signed)) {
            Some(threshold) => format!("it ignores the value: {}", ValueError::OldSignature(key.clone(), threshold)),
            None => "it ignores the value, which lacks a valid signature: add --sign".to_owned(),
        }
    }

    /// The signature of the latest write of `key`, if it is valid.
    fn valid_signature(&self, key: &ValueKey) -> Option<ValueSignature> {
        let text = self.store.entries.get(key)?.text.as_ref();
        stored_signature(&self.store.entries, key).filter(|signed| self.trust.verify(key, text, signed).is_ok())
    }

    /// Checks an operator's write before it enters the store.
    pub(super) fn check_signature(
        &self,
        now: Wall,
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
            Some(signed) => {
                let verdict = self.trust.verify(key, text, signed);
                verdict.map_err(|error| ValueError::Signature(error, self.trust.cluster.clone()))?;
                self.check_counter(now, key, signed)
            }
        }
    }

    /// Refuses a valid signature that nodes would ignore as too old, or that would make them ignore the next ones.
    fn check_counter(&self, now: Wall, key: &ValueKey, signed: &ValueSignature) -> Result<(), ValueError> {
        let threshold = match self.trust.operator.requires_signature(key) {
            true => self.trust.threshold(now, self.store.accepted.get(key), signed),
            // This node accepts no signatures for the key, but others may have accepted the stored one.
            false => self.valid_signature(key).map(|stored| stored.counter),
        };
        if let Some(threshold) = threshold.filter(|threshold| signed.counter <= *threshold) {
            return Err(ValueError::OldSignature(key.clone(), threshold));
        }
        let next = threshold.map_or(0, |threshold| threshold + 1).max(now.0);
        if Wall(signed.counter) > Wall(next).after(MAX_CLOCK_SKEW) {
            return Err(ValueError::FutureSignature { signed: Wall(signed.counter), now, next });
        }
        Ok(())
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
    pub(super) fn accept_signed(&mut self, now: Wall) {
        let Self { store: Store { entries, accepted, .. }, trust, .. } = self;
        let is_demanded = |key: &ValueKey| trust.operator.requires_signature(key) && !ValueSignature::is_reserved(key);
        for (key, write) in entries.iter().filter(|(key, _)| is_demanded(key)) {
            let Some(signed) = stored_signature(entries, key) else { continue };
            let is_newer = trust.threshold(now, accepted.get(key), &signed).is_none_or(|it| signed.counter > it);
            if is_newer && trust.verify(key, write.text.as_ref(), &signed).is_ok() {
                let new =
                    Accepted::new(accepted.remove(key), write.clone(), trust.signer(&signed), signed.counter, now);
                accepted.insert(key.clone(), new);
            }
        }
        while accepted.len() > MAX_MERGED_VALUES + MAX_TOMBSTONES {
            let oldest = accepted.iter().min_by_key(|(_, it)| (it.write.text.is_some(), it.signed_at()));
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

#[cfg(debug_assertions)]
impl Values {
    /// Writes any entry without a check, as a faulty member could.
    pub(crate) fn overwrite(&mut self, now: Wall, key: &ValueKey, text: &str) {
        let write = Write {
            counter: self.summary.counter + 1,
            node: "faulty".parse().expect("a name"),
            text: text.parse().ok(),
        };
        self.merge(now, &Store { entries: [(key.clone(), write)].into(), ..Store::default() });
    }
}
