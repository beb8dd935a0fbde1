//! Features that count servers work with two, and on the survivor of two.

mod jobs;

use std::time::Duration;

use picored_core::boundary::rollout::Probation;
use picored_core::node::{JobVerdict, Settings};
use picored_core::types::digest::Digest;
use picored_core::types::event::{EventKind, RunEnd, StopReason};
use picored_core::types::status::{Phase, Step};
use picored_sim::Order;

use crate::keys::{STEPS, step};
use crate::net::{Net, names, node_name};
use crate::rollouts::order;
use crate::single_scope::with_file_handler;
use crate::values::{deployed, set};

/// Two servers with a witness, and which of them leads.
fn pair() -> (Net, usize, usize) {
    pair_with(|_| {})
}

fn pair_with(change: fn(&mut Settings)) -> (Net, usize, usize) {
    let mut net = Net::new(1);
    net.set_witness(true);
    net.configure(|it| it.has_operator_key = true);
    net.settle_with(2, |_, settings| change(settings));
    let leader = net.leader();
    (net, leader, 1 - leader)
}

#[test]
fn a_rollout_reaches_both_and_the_survivor_rolls_out_alone() {
    let (mut net, leader, other) = pair();
    let confirm = |net: &mut Net, sequence, marks| {
        let order = Order { probation: Probation::FirstRun, ..order(sequence, marks) };
        net.rollouts.sign(&order);
        net.submit(other, &order).unwrap();
        net.run(5000);
        net.settles(other, Phase::Confirmed, 60_000)
    };
    assert_eq!(confirm(&mut net, 10, [2, 1]), [Step::Done; 2]);
    net.kill(leader);
    net.run(60_000);
    confirm(&mut net, 11, [3, 2]);
    net.start(leader);
    net.run(60_000);
    assert_eq!(net.marks(), [3; 2]);
}

#[test]
fn the_survivor_rolls_back_a_version_that_fails_in_the_failover() {
    let (mut net, leader, other) = pair();
    net.roll_out(other, 10, [2, 1]);
    net.settles(other, Phase::Probation, 5000);
    net.run(5000);
    net.handlers.bad_versions = [(Digest::new([2; 32]), RunEnd::Stopped(StopReason::Trap, "trap".into()))].into();
    net.kill(leader);
    net.run_until("it has gone back", 60_000, |net| net.marks() == [1] && net.record() == names([other]));
}

#[test]
fn the_survivor_takes_over_the_jobs() {
    let (mut net, _, _) = pair();
    net.schedule_jobs(Duration::from_secs(1));
    net.run(5000);
    let verdict = |net: &Net, slot: usize| net.jobs.verdicts[&slot].1.clone();
    assert_eq!([verdict(&net, 0), verdict(&net, 1)], [JobVerdict::Chosen, JobVerdict::Other(node_name(0))]);
    net.kill(0);
    net.run_until("the other one is chosen", 40_000, |net| verdict(net, 1) == JobVerdict::Chosen);
}

#[test]
fn a_value_set_on_the_survivor_reaches_the_other_after_its_return() {
    let (mut net, leader, other) = pair_with(with_file_handler);
    net.kill(leader);
    net.run(60_000);
    set(&mut net, other, "v2");
    net.run(5000);
    assert_eq!(deployed(&net, other).last(), Some(&"v2"));
    net.start_with(leader, with_file_handler);
    net.run(60_000);
    assert_eq!(deployed(&net, leader).last(), Some(&"v2"));
}

#[test]
fn a_key_rotation_separates_nobody() {
    let (mut net, _, _) = pair();
    STEPS.into_iter().for_each(|keys| step(&mut net, 0..2, keys, 20_000));
    assert_eq!((net.events(EventKind::MemberDown), net.record()), (vec![], names(0..2)));
}
