//! Looks up users and groups in `/etc/passwd` and `/etc/group`.
//!
//! Directory services are not consulted, because they would be queried over the network by code loaded into this
//! process. Called by the code that runs commands as another user or sets a file's owner.

use std::io;
use std::path::{Path, PathBuf};

/// An entry of `/etc/passwd`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct User {
    pub(crate) name: String,
    pub(crate) uid: u32,
    /// The primary group.
    pub(crate) gid: u32,
    pub(crate) home: PathBuf,
}

/// An entry of `/etc/group`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Group {
    pub(crate) name: String,
    pub(crate) gid: u32,
    /// The users that have it as a supplementary group.
    pub(crate) members: Vec<String>,
}

/// All users. Malformed lines are skipped.
pub(crate) fn users() -> io::Result<Vec<User>> {
    entries("/etc/passwd", parse_user)
}

/// All groups. Malformed lines are skipped.
pub(crate) fn groups() -> io::Result<Vec<Group>> {
    entries("/etc/group", parse_group)
}

fn entries<T>(path: &str, parse: fn(&str) -> Option<T>) -> io::Result<Vec<T>> {
    let bytes = super::small_file::read(Path::new(path))
        .map_err(|error| io::Error::new(error.kind(), format!("cannot read {path}: {error}")))?;
    Ok(String::from_utf8_lossy(&bytes).lines().filter_map(parse).collect())
}

fn parse_user(line: &str) -> Option<User> {
    let [name, _, uid, gid, _, home, ..] = *line.split(':').collect::<Vec<_>>() else { return None };
    Some(User { name: name.into(), uid: uid.parse().ok()?, gid: gid.parse().ok()?, home: home.into() })
}

fn parse_group(line: &str) -> Option<Group> {
    let [name, _, gid, members] = *line.split(':').collect::<Vec<_>>() else { return None };
    let members = members.split_terminator(',').map(Into::into).collect();
    Some(Group { name: name.into(), gid: gid.parse().ok()?, members })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entries_are_parsed_and_malformed_lines_skipped() {
        let user = User { name: "deploy".into(), uid: 998, gid: 997, home: "/srv".into() };
        assert_eq!(parse_user("deploy:x:998:997:,,:/srv:/bin/false"), Some(user));
        let group = Group { name: "www".into(), gid: 33, members: vec!["deploy".into(), "ci".into()] };
        assert_eq!(parse_group("www:x:33:deploy,ci"), Some(group));
        assert_eq!(parse_group("www:x:33:").unwrap().members, [""; 0]);
        for line in ["", "+::::::", "bad:x:y:", "short:x:1"] {
            assert_eq!((parse_user(line), parse_group(line)), (None, None), "{line}");
        }
    }
}
