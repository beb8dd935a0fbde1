//! The order of the servers in long lists.

use picored_core::types::status::{MemberStatus, state};

/// Up to this many servers fit on a screen, and stay in the order of their names.
const MAX_BY_NAME: usize = 20;

/// The rows in their order, except that in a long list those with a problem come first.
pub(crate) fn problems_first<T>(rows: &[T], has_problem: impl Fn(&T) -> bool) -> Vec<&T> {
    let mut sorted: Vec<_> = rows.iter().collect();
    if rows.len() > MAX_BY_NAME {
        sorted.sort_by_key(|row| !has_problem(row));
    }
    sorted
}

/// Whether a server that still belongs to the cluster is not alive, or has an application that is not up.
pub(crate) fn has_problem(member: &MemberStatus) -> bool {
    let has_failing_app =
        member.apps.iter().any(|app| app.state != state::Health::Up && !app.standby || app.observed_down);
    !member.is_gone() && (member.state != state::Member::Alive || has_failing_app)
}

#[cfg(test)]
mod tests {
    use super::super::tests::text;
    use super::super::tests::{noon, server, site};
    use super::*;

    fn servers(count: usize) -> Vec<MemberStatus> {
        let state = |number| match number {
            7 => ("alive", "down"),
            12 => ("down", "up"),
            _ => ("alive", "up"),
        };
        (1..=count).map(|number| server(number, state(number).0, state(number).1)).collect()
    }

    #[test]
    fn problems_come_first_only_in_a_long_list() {
        let first = |count| {
            let servers = servers(count);
            Vec::from_iter(problems_first(&servers, has_problem)[..3].iter().map(|it| it.name.clone()))
        };
        assert_eq!(first(20), ["web1", "web2", "web3"]);
        assert_eq!(first(200), ["web7", "web12", "web1"]);
    }

    #[test]
    fn the_status_of_200_servers_names_only_those_with_problems() {
        let mut status = site();
        status.members = servers(200);
        let healthy = status.members.iter().filter(|it| !has_problem(it));
        status.receipts[0].published = healthy.map(|it| it.name.clone()).collect();
        let text = text(&status, "www", false, noon());
        let starts: Vec<_> = text.lines().filter_map(|line| line.split_whitespace().next()).collect();
        assert_eq!(starts, ["www", "web7", "web12", "198", "confirmed"], "{text}");
    }
}
