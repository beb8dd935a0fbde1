//! The on-disk cache of compiled code: one file per component and engine configuration, authenticated with the node's
//! key.
//!
//! The compiler's output comes first so that it can be mapped directly, followed by a fixed-size trailer. When an entry
//! is first opened, it is read in full and its MAC is verified. After that the daemon maps the same open file and verifies it
//! again only if its metadata changed. This protects against corruption, truncation and files copied from elsewhere,
//! but not against an attacker who can write as the daemon's user. Entries are written to a temporary file and renamed.
//!
//! The cache only saves time and memory. Code that cannot be written stays in memory, an entry that cannot be mapped is
//! copied, and an entry that cannot be read or verified is compiled again.

use std::fs::{self, DirBuilder, File, OpenOptions, Permissions};
use std::io::{self, Seek};
use std::os::fd::AsRawFd;
use std::os::unix::fs::{DirBuilderExt, FileExt, MetadataExt, OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};

use data_encoding::HEXLOWER;
use ring::{digest, hmac};
use rustix::fs::{MemfdFlags, memfd_create};
use wasmparser::Encoding;
use wasmtime::component::Component;
use wasmtime::{Engine, Module};

use crate::handler::limits::compiler;
use crate::sys::file_stamp::Stamp;
use crate::sys::replace::{DRAFT_PREFIX, replace};

const MAGIC: &[u8; 16] = b"picored code 1\n\0";
const MAC_BYTES: usize = 32;
/// Magic, component, settings, length of the code, MAC.
const TRAILER_BYTES: usize = MAGIC.len() + 32 + 32 + 8 + MAC_BYTES;
/// The maximum number of entries; the newest are kept. Older versions of handlers count too.
const MAX_ENTRIES: usize = 64;
/// The maximum total size of the entries. CPython takes 31 MB.
const MAX_BYTES: u64 = 1 << 30;

/// Mapped machine code.
pub(crate) enum Compiled {
    Component(Component),
    /// A program for WASI preview 1.
    Module(Module),
}

/// The daemon's private cache directory.
pub(crate) struct Cache {
    directory: PathBuf,
    key: hmac::Key,
    settings: [u8; 32],
}

/// Why a file is not a valid cache entry.
#[derive(Debug, thiserror::Error)]
enum InvalidEntry {
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error("it is cut short")]
    Short,
    #[error("it is not a cache entry")]
    Foreign,
    #[error("it belongs to another component or another version of picored")]
    Other,
    #[error("its MAC is wrong: it was altered, or written with another server's key")]
    Mac,
}

impl Cache {
    /// Opens the directory, creating it if necessary, and restricts it to the daemon's user (0700). If the directory is
    /// unusable, code is kept only in memory.
    pub(crate) fn open(directory: &Path, node_key: &[u8; 32], settings: [u8; 32]) -> Self {
        let created = DirBuilder::new().recursive(true).mode(0o700).create(directory);
        let restricted = created.and_then(|()| {
            // On a read-only file system, chmod fails even if the mode would not change.
            match fs::metadata(directory)?.permissions().mode() & 0o7777 {
                0o700 => Ok(()),
                _ => fs::set_permissions(directory, Permissions::from_mode(0o700)),
            }
        });
        if let Err(error) = restricted {
            let (directory, text) = (directory.display(), "handlers are compiled again at each start");
            tracing::warn!(target: "picored::handler::cache", %directory, %error, text, "the cache of compiled handlers cannot be used");
        }
        let key = hmac::Key::new(hmac::HMAC_SHA256, node_key);
        Self { directory: directory.to_owned(), key, settings }
    }

    /// Returns the entry for `component` after reading and verifying all of it. An invalid entry is removed.
    pub(crate) fn find(&self, component: &[u8; 32]) -> Option<Entry> {
        let path = self.path(component);
        // Without O_NONBLOCK, opening a FIFO would block until it has a writer.
        let flags = libc::O_NOFOLLOW | libc::O_NONBLOCK;
        let file = match OpenOptions::new().read(true).custom_flags(flags).open(&path) {
            Ok(file) => file,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return None,
            Err(error) => {
                self.discard(&path, &InvalidEntry::Io(error));
                return None;
            }
        };
        match self.verify(&file, component) {
            Ok(stamp) => Some(Entry::new(file, *component, stamp)),
            Err(invalid) => {
                self.discard(&path, &invalid);
                None
            }
        }
    }

    /// Removes the entry of `component`, which turned out to be unusable.
    pub(crate) fn remove(&self, component: &[u8; 32], why: &str) {
        self.discard(&self.path(component), &why);
    }

    /// Creates an in-memory file to fill with code and then pass to [`keep`](Self::keep).
    pub(crate) fn draft() -> io::Result<File> {
        Ok(memfd_create("picored code", MemfdFlags::CLOEXEC)?.into())
    }

    /// Appends the MAC to the code and stores it as the component's entry. Reads all of the code and blocks on disk
    /// I/O. The entries of the components `in_use` are never evicted to make room.
    pub(crate) fn keep(&self, component: &[u8; 32], code: File, in_use: &[[u8; 32]]) -> io::Result<Entry> {
        let length = code.metadata()?.len();
        let mut trailer = self.trailer(component, length);
        let mac_input = self.mac_input(&code, length, &trailer)?;
        trailer.extend(hmac::sign(&self.key, &mac_input).as_ref());
        code.write_all_at(&trailer, length)?;
        self.evict(in_use);
        let file = self.write(component, &code).unwrap_or_else(|error| {
            let directory = self.directory.display();
            tracing::warn!(target: "picored::handler::cache", %directory, %error, "a handler's code cannot be kept: it stays in memory, and is compiled again at the next start");
            code
        });
        let stamp = Stamp::of(&file.metadata()?);
        Ok(Entry::new(file, *component, stamp))
    }

    /// Writes `bytes` to a file without a name, which nothing else can change and which vanishes when it is closed.
    pub(crate) fn unlinked_copy(&self, bytes: &[u8]) -> io::Result<File> {
        let file = tempfile::tempfile_in(&self.directory)?;
        file.write_all_at(bytes, 0)?;
        Ok(file)
    }

    /// Writes a copy of `code` to disk atomically and opens it.
    fn write(&self, component: &[u8; 32], mut code: &File) -> io::Result<File> {
        let path = self.path(component);
        code.rewind()?;
        replace(&path, 0o600, |file| io::copy(&mut code, file).map(drop))?;
        File::open(&path)
    }

    fn path(&self, component: &[u8; 32]) -> PathBuf {
        self.directory.join(format!("{}-{}.code", HEXLOWER.encode(component), HEXLOWER.encode(&self.settings[..8])))
    }

    fn discard(&self, path: &Path, why: &dyn std::fmt::Display) {
        tracing::warn!(target: "picored::handler::cache", file = %path.display(), "handler cache entry discarded: {why}");
        if let Err(error) = fs::remove_file(path) {
            tracing::warn!(target: "picored::handler::cache", file = %path.display(), "cannot remove it: {error}");
        }
    }

    /// Removes the oldest entries beyond [`MAX_ENTRIES`] and [`MAX_BYTES`], and temporary files left by a killed
    /// daemon. Entries in use count as the newest, and always stay.
    fn evict(&self, in_use: &[[u8; 32]]) {
        let in_use: Vec<_> = in_use.iter().map(|component| self.path(component)).collect();
        let Ok(listing) = fs::read_dir(&self.directory) else { return };
        let mut entries = Vec::new();
        for item in listing.flatten() {
            let Ok(metadata) = item.metadata() else { continue };
            let Ok(modified) = metadata.modified() else { continue };
            let is_draft = item.file_name().to_string_lossy().starts_with(DRAFT_PREFIX);
            if !is_draft {
                entries.push((in_use.contains(&item.path()), modified, metadata.len(), item.path()));
            } else if modified.elapsed().is_ok_and(|age| age > compiler::WALL) {
                _ = fs::remove_file(item.path());
            }
        }
        entries.sort();
        let mut bytes = 0;
        for (number, (is_in_use, _, length, path)) in entries.iter().rev().enumerate() {
            bytes += length;
            if !is_in_use && (number >= MAX_ENTRIES - 1 || bytes > MAX_BYTES) {
                _ = fs::remove_file(path);
            }
        }
    }

    fn trailer(&self, component: &[u8; 32], length: u64) -> Vec<u8> {
        [&MAGIC[..], component, &self.settings, &length.to_le_bytes()].concat()
    }

    /// Returns the input of the MAC: the code's digest followed by the trailer.
    fn mac_input(&self, file: &File, length: u64, trailer: &[u8]) -> io::Result<Vec<u8>> {
        let mut context = digest::Context::new(&digest::SHA256);
        let mut chunk = vec![0; 64 << 10];
        let mut at = 0;
        while at < length {
            let want = chunk.len().min(usize::try_from(length - at).unwrap_or(usize::MAX));
            file.read_exact_at(&mut chunk[..want], at)?;
            context.update(&chunk[..want]);
            at += want as u64;
        }
        Ok([context.finish().as_ref(), trailer].concat())
    }

    fn verify(&self, file: &File, component: &[u8; 32]) -> Result<Stamp, InvalidEntry> {
        let found = file.metadata()?;
        if !found.is_file() {
            return Err(InvalidEntry::Foreign);
        }
        let stamp = Stamp::of(&found);
        let length = found.size().checked_sub(TRAILER_BYTES as u64).ok_or(InvalidEntry::Short)?;
        let mut found = [0; TRAILER_BYTES];
        file.read_exact_at(&mut found, length)?;
        let (found, mac) = found.split_at(TRAILER_BYTES - MAC_BYTES);
        if !found.starts_with(MAGIC) {
            return Err(if file_is_code(file) { InvalidEntry::Short } else { InvalidEntry::Foreign });
        }
        let trailer = self.trailer(component, length);
        if found != trailer {
            return Err(InvalidEntry::Other);
        }
        let mac_input = self.mac_input(file, length, &trailer)?;
        hmac::verify(&self.key, &mac_input, mac).map_err(|_| InvalidEntry::Mac)?;
        // Reject the file if it changed while it was being read.
        if Stamp::of(&file.metadata()?) == stamp { Ok(stamp) } else { Err(InvalidEntry::Mac) }
    }
}

/// Whether the file starts like an entry, that is, with the ELF magic.
fn file_is_code(file: &File) -> bool {
    let mut head = [0; 4];
    file.read_exact_at(&mut head, 0).is_ok() && head == *b"\x7fELF"
}

/// An authenticated entry, held open.
pub(crate) struct Entry {
    file: File,
    component: [u8; 32],
    stamp: Stamp,
    /// The number at the end of the compiler's output.
    pub(crate) instance_bytes: usize,
}

impl Entry {
    fn new(file: File, component: [u8; 32], stamp: Stamp) -> Self {
        let read = || {
            let mut number = [0; size_of::<u64>()];
            let at = file.metadata().ok()?.len().checked_sub((TRAILER_BYTES + number.len()) as u64)?;
            file.read_exact_at(&mut number, at).ok()?;
            usize::try_from(u64::from_le_bytes(number)).ok()
        };
        // A file that is too short or unreadable cannot be mapped either.
        Self { instance_bytes: read().unwrap_or_default(), file, component, stamp }
    }

    /// Whether the file may have changed since its last verification.
    pub(crate) fn has_changed(&self) -> bool {
        !self.file.metadata().is_ok_and(|found| Stamp::of(&found) == self.stamp)
    }

    /// Maps the code, verifying the file again if it changed since the last verification.
    pub(crate) fn map(&mut self, cache: &Cache, engine: &Engine, encoding: Encoding) -> Result<Compiled, String> {
        if self.has_changed() {
            self.stamp = cache.verify(&self.file, &self.component).map_err(|invalid| invalid.to_string())?;
        }
        // Map the file that is open, even if its path now names another. wasmtime has no way to take it directly.
        let path = format!("/proc/self/fd/{}", self.file.as_raw_fd());
        // SAFETY: the file's MAC, made with the node's key, proves that this node's compiler wrote it for an engine
        // with these settings. Only the daemon's user can write to the directory, and the daemon only renames and
        // removes whole entries there.
        #[allow(unsafe_code)]
        let mapped = unsafe {
            match encoding {
                Encoding::Component => Component::deserialize_file(engine, path).map(Compiled::Component),
                Encoding::Module => Module::deserialize_file(engine, path).map(Compiled::Module),
            }
        };
        mapped.or_else(|_| self.copy(engine, encoding)).map_err(|error| format!("{error:#}"))
    }

    /// Loads the verified code into anonymous memory. This also works where a `noexec` mount or a security module
    /// forbids executing the file.
    fn copy(&self, engine: &Engine, encoding: Encoding) -> wasmtime::Result<Compiled> {
        let mut code = vec![0; usize::try_from(self.file.metadata()?.len())?];
        self.file.read_exact_at(&mut code, 0)?;
        if self.has_changed() {
            return Err(InvalidEntry::Mac.into());
        }
        // SAFETY: as in `map`, and the file has not changed between its verification and the end of the read.
        #[allow(unsafe_code)]
        unsafe {
            match encoding {
                Encoding::Component => Component::deserialize(engine, code).map(Compiled::Component),
                Encoding::Module => Module::deserialize(engine, code).map(Compiled::Module),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::SystemTime;

    use super::*;

    #[test]
    fn eviction_spares_entries_in_use() {
        let directory = tempfile::tempdir().unwrap();
        let cache = Cache::open(directory.path(), &[1; 32], [2; 32]);
        let (engine, unused) = ([0xee; 32], [0xdd; 32]);
        for component in [engine, unused] {
            File::create(cache.path(&component)).unwrap().set_modified(SystemTime::UNIX_EPOCH).unwrap();
        }
        for number in 0..MAX_ENTRIES {
            File::create(cache.path(&[number as u8; 32])).unwrap();
        }
        cache.keep(&[0xcc; 32], Cache::draft().unwrap(), &[engine]).unwrap();
        assert!(cache.path(&engine).exists() && !cache.path(&unused).exists());
        assert_eq!(fs::read_dir(directory.path()).unwrap().count(), MAX_ENTRIES);
    }
}
