//! What a drill has found stays in the status until a drill passes the same step.

use picored_core::config::{self, TcpCheck};
use picored_core::types::drill::DrillStep::{Check, Dns, Full, Look, Remove, Return, Start, Stop};
use picored_core::types::drill::{DrillReport, DrillStep};
use picored_core::types::event::RunEnd;
use picored_core::types::status::DrillResult::{Failed, Partial, Passed, Refused};
use picored_core::types::status::{DrillResult, ProblemKind, ProblemStatus, Protection};

use crate::net::{Net, node_name, www};

/// The steps that a drill without `--stop` passes.
const WITHOUT_STOP: &[DrillStep] = &[Look, Remove, Dns, Return];

/// Records a drill of web1, and returns the result that its status has then.
fn drill(net: &mut Net, result: DrillResult, step: Option<DrillStep>, passed: &[DrillStep]) -> DrillResult {
    drill_on(net, 0, result, step, passed)
}

fn drill_on(
    net: &mut Net,
    machine: usize,
    result: DrillResult,
    step: Option<DrillStep>,
    passed: &[DrillStep],
) -> DrillResult {
    let reason = step.map(|step| format!("fault in {}", step.as_str())).unwrap_or_default();
    let report = DrillReport { result, reason, step, passed: passed.to_vec() };
    let status = net.with_node(machine, |node, now| node.record_drill(now, &www(), &report)).unwrap();
    net.run(60_000);
    status.result
}

fn warning(net: &Net) -> Option<ProblemStatus> {
    net.node(0).status().problems.into_iter().find(|it| it.kind == ProblemKind::Drill)
}

fn is_protected(net: &Net) -> bool {
    net.node(0).status().protection[0].state == Protection::Protected
}

#[test]
fn failure_outlasts_a_restart_and_each_drill_that_skips_its_step() {
    let mut net = Net::settled(1, 3);
    drill(&mut net, Failed, Some(Check), WITHOUT_STOP);
    net.kill(0);
    net.start(0);
    net.run(60_000);

    assert_eq!(drill(&mut net, Partial, None, WITHOUT_STOP), Failed);
    assert_eq!(drill(&mut net, Partial, None, &[Stop, Start, Full]), Failed);
    assert_eq!(drill(&mut net, Refused, None, &[]), Failed);
    assert!(warning(&net).unwrap().remedy.contains("picored drill --stop") && !is_protected(&net));

    assert_eq!(drill(&mut net, Passed, None, &DrillStep::ALL), Passed);
    assert!(warning(&net).is_none());
}

/// For each server, whether it has the warning, and whether it calls the site protected.
fn verdicts(net: &Net) -> ([bool; 3], [bool; 3]) {
    let all = [0, 1, 2].map(|machine| net.node(machine).status());
    let warns = all.each_ref().map(|it| it.problems.iter().any(|it| it.kind == ProblemKind::Drill));
    (warns, all.map(|it| it.protection[0].state == Protection::Protected))
}

/// Lets a server check this port at its own address.
fn change_check(net: &mut Net, machine: usize, port: u16) {
    let mut new = net.running_config(machine);
    new.apps[0].check = config::Check::Tcp(TcpCheck::new(format!("192.0.2.{machine}"), port));
    net.reconfigure(machine, new).unwrap();
    net.run(30_000);
}

fn change_publisher(net: &mut Net) {
    for machine in 0..3 {
        let mut new = net.running_config(machine);
        new.handlers[0].config.insert("ttl".into(), "30".into());
        net.reconfigure(machine, new).unwrap();
    }
    net.run(30_000);
}

#[test]
fn blind_check_must_be_corrected_on_each_server() {
    let mut net = Net::settled(1, 3);
    (0..3).for_each(|machine| change_check(&mut net, machine, 80));
    drill(&mut net, Failed, Some(Check), WITHOUT_STOP);
    assert_eq!(net.node(1).status().drills[0].result, DrillResult::Untested);

    change_check(&mut net, 0, 8000);
    drill(&mut net, Passed, None, &DrillStep::ALL);
    assert_eq!(verdicts(&net), ([false, true, true], [false; 3]));

    drill_on(&mut net, 1, Passed, None, &DrillStep::ALL);
    assert_eq!(verdicts(&net), ([false, false, true], [false; 3]));

    change_check(&mut net, 2, 8000);
    assert_eq!(verdicts(&net), ([false; 3], [true; 3]));
}

#[test]
fn server_that_was_off_hears_of_a_blind_check_after_its_correction() {
    let mut net = Net::settled(1, 3);
    net.kill(2);
    drill(&mut net, Failed, Some(Check), WITHOUT_STOP);
    (0..2).for_each(|machine| change_check(&mut net, machine, 8000));

    net.start(2);
    net.run(120_000);
    assert_eq!(verdicts(&net), ([false, false, true], [false; 3]));
}

#[test]
fn neither_another_check_nor_another_failure_raises_a_warning_elsewhere() {
    for (step, expected) in [(Check, [true, true, false]), (Stop, [true, false, false])] {
        let mut net = Net::settled(1, 3);
        change_check(&mut net, 2, 8000);
        drill(&mut net, Failed, Some(step), &[]);
        assert_eq!(verdicts(&net), (expected, [false; 3]));
    }
}

#[test]
fn failure_ends_only_with_the_setting_that_its_step_has_tested() {
    let [new_check, new_publisher]: [fn(&mut Net); 2] = [|net| change_check(net, 0, 8000), change_publisher];
    for (step, other, own) in [(Check, new_publisher, new_check), (Dns, new_check, new_publisher)] {
        let mut net = Net::settled(1, 3);
        drill(&mut net, Failed, Some(step), &[]);

        other(&mut net);
        assert!(warning(&net).is_some() && net.node(0).status().drills[0].result == Failed, "{step:?}");

        own(&mut net);
        assert!(warning(&net).is_none(), "{step:?}");
    }
}

#[test]
fn new_version_of_a_publisher_outdates_a_pass_but_no_failure() {
    for (result, afterwards) in [(Passed, DrillResult::Outdated), (Failed, Failed)] {
        let mut net = Net::settled(1, 3);
        drill(&mut net, result, None, &[]);

        let dns = net.template().handlers[0].name.clone();
        (0..3).for_each(|machine| net.upgrade(machine, &dns, 2));
        net.run(10_000);
        assert_eq!(net.node(0).status().drills[0].result, afterwards);
    }
}

#[test]
fn failure_of_an_early_step_needs_no_stop() {
    let mut net = Net::settled(1, 3);
    drill(&mut net, Failed, Some(Dns), &[Look, Remove, Return]);
    assert!(warning(&net).unwrap().remedy.contains("`picored drill`"));

    assert_eq!(drill(&mut net, Partial, None, WITHOUT_STOP), Partial);
    assert!(warning(&net).is_none() && is_protected(&net));
}

#[test]
fn later_failure_does_not_replace_an_earlier_one() {
    let mut net = Net::settled(1, 3);
    drill(&mut net, Failed, Some(Check), WITHOUT_STOP);
    drill(&mut net, Failed, Some(Look), &[]);
    drill(&mut net, Refused, Some(Look), &[]);
    assert!(warning(&net).unwrap().text.ends_with("fault in look"));

    drill(&mut net, Partial, None, WITHOUT_STOP);
    assert!(warning(&net).unwrap().text.ends_with("fault in check"));
}

#[test]
fn another_page_withdraws_the_protection_with_a_note() {
    let mut net = Net::settled(1, 3);
    assert_eq!(drill(&mut net, Refused, Some(Look), &[]), Refused);
    drill(&mut net, Refused, None, &[]);

    let status = net.node(0).status();
    assert!(status.problems.is_empty() && !is_protected(&net));
    assert!(status.notes.iter().any(|it| it.text.contains("fault in look") && it.remedy.contains("`picored drill`")));

    drill(&mut net, Partial, None, WITHOUT_STOP);
    assert!(is_protected(&net));
}

#[test]
fn failure_that_0_7_0_has_stored_needs_a_full_drill() {
    let mut net = Net::settled(1, 3);
    drill(&mut net, Failed, Some(Dns), &[]);
    net.kill(0);
    net.disk_mut(0).turns.drills.get_mut(&www()).unwrap().findings.clear();
    net.start(0);
    net.run(60_000);

    assert_eq!(drill(&mut net, Partial, None, WITHOUT_STOP), Failed);
    assert!(warning(&net).unwrap().remedy.contains("--stop"));
    assert_eq!(drill(&mut net, Partial, None, &[Full]), Partial);
}

#[test]
fn each_server_can_tell_a_refused_writer_from_a_passing_error() {
    for (end, is_refused) in [(RunEnd::Permanent("403".into()), true), (RunEnd::Retry("503".into()), false)] {
        let mut net = Net::settled(1, 3);
        let first = net.writer().unwrap();
        let refused_on = |net: &Net| [0, 1, 2].map(|machine| net.node(machine).status().dns.remove(0).refused_on);

        net.run_ends.insert(first, end);
        net.set_apps(2, false);
        net.run(30_000);
        assert_ne!(net.writer(), Some(first));
        assert_eq!(refused_on(&net), [(); 3].map(|()| is_refused.then(|| node_name(first).to_string())));

        net.run_ends.clear();
        net.run(1_800_000);
        assert_eq!(refused_on(&net), [None, None, None]);
    }
}

#[test]
fn finding_of_a_stopped_server_counts_until_it_is_forgotten() {
    for is_forgotten in [false, true] {
        let mut net = Net::settled(1, 2);
        change_check(&mut net, 1, 8000);
        drill_on(&mut net, 1, Failed, Some(Check), WITHOUT_STOP);
        // One of two servers gives its vote up when it stops.
        net.stop(1);
        net.run_until("web2 has ended", 300_000, |net| !net.is_running(1));
        if is_forgotten {
            net.forget(0, 1).unwrap();
        }

        change_check(&mut net, 0, 8000);

        assert_eq!(warning(&net).is_some(), !is_forgotten);
    }
}

#[test]
fn blind_http_check_is_a_warning_on_servers_that_ask_their_own_address() {
    let mut net = Net::settled(1, 3);
    for (machine, path) in ["health", "health", "other"].into_iter().enumerate() {
        let text = format!(
            "node = {{ name = 'a', bind = '127.0.0.1:1' }}\ncluster.name = 'c'\n\
             [[app]]\nname = 'www'\npublish = ['192.0.2.1']\ncheck.http = 'http://192.0.2.{machine}/{path}'"
        );
        let mut new = net.running_config(machine);
        new.apps[0].check = config::Config::parse(&text).unwrap().apps.remove(0).check;
        net.reconfigure(machine, new).unwrap();
    }
    net.run(30_000);

    drill(&mut net, Failed, Some(Check), WITHOUT_STOP);
    assert_eq!(verdicts(&net).0, [true, true, false]);
}

#[test]
fn blind_check_of_another_server_outlasts_the_repair_of_an_own_finding() {
    let mut net = Net::settled(1, 3);
    drill_on(&mut net, 1, Failed, Some(Dns), &[]);
    drill(&mut net, Failed, Some(Check), WITHOUT_STOP);
    change_check(&mut net, 0, 8000);
    change_check(&mut net, 2, 8000);

    drill_on(&mut net, 1, Partial, None, WITHOUT_STOP);
    assert_eq!(verdicts(&net).0, [false, true, false]);
}
