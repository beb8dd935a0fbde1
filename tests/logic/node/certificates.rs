//! A certificate that expires soon is one incident with one all-clear, and every node's status lists it.

use std::time::Duration;

use picored_core::config::{Check, CheckTls, HttpCheck, Trust};
use picored_core::node::Input;
use picored_core::types::certificate::Certificate;

use crate::incidents::Change;
use crate::net::{Net, names, seeds, www};

const HTTPS: Change = |_, settings| {
    let mut check = HttpCheck::get("https://www.example.org/".parse().unwrap());
    check.tls = Some(CheckTls { server_name: check.url.host().unwrap().to_owned(), trust: Trust::Platform });
    settings.apps[0].check = Check::Http(check);
};
const NOTHING: [&str; 0] = [];

fn expiring_in(net: &Net, seconds: u64) -> Certificate {
    Certificate::Expiring { host: "www.example.org".into(), until: net.now().wall.after(Duration::from_secs(seconds)) }
}

fn see(net: &mut Net, slot: usize, certificate: &Certificate) {
    net.tell(slot, Input::Certificate(www(), certificate.clone()));
}

/// The servers whose certificates expire soon, as `slot` sees it.
fn listed(net: &Net, slot: usize) -> Vec<String> {
    net.node(slot).status().certificates.into_iter().map(|it| it.node).collect()
}

/// A site whose servers in `slots` have just been reported.
fn reported(seed: u64, slots: &[usize], seconds: u64) -> (Net, String) {
    let mut net = Net::with_chat(seed, HTTPS);
    (0..3).for_each(|slot| see(&mut net, slot, &Certificate::Fine));
    let expiring = expiring_in(&net, seconds);
    for slot in slots {
        see(&mut net, *slot, &expiring);
        net.run(2000);
    }
    let [message] = <[String; 1]>::try_from(net.messages(30)).unwrap();
    (net, message)
}

#[test]
fn servers_share_one_notice_and_one_all_clear() {
    for seed in seeds(5) {
        let (mut net, message) = reported(seed, &[1, 2], 86_400);
        let start =
            "A certificate expires soon for www on web2 and web3. The certificate of www.example.org on web2 is";
        assert!(message.starts_with(start), "{message}");
        assert_eq!(net.record(), names(0..3), "the servers stay in DNS");
        (0..3).for_each(|slot| assert_eq!(listed(&net, slot), names([1, 2])));
        for slot in [1, 2] {
            see(&mut net, slot, &Certificate::Fine);
            net.run(2000);
        }
        assert_eq!(net.messages(60), ["All clear: no certificate expires soon for www on web2 and web3."]);
        (0..3).for_each(|slot| assert_eq!(listed(&net, slot), NOTHING));
    }
}

#[test]
fn all_clear_waits_for_the_last_renewal() {
    let (mut net, _) = reported(1, &[1, 2], 86_400);
    see(&mut net, 1, &Certificate::Fine);
    let update = "Update: no certificate expires soon for www on web2. A renewal is still missing for www on web3.";
    assert_eq!(net.messages(60), [update]);
    see(&mut net, 2, &Certificate::Fine);
    assert_eq!(net.messages(60), ["All clear: no certificate expires soon for www on web3."]);
}

#[test]
fn restarts_neither_repeat_nor_end_the_incident() {
    for seed in seeds(3) {
        let (mut net, _) = reported(seed, &[2], 86_400);
        for slot in 0..3 {
            net.stop_for_restart(slot);
            net.start_with_chat(slot, HTTPS);
            assert_eq!(net.messages(60), NOTHING, "no check has seen a certificate since the restart of {slot}");
        }
        let expiring = expiring_in(&net, 86_000);
        see(&mut net, 2, &expiring);
        assert_eq!(net.messages(60), NOTHING);
        see(&mut net, 2, &Certificate::Fine);
        assert_eq!(net.messages(60), ["All clear: no certificate expires soon for www on web3."]);
    }
}

#[test]
fn expiry_is_no_all_clear() {
    let (mut net, _) = reported(1, &[2], 60);
    see(&mut net, 2, &Certificate::Unchecked);
    assert_eq!(listed(&net, 2), names([2]), "a check without a response changes nothing");
    assert_eq!(net.messages(120), NOTHING);
    assert_eq!(listed(&net, 0), names([2]), "a check that skips verification goes on passing");

    net.set_apps(2, false);
    net.run(30_000);
    assert_eq!(listed(&net, 0), NOTHING, "from now on the failed check reports it");
}

#[test]
fn certificate_that_has_expired_under_a_passing_check_is_reported() {
    let (net, message) = reported(1, &[2], 0);
    assert!(message.starts_with("A certificate has expired for www on web3."), "{message}");
    assert_eq!(net.record(), names(0..3));
}

#[test]
fn check_without_tls_ends_the_incident() {
    let (mut net, _) = reported(1, &[2], 86_400);
    let mut config = net.running_config(2);
    config.apps = net.settings(2).apps;
    net.with_node(2, |node, now| node.reconfigure(now, config)).unwrap();
    assert_eq!(net.messages(60), ["All clear: no certificate expires soon for www on web3."]);
}

#[test]
fn removal_of_the_application_ends_the_incident() {
    let (mut net, _) = reported(1, &[2], 86_400);
    let mut config = net.running_config(2);
    config.apps.clear();
    net.with_node(2, |node, now| node.reconfigure(now, config)).unwrap();
    assert_eq!(net.messages(60), ["Update: www is no longer configured on web3, so this incident is closed."]);
}

#[test]
fn unchanged_certificate_causes_no_gossip() {
    let sent = |repeats: bool| {
        let mut net = Net::with_chat(1, HTTPS);
        see(&mut net, 0, &Certificate::Fine);
        for _ in 0..60 {
            if repeats {
                see(&mut net, 0, &Certificate::Fine);
            }
            net.run(1000);
        }
        net.network.packets().bytes
    };
    assert_eq!(sent(true), sent(false));
}
