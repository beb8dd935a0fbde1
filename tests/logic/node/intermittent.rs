//! The chat hears of a server whose checks pass and fail by turns, although it never counts as down.

use std::time::Duration;

use picored_core::types::event::EventKind;

use crate::incidents::Change;
use crate::net::{Net, names, seeds};

const ALL_CLEAR: &str = "All clear: the checks on web3 pass steadily again.";
const EACH_SECOND: Change = |_, settings| {
    settings.apps[0].interval = Duration::from_secs(1);
    settings.apps[0].fall = 4;
};

/// Lets the checks of web3 fail in every other second. Returns the messages of that time.
fn alternate(net: &mut Net, seconds: u64) -> Vec<String> {
    for _ in 0..seconds / 2 {
        for share in [1.0, 0.0] {
            net.set_errors(2, share);
            net.run(1000);
        }
    }
    net.messages(0)
}

fn reported(seed: u64) -> Net {
    let mut net = Net::with_chat(seed, EACH_SECOND);
    let messages = alternate(&mut net, 70);
    assert!(
        matches!(&messages[..], [it] if it.starts_with("The checks of www on web3 fail now and then")),
        "{messages:?}"
    );
    assert_eq!(net.record(), names(0..3));
    net
}

#[test]
fn half_failing_server_gets_one_message_and_one_all_clear() {
    for seed in seeds(2) {
        let mut net = reported(seed);
        assert_eq!(net.messages(40), [""; 0], "a short calm is no all-clear");
        assert_eq!(alternate(&mut net, 120), [""; 0]);
        assert_eq!(net.messages(120), [ALL_CLEAR]);
    }
}

#[test]
fn next_leader_sends_only_the_all_clear() {
    let mut net = reported(1);
    assert_eq!(net.leader(), 0);
    net.kill(0);

    let messages = alternate(&mut net, 120);
    assert!(matches!(&messages[..], [it] if it.starts_with("www is down on web1")), "{messages:?}");
    assert_eq!(net.messages(120), [ALL_CLEAR]);
}

#[test]
fn complete_failure_is_no_all_clear() {
    let faults: [fn(&mut Net); 2] = [|net| net.set_errors(2, 1.0), |net| net.kill(2)];
    for fault in faults {
        let mut net = reported(1);
        fault(&mut net);

        let [down, last] = <[String; 2]>::try_from(net.messages(120)).unwrap();
        assert!(down.starts_with("www is down on web3"), "{down}");
        assert!(last.starts_with("Update: ") && last.ends_with("but www is not up there."), "{last}");
    }
}

#[test]
fn short_bursts_and_rare_errors_raise_no_alarm() {
    let mut net = Net::with_chat(1, EACH_SECOND);
    for _ in 0..3 {
        assert_eq!(alternate(&mut net, 30), [""; 0]);
        assert_eq!(net.messages(20), [""; 0]);
    }

    net.set_errors(2, 0.05);
    assert_eq!(net.messages(600), [""; 0]);
}

#[test]
fn shared_failure_covers_its_servers() {
    let mut net = Net::with_chat(1, EACH_SECOND);
    for machine in 0..3 {
        net.set_errors(machine, 0.6);
    }
    let messages = net.messages(60);
    assert!(messages.iter().any(|it| it.contains("may share a failure")), "{messages:?}");

    net.set_errors(0, 0.4);
    net.set_errors(1, 0.4);
    let messages = alternate(&mut net, 80);
    assert!(!messages.iter().any(|it| it.contains("now and then")), "{messages:?}");
}

#[test]
fn notifier_for_whole_servers_hears_nothing() {
    let mut net = Net::with_chat(1, |machine, settings| {
        EACH_SECOND(machine, settings);
        settings.handlers[1].on = vec![EventKind::MemberDown, EventKind::MemberUp];
    });
    assert_eq!(alternate(&mut net, 90), [""; 0]);
}
