//! Servers with `leave_on_stop` that die: when they are forgotten, and what that means for handlers, seeds and deploys.

use std::time::Duration;

use picored_core::config::Seed;
use picored_core::membership::FORGET_AFTER;
use picored_core::types::event::EventKind;
use picored_core::types::snapshot::MemberState;
use picored_core::types::status::TurnPhase;
use picored_sim::Template;

use crate::net::{Net, address, names, node_name, www};
use crate::turns;

fn fleet(count: usize, change: impl FnOnce(&mut Template)) -> Net {
    let mut net = Net::new(1);
    net.configure(|template| template.leave_on_stop = true);
    net.configure(change);
    net.settle(count);
    net
}

fn with_deploys(count: usize) -> Net {
    let net = turns::site(1, |template| {
        template.leave_on_stop = true;
        template.turns.recover_within = Duration::from_secs(15);
    });
    let mut net = turns::start(net, count, |_, _| {});
    net.deploy("v1");
    net.finish("v1", count);
    net
}

fn size(net: &Net) -> usize {
    net.node(0).status().known_size
}

fn warns_of_seeds(net: &Net, machine: usize) -> bool {
    net.node(machine).status().problems.iter().any(|it| it.text.starts_with("all seeds are gone"))
}

#[test]
fn dead_servers_are_forgotten_while_three_voters_remain() {
    let mut net = fleet(5, |_| {});
    for (machine, remaining) in [(4, 4), (3, 3), (2, 3)] {
        net.kill(machine);
        net.run(25_000);
        assert_eq!((size(&net), net.record()), (remaining, names(0..machine)));
    }

    net.start(5);
    net.run(20_000);
    assert_eq!((size(&net), net.sees(0, 2).as_deref()), (3, Some("left")));
}

#[test]
fn the_key_of_the_dead_server_decides() {
    let mut net = Net::new(1);
    net.settle_with(5, |machine, settings| settings.leave_on_stop = machine == 4);

    net.kill(3);
    net.kill(4);
    net.run(60_000);
    assert_eq!([3, 4].map(|machine| net.sees(0, machine).unwrap()), ["down", "left"]);
}

#[test]
fn a_held_server_is_not_forgotten() {
    let mut net = fleet(5, |_| {});
    net.with_node(0, |node, now| node.hold(now, &"www".parse().unwrap(), None).map(drop)).unwrap();
    net.run(3000);

    net.kill(4);
    net.run(700_000);
    assert_eq!((size(&net), net.record()), (5, names(0..5)));
}

#[test]
fn a_failing_provider_only_delays_forgetting() {
    let mut net = fleet(4, |_| {});
    net.handlers.is_provider_down = true;

    net.kill(3);
    net.run(500_000);
    assert_eq!(size(&net), 4);
    net.run(150_000);
    assert_eq!(size(&net), 3);

    net.handlers.is_provider_down = false;
    net.run_until("it leaves DNS", 400_000, |net| net.record() == names(0..3));
}

#[test]
fn one_of_two_does_not_forget_the_other() {
    let mut net = Net::new(1);
    net.set_witness(true);
    net.settle_with(2, |_, settings| settings.leave_on_stop = true);

    net.kill(1);
    net.run(60_000);
    assert_eq!((size(&net), net.record()), (2, names([0])));
}

#[test]
fn handlers_see_a_lost_server_as_down_until_it_is_forgotten_for_good() {
    let mut net = fleet(4, |template| *template = template.clone().with_hook(&EventKind::ALL));
    let shown = |net: &mut Net| {
        let (leader, dns) = (net.leader(), net.template().handlers[0].name.clone());
        net.run_now(leader, &dns, EventKind::Reconcile).unwrap();
        net.run(2000);
        net.runs().last().unwrap().2.snapshot.members[3].state
    };
    net.handlers.received.clear();

    net.kill(3);
    net.run(40_000);
    assert_eq!((size(&net), shown(&mut net)), (3, MemberState::Down));
    let events = net.handlers.received.iter().filter(|it| it.member == Some(node_name(3)));
    assert_eq!(Vec::from_iter(events.map(|it| it.kind)), [EventKind::MemberDown, EventKind::AppDown]);
    assert_eq!(net.node(0).outage_cause(&www(), &node_name(3)).as_deref(), Some("the server was unreachable"));
    assert_eq!(net.node(0).long_gone(net.now().at + FORGET_AFTER), [node_name(3)]);

    net.forget(0, 3).unwrap();
    net.run(3000);
    assert_eq!(shown(&mut net), MemberState::Left);
}

#[test]
fn a_server_that_was_only_cut_off_joins_again() {
    let mut net = fleet(4, |_| {});
    net.isolate(3);
    net.run(100_000);
    assert_eq!(size(&net), 3);

    net.mend_all();
    net.run(45_000);
    assert_eq!((size(&net), net.record()), (4, names(0..4)));
}

#[test]
fn the_loss_of_the_last_seed_is_a_warning() {
    let mut net = fleet(5, |_| {});
    net.leave(0);
    net.run(30_000);
    assert!(!warns_of_seeds(&net, 2));

    net.isolate(2);
    net.run(30_000);
    assert!(!warns_of_seeds(&net, 2), "it only misses the seed");
    net.mend_all();
    net.run(30_000);

    net.kill(1);
    net.run(40_000);
    assert!(warns_of_seeds(&net, 2));

    let mut config = net.running_config(2);
    config.seeds.push(Seed::Address(address(3)));
    net.reconfigure(2, config).unwrap();
    net.run(10_000);
    assert!(!warns_of_seeds(&net, 2));
}

#[test]
fn fixed_servers_and_a_name_as_the_seed_get_no_such_warning() {
    let fixed = fleet(5, |template| template.leave_on_stop = false);
    let named = fleet(5, |template| template.seed_name = Some("fleet.example.net".into()));

    for mut net in [fixed, named] {
        for machine in [0, 1] {
            net.leave(machine);
            net.run(30_000);
        }
        assert!(!warns_of_seeds(&net, 2));
    }
}

#[test]
fn a_lost_newcomer_spoils_nothing_for_the_next_one() {
    for (has_caught_up, says_goodbye) in [(false, false), (false, true), (true, false)] {
        let mut net = with_deploys(3);
        net.start(3);
        net.await_phase(3, TurnPhase::Working);
        net.run(if has_caught_up { 60_000 } else { 500 });
        if says_goodbye {
            net.leave(3);
        } else {
            net.terminate(3);
        }

        net.start(4);
        net.run_until("the next one is in DNS", 90_000, |net| net.record() == names([0, 1, 2, 4]));
        assert!(net.reached("v1").contains(&4), "{has_caught_up}, {says_goodbye}");
        net.run(10_000);
        assert!(net.turns_on(0).is_empty());
    }
}

#[test]
fn a_release_that_kills_its_server_reaches_no_other_one() {
    for dies_after_its_turn in [false, true] {
        let mut net = with_deploys(5);
        net.deploy("v2");
        net.run_until("the deploy begins", 100_000, |net| !net.reached("v2").is_empty());
        let first = net.reached("v2")[0];
        if dies_after_its_turn {
            net.run_until("its turn ends", 100_000, |net| net.own_phase(first).is_none());
            net.run(500);
        }

        net.terminate(first);
        net.run(30_000);
        net.start(5);
        net.run(200_000);
        assert_eq!((net.sees(5, first).as_deref(), net.reached("v2")), (Some("left"), vec![first]));
    }
}
