//! A standby that shows saved pages passes its check, but no report takes that for full service.

use std::time::Duration;

use picored_core::config::{App, Check, Handler, Mode, Pattern};
use picored_core::types::status::SelectionStatus;

use crate::net::{Net, chat, seeds};

const CHECKS: [&str; 3] = ["standby-copy", "standby-pages", "www-primary"];

/// web1 is active. The pager sees only the published application.
fn site(seed: u64) -> Net {
    let apps = vec![Pattern::new("www")];
    site_with(seed, &Handler { notify_after: Duration::from_secs(300), apps, ..chat() })
}

fn site_with(seed: u64, notifier: &Handler) -> Net {
    let mut net = Net::new(seed);
    net.configure(|template| {
        for name in CHECKS {
            let check = Check::Ttl(Duration::from_secs(3600));
            template.apps.push(App { name: name.parse().unwrap(), check, rise: 1, ..template.apps[0].clone() });
        }
        template.apps[3].selection.mode = Mode::Primary;
        template.priorities = vec![1, 2];
        for handler in &mut template.handlers {
            handler.apps = vec![Pattern::new("www")];
        }
        template.handlers.push(notifier.clone());
    });
    net.set_witness(true);

    for machine in 0..2 {
        net.start(machine);
        for app in CHECKS {
            beat(&mut net, machine, app, machine == 0 || app != "www-primary");
        }
    }
    net.run(180_000);
    net.handlers.chat.clear();
    net
}

fn beat(net: &mut Net, machine: usize, app: &str, passes: bool) {
    let now = net.now();
    let result = if passes { Ok(()) } else { Err("failed".to_owned()) };
    net.node_mut(machine).beat(now, &app.parse().unwrap(), &result).unwrap();
    net.flush(machine);
}

fn protection(net: &Net, app: &str) -> String {
    net.node(1).status().protection.into_iter().find(|answer| answer.app == app).unwrap().text
}

fn lost_seconds(net: &Net, machine: usize) -> u64 {
    let www = net.uptime(machine).apps.into_iter().find(|app| app.name == "www").unwrap();
    www.site.unwrap().total.failed_ms / 1000
}

#[test]
fn status_promises_only_reading_and_only_with_good_pages() {
    let mut net = site(1);
    assert!(protection(&net, "www").starts_with("protected for readers only"), "{}", protection(&net, "www"));
    for app in CHECKS {
        assert!(!protection(&net, app).contains("protected"), "{app}");
    }

    beat(&mut net, 1, "standby-pages", false);
    net.run(10_000);
    assert_eq!(protection(&net, "www"), "possibly unprotected: the check of the saved pages fails on web2");
}

#[test]
fn dead_active_server_pages_at_once() {
    for seed in seeds(3) {
        let mut net = site(seed);
        net.kill(0);

        let messages = net.messages(90).join("\n");
        assert!(messages.contains("only show saved pages") && messages.contains("take-over --force"), "{messages}");
    }
}

#[test]
fn failed_application_pages_at_once() {
    let mut net = site(1);
    net.set_apps(0, false);
    beat(&mut net, 0, "www-primary", false);

    let messages = net.messages(60).join("\n");
    assert!(messages.contains("only show saved pages"), "{messages}");
}

#[test]
fn alert_promises_no_pages_that_the_standby_lacks() {
    let mut net = site(1);
    net.set_apps(1, false);
    net.run(20_000);
    net.kill(0);

    let messages = net.messages(90).join("\n");
    assert!(!messages.contains("saved pages") && messages.contains("take-over --force"), "{messages}");
}

/// What `status` on the standby knows about the check of the primary.
fn selection(net: &Net, app: &str) -> SelectionStatus {
    net.node(1).status().selections.into_iter().find(|selection| selection.app == app).unwrap()
}

#[test]
fn status_and_alerts_name_saved_pages_only_once_the_stopped_server_is_off() {
    let mut net = site_with(1, &chat());
    net.end_daemon_only(0, false);

    let messages = net.messages(120).join("\n");
    assert!(messages.contains("has no primary") && !messages.contains("saved pages"), "{messages}");
    assert!(!selection(&net, "www-primary").only_saved_pages);

    net.power_off(0);
    net.run(60_000);
    assert!(selection(&net, "www-primary").only_saved_pages);

    net.set_apps(1, false);
    net.run(20_000);
    assert!(!selection(&net, "www-primary").only_saved_pages);
}

#[test]
fn takeover_is_not_advised_for_another_application_without_a_primary() {
    let mut net = site_with(1, &chat());
    for machine in 0..2 {
        let mut config = net.running_config(machine);
        config.apps.push(App { name: "db".parse().unwrap(), ..config.apps[3].clone() });
        net.reconfigure(machine, config).unwrap();
        beat(&mut net, machine, "db", false);
    }

    let messages = net.messages(120).join("\n");
    assert!(messages.contains("db has no primary") && !messages.contains("standby take-over"), "{messages}");
    assert!(!protection(&net, "db").contains("standby take-over"));
    assert!(!selection(&net, "db").moved_by_standby && selection(&net, "www-primary").moved_by_standby);
}

#[test]
fn without_saved_pages_the_takeover_is_advised_for_the_published_primary() {
    let mut net = site_with(1, &chat());
    for machine in 0..2 {
        let mut config = net.running_config(machine);
        config.apps[0].selection.mode = Mode::Primary;
        config.apps[3].name = "db".parse().unwrap();
        config.apps.remove(2);
        net.reconfigure(machine, config).unwrap();
    }
    net.run(30_000);

    assert!(selection(&net, "www").moved_by_standby && !selection(&net, "db").moved_by_standby);
}

#[test]
fn switchover_pages_nobody() {
    for seed in seeds(3) {
        let mut net = site(seed);
        net.set_apps(0, false);
        beat(&mut net, 0, "www-primary", false);
        net.run(25_000);

        beat(&mut net, 1, "www-primary", true);
        net.run(20_000);
        net.set_apps(0, true);

        assert_eq!(net.messages(600), [] as [String; 0]);
    }
}

#[test]
fn chat_advises_a_takeover_only_when_a_switchover_would_be_over() {
    let mut net = site_with(1, &chat());
    net.set_apps(0, false);
    beat(&mut net, 0, "www-primary", false);

    let early = net.messages(25).join("\n");
    assert!(early.contains("only show saved pages") && !early.contains("take-over"), "{early}");

    let late = net.messages(30).join("\n");
    assert!(late.contains("Unless a takeover is running") && late.contains("take-over --force"), "{late}");
    assert!(late.contains("switch it off"), "{late}");
}

#[test]
fn replaced_server_does_not_make_a_switchover_look_like_a_death() {
    let mut net = site_with(1, &chat());
    net.kill(1);
    net.run(60_000);
    net.forget(0, 1).unwrap();

    let replacement = net.add();
    for app in CHECKS {
        beat(&mut net, replacement, app, app != "www-primary");
    }
    net.run(600_000);
    net.handlers.chat.clear();

    net.set_apps(0, false);
    beat(&mut net, 0, "www-primary", false);

    let early = net.messages(25).join("\n");
    assert!(early.contains("only show saved pages") && !early.contains("take-over"), "{early}");

    let late = net.messages(30).join("\n");
    assert!(late.contains("take-over --force"), "{late}");
}

#[test]
fn time_until_the_takeover_counts_as_lost() {
    for seed in seeds(3) {
        let mut net = site(seed);
        net.kill(0);
        net.run(600_000);
        beat(&mut net, 1, "www-primary", true);
        net.run(600_000);

        let lost = lost_seconds(&net, 1);
        assert!(lost.abs_diff(600) < 15, "{lost} s");

        let report = net.uptime(1);
        assert!(report.outages.iter().all(|outage| outage.server.as_deref() != Some("web2")), "{:?}", report.outages);
        assert!(report.apps.iter().all(|app| app.name != "www-primary"));
    }
}

#[test]
fn failure_of_the_standby_costs_nothing_and_may_wait() {
    for seed in seeds(3) {
        let mut net = site(seed);
        net.kill(1);
        net.run(200_000);

        assert!(net.handlers.chat.iter().all(|message| !message.pages()));
        assert_eq!(lost_seconds(&net, 0), 0);
    }
}

#[test]
fn active_server_that_passes_the_published_check_costs_nothing() {
    let mut net = site(1);
    beat(&mut net, 0, "www-primary", false);
    net.run(100_000);
    assert_eq!(lost_seconds(&net, 1), 0);

    let mut config = net.running_config(0);
    config.apps.truncate(2);
    net.reconfigure(0, config).unwrap();
    net.run(100_000);
    assert_eq!(lost_seconds(&net, 1), 0);
}
