//! Membership alone, on a virtual clock: one or two nodes, and the packets that they get.

use std::time::Duration;

use data_encoding::HEXLOWER;
use foca::{Codec, Message, PostcardCodec};
use rand::SeedableRng;

use super::timing::{MIN_TRANSMISSIONS, suspicion};
use super::*;
use crate::protocol::broadcast::{Accusation, Probe};
use crate::protocol::node_state::Release;

fn identity(name: &str, generation: u64) -> Identity {
    let port = 7000 + name.bytes().map(u16::from).sum::<u16>();
    Identity {
        name: NodeName::new(name).unwrap(),
        generation,
        address: std::net::SocketAddr::from(([127, 0, 0, 1], port)),
    }
}

fn is_down_notice(mut data: &[u8]) -> bool {
    let header = <PostcardCodec as Codec<Identity>>::decode_header(&mut PostcardCodec, &mut data);
    header.unwrap().message == Message::TurnUndead
}

fn node(name: &str) -> Membership {
    Membership::new(identity(name, 1), Profile::Lan, 1000, StdRng::seed_from_u64(1))
}

fn at(ms: u64) -> Instant {
    Instant::from_origin(Duration::from_millis(ms))
}

fn alive(name: &str, generation: u64) -> (Identity, Standing) {
    (identity(name, generation), Standing { generation, down: false, incarnation: 0, suspect: false })
}

#[test]
fn small_clusters_repeat_every_update() {
    for nodes in [1, 2, 3, 5, 300] {
        let config = config(&timing(Profile::Lan), nodes, 1000);
        assert!(config.max_transmissions.get() >= MIN_TRANSMISSIONS, "{nodes}");
    }
}

#[test]
fn suspicion_grows_with_the_cluster() {
    let lan = timing(Profile::Lan);
    let ms = Duration::from_millis;
    assert_eq!(suspicion(&lan, 3), ms(3500));
    assert_eq!(suspicion(&lan, 10), ms(3500));
    assert_eq!(suspicion(&lan, 100), ms(4375));
    assert_eq!(suspicion(&timing(Profile::Wan), 3), Duration::from_secs(30));
}

#[test]
fn an_announce_makes_both_sides_members() {
    let (mut a, mut b) = (node("a"), node("b"));
    a.announce(at(0), identity("b", 1));
    for round in 0..4 {
        for (to, data) in a.take_sends() {
            assert_eq!(to.name.as_str(), "b");
            b.handle_data(at(round), &data).unwrap();
        }
        for (_, data) in b.take_sends() {
            a.handle_data(at(round), &data).unwrap();
        }
    }
    assert_eq!(a.active().collect::<Vec<_>>(), [&identity("b", 1)]);
    assert_eq!(b.active().collect::<Vec<_>>(), [&identity("a", 1)]);
    let changes = b.take_changes();
    assert!(changes.members.includes(&identity("a", 1).name) && changes.returned == [identity("a", 1)]);
    assert_eq!(b.take_changes(), Changes::default());
}

/// Lets time pass in silence until `holds` returns true. Returns that time.
fn pass_until(node: &mut Membership, from: u64, holds: impl Fn(&Membership) -> bool) -> u64 {
    for ms in (from..from + 60_000).step_by(50) {
        node.handle_timeout(at(ms), &NodeStates::default());
        if holds(node) {
            return ms;
        }
    }
    panic!("not within a minute");
}

fn is_suspicious(node: &Membership) -> bool {
    node.suspects().count() > 0
}

#[test]
fn a_silent_member_is_suspected_and_then_down() {
    let mut a = node("a");
    a.apply(at(0), vec![alive("b", 1)], true);
    let suspected = pass_until(&mut a, 0, is_suspicious);
    let down = pass_until(&mut a, suspected, |a| a.active().count() == 0);
    assert!((3500..4000).contains(&(down - suspected)), "{suspected} {down}");
}

#[test]
fn a_round_of_gossip_waits_for_something_to_tell() {
    let (mut a, mut b) = (node("a"), node("b"));
    a.announce(at(0), identity("b", 1));
    let mut now = at(0);
    let mut pass = |a: &mut Membership, b: &mut Membership, until: Instant| {
        let (mut wakes, mut gossip) = (0, 0);
        loop {
            for (_, mut data) in a.take_sends().iter().map(|(to, data)| (to, data.as_slice())) {
                b.handle_data(now, data).unwrap();
                let header = <PostcardCodec as Codec<Identity>>::decode_header(&mut PostcardCodec, &mut data);
                gossip += u32::from(header.unwrap().message == Message::Gossip);
            }
            for (_, data) in b.take_sends() {
                a.handle_data(now, &data).unwrap();
            }
            let next = [a.poll_timeout(), b.poll_timeout()].into_iter().flatten().min().unwrap().max(now);
            if next > until {
                return (wakes, gossip);
            }
            now = next;
            wakes += u32::from(a.poll_timeout().is_some_and(|due| due <= now));
            a.handle_timeout(now, &NodeStates::default());
            b.handle_timeout(now, &NodeStates::default());
        }
    };
    pass(&mut a, &mut b, at(30_000));
    assert_eq!(a.active().count(), 1);
    // All updates were sent often enough, so only one probe a period is left, with its timers.
    let (wakes, gossip) = pass(&mut a, &mut b, at(40_000));
    assert!(wakes <= 30 && gossip == 0, "{wakes} {gossip}");
    a.apply(at(40_000), vec![alive("c", 1)], true);
    let (_, gossip) = pass(&mut a, &mut b, at(40_000) + timing(Profile::Lan).gossip_period);
    assert!(gossip > 0, "news wait no longer than a round");
}

#[test]
fn a_suspect_has_more_time_in_a_larger_cluster() {
    let mut a = node("a");
    a.apply(at(0), (0..99).map(|i| alive(&format!("n{i}"), 1)).collect(), true);
    let ms = pass_until(&mut a, 0, is_suspicious);
    (ms..ms + 7900).step_by(50).for_each(|ms| a.handle_timeout(at(ms), &NodeStates::default()));
    assert_eq!(a.active().count(), 99);
}

#[test]
fn a_process_that_stood_still_gives_no_verdict_at_once() {
    let mut a = node("a");
    a.apply(at(0), vec![alive("b", 1), alive("c", 1)], true);
    let ms = pass_until(&mut a, 0, is_suspicious);
    // The process slept for ten minutes; the first thing it does must not be a verdict.
    let woken = ms + 600_000;
    a.handle_timeout(at(woken), &NodeStates::default());
    assert_eq!(a.active().count(), 2);
    for later in (woken..woken + 15_000).step_by(50) {
        a.handle_timeout(at(later), &NodeStates::default());
    }
    assert_eq!(a.active().count(), 0, "the verdict is postponed, not dropped");
}

#[test]
fn a_late_node_waits_longer_for_others() {
    // How patient a node is whose timers always ran `late` milliseconds late.
    let timeout = |late: u64| {
        let mut a = node("a");
        a.apply(at(0), vec![alive("b", 1)], true);
        let mut now = at(0);
        while a.active().count() == 1 {
            now = a.poll_timeout().unwrap().max(now) + Duration::from_millis(late);
            a.handle_timeout(now, &NodeStates::default());
        }
        a.timeout()
    };
    assert_eq!(timeout(0), 1);
    assert!(timeout(300) > 1);
}

#[test]
fn members_asked_late_for_a_probe_get_time_to_answer() {
    let mut a = node("a");
    a.apply(at(0), vec![alive("b", 1), alive("c", 1)], true);
    let begins = a.poll_timeout().unwrap().max(at(1000));
    a.handle_timeout(begins, &NodeStates::default());
    let Timing { probe_period: period, probe_rtt, .. } = timing(Profile::Lan);
    // This node stands still at the times when the probed member should have answered and others should have been
    // asked.
    let woken = begins + period + Duration::from_millis(200);
    a.handle_timeout(woken, &NodeStates::default());
    assert_eq!(a.suspects().count(), 0, "no member could have answered yet");
    a.handle_timeout(woken + (period - probe_rtt), &NodeStates::default());
    assert_eq!(a.suspects().count(), 1);
}

#[test]
fn no_down_notice_goes_to_a_member_that_refuted() {
    let mut a = node("a");
    a.apply(at(0), vec![alive("b", 1)], true);
    let ms = pass_until(&mut a, 0, is_suspicious);
    let (_, mut refuted) = alive("b", 1);
    refuted.incarnation = 1;
    a.apply(at(ms), vec![(identity("b", 1), refuted)], true);
    assert_eq!(a.suspects().count(), 0);
    a.take_sends();
    // The old suspicion's timer fires. No packet may tell b that it is dead while a knows that it is alive.
    for ms in (ms..ms + 4_100).step_by(50) {
        a.handle_timeout(at(ms), &NodeStates::default());
        assert!(a.take_sends().iter().all(|(_, data)| !is_down_notice(data)));
    }
}

#[test]
fn a_suspected_node_refutes() {
    let mut a = node("a");
    a.apply(at(0), vec![alive("b", 1)], true);
    a.take_sends();
    a.refute(at(1), &identity("a", 1), 0, &identity("b", 1).name);
    assert!(!a.take_sends().is_empty(), "the refutal is spread at once");
    a.refute(at(2), &identity("a", 9), 0, &identity("b", 1).name);
    assert!(a.take_sends().is_empty(), "a suspicion against another generation is ignored");
}

#[test]
fn a_refutal_goes_straight_to_the_asking_node() {
    let names = ["b", "c", "d", "e", "f", "g", "h"];
    for asker in names {
        let mut a = node("a");
        a.apply(at(0), names.map(|name| alive(name, 1)).into(), true);
        a.take_sends();
        a.refute(at(1), &identity("a", 1), 0, &identity(asker, 1).name);
        let answers: Vec<_> = a.take_sends().into_iter().filter(|(to, _)| to.name.as_str() == asker).collect();
        let [(_, data)] = &answers[..] else { panic!("one answer: {answers:?}") };
        let mut b = node(asker);
        b.apply(at(0), vec![alive("a", 1)], true);
        b.apply(at(0), vec![(identity("a", 1), Standing { suspect: true, ..own_standing(&identity("a", 1)) })], true);
        assert_eq!(b.suspects().count(), 1);
        b.handle_data(at(2), data).unwrap();
        assert_eq!(b.suspects().count(), 0);
    }
}

#[test]
fn a_restart_is_a_new_life_of_the_same_member() {
    let mut a = node("a");
    a.apply(at(0), vec![alive("b", 1)], true);
    a.take_changes();
    a.apply(at(1), vec![alive("b", 2)], true);
    assert_eq!(a.take_changes().returned, [identity("b", 2)]);
    assert_eq!(a.active().collect::<Vec<_>>(), [&identity("b", 2)]);
    a.apply(at(2), vec![alive("b", 1)], true);
    assert_eq!(a.active().collect::<Vec<_>>(), [&identity("b", 2)], "the earlier generation is over");
}

#[test]
fn nodes_agree_on_a_death_that_they_heard_of_differently() {
    let standings = [0, 7].map(|incarnation| {
        let mut a = node("a");
        let dead = Standing { generation: 1, down: true, incarnation, suspect: false };
        a.apply(at(0), vec![alive("b", 1)], true);
        a.apply(at(1), vec![(identity("b", 1), dead)], true);
        a.members().map(|(_, standing)| standing).collect::<Vec<_>>()
    });
    assert_eq!(standings[0], standings[1]);
}

#[test]
fn an_earlier_generation_of_this_node_is_no_member() {
    let mut a = Membership::new(identity("a", 5), Profile::Lan, 1000, StdRng::seed_from_u64(1));
    a.apply(at(0), vec![alive("b", 1), alive("a", 4)], true);
    assert_eq!(a.members().map(|(identity, _)| identity.name.as_str()).collect::<Vec<_>>(), ["b"]);
}

#[test]
fn a_node_taken_for_dead_takes_a_new_identity() {
    let mut a = node("a");
    a.apply(at(0), vec![alive("b", 1)], true);
    a.take_changes();
    let (own, mut standing) = (identity("a", 1), own_standing(&identity("a", 1)));
    standing.down = true;
    a.apply(at(1), vec![(own, standing)], true);
    assert!(a.take_changes().rejoined);
    assert_eq!(a.identity().generation, 2);
}

#[test]
fn dead_members_are_forgotten_unless_most_are_dead() {
    let mut a = node("a");
    a.apply(at(0), vec![alive("b", 1), alive("c", 1)], true);
    let down = |(identity, standing)| (identity, Standing { down: true, ..standing });
    a.apply(at(0), vec![down(alive("b", 1)), down(alive("c", 1))], true);
    let count = |a: &Membership| a.members().filter(|(_, standing)| standing.down).count();
    let mut now = at(0);
    let mut run = |a: &mut Membership, time: Duration| {
        let end = now + time;
        while let Some(due) = a.poll_timeout().filter(|due| *due <= end) {
            now = due.max(now);
            a.handle_timeout(now, &NodeStates::default());
        }
        now = end;
    };
    a.set_cut_off(true);
    run(&mut a, FORGET_AFTER * 2);
    assert_eq!(count(&a), 2);
    a.set_cut_off(false);
    run(&mut a, FORGET_LATER);
    assert_eq!(count(&a), 0);
}

/// Foca's own encoding, and the broadcasts in it.
#[test]
fn a_later_version_still_reads_gossip() {
    let (mut a, mut b) = (node("a"), node("b"));
    let suspect = (identity("c", 1), Standing { generation: 1, down: false, incarnation: 2, suspect: true });
    a.apply(at(0), vec![alive("b", 1), suspect], true);
    let release = Release { major: 0, minor: 1, patch: 0 };
    let node_state = NodeState { release, ..NodeState::nothing(NodeName::new("a").unwrap(), 1) };
    a.broadcast(at(0), &node_state);
    let receipt = crate::protocol::receipt::tests::receipt("a", 1_700_000_000_000);
    a.broadcast_receipt(at(0), &receipt);
    let (accuser, probe) = (NodeName::new("a").unwrap(), Probe { asked: 3 });
    let accusation = Accusation { suspect: identity("c", 1), incarnation: 2, accuser, probe };
    a.foca.add_broadcast(&News::Accusation(accusation).encode()).unwrap();
    a.take_sends();
    a.gossip(at(0));
    let (_, packet) = a.take_sends().into_iter().find(|(to, _)| to.name.as_str() == "b").unwrap();
    let hex = HEXLOWER.encode(&packet);
    // If this changes, the envelope's version byte must.
    assert_eq!(hex, include_str!("../protocol/golden/gossip-6.hex").trim());
    b.handle_data(at(0), &packet).unwrap();
    assert_eq!((b.take_news(), b.take_receipts()), (vec![Report::from(&node_state)], vec![receipt]));
    assert_eq!(b.suspicion(&NodeName::new("c").unwrap()).map(|held| held.accusers.len()), Some(1));
}
