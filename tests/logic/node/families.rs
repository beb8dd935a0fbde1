//! Observers judge IPv4 and IPv6 separately: whole nodes on a virtual network.

use std::net::IpAddr;

use picored_core::config::Mode;
use picored_core::node::Settings;
use picored_core::types::event::EventKind;
use picored_sim::published;

use crate::net::{Net, names, seeds, www};

const IPV4: usize = 0;
const IPV6: usize = 1;

fn of(slot: usize, family: usize) -> IpAddr {
    published(slot, 0)[family]
}

fn both_families(slot: usize, settings: &mut Settings) {
    settings.apps[0].publish = published(slot, 0).into();
}

fn dual_stack(seed: u64) -> Net {
    let mut net = Net::new(seed);
    net.set_observers(2);
    net.settle_with(3, both_families);
    assert_eq!(net.addresses(&www()).len(), 6);
    net
}

/// The addresses that are not in the record.
fn missing(net: &Net) -> Vec<IpAddr> {
    let all = (0..3).flat_map(|slot| published(slot, 0));
    all.filter(|address| !net.addresses(&www()).contains(address)).collect()
}

#[test]
fn a_broken_family_leaves_alone_and_returns() {
    for (seed, family) in seeds(2).into_iter().zip([IPV6, IPV4].into_iter().cycle()) {
        let mut net = dual_stack(seed);
        net.checks.broken = [of(2, family)].into();
        net.run_until("it is out", 30_000, |net| missing(net) == [of(2, family)]);
        net.run(60_000);
        assert_eq!((missing(&net), net.events(EventKind::AppDown)), (vec![of(2, family)], vec![]));
        let unreached = net.node(0).status().members.remove(2).apps.remove(0).unreached_family.unwrap();
        assert_eq!((unreached.by, unreached.withdrawn), (names([0, 1]), vec![of(2, family)]));
        net.checks.broken.clear();
        net.run_until("it is back", 30_000, |net| missing(net).is_empty());
    }
}

#[test]
fn all_ipv6_addresses_may_leave_but_not_all_ipv4_addresses() {
    let mut net = dual_stack(1);
    net.checks.broken = (0..3).map(|slot| of(slot, IPV6)).collect();
    net.run(60_000);
    assert_eq!(missing(&net), [0, 1, 2].map(|slot| of(slot, IPV6)));
    let mut net = dual_stack(1);
    net.checks.broken = (0..3).map(|slot| of(slot, IPV4)).collect();
    net.run(60_000);
    assert_eq!(missing(&net), [] as [IpAddr; 0]);
    for (_, _, run) in net.runs() {
        assert!(run.snapshot.apps.values().all(|set| set.endpoints.iter().any(|it| it.address.is_ipv4())));
    }
}

#[test]
fn a_server_that_fails_as_a_whole_leaves_in_one_step() {
    for seed in seeds(2) {
        let mut net = dual_stack(seed);
        net.set_hidden(2, true);
        net.run(60_000);
        assert_eq!(missing(&net), [of(2, IPV4), of(2, IPV6)]);
        for (_, _, run) in net.runs() {
            assert!(run.snapshot.apps.values().all(|set| set.endpoints.len() % 2 == 0), "seed {seed}");
        }
    }
}

#[test]
fn a_hold_keeps_a_broken_family() {
    let mut net = dual_stack(1);
    let now = net.now();
    net.node_mut(0).hold(now, &"web3".parse().unwrap(), None).unwrap();
    net.checks.broken = [of(2, IPV6)].into();
    net.run(60_000);
    assert_eq!(missing(&net), [] as [IpAddr; 0]);
}

#[test]
fn observers_that_never_reached_a_family_do_not_remove_it() {
    let mut net = Net::new(1);
    net.set_observers(2);
    net.checks.broken = [of(2, IPV6)].into();
    net.settle_with(3, both_families);
    net.run(60_000);
    assert_eq!(missing(&net), [] as [IpAddr; 0]);
}

#[test]
fn an_observers_restart_does_not_bring_a_broken_family_back() {
    let mut net = dual_stack(1);
    net.checks.broken = [of(2, IPV6)].into();
    net.run(60_000);
    net.trace.lines.clear();
    let now = net.now();
    let note = net.node_mut(1).end_for_restart(now);
    net.kill(1);
    net.disk_mut(1).restart_note = Some(note);
    net.start_with(1, |settings| both_families(1, settings));
    net.run(60_000);
    assert_eq!(missing(&net), [of(2, IPV6)]);
    assert!(net.runs().iter().all(|(_, _, run)| run.snapshot.apps.values().all(|set| set.endpoints.len() == 5)));
}

#[test]
fn a_broken_family_stays_out_while_its_observers_reboot() {
    let mut net = dual_stack(1);
    net.checks.broken = [of(2, IPV6)].into();
    net.run(60_000);
    net.trace.lines.clear();
    for slot in [0, 1] {
        net.kill(slot);
        net.run(30_000);
        net.start_with(slot, |settings| both_families(slot, settings));
        net.run(30_000);
    }
    let has_it =
        |set: &picored_core::types::snapshot::EndpointSet| set.endpoints.iter().any(|it| it.address == of(2, IPV6));
    assert!(!net.runs().iter().any(|(.., run)| run.snapshot.apps.values().any(has_it)));
    net.checks.broken.clear();
    net.run_until("it is back", 30_000, |net| missing(net).is_empty());
}

/// web1 is the primary, web2 and web3 follow in this order.
fn with_backups(seed: u64, mode: Mode) -> Net {
    let mut net = Net::new(seed);
    net.set_observers(2);
    for slot in 0..3 {
        net.start_with(slot, |settings| {
            both_families(slot, settings);
            (settings.apps[0].selection.priority, settings.apps[0].selection.mode) = (slot as u8 + 1, mode);
        });
    }
    net.run(50_000);
    assert_eq!(after_breaking(&mut net, &[]), [(0, IPV4), (0, IPV6)]);
    net
}

/// What the record has a while after exactly these families of these slots have broken.
fn after_breaking(net: &mut Net, broken: &[(usize, usize)]) -> Vec<(usize, usize)> {
    net.checks.broken = broken.iter().map(|&(slot, family)| of(slot, family)).collect();
    net.run(40_000);
    let all = (0..3).flat_map(|slot| [(slot, IPV4), (slot, IPV6)]);
    all.filter(|&(slot, family)| net.addresses(&www()).contains(&of(slot, family))).collect()
}

#[test]
fn a_backup_enters_for_a_primary_with_broken_ipv4() {
    for seed in seeds(2) {
        let net = &mut with_backups(seed, Mode::All);
        assert_eq!(after_breaking(net, &[(0, IPV4)]), [(0, IPV6), (1, IPV4), (1, IPV6)]);
        assert_eq!(after_breaking(net, &[(0, IPV4), (1, IPV4)]), [(0, IPV6), (1, IPV6), (2, IPV4), (2, IPV6)]);
        assert_eq!(after_breaking(net, &[]), [(0, IPV4), (0, IPV6)]);
        assert_eq!(after_breaking(net, &[(0, IPV6)]), [(0, IPV4)], "clients use IPv4 instead");
    }
}

#[test]
fn a_single_server_with_broken_ipv4_is_replaced_by_one_that_works() {
    for seed in seeds(2) {
        let net = &mut with_backups(seed, Mode::Single);
        assert_eq!(after_breaking(net, &[(1, IPV4)]), [(0, IPV4), (0, IPV6)]);
        assert_eq!(after_breaking(net, &[(0, IPV4), (1, IPV4)]), [(2, IPV4), (2, IPV6)]);
        assert!(net.node(1).status().members[0].apps[0].standby);
        assert_eq!(after_breaking(net, &[]), [(2, IPV4), (2, IPV6)]);
        for (_, _, run) in net.runs() {
            assert!(run.snapshot.apps.values().all(|set| set.endpoints.len() == 2), "seed {seed}");
        }
    }
}

#[test]
fn a_primary_with_broken_ipv4_stays_if_it_is_held_or_no_backup_is_better() {
    for mode in [Mode::All, Mode::Single] {
        let net = &mut with_backups(1, mode);
        after_breaking(net, &[(1, IPV4), (2, IPV4)]);
        assert_eq!(after_breaking(net, &[(0, IPV4), (1, IPV4), (2, IPV4)]), [(0, IPV4), (0, IPV6)]);
        let now = net.now();
        net.node_mut(0).hold(now, &"web1".parse().unwrap(), None).unwrap();
        assert_eq!(after_breaking(net, &[(0, IPV4)]), [(0, IPV4), (0, IPV6)]);
    }
}
