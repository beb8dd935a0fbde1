//! The versions of the shared files that this server has exported or imported.
//!
//! They tell an outdated file from one that was edited here: the source has had the first, but never the second. An import
//! also takes over the source's history, so that any server can be the next source. The sums include those of secrets, so
//! only root can read the directory. Its lock lets one export or import run at a time.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, DirBuilder, File};
use std::io::{self, Write};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use anyhow::Context;
use picored_core::types::digest::Digest;
use serde::{Deserialize, Serialize};

use super::layout::Layout;
use super::own_values::addresses::Addressed;
use super::{content, drafts};
use crate::sys::replace;

/// How many versions of one file are remembered, and how many sets of applications and values.
const MAX_VERSIONS: usize = 100;

/// The sum of a file, or `None` if it does not exist.
pub(super) type Version = Option<Digest>;

/// A version, and the number of the latest edit that has led to it. The number tells an old version from a return to it. A
/// server that has missed the end of `dry_run = true` must not bring that line back, although it has had both versions.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
struct Revision {
    version: Version,
    number: u64,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct History {
    /// The versions of each file, with the current one last.
    files: BTreeMap<PathBuf, Vec<Revision>>,
    /// The sets of applications that the shared files have had.
    applications: Vec<BTreeSet<String>>,
    /// The values with a server's address that the shared files have had.
    values: Vec<Addressed>,
    /// The sum of the export that the daemon was last reloaded for.
    pub(super) applied: Option<Digest>,
}

impl History {
    /// Records the `version` that a file has now.
    pub(super) fn record(&mut self, path: &Path, version: Version) {
        if self.current(path).is_some_and(|current| current.version == version) {
            return;
        }
        let latest = self.revisions(path).iter().map(|revision| revision.number).max().unwrap_or(0);
        self.add(path, Revision { version, number: latest.saturating_add(1) });
    }

    /// Records the deletion of each file that no longer exists.
    pub(super) fn record_deletions(&mut self) {
        let missing: Vec<_> = self.files.keys().filter(|path| !path.exists()).cloned().collect();
        for path in missing {
            self.record(&path, None);
        }
    }

    fn add(&mut self, path: &Path, mut new: Revision) {
        new.number = new.number.max(self.number_of(path, new.version).unwrap_or(0));

        let revisions = self.files.entry(path.to_owned()).or_default();
        revisions.retain(|old| old.version != new.version);
        revisions.push(new);
        revisions.drain(..revisions.len().saturating_sub(MAX_VERSIONS));
    }

    fn revisions(&self, path: &Path) -> &[Revision] {
        self.files.get(path).map_or(&[], Vec::as_slice)
    }

    fn current(&self, path: &Path) -> Option<&Revision> {
        self.revisions(path).last()
    }

    fn number_of(&self, path: &Path, version: Version) -> Option<u64> {
        self.revisions(path).iter().find(|revision| revision.version == version).map(|revision| revision.number)
    }

    pub(super) fn record_applications(&mut self, applications: BTreeSet<String>) {
        push(&mut self.applications, applications);
    }

    pub(super) fn record_values(&mut self, values: &[Addressed]) {
        for value in values {
            push(&mut self.values, value.clone());
        }
    }

    /// Takes over all that `source` knows about the content of the shared files. That suits only a server with the same role.
    pub(super) fn inherit_content(&mut self, source: &Self) {
        for applications in &source.applications {
            self.record_applications(applications.clone());
        }
        self.record_values(&source.values);
    }

    pub(super) fn values(&self) -> &[Addressed] {
        &self.values
    }

    /// Takes over the versions that `source` has had of a file.
    pub(super) fn inherit(&mut self, source: &Self, path: &Path) {
        for revision in source.revisions(path) {
            self.add(path, *revision);
        }
    }

    pub(super) fn applications(&self) -> &[BTreeSet<String>] {
        &self.applications
    }

    pub(super) fn has_had(&self, path: &Path, version: Version) -> bool {
        self.number_of(path, version).is_some()
    }

    pub(super) fn paths(&self) -> impl Iterator<Item = &PathBuf> {
        self.files.keys()
    }

    pub(super) fn deleted(&self) -> impl Iterator<Item = &PathBuf> {
        self.files.keys().filter(|path| self.current(path).is_some_and(|current| current.version.is_none()))
    }

    /// Whether an import from `source` may replace this `version` of a file without losing a change that the source lacks.
    pub(super) fn may_replace(&self, source: &Self, path: &Path, version: Version) -> bool {
        // Before the first import, nothing tells an edit from an old version. The operator sees the difference, and decides.
        let is_first = self.files.is_empty();
        let is_new_here = version.is_none() && !self.files.contains_key(path);
        let own = self.current(path).filter(|current| current.version == version).map_or(0, |current| current.number);
        is_first || is_new_here || source.number_of(path, version).is_some_and(|theirs| theirs >= own)
    }
}

fn push<T: PartialEq>(list: &mut Vec<T>, item: T) {
    list.retain(|earlier| *earlier != item);
    list.push(item);
    list.drain(..list.len().saturating_sub(MAX_VERSIONS));
}

/// The directory of the history, which is locked while this value exists.
pub(super) struct Store {
    directory: PathBuf,
    _lock: File,
}

impl Store {
    /// Waits for any other export or import, such as one that goes on after its push was interrupted.
    pub(super) fn lock(layout: &Layout) -> anyhow::Result<Self> {
        let directory = layout.history();
        let lock = || -> io::Result<File> {
            content::create_directories_of(&directory, &BTreeMap::new())?;
            DirBuilder::new().recursive(true).mode(0o700).create(&directory)?;
            let file = File::open(&directory)?;
            file.lock()?;
            Ok(file)
        };
        let file = lock().with_context(|| format!("cannot use {}, which needs sudo", directory.display()))?;
        Ok(Self { directory, _lock: file })
    }

    pub(super) fn read(&self) -> anyhow::Result<History> {
        let path = self.path();
        let bytes = match fs::read(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(History::default()),
            bytes => bytes.with_context(|| format!("cannot read {}", path.display()))?,
        };
        serde_json::from_slice(&bytes).with_context(|| format!("{} is damaged, so delete it", path.display()))
    }

    pub(super) fn write(&self, history: &History) -> anyhow::Result<()> {
        let path = self.path();
        let bytes = serde_json::to_vec(history)?;
        let unwritable = || format!("cannot write {}", path.display());

        let draft =
            replace::draft(&path, drafts::PREFIX, 0o600, |file| file.write_all(&bytes)).with_context(unwritable)?;
        draft.persist(&path).with_context(unwritable)?;
        Ok(())
    }

    /// A place for the new files while they are tested.
    pub(super) fn staging(&self) -> PathBuf {
        self.directory.join("staged")
    }

    fn path(&self) -> PathBuf {
        self.directory.join("versions.json")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn path() -> &'static Path {
        Path::new("/etc/picored.toml")
    }

    /// `-` stands for a missing file.
    fn version(text: char) -> Version {
        (text != '-').then(|| Digest::of(text.to_string().as_bytes()))
    }

    fn edited(versions: &str) -> History {
        let mut history = History::default();
        versions.chars().for_each(|text| history.record(path(), version(text)));
        history
    }

    #[test]
    fn file_is_replaced_only_by_a_source_that_knows_its_latest_change() {
        for (pushed, present, source, is_allowed) in [
            ("a", 'a', "abc", true),
            ("ab", 'b', "aba", true),
            ("a-", '-', "a-a", true),
            ("a", 'b', "abc", true),
            ("", 'x', "a", true),
            ("a", 'x', "ab", false),
            ("ab", 'b', "a", false),
            ("a-", '-', "a", false),
            ("aba", 'a', "ab", false),
            ("aba", 'a', "abc", false),
        ] {
            let mut receiver = History::default();
            receiver.inherit(&edited(pushed), path());
            let found = receiver.may_replace(&edited(source), path(), version(present));
            assert_eq!(found, is_allowed, "{pushed}, then {present}, from {source}");
        }
    }
}
