//! The members that a node knew when it last ran: their addresses, and what they published. Part of the state
//! directory. The daemon reads it when it starts.
//!
//! The script of `picored join-script` marks a new server with an empty file, which lasts until the first join. The mark is
//! no config key, because the wait for that join would then return whenever the state directory is lost.

use std::fs;
use std::net::IpAddr;
use std::path::Path;

use picored_core::node::OwnedAddresses;
use picored_core::protocol::identity::Place;
use picored_core::types::name::{AppName, NodeName};

use super::{StateDir, files, read_at_most, whole_lines};

fn parse_members(text: &str) -> Option<Vec<Place>> {
    let place = |line: &str| {
        let (name, address) = line.split_once(' ')?;
        Some((name.parse().ok()?, address.parse().ok()?))
    };
    whole_lines(text)?.map(place).collect()
}

impl StateDir {
    /// The name of the file that marks a server before its first join.
    pub(crate) const NEWCOMER: &str = "newcomer";

    /// Whether this server still waits for its first join. A release that does not know the mark leaves it behind, but
    /// has `remembered` members once it has joined.
    pub fn is_newcomer(&self, remembered: &[Place]) -> bool {
        let mark = self.path.join(Self::NEWCOMER);
        if remembered.is_empty() {
            return mark.exists();
        }

        let _ = fs::remove_file(mark);
        false
    }

    /// Reads the members persisted by [`Self::remember`].
    pub fn remembered(&self) -> Vec<Place> {
        self.read_kept(&files::MEMBERS, parse_members).map(|(places, _)| places).unwrap_or_default()
    }

    /// The same from the directory of a running daemon, without locking or changing it.
    pub(crate) fn remembered_in(dir: &Path) -> Option<Vec<Place>> {
        let bytes = read_at_most(&dir.join(files::MEMBERS.name), files::MEMBERS.limit).ok()?;
        parse_members(std::str::from_utf8(&bytes).ok()?)
    }

    /// Persists the members' addresses, for a start at which no seed responds. This server is then no newcomer.
    pub fn remember(&self, members: &[Place]) {
        // This works on a full disk too, where the list cannot be written.
        let mark = self.path.join(Self::NEWCOMER);
        tokio::task::spawn_blocking(move || fs::remove_file(mark));

        self.writer
            .write(files::MEMBERS.name, members.iter().map(|(name, address)| format!("{name} {address}\n")).collect());
    }

    /// Reads the addresses persisted by [`Self::keep_claimed`].
    pub fn claimed(&self) -> OwnedAddresses {
        let parse = |text: &str| {
            let mut claimed = OwnedAddresses::new();
            for line in whole_lines(text)? {
                let (app, address) = line.split_once(' ')?;
                // Older versions did not record the member.
                let (address, member) = match address.split_once(' ') {
                    Some((address, member)) => (address, Some(member.parse().ok()?)),
                    None => (address, None),
                };
                let claim = (address.parse::<IpAddr>().ok()?, member);
                claimed.entry(app.parse::<AppName>().ok()?).or_default().insert(claim);
            }
            Some(claimed)
        };
        self.read_kept(&files::CLAIMED, parse).map(|(claimed, _)| claimed).unwrap_or_default()
    }

    /// Persists the addresses that members have published.
    pub fn keep_claimed(&self, claimed: &OwnedAddresses) {
        let line = |app: &AppName, (address, member): &(IpAddr, Option<NodeName>)| match member {
            Some(member) => format!("{app} {address} {member}\n"),
            None => format!("{app} {address}\n"),
        };
        let lines = claimed.iter().flat_map(|(app, claims)| claims.iter().map(move |claim| line(app, claim)));
        self.writer.write(files::CLAIMED.name, lines.collect());
    }
}

#[cfg(test)]
mod tests {
    use picored_core::protocol::node_state::ShortDigest;
    use picored_core::protocol::receipt::{Members, Receipt};
    use picored_core::types::name::HandlerName;

    use super::*;

    #[test]
    fn mark_of_a_newcomer_is_void_after_a_join_under_an_older_release() {
        let dir = tempfile::tempdir().unwrap();
        let state = StateDir::open(dir.path()).unwrap();
        assert!(!state.is_newcomer(&[]), "a lost state directory has no mark");

        fs::write(dir.path().join(StateDir::NEWCOMER), "").unwrap();
        assert!(state.is_newcomer(&[]));

        let member = (NodeName::new("web1").unwrap(), "192.0.2.1:7946".parse().unwrap());
        assert!(!state.is_newcomer(&[member]));
        assert!(!state.is_newcomer(&[]), "the mark does not return with the loss of the list");
    }

    #[tokio::test]
    async fn owned_addresses_persist_and_a_damaged_file_is_ignored() {
        let dir = tempfile::tempdir().unwrap();
        let state = StateDir::open(dir.path()).unwrap();
        assert_eq!(state.claimed(), OwnedAddresses::new());
        let claims = [("192.0.2.1", Some("web1")), ("2001:db8::5", Some("web2")), ("2001:db8::5", None)];
        let claim = |(address, member): (&str, Option<&str>)| {
            (address.parse().unwrap(), member.map(|member| member.parse().unwrap()))
        };
        let addresses = claims.map(claim).into();
        let claimed = OwnedAddresses::from([(AppName::new("www").unwrap(), addresses)]);
        state.keep_claimed(&claimed);
        state.written().await;
        assert_eq!(state.claimed(), claimed);
        fs::write(dir.path().join("claimed"), "www 192.0.2.1").unwrap();
        assert_eq!(state.claimed(), OwnedAddresses::new(), "the last digits may be missing");
        fs::write(dir.path().join("claimed"), "www 192.0.2.1\n").unwrap();
        let older = OwnedAddresses::from([(AppName::new("www").unwrap(), [claim(("192.0.2.1", None))].into())]);
        assert_eq!(state.claimed(), older, "an older version has not noted the member");
    }

    #[tokio::test]
    async fn receipts_persist_and_a_damaged_file_is_ignored() {
        let dir = tempfile::tempdir().unwrap();
        let state = StateDir::open(dir.path()).unwrap();
        assert_eq!(state.read_json::<Vec<Receipt>>(&files::RECEIPTS), []);
        let receipt = Receipt {
            handler: ShortDigest::of_name(&HandlerName::new("dns").unwrap()),
            app: AppName::new("www").unwrap(),
            node: NodeName::new("web1").unwrap(),
            epoch: 1_700_000_000_000,
            revision: "r1".into(),
            published: Members::These(Vec::new()),
            failures: Vec::new(),
        };
        state.write_json(&files::RECEIPTS, &[&receipt]);
        state.written().await;
        assert_eq!(state.read_json::<Vec<Receipt>>(&files::RECEIPTS), [receipt]);
        fs::write(dir.path().join("receipts"), "[{").unwrap();
        assert_eq!(state.read_json::<Vec<Receipt>>(&files::RECEIPTS), []);
    }
}
