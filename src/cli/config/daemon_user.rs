//! The user that runs this server's daemon, and what that user can read. An import runs as root, and can read everything.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use picored_core::config::Config;

use super::content::Access;
use crate::apply;
use crate::cli::common::service::has_service;
use crate::sys::accounts::{self, User};

/// The user of the systemd service.
const SERVICE_USER: &str = "picored";
/// Where systemd keeps the state of a service with `DynamicUser=yes`.
const DYNAMIC_STATE: &str = "/var/lib/private";

pub(super) struct DaemonUser {
    user: User,
    /// The name of its group, or else the number.
    pub(super) group: String,
    /// The names of all its groups.
    groups: Vec<String>,
}

impl DaemonUser {
    /// The user of the daemon that has `config` at `main`. `None` if that is the caller, root, or a dynamic user.
    pub(super) fn find(config: &Config, main: &Path) -> io::Result<Option<Self>> {
        if is_dynamic(config) {
            return Ok(None);
        }
        let Some(user) = find_user(config, main)? else { return Ok(None) };
        if user.uid == rustix::process::geteuid().as_raw() {
            return Ok(None);
        }

        let mut groups = accounts::groups()?;
        groups.retain(|group| group.gid == user.gid || group.members.contains(&user.name));
        let primary = groups.iter().find(|group| group.gid == user.gid);
        let group = primary.map_or_else(|| user.gid.to_string(), |group| group.name.clone());
        Ok(Some(Self { user, group, groups: groups.into_iter().map(|group| group.name).collect() }))
    }

    /// `access`, changed where necessary so that this user has the `rights`, which are one octal digit.
    pub(super) fn granted(&self, access: &Access, rights: u32) -> Access {
        let is_owner = access.owner.as_ref() == Some(&self.user.name);
        let is_member = access.group.as_ref().is_some_and(|group| self.groups.contains(group));
        let present = match (is_owner, is_member) {
            (true, _) => access.mode >> 6,
            (false, true) => access.mode >> 3,
            (false, false) => access.mode,
        };
        if present & rights == rights {
            return access.clone();
        }
        Access { mode: access.mode & 0o707 | rights << 3, owner: access.owner.clone(), group: Some(self.group.clone()) }
    }

    /// Whether this user is denied the content of the file at `path`, or the way through the directory at `path`. The kernel
    /// decides, so ACLs count.
    pub(super) fn is_denied(&self, path: &Path) -> bool {
        let is_file = path.is_file();
        let attempt = || if is_file { File::open(path).err() } else { fs::metadata(path.join(".")).err() };
        let error = apply::run_as(&self.user, attempt).flatten();
        error.is_some_and(|error| error.kind() == io::ErrorKind::PermissionDenied)
    }
}

/// Whether systemd gives the daemon another user at each start. That user reads only what all users may read.
pub(super) fn is_dynamic(config: &Config) -> bool {
    config.node.state_dir.canonicalize().is_ok_and(|real| real.starts_with(DYNAMIC_STATE))
}

fn find_user(config: &Config, main: &Path) -> io::Result<Option<User>> {
    let mut users = accounts::users()?.into_iter();
    let Some(state) = fs::metadata(&config.node.state_dir).ok().filter(|state| state.uid() != 0) else {
        // The service gets its state directory at its first start.
        return Ok(users.find(|user| user.name == SERVICE_USER && has_service(main)));
    };

    let unlisted = || User { name: String::new(), uid: state.uid(), gid: state.gid(), home: PathBuf::new() };
    let mut user = users.find(|user| user.uid == state.uid()).unwrap_or_else(unlisted);
    // The unit may set another group, whereas `chown USER` leaves that of root.
    if state.gid() != 0 {
        user.gid = state.gid();
    }
    Ok(Some(user))
}
