//! Cluster-wide values: convergence, catching up, limits, the runs that they cause, and each node's result.

use super::net::{Net, address, node_name, seeds, wanted};
use super::single_scope::{cause, runs_on, settled, with_file_handler};
use crate::node::ValueError;
use crate::node::effect::Effect;
use crate::protocol::message::Message;
use crate::protocol::node_state::NodeState;
use crate::protocol::values::tests::store;
use crate::protocol::values::{MAX_TOMBSTONES, MAX_VALUES, Page, Store, Summary};
use crate::types::event::RunEnd;
use crate::types::value_status::{ResultState, ValueResult};

pub(super) fn write(net: &mut Net, slot: usize, key: &str, text: Option<&str>) -> Result<(), ValueError> {
    let (now, text) = (net.now(), text.map(|text| text.parse().unwrap()));
    let written = net.slots[slot].node.as_mut().unwrap().write_value(now, &key.parse().unwrap(), text);
    net.drain(slot);
    written.map(drop)
}

pub(super) fn set(net: &mut Net, slot: usize, text: &str) {
    write(net, slot, "release", Some(text)).unwrap();
}

/// The value of `release` on a disk.
fn saved(net: &Net, slot: usize) -> Option<String> {
    Some(net.values.get(&slot)?.value(&"release".parse().unwrap())?.text.to_string())
}

/// The values of `release` that the runs on `slot` have read.
pub(super) fn deployed(net: &Net, slot: usize) -> Vec<&str> {
    let runs = runs_on(net, slot).into_iter();
    runs.map(|(_, run)| run.snapshot.values.get("release").map_or("", |value| value.text.as_str())).collect()
}

fn converge(net: &mut Net) {
    let agree = |net: &Net| (1..net.slots.len()).all(|slot| net.values.get(&slot) == net.values.get(&0));
    net.run_until("all disks have the same values", 120_000, agree);
}

/// Polls on the first node for two seconds.
pub(super) fn results(net: &mut Net) -> Vec<ValueResult> {
    let mut poll = || {
        net.run(250);
        let now = net.now();
        let results = net.slots[0].node.as_mut().unwrap().value_results(now, &"release".parse().unwrap());
        net.drain(0);
        results.unwrap().results.into_iter().map(|it| it.result).collect()
    };
    (0..8).map(|_| poll()).collect::<Vec<_>>().pop().unwrap()
}

#[test]
fn concurrent_sets_end_with_one_value_under_loss_and_partitions() {
    for seed in seeds(4) {
        let mut net = settled(seed, 5);
        net.loss = 0.2;
        if seed % 2 == 0 {
            net.cut = (0..2).flat_map(|left| (2..5).map(move |right| (left, right))).collect();
            net.run(20_000);
        }
        set(&mut net, 4, "from-web5");
        set(&mut net, 0, "from-web1");
        write(&mut net, 1, "other", Some("x")).unwrap();
        net.run(10_000);
        net.cut.clear();
        converge(&mut net);
        net.loss = 0.0;
        net.run(20_000);
        assert_eq!(net.values[&0].live().count(), 2);
        assert!((0..5).all(|slot| deployed(&net, slot).last() == Some(&"from-web5")));
    }
}

#[test]
fn node_that_was_off_catches_up_without_the_writer_and_never_runs_with_the_old_value() {
    for seed in seeds(3) {
        let mut net = settled(seed, 3);
        set(&mut net, 0, "v1");
        converge(&mut net);
        net.kill(2);
        set(&mut net, 0, "v2");
        net.run(1000);
        net.kill(0);
        net.trace.clear();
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
    net.no_datagrams.insert(2);
    net.run(30_000);
    set(&mut net, 0, "v2");
    write(&mut net, 2, "other", Some("x")).unwrap();
    converge(&mut net);
    assert_eq!(net.values[&2].live().count(), 2);
}

#[test]
fn later_set_wins_on_a_node_that_lags_and_whose_clock_is_behind() {
    let mut net = settled(1, 3);
    set(&mut net, 2, "old");
    let announced = |net: &Net| net.node(0).known.node_states.get(&node_name(2)).unwrap().values;
    net.run_until("the digest has arrived", 1000, |net| announced(net) != Some(Summary::default()));
    assert_eq!(saved(&net, 0), None);
    net.clock = -3_600_000;
    set(&mut net, 0, "new");
    converge(&mut net);
    assert_eq!(saved(&net, 2).unwrap(), "new");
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
    net.loss = 0.1;
    net.start_with(2, with_file_handler);
    converge(&mut net);
    assert!(!net.values[&2].entries.contains_key("release"));
    assert_eq!(net.values[&2].live().count(), MAX_VALUES);
}

#[test]
fn each_set_runs_the_granted_handlers_once_the_disk_has_it() {
    let mut net = settled(1, 3);
    net.stalled_disks.insert(2);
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
    net.slow.insert(3);
    set(&mut net, 0, "v2");
    let states = |results: &[ValueResult]| results.iter().map(|result| result.state).collect::<Vec<_>>();
    let first = results(&mut net);
    assert_eq!(states(&first), [Done, NoHandler, Failed, Pending, Unreachable]);
    assert_eq!(first[2].text, "backends: exit status 1");
    net.run_ends.clear();
    net.run(10_000);
    assert_eq!(states(&results(&mut net)), [Done, NoHandler, Done, Done, Unreachable]);
    let (now, name) = (net.now(), super::net::node_name(4));
    net.slots[0].node.as_mut().unwrap().forget(now, &name).unwrap();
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
            assert!((0..3).all(|slot| net.node(slot).values.poll_timeout().is_none()), "no transfer is under way");
            net.ms() >= end
        });
    }
}

/// Lets the first node pull from the second, which answers with `page(n)` for the n-th request. Returns the number of
/// requests.
fn pull_from_faulty(net: &mut Net, page: impl Fn(u64) -> (Store, bool)) -> u64 {
    let (now, peer) = (net.now(), node_name(1));
    let node = net.slots[0].node.as_mut().unwrap();
    let state = node.known.node_states.get(&peer).unwrap().clone();
    let values = Some(Summary { digest: state.sequence, counter: u64::MAX });
    node.known.merge_state(NodeState { sequence: state.sequence + 1, values, ..state });
    node.values.pull(&node.known, now.at);
    let mut count = 0;
    while let Some(Effect::Tell(_, Message::ValuesRequest { request, .. })) = node.values.out.take().pop() {
        let (Store { floor, entries, .. }, is_last) = page(count);
        let page = Page { request, digest: 7, floor, is_last, entries: entries.into_iter().collect() };
        node.values.on_page(&node.known, now.at, address(1).into(), &peer, page);
        count += 1;
        assert!(count < 1000, "the transfer ends");
    }
    count
}

#[test]
fn invalid_pages_end_the_transfer_and_change_nothing() {
    let mut net = settled(1, 3);
    set(&mut net, 0, "v1");
    net.run(1000);
    let before = net.node(0).values.visible().clone();
    let keys = |page: u64, counter| store("web2", (0..100).map(|key| (format!("k{page}-{key}"), counter)), Some("x"));
    assert_eq!(pull_from_faulty(&mut net, |page| (keys(page, 5), false)), 6, "too many entries");
    assert_eq!(pull_from_faulty(&mut net, |_| (keys(0, 5), false)), 2, "no progress");
    assert_eq!(pull_from_faulty(&mut net, |_| (keys(0, u64::MAX), true)), 1, "impossible counter");
    assert_eq!(pull_from_faulty(&mut net, |_| (Store { floor: u64::MAX, ..Store::default() }, true)), 1);
    assert_eq!(*net.node(0).values.visible(), before);
    set(&mut net, 0, "v2");
}
