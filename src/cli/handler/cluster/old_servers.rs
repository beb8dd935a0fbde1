//! Names the servers whose release is too old for a handler.
//!
//! The leader checks that too, but it may be the old server itself. It would then ignore `only-failures`, and report a call of
//! `instances` as a mistake in the script.

use picored_core::protocol::node_state::Release;
use picored_core::types::status::{MemberStatus, all, state};

use crate::handler::Description;

/// The servers without contract 0.1.3.
pub(super) struct OldServers(Vec<String>);

impl OldServers {
    pub(super) fn among(members: Vec<MemberStatus>) -> Self {
        Self(members.into_iter().filter(is_old).map(|member| member.name).collect())
    }

    /// Why a component that has `said` this must not be rolled out yet.
    pub(super) fn refusal(&self, said: &Description) -> Option<String> {
        let feature = if said.wants.iter().any(|want| want.kind == "cluster" && want.value == "instances") {
            "instances"
        } else if said.defaults.only_failures {
            "only-failures"
        } else {
            return None;
        };

        Some(format!("it uses `{feature}`, which needs picored 0.9.0: first upgrade {}", self.names()?))
    }

    /// The possible cause of a failed rollout, for a script that does not say what it uses.
    pub(super) fn hint(&self) -> Option<String> {
        Some(format!("if the handler calls `instances`, it needs picored 0.9.0: first upgrade {}", self.names()?))
    }

    fn names(&self) -> Option<String> {
        (!self.0.is_empty()).then(|| all(&self.0))
    }
}

fn is_old(member: &MemberStatus) -> bool {
    let is_stopped = member.departure == Some(state::Departure::Stopped);
    if member.state == state::Member::Left && !is_stopped {
        return false;
    }

    member.release.as_deref().and_then(release).is_some_and(|release| !release.has_instances())
}

fn release(text: &str) -> Option<Release> {
    let mut numbers = text.split('.').map_while(|number| number.parse().ok());
    Some(Release { major: numbers.next()?, minor: numbers.next()?, patch: numbers.next()? })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn member(name: &str, release: &str, state: state::Member) -> MemberStatus {
        MemberStatus { name: name.into(), release: Some(release.into()), state, ..MemberStatus::default() }
    }

    #[test]
    fn only_an_old_server_that_may_return_blocks_a_new_feature() {
        let mut said = Description::default();
        said.defaults.only_failures = true;

        let mut members =
            vec![member("web1", "0.10.0", state::Member::Alive), member("web2", "0.8.0", state::Member::Left)];
        let none = OldServers::among(members.clone());
        assert_eq!((none.refusal(&said), none.hint()), (None, None));

        members.push(member("web3", "0.8.0", state::Member::Down));
        let one = OldServers::among(members);
        assert!(one.refusal(&said).unwrap().ends_with("first upgrade web3"));
        assert_eq!(one.refusal(&Description::default()), None);
    }
}
