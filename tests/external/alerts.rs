//! The documented alert rules, tested with `promtool test rules`.
//!
//! The rules come from the text of `docs/metrics.md`. The series come from the daemon's own rendering of a status, once
//! for each minute of a scenario.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;
use std::sync::Arc;

use picored::diagnostics::{Verdict, current_problems};
use picored::telemetry::metrics::Metrics;
use picored_core::types::event::{EventKind, Outcome};
use picored_core::types::status::{
    AppStatus, CertificateStatus, DnsFailure, DnsStatus, HandlerStatus, HoldStatus, Level, MemberStatus, ProblemKind,
    ReceiptStatus, SelectionStatus, Status, TurnPhase, TurnStatus, TurnWork, WitnessStatus,
};
use picored_core::types::stored_delivery::{LastEnd, StoredDelivery};
use picored_core::types::time::Wall;
use serde_json::json;

const DOCS: &str = include_str!("../../docs/metrics.md");
const RULES_FILE: &str = "picored.rules.yml";
/// The length of each scenario.
const MINUTES: u64 = 60;
/// The alert for any problem, and after how many minutes it fires.
const CATCH_ALL: (&str, u64) = ("PicoredNeedsAttention", 10);

/// The code block of the docs that contains `text`, without its language.
fn block(text: &str) -> &'static str {
    let block = DOCS.split("```").skip(1).step_by(2).find(|block| block.contains(text));
    block.unwrap().split_once('\n').unwrap().1
}

/// Runs promtool in a directory with the documented rules, and with `input` as its last argument.
fn promtool(arguments: [&str; 2], input: &str) {
    let directory = tempfile::tempdir().unwrap();
    let file = Path::new("input.yml");
    fs::write(directory.path().join(RULES_FILE), block("groups:")).unwrap();
    fs::write(directory.path().join(file), input).unwrap();
    let output = Command::new("promtool").args(arguments).arg(file).current_dir(&directory).output();
    let output = output.expect("promtool is missing: apt-get install prometheus");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&[output.stdout, output.stderr].concat()));
}

fn healthy() -> Status {
    let member = |name: &str| MemberStatus {
        name: name.into(),
        state: "alive".into(),
        apps: vec![AppStatus { name: "www".into(), state: "up".into(), ..AppStatus::default() }],
        ..MemberStatus::default()
    };
    Status {
        node: "web1".into(),
        state: "joined".into(),
        quorum: true,
        members: ["web1", "web2", "web3"].map(member).into(),
        handlers: vec![HandlerStatus { name: "dns".into(), state: "ready".into(), ..HandlerStatus::default() }],
        witness: Some(WitnessStatus { address: "192.0.2.1:443".into(), state: "up".into() }),
        ..Status::default()
    }
}

/// Scrapes web1 once a minute, and expects exactly the given alerts at the given minutes. `scenario` gets the minute and
/// the status of the minute before. A server without a name does not answer.
///
/// In addition, [`CATCH_ALL`] must fire exactly when `status --check` has stayed other than OK. Returns whether it did.
fn assert_alerts(scenario: impl Fn(u64, &mut Status), expected: &[(u64, &[&str])]) -> bool {
    const TARGET: &str = r#"job="picored",instance="web1:9946""#;
    let (metrics, mut status) = (Metrics::new(current_problems), healthy());
    let (mut not_ok_for, mut lasting) = (0, BTreeSet::new());
    let mut series: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for minute in 0..=MINUTES {
        scenario(minute, &mut status);
        not_ok_for = if Verdict::of(&current_problems(&status)) == Verdict::Ok { 0 } else { not_ok_for + 1 };
        lasting.extend((not_ok_for > CATCH_ALL.1).then_some(minute));
        let page = String::from_utf8(metrics.text(&status)).unwrap();
        let page = if status.node.is_empty() { "up 0".into() } else { page + "up 1" };
        for line in page.lines().filter(|line| !line.starts_with('#') && !line.contains("_bucket")) {
            let (name, value) = line.rsplit_once(' ').unwrap();
            let (name, labels) = name.split_once('{').unwrap_or((name, "}"));
            // Prometheus marks a series as stale when a scrape lacks it.
            let absent = || vec!["stale".to_owned(); MINUTES as usize + 1];
            series.entry(format!("{name}{{{TARGET},{labels}")).or_insert_with(absent)[minute as usize] = value.into();
        }
    }
    let series = series.iter().map(|(name, values)| json!({ "series": name, "values": values.join(" ") }));
    let checks = expected.iter().map(|(minute, alerts)| {
        let alerts = alerts.iter().chain(lasting.contains(minute).then_some(&CATCH_ALL.0));
        let samples = alerts.map(|name| json!({ "labels": format!("{{alertname={name:?}}}"), "value": 1 }));
        json!({
            "expr": r#"count by (alertname) (ALERTS{alertstate="firing"})"#,
            "eval_time": format!("{minute}m"),
            "exp_samples": samples.collect::<Vec<_>>(),
        })
    });
    let (series, checks): (Vec<_>, Vec<_>) = (series.collect(), checks.collect());
    let test = json!({ "interval": "1m", "input_series": series, "promql_expr_test": checks });
    promtool(["test", "rules"], &json!({ "rule_files": [RULES_FILE], "tests": [test] }).to_string());
    expected.iter().any(|(minute, _)| lasting.contains(minute))
}

fn time(minute: u64) -> Wall {
    Wall(1_800_000_000_000 + minute * 60_000)
}

fn count(status: &mut Status, outcome: &str) {
    *status.handlers[0].outcomes.entry(outcome.into()).or_default() += 1;
}

fn fail_permanently(minute: u64, status: &mut Status) {
    count(status, "permanent");
    status.dead.push(Arc::new(StoredDelivery {
        is_queued: false,
        attributes: Vec::new(),
        handler: "dns".parse().unwrap(),
        number: minute,
        event: EventKind::Reconcile,
        event_id: "event-1".into(),
        app: Some("www".parse().unwrap()),
        event_app: None,
        member: None,
        happened: time(minute),
        attempt: 1,
        time: time(minute),
        paused: false,
        outcome: Outcome::Permanent,
        last: LastEnd { ended_as: "permanent".into(), text: "401 Unauthorized".into() },
    }));
}

fn succeed_on_web2(minute: u64, status: &mut Status) {
    status.receipts.push(ReceiptStatus {
        handler: Some("dns".into()),
        app: "www".into(),
        node: "web2".into(),
        time: time(minute).rfc3339(),
        revision: "1".into(),
        published: Vec::new(),
        fallback: false,
        record: None,
        records: Vec::new(),
    });
}

#[test]
fn scrape_example_is_valid_and_reaches_the_documented_address() {
    let config = block("scrape_configs:");
    promtool(["check", "config"], config);
    let listen: SocketAddr = block("[metrics]").split('"').nth(1).unwrap().parse().unwrap();
    assert!(listen.ip().is_unspecified(), "other hosts cannot scrape {listen}");
    assert!(config.contains(&format!("\"web1:{}\"", listen.port())), "{config}");
}

#[test]
fn one_permanent_failure_fires_until_another_server_makes_up_for_it() {
    let scenario = |minute, status: &mut Status| match minute {
        5 => fail_permanently(minute, status),
        50 => succeed_on_web2(minute, status),
        _ => {}
    };
    let failing: &[&str] = &["PicoredHandlerFailing"];
    assert_alerts(scenario, &[(4, &[]), (7, failing), (26, failing), (49, failing), (50, &[])]);
}

#[test]
fn failures_that_are_made_up_for_at_once_never_fire() {
    let scenario = |minute, status: &mut Status| match minute {
        5 => (0..10).for_each(|_| fail_permanently(minute, status)),
        6 => succeed_on_web2(minute, status),
        _ => {}
    };
    assert_alerts(scenario, &(0..=MINUTES).map(|minute| (minute, &[][..])).collect::<Vec<_>>());
}

#[test]
fn one_failure_every_five_minutes_fires_although_retries_succeed() {
    let scenario = |minute, status: &mut Status| {
        if minute % 5 == 1 && minute < 45 {
            count(status, "retry");
            count(status, "done");
        }
    };
    assert_alerts(scenario, &[(22, &["PicoredRunsFail"]), (44, &["PicoredRunsFail"]), (52, &[])]);
}

#[test]
fn removing_a_handler_ends_its_alerts() {
    let scenario = |minute, status: &mut Status| match minute {
        1..30 => fail_permanently(minute, status),
        30 => status.handlers.clear(),
        _ => {}
    };
    assert_alerts(scenario, &[(29, &["PicoredHandlerFailing", "PicoredRunsFail"]), (30, &[])]);
}

/// Gives www the primary mode, with `count` primaries. The other servers are replicas.
fn set_primaries(status: &mut Status, count: usize) {
    status.selections =
        vec![SelectionStatus { app: "www".into(), mode: "primary".into(), ..SelectionStatus::default() }];
    for (index, member) in status.members.iter_mut().enumerate() {
        let app = &mut member.apps[0];
        (app.state, app.standby) = (if index < count { "up" } else { "down" }.into(), index >= count);
    }
}

#[test]
fn replicas_fire_no_alert_until_the_primary_is_missing() {
    let scenario = |minute, status: &mut Status| set_primaries(status, usize::from(minute < 30));
    assert_alerts(scenario, &[(29, &[]), (40, &["PicoredNotOnePrimary"])]);
}

#[test]
fn each_lasting_fault_fires_its_own_alert() {
    type Fault = fn(&mut Status);
    let faults: [(&str, Fault); 10] = [
        ("PicoredGone", |status| status.node.clear()),
        ("PicoredNoMajority", |status| status.quorum = false),
        ("PicoredServerDown", |status| status.members[2].state = "down".into()),
        ("PicoredAppDown", |status| status.members[2].apps[0].state = "down".into()),
        ("PicoredChangeHeldBack", |status| {
            status.holds.push(HoldStatus { app: "www".into(), member: "web3".into(), reason: "budget".into() });
        }),
        ("PicoredHandlerNotReady", |status| status.handlers[0].state = "config-mismatch".into()),
        ("PicoredFallback", |status| {
            let selection = SelectionStatus { app: "www".into(), fallback_active: true, ..SelectionStatus::default() };
            status.selections = vec![selection];
        }),
        ("PicoredNotOnePrimary", |status| set_primaries(status, 2)),
        ("PicoredCertificateExpiring", |status| {
            let (node, app, until) = (status.node.clone(), Some("www".into()), time(MINUTES).rfc3339());
            status.certificates = vec![CertificateStatus { node, app, until, ..CertificateStatus::default() }];
        }),
        ("PicoredWitnessDown", |status| status.witness.as_mut().unwrap().state = "down".into()),
    ];
    for (alert, fault) in faults {
        let scenario = |minute, status: &mut Status| match minute {
            10 => fault(status),
            40 => *status = healthy(),
            _ => {}
        };
        assert_alerts(scenario, &[(11, &[]), (25, &[alert]), (40, &[])]);
    }
    let documented: BTreeSet<_> = DOCS.lines().filter_map(|line| line.trim().strip_prefix("- alert: ")).collect();
    let tested = faults.iter().map(|(alert, _)| *alert).chain([
        CATCH_ALL.0,
        "PicoredHandlerFailing",
        "PicoredRunsFail",
        "PicoredDnsUpdatesFail",
        "PicoredDnsWrong",
    ]);
    assert_eq!(documented, tested.collect(), "every documented alert has a test");
}

#[test]
fn revoked_token_fires_and_so_does_the_dead_server_that_stays_in_dns() {
    let scenario = |minute, status: &mut Status| match minute {
        0 => {
            succeed_on_web2(minute, status);
            status.receipts[0].record = Some("www.example.org".into());
            status.receipts[0].published = status.members.iter().map(|member| member.name.clone()).collect();
            status.members.iter_mut().for_each(|member| member.apps[0].wanted = true);
            status.dns = vec![DnsStatus { app: "www".into(), ..DnsStatus::default() }];
        }
        5 => status.dns[0].failure = Some(DnsFailure::default()),
        20 => status.members[2].apps[0].wanted = false,
        30 => (status.dns[0].failure, status.receipts[0].published) = (None, vec!["web1".into(), "web2".into()]),
        _ => {}
    };
    let (fail, wrong) = ("PicoredDnsUpdatesFail", "PicoredDnsWrong");
    assert_alerts(scenario, &[(4, &[]), (7, &[fail]), (22, &[fail, wrong]), (30, &[])]);
}

#[test]
fn problems_of_all_kinds_in_succession_keep_the_alert_firing_and_notes_fire_none() {
    let every_minute: Vec<_> = (0..=MINUTES).map(|minute| (minute, &[][..])).collect();
    let (notes, others): (Vec<_>, Vec<_>) = ProblemKind::KNOWN.iter().partition(|kind| kind.level() == Level::Note);
    for (kinds, fires) in others.chunks(MINUTES as usize).map(|kinds| (kinds, true)).chain([(&notes[..], false)]) {
        let scenario = |minute, status: &mut Status| {
            status.problems = vec![kinds[minute as usize % kinds.len()].clone().about("web1", "wrong", "Repair it.")];
        };
        assert_eq!(assert_alerts(scenario, &every_minute), fires);
    }
}

#[test]
fn failed_turn_fires_and_planned_maintenance_does_not() {
    let turn = json!({ "node": "web2", "work": TurnWork::Action, "phase": TurnPhase::Failed, "text": "", "failure": "exit 1" });
    let failed: TurnStatus = serde_json::from_value(turn).unwrap();
    for turns in [vec![failed], Vec::new()] {
        let scenario = |_, status: &mut Status| {
            (status.members[1].apps[0].state, status.turns) = ("maintenance".into(), turns.clone());
        };
        assert_eq!(assert_alerts(scenario, &[(9, &[]), (10, &[])]), !turns.is_empty());
    }
}
