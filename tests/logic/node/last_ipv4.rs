//! A failure never deletes the A record: the last IPv4 addresses stay until another server has some.

use std::net::IpAddr;

use picored_sim::published;

use crate::net::{Net, www};
use crate::survivor::said;
use crate::turns::site;

fn v4(machine: usize) -> IpAddr {
    published(machine, 0)[0]
}

/// Three servers with IPv6. The first `with_ipv4` have IPv4 too.
fn servers(with_ipv4: usize) -> Net {
    let mut net = site(1, |_| {});
    net.settle_with(3, |machine, settings| {
        settings.apps[0].publish = published(machine, 0)[usize::from(machine >= with_ipv4)..].to_vec();
    });
    net
}

fn a_record(net: &Net) -> Vec<IpAddr> {
    net.addresses(&www()).into_iter().filter(IpAddr::is_ipv4).collect()
}

#[test]
fn failed_server_keeps_its_ipv4_address_and_loses_its_ipv6_address() {
    let failures: [fn(&mut Net); 2] = [|net| net.set_apps(0, false), |net| net.kill(0)];
    for fail in failures {
        let mut net = servers(1);
        fail(&mut net);
        net.run(120_000);

        assert_eq!((a_record(&net), net.addresses(&www()).len()), (vec![v4(0)], 3));
        assert_eq!(said(&net, "no other server has IPv4"), 1, "{:#?}", net.chat());
        assert!((1..3).all(|machine| net.node(machine).status().holds[0].reason == "last-ipv4"));
        assert_eq!(net.violations(), []);
    }
}

#[test]
fn address_stays_through_a_change_of_leader_and_is_whole_after_the_recovery() {
    let mut net = servers(1);
    net.set_apps(0, false);
    net.run(60_000);

    for machine in 1..3 {
        net.kill(machine);
        net.run(60_000);
        net.start_with(machine, |settings| settings.apps[0].publish = vec![published(machine, 0)[1]]);
        net.run(60_000);
        assert_eq!((a_record(&net), net.addresses(&www()).len()), (vec![v4(0)], 3));
    }

    net.set_apps(0, true);
    net.run(30_000);
    assert_eq!((net.addresses(&www()).len(), net.violations()), (4, &[][..]));
}

#[test]
fn one_of_two_failed_servers_keeps_the_record_until_the_other_recovers() {
    let mut net = servers(2);
    for _ in 0..3 {
        net.set_apps(0, false);
        net.run(40_000);
        assert_eq!(a_record(&net), [v4(1)]);
        net.set_apps(1, false);
        net.run(40_000);
        assert_eq!(a_record(&net), [v4(1)]);

        // It does not wait for the gate `flap`.
        net.set_apps(0, true);
        net.run(25_000);
        assert_eq!(a_record(&net), [v4(0)]);
        net.set_apps(1, true);
        net.run_until("both are in", 900_000, |net| a_record(net).len() == 2);
    }
}

#[test]
fn operator_can_take_the_last_ipv4_address_out() {
    let orders: [fn(&mut Net); 3] = [
        |net| drop(net.maintain(0, true, None).unwrap()),
        |net| net.leave(0),
        |net| {
            net.kill(0);
            net.run(60_000);
            net.forget(1, 0).unwrap();
        },
    ];
    for order in orders {
        let mut net = servers(1);
        order(&mut net);
        net.run(60_000);
        assert_eq!((a_record(&net), net.addresses(&www()).len()), (Vec::new(), 2));
    }
}
