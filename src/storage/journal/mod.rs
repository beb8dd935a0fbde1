//! The journal: a small key-value store that survives restarts.
//!
//! A write returns a receipt immediately. A background thread does the I/O and batches the writes that arrive meanwhile
//! into one sync. Values are written atomically. A full, slow or broken disk is logged and delays no caller: failed
//! writes are retried with the next batch. The daemon reads the journal once at startup. The driver writes deliveries
//! and the handler host writes handler data; each defines its own keys and values.
//!
//! The file is append-only, with an HMAC for each entry. An embedded database would cost half a megabyte of memory.

mod file;

use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use tokio::sync::oneshot;

use self::file::Log;
pub use self::file::{Changes, Values, decode, encode};

/// The content of an empty journal.
pub const EMPTY: &str = "picored journal 1\n";
/// The longest wait for the disk; after that, callers continue without the receipt.
const TIMEOUT: Duration = Duration::from_secs(5);
/// Failed writes are logged at most this often.
const COMPLAIN_EVERY: Duration = Duration::from_secs(60);

/// Why a journal cannot be used. Its file is left as it is.
#[derive(Debug, thiserror::Error)]
pub enum JournalError {
    /// A newer picored wrote it.
    #[error(
        "{} has version {found}, and this picored knows versions up to {known}: run the newer picored again, or move the \
         file away to start without its data", .path.display()
    )]
    Newer {
        /// The file.
        path: PathBuf,
        /// Its version.
        found: u32,
        /// The newest version that this picored knows.
        known: u32,
    },
    /// An I/O error.
    #[error("cannot use {}: {error}", .path.display())]
    Io {
        /// The file.
        path: PathBuf,
        /// The system's error.
        error: io::Error,
    },
}

/// A handle to the journal. It is cheap to clone, and all clones use the same journal.
#[derive(Clone, Debug)]
pub struct Journal(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    queue: Mutex<Queue>,
    /// The writing thread locks it, so only threads that may block wait for it.
    log: Mutex<Log>,
}

#[derive(Debug, Default)]
struct Queue {
    /// The values to write. A newer value of a key replaces one that was not written yet.
    changes: Changes,
    receipts: Vec<oneshot::Sender<()>>,
    is_writing: bool,
    complained: Option<Instant>,
}

/// Resolves when the value is on disk, the write has failed, or it takes too long.
#[derive(Debug)]
pub struct Receipt(oneshot::Receiver<()>);

impl Receipt {
    /// Waits for the disk. Failed writes are logged once for all callers.
    pub async fn wait(self) {
        if tokio::time::timeout(TIMEOUT, self.0).await.is_err() {
            tracing::warn!(target: "picored::store", "the disk needs more than {TIMEOUT:?} for a write; continuing without it");
        }
    }
}

impl Journal {
    /// Opens the journal at `path`, and returns its values. The file is only created with the first value. An
    /// incomplete end is cut off. Damaged records are skipped, with a message in the log and a copy beside the file.
    /// `key` authenticates the records, so that the data of a handler can never pass for a record, wherever a write was
    /// cut off.
    pub fn open(path: &Path, key: &[u8; 32]) -> Result<(Self, Values), JournalError> {
        let (log, values) = Log::open(path, key)?;
        let (queue, log) = (Mutex::default(), Mutex::new(log));
        Ok((Self(Arc::new(Shared { queue, log })), values))
    }

    /// Stores `value` under `key`, or deletes the key. Needs a tokio runtime.
    pub fn write(&self, key: String, value: Option<Vec<u8>>) -> Receipt {
        let (sender, receiver) = oneshot::channel();
        let mut queue = self.0.queue();
        queue.changes.insert(key, value);
        queue.receipts.push(sender);
        if !std::mem::replace(&mut queue.is_writing, true) {
            let shared = self.0.clone();
            tokio::task::spawn_blocking(move || shared.write_all());
        }
        Receipt(receiver)
    }
}

impl Shared {
    fn queue(&self) -> MutexGuard<'_, Queue> {
        self.queue.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Writes until nothing is left to write.
    fn write_all(&self) {
        let mut log = self.log.lock().unwrap_or_else(PoisonError::into_inner);
        loop {
            let mut queue = self.queue();
            if queue.receipts.is_empty() {
                queue.is_writing = false;
                return;
            }
            let (changes, receipts) = (std::mem::take(&mut queue.changes), std::mem::take(&mut queue.receipts));
            drop(queue);
            let written = log.write(&changes);
            let mut queue = self.queue();
            match written {
                Ok(()) => {
                    if queue.complained.take().is_some() {
                        tracing::info!(target: "picored::store", file = %log.path().display(), "the journal can be written again");
                    }
                }
                Err(error) => {
                    // Retry them with the next batch, keeping at most one change per key.
                    for (key, value) in changes {
                        queue.changes.entry(key).or_insert(value);
                    }
                    if queue.complained.is_none_or(|at| at.elapsed() >= COMPLAIN_EVERY) {
                        queue.complained = Some(Instant::now());
                        let text = "retries, dead letters and what handlers keep would be lost with this process: make \
                                    room, or see to the disk. Handlers run on";
                        tracing::error!(target: "picored::store", file = %log.path().display(), %error, text, "cannot write the journal");
                    }
                }
            }
            drop(queue);
            for receipt in receipts {
                // The caller may have stopped waiting.
                let _ = receipt.send(());
            }
        }
    }
}

#[cfg(test)]
mod tests;
