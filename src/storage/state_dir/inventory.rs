//! Records the checksum of each small file in the state directory, and the state of the clock when it was written.
//!
//! A file that was emptied, or truncated at a line boundary, looks valid. The checksums in the inventory (`sums`)
//! detect this. The inventory is written before the file and holds both the old and the new checksum, so a crash
//! between the two writes does not look like damage. It also lets the timestamps in these files track real time across
//! a daemon restart: see [`Moment`].

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use data_encoding::HEXLOWER;
use picored_core::types::time::Wall;
use ring::digest::{SHA256, digest};
use rustix::time::{ClockId, clock_gettime};

use super::damage::put_aside;
use super::{read_at_most, replace};
use crate::sys::clock;

/// The inventory's name.
pub(super) const FILE: &str = "sums";
/// The maximum size of the inventory, which has a few lines per file.
const LIMIT: u64 = 16 << 10;

/// The state of the clock when a file was written.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Moment {
    /// Identifies one boot of the machine.
    boot: String,
    /// The wall clock minus the uptime, in milliseconds. It changes when the clock is set.
    offset: i64,
}

impl Moment {
    pub(super) fn now() -> Option<Self> {
        // The systemd unit hides the usual boot ID from the daemon. This value also changes only at boot.
        let found = rustix::fs::stat("/sys").ok()?;
        let boot = format!("{}.{}", found.st_mtime, found.st_mtime_nsec);
        let runs = clock_gettime(ClockId::Boottime);
        let runs = runs.tv_sec.saturating_mul(1000).saturating_add(runs.tv_nsec / 1_000_000);
        Some(Self { boot, offset: i64::try_from(clock::now().0).ok()?.saturating_sub(runs) })
    }

    /// Converts `time`, read from the clock at this moment, to the clock as of `now`. Returns `None` if the machine has
    /// rebooted since.
    pub(super) fn translate(&self, now: &Self, time: Wall) -> Option<Wall> {
        let set_by = now.offset.saturating_sub(self.offset);
        (self.boot == now.boot).then(|| Wall(time.0.saturating_add_signed(set_by)))
    }
}

/// A version of a file.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Version {
    sum: String,
    written: Option<Moment>,
}

/// The current and the previous version of each file.
#[derive(Debug, Default)]
pub(super) struct Inventory {
    dir: PathBuf,
    files: BTreeMap<String, Vec<Version>>,
}

impl Inventory {
    /// Opens the inventory of `dir`. The second value says whether a readable one was found.
    pub(super) fn open(dir: &Path) -> (Self, bool) {
        let read = read_at_most(&dir.join(FILE), LIMIT).ok().and_then(|bytes| String::from_utf8(bytes).ok());
        let files = read.filter(|text| text.ends_with('\n')).and_then(|text| parse(&text));
        let is_there = files.is_some();
        if !is_there && dir.join(FILE).exists() {
            let text = "this start cannot tell whether files of the state_dir are missing or were cut short";
            tracing::warn!(target: "picored::store", file = %dir.join(FILE).display(), text, "the inventory is damaged");
            let _ = put_aside(&dir.join(FILE));
        }
        (Self { dir: dir.to_owned(), files: files.unwrap_or_default() }, is_there)
    }

    /// Whether the file is known.
    pub(super) fn has(&self, name: &str) -> bool {
        self.files.contains_key(name)
    }

    /// Returns when the file was written, if `bytes` match a recorded version. The inner value is `None` if the clock's
    /// state is unknown.
    pub(super) fn find(&self, name: &str, bytes: &[u8]) -> Option<Option<&Moment>> {
        let sum = sum(bytes);
        let version = self.files.get(name)?.iter().find(|version| version.sum == sum)?;
        Some(version.written.as_ref())
    }

    /// Records a file that was written by a picored without an inventory, or by hand.
    pub(super) fn adopt(&mut self, name: &str, bytes: &[u8]) {
        self.files.insert(name.to_owned(), vec![Version { sum: sum(bytes), written: None }]);
        self.write();
    }

    /// Removes a file whose loss was reported, so that the next start does not report it again.
    pub(super) fn forget(&mut self, name: &str) {
        if self.files.remove(name).is_some() {
            self.write();
        }
    }

    /// Records the file's next content alongside its current one. If this write fails, writing the file will fail too.
    pub(super) fn note(&mut self, name: &str, bytes: &[u8]) {
        let versions = self.files.entry(name.to_owned()).or_default();
        let new = Version { sum: sum(bytes), written: Moment::now() };
        versions.retain(|version| version.sum != new.sum);
        versions.drain(..versions.len().saturating_sub(1));
        versions.push(new);
        self.write();
    }

    /// Records that the file has its newest content. If it was empty before, an empty file now means damage. Any other
    /// earlier version stays, which saves a write.
    pub(super) fn confirm(&mut self, name: &str) {
        if let Some(versions) = self.files.get_mut(name).filter(|it| it.len() > 1 && it[0].sum == sum(b"")) {
            versions.remove(0);
            self.write();
        }
    }

    fn write(&self) {
        let lines = self.files.iter().flat_map(|(name, versions)| {
            versions.iter().map(move |Version { sum, written }| match written {
                Some(Moment { boot, offset }) => format!("{name} {sum} {boot} {offset}\n"),
                None => format!("{name} {sum} - 0\n"),
            })
        });
        let _ = replace(&self.dir, FILE, lines.collect::<String>().as_bytes());
    }
}

fn parse(text: &str) -> Option<BTreeMap<String, Vec<Version>>> {
    let mut files: BTreeMap<String, Vec<Version>> = BTreeMap::new();
    for line in text.lines() {
        let [name, sum, boot, offset]: [&str; 4] = line.split(' ').collect::<Vec<_>>().try_into().ok()?;
        let moment = Moment { boot: boot.to_owned(), offset: offset.parse().ok()? };
        let version = Version { sum: sum.to_owned(), written: Some(moment).filter(|moment| moment.boot != "-") };
        files.entry(name.to_owned()).or_default().push(version);
    }
    Some(files)
}

/// A checksum just long enough to detect damage.
fn sum(bytes: &[u8]) -> String {
    HEXLOWER.encode(&digest(&SHA256, bytes).as_ref()[..8])
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn the_last_two_versions_of_a_file_are_known() {
        let dir = tempfile::tempdir().unwrap();
        let (mut inventory, is_there) = Inventory::open(dir.path());
        assert!(!is_there && !inventory.has("holds"));
        for text in ["one", "two", "three", "three"] {
            inventory.note("holds", text.as_bytes());
        }
        let (inventory, is_there) = Inventory::open(dir.path());
        assert!(is_there && inventory.has("holds"));
        let known = ["one", "two", "three", ""].map(|text| inventory.find("holds", text.as_bytes()).is_some());
        assert_eq!(known, [false, true, true, false]);
        assert!(inventory.find("members", b"two").is_none());
        fs::write(dir.path().join(FILE), "holds 12").unwrap();
        assert!(!Inventory::open(dir.path()).1);
    }

    #[test]
    fn timestamps_follow_clock_changes_until_reboot() {
        let moment = |boot: &str, offset| Moment { boot: boot.into(), offset };
        let (then, time) = (moment("a", 1000), Wall(50_000));
        assert_eq!(then.translate(&moment("a", 4000), time), Some(Wall(53_000)));
        assert_eq!(then.translate(&moment("a", -1000), time), Some(Wall(48_000)));
        assert_eq!(then.translate(&moment("b", 1000), time), None);
    }

    #[test]
    fn moment_is_stable_unless_the_clock_is_set() {
        let (one, two) = (Moment::now().unwrap(), Moment::now().unwrap());
        assert_eq!(one.boot, two.boot);
    }
}
