//! A service whose check has a port of its own, so that ports 80 and 443 are only a guess.

use picored_core::types::status::ProblemKind::UnreachableAddress;
use picored_sim::Firewall;

use super::closed_port::alerts;
use super::{assert_never_warned, http, run};
use crate::net::{Net, names};
use crate::survivor::said;
use crate::turns::site;

fn service() -> Net {
    site(1, |template| {
        template.apps[0].check = http("http://127.0.0.1:9000/health");
        template.apps[0].port = None;
    })
}

#[test]
fn port_that_is_open_for_a_renewal_raises_no_alarm() {
    for count in [2, 3] {
        for open_for in [8000, 50_000] {
            let mut net = service();
            net.checks.broken.extend((0..count).map(super::v4));
            let mut net = run(net, count, 200);

            net.set_firewall(1, Firewall::Open);
            (0..count).for_each(|machine| net.node_mut(machine).repeat_visits());
            net.run(open_for);
            net.set_firewall(1, Firewall::BansPeers);
            net.run(600_000);

            assert_eq!((net.record(), alerts(&net)), (names(0..count), Vec::new()), "{count} servers, {open_for} ms");
            assert_never_warned(&net);
        }
    }
}

#[test]
fn port_that_has_stayed_open_removes_its_server_and_the_alert_names_the_key() {
    let mut net = run(service(), 3, 100);
    net.set_firewall(2, Firewall::Closed);
    net.run(180_000);

    assert_eq!(net.record(), names([0, 1]));
    assert!(said(&net, "If visitors use another port, set `port`") > 0, "{:#?}", net.chat());
    assert!(super::found(&net, 0, &UnreachableAddress).is_some());
}
