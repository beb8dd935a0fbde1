//! The state directory: the state that a node needs after a crash.
//!
//! It holds the highest generation used, the members' addresses and what they published, maintenance and holds, the
//! cluster-wide values, the node's own key, the journal (retries, dead letters, handler data), the cache of compiled handlers, and
//! `picored.lock` with the components it names. Only one daemon can use it at a time. Every file is replaced atomically
//! (write to a temporary file, sync, rename), so a reader sees either the old or the new version. The daemon opens the
//! directory before it sends any packet; `picored check` only reads. Nothing here makes decisions about the cluster.
//!
//! A daemon starts even if the disk is full, broken or read-only, or a file is missing or damaged, and logs what was
//! lost. The first start creates every file, so a missing file means data loss.

mod components;
mod damage;
pub(crate) mod files;
mod generation;
mod inventory;
mod key;
mod members;
mod orders;
mod recordings;
mod restart;
mod rollouts;
mod space;
mod writer;

use std::fs::{self, DirBuilder, File, OpenOptions, TryLockError};
use std::io::{self, Read, Write};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};

use picored_core::config::Handler;
use rustix::fs::{Access, AtFlags, CWD, accessat};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::storage::journal::{self, Journal, JournalError, Values};
use crate::telemetry::events::history;

use self::files::StateFile;
use self::inventory::{Inventory, Moment};
pub use self::orders::Terms;
pub use self::recordings::Recordings;
use self::writer::Writer;
pub use components::Components;
pub use generation::GENERATIONS_AHEAD;
pub use key::{KeyError, cluster_keys, create_key_file, encode_key, new_key, read_key};
pub use rollouts::SignedFiles;

/// The maximum size of one of these files, in bytes.
const FILE_LIMIT: u64 = 4096;
/// The file of events that `picored events --since` reads.
const HISTORY: &str = "history";

/// Why the state directory cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum StateError {
    /// The path exists but is not a directory.
    #[error("state_dir {} is not a directory: move it away, or name another state_dir", .0.display())]
    NotADirectory(PathBuf),
    /// It belongs to another user, who could change what the daemon runs.
    #[error(
        "state_dir {} belongs to user id {owner}, this is {own}: run it as that user, `sudo -u '#{owner}' picored ...`, \
         or name another state_dir", .path.display()
    )]
    Foreign {
        /// The directory.
        path: PathBuf,
        /// The owner's user ID.
        owner: u32,
        /// This process's user.
        own: u32,
    },
    /// Other users could have planted machine code in the handler cache, which a later `chmod` would not undo.
    #[error(
        "other users can write to state_dir {} (mode {mode:04o}) and could plant code there: look at what is in it, \
         then `chmod 700` it", .path.display()
    )]
    WritableByOthers {
        /// The directory.
        path: PathBuf,
        /// Its permission bits.
        mode: u32,
    },
    /// Another daemon uses it.
    #[error(
        "state_dir {} is in use by another picored{}: stop that one, or give this server a state_dir of its own",
        .path.display(), .pid.map(|pid| format!(" (process {pid})")).unwrap_or_default()
    )]
    InUse {
        /// The directory.
        path: PathBuf,
        /// The other daemon's process ID, if it could be read.
        pid: Option<u32>,
    },
    /// A generation that cannot be stored.
    #[error("generation {0} is impossibly high: the clock or the state of a server is wrong")]
    GenerationTooHigh(u64),
    /// The journal cannot be used.
    #[error(transparent)]
    Journal(#[from] JournalError),
    /// An I/O error.
    #[error("cannot {action} {}: {error}", .path.display())]
    Io {
        /// The operation that failed.
        action: &'static str,
        /// The path it failed on.
        path: PathBuf,
        /// The underlying error.
        error: io::Error,
    },
}

/// Adds to the system's error what failed, and on which path.
fn failed(action: &'static str, path: &Path) -> impl FnOnce(io::Error) -> StateError {
    move |error| StateError::Io { action, path: path.to_owned(), error }
}

/// An open state directory. No other process can open it until this value is dropped or the process ends.
#[derive(Debug)]
pub struct StateDir {
    path: PathBuf,
    cache: PathBuf,
    uploads: PathBuf,
    node_key: [u8; 32],
    /// Writes the files that change while the daemon runs.
    writer: Writer,
    /// Hold the lock. The system releases it when the process ends, however it ends.
    _locks: Vec<Lock>,
}

impl StateDir {
    /// Opens and locks the directory, creating it (0700) if it is missing.
    ///
    /// If other users can read it, that permission is removed (`chmod 700`). The secrets in it also have their own
    /// modes.
    ///
    /// # Errors
    /// If other users can write to it, if another user owns it or another daemon uses it, or if this user may not
    /// create it. Any other failure is logged, and the node starts without the directory.
    pub fn open(path: &Path) -> Result<Self, StateError> {
        let is_there = make(path)?;
        if is_there && judge(path)? & 0o777 != 0o700 {
            let closed = fs::set_permissions(path, PermissionsExt::from_mode(0o700));
            if let Err(error) = closed.map_err(failed("chmod 700 state_dir", path)) {
                tracing::warn!(target: "picored::store", %error, "other users of this machine may look into the state_dir");
            }
        }
        let locks = lock(path)?;
        let (cache, uploads, pid) = (path.join("cache"), path.join("uploads"), path.join("lock"));
        // Lets a second daemon report which process holds the lock.
        let signed = fs::write(&pid, format!("{}\n", std::process::id())).map_err(failed("write", &pid));
        let made = make_folder(&cache).map_err(failed("make the directory", &cache));
        let emptied = make_empty(&uploads).map_err(failed("empty", &uploads));
        // A missing directory has already been reported.
        if let Err(error) = signed.and(made).and(emptied)
            && is_there
        {
            // A full disk must not keep a healthy server out of the cluster.
            let text = "make room, or repair the disk; the server starts anyway";
            tracing::error!(target: "picored::store", %error, text, "the state_dir takes nothing");
        }
        let (mut inventory, is_known) = Inventory::open(path);
        // This must happen before the key's permissions are corrected.
        let node_key = key::node_key(path, &cache, is_known);
        for StateFile { name, is_optional, .. } in files::ALL.into_iter().filter(|file| file.name != key::NODE_KEY) {
            match damage::unusable(&path.join(name)) {
                // Its pins must not be forgotten: see `retain_components`.
                Some(_) if name == components::LOCK => {}
                Some(reason) => damage::give_up(path, name, &reason),
                None if is_optional && !inventory.has(name) => {}
                None if is_known => {
                    if let Some(reason) = lost(path, name) {
                        damage::report(path, name, reason, None);
                        inventory.forget(name);
                    }
                }
                None => {}
            }
        }
        make_files(path, &mut inventory);
        let writer = Writer::new(path.to_owned(), inventory);
        Ok(Self { path: path.to_owned(), cache, uploads, node_key, writer, _locks: locks })
    }

    /// Whether [`Self::open`] would work, apart from the lock. Changes nothing.
    pub fn check(path: &Path) -> Result<(), StateError> {
        let writable = |dir: &Path| {
            accessat(CWD, dir, Access::WRITE_OK | Access::EXEC_OK, AtFlags::EACCESS)
                .map_err(|error| failed("write to the directory", dir)(error.into()))
        };
        if fs::symlink_metadata(path).is_ok() {
            judge(path)?;
            return writable(path);
        }
        // The directory does not exist yet, so its nearest existing ancestor must be writable.
        let above = path.ancestors().skip(1).find(|above| above.exists());
        match above {
            Some(dir) if !dir.as_os_str().is_empty() && !dir.is_dir() => Err(StateError::NotADirectory(dir.to_owned())),
            Some(dir) if !dir.as_os_str().is_empty() => writable(dir),
            _ => writable(Path::new(".")),
        }
    }

    /// The directory's path.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// A directory (0700) for compiled handlers. If it is lost, they are compiled again.
    pub fn cache_dir(&self) -> &Path {
        &self.cache
    }

    /// A directory (0700) for components that are being sent to this process. Empty when it starts.
    pub fn uploads_dir(&self) -> &Path {
        &self.uploads
    }

    /// Removes the pins of all other handlers. Call this at startup, before any handler is loaded.
    pub fn retain_components(&self, handlers: &[Handler]) -> io::Result<()> {
        components::retain(&self.path, handlers)
    }

    /// Waits for all pending writes and returns whether they succeeded. Failures are logged.
    pub fn written(&self) -> impl Future<Output = bool> + Send + use<> {
        self.writer.written()
    }

    /// Reads what [`Self::write_json`] has written. A missing or damaged file gives the default.
    pub(crate) fn read_json<T: DeserializeOwned + Default>(&self, file: &StateFile) -> T {
        let found = self.read_kept(file, |text| serde_json::from_str(text).ok());
        found.map(|(value, _)| value).unwrap_or_default()
    }

    /// Replaces a file. The write happens in the background and needs a tokio runtime: see [`Self::written`].
    pub(crate) fn write_json(&self, file: &StateFile, value: &impl Serialize) {
        self.writer.write(file.name, serde_json::to_string(value).expect("plain data has a JSON form"));
    }

    /// Reads a file that the writer wrote, along with when it was written. Returns `None` if the file is missing or
    /// unreadable. Damage is logged.
    fn read_kept<T>(&self, file: &StateFile, parse: impl FnOnce(&str) -> Option<T>) -> Option<(T, Option<Moment>)> {
        let StateFile { name, limit, .. } = *file;
        let bytes = match read_at_most(&self.path.join(name), limit) {
            Ok(bytes) => bytes,
            // It was reported when the directory was opened.
            Err(error) if error.kind() == io::ErrorKind::NotFound => return None,
            Err(error) => {
                damage::give_up(&self.path, name, &error.to_string());
                return None;
            }
        };
        let Some(value) = std::str::from_utf8(&bytes).ok().and_then(parse) else {
            damage::give_up(&self.path, name, "it is damaged");
            return None;
        };
        let written = self.writer.find(name, &bytes);
        if written.is_none() && bytes.is_empty() {
            damage::report(&self.path, name, "it is empty", None);
            self.writer.adopt(name, &bytes);
        } else if written.is_none() {
            let (file, text) = (self.path.join(name), "what it still has counts; some of its entries may be gone");
            tracing::error!(
                target: "picored::store", file = %file.display(), text, "a file of the state_dir was cut short or changed"
            );
            self.writer.adopt(name, &bytes);
        }
        Some((value, written.flatten()))
    }

    /// Opens the journal and returns its contents: retries, dead letters and handler data.
    ///
    /// # Errors
    /// If a newer picored wrote it or it cannot be read. The file is left unchanged.
    pub fn journal(&self) -> Result<(Journal, Values), StateError> {
        Ok(Journal::open(&self.path.join("journal"), &self.node_key)?)
    }

    /// This node's own key, made on first use and never shared. It authenticates the files that the node writes for
    /// itself. It is kept outside [`Self::cache_dir`], so write access to the cache is not enough to forge code.
    pub fn node_key(&self) -> [u8; 32] {
        self.node_key
    }
}

/// Splits a text into lines if it ends with a newline. Otherwise its last digits may be missing.
fn whole_lines(text: &str) -> Option<std::str::Lines<'_>> {
    (text.is_empty() || text.ends_with('\n')).then(|| text.lines())
}

/// Creates the directory if it is missing, and returns whether it now exists. Disk failures are logged.
fn make(path: &Path) -> Result<bool, StateError> {
    let Err(error) = DirBuilder::new().recursive(true).mode(0o700).create(path) else { return Ok(true) };
    match error.kind() {
        io::ErrorKind::AlreadyExists | io::ErrorKind::NotADirectory => Err(StateError::NotADirectory(path.to_owned())),
        io::ErrorKind::PermissionDenied => Err(failed("make the state_dir", path)(error)),
        _ => {
            let error = failed("make the state_dir", path)(error);
            let text = "the server starts anyway, but keeps nothing for its next start: make room, or repair the disk";
            tracing::error!(target: "picored::store", %error, text, "there is no state_dir");
            Ok(false)
        }
    }
}

/// Creates the missing files. Any disk failure has already been logged.
fn make_files(dir: &Path, inventory: &mut Inventory) {
    for StateFile { name, initial, .. } in files::ALL {
        let Some(text) = initial else { continue };
        let path = dir.join(name);
        if !path.exists() {
            inventory.note(name, text.as_bytes());
            let _ = replace(dir, name, text.as_bytes());
        } else if !inventory.has(name)
            && let Ok(bytes) = fs::read(&path)
        {
            // A picored that had no inventory wrote it.
            inventory.adopt(name, &bytes);
        }
    }
    for (name, text) in [("journal", journal::EMPTY), (HISTORY, history::EMPTY), (components::LOCK, "{}\n")] {
        if lost(dir, name).is_some() {
            let _ = replace(dir, name, text.as_bytes());
        }
    }
}

/// Returns why the file's content was lost, if it was. Other files may validly be empty, or their readers report the
/// loss.
fn lost(dir: &Path, name: &str) -> Option<&'static str> {
    match fs::metadata(dir.join(name)) {
        Ok(found) if name == HISTORY && found.len() == 0 => Some("it is empty"),
        Ok(_) => None,
        Err(_) => Some("it is missing"),
    }
}

/// The directory's permission bits, or why it cannot be trusted.
fn judge(path: &Path) -> Result<u32, StateError> {
    let found = fs::metadata(path).map_err(failed("look at state_dir", path))?;
    if !found.is_dir() {
        return Err(StateError::NotADirectory(path.to_owned()));
    }
    let own = rustix::process::geteuid().as_raw();
    if found.uid() != own {
        return Err(StateError::Foreign { path: path.to_owned(), owner: found.uid(), own });
    }
    let mode = found.mode() & 0o7777;
    if mode & 0o022 != 0 {
        return Err(StateError::WritableByOthers { path: path.to_owned(), mode });
    }
    Ok(mode)
}

/// A locked file.
#[derive(Debug)]
struct Lock(File);

impl Drop for Lock {
    /// Closing is not enough: a child process shares the lock between its fork and its exec.
    fn drop(&mut self) {
        let _ = self.0.unlock();
    }
}

/// Locks both the directory itself, which cannot be damaged, and the file `lock`, which names the process and is the
/// one that earlier versions of picored check. On a file system without locking, the daemon starts without locks.
fn lock(dir: &Path) -> Result<Vec<Lock>, StateError> {
    let path = dir.join("lock");
    let open = || OpenOptions::new().read(true).write(true).create(true).truncate(false).mode(0o600).open(&path);
    let file = open().or_else(|error| match error.kind() {
        // An existing file can still be locked.
        io::ErrorKind::ReadOnlyFilesystem => File::open(&path),
        _ => damage::put_aside(&path).and_then(|_| open()),
    });
    let mut locks = Vec::new();
    for file in [File::open(dir), file].into_iter().flatten() {
        if let Err(TryLockError::WouldBlock) = file.try_lock() {
            let text = read_at_most(&path, FILE_LIMIT).ok().and_then(|bytes| String::from_utf8(bytes).ok());
            return Err(StateError::InUse {
                path: dir.to_owned(),
                pid: text.and_then(|text| text.trim().parse().ok()),
            });
        }
        locks.push(Lock(file));
    }
    Ok(locks)
}

/// Creates a directory (0700) for disposable files, removing anything else of that name.
fn make_folder(dir: &Path) -> io::Result<()> {
    let make = || DirBuilder::new().recursive(true).mode(0o700).create(dir);
    make().or_else(|error| match error.kind() {
        io::ErrorKind::AlreadyExists | io::ErrorKind::NotADirectory => damage::remove(dir).and_then(|()| make()),
        _ => Err(error),
    })
}

/// Creates such a directory, or removes the files that an earlier start left in it.
fn make_empty(dir: &Path) -> io::Result<()> {
    make_folder(dir)?;
    fs::read_dir(dir)?.try_for_each(|entry| damage::remove(&entry?.path()))
}

fn read_at_most(path: &Path, limit: u64) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    File::open(path)?.take(limit).read_to_end(&mut bytes)?;
    Ok(bytes)
}

/// Atomically and durably replaces `dir/name` (0600) with `bytes`.
pub(super) fn replace(dir: &Path, name: &str, bytes: &[u8]) -> io::Result<()> {
    let beside = dir.join(format!("{name}.new"));
    // A temporary file left by a crash may have a different mode.
    match fs::remove_file(&beside) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
        _ => {}
    }
    let mut file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(&beside)?;
    let written = file.write_all(bytes).and_then(|()| file.sync_all());
    written.and_then(|()| fs::rename(&beside, dir.join(name))).inspect_err(|_| {
        // On a full disk, the partial file would waste space.
        let _ = fs::remove_file(&beside);
    })?;
    File::open(dir)?.sync_all()
}

#[cfg(test)]
mod tests;
