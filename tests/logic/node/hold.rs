//! A held application or member stays in every DNS record, and a restart does not end the hold.

use std::time::Duration;

use picored_core::node::HoldError;
use picored_core::protocol::node_state::MAX_HOLDING;
use picored_core::types::name::HoldName;

use crate::net::{Net, node_name, seeds};

fn name(text: &str) -> HoldName {
    HoldName::new(text).unwrap()
}

fn hold(net: &mut Net, slot: usize, text: &str, limit: Option<Duration>) -> Result<usize, HoldError> {
    let now = net.now();
    let held = net.node_mut(slot).hold(now, &name(text), limit);
    net.flush(slot);
    held.map(|held| held.len())
}

fn release(net: &mut Net, slot: usize, text: &str) -> Result<usize, HoldError> {
    let now = net.now();
    let held = net.node_mut(slot).release(now, &name(text));
    net.flush(slot);
    held.map(|held| held.len())
}

#[test]
fn a_hold_keeps_failing_members_published_until_its_release() {
    for seed in seeds(2) {
        for text in ["www", "web3"] {
            let mut net = Net::settled(seed, 4);
            assert_eq!(hold(&mut net, 0, text, None), Ok(1));
            net.run(1000);
            net.set_apps(2, false);
            net.run(30_000);
            assert_eq!(net.record().len(), 4, "{text} is held");
            net.kill(0);
            net.run(20_000);
            let held = if text == "www" { 4 } else { 3 };
            assert_eq!(net.record().len(), held, "the hold lasts while its node is down");
            net.start(0);
            net.run(30_000);
            assert_eq!(net.record().len(), 4, "{text}: a restart does not end it");
            let status = net.node(1).status();
            assert_eq!(status.operator_holds[0].node, node_name(0).as_str());
            let holders = "web1".to_owned();
            assert_eq!(release(&mut net, 1, text), Err(HoldError::HeldElsewhere { name: name(text), holders }));
            assert_eq!(release(&mut net, 0, text), Ok(0));
            net.run(10_000);
            assert_eq!(net.record(), net.healthy());
            assert_eq!(net.node(1).status().operator_holds, []);
            assert_eq!(release(&mut net, 0, text), Err(HoldError::NotHeld(name(text))));
        }
    }
}

#[test]
fn a_hold_ends_when_its_node_is_forgotten() {
    for seed in seeds(2) {
        let mut net = Net::settled(seed, 4);
        assert_eq!(hold(&mut net, 0, "www", None), Ok(1));
        net.run(1000);
        net.set_apps(2, false);
        net.run(30_000);
        net.leave(0);
        net.run(30_000);
        assert_eq!(net.record().len(), 3, "the hold outlives the leave of its node");
        assert_eq!(net.forget(1, 0), Ok(()));
        net.run(10_000);
        assert_eq!(net.record(), net.healthy());
        net.start(0);
        net.set_apps(2, true);
        net.run_until("all are back", 60_000, |net| net.record().len() == 4);
        net.set_apps(2, false);
        net.run(30_000);
        assert_eq!(net.record().len(), 4, "the node that returned holds it again");
    }
}

#[test]
fn holds_end_by_themselves_and_are_limited() {
    let mut net = Net::settled(1, 6);
    assert_eq!(hold(&mut net, 1, "nobody", None), Err(HoldError::Unknown(name("nobody"))));
    for number in 1..=MAX_HOLDING {
        assert_eq!(hold(&mut net, 1, &format!("web{number}"), Some(Duration::from_secs(40))), Ok(number));
    }
    assert_eq!(hold(&mut net, 1, "www", None), Err(HoldError::TooMany));
    assert_eq!(
        hold(&mut net, 1, "web1", Some(Duration::from_secs(40))),
        Ok(MAX_HOLDING),
        "a renewed hold takes no room"
    );
    net.set_apps(3, false);
    net.run(30_000);
    assert_eq!(net.record().len(), 6);
    net.run(20_000);
    assert_eq!(net.record(), net.healthy());
    assert!(net.node(0).status().operator_holds.is_empty() && net.node(1).status().operator_holds.is_empty());
}
