//! The extended attributes that decide who may read a file. A file that replaces another one must keep them.

use std::fs::File;
use std::io;

use rustix::fs::{XattrFlags, fgetxattr, fremovexattr, fsetxattr};

/// The extended attribute that holds a file's ACL.
pub(crate) const ACL: &str = "system.posix_acl_access";

/// A file's SELinux label and ACL, as far as it has them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Xattrs(Vec<(&'static str, Vec<u8>)>);

impl Xattrs {
    pub(crate) fn of(file: &File) -> Self {
        let read = |name| {
            let mut value = [0; 4096];
            let len = fgetxattr(file, name, &mut value).ok()?;
            Some((name, value[..len].to_vec()))
        };
        Self(["security.selinux", ACL].into_iter().filter_map(read).collect())
    }

    pub(crate) fn acl(&self) -> Option<&[u8]> {
        self.0.iter().find(|(name, _)| *name == ACL).map(|(_, value)| &value[..])
    }

    /// Gives them to a new `file`, instead of the default ACL that it has inherited from its directory.
    pub(crate) fn apply(&self, file: &File) -> io::Result<()> {
        if fgetxattr(file, ACL, &mut [0_u8; 0]).is_ok() {
            fremovexattr(file, ACL)?;
        }
        for (name, value) in &self.0 {
            // A file system with one label for all its files refuses this, and does not need it.
            let _ = fsetxattr(file, *name, value, XattrFlags::empty());
        }
        Ok(())
    }
}
