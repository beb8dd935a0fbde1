//! The history of events on disk. It outlives the process, and its size is bounded.
//!
//! One task appends lines as they arrive, without syncing, so a power failure may lose the last second. There are two
//! files; when the newer one is full, it replaces the older one. Written and read by [`super`].

use std::collections::VecDeque;
use std::fs::{self, File, OpenOptions};
use std::io::{self, BufRead, BufReader, Read, Seek, SeekFrom, Take, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};

use tokio::sync::oneshot;

use super::{Reader, Wanted};

/// The content of a history without events. A zero-length file means that it was truncated.
pub(crate) const EMPTY: &str = "\n";
/// The largest size of the newer file, in bytes.
const LARGEST: u64 = 1 << 20;
/// How much is read at a time, in bytes.
const CHUNK: usize = 16 << 10;

/// The history files and their write position. Cheap to clone; all clones share the same state.
#[derive(Clone, Debug)]
pub struct History(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    current: PathBuf,
    old: PathBuf,
    kept: Mutex<Kept>,
}

#[derive(Debug, Default)]
struct Kept {
    file: Option<File>,
    size: u64,
    /// The number of this process's last event that is in the files. Later ones may still be in memory.
    last: u64,
    has_complained: bool,
}

impl History {
    /// Creates a history stored in `state_dir`, without any I/O yet.
    pub fn new(state_dir: &Path) -> Self {
        let (current, old) = (state_dir.join("history"), state_dir.join("history.old"));
        Self(Arc::new(Shared { current, old, kept: Mutex::default() }))
    }

    /// Persists all events from `reader` until the sender of `ended` is dropped.
    pub async fn keep(self, mut reader: Reader, mut ended: oneshot::Receiver<()>) {
        loop {
            let text = tokio::select! {
                text = reader.wait() => text,
                _ = &mut ended => {
                    let rest = reader.lines();
                    return self.append(&rest, reader.seen());
                }
            };
            let (history, last) = (self.clone(), reader.seen());
            // It only fails if the process ends.
            let _ = tokio::task::spawn_blocking(move || history.append(&text, last)).await;
        }
    }

    /// Appends `text` and never fails. It logs once when writes start failing, and again when they recover.
    fn append(&self, text: &str, last: u64) {
        let mut kept = self.0.kept.lock().unwrap_or_else(PoisonError::into_inner);
        let file = self.0.current.display();
        match self.0.write(&mut kept, text.as_bytes()) {
            Ok(()) => {
                kept.last = last;
                if std::mem::take(&mut kept.has_complained) {
                    tracing::info!(target: "picored::store", %file, "the history is kept again");
                }
            }
            Err(error) => {
                // The next attempt reopens the file and truncates the partial write.
                if !std::mem::replace(&mut kept.has_complained, true) {
                    let text = "`picored events --since` will miss what happens now";
                    tracing::error!(target: "picored::store", %file, %error, text, "the history cannot be kept");
                }
            }
        }
    }

    /// Returns all stored events and the number of this process's last one among them. Blocks on disk I/O.
    pub(super) fn read(&self) -> (Past, u64) {
        let kept = self.0.kept.lock().unwrap_or_else(PoisonError::into_inner);
        let open = |path: &Path| {
            let file = File::open(path).ok()?;
            // Events written after this point are read from memory.
            let size = file.metadata().ok()?.len();
            Some(BufReader::new(file.take(size)))
        };
        let files = [open(&self.0.old), open(&self.0.current)];
        (Past(files.into_iter().flatten().collect()), kept.last)
    }
}

impl Shared {
    fn write(&self, kept: &mut Kept, bytes: &[u8]) -> io::Result<()> {
        let mut file = self.opened(kept)?;
        if kept.size > 0 && kept.size + bytes.len() as u64 > LARGEST {
            fs::rename(&self.current, &self.old)?;
            drop(file);
            file = self.opened(kept)?;
        }
        file.write_all(bytes)?;
        kept.size += bytes.len() as u64;
        kept.file = Some(file);
        Ok(())
    }

    /// The newer file, taken out of `kept` or opened at the end of its last whole line.
    fn opened(&self, kept: &mut Kept) -> io::Result<File> {
        if let Some(file) = kept.file.take() {
            return Ok(file);
        }
        let mut options = OpenOptions::new();
        let mut file = options.create(true).read(true).write(true).truncate(false).mode(0o600).open(&self.current)?;
        kept.size = end_of_lines(&mut file)?;
        let cut = file.metadata()?.len() - kept.size;
        if cut > 0 {
            let text = "the end of the history was cut short or damaged, and is left out";
            tracing::warn!(target: "picored::store", file = %self.current.display(), bytes = cut, "{text}");
        }
        file.set_len(kept.size)?;
        file.seek(SeekFrom::Start(kept.size))?;
        Ok(file)
    }
}

/// Returns the end of the last complete line. Anything after it is a partial write.
fn end_of_lines(file: &mut File) -> io::Result<u64> {
    let mut end = file.seek(SeekFrom::End(0))?;
    let mut buffer = [0; 4096];
    while end > 0 {
        let from = end.saturating_sub(buffer.len() as u64);
        let part = &mut buffer[..usize::try_from(end - from).unwrap_or(0)];
        file.seek(SeekFrom::Start(from))?;
        file.read_exact(part)?;
        if let Some(last) = part.iter().rposition(|byte| *byte == b'\n') {
            return Ok(from + last as u64 + 1);
        }
        end = from;
    }
    Ok(0)
}

/// A reader's position in the files.
#[derive(Debug)]
pub(super) struct Past(VecDeque<BufReader<Take<File>>>);

impl Past {
    /// Returns the next matching lines, if any. Blocks on disk I/O.
    pub(super) fn chunk(&mut self, wanted: &Wanted) -> String {
        let (mut text, mut line) = (String::new(), Vec::new());
        while let Some(file) = self.0.front_mut().filter(|_| text.len() < CHUNK) {
            line.clear();
            match file.read_until(b'\n', &mut line) {
                Ok(read) if read > 0 => {
                    // Skip damaged lines.
                    let is_happening = |line: &&str| serde_json::from_str::<serde::de::IgnoredAny>(line).is_ok();
                    let whole = str::from_utf8(&line).ok().filter(|line| line.ends_with('\n')).filter(is_happening);
                    text.extend(whole.filter(|line| wanted.includes(line)));
                }
                _ => drop(self.0.pop_front()),
            }
        }
        text
    }
}

#[cfg(test)]
mod tests {
    use super::super::{Events, Happening, Lost, REMEMBERED};
    use super::*;
    use picored_core::cluster::app_health::AppCondition;
    use picored_core::governor::Gate;
    use picored_core::node::Notice;
    use picored_core::types::name::{AppName, NodeName};
    use picored_core::types::time::Wall;

    fn held(events: &Events, minute: u64) {
        let (app, member) = (AppName::new("www").unwrap(), NodeName::new("web1").unwrap());
        events.note(
            &Notice::Held { app, member, reason: Gate::NeverEmpty, standing: AppCondition::Unknown },
            Wall(minute * 60_000),
        );
    }

    async fn all(events: &Events, since: Option<u64>, kinds: &[&str]) -> Vec<String> {
        let kinds = kinds.iter().map(ToString::to_string).collect();
        let wanted = Wanted { follow: false, since: since.map(|minute| Wall(minute * 60_000).rfc3339()), kinds };
        let mut lines = events.lines(wanted);
        let mut times = Vec::new();
        while let Some(text) = lines.next().await {
            let time = |line: &str| match serde_json::from_str::<Lost>(line) {
                Ok(Lost { lost }) => format!("lost {lost}"),
                Err(_) => serde_json::from_str::<Happening>(line).unwrap().time[11..16].to_owned(),
            };
            times.extend(text.lines().map(time));
        }
        times
    }

    /// Simulates a process that lives until `f` returns.
    async fn process<T>(dir: &Path, f: impl AsyncFnOnce(&Events) -> T) -> T {
        let history = History::new(dir);
        let events = Events::new(Some(history.clone()));
        let (end, ended) = oneshot::channel();
        let keeping = tokio::spawn(history.keep(events.reader(), ended));
        let done = f(&events).await;
        drop(end);
        keeping.await.unwrap();
        done
    }

    #[tokio::test]
    async fn events_from_before_a_restart_are_returned_once_and_in_order() {
        let dir = tempfile::tempdir().unwrap();
        process(dir.path(), async |events| {
            held(events, 1);
            assert_eq!(all(events, Some(0), &[]).await, ["00:01"]);
            held(events, 2);
        })
        .await;
        // Simulate a line truncated by a power failure.
        OpenOptions::new().append(true).open(dir.path().join("history")).unwrap().write_all(b"{\"time\":\"2").unwrap();
        process(dir.path(), async |events| {
            assert_eq!(all(events, Some(0), &[]).await, ["00:01", "00:02"]);
            held(events, 3);
            for _ in 0..20 {
                // The result is the same whether or not the event is on disk yet.
                assert_eq!(all(events, Some(2), &["held"]).await, ["00:02", "00:03"]);
                tokio::task::yield_now().await;
            }
            assert_eq!(all(events, None, &[]).await, ["00:03"], "the memory alone");
            assert_eq!(all(events, Some(0), &["app-down"]).await, [""; 0]);
        })
        .await;
        let mode =
            std::os::unix::fs::PermissionsExt::mode(&fs::metadata(dir.path().join("history")).unwrap().permissions());
        assert_eq!(mode & 0o777, 0o600);
    }

    #[tokio::test]
    async fn files_are_bounded_and_a_missing_directory_is_harmless() {
        let dir = tempfile::tempdir().unwrap();
        let mut history = History::new(dir.path());
        let line =
            format!("{{\"time\":\"{}\",\"kind\":\"held\",\"text\":\"{}\"}}\n", Wall(0).rfc3339(), "x".repeat(400));
        let size = |name: &str| fs::metadata(dir.path().join(name)).unwrap().len();
        for number in 1..=(3 * LARGEST / line.len() as u64) {
            if number.is_multiple_of(100) {
                // The next process.
                history = History::new(dir.path());
            }
            history.append(&line, number);
            assert!(size("history") <= LARGEST);
        }
        assert!(size("history.old") <= LARGEST);
        assert!(size("history") + size("history.old") > LARGEST);
        let gone = dir.path().join("gone");
        process(&gone, async |events| {
            (0..2 * REMEMBERED as u64).for_each(|minute| held(events, minute));
            assert_eq!(all(events, Some(0), &[]).await[0], format!("lost {REMEMBERED}"));
        })
        .await;
    }
}
