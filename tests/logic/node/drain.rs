//! A stopping node leaves the DNS record first, and stays while clients may still use its addresses.

use std::time::Duration;

use picored_core::config::{Drain, Handler};
use picored_core::node::Notice;
use picored_core::types::event::{EventKind, RunEnd};
use picored_core::types::name::AppName;
use picored_sim::What;

use crate::net::{Net, node_name, seeds};

const RULES: Drain = Drain { timeout: Duration::from_secs(30), wait: Some(Duration::from_secs(20)) };

impl Net {
    /// Starts to drain `slot`, and returns its applications that stay published.
    fn begin_drain(&mut self, slot: usize) -> Vec<AppName> {
        let now = self.now();
        let kept = self.node_mut(slot).drain(now, RULES);
        self.flush(slot);
        kept
    }
}

#[test]
fn a_draining_node_stays_until_clients_forget_the_dns_record() {
    for seed in seeds(3) {
        // The runner of the scope, and another node.
        for step in [0, 1] {
            let mut net = Net::settled(seed, 4);
            let slot = (net.writer().unwrap() + step) % 4;
            let name = node_name(slot).to_string();
            assert_eq!(net.begin_drain(slot), []);
            assert_eq!(net.node(slot).status().state, "draining");
            net.run_until("it is out", 5000, |net| !net.record().contains(&name));
            net.run(19_000);
            assert!(!net.has_left(slot), "clients may still remember the DNS record");
            net.run_until("it leaves", 8000, |net| net.has_left(slot));
            net.run(30_000);
            let is_down =
                |what: &What| matches!(what, What::Notice(Notice::Event(event)) if event.kind == EventKind::MemberDown);
            assert!(!net.lines().any(|line| is_down(&line.what)), "a leave is no failure");
            assert_eq!(net.record().len(), 3);
        }
    }
}

#[test]
fn a_late_receipt_still_delays_a_draining_node() {
    for seed in seeds(3) {
        let mut net = Net::new(seed);
        (0..3).for_each(|slot| net.start(slot));
        net.run_until("all are published", 60_000, |net| net.record().len() == 3);
        let slot = (net.writer().unwrap() + 1) % 3;
        net.begin_drain(slot);
        net.run_ends.extend((0..3).map(|slot| (slot, RunEnd::Retry("unreachable".into()))));
        net.run(25_000);
        assert!(!net.has_left(slot));
    }
}

#[test]
fn a_draining_node_without_handlers_waits_for_the_runner() {
    for seed in seeds(2) {
        let mut net = Net::settled(seed, 3);
        let slot = (net.writer().unwrap() + 1) % 3;
        net.kill(slot);
        let mut settings = net.settings(slot);
        settings.handlers.clear();
        net.start_as(slot, settings);
        net.run(30_000);
        net.begin_drain(slot);
        net.run(19_000);
        assert!(!net.has_left(slot) && !net.record().contains(&node_name(slot).to_string()));
        net.run_until("it leaves", 8000, |net| net.has_left(slot));
    }
}

#[test]
fn a_draining_node_leaves_when_its_time_is_up() {
    for seed in seeds(3) {
        let mut net = Net::settled(seed, 3);
        let slot = net.writer().unwrap();
        // No node can reach the provider.
        net.run_ends.extend((0..3).map(|slot| (slot, RunEnd::Retry("unreachable".into()))));
        net.begin_drain(slot);
        net.run(49_000);
        assert!(!net.has_left(slot));
        net.run_until("it leaves", 6000, |net| net.has_left(slot));
        let told = |what: &What| matches!(what, What::Notice(Notice::Drained { is_out: false, .. }));
        assert!(net.lines().any(|line| line.machine == Some(slot) && told(&line.what)));
    }
}

#[test]
fn a_receipt_from_before_failed_runs_does_not_end_a_drain() {
    for seed in seeds(2) {
        let mut net = Net::new(seed);
        net.settle_with(3, |_, settings| {
            settings.handlers[0].config = [("record".into(), "www.example.org".into())].into();
        });
        net.set_apps(2, false);
        net.run(30_000);
        // These runs publish the node under all names but one.
        net.run_ends.extend((0..3).map(|slot| (slot, RunEnd::Permanent("one name is refused".into()))));
        net.set_apps(2, true);
        net.run(30_000);
        net.begin_drain(2);
        net.run_until("it leaves", 60_000, |net| net.has_left(2));
        let is_unconfirmed = |what: &What| matches!(what, What::Notice(Notice::Drained { is_out: false, .. }));
        assert!(net.lines().any(|line| is_unconfirmed(&line.what)));
    }
}

/// Types `picored leave` on the second server, and waits until it is out of DNS.
fn typed_leave(seed: u64, size: usize) -> Net {
    let mut net = Net::settled(seed, size);
    net.with_node(1, |node, now| {
        node.retire(now);
        node.drain_unless_needed(now, Drain { wait: Some(Duration::from_secs(60)), ..RULES });
    });
    net.run_until("it is out", 5000, |net| !net.record().contains(&node_name(1).to_string()));
    net
}

#[test]
fn typed_leave_is_cancelled_when_the_other_servers_fail() {
    for seed in seeds(3) {
        let mut net = typed_leave(seed, 2);
        net.set_apps(0, false);
        net.run(120_000);
        assert!(!net.has_left(1));
        assert_eq!(Vec::from_iter(net.record()), [node_name(1).to_string()]);

        net.set_apps(0, true);
        net.leave(1);
        net.run(20_000);
        net.start(1);
        net.run_until("its next start is not in maintenance", 180_000, |net| net.record().len() == 2);
    }
}

#[test]
fn leave_goes_on_while_another_server_works_or_the_machine_shuts_down() {
    let mut net = typed_leave(1, 3);
    net.set_apps(0, false);
    net.run_until("it leaves", 120_000, |net| net.has_left(1));

    let mut net = typed_leave(1, 2);
    net.with_node(1, |node, now| node.drain_and_stop(now, RULES));
    net.set_apps(0, false);
    net.run_until("it leaves", 120_000, |net| net.has_left(1));
}

#[test]
fn draining_the_last_node_reports_that_it_stays_published() {
    let mut net = Net::settled(1, 2);
    net.set_apps(1, false);
    net.run(30_000);
    let kept = net.begin_drain(0);
    assert_eq!(kept, [AppName::new("www").unwrap()]);
}

#[test]
fn drain_after_a_change_of_runner_waits_until_a_late_write_is_undone() {
    for seed in seeds(3) {
        let mut net = Net::settled(seed, 5);
        let first = net.writer().unwrap();
        let slot = (first + 1) % 5;
        net.run_ends.insert(first, RunEnd::Retry("timed out".into()));
        net.begin_drain(slot);
        net.run_until("it is out", 5000, |net| !net.record().contains(&node_name(slot).to_string()));
        net.run(14_000);
        net.overwrite_record(&AppName::new("www").unwrap(), 0..5);
        net.run_until("it is out again", 5000, |net| net.record().len() == 4);
        net.run(19_000);
        assert!(!net.has_left(slot), "clients may still remember the late write");
        net.run_until("it leaves", 15_000, |net| net.has_left(slot));
    }
}

#[test]
fn removed_handler_delays_a_drain_only_until_its_last_write_has_arrived() {
    let mut net = Net::new(1);
    net.settle_with(3, |_, it| it.handlers.push(Handler { name: "extra".parse().unwrap(), ..it.handlers[0].clone() }));
    let slot = (net.writer().unwrap() + 1) % 3;
    net.set_apps(slot, false);
    net.run(30_000);
    net.handlers.failing.insert("extra".parse().unwrap());
    net.set_apps(slot, true);
    net.run_until("it is back", 200_000, |net| net.record().len() == 3);
    net.run(1000);

    for machine in 0..3 {
        let mut config = net.running_config(machine);
        config.handlers.pop();
        net.reconfigure(machine, config).unwrap();
    }
    net.begin_drain(slot);
    net.run(35_000);
    assert!(!net.has_left(slot), "the failed write may have added it late");
    net.run_until("it leaves", 15_000, |net| net.has_left(slot));
    assert!(net.notices().any(|(_, it)| matches!(it, Notice::Drained { is_out: true, .. })));
}

#[test]
fn stop_during_a_drain_does_not_wait_for_cached_answers() {
    let mut net = Net::settled(1, 3);
    let rules = Drain { wait: Some(Duration::from_secs(100)), timeout: Duration::from_secs(200) };
    net.with_node(2, |node, now| node.drain_and_stop(now, rules));
    net.stop(2);

    net.run_until("it ends", 10_000, |net| !net.is_running(2));
}
