//! The one list of a site's problems, which `picored status`, `status --check`, the page and the metrics read. It is built
//! from the status for each request, so an idle node pays nothing for it.

use picored_core::types::status::{DnsFailure, DnsStatus, Level, ProblemKind, ProblemStatus, Status, TurnPhase, state};
use picored_core::types::text::list;
use picored_core::types::time::Wall;
use serde::Serialize;

use super::standing::{Standing, receipts};
use super::when::moment;
use super::{apps, attention, cut_off, is_electing, is_starting, plural, selection, standings};
use crate::admin::Deliveries;
use crate::sys::clock;

/// A list names this many servers or records.
const MAX_NAMES: usize = 5;

/// The result of `picored status --check`: the states of Nagios, with its exit codes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Verdict {
    /// There is no problem, or only notes.
    Ok = 0,
    /// The worst problem is a warning.
    Warning = 1,
    /// A problem is critical.
    Critical = 2,
}

impl Verdict {
    /// The verdict on a site with these problems.
    pub fn of(problems: &[ProblemStatus]) -> Self {
        match problems.iter().map(|problem| problem.level).max() {
            None | Some(Level::Note) => Self::Ok,
            Some(Level::Warning) => Self::Warning,
            Some(Level::Critical) => Self::Critical,
        }
    }
}

/// Where `picored status` and the page show a problem.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Section {
    /// The first lines.
    Alarms,
    /// The lines about an application.
    Servers,
    Attention,
    Notes,
}

impl Section {
    pub(crate) fn of(problem: &ProblemStatus) -> Self {
        match (&problem.kind, problem.level) {
            (
                ProblemKind::NoHealthyServer | ProblemKind::FailedInDns | ProblemKind::Server | ProblemKind::Protection,
                _,
            ) => Self::Servers,
            (_, Level::Critical) => Self::Alarms,
            (_, Level::Warning) => Self::Attention,
            (_, Level::Note) => Self::Notes,
        }
    }

    /// The problems that belong in this section.
    pub(crate) fn select(self, problems: &[ProblemStatus]) -> impl Iterator<Item = &ProblemStatus> {
        problems.iter().filter(move |problem| Self::of(problem) == self)
    }
}

/// The problems in a status that comes directly from the node, and so includes the deliveries.
pub fn current_problems(status: &Status) -> Vec<ProblemStatus> {
    problems(status, &Deliveries::of(status), clock::now())
}

/// What is wrong with the site, the most serious first. Planned work is not wrong.
pub(crate) fn problems(status: &Status, deliveries: &Deliveries, now: Wall) -> Vec<ProblemStatus> {
    let mut found = alarms(status, None, now);
    for app in apps(status) {
        let mut servers = standings(status, app);
        let remedy = || format!("`picored why {app}` shows what happened.");
        // A planned removal is a problem only if a gate delays it. Maintenance is not meant to remove a primary.
        servers.retain(|it| !it.is_maintained_primary && (!it.is_planned() || it.reason.is_some()));
        // Right after a restart, a server knows neither its own health nor that of the others.
        let knows_site = status.state != state::Node::Joining;
        // An application without a primary has an alarm.
        if knows_site && status.primaries(app).is_none() && !servers.is_empty() && !servers.iter().any(Standing::serves)
        {
            found.push(ProblemKind::NoHealthyServer.about(app, format!("{app} is healthy on no server"), remedy()));
        }
        found.extend(super::shared_address::finding(app, &servers));
        // A turn that does not return has a problem of its own.
        let is_returning = |it: &Standing| {
            it.is_healthy()
                && status.turns.iter().any(|turn| turn.node == it.member && turn.phase == TurnPhase::Returning)
        };
        for server in servers.iter().filter(|it| !it.is_well() && !is_returning(it)) {
            // A server that has just restarted is neither healthy nor known to fail.
            let fails = !server.serves() && server.app_state != Some(state::Health::Unknown);
            let kind =
                if fails && server.published == Some(true) { ProblemKind::FailedInDns } else { ProblemKind::Server };
            let (name, place, why) = (&server.member, server.place(), server.why().unwrap_or_default());
            found.push(kind.about(name, format!("{app} on {name} is {place}: {why}"), remedy()));
        }
    }
    found.extend(attention::of(status, deliveries, now));
    found.sort_by_key(|problem| std::cmp::Reverse(problem.level));
    found
}

/// Why DNS does not follow the servers' health, which fallbacks are in force and which primaries are missing or
/// double, for `app` or for all applications. These lines come first.
pub(crate) fn alarms(status: &Status, app: Option<&str>, now: Wall) -> Vec<ProblemStatus> {
    let failures = dns_failure(status, app, now).into_iter().chain(update_failure(status, app, now));
    failures
        .chain(no_majority(status))
        .chain(selection::alarms(status, app))
        .chain(selection::primary_alarms(status, app))
        .collect()
}

fn no_majority(status: &Status) -> Option<ProblemStatus> {
    let mut problem = ProblemKind::NoMajority.about(&status.node, cut_off(status)?, "");
    if is_starting(status) || is_electing(status) {
        problem.level = Level::Note;
    }
    Some(problem)
}

/// One line for all failing handlers that have no records.
fn update_failure(status: &Status, app: Option<&str>, now: Wall) -> Option<ProblemStatus> {
    let failing = status.failed_updates.iter().filter(|it| app.is_none_or(|app| it.app == app));
    let first = failing.clone().min_by_key(|it| &it.failure.since)?;
    let mut apps: Vec<_> = failing.map(|it| it.app.as_str()).collect();
    apps.sort_unstable();
    apps.dedup();
    let (DnsFailure { node, since, reason }, handler) = (&first.failure, first.handler.as_deref());
    let (apps, since, handler) = (list(&apps, MAX_NAMES), moment(since, now), handler.unwrap_or("The handler"));
    let text = format!("Updates for {apps} have failed since {since}. {handler} on {node}: {reason}");
    Some(ProblemKind::Updates.about(&first.app, text, failed_runs(node)))
}

fn failed_runs(node: &str) -> String {
    format!("`picored events --kind ended` on {node} shows the failed runs.")
}

/// One line for all records whose updates fail, because one token usually serves them all.
fn dns_failure(status: &Status, app: Option<&str>, now: Wall) -> Option<ProblemStatus> {
    let failing = status.dns.iter().filter(|dns| dns.failure.is_some() && app.is_none_or(|app| dns.app == app));
    let failing: Vec<_> = failing.collect();
    let failures = failing.iter().filter_map(|dns| Some((dns.handler.as_deref(), dns.failure.as_ref()?)));
    let (handler, DnsFailure { node, since, reason }) = failures.min_by_key(|(_, failure)| &failure.since)?;
    let is_up_to_date = |dns: &DnsStatus, name: &str| dns.names.iter().any(|it| it.up_to_date && it.name == name);
    let records: Vec<_> =
        failing.iter().flat_map(|dns| dns.records.iter().filter(|it| !is_up_to_date(dns, it))).collect();
    let servers: Vec<_> = failing.iter().flat_map(|dns| standings(status, &dns.app)).collect();
    let differences = [(true, "should be out"), (false, "should be in")].into_iter().filter_map(|(is_in, should)| {
        let wrong = servers.iter().filter(|it| it.published == Some(is_in) && it.wanted != is_in);
        let mut names: Vec<_> = wrong.map(|it| it.member.as_str()).collect();
        if is_in {
            names.extend(failing.iter().flat_map(|dns| super::names::unseen_servers(status, dns)));
        }
        names.sort_unstable();
        names.dedup();
        (!names.is_empty()).then(|| format!("{} {should}", list(&names, MAX_NAMES)))
    });
    let is_wanted = |dns: &DnsStatus, name: &String| {
        servers.iter().any(|it| it.wanted && it.member == *name && it.app.as_ref() == Some(&dns.app))
    };
    let is_known = |dns: &&DnsStatus| match &dns.names[..] {
        [] => receipts(status, &dns.app).iter().any(|receipt| receipt.handler == dns.handler),
        names => {
            names.iter().all(|it| it.published.is_some() && it.unconfirmed.iter().all(|name| is_wanted(dns, name)))
        }
    };
    let state = match differences.collect::<Vec<_>>().join("; ") {
        differences if !differences.is_empty() => format!("DNS is wrong ({differences})"),
        _ if failing.iter().all(is_known) => "Failover does not work".into(),
        _ => "DNS may be wrong".into(),
    };
    // A run that lists no up-to-date names may have stopped at the first one that failed.
    let is_vague = |dns: &&DnsStatus| dns.records.len() > 1 && !dns.names.iter().any(|it| it.up_to_date);
    let some = if failing.iter().any(is_vague) { "one or more of " } else { "" };
    let (records, since, handler) = (list(&records, MAX_NAMES), moment(since, now), handler.unwrap_or("The handler"));
    let text = format!("{state}: updates of {some}{records} have failed since {since}. {handler} on {node}: {reason}");
    Some(ProblemKind::DnsUpdates.about(&failing[0].app, text, failed_runs(node)))
}

/// The one of these [`problems`] that the verdict names, unless it is OK.
pub(crate) fn worst(problems: &[ProblemStatus]) -> Option<&ProblemStatus> {
    problems.first().filter(|problem| problem.level > Level::Note)
}

/// The summary of a site without problems.
pub(crate) fn all_well(status: &Status) -> String {
    if is_starting(status) {
        return format!("{} has just started", status.node);
    }

    let members = Vec::from_iter(status.members.iter().filter(|member| !member.is_gone()));
    let running = members.iter().filter(|it| !matches!(it.state, state::Member::Down | state::Member::Left)).count();

    let mut servers = plural(members.len(), "server");
    if running < members.len() {
        servers = format!("{running} of {servers} running");
    }
    format!("{servers}, {}", plural(apps(status).len(), "application"))
}

#[cfg(test)]
mod tests {
    use picored_core::types::status::FailedUpdate;

    use super::super::tests::{noon, server, site};
    use super::*;

    fn failing(mut status: Status) -> Status {
        let failure =
            DnsFailure { node: "web4".into(), since: "2026-01-31T11:58:00.000Z".into(), reason: "status 401".into() };
        status.dns = vec![DnsStatus { failure: Some(failure), ..status.dns[0].clone() }];
        status
    }

    #[test]
    fn only_a_server_that_has_joined_says_that_none_is_healthy() {
        for (state, says_so) in [(state::Node::Joining, false), (state::Node::Joined, true)] {
            let status = Status { state, members: vec![server(1, "alive", "unknown")], ..site() };
            let found = problems(&status, &Deliveries::default(), noon());
            assert_eq!(found.iter().any(|it| it.kind == ProblemKind::NoHealthyServer), says_so, "{found:?}");
        }
    }

    #[test]
    fn missing_majority_is_a_note_without_advice_only_in_the_first_seconds() {
        for state in [state::Node::Joining, state::Node::Joined] {
            let members = vec![server(1, "alive", "up")];
            let unseen = vec!["web2".into(), "web3".into()];
            let later = Status { state, members, unseen, known_size: 3, quorum: false, ..site() };
            let found = problems(&later, &Deliveries::default(), noon());
            assert_eq!(Verdict::of(&found), Verdict::Critical);
            assert!(found[0].text.contains("picored forget"), "{found:?}");

            let starting = Status { just_started: true, ..later };
            let found = problems(&starting, &Deliveries::default(), noon());
            assert_eq!(Verdict::of(&found), Verdict::Ok, "{found:?}");
            assert_eq!(found[0].kind, ProblemKind::NoMajority);
            assert!(!format!("{found:?}").contains("forget"), "{found:?}");
        }
    }

    #[test]
    fn change_of_leaders_is_a_note_only_while_most_servers_answer() {
        for (changing_leader, known_size, level) in
            [(true, 3, Level::Note), (false, 3, Level::Critical), (true, 4, Level::Critical)]
        {
            let members = vec![server(1, "alive", "up"), server(2, "alive", "up")];
            let status = Status { members, known_size, changing_leader, quorum: false, ..site() };
            assert_eq!(no_majority(&status).unwrap().level, level, "{changing_leader} {known_size}");
        }
    }

    #[test]
    fn failed_updates_say_whether_dns_is_wrong() {
        let first = |status: &Status| alarms(status, None, noon()).remove(0).text;
        let mut status = failing(site());
        assert!(first(&status).starts_with("Failover does not work: updates of www.example.org have failed since"));
        status.receipts[0].published = vec!["web1".into(), "web3".into()];
        assert_eq!(
            first(&status),
            "DNS is wrong (web3 should be out; web4 should be in): updates of www.example.org have failed since 11:58:00 \
             UTC (2 min ago). dns on web4: status 401"
        );
        assert_eq!(alarms(&status, Some("api"), noon()), []);
        status.receipts.clear();
        assert!(first(&status).starts_with("DNS may be wrong: "));
    }

    #[test]
    fn failing_handler_without_records_is_critical() {
        let failure = failing(site()).dns.remove(0).failure.unwrap();
        let failed = FailedUpdate { app: "www".into(), handler: Some("floating".into()), failure };
        let status = Status { failed_updates: vec![failed], ..site() };
        let text = "Updates for www have failed since 11:58:00 UTC (2 min ago). floating on web4: status 401";
        let first = problems(&status, &Deliveries::default(), noon()).remove(0);
        assert_eq!((first.level, first.text), (Level::Critical, text.into()));
        assert_eq!(alarms(&status, Some("api"), noon()), []);
    }

    #[test]
    fn level_is_that_of_the_worst_problem() {
        let level = |status: &Status| problems(status, &Deliveries::default(), noon()).first().map(|it| it.level);
        let mut status = Status { known_size: 3, ..site() };
        assert_eq!(level(&status), Some(Level::Warning), "two servers have failed, and are out of DNS");
        status.members[1].apps[0].state = "maintenance".into();
        status.members[2].state = "left".into();
        assert_eq!(level(&status), None, "both were taken out on purpose");
        let mut flaky = status.clone();
        flaky.members[0].apps[0].intermittent = true;
        assert_eq!(level(&flaky), Some(Level::Warning), "a published server fails some of its checks");
        assert_eq!(level(&failing(status.clone())), Some(Level::Critical));
        assert_eq!(level(&Status { quorum: false, ..status.clone() }), Some(Level::Critical));
        status.members[3].apps[0].state = "down".into();
        assert_eq!(level(&status), Some(Level::Critical), "a failed server is in DNS");
    }
}
