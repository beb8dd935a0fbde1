//! Resolves the user that runs a check's command to a user ID and a group ID. Called by the prober when a config is
//! loaded.

use crate::sys::accounts::{self, User};

/// The user that runs a command, if it is not the daemon's.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Account {
    /// The user's id.
    pub(crate) user: u32,
    /// The primary group's ID. Supplementary groups are not used.
    pub(crate) group: u32,
}

/// The account of `user`; none if that is the daemon's own.
pub(crate) fn find(user: &str) -> Result<Option<Account>, String> {
    let users = accounts::users().map_err(|error| error.to_string())?;
    judge(&users, user, rustix::process::geteuid().as_raw())
}

fn judge(users: &[User], name: &str, own: u32) -> Result<Option<Account>, String> {
    let account = users.iter().find(|user| user.name == name).map(|user| Account { user: user.uid, group: user.gid });
    match account {
        None => Err("/etc/passwd has no such user".into()),
        Some(account) if account.user == own => Ok(None),
        Some(account) if own == 0 => Ok(Some(account)),
        Some(_) => Err(format!(
            "picored runs as user id {own}, and only root can run a command as another user; leave `user` out, or run \
             picored as root"
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn user_needs_an_exact_name_and_only_root_can_switch() {
        let users = [("root", 0, 0), ("nagios2", 7, 8), ("nagios", 998, 997)];
        let passwd = &users.map(|(name, uid, gid)| User { name: name.into(), uid, gid, home: "/".into() });
        let account = Account { user: 998, group: 997 };
        assert_eq!(judge(passwd, "nagios", 0), Ok(Some(account)));
        assert_eq!(judge(passwd, "nagios", 998), Ok(None), "it is itself");
        assert!(judge(passwd, "nagios", 5).unwrap_err().starts_with("picored runs as user id 5, and only root"));
        assert_eq!(judge(passwd, "root", 0), Ok(None));
        for none in ["nagio", ""] {
            assert_eq!(judge(passwd, none, 0), Err("/etc/passwd has no such user".into()), "{none}");
        }
    }
}
