//! Cluster-wide values: convergence, catching up, limits, the runs that they cause, and each node's result.

use std::time::Duration;

use picored_core::node::ValueError;
use picored_core::protocol::node_state::NodeState;
use picored_core::protocol::values::{MAX_TOMBSTONES, MAX_VALUES, Page, Summary, Write};
use picored_core::types::event::RunEnd;
use picored_core::types::value_status::{ResultState, ValueResult};
use picored_sim::DiskState;

use crate::net::{Net, address, node_name, seeds, seeds_with_variants, wanted};
use crate::single_scope::{cause, runs_on, settled, with_file_handler};

pub(crate) fn write(net: &mut Net, slot: usize, key: &str, text: Option<&str>) -> Result<(), ValueError> {
    net.set_value(slot, &key.parse().unwrap(), text.map(|text| text.parse().unwrap()))
}

pub(crate) fn set(net: &mut Net, slot: usize, text: &str) {
    write(net, slot, "release", Some(text)).unwrap();
}

/// The value of `release` on a disk.
fn saved(net: &Net, slot: usize) -> Option<String> {
    Some(net.disk(slot).values.value(&"release".parse().unwrap())?.text.to_string())
}

/// The values of `release` that the runs on `slot` have read.
pub(crate) fn deployed(net: &Net, slot: usize) -> Vec<&str> {
    let runs = runs_on(net, slot).into_iter();
    runs.map(|(_, run)| run.snapshot.values.get("release").map_or("", |value| value.text.as_str())).collect()
}

fn converge(net: &mut Net) {
    let agree = |net: &Net| (1..net.len()).all(|slot| net.disk(slot).values == net.disk(0).values);
    net.run_until("all disks have the same values", 120_000, agree);
}

/// Polls on the first node for two seconds.
pub(crate) fn results(net: &mut Net) -> Vec<ValueResult> {
    let mut poll = || {
        net.run(250);
        let now = net.now();
        let results = net.node_mut(0).value_results(now, &"release".parse().unwrap());
        net.flush(0);
        results.unwrap().results.into_iter().map(|it| it.result).collect()
    };
    (0..8).map(|_| poll()).collect::<Vec<_>>().pop().unwrap()
}

#[test]
fn concurrent_sets_end_with_one_value_under_loss_and_partitions() {
    for seed in seeds_with_variants(2, 2) {
        let mut net = settled(seed, 5);
        net.network.conditions.loss = 0.2;
        if seed % 2 == 0 {
            net.cut((0..2).flat_map(|left| (2..5).map(move |right| (left, right))));
            net.run(20_000);
        }
        set(&mut net, 4, "from-web5");
        set(&mut net, 0, "from-web1");
        write(&mut net, 1, "other", Some("x")).unwrap();
        net.run(10_000);
        net.mend_all();
        converge(&mut net);
        net.network.conditions.loss = 0.0;
        net.run(20_000);
        assert_eq!(net.disk(0).values.live().count(), 2);
        assert!((0..5).all(|slot| deployed(&net, slot).last() == Some(&"from-web5")));
    }
}

#[test]
fn node_that_was_off_catches_up_without_the_writer_and_never_runs_with_the_old_value() {
    for seed in seeds(2) {
        let mut net = settled(seed, 3);
        set(&mut net, 0, "v1");
        converge(&mut net);
        net.kill(2);
        set(&mut net, 0, "v2");
        net.run(1000);
        net.kill(0);
        net.trace.lines.clear();
        assert_eq!(saved(&net, 2).unwrap(), "v1");
        net.start_with(2, with_file_handler);
        assert_eq!(write(&mut net, 2, "release", Some("v3")), Err(ValueError::NotJoined));
        net.run(60_000);
        assert_eq!(saved(&net, 2).unwrap(), "v2");
        assert!(!deployed(&net, 2).is_empty() && deployed(&net, 2).iter().all(|text| *text == "v2"));
    }
}

#[test]
fn values_reach_a_node_without_datagrams() {
    let mut net = settled(1, 3);
    net.network.no_datagrams.insert(2);
    net.run(30_000);
    set(&mut net, 0, "v2");
    write(&mut net, 2, "other", Some("x")).unwrap();
    converge(&mut net);
    assert_eq!(net.disk(2).values.live().count(), 2);
}

#[test]
fn later_set_wins_on_a_node_that_lags_and_whose_clock_is_behind() {
    let mut net = settled(1, 3);
    set(&mut net, 2, "old");
    let announced = |net: &Net| net.node(0).node_state(&node_name(2)).unwrap().values;
    net.run_until("the digest has arrived", 1000, |net| announced(net) != Some(Summary::default()));
    assert_eq!(saved(&net, 0), None);
    net.shift_clocks(-3_600_000);
    set(&mut net, 0, "new");
    converge(&mut net);
    assert_eq!(saved(&net, 2).unwrap(), "new");
}

const DAY: Duration = Duration::from_secs(24 * 3600);

/// A cluster in which `key` was set while the writer's clock was ahead by `error`.
fn after_wrong_clock(seed: u64, key: &str, error: Duration) -> Net {
    let mut net = settled(seed, 3);
    net.set_clock_forward(1, error);
    write(&mut net, 1, key, Some("ahead")).unwrap();
    net.set_clock_back(1, error);
    net.run(5000);
    net
}

/// Cuts the last node off. `earlier` writes several times, and `later` writes once after `pause_ms`.
fn assert_later_write_wins(net: &mut Net, (earlier, later): (usize, usize), pause_ms: u64) {
    net.isolate(2);
    net.run(20_000);
    (0..3).for_each(|_| set(net, earlier, "earlier"));
    net.run(pause_ms);
    set(net, later, "later");
    net.mend_all();
    converge(net);
    assert_eq!(saved(net, 0).unwrap(), "later");
}

#[test]
fn later_write_wins_a_partition_after_a_clock_was_ahead() {
    for seed in seeds(2) {
        for (key, writers) in [("other", (2, 0)), ("release", (2, 1)), ("release", (0, 2))] {
            assert_later_write_wins(&mut after_wrong_clock(seed, key, DAY), writers, 3000);
        }
    }
}

#[test]
fn later_write_wins_a_partition_on_a_node_that_restarted_after_a_clock_was_ahead() {
    for seed in seeds(2) {
        let mut net = after_wrong_clock(seed, "release", DAY);
        net.kill(2);
        net.run(300_000);
        net.start_with(2, with_file_handler);
        net.run(70_000);
        assert_later_write_wins(&mut net, (0, 2), 3000);
    }
}

#[test]
fn counters_return_to_the_wall_clock_after_twice_its_error() {
    for seed in seeds(1) {
        let mut net = after_wrong_clock(seed, "release", Duration::from_secs(60));
        assert_later_write_wins(&mut net, (2, 0), 120_000);
        set(&mut net, 0, "v2");
        assert_eq!(net.disk(0).values.entries["release"].counter, net.now().wall.0);
        net.run(5000);
        let announced = |net: &Net| [0, 1, 2].map(|slot| net.node(0).node_state(&node_name(slot)).unwrap().values);
        let before = announced(&net);
        net.run(90_000);
        assert_eq!(announced(&net), before, "the clock is no longer announced");
    }
}

#[test]
fn unset_keys_free_the_limit_and_do_not_return() {
    let mut net = settled(1, 3);
    let long = "x".repeat(256);
    set(&mut net, 0, "v1");
    (1..MAX_VALUES).for_each(|key| write(&mut net, 0, &format!("key{key}"), Some(&long)).unwrap());
    assert_eq!(write(&mut net, 0, "more", Some("x")), Err(ValueError::TooMany("more".parse().unwrap())));
    set(&mut net, 0, "v2");
    converge(&mut net);
    net.kill(2);
    write(&mut net, 0, "release", None).unwrap();
    (0..=MAX_TOMBSTONES).for_each(|key| write(&mut net, 0, &format!("gone{key}"), None).unwrap());
    write(&mut net, 0, "more", Some("x")).unwrap();
    net.network.conditions.loss = 0.1;
    net.start_with(2, with_file_handler);
    converge(&mut net);
    assert!(!net.disk(2).values.entries.contains_key("release"));
    assert_eq!(net.disk(2).values.live().count(), MAX_VALUES);
}

#[test]
fn each_set_runs_the_granted_handlers_once_the_disk_has_it() {
    let mut net = settled(1, 3);
    net.set_disk(2, DiskState::Stalled);
    for (key, text) in [("release", Some("v2")), ("other", Some("x")), ("release", Some("v2")), ("release", None)] {
        write(&mut net, 0, key, text).unwrap();
        net.run(3000);
    }
    assert_eq!((deployed(&net, 1), deployed(&net, 2)), (vec!["v2", "v2", ""], vec![]));
    assert!(runs_on(&net, 1).iter().all(|(_, run)| cause(run) == "values" && run.snapshot.values.len() <= 1));
}

#[test]
fn value_runs_without_a_majority_with_the_last_known_cluster() {
    let mut net = settled(1, 3);
    net.isolate(2);
    net.run(30_000);
    set(&mut net, 2, "v2");
    net.run(30_000);
    let [(_, run)] = runs_on(&net, 2)[..] else { panic!("one run") };
    assert_eq!((cause(run), wanted(run).len(), deployed(&net, 2)), ("values", 3, vec!["v2"]));
    assert!(run.snapshot.members.iter().all(|member| member.state.is_active()));
}

#[test]
fn results_say_how_far_each_node_has_got() {
    use ResultState::{Done, Failed, NoHandler, Pending, Unreachable};
    let mut net = Net::new(1);
    net.settle_with(5, |slot, settings| {
        with_file_handler(settings);
        settings.handlers.truncate(usize::from(slot != 1));
    });
    net.kill(4);
    net.run(30_000);
    net.run_ends.insert(2, RunEnd::Retry("exit status 1".into()));
    net.handlers.slow.insert(3);
    set(&mut net, 0, "v2");
    let states = |results: &[ValueResult]| results.iter().map(|result| result.state).collect::<Vec<_>>();
    let first = results(&mut net);
    assert_eq!(states(&first), [Done, NoHandler, Failed, Pending, Unreachable]);
    assert_eq!(first[2].text, "backends: exit status 1");
    net.run_ends.clear();
    net.run(10_000);
    assert_eq!(states(&results(&mut net)), [Done, NoHandler, Done, Done, Unreachable]);
    let (now, name) = (net.now(), crate::net::node_name(4));
    net.node_mut(0).forget(now, &name).unwrap();
    assert_eq!(states(&results(&mut net))[4], ResultState::Stopped);
    set(&mut net, 0, "v2");
    assert_eq!(results(&mut net)[3].state, Pending, "the result of the earlier revision does not count");
}

#[test]
fn agreeing_nodes_send_nothing_about_values() {
    for text in [None, Some("v2")] {
        let mut net = settled(1, 3);
        text.into_iter().for_each(|text| set(&mut net, 0, text));
        net.run(10_000);
        let end = net.ms() + 70_000;
        net.run_until("two rounds of anti-entropy", 80_000, |net| {
            assert!((0..3).all(|slot| !net.node(slot).is_pulling_values()), "no transfer is under way");
            net.ms() >= end
        });
    }
}

/// Lets the first node pull from the second, which answers with `page(n)` for the n-th request. Returns the number of
/// requests.
fn pull_from_faulty(net: &mut Net, page: impl Fn(u64) -> Page) -> u64 {
    let (now, peer) = (net.now(), node_name(1));
    let node = net.node_mut(0);
    let state = node.node_state(&peer).unwrap().clone();
    let values = Some(Summary { digest: state.sequence, counter: u64::MAX });
    node.merge_state(NodeState { sequence: state.sequence + 1, values, ..state });
    let mut count = 0;
    node.pull_values(now.at, (&peer, address(1)), |request| {
        count += 1;
        assert!(count < 1000, "the transfer ends");
        Page { request, ..page(count - 1) }
    });
    count
}

#[test]
fn invalid_pages_end_the_transfer_and_change_nothing() {
    let mut net = settled(1, 3);
    set(&mut net, 0, "v1");
    net.run(1000);
    let before = net.node(0).visible_values().clone();
    let page = |number: u64, counter, is_last| {
        let write = Write { counter, node: node_name(1), text: "x".parse().ok() };
        let entries = (0..100).map(|key| (format!("k{number}-{key:02}").parse().unwrap(), write.clone()));
        Page { request: 0, digest: 7, floor: 0, is_last, entries: entries.collect() }
    };
    assert_eq!(pull_from_faulty(&mut net, |number| page(number, 5, false)), 6, "too many entries");
    assert_eq!(pull_from_faulty(&mut net, |_| page(0, 5, false)), 2, "no progress");
    assert_eq!(pull_from_faulty(&mut net, |_| page(0, u64::MAX, true)), 1, "impossible counter");
    assert_eq!(pull_from_faulty(&mut net, |_| Page { floor: u64::MAX, entries: Vec::new(), ..page(0, 5, true) }), 1);
    assert_eq!(*net.node(0).visible_values(), before);
    set(&mut net, 0, "v2");
}
