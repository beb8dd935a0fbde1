//! Reads and atomically replaces files in a directory that only trusted users can write.
//!
//! Every operation is relative to the directory's descriptor, and every change is durable when it returns. If the file
//! has a `user`, that user can change the directory at any moment, so every operation has only that user's rights. Called
//! by `file`, under its lock.

use std::fs::{File, Permissions};
use std::io::{self, Read, Write};
use std::os::fd::OwnedFd;
use std::os::unix::fs::{MetadataExt, PermissionsExt, fchown};
use std::path::{Path, PathBuf};

use rustix::fs::{self, Access, AtFlags, FileType, Mode, OFlags};
use rustix::io::Errno;

use super::Error;
use super::account::{Credentials, with_credentials};
use super::trust::{self, Trust};
use crate::sys::accounts::User;
use crate::sys::xattrs::Xattrs;

/// The maximum size of an existing file, in bytes. The part outside a block can be large, as in a hosts file that blocks
/// advertisers.
const MAX_EXISTING_LEN: i64 = 64 << 20;
const SETGID: u32 = 0o2000;

/// One version of a file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Version {
    pub(super) bytes: Vec<u8>,
    /// `None` leaves the owner to the system, as for any new file.
    pub(super) uid: Option<u32>,
    /// `None` leaves the group to the system.
    pub(super) gid: Option<u32>,
    pub(super) mode: u32,
    xattrs: Xattrs,
}

impl Version {
    /// A file that only its owner can read.
    pub(super) fn private(bytes: Vec<u8>) -> Self {
        Self { bytes, mode: 0o600, ..Self::default() }
    }

    /// Whether the group's permissions or the ACL let a user with these IDs write. `gid` is the file's group.
    pub(super) fn lets_write(&self, gid: u32, user: u32, groups: &[u32]) -> bool {
        const NAMED_USER: u8 = 0x02;
        const NAMED_GROUP: u8 = 0x08;
        let acl = self.xattrs.acl().and_then(|value| value.get(4..));
        // After the version, each entry has a tag, the permissions and an ID, in little-endian order.
        let mut entries = acl.unwrap_or_default().as_chunks::<8>().0.iter();
        let is_named = entries.any(|&[tag, _, permissions, _, id @ ..]| {
            let id = u32::from_le_bytes(id);
            permissions & 0o2 != 0
                && ((tag == NAMED_USER && id == user) || (tag == NAMED_GROUP && groups.contains(&id)))
        });
        self.mode & 0o020 != 0 && (groups.contains(&gid) || is_named)
    }
}

impl Default for Version {
    fn default() -> Self {
        Self { bytes: Vec::new(), uid: None, gid: None, mode: 0o644, xattrs: Xattrs::default() }
    }
}

/// An open directory.
#[derive(Debug)]
pub(super) struct Directory {
    fd: OwnedFd,
    path: PathBuf,
    /// The IDs of the file's `user`, if that is not this process's.
    credentials: Option<Credentials>,
}

impl Directory {
    pub(super) fn open(path: &Path, user: Option<&User>) -> Result<Self, Error> {
        let (trust, credentials) = (Trust::managed(user), user.map(Credentials::of).transpose()?.flatten());
        let fd = with_credentials(credentials.as_ref(), || trust.open_directory(path))?;
        Ok(Self { fd, path: path.to_owned(), credentials })
    }

    /// Verifies that `name` could be written, without writing.
    pub(super) fn verify_writable(&self, name: &str) -> Result<(), Error> {
        match self.as_user(|| Ok(fs::accessat(&self.fd, ".", Access::WRITE_OK, AtFlags::EACCESS)))? {
            Err(error @ (Errno::ACCESS | Errno::ROFS)) => Err(self.write_error(name, error.into())),
            _ => Ok(()),
        }
    }

    /// The group that a new file gets from the directory, if any.
    pub(super) fn inherited_gid(&self) -> Option<u32> {
        fs::fstat(&self.fd).ok().filter(|stat| stat.st_mode & SETGID != 0).map(|stat| stat.st_gid)
    }

    /// Whether the file's `user`, if it has one, can give a new file this group.
    pub(super) fn allows_gid(&self, gid: u32) -> bool {
        self.credentials.as_ref().is_none_or(|user| user.has_group(gid)) || self.inherited_gid() == Some(gid)
    }

    /// Reads a regular file. Returns `None` if the name does not exist.
    pub(super) fn read(&self, name: &str) -> Result<Option<Version>, Error> {
        let path = self.path.join(name);
        let failed = |error: io::Error| Error::io("read", &path, error);
        self.as_user(|| {
            // Opening a device could have an effect.
            match fs::statat(&self.fd, name, AtFlags::SYMLINK_NOFOLLOW) {
                Err(Errno::NOENT) => return Ok(None),
                stat => verify_regular(&path, &stat.map_err(|error| failed(error.into()))?)?,
            }
            // The name may have been replaced meanwhile.
            let file = self.open_file(name, OFlags::RDONLY).map_err(failed)?;
            let stat = fs::fstat(&file).map_err(|error| failed(error.into()))?;
            verify_regular(&path, &stat)?;
            let mut bytes = Vec::new();
            (&file).take(MAX_EXISTING_LEN.unsigned_abs()).read_to_end(&mut bytes).map_err(failed)?;
            let (uid, gid) = (Some(stat.st_uid), Some(stat.st_gid));
            Ok(Some(Version { bytes, uid, gid, mode: stat.st_mode & 0o777, xattrs: Xattrs::of(&file) }))
        })
    }

    /// Replaces `name` with `version`, by way of the file `temporary`.
    pub(super) fn replace(&self, name: &str, temporary: &str, version: &Version) -> Result<(), Error> {
        let replace = || -> io::Result<()> {
            let mut file = self.open_file(temporary, OFlags::WRONLY | OFlags::CREATE | OFlags::EXCL)?;
            file.write_all(&version.bytes)?;
            set_attributes(&file, version)?;
            file.sync_all()?;
            match fs::renameat(&self.fd, temporary, &self.fd, name) {
                Err(Errno::BUSY) => self.overwrite(name, version),
                renamed => Ok(renamed.and_then(|()| fs::fsync(&self.fd))?),
            }
        };
        self.discard(temporary);
        let replaced = self.as_user(|| Ok(replace()));
        self.discard(temporary);
        replaced?.map_err(|error| self.write_error(name, error))
    }

    /// Writes in place to a mount point, such as a container's `/etc/hosts`, which cannot be renamed over.
    fn overwrite(&self, name: &str, version: &Version) -> io::Result<()> {
        let mut file = self.open_file(name, OFlags::WRONLY)?;
        // With this padding, the file ends in empty lines until it is truncated, and never in a piece of the old text.
        let mut padded = version.bytes.clone();
        padded.resize(padded.len().max(file.metadata()?.len() as usize), b'\n');
        file.write_all(&padded)?;
        file.set_len(version.bytes.len() as u64)?;
        set_attributes(&file, version)?;
        file.sync_all()
    }

    /// Gives the file `name` the second name `link`.
    pub(super) fn link(&self, name: &str, link: &str) -> Result<(), Error> {
        self.as_user(|| {
            let linked = fs::linkat(&self.fd, name, &self.fd, link, AtFlags::empty());
            linked.and_then(|()| fs::fsync(&self.fd)).map_err(|error| Error::io("link", &self.path.join(name), error))
        })
    }

    /// Removes `name` if it exists.
    pub(super) fn remove(&self, name: &str) -> Result<(), Error> {
        self.as_user(|| match fs::unlinkat(&self.fd, name, AtFlags::empty()).and_then(|()| fs::fsync(&self.fd)) {
            Ok(()) | Err(Errno::NOENT) => Ok(()),
            Err(error) => Err(Error::io("remove", &self.path.join(name), error)),
        })
    }

    /// Removes a temporary file. A failure is harmless, because the next write reports it.
    pub(super) fn discard(&self, temporary: &str) {
        let _ = self.as_user(|| Ok(fs::unlinkat(&self.fd, temporary, AtFlags::empty())));
    }

    fn as_user<T: Send>(&self, work: impl FnOnce() -> Result<T, Error> + Send) -> Result<T, Error> {
        with_credentials(self.credentials.as_ref(), work)
    }

    /// Never blocks, even if `name` has become a FIFO.
    fn open_file(&self, name: &str, flags: OFlags) -> io::Result<File> {
        let flags = flags | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::NOCTTY | OFlags::CLOEXEC;
        Ok(fs::openat(&self.fd, name, flags, Mode::RUSR | Mode::WUSR)?.into())
    }

    fn write_error(&self, name: &str, error: io::Error) -> Error {
        let own = rustix::process::geteuid();
        let is_denied = error.kind() == io::ErrorKind::PermissionDenied;
        let mut error = Error::io("write", &self.path.join(name), error);
        if is_denied && self.credentials.is_some() {
            error.reason += "; `user` is only for a directory that this user can write, so remove it from the section";
        } else if is_denied && !own.is_root() {
            error.reason += &format!(
                "; give {} and the file to user id {}, or run picored under systemd with picored-apply.socket",
                self.path.display(),
                own.as_raw()
            );
        }
        error
    }
}

fn verify_regular(path: &Path, stat: &fs::Stat) -> Result<(), Error> {
    let refused = |problem: &str| Err(Error::denied(format!("{} {problem}: use another path", path.display())));
    match FileType::from_raw_mode(stat.st_mode) {
        FileType::RegularFile if stat.st_size <= MAX_EXISTING_LEN => Ok(()),
        FileType::RegularFile => refused(&format!("is larger than {} MiB", MAX_EXISTING_LEN >> 20)),
        FileType::Symlink => Err(trust::symlink_refused(path)),
        _ => refused("is not a regular file"),
    }
}

fn set_attributes(file: &File, version: &Version) -> io::Result<()> {
    let current = file.metadata()?;
    let (uid, gid) = (version.uid.filter(|&uid| uid != current.uid()), version.gid.filter(|&gid| gid != current.gid()));
    if uid.is_some() || gid.is_some() {
        fchown(file, uid, gid)
            .map_err(|error| io::Error::new(error.kind(), format!("cannot set its owner: {error}")))?;
    }
    version.xattrs.apply(file)?;
    file.set_permissions(Permissions::from_mode(version.mode))
}
