//! Names the servers whose release is too old for a handler.
//!
//! The leader checks that too, but it may be the old server itself. It would then ignore `only-failures`, and report a call of
//! `instances` as a mistake in the script.

use picored_core::permissions::wants::SharedOutput;
use picored_core::protocol::node_state::Release;
use picored_core::types::status::{MemberStatus, all, state};

use crate::handler::Description;

/// The releases of the servers that run or may return.
pub(super) struct OldServers(Vec<(String, Release)>);

impl OldServers {
    pub(super) fn among(members: Vec<MemberStatus>) -> Self {
        let members = members.into_iter().filter(may_return);
        Self(members.filter_map(|member| Some((member.name, release(&member.release?)?))).collect())
    }

    /// Why a component that has `said` this must not be rolled out yet. A script need not say what it uses, so it also
    /// counts whether its section `may_read_output`.
    pub(super) fn refusal(&self, said: &Description, may_read_output: bool) -> Option<String> {
        let wants_output = said.wants.iter().any(|want| want.kind == SharedOutput::WANT);
        if wants_output || may_read_output {
            let names = self.without(Release::shares_output)?;
            return Some(format!("it can read an action's output, which needs picored 0.10.0: first upgrade {names}"));
        }

        let feature = if said.wants.iter().any(|want| want.kind == "cluster" && want.value == "instances") {
            "instances"
        } else if said.defaults.only_failures {
            "only-failures"
        } else {
            return None;
        };

        let names = self.without(Release::has_instances)?;
        Some(format!("it uses `{feature}`, which needs picored 0.9.0: first upgrade {names}"))
    }

    /// The possible cause of a failed rollout, for a script that does not say what it uses.
    pub(super) fn hint(&self) -> Option<String> {
        if let Some(names) = self.without(Release::has_instances) {
            return Some(format!("if the handler calls `instances`, it needs picored 0.9.0: first upgrade {names}"));
        }

        let names = self.without(Release::shares_output)?;
        Some(format!("if the handler uses `output` or the SDK for DNS, it needs picored 0.10.0: first upgrade {names}"))
    }

    fn without(&self, has_feature: fn(Release) -> bool) -> Option<String> {
        let old = self.0.iter().filter(|(_, release)| !has_feature(*release));
        let names: Vec<_> = old.map(|(name, _)| name.clone()).collect();
        (!names.is_empty()).then(|| all(&names))
    }
}

fn may_return(member: &MemberStatus) -> bool {
    member.state != state::Member::Left || member.departure == Some(state::Departure::Stopped)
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
        assert_eq!((none.refusal(&said, false), none.hint()), (None, None));

        members.push(member("web3", "0.8.0", state::Member::Down));
        let one = OldServers::among(members);
        assert!(one.refusal(&said, false).unwrap().ends_with("first upgrade web3"));
        assert_eq!(one.refusal(&Description::default(), false), None);
    }

    #[test]
    fn output_needs_the_new_release_whether_it_is_wanted_or_only_granted() {
        let members =
            vec![member("web1", "0.10.0", state::Member::Alive), member("web2", "0.9.0", state::Member::Alive)];
        let servers = OldServers::among(members);
        let mut said = Description::default();
        assert_eq!(servers.refusal(&said, false), None);
        assert!(servers.refusal(&said, true).unwrap().ends_with("0.10.0: first upgrade web2"));

        said.wants.push(crate::handler::Want::new("output", "lag", ""));
        assert!(servers.refusal(&said, false).unwrap().ends_with("0.10.0: first upgrade web2"));
    }
}
