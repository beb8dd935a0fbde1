//! Remembers what has answered an application's check, so that its later silence can count as a failure.
//!
//! Silence alone proves nothing: a working service may ignore a half-close, and port 443 may exist only at a CDN. The memory
//! is in the journal, because a restart of picored would otherwise put a frozen service back into DNS. Used by the prober.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

use picored_core::types::name::AppName;
use tokio::time::Instant;

use crate::storage::journal::{Journal, Values};

const JOURNAL_KEY: &str = "answered";

/// What a failure says if it rests on this memory.
pub(super) const HAS_ANSWERED: &str = "it has answered before; `picored reload` forgets that";

/// Something that a check asks.
pub(super) struct Target {
    /// An application has one place for each step of its check, so no server can make the memory grow.
    place: String,
    address: String,
}

impl Target {
    /// The `address` that the check of `app` asks after this number of redirects.
    pub(super) fn new(app: &AppName, redirects: usize, address: String) -> Self {
        Self { place: format!("{app}/{redirects}"), address }
    }
}

#[derive(Default)]
pub(super) struct Answered {
    journal: Option<Journal>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// The address that has answered in each place.
    addresses: BTreeMap<String, String>,
    /// When it last did so, since this process started.
    times: BTreeMap<String, Instant>,
}

impl Answered {
    /// Continues with what `values`, the content of `journal`, have.
    pub(super) fn restore(journal: Journal, values: &Values) -> Self {
        let stored = values.get(JOURNAL_KEY).and_then(|value| serde_json::from_slice(value).ok());
        let state = State { addresses: stored.unwrap_or_default(), times: BTreeMap::new() };
        Self { journal: Some(journal), state: Mutex::new(state) }
    }

    pub(super) fn contains(&self, target: &Target) -> bool {
        self.state().addresses.get(&target.place) == Some(&target.address)
    }

    pub(super) fn last_time(&self, target: &Target) -> Option<Instant> {
        self.state().times.get(&target.place).copied()
    }

    pub(super) fn record(&self, target: &Target) {
        let mut state = self.state();
        state.times.insert(target.place.clone(), Instant::now());

        let before = state.addresses.insert(target.place.clone(), target.address.clone());
        if before.as_ref() != Some(&target.address) {
            self.persist(&state);
        }
    }

    pub(super) fn clear(&self) {
        let mut state = self.state();
        if !state.addresses.is_empty() {
            *state = State::default();
            self.persist(&state);
        }
    }

    fn persist(&self, state: &State) {
        if let Some(journal) = &self.journal {
            let value = serde_json::to_vec(&state.addresses).expect("plain data has a JSON form");
            drop(journal.write(JOURNAL_KEY.to_owned(), Some(value)));
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
