//! What `status` and the chat say about the next failure. `cluster::protection` tests that the answer is true.

use picored_core::config::{Handler, Pattern, RunOn, Source, TwoNode};
use picored_core::permissions::policy::DnsGrant;
use picored_core::protocol::message::MaintenanceOrder;
use picored_core::types::drill::DrillReport;
use picored_core::types::event::{EventKind, RunEnd};
use picored_core::types::status::{DrillResult, ProblemKind, Protection};
use picored_sim::{Simulation, Template};

use crate::net::{Net, chat, names, node_name, www};

const MINUTE: u64 = 60_000;

fn site(count: usize, change: impl FnOnce(&mut Template)) -> Net {
    let mut net = Net::new(1);
    net.configure(|it| {
        it.handlers.push(chat());
        change(it);
    });
    net.settle(count);
    net
}

/// The answer of a node, and the kinds of its warnings.
fn answer(net: &Net, machine: usize) -> (Protection, Vec<ProblemKind>) {
    let mut status = net.node(machine).status();
    (status.protection.remove(0).state, status.problems.into_iter().map(|it| it.kind).collect())
}

fn text(net: &Net, machine: usize) -> String {
    net.node(machine).status().protection.remove(0).text
}

fn maintain(site: &mut Simulation, machine: usize) {
    site.maintain(machine, &MaintenanceOrder { on: true, ..Default::default() }).unwrap();
}

fn set_two_node(net: &mut Net, two_node: TwoNode) {
    for machine in 0..2 {
        let config = picored_core::node::Reconfiguration { two_node, ..net.running_config(machine) };
        net.reconfigure(machine, config).unwrap();
    }
}

#[test]
fn two_servers_warn_once_until_the_operator_decides() {
    let mut net = site(2, |_| {});
    assert_eq!(answer(&net, 1), (Protection::Unprotected, vec![ProblemKind::Unprotected]));
    assert_eq!(text(&net, 1), "not protected: if web1 dies, it stays in DNS, because web2 alone is no majority");
    net.run(9 * MINUTE);
    assert_eq!(net.chat(), [""; 0]);
    net.run(2 * MINUTE);
    let leader = net.leader();
    net.stop_for_restart(leader);
    net.run(2000);
    net.start(leader);
    net.run(15 * MINUTE);
    assert!(matches!(net.chat()[..], [only] if only.contains("www is not protected")), "{:?}", net.chat());
    set_two_node(&mut net, TwoNode::Hold);
    net.run(MINUTE);
    assert_eq!(answer(&net, 0), (Protection::ByChoice, vec![]));
    assert!(matches!(net.chat()[..], [_, last] if last.starts_with("All clear")), "{:?}", net.chat());
    set_two_node(&mut net, TwoNode::TrustSurvivor);
    net.run(5000);
    assert_eq!(answer(&net, 0), (Protection::Protected, vec![]));
}

#[test]
fn the_survivors_own_witness_counts() {
    let mut net = Net::new(1);
    net.set_witness(true);
    net.settle(2);
    assert_eq!(answer(&net, 0), (Protection::Protected, vec![]));
    net.checks.unwitnessed.insert(1);
    net.run(5 * MINUTE);
    assert_eq!(text(&net, 0), "not protected: if web1 dies, it stays in DNS, because web2 does not reach its witness");
}

#[test]
fn failed_drill_puts_the_protection_in_doubt_but_a_mere_refusal_does_not() {
    let mut net = site(3, |_| {});
    let mut answer_after = |result| {
        let report = DrillReport { result, ..DrillReport::default() };
        net.with_node(0, |node, now| node.record_drill(now, &www(), &report)).unwrap();
        net.run(15 * MINUTE);
        answer(&net, 0)
    };

    assert_eq!(answer_after(DrillResult::Refused), (Protection::Protected, vec![]));
    assert_eq!(answer_after(DrillResult::Failed), (Protection::Unknown, vec![ProblemKind::Drill]));
    assert_eq!(answer_after(DrillResult::Passed), (Protection::Protected, vec![]));
    assert_eq!(net.chat(), [""; 0]);
}

#[test]
fn a_failed_server_has_one_message_until_it_is_forgotten() {
    let mut net = site(3, |_| {});
    assert_eq!(answer(&net, 0), (Protection::Protected, vec![]));
    net.kill(2);
    net.run(15 * MINUTE);
    assert_eq!(answer(&net, 0), (Protection::Unprotected, vec![ProblemKind::LastMajority]));
    assert_eq!(net.chat().len(), 1, "{:?}", net.chat());
    net.forget(0, 2).unwrap();
    net.run(11 * MINUTE);
    assert_eq!(answer(&net, 0), (Protection::Unprotected, vec![ProblemKind::Unprotected]));
    assert!(
        matches!(net.chat()[..], [_, removal, last] if removal.starts_with("Removed: web3") && last.contains("alone is no majority")),
        "{:?}",
        net.chat()
    );
}

#[test]
fn the_last_majority_depends_on_the_size_of_the_cluster() {
    for (count, kinds) in [(4, vec![ProblemKind::LastMajority]), (5, vec![])] {
        let mut net = Net::settled(1, count);
        net.kill(2);
        net.run(30_000);
        assert_eq!(answer(&net, 0).1, kinds);
        let remedy = "Repair web3. If it is gone for good, run `picored forget web3`.";
        assert!(net.node(0).status().problems.iter().all(|it| it.remedy == remedy));
    }
}

#[test]
fn a_dead_third_node_is_reported_to_a_chat_for_applications() {
    let mut net = Net::new(1);
    let on = vec![EventKind::AppUp, EventKind::AppDown];
    net.configure(|it| it.handlers.push(Handler { on, ..chat() }));
    net.without_apps.insert(2);
    (0..3).for_each(|machine| net.start(machine));
    net.run(MINUTE);
    assert_eq!(answer(&net, 2), (Protection::Protected, vec![]));
    net.kill(2);
    net.run(12 * MINUTE);
    assert!(matches!(net.chat()[..], [only] if only.contains("Repair web3")), "{:?}", net.chat());
}

#[test]
fn a_first_setup_sends_nothing() {
    let mut net = site(2, |it| it.expect = 3);
    net.run(30 * MINUTE);
    assert_eq!(answer(&net, 0), (Protection::Unprotected, vec![ProblemKind::LastMajority]));
    net.start(2);
    net.run(2 * MINUTE);
    assert_eq!((answer(&net, 0), net.chat()), ((Protection::Protected, vec![]), vec![]));
}

#[test]
fn a_rolling_reboot_causes_no_warning_and_no_new_message() {
    for (count, two_node) in [(3, TwoNode::Undecided), (2, TwoNode::TrustSurvivor)] {
        let mut net = site(count, |it| it.two_node = two_node);
        for machine in 0..count {
            let other = (machine + 1) % count;
            let run_without_warning = |net: &mut Net, ms: u64| {
                for _ in 0..ms / 500 {
                    net.run(500);
                    let is_electing = !net.node(other).status().quorum;
                    assert!(is_electing || answer(net, other).0 != Protection::Unprotected, "{}", text(net, other));
                }
            };
            net.stop(machine);
            run_without_warning(&mut net, 20_000);
            net.run(9 * MINUTE);
            assert_eq!(text(&net, other), format!("not protected for now: {} is stopped", node_name(machine)));
            net.start(machine);
            run_without_warning(&mut net, MINUTE);
            assert_eq!(answer(&net, other), (Protection::Protected, vec![]));
        }
        assert_eq!(net.chat().len(), 2 * count, "a stop and a return for each: {:?}", net.chat());
    }
}

#[test]
fn planned_work_does_not_hide_a_lasting_gap() {
    let mut net = site(2, |_| {});
    maintain(&mut net, 1);
    net.run(10_000);
    assert_eq!(answer(&net, 0).0, Protection::Unprotected);
    set_two_node(&mut net, TwoNode::TrustSurvivor);
    net.run(5000);
    assert_eq!(text(&net, 0), "not protected for now: web2 is in maintenance");
}

#[test]
fn choices_are_notes() {
    let single = site(1, |it| it.seeds = 1);
    let unpublished = site(3, |it| it.handlers.drain(..1).for_each(drop));
    for (net, reason) in [(single, "only web1 has it"), (unpublished, "no handler publishes it")] {
        assert_eq!((text(&net, 0), answer(&net, 0).1), (format!("not protected, as configured: {reason}"), vec![]));
        assert!(net.node(0).status().notes.iter().any(|it| it.kind == ProblemKind::Protection));
    }
}

#[test]
fn a_survivor_with_a_refused_token_is_no_writer() {
    let mut net = site(2, |it| it.two_node = TwoNode::TrustSurvivor);
    let follower = 1 - net.leader();
    net.handlers.tokens.insert(follower, 2);
    net.handlers.revoked.insert(2);
    net.run(20 * MINUTE);
    assert!(text(&net, follower).ends_with("no other server can run the handler dns"), "{}", text(&net, follower));
    assert_eq!(net.chat().len(), 1, "the notice about the token has said so: {:?}", net.chat());
}

#[test]
fn a_server_that_is_lost_in_a_power_cut_is_an_incident_until_it_returns() {
    let mut net = site(3, |_| {});
    (0..3).for_each(|machine| net.power_off(machine));
    (0..2).for_each(|machine| net.start(machine));
    net.run(15 * MINUTE);
    assert_eq!((net.record(), &net.node(0).status().unseen_by_app["www"]), (names([0, 1]), &names([2])));
    let down = "www is down on web3: the server is unreachable. web3 is out of DNS";
    assert!(matches!(net.chat()[..], [only] if only.starts_with(down)), "{:?}", net.chat());
    net.start(2);
    net.run(2 * MINUTE);
    assert!(matches!(net.chat()[..], [_, last] if last.starts_with("All clear")), "{:?}", net.chat());
}

#[test]
fn a_server_that_starts_a_little_later_after_a_power_cut_is_no_incident() {
    let mut net = site(3, |_| {});
    (0..3).for_each(|machine| net.power_off(machine));
    (0..2).for_each(|machine| net.start(machine));
    net.run(30_000);
    net.start(2);
    net.run(3 * MINUTE);
    assert_eq!(net.chat(), [""; 0]);
}

#[test]
fn a_stop_becomes_a_failure_after_ten_minutes_unless_maintenance_came_first() {
    for is_maintained in [false, true] {
        let mut net = site(5, |_| {});
        if is_maintained {
            maintain(&mut net, 3);
            net.run(10_000);
        }
        net.stop(3);
        net.run(9 * MINUTE);
        assert_eq!((answer(&net, 0).1, net.chat().len()), (vec![], 1));
        net.run(3 * MINUTE);
        let kinds = if is_maintained { vec![] } else { vec![ProblemKind::Unseen] };
        assert_eq!((answer(&net, 0).1, net.chat().len()), (kinds, 2 - usize::from(is_maintained)));
    }
}

#[test]
fn a_witness_on_the_other_server_does_not_count() {
    let host = picored_sim::published(0, 0)[0].to_string();
    let net = site(2, |it| it.witness = Some(picored_core::config::TcpCheck::new(host, 443)));
    assert_eq!(text(&net, 0), "not protected: if web1 dies, it stays in DNS, because the witness of web2 is on web1");
}

#[test]
fn a_provider_on_one_of_the_servers_is_no_protection() {
    let own = picored_sim::published(1, 0)[0].to_string();
    for (host, expected) in [
        (
            own.as_str(),
            "not protected: if web2 dies, it stays in DNS, because the handler dns sends its updates to web2",
        ),
        ("127.0.0.1", "possibly unprotected: the handler dns sends its updates to the server that it runs on."),
        ("198.51.100.53", "protected against"),
        ("ns1.example.org", "protected against"),
    ] {
        let (server, zone) = (host.parse().unwrap(), "example.org".parse().unwrap());
        let grant = DnsGrant { server, zone, names: Vec::new(), secret: None, allow_private: Vec::new() };
        let net = site(3, |it| (it.handlers[0].http, it.handlers[0].dns) = (Vec::new(), vec![grant]));
        assert!(text(&net, 0).starts_with(expected), "{host}: {}", text(&net, 0));
    }
}

#[test]
fn connections_show_a_provider_on_one_of_the_servers() {
    let unknown_to_others = "10.9.9.9".parse().unwrap();
    for (address, reporters) in [(picored_sim::published(1, 0)[0], &[0, 1, 2][..]), (unknown_to_others, &[1])] {
        let mut net = site(3, |_| {});
        net.handlers.tokens = (0..3).map(|machine| (machine, 7)).collect();
        net.handlers.provider_at = Some((1, address));
        net.run(2 * MINUTE);
        for machine in 0..3 {
            let expected =
                if reporters.contains(&machine) { "dns sends its updates to web2" } else { "any one server" };
            assert!(text(&net, machine).ends_with(expected), "{address}: {}", text(&net, machine));
        }
    }
}

#[test]
fn the_first_of_two_expected_servers_is_not_alone_by_choice() {
    for (expect, state) in [(1, Protection::ByChoice), (2, Protection::Unprotected)] {
        let mut net = Net::new(1);
        net.set_witness(true);
        net.start_with(0, |settings| settings.expect = expect);
        net.run(MINUTE);
        assert_eq!(answer(&net, 0).0, state, "{}", text(&net, 0));
    }
}

#[test]
fn a_dns_handler_needs_reconcile() {
    let net = site(3, |it| it.handlers[0].on = vec![EventKind::AppUp, EventKind::AppDown]);
    assert_eq!(text(&net, 0), "not protected: the handler dns does not run after each failure");
}

#[test]
fn the_first_failed_dry_run_withdraws_the_answer_without_a_warning() {
    let mut net = site(3, |_| {});
    let leader = net.leader();
    net.handlers.tokens = (0..3).map(|machine| (machine, if machine == leader { 1 } else { 2 })).collect();
    net.handlers.revoked.insert(2);
    net.run(45_000);
    assert_eq!(answer(&net, leader), (Protection::Unknown, vec![]));
    net.handlers.revoked.clear();
    net.run(70_000);
    assert_eq!((answer(&net, leader), net.chat()), ((Protection::Protected, vec![]), vec![]));
}

#[test]
fn planned_work_stays_planned_through_a_power_cut() {
    for is_maintained in [false, true] {
        let mut net = site(3, |_| {});
        if is_maintained {
            maintain(&mut net, 2);
            net.run(10_000);
        }
        net.stop(2);
        net.run(30_000);
        (0..2).for_each(|machine| net.power_off(machine));
        (0..2).for_each(|machine| net.start(machine));
        let pages = |net: &Net| net.chat().iter().filter(|it| it.contains("unreachable")).count();
        net.run(9 * MINUTE);
        assert_eq!(pages(&net), 0);
        net.run(3 * MINUTE);
        assert_eq!(pages(&net), usize::from(!is_maintained), "{:?}", net.chat());
    }
}

#[test]
fn a_refused_leader_is_verified_again_and_only_repeated_refusals_warn() {
    for is_lasting in [true, false] {
        let mut net = site(2, |it| it.two_node = TwoNode::TrustSurvivor);
        let leader = net.leader();
        net.handlers.tokens = [(leader, 1), (1 - leader, 2)].into();
        net.run(2 * MINUTE);

        net.run_ends.insert(leader, RunEnd::Permanent("status 401".into()));
        net.handlers.revoked.insert(1);
        let deadline = net.ms() + 6 * MINUTE;
        while answer(&net, 1 - leader).0 != Protection::Unknown {
            assert!(net.ms() < deadline, "the refusal does not count: {}", text(&net, 1 - leader));
            net.run(5000);
        }
        if !is_lasting {
            net.run_ends.clear();
            net.handlers.revoked.clear();
        }
        net.run(4 * MINUTE);

        let (state, warnings) = answer(&net, 1 - leader);
        assert_eq!(state, if is_lasting { Protection::Unprotected } else { Protection::Protected });
        assert_eq!(warnings.contains(&ProblemKind::Takeover), is_lasting);
    }
}

#[test]
fn a_handler_without_dry_runs_counts_once_it_has_run_on_a_second_server() {
    let mut net = site(3, |_| {});
    net.handlers.lacks_declared_reads = true;
    net.handlers.tokens = (0..3).map(|machine| (machine, 7)).collect();
    net.run(12 * MINUTE);
    assert_eq!((answer(&net, 0), net.chat()), ((Protection::Unknown, vec![]), vec![]));
    assert!(text(&net, 0).ends_with("no second server has shown that the handler dns reaches its provider"));

    let leader = net.leader();
    net.run_ends.insert(leader, RunEnd::Retry("status 503".into()));
    net.run(6 * MINUTE);
    assert_eq!(answer(&net, 0).0, Protection::Protected);
}

#[test]
fn the_last_server_with_ipv4_needs_a_spare_with_ipv4() {
    let lost = "not protected: if web3 fails, no server with an IPv4 address takes over";
    for (with_ipv4, expected) in [(&[2][..], lost), (&[1, 2], "protected against"), (&[], "protected against")] {
        let mut net = Net::new(1);
        net.configure(|it| {
            it.apps[0].publish = picored_sim::published(0, 0).into();
            it.handlers[0].config.insert("record".into(), "www.example.org".into());
        });
        for machine in 0..3 {
            let has_ipv4 = with_ipv4.contains(&machine);
            net.start_with(machine, |it| it.apps[0].publish.retain(|address| has_ipv4 || address.is_ipv6()));
        }
        net.run(MINUTE);
        assert!(text(&net, 0).starts_with(expected), "{with_ipv4:?}: {}", text(&net, 0));
    }
}

#[test]
fn a_file_counts_only_if_this_server_cannot_see_that_it_is_for_another_application() {
    let template = Handler {
        source: Source::Builtin("template".into()),
        files: vec!["backends".parse().unwrap()],
        apps: vec![Pattern::new("shop")],
        on: EventKind::ALL.to_vec(),
        run_on: RunOn::Every,
        ..chat().without_grants()
    };
    let mut net = Net::new(1);
    for machine in 0..3 {
        net.start_with(machine, |it| it.handlers = Vec::from_iter((machine < 2).then(|| template.clone())));
    }
    net.run(MINUTE);
    assert_eq!([0, 2].map(|machine| answer(&net, machine).0), [Protection::ByChoice, Protection::Protected]);
}
