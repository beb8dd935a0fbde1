//! The primary mode: the check passes on a database's primary, and fails on its replicas.

use std::time::Duration;

use picored_core::config::{App, Check, Mode, Pattern};
use picored_core::governor::Gate;
use picored_core::node::Notice;
use picored_core::types::status::{AppStatus, Protection, TurnPhase};
use picored_sim::{Command, Simulation};

use crate::net::{Net, names, node_name, seeds};
use crate::turns::site;

const SILENCE: [&str; 0] = [];
const NO_PRIMARY: &str = "www has no primary: no server in service passes its check. www.example.org has web1. \
                          Check whether the last primary still accepts writes. If it does not, and no standby is \
                          promoted automatically, somebody must take over: picored promotes none.";

/// `count` servers with a notifier and a rolling deploy. The first one is the primary.
fn database(seed: u64, count: usize) -> Net {
    let mut net = site(seed, |template| template.apps[0].selection.mode = Mode::Primary);
    (0..count).for_each(|machine| net.start(machine));
    net.promote(0);
    assert_eq!(net.messages(90), SILENCE, "replicas are no incident");
    net.assert_roles(0);
    net
}

impl Net {
    fn promote(&mut self, primary: usize) {
        (0..self.len()).for_each(|machine| self.set_apps(machine, machine == primary));
    }

    /// Starts a machine whose database keeps its role.
    fn boot(&mut self, machine: usize) {
        Simulation::start(self, machine);
    }

    /// The servers that `machine` shows as primaries, as published, and on standby.
    fn roles(&self, machine: usize) -> [String; 3] {
        let status = self.node(machine).status();
        let having = |is: fn(&AppStatus) -> bool| {
            Vec::from_iter(status.members.iter().filter(|it| is(&it.apps[0])).map(|it| &*it.name)).join(" ")
        };
        [status.primaries("www").unwrap().join(" "), having(|app| app.wanted), having(|app| app.standby)]
    }

    /// Asserts that DNS has `primary`, and that each running server shows it so and the other running ones on standby.
    #[track_caller]
    fn assert_roles(&self, primary: usize) {
        let running = || (0..self.len()).filter(|machine| self.is_running(*machine));
        let (name, replicas) = (node_name(primary).to_string(), names(running().filter(|it| *it != primary)));
        assert_eq!(self.record(), names([primary]));
        for machine in running() {
            assert_eq!(self.roles(machine), [name.clone(), name.clone(), replicas.join(" ")], "on machine {machine}");
        }
        self.assert_no_mistakes();
    }
}

#[test]
fn repeated_switchovers_are_followed_at_once_and_are_no_incident() {
    for seed in seeds(2) {
        let mut net = database(seed, 3);
        for round in 1..=8 {
            let (old, new) = ((round + 1) % 2, round % 2);
            // For some seconds there is no primary, or there are two.
            let (first, second) = if round % 4 < 2 { (old, new) } else { (new, old) };
            net.set_apps(first, first == new);
            net.run(12_000);
            net.set_apps(second, second == new);
            net.run_until("the record follows", 15_000, |net| net.record() == names([new]));
            assert!(!net.notices().any(|(_, it)| matches!(it, Notice::Held { reason: Gate::Flap, .. })));
            assert_eq!(net.messages(10), SILENCE);
            net.assert_roles(new);
        }
    }
}

#[test]
fn no_replica_replaces_a_dead_primary_until_it_is_promoted() {
    for seed in seeds(2) {
        let mut net = database(seed, 3);
        net.kill(0);
        let messages = net.messages(120);
        assert!(messages[0].starts_with("www is down on web1: the server is unreachable. web1 is still in DNS"));
        assert!(messages[0].contains("somebody must take over"));
        assert_eq!(messages[1..], [NO_PRIMARY]);
        assert_eq!((net.record(), net.roles(1)), (names([0]), ["", "web1", "web2 web3"].map(String::from)));

        net.promote(2);
        let all_clear = "All clear: web3 is the only primary of www. www.example.org has web3.";
        assert_eq!(net.messages(20), [all_clear, "Update: web1 is out of DNS: www.example.org has web3."]);
        net.assert_roles(2);

        net.boot(0);
        let all_clear = "All clear: www is on standby on web1. web1 is out of DNS: www.example.org has web3.";
        assert_eq!(net.messages(60), [all_clear]);
        net.assert_roles(2);
    }
}

#[test]
fn site_with_the_standby_recipe_is_described_in_its_words() {
    let mut net = site(1, |template| {
        let check = Check::Ttl(Duration::from_secs(300));
        template.apps.push(App { name: "standby-copy".parse().unwrap(), check, ..template.apps[0].clone() });
        template.apps[0].selection.mode = Mode::Primary;
        template.handlers[0].apps = vec![Pattern::new("www")];
    });
    (0..3).for_each(|machine| net.start(machine));
    net.promote(0);
    net.run(90_000);

    let status = net.node(1).status();
    assert!(status.protection[1].text.contains("standby take-over --force"), "{:?}", status.protection);
    assert!(!status.protection[0].text.contains("protected"));
    assert!(status.notes.iter().all(|note| note.subject != "standby-copy"));

    net.run(400_000);
    assert!(net.node(1).status().protection[1].text.contains("the check of the standby's copy fails"));

    net.handlers.chat.clear();
    net.kill(0);
    assert!(net.messages(120)[0].contains("`sudo standby take-over --force`"));
}

#[test]
fn failure_of_all_checks_is_one_incident_and_restores_no_former_primary() {
    let mut net = database(1, 3);
    net.promote(1);
    net.run(15_000);
    net.promote(0);
    net.run(15_000);
    net.set_apps(0, false);
    assert_eq!((net.messages(120), net.record()), (vec![NO_PRIMARY.into()], names([0])));
    assert_eq!(net.roles(2), ["", "web1", "web2 web3"]);

    net.set_apps(1, true);
    net.set_apps(2, true);
    let messages = net.messages(60);
    assert!(matches!(&messages[..], [it] if it.starts_with("Update: www has more than one primary")), "{messages:?}");
}

#[test]
fn current_primary_stays_when_the_former_one_returns_from_a_split() {
    for seed in seeds(2) {
        let mut net = database(seed, 3);
        net.isolate(0);
        net.run(20_000);
        net.set_apps(1, true);
        net.run(40_000);
        assert_eq!((net.record(), net.roles(2)), (names([1]), ["web2", "web2", "web3"].map(String::from)));
        assert!(!net.node(0).status().quorum);
        net.messages(0);

        net.mend_all();
        let two = "www has more than one primary: its check passes on web1 and web2. www.example.org has web2.";
        assert_eq!(net.messages(90).last().unwrap(), two);
        (0..3).for_each(|machine| assert_eq!(net.roles(machine), ["web1 web2", "web2", "web1 web3"]));

        net.set_apps(0, false);
        assert_eq!(net.messages(20), ["All clear: web2 is the only primary of www. www.example.org has web2."]);
        net.assert_roles(1);
    }
}

#[test]
fn all_clear_says_that_the_record_has_not_followed() {
    let mut net = database(1, 3);
    net.set_apps(0, false);
    assert_eq!(net.messages(120), [NO_PRIMARY]);

    net.handlers.is_provider_down = true;
    net.promote(1);

    let messages = net.messages(120);
    let all_clear = "All clear: web2 is the only primary of www. www.example.org has web1. Visitors do not reach web2 yet, \
                     because the updates of the record fail.";
    assert!(messages.iter().any(|it| it == all_clear), "{messages:?}");
}

#[test]
fn removal_of_the_application_ends_the_incident() {
    let mut net = database(1, 3);
    net.set_apps(0, false);
    assert_eq!(net.messages(120), [NO_PRIMARY]);
    for machine in 0..3 {
        let mut config = net.running_config(machine);
        config.apps.clear();
        net.with_node(machine, |node, now| node.reconfigure(now, config)).unwrap();
    }
    let messages = net.messages(60);
    assert!(matches!(&messages[..], [it] if it.starts_with("Update: no server has www any more")), "{messages:?}");
}

#[test]
fn cut_off_replica_does_not_publish_itself() {
    let mut net = database(1, 3);
    net.isolate(2);
    net.run(90_000);
    assert_eq!((net.record(), net.roles(2)), (names([0]), ["", "web1", "web3"].map(String::from)));
    net.mend_all();
    net.run(30_000);
    net.assert_roles(0);
}

#[test]
fn restart_of_all_servers_adds_no_replica_while_the_primary_stays_off() {
    for seed in seeds(2) {
        let mut net = database(seed, 3);
        (0..3).for_each(|machine| net.kill(machine));
        net.run(5000);
        (1..3).for_each(|machine| net.boot(machine));
        let down = "www is down on web1: the server is unreachable. web1 is still in DNS (www.example.org): no server is \
                    healthy, and a record is never emptied.";
        assert_eq!(net.messages(120), [NO_PRIMARY, down]);
        assert_eq!((net.record(), net.roles(2)), (names([0]), ["", "", "web2 web3"].map(String::from)));
        net.promote(1);
        let all_clear = "All clear: web2 is the only primary of www. www.example.org has web2.";
        assert_eq!(net.messages(20), [all_clear, "Update: web1 is out of DNS: www.example.org has web2."]);
        net.assert_roles(1);
    }
}

#[test]
fn restart_of_all_servers_keeps_the_primary_beside_a_second_one() {
    let mut net = database(1, 3);
    net.promote(2);
    net.run(20_000);
    (0..3).for_each(|machine| net.kill(machine));
    net.set_apps(0, true);
    (0..3).for_each(|machine| net.boot(machine));
    net.run(60_000);
    assert_eq!((net.record(), net.roles(1)), (names([2]), ["web1 web3", "web3", "web1 web2"].map(String::from)));
    net.assert_no_mistakes();
}

#[test]
fn replica_ends_its_turn_while_the_primary_waits_for_a_switchover() {
    let mut net = database(1, 3);
    let primary = net.assert_waits(0, "waits until it is no longer the primary of www: switch over to a replica");
    assert!(net.turns_on(2)[0].text.contains("no longer the primary"));
    let replica = net.run_in_turn(1, Command::Restart);
    net.run_until("the replica's turn ends", 60_000, |net| net.exit(replica).is_some());
    assert_eq!((net.exit(replica), net.own_phase(0)), (Some(Ok(())), Some(TurnPhase::Waiting)));

    // A second primary is no successor.
    net.set_apps(1, true);
    net.run(20_000);
    assert_eq!((net.record(), net.own_phase(0)), (names([0]), Some(TurnPhase::Waiting)));
    net.promote(1);
    net.run_until("the former primary's turn ends", 60_000, |net| net.exit(primary).is_some());
    assert_eq!((net.exit(primary), net.record()), (Some(Ok(())), names([1])));
    net.assert_no_mistakes();
}

#[test]
fn replica_reboots_in_its_turn_without_a_notice() {
    let mut net = database(1, 3);
    net.run_in_turn(2, Command::Reboot);
    net.run_until("it is off", 60_000, |net| !net.is_running(2));
    net.finish("Reboot", 1);
    assert_eq!(net.messages(40), SILENCE);
    net.assert_roles(0);
}

#[test]
fn rolling_deploy_reaches_the_primary_only_after_a_switchover() {
    let mut net = database(1, 3);
    net.deploy("v2");
    net.run(180_000);
    assert_eq!((net.reached("v2").len(), net.turns_on(1).len(), net.own_phase(0)), (2, 1, Some(TurnPhase::Waiting)));
    net.promote(1);
    net.finish("v2", 3);
    assert_eq!(net.messages(40), SILENCE);
    net.assert_roles(1);
}

#[test]
fn only_server_must_pass_its_check_after_its_turn() {
    let mut net = site(1, |template| template.apps[0].selection.mode = Mode::Primary);
    (0..3).for_each(|machine| net.start_with(machine, |it| it.apps.truncate(usize::from(machine == 0))));
    net.run(40_000);
    net.run_in_turn(0, Command::Break);
    net.run_until("the turn fails", 900_000, |net| net.own_phase(0) == Some(TurnPhase::Failed));
    let messages = net.messages(40);
    assert!(matches!(&messages[..], [it] if it.starts_with("The turn of web1")), "{messages:?}");
}

#[test]
fn protection_says_who_must_promote() {
    let net = database(1, 3);

    for machine in 0..3 {
        let status = net.node(machine).status();
        let answer = &status.protection[0];
        assert!(answer.text.contains("a person or another tool must promote"), "{answer:?}");
        assert_eq!(answer.state, Protection::Protected);
        assert!(status.problems.is_empty(), "{:?}", status.problems);
    }
}

#[test]
fn new_primary_of_two_stays_if_the_former_one_passes_its_check_just_after_a_split() {
    for (former, pause) in [(0, 0), (1, 0), (0, 3000), (1, 3000)] {
        let mut net = crate::survivor::site(1, 2, &[], Mode::Primary, true);
        net.promote(former);
        net.run(30_000);
        net.isolate(0);
        net.run(20_000);
        net.promote(1 - former);
        net.run(20_000);
        assert_eq!(net.record(), names([1 - former]));

        net.mend_all();
        net.run(pause);
        net.set_apps(former, true);
        net.run(30_000);
        assert_eq!(net.record(), names([1 - former]));
    }
}

#[test]
fn alert_warns_of_a_second_primary_if_only_the_daemon_may_be_off() {
    let mut net = database(1, 3);
    net.stop(0);
    let alert = net.messages(60).pop().unwrap();
    assert!(alert.contains("web1 no longer runs picored. Check whether the last primary still accepts"), "{alert}");
}

#[test]
fn each_alert_about_an_unreachable_primary_asks_for_a_check_before_a_takeover() {
    let mut net = database(1, 3);
    net.isolate(0);

    let mut alerts = net.messages(120);
    alerts.retain(|alert| alert.contains("take over"));
    assert!(!alerts.is_empty());
    for alert in alerts {
        assert!(alert.contains("Check whether the last primary still accepts writes. If it does not"), "{alert}");
    }
}

#[test]
fn working_primary_in_maintenance_is_a_primary() {
    let mut net = database(1, 3);
    net.maintain(0, true, None).unwrap();
    net.run(900_000);

    assert!(net.handlers.chat.iter().all(|message| !message.pages()), "{:?}", net.handlers.chat);
    let planned = "www is down on web1: maintenance. web1 is still in DNS (www.example.org): it stays the primary until you \
                   switch over.";
    assert_eq!(net.messages(0), [planned]);
    (0..3).for_each(|machine| assert_eq!(net.roles(machine)[0], "web1"));

    net.set_apps(0, false);
    let messages = net.messages(60);
    assert!(matches!(&messages[..], [it] if it.starts_with("www has no primary")), "{messages:?}");
    (0..3).for_each(|machine| assert_eq!(net.roles(machine)[0], ""));

    net.set_apps(0, true);
    assert_eq!(net.messages(60), ["All clear: web1 is the only primary of www. www.example.org has web1."]);
}

#[test]
fn replica_in_maintenance_is_no_primary() {
    let mut net = database(1, 3);
    net.maintain(1, true, None).unwrap();
    assert_eq!(net.messages(90), SILENCE);
    assert_eq!(net.roles(2)[0], "web1");

    net.set_apps(0, false);
    assert_eq!(net.messages(90), [NO_PRIMARY]);
}
