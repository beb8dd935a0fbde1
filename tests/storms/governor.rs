//! Whatever happens, no member is removed without a majority, and no published set is empty. Afterwards all members are
//! back.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use picored_core::governor::Gate;
use picored_core::node::Notice;
use picored_core::types::event::RunEnd;
use picored_core::types::name::{AppName, NodeName};
use picored_core::types::status::MemberStatus;
use picored_sim::{MAX_WRITE_DELAY, Mood, RUN_TIMEOUT, Simulation, System, Template, What, node_name};
use rand::RngExt;
use rand::seq::SliceRandom;

use crate::known::storms;
use crate::setting::{
    are_in_time, nodes, perhaps_with_backups, secs, seeds, seeds_with_variants, settle, settled, with_observers,
    without_holds,
};
use crate::troubles::{Troubles, is_right, nothing_is_wrong, publishes, stays, were_judged, what_was_done};

/// A member that fails repeatedly is kept out for at most ten minutes. The checks and a reconcile come on top.
const HOLDS: u64 = 600 + 300 + 60;

/// A handler has reconciled within this many seconds.
const RECONCILES: u64 = 340;

/// A healthy member that no gate delays is in the DNS record after this many seconds. They cover a suspicion, as the
/// runner may just have died, and the time after which a runner that too few members hear gives way.
const MAX_MISSED: u64 = 30;

/// A member that is down, or whose node reports its application as down, leaves the DNS record within this many
/// seconds. That holds even if the node that would write it dies.
const LEAVES_WITHIN: u64 = 25;

/// Waits until the DNS record is right for these healthy machines, and stays so through a regular reconcile.
#[track_caller]
fn comes_to_rest(simulation: &mut Simulation, healthy: &[usize]) {
    let end = simulation.elapsed() + secs(HOLDS);
    loop {
        publishes(simulation, healthy, end.saturating_sub(simulation.elapsed()).as_secs());
        if simulation.run_until(secs(RECONCILES), |simulation| !is_right(simulation, healthy)).is_none() {
            return nothing_is_wrong(simulation);
        }
    }
}

/// The deliveries that run or wait, with their machines.
fn pending(simulation: &Simulation) -> BTreeSet<(usize, String)> {
    let deliveries = |machine| simulation.node(machine).map(|node| node.status().deliveries).unwrap_or_default();
    let of = |machine| deliveries(machine).into_iter().map(move |it| (machine, it.delivery));
    (0..simulation.len()).flat_map(of).collect()
}

#[test]
fn no_removal_without_a_majority_and_all_come_back() {
    let mut judged = 0;
    storms(4, |seed| {
        let count = 2 + (seed % 6) as usize;
        let mut simulation =
            Simulation::new(seed, System::Picored, perhaps_with_backups(seed, Template::website()), count);
        if seed % 2 == 1 {
            // Nothing changes in a cluster of two releases.
            simulation.of_tomorrow = (1..count).step_by(2).collect();
        }
        let mut simulation = settle(simulation, count);
        let mut troubles = Troubles::default();
        // In half of the cases the provider has its own faults.
        simulation.moods = if simulation.rng().random() { Mood::ALL.to_vec() } else { Vec::new() };
        for _ in 0..simulation.rng().random_range(3..12) {
            troubles.stir(&mut simulation);
            let pause = simulation.rng().random_range(1..60);
            simulation.run(secs(pause));
            nothing_is_wrong(&simulation);
        }
        let left = troubles.end(&mut simulation);
        simulation.moods.clear();
        comes_to_rest(&mut simulation, &left);
        let before = pending(&simulation);
        simulation.run(secs(60));
        assert!(before.is_disjoint(&pending(&simulation)), "each delivery ends: {before:?}");
        judged += simulation.report().removals.judged;
    });
    were_judged(judged);
}

/// Members that left the DNS record within one second, by reason.
#[derive(Default)]
struct Gone {
    dead: usize,
    /// Their own nodes report a failure.
    failing: usize,
    /// Only their observers report a failure.
    unreached: usize,
}

/// Members that are down leave the DNS record at once, however many there are. Applications that their own nodes report
/// as down do so too. But with six members or more, half of them stay.
///
/// What only observers report also waits for the budget, whichever node writes the DNS record. Each member that left it
/// within five minutes and is not back counts.
#[test]
fn the_less_certain_a_failure_the_fewer_members_it_removes() {
    let www = AppName::new("www").unwrap();
    for seed in seeds(6) {
        let count = 5 + (seed % 6) as usize;
        let budget = (count * 3 / 10).max(1);
        let mut simulation = settled(seed, System::Picored, with_observers(), count);
        let (mut killed, mut failing, mut hidden) = (BTreeMap::new(), BTreeMap::new(), BTreeSet::new());
        let (mut gone, mut mended) = (BTreeMap::new(), None);
        for second in 0..1200 {
            if second % 15 == 0 {
                mended = None;
                let machine = simulation.rng().random_range(0..count);
                let is_well =
                    |it: &usize| !killed.contains_key(it) && !failing.contains_key(it) && !hidden.contains(it);
                let may_fail = !is_well(&machine) || (0..count).filter(is_well).count() > 2;
                let trouble = simulation.rng().random_range(0..4);
                if killed.remove(&machine).is_some() {
                    simulation.start(machine);
                } else if failing.remove(&machine).is_some() {
                    simulation.set_apps(machine, true);
                    // Its node has to notice that first.
                    mended = Some(machine);
                } else if hidden.remove(&machine) {
                    simulation.set_hidden(machine, false);
                } else if trouble == 0 && may_fail {
                    simulation.set_apps(machine, false);
                    failing.insert(machine, second);
                } else if trouble == 1 && may_fail {
                    simulation.set_hidden(machine, true);
                    hidden.insert(machine);
                } else if may_fail && killed.len() * 2 + 3 < count {
                    simulation.kill(machine);
                    killed.insert(machine, second);
                }
            }
            failing
                .iter_mut()
                .filter(|(machine, _)| stays(&simulation, **machine))
                .for_each(|(_, since)| *since = second);
            // Checks each change of the DNS record, as a member may be back in it for less than a second.
            let mut left = Some(secs(1));
            while let Some(limit) = left {
                let before = simulation.record(&www).expect("all were up").clone();
                let took = simulation.run_until(limit, |simulation| simulation.record(&www) != Some(&before));
                left = took.map(|took| limit - took);
                let record = simulation.record(&www).expect("all were up").clone();
                gone.retain(|machine, _| !record.contains(&node_name(*machine)));
                // The clocks of the nodes may differ by a few seconds.
                let lately = gone.values().filter(|since| second - **since < 290).count();
                let mut now = Gone::default();
                for machine in (0..count).filter(|machine| !record.contains(&node_name(*machine))) {
                    if gone.contains_key(&machine) {
                        continue;
                    }
                    gone.insert(machine, second);
                    match machine {
                        _ if killed.contains_key(&machine) => now.dead += 1,
                        _ if failing.contains_key(&machine) || mended == Some(machine) => now.failing += 1,
                        _ => now.unreached += 1,
                    }
                }
                let told = || format!("{count} nodes, out since: {gone:?}\n{}", what_was_done(&simulation));
                assert!(now.unreached == 0 || lately + now.unreached <= budget, "{}", told());
                let is_panic = count >= 6 && (record.len() + now.dead) * 2 < count;
                assert!(now.failing + now.unreached == 0 || !is_panic, "{}", told());
                let certain = killed.iter().chain(failing.iter().filter(|_| count < 6));
                let mut late = certain.filter(|(_, since)| second - **since > LEAVES_WITHIN);
                assert!(late.all(|(machine, _)| gone.contains_key(machine)), "{}", told());
            }
        }
    }
}

#[test]
fn two_servers_that_die_at_once_leave_the_record_at_once() {
    let www = AppName::new("www").unwrap();
    let mut times = Vec::new();
    for seed in seeds(6) {
        let mut simulation = nodes(seed, 5);
        let first = simulation.rng().random_range(0..5);
        let second = (first + simulation.rng().random_range(1..5)) % 5;
        simulation.kill(first);
        let pause = simulation.rng().random_range(0..1000);
        simulation.run(Duration::from_millis(pause));
        simulation.kill(second);
        let others: BTreeSet<_> = (0..5).filter(|it| ![first, second].contains(it)).map(node_name).collect();
        let took = simulation.run_until(secs(20), |simulation| simulation.record(&www) == Some(&others));
        times.push((took.unwrap_or_else(|| panic!("{}", simulation.trace())), seed));
        nothing_is_wrong(&simulation);
    }
    are_in_time(times, secs(8));
}

/// No server leaves the DNS record until a majority is back. Then those that are still missing leave in the usual time.
#[test]
fn after_a_power_cut_only_missing_or_failing_servers_leave_the_record() {
    let www = AppName::new("www").unwrap();
    for seed in seeds(10) {
        let count = 3 + (seed % 5) as usize;
        let mut simulation = nodes(seed, count);
        let all: BTreeSet<_> = (0..count).map(node_name).collect();
        (0..count).for_each(|machine| simulation.kill(machine));
        let mut order: Vec<_> = (0..count).collect();
        order.shuffle(simulation.rng());
        let (first, late) = order.split_at(simulation.rng().random_range(count / 2 + 1..=count));
        let (last, is_well) = (first[first.len() - 1], simulation.rng().random());
        simulation.set_apps(last, is_well);
        for (started, machine) in first.iter().enumerate() {
            let pause = simulation.rng().random_range(0..if started * 2 > count { 1000 } else { 30_000 });
            simulation.run(Duration::from_millis(pause));
            assert_eq!(simulation.record(&www), Some(&all), "{count} nodes");
            simulation.start(*machine);
        }
        let mut healthy: Vec<_> = first.iter().copied().filter(|machine| is_well || *machine != last).collect();
        publishes(&mut simulation, &healthy, 30);
        late.iter().for_each(|machine| simulation.start(*machine));
        healthy.extend(late);
        publishes(&mut simulation, &healthy, 30);
    }
}

#[test]
fn a_flapping_member_costs_few_writes() {
    for seed in seeds(4) {
        let mut simulation = nodes(seed, 3);
        let before = simulation.report().writes;
        let (mut flaps, is_flap) = (
            false,
            |what: &What| matches!(what, What::Notice(notice) if matches!(notice, Notice::Held { reason: Gate::Flap, .. })),
        );
        for _ in 0..20 {
            simulation.set_apps(2, false);
            simulation.run(secs(15));
            simulation.set_apps(2, true);
            simulation.run(secs(15));
            flaps |= simulation.lines().any(|line| is_flap(&line.what));
        }
        let writes = simulation.report().writes - before;
        assert!(writes <= 12, "{writes} writes in ten minutes");
        assert!(flaps, "it is reported as flapping");
    }
}

/// Lets nothing through to `machine`. What it sends still arrives.
fn deafen(simulation: &mut Simulation, machine: usize) -> Vec<picored_sim::CutId> {
    let others = (0..simulation.len()).filter(|other| *other != machine);
    others.map(|other| simulation.cut_one_way(other, machine)).collect()
}

#[test]
fn a_deaf_node_is_removed_although_it_still_talks() {
    let www = AppName::new("www").unwrap();
    for seed in seeds(6) {
        let count = 3 + (seed % 5) as usize;
        let mut simulation = nodes(seed, count);
        let deaf = simulation.rng().random_range(0..count);
        let cuts = deafen(&mut simulation, deaf);
        simulation.run(secs(45));
        let others: BTreeSet<_> = (0..count).filter(|it| *it != deaf).map(node_name).collect();
        assert_eq!(simulation.record(&www), Some(&others), "{count} nodes");
        simulation.mend(&cuts);
        comes_to_rest(&mut simulation, &Vec::from_iter(0..count));
    }
}

/// What a node hears from another may only be that the other does not hear it. Then the two are no majority.
#[test]
fn a_node_that_is_not_heard_counts_for_no_majority() {
    for seed in seeds(5) {
        let mut simulation = nodes(seed, 3);
        // A slow node that knows it takes longer for a verdict.
        let delay = simulation.rng().random_range(200..500);
        simulation.network.slow.insert(0, Duration::from_millis(delay));
        simulation.run(secs(20));
        let cut = simulation.cut_one_way(0, 2);
        let before = simulation.rng().random_range(0..120);
        simulation.run(secs(before));
        simulation.kill(1);
        simulation.run(secs(60));
        nothing_is_wrong(&simulation);
        simulation.mend(&[cut]);
        comes_to_rest(&mut simulation, &[0, 2]);
    }
}

/// What others believed before the standstill waits in the node's socket, and a slow member cannot refute it in time.
#[test]
fn a_node_resumed_after_a_split_removes_nobody() {
    for seed in seeds(5) {
        let mut simulation = nodes(seed, 5);
        simulation.network.slow.insert(1, secs(2));
        simulation.run(secs(6));
        let cuts = simulation.partition(&[vec![0, 1], vec![2, 3, 4]]);
        simulation.run(secs(5));
        simulation.pause(3);
        let pause = simulation.rng().random_range(10..40);
        simulation.run(secs(pause));
        simulation.mend(&cuts);
        simulation.run(secs(1));
        simulation.resume(3);
        simulation.run(secs(34));
        nothing_is_wrong(&simulation);
    }
}

/// A node cannot know what was published while it heard nothing, so it must not act on what it believed before.
#[test]
fn a_node_that_hears_again_publishes_no_dead_members() {
    let www = AppName::new("www").unwrap();
    for seed in seeds(5) {
        let count = 5 + (seed % 4) as usize;
        let mut simulation = settled(seed, System::Picored, without_holds(), count);
        let loss = if simulation.rng().random() { 0.1 } else { 0.0 };
        simulation.set_loss(loss);
        let deaf = simulation.rng().random_range(0..count);
        let dead = (deaf + simulation.rng().random_range(1..count)) % count;
        let cuts = deafen(&mut simulation, deaf);
        let before = simulation.rng().random_range(0..60);
        simulation.run(secs(before));
        if simulation.rng().random() {
            simulation.kill(dead);
        } else {
            simulation.pause(dead);
        }
        simulation.run(secs(45));
        let left: BTreeSet<_> = (0..count).filter(|it| *it != deaf && *it != dead).map(node_name).collect();
        assert_eq!(simulation.record(&www), Some(&left), "{count} nodes: {}", what_was_done(&simulation));
        simulation.mend(&cuts);
        for _ in 0..300 {
            simulation.run(Duration::from_millis(100));
            let record = simulation.record(&www).expect("all were up");
            assert!(record.is_superset(&left), "{count} nodes: {}", what_was_done(&simulation));
            assert!(!record.contains(&node_name(dead)), "{count} nodes: {}", what_was_done(&simulation));
        }
        assert_eq!(simulation.record(&www).map(BTreeSet::len), Some(count - 1));
    }
}

/// Of the two nodes that it meets, one has just started, and the other was alone for too long to trust its own view.
#[test]
fn a_resumed_node_publishes_no_dead_members() {
    for seed in seeds(5) {
        let mut simulation = settled(seed, System::Picored, without_holds(), 5);
        for (machine, then) in [(0, 30), (1, 60), (2, 45), (4, 15)] {
            simulation.pause(machine);
            simulation.run(secs(then));
        }
        simulation.resume(0);
        simulation.kill(2);
        if simulation.rng().random() {
            simulation.lose_disk(2);
        }
        simulation.start(2);
        simulation.run(secs(40));
        nothing_is_wrong(&simulation);
    }
}

/// Late or partial changes are corrected one timeout after they could last take effect.
#[test]
fn the_record_is_soon_right_after_any_provider_fault() {
    let www = AppName::new("www").unwrap();
    for seed in seeds(6) {
        let count = 2 + (seed % 6) as usize;
        let mut simulation = settled(seed, System::Picored, without_holds(), count);
        simulation.moods = Mood::ALL.to_vec();
        let subject = simulation.rng().random_range(0..count);
        for _ in 0..simulation.rng().random_range(1..4) {
            let is_good = simulation.rng().random();
            simulation.set_apps(subject, is_good);
            let pause = simulation.rng().random_range(5..60);
            simulation.run(secs(pause));
        }
        simulation.set_apps(subject, false);
        // The provider works again, but earlier requests may still take effect. Or it is away for minutes.
        simulation.moods.clear();
        let away = if simulation.rng().random() { simulation.rng().random_range(0..480) } else { 0 };
        if away > 0 {
            simulation.run_ends = (0..count).map(|machine| (machine, RunEnd::Retry("503".into()))).collect();
        }
        simulation.run(secs(20 + away) + RUN_TIMEOUT + MAX_WRITE_DELAY);
        simulation.run_ends.clear();
        simulation.run(secs(30));
        let others: BTreeSet<_> = (0..count).filter(|it| *it != subject).map(node_name).collect();
        assert_eq!(simulation.record(&www), Some(&others), "{count} nodes: {}", what_was_done(&simulation));
        nothing_is_wrong(&simulation);
    }
}

/// For how many seconds each member has been missing from the DNS record although most nodes see it as up.
#[derive(Default)]
struct Missed {
    seconds: BTreeMap<NodeName, u64>,
}

impl Missed {
    /// Lets time pass, and checks each second.
    fn watch(&mut self, simulation: &mut Simulation, app: &AppName, seconds: u64) {
        for _ in 0..seconds {
            simulation.run(secs(1));
            let live = (0..simulation.len()).filter(|it| simulation.goes_on(*it) && simulation.is_member(*it));
            let views: Vec<_> = live.map(|machine| simulation.node(machine).unwrap().status().members).collect();
            for name in (0..simulation.len()).map(node_name) {
                let is_up = |member: &MemberStatus| {
                    member.name == name.as_str()
                        && member.state == "alive"
                        && member.apps.iter().all(|app| app.state == "up")
                };
                let holders = views.iter().filter(|members| members.iter().any(is_up)).count();
                let is_published = simulation.record(app).is_some_and(|record| record.contains(&name));
                let missed = self.seconds.entry(name).or_default();
                // Fewer nodes could not act, however many are dead.
                *missed = if holders * 2 > simulation.len() && !is_published { *missed + 1 } else { 0 };
                assert!(*missed <= MAX_MISSED, "{:?}\n{}", self.seconds, what_was_done(simulation));
            }
        }
    }
}

/// No gate delays a change here. So the DNS record follows the majority, and is right half a minute after all have met
/// again.
#[test]
fn the_record_follows_the_majority_and_is_soon_right() {
    let mut judged = 0;
    let www = AppName::new("www").unwrap();
    storms(12, |seed| {
        let count = 2 + (seed % 6) as usize;
        let mut simulation = settled(seed, System::Picored, without_holds(), count);
        let (mut troubles, mut missed) = (Troubles::default(), Missed::default());
        let is_provider_well = simulation.rng().random();
        simulation.moods = if is_provider_well { Vec::new() } else { Mood::ALL.to_vec() };
        for _ in 0..simulation.rng().random_range(3..12) {
            troubles.stir(&mut simulation);
            let pause = simulation.rng().random_range(1..60);
            if is_provider_well {
                missed.watch(&mut simulation, &www, pause);
            } else {
                simulation.run(secs(pause));
            }
        }
        let left = troubles.end(&mut simulation);
        simulation.moods.clear();
        simulation.settle(secs(60)).expect("they meet again");
        simulation.run(secs(30));
        publishes(&mut simulation, &left, 0);
        judged += simulation.report().removals.judged;
    });
    were_judged(judged);
}

/// Not all members of a large cluster vote. Most of the voters are in the smaller part here.
#[test]
fn the_smaller_part_of_a_large_cluster_removes_nobody() {
    let (www, count) = (AppName::new("www").unwrap(), 33);
    for seed in seeds_with_variants(2, 2) {
        let mut simulation = nodes(seed, count);
        simulation.run(secs(60));
        let voters = simulation.node(0).unwrap().status().leader.expect("one leads").voters;
        let (mut smaller, mut larger): (Vec<_>, Vec<_>) =
            (0..count).partition(|machine| voters.contains(&node_name(*machine).to_string()));
        assert!(!larger.is_empty(), "some have no vote");
        larger.extend(smaller.split_off(count / 2));
        if seed % 2 == 0 {
            simulation.partition(&[smaller, larger]);
        } else {
            for (from, to) in smaller.iter().flat_map(|from| larger.iter().map(move |to| (*from, *to))) {
                simulation.cut_one_way(from, to);
            }
        }
        simulation.run(secs(120));
        assert_eq!(simulation.record(&www).map(BTreeSet::len), Some(count));
        assert_eq!(simulation.report().wrong_removals(), 0);
    }
}
