//! The progress of a key rotation: which servers have which cluster keys, and which step is safe next.
//!
//! The order of two keys does not tell which of them is the new one, so the advice names both ways to go on.

use std::collections::BTreeMap;

use picored_core::types::status::{ProblemKind, ProblemStatus, Status, state};
use picored_core::types::text::list;

/// How many servers a sentence names.
const MAX_NAMES: usize = 5;

/// Describes a rotation that is under way, and the next step. `None` if all servers have the same single key.
pub(super) fn progress(status: &Status) -> Option<ProblemStatus> {
    let mut groups: BTreeMap<&[String], Vec<String>> = BTreeMap::new();
    for member in status.members.iter().filter(|member| member.state != state::Member::Left) {
        let note = if member.state == state::Member::Down { " (down)" } else { "" };
        groups.entry(&member.keys).or_default().push(format!("{}{note}", member.name));
    }
    let unknown = [groups.remove(&[][..]).unwrap_or_default(), status.unseen.clone()].concat();
    if groups.len() < 2 && groups.keys().all(|keys| keys.len() < 2) {
        return None;
    }
    let mut parts: Vec<_> = groups.iter().map(|(keys, names)| describe(keys, names)).collect();
    if !unknown.is_empty() {
        parts.push(format!("the keys of {} are unknown", list(&unknown, MAX_NAMES)));
    }
    let advice = match groups.keys().collect::<Vec<_>>()[..] {
        _ if !unknown.is_empty() => {
            "The next step is not safe yet. A server that reports no keys has not been seen: start it.".to_owned()
        }
        [[_, second]] => format!(
            "The next step is safe. If {second} is the new key, swap the two lines of the key file on one server; \
             if it is the old one, remove its line. Then push the config: see `picored help push`."
        ),
        _ => "The next step is not safe yet. First push the config from a server with the right key file: see `picored help push`."
            .to_owned(),
    };
    Some(ProblemKind::KeyRotation.about(
        &status.cluster,
        format!("the cluster key is being rotated: {}", parts.join("; ")),
        advice,
    ))
}

fn describe(keys: &[String], names: &[String]) -> String {
    let (servers, s) = (list(names, MAX_NAMES), if names.len() == 1 { "s" } else { "" });
    match keys {
        [first, second] => format!("{servers} send{s} with {first} and also accept{s} {second}"),
        _ => format!("{servers} accept{s} only {}", keys.join(", ")),
    }
}

#[cfg(test)]
mod tests {
    use picored_core::types::status::MemberStatus;

    use super::*;

    /// Each server is its state and its keys.
    fn site(servers: &[&str]) -> Status {
        let member = |(server, number): (&&str, u8)| {
            let mut words = server.split(' ').map(str::to_owned);
            let state = words.next().unwrap().as_str().into();
            MemberStatus { name: format!("web{number}"), state, keys: words.collect(), ..MemberStatus::default() }
        };
        Status { members: servers.iter().zip(1..).map(member).collect(), ..Status::default() }
    }

    #[test]
    fn next_step_is_safe_only_when_all_servers_have_the_same_two_keys() {
        let is_safe = |status: &Status| progress(status).map(|it| it.remedy.starts_with("The next step is safe"));
        for (servers, expected) in [
            (&["alive A", "alive A", "alive", "left B"][..], None),
            (&["alive A B", "alive A"], Some(false)),
            (&["alive A B", "alive A B", "left A"], Some(true)),
            (&["alive A B", "alive A B", "down A"], Some(false)),
            (&["alive A B", "alive A B", "alive"], Some(false)),
            (&["alive B A", "alive A B"], Some(false)),
            (&["alive B", "alive B", "down A"], Some(false)),
        ] {
            assert_eq!(is_safe(&site(servers)), expected, "{servers:?}");
        }
        assert_eq!(is_safe(&Status { unseen: vec!["web9".into()], ..site(&["alive A B"]) }), Some(false));
    }

    #[test]
    fn servers_are_grouped_by_their_keys() {
        let ProblemStatus { text, .. } = progress(&site(&["alive A B", "down A", "alive A B", "alive"])).unwrap();
        assert_eq!(
            text,
            "the cluster key is being rotated: web2 (down) accepts only A; web1 and web3 send with A and also accept B; \
             the keys of web4 are unknown"
        );
    }
}
