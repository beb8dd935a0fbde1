//! Two servers stay a pair through a clean stop, a long silence and an earlier restart.

use picored_core::membership::FORGET_AFTER;
use picored_core::types::status::ProblemKind;
use picored_core::types::visit::Reply;
use picored_sim::published;

use crate::net::{Net, names};
use crate::survivor::{equal, said, with_backup};

/// Stops picored on the first machine. Its web server keeps running if `site_answers`.
fn stop_first(net: &mut Net, site_answers: bool) {
    if site_answers {
        net.visits.replies.insert(published(0, 0)[0], Reply::Status(200));
    }

    net.stop(0);
    net.run(20_000);
}

fn has_problem(net: &Net, kind: ProblemKind) -> bool {
    net.node(1).status().problems.iter().any(|it| it.kind == kind)
}

#[test]
fn a_failing_server_yields_to_one_that_has_rebooted_behind_a_broken_link() {
    for mut net in [equal(1), equal(2), with_backup(1), with_backup(2)] {
        stop_first(&mut net, false);
        net.cut([(0, 1)]);
        net.start(0);
        net.run(60_000);
        assert_eq!(said(&net, "web2 is being removed"), 0, "{:#?}", net.chat());

        net.set_apps(1, false);
        for _ in 0..35 {
            net.run(20_000);
            assert_eq!(net.record(), names([0]));
        }
    }
}

#[test]
fn a_stopped_server_that_writes_itself_back_stays_in_the_record_until_it_dies() {
    for (mut net, expected) in [(equal(2), names([0, 1])), (with_backup(2), names([0]))] {
        stop_first(&mut net, false);
        net.cut([(0, 1)]);

        // Without an answer from the other site, it takes that server for dead.
        net.visits.paths.insert((0, published(1, 0)[0]), Reply::Silent("timed out".into()));
        net.start(0);
        net.run_until("it writes itself back", 60_000, |net| net.record() == names([0]));
        net.visits.paths.clear();

        net.run(900_000);
        assert_eq!(net.record(), expected);
        assert_eq!(said(&net, "web2 cannot reach web1, but www is still up"), 1, "{:#?}", net.chat());
        assert_eq!(said(&net, "web1 is being removed"), 0, "{:#?}", net.chat());

        net.kill(0);
        net.run(20_000);
        assert_eq!(net.record(), names([1]));
    }
}

#[test]
fn a_stopped_server_whose_site_answers_is_published_only_while_the_other_one_fails() {
    for mut net in [equal(2), with_backup(2)] {
        stop_first(&mut net, true);
        net.run(400_000);
        assert_eq!(net.record(), names([1]));
        assert!(!has_problem(&net, ProblemKind::Split) && said(&net, "cannot reach") == 0);

        for (is_healthy, published) in [(false, 0), (true, 1)] {
            net.set_apps(1, is_healthy);
            net.run(30_000);
            assert_eq!(net.record(), names([published]));
        }
    }
}

#[test]
fn a_server_that_was_stopped_in_maintenance_is_never_published() {
    let mut net = equal(2);
    net.maintain(0, true, None).unwrap();
    stop_first(&mut net, true);

    net.set_apps(1, false);
    net.run(60_000);
    assert_eq!(net.record(), names([1]));
}

#[test]
fn a_removal_that_the_provider_has_delayed_is_written_after_the_stop() {
    let mut net = equal(2);
    net.handlers.is_provider_down = true;
    stop_first(&mut net, true);

    net.handlers.is_provider_down = false;
    net.run(60_000);
    assert_eq!(net.record(), names([1]));
}

#[test]
fn only_a_port_that_is_closed_after_a_reboot_is_reported() {
    for is_closed in [false, true] {
        let mut net = with_backup(2);
        stop_first(&mut net, false);
        net.run(120_000);
        if is_closed {
            net.visits.paths.insert((1, published(0, 0)[0]), Reply::Silent("timed out".into()));
        }

        net.start(0);
        net.run(120_000);
        assert_eq!(said(&net, "cannot connect to"), usize::from(is_closed));
    }
}

#[test]
fn a_server_that_is_alone_forgets_nobody_also_across_a_restart() {
    for is_stopped in [false, true] {
        let mut net = equal(2);
        if is_stopped {
            net.stop(0);
        } else {
            net.kill(0);
        }
        net.run(60_000);
        assert_eq!(net.node(1).long_gone(net.now().at + FORGET_AFTER), []);

        net.start_with(1, |settings| settings.seeds.clear());
        net.run(60_000);
        let status = net.node(1).status();
        assert_eq!((status.unseen, status.quorum), (names([0]), true));
    }
}

#[test]
fn a_stopped_server_that_an_operator_has_forgotten_is_not_remembered() {
    let mut net = equal(2);
    stop_first(&mut net, false);

    net.forget(1, 0).unwrap();
    assert_eq!(net.disk(1).remembered.len(), 1);
}

#[test]
fn an_earlier_restart_does_not_delay_the_failover_of_the_other_server() {
    let mut net = equal(2);
    net.set_apps(0, false);
    net.run_until("it leaves", 30_000, |net| net.record() == names([1]));
    net.set_apps(0, true);
    net.run_until("it returns", 30_000, |net| net.record() == names([0, 1]));
    net.run(21_000);

    net.set_apps(1, false);
    net.run_until("the other one leaves", 20_000, |net| net.record() == names([0]));
}
