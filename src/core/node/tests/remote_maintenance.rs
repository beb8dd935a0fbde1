//! Maintenance that is ordered for another node: whole nodes on a virtual network.

use std::time::Duration;

use super::net::{Net, names, node_name, seeds, www};
use crate::node::{Maintenance, RemoteMaintenanceError};
use crate::protocol::message::MaintenanceOrder;
use crate::types::status::MaintenanceStatus;

const NOTE: &str = "new disk <b>";
const HOUR: Duration = Duration::from_secs(3600);

fn on() -> MaintenanceOrder {
    MaintenanceOrder { app: None, on: true, limit: Some(HOUR), note: NOTE.parse().ok() }
}

fn order(
    net: &mut Net,
    from: usize,
    to: usize,
    order: MaintenanceOrder,
) -> Result<Maintenance, RemoteMaintenanceError> {
    let now = net.now();
    net.slots[from].node.as_mut().unwrap().order_maintenance(now, &node_name(to), order)?;
    net.drain(from);
    net.run_until("the order is over", 10_000, |net| !net.ordered.is_empty());
    net.ordered.remove(0)
}

fn shown(net: &Net, slot: usize, of: usize) -> Option<MaintenanceStatus> {
    net.node(slot).status().members.remove(of).apps.remove(0).maintenance
}

#[test]
fn an_order_survives_loss_and_is_ended_from_a_third_node() {
    for seed in seeds(5) {
        let mut net = Net::settled(seed, 3);
        (net.loss, net.is_doubling) = (0.2, seed % 2 == 0);
        let done = order(&mut net, 0, 2, on()).unwrap();
        assert_eq!((&done.apps[0].0, &done.apps[0].1.note), (&www(), &on().note));
        let expected =
            MaintenanceStatus { until: done.apps[0].1.until.map(|it| it.rfc3339()), note: Some(NOTE.into()) };
        assert_eq!(shown(&net, 0, 2).as_ref(), Some(&expected), "it is shown as soon as the command ends");
        net.run(10_000);
        assert_eq!((shown(&net, 1, 2), net.record.clone()), (Some(expected), names([0, 1])));
        assert_eq!(order(&mut net, 1, 2, MaintenanceOrder::default()).unwrap().apps, []);
        net.run(10_000);
        assert_eq!((shown(&net, 0, 2), net.record.clone()), (None, names(0..3)));
    }
}

#[test]
fn an_order_outlives_restarts_of_both_nodes_and_ends_in_time() {
    let mut net = Net::settled(1, 3);
    order(&mut net, 0, 2, MaintenanceOrder { limit: Some(Duration::from_secs(90)), ..on() }).unwrap();
    for slot in [0, 2] {
        net.kill(slot);
        net.start(slot);
        net.run(30_000);
    }
    assert_eq!((shown(&net, 0, 2).unwrap().note.as_deref(), net.record.clone()), (Some(NOTE), names([0, 1])));
    net.run(35_000);
    assert_eq!(net.record, names(0..3));
}

#[test]
fn a_late_copy_does_not_undo_a_later_order() {
    let mut net = Net::settled(1, 3);
    let (now, node) = (net.now(), net.slots[2].node.as_mut().unwrap());
    for (id, order) in [(1, on()), (2, MaintenanceOrder::default()), (1, on())] {
        assert!(node.local(now, |it, known| it.on_maintenance_request(known, now, id, &order)));
    }
    assert!(node.known.settings.maintained.is_empty());
}

#[test]
fn the_last_healthy_server_is_reported_as_kept() {
    let mut net = Net::settled(1, 3);
    (0..2).for_each(|slot| net.set_app(slot, false));
    net.run(30_000);
    assert_eq!(order(&mut net, 0, 2, on()).unwrap().kept, [www()]);
}

#[test]
fn an_order_that_cannot_be_delivered_is_an_error() {
    use RemoteMaintenanceError::{Absent, NoSuchApp, Unconfirmed, Unknown};
    let mut net = Net::settled(1, 3);
    assert_eq!(order(&mut net, 0, 7, on()), Err(Unknown(node_name(7))));
    let shop = MaintenanceOrder { app: "shop".parse().ok(), ..on() };
    assert_eq!(order(&mut net, 0, 2, shop), Err(NoSuchApp(node_name(2), "shop".parse().unwrap())));
    net.kill(2);
    assert_eq!(order(&mut net, 0, 2, on()), Err(Unconfirmed(node_name(2))));
    net.run(10_000);
    assert_eq!(order(&mut net, 0, 2, on()), Err(Absent(node_name(2))));
}
