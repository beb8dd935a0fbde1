//! A new address enters DNS once it has answered, and two servers compare their directions.

use picored_core::config::Mode;
use picored_core::protocol::node_state::Release;
use picored_core::types::status::ProblemKind::UnreachableAddress;
use picored_core::types::visit::Reply;
use picored_sim::Template;

use super::closed_port::{accept_closed_ports, alerts};
use super::{NONE, assert_never_warned, found, refused, showing, silent, v4, v6};
use crate::net::{Net, names, seeds, wanted, www};
use crate::survivor::said;
use crate::turns::site;

/// A site of `count` servers. Its visits to silent addresses take their time.
pub(super) fn prepared(seed: u64, count: usize, change: impl FnOnce(&mut Template)) -> Net {
    let mut net = site(seed, change);
    net.configure(|template| template.seeds = 1);
    net.set_witness(count == 2);
    net.visits.has_timeouts = true;
    net
}

/// The last of `count` servers has joined behind a closed port, `pause` milliseconds after the others.
fn with_closed_newcomer(mut net: Net, count: usize, pause: u64) -> Net {
    net.checks.broken.insert(v4(count - 1));
    (0..count - 1).for_each(|machine| net.start(machine));
    net.run(pause);
    net.start(count - 1);
    net.run(150_000);
    net
}

fn was_ever_wanted(net: &Net, machine: usize) -> bool {
    let runs = net.runs().into_iter().filter(|(.., run)| run.delivery.key.handler.as_str() == "dns");
    runs.filter(|(.., run)| !run.is_read_only).flat_map(|(.., run)| wanted(run)).any(|name| [name] == *names([machine]))
}

#[test]
fn server_behind_a_closed_port_stays_out_with_one_alert_until_it_answers() {
    for seed in seeds(2) {
        for (count, pause) in [(2, 0), (2, 60_000), (3, 0), (3, 60_000), (6, 60_000)] {
            let mut net = with_closed_newcomer(prepared(seed, count, |_| {}), count, pause);
            let new = count - 1;
            assert_eq!(net.record(), names(0..new), "{count} servers, {pause} ms");
            assert_eq!(said(&net, "is new, and stays out of DNS until it answers"), 1, "{:#?}", net.chat());
            assert_eq!(said(&net, "Closed ports then keep no server out of DNS"), 1);
            assert_eq!(net.node(new).status().holds[0].reason, "untested");
            assert!(!net.node(new).status().protection[0].text.starts_with("protected"));

            net.run(3_600_000);
            assert!(!was_ever_wanted(&net, new));

            net.checks.broken.clear();
            net.run_until("it is in", 60_000, |net| net.record() == names(0..count));
            net.run(60_000);
            assert_eq!((alerts(&net).len(), said(&net, "All clear")), (2, 1), "{:#?}", net.chat());
            assert_eq!(showing(&net, &UnreachableAddress), NONE);
        }
    }
}

#[test]
fn new_server_stays_out_through_restarts_and_reloads() {
    let mut net = with_closed_newcomer(prepared(1, 2, |_| {}), 2, 60_000);
    for machines in [&[0][..], &[1], &[0, 1]] {
        machines.iter().for_each(|machine| net.stop_for_restart(*machine));
        machines.iter().for_each(|machine| net.start(*machine));
        net.run(120_000);
        machines.iter().for_each(|machine| net.node_mut(*machine).repeat_visits());
        net.run(120_000);
    }
    assert!(!was_ever_wanted(&net, 1));
    assert_eq!(alerts(&net), ["address/web1 open"]);
}

#[test]
fn new_primary_behind_a_closed_port_leaves_the_visitors_with_the_backup() {
    let net = with_closed_newcomer(prepared(1, 2, |template| template.priorities = vec![2, 1]), 2, 60_000);
    assert!(net.record() == names([0]) && !was_ever_wanted(&net, 1));
}

#[test]
fn backup_that_answers_first_does_not_get_the_first_visitors() {
    for mode in [Mode::All, Mode::Single] {
        let mut net = prepared(1, 2, |template| {
            template.priorities = vec![1, 2];
            template.apps[0].selection.mode = mode;
        });
        net.configure(|template| template.seeds = 2);
        net.checks.broken.insert(v4(0));
        (0..2).for_each(|machine| net.start(machine));
        net.run(40_000);

        net.checks.broken.clear();
        net.run(60_000);
        assert!(net.record() == names([0]) && !was_ever_wanted(&net, 1));
    }
}

/// web2 learns the site's name only from the first run, so that run must not wait for its test.
#[test]
fn first_record_does_not_wait_for_a_test_by_a_server_without_the_handler() {
    for (mode, priorities) in [(Mode::All, [1, 1]), (Mode::Single, [1, 1]), (Mode::All, [1, 2]), (Mode::Single, [1, 2])]
    {
        let mut net = prepared(1, 2, |template| {
            template.priorities = priorities.into();
            template.apps[0].selection.mode = mode;
        });
        net.configure(|template| template.seeds = 2);
        net.without_handlers.insert(1);
        (0..2).for_each(|machine| net.start(machine));

        net.run_until(&format!("a first record: {mode:?} {priorities:?}"), 30_000, |net| !net.record().is_empty());
        assert!(priorities[0] == priorities[1] || !was_ever_wanted(&net, 1));
    }
}

#[test]
fn server_with_an_open_port_enters_within_seconds() {
    for reply in [Reply::Status(200), Reply::Status(403)] {
        let mut net = prepared(1, 2, |_| {});
        net.start(0);
        net.run(60_000);

        net.visits.paths.insert((0, v4(1)), reply);
        net.start(1);
        net.run_until("it is in", 15_000, |net| net.record() == names(0..2));
    }
}

#[test]
fn servers_that_cannot_reach_each_other_all_enter_without_an_alert() {
    for (count, pause, reply) in [(2, 0, silent()), (2, 60_000, refused()), (3, 0, silent()), (4, 60_000, silent())] {
        let mut net = prepared(1, count, |_| {});
        let pairs = (0..count).flat_map(|from| (0..count).filter(move |to| *to != from).map(move |to| (from, v4(to))));
        net.visits.paths = pairs.map(|pair| (pair, reply.clone())).collect();
        (0..count - 1).for_each(|machine| net.start(machine));
        net.run(pause);

        net.start(count - 1);
        net.run_until("all are in", 30_000, |net| net.record() == names(0..count));
        net.run(900_000);
        assert_eq!(net.chat(), [""; 0]);
        assert_never_warned(&net);
    }
}

#[test]
fn last_healthy_server_is_never_kept_out_but_leaves_when_the_other_recovers() {
    type Step = fn(&mut Net);
    let failures: [(Step, Step); 2] =
        [(|net| net.set_apps(0, false), |net| net.set_apps(0, true)), (|net| net.kill(0), |net| net.start(0))];
    for (fail, recover) in failures {
        let mut net = with_closed_newcomer(prepared(1, 2, |_| {}), 2, 60_000);
        fail(&mut net);
        net.run_until("web2 serves", 40_000, |net| net.record() == names([1]));
        net.run(120_000);
        assert_eq!(net.record(), names([1]));

        recover(&mut net);
        net.run_until("web1 serves alone", 60_000, |net| net.record() == names([0]));
        net.run(600_000);
        assert_eq!(net.record(), names([0]));

        net.checks.broken.clear();
        net.run_until("web2 is in", 60_000, |net| net.record() == names(0..2));
    }
}

#[test]
fn stand_in_behind_a_closed_port_leaves_although_another_leader_has_published_it() {
    let mut net = with_closed_newcomer(prepared(1, 2, |_| {}), 2, 60_000);
    net.stop(0);
    net.run_until("web2 serves", 40_000, |net| net.record() == names([1]));
    net.run(120_000);

    net.start(0);
    net.run(120_000);
    assert_eq!(net.record(), names([0]));
}

#[test]
fn stand_in_warns_while_it_is_alone_and_untested() {
    for head_start in [500, 150_000] {
        let mut net = prepared(1, 2, |_| {});
        net.checks.broken.insert(v4(1));
        net.start(0);
        net.run(60_000);
        net.start(1);
        net.run(head_start);
        net.stop(0);

        for _ in 0..2 {
            net.run(40_000);
            let warning = found(&net, 1, &UnreachableAddress).unwrap();
            assert!(warning.text.starts_with("web2 is in DNS for www, but is new"), "{warning:?}");
            net.kill(1);
            net.start(1);
        }

        net.checks.broken.clear();
        net.start(0);
        net.run(90_000);
        assert_eq!((net.record(), showing(&net, &UnreachableAddress)), (names(0..2), Vec::new()));
    }
}

#[test]
fn first_server_and_tested_survivor_do_not_warn_of_being_untested() {
    let mut net = prepared(1, 2, |_| {});
    net.start(0);
    net.run(60_000);
    net.start(1);
    net.run(20_000);
    net.stop(0);
    net.run(120_000);

    assert_eq!(net.record(), names([1]));
    assert_never_warned(&net);
}

#[test]
fn all_clear_for_a_new_server_waits_for_its_test() {
    for closed_for in [0, 20_000, 40_000, 70_000, 100_000, 200_000] {
        let mut net = prepared(1, 2, |_| {});
        net.start(0);
        net.run(60_000);
        net.checks.broken.insert(v4(1));
        net.start(1);
        net.set_apps(1, false);
        net.run_until("the chat hears of it", 200_000, |net| said(net, "down on web2") == 1);

        net.set_apps(1, true);
        net.run(closed_for);
        net.checks.broken.clear();
        net.run(120_000);
        let chat = net.chat();
        assert!(chat.last().unwrap().starts_with("All clear"), "{closed_for} ms: {chat:#?}");
        assert_eq!(said(&net, "www is up on web2"), 1, "{closed_for} ms: {chat:#?}");
    }
}

#[test]
fn warning_about_a_stand_in_says_why_it_is_in_dns() {
    let mut net = with_closed_newcomer(prepared(1, 2, |_| {}), 2, 60_000);
    net.set_apps(0, false);
    net.run_until("web2 serves", 40_000, |net| net.record() == names([1]));
    net.run(5000);

    let warning = found(&net, 0, &UnreachableAddress).unwrap();
    assert!(warning.remedy.starts_with("web2 is new, and is in DNS only while no other"), "{warning:?}");
}

#[test]
fn stand_in_behind_a_closed_port_leaves_although_it_has_restarted_or_failed_meanwhile() {
    type Step = fn(&mut Net);
    let failures: [(Step, Step); 2] =
        [(|net| net.set_apps(0, false), |net| net.set_apps(0, true)), (|net| net.kill(0), |net| net.start(0))];
    let troubles: [(Step, Step); 2] =
        [(|net| net.set_apps(1, false), |net| net.set_apps(1, true)), (|net| net.kill(1), |net| net.start(1))];
    for (failure, (fail, recover)) in failures.into_iter().enumerate() {
        for (trouble, (begin, end)) in troubles.into_iter().enumerate() {
            let mut net = with_closed_newcomer(prepared(1, 2, |_| {}), 2, 60_000);
            fail(&mut net);
            net.run_until("web2 serves", 40_000, |net| net.record() == names([1]));
            net.run(10_000);
            begin(&mut net);
            net.run(30_000);
            end(&mut net);
            net.run(150_000);

            recover(&mut net);
            net.run(120_000);
            assert_eq!(net.record(), names([0]), "failure {failure}, trouble {trouble}");
        }
    }
}

#[test]
fn only_working_server_does_not_wait_for_being_flaky_while_a_closed_one_stands_in() {
    let mut net = prepared(1, 2, |template| template.governor = Template::website().governor);
    net = with_closed_newcomer(net, 2, 60_000);
    for _ in 0..4 {
        net.set_apps(0, false);
        net.run_until("web2 serves", 40_000, |net| net.record() == names([1]));
        net.set_apps(0, true);
        net.run_until("web1 serves alone", 20_000, |net| net.record() == names([0]));
    }
}

#[test]
fn site_that_outlives_its_daemon_is_not_replaced_by_a_server_behind_a_closed_port() {
    for (count, is_crash) in [(2, false), (2, true), (3, false), (3, true)] {
        let mut net = prepared(1, count, |_| {});
        net.checks.broken.extend((1..count).map(v4));
        net = with_closed_newcomer(net, 2, 60_000);
        (2..count).for_each(|machine| net.start(machine));
        net.run(150_000);

        net.end_daemon_only(0, is_crash);
        net.run(120_000);
        assert!((1..count).all(|machine| !was_ever_wanted(&net, machine)), "{count} servers, crash: {is_crash}");
    }
}

#[test]
fn restart_never_calls_a_site_protected_whose_spare_has_not_answered() {
    for machine in 0..2 {
        let mut net = with_closed_newcomer(prepared(1, 2, |_| {}), 2, 60_000);
        net.kill(machine);
        net.start(machine);
        for _ in 0..300 {
            net.run(100);
            let protection = net.node(machine).status().protection;
            assert!(protection.iter().all(|it| !it.text.starts_with("protected")), "{protection:?}");
        }
    }
}

#[test]
fn two_new_servers_behind_closed_ports_do_not_take_each_other_for_a_sign_of_a_cdn() {
    let mut net = with_closed_newcomer(prepared(1, 3, |_| {}), 2, 60_000);
    net.checks.broken.insert(v4(2));
    net.start(2);
    net.run(150_000);
    assert_eq!(net.record(), names([0]));

    net.set_apps(0, false);
    net.run_until("the new ones serve", 40_000, |net| net.record() == names([1, 2]));
    net.run(120_000);
    net.set_apps(0, true);
    net.run(120_000);
    assert_eq!(net.record(), names([0]));
}

#[test]
fn broken_link_does_not_let_the_new_server_in() {
    let mut net = with_closed_newcomer(prepared(1, 2, |_| {}), 2, 60_000);
    net.cut([(0, 1), (1, 0)]);
    net.run(200_000);
    net.cut([]);
    net.run(200_000);
    assert!(!was_ever_wanted(&net, 1));
}

#[test]
fn acceptance_lets_the_new_server_in_and_ends_the_warning() {
    let mut net = with_closed_newcomer(prepared(1, 2, |_| {}), 2, 60_000);
    accept_closed_ports(&mut net);
    net.run(60_000);
    assert_eq!((net.record(), showing(&net, &UnreachableAddress)), (names(0..2), Vec::new()));
}

#[test]
fn site_without_alerts_names_the_reload_that_lets_the_new_server_in() {
    let without_chat = |template: &mut Template| template.handlers.truncate(1);
    let mut net = with_closed_newcomer(prepared(1, 2, without_chat), 2, 60_000);
    let warning = found(&net, 0, &UnreachableAddress).unwrap();
    assert!(warning.text.ends_with("although web2 finds it on web1"), "{warning:?}");
    assert!(
        warning.remedy.contains("web2 stays out of DNS") && warning.remedy.contains("run `picored reload --forget`")
    );
    (0..2).for_each(|machine| net.node_mut(machine).repeat_visits());
    net.run(120_000);
    assert_eq!(net.record(), names([0]));

    net.node_mut(1).accept_closed_ports();
    net.run(10_000);
    assert_eq!(net.record(), names(0..2));
}

#[test]
fn server_that_was_published_before_stays_and_returns_with_an_alert() {
    let mut net = prepared(1, 2, |_| {});
    net.checks.broken.insert(v4(0));
    net.start(0);
    net.run(60_000);
    net.start(1);
    net.run(200_000);
    assert_eq!((net.record(), alerts(&net)), (names(0..2), vec!["address/web2 open".to_owned()]));

    net.power_off(0);
    net.run(60_000);
    net.start(0);
    net.run_until("it is back", 20_000, |net| net.record() == names(0..2));
}

#[test]
fn address_that_the_operator_has_put_into_the_record_never_leaves_it() {
    let mut net = prepared(1, 2, |template| template.seeds = 2);
    net.checks.broken.insert(v4(0));
    (0..2).for_each(|machine| net.start(machine));
    net.overwrite_record(&www(), [0]);

    for _ in 0..1000 {
        net.run(200);
        assert!(net.record().contains(&"web1".to_owned()));
    }
    assert_eq!((net.record(), net.node(0).status().holds.len()), (names(0..2), 0));
}

#[test]
fn new_server_enters_if_nobody_can_test_it() {
    // The other server runs 0.11.0, which tests no new addresses.
    let mut net = prepared(1, 2, |_| {});
    net.start(0);
    let now = net.now().at;
    net.node_mut(0).fake_release(now, Release { minor: 11, ..Release::OWN });
    net.run(60_000);
    net.visits.paths.insert((0, v4(1)), Reply::NoRoute);
    net.start(1);
    net.run_until("it is in", 15_000, |net| net.record() == names(0..2));

    // It lacks the new server's address family.
    let mut net = prepared(1, 2, |_| {});
    net.start(0);
    net.run(60_000);
    net.visits.paths.insert((0, v6(1)), silent());
    net.start_with(1, |settings| settings.apps[0].publish = vec![v6(1)]);
    net.run_until("it is in", 120_000, |net| net.record() == names(0..2));
    net.run(600_000);
    assert_eq!(alerts(&net), [""; 0]);
}

#[test]
fn deploy_does_not_rely_on_a_server_that_has_not_answered() {
    let mut net = with_closed_newcomer(prepared(1, 2, |_| {}), 2, 60_000);
    net.deploy("v1");
    net.run(600_000);
    assert!(!was_ever_wanted(&net, 1));
}
