//! The incident of a server that has left or was forgotten is reported, and ends once the server is out of DNS.

use picored_core::types::event::{EventKind, RunEnd};

use crate::incidents::Change;
use crate::net::{Net, seeds};
use crate::notify_after::WAITS;

const APP_EVENTS: Change = |_, settings| settings.handlers[1].on = vec![EventKind::AppUp, EventKind::AppDown];
const OUT: &str = "web5 is out of DNS: www.example.org has web1, web2, web3 and web4.";

fn five(seed: u64, change: Change) -> Net {
    let mut net = Net::new(seed);
    (0..5).for_each(|slot| net.start_with_chat(slot, change));
    net.run(50_000);
    net
}

fn kill_and_forget(net: &mut Net) {
    net.kill(4);
    net.run_until("web5 is down", 30_000, |net| net.sees(0, 4).as_deref() == Some("down"));
    net.forget(0, 4).unwrap();
}

#[test]
fn death_is_reported_before_the_removal_each_time() {
    for seed in seeds(2) {
        let mut net = five(seed, APP_EVENTS);
        for _ in 0..2 {
            kill_and_forget(&mut net);
            net.run(40_000);
            assert!(net.handlers.chat.iter().all(|it| !it.is_harmless), "{:#?}", net.handlers.chat);
            let down = format!("www is down on web5: the server is unreachable. {OUT}");
            assert_eq!(net.messages(0), [down, format!("Removed: web5 was forgotten. {OUT}")]);

            net.start_with_chat(4, APP_EVENTS);
            assert_eq!(net.messages(40), [""; 0]);
        }
    }
}

#[test]
fn failed_server_that_leaves_is_removed_but_one_that_stops_is_not() {
    let mut net = five(1, APP_EVENTS);
    net.set_apps(4, false);
    assert_eq!(net.messages(30).len(), 1);
    net.leave(4);
    assert_eq!(net.messages(30), [format!("Removed: web5 has left the cluster. {OUT}")]);

    net.set_apps(3, false);
    assert_eq!(net.messages(60).len(), 1);
    net.stop(3);
    assert_eq!(net.messages(120), [""; 0]);
}

#[test]
fn incident_stays_open_while_the_server_is_in_dns() {
    let mut net = five(1, APP_EVENTS);
    net.run_ends = (0..5).map(|slot| (slot, RunEnd::Retry("status 503".into()))).collect();
    kill_and_forget(&mut net);
    let messages = net.messages(400);
    assert!(messages.len() == 2 && messages[1].contains("web5 is still in DNS"), "{messages:?}");

    net.run_ends.clear();
    assert_eq!(net.messages(400)[1..], [format!("Removed: web5 was forgotten. {OUT}")]);
}

#[test]
fn server_that_is_forgotten_during_the_wait_is_one_message_whoever_leads() {
    let mut net = five(1, WAITS);
    kill_and_forget(&mut net);
    net.run(30_000);
    assert!(net.handlers.chat.iter().all(|it| it.is_harmless));
    assert_eq!(net.messages(0), [format!("Removed: web5 became unreachable, and was forgotten. {OUT}")]);

    let leader = net.leader();
    net.kill(leader);
    net.run(40_000);
    net.start_with_chat(leader, WAITS);
    assert_eq!(net.messages(700), [""; 0]);

    net.maintain(1, true, None).unwrap();
    assert_eq!(net.messages(60).len(), 1);
    assert_eq!(net.disk(0).notified.iter().flat_map(|it| &it.list.open).count(), 1, "the tombstone has expired");
}

#[test]
fn server_that_is_forgotten_after_a_power_cut_is_removed() {
    let mut net = five(1, APP_EVENTS);
    net.kill(4);
    assert_eq!(net.messages(40).len(), 1);
    (0..4).for_each(|slot| net.kill(slot));
    (0..4).for_each(|slot| net.start_with_chat(slot, APP_EVENTS));
    assert_eq!(net.messages(120), [""; 0]);

    net.forget(0, 4).unwrap();
    assert_eq!(net.messages(60), [format!("Removed: web5 was forgotten. {OUT}")]);
}

#[test]
fn each_lost_leader_of_a_fleet_is_one_message() {
    let mut net = Net::new(1);
    net.configure(|template| {
        template.leave_on_stop = true;
        template.seed_name = Some("fleet.example.net".into());
    });
    (0..5).for_each(|slot| net.start_with_chat(slot, WAITS));
    net.run(50_000);

    for newcomer in 5..11 {
        let leader = net.leader();
        net.kill(leader);
        net.run(40_000);
        net.start_with_chat(newcomer, WAITS);
        let (messages, expected) = (net.messages(130), format!("Removed: web{} became unreachable", leader + 1));
        assert!(matches!(&messages[..], [it] if it.starts_with(&expected)), "{messages:?}");
    }
}

#[test]
fn removal_of_a_server_that_is_cut_off_follows_its_own_alarm() {
    let mut net = Net::new(1);
    net.configure(|template| template.leave_on_stop = true);
    (0..5).for_each(|slot| net.start_with_chat(slot, WAITS));
    net.run(50_000);

    net.isolate(4);
    let messages = net.messages(90);
    let [alarm, last] = &messages[..] else { panic!("{messages:?}") };
    assert!(alarm.starts_with("web5 has no majority") && last.starts_with("Removed: web5"), "{messages:?}");
}
