//! Runs that an operator orders, dead letters that come back, and the events of trials.

use std::time::Duration;

use picored_core::config::{App, Check, Handler, Pattern, RunOn};
use picored_core::dispatcher::ManualEvent;
use picored_core::dispatcher::ledger::DEAD_LETTER_AGE;
use picored_core::node::{ManualError, Reconfiguration};
use picored_core::types::event::{DeliveryId, Event, EventKind, RunEnd};
use picored_core::types::name::{AppName, HandlerName};
use picored_sim::Component;

use crate::net::{Net, chat, node_name, www};
use crate::single_scope::settled;

fn dns() -> HandlerName {
    "dns".parse().unwrap()
}

fn hook() -> HandlerName {
    "hook".parse().unwrap()
}

fn app(name: &str) -> AppName {
    name.parse().unwrap()
}

/// web1 leads. The DNS handler sees `www`, `shop`, and `new`, which has never been up.
fn with_three_apps() -> Net {
    let mut net = Net::new(1);
    net.configure(|it| {
        let check = Check::Ttl(Duration::from_secs(3600));
        it.apps.push(App { name: app("shop"), ..it.apps[0].clone() });
        it.apps.push(App { name: app("new"), check, ..it.apps[0].clone() });
        it.handlers[0].apps = vec![Pattern::new("*")];
    });
    (0..3).for_each(|machine| net.start(machine));
    net.run(70_000);
    assert_eq!(net.leader(), 0);
    net.trace.lines.clear();
    net
}

fn with_hook() -> Net {
    let mut net = Net::new(1);
    net.configure(|it| *it = it.clone().with_hook(&[EventKind::AppDown, EventKind::MemberDown, EventKind::MemberLeft]));
    net.settle(3);
    net
}

/// One server with a dead letter of its DNS handler.
fn with_dead_letter() -> (Net, DeliveryId) {
    let mut net = Net::for_one_server();
    net.settle(1);
    net.run_ends.insert(0, RunEnd::Permanent("status 400".into()));
    let id = net.run_now(0, &dns(), EventKind::Reconcile).unwrap();
    net.run(1000);
    assert_eq!(net.node(0).status().handlers[0].dead, 1);
    (net, id)
}

fn attribute<'a>(event: &'a Event, key: &str) -> Option<&'a str> {
    event.attributes.iter().find(|(name, _)| name == key).map(|(_, value)| value.as_str())
}

#[test]
fn run_is_refused_unless_its_handler_application_and_server_are_clear() {
    let mut net = with_three_apps();
    let about = |kind, machine| ManualEvent { kind, member: Some(node_name(machine)), is_replay: false };
    let reconcile = || ManualEvent::from(EventKind::Reconcile);

    for (handler, event, app, expected) in [
        (hook(), reconcile(), None, ManualError::NoHandler(hook())),
        (dns(), reconcile(), None, ManualError::WhichApp("new, shop, www".into())),
        (dns(), reconcile(), Some(app("db")), ManualError::NoApp(app("db"), "new, shop, www".into())),
        (dns(), reconcile(), Some(app("new")), ManualError::NeverUp(app("new"))),
        (dns(), about(EventKind::Reconcile, 0), Some(www()), ManualError::ReconcileOfMember),
        (dns(), about(EventKind::AppDown, 8), Some(www()), ManualError::NoMember(node_name(8))),
    ] {
        let result = net.with_node(0, |node, now| node.run_now(now, &handler, event, app.as_ref()));
        assert_eq!(result, Err(expected));
    }

    net.run(1000);
    assert!(net.runs().is_empty());
}

#[test]
fn run_is_refused_on_a_server_whose_version_differs() {
    let mut net = Net::new(1);
    net.configure(|it| {
        *it = it.clone().with_hook(&EventKind::ALL);
        it.handlers[1].run_on = RunOn::Every;
    });
    net.handlers.components.insert(2, Component::Marked(2));
    net.settle(3);

    assert_eq!(net.run_now(2, &hook(), EventKind::Reconcile), Err(ManualError::Nowhere(hook())));
}

#[test]
fn manual_failure_has_the_cause_of_a_real_one() {
    let mut net = with_hook();
    let leader = net.leader();

    for (kind, cause) in
        [(EventKind::AppDown, "check"), (EventKind::MemberDown, "unreachable"), (EventKind::MemberLeft, "stop")]
    {
        let order = ManualEvent { kind, member: Some(node_name(2)), is_replay: true };
        net.with_node(leader, |node, now| node.run_now(now, &hook(), order, None)).unwrap();
        net.run(1000);

        let event = net.handlers.received.pop().unwrap();
        assert_eq!((attribute(&event, "cause"), attribute(&event, "replay")), (Some(cause), Some("true")));
        assert_eq!(event.member, Some(node_name(2)));
    }
}

#[test]
fn manual_event_is_retried_although_a_real_one_follows() {
    let mut net = with_hook();
    let leader = net.leader();
    net.handlers.failing.insert(hook());
    net.run_now(leader, &hook(), EventKind::MemberLeft).unwrap();
    net.maintain(2, true, None).unwrap();
    net.run(3000);

    net.handlers.failing.clear();
    net.run(30_000);
    let kinds = Vec::from_iter(net.handlers.received.iter().map(|event| event.kind));
    assert!(kinds.len() == 2 && kinds.contains(&EventKind::MemberLeft), "{kinds:?}");
}

#[test]
fn dead_letter_does_not_replace_a_newer_delivery() {
    let (mut net, dead) = with_dead_letter();
    net.run_ends.insert(0, RunEnd::Retry("status 500".into()));
    let newer = net.run_now(0, &dns(), EventKind::Reconcile).unwrap();
    net.run(100);

    assert_eq!(net.redeliver(0, &dead), Err(ManualError::Newer("www".into(), newer)));
}

#[test]
fn dead_letter_of_a_removed_handler_is_not_delivered() {
    let mut net = settled(1, 3);
    net.run_ends.insert(0, RunEnd::Permanent("no such line".into()));
    let handler = net.running_config(0).handlers.remove(0).name;
    let dead = net.run_now(0, &handler, EventKind::Reconcile).unwrap();
    net.run(5000);

    let config = Reconfiguration { handlers: Vec::new(), ..net.running_config(0) };
    net.reconfigure(0, config).unwrap();
    assert_eq!(net.redeliver(0, &dead), Err(ManualError::NoHandler(handler)));
}

#[test]
fn old_dead_letter_is_counted_and_leaves_the_disk() {
    let (mut net, _) = with_dead_letter();
    net.run_ends.clear();
    net.set_clock_forward(0, DEAD_LETTER_AGE);
    net.run(60_000);

    let handler = net.node(0).status().handlers.remove(0);
    assert_eq!((handler.dead, handler.dead_dropped), (0, 1));
    assert!(net.disk(0).deliveries.is_empty());
}

#[test]
fn serial_handler_runs_for_one_application_at_a_time() {
    for (is_serial, at_once) in [(false, 2), (true, 1)] {
        let mut net = with_three_apps();
        if is_serial {
            net.node_mut(0).run_serially(&dns());
        }
        for app in [www(), app("shop")] {
            net.with_node(0, |node, now| node.run_now(now, &dns(), EventKind::Reconcile, Some(&app))).unwrap();
        }
        assert_eq!(net.runs().len(), at_once);

        net.run(1000);
        assert_eq!(net.runs().len(), 2);
    }
}

#[test]
fn trial_has_an_event_that_the_new_version_takes() {
    let mut net = Net::for_one_server();
    net.settle(1);
    let publisher = net.running_config(0).handlers.remove(0);
    let receiver = Handler { on: vec![EventKind::MemberDown], ..publisher.clone() };

    let (event, _) = net.with_node(0, |node, now| node.trial(now, &publisher, false));
    assert_eq!((event.kind, event.app, event.member), (EventKind::Reconcile, Some(www()), None));

    let (event, _) = net.with_node(0, |node, now| node.trial(now, &receiver, false));
    assert_eq!((event.kind, event.member), (EventKind::MemberDown, Some(node_name(0))));

    let (event, _) = net.with_node(0, |node, now| node.trial(now, &receiver, true));
    assert_eq!(attribute(&event, "incident-state"), Some("test"));
}

#[test]
fn run_is_refused_until_a_new_server_knows_the_applications() {
    let mut net = with_hook();
    net.start(3);

    let refusal = Err(ManualError::NotReady("does not know the state of the cluster's applications yet"));
    let end = net.ms() + 10_000;
    while net.run_now(3, &hook(), EventKind::MemberLeft) != refusal {
        assert!(net.ms() < end, "it has never refused");
        net.run(1);
    }
}

#[test]
fn publisher_runs_for_members_and_by_order_in_a_cluster_without_applications() {
    let mut net = Net::new(1);
    net.configure(|it| {
        it.apps.clear();
        it.handlers[0].apps.clear();
    });
    (0..3).for_each(|machine| net.start(machine));
    net.run(60_000);
    net.trace.lines.clear();

    let leader = net.leader();
    net.run_now(leader, &dns(), EventKind::Reconcile).unwrap();
    net.kill((leader + 1) % 3);
    net.run(30_000);
    let kinds = Vec::from_iter(net.runs().iter().map(|(.., run)| run.delivery.event.kind));
    assert_eq!(kinds, [EventKind::Reconcile, EventKind::MemberDown]);
}

#[test]
fn serial_handler_stays_so_over_a_reload_unless_that_removes_it() {
    for (is_removed, at_once) in [(false, 1), (true, 2)] {
        let mut net = with_three_apps();
        net.node_mut(0).run_serially(&dns());
        let mut config = net.running_config(0);
        if is_removed {
            let without = Reconfiguration { handlers: Vec::new(), ..net.running_config(0) };
            net.reconfigure(0, without).unwrap();
        }
        config.handlers.push(chat());
        net.reconfigure(0, config).unwrap();
        net.run(60_000);

        net.trace.lines.clear();
        for app in [www(), app("shop")] {
            net.with_node(0, |node, now| node.run_now(now, &dns(), EventKind::Reconcile, Some(&app))).unwrap();
        }
        assert_eq!(net.runs().len(), at_once);
    }
}

#[test]
fn manual_event_of_a_handler_with_files_names_its_application() {
    let mut net = settled(1, 3);
    for app in [None, Some(www())] {
        net.trace.lines.clear();
        let handler = "backends".parse().unwrap();
        net.with_node(0, |node, now| node.run_now(now, &handler, EventKind::AppDown, app.as_ref())).unwrap();
        net.run(3000);
        assert_eq!(net.runs()[0].2.delivery.event.app, Some(www()));
    }
}
