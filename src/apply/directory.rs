//! Reads and atomically replaces files in a directory that only trusted users can write.
//!
//! Every operation is relative to the directory's descriptor, and every change is durable when it returns. Called by
//! `file`, under its lock.

use std::fs::{File, Permissions};
use std::io::{self, Read, Write};
use std::os::fd::OwnedFd;
use std::os::unix::fs::{MetadataExt, PermissionsExt, fchown};
use std::path::{Path, PathBuf};

use rustix::fs::{self, AtFlags, FileType, Mode, OFlags, XattrFlags};
use rustix::io::Errno;

use super::Error;
use super::trust::{self, Symlinks, Trust};

/// The maximum size of an existing file, in bytes. The part outside a block can be large, as in a hosts file that blocks
/// advertisers.
const MAX_EXISTING_LEN: i64 = 64 << 20;
/// The extended attributes that decide who may read a file.
const XATTRS: [&str; 2] = ["security.selinux", "system.posix_acl_access"];

/// One version of a file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Version {
    pub(super) bytes: Vec<u8>,
    /// `None` leaves the owner to the system, as for any new file.
    pub(super) uid: Option<u32>,
    /// `None` leaves the group to the system.
    pub(super) gid: Option<u32>,
    pub(super) mode: u32,
    xattrs: Vec<(&'static str, Vec<u8>)>,
}

impl Default for Version {
    fn default() -> Self {
        Self { bytes: Vec::new(), uid: None, gid: None, mode: 0o644, xattrs: Vec::new() }
    }
}

/// An open directory.
#[derive(Debug)]
pub(super) struct Directory {
    fd: OwnedFd,
    path: PathBuf,
}

impl Directory {
    pub(super) fn open(path: &Path) -> Result<Self, Error> {
        Ok(Self { fd: Trust::own().open_directory(path, Symlinks::Refuse)?, path: path.to_owned() })
    }

    /// Reads a regular file. Returns `None` if the name does not exist.
    pub(super) fn read(&self, name: &str) -> Result<Option<Version>, Error> {
        let path = self.path.join(name);
        let stat = match fs::statat(&self.fd, name, AtFlags::SYMLINK_NOFOLLOW) {
            Err(Errno::NOENT) => return Ok(None),
            stat => stat.map_err(|error| Error::io("read", &path, error))?,
        };
        let refused = |problem: &str| Err(Error::denied(format!("{} {problem}: use another path", path.display())));
        match FileType::from_raw_mode(stat.st_mode) {
            FileType::RegularFile if stat.st_size <= MAX_EXISTING_LEN => {}
            FileType::RegularFile => return refused(&format!("is larger than {} MiB", MAX_EXISTING_LEN >> 20)),
            FileType::Symlink => return Err(trust::symlink_refused(&path)),
            _ => return refused("is not a regular file"),
        }
        let read = || -> io::Result<Version> {
            let file = self.open_file(name, OFlags::RDONLY)?;
            let mut bytes = Vec::new();
            (&file).take(MAX_EXISTING_LEN.unsigned_abs()).read_to_end(&mut bytes)?;
            let xattrs = XATTRS.into_iter().filter_map(|name| Some((name, xattr(&file, name)?))).collect();
            Ok(Version { bytes, uid: Some(stat.st_uid), gid: Some(stat.st_gid), mode: stat.st_mode & 0o777, xattrs })
        };
        read().map(Some).map_err(|error| Error::io("read", &path, error))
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
        let replaced = replace();
        self.discard(temporary);
        replaced.map_err(|error| self.write_error(name, error))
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
    pub(super) fn link(&self, name: &str, link: &str) -> io::Result<()> {
        fs::linkat(&self.fd, name, &self.fd, link, AtFlags::empty())?;
        Ok(fs::fsync(&self.fd)?)
    }

    /// Removes `name` if it exists.
    pub(super) fn remove(&self, name: &str) -> Result<(), Error> {
        match fs::unlinkat(&self.fd, name, AtFlags::empty()).and_then(|()| fs::fsync(&self.fd)) {
            Ok(()) | Err(Errno::NOENT) => Ok(()),
            Err(error) => Err(Error::io("remove", &self.path.join(name), error)),
        }
    }

    /// Removes a temporary file. A failure is harmless, because the next write reports it.
    pub(super) fn discard(&self, temporary: &str) {
        let _ = fs::unlinkat(&self.fd, temporary, AtFlags::empty());
    }

    fn open_file(&self, name: &str, flags: OFlags) -> io::Result<File> {
        Ok(fs::openat(&self.fd, name, flags | OFlags::NOFOLLOW | OFlags::CLOEXEC, Mode::RUSR | Mode::WUSR)?.into())
    }

    fn write_error(&self, name: &str, error: io::Error) -> Error {
        let own = rustix::process::geteuid();
        let lacks_rights = !own.is_root() && error.kind() == io::ErrorKind::PermissionDenied;
        let mut error = Error::io("write", &self.path.join(name), error);
        if lacks_rights {
            error.reason += &format!(
                "; give {} and the file to user id {}, or run picored under systemd with picored-apply.socket",
                self.path.display(),
                own.as_raw()
            );
        }
        error
    }
}

fn xattr(file: &File, name: &str) -> Option<Vec<u8>> {
    let mut value = [0; 4096];
    let len = fs::fgetxattr(file, name, &mut value).ok()?;
    Some(value[..len].to_vec())
}

fn set_attributes(file: &File, version: &Version) -> io::Result<()> {
    let current = file.metadata()?;
    let (uid, gid) = (version.uid.filter(|&uid| uid != current.uid()), version.gid.filter(|&gid| gid != current.gid()));
    if uid.is_some() || gid.is_some() {
        fchown(file, uid, gid)
            .map_err(|error| io::Error::new(error.kind(), format!("cannot set its owner: {error}")))?;
    }
    for (name, value) in &version.xattrs {
        // A file system with one label for all its files refuses this, and does not need it.
        let _ = fs::fsetxattr(file, *name, value, XattrFlags::empty());
    }
    file.set_permissions(Permissions::from_mode(version.mode))
}
