//! The zone `example.org` behind an imitated API. It applies each request as a whole or not at all, remembers what the
//! name servers answered after each, and can stop answering in the middle of a run.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard};

/// The provider refuses a request.
#[derive(Debug)]
pub(crate) struct Refused;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Record {
    /// Relative to the zone; empty for the apex.
    pub(crate) name: String,
    pub(crate) kind: String,
    pub(crate) value: String,
    pub(crate) ttl: u32,
    pub(crate) id: u64,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Zone {
    pub(crate) records: Vec<Record>,
    /// If set, the name servers answer with these instead of `records`.
    pub(crate) deployed: Option<Vec<Record>>,
    /// Every write to this name is refused.
    pub(super) locked: Option<&'static str>,
    /// Every write of this TTL is refused.
    pub(super) refused_ttl: Option<u32>,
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
        self.records.iter().find(|record| record.id == id).ok_or(Refused)
    }

    /// Adds a record. Like some providers, the zone accepts a duplicate.
    pub(crate) fn add(&mut self, name: &str, kind: &str, value: &str, ttl: u32) -> Result<Record, Refused> {
        self.check(name, Some(ttl))?;
        self.last_id += 1;
        let record = Record { name: name.into(), kind: kind.into(), value: value.into(), ttl, id: self.last_id };
        self.records.push(record.clone());
        Ok(record)
    }

    pub(crate) fn delete(&mut self, id: u64) -> Result<(), Refused> {
        self.check(&self.get(id)?.name, None)?;
        self.records.retain(|record| record.id != id);
        Ok(())
    }

    pub(crate) fn edit(&mut self, id: u64, value: Option<&str>, ttl: Option<u32>) -> Result<Record, Refused> {
        self.check(&self.get(id)?.name, ttl)?;
        let record = self.records.iter_mut().find(|record| record.id == id).ok_or(Refused)?;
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
        if self.locked == Some(name) || (ttl.is_some() && ttl == self.refused_ttl) { Err(Refused) } else { Ok(()) }
    }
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
}

impl Provider {
    /// Applies one request. `None` means that the imitation must close the connection without an answer.
    pub(crate) fn request<T>(&self, apply: impl FnOnce(&mut Zone) -> Result<T, Refused>) -> Option<Result<T, Refused>> {
        let mut state = self.state();
        let is_over = |state: &State| state.last_request == Some(state.history.len());
        if is_over(&state) {
            return None;
        }
        let mut zone = state.zone.clone();
        let answer = apply(&mut zone);
        if answer.is_ok() {
            state.zone = zone;
        }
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
