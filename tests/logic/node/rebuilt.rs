//! Servers that return under another name or with other addresses.

use crate::net::{Net, address, seeds, www};

#[test]
fn renamed_servers_are_not_counted_twice() {
    let mut net = Net::settled(1, 3);
    let have_quorum = |net: &Net, slots: &[usize]| slots.iter().all(|slot| net.node(*slot).has_quorum(net.now().at));
    for _ in 0..2 {
        for slot in 0..3 {
            net.kill(slot);
            let mut settings = net.settings(slot);
            settings.name = format!("new{slot}").parse().unwrap();
            net.start_as(slot, settings);
            net.run(60_000);
        }
        assert!(have_quorum(&net, &[0, 1, 2]));
    }
    net.kill(2);
    net.run(60_000);
    assert!(have_quorum(&net, &[0, 1]), "nor do their old names count when they die");
}

#[test]
fn a_renamed_server_is_removed_when_it_stops() {
    for seed in seeds(2) {
        let mut net = Net::settled(seed, 2);
        net.kill(1);
        let mut settings = net.settings(1);
        settings.name = "new".parse().unwrap();
        net.start_as(1, settings);
        net.run(60_000);
        assert_eq!(net.record(), ["new", "web1"]);
        net.leave(1);
        net.run_until("it has ended", 10_000, |net| net.has_left(1));
        net.run(20_000);
        assert_eq!(net.record(), ["web1"], "its old name does not count either");
    }
}

#[test]
fn the_old_address_of_a_rebuilt_server_is_known() {
    for seed in seeds(3) {
        let mut net = Net::settled(seed, 2);
        let old = net.settings(0).apps[0].publish[0];
        net.kill(0);
        net.run(60_000);
        let mut settings = net.settings(0);
        (settings.advertise, settings.apps[0].publish) = (address(20), vec!["192.0.2.99".parse().unwrap()]);
        let disk = net.disk_mut(0);
        (disk.remembered, disk.receipts, disk.claimed) = Default::default();
        net.start_as(0, settings);
        net.run(300_000);
        assert!(net.node(0).claimed(&www()).contains(&old), "a run on the new server removes it");
    }
}
