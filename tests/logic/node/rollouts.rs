//! Signed orders reach every node, and take over together or not at all.

use picored_core::boundary::rollout::{Operation, Probation, Trust};
use picored_core::config::RunOn;
use picored_core::node::{Notice, Settings, SubmitError};
use picored_core::types::digest::Digest;
use picored_core::types::event::EventKind;
use picored_core::types::status::{Phase, RolloutStatus, Step};
use picored_sim::{DiskState, Order, Tcp, What, component};
use rand::RngExt;

use crate::net::{Net, node_name, seeds};

pub(crate) const ALL: [usize; 5] = [0, 1, 2, 3, 4];

/// An order for the DNS handler, with the marks of its target and its fallback.
pub(crate) fn order(sequence: u64, marks: [u8; 2]) -> Order {
    Order { handler: "dns".parse().unwrap(), sequence, marks, probation: Probation::Full }
}

impl Net {
    pub(crate) fn settle_with_orders(&mut self, change: fn(&mut Settings)) {
        self.configure(|template| template.has_operator_key = true);
        ALL.into_iter().for_each(|slot| self.start_with(slot, change));
        self.run_until("all are joined and up", 30_000, |net| net.all_see_up(5));
        self.run(20_000);
        self.trace.lines.clear();
    }

    pub(crate) fn with_orders(seed: u64) -> Self {
        let mut net = Self::new(seed);
        net.settle_with_orders(|_| {});
        net
    }

    pub(crate) fn roll_out(&mut self, slot: usize, sequence: u64, marks: [u8; 2]) {
        self.rollouts.sign(&order(sequence, marks));
        self.submit(slot, &order(sequence, marks)).unwrap();
    }

    pub(crate) fn rollout(&self, slot: usize) -> Option<RolloutStatus> {
        self.node(slot).status().rollouts.pop()
    }

    /// Waits until `slot` shows that the rollout has settled in `phase`, and returns each node's step.
    pub(crate) fn settles(&mut self, slot: usize, phase: Phase, ms: u64) -> Vec<Step> {
        self.run_until(&format!("the rollout is {phase}"), ms, |net| {
            net.rollout(slot).is_some_and(|it| it.phase == phase && it.is_settled())
        });
        self.rollout(slot).unwrap().nodes.into_iter().map(|node| node.step).collect()
    }

    /// The mark of the version that each running node has.
    pub(crate) fn marks(&self) -> Vec<u8> {
        let running = (0..self.len()).filter(|slot| self.is_running(*slot));
        let version = |slot| self.node(slot).status().handlers[0].version.clone().unwrap();
        running.map(|slot| version(slot).parse::<Digest>().unwrap().bytes()[0]).collect()
    }

    fn has_mismatches(&self) -> bool {
        self.lines().any(|line| matches!(line.what, What::Notice(Notice::Mismatch { .. })))
    }
}

#[test]
fn all_nodes_prepare_and_one_tries_before_any_switches() {
    for seed in seeds(1) {
        let mut net = Net::with_orders(seed);
        net.roll_out(3, 10, [2, 1]);
        assert_eq!(net.settles(3, Phase::Probation, 5000), [Step::Done; 5]);
        assert_eq!(net.marks(), [2; 5]);
        let operations: Vec<_> = net.rollouts.operations.iter().map(|(_, operation)| *operation).collect();
        assert_eq!(operations.iter().filter(|operation| **operation == Operation::Try).count(), 1);
        assert_eq!(operations[operations.len() - 5..], [Operation::Apply; 5]);
        net.run(5000);
        assert!(net.rollout(0).unwrap().has_succeeded && !net.has_mismatches());
    }
}

#[test]
fn node_that_is_done_starts_with_the_new_version_after_a_crash() {
    let mut net = Net::with_orders(1);
    net.roll_out(0, 10, [2, 1]);
    net.run_until("it is done", 5000, |net| net.rollout(0).unwrap().nodes[0].step == Step::Done);
    net.kill(0);
    net.start(0);
    assert_eq!(net.marks()[0], 2);
}

#[test]
fn idle_cluster_sends_nothing_for_rollouts() {
    let traffic = |has_orders: bool| {
        let mut net = Net::new(1);
        net.rollouts.keyless.extend(ALL.into_iter().filter(|_| !has_orders));
        net.settle_with_orders(|_| {});
        if has_orders {
            net.roll_out(0, 10, [2, 1]);
        }
        // The new version's first receipt has spread by then.
        net.run(30_000);
        let before = net.network.traffic.datagrams + net.network.traffic.frames;
        net.run(90_000);
        net.network.traffic.datagrams + net.network.traffic.frames - before
    };
    let (with, without) = (traffic(true), traffic(false));
    assert!(with * 100 <= without * 103, "{with} messages, {without} without orders");
}

#[test]
fn nodes_that_were_off_or_join_later_catch_up() {
    let mut net = Net::with_orders(1);
    net.kill(4);
    net.roll_out(0, 10, [2, 1]);
    assert_eq!(net.settles(0, Phase::Probation, 20_000)[3..], [Step::Done, Step::Offline]);
    // The newest order is refused, so the one before decides.
    net.rollouts.fails_trial = Some(3);
    net.roll_out(1, 11, [3, 2]);
    net.settles(1, Phase::Refused, 5000);
    net.kill(0);
    net.start(4);
    net.start(5);
    net.run_until("all run the committed order", 10_000, |net| net.marks() == [2; 5]);
    assert_eq!(net.rollout(5).unwrap().sequence, 11);
}

#[test]
fn one_refusal_changes_nothing_anywhere_and_says_why() {
    type Cause = fn(&mut Net);
    let causes: [(Cause, &str); 3] = [
        (|net| _ = net.rollouts.refusing.insert(2), "web3: not delegated"),
        (|net| _ = net.rollouts.other_key.insert(2), "web3: unknown key"),
        (|net| net.rollouts.fails_trial = Some(2), ": the dry run failed"),
    ];
    for (cause, reason) in causes {
        let mut net = Net::with_orders(1);
        cause(&mut net);
        net.roll_out(0, 10, [2, 1]);
        net.settles(0, Phase::Refused, 5000);
        assert!(net.rollout(0).unwrap().reason.ends_with(reason), "{:?}", net.rollout(0));
        net.run(60_000);
        assert_eq!(net.marks(), [1; 5]);
    }
}

/// Puts order 10 in force while the node in `slot` is off, and starts that node after `misconfigure`.
fn with_outsider(slot: usize, misconfigure: fn(&mut Net, usize)) -> Net {
    let (mut net, other) = (Net::with_orders(1), (slot + 1) % 5);
    net.kill(slot);
    net.run(30_000);
    net.roll_out(other, 10, [2, 1]);
    net.settles(other, Phase::Probation, 20_000);
    misconfigure(&mut net, slot);
    net.start(slot);
    net.run(60_000);
    net
}

#[test]
fn refused_order_does_not_hide_the_order_in_force() {
    let mut net = with_outsider(4, |net, slot| _ = net.rollouts.other_key.insert(slot));
    net.rollouts.fails_trial = Some(3);
    net.roll_out(0, 11, [3, 2]);
    net.settles(0, Phase::Refused, 5000);
    net.run(5000);
    let rollouts = net.node(0).status().rollouts;
    let shown: Vec<_> = rollouts.iter().map(|it| (it.sequence, it.phase, it.nodes[4].step)).collect();
    assert_eq!(shown, [(10, Phase::Probation, Step::Refused), (11, Phase::Refused, Step::Refused)]);
    // The node itself names the order in force, and not the refused one.
    let rejected = net.node(4).status().rejected_orders;
    let rejected: Vec<_> = rejected.iter().map(|it| (it.handler.as_str(), it.order, it.reason.as_str())).collect();
    assert_eq!(rejected, [("dns", rollouts[0].order, "unknown key")]);
}

#[test]
fn node_that_refuses_the_order_in_force_cannot_block_the_next() {
    let causes: [fn(&mut Net, usize); 2] =
        [|net, slot| _ = net.rollouts.other_key.insert(slot), |net, slot| _ = net.rollouts.refusing.insert(slot)];
    // The first node would be the one to try the new version.
    for (slot, cause) in [0, 4].into_iter().flat_map(|slot| causes.map(|cause| (slot, cause))) {
        let mut net = with_outsider(slot, cause);
        net.roll_out(2, 11, [3, 2]);
        let steps = net.settles(2, Phase::Probation, 5000);
        assert_eq!(steps, ALL.map(|it| if it == slot { Step::Refused } else { Step::Done }));
        assert_eq!(net.marks(), ALL.map(|it| if it == slot { 1 } else { 3 }));

        // A node that follows the order in force still has its say.
        net.rollouts.refusing.insert(3);
        net.roll_out(2, 12, [4, 3]);
        net.settles(2, Phase::Refused, 5000);
        assert_eq!(net.rollout(2).unwrap().reason, "web4: not delegated");
    }
}

#[test]
fn majority_that_refuses_the_order_in_force_blocks_the_next() {
    let mut net = with_outsider(4, |net, slot| _ = net.rollouts.other_key.insert(slot));
    net.rollouts.other_key.extend([5, 6, 7]);
    (5..8).for_each(|slot| net.start(slot));
    net.run(60_000);
    net.roll_out(0, 11, [3, 2]);
    net.settles(0, Phase::Refused, 5000);
}

#[test]
fn order_is_refused_if_a_node_never_gets_ready() {
    let mut net = Net::new(1);
    net.configure(|template| template.has_operator_key = true);
    (0..2).for_each(|slot| net.start(slot));
    net.run(30_000);
    net.rollouts.hanging.insert(1);
    net.roll_out(0, 10, [2, 1]);
    net.rollouts.sign(&order(11, [3, 1]));
    assert_eq!(net.submit(0, &order(11, [3, 1])), Err(SubmitError::Busy("dns".parse().unwrap())));
    net.run(14 * 60_000);
    net.settles(0, Phase::Refused, 2 * 60_000);
    assert_eq!(net.rollout(0).unwrap().reason, "waited 15 minutes for web2 (compiling)");
}

#[test]
fn nodes_without_a_key_are_named_and_not_waited_for() {
    let mut net = Net::new(1);
    net.rollouts.keyless.insert(0);
    net.settle_with_orders(|_| {});
    net.roll_out(1, 10, [2, 1]);
    assert_eq!(net.settles(1, Phase::Probation, 5000)[..2], [Step::Unable, Step::Done]);
    assert_eq!((net.marks(), net.rollout(0)), (vec![1, 2, 2, 2, 2], None));
}

#[test]
fn minority_commits_nothing() {
    let mut net = Net::with_orders(1);
    net.roll_out(0, 10, [2, 1]);
    net.isolate(0);
    net.run(60_000);
    assert_eq!((net.marks(), net.rollout(0).unwrap().phase), (vec![1; 5], Phase::Staging));
    net.mend_all();
    net.run_until("all have switched", 60_000, |net| net.marks() == [2; 5]);
}

#[test]
fn new_node_waits_for_the_order_in_force_before_it_runs_its_own_section() {
    let change: fn(&mut Settings) = |settings| settings.handlers[0].run_on = RunOn::Every;
    let mut net = Net::new(1);
    net.settle_with_orders(change);
    net.roll_out(0, 10, [2, 1]);
    net.settles(0, Phase::Probation, 5000);
    net.rollouts.hanging.insert(5);
    (5..7).for_each(|slot| net.start_with(slot, change));
    let has_run = |net: &Net, node| net.runs().iter().any(|(_, slot, _)| *slot == node);
    net.run(50_000);
    assert_eq!((has_run(&net, 5), has_run(&net, 6)), (false, true));
    net.run_until("the node that cannot switch stops waiting", 30_000, |net| has_run(net, 5));
}

#[test]
fn minority_cannot_veto_an_order_without_a_fallback() {
    let causes: [fn(&mut Net, usize); 3] = [
        |net, slot| net.set_disk(slot, DiskState::Full),
        |net, slot| _ = net.rollouts.refusing.insert(slot),
        |net, slot| _ = net.rollouts.hanging.insert(slot),
    ];
    for cause in causes {
        let mut net = Net::with_orders(1);
        net.roll_out(0, 10, [2, 1]);
        net.settles(0, Phase::Probation, 5000);
        // The leader would be the one to try it.
        let broken = net.writer().unwrap();
        cause(&mut net, broken);
        let (origin, rollback) = ((broken + 1) % 5, Order { probation: Probation::None, ..order(11, [1, 1]) });
        net.rollouts.sign(&rollback);
        net.submit(origin, &rollback).unwrap();
        let expected = ALL.map(|slot| if slot == broken { 2 } else { 1 });
        net.run_until("the others have gone back", 10_000, |net| net.marks() == expected);
    }
}

#[test]
fn order_is_fetched_again_when_the_disk_has_room() {
    let mut net = with_outsider(4, |net, slot| net.set_disk(slot, DiskState::Full));
    assert_eq!((net.marks()[4], net.rollout(0).unwrap().nodes[4].step), (1, Step::Refused));
    net.set_disk(4, DiskState::Working);
    net.run_until("it has caught up", 30_000, |net| net.marks() == [2; 5]);
}

#[test]
fn old_and_unsigned_orders_change_nothing() {
    let mut net = Net::with_orders(1);
    net.roll_out(0, 10, [2, 1]);
    net.settles(0, Phase::Probation, 5000);
    net.kill(4);
    net.roll_out(0, 11, [3, 2]);
    net.settles(0, Phase::Probation, 20_000);
    assert_eq!(net.submit(1, &order(10, [2, 1])), Err(SubmitError::Outdated { sequence: 10, highest: 11 }));
    // This node reports the old order until it has caught up.
    net.rollouts.operations.clear();
    net.start(4);
    net.run(20_000);
    assert!(net.rollouts.operations.iter().all(|(slot, _)| *slot == 4) && net.marks() == [3; 5]);

    net.rollouts.operations.clear();
    net.submit(4, &order(99, [9, 3])).unwrap();
    net.run(60_000);
    assert_eq!((net.marks(), &net.rollouts.operations[..]), (vec![3; 5], &[][..]));
    assert_eq!(net.rollout(0).unwrap().sequence, 11, "it does not even use up its number");
}

#[test]
fn altered_component_is_fetched_again_or_refused() {
    let alter =
        |net: &mut Net, slot, mark| net.disk_mut(slot).blobs.get_mut(&Digest::of(&component(mark))).unwrap()[7] ^= 1;
    let mut net = Net::with_orders(1);
    net.roll_out(0, 10, [2, 1]);
    alter(&mut net, 0, 2);
    net.settles(0, Phase::Refused, 30_000);
    assert!(net.rollout(0).unwrap().reason.contains("intact copy") && net.marks() == [1; 5]);

    net.roll_out(0, 11, [3, 1]);
    net.settles(0, Phase::Probation, 5000);
    (0..4).for_each(|slot| alter(&mut net, slot, 3));
    net.start(5);
    net.run_until("the new node has found the intact copy", 10_000, |net| net.marks() == [3; 6]);
}

#[test]
fn files_travel_without_tcp_and_with_loss() {
    let mut net = Net::with_orders(1);
    (net.network.tcp, net.network.conditions.loss) = (Tcp::Dropped, 0.02);
    net.roll_out(0, 10, [2, 1]);
    assert_eq!(net.settles(0, Phase::Probation, 120_000), [Step::Done; 5]);
}

#[test]
fn order_counts_again_when_its_key_returns() {
    let mut net = Net::with_orders(1);
    net.roll_out(0, 10, [2, 1]);
    net.settles(0, Phase::Probation, 5000);
    net.isolate(1);
    let withdrawn = ["dns".parse().unwrap()].into();
    for (trust, has_order) in
        [(Trust { withdrawn, ..Trust::default() }, false), (Trust { is_enabled: true, ..Trust::default() }, true)]
    {
        let now = net.now();
        net.node_mut(1).trust_orders(now, trust);
        net.flush(1);
        net.run(1000);
        assert_eq!((net.rollout(1).is_some(), !net.node(1).orders().applied.is_empty()), (has_order, has_order));
    }
}

#[test]
fn node_that_switches_first_or_last_skips_no_event() {
    let mut net = Net::new(1);
    net.settle_with_orders(|settings| {
        (settings.handlers[0].run_on, settings.handlers[0].on) = (RunOn::Every, vec![EventKind::AppDown]);
    });
    net.roll_out(0, 10, [2, 1]);
    net.run_until("all are ready", 5000, |net| {
        net.rollout(0).unwrap().nodes.iter().filter(|node| matches!(node.step, Step::Ready | Step::Tried)).count() >= 4
            && net.rollout(4).is_some_and(|it| matches!(it.nodes[4].step, Step::Ready | Step::Tried))
    });
    net.rollouts.hanging.insert(4);
    net.run_until("all but one have switched", 5000, |net| net.marks() == [2, 2, 2, 2, 1]);
    net.set_apps(2, false);
    net.run(30_000);
    let mut nodes: Vec<_> = net.runs().into_iter().map(|(_, slot, _)| slot).collect();
    nodes.sort_unstable();
    assert_eq!(nodes, ALL);
}

/// The handler hears of single events only, so no later run would make up for a lost one.
#[test]
fn crash_at_any_moment_ends_with_one_version_and_no_lost_delivery() {
    for seed in seeds(1) {
        let mut net = Net::new(seed);
        let change: fn(&mut Settings) = |settings| settings.handlers[0].on = vec![EventKind::AppDown];
        net.settle_with_orders(change);
        net.network.conditions.loss = 0.01;
        for mark in 2..6 {
            let before = net.marks()[0];
            let (origin, victim) = (net.rng().random_range(0..5), net.rng().random_range(0..5));
            let victim = if net.rng().random_bool(0.5) { origin } else { victim };
            let failing = (victim + 1) % 5;
            net.set_apps(failing, false);
            // The event comes while the nodes switch.
            let (lead, ms, off) = (
                net.rng().random_range(8000..16_000),
                net.rng().random_range(0..2000),
                net.rng().random_range(0..40_000),
            );
            net.run(lead);
            net.roll_out(origin, u64::from(mark), [mark, before]);
            net.run(ms);
            net.kill(victim);
            net.run(off);
            net.start_with(victim, change);
            net.run(60_000);

            let marks = net.marks();
            assert!(marks == [mark; 5] || marks == [before; 5] && victim == origin, "{marks:?}");
            let phases = ALL.map(|slot| net.rollout(slot).map(|it| (it.sequence, it.phase, it.is_settled())));
            assert!(phases.iter().all(|it| *it == phases[0] && it.is_none_or(|it| it.2)), "{phases:?}");
            let member = Some(node_name(failing));
            assert!(net.runs().iter().any(|(_, _, run)| run.delivery.event.member == member));
            net.set_apps(failing, true);
            net.run_until("all are up", 60_000, |net| net.all_see_up(5));
            net.trace.lines.clear();
        }
    }
}
