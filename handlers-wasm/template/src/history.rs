//! What the handler stores about its last write.
//!
//! With it, a run knows which entries are new if the file's check fails, which endpoints a vanished application had, and
//! whether a file that it cannot render is out of date.

use std::collections::{BTreeMap, BTreeSet};

use picored_handler::Failure;

use crate::snapshot::{Entry, Snapshot};
use crate::storage;

const KEY: &str = "history";
/// The host allows 64 KiB for all keys. A longer history is not stored.
const MAX_BYTES: usize = 60 << 10;

/// The inputs of the file's present text.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct History {
    /// The entries of the lists that the template read, without the omitted ones.
    pub(crate) written: Vec<Entry>,
    /// The entries that were omitted because the file's check rejects them.
    pub(crate) rejected: Vec<Entry>,
    /// The values that the template read.
    pub(crate) values: BTreeMap<String, String>,
    /// The Unix time of the first run that waited for an application since the last write.
    pub(crate) waiting_since: Option<u32>,
}

impl History {
    pub(crate) fn load() -> Result<Self, Failure> {
        Ok(Self::parse(&storage::load(KEY)?))
    }

    pub(crate) fn store(&self) -> Result<(), Failure> {
        let text = self.text();
        storage::store(KEY, if text.len() <= MAX_BYTES { &text } else { "" })
    }

    pub(crate) fn parse(text: &str) -> Self {
        let mut history = Self::default();
        for (kind, rest) in text.lines().filter_map(|line| line.split_once(' ')) {
            match kind {
                "written" => history.written.extend(Entry::parse(rest)),
                "rejected" => history.rejected.extend(Entry::parse(rest)),
                "value" => history.values.extend(rest.split_once(' ').map(|(key, text)| (key.into(), text.into()))),
                "waiting" => history.waiting_since = rest.parse().ok(),
                _ => {}
            }
        }
        history
    }

    pub(crate) fn text(&self) -> String {
        let written = self.written.iter().map(|entry| format!("written {entry}\n"));
        let rejected = self.rejected.iter().map(|entry| format!("rejected {entry}\n"));
        let values = self.values.iter().map(|(key, text)| format!("value {key} {text}\n"));
        written
            .chain(rejected)
            .chain(values)
            .chain(self.waiting_since.map(|time| format!("waiting {time}\n")))
            .collect()
    }

    /// Whether anything that the last write read has changed since.
    pub(crate) fn is_out_of_date(&self, snapshot: &Snapshot) -> bool {
        let lists: BTreeSet<&str> = self.written.iter().map(|entry| &*entry.list).collect();
        let present = lists.iter().flat_map(|list| snapshot.list(list)).filter(|it| !self.rejected.contains(it));
        present.collect::<BTreeSet<_>>() != self.written.iter().collect()
            || self.values.iter().any(|(key, text)| snapshot.values.get(key).and_then(Option::as_ref) != Some(text))
    }
}
