//! Describes backups, the single and primary modes and fallbacks, and finds the mistakes in them that only the whole
//! cluster shows.

use std::net::IpAddr;
use std::time::Duration;

use picored_core::config::Spoken;
use picored_core::types::standby;
use picored_core::types::status::{ProblemKind, ProblemStatus, SelectionStatus, Status, state};
use picored_core::types::text::list;

use super::standing::{Standing, receipts};

/// A list names this many servers.
const MAX_NAMES: usize = 3;

/// The settings of `app`, unless they are the defaults on all its servers.
pub(crate) fn of<'a>(status: &'a Status, app: &str) -> Option<&'a SelectionStatus> {
    status.selections.iter().find(|selection| selection.app == app)
}

fn addresses(addresses: &[IpAddr]) -> String {
    addresses.iter().map(ToString::to_string).collect::<Vec<_>>().join(" ")
}

/// The lines below the servers of `app`.
pub(super) fn notes(status: &Status, app: &str) -> Vec<String> {
    let Some(selection) = of(status, app) else { return Vec::new() };
    let after = Spoken(Duration::from_millis(selection.fallback_after_ms));
    let fallback = addresses(&selection.fallback);
    let notes = [
        (selection.mode == state::Mode::Single).then(|| "one server is published, and stays until it fails".to_owned()),
        (selection.mode == state::Mode::Primary)
            .then(|| "only the primary is published: the server whose check passes".to_owned()),
        (selection.mode == state::Mode::All && selection.min_up > 1)
            .then(|| format!("backups are added while fewer than {} servers are healthy", selection.min_up)),
        (!fallback.is_empty() && !selection.fallback_active)
            .then(|| format!("fallback: {fallback}, when no server has been healthy for {after}")),
    ];
    notes.into_iter().flatten().collect()
}

/// One line for each fallback that is in force, of `app` or of all applications.
pub(super) fn alarms<'a>(status: &'a Status, app: Option<&'a str>) -> impl Iterator<Item = ProblemStatus> {
    let active = status.selections.iter().filter(move |it| it.fallback_active && app.is_none_or(|app| it.app == app));
    active.map(|SelectionStatus { app, fallback, .. }| {
        let receipts = receipts(status, app);
        let place = match receipts.iter().all(|receipt| receipt.fallback) {
            _ if receipts.is_empty() => "is published",
            true => "is in DNS",
            false => "should be in DNS",
        };
        let text = format!("The fallback of {app} ({}) {place}, until a server is healthy again.", addresses(fallback));
        ProblemKind::Fallback.about(app, text, format!("Repair {app} on any server."))
    })
}

/// Whether `app` is moved by the recipe for a standby, with or without saved pages.
pub(super) fn has_standby(status: &Status, app: &str) -> bool {
    of(status, app).is_some_and(|selection| selection.moved_by_standby)
}

/// One line for each application in the primary mode that has no primary or several, of `app` or of all applications.
pub(super) fn primary_alarms<'a>(status: &'a Status, app: Option<&'a str>) -> impl Iterator<Item = ProblemStatus> {
    let selections = status.selections.iter().filter(move |it| app.is_none_or(|app| it.app == app));
    selections.filter_map(|selection| {
        let app = selection.app.as_str();
        let (primaries, servers) = (status.primaries(app)?, super::standings(status, app));
        // The primary may be behind a split, or not checked yet. Planned work on all servers is no problem.
        let is_unchecked = |it: &Standing| {
            it.wanted && it.state != state::Member::Down && it.app_state == Some(state::Health::Unknown)
        };
        let is_missing = status.quorum
            && !servers.iter().any(is_unchecked)
            && !servers.iter().all(|it| it.is_planned() && it.reason.is_none());
        let text = match primaries.len() {
            0 if is_missing => Some(format!("{app} has no primary: no server in service passes its check.")),
            0 | 1 => None,
            _ => Some(format!("{app} has more than one primary: its check passes on {}.", list(&primaries, MAX_NAMES))),
        };
        if primaries.is_empty() && selection.moved_by_standby {
            let mut text = text?;
            if selection.only_saved_pages {
                text = format!("{text} {}", standby::READ_ONLY);
            }
            return Some(ProblemKind::Primary.about(app, text, standby::TAKE_OVER));
        }

        // If only picored is stopped or unreachable on the primary, a takeover would create a second one.
        let advice = match primaries.len() {
            0 => "Check whether the last primary still accepts writes. Only if it does not, make another server",
            _ => "Make exactly one server",
        };
        let remedy = format!("{advice} the primary of {app}. For a standby, see `picored help takeover`.");
        Some(ProblemKind::Primary.about(app, text?, remedy))
    })
}

/// What is wrong with the settings, and what to do.
pub(super) fn findings(status: &Status) -> Vec<ProblemStatus> {
    let mut found = Vec::new();
    for SelectionStatus { app, differences, fallback, .. } in &status.selections {
        for (key, values) in differences {
            let values = values.iter().map(|(value, servers)| format!("{value} on {}", list(servers, MAX_NAMES)));
            let text = format!("the servers disagree on `{key}` of {app}: {}", values.collect::<Vec<_>>().join("; "));
            found.push(ProblemKind::Selection.about(
                app,
                text,
                format!("Give all servers the same `{key}`: see `picored help push`."),
            ));
        }
        for member in status.members.iter().filter(|member| member.state != state::Member::Left) {
            let own = member.apps.iter().filter(|it| it.name == *app).flat_map(|it| &it.publish);
            found.extend(own.filter(|address| fallback.contains(address)).map(|address| {
                let name = &member.name;
                let text = format!(
                    "the fallback {address} of {app} is an address of {name}, and is published when {name} has failed"
                );
                ProblemKind::Selection.about(
                    app,
                    text,
                    format!(
                        "Name a host that does not depend on {app} in `fallback`, or give {name} a worse `priority`."
                    ),
                )
            }));
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use picored_core::types::status::Level;

    use super::super::tests::{noon, server, site};
    use super::super::verdict::problems;
    use super::*;
    use crate::admin::Deliveries;

    /// web1 is in DNS, and web2 is its backup.
    fn with_backup() -> Status {
        let mut status = Status { members: vec![server(1, "alive", "up"), server(2, "alive", "up")], ..site() };
        let backup = &mut status.members[1].apps[0];
        (backup.wanted, backup.standby, backup.priority) = (false, true, Some(2));
        status.selections = vec![SelectionStatus {
            app: "www".into(),
            mode: "all".into(),
            min_up: 1,
            fallback: vec![[198, 51, 100, 9].into()],
            fallback_after_ms: 30_000,
            ..SelectionStatus::default()
        }];
        Status { known_size: 2, ..status }
    }

    #[test]
    fn standby_is_shown_and_is_no_problem() {
        let status = with_backup();
        assert_eq!(
            super::super::tests::text(&status, "www", false, noon()),
            "www (www.example.org): 1 of 2 servers in DNS, 1 on standby\n  web1  in DNS   192.0.2.1\n  web2  standby  \
             192.0.2.2  priority 2\n  fallback: 198.51.100.9, when no server has been healthy for 30s\n  confirmed \
             by web4 at 11:50:00 UTC (10 min ago)\n"
        );
        assert_eq!(problems(&status, &Deliveries::default(), noon()), []);
    }

    /// web1 is the primary and in DNS, and web2 is its replica.
    fn with_replica() -> Status {
        let mut status = with_backup();
        let replica = &mut status.members[1].apps[0];
        (replica.state, replica.priority, replica.check_failure) = ("down".into(), None, Some("status 503".into()));
        status.selections =
            vec![SelectionStatus { app: "www".into(), mode: "primary".into(), ..SelectionStatus::default() }];
        status
    }

    #[test]
    fn replica_is_on_standby_and_is_no_problem() {
        let status = with_replica();
        let text = super::super::tests::text(&status, "www", false, noon());
        let expected = "www (www.example.org): 1 of 2 servers in DNS, 1 on standby\n  web1  in DNS   192.0.2.1\n  web2  \
                        standby  192.0.2.2  it is not the primary (status 503)\n  only the primary is published";
        assert!(text.starts_with(expected), "{text}");
        assert_eq!(problems(&status, &Deliveries::default(), noon()), []);
    }

    #[test]
    fn no_primary_and_two_primaries_are_critical() {
        let first = |status: &Status| {
            problems(status, &Deliveries::default(), noon()).into_iter().map(|it| (it.level, it.text)).next().unwrap()
        };
        let mut status = with_replica();
        status.members[1].apps[0].state = "up".into();
        let text = "www has more than one primary: its check passes on web1 and web2.";
        assert_eq!(first(&status), (Level::Critical, text.into()));
        status = with_replica();
        status.members[0].state = "down".into();
        let text = "www has no primary: no server in service passes its check.";
        assert_eq!(first(&status), (Level::Critical, text.into()));
    }

    #[test]
    fn primary_in_maintenance_is_critical_only_if_its_check_fails() {
        let mut status = with_replica();
        status.members[0].apps[0].state = "maintenance".into();
        super::super::tests::held(&mut status, 1, picored_core::governor::Gate::NeverEmpty);
        assert_eq!(problems(&status, &Deliveries::default(), noon())[0].level, Level::Critical);

        status.selections[0].primary_in_maintenance = Some("web1".into());
        assert_eq!(problems(&status, &Deliveries::default(), noon()), []);
        let text = super::super::tests::text(&status, "www", false, noon());
        assert!(text.contains("it stays the primary") && !text.contains("NONE"), "{text}");
    }

    #[test]
    fn takeover_is_advised_only_after_a_look_at_the_last_primary() {
        let remedy = |status: &Status| primary_alarms(status, None).next().unwrap().remedy;
        for state in ["left", "down"] {
            let mut status = with_replica();
            status.members[0].state = state.into();
            assert!(remedy(&status).starts_with("Check whether the last primary still accepts writes."), "{state}");
        }

        let mut status = with_replica();
        status.members[1].apps[0].state = "up".into();
        assert!(remedy(&status).starts_with("Make exactly one server the primary of www."));
    }

    #[test]
    fn the_standby_and_its_saved_pages_are_named_only_if_the_daemon_names_them() {
        let mut status = with_replica();
        status.members[0].state = "down".into();
        let alarm = |status: &Status| primary_alarms(status, None).next().unwrap();
        assert_ne!(alarm(&status).remedy, standby::TAKE_OVER);

        status.selections[0].moved_by_standby = true;
        assert_eq!(alarm(&status).remedy, standby::TAKE_OVER);
        assert!(!alarm(&status).text.contains(standby::READ_ONLY), "{}", alarm(&status).text);

        status.selections[0].only_saved_pages = true;
        assert!(alarm(&status).text.contains(standby::READ_ONLY), "{}", alarm(&status).text);
    }

    #[test]
    fn primary_is_not_called_missing_during_a_split_or_before_its_first_check() {
        let mut status = Status { quorum: false, ..with_replica() };
        status.members[0].state = "down".into();
        assert_eq!(primary_alarms(&status, None).count(), 0);
        status = with_replica();
        status.members[0].apps[0].state = "unknown".into();
        assert_eq!(primary_alarms(&status, None).count(), 0);
    }

    #[test]
    fn active_fallback_is_critical_even_during_maintenance() {
        let mut status = with_backup();
        status.members = vec![server(1, "alive", "maintenance"), server(2, "alive", "maintenance")];
        status.selections[0].fallback_active = true;
        let first = |status: &Status| {
            problems(status, &Deliveries::default(), noon()).into_iter().map(|it| (it.level, it.text)).next().unwrap()
        };
        assert!(first(&status).1.contains("should be in DNS"));
        (status.receipts[0].fallback, status.receipts[0].published) = (true, Vec::new());
        let text = "The fallback of www (198.51.100.9) is in DNS, until a server is healthy again.";
        assert_eq!(first(&status), (Level::Critical, text.into()));
    }

    #[test]
    fn disagreement_and_own_address_need_attention() {
        let mut status = with_backup();
        let values = [("\"all\"".into(), vec!["web2".into()]), ("\"single\"".into(), vec!["web1".into()])];
        status.selections[0].differences = [("mode".into(), values.into())].into();
        status.selections[0].fallback = vec![[192, 0, 2, 2].into()];
        let found: Vec<_> = findings(&status).into_iter().map(|it| it.text).collect();
        assert_eq!(found[0], "the servers disagree on `mode` of www: \"all\" on web2; \"single\" on web1");
        assert!(found[1].starts_with("the fallback 192.0.2.2 of www is an address of web2"), "{found:?}");
    }
}
