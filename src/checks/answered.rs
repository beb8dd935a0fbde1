//! Remembers what has answered an application's check, so that its later silence can count as a failure.
//!
//! Silence alone proves nothing: a working service may ignore a half-close, and port 443 may exist only at a CDN. The memory
//! is in the journal, because a restart of picored would otherwise put a frozen service back into DNS. Used by the prober.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use picored_core::types::name::AppName;
use tokio::time::Instant;

use crate::storage::journal::{Journal, Values};

const JOURNAL_KEY: &str = "answered";
/// The end of the places of [`Target::page`].
const PAGE: &str = "/page";
/// A slow page misses the timeout now and then, but not for this long.
const MAX_SLOW_PAUSE: Duration = Duration::from_secs(60);

/// What a failure says if it rests on this memory.
pub(super) const HAS_ANSWERED: &str = "it has answered before; `picored reload` forgets that";

/// Something that a check asks.
pub(super) struct Target {
    /// An application has one place for each step of its check, so no server can make the memory grow.
    place: String,
    address: String,
}

impl Target {
    /// The `address` that the check of `app` asks in this `step`, such as after a number of redirects.
    pub(super) fn new(app: &AppName, step: impl Display, address: String) -> Self {
        Self { place: format!("{app}/{step}"), address }
    }

    /// This target's certificate, which counts as having answered once it has been verified.
    pub(super) fn certificate(&self) -> Self {
        Self { place: format!("{}/certificate", self.place), address: self.address.clone() }
    }

    /// The site that has answered in this target's place, although it has another name.
    pub(super) fn other_site(&self) -> Self {
        Self { place: format!("{}/other-site", self.place), address: self.address.clone() }
    }

    /// This target's page while it has answered only with errors for a long time. A reload does not forget that either.
    fn broken_page(&self) -> Self {
        Self { place: format!("{}/broken{PAGE}", self.place), address: self.address.clone() }
    }

    /// The page behind this target's port, which a reload does not forget. An operator may close a port on purpose, but a web
    /// server that accepts a request and never responds has a frozen application.
    pub(super) fn page(&self) -> Self {
        Self { place: format!("{}{PAGE}", self.place), address: self.address.clone() }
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
    /// When it last did so, or was first asked by this process.
    times: BTreeMap<String, Instant>,
    /// Until when nothing is demanded of a place: a slow page, an untrusted certificate, another site, or a name that the check covers.
    excused: BTreeMap<String, Instant>,
}

impl Answered {
    /// Continues with what `values`, the content of `journal`, have.
    pub(super) fn restore(journal: Journal, values: &Values) -> Self {
        let stored = values.get(JOURNAL_KEY).and_then(|value| serde_json::from_slice(value).ok());
        let state = State { addresses: stored.unwrap_or_default(), ..State::default() };
        Self { journal: Some(journal), state: Mutex::new(state) }
    }

    pub(super) fn contains(&self, target: &Target) -> bool {
        self.state().addresses.get(&target.place) == Some(&target.address)
    }

    /// Records a response of the page of `target`, and returns whether it has had nothing but errors for `limit`. That is stored,
    /// or a restart would put a broken server back into DNS for so long.
    pub(super) fn is_broken(&self, target: &Target, is_error: bool, limit: Duration) -> bool {
        let broken = target.broken_page();
        if !is_error {
            self.forget(&broken);
            return false;
        }

        self.state().times.insert(broken.place.clone(), Instant::now());
        let since = *self.state().times.entry(target.page().place).or_insert_with(Instant::now);
        if since.elapsed() >= limit {
            self.record(&broken);
        }
        self.contains(&broken)
    }

    /// Whether the page of `target` is broken, if it has had an error within `limit` and no other response since.
    pub(super) fn after_recent_error(&self, target: &Target, limit: Duration) -> Option<bool> {
        let broken = target.broken_page();
        let is_broken = self.contains(&broken);

        let mut state = self.state();
        if is_broken {
            state.times.entry(broken.place.clone()).or_insert_with(Instant::now);
        }
        (state.times.get(&broken.place)?.elapsed() < limit).then_some(is_broken)
    }

    fn forget(&self, target: &Target) {
        let mut state = self.state();
        state.times.remove(&target.place);
        if state.addresses.remove(&target.place).is_some() {
            self.persist(&state);
        }
    }

    pub(super) fn record(&self, target: &Target) {
        let mut state = self.state();
        state.times.insert(target.place.clone(), Instant::now());

        let before = state.addresses.insert(target.place.clone(), target.address.clone());
        if before.as_ref() != Some(&target.address) {
            self.persist(&state);
        }
    }

    /// Records a response of `page`.
    pub(super) fn record_page(&self, page: &Target, is_slow: bool) {
        self.record(page);
        self.excuse(page, if is_slow { MAX_SLOW_PAUSE } else { Duration::ZERO });
    }

    pub(super) fn excuse(&self, target: &Target, time: Duration) {
        self.state().excused.insert(target.place.clone(), Instant::now() + time);
    }

    pub(super) fn is_excused(&self, target: &Target) -> bool {
        self.state().excused.get(&target.place).is_some_and(|until| Instant::now() < *until)
    }

    /// Whether `page` has responded before, and should do so now.
    pub(super) fn is_due(&self, page: &Target) -> bool {
        self.contains(page) && !self.is_excused(page)
    }

    /// Forgets all but the pages.
    pub(super) fn forget_ports(&self) {
        let mut state = self.state();
        let before = state.addresses.len();
        state.addresses.retain(|place, _| place.ends_with(PAGE));
        state.times.retain(|place, _| place.ends_with(PAGE));
        state.excused.retain(|place, _| place.ends_with(PAGE));
        if state.addresses.len() != before {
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

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn page_with_lasting_errors_stays_broken_through_a_restart_until_it_answers() {
        const LIMIT: Duration = Duration::from_secs(3600);
        let target = Target::new(&"www".parse().unwrap(), 1, "http://www.example.org".into());
        let before = Answered::default();
        assert!(!before.is_broken(&target, true, LIMIT));
        assert!(before.is_broken(&target, true, Duration::ZERO));

        let directory = tempfile::tempdir().unwrap();
        let (journal, mut values) = Journal::open(&directory.path().join("journal"), &[7; 32]).unwrap();
        values.insert(JOURNAL_KEY.to_owned(), serde_json::to_vec(&before.state().addresses).unwrap());
        let after = Answered::restore(journal, &values);
        after.forget_ports();
        assert_eq!(after.after_recent_error(&target, LIMIT), Some(true));
        assert!(after.is_broken(&target, true, LIMIT));
        assert_eq!(after.after_recent_error(&target, Duration::ZERO), None);

        assert!(!after.is_broken(&target, false, LIMIT));
        assert_eq!(after.after_recent_error(&target, LIMIT), None);
        assert!(!after.is_broken(&target, true, LIMIT));
        assert_eq!(after.after_recent_error(&target, LIMIT), Some(false));
    }

    #[test]
    fn slow_page_is_due_after_a_pause_and_a_quick_one_at_once() {
        let answered = Answered::default();
        let page = Target::new(&"www".parse().unwrap(), 1, "http://www.example.org".into()).page();
        assert!(!answered.is_due(&page));

        answered.record_page(&page, true);
        assert!(!answered.is_due(&page));
        answered.state().excused.values_mut().for_each(|until| *until -= MAX_SLOW_PAUSE);
        assert!(answered.is_due(&page));

        answered.record_page(&page, true);
        answered.record_page(&page, false);
        assert!(answered.is_due(&page));
    }
}
