//! The zone `example.org` behind an imitated API. It applies each request as a whole or not at all, remembers what the
//! name servers answered after each, and can stop answering in the middle of a run.

use std::collections::BTreeSet;
use std::fmt::Debug;
use std::sync::{Arc, Mutex, MutexGuard};

/// Why the provider refuses a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Refused {
    Invalid,
    Forbidden,
    /// The record or set does not exist.
    Missing,
    /// Another record of the name has the same value.
    Duplicate,
    /// The set that the request creates exists already.
    Exists,
    /// The set differs from the one that the request expects.
    Changed,
}

/// The ways in which APIs with ids differ.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Rules {
    pub(super) refuses_duplicates: bool,
    /// The token may not change a record's value.
    pub(super) forbids_edits: bool,
    /// Each new record gets the smallest id so far, as can happen with random ids.
    pub(super) has_falling_ids: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Record {
    /// Relative to the zone; empty for the apex.
    pub(crate) name: String,
    pub(crate) kind: String,
    pub(crate) value: String,
    pub(crate) ttl: u32,
    pub(crate) id: u64,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Zone {
    pub(crate) records: Vec<Record>,
    /// If set, the name servers answer with these instead of `records`.
    pub(crate) deployed: Option<Vec<Record>>,
    /// Every write to this name is refused.
    pub(super) locked: Option<&'static str>,
    /// Every write of this TTL is refused.
    pub(super) refused_ttl: Option<u32>,
    pub(super) rules: Rules,
    last_id: u64,
}

impl Zone {
    /// The records of a relative name, as sets: type, TTL and values.
    pub(crate) fn sets(&self, name: &str) -> Vec<(&str, u32, Vec<&str>)> {
        let own = || self.records.iter().filter(|record| record.name == name);
        let kinds: BTreeSet<&str> = own().map(|record| record.kind.as_str()).collect();
        let set = |kind| {
            let records: Vec<_> = own().filter(|record| record.kind == kind).collect();
            (kind, records[0].ttl, records.iter().map(|record| record.value.as_str()).collect())
        };
        kinds.into_iter().map(set).collect()
    }

    pub(crate) fn names(&self) -> BTreeSet<&str> {
        self.records.iter().map(|record| record.name.as_str()).collect()
    }

    pub(crate) fn get(&self, id: u64) -> Result<&Record, Refused> {
        self.records.iter().find(|record| record.id == id).ok_or(Refused::Missing)
    }

    /// Adds a record. Like some providers, the zone accepts a duplicate by default.
    pub(crate) fn add(&mut self, name: &str, kind: &str, value: &str, ttl: u32) -> Result<Record, Refused> {
        self.check(name, Some(ttl))?;
        self.check_duplicate(name, kind, value)?;

        self.last_id += 1;
        let id = if self.rules.has_falling_ids { 1000 - self.last_id } else { self.last_id };
        let record = Record { name: name.into(), kind: kind.into(), value: value.into(), ttl, id };
        self.records.push(record.clone());
        Ok(record)
    }

    pub(crate) fn delete(&mut self, id: u64) -> Result<(), Refused> {
        self.check(&self.get(id)?.name, None)?;
        self.records.retain(|record| record.id != id);
        Ok(())
    }

    pub(crate) fn edit(&mut self, id: u64, value: Option<&str>, ttl: Option<u32>) -> Result<Record, Refused> {
        let old = self.get(id)?;
        self.check(&old.name, ttl)?;
        if let Some(value) = value.filter(|value| *value != old.value) {
            self.check_duplicate(&old.name, &old.kind, value)?;
            if self.rules.forbids_edits {
                return Err(Refused::Forbidden);
            }
        }

        let record = self.records.iter_mut().find(|record| record.id == id).ok_or(Refused::Missing)?;
        record.value = value.unwrap_or(&record.value).to_owned();
        record.ttl = ttl.unwrap_or(record.ttl);
        Ok(record.clone())
    }

    /// Replaces a set. Without values it is deleted.
    pub(crate) fn replace(&mut self, name: &str, kind: &str, ttl: u32, values: &[&str]) -> Result<(), Refused> {
        self.check(name, None)?;
        self.records.retain(|record| record.name != name || record.kind != kind);
        values.iter().try_for_each(|value| self.add(name, kind, value, ttl).map(drop))
    }

    pub(super) fn served(&self) -> &[Record] {
        self.deployed.as_deref().unwrap_or(&self.records)
    }

    fn check(&self, name: &str, ttl: Option<u32>) -> Result<(), Refused> {
        if self.locked == Some(name) || (ttl.is_some() && ttl == self.refused_ttl) {
            Err(Refused::Invalid)
        } else {
            Ok(())
        }
    }

    fn check_duplicate(&self, name: &str, kind: &str, value: &str) -> Result<(), Refused> {
        let is_same = |it: &Record| it.name == name && it.kind == kind && it.value == value;
        if self.rules.refuses_duplicates && self.records.iter().any(is_same) {
            return Err(Refused::Duplicate);
        }
        Ok(())
    }

    /// Applies a request as a whole or not at all.
    fn transact<T>(&mut self, apply: impl Fn(&mut Self) -> Result<T, Refused>) -> Result<T, Refused> {
        let mut changed = self.clone();
        let answer = apply(&mut changed)?;
        *self = changed;
        Ok(answer)
    }
}

/// A request that a handler has sent. It can be applied again, to any zone.
#[derive(Clone)]
pub(super) struct Sent {
    pub(super) text: String,
    /// Returns the answer in a form that can be compared.
    pub(super) apply: Arc<dyn Fn(&mut Zone) -> String + Send + Sync>,
}

/// A zone, shared by the contract and an imitation.
#[derive(Clone, Default)]
pub(crate) struct Provider(Arc<Mutex<State>>);

#[derive(Default)]
pub(super) struct State {
    pub(super) zone: Zone,
    /// The zone after each request of this run.
    pub(super) history: Vec<Zone>,
    /// The request with this number is applied but not answered, and no later one arrives.
    pub(super) last_request: Option<usize>,
    /// The first request with each of these texts is answered from the zone beside it, and leaves no other trace.
    pub(super) replayed: Vec<(String, Zone)>,
    /// The other requests of this run.
    pub(super) sent: Vec<Sent>,
    pub(super) refusals: Vec<Refused>,
}

impl Provider {
    /// Applies one request. `None` means that the imitation must close the connection without an answer.
    pub(crate) fn request<T: Debug>(
        &self,
        text: String,
        apply: impl Fn(&mut Zone) -> Result<T, Refused> + Send + Sync + 'static,
    ) -> Option<Result<T, Refused>> {
        let mut state = self.state();
        if let Some(index) = state.replayed.iter().position(|(replayed, _)| *replayed == text) {
            let (_, mut zone) = state.replayed.remove(index);
            return Some(apply(&mut zone));
        }

        let is_over = |state: &State| state.last_request == Some(state.history.len());
        if is_over(&state) {
            return None;
        }

        let answer = state.zone.transact(&apply);
        state.refusals.extend(answer.as_ref().err());
        state.sent.push(Sent { text, apply: Arc::new(move |zone| format!("{:?}", zone.transact(&apply))) });
        let zone = state.zone.clone();
        state.history.push(zone);
        (!is_over(&state)).then_some(answer)
    }

    pub(super) fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap()
    }
}

/// A full name, with or without the final dot, relative to the zone.
pub(crate) fn relative(name: &str) -> &str {
    name.trim_end_matches('.').strip_suffix("example.org").expect("the name is in the zone").trim_end_matches('.')
}

/// A relative name in full, without the final dot.
pub(crate) fn full(name: &str) -> String {
    format!("{name}.example.org").trim_start_matches('.').to_owned()
}
