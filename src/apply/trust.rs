//! Refuses paths that an untrusted user could write or replace.
//!
//! A path is walked from the root, one descriptor at a time, and the kernel follows no symlink: the walk follows those
//! that root or this process's user own. Once every step has passed, only trusted users can change where the path
//! leads, so it is safe to use by name as well. Called for the config and its drop-ins, the lock directory, commands
//! and the directories of managed files.

use std::ffi::{OsStr, OsString};
use std::os::fd::OwnedFd;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

use rustix::fs::{CWD, FileType, Mode, OFlags, Stat, fstat, getxattr, openat, readlinkat};
use rustix::io::Errno;
use rustix::process::geteuid;

use super::{Error, account};
use crate::sys::accounts::User;
use crate::sys::shell::shell_word;
use crate::sys::xattrs::ACL;

/// The kernel's own limit for one path.
const MAX_SYMLINKS: usize = 40;
/// The write permissions of the group and of all other users. An ACL that grants more shows in the group's bit.
pub(super) const WRITABLE_BY_OTHERS: u32 = 0o022;
const WRITABLE_BY_GROUP: u32 = 0o020;
const STICKY: u32 = 0o1000;

/// The users that may control a path: root, this process's user, and the user that the path is used as.
#[derive(Clone, Copy, Debug)]
pub(super) struct Trust {
    own: u32,
    user: u32,
    /// A group that only that user is in.
    group: Option<u32>,
    /// Whether the path is the directory of a managed file, which a service may need to write to.
    is_managed: bool,
}

/// One step of a walk.
struct Entry {
    fd: OwnedFd,
    stat: Stat,
    /// The path without symlinks, for messages.
    path: PathBuf,
}

impl Trust {
    pub(super) fn own() -> Self {
        Self::with(0)
    }

    pub(super) fn with(uid: u32) -> Self {
        Self { own: geteuid().as_raw(), user: uid, group: None, is_managed: false }
    }

    /// For the directory of a managed file that has this `user`.
    pub(super) fn managed(user: Option<&User>) -> Self {
        let group = user.filter(|user| account::sole_member(user.gid).as_ref() == Some(user)).map(|user| user.gid);
        Self { group, is_managed: true, ..Self::with(user.map_or(0, |user| user.uid)) }
    }

    pub(super) fn includes(self, uid: u32) -> bool {
        [0, self.own, self.user].contains(&uid)
    }

    /// Verifies that `path` leads to a regular file that only trusted users can write or replace.
    pub(super) fn verify_file(self, path: &Path) -> Result<(), Error> {
        let entry = self.walk(path)?;
        match entry.file_type() {
            FileType::RegularFile => Ok(()),
            _ => Err(Error::denied(format!("{} is not a regular file: correct the path", entry.path.display()))),
        }
    }

    /// Opens a directory in which only trusted users can create files.
    pub(super) fn open_directory(self, path: &Path) -> Result<OwnedFd, Error> {
        let entry = self.walk(path)?;
        if self.is_writable_by_others(&entry) {
            let shown = entry.path.display();
            return Err(Error::denied(format!("other users can create files in {shown}: use a subdirectory of it")));
        }
        let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::CLOEXEC;
        openat(&entry.fd, ".", flags, Mode::empty()).map_err(|error| Error::io("open the directory", path, error))
    }

    fn walk(self, path: &Path) -> Result<Entry, Error> {
        let path = std::path::absolute(path).map_err(|error| Error::io("resolve", path, error))?;
        // The next component is last. A component `/` restarts the walk at the root.
        let mut pending: Vec<OsString> = path.iter().rev().map(Into::into).collect();
        let mut current: Option<Entry> = None;
        let mut followed = 0;
        while let Some(name) = pending.pop() {
            let entry = Entry::open(current.as_ref(), &name)?;
            let is_symlink = entry.file_type() == FileType::Symlink;
            // Another user can plant a hard link to one of root's symlinks in a sticky directory.
            let may_be_planted =
                entry.stat.st_nlink > 1 && current.as_ref().is_some_and(|it| self.is_writable_by_others(it));
            let is_foreign = self.is_managed && ![0, self.own].contains(&entry.stat.st_uid);
            if is_symlink && (may_be_planted || is_foreign) {
                return Err(symlink_refused(&entry.path));
            }
            self.verify(&entry)?;
            if !is_symlink {
                current = Some(entry);
                continue;
            }
            followed += 1;
            let target = if followed > MAX_SYMLINKS { Err(Errno::LOOP) } else { readlinkat(&entry.fd, "", Vec::new()) };
            let target = target.map_err(|error| Error::io("follow", &entry.path, error))?;
            pending.extend(Path::new(OsStr::from_bytes(target.as_bytes())).iter().rev().map(Into::into));
        }
        Ok(current.expect("an absolute path starts with the root"))
    }

    fn verify(self, entry: &Entry) -> Result<(), Error> {
        let (path, owner, mode) = (entry.path.display(), entry.stat.st_uid, entry.stat.st_mode);
        if !self.includes(owner) {
            let remedy = match self.is_managed {
                true => service_remedy(account::user_with_id(owner)),
                false => format!("run `chown -h root {}`, or use another path", shell_word(&entry.path)),
            };
            return Err(Error::denied(format!("{path} belongs to user id {owner}, who could change it: {remedy}")));
        }
        let is_protected = match entry.file_type() {
            // The permissions of a symlink mean nothing.
            FileType::Symlink => true,
            // In a sticky directory only the owner can replace an entry, and the next step verifies that owner.
            FileType::Directory if mode & STICKY != 0 => true,
            _ => !self.is_writable_by_others(entry),
        };
        if is_protected {
            return Ok(());
        }
        let mut error = writable_refused(&entry.path, mode);
        if self.is_managed {
            let user = account::sole_member(entry.stat.st_gid).filter(|_| is_writable_by_group_only(entry));
            error.reason += &format!(" unless a service needs to write there; if so, {}", service_remedy(user));
        }
        Err(error)
    }

    fn is_writable_by_others(self, entry: &Entry) -> bool {
        let is_trusted_group = self.group == Some(entry.stat.st_gid) && is_writable_by_group_only(entry);
        entry.stat.st_mode & WRITABLE_BY_OTHERS != 0 && !is_trusted_group
    }
}

/// With an ACL, the group's bit also stands for the users that the ACL names.
fn is_writable_by_group_only(entry: &Entry) -> bool {
    entry.stat.st_mode & WRITABLE_BY_OTHERS == WRITABLE_BY_GROUP
        && matches!(getxattr(&entry.path, ACL, &mut [0_u8; 0]), Err(Errno::NODATA | Errno::OPNOTSUPP))
}

/// What to do about a directory that a service's `user` controls. Taking it away could break the service.
fn service_remedy(user: Option<User>) -> String {
    const ELSEWHERE: &str = "put the file into a directory of root's, and have the service include it from there";
    match user {
        Some(User { name, .. }) => format!("set user = \"{name}\" in the file's section, or {ELSEWHERE}"),
        None => ELSEWHERE.to_owned(),
    }
}

impl Entry {
    fn open(parent: Option<&Self>, name: &OsStr) -> Result<Self, Error> {
        let mut path = parent.map(|parent| parent.path.clone()).unwrap_or_default();
        if name == ".." {
            path.pop();
        } else {
            path.push(name);
        }
        let flags = OFlags::PATH | OFlags::NOFOLLOW | OFlags::CLOEXEC;
        let opened = match parent {
            Some(parent) => openat(&parent.fd, name, flags, Mode::empty()),
            None => openat(CWD, name, flags, Mode::empty()),
        };
        match opened.and_then(|fd| Ok((fstat(&fd)?, fd))) {
            Ok((stat, fd)) => Ok(Self { fd, stat, path }),
            Err(Errno::NOENT) => {
                Err(Error::failed(format!("{} does not exist: create it, or correct the path", path.display())))
            }
            Err(error) => Err(Error::io("open", &path, error)),
        }
    }

    fn file_type(&self) -> FileType {
        FileType::from_raw_mode(self.stat.st_mode)
    }
}

pub(super) fn symlink_refused(path: &Path) -> Error {
    Error::denied(format!("{} is a symlink: put the path that it points to into the config", path.display()))
}

pub(super) fn writable_refused(path: &Path, mode: u32) -> Error {
    let word = shell_word(path);
    let path = path.display();
    let mode = mode & 0o7777;
    Error::denied(format!("other users can write to {path} (mode {mode:04o}): run `chmod go-w {word}`"))
}
