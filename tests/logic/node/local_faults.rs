//! Files and actions that fail: their retries, and what other nodes, the chat and a drain learn of them.

use std::time::Duration;

use picored_core::config::{Drain, Handler, RunOn};
use picored_core::node::{Notice, Settings};
use picored_core::protocol::message::MaintenanceOrder;
use picored_core::types::event::{EventKind, Outcome, RunEnd};

use crate::net::{Net, chat, names, node_name, seeds};
use crate::single_scope::{runs_on, with_file_handler};

/// Three nodes with a notifier. The first one has a handler with a file, or else with an action.
fn settled(seed: u64, has_action: bool) -> Net {
    let mut net = Net::new(seed);
    net.settle_with(3, |slot, settings| configure(slot, settings, has_action));
    net.handlers.chat.clear();
    net
}

fn configure(slot: usize, settings: &mut Settings, has_action: bool) {
    with_file_handler(settings);
    if has_action {
        let Handler { files, actions, run_on, .. } = &mut settings.handlers[0];
        (*files, *actions, *run_on) = (Vec::new(), vec!["deploy".parse().unwrap()], RunOn::Every);
    }
    settings.handlers.truncate(usize::from(slot == 0));
    settings.handlers.push(chat());
    settings.governor.flap_hold = Duration::ZERO;
}

fn set(net: &mut Net, text: &str) {
    net.set_value(1, &"release".parse().unwrap(), text.parse().ok()).unwrap();
}

fn fail(net: &mut Net) {
    net.run_ends.insert(0, RunEnd::Retry("reload failed".into()));
}

pub(crate) fn done_with(attributes: &[(&str, &str)]) -> RunEnd {
    let attributes = attributes.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect();
    RunEnd::Done { changed: false, text: String::new(), attributes }
}

/// The nodes whose files may list a member in maintenance, as `slot` sees it.
fn listed(net: &Net, slot: usize) -> Vec<String> {
    net.node(slot).status().listed.into_iter().map(|it| it.node).collect()
}

/// Lets the application of the third node fail and recover for `ms`.
fn flap(net: &mut Net, ms: u64) {
    for _ in 0..ms / 30_000 {
        for answers in [false, true] {
            net.set_apps(2, answers);
            net.run(15_000);
        }
    }
}

#[test]
fn a_failing_deploy_stops_after_sixteen_tries_whatever_happens_meanwhile() {
    let mut net = settled(1, true);
    fail(&mut net);
    set(&mut net, "v2");
    flap(&mut net, 900_000);
    assert_eq!(runs_on(&net, 0).len(), 16);
    assert_eq!(net.node(0).status().dead.len(), 1);
    set(&mut net, "v3");
    net.run(2500);
    let attempts: Vec<_> = runs_on(&net, 0)[16..].iter().map(|(_, run)| run.delivery.attempt).collect();
    assert_eq!(attempts, [1, 2], "a new value starts over");
}

#[test]
fn a_file_that_was_given_up_gets_one_try_a_minute_and_recovers() {
    let mut net = settled(1, false);
    fail(&mut net);
    flap(&mut net, 600_000);
    let runs = runs_on(&net, 0);
    assert!(runs.len() > 17 && runs[15..].windows(2).all(|pair| pair[1].0 - pair[0].0 >= 60_000), "{}", runs.len());
    net.run_ends.clear();
    flap(&mut net, 90_000);
    assert_eq!(runs_on(&net, 0).last().unwrap().1.delivery.attempt, 1);
}

#[test]
fn the_operator_can_run_a_failing_handler_at_once() {
    let mut net = settled(1, true);
    fail(&mut net);
    set(&mut net, "v2");
    net.run(400_000);
    net.run_ends.clear();
    net.run_now(0, &"backends".parse().unwrap(), EventKind::Reconcile).unwrap();
    net.run(2000);
    assert_eq!((runs_on(&net, 0).len(), net.node(1).status().faults), (17, Vec::new()));
}

#[test]
fn a_failing_file_is_one_incident_on_all_nodes_also_across_a_restart() {
    for seed in seeds(5) {
        let mut net = settled(seed, false);
        fail(&mut net);
        set(&mut net, "v2");
        net.run(12_000);
        for slot in 0..3 {
            let faults = net.node(slot).status().faults;
            let faults: Vec<_> = faults.iter().map(|it| (it.node.as_str(), it.text.as_str(), it.is_warning)).collect();
            assert_eq!(faults, [(node_name(0).as_str(), "backends: reload failed", false)]);
        }
        let opened = format!("A file or action fails on {}: backends: reload failed", node_name(0));
        assert_eq!(net.chat(), [&opened]);
        net.stop_for_restart(0);
        net.start_with(0, |settings| configure(0, settings, false));
        net.run(60_000);
        assert_eq!(net.chat(), [&opened]);
        net.run_ends.clear();
        // The next retry may be a recovery run, so the repair can take two of the longest backoffs.
        net.run(60_000);
        let over = format!("All clear: files and actions no longer fail on {}.", node_name(0));
        assert_eq!(net.chat(), [&opened, &over]);
        assert_eq!(net.node(2).status().faults, []);
    }
}

#[test]
fn servers_that_fail_together_share_one_message() {
    let mut net = Net::new(1);
    net.settle_with(5, |_, settings| configure(0, settings, true));
    net.handlers.failing_actions = (0..5).collect();
    set(&mut net, "v2");
    net.run(60_000);
    let [message] = net.chat()[..] else { panic!("{:?}", net.chat()) };
    assert!(names(0..5).iter().all(|name| message.contains(name)), "{message}");
}

#[test]
fn a_failure_that_one_retry_repairs_is_no_incident() {
    let mut net = settled(1, false);
    fail(&mut net);
    set(&mut net, "v2");
    net.run_until("the first try has failed", 2000, |net| net.outcomes().contains(&Outcome::Retry));
    net.run_ends.clear();
    net.run(30_000);
    assert_eq!((runs_on(&net, 0).len(), net.chat()), (2, Vec::new()));
}

#[test]
fn a_warning_is_shown_everywhere() {
    let mut net = settled(1, false);
    net.run_ends.insert(0, done_with(&[("warning", "web2 is left out")]));
    set(&mut net, "v2");
    net.run(12_000);
    let fault = net.node(2).status().faults.remove(0);
    assert_eq!((fault.is_warning, fault.text.as_str(), net.chat().len()), (true, "backends: web2 is left out", 1));
}

#[test]
fn maintenance_is_confirmed_only_when_the_proxy_has_written_its_file() {
    for end in [RunEnd::Retry("reload failed".into()), done_with(&[("stale", "true")])] {
        let mut net = settled(1, false);
        net.run_ends.insert(0, end);
        let order = MaintenanceOrder { on: true, ..MaintenanceOrder::default() };
        net.with_node(2, |node, now| node.order_maintenance(now, &node_name(1), order)).unwrap();
        net.run(20_000);
        assert_eq!([listed(&net, 1), listed(&net, 2)], [names([0]), names([0])]);
        net.run_ends.clear();
        set(&mut net, "v2");
        net.run(6000);
        assert_eq!([listed(&net, 1), listed(&net, 2)], [names([]), names([])]);
    }
}

#[test]
fn a_silent_proxy_counts_as_listing_until_it_is_down() {
    let mut net = settled(1, false);
    net.kill(0);
    net.maintain(1, true, None).unwrap();
    assert_eq!(listed(&net, 1), names([0]));
    net.run(20_000);
    assert_eq!(listed(&net, 1), names([]));
}

#[test]
fn a_drain_waits_for_the_proxy() {
    for fails in [false, true] {
        let mut net = settled(1, false);
        if fails {
            fail(&mut net);
        }
        net.with_node(1, |node, now| node.drain(now, Drain { timeout: Duration::from_secs(30), wait: None }));
        net.run(if fails { 31_000 } else { 2000 });
        let drained = net.notices().find_map(|(_, notice)| match notice {
            Notice::Drained { is_out, .. } => Some(*is_out),
            _ => None,
        });
        assert_eq!(drained, Some(!fails));
    }
}
