//! Maintenance that is ordered for another node: whole nodes on a virtual network.

use std::time::Duration;

use picored_core::node::{Maintenance, RemoteMaintenanceError};
use picored_core::protocol::message::MaintenanceOrder;
use picored_core::types::status::MaintenanceStatus;
use picored_sim::Conditions;

use crate::net::{Net, names, node_name, seeds_with_variants, www};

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
    net.node_mut(from).order_maintenance(now, &node_name(to), order)?;
    net.flush(from);
    net.run_until("the order is over", 10_000, |net| !net.remote_maintenance.is_empty());
    net.remote_maintenance.remove(0)
}

fn shown(net: &Net, slot: usize, of: usize) -> Option<MaintenanceStatus> {
    net.node(slot).status().members.remove(of).apps.remove(0).maintenance
}

#[test]
fn an_order_survives_loss_and_is_ended_from_a_third_node() {
    for seed in seeds_with_variants(2, 2) {
        let mut net = Net::settled(seed, 3);
        net.network.conditions = Conditions { loss: 0.2, duplicate: f64::from(seed % 2 == 0), ..Conditions::default() };
        let done = order(&mut net, 0, 2, on()).unwrap();
        assert_eq!((&done.apps[0].0, &done.apps[0].1.note), (&www(), &on().note));
        let expected =
            MaintenanceStatus { until: done.apps[0].1.until.map(|it| it.rfc3339()), note: Some(NOTE.into()) };
        assert_eq!(shown(&net, 0, 2).as_ref(), Some(&expected), "it is shown as soon as the command ends");
        net.run(10_000);
        assert_eq!((shown(&net, 1, 2), net.record()), (Some(expected), names([0, 1])));
        assert_eq!(order(&mut net, 1, 2, MaintenanceOrder::default()).unwrap().apps, []);
        net.run(10_000);
        assert_eq!((shown(&net, 0, 2), net.record()), (None, names(0..3)));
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
    assert_eq!((shown(&net, 0, 2).unwrap().note.as_deref(), net.record()), (Some(NOTE), names([0, 1])));
    net.run(35_000);
    assert_eq!(net.record(), names(0..3));
}

#[test]
fn a_late_copy_does_not_undo_a_later_order() {
    let mut net = Net::settled(1, 3);
    let (now, node) = (net.now(), net.node_mut(2));
    for (id, order) in [(1, on()), (2, MaintenanceOrder::default()), (1, on())] {
        assert!(node.take_maintenance_request(now, id, &order));
    }
    assert!(!node.has_maintenance());
}

#[test]
fn the_last_healthy_server_is_reported_as_kept() {
    let mut net = Net::settled(1, 3);
    (0..2).for_each(|slot| net.set_apps(slot, false));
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
