//! The file `uptime` in the state directory: appends segments, compacts them, and reads them for a report.
//!
//! Appends are not synced, because a segment that is lost or torn only leaves unknown time. Nothing that was written stays
//! in memory. All calls block on the disk.

use std::fs::{self, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::PathBuf;

use picored_core::uptime::{BASE_BUDGET, Segment, compact, decode};

use super::state_dir::replace;

const FILE: &str = "uptime";
/// The file is compacted when it has grown by this many bytes.
const MAX_GROWTH: u64 = 128 << 10;
/// This many bytes wait for a disk that refuses writes: more than a quiet day of a small site.
const MAX_UNWRITTEN: usize = 16 << 10;

/// The history of outages on disk.
#[derive(Debug)]
pub(crate) struct UptimeFile {
    dir: PathBuf,
    /// The size after the last compaction, or a guess at it.
    compacted: Option<u64>,
    unwritten: String,
    is_failing: bool,
}

impl UptimeFile {
    pub(crate) const fn new(dir: PathBuf) -> Self {
        Self { dir, compacted: None, unwritten: String::new(), is_failing: false }
    }

    /// Appends a segment. If that fails, it logs the first error and tries again with the next segment.
    pub(crate) fn append(&mut self, segment: &Segment) {
        let waiting = self.unwritten.len();
        self.unwritten += &segment.encode();
        let result = self.write();
        if self.unwritten.len() > MAX_UNWRITTEN {
            self.unwritten.truncate(waiting);
        }
        if let (false, Err(error)) = (std::mem::replace(&mut self.is_failing, result.is_err()), result) {
            let (file, text) = (
                self.dir.join(FILE),
                "`picored uptime` may show this time as unknown: free disk space, or repair the disk",
            );
            tracing::error!(target: "picored::store", file = %file.display(), %error, text, "cannot write the uptime history");
        }
    }

    fn write(&mut self) -> io::Result<()> {
        let path = self.dir.join(FILE);
        let size = fs::metadata(&path).map_or(0, |it| it.len());
        if size > *self.compacted.get_or_insert(size.min(BASE_BUDGET as u64)) + MAX_GROWTH {
            let text = compact(decode(&fs::read(&path)?));
            replace(&self.dir, FILE, text.as_bytes())?;
            self.compacted = Some(text.len() as u64);
        }
        let mut file = OpenOptions::new().append(true).create(true).mode(0o600).open(path)?;
        let size = file.metadata()?.len();
        // The next attempt would repeat the lines of a partial write.
        file.write_all(self.unwritten.as_bytes()).inspect_err(|_| drop(file.set_len(size)))?;
        self.unwritten = String::new();
        Ok(())
    }

    /// All segments, including those that wait for the disk.
    pub(crate) fn read(&self) -> Result<Vec<Segment>, String> {
        let path = self.dir.join(FILE);
        let mut segments = match fs::read(&path) {
            Ok(bytes) => decode(&bytes),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
            Err(error) => return Err(format!("cannot read {}: {error}. Repair or remove the file", path.display())),
        };
        segments.extend(decode(self.unwritten.as_bytes()));
        Ok(segments)
    }
}

#[cfg(test)]
mod tests {
    use picored_core::types::time::Wall;
    use picored_core::uptime::Watch;

    use super::*;

    const LENGTH: u64 = 600_000;

    fn segment(number: u64) -> Segment {
        let servers = ["web1", "web2", "web3"].map(|name| name.parse().ok()).into();
        let watch = Watch { from: 0, until: LENGTH, apps: vec!["www".parse().unwrap()], servers };
        Segment { start: Wall(number * LENGTH), length: LENGTH, watches: vec![watch], periods: Vec::new() }
    }

    #[test]
    fn refused_segments_are_readable_and_written_later() {
        let parent = tempfile::tempdir().unwrap();
        let dir = parent.path().join("missing");
        let mut file = UptimeFile::new(dir.clone());
        (0..1000).for_each(|number| file.append(&segment(number)));
        let mut expected = file.read().unwrap();
        assert!((144..1000).contains(&expected.len()), "{} segments wait", expected.len());
        fs::create_dir(&dir).unwrap();
        file.append(&segment(1000));
        expected.push(segment(1000));
        assert_eq!(UptimeFile::new(dir).read().unwrap(), expected);
    }

    #[test]
    fn the_file_stays_below_one_mebibyte_despite_daily_restarts() {
        let dir = tempfile::tempdir().unwrap();
        for day in 0..150 {
            let mut file = UptimeFile::new(dir.path().to_owned());
            (0..144).for_each(|number| file.append(&segment(day * 144 + number)));
            assert!(fs::metadata(dir.path().join(FILE)).unwrap().len() < 1 << 20, "day {day}");
        }
        let kept = UptimeFile::new(dir.path().to_owned()).read().unwrap();
        assert!(kept.iter().map(|it| it.length).sum::<u64>() >= 90 * 144 * LENGTH);
    }
}
