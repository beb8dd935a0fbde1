//! Key rotation: the three steps disturb nothing, a wrong step is foreseen, and a removed key stops working.

use picored_core::node::KeyImpact;
use picored_core::protocol::envelope::{Cluster, Sealer};
use picored_core::protocol::keys::{ClusterKey, Keyring};
use picored_core::protocol::message::Message;
use picored_core::types::event::EventKind;
use picored_core::types::name::ClusterName;

use crate::net::{Net, address, names, node_name, seeds, wanted};

/// The key with which [`Net`] starts its nodes.
const OLD: u8 = 7;
const NEW: u8 = 8;
pub(crate) const STEPS: [&[u8]; 3] = [&[OLD, NEW], &[NEW, OLD], &[NEW]];

fn keyring(keys: &[u8]) -> Keyring {
    let key = |index: usize| ClusterKey::new([keys[index]; 32]);
    if keys.len() == 1 { key(0).into() } else { Keyring::pair(key(0), key(1)).unwrap() }
}

fn impact(net: &Net, slot: usize, keys: &[u8]) -> KeyImpact {
    net.node(slot).key_impact(keyring(keys).fingerprints())
}

fn replace(net: &mut Net, slot: usize, keys: &[u8]) {
    net.replace_keys(slot, keyring(keys));
}

/// Gives `slots` these keys one after the other, and waits until they know of each other's.
pub(crate) fn step(net: &mut Net, slots: std::ops::Range<usize>, keys: &[u8], pause_ms: u64) {
    for slot in slots.clone() {
        assert_eq!(impact(net, slot, keys).cut_off, [], "{keys:?} on {slot}");
        replace(net, slot, keys);
        net.run(pause_ms);
    }
    let shown: Vec<_> = keyring(keys).fingerprints().iter().map(|key| key.to_string()).collect();
    let knows = |net: &Net, slot| net.node(slot).status().members[slots.clone()].iter().all(|it| it.keys == shown);
    net.run_until("all know the keys", 60_000, |net| slots.clone().all(|slot| knows(net, slot)));
}

fn count(net: &Net, slot: usize, fate: &str) -> u64 {
    net.node(slot).status().datagrams.get(fate).copied().unwrap_or(0)
}

#[test]
fn rotation_and_the_way_back_change_nothing() {
    for seed in seeds(1) {
        let mut net = Net::settled(seed, 5);
        let before = net.node(0).status();
        for keys in STEPS.into_iter().chain([&[NEW, OLD][..], &[OLD, NEW], &[OLD]]) {
            step(&mut net, 0..5, keys, 7_000);
        }
        let after = net.node(0).status();
        assert_eq!((after.leader, after.problems), (before.leader, Vec::new()));
        assert!(after.members.iter().zip(before.members).all(|(now, then)| now.generation == then.generation));
        assert_eq!(net.events(EventKind::MemberDown), []);
        assert!(net.runs().iter().all(|(.., run)| wanted(run) == names(0..5)));
        for reason in ["key", "forged", "replay", "stale"] {
            assert!((0..5).all(|slot| count(&net, slot, reason) == 0), "{reason}");
        }
    }
}

#[test]
fn rotation_survives_loss_restarts_and_a_member_that_has_only_tcp() {
    for seed in seeds(1) {
        let mut net = Net::settled(seed, 5);
        net.network.no_datagrams.insert(4);
        net.run_until("web5 is degraded", 60_000, |net| net.sees(0, 4).as_deref() == Some("degraded"));
        net.network.conditions.loss = 0.02;
        for keys in STEPS {
            step(&mut net, 0..5, keys, 3_000);
            net.kill(2);
            net.start_with(2, |settings| settings.keys = keyring(keys));
            net.run(20_000);
        }
        assert!(!net.runs().is_empty() && net.runs().iter().all(|(.., run)| wanted(run) == names(0..5)));
        assert_eq!(net.record(), names(0..5));
    }
}

#[test]
fn skipped_step_is_predicted_to_cut_the_node_off() {
    let mut net = Net::settled(1, 3);
    let cut_off =
        |slots: &[usize]| KeyImpact { cut_off: slots.iter().copied().map(node_name).collect(), locked_out: vec![] };
    for keys in [&[NEW][..], &[NEW, OLD]] {
        assert_eq!(impact(&net, 0, keys), cut_off(&[1, 2]));
    }
    step(&mut net, 0..2, &[OLD, NEW], 0);
    assert_eq!(impact(&net, 0, &[NEW, OLD]), cut_off(&[2]), "web3 lacks the new key");
    step(&mut net, 0..3, &[OLD, NEW], 0);
    step(&mut net, 0..2, &[NEW, OLD], 0);
    assert_eq!(impact(&net, 0, &[NEW]), cut_off(&[2]), "web3 still sends with the old key");
}

#[test]
fn removed_key_stops_working_at_once_and_its_node_returns_with_the_new_one() {
    let mut net = Net::settled(1, 3);
    net.isolate(2);
    net.run_until("web3 is down", 60_000, |net| (0..2).all(|slot| net.sees(slot, 2).as_deref() == Some("down")));
    step(&mut net, 0..2, STEPS[0], 0);
    assert_eq!(impact(&net, 0, STEPS[1]), KeyImpact { cut_off: vec![], locked_out: vec![node_name(2)] });
    step(&mut net, 0..2, STEPS[1], 0);

    // A datagram that is delayed until its key is gone. The window has not seen it.
    net.network.captured = Some(Vec::new());
    net.run(20_000);
    let (to, from) = (net.address_of(0), net.address_of(2));
    let delayed =
        net.network.captured.take().unwrap().into_iter().rfind(|it| (it.from, it.to) == (from, to)).unwrap().data;
    step(&mut net, 0..2, STEPS[2], 0);
    net.inject(0, from, delayed);
    assert_eq!(count(&net, 0, "key"), 1);

    net.mend_all();
    net.run(60_000);
    assert_eq!((net.sees(0, 2).as_deref(), &net.record()), (Some("down"), &names(0..2)));
    assert_eq!(impact(&net, 2, &[NEW]).cut_off, [], "the repair is not refused");
    replace(&mut net, 2, &[NEW]);
    net.run_until("web3 is back", 60_000, |net| net.all_see_up(3) && net.record() == names(0..3));
}

#[test]
fn message_kept_for_a_stranger_is_dropped_with_its_key() {
    let cluster = |keys: &[u8]| Cluster::new(ClusterName::new("test").unwrap(), keyring(keys));
    for (keys, expected) in [(&[NEW, OLD][..], 1), (&[NEW], 0)] {
        let mut net = Net::new(1);
        net.start(0);
        replace(&mut net, 0, &[OLD, NEW]);
        let (mut sealer, from) = (Sealer::new(&cluster(&[OLD]), &node_name(8), 1), address(8));
        net.network.captured = Some(Vec::new());
        net.inject(0, from, sealer.seal(&Message::Unreached { address: from }.encode()));
        let challenge = net.network.captured.take().unwrap().into_iter().find(|it| it.to == from).unwrap().data;
        let old = cluster(&[OLD]);
        let envelope = old.read(&challenge).unwrap();
        let challenge = Message::decode(&envelope.open(&envelope.boot_key()).unwrap());
        let Some(Message::Challenge { nonce }) = challenge else { panic!("{challenge:?}") };

        replace(&mut net, 0, keys);
        sealer.rekey(&cluster(&[NEW]));
        net.inject(0, from, sealer.seal(&Message::Response { nonce }.encode()));
        assert_eq!(count(&net, 0, "accepted"), expected, "{keys:?}");
    }
}
