//! Why a node's checks, files and actions fail. The reasons are part of its node state, so they arrive together with the failure.

use crate::protocol::node_state::ShortDigest;
use crate::types::text::shorten;

/// With more failed checks, the others have no reason.
const MAX_CHECKS: usize = 12;
/// With more different reasons, the others are left out, so that each keeps a useful length.
const MAX_TEXTS: usize = 3;

/// Each reason with the checks that fail for it. A check is named by `ShortDigest::of_sight`, and the node's files and
/// actions by `ShortDigest::of_fault`. The reason of a timeout also lists `ShortDigest::of_timeout`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Reasons(pub(super) Vec<(String, Vec<ShortDigest>)>);

impl Reasons {
    /// The maximum size on the wire, in bytes.
    pub(crate) const MAX_SIZE: usize = 210;

    /// Groups and shortens the reasons of failed checks so that they fit into [`Self::MAX_SIZE`]. Those among
    /// `timeouts` are marked.
    pub(crate) fn new<'a>(failed: impl Iterator<Item = (ShortDigest, &'a str)>, timeouts: &[&str]) -> Self {
        let mut groups: Vec<(String, Vec<ShortDigest>)> = Vec::new();
        for (check, reason) in failed.filter(|(_, reason)| !reason.is_empty()).take(MAX_CHECKS) {
            match groups.iter_mut().find(|(text, _)| text == reason) {
                Some((_, checks)) => checks.push(check),
                None => groups.push((reason.to_owned(), vec![check])),
            }
        }
        groups.truncate(MAX_TEXTS);
        for (text, checks) in &mut groups {
            if timeouts.contains(&text.as_str()) {
                checks.push(ShortDigest::of_timeout());
            }
        }

        // Short texts come first, and leave the rest of their share to the longer ones.
        groups.sort_by_key(|(text, _)| text.len());
        let overhead = 1 + groups.iter().map(|(_, checks)| 3 + 4 * checks.len()).sum::<usize>();
        let (mut room, count) = (Self::MAX_SIZE - overhead, groups.len());
        for (index, (text, _)) in groups.iter_mut().enumerate() {
            *text = shorten(text, room / (count - index));
            room -= text.len();
        }
        Self(groups)
    }

    /// Whether `check` fails because it uses up its time.
    pub(crate) fn is_timeout(&self, check: ShortDigest) -> bool {
        let group = self.0.iter().find(|(_, checks)| checks.contains(&check));
        group.is_some_and(|(_, checks)| checks.contains(&ShortDigest::of_timeout()))
    }

    /// Why `subject` fails.
    pub(crate) fn of(&self, subject: ShortDigest) -> Option<&str> {
        self.0.iter().find(|(_, subjects)| subjects.contains(&subject)).map(|(text, _)| text.as_str())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::protocol::wire;
    use crate::types::name::{AppName, NodeName};

    #[test]
    fn a_timeout_is_known_by_its_mark_and_not_by_its_words() {
        let hanging = ShortDigest::of_held("hanging");
        let quoting = ShortDigest::of_held("quoting");
        let failed = [(hanging, "too slow"), (quoting, "status 504: upstream timed out")];
        let reasons = Reasons::new(failed.into_iter(), &["too slow"]);

        assert!(reasons.is_timeout(hanging));
        assert!(!reasons.is_timeout(quoting));
    }

    #[test]
    fn reasons_share_their_room() {
        let member = NodeName::new("web1").unwrap();
        let apps: Vec<_> = (0..64).map(|number| AppName::new(&format!("app{number}")).unwrap()).collect();
        let checks: Vec<_> = apps.iter().map(|app| ShortDigest::of_sight(app, &member)).collect();
        let of = |texts: &[String]| {
            let reasons = Reasons::new(
                checks.iter().copied().zip(texts.iter().map(String::as_str)),
                &Vec::from_iter(texts.iter().map(String::as_str)),
            );
            assert!(wire::size(&reasons) <= Reasons::MAX_SIZE, "{reasons:?}");
            checks.iter().filter_map(|check| reasons.of(*check).map(str::to_owned)).collect::<Vec<_>>()
        };
        assert_eq!(of(&vec!["status 502".to_owned(); 64]), ["status 502"; MAX_CHECKS]);
        let mixed = of(&["ä".repeat(500), "status 502".to_owned()]);
        assert!(mixed[0].len() > 170 && mixed[1] == "status 502", "{mixed:?}");
        let different: Vec<_> = (0..64).map(|number| format!("{number:x>999}")).collect();
        assert_eq!(of(&different).len(), MAX_TEXTS);
    }
}
