//! Whatever is removed from the config takes its alerts with it, but only once no server has it.

use picored_core::config::{App, Handler, Pattern, RunOn, Source};
use picored_core::node::Reconfiguration;
use picored_core::protocol::reports::{Notified, StoredNotified};

use crate::incidents::Change;
use crate::net::{Net, chat};

const NONE: [&str; 0] = [];
const PLAIN: Change = |_, _| {};
const ZONE: Change = |_, settings| {
    settings.handlers.push(Handler { name: "extra".parse().unwrap(), ..settings.handlers[0].clone() });
};
const SHOP: Change =
    |_, settings| settings.apps.push(App { name: "shop".parse().unwrap(), ..settings.apps[0].clone() });
const CLOSED: &str = "Update: the handler extra is no longer configured, so this incident is closed.";

fn reload(net: &mut Net, slot: usize, change: Change) {
    let mut settings = net.settings(slot);
    settings.handlers.push(chat());
    change(slot, &mut settings);
    let config = Reconfiguration { apps: settings.apps, handlers: settings.handlers, ..net.running_config(slot) };
    net.reconfigure(slot, config).unwrap();
}

fn restart(net: &mut Net, slot: usize, change: Change) {
    net.stop_for_restart(slot);
    net.run(1000);
    net.start_with_chat(slot, change);
}

/// The states of the messages about `incident` since the last call, after `seconds` more.
fn states(net: &mut Net, incident: &str, seconds: u64) -> Vec<String> {
    net.run(seconds * 1000);
    net.handlers.chat.drain(..).filter(|it| it.incident == incident).map(|it| it.state).collect()
}

/// Three servers that have just got the handler `extra`, which never works.
fn with_failing(change: Change) -> Net {
    let mut net = Net::with_chat(1, PLAIN);
    net.handlers.failing.insert("extra".parse().unwrap());
    (0..3).for_each(|slot| reload(&mut net, slot, change));
    net
}

fn with_dns_alert() -> Net {
    let mut net = with_failing(ZONE);
    assert_eq!(states(&mut net, "dns", 40), ["open"]);
    net
}

#[test]
fn alert_of_a_handler_ends_after_the_last_server() {
    for apply in [reload, restart] {
        let mut net = with_dns_alert();
        for slot in 0..3 {
            assert_eq!(net.messages(40), NONE);
            apply(&mut net, slot, PLAIN);
        }
        assert_eq!(net.messages(40), [CLOSED]);

        net.handlers.failing.clear();
        (0..3).for_each(|slot| reload(&mut net, slot, ZONE));
        assert_eq!(net.messages(40), NONE, "the old failure is forgotten");
    }
}

#[test]
fn dead_or_unseen_server_keeps_the_alert_of_its_handler_open() {
    let mut net = with_dns_alert();
    net.kill(2);
    (0..2).for_each(|slot| reload(&mut net, slot, PLAIN));
    assert_eq!(states(&mut net, "dns", 100), NONE);

    (0..2).for_each(|slot| net.kill(slot));
    (0..2).for_each(|slot| net.start_with_chat(slot, PLAIN));
    assert_eq!(states(&mut net, "dns", 100), NONE);

    net.start_with_chat(2, PLAIN);
    assert!(net.messages(60).iter().any(|it| it == CLOSED));
}

#[test]
fn alert_ends_when_the_handler_no_longer_publishes_the_application() {
    let mut net = with_dns_alert();
    for slot in 0..3 {
        assert_eq!(states(&mut net, "dns", 30), NONE);
        reload(&mut net, slot, |slot, settings| {
            ZONE(slot, settings);
            settings.handlers[2].apps = vec![Pattern::new("shop")];
        });
    }
    assert_eq!(net.messages(30), ["Update: the handler extra no longer publishes www, so this incident is closed."]);
}

#[test]
fn another_failing_handler_keeps_the_alert_open() {
    let mut net = with_dns_alert();
    net.handlers.failing.insert("dns".parse().unwrap());
    assert_eq!(states(&mut net, "dns", 350), ["update"]);

    (0..3).for_each(|slot| reload(&mut net, slot, PLAIN));
    assert_eq!(
        net.messages(30),
        ["Update: the handler extra is no longer configured. Still open: updates fail for www."]
    );
    net.handlers.failing.clear();
    assert_eq!(states(&mut net, "dns", 100), ["resolved"]);
}

#[test]
fn alert_of_a_removed_application_ends() {
    for apply in [reload, restart] {
        let mut net = Net::with_chat(1, SHOP);
        net.checks.failing.insert((2, "shop".parse().unwrap()));
        assert_eq!(states(&mut net, "server/web3", 40), ["open"]);

        apply(&mut net, 2, SHOP);
        assert_eq!(net.messages(40), NONE);
        apply(&mut net, 2, PLAIN);
        assert_eq!(net.messages(40), ["Update: shop is no longer configured on web3, so this incident is closed."]);
    }
}

#[test]
fn alert_of_a_removed_file_ends() {
    for apply in [reload, restart] {
        let mut net = with_failing(|slot, settings| {
            ZONE(slot, settings);
            settings.handlers[2].files = vec!["backends".parse().unwrap()];
            settings.handlers[2].run_on = RunOn::Every;
            settings.handlers.truncate(if slot == 2 { 3 } else { 2 });
        });
        assert_eq!(states(&mut net, "local", 40), ["open"]);

        apply(&mut net, 2, PLAIN);
        assert_eq!(states(&mut net, "local", 40), ["resolved"]);
    }
}

#[test]
fn removed_webhook_is_no_failing_publisher() {
    let mut net = with_failing(|_, settings| {
        let (name, source) = ("extra".parse().unwrap(), Source::Builtin("webhook".into()));
        settings.handlers.push(Handler { name, source, ..chat() });
    });
    net.run(40_000);

    let leader = net.leader();
    for offset in 0..3 {
        reload(&mut net, (leader + offset) % 3, PLAIN);
        assert_eq!(net.messages(20), NONE);
    }
}

#[test]
fn stored_list_is_readable_with_and_without_its_names() {
    let stored = with_dns_alert().disk(0).notified[0].clone();
    let json = serde_json::to_string(&stored).unwrap();
    assert!(json.contains("extra"), "{json}");
    assert_eq!(serde_json::from_str::<StoredNotified>(&json).unwrap(), stored);

    // This is the type that 0.8.0 reads and writes.
    let earlier = serde_json::to_string(&serde_json::from_str::<Notified>(&json).unwrap()).unwrap();
    assert_eq!(serde_json::from_str::<StoredNotified>(&earlier).unwrap().list, stored.list);
}
