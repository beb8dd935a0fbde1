//! Nodes whose handlers differ, and handlers that run on several nodes.
//!
//! [`Net::record`] stands for the DNS record, and [`Net::writer`] for the node that wrote it last.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use picored_core::cluster::rendezvous;
use picored_core::config::{Pattern, RunOn};
use picored_core::node::Notice;
use picored_core::types::event::{EventKind, Outcome};
use picored_core::types::name::HandlerName;
use picored_sim::{Component, What};
use rand::RngExt;

use crate::net::{Net, node_name, seeds, wanted, www};

/// A handler whose only scope belongs to the second of two nodes if both can run it.
fn falls_to_the_second() -> HandlerName {
    let names = (0..).map(|number| HandlerName::new(&format!("dns{number}")).unwrap());
    let two = [node_name(0), node_name(1)];
    let is_so = |name: &HandlerName| rendezvous::runner(name, "www", two.iter()) == Some(&two[1]);
    names.into_iter().find(is_so).unwrap()
}

/// Starts a node whose handler has the config number `config`.
fn start(net: &mut Net, slot: usize, config: u32) {
    let mut settings = net.settings(slot);
    settings.handlers[0].name = falls_to_the_second();
    settings.handlers[0].config = BTreeMap::from([("ttl".into(), config.to_string())]);
    net.start_as(slot, settings);
}

/// Settled nodes with these config numbers.
fn with_configs(seed: u64, configs: &[u32]) -> Net {
    let mut net = Net::new(seed);
    for (slot, config) in configs.iter().enumerate() {
        start(&mut net, slot, *config);
    }
    settle(&mut net, configs.len());
    net
}

fn settle(net: &mut Net, count: usize) {
    net.run_until("all are joined and up", 30_000, |net| net.all_see_up(count));
    net.run(20_000);
}

/// Settled nodes whose handler has this `run_on`.
fn running_on(seed: u64, count: usize, run_on: RunOn) -> Net {
    let mut net = Net::new(seed);
    for slot in 0..count {
        let mut settings = net.settings(slot);
        settings.handlers[0].run_on = run_on;
        net.start_as(slot, settings);
    }
    settle(&mut net, count);
    net.trace.lines.clear();
    net
}

fn runners(net: &Net) -> BTreeSet<usize> {
    net.runs().iter().map(|(_, node, _)| *node).collect()
}

/// How often each node ran events of this kind.
fn counts(net: &Net, kind: EventKind) -> BTreeMap<usize, usize> {
    let mut counts = BTreeMap::new();
    for (_, node, run) in net.runs() {
        *counts.entry(node).or_default() += usize::from(run.delivery.event.kind == kind);
    }
    counts.retain(|_, count| *count > 0);
    counts
}

/// A handler as a node shows it: its state, and the nodes that differ, each with the difference.
fn shown(net: &Net, slot: usize) -> (String, Vec<(String, String)>) {
    let handler = net.node(slot).status().handlers.remove(0);
    (handler.state.to_string(), handler.mismatches.into_iter().map(|odd| (odd.node, odd.differs)).collect())
}

fn odd(slot: usize, differs: &str) -> Vec<(String, String)> {
    vec![(node_name(slot).to_string(), differs.to_owned())]
}

/// The mismatches that one node reported: the node that differs, and whether the mismatch began.
fn told(net: &Net, slot: usize) -> Vec<(String, bool)> {
    let notices = net.lines().filter(|line| line.machine == Some(slot));
    notices
        .filter_map(|line| match &line.what {
            What::Notice(Notice::Mismatch { node, differs, .. }) => Some((node.to_string(), differs.is_some())),
            _ => None,
        })
        .collect()
}

#[test]
fn two_nodes_with_different_configs_never_both_write() {
    for seed in seeds(6) {
        let mut net = with_configs(seed, &[1, 2]);
        for _ in 0..30 {
            let (slot, good) = (net.rng().random_range(0..2), net.rng().random());
            net.set_apps(slot, good);
            let pause = net.rng().random_range(500..40_000);
            net.run(pause);
        }
        (0..2).for_each(|slot| net.set_apps(slot, true));
        // After this number of failures an application must be up for ten minutes.
        net.run(640_000);
        assert!(net.runs().len() > 3);
        assert_eq!(runners(&net), [0].into(), "in a tie the smallest name decides");
        assert_eq!(net.record(), net.healthy());
        assert_eq!(shown(&net, 0), ("ready".into(), odd(1, "config")));
        assert_eq!(shown(&net, 1), ("config-mismatch".into(), odd(1, "config")));
    }
}

#[test]
fn a_node_that_differs_from_the_majority_writes_nothing() {
    for seed in seeds(2) {
        for other in 0..3 {
            let mut configs = [1; 3];
            configs[other] = 2;
            let mut net = with_configs(seed, &configs);
            for slot in 0..3 {
                net.set_apps(slot, false);
                net.run(25_000);
                net.set_apps(slot, true);
                net.run(25_000);
            }
            assert!(!net.runs().is_empty() && !runners(&net).contains(&other));
            assert_eq!(net.record(), net.healthy());
            assert_eq!(shown(&net, other).0, "config-mismatch");
            assert!((0..3).all(|slot| shown(&net, slot).1 == odd(other, "config")));
            assert_eq!(told(&net, 0), [(node_name(other).to_string(), true)], "reported once");
            // The last node that is left runs the handler, whatever the others had.
            (0..3).filter(|slot| *slot != other).for_each(|slot| net.leave(slot));
            net.run_until("published", 40_000, |net| net.record() == [node_name(other).to_string()]);
            assert_eq!(shown(&net, other), ("ready".into(), vec![]));
            let told = told(&net, other);
            assert_eq!(told[0], (node_name(other).to_string(), true));
            let over: BTreeMap<_, _> = told.into_iter().collect();
            assert!(over.values().all(|begun| !begun), "each mismatch is over: {over:?}");
        }
    }
}

#[test]
fn a_restart_does_not_hand_the_record_to_another_config() {
    for seed in seeds(6) {
        let mut net = with_configs(seed, &[1, 2]);
        net.trace.lines.clear();
        net.kill(0);
        let down_ms = net.rng().random_range(100..2000);
        net.run(down_ms);
        start(&mut net, 0, 1);
        net.run(60_000);
        assert_eq!(runners(&net), [0].into());
        assert_eq!(net.record(), net.healthy());
    }
}

#[test]
fn a_rolled_out_config_takes_over_once() {
    for seed in seeds(2) {
        for order in [[0, 1, 2], [2, 1, 0], [1, 2, 0]] {
            let mut net = with_configs(seed, &[1, 1, 1]);
            let mut configs = [1; 3];
            let mut written = Vec::new();
            for slot in order {
                net.trace.lines.clear();
                net.kill(slot);
                let down_ms = net.rng().random_range(100..2000);
                net.run(down_ms);
                configs[slot] = 2;
                start(&mut net, slot, 2);
                net.run(20_000);
                net.set_apps(slot, false);
                net.run(25_000);
                net.set_apps(slot, true);
                net.run(25_000);
                assert_eq!(net.record(), net.healthy());
                written.extend(net.runs().iter().map(|(_, node, _)| configs[*node]));
            }
            assert!(written.is_sorted() && written.contains(&1) && written.contains(&2), "{order:?} {written:?}");
            assert!((0..3).all(|slot| shown(&net, slot) == ("ready".into(), vec![])));
        }
    }
}

#[test]
fn reunited_halves_with_mixed_configs_settle() {
    let configs = [1, 1, 1, 2, 2];
    for seed in seeds(6) {
        let mut net = with_configs(seed, &configs);
        let halves = |a: usize| (2..5).map(move |b| (a, b));
        net.trace.lines.clear();
        net.cut((0..2).flat_map(halves));
        // In the half where the other config has the majority, runs are in progress when the halves are reunited.
        net.handlers.slow = [2, 3, 4].into();
        net.run(30_000);
        assert_eq!(
            runners(&net).iter().filter(|slot| configs[**slot] == 2).count(),
            1,
            "each half has its own majority"
        );
        net.set_apps(4, false);
        let at = net.rng().random_range(15_000..30_000);
        net.run(at);
        net.set_apps(4, true);
        net.mend_all();
        net.run_until("healed", 60_000, |net| net.all_see_up(5));
        net.handlers.slow.clear();
        net.run(25_000);
        assert_eq!(net.record(), net.healthy());
        assert!(net.writer().is_some_and(|writer| configs[writer] == 1), "{:?}", net.writer());
        net.trace.lines.clear();
        net.run(700_000);
        assert!(runners(&net).iter().all(|slot| configs[*slot] == 1));
        assert_eq!(net.record(), net.healthy());
    }
}

#[test]
fn a_component_that_the_majority_loaded_takes_over() {
    for seed in seeds(2) {
        let mut net = Net::settled(seed, 3);
        let names: Vec<_> = (0..3).map(node_name).collect();
        let dns = HandlerName::new("dns").unwrap();
        let first = rendezvous::runner(&dns, "www", names.iter()).unwrap();
        let first = names.iter().position(|name| name == first).unwrap();
        // It writes what it saw before, when the others have long taken over.
        net.handlers.slow = [first].into();
        net.set_apps((first + 1) % 3, false);
        net.run_until("a run has begun", 20_000, |net| !net.runs().is_empty());
        net.set_apps((first + 1) % 3, true);
        net.run(6500);
        let others = [(first + 1) % 3, (first + 2) % 3];
        for (count, slot) in others.into_iter().enumerate() {
            assert_eq!(
                shown(&net, first),
                ("ready".into(), if count == 0 { vec![] } else { odd(others[0], "component") })
            );
            net.upgrade(slot, &dns, 2);
            net.run(50);
        }
        // The handler's timeout, and the time that a provider may take on top.
        let (at, over) = (net.ms(), 15_000);
        net.run(20_000);
        assert_eq!(shown(&net, first), ("config-mismatch".into(), odd(first, "component")));
        let later: Vec<_> = net.runs().into_iter().filter(|(_, node, _)| *node != first).collect();
        let looked = |from: u64, to: u64| later.iter().any(|(ms, ..)| (from..=to).contains(ms));
        assert!(looked(at - 100, at + 1000), "at once");
        assert!(looked(at + over, at + over + 1000), "and again when no old request can take effect any more");
        assert_eq!(net.record(), net.healthy());
        assert_ne!(net.writer(), Some(first));
        // It loads the same component, so no node differs any longer.
        net.upgrade(first, &dns, 2);
        net.run(1000);
        assert!((0..3).all(|slot| shown(&net, slot) == ("ready".into(), vec![])));
    }
}

#[test]
fn a_node_that_cannot_load_a_handler_retries_later() {
    let runner =
        rendezvous::runner(&HandlerName::new("dns").unwrap(), "www", [node_name(0), node_name(1)].iter()).cloned();
    let first = (0..2).find(|slot| Some(node_name(*slot)) == runner).unwrap();
    let mut net = Net::new(1);
    net.handlers.components.insert(first, Component::Broken);
    (0..2).for_each(|slot| net.start(slot));
    settle(&mut net, 2);
    net.set_apps(0, false);
    net.run(25_000);
    assert_eq!(runners(&net), [1 - first].into());
    assert_eq!(net.record(), net.healthy());
    assert_eq!(shown(&net, first), ("broken".into(), vec![]), "another reason than a mismatch");
    net.handlers.components.clear();
    net.run(330_000);
    net.trace.lines.clear();
    net.set_apps(0, true);
    net.run(25_000);
    assert_eq!(runners(&net), [first].into());
}

#[test]
fn run_on_every_runs_each_event_on_each_node() {
    for seed in seeds(2) {
        let mut net = running_on(seed, 3, RunOn::Every);
        net.set_apps(1, false);
        net.run(25_000);
        net.set_apps(1, true);
        net.run(25_000);
        for kind in [EventKind::AppDown, EventKind::AppUp] {
            assert_eq!(counts(&net, kind), [(0, 1), (1, 1), (2, 1)].into(), "{kind}");
        }
        net.trace.lines.clear();
        net.kill(2);
        net.run_until("both know", 12_000, |net| net.events(EventKind::MemberDown).len() == 2);
        net.run(5000);
        let both: BTreeMap<_, _> = [(0, 1), (1, 1)].into();
        // Each node has one queue for it, where the newer event of the application may replace that of the member.
        let kinds = [EventKind::MemberDown, EventKind::AppDown];
        let ended = net.outcomes().iter().filter(|outcome| **outcome == Outcome::Done).count();
        assert_eq!((ended, runners(&net)), (2, [0, 1].into()), "{kinds:?}");
        assert!(net.runs().iter().all(|(_, _, run)| wanted(run) == ["web1", "web2"]));
        net.trace.lines.clear();
        net.run(331_000);
        assert!(counts(&net, EventKind::Reconcile).len() == both.len(), "each node reconciles by itself");
    }
}

#[test]
fn events_wait_while_a_node_loads_its_component() {
    for (component, runs) in [(Component::Hanging, vec![0, 1]), (Component::Broken, vec![1])] {
        let mut net = running_on(1, 3, RunOn::Every);
        net.kill(0);
        net.handlers.components.insert(0, component);
        let mut settings = net.settings(0);
        settings.handlers[0].run_on = RunOn::Every;
        net.start_as(0, settings);
        net.run_until("it is back", 30_000, |net| net.all_see_up(3));
        net.run(5000);
        net.trace.lines.clear();
        net.kill(2);
        net.run(15_000);
        assert_eq!(runners(&net), [1].into());
        net.handlers.components.remove(&0);
        net.finish_loading(0, &"dns".parse().unwrap());
        let heard = net.runs().into_iter().filter(|(.., run)| run.delivery.event.member.is_some());
        assert_eq!(heard.map(|(_, node, _)| node).collect::<BTreeSet<_>>(), runs.into_iter().collect());
    }
}

#[test]
fn a_death_during_startup_reaches_handlers_of_member_events() {
    for (seed, run_on) in seeds(3).into_iter().flat_map(|seed| [(seed, RunOn::Every), (seed, RunOn::One)]) {
        let mut net = Net::new(seed);
        for slot in 0..3 {
            let mut settings = net.settings(slot);
            let handler = &mut settings.handlers[0];
            (handler.run_on, handler.on, handler.apps) = (run_on, vec![EventKind::MemberDown], Vec::new());
            net.start_as(slot, settings);
            net.set_apps(slot, false);
        }
        net.run(1000);
        net.kill(2);
        net.run(60_000);
        let told = counts(&net, EventKind::MemberDown);
        let is_each = told == [(0, 1), (1, 1)].into();
        assert!(is_each || run_on == RunOn::One && told.values().sum::<usize>() == 1, "{told:?}");
    }
}

#[test]
fn a_dns_handler_gets_member_events_in_its_application_queue() {
    let mut net = Net::new(1);
    let start = |net: &mut Net, slot: usize, app: bool| {
        let mut settings = net.settings(slot);
        (settings.handlers[0].apps, settings.handlers[0].on) = (Vec::new(), EventKind::ALL.to_vec());
        settings.apps.retain(|_| app);
        net.start_as(slot, settings);
    };
    (0..3).for_each(|slot| start(&mut net, slot, true));
    (0..3).for_each(|slot| net.set_apps(slot, false));
    net.run(60_000);
    start(&mut net, 3, false);
    net.run(20_000);
    assert_eq!(net.runs().len(), 0, "there is no DNS record yet");
    (0..3).for_each(|slot| net.set_apps(slot, true));
    net.run(60_000);
    net.trace.lines.clear();
    net.kill(3);
    net.run(20_000);
    let runs = net.runs();
    let told = runs.iter().find(|(_, _, run)| run.delivery.event.kind == EventKind::MemberDown).unwrap();
    assert_eq!((&told.2.delivery.key.app, &told.2.delivery.event.app), (&Some(www()), &Some(www())));
}

#[test]
fn run_on_subject_runs_an_event_on_its_own_node() {
    for seed in seeds(2) {
        let mut net = running_on(seed, 3, RunOn::Subject);
        for slot in 0..3 {
            net.set_apps(slot, false);
            net.run(25_000);
            net.set_apps(slot, true);
            net.run(25_000);
        }
        for kind in [EventKind::AppDown, EventKind::AppUp] {
            assert_eq!(counts(&net, kind), [(0, 1), (1, 1), (2, 1)].into(), "{kind}");
        }
        let runs = net.runs();
        let mut told = runs.iter().filter(|(_, _, run)| run.delivery.event.kind != EventKind::Reconcile);
        assert!(told.all(|(_, node, run)| run.delivery.event.member.as_ref() == Some(&node_name(*node))));
        let all = ["web1", "web2", "web3"];
        assert!(net.runs().iter().any(|(_, _, run)| wanted(run) == all), "it still gets the whole set");
        // If the node that an event is about is gone, no node runs it.
        net.trace.lines.clear();
        net.kill(2);
        net.run(20_000);
        assert_eq!(net.events(EventKind::MemberDown).len(), 2);
        assert!(net.runs().iter().all(|(_, _, run)| run.delivery.event.kind == EventKind::Reconcile));
        net.start(2);
        net.run_until("back", 20_000, |net| net.all_see_up(3));
        for kind in [EventKind::MemberDown, EventKind::MemberUp] {
            assert_eq!(counts(&net, kind), [].into());
        }
    }
}

#[test]
fn run_on_subject_reconciles_where_the_application_is() {
    let mut net = Net::new(1);
    for slot in 0..3 {
        let mut settings = net.settings(slot);
        settings.handlers[0].run_on = RunOn::Subject;
        if slot == 2 {
            settings.apps.clear();
        }
        net.start_as(slot, settings);
    }
    let up =
        |net: &Net| net.node(0).status().members.iter().flat_map(|it| &it.apps).filter(|it| it.state == "up").count();
    net.run_until("both are up", 30_000, |net| up(net) == 2);
    net.run(700_000);
    let looked = counts(&net, EventKind::Reconcile);
    assert_eq!(looked.keys().copied().collect::<Vec<_>>(), [0, 1]);
    assert!(looked.values().all(|count| *count >= 3), "{looked:?}");
}

#[test]
fn a_node_with_a_different_run_on_runs_nothing() {
    let mut net = Net::new(1);
    for slot in 0..3 {
        let mut settings = net.settings(slot);
        settings.handlers[0].run_on = if slot == 1 { RunOn::One } else { RunOn::Every };
        net.start_as(slot, settings);
    }
    settle(&mut net, 3);
    net.set_apps(0, false);
    net.run(25_000);
    assert_eq!(runners(&net), [0, 2].into());
    assert_eq!(shown(&net, 1).0, "config-mismatch");
}

#[test]
fn patterns_choose_the_applications_that_a_handler_sees() {
    let mut net = Net::new(1);
    for slot in 0..2 {
        let mut settings = net.settings(slot);
        settings.handlers[0].apps = vec![Pattern::new("shop-*"), Pattern::new("ww*")];
        let other = picored_core::config::App { name: "mail".parse().unwrap(), ..settings.apps[0].clone() };
        settings.apps.push(picored_core::config::App { name: "shop-eu".parse().unwrap(), ..settings.apps[0].clone() });
        settings.apps.push(other);
        net.start_as(slot, settings);
    }
    settle(&mut net, 2);
    net.trace.lines.clear();
    net.set_apps(0, false);
    net.run_takes = Duration::from_millis(20);
    net.run(25_000);
    let scopes: BTreeSet<_> = net.runs().iter().map(|(_, _, run)| run.delivery.key.scope().to_owned()).collect();
    assert_eq!(scopes, ["shop-eu".to_owned(), www().to_string()].into());
    assert!(net.runs().iter().all(|(_, _, run)| run.snapshot.apps.len() == 2));
}

#[test]
fn a_follower_starts_no_run_with_a_permit_that_is_about_to_end() {
    let mut net = running_on(1, 3, RunOn::Every);
    net.run_takes = Duration::from_millis(20);
    let handler = net.settings(0).handlers[0].name.clone();
    for slot in 0..3 {
        net.run_now(slot, &handler, EventKind::Reconcile).unwrap();
        net.run(100);
        // The permit of that run is still valid, but it ends before the leader could renew it.
        let left = net.node(slot).acts_until(net.now().at).unwrap().since(net.now().at);
        net.run(u64::try_from(left.as_millis()).unwrap() - 1);
        net.trace.lines.clear();
        net.run_now(slot, &handler, EventKind::Reconcile).unwrap();
        net.run_until("it runs", 1000, |net| !net.runs().is_empty());
        let left = net.node(slot).acts_until(net.now().at).unwrap().since(net.now().at);
        assert!(left > Duration::from_millis(300), "node {slot} may act for {left:?}");
        net.run(100);
    }
}

#[test]
fn vote_of_a_dead_node_breaks_a_tie_between_two_versions() {
    for (victim, survivor) in [(1, 2), (2, 1)] {
        let mut net = with_configs(1, &[1, 2, 2]);
        net.trace.lines.clear();
        net.kill(victim);
        net.run(60_000);
        assert_eq!((runners(&net), net.record()), ([survivor].into(), net.healthy()));

        // After a restart, the first node knows nothing of the dead one.
        net.kill(0);
        start(&mut net, 0, 1);
        net.run(400_000);
        assert_eq!(runners(&net), [survivor].into());
    }
}

#[test]
fn dead_nodes_do_not_outvote_the_living() {
    let mut net = with_configs(1, &[1, 1, 2, 2, 2]);
    net.kill(3);
    net.run(30_000);
    net.kill(4);
    net.run(30_000);

    net.trace.lines.clear();
    net.run(400_000);
    assert!(!runners(&net).is_empty() && !runners(&net).contains(&2), "{:?}", runners(&net));
}
