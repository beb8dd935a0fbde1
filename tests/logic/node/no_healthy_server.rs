//! Servers that fail together share one message, which begins with the news that none is healthy.

use std::ops::Range;

use picored_core::config::{App, Handler, Pattern};

use crate::incidents::Change;
use crate::net::{Net, seeds};

const UNCHANGED: Change = |_, _| {};
const ALL_FAIL: &str = "www is healthy on no server: the check failed on web1, web2 and web3 (timed out). www.example.org has \
                        web1, web2 and web3. Look at what these servers have in common, such as a database.";

fn set_all(net: &mut Net, answer: bool) {
    (0..net.len()).for_each(|machine| net.set_apps(machine, answer));
}

#[test]
fn stopped_database_is_one_page_and_one_all_clear() {
    for seed in seeds(4) {
        let mut net = Net::with_chat(seed, UNCHANGED);
        set_all(&mut net, false);
        net.run(900_000);
        assert!(net.handlers.chat[0].pages());
        assert_eq!(net.messages(0), [ALL_FAIL]);

        set_all(&mut net, true);
        let all_clear = "All clear: www is up on web1, web2 and web3. www.example.org has web1, web2 and web3. It was down for \
                         TIME: the check failed (timed out).";
        assert_eq!(net.messages(30), [all_clear]);
        assert_eq!(net.messages(600), [""; 0]);
        net.assert_no_mistakes();
    }
}

#[test]
fn backends_add_one_message() {
    let mut net = Net::with_chat(1, |_, settings| {
        settings.handlers[0].apps = vec![Pattern::new("www")];
        settings.apps.push(App { name: "backend".parse().unwrap(), ..settings.apps[0].clone() });
    });
    set_all(&mut net, false);

    let mut messages = net.messages(120);
    messages.sort();
    assert!(
        matches!(&messages[..], [backend, www] if backend.starts_with("backend is healthy on no server") && www == ALL_FAIL),
        "{messages:?}"
    );
}

#[test]
fn server_that_does_not_recover_with_the_others_gets_its_own_page() {
    let mut net = Net::with_chat(1, UNCHANGED);
    set_all(&mut net, false);
    assert_eq!(net.messages(60), [ALL_FAIL]);

    (0..2).for_each(|machine| net.set_apps(machine, true));
    net.run(400_000);
    assert!(net.handlers.chat[0].text.starts_with("Update: www is up on web1 and web2, but still down on web3."));
    assert!(net.handlers.chat.iter().any(|it| it.incident == "server/web3" && it.pages()), "{:?}", net.handlers.chat);
    net.assert_no_mistakes();
}

#[test]
fn last_healthy_server_is_reported_with_the_site_first() {
    let mut net = Net::with_chat(1, UNCHANGED);
    net.kill(2);
    net.maintain(1, true, None).unwrap();
    assert!(net.messages(60).iter().all(|it| it.starts_with("www is down on")));

    net.set_apps(0, false);
    let messages = net.messages(30);
    assert!(
        messages.iter().any(|it| it.starts_with("www is healthy on no server. www is down on web1")),
        "{messages:?}"
    );
}

#[test]
fn one_healthy_server_or_planned_work_on_all_is_no_such_alert() {
    let mut net = Net::with_chat(1, UNCHANGED);
    (1..3).for_each(|machine| net.set_apps(machine, false));
    net.run(200_000);
    (0..3).for_each(|machine| drop(net.maintain(machine, true, None).unwrap()));
    set_all(&mut net, false);

    let messages = net.messages(200);
    assert!(messages.iter().all(|it| !it.contains("healthy on no server")), "{messages:?}");
}

#[test]
fn site_that_still_works_on_a_stopped_or_maintained_server_is_no_such_alert() {
    for is_stop in [true, false] {
        let mut net = Net::with_chat(1, UNCHANGED);
        (1..3).for_each(|machine| net.set_apps(machine, false));
        net.messages(200);
        if is_stop {
            net.end_daemon_only(0, false);
        } else {
            net.maintain(0, true, None).unwrap();
        }

        let messages = net.messages(200);
        assert!(messages.iter().any(|it| it.contains("web1 is still in DNS")), "{messages:?}");
        assert!(messages.iter().all(|it| !it.contains("healthy on no server")), "{messages:?}");
    }
}

#[test]
fn working_server_in_maintenance_is_named_as_the_way_out() {
    let mut net = Net::with_chat(1, UNCHANGED);
    net.maintain(0, true, None).unwrap();
    net.messages(60);
    (1..3).for_each(|machine| net.set_apps(machine, false));

    let messages = net.messages(60);
    assert!(
        matches!(&messages[..], [it] if it.contains("web1 is in maintenance, and its check passes")),
        "{messages:?}"
    );
}

/// Adds a second site to running servers by a reload. Its check fails on the `failing` ones.
fn with_shop(count: usize, failing: Range<usize>) -> Net {
    let mut net = if count == 1 { Net::for_one_server() } else { Net::new(1) };
    for machine in 0..count {
        net.start_with_chat(machine, |_, settings| settings.handlers[0].apps = vec![Pattern::new("www")]);
    }
    net.run(50_000);

    net.checks.failing.extend(failing.map(|machine| (machine, "shop".parse().unwrap())));
    for machine in 0..count {
        let mut config = net.running_config(machine);
        config.apps.push(App { name: "shop".parse().unwrap(), ..config.apps[0].clone() });
        let mut dns = Handler {
            name: "dns-shop".parse().unwrap(),
            apps: vec![Pattern::new("shop")],
            ..config.handlers[0].clone()
        };
        dns.config.insert("record".into(), "shop.example.org".into());
        config.handlers.push(dns);
        net.reconfigure(machine, config).unwrap();
    }
    net
}

#[test]
fn name_whose_check_has_never_passed_gets_the_way_out() {
    for count in [1, 3] {
        let mut net = with_shop(count, 0..count);
        let way_out = "picored writes nothing to shop.example.org until the check passes on one server. If the check needs a \
                       certificate, and the certificate needs the record, first add one server's address to the record by hand.";
        let messages = net.messages(120);
        assert!(matches!(&messages[..], [it] if it.ends_with(way_out) && !it.contains("DNS")), "{messages:?}");

        net.checks.failing.clear();
        let messages = net.messages(60);
        assert!(
            matches!(&messages[..], [it] if it.starts_with("All clear") && it.contains("shop.example.org has web1")),
            "{messages:?}"
        );
    }
}

#[test]
fn name_that_works_on_another_server_gets_no_such_advice() {
    let messages = with_shop(3, 2..3).messages(120);
    assert!(
        matches!(&messages[..], [it] if it.ends_with("web3 is out of DNS: shop.example.org has web1 and web2.")),
        "{messages:?}"
    );
}
