//! Finds out which files of a project were saved.
//!
//! It compares file stamps instead of asking the kernel for events, so it also works on network and container mounts,
//! and an editor that saves by renaming needs no special care.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::bail;

use crate::sys::file_stamp::Stamp;

/// Hidden files, editors' backups, dependencies and build output.
const IGNORED: [&str; 8] = [".*", "*~", "#*", "*.tmp", "*.wasm", "target", "node_modules", "__pycache__"];
const MAX_ENTRIES: usize = 10_000;

/// The state of some files. A missing file has no entry.
pub(super) type Stamps = BTreeMap<PathBuf, Stamp>;

pub(super) fn stamps<'p>(files: impl IntoIterator<Item = &'p PathBuf>) -> Stamps {
    files.into_iter().filter_map(|path| Some((path.clone(), Stamp::at(path)?))).collect()
}

/// The files below `root`, without [`IGNORED`] and the plain patterns of its `.gitignore`.
pub(super) fn scan(root: &Path) -> anyhow::Result<Stamps> {
    let gitignore = fs::read_to_string(root.join(".gitignore")).unwrap_or_default();
    let lines = || gitignore.lines().map(str::trim).filter(|line| !line.is_empty() && !line.starts_with('#'));
    let is_ignored = |name: &str, relative: &str| {
        let applies = |line: &str| match line.trim_end_matches('/') {
            anchored if anchored.contains('/') => matches(anchored.trim_start_matches('/'), relative),
            pattern => matches(pattern, name),
        };
        let last = lines().rfind(|line| applies(line.trim_start_matches('!')));
        IGNORED.iter().any(|pattern| matches(pattern, name)) || last.is_some_and(|line| !line.starts_with('!'))
    };
    let (mut found, mut folders, mut count) = (Stamps::new(), vec![root.to_owned()], 0);
    while let Some(folder) = folders.pop() {
        // Files and folders may disappear at any time.
        for entry in fs::read_dir(folder).into_iter().flatten().flatten() {
            count += 1;
            if count > MAX_ENTRIES {
                bail!("{} has more than {MAX_ENTRIES} files: list those to skip in its .gitignore", root.display());
            }
            let path = entry.path();
            let relative = path.strip_prefix(root).unwrap_or(&path).to_string_lossy();
            if is_ignored(&entry.file_name().to_string_lossy(), &relative) {
                continue;
            }
            if entry.file_type().is_ok_and(|kind| kind.is_dir()) {
                folders.push(path);
            } else if let Some(stamp) = Stamp::at(&path) {
                found.insert(path, stamp);
            }
        }
    }
    Ok(found)
}

/// Whether `name` fits `pattern`, whose first `*` stands for anything.
fn matches(pattern: &str, name: &str) -> bool {
    match pattern.split_once('*') {
        Some((start, end)) => name.strip_prefix(start).is_some_and(|rest| rest.ends_with(end)),
        None => pattern == name,
    }
}

/// The files that were changed, added or removed.
pub(super) fn changed(before: &Stamps, after: &Stamps) -> BTreeSet<PathBuf> {
    before.keys().chain(after.keys()).filter(|path| before.get(*path) != after.get(*path)).cloned().collect()
}

/// Tells a save during a build from the build's own output, which must not start another build.
#[derive(Default)]
pub(super) struct Outputs {
    /// Files that are known to be edited.
    sources: BTreeSet<PathBuf>,
    /// Other files that have changed during a build.
    suspects: BTreeSet<PathBuf>,
    /// Whether only such files have caused the current build.
    is_extra_build: bool,
}

impl Outputs {
    pub(super) fn add_sources(&mut self, files: impl IntoIterator<Item = PathBuf>) {
        self.sources.extend(files);
    }

    /// Keeps those of the files that changed during a build which may have been saved. Unless a file is a known source,
    /// it counts as output from its second such change on, and in a build that no source has caused.
    pub(super) fn retain_saved(&mut self, changed: &mut BTreeSet<PathBuf>) {
        changed
            .retain(|path| self.sources.contains(path) || (self.suspects.insert(path.clone()) && !self.is_extra_build));
        self.is_extra_build = !changed.is_empty() && changed.is_disjoint(&self.sources);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_sources_are_watched() {
        let root = tempfile::tempdir().unwrap();
        let files = "src/lib.rs src/.lib.rs.swp a.js a.js~ a.wasm a.o keep.o target/x dist/x src/gen/x src/dist.rs";
        for path in files.split(' ').map(|name| root.path().join(name)) {
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, "").unwrap();
        }
        fs::write(root.path().join(".gitignore"), "# output\ndist/\n*.o\n!keep.o\n/src/gen\n").unwrap();
        let found = scan(root.path()).unwrap();
        let found: Vec<_> = found.keys().map(|path| path.strip_prefix(root.path()).unwrap()).collect();
        assert_eq!(found, ["a.js", "keep.o", "src/dist.rs", "src/lib.rs"].map(Path::new));
    }

    #[test]
    fn output_starts_one_more_build_at_most_and_a_source_always_does() {
        let mut outputs = Outputs::default();
        outputs.add_sources(["source".into()]);
        for expected in [&["output", "source"][..], &["source"], &["source"]] {
            let mut changed = ["output", "source"].map(PathBuf::from).into();
            outputs.retain_saved(&mut changed);
            assert_eq!(changed, expected.iter().map(PathBuf::from).collect());
        }
        for (name, builds_again) in [("1.log", true), ("2.log", false)] {
            let mut changed = [name.into()].into();
            outputs.retain_saved(&mut changed);
            assert_eq!(!changed.is_empty(), builds_again, "{name}");
        }
    }
}
