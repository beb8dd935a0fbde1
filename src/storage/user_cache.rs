//! The user's cache directory, in which the command line keeps compiled handlers and the list of trusted projects.
//!
//! Its content is run as machine code, so it is used only if no other user can change it or any directory above it. That
//! also keeps `sudo -E` from reading or writing in the calling user's home. Every problem means "no cache", never an error.

use std::ffi::OsString;
use std::fs::{self, DirBuilder};
use std::io;
use std::os::unix::fs::{DirBuilderExt, MetadataExt};
use std::path::{Path, PathBuf};

use rustix::fs::{Access, FlockOperation, access, flock};
use rustix::process::{getegid, geteuid};

use super::state_dir::{KeyError, create_key_file, new_key, read_key};

/// A private directory, and the key that authenticates its entries.
pub(crate) struct UserCache {
    /// The directory for compiled code.
    pub(crate) code_dir: PathBuf,
    pub(crate) key: [u8; 32],
}

impl UserCache {
    /// Opens `$XDG_CACHE_HOME/picored` or `~/.cache/picored`, and creates it if necessary.
    pub(crate) fn open() -> io::Result<Self> {
        let base = base(|name| std::env::var_os(name)).ok_or_else(|| io::Error::other("HOME is not set"))?;
        Self::open_at(&base.join("picored"))
    }

    /// The directory that says which projects the user has created or built.
    pub(crate) fn projects_dir(&self) -> PathBuf {
        self.code_dir.with_file_name("projects")
    }

    fn open_at(path: &Path) -> io::Result<Self> {
        // Check before creating anything, so that root leaves nothing in another user's home.
        let existing = path.ancestors().find(|path| path.exists()).unwrap_or(path);
        check_trusted(existing)?;
        check_trusted(&existing.canonicalize()?)?;
        DirBuilder::new().recursive(true).mode(0o700).create(path)?;
        // Another user may have been faster, in a directory such as /tmp.
        let path = path.canonicalize()?;
        check_trusted(&path)?;
        let found = fs::metadata(&path)?;
        if found.uid() != geteuid().as_raw() || found.mode() & 0o077 != 0 {
            return Err(io::Error::other(format!("{} is not private to this user", path.display())));
        }
        Ok(Self { key: key(&path)?, code_dir: path.join("code") })
    }
}

/// The base directory by the XDG rules, which ignore empty and relative values.
fn base(variable: impl Fn(&str) -> Option<OsString>) -> Option<PathBuf> {
    let absolute = |name| variable(name).map(PathBuf::from).filter(|path| path.is_absolute());
    absolute("XDG_CACHE_HOME").or_else(|| Some(absolute("HOME")?.join(".cache")))
}

/// Fails if another user could replace `path` or a directory above it.
fn check_trusted(path: &Path) -> io::Result<()> {
    for part in path.ancestors() {
        let found = fs::symlink_metadata(part)?;
        let is_own = [0, geteuid().as_raw()].contains(&found.uid());
        // With a group for each user, umask 002 is common and harmless.
        let foreign_writers = if found.gid() == getegid().as_raw() { 0o002 } else { 0o022 };
        let is_sticky = found.mode() & 0o1000 != 0;
        if !is_own || (found.is_dir() && found.mode() & foreign_writers != 0 && !is_sticky) {
            return Err(io::Error::other(format!("another user can change {}", part.display())));
        }
    }
    Ok(())
}

/// The key in `directory`. A missing or damaged key is replaced, which invalidates all entries.
fn key(directory: &Path) -> io::Result<[u8; 32]> {
    let path = directory.join("key");
    if let Ok(key) = read_key(&path) {
        return Ok(key);
    }
    access(directory, Access::WRITE_OK)?;
    // Concurrent commands must agree on one key, or they would discard each other's entries.
    let lock = fs::File::open(directory)?;
    flock(&lock, FlockOperation::LockExclusive)?;
    match read_key(&path) {
        Ok(key) => return Ok(key),
        Err(KeyError::Read { error, .. }) if error.kind() == io::ErrorKind::NotFound => {}
        Err(_) => fs::remove_file(&path)?,
    }
    let key = new_key();
    create_key_file(&path, &key).map(|()| key)
}

#[cfg(test)]
mod tests {
    use std::fs::Permissions;
    use std::os::unix::fs::{PermissionsExt, chown, symlink};

    use super::*;

    #[test]
    fn base_directory_follows_the_xdg_rules() {
        for (xdg, home, expected) in [
            ("/x", "/h", Some("/x")),
            ("", "/h", Some("/h/.cache")),
            ("relative", "/h", Some("/h/.cache")),
            ("", "", None),
        ] {
            let found = base(|name| Some(if name == "HOME" { home } else { xdg }.into()));
            assert_eq!(found.as_deref(), expected.map(Path::new), "{xdg:?} {home:?}");
        }
    }

    #[test]
    fn concurrent_commands_agree_on_the_key_and_a_damaged_key_is_replaced() {
        let home = tempfile::tempdir().unwrap();
        let path = home.path().join(".cache/picored");
        let open = || UserCache::open_at(&path).unwrap().key;
        let keys = std::thread::scope(|scope| [(); 8].map(|()| scope.spawn(open)).map(|it| it.join().unwrap()));
        assert_eq!(keys, [keys[0]; 8]);
        let mode = |path: &Path| fs::metadata(path).unwrap().mode() & 0o777;
        assert_eq!((mode(&path), mode(&path.join("key"))), (0o700, 0o600));

        fs::write(path.join("key"), "").unwrap();
        let new = open();
        assert!(new != keys[0] && new == open());
    }

    #[test]
    fn directory_that_another_user_can_change_is_not_touched() {
        let root = tempfile::tempdir().unwrap();
        let (home, link) = (root.path().join("home"), root.path().join("link"));
        fs::create_dir(&home).unwrap();
        symlink(&home, &link).unwrap();
        let is_refused = || [&home, &link].iter().all(|it| UserCache::open_at(&it.join(".cache/picored")).is_err());

        fs::set_permissions(&home, Permissions::from_mode(0o777)).unwrap();
        assert!(is_refused());
        // The situation under `sudo -E`, which only root can set up.
        if geteuid().is_root() {
            fs::set_permissions(&home, Permissions::from_mode(0o700)).unwrap();
            chown(&home, Some(1000), None).unwrap();
            assert!(is_refused());
        }
        assert_eq!(fs::read_dir(&home).unwrap().count(), 0);
    }
}
