//! One name for one node: copies of a server, and nodes that are behind what their peers know of them.

use std::time::Duration;

use picored_core::config::Seed;
use picored_core::node::{Notice, Settings};
use picored_core::protocol::envelope::{Cluster, ClusterKey, MAX_DATAGRAM, Sealer};
use picored_core::protocol::message::Message;
use picored_core::protocol::node_state::RENEWALS;
use picored_core::protocol::replay::Opened;
use picored_core::protocol::route::Route;
use picored_core::types::event::EventKind;
use picored_core::types::name::ClusterName;
use picored_core::types::status::ProblemKind;
use picored_sim::{Datagram, What};

use crate::net::{Net, address, node_name, seeds};

/// The server that is copied, and the slot of its copy.
const ORIGINAL: usize = 1;
const COPY: usize = 3;
const YEAR_MS: u64 = 365 * 24 * 3600 * 1000;

/// Starts a copy of a server on another machine: the same name and `advertise`, and a later boot.
fn start_copy(net: &mut Net) {
    let settings = Settings { boot: net.settings(ORIGINAL).boot + 5000, ..net.settings(ORIGINAL) };
    let stored = net.stored(ORIGINAL);
    net.start_from(COPY, address(COPY), settings, stored);
}

/// Whether the other servers know the original by its name, and all three see all applications up.
fn has_its_name(net: &Net) -> bool {
    let is_known = |slot: usize| {
        slot == ORIGINAL || net.node(slot).proven_address(&node_name(ORIGINAL)) == Some(address(ORIGINAL))
    };
    (0..3).all(|slot| is_known(slot) && net.sees_up(slot, 3))
}

fn count_renewed(net: &Net) -> usize {
    net.lines().filter(|line| matches!(&line.what, What::Notice(notice) if is_renewed(notice))).count()
}

fn is_copy_told(net: &Net) -> bool {
    let places = (address(ORIGINAL), address(COPY));
    is_told(net, COPY, |notice| matches!(notice, Notice::NameTaken { holder, own, .. } if (*holder, *own) == places))
}

/// Lets five minutes pass, in which the original keeps its name. The copy still runs, but changes nothing.
fn original_stays(net: &mut Net) {
    net.run(10_000);
    net.trace.lines.clear();
    net.run(300_000);
    assert!(net.events(EventKind::MemberDown).iter().all(|(node, _)| *node == COPY));
    assert!(net.runs().iter().all(|(_, node, _)| *node != COPY));
    assert_eq!(count_renewed(net), 0);
    assert!(has_its_name(net));
}

fn is_told(net: &Net, node: usize, is_it: impl Fn(&Notice) -> bool) -> bool {
    net.lines().any(|line| line.machine == Some(node) && matches!(&line.what, What::Notice(notice) if is_it(notice)))
}

fn is_renewed(notice: &Notice) -> bool {
    matches!(notice, Notice::Renewed { .. })
}

#[test]
fn a_copy_is_refused_without_harm_to_the_original() {
    for seed in seeds(2) {
        let mut net = Net::settled(seed, 3);
        for round in 0..10 {
            net.trace.lines.clear();
            start_copy(&mut net);
            net.run_until("the copy learns both addresses", 5000, |net| {
                is_told(net, COPY, |notice| {
                    // Over TCP, the others see another port of the copy.
                    let Notice::NameTaken { holder, own, joined: false, ends: true } = notice else {
                        return false;
                    };
                    (*holder, own.ip()) == (address(ORIGINAL), address(COPY).ip())
                })
            });
            if round == 0 {
                let is_claim = |notice: &Notice| matches!(notice, Notice::NameClaimed(_));
                net.run_until("and so does the original", 1000, |net| is_told(net, ORIGINAL, is_claim));
                let claim = net.node(ORIGINAL).status().name_claim.unwrap();
                assert_eq!((claim.holder, claim.claimant), (address(ORIGINAL).to_string(), address(COPY).to_string()));
            }
            net.run(3000);
            net.kill(COPY);
            net.run(3000);
            assert_eq!(net.events(EventKind::MemberDown), []);
            assert!(net.all_see_up(3));
            assert!((0..3).all(|slot| !is_told(&net, slot, is_renewed)), "nobody had to start a new boot");
        }
    }
}

#[test]
fn a_restarted_peer_does_not_take_a_copy_for_the_original() {
    for seed in seeds(3) {
        let mut net = Net::settled(seed, 3);
        net.run(40_000);
        start_copy(&mut net);
        net.kill(0);
        net.run(500);
        net.trace.lines.clear();
        net.start(0);
        net.run(20_000);
        assert_eq!(net.events(EventKind::MemberDown), []);
        assert_eq!(net.sees(0, ORIGINAL).as_deref(), Some("alive"));
        net.kill(COPY);
        net.run_until("as before", 10_000, |net| net.all_see_up(3));
    }
}

#[test]
fn a_server_returns_soon_after_its_copy_is_gone() {
    for seed in seeds(3) {
        let mut net = Net::settled(seed, 3);
        net.cut([(0, ORIGINAL), (ORIGINAL, 2)]);
        net.run(10_000);
        start_copy(&mut net);
        net.cut_links([(ORIGINAL, COPY)]);
        net.run_until("the copy has the name", 10_000, |net| net.node(COPY).is_joined());
        net.run(10_000);
        net.kill(COPY);
        net.mend_all();
        net.run_until("the original is back", 7000, |net| net.all_see_up(3));
        net.run_until("and shows why it was away", 5000, |net| net.node(ORIGINAL).status().renewed.is_some());
    }
}

#[test]
fn a_returning_server_takes_its_name_back_from_a_copy() {
    for seed in seeds(3) {
        let mut net = Net::settled(seed, 3);
        net.kill(ORIGINAL);
        start_copy(&mut net);
        net.run_until("the copy has the name", 15_000, |net| net.node(COPY).is_joined());
        net.run(10_000);
        net.start(ORIGINAL);
        net.run_until("the original has it again", 15_000, has_its_name);
        assert!(!is_told(&net, ORIGINAL, |notice| matches!(notice, Notice::NameTaken { .. })));
        original_stays(&mut net);
    }
}

#[test]
fn after_a_split_the_original_takes_its_name_back() {
    for seed in seeds(3) {
        let mut net = Net::settled(seed, 3);
        net.has_separate_clusters = true;
        net.cut([(0, 2), (1, 2), (0, COPY), (1, COPY)]);
        net.run(10_000);
        start_copy(&mut net);
        net.run_until("the copy has the name on its side", 15_000, |net| net.node(COPY).is_joined());
        net.run(20_000);
        net.mend_all();
        net.run_until("the original has it on both", 30_000, has_its_name);
        net.run_until("the copy learns both addresses", 60_000, is_copy_told);
        original_stays(&mut net);
    }
}

#[test]
fn the_older_of_two_namesakes_keeps_its_name() {
    for seed in seeds(6) {
        let mut net = Net::settled(seed, 3);
        net.has_separate_clusters = true;
        net.cut([(0, 2), (1, 2), (0, COPY), (1, COPY)]);
        net.run(10_000);
        // Unlike the other copies here it advertises its own address.
        let boot = net.settings(ORIGINAL).boot + 5000;
        let settings = Settings { boot, advertise: address(COPY), ..net.settings(ORIGINAL) };
        let stored = net.stored(ORIGINAL);
        net.start_from(COPY, address(COPY), settings, stored);
        net.run_until("the copy has the name on its side", 15_000, |net| net.node(COPY).is_joined());
        net.run(20_000);
        net.mend_all();
        let ends = |notice: &Notice| matches!(notice, Notice::NameTaken { ends: true, .. });
        net.run_until("the copy ends", 30_000, |net| is_told(net, COPY, ends));
        assert!(!is_told(&net, ORIGINAL, ends));
        net.kill(COPY);
        net.run_until("the original has its name", 15_000, has_its_name);
        let renewed = count_renewed(&net);
        net.run(120_000);
        assert_eq!(count_renewed(&net), renewed, "no node starts a new boot any more");
        assert!(has_its_name(&net));
    }
}

#[test]
fn of_two_namesakes_of_the_same_age_the_lower_address_keeps_the_name() {
    for asking in [0, 1] {
        let mut net = Net::new(1);
        net.has_separate_clusters = true;
        for machine in 0..2 {
            net.start_with(machine, |settings| {
                settings.name = node_name(0);
                settings.seeds.clear();
            });
        }
        net.run(20_000);

        let message = Message::Namesake { majority_for: 20_000, address: address(asking) };
        net.with_node(asking, |node, now| node.send(now, address(1 - asking), &message));
        net.run(5000);

        let ends = |notice: &Notice| matches!(notice, Notice::NameTaken { ends: true, .. });
        assert_eq!([0, 1].map(|machine| is_told(&net, machine, ends)), [false, true]);
    }
}

#[test]
fn of_two_joining_nodes_with_one_name_the_first_to_start_keeps_it() {
    let mut net = Net::new(1);
    for machine in 0..2 {
        net.start_with(machine, |settings| {
            settings.name = node_name(0);
            settings.seeds.push(Seed::Address(address(5)));
        });
        net.run(500);
    }
    net.run(1000);

    let is_refused = |notice: &Notice| matches!(notice, Notice::NameTaken { .. });
    assert_eq!([0, 1].map(|machine| is_told(&net, machine, is_refused)), [false, true]);
}

#[test]
fn the_others_report_a_replaced_machine_that_returns() {
    let reporting = |net: &Net| {
        [0, 2].map(|slot| net.node(slot).status().problems.iter().any(|it| it.kind == ProblemKind::NameConflict))
    };
    for seed in seeds(3) {
        let mut net = Net::settled(seed, 3);
        net.has_separate_clusters = true;
        net.cut([(0, ORIGINAL), (ORIGINAL, 2), (ORIGINAL, COPY)]);
        net.run(15_000);
        let boot = net.settings(ORIGINAL).boot + 5000;
        let settings = Settings { boot, advertise: address(COPY), ..net.settings(ORIGINAL) };
        let stored = net.stored(ORIGINAL);
        net.start_from(COPY, address(COPY), settings, stored);
        net.run_until("the replacement has the name", 15_000, |net| net.node(COPY).is_joined());
        net.run(20_000);
        assert_eq!(reporting(&net), [false; 2]);
        net.mend_all();
        net.run_until("both report it", 60_000, |net| reporting(net) == [true; 2]);
        net.run(300_000);
        assert_eq!(reporting(&net), [true; 2]);
        net.kill(ORIGINAL);
        net.run_until("the reports end", 125_000, |net| reporting(net) == [false; 2]);
    }
}

#[test]
fn a_server_that_was_unreachable_for_a_moment_keeps_its_name() {
    for seed in seeds(3) {
        let mut net = Net::settled(seed, 3);
        net.cut([(0, ORIGINAL)]);
        start_copy(&mut net);
        net.run(2900);
        net.cut([(0, COPY)]);
        net.run(60_000);
        net.mend_all();
        net.run(10_000);
        assert!(has_its_name(&net));
        assert_eq!(count_renewed(&net), 0, "nobody took the copy for it");
    }
}

#[test]
fn a_server_that_only_tcp_reaches_keeps_its_name() {
    for seed in seeds(2) {
        let mut net = Net::settled(seed, 3);
        net.network.no_datagrams = [ORIGINAL].into();
        net.run(60_000);
        net.trace.lines.clear();
        start_copy(&mut net);
        net.run_until("the copy is refused", 5000, |net| {
            is_told(net, COPY, |notice| matches!(notice, Notice::NameTaken { joined: false, .. }))
        });
        net.run(30_000);
        assert!(!net.node(COPY).is_joined());
        assert_eq!(net.events(EventKind::MemberDown), []);
        assert_eq!(count_renewed(&net), 0);
    }
}

#[test]
fn a_network_that_doubles_every_datagram_causes_few_challenges() {
    for seed in seeds(2) {
        let mut net = Net::settled(seed, 3);
        let sent_in_a_minute = |net: &mut Net| {
            let before = net.network.traffic.datagrams;
            net.run(60_000);
            net.network.traffic.datagrams - before
        };
        let usual = sent_in_a_minute(&mut net);
        net.network.conditions.duplicate = 1.0;
        let doubled = sent_in_a_minute(&mut net);
        assert!(doubled < 4 * usual, "{doubled} instead of {usual}");
        assert_eq!((net.events(EventKind::MemberDown), count_renewed(&net)), (vec![], 0));
    }
}

#[test]
fn a_moved_server_that_is_rarely_heard_gets_its_name() {
    for seed in seeds(2) {
        let mut net = Net::settled(seed, 3);
        net.kill(2);
        let moved = Settings { advertise: address(20), ..net.settings(2) };
        net.cut([(0, 2)]);
        net.start_as(2, moved);
        for _ in 0..4 {
            net.run(30_000);
            net.mend_all();
            net.run(2000);
            net.cut([(0, 2)]);
        }
        assert_eq!(net.node(0).proven_address(&node_name(2)), Some(address(20)));
    }
}

#[test]
fn a_node_that_lost_its_state_rejoins_with_any_clock() {
    for seed in seeds(2) {
        let now = Net::new(seed).settings(0).boot;
        // The clock when the node first runs and when it starts again, in milliseconds since 1970.
        for (before, after) in [(now + 10 * YEAR_MS, now), (now, 5000), (now, now - YEAR_MS), (now + 99 * YEAR_MS, 0)] {
            let mut net = Net::settled(seed, 3);
            let ahead = Settings { boot: before + 60_000, ..net.settings(2) };
            net.kill(2);
            net.start_as(2, ahead);
            net.run_until("it is there", 5000, |net| net.all_see_up(3));
            net.kill(2);
            net.trace.lines.clear();
            net.disk_mut(2).remembered.clear();
            let behind = Settings { boot: after, ..net.settings(2) };
            net.start_as(2, behind);
            net.run_until("it has joined", 3000, |net| net.node(2).is_joined());
            net.run_until("it is back", 15_000, |net| net.all_see_up(3));
            assert_eq!(net.events(EventKind::MemberDown), []);
            assert!(is_told(&net, 2, is_renewed));
            let generation = net.node(0).status().members[2].generation;
            assert!(net.disk(2).generation >= generation + RENEWALS, "the next start is above every used generation");
            assert!(generation > before);
        }
    }
}

#[test]
fn a_machine_restored_from_a_snapshot_starts_a_new_boot() {
    for seed in seeds(3) {
        let mut net = Net::settled(seed, 3);
        let generation = net.node(0).status().members[2].generation;
        net.kill(2);
        let again = Settings { boot: generation, ..net.settings(2) };
        net.start_as(2, again);
        net.run_until("it has a new boot", 1500, |net| is_told(net, 2, is_renewed));
        net.run_until("it is back", 15_000, |net| net.all_see_up(3));
        assert_eq!(net.events(EventKind::MemberDown), []);
        assert!(net.node(0).status().members[2].generation > generation);
    }
}

#[test]
fn replayed_datagrams_cause_no_new_boot() {
    let mut net = Net::settled(1, 3);
    net.network.captured = Some(Vec::new());
    net.kill(2);
    net.run(1000);
    net.start(2);
    net.run(10_000);
    let recorded = net.network.captured.take().unwrap();
    net.trace.lines.clear();
    let sent = net.network.traffic.datagrams;
    for (at, Datagram { from, to, data }) in recorded.iter().enumerate() {
        let target = (0..3).find(|slot| address(*slot) == *to).unwrap_or(0);
        // From the original sender, and from the address of a node that never asked for it.
        net.inject(target, if at % 2 == 0 { *from } else { address(9) }, data.clone());
    }
    assert!(net.network.traffic.datagrams - sent < recorded.len() as u64, "fewer answers than recordings");
    net.run(10_000);
    assert!((0..3).all(|slot| !is_told(&net, slot, is_renewed)));
    assert!(net.all_see_up(3));
}

#[test]
fn a_lying_peer_cannot_use_up_the_boots() {
    let mut net = Net::settled(1, 2);
    let cluster = Cluster::new(ClusterName::new("test").unwrap(), ClusterKey::new([7; 32]));
    let (mut liar, place) = (Sealer::new(&cluster, &node_name(8), 1), address(8));
    let first = net.node(0).status().members[0].generation;
    net.network.captured = Some(Vec::new());
    for _ in 0..600 {
        let latest = net.node(0).status().members[0].generation + (1 << 60);
        for latest in [latest, u64::MAX] {
            net.inject(0, place, liar.seal(&Message::Outdated { latest, scatter: u16::MAX }.encode()));
        }
        for Datagram { to, data, .. } in net.network.captured.replace(Vec::new()).unwrap() {
            let mut contacts = picored_core::protocol::replay::Contacts::default();
            let opened = contacts.open(&cluster, net.now().at, Route::Datagram(to), &data, MAX_DATAGRAM);
            let Ok(Opened::Stranger(_, payload)) = opened else { continue };
            if let (true, Some(Message::Challenge { nonce })) = (to == place, Message::decode(&payload)) {
                net.inject(0, place, liar.seal(&Message::Response { nonce }.encode()));
            }
        }
        net.run(1000);
    }
    let raised = net.lines().filter(|line| matches!(&line.what, What::Notice(notice) if is_renewed(notice)));
    let (raised, last) = (raised.count() as u64, net.node(0).status().members[0].generation);
    assert!((1..20).contains(&raised), "{raised} in ten minutes");
    assert!(last - first < raised * (1 << 43), "no farther than clocks go");
    net.run_until("and stays in its cluster", Duration::from_secs(20).as_millis() as u64, |net| net.all_see_up(2));
}
