//! Servers that lose touch: what their receivers hear, and which of two servers keeps the visitors.

use std::time::Duration;

use picored_core::config::{Mode, TwoNode};
use picored_core::governor::Gate;
use picored_core::node::Notice;
use picored_core::types::event::EventKind;
use picored_core::types::status::ProblemKind;
use picored_core::types::visit::Reply;
use picored_sim::published;

use crate::net::{Net, chat, names, node_name, seeds, seeds_with_variants};
use crate::survivor::{assert_no_writes, equal, said, site, split, with_backup, writes};
use crate::visits::closed_port::accept_closed_ports;

fn with_receivers(seed: u64, count: usize, has_witness: bool) -> Net {
    let mut net = Net::new(seed);
    net.configure(|template| {
        *template = template.clone().with_hook(&EventKind::ALL);
        template.handlers.push(chat());
        template.two_node = if has_witness { TwoNode::Undecided } else { TwoNode::TrustSurvivor };
    });
    net.set_witness(has_witness);
    net.settle(count);
    net
}

/// How often the chat and the webhook have heard that the application on `machine` is down.
fn downs(net: &Net, machine: usize) -> [usize; 2] {
    let name = node_name(machine);
    let events = net.handlers.received.iter().filter(|it| it.kind == EventKind::AppDown);
    [said(net, &format!("is down on {name}")), events.filter(|it| it.member.as_ref() == Some(&name)).count()]
}

fn dual_stack(priorities: &[u8], prepare: impl FnOnce(&mut Net)) -> Net {
    let mut net = Net::new(1);
    net.configure(|template| {
        template.apps[0].publish.push(published(0, 1)[1]);
        template.priorities = priorities.to_vec();
    });
    net.set_witness(true);
    net.visits.has_timeouts = true;
    prepare(&mut net);
    net.settle(2);
    net
}

fn was_delayed(net: &Net, gate: Gate) -> bool {
    net.notices().any(|(_, notice)| matches!(notice, Notice::Held { reason, .. } if *reason == gate))
}

fn warns(net: &Net, machine: usize) -> bool {
    net.node(machine).status().problems.iter().any(|it| it.kind == ProblemKind::UnreachableAddress)
}

#[test]
fn servers_that_were_offline_tell_nobody_that_the_other_one_is_down() {
    for seed in seeds(2) {
        for (count, has_witness) in [(3, false), (2, false), (2, true)] {
            let mut net = with_receivers(seed, count, has_witness);
            let offline = Vec::from_iter(0..count - 1);
            for outage in (15..60).step_by(7) {
                let cuts = net.go_offline(&offline);
                net.run(outage * 1000);
                net.go_online(&offline, &cuts);
                net.run(40_000);
                assert_eq!(downs(&net, count - 1), [0, 0], "{count} servers, {outage} s");
                let handlers = net.node(0).status().handlers;
                let chat = handlers.iter().find(|it| it.name == "chat").unwrap();
                assert!(chat.failing.is_empty(), "{count} servers, {outage} s: {chat:#?}");
            }
        }
    }
}

#[test]
fn survivor_tells_the_webhook_of_a_second_outage_as_soon_as_the_chat() {
    let mut net = with_receivers(1, 2, true);
    net.visits.has_timeouts = true;

    // web1 never learns that it was called dead, so both events have the same generation in their id.
    let cuts = net.go_offline(&[0]);
    net.run(30_000);
    net.kill(1);
    net.go_online(&[0], &cuts);
    net.start(1);
    net.run(120_000);
    assert_eq!(downs(&net, 0), [1, 1]);

    net.checks.unwitnessed.insert(1);
    net.go_offline(&[0]);
    net.run(40_000);

    net.checks.unwitnessed.clear();
    net.run_until("the chat hears of it", 20_000, |net| downs(net, 0)[0] == 2);
    net.run(1500);
    assert_eq!(downs(&net, 0), [2, 2]);
}

#[test]
fn notice_that_times_out_after_the_uplink_is_back_leaves_no_warning() {
    for outage in (48..60).step_by(2) {
        let mut net = with_receivers(1, 2, true);
        net.handlers.connect_timeout = Some(Duration::from_secs(5));
        let cuts = net.go_offline(&[0]);
        net.run(outage * 1000);
        net.go_online(&[0], &cuts);
        net.run(40_000);

        let handlers = net.node(1).status().handlers;
        assert!(handlers.iter().all(|it| it.failing.is_empty()), "{outage} s: {handlers:#?}");
    }
}

#[test]
fn server_that_was_offline_behind_a_broken_link_tells_nobody_either() {
    let mut net = with_receivers(1, 2, false);
    net.cut([(0, 1)]);
    net.run(100_000);

    let cuts = net.go_offline(&[0]);
    net.run(30_000);
    net.go_online(&[0], &cuts);
    net.run(60_000);
    assert_eq!(downs(&net, 1), [0, 0]);
}

#[test]
fn death_behind_a_broken_link_is_reported_also_after_a_recovery_that_only_its_server_has_reported() {
    let mut net = with_receivers(1, 2, true);
    net.cut([(0, 1)]);
    for answers in [true, false, true] {
        net.set_apps(0, answers);
        net.run(100_000);
    }
    assert_eq!(net.node(1).status().contents("www")[0].published.to_vec(), names(0..2));

    let before = downs(&net, 0);
    net.kill(0);
    net.run(60_000);
    assert_eq!(downs(&net, 0), before.map(|count| count + 1));
}

#[test]
fn death_of_a_backup_behind_a_broken_link_is_reported() {
    let mut net = with_backup(2);
    net.cut([(0, 1)]);
    net.run(60_000);

    net.kill(1);
    net.run(60_000);
    assert_eq!(said(&net, "Update: www is down on web2"), 1);
}

#[test]
fn real_death_during_an_own_outage_is_reported_even_if_it_is_over() {
    for is_over in [false, true] {
        let mut net = with_receivers(1, 3, false);
        let cuts = net.go_offline(&[0, 1]);
        net.kill(2);
        net.run(40_000);
        if is_over {
            net.start(2);
        }

        net.go_online(&[0, 1], &cuts);
        net.run(60_000);
        assert_eq!(downs(&net, 2), [usize::from(!is_over), 1]);
    }
}

#[test]
fn death_is_reported_while_the_provider_is_down() {
    let mut net = with_receivers(1, 3, false);
    net.handlers.is_provider_down = true;
    net.run(340_000);

    net.kill(2);
    net.run_until("both receivers have heard", 15_000, |net| downs(net, 2) == [1, 1]);
}

#[test]
fn plain_death_waits_for_no_probe_and_gets_one_all_clear() {
    for dead in 0..2 {
        let mut net = with_receivers(1, 2, true);
        net.kill(dead);
        net.run(30_000);
        net.start(dead);
        net.run(60_000);

        assert!(net.runs().iter().all(|(.., run)| !run.is_connect_only));
        assert_eq!((downs(&net, dead), said(&net, "All clear")), ([1, 1], 1));
    }
}

#[test]
fn both_incidents_of_a_split_get_one_all_clear_also_after_a_restart() {
    for seed in seeds_with_variants(6, 6) {
        let mut net = equal(seed);
        net.cut([(0, 1)]);
        net.run(20_000);
        if seed % 3 < 2 {
            net.start(seed as usize % 3);
            net.run(60_000);
        }

        net.mend_all();
        net.run(60_000);
        assert_eq!(["web1", "web2"].map(|it| said(&net, &format!("All clear: www is up on {it}"))), [1, 1]);
    }
}

#[test]
fn address_that_the_other_half_has_written_back_leaves_no_warning_about_the_delegation() {
    for seconds in [250, 700] {
        for mut net in [equal(1), with_backup(1)] {
            split(&mut net);
            net.run(seconds * 1000);
            net.mend_all();
            net.run(60_000);

            for machine in 0..2 {
                let problems = net.node(machine).status().problems;
                assert!(problems.iter().all(|it| it.kind != ProblemKind::StillServed), "{seconds} s: {problems:#?}");
            }
            let ended = said(&net, "no longer resolves to") + said(&net, "are published again");
            assert_eq!(said(&net, "Failover may have no effect"), ended, "{seconds} s");
        }
    }
}

#[test]
fn redirect_to_the_usual_page_keeps_a_server_and_one_to_an_apology_does_not() {
    let mut net = equal(2);
    let address = published(1, 0)[0];
    net.visits.replies.insert(address, Reply::Status(302));
    net.visits.pages.insert(address, "/login");
    net.node_mut(0).repeat_visits();
    net.run(10_000);
    assert!(net.node(0).status().notes.iter().all(|it| it.kind != ProblemKind::SplitRisk));

    net.kill(1);
    net.run(60_000);
    assert_no_writes(&net);

    net.visits.pages.insert(address, "/sorry");
    net.run_until("it is out", 10_000, |net| net.record() == names([0]));
}

#[test]
fn server_that_loses_ipv4_leaves_and_removes_nobody() {
    for (priorities, broken_before) in [(&[][..], 0), (&[1, 2], 0), (&[], 60_000)] {
        let mut net = dual_stack(priorities, |_| {});
        net.cut([(0, 1)]);
        net.run(broken_before);
        net.visits.without_ipv4.insert(0);
        net.run_until("it is out", 20_000, |net| net.record() == names([1]));
        net.run(700_000);
        assert_eq!(writes(&net, 0), [0; 0]);

        net.visits.without_ipv4.clear();
        net.run_until("it is back", 20_000, |net| net.record().contains(&"web1".into()));
    }
}

#[test]
fn ipv6_keeps_a_server_that_was_never_reached_over_ipv4() {
    let closed = [0, 1].map(|it| ((it, published(1 - it, 0)[0]), Reply::Silent("timed out".into())));
    let mut net = dual_stack(&[], |net| net.visits.paths.extend(closed));
    // Servers that do not reach each other enter only after a second visit.
    net.run(30_000);
    assert_eq!(net.record(), names(0..2));
    net.trace.lines.clear();

    net.cut([(0, 1)]);
    net.run(120_000);
    assert_no_writes(&net);
}

#[test]
fn failing_server_does_not_take_the_record_back() {
    for mut net in [equal(2), with_backup(2)] {
        split(&mut net);
        net.run(10_000);
        net.set_apps(0, false);
        net.run(30_000);

        net.trace.lines.clear();
        net.run(1_500_000);
        assert_eq!((writes(&net, 0), net.record()), (vec![], names([1])));
    }
}

#[test]
fn failing_server_publishes_the_answering_one_unless_that_is_single_or_in_maintenance() {
    for (mode, is_maintained, expected) in [(Mode::All, false, 1), (Mode::All, true, 0), (Mode::Single, false, 0)] {
        let mut net = site(2, 2, &[1, 2], mode, true);
        net.maintain(1, is_maintained, None).unwrap();
        net.run(10_000);
        net.visits.replies.insert(published(1, 0)[0], Reply::Status(200));
        net.kill(1);
        net.run(30_000);

        net.set_apps(0, false);
        net.run(40_000);
        assert_eq!(net.record(), names([expected]));
        net.set_apps(0, true);
        net.run_until("the primary is back", 20_000, |net| net.record() == names([0]));
    }
}

#[test]
fn removal_for_silence_starts_no_stay() {
    for seed in seeds(6) {
        let mut net = with_backup(seed);
        split(&mut net);
        net.run(8000);
        net.set_apps(1, false);
        net.run(25_000);

        net.mend_all();
        net.run(30_000);
        assert_eq!((net.record(), was_delayed(&net, Gate::Shared)), (names([0]), false));
    }
}

#[test]
fn primary_that_keeps_dropping_out_stays_out_unless_it_alone_is_healthy() {
    for seed in seeds_with_variants(4, 4) {
        let mut net = with_backup(seed);
        for _ in 0..5 {
            if seed % 4 < 2 {
                net.pause_for(0, Duration::from_secs(16));
                net.run(24_000);
            } else {
                net.power_off(0);
                net.run(16_000);
                net.start(0);
                net.run(8000);
            }
        }
        assert_eq!((net.record(), writes(&net, 0).len() + writes(&net, 1).len()), (names([1]), 3));

        net.set_apps(1, false);
        net.run_until("the primary serves", 30_000, |net| net.record() == names([0]));
    }
}

#[test]
fn primary_that_keeps_dropping_out_stays_out_behind_a_broken_link_until_the_backup_dies() {
    for seed in seeds_with_variants(4, 2) {
        let mut net = with_backup(seed);
        for _ in 0..5 {
            net.pause_for(0, Duration::from_secs(16));
            net.run(24_000);
        }
        assert_eq!(net.record(), names([1]));

        net.cut([(0, 1)]);
        net.run(20_000);
        assert_eq!(net.record(), names([1]));

        net.kill(1);
        net.run_until("the primary serves", 30_000, |net| net.record() == names([0]));
    }
}

#[test]
fn splits_do_not_count_as_flapping() {
    for seed in seeds(6) {
        let mut net = with_backup(seed);
        for _ in 0..4 {
            split(&mut net);
            net.run(12_000);
            net.mend_all();
            net.run(20_000);
            assert_eq!(net.record(), names([0]));
        }
    }
}

#[test]
fn address_that_stops_answering_is_reported_until_it_answers_or_the_operator_accepts_that() {
    for (closed, is_repaired) in [(0, true), (1, true), (0, false), (1, false)] {
        let (mut net, other) = (with_backup(2), 1 - closed);
        net.checks.broken.insert(published(closed, 0)[0]);
        net.run(100_000);
        assert_eq!((warns(&net, other), said(&net, "cannot connect to")), (true, 1));
        assert_eq!(net.node(other).status().protection[0].state, "unknown");
        net.handlers.chat.clear();

        if is_repaired {
            net.checks.broken.clear();
        } else {
            accept_closed_ports(&mut net);
        }
        let messages = net.messages(300);
        assert!(matches!(&messages[..], [it] if it.starts_with("All clear") == is_repaired), "{messages:?}");
        assert!(!warns(&net, other));
        assert_no_writes(&net);
    }
}

#[test]
fn restart_failed_check_and_own_outage_are_no_lost_address() {
    let mut net = equal(2);
    let address = published(1, 0)[0];
    for _ in 0..5 {
        net.checks.broken.insert(address);
        net.run(30_000);
        net.checks.broken.clear();
        net.run(17_000);
    }

    net.set_apps(1, false);
    net.run(200_000);
    net.set_apps(1, true);

    net.checks.unwitnessed.insert(0);
    net.checks.broken.insert(address);
    net.run(200_000);
    assert_eq!((warns(&net, 0), said(&net, "cannot connect to")), (false, 0));
}
