//! `picored why`: why an application's DNS record is as it is, or what became of a node, from what one node knows.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;
use std::process::ExitCode;
use std::time::Duration;

use picored_core::types::name::NameError;
use picored_core::types::status::{
    Content, DeliveryStatus, DnsStatus, Evidence, FailingStatus, ForeignStatus, MemberStatus, ProblemStatus,
    ReceiptStatus, SelectionStatus, Status,
};
use picored_core::types::time::Wall;
use picored_core::types::uptime::{Outage, Query, Report};
use serde::Serialize;

use super::common::arguments::UsageError;
use super::common::client::Daemon;
use super::common::output;
use crate::admin::{Deliveries, client};
use crate::daemon::driver::wall;
use crate::diagnostics::explain::standing::Standing;
use crate::diagnostics::explain::when::moment;
use crate::diagnostics::explain::{self, attention, verdict};
use crate::diagnostics::uptime;
use crate::telemetry::events::{Happening, Wanted};
use crate::terminal::{Style, View};

/// At most this many of the newest events are shown.
const EVENTS: usize = 20;
/// Older events are not shown.
const LONGEST: Duration = Duration::from_secs(7 * 24 * 3600);

/// Show why an application's servers are in DNS or not, or what became of a server
///
/// For an application, it shows which servers are in DNS, which are not and why, since when, and which server wrote the
/// record last. If there are more than five servers, it lists only those with a problem. For a server, it shows the
/// server's state and each of its applications. All of this is what the server that you ask knows.
///
/// `picored help api` describes the output of --json.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:\n  picored why www\n  picored why web3 --history\n  \
                        picored why www --json | jq '.members[] | select(.published == false)'")]
pub(super) struct Args {
    /// An application or a server [default: the only application]
    #[arg(value_name = "NAME", value_parser = name)]
    name: Option<String>,
    /// List all servers, all addresses in the DNS record, and failures that a later run made up for
    #[arg(long, short)]
    verbose: bool,
    /// Also show the last seven days: its outages with cause and length, planned work, and the newest 20 events
    #[arg(long)]
    history: bool,
    #[command(flatten)]
    daemon: Daemon,
}

fn name(text: &str) -> Result<String, NameError> {
    picored_core::types::name::AppName::new(text).map(|_| text.to_owned())
}

/// The output of `--json`.
#[derive(Debug, Default, PartialEq, Serialize)]
struct Why {
    /// Whether the node that was asked sees a majority; without one it changes nothing.
    quorum: bool,
    /// How many members the majority is counted from.
    known_size: usize,
    members: Vec<Standing>,
    receipts: Vec<ReceiptStatus>,
    /// What else is in the DNS records.
    foreign: Vec<ForeignStatus>,
    /// The DNS records, and whether their updates fail.
    dns: Vec<DnsStatus>,
    /// The mode and the fallback of the applications that have them.
    selections: Vec<SelectionStatus>,
    /// By handler.
    failing: BTreeMap<String, Vec<FailingStatus>>,
    deliveries: Vec<DeliveryStatus>,
    events: Vec<Happening>,
    #[serde(skip_serializing_if = "Option::is_none")]
    outages: Option<Vec<Outage>>,
}

pub(super) fn run(args: &Args) -> anyhow::Result<ExitCode> {
    let mut events = Vec::new();
    let wanted = Wanted { since: Some(super::events::ago(LONGEST)), ..Wanted::default() };
    let (status, deliveries) = args.daemon.ask(async |socket| {
        let take = |line: &str| {
            // Skip the markers for lost events.
            events.extend(serde_json::from_str::<Happening>(line).ok().filter(|it| !it.kind.is_empty()));
            ControlFlow::Continue(())
        };
        client::events(&socket, &wanted, take).await?;
        Ok((client::status(&socket).await?.status, client::deliveries(&socket).await?))
    })?;
    let apps = Vec::from_iter(explain::apps(&status));
    let choices = || {
        let servers = Vec::from_iter(status.members.iter().map(|member| member.name.as_str()));
        format!("Applications: {}. Servers: {}", apps.join(", "), servers.join(", "))
    };
    let name = match (&args.name, &apps[..]) {
        (Some(name), _) => name.as_str(),
        (None, [only]) => only,
        (None, _) => return Err(UsageError(format!("name an application or a server. {}", choices())).into()),
    };
    let why = Why::of(name, &status, &deliveries, events);
    anyhow::ensure!(
        !why.members.is_empty(),
        "{} knows no application and no server {name}. {}",
        status.node,
        choices()
    );
    // The rest is useful even if the history cannot be read.
    let report = args.history.then(|| outages(&args.daemon, name).inspect_err(output::print_error).ok()).flatten();
    if args.daemon.json {
        output::print_json(&Why { outages: report.map(|it| it.outages), ..why })?;
    } else {
        let now = wall();
        let mut view = view(name, &status, &deliveries, args.verbose, now);
        if let Some(report) = &report {
            uptime::add_history(&mut view, report, now);
        }
        if args.history {
            why.add_events(&mut view, &status.node, now);
        }
        output::show(&view)?;
    }
    Ok(ExitCode::SUCCESS)
}

/// The uptime report, with only the outages of the application or server.
fn outages(daemon: &Daemon, name: &str) -> anyhow::Result<Report> {
    let mut report = daemon.ask(async |socket| client::uptime(&socket, &Query { app: None, since: LONGEST }).await)?;
    report.outages.retain(|it| it.server.iter().chain(&it.apps).any(|it| it == name));
    Ok(report)
}

impl Why {
    fn of(name: &str, status: &Status, deliveries: &Deliveries, events: Vec<Happening>) -> Self {
        let mut members = Vec::new();
        for member in &status.members {
            let apps = member.apps.iter().filter(|app| app.name == name || member.name == name);
            members.extend(apps.map(|app| Standing::of(member, Some(app), status)));
            if member.apps.is_empty() && member.name == name {
                members.push(Standing::of(member, None, status));
            }
        }
        let has_app = |app: &str| members.iter().any(|it| it.app.as_deref() == Some(app));
        let has_member = |member: &str| members.iter().any(|it| it.member == member);
        let concerns = |event: &Happening| match (&event.app, &event.member) {
            (Some(app), Some(member)) => has_app(app) && has_member(member),
            (Some(app), None) => has_app(app),
            (None, Some(member)) => has_member(member),
            (None, None) => {
                matches!(event.kind.as_str(), "joined" | "cut-off" | "reunited" | "rejoined" | "renewed" | "address")
            }
        };
        // Skip reconciles that changed nothing, because there are many.
        let is_telling = |it: &Happening| {
            let (event, outcome) = (it.event.as_deref(), it.outcome.as_deref());
            (event, outcome, it.changed) != (Some("reconcile"), Some("done"), Some(false))
        };
        let mut events: Vec<_> = events.into_iter().filter(|event| concerns(event) && is_telling(event)).collect();
        leave_out_retried(&mut events);
        let receipts = status.receipts.iter().filter(|receipt| has_app(&receipt.app)).cloned().collect();
        let foreign = status.foreign.iter().filter(|foreign| has_app(&foreign.app)).cloned().collect();
        let deliveries = deliveries.pending.iter().chain(&deliveries.dead).filter(|it| has_app(&it.scope));
        let events = events[events.len().saturating_sub(EVENTS)..].to_vec();
        let failing = status.handlers.iter().map(|handler| {
            let concerns = |it: &&FailingStatus| it.scope.as_ref().is_none_or(|scope| has_app(scope));
            (handler.name.clone(), handler.failing.iter().filter(concerns).cloned().collect::<Vec<_>>())
        });
        let failing = failing.filter(|(_, nodes)| !nodes.is_empty() && !members.is_empty()).collect();
        let (quorum, known_size) = (status.quorum, status.known_size);
        Self {
            quorum,
            known_size,
            receipts,
            foreign,
            dns: status.dns.iter().filter(|dns| has_app(&dns.app)).cloned().collect(),
            selections: status.selections.iter().filter(|it| has_app(&it.app)).cloned().collect(),
            failing,
            deliveries: deliveries.cloned().collect(),
            events,
            outages: None,
            members,
        }
    }

    /// Adds the events that the server `asked` has seen.
    fn add_events(&self, view: &mut View, asked: &str, now: Wall) {
        if self.events.is_empty() {
            view.gap();
            return view.paragraph(format!("{asked} has seen nothing happen to it in the last seven days."));
        }
        view.heading(format!("What {asked} has seen of it:"));
        self.events.iter().for_each(|event| super::events::add(view, event.clone(), now));
    }
}

/// Keeps only the last attempt of each delivery.
fn leave_out_retried(events: &mut Vec<Happening>) {
    let mut later = BTreeSet::new();
    events.reverse();
    events.retain(|event| match (&event.delivery, &event.id) {
        (Some(delivery), Some(id)) => later.insert((delivery.clone(), id.clone())),
        _ => true,
    });
    events.reverse();
}

/// The report on an application or a server, or on both if they have the same name.
pub(super) fn view(name: &str, status: &Status, deliveries: &Deliveries, all: bool, now: Wall) -> View {
    let mut view = View::default();
    let is_app = explain::apps(status).contains(name);
    for alarm in verdict::alarms(status, is_app.then_some(name), now) {
        view.paragraph(Style::Red.of(alarm.text));
        view.gap();
    }
    if is_app {
        view.append(explain::view(status, name, all, now));
        if all {
            addresses(status, name).iter().for_each(|it| view.statement(it));
        }
        let mut concerned = deliveries.clone();
        concerned.pending.retain(|it| it.scope == name);
        concerned.dead.retain(|it| it.scope == name);
        let failing = status.handlers.iter().flat_map(|handler| {
            let concerns = |it: &&FailingStatus| it.scope.as_deref().is_none_or(|scope| scope == name);
            attention::stand_ins(&handler.name, handler.failing.iter().filter(concerns))
        });
        let failures = attention::failures(status, &concerned, all, now);
        for ProblemStatus { text: problem, remedy, .. } in failing.chain(failures) {
            view.statement(format!("{problem}. {remedy}"));
        }
    }
    if let Some(member) = status.members.iter().find(|member| member.name == name) {
        view.append(of_node(member, status, now));
    }
    for warning in status.update_warnings.iter().filter(|it| it.app == name || it.unusable.iter().any(|it| it == name))
    {
        let ProblemStatus { text: problem, remedy, .. } = attention::update_warning(warning);
        view.statement(if remedy.is_empty() { problem } else { format!("{problem}: {remedy}") });
    }
    view
}

/// Describes a node and its applications.
fn of_node(member: &MemberStatus, status: &Status, now: Wall) -> View {
    let MemberStatus { name, address, apps, evidence, .. } = member;
    let mut line = String::new();
    if let Some(Evidence { suspected_since, accusers, down_since, .. }) = evidence {
        let since = down_since.as_ref().or(suspected_since.as_ref());
        line.extend(since.map(|since| format!(" since {}", moment(since, now))));
        let unanswered: Vec<_> = accusers.iter().map(|accuser| accuser.name.as_str()).collect();
        if !unanswered.is_empty() {
            line += &format!(": it did not answer {}", unanswered.join(", "));
        }
    }
    let mut view = View::default();
    view.paragraph(
        Style::Bold.of(format!("{name} ({address})"))
            + if member.is_gone() { ": " } else { " is " }
            + explain::member_state(member)
            + line,
    );
    let standings: Vec<_> =
        apps.iter().map(|app| (app.name.as_str(), Standing::of(member, Some(app), status))).collect();
    let standings: Vec<_> = standings.iter().map(|(app, standing)| (*app, standing)).collect();
    view.table(explain::table(&standings, now));
    if apps.is_empty() {
        view.statement("it has no application");
    }
    view
}

/// What each DNS record of the application has, as far as the asked node knows.
fn addresses(status: &Status, app: &str) -> Vec<String> {
    let of = |content: &Content<'_>, record: &str| {
        let record = record.trim_end_matches('.');
        let members = status.members.iter().filter(|member| content.published.contains(&member.name));
        let own = members.flat_map(|member| &member.apps).filter(|it| it.name == app).flat_map(|it| &it.publish);
        let fallback = explain::selection::of(status, app).filter(|_| content.fallback);
        let own = own.chain(fallback.into_iter().flat_map(|it| &it.fallback));
        let is_record = |name: &String| name.trim_end_matches('.').eq_ignore_ascii_case(record);
        let foreign = status.foreign.iter().filter(|it| it.app == app && it.record.as_ref().is_some_and(is_record));
        let all: Vec<_> = own.chain(foreign.flat_map(|it| &it.addresses)).map(ToString::to_string).collect();
        format!("{record} has {}", all.join(" "))
    };
    status.contents(app).iter().flat_map(|it| it.records.iter().map(|name| of(it, name))).collect()
}

#[cfg(test)]
mod tests {
    use picored_core::types::status::AccuserStatus;

    use super::*;
    use crate::diagnostics::explain::tests::{noon, site};

    fn text(name: &str, status: &Status, deliveries: &Deliveries, all: bool, now: Wall) -> String {
        view(name, status, deliveries, all, now).to_string()
    }

    fn event(kind: &str, app: Option<&str>, member: Option<&str>) -> Happening {
        let (app, member) = (app.map(Into::into), member.map(Into::into));
        Happening { kind: kind.into(), time: "T".into(), app, member, ..Happening::default() }
    }

    #[test]
    fn an_application_is_answered_in_a_few_lines() {
        assert_eq!(
            text("www", &site(), &Deliveries::default(), false, noon()),
            "\
www (www.example.org): 2 of 4 servers in DNS
  web1  in DNS      192.0.2.1
  web2  not in DNS  192.0.2.2  since 11:49:59 UTC (10 min ago): its check fails
  web3  not in DNS  192.0.2.3  since 2026-01-29 08:00 UTC (2 days ago): the server does not answer
  web4  in DNS      192.0.2.4
  confirmed by web4 at 11:50:00 UTC (10 min ago)
"
        );
        let all = text("www", &site(), &Deliveries::default(), true, noon());
        assert!(all.ends_with("\n  www.example.org has 192.0.2.1 192.0.2.4\n"), "{all}");
    }

    #[test]
    fn a_node_is_answered_with_its_state_and_its_applications() {
        assert_eq!(
            text("web2", &site(), &Deliveries::default(), false, noon()),
            "\
web2 (192.0.2.2:7946) is alive
  www  not in DNS  192.0.2.2  since 11:49:59 UTC (10 min ago): its check fails
"
        );
        let mut status = site();
        let accuser = |name: &str| AccuserStatus {
            name: name.into(),
            since: "2026-01-31T11:54:58.000Z".into(),
            probe: "direct".into(),
            asked: 0,
        };
        let down_since = Some("2026-01-31T11:55:00.000Z".into());
        let accusers = vec![accuser("web1"), accuser("web4")];
        status.members[2].evidence = Some(Evidence { down_since, accusers, ..Evidence::default() });
        let text = text("web3", &status, &Deliveries::default(), false, noon());
        let expected = "web3 (192.0.2.3:7946) is down since 11:55:00 UTC (5 min ago): it did not answer web1, web4\n";
        assert!(text.starts_with(expected), "{text}");
        status.members[2].agreed = ["web1", "web2", "web4"].map(str::to_owned).into();
        let text = self::text("www", &status, &Deliveries::default(), false, noon());
        assert!(text.contains("(2 days ago): web1, web2 and web4 cannot reach the server\n"), "{text}");
    }

    #[test]
    fn only_the_last_try_of_a_delivery_is_shown() {
        let tried = |attempt, delivery: &str| Happening {
            attempt: Some(attempt),
            delivery: Some(delivery.into()),
            id: Some("reconcile/1".into()),
            ..event("ended", Some("www"), None)
        };
        let events = vec![tried(1, "dns/1"), tried(1, "dns/2"), tried(2, "dns/1"), event("app-up", Some("www"), None)];
        let why = Why::of("www", &site(), &Deliveries::default(), events.clone());
        assert_eq!(why.events, events[1..]);
    }

    #[test]
    fn programs_get_what_concerns_the_name() {
        let looks = [Some(false), Some(true)].map(|changed| Happening {
            event: Some("reconcile".into()),
            outcome: Some("done".into()),
            changed,
            ..event("ended", Some("www"), None)
        });
        let mut events = vec![
            event("app-down", Some("www"), Some("web2")),
            event("app-down", Some("api"), Some("web2")),
            event("verdict", None, Some("web3")),
        ];
        events.extend(looks);
        let why = Why::of("www", &site(), &Deliveries::default(), events.clone());
        let kinds: Vec<_> = why.events.iter().map(|event| event.kind.as_str()).collect();
        assert_eq!(kinds, ["app-down", "verdict", "ended"], "a look that changed nothing is left out");
        assert_eq!((why.members.len(), why.receipts.len()), (4, 1));
        let mut view = View::default();
        why.add_events(&mut view, "web1", noon());
        assert!(view.to_string().starts_with("What web1 has seen of it:\nT  app-down     www on web2\n"));
        let of_node = Why::of("web3", &site(), &Deliveries::default(), events);
        assert_eq!((of_node.members.len(), of_node.events.len()), (1, 2));
        assert!(Why::of("nobody", &site(), &Deliveries::default(), Vec::new()).members.is_empty());
    }
}
