//! Owns this node's copy of the cluster-wide values: writes of operators, persistence, and replication.
//!
//! Each node state has a digest of its node's store. A node pulls the store of any member whose digest it does not know
//! (`pull`), so values cost no traffic while all nodes agree. The leader plays no part.
//!
//! Handlers see a change only after it is on the disk. A signature is a value under a reserved key. A node that demands
//! one shows its handlers only the newest signed write, and remembers each signer's highest counter to refuse replays
//! (`protocol::accepted`).

mod clock;
mod pull;
mod results;
mod signed;

use std::collections::{BTreeMap, BTreeSet};

use rand::rngs::StdRng;

use crate::boundary::effect::{Effect, Outbox};
use crate::boundary::{Notice, Output};
use crate::cluster::known::Known;
use crate::permissions::signature::SignatureError;
use crate::protocol::values::{MAX_COUNTER, MAX_VALUES, Store, Summary, ValueSignature, Write};
use crate::types::ablation::Safeguard;
use crate::types::name::ValueKey;
use crate::types::tag::Text;
use crate::types::time::{Now, Wall};
use crate::types::value_status::ValueStatus;

/// Why a value is not written.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ValueError {
    /// The node cannot know the counters of its cluster yet.
    #[error(
        "this server has not joined its cluster yet, so an older value could override this one: see `picored status`, \
         or run the command on another server"
    )]
    NotJoined,
    /// The node may end before another one has the value.
    #[error("this server is leaving its cluster: run the command on another server")]
    Leaving,
    /// There is no room for another key.
    #[error(
        "cannot add {0}: a cluster has at most {MAX_VALUES} values. `picored get` lists them, and `picored unset KEY` \
         makes room"
    )]
    TooMany(ValueKey),
    /// No write can be newer than those that exist.
    #[error("the counter of values has reached its limit: the clock or the state_dir of a server is damaged")]
    CounterExhausted,
    /// The key is one under which signatures are stored.
    #[error("keys that begin with `{prefix}`, such as {0}, are reserved: choose another", prefix = ValueSignature::PREFIX)]
    Reserved(ValueKey),
    /// This node's config demands a signature for the key.
    #[error("{0} needs the operator's signature (`signed_values` in [operator]): add --sign")]
    Unsigned(ValueKey),
    /// The signature is not valid in the cluster with this label.
    #[error("the value is refused in the cluster {1}: {0}, or it is signed for another cluster")]
    Signature(SignatureError, String),
    /// The signature's counter does not exceed this one, which an earlier signature had.
    #[error("{key} has a signature from {time}, and this one is not later: {remedy}",
        key = .0, time = Wall(*.1).rfc3339(), remedy = old_signature_remedy(*.1))]
    OldSignature(ValueKey, u64),
    /// The signature is so far ahead of this node's clock that it would block the next ones.
    #[error(
        "the signature is from {}, but this server's time is {}: correct the wrong clock, or add --sequence {next}",
        .signed.rfc3339(), .now.rfc3339()
    )]
    FutureSignature {
        /// The signature's counter.
        signed: Wall,
        /// This node's time.
        now: Wall,
        /// A counter that this node accepts.
        next: u64,
    },
}

fn old_signature_remedy(threshold: u64) -> String {
    match threshold.checked_add(1) {
        Some(next) => format!(
            "check the clock of the machine that signs. If the earlier signature has a wrong time, sign through this \
             server with --sequence {next}, or replace the key that made it"
        ),
        None => "replace the key that made the earlier signature".to_owned(),
    }
}

/// The values, and the transfers and questions that concern them.
#[derive(Debug)]
pub(crate) struct Values {
    store: Store,
    summary: Summary,
    clock: clock::Clock,
    trust: signed::Trust,
    /// What handlers see, if some keys need a signature.
    visible: Option<Store>,
    /// Whether the disk has the store; `None` while it is being written.
    is_saved: Option<bool>,
    /// Whether the store has changed since the last call of [`Self::take_change`].
    has_changed: bool,
    was_settled: bool,
    pull: pull::State,
    polls: BTreeMap<ValueKey, results::Poll>,
    rng: StdRng,
    pub(crate) out: Outbox,
}

impl Values {
    /// Starts with the store from the disk.
    pub(crate) fn new(saved: &Store, rng: StdRng) -> Self {
        let mut store = Store::default();
        if saved.is_valid() {
            store.merge(saved);
            store.accepted.clone_from(&saved.accepted);
        }
        Self {
            summary: store.summary(),
            store,
            clock: clock::Clock::default(),
            trust: signed::Trust::default(),
            visible: None,
            is_saved: Some(true),
            has_changed: false,
            was_settled: true,
            pull: pull::State::default(),
            polls: BTreeMap::new(),
            rng,
            out: Outbox::default(),
        }
    }

    fn status_of(&self, key: &ValueKey, write: &Write) -> ValueStatus {
        let (value, node) = (write.text.clone(), write.node.clone());
        ValueStatus { key: key.clone(), value, revision: write.revision(), node, is_ignored: self.ignores(key) }
    }

    pub(crate) fn summary(&self) -> Summary {
        Summary { counter: self.summary.counter.max(self.clock.announced), ..self.summary }
    }

    /// The values that are set.
    pub(crate) fn status(&self) -> Vec<ValueStatus> {
        self.store.live().map(|(key, write)| self.status_of(key, write)).collect()
    }

    /// Whether handlers may act on the store: it has been written to the disk, and no newer one is about to arrive.
    pub(crate) fn is_settled(&self, known: &Known) -> bool {
        self.is_saved.is_some() && !(known.safeguards.has(Safeguard::ValueCatchUp) && self.pull.is_catching_up(known))
    }

    /// Whether the store has changed or become settled since the last call.
    pub(crate) fn take_change(&mut self, known: &Known) -> bool {
        let is_settled = self.is_settled(known);
        let was_settled = std::mem::replace(&mut self.was_settled, is_settled);
        std::mem::take(&mut self.has_changed) || is_settled && !was_settled
    }

    /// Sets `key`, or unsets it if there is no `text`.
    pub(crate) fn write(
        &mut self,
        known: &Known,
        now: Now,
        key: &ValueKey,
        text: Option<Text>,
        signature: Option<&ValueSignature>,
    ) -> Result<ValueStatus, ValueError> {
        if !known.is_member() {
            return Err(if known.is_leaving { ValueError::Leaving } else { ValueError::NotJoined });
        }
        self.check_signature(now.wall, key, text.as_ref(), signature)?;
        if text.is_some() && self.store.value(key).is_none() && self.store.live().count() >= MAX_VALUES {
            return Err(ValueError::TooMany(key.clone()));
        }
        let counter = now.wall.0.max(self.advance_clock(known, now.at) + 1);
        let write = Write { counter, node: known.settings.name.clone(), text };
        if write.counter > MAX_COUNTER {
            return Err(ValueError::CounterExhausted);
        }
        let mut entries = BTreeMap::new();
        if let Some(signature) = signature {
            entries
                .extend(self.expired_signatures().into_iter().map(|key| (key, Write { text: None, ..write.clone() })));
            let text = Text::new(&signature.to_string()).expect("a signature is a valid text");
            entries.insert(ValueSignature::key(key), Write { text: Some(text), ..write.clone() });
        }
        entries.insert(key.clone(), write.clone());
        self.merge(now.wall, &Store { entries, ..Store::default() });
        Ok(self.status_of(key, &write))
    }

    /// Merges `other` into the store. A change is persisted, announced and reported.
    fn merge(&mut self, now: Wall, other: &Store) {
        let before = self.store.clone();
        self.store.merge(other);
        if self.store == before {
            return;
        }
        self.pull.record_merged(self.summary.digest);
        (self.summary, self.has_changed) = (self.store.summary(), true);
        self.accept_signed(now);
        self.polls.retain(|key, _| self.store.entries.get(key) == before.entries.get(key));
        self.persist();
        self.out.push(Effect::Announce);
        let keys: BTreeSet<_> = before.live().chain(self.store.live()).map(|(key, _)| key).collect();
        for key in keys.into_iter().filter(|key| before.value(key) != self.store.value(key)) {
            let write = self.store.entries.get(key);
            let (text, node) = (write.and_then(|it| it.text.clone()), write.map(|it| it.node.clone()));
            self.out.notice(Notice::Value { key: key.clone(), text, node });
        }
    }

    fn persist(&mut self) {
        self.is_saved = None;
        self.out.output(Output::PersistValues { digest: self.summary.digest, store: Box::new(self.store.clone()) });
    }

    /// The disk has taken or refused the store with this digest.
    pub(crate) fn on_persisted(&mut self, digest: u64, is_saved: bool) {
        if digest == self.summary.digest {
            self.is_saved = Some(is_saved);
        }
    }
}
