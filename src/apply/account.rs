//! The users that the privileged part deals with: the caller, and those that it acts as.

use std::io;

use rustix::process::{Gid, Uid, geteuid};
use rustix::thread::{set_thread_gid, set_thread_groups, set_thread_res_gid, set_thread_res_uid, set_thread_uid};

use super::Error;
use crate::sys::accounts::{self, User};

/// A user's IDs.
#[derive(Clone, Debug)]
pub(super) struct Credentials {
    uid: Uid,
    gid: Gid,
    groups: Vec<Gid>,
}

impl Credentials {
    /// The IDs to switch to in order to act as `user`. `None` if that is this process's user.
    pub(super) fn of(user: &User) -> Result<Option<Self>, Error> {
        let own = geteuid();
        if user.uid == own.as_raw() {
            return Ok(None);
        }
        if !own.is_root() {
            return Err(Error::denied(format!(
                "cannot run a command as {}, or write a file as that user, because `picored apply` runs as user id {} and \
                 not as root: remove `user` from the section, or run picored under systemd with picored-apply.socket",
                user.name,
                own.as_raw()
            )));
        }
        let groups = groups_of(user)?.into_iter().map(Gid::from_raw).collect();
        Ok(Some(Self { uid: Uid::from_raw(user.uid), gid: Gid::from_raw(user.gid), groups }))
    }

    /// Switches the calling thread for good, which after a fork is the whole process.
    pub(super) fn assume(&self) -> io::Result<()> {
        set_thread_groups(&self.groups)?;
        set_thread_gid(self.gid)?;
        Ok(set_thread_uid(self.uid)?)
    }

    pub(super) fn has_group(&self, gid: u32) -> bool {
        self.groups.contains(&Gid::from_raw(gid))
    }
}

/// Calls `work` with no more rights than `credentials` have, so that the kernel decides each access.
///
/// It runs on a thread of its own, which never switches back. Only the effective IDs change: with its real ID, the user
/// could stop or kill this process while it holds the lock.
pub(super) fn with_credentials<T: Send>(
    credentials: Option<&Credentials>,
    work: impl FnOnce() -> Result<T, Error> + Send,
) -> Result<T, Error> {
    let Some(Credentials { uid, gid, groups }) = credentials else { return work() };
    let failed = |error: io::Error| Error::failed(format!("cannot switch to user id {}: {error}", uid.as_raw()));
    std::thread::scope(|scope| {
        let thread = std::thread::Builder::new().spawn_scoped(scope, || {
            set_thread_groups(groups)
                .and_then(|()| set_thread_res_gid(None, *gid, None))
                .and_then(|()| set_thread_res_uid(None, *uid, None))
                .map_err(|error| failed(error.into()))?;
            work()
        });
        thread.map_err(failed)?.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    })
}

/// Calls `work` with the rights of `user`. `None` if this process cannot act as that user.
pub(crate) fn run_as<T: Send>(user: &User, work: impl FnOnce() -> T + Send) -> Option<T> {
    with_credentials(Credentials::of(user).ok()?.as_ref(), || Ok(work())).ok()
}

pub(super) fn find_user(name: &str) -> Result<User, Error> {
    let user = accounts::users().map_err(Error::failed)?.into_iter().find(|user| user.name == name);
    user.ok_or_else(|| Error::failed(format!("/etc/passwd has no user {name}: create it, or correct the config")))
}

/// The user with this ID. In a container it may have no entry.
pub(super) fn user_with_id(uid: u32) -> Option<User> {
    accounts::users().ok()?.into_iter().find(|user| user.uid == uid)
}

/// The ID for a number or a user's name.
pub(super) fn find_uid(owner: &str) -> Result<u32, Error> {
    owner.parse().or_else(|_| Ok(find_user(owner)?.uid))
}

/// The ID for a number or a group's name.
pub(super) fn find_gid(name: &str) -> Result<u32, Error> {
    name.parse().or_else(|_| {
        let group = accounts::groups().map_err(Error::failed)?.into_iter().find(|group| group.name == name);
        let missing = || Error::failed(format!("/etc/group has no group {name}: create it, or correct the config"));
        group.map(|group| group.gid).ok_or_else(missing)
    })
}

/// The user's primary and supplementary groups.
pub(super) fn groups_of(user: &User) -> Result<Vec<u32>, Error> {
    let groups = accounts::groups().map_err(Error::failed)?;
    let supplementary = groups.iter().filter(|group| group.members.contains(&user.name)).map(|group| group.gid);
    Ok(supplementary.chain([user.gid]).collect())
}

/// The user whose primary group is `gid`, if no other user except root is in that group.
pub(super) fn sole_member(gid: u32) -> Option<User> {
    let groups = accounts::groups().ok()?;
    let listed: Vec<_> = groups.iter().filter(|group| group.gid == gid).flat_map(|group| &group.members).collect();
    let mut users = accounts::users().ok()?.into_iter().filter(|user| user.gid == gid && user.uid != 0);
    let user = users.next()?;
    (users.next().is_none() && listed.iter().all(|name| **name == user.name || *name == "root")).then_some(user)
}
