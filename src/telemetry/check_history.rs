//! The results of this node's checks over the last day. For each five minutes it records the number of checks, how many
//! passed, and their median duration. The status page charts them.
//!
//! Only the current five minutes are in memory; the rest is in a fixed-size ring buffer on disk. No check waits for the
//! disk. Losing the file affects only the chart.

use std::collections::BTreeMap;
use std::fs::{File, OpenOptions};
use std::io;
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use picored_core::config::MAX_APPS;
use picored_core::types::time::Wall;
use ring::digest::{SHA256, digest};
use serde::Serialize;

/// The file's name in the state directory.
const FILE: &str = "checks";
/// The time that one entry covers.
const SPAN_MS: u64 = 5 * 60 * 1000;
/// The entries of one day.
const SPANS: u64 = 24 * 12;
/// An entry's length in the file, in bytes: with all applications the file has 295 kB.
const ENTRY: usize = 16;
/// All applications' entries of the same five minutes.
const PART: usize = ENTRY * MAX_APPS;
/// The number of duration buckets. Each is 25% longer than the previous one, from 0.1 ms to over a minute.
const CLASSES: usize = 62;
const SHORTEST_US: f64 = 100.0;
const STEP: f64 = 1.25;
/// The factor from a bucket's start to its middle: the square root of the step.
const MIDDLE: f64 = 1.118;

/// The checks of one application in five minutes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct Entry {
    /// The start of the interval, in seconds since 1970.
    pub time: u64,
    /// The number of checks.
    pub checks: u16,
    /// The number of checks that passed.
    pub good: u16,
    /// The median duration in microseconds, accurate to one eighth.
    pub median_us: u32,
}

/// The check history. Cheap to clone; all clones share the same state.
#[derive(Clone, Debug)]
pub struct CheckHistory(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    file: PathBuf,
    current: Mutex<Current>,
}

#[derive(Debug, Default)]
struct Current {
    /// The index of the five-minute interval since 1970.
    span: u64,
    apps: BTreeMap<String, Tally>,
}

#[derive(Debug)]
struct Tally {
    good: u16,
    times: [u16; CLASSES],
}

impl Default for Tally {
    fn default() -> Self {
        Self { good: 0, times: [0; CLASSES] }
    }
}

impl Tally {
    fn note(&mut self, is_good: bool, took: Duration) {
        // `f64::log` would be shorter, but would keep 76 KiB of the C library in memory.
        let ends = std::iter::successors(Some(SHORTEST_US * STEP), |end| Some(end * STEP));
        let us = took.as_secs_f64() * 1e6;
        let class = ends.take(CLASSES - 1).position(|end| us < end).unwrap_or(CLASSES - 1);
        let count = &mut self.times[class];
        *count = count.saturating_add(1);
        self.good = self.good.saturating_add(is_good.into());
    }

    fn entry(&self, span: u64) -> Entry {
        let checks = self.times.iter().fold(0_u16, |sum, count| sum.saturating_add(*count));
        let mut seen = 0;
        let class = self.times.iter().position(|count| {
            seen += u32::from(*count);
            seen * 2 >= checks.into()
        });
        let median = SHORTEST_US * STEP.powi(class.unwrap_or_default() as i32) * MIDDLE;
        Entry { time: span * SPAN_MS / 1000, checks, good: self.good, median_us: median as u32 }
    }
}

impl CheckHistory {
    /// Creates a history stored in `state_dir`, without any I/O yet.
    pub fn new(state_dir: &Path) -> Self {
        Self(Arc::new(Shared { file: state_dir.join(FILE), current: Mutex::default() }))
    }

    /// Records the result of a check. Needs a tokio runtime.
    pub fn note(&self, now: Wall, app: &str, is_good: bool, took: Duration) {
        let span = now.0 / SPAN_MS;
        let mut current = self.0.current();
        if current.span != span {
            let over = std::mem::replace(&mut *current, Current { span, apps: BTreeMap::new() });
            let shared = self.0.clone();
            // If this fails, the chart has a gap. That is not worth a log line.
            tokio::task::spawn_blocking(move || shared.write(&over));
        }
        if let Some(tally) = current.apps.get_mut(app) {
            return tally.note(is_good, took);
        }
        current.apps.entry(app.to_owned()).or_default().note(is_good, took);
    }

    /// Returns the last day of these applications, oldest first. Blocks on disk I/O.
    pub fn read(&self, now: Wall, apps: &[String]) -> BTreeMap<String, Vec<Entry>> {
        let latest = now.0 / SPAN_MS;
        let mut found = self.0.read(latest, apps).unwrap_or_default();
        let current = self.0.current();
        for (app, tally) in current.apps.iter().filter(|(app, _)| apps.contains(app)) {
            found.entry(app.clone()).or_default().push(tally.entry(current.span));
        }
        found.values_mut().for_each(|entries| entries.sort_unstable_by_key(|entry| entry.time));
        found
    }
}

impl Shared {
    fn current(&self) -> MutexGuard<'_, Current> {
        self.current.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn write(&self, over: &Current) -> io::Result<()> {
        let file = OpenOptions::new().create(true).write(true).truncate(false).mode(0o600).open(&self.file)?;
        for (index, (app, tally)) in (0..).zip(over.apps.iter().take(MAX_APPS)) {
            let Entry { checks, good, median_us, .. } = tally.entry(over.span);
            let mut bytes = [0; ENTRY];
            // Good until the year 42000.
            bytes[..4].copy_from_slice(&(over.span as u32).to_le_bytes());
            bytes[4..8].copy_from_slice(&mark(app));
            bytes[8..10].copy_from_slice(&checks.to_le_bytes());
            bytes[10..12].copy_from_slice(&good.to_le_bytes());
            bytes[12..].copy_from_slice(&median_us.to_le_bytes());
            file.write_all_at(&bytes, over.span % SPANS * PART as u64 + index * ENTRY as u64)?;
        }
        Ok(())
    }

    fn read(&self, latest: u64, apps: &[String]) -> io::Result<BTreeMap<String, Vec<Entry>>> {
        let (file, mut found) = (File::open(&self.file)?, BTreeMap::<_, Vec<_>>::new());
        let marks: BTreeMap<_, _> = apps.iter().map(|app| (mark(app), app)).collect();
        let mut part = [0; PART];
        for span in 0..SPANS {
            let length = file.read_at(&mut part, span * PART as u64)?;
            for bytes in part[..length].chunks_exact(ENTRY) {
                let number = |from: usize| u32::from_le_bytes([0, 1, 2, 3].map(|at| bytes[from + at]));
                let pair = |from: usize| u16::from_le_bytes([bytes[from], bytes[from + 1]]);
                let (span, mark) = (u64::from(number(0)), [4, 5, 6, 7].map(|at| bytes[at]));
                let is_recent = span < latest && span + SPANS > latest;
                if let Some(app) = marks.get(&mark).filter(|_| is_recent) {
                    let time = span * SPAN_MS / 1000;
                    let entry = Entry { time, checks: pair(8), good: pair(10), median_us: number(12) };
                    found.entry((*app).clone()).or_default().push(entry);
                }
            }
        }
        Ok(found)
    }
}

/// The tag that identifies an application in the file.
fn mark(app: &str) -> [u8; 4] {
    let hash = digest(&SHA256, app.as_bytes());
    [0, 1, 2, 3].map(|at| hash.as_ref()[at])
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY_MS: u64 = 24 * 3600 * 1000;

    /// Simulates `ms` milliseconds starting at `from`, checking each application once a minute.
    fn live(history: &CheckHistory, from: u64, ms: u64, apps: &[String]) {
        for minute in 0..ms / 60_000 {
            for app in apps {
                let took = Duration::from_millis(if minute % 5 == 0 { 900 } else { 3 });
                history.note(Wall(from + minute * 60_000), app, minute % 5 != 0, took);
            }
        }
    }

    #[test]
    fn a_day_is_kept_in_a_file_of_fixed_size() {
        // One thread writes, in order.
        let runtime = tokio::runtime::Builder::new_current_thread().max_blocking_threads(1).build().unwrap();
        let dir = tempfile::tempdir().unwrap();
        let apps: Vec<_> = (0..MAX_APPS).map(|number| format!("app-{number}")).collect();
        let start = 20_000 * DAY_MS;
        runtime.block_on(async {
            live(&CheckHistory::new(dir.path()), start, 3 * DAY_MS, &apps);
            tokio::task::spawn_blocking(|| ()).await.unwrap();
        });
        assert!(std::fs::metadata(dir.path().join(FILE)).unwrap().len() <= 300_000);
        let (now, asked) = (Wall(start + 3 * DAY_MS), [apps[7].clone(), "other".to_owned()]);
        let found = CheckHistory::new(dir.path()).read(now, &asked);
        assert_eq!(found.keys().collect::<Vec<_>>(), [&apps[7]]);
        let entries = &found[&apps[7]];
        // The last five minutes were only in the memory of the previous process.
        assert_eq!(entries.len() as u64, SPANS - 2);
        assert!(entries.windows(2).all(|pair| pair[1].time == pair[0].time + 300));
        assert!(entries.iter().all(|entry| (entry.checks, entry.good) == (5, 4)), "{entries:?}");
        assert!(entries.iter().all(|entry| (2600..3500).contains(&entry.median_us)), "{entries:?}");
    }

    #[tokio::test]
    async fn current_interval_is_included_and_a_missing_directory_is_harmless() {
        let history = CheckHistory::new(Path::new("/nowhere"));
        let www = ["www".to_owned()];
        live(&history, DAY_MS, 12 * 60_000, &www);
        let found = history.read(Wall(DAY_MS + 12 * 60_000), &www);
        assert_eq!(found["www"].len(), 1);
        assert_eq!((found["www"][0].checks, found["www"][0].good), (2, 1));
    }
}
