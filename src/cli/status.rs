//! `picored status`: the verdict, the site as it is, what needs attention, and the state of the server that was asked.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::fmt::Display;
use std::process::ExitCode;

use picored_core::types::status::{HandlerStatus, LastUpgrade, LeaderStatus, Level, ProblemStatus, Status, state};
use picored_core::types::text::printable;
use picored_core::types::time::Wall;

use super::common::client::Daemon;
use super::common::status::{add_problems, ask, last_run};
use super::common::{output, reads};
use crate::admin::{Deliveries, NodeStatus, client};
use crate::daemon::driver::wall;
use crate::diagnostics::explain::verdict::{self, Section, Verdict};
use crate::diagnostics::explain::when::moment;
use crate::diagnostics::explain::{self, attention, compact, rollouts};
use crate::terminal::{Layout, Screen, Style, Text, View};

/// Show whether the site is well, which servers are in DNS, and what needs attention
///
/// The first line is the verdict: OK, or WARNING or CRITICAL with the worst problem. For each application, the next lines
/// show which servers are in DNS, why the others are not, and whether DNS would follow the next failure. Then come the
/// other problems with their remedies, and the leader. A pipe or --verbose also gets the state of this server and its
/// handlers.
///
/// The verdict is CRITICAL if DNS updates fail, there is no majority, an application is healthy on no server, a fallback
/// is in force, or a failed server is in DNS. With --check it is also CRITICAL if the daemon does not answer. A server on
/// standby is OK, and so is a server that has left DNS for maintenance or a stop.
///
/// `picored help problems` lists all problems, and `picored help api` describes the output of --json.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:\n  picored status\n  picored status --check\n  \
                        picored status --json | jq '.handlers[] | {name, state, last}'")]
pub(super) struct Args {
    #[command(flatten)]
    daemon: Daemon,
    /// Print one line per problem, the worst first, and exit as a Nagios plugin does: 0 (OK), 1 (warning) or 2 (critical)
    #[arg(long, conflicts_with = "json")]
    check: bool,
    /// Also show the process, its memory, its datagrams and its key, and each handler's digest and counts of runs
    #[arg(long, short)]
    verbose: bool,
}

pub(super) fn run(args: &Args) -> anyhow::Result<ExitCode> {
    if args.check {
        let (verdict, text) = check(ask(&args.daemon), wall());
        output::print(&text)?;
        return Ok(ExitCode::from(verdict as u8));
    }
    if args.daemon.json {
        output::print_json(&args.daemon.ask(async |socket| client::status(&socket).await)?)?;
    } else {
        let (status, deliveries) = ask(&args.daemon)?;
        let screen = Screen::stdout();
        let view = match screen.height() {
            Some(height) if !args.verbose => fitted_view(&status.status, &deliveries, screen.layout(), height, wall()),
            Some(_) => view(&status, &deliveries, Form::Compact, true, wall()),
            None => view(&status, &deliveries, Form::Lines, args.verbose, wall()),
        };
        output::show(&view)?;
    }
    Ok(ExitCode::SUCCESS)
}

/// The result in the format of a Nagios plugin: the worst problem in the first line, and the others below it.
fn check(answer: anyhow::Result<(NodeStatus, Deliveries)>, now: Wall) -> (Verdict, String) {
    // Nagios reads performance data after a bar.
    let line = |label: &str, text: &str| format!("{}: {}\n", label.to_uppercase(), printable(&text.replace('|', "/")));
    let (node, deliveries) = match answer {
        Ok(answer) => answer,
        Err(error) => return (Verdict::Critical, line(Level::Critical.as_str(), &format!("{error:#}"))),
    };
    let problems = verdict::problems(&node.status, &deliveries, now);
    let lines = problems.iter().filter(|it| it.level > Level::Note).map(|it| line(it.level.as_str(), &it.text));
    match Verdict::of(&problems) {
        Verdict::Ok => (Verdict::Ok, line("ok", &verdict::all_well(&node.status))),
        verdict => (verdict, lines.collect()),
    }
}

/// How the applications are shown.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Form {
    /// Each server has one whole line, which scripts search for.
    Lines,
    /// For people: see [`compact`].
    Compact,
    /// Only the application in the worst state has more than its headline, and notes are left out.
    Folded,
}

/// The site, and all about this server.
pub(super) fn view(node: &NodeStatus, deliveries: &Deliveries, form: Form, is_verbose: bool, now: Wall) -> View {
    let status = &node.status;
    let mut view = site_view(status, &verdict::problems(status, deliveries, now), form, now);

    view.heading("This server:");
    let internals = if is_verbose { internals(node) } else { Vec::new() };
    let handlers = status.handlers.iter().flat_map(|handler| handler_rows(handler, status, is_verbose, now));
    let rollouts = status.rollouts.iter().map(|rollout| ("rollout", rollouts::summary(rollout).into()));
    for (name, value) in server_rows(status, now).into_iter().chain(internals).chain(handlers).chain(rollouts) {
        view.item(Style::Dim.of(format!("  {name:<10} ")), value);
    }
    view
}

/// The site for a terminal with `height` rows, in which a bad verdict stays visible above the next prompt.
pub(super) fn fitted_view(status: &Status, deliveries: &Deliveries, layout: Layout, height: usize, now: Wall) -> View {
    let problems = verdict::problems(status, deliveries, now);
    let fits = |view: &View| view.render(layout).lines().count() < height;

    let whole = short_view(status, &problems, Form::Compact, now);
    let Some(worst) = verdict::worst(&problems).filter(|_| !fits(&whole)) else { return whole };

    let mut folded = short_view(status, &problems, Form::Folded, now);
    if !fits(&folded) {
        // No warning is cut to save rows.
        folded.gap();
        add_verdict(&mut folded, worst);
    }
    folded
}

/// The site, the rollouts under way, and one line about this server.
fn short_view(status: &Status, problems: &[ProblemStatus], form: Form, now: Wall) -> View {
    let mut view = site_view(status, problems, form, now);
    view.gap();
    for rollout in status.rollouts.iter().filter(|rollout| !rollout.is_settled()) {
        view.paragraph(format!("Rollout of {}", rollouts::summary(rollout)));
    }
    if explain::is_witness_unused(status) && form != Form::Folded {
        view.paragraph("The witness is unused: with more than two servers, only a majority decides.");
    }

    let state = if status.state == state::Node::Joined { String::new() } else { format!(" ({})", status.state) };
    let leader = status.leader.as_ref().map_or("it knows of no leader".into(), |it| format!("{} leads", it.name));
    let line = format!("This server is {}{state}, and {leader}. ", status.node);
    view.paragraph(Text::from(line) + Style::Dim.of("--verbose shows more."));
    view
}

/// The verdict, the applications and the other problems.
fn site_view(status: &Status, problems: &[ProblemStatus], form: Form, now: Wall) -> View {
    let mut view = View::default();
    let others = if let Some(worst) = verdict::worst(problems) {
        add_verdict(&mut view, worst);
        &problems[1..]
    } else {
        view.item(Style::Green.of("OK") + ": ", verdict::all_well(status));
        problems
    };
    Section::Alarms.select(others).for_each(|alarm| add_verdict(&mut view, alarm));
    view.gap();

    add_applications(&mut view, status, form, now);
    if !status.deploys.is_empty() {
        view.heading("Releases:");
        explain::deploys::lines(status).for_each(|line| view.statement(line));
    }
    if !status.turns.is_empty() {
        view.heading("Turns:");
        explain::turns::lines(status).iter().for_each(|line| view.statement(line));
    }
    add_problems(&mut view, "Needs attention:", Section::Attention.select(others));
    if form != Form::Folded {
        add_problems(&mut view, "Notes:", Section::Notes.select(others));
        add_unmarked_reads(&mut view, status);
    }
    view
}

fn add_unmarked_reads(view: &mut View, status: &Status) {
    // A single server has no failover to verify.
    if status.members.len() < 2 {
        return;
    }

    for handler in &status.handlers {
        if let Some(lines) = &handler.role.unmarked_reads {
            view.gap();
            view.append(reads::view(&handler.name, lines, handler.signed.is_some()));
        }
    }
}

fn add_applications(view: &mut View, status: &Status, form: Form, now: Wall) {
    let mut apps = Vec::from_iter(explain::apps(status));
    if apps.is_empty() {
        view.paragraph("No server has an application.");
    }
    if form == Form::Folded {
        apps.sort_by_cached_key(|app| Reverse(compact::severity(status, app)));
    }

    for (index, app) in apps.into_iter().enumerate() {
        match form {
            Form::Folded if index > 0 => {
                view.paragraph(compact::headline(status, app));
                continue;
            }
            Form::Folded | Form::Compact => view.append(compact::view(status, app, now)),
            Form::Lines => view.append(explain::view(status, app, false, now)),
        }
        view.gap();
    }
}

/// Adds a problem after its level. A problem of one server is explained with its application, so it needs no remedy here.
fn add_verdict(view: &mut View, problem: &ProblemStatus) {
    let style = if problem.level == Level::Critical { Style::Red } else { Style::Yellow };
    let label = problem.level.as_str().to_uppercase();
    view.item(style.of(&label) + ": ", &problem.text);
    if !problem.remedy.is_empty() && Section::of(problem) != Section::Servers {
        view.item(" ".repeat(label.len() + 2), &problem.remedy);
    }
}

/// A label and its value.
type Row = (&'static str, Text);

/// How the server sees its cluster.
fn server_rows(status: &Status, now: Wall) -> Vec<Row> {
    let Status { node, cluster, state, members, quorum, known_size, leader, witness, renewed, compiling, .. } = status;
    let mut states = BTreeMap::new();
    for member in members.iter().filter(|member| !member.is_gone()) {
        *states.entry(member.shown_state()).or_insert(0) += 1;
    }
    let majority = if *quorum { Style::Green.of("yes") } else { Style::Red.of("no") };
    let mut rows = vec![
        ("server", format!("{node} of cluster {cluster}, {state}").into()),
        ("servers", counts(&states).into()),
        ("majority", majority + format!(", counted from {}", explain::plural(*known_size, "server"))),
        ("leader", leader.as_ref().map_or("none".into(), |it| of_leader(it, now)).into()),
    ];
    let gone = members.iter().filter(|member| member.is_gone());
    let gone: Vec<_> = gone.map(|member| format!("{} ({})", member.name, member.shown_state())).collect();
    rows.extend((!gone.is_empty()).then(|| ("gone", gone.join(", ").into())));
    rows.extend(compiling.iter().map(|handler| ("compiling", format!("handler {handler}").into())));
    let unused = if explain::is_witness_unused(status) { ", unused with more than two servers" } else { "" };
    rows.extend(witness.iter().map(|it| ("witness", format!("{}, {}{unused}", it.address, it.state).into())));
    rows.extend(renewed.iter().map(|it| ("renewed", format!("{}: {it}", moment(&it.time, now)).into())));
    rows
}

fn internals(NodeStatus { version, pid, resident_bytes, anonymous_bytes, status }: &NodeStatus) -> Vec<Row> {
    let mut rows = vec![
        ("process", format!("{pid}, picored {version}").into()),
        ("memory", format!("{} resident, {} anonymous", size(*resident_bytes), size(*anonymous_bytes)).into()),
        ("datagrams", counts(&status.datagrams).into()),
    ];
    let own = status.members.iter().find(|member| member.name == status.node && !member.keys.is_empty());
    rows.extend(own.map(|own| ("key", own.keys.join(", also accepts ").into())));
    rows
}

fn of_leader(leader: &LeaderStatus, now: Wall) -> String {
    format!("{}, {}, since {}", leader.name, leader.company(), moment(&leader.since, now))
}

/// What a handler runs, and how its last run ended.
fn handler_rows(handler: &HandlerStatus, status: &Status, is_verbose: bool, now: Wall) -> Vec<Row> {
    let HandlerStatus { name, source, state, version, pin, upgrade, pending, outcomes, .. } = handler;
    let mut about = source.clone();
    if *state == state::Handler::Starting && version.is_none() {
        about += &format!(" {}", attention::load_progress(name, status));
    } else if is_verbose || version.is_none() {
        about += &format!(" {}", version.as_deref().map_or("no component", output::short));
        about.extend((!pin.is_empty()).then(|| format!(" ({pin})")));
    }
    about.extend(handler.role.publishes.then_some("; publishes"));
    if let Some(LastUpgrade { outcome, reason, time }) = upgrade {
        about += &format!("; {outcome} at {}", moment(time, now));
        about.extend((!reason.is_empty()).then(|| format!(": {reason}")));
    }
    about.extend((is_verbose || *pending > 0).then(|| format!("; runs waiting: {pending}")));
    about.extend(is_verbose.then(|| format!(", ended: {}", counts(outcomes))));
    let mut rows = vec![("handler", Text::from(name) + ", " + explain::handler_state(handler) + ": " + about)];
    rows.extend(handler.signed.iter().map(|signed| ("", rollouts::section(signed).into())));
    rows.extend(handler.last.iter().map(|last| ("", last_run(last, is_verbose, now))));
    rows
}

/// `2 alive, 1 down`
fn counts<K: Display, V: Display>(counts: &BTreeMap<K, V>) -> String {
    if counts.is_empty() {
        return "none".into();
    }
    counts.iter().map(|(name, count)| format!("{count} {name}")).collect::<Vec<_>>().join(", ")
}

fn size(bytes: Option<u64>) -> String {
    #[expect(clippy::cast_precision_loss, reason = "a tenth of a MiB is shown")]
    bytes.map_or_else(|| "unknown".into(), |bytes| format!("{:.1} MiB", bytes as f64 / f64::from(1 << 20)))
}

#[cfg(test)]
mod tests {
    use picored_core::types::status::{AppStatus, MemberStatus, WitnessStatus};

    use super::*;
    use crate::diagnostics::explain::tests::{noon, server, site};

    fn node(status: Status) -> NodeStatus {
        let (resident, anonymous) = (Some(9 << 20), Some(2_000_000));
        NodeStatus { version: "0.1.0".into(), pid: 17, resident_bytes: resident, anonymous_bytes: anonymous, status }
    }

    fn text(node: &NodeStatus, deliveries: &Deliveries, now: Wall) -> String {
        view(node, deliveries, Form::Lines, false, now).to_string()
    }

    fn in_terminal(status: &Status, height: usize) -> String {
        let layout = Layout { width: 80, has_colours: false };
        fitted_view(status, &Deliveries::default(), layout, height, noon()).render(layout)
    }

    /// Three servers in DNS on which `www` fails, and `others` are healthy.
    fn outage(others: &[&str]) -> Status {
        let members = (1..=3).map(|number| server(number, "alive", "down")).collect();
        let mut status = Status { members, known_size: 3, ..site() };
        status.receipts[0].published = vec!["web1".into(), "web2".into(), "web3".into()];
        for member in &mut status.members {
            for name in others {
                member.apps.push(AppStatus { name: (*name).into(), state: "up".into(), ..member.apps[0].clone() });
            }
        }
        status
    }

    #[test]
    fn a_terminal_gets_each_servers_health_and_a_shared_reason_once() {
        let text = in_terminal(&outage(&[]), 24);
        assert_eq!(text.matches("failing, in DNS").count(), 3, "{text}");
        assert_eq!(text.matches("its check fails").count(), 1, "{text}");
    }

    #[test]
    fn a_terminal_gets_one_line_for_all_departed_servers_that_are_out_of_dns() {
        let mut status = site();
        let gone =
            |number| MemberStatus { departure: Some(state::Departure::Forgotten), ..server(number, "left", "up") };
        status.members.extend((10..30).map(gone));
        status.receipts[0].published.push("web29".into());

        let text = in_terminal(&status, 50);
        assert!(text.contains("\n  gone: web10, web11, web12 and 16 more\n"), "{text}");
        assert!(text.contains("gone, in DNS") && !text.contains("web13"), "{text}");
    }

    #[test]
    fn a_witness_matters_only_to_two_servers() {
        for (known_size, is_used) in [(2, true), (4, false)] {
            let witness = Some(WitnessStatus { address: "192.0.2.9:443".into(), state: "down".into() });
            let status = Status { witness, known_size, ..site() };

            for text in [in_terminal(&status, 50), text(&node(status), &Deliveries::default(), noon())] {
                assert_eq!(
                    (text.contains("443 does not answer"), text.contains("unused")),
                    (is_used, !is_used),
                    "{text}"
                );
            }
        }
    }

    #[test]
    fn the_verdict_stays_visible_in_a_low_terminal() {
        let (status, verdict) = (outage(&["api", "blog", "mail", "shop"]), "CRITICAL: www is healthy on no server\n");
        assert_eq!(in_terminal(&status, 60).matches("web1  healthy").count(), 4);

        let folded = in_terminal(&status, 24);
        assert!(folded.lines().count() < 24 && folded.matches(verdict).count() == 1, "{folded}");
        assert!(folded.contains("web3  failing, in DNS") && folded.contains("shop: 3 of 3 servers up"), "{folded}");

        assert!(in_terminal(&status, 10).ends_with(verdict));
    }

    #[test]
    fn status_names_the_compilation_that_handlers_wait_for() {
        let starting = |name: &str, pending| HandlerStatus {
            name: name.into(),
            source: format!("file:{name}.wasm"),
            pending,
            ..HandlerStatus::default()
        };
        let handlers = vec![starting("dns", 1), starting("hook", 0)];
        let status = Status { handlers, compiling: Some("dns".into()), ..site() };
        let text = text(&node(status), &Deliveries::default(), noon());
        for line in [
            "- dns cannot run yet on web1: its component is being compiled",
            "  compiling  handler dns",
            "  handler    dns, starting: file:dns.wasm is being compiled; runs waiting: 1",
            "  handler    hook, starting: file:hook.wasm waits for the compilation of dns",
        ] {
            assert!(text.lines().any(|it| it == line), "{line}\n{text}");
        }
    }

    #[test]
    fn a_node_without_a_majority_says_so_in_the_first_line() {
        let text = text(&node(Status { quorum: false, ..site() }), &Deliveries::default(), noon());
        assert!(text.starts_with("CRITICAL: web1 sees 3 of 4 servers; changes nothing until"), "{text}");
    }
}
