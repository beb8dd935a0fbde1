//! `picored.lock` and the components that it names: what each handler may run, and copies of these components.
//!
//! The lock file is one JSON file for all handlers, meant for people and programs to read. It is replaced atomically
//! after the components it names are on disk, so after a crash either the old or the new version applies. Only the
//! driver writes it, from a single thread. This module does not decide what may be pinned.

use std::collections::BTreeMap;
use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io::{self, Read};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::SystemTime;

use picored_core::config::Handler;
use picored_core::permissions::lock::{Locked, needs_pin};
use picored_core::types::digest::Digest;
use picored_core::types::name::HandlerName;

use crate::sys::hash::sha256;

/// The lock's name.
pub(super) const LOCK: &str = "picored.lock";
/// The maximum size of the lock file. A handler usually takes a few hundred bytes.
const LOCK_LIMIT: usize = 8 << 20;
/// The directory of the copies, with a subdirectory per handler.
const FOLDER: &str = "handlers";

/// The entries, by the handlers' names.
type Lock = BTreeMap<String, Locked>;

/// One handler's lock entry and component copies.
#[derive(Clone, Debug)]
pub struct Components {
    state_dir: PathBuf,
    handler: HandlerName,
}

impl Components {
    /// Returns a handle for `handler` in this state directory, without any I/O.
    pub fn new(state_dir: PathBuf, handler: HandlerName) -> Self {
        Self { state_dir, handler }
    }

    fn folder(&self) -> PathBuf {
        self.state_dir.join(FOLDER).join(self.handler.as_str())
    }

    /// The path of this component's copy, whether or not it exists.
    pub fn path(&self, component: &Digest) -> PathBuf {
        self.folder().join(format!("{component}.wasm"))
    }

    /// The handler's entry in the lock.
    ///
    /// # Errors
    /// If the lock file exists but is unreadable or invalid.
    pub fn locked(&self) -> io::Result<Option<Locked>> {
        Ok(read(&self.state_dir)?.remove(self.handler.as_str()))
    }

    /// Writes the handler's entry atomically and durably. An empty entry is removed.
    ///
    /// # Errors
    /// If the pinned component has no copy, or on an I/O error. The old entry then remains.
    pub fn lock(&self, mut locked: Locked) -> io::Result<()> {
        // Without its copy a component can be neither approved nor rolled back to.
        for place in [&mut locked.before, &mut locked.held] {
            place.take_if(|pin| !self.path(&pin.sha256).is_file());
        }
        if locked.earlier_pin().is_some_and(|pin| !self.path(&pin.sha256).is_file()) {
            locked.earlier = None;
        }
        if let Some(pin) = locked.pinned.as_ref().filter(|pin| !self.path(&pin.sha256).is_file()) {
            return Err(io::Error::new(io::ErrorKind::NotFound, format!("the copy of {} is gone", pin.sha256.short())));
        }
        if let Some(pin) = &locked.pinned {
            // Touch the copy, because `newest` takes the newest one to be the running one. This has no effect on a
            // read-only disk.
            let _ = File::open(self.path(&pin.sha256)).and_then(|copy| copy.set_modified(SystemTime::now()));
        }
        let mut lock = read(&self.state_dir)?;
        let new = Some(locked).filter(|locked| !locked.is_empty());
        if lock.get(self.handler.as_str()) == new.as_ref() {
            return Ok(());
        }
        match new {
            Some(locked) => drop(lock.insert(self.handler.to_string(), locked)),
            None => drop(lock.remove(self.handler.as_str())),
        }
        write(&self.state_dir, &lock)
    }

    /// Forgets the handler: its entry and its copies.
    pub fn forget(&self) -> io::Result<()> {
        self.lock(Locked::default())?;
        tidy(&self.folder(), None);
        Ok(())
    }

    /// Removes the copies that the lock does not name.
    pub fn tidy(&self) {
        // If the lock is unreadable, there is no way to know which copies it names.
        if let Ok(locked) = self.locked() {
            tidy(&self.folder(), locked.as_ref());
        }
    }

    /// Determines the most recently pinned copy without using the lock.
    pub fn newest(&self) -> Option<Digest> {
        let copies = fs::read_dir(self.folder()).ok()?.flatten().filter_map(|entry| {
            let digest = entry.file_name().to_str()?.strip_suffix(".wasm")?.parse::<Digest>().ok()?;
            Some((entry.metadata().ok()?.modified().ok()?, digest))
        });
        copies.max_by_key(|(modified, _)| *modified).map(|(_, digest)| digest)
    }

    /// Copies at most `at_most` bytes of the file `from` to the disk. The lock does not name the copy yet.
    pub fn keep(&self, from: &Path, at_most: u64) -> io::Result<Digest> {
        self.keep_bytes(File::open(from)?.take(at_most))
    }

    /// Like [`Self::keep`], for a component that is not in a file.
    pub fn keep_bytes(&self, from: impl Read) -> io::Result<Digest> {
        static DRAFTS: AtomicU64 = AtomicU64::new(0);
        let folder = self.folder();
        DirBuilder::new().recursive(true).mode(0o700).create(&folder)?;
        let draft = folder.join(format!("draft-{}", DRAFTS.fetch_add(1, Ordering::Relaxed)));
        let kept = copy(from, &draft).and_then(|digest| {
            fs::rename(&draft, self.path(&digest))?;
            // The directory may be new as well.
            for folder in [&folder, &self.state_dir.join(FOLDER)] {
                File::open(folder)?.sync_all()?;
            }
            Ok(digest)
        });
        if kept.is_err() {
            // If this fails, the next start removes the file.
            let _ = fs::remove_file(&draft);
        }
        kept
    }
}

/// Copies and hashes.
fn copy(from: impl Read, to: &Path) -> io::Result<Digest> {
    // A draft left by a crash is overwritten.
    let copy = OpenOptions::new().write(true).create(true).truncate(true).mode(0o600).open(to)?;
    let digest = sha256(from, &copy)?;
    copy.sync_all()?;
    Ok(digest)
}

/// Removes all other handlers from the lock, and then all copies that it no longer names.
pub(super) fn retain(state_dir: &Path, handlers: &[Handler]) -> io::Result<()> {
    let mut lock = match read(state_dir) {
        Ok(lock) => lock,
        // Keep the copies, because one of them is the version that was running.
        Err(error) => return replace_damaged(state_dir, handlers, error),
    };
    let count = lock.len();
    lock.retain(|name, _| handlers.iter().any(|handler| handler.name.as_str() == name));
    if lock.len() < count {
        write(state_dir, &lock)?;
    }
    let Ok(folders) = fs::read_dir(state_dir.join(FOLDER)) else { return Ok(()) };
    for folder in folders.flatten() {
        tidy(&folder.path(), folder.file_name().to_str().and_then(|name| lock.get(name)));
        // This removes the directory only if it is empty.
        let _ = fs::remove_dir(folder.path());
    }
    Ok(())
}

/// Moves an unreadable lock aside and writes a new one, under which built-in handlers run and every other component
/// waits for an operator's approval.
fn replace_damaged(state_dir: &Path, handlers: &[Handler], damage: io::Error) -> io::Result<()> {
    let Ok(copy) = super::damage::put_aside(&state_dir.join(LOCK)) else { return Err(damage) };
    let lost = |handler: &Handler| (handler.name.to_string(), Locked { is_lost: true, ..Locked::new(handler) });
    let lock: Lock = handlers.iter().filter(|handler| needs_pin(handler)).map(lost).collect();
    // Without a new lock, the next start would pin whatever it finds.
    write(state_dir, &lock).inspect_err(|_| _ = fs::rename(&copy, state_dir.join(LOCK)))?;
    let waiting: Vec<_> = lock.keys().map(String::as_str).collect();
    tracing::error!(
        target: "picored::store", error = %damage, copy = %copy.display(), waiting = waiting.join(", "),
        "picored.lock is damaged: builtin handlers run as the program brings them, the others wait for `picored handler \
         approve`; see `picored handler list`"
    );
    Ok(())
}

/// Removes all copies that `lock` does not name. What cannot be removed now is removed later.
fn tidy(folder: &Path, locked: Option<&Locked>) {
    let Ok(entries) = fs::read_dir(folder) else { return };
    let kept = locked.into_iter().flat_map(Locked::components);
    let kept: Vec<_> = kept.map(|pin| format!("{}.wasm", pin.sha256)).collect();
    for entry in entries.flatten().filter(|entry| !kept.iter().any(|name| entry.file_name() == name.as_str())) {
        let _ = fs::remove_file(entry.path());
    }
}

fn read(state_dir: &Path) -> io::Result<Lock> {
    let path = state_dir.join(LOCK);
    let mut bytes = Vec::new();
    match File::open(&path) {
        Ok(file) => file.take(LOCK_LIMIT as u64 + 1).read_to_end(&mut bytes)?,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Lock::new()),
        Err(error) => return Err(error),
    };
    serde_json::from_slice(&bytes)
        .map_err(|error| io::Error::new(io::ErrorKind::InvalidData, format!("{} is damaged ({error})", path.display())))
}

fn write(state_dir: &Path, lock: &Lock) -> io::Result<()> {
    let mut text = serde_json::to_vec_pretty(lock)?;
    text.push(b'\n');
    if text.len() > LOCK_LIMIT {
        let reason = format!("{LOCK} would be larger than {} MiB: some handler asks for too much", LOCK_LIMIT >> 20);
        return Err(io::Error::new(io::ErrorKind::FileTooLarge, reason));
    }
    super::replace(state_dir, LOCK, &text)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use picored_core::config::Config;
    use picored_core::permissions::lock::{Consent, Pin};

    use super::*;

    fn handlers(names: &[&str]) -> Vec<Handler> {
        let head = "[node]\nname = \"n\"\nbind = \"127.0.0.1:7946\"\n[cluster]\nname = \"c\"\n";
        let handler = |name: &&str| format!("[[handler]]\nname = \"{name}\"\nsource = \"file:/{name}.wasm\"\n");
        Config::parse(&(head.to_owned() + &names.iter().map(handler).collect::<String>())).unwrap().handlers
    }

    fn components(dir: &Path, handler: &Handler) -> Components {
        Components::new(dir.to_owned(), handler.name.clone())
    }

    /// Stores a component with this content and returns its pin.
    fn keep(components: &Components, text: &str) -> Pin {
        let from = components.state_dir.join("sent");
        fs::write(&from, text).unwrap();
        let (name, version, imports, asks) = (text.to_owned(), "1.0.0".to_owned(), BTreeSet::new(), BTreeSet::new());
        let sha256 = components.keep(&from, 1 << 20).unwrap();
        Pin {
            sha256,
            name,
            version,
            reference: Some("oci://a/b:1".into()),
            signer: None,
            imports,
            asks,
            records_incidents: true,
            grants: Default::default(),
            enforced: None,
            is_failover: false,
        }
    }

    fn kept(dir: &Path) -> usize {
        let folders = fs::read_dir(dir.join(FOLDER)).unwrap().flatten();
        folders.map(|folder| fs::read_dir(folder.path()).unwrap().count()).sum()
    }

    #[test]
    fn only_components_named_in_the_lock_are_kept() {
        let dir = tempfile::tempdir().unwrap();
        let handlers = handlers(&["a", "b"]);
        let [a, b] = [&handlers[0], &handlers[1]].map(|handler| components(dir.path(), handler));
        assert_eq!(a.locked().unwrap(), None);
        let (mut locked, other) = (Locked::new(&handlers[0]), Locked::new(&handlers[1]));
        for text in ["one", "two", "three"] {
            let pin = keep(&a, text);
            assert_eq!(fs::read_to_string(a.path(&pin.sha256)).unwrap(), text);
            locked.offer(pin, Consent::Full, None);
            a.lock(locked.clone()).unwrap();
            a.tidy();
        }
        b.lock(Locked { held: Some(keep(&b, "held")), ..other }).unwrap();
        assert_eq!(a.locked().unwrap(), Some(locked.clone()));
        assert_eq!(kept(dir.path()), 3, "two that a names and one of b");

        // The file is also human-readable.
        let text = fs::read_to_string(dir.path().join(LOCK)).unwrap();
        assert!(text.starts_with("{\n  \"a\": {\n    \"source\": \"file:/a.wasm\",\n"), "{text}");

        retain(dir.path(), &handlers[..1]).unwrap();
        assert_eq!((a.locked().unwrap(), b.locked().unwrap()), (Some(locked), None));
        assert_eq!(kept(dir.path()), 2);
        a.lock(Locked::new(&handlers[0])).unwrap();
        assert_eq!(fs::read_to_string(dir.path().join(LOCK)).unwrap(), "{}\n");
    }

    #[test]
    fn lock_never_names_a_component_without_a_copy() {
        let dir = tempfile::tempdir().unwrap();
        let handler = &handlers(&["a"])[0];
        let a = components(dir.path(), handler);
        let pin = keep(&a, "one");
        a.tidy();
        let locked = Locked { pinned: Some(pin), ..Locked::new(handler) };
        assert!(a.lock(locked).unwrap_err().to_string().contains("is gone"));
        assert_eq!(a.locked().unwrap(), None);
        assert_eq!(a.keep(Path::new("/nowhere"), 1).unwrap_err().kind(), io::ErrorKind::NotFound);
        assert_eq!(kept(dir.path()), 0);
    }

    #[test]
    fn with_a_damaged_lock_components_wait_and_their_copies_stay() {
        let dir = tempfile::tempdir().unwrap();
        let handlers = handlers(&["a"]);
        let a = components(dir.path(), &handlers[0]);
        let locked = Locked { pinned: Some(keep(&a, "one")), ..Locked::new(&handlers[0]) };
        keep(&a, "later");
        a.lock(locked.clone()).unwrap();
        let (path, digest) = (dir.path().join(LOCK), locked.pinned.as_ref().unwrap().sha256.to_string());
        let text = fs::read_to_string(&path).unwrap();
        for damage in ["", "[]", &text[..text.len() / 2], &text.replace(&digest, "../../etc/passwd")] {
            fs::write(&path, damage).unwrap();
            let error = a.locked().unwrap_err().to_string();
            assert!(error.contains("picored.lock is damaged"), "{error}");
            assert!(a.lock(locked.clone()).is_err());
            a.tidy();
            assert_eq!((fs::read_to_string(&path).unwrap().as_str(), kept(dir.path())), (damage, 2));
            // The next start succeeds, but the component needs approval.
            retain(dir.path(), &handlers).unwrap();
            assert_eq!(fs::read_to_string(dir.path().join("picored.lock.damaged")).unwrap(), damage);
            assert_eq!(a.locked().unwrap(), Some(Locked { is_lost: true, ..Locked::new(&handlers[0]) }));
            assert_eq!(a.newest(), locked.pinned.as_ref().map(|pin| pin.sha256), "not what waited beside it");
        }
    }
}
