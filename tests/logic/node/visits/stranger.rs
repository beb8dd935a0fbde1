//! Which answers at a missing server's address let the other one of two servers add it to DNS.

use std::time::Duration;

use picored_core::types::visit::Reply;

use super::{dual_stack, v4, v6};
use crate::net::{Net, names, www};
use crate::survivor::{assert_no_writes, equal};

/// Lets web2 leave DNS. Afterwards its address answers with a page of this digest.
fn replace_second(net: &mut Net, is_stopped: bool, digest: Option<u64>) {
    if is_stopped {
        net.stop(1);
    } else {
        net.power_off(1);
    }
    net.run(30_000);

    net.visits.replies.insert(v4(1), Reply::Status(200));
    net.visits.digests.insert(v4(1), digest);
}

fn record_while_first_fails(net: &mut Net) -> Vec<String> {
    net.run(30_000);
    net.set_apps(0, false);
    net.run(40_000);
    net.record()
}

#[test]
fn missing_server_is_added_only_with_a_page_that_a_healthy_server_has_shown() {
    for (healthy, later, expected) in [
        ([Some(1), Some(2)], Some(1), 1),
        ([Some(1), Some(2)], Some(2), 1),
        ([Some(1), Some(2)], Some(3), 0),
        ([Some(1), Some(1)], None, 0),
        ([None, None], None, 0),
    ] {
        for is_stopped in [false, true] {
            let mut net = equal(2);
            net.visits.digests = [(v4(0), healthy[0]), (v4(1), healthy[1])].into();
            net.node_mut(0).repeat_visits();
            net.run(10_000);

            replace_second(&mut net, is_stopped, later);
            assert_eq!(record_while_first_fails(&mut net), names([expected]), "{healthy:?} {later:?} {is_stopped}");
        }
    }
}

#[test]
fn missing_server_is_added_as_soon_as_its_page_is_the_sites_again() {
    let mut net = equal(2);
    replace_second(&mut net, false, None);
    assert_eq!(record_while_first_fails(&mut net), names([0]));
    assert!(net.node(0).status().problems.iter().any(|it| it.text.ends_with("may be www or a stranger's")));

    net.visits.digests.clear();
    net.run_until("it is added", 10_000, |net| net.record().contains(&"web2".into()));
    net.run_until("the failing one leaves", 30_000, |net| net.record() == names([1]));
}

#[test]
fn changed_page_still_keeps_a_server() {
    let mut net = equal(2);
    net.cut([(0, 1)]);
    net.visits.digests = [(v4(0), Some(1)), (v4(1), None)].into();
    net.run(60_000);
    assert_no_writes(&net);
    assert_eq!(net.node(0).decided(&www()).len(), 2);
    assert_eq!(record_while_first_fails(&mut net), names([1]));
}

#[test]
fn sites_page_over_ipv6_does_not_add_a_strangers_ipv4_address() {
    let mut net = Net::new(1);
    net.configure(dual_stack);
    net.set_witness(true);
    net.settle(2);

    replace_second(&mut net, false, Some(7));
    net.visits.replies.insert(v6(1), Reply::Status(200));
    assert_eq!(record_while_first_fails(&mut net), names([0]));
}

#[test]
fn server_that_has_been_silent_for_72_hours_is_not_added_even_after_a_restart() {
    for (hours, restarts, expected) in [(71, false, 1), (72, false, 0), (72, true, 0)] {
        for is_stopped in [false, true] {
            let mut net = equal(1);
            replace_second(&mut net, is_stopped, None);
            net.visits.digests.clear();

            // A paused node costs no simulation time.
            net.pause_for(0, Duration::from_secs(hours * 3600));
            net.run(hours * 3_600_000 + 1000);
            if restarts {
                net.start(0);
            }
            assert_eq!(record_while_first_fails(&mut net), names([expected]), "{hours} {restarts} {is_stopped}");
        }
    }
}
