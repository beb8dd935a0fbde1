//! With `notify_after`, trouble pages only when it lasts, unless no published server works or the one active server fails.

use std::collections::BTreeMap;
use std::time::Duration;

use picored_core::config::{Handler, Mode};
use picored_core::types::event::{EventKind, RunEnd};

use crate::incidents::Change;
use crate::net::{Net, chat, names, seeds};
use crate::survivor::{said, split, with_backup};

const WAIT: Duration = Duration::from_secs(300);
pub(crate) const WAITS: Change = |_, settings| settings.handlers[1].notify_after = WAIT;
const NONE: [&str; 0] = [];

fn pair_with(seed: u64, notify_after: Duration, priorities: &[u8], mode: Mode) -> Net {
    let mut net = Net::new(seed);
    net.configure(|template| {
        template.priorities = priorities.to_vec();
        template.apps[0].selection.mode = mode;
        template.handlers[0].reconcile_every = Duration::from_secs(10);
        template.handlers.push(Handler { notify_after, ..chat() });
    });
    net.set_witness(true);
    net.settle(2);
    net
}

fn pair(seed: u64) -> Net {
    pair_with(seed, WAIT, &[], Mode::All)
}

/// The incidents that have paged since the last call, after `seconds` more.
fn pages(net: &mut Net, seconds: u64) -> Vec<String> {
    net.run(seconds * 1000);
    net.handlers.chat.drain(..).filter(|it| it.pages()).map(|it| it.incident).collect()
}

fn break_provider(net: &mut Net) {
    net.run_ends = (0..net.len()).map(|slot| (slot, RunEnd::Retry("status 503".into()))).collect();
}

#[test]
fn restarts_and_reboots_of_equal_servers_page_nobody() {
    for seed in seeds(2) {
        let mut net = pair(seed);
        for slot in 0..2 {
            net.set_apps(slot, false);
            net.run(20_000);
            net.set_apps(slot, true);
            assert_eq!(net.messages(200), NONE);

            net.kill(slot);
            net.run(60_000);
            net.start(slot);
            assert_eq!(net.messages(200), NONE);

            net.stop(slot);
            net.run(90_000);
            net.start(slot);
            net.set_apps(slot, false);
            net.run(60_000);
            net.set_apps(slot, true);
            assert_eq!(pages(&mut net, 400), NONE);
        }
    }
}

#[test]
fn removal_that_keeps_failing_pages_within_a_minute() {
    let errors =
        [RunEnd::Retry("status 503".into()), RunEnd::RetryAfter(Duration::from_secs(100), "status 429".into())];
    for error in errors {
        let mut net = pair(1);
        net.kill(0);
        net.run_ends.insert(1, error);
        assert!(pages(&mut net, 55).contains(&"server/web1".to_owned()));
    }
}

#[test]
fn removal_that_fails_once_and_errors_without_a_failed_server_page_nobody() {
    let mut net = pair(1);
    break_provider(&mut net);
    assert_eq!(pages(&mut net, 100), NONE);

    let mut net = pair(1);
    net.kill(0);
    break_provider(&mut net);
    net.run_until("the removal fails", 30_000, |net| net.node(1).status().dns[0].failure.is_some());
    net.run_ends.clear();
    assert_eq!(pages(&mut net, 100), NONE);
}

#[test]
fn dead_server_pages_after_the_wait() {
    for slot in 0..2 {
        let mut net = pair(1);
        net.kill(slot);
        assert_eq!(net.messages(300), NONE);
        net.run(25_000);
        assert_eq!(said(&net, "This has lasted for at least 5 min of the last hour."), 1);
        assert_eq!(pages(&mut net, 0), [format!("server/web{}", slot + 1)]);
    }
}

#[test]
fn new_leader_continues_the_wait() {
    let mut net = Net::with_chat(1, WAITS);
    let leader = net.leader();
    let failing = (leader + 1) % 3;
    net.set_apps(failing, false);
    net.run(200_000);
    net.kill(leader);
    assert_eq!(pages(&mut net, 95), NONE);
    assert_eq!(pages(&mut net, 40), [format!("server/web{}", failing + 1)]);
}

#[test]
fn outages_are_summed_over_an_hour() {
    for (pause, expected) in [(100, 1), (1900, 0)] {
        let mut net = pair(1);
        for _ in 0..3 {
            assert_eq!(pages(&mut net, pause), NONE);
            net.set_apps(1, false);
            net.run(130_000);
            net.set_apps(1, true);
        }
        assert_eq!(pages(&mut net, 0).len(), expected, "pauses of {pause} s");
    }
}

type Fault = fn(&mut Net);

fn fail(net: &mut Net) {
    net.set_apps(0, false);
}

fn stuck(net: &mut Net) {
    break_provider(net);
    fail(net);
}

fn held(net: &mut Net) {
    net.with_node(0, |node, now| node.hold(now, &"web1".parse().unwrap(), None)).unwrap();
    fail(net);
}

fn fail_both(net: &mut Net) {
    (0..2).for_each(|slot| net.set_apps(slot, false));
}

#[test]
fn trouble_waits_while_a_published_server_works() {
    let cases: [(&str, &[u8], Fault); 4] = [
        ("hold", &[], held),
        ("failed primary", &[1, 2], fail),
        ("dead primary", &[1, 2], |net| net.kill(0)),
        ("split", &[1, 2], split),
    ];
    for (name, priorities, fault) in cases {
        let mut net = pair_with(1, WAIT, priorities, Mode::All);
        fault(&mut net);
        assert_eq!(pages(&mut net, 290), NONE, "{name}");
        assert!(pages(&mut net, 50).contains(&"server/web1".into()), "{name}");
    }
}

#[test]
fn shared_failure_pages_only_when_it_lasts() {
    let mut net = pair(1);
    for (rounds, is_paged) in [(2, false), (12, true)] {
        for slot in [0, 1].repeat(rounds) {
            net.set_errors(slot, 1.0);
            net.run(25_000);
            net.set_errors(slot, 0.0);
            net.run(3000);
        }
        assert_eq!(pages(&mut net, 600).contains(&"shared/www".into()), is_paged);
    }
}

#[test]
fn lost_majority_waits_only_while_a_published_server_works() {
    for (works, quiet) in [(true, 290), (false, 25)] {
        let mut net = Net::with_chat(1, WAITS);
        (1..3).for_each(|slot| net.kill(slot));
        net.set_apps(0, works);
        assert_eq!(pages(&mut net, quiet), NONE);
        net.run(50_000);
        assert_eq!(said(&net, "www also fails on web1"), usize::from(!works));
        assert_eq!(pages(&mut net, 0), ["majority/web1"]);
    }
}

#[test]
fn trouble_without_cover_pages_as_quickly_as_without_the_key() {
    let cases: [(&str, &[u8], Mode, Fault); 6] = [
        ("dead site", &[], Mode::All, fail_both),
        ("failed primary and backup", &[1, 2], Mode::All, fail_both),
        ("failed takeover", &[1, 2], Mode::All, stuck),
        ("failed takeover from a dead primary", &[1, 2], Mode::All, |net| {
            break_provider(net);
            net.kill(0);
        }),
        ("failed single", &[], Mode::Single, fail),
        ("dead single", &[], Mode::Single, |net| net.kill(0)),
    ];
    for (name, priorities, mode, fault) in cases {
        let [without, with] = [Duration::ZERO, WAIT].map(|wait| {
            let mut net = pair_with(1, wait, priorities, mode);
            assert_eq!(net.record()[0], "web1");
            fault(&mut net);
            net.run_until(name, 60_000, |net| net.handlers.chat.iter().any(|it| it.pages()));
            net.ms()
        });
        assert!(with <= without + 1000, "{name}: {with} ms instead of {without}");
    }
}

#[test]
fn loss_of_cover_ends_a_wait() {
    let mut net = pair(1);
    net.kill(1);
    assert_eq!(pages(&mut net, 100), NONE);
    net.set_apps(0, false);
    assert_eq!(pages(&mut net, 20), ["server/web1", "server/web2"]);
}

#[test]
fn takeover_by_a_failing_backup_pages_as_soon_as_its_check_fails() {
    let mut net = pair_with(1, WAIT, &[1, 2], Mode::All);
    fail_both(&mut net);
    net.kill(0);
    net.run_until("the check fails", 20_000, |net| net.events(EventKind::AppDown).contains(&(1, "web2".into())));
    assert_ne!(pages(&mut net, 1), NONE);
}

#[test]
fn failure_of_a_standby_waits() {
    for mode in [Mode::All, Mode::Single] {
        let mut net = pair_with(1, WAIT, &[1, 2], mode);
        net.kill(1);
        assert_eq!(pages(&mut net, 290), NONE);
        assert_eq!(pages(&mut net, 40), ["server/web2"]);
    }
}

#[test]
fn broken_link_waits_while_both_sites_answer() {
    let mut net = pair(1);
    net.cut([(0, 1)]);
    assert_eq!(pages(&mut net, 290), NONE);
    assert_eq!(pages(&mut net, 40).len(), 2);
}

#[test]
fn site_without_a_publisher_has_no_cover() {
    let mut net = Net::with_chat(1, |slot, settings| {
        WAITS(slot, settings);
        settings.handlers.remove(0);
    });
    net.set_apps(2, false);
    assert_eq!(pages(&mut net, 30), ["server/web3"]);
}

#[test]
fn backend_without_a_record_waits_while_any_of_its_servers_works() {
    let mut net = Net::with_chat(1, |slot, settings| {
        WAITS(slot, settings);
        crate::single_scope::with_file_handler(settings);
        settings.handlers[0].config.remove("record");
    });
    net.set_apps(2, false);
    assert_eq!(pages(&mut net, 100), NONE);

    fail_both(&mut net);
    assert_ne!(pages(&mut net, 30), NONE);
}

#[test]
fn provider_errors_wait_while_the_record_is_right() {
    let mut net = pair(1);
    break_provider(&mut net);
    net.run(100_000);
    net.run_ends.clear();
    assert_eq!(net.messages(200), NONE);

    break_provider(&mut net);
    assert_eq!(pages(&mut net, 240), ["dns"]);
}

#[test]
fn intermittent_checks_wait() {
    let mut net = Net::with_chat(1, |slot, settings| {
        WAITS(slot, settings);
        (settings.apps[0].interval, settings.apps[0].fall) = (Duration::from_secs(1), 4);
    });
    for (seconds, expected) in [(290, &[][..]), (40, &["intermittent/web3"])] {
        for second in 0..seconds {
            net.set_errors(2, f64::from(second % 2));
            net.run(1000);
        }
        assert_eq!(pages(&mut net, 0), expected);
    }
}

#[test]
fn page_for_a_switch_ends_when_two_servers_meet_again() {
    let mut switches = 0;
    for seconds in [75, 200, 450, 700] {
        let mut net = with_backup(2);
        net.set_apps(0, false);
        net.run_until("a page", 30_000, |net| !net.handlers.chat.is_empty());
        net.run(1000);
        split(&mut net);
        net.run(20_000);
        net.set_apps(0, true);
        net.run(seconds * 1000);
        net.close_site_paths(false);
        net.mend_all();
        net.run(700_000);

        let alerts = net.handlers.chat.iter().filter(|it| !it.is_harmless);
        let last: BTreeMap<_, _> = alerts.map(|it| (&it.incident, it)).collect();
        assert!(last.values().all(|it| !it.pages()), "{seconds} s: {:#?}", net.handlers.chat);
        assert_eq!(net.record(), names([0]));
        switches += said(&net, "web2 has switched");
    }
    assert!(switches > 0);
}

#[test]
fn switch_that_has_waited_is_not_reported_in_a_later_split() {
    for (priorities, backup) in [([1, 2], 1), ([2, 1], 0)] {
        let mut net = pair_with(1, WAIT, &priorities, Mode::All);
        split(&mut net);
        net.run(120_000);
        net.close_site_paths(false);
        net.mend_all();
        assert_eq!(pages(&mut net, 60), NONE);

        // This uses up the backup's wait.
        net.set_apps(backup, false);
        net.run(330_000);
        net.set_apps(backup, true);
        net.run(60_000);

        net.cut([(0, 1)]);
        net.run(60_000);
        assert_eq!(said(&net, "has switched"), 0);
    }
}

/// The returning server may hear of its removal a moment before it sees the other one again.
#[test]
fn return_from_a_short_outage_of_the_uplink_pages_nobody() {
    for seed in 1..=24 {
        let (mut net, offline) = (pair(seed), [(seed % 2) as usize]);
        let cuts = net.go_offline(&offline);
        net.run(60_000 + seed * 170);
        net.network.conditions.reorder = 0.5;
        net.go_online(&offline, &cuts);
        assert_eq!(pages(&mut net, 20), NONE, "seed {seed}");
    }
}
