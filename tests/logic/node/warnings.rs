//! Lasting warnings reach the chat once, and a weekly reminder lists what is still open. Neither is critical.

use picored_core::config::{Defaults, Handler, Source};
use picored_core::node::Settings;
use picored_core::types::event::RunEnd;
use picored_core::types::status::ProblemKind;
use picored_sim::published;

use crate::incidents::Change;
use crate::net::{Net, chat};

const UNCHANGED: Change = |_, _| {};
const NONE: [&str; 0] = [];
const FULL_DISK: &[(usize, ProblemKind)] = &[(2, ProblemKind::Disk)];
const WARNING: &str = "Warning from web3: picored cannot save its state, because the disk is full or broken. Run `picored \
    status` on web3 for details. To silence this, set `notify_ignore = [\"disk\"]` for the handler chat on all servers.";
const ALL_CLEAR: &str = "All clear: no server has the warning `disk` any more.";

/// Lets time pass while the shells of these machines find these problems. Returns the warnings and reminders of that time.
fn heard(net: &mut Net, seconds: u64, problems: &[(usize, ProblemKind)]) -> Vec<String> {
    picored_sim::run_with_problems(net, seconds, problems);
    net.handlers.chat.retain(|it| it.incident.starts_with("warning/") || it.incident == "reminder");
    assert!(net.handlers.chat.iter().all(|it| it.is_harmless));
    net.messages(0)
}

fn skip_a_week(net: &mut Net) {
    net.shift_clocks(7 * 24 * 3_600_000);
}

#[test]
fn warning_of_a_server_without_the_notifier_is_one_message_with_an_all_clear() {
    let mut net = Net::with_chat(1, |slot, settings| settings.handlers.retain(|_| slot != 2));
    assert_eq!(heard(&mut net, 590, FULL_DISK), NONE);
    assert_eq!(heard(&mut net, 90, FULL_DISK), [WARNING]);

    assert_eq!(heard(&mut net, 300, &[]), NONE, "a short pause is no all-clear");
    assert_eq!(heard(&mut net, 700, FULL_DISK), NONE);
    assert_eq!(heard(&mut net, 700, &[]), [ALL_CLEAR]);
}

#[test]
fn short_and_deliberate_warnings_are_not_sent() {
    let mut net = Net::with_chat(1, UNCHANGED);
    assert_eq!(heard(&mut net, 500, FULL_DISK), NONE);
    let deliberate = [ProblemKind::DryRun, ProblemKind::AbsentHandler, ProblemKind::Unresolved].map(|kind| (1, kind));
    assert_eq!(heard(&mut net, 700, &deliberate), NONE);
}

#[test]
fn warning_outlives_its_server_and_a_power_cut() {
    let mut net = Net::with_chat(1, UNCHANGED);
    assert_eq!(heard(&mut net, 680, FULL_DISK), [WARNING]);
    net.kill(2);
    assert_eq!(heard(&mut net, 700, &[]), NONE);

    (0..2).for_each(|slot| net.kill(slot));
    (0..2).for_each(|slot| net.start_with_chat(slot, UNCHANGED));
    assert_eq!(heard(&mut net, 700, &[]), NONE);

    net.start_with_chat(2, UNCHANGED);
    assert_eq!(heard(&mut net, 120, &[]), NONE, "a server needs time to find its problems again");
    assert_eq!(heard(&mut net, 120, FULL_DISK), NONE);
    net.leave(2);
    assert_eq!(heard(&mut net, 700, &[]), [ALL_CLEAR]);
}

#[test]
fn hold_is_reported_for_the_server_that_can_release_it() {
    let mut net = Net::with_chat(1, UNCHANGED);
    net.with_node(1, |node, now| node.hold(now, &"www".parse().unwrap(), None)).unwrap();
    let messages = heard(&mut net, 680, &[0, 1, 2].map(|slot| (slot, ProblemKind::Hold)));
    assert!(matches!(&messages[..], [it] if it.starts_with("Warning from web2: `picored hold`")), "{messages:?}");
}

#[test]
fn foreign_address_is_one_message_for_all_servers() {
    let mut net = Net::with_chat(1, UNCHANGED);
    let attributes = [("dns-record", "www.example.org"), ("dns-foreign", "198.51.100.9")];
    let attributes = attributes.map(|(key, value)| (key.into(), value.into())).into();
    let found = RunEnd::Done { changed: false, text: String::new(), attributes };
    net.run_ends = (0..3).map(|slot| (slot, found.clone())).collect();
    let messages = heard(&mut net, 1100, &[]);
    assert!(matches!(&messages[..], [it] if it.contains("web1, web2 and web3: a published name has")), "{messages:?}");
}

#[test]
fn loss_of_the_last_seed_is_sent_at_once() {
    let mut net = Net::new(1);
    net.configure(|template| template.leave_on_stop = true);
    (0..5).for_each(|slot| net.start_with_chat(slot, UNCHANGED));
    net.run(50_000);
    net.leave(0);
    assert_eq!(heard(&mut net, 20, &[]), NONE);

    net.leave(1);
    let messages = heard(&mut net, 15, &[]);
    assert!(matches!(&messages[..], [it] if it.contains("all seeds are gone")), "{messages:?}");
}

#[test]
fn address_family_that_observers_miss_is_a_warning() {
    let mut net = Net::new(1);
    net.set_observers(2);
    for slot in 0..3 {
        net.start_with_chat(slot, |slot, settings| settings.apps[0].publish = published(slot, 0).into());
    }
    assert_eq!(heard(&mut net, 700, &[]), NONE);

    net.checks.broken = [published(2, 0)[1]].into();
    let messages = heard(&mut net, 720, &[]);
    assert!(matches!(&messages[..], [it] if it.contains("from web3: a test visit fails")), "{messages:?}");
}

#[test]
fn ignored_kind_ends_and_others_still_arrive() {
    let mut net = Net::with_chat(1, UNCHANGED);
    assert_eq!(heard(&mut net, 680, FULL_DISK), [WARNING]);
    for slot in 0..3 {
        let mut config = net.running_config(slot);
        config.handlers[1].notify_ignore = vec!["disk", "reminder"];
        net.reconfigure(slot, config).unwrap();
    }
    assert_eq!(heard(&mut net, 30, FULL_DISK), ["Update: the warning `disk` is now silenced."]);

    let both = [(2, ProblemKind::Disk), (2, ProblemKind::Config)];
    let messages = heard(&mut net, 700, &both);
    assert!(matches!(&messages[..], [it] if it.contains(r#"["disk", "reminder", "config"]"#)), "{messages:?}");
    skip_a_week(&mut net);
    assert_eq!(heard(&mut net, 60, &both), NONE);
}

#[test]
fn other_notifiers_must_ask_for_warnings_and_reminders() {
    let mut net = Net::with_chat(1, |_, settings| settings.handlers[1].source = Source::Builtin("notify-desk".into()));
    net.maintain(1, true, None).unwrap();
    assert_eq!(heard(&mut net, 700, FULL_DISK), NONE);
    skip_a_week(&mut net);
    assert_eq!(heard(&mut net, 60, FULL_DISK), NONE);

    let defaults = Defaults::read(&[("warnings".into(), "true".into())]).unwrap();
    for slot in 0..3 {
        let described = net.running_config(slot).handlers[1].described(&[], defaults).unwrap();
        net.with_node(slot, |node, _| node.apply_description(&described));
    }
    assert_eq!(heard(&mut net, 60, FULL_DISK).len(), 2);
}

#[test]
fn reminder_comes_once_a_week_while_something_is_open() {
    let mut net = Net::with_chat(1, UNCHANGED);
    net.maintain(1, true, None).unwrap();
    assert_eq!(heard(&mut net, 680, FULL_DISK), [WARNING]);

    let reminder = "Weekly reminder of what is still open: www on web2 is in maintenance; on web3, picored cannot save its \
        state, because the disk is full or broken. Run `picored status` for details. To silence this, set `notify_ignore = \
        [\"reminder\"]` for the handler chat on all servers.";
    for _ in 0..2 {
        skip_a_week(&mut net);
        assert_eq!(heard(&mut net, 60, FULL_DISK), [reminder]);
        let leader = net.leader();
        net.stop_for_restart(leader);
        net.start_with_chat(leader, UNCHANGED);
        assert_eq!(heard(&mut net, 120, FULL_DISK), NONE);
    }

    net.maintain(1, false, None).unwrap();
    assert_eq!(heard(&mut net, 700, &[]), [ALL_CLEAR]);
    skip_a_week(&mut net);
    assert_eq!(heard(&mut net, 60, &[]), NONE);
}

#[test]
fn notifier_learns_whether_another_service_hears_of_a_risk() {
    fn add(settings: &mut Settings, service: &str, dry_run: bool) {
        settings.handlers[1].config.insert("service".into(), "pagerduty".into());
        let config = [("service".into(), service.into())].into();
        settings.handlers.push(Handler { name: "other".parse().unwrap(), config, dry_run, ..chat() });
    }
    let sites: [(Change, bool); 4] = [
        (UNCHANGED, true),
        (|_, settings| add(settings, "slack", false), false),
        (|_, settings| add(settings, "slack", true), true),
        (|_, settings| add(settings, "pagerduty", false), true),
    ];

    for (change, is_only_service) in sites {
        let mut net = Net::with_chat(1, change);
        net.stop(1);
        net.maintain(0, true, None).unwrap();
        picored_sim::run_with_problems(&mut net, 700, FULL_DISK);

        let runs = net.runs();
        let own = runs.iter().map(|(.., run)| &run.delivery).filter(|it| it.key.handler.as_str() == "chat");
        let mut told = own.filter(|it| it.event.attributes.iter().any(|(key, _)| key == "only-service"));
        assert_eq!(told.clone().any(|it| it.event.id.starts_with("incident/warning/disk/")), is_only_service);
        assert!(told.all(|it| !it.event.id.starts_with("incident/server/")));
    }
}

#[test]
fn only_notifier_learns_that_nobody_else_hears_of_an_unprotected_site() {
    let mut net = Net::new(1);
    (0..2).for_each(|machine| net.start_with_chat(machine, UNCHANGED));
    net.run(700_000);

    let [message] = &net.handlers.chat[..] else { panic!("{:?}", net.handlers.chat) };
    assert!(message.text.starts_with("The next failover may fail.") && message.is_only_service, "{message:?}");
}
