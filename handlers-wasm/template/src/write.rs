//! Writes the file, and omits the entries that would prevent that.
//!
//! One server must not freeze a file for all. An entry is omitted if the template fails on its tags, if its line has no
//! allowed shape, or if the file's check passes only without it. If too little would be left, the cause is more likely
//! the config, and the run fails with the first error.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use picored_handler::{Failure, local};

use crate::history::History;
use crate::render::{self, Rendered, Stop, Stopped};
use crate::serial::Serial;
use crate::snapshot::{Entry, Snapshot};

/// The most entries that are omitted for their tags or shapes. The host allows 100 calls in a run.
const MAX_OMITTED: usize = 32;
/// The most texts that one run tries after the file's check has failed.
const MAX_CHECKS: usize = 32;

/// What has refused an entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Cause {
    Template,
    Shape,
    Check,
}

/// The omitted entries, each with the cause and the error.
pub(crate) type Omitted = BTreeMap<Entry, (Cause, String)>;

/// A text that is in the file now.
#[derive(Debug)]
pub(crate) struct Written {
    pub(crate) is_changed: bool,
    pub(crate) rendered: Rendered,
    pub(crate) omitted: Omitted,
}

/// Why nothing was written.
#[derive(Debug)]
pub(crate) enum Unwritten {
    Render(Stopped),
    Put(Failure),
}

/// Replaces the file's text, and returns whether that changed it.
pub(crate) type Put<'a> = dyn FnMut(&str) -> Result<bool, local::Error> + 'a;

/// One run's attempts to write the file.
pub(crate) struct Writer<'a, 'p> {
    pub(crate) source: &'a str,
    pub(crate) snapshot: &'a Snapshot,
    pub(crate) history: &'a History,
    /// The serial of the text that is in the file.
    pub(crate) serial: &'a mut Serial,
    pub(crate) now: u32,
    pub(crate) put: &'a mut Put<'p>,
}

impl Writer<'_, '_> {
    pub(crate) fn write(&mut self) -> Result<Written, Unwritten> {
        let mut omitted = self.omit_for_template().map_err(Unwritten::Render)?;
        let mut first_refusal = None;
        loop {
            let error = match self.put(&omitted) {
                Ok(written) => return Ok(written),
                Err(error) if ["check", "shape"].contains(&&*error.kind) => error,
                Err(error) => return Err(Unwritten::Put(error.into())),
            };
            let rendered = self.render(&omitted).map_err(Unwritten::Render)?;
            if error.kind == "check" {
                return self.omit_for_check(omitted, &rendered, error).map_err(Unwritten::Put);
            }
            let offender = self.owner_of_line(&omitted, &rendered, &error.reason);
            let is_found = offender.map(|entry| omitted.insert(entry, (Cause::Shape, error.reason.clone()))).is_some();
            let first = first_refusal.get_or_insert(error);
            if !is_found || omitted.len() > MAX_OMITTED || !self.is_safe(&omitted) {
                return Err(Unwritten::Put(first.clone().into()));
            }
        }
    }

    /// Renders with the present serial, so that texts can be compared.
    fn render(&self, omitted: &Omitted) -> Result<Rendered, Stopped> {
        self.render_without(|entry| omitted.contains_key(entry))
    }

    fn render_without(&self, is_omitted: impl Fn(&Entry) -> bool) -> Result<Rendered, Stopped> {
        render::render(self.source, &Arc::new(self.snapshot.without(is_omitted)), self.serial.number)
    }

    fn put(&mut self, omitted: &Omitted) -> Result<Written, local::Error> {
        let snapshot = Arc::new(self.snapshot.without(|entry| omitted.contains_key(entry)));
        let rendered = self.serial.render(self.now, |serial| render::render(self.source, &snapshot, serial));
        let failed = |stopped: Stopped| local::Error { kind: "failed".into(), reason: stopped.stop.to_string() };
        let (rendered, serial) = rendered.map_err(failed)?;
        let is_changed = (self.put)(&rendered.text)?;
        *self.serial = serial;
        Ok(Written { is_changed, rendered, omitted: omitted.clone() })
    }

    /// Whether each list keeps at least half of its servers, and still contributes to the text.
    fn is_safe(&self, omitted: &Omitted) -> bool {
        let Ok(rendered) = self.render(omitted) else { return false };
        let lists: BTreeSet<&str> = omitted.keys().map(|entry| &*entry.list).collect();
        lists.into_iter().all(|list| {
            let in_use = || self.snapshot.list(list).filter(|entry| entry.is_in_use());
            let all: BTreeSet<_> = in_use().map(|entry| &entry.server).collect();
            let left: BTreeSet<_> = in_use().filter(|it| !omitted.contains_key(*it)).map(|it| &it.server).collect();
            let bare = self.render_without(|entry| entry.list == list || omitted.contains_key(entry));
            left.len() * 2 >= all.len() && bare.ok().is_none_or(|bare| bare.text != rendered.text)
        })
    }

    /// The entries on whose tags the template fails.
    fn omit_for_template(&self) -> Result<Omitted, Stopped> {
        let mut omitted = Omitted::new();
        let Err(first) = self.render(&omitted) else { return Ok(omitted) };
        let mut last = Some(first.clone());
        while let Some(stopped) = last {
            if matches!(stopped.stop, Stop::Waiting(_)) {
                return Err(stopped);
            }
            let is_new = |entry: &Entry| self.snapshot.entries.contains(entry) && !omitted.contains_key(entry);
            match stopped.suspect.filter(|entry| is_new(entry) && omitted.len() < MAX_OMITTED) {
                Some(entry) => omitted.insert(*entry, (Cause::Template, stopped.stop.to_string())),
                None => return Err(first),
            };
            last = self.render(&omitted).err();
        }
        // The tags that were read last before an error need not be its cause.
        for suspect in omitted.clone().into_keys() {
            if self.render_without(|entry| *entry != suspect && omitted.contains_key(entry)).is_ok() {
                omitted.remove(&suspect);
            }
        }
        if self.is_safe(&omitted) { Ok(omitted) } else { Err(first) }
    }

    /// The entry that produces the line which the host's `reason` names.
    fn owner_of_line(&self, omitted: &Omitted, rendered: &Rendered, reason: &str) -> Option<Entry> {
        let number = reason.split_once("line ")?.1.split(|c: char| !c.is_ascii_digit()).next()?;
        let line = rendered.text.split('\n').nth(number.parse::<usize>().ok()?.checked_sub(1)?)?;
        let count = |text: &str| text.split('\n').filter(|it| *it == line).count();
        // Each test costs a rendering, so it is made only for entries with something that may be in the line.
        let is_in_line = |entry: &&Entry| {
            [&entry.address, &entry.server].into_iter().chain(entry.tags.values()).any(|text| line.contains(&**text))
        };
        let (likely, others): (Vec<_>, Vec<_>) = self.read_entries(omitted, rendered).partition(is_in_line);
        let with_tags = others.into_iter().filter(|entry| !entry.tags.is_empty()).take(MAX_OMITTED);
        let owns = |suspect: &&Entry| {
            let rest = self.render_without(|entry| entry == *suspect || omitted.contains_key(entry));
            rest.is_ok_and(|rest| count(&rest.text) < count(&rendered.text))
        };
        likely.into_iter().chain(with_tags).find(owns).cloned()
    }

    /// The entries of the lists that the template has read.
    fn read_entries<'e>(&'e self, omitted: &'e Omitted, rendered: &'e Rendered) -> impl Iterator<Item = &'e Entry> {
        self.snapshot.entries.iter().filter(|it| rendered.lists.contains(&it.list) && !omitted.contains_key(*it))
    }

    /// Looks for the fewest new or changed servers without which the check passes. A rejected text is never loaded, so
    /// the service sees no attempt but the last.
    fn omit_for_check(&mut self, omitted: Omitted, all: &Rendered, error: local::Error) -> Result<Written, Failure> {
        let with = |omitted: &Omitted, entries: &mut dyn Iterator<Item = &Entry>| {
            let more = entries.map(|entry| (entry.clone(), (Cause::Check, error.reason.clone())));
            omitted.clone().into_iter().chain(more).collect::<Omitted>()
        };
        let base =
            with(&omitted, &mut self.read_entries(&omitted, all).filter(|it| self.history.rejected.contains(it)));
        let suspects = self.suspects(&base, all);
        for choice in subsets(suspects.len()).skip(usize::from(base == omitted)).take(MAX_CHECKS) {
            let attempt = with(&base, &mut choice.iter().flat_map(|index| &suspects[*index]));
            if !self.is_safe(&attempt) {
                continue;
            }
            match self.put(&attempt) {
                Ok(written) if choice.is_empty() => return Ok(written),
                // The check may have failed for another reason that has just ended.
                Ok(written) if written.is_changed => {
                    return match self.put(&base) {
                        Err(again) if again.kind == "check" => Ok(written),
                        confirmed => Ok(confirmed?),
                    };
                }
                // The file had this text, so no check has run: it may reject every text, as when another file is wrong.
                Ok(_) => {
                    let names: BTreeSet<_> = choice.iter().map(|index| &*suspects[*index][0].server).collect();
                    let names = Vec::from_iter(names).join(", ");
                    return Err(Failure::Retry(format!("cannot add {names}: {}", error.reason)));
                }
                Err(refusal) if ["check", "shape"].contains(&&*refusal.kind) => {}
                Err(other) => return Err(other.into()),
            }
        }
        Err(error.into())
    }

    /// For each list and server, its entries if they were not in the last write and affect the text.
    fn suspects(&self, omitted: &Omitted, all: &Rendered) -> Vec<Vec<Entry>> {
        let Ok(text) = self.render(omitted).map(|rendered| rendered.text) else { return Vec::new() };
        let mut groups = BTreeMap::<_, Vec<Entry>>::new();
        for entry in self.read_entries(omitted, all).filter(|entry| !self.history.written.contains(entry)) {
            groups.entry((&entry.list, &entry.server)).or_default().push(entry.clone());
        }
        let matters = |group: &Vec<Entry>| {
            let rest = self.render_without(|entry| group.contains(entry) || omitted.contains_key(entry));
            rest.is_ok_and(|rest| rest.text != text)
        };
        groups.into_values().filter(matters).take(MAX_CHECKS).collect()
    }
}

/// All subsets of `0..count`, the smaller ones first.
fn subsets(count: usize) -> impl Iterator<Item = Vec<usize>> {
    let larger = move |sets: &Vec<Vec<usize>>| {
        let extend = |set: &Vec<usize>| {
            (set.last().map_or(0, |last| last + 1)..count).map(|next| [&set[..], &[next]].concat()).collect::<Vec<_>>()
        };
        Some(sets.iter().flat_map(extend).take(MAX_CHECKS).collect::<Vec<_>>()).filter(|sets| !sets.is_empty())
    };
    std::iter::successors(Some(vec![Vec::new()]), larger).flatten()
}
