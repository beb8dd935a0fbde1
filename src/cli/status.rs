//! `picored status`: the site as it is, what needs attention, and the asked node's own figures.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::process::ExitCode;

use picored_core::types::status::{
    HandlerStatus, LastRun, LastUpgrade, LeaderStatus, Level, ProblemStatus, Status, state,
};
use picored_core::types::time::Wall;

use super::client::Daemon;
use crate::admin::{Deliveries, NodeStatus, client};
use crate::daemon::driver::wall;
use crate::diagnostics::explain::verdict::{self, Section, Verdict};
use crate::diagnostics::explain::when::moment;
use crate::diagnostics::explain::{self, attention, rollouts};
use crate::telemetry::log::{add_line, printable};

/// Show which servers are in DNS, what needs attention, and the state of this server
///
/// If DNS updates fail or there is no majority, the first line says so. Then, for each application: which servers are in
/// DNS, which are not and why, which server wrote the record last, and whether it would survive the next failure.
/// Then what needs attention, with the remedy, and the figures of this server and its handlers.
///
/// With --check, the result is critical if the daemon does not answer, DNS updates fail, there is no majority, an
/// application is healthy on no server, a fallback is in force, or a failed server is in DNS. It is a warning if a
/// server has failed or anything needs attention. A server on standby, or out of DNS for maintenance or a stop, is OK.
///
/// With --json: one object with `version`, `pid`, `node`, `cluster`, `state`, `members` (each with its `apps`, and for
/// each `wanted`, `standby`, `check_failure` and `since`, when it came up or went down), `quorum`, `known_size`,
/// `unseen` (servers that count but were not seen since this one started), `unseen_by_app`, `protection` (the `state`
/// of each `app`: `protected`, `unprotected`, `by-choice`, `planned-work` or `unknown`), `missing_votes` (voters that do not answer),
/// `leader`, `witness`, `name_claim` (another live server with
/// this name), `renewed` (the others refused this server, and it has joined again), `holds`, `operator_holds`,
/// `selections` (applications with backups, the single-server mode or a fallback),
/// `receipts` (what was written last, by which server, and the DNS `record`), `dns` (the `records` of each DNS handler,
/// their `ttl`, and any `failure` or `warning`), `failed_updates`, `update_warnings`, `faults` (files and actions that do not
/// work), `listed` (files that may still list a server in maintenance), `turns`, `absent_handlers`, `problems` (each
/// with `kind`, `subject`, `level`, `since`, `text` and `remedy`), `notes` (likewise, if there are any),
/// `certificates` (those that expire soon), `foreign` (addresses in DNS
/// records that belong to no server), `handlers`, `compiling` (the handler that is being compiled), `rollouts`,
/// `datagrams`, `resident_bytes` and `anonymous_bytes` (null if the system does not report them).
#[derive(Debug, clap::Args)]
#[command(
    after_help = "Examples:\n  picored status\n  picored status --check\n  picored status --json | jq '.handlers[] | {name, state, \
                        last}'\n  curl --unix-socket /run/picored/picored.sock http://picored/v1/status"
)]
pub(super) struct Args {
    #[command(flatten)]
    daemon: Daemon,
    /// Print one line per problem for a monitoring system, and exit with 0 (OK), 1 (warning) or 2 (critical)
    #[arg(long, conflicts_with = "json")]
    check: bool,
}

pub(super) fn run(args: &Args) -> anyhow::Result<ExitCode> {
    if args.check {
        let (verdict, text) = check(ask(&args.daemon), wall());
        super::print(&text)?;
        return Ok(ExitCode::from(verdict as u8));
    }
    if args.daemon.json {
        super::print_json(&args.daemon.ask(async |socket| client::status(&socket).await)?)?;
    } else {
        let (status, deliveries) = ask(&args.daemon)?;
        super::print(&text(&status, &deliveries, wall()))?;
    }
    Ok(ExitCode::SUCCESS)
}

fn ask(daemon: &Daemon) -> anyhow::Result<(NodeStatus, Deliveries)> {
    daemon.ask(async |socket| Ok((client::status(&socket).await?, client::deliveries(&socket).await?)))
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

/// The problems of one section, each after `bullet` and with its remedy below it.
fn section(section: Section, problems: &[ProblemStatus], bullet: &str) -> String {
    let mut lines = String::new();
    for ProblemStatus { text, remedy, .. } in section.select(problems) {
        add_line(&mut lines, &format!("{bullet}{text}"));
        if !remedy.is_empty() {
            add_line(&mut lines, &format!("  {remedy}"));
        }
    }
    lines
}

fn text(node: &NodeStatus, deliveries: &Deliveries, now: Wall) -> String {
    let status = &node.status;
    let problems = verdict::problems(status, deliveries, now);
    let mut text = section(Section::Alarms, &problems, "");
    let apps = explain::apps(status);
    apps.iter().for_each(|app| text += &explain::text(status, app, false, now));
    if apps.is_empty() {
        text += "No server has an application.\n";
    }
    if !status.deploys.is_empty() {
        text += "\nReleases:\n";
        explain::deploys::lines(status).for_each(|line| add_line(&mut text, &format!("  {line}")));
    }
    if !status.turns.is_empty() {
        text += "\nTurns:\n";
        explain::turns::lines(status).iter().for_each(|line| add_line(&mut text, &format!("  {line}")));
    }
    let [findings, notes] = [Section::Attention, Section::Notes].map(|it| section(it, &problems, "- "));
    text += match findings.is_empty() {
        true if Verdict::of(&problems) == Verdict::Ok => "\nNothing needs attention.\n",
        true => "\nNothing else needs attention.\n",
        false => "\nNeeds attention:\n",
    };
    text += &findings;
    if !notes.is_empty() {
        text += &format!("\nNotes:\n{notes}");
    }
    text += "\nThis server:\n";
    for (name, value) in figures(node, now) {
        add_line(&mut text, &format!("  {name:<10} {value}"));
    }
    for handler in &status.handlers {
        add_line(&mut text, &format!("  {:<10} {}", "handler", of_handler(handler, status, now)));
        if let Some(signed) = &handler.signed {
            add_line(&mut text, &format!("  {:<10} {}", "", rollouts::section(signed)));
        }
        if let Some(last) = &handler.last {
            add_line(&mut text, &format!("  {:<10} {}", "", last_run(last, now)));
        }
    }
    for rollout in &status.rollouts {
        add_line(&mut text, &format!("  {:<10} {}", "rollout", rollouts::summary(rollout)));
    }
    text
}

/// The node's own figures, each with its label.
fn figures(node: &NodeStatus, now: Wall) -> Vec<(&'static str, String)> {
    let Status { node: name, cluster, state, members, quorum, known_size, leader, witness, renewed, datagrams, .. } =
        &node.status;
    let mut states = BTreeMap::new();
    for member in members.iter().filter(|member| !member.is_gone()) {
        *states.entry(member.shown_state()).or_insert(0) += 1;
    }
    let mut figures = vec![
        ("server", format!("{name} of cluster {cluster}, {state}")),
        ("process", format!("{}, picored {}", node.pid, node.version)),
        ("memory", format!("{} resident, {} anonymous", size(node.resident_bytes), size(node.anonymous_bytes))),
        ("servers", counts(&states)),
        ("quorum", format!("{}, of {known_size} known", if *quorum { "seen" } else { "not seen" })),
        ("leader", leader.as_ref().map_or("none".into(), |it| of_leader(it, now))),
        ("datagrams", counts(datagrams)),
    ];
    let gone = members.iter().filter(|member| member.is_gone());
    let gone: Vec<_> = gone.map(|member| format!("{} ({})", member.name, member.shown_state())).collect();
    figures.extend((!gone.is_empty()).then(|| ("gone", gone.join(", "))));
    let own = members.iter().find(|member| member.name == *name && !member.keys.is_empty());
    figures.extend(own.map(|own| ("key", own.keys.join(", also accepts "))));
    figures.extend(node.status.compiling.iter().map(|handler| ("compiling", format!("handler {handler}"))));
    figures.extend(witness.iter().map(|witness| ("witness", format!("{}, {}", witness.address, witness.state))));
    figures.extend(renewed.iter().map(|renewed| ("renewed", format!("{}: {renewed}", moment(&renewed.time, now)))));
    figures
}

fn of_leader(leader: &LeaderStatus, now: Wall) -> String {
    format!("{}, {}, since {}", leader.name, leader.company(), moment(&leader.since, now))
}

/// What a handler runs, and how its runs ended.
fn of_handler(handler: &HandlerStatus, status: &Status, now: Wall) -> String {
    let HandlerStatus { name, source, state, version, pin, upgrade, pending, outcomes, .. } = handler;
    if *state == state::Handler::Starting && version.is_none() {
        return format!(
            "{name}, starting: {source} {}; runs waiting: {pending}",
            attention::load_progress(name, status)
        );
    }
    let state = if *state == state::Handler::Starting { "starting" } else { state };
    let version = version.as_deref().map_or("no component", super::short);
    let pin = if pin.is_empty() { String::new() } else { format!(" ({pin})") };
    let pin = if handler.role.publishes { pin + "; publishes" } else { pin };
    let upgrade = upgrade.as_ref().map_or_else(String::new, |LastUpgrade { outcome, reason, time }| {
        let reason = if reason.is_empty() { String::new() } else { format!(": {reason}") };
        format!("; {outcome} at {}{reason}", moment(time, now))
    });
    format!("{name}, {state}: {source} {version}{pin}{upgrade}; runs waiting: {pending}, ended: {}", counts(outcomes))
}

fn last_run(last: &LastRun, now: Wall) -> String {
    let LastRun { event, scope, outcome, text, time, attempt, run_ms, warning: _ } = last;
    let attempt = if *attempt > 1 { format!(", try {attempt}") } else { String::new() };
    format!("last run at {} for {scope} ({event}): {outcome} in {run_ms:.1} ms{attempt}: {text}", moment(time, now))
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
    use picored_core::types::status::{OperatorHoldStatus, Protection, ProtectionStatus};

    use super::*;
    use crate::diagnostics::explain::tests::{noon, site};

    fn node(status: Status) -> NodeStatus {
        let (resident, anonymous) = (Some(9 << 20), Some(2_000_000));
        NodeStatus { version: "0.1.0".into(), pid: 17, resident_bytes: resident, anonymous_bytes: anonymous, status }
    }

    #[test]
    fn the_site_comes_first_then_what_needs_attention_then_the_node() {
        let mut status = site();
        status.cluster = "example".into();
        let (state, answer) = (Protection::Unprotected, "not protected: the reason".into());
        status.protection = vec![ProtectionStatus { app: "www".into(), state, text: answer }];
        status.problems = vec![ProblemStatus {
            kind: "seed".into(),
            since: "2026-01-31T11:58:00.000Z".into(),
            text: "the seed 192.0.2.9:7946 does not answer over UDP".into(),
            remedy: "Check the address in cluster.seeds.".into(),
            ..ProblemStatus::default()
        }];
        status.operator_holds = vec![OperatorHoldStatus { name: "web4".into(), node: "web1".into(), until: None }];
        status.datagrams = BTreeMap::from([("accepted".into(), 10), ("sent".into(), 12)]);
        let last = LastRun {
            warning: None,
            event: "reconcile".into(),
            scope: "www".into(),
            outcome: "done".into(),
            text: "A: 192.0.2.1 192.0.2.4 (unchanged)".into(),
            time: "2026-01-31T11:59:50.000Z".into(),
            attempt: 1,
            run_ms: 12.34,
        };
        status.handlers = vec![HandlerStatus {
            name: "dns".into(),
            source: "builtin:dns-powerdns".into(),
            state: "ready".into(),
            version: Some("0123456789abcdef".repeat(4)),
            pin: "builtin".into(),
            outcomes: BTreeMap::from([("done".into(), 3)]),
            last: Some(last),
            ..HandlerStatus::default()
        }];
        assert_eq!(
            text(&node(status), &Deliveries::default(), noon()),
            "\
www (www.example.org): 2 of 4 servers in DNS
  web1  in DNS      192.0.2.1
  web2  not in DNS  192.0.2.2  since 11:49:59 UTC (10 min ago): its check fails
  web3  not in DNS  192.0.2.3  since 2026-01-29 08:00 UTC (2 days ago): the server does not answer
  web4  in DNS      192.0.2.4
  last written by web4 at 11:50:00 UTC (10 min ago)
  not protected: the reason

Needs attention:
- since 11:58:00 UTC (2 min ago): the seed 192.0.2.9:7946 does not answer over UDP
  Check the address in cluster.seeds.
- an operator holds web4 on web1: it stays in DNS if it fails
  To end this, run `picored release web4` on web1.

This server:
  server     web1 of cluster example, joined
  process    17, picored 0.1.0
  memory     9.0 MiB resident, 1.9 MiB anonymous
  servers    3 alive, 1 down
  quorum     seen, of 4 known
  leader     none
  datagrams  10 accepted, 12 sent
  handler    dns, ready: builtin:dns-powerdns 0123456789ab (builtin); runs waiting: 0, ended: 3 done
             last run at 11:59:50 UTC (10 s ago) for www (reconcile): done in 12.3 ms: A: 192.0.2.1 192.0.2.4 (unchanged)
"
        );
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
            "  handler    hook, starting: file:hook.wasm waits for the compilation of dns; runs waiting: 0",
        ] {
            assert!(text.lines().any(|it| it == line), "{line}\n{text}");
        }
    }

    #[test]
    fn a_node_without_a_majority_says_so_in_the_first_line() {
        let text = text(&node(Status { quorum: false, ..site() }), &Deliveries::default(), noon());
        assert!(text.starts_with("web1 sees 3 of 4 servers; changes nothing until"), "{text}");
        assert!(text.contains("\n\nNothing else needs attention.\n\nThis server:\n"), "{text}");
    }
}
