//! Orders and questions of an operator that meet a limit, a full disk, or a server that has not been seen since a restart.

use picored_core::boundary::rollout::{Operation, OperationEnd, Probation, TaskEnd};
use picored_core::config::TcpCheck;
use picored_core::node::{Input, RemoteMaintenanceError, Settings, SubmitError, ValueError};
use picored_core::protocol::envelope::ClusterKey;
use picored_core::protocol::keys::Keyring;
use picored_core::protocol::message::MaintenanceOrder;
use picored_core::protocol::rollout::Version;
use picored_core::types::digest::Digest;
use picored_core::types::status::{Phase, ProblemKind, Step};
use picored_core::types::value_status::ResultState;
use picored_sim::{DiskState, Order, component};

use crate::net::{Net, address, names, node_name};
use crate::rollouts::order;
use crate::values::{results, set, write};

/// Three servers have lost power, and web3 has not returned.
fn without_web3() -> Net {
    let mut net = Net::settled(1, 3);
    net.run(60_000);
    for machine in 0..3 {
        net.power_off(machine);
    }

    net.start(0);
    net.start(1);
    net.run(40_000);
    assert_eq!(net.node(0).status().unseen.len(), 1);
    net
}

#[test]
fn witness_that_a_reload_adds_lets_the_survivor_act() {
    for has_witness in [true, false] {
        let mut net = Net::new(1);
        net.set_witness(!has_witness);
        net.settle(2);
        for machine in 0..2 {
            let mut config = net.running_config(machine);
            config.witness = has_witness.then(|| TcpCheck::new("192.0.2.254", 443));
            net.reconfigure(machine, config).unwrap();
        }
        net.run(30_000);

        net.power_off(1);
        net.run(60_000);
        assert_eq!(net.record(), if has_witness { names([0]) } else { names(0..2) });
    }
}

#[test]
fn new_key_would_lock_out_an_unseen_server() {
    let net = without_web3();
    let impact = net.node(0).key_impact(Keyring::from(ClusterKey::new([8; 32])).fingerprints());

    assert_eq!((impact.cut_off, impact.locked_out), (vec![node_name(1)], vec![node_name(2)]));
}

#[test]
fn value_has_not_reached_an_unseen_server() {
    let mut net = without_web3();
    set(&mut net, 0, "v1");

    let states = Vec::from_iter(results(&mut net).into_iter().map(|result| result.state));
    assert_eq!(states, [ResultState::NoHandler, ResultState::NoHandler, ResultState::Unreachable]);
}

#[test]
fn new_server_at_the_address_of_an_unseen_one_replaces_it() {
    let mut net = without_web3();
    let settings = net.settings(3);
    net.start_at(3, address(2), Settings { advertise: address(2), ..settings });
    net.run(40_000);

    assert_eq!(net.node(0).status().unseen.len(), 0);
}

#[test]
fn value_has_failed_on_a_server_that_cannot_save_it() {
    let mut net = Net::settled(1, 3);
    net.set_disk(1, DiskState::Full);
    set(&mut net, 0, "v1");

    assert_eq!(results(&mut net)[1].state, ResultState::Failed);
}

#[test]
fn server_that_leaves_takes_no_value() {
    let mut net = Net::settled(1, 3);
    net.leave(2);
    net.run_until("it has begun to leave", 30_000, |net| net.node(2).status().state != "joined");

    assert!(matches!(write(&mut net, 2, "release", Some("v1")), Err(ValueError::Leaving)));
}

#[test]
fn key_of_a_signature_cannot_be_set() {
    let mut net = Net::settled(1, 3);

    assert!(matches!(write(&mut net, 0, "picored.signature.x", Some("v1")), Err(ValueError::Reserved(_))));
}

#[test]
fn orders_for_a_silent_server_do_not_pile_up() {
    let mut net = Net::settled(1, 3);
    net.isolate(2);

    let mut answers = Vec::new();
    for _ in 0..17 {
        let order = MaintenanceOrder { on: true, ..Default::default() };
        answers.push(net.with_node(0, |node, now| node.order_maintenance(now, &node_name(2), order)));
    }
    assert!(matches!(answers[..], [.., Ok(_), Err(RemoteMaintenanceError::Busy)]), "{answers:?}");
}

#[test]
fn signed_order_can_be_submitted_twice() {
    let mut net = Net::with_orders(1);
    net.roll_out(0, 10, [2, 1]);
    net.settles(0, Phase::Probation, 5000);

    assert_eq!(net.submit(1, &order(10, [2, 1])), Ok(()));
    net.run(5000);
    assert_eq!((net.rollout(1).unwrap().phase, net.marks()), (Phase::Probation, vec![2; 5]));
}

#[test]
fn signed_orders_for_ever_more_handlers_are_refused() {
    let mut net = Net::with_orders(1);
    let refusal = (0..200).find_map(|number| {
        let order = Order { handler: format!("h{number}").parse().unwrap(), ..order(1, [2, 1]) };
        net.rollouts.sign(&order);
        net.submit(0, &order).err()
    });

    assert_eq!(refusal, Some(SubmitError::TooMany));
}

#[test]
fn components_are_kept_for_the_order_in_force_but_not_for_a_refused_one() {
    let mut net = Net::with_orders(1);
    net.roll_out(0, 10, [2, 1]);
    net.settles(0, Phase::Probation, 5000);
    net.rollouts.fails_trial = Some(3);
    net.roll_out(0, 11, [3, 2]);
    net.settles(1, Phase::Refused, 5000);

    let files = net.node(1).order_files();
    assert_eq!([1, 2, 3].map(|mark| files.contains(&Digest::of(&component(mark)))), [true, true, false]);
}

#[test]
fn server_whose_disk_fills_during_a_fetch_refuses_the_order() {
    let mut net = Net::with_orders(1);
    net.roll_out(0, 10, [2, 1]);
    net.run_until("it has the order", 5000, |net| net.rollout(1).is_some());
    net.set_disk(1, DiskState::Full);

    net.settles(0, Phase::Refused, 10_000);
    assert_eq!(net.marks(), [1; 5]);
}

#[test]
fn lone_server_reports_a_stranger_with_another_cluster_name() {
    let mut net = Net::new(1);
    net.has_separate_clusters = true;
    net.start_with(0, |settings| settings.seeds.clear());
    net.start_with(1, |settings| settings.cluster = "other".parse().unwrap());
    net.run(90_000);

    let problems = net.node(0).status().problems;
    assert!(problems.iter().any(|it| it.kind == ProblemKind::Strangers), "{problems:?}");
}

#[test]
fn order_without_a_fallback_is_refused_at_once_if_no_copy_is_intact() {
    let mut net = Net::with_orders(1);
    let order = Order { probation: Probation::None, ..order(10, [2, 2]) };
    net.rollouts.sign(&order);
    net.submit(0, &order).unwrap();
    net.disk_mut(0).blobs.get_mut(&Digest::of(&component(2))).unwrap()[7] ^= 1;

    net.settles(0, Phase::Refused, 30_000);
    assert!(net.rollout(0).unwrap().reason.contains("intact copy"));
    assert_eq!(net.marks(), [1; 5]);
}

#[test]
fn refusal_is_no_veto_while_its_server_is_still_preparing_the_order_in_force() {
    let mut net = Net::with_orders(1);
    net.kill(4);
    net.run(30_000);
    net.roll_out(0, 10, [2, 1]);
    net.settles(0, Phase::Probation, 20_000);
    net.rollouts.hanging.insert(4);
    net.start(4);
    net.run(20_000);

    net.rollouts.other_key.insert(4);
    net.roll_out(0, 11, [3, 2]);
    net.run(20_000);
    let rollout = net.rollout(0).unwrap();
    assert_eq!((rollout.phase, rollout.nodes[4].step), (Phase::Staging, Step::Refused));
}

#[test]
fn version_that_is_no_longer_prepared_is_prepared_again() {
    let mut net = Net::with_orders(1);
    net.rollouts.hanging.insert(2);
    let version = Version { order: net.rollouts.sign(&order(10, [2, 1])), is_fallback: false };
    net.roll_out(0, 10, [2, 1]);
    net.run(5000);
    assert_eq!(net.marks(), [1; 5]);

    net.rollouts.hanging.clear();
    let end = TaskEnd::Operation("dns".parse().unwrap(), version, Operation::Prepare, OperationEnd::Unprepared);
    net.tell(2, Input::Rollout(Box::new(end)));
    net.settles(0, Phase::Probation, 5000);
    assert_eq!(net.marks(), [2; 5]);
}

#[test]
fn witness_on_loopback_is_not_taken_for_the_other_server() {
    for (host, is_on_peer) in [("198.51.100.7", true), ("127.0.0.1", false)] {
        let mut net = Net::new(1);
        net.configure(|it| it.witness = Some(TcpCheck::new(host, 443)));
        net.start(0);
        net.start_with(1, |settings| settings.apps[0].publish = vec![host.parse().unwrap()]);
        net.run(120_000);

        let protection = net.node(0).status().protection.remove(0);
        assert_eq!(protection.text.contains("the witness of web1 is on web2"), is_on_peer, "{protection:?}");
    }
}
