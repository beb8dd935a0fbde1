//! The simulator itself, which the other tests trust: the same seed gives the same history, and each fault really
//! happens.

use std::time::Duration;

use picored_core::node::Notice;
use picored_core::protocol::envelope::ClusterKey;
use picored_core::types::event::EventKind;
use picored_sim::{Conditions, Fault, FaultKind, Line, Scenario, ScenarioError, Simulation, System, Template, What};

use crate::setting::{lossy, nodes, secs, seeds};

fn scenario() -> Scenario {
    Scenario {
        seed: 7,
        system: System::Picored,
        template: Template::website(),
        nodes: 5,
        stagger: Duration::from_millis(100),
        conditions: Conditions { loss: 0.1, duplicate: 0.05, reorder: 0.1, ..Conditions::default() },
        length: secs(300),
        faults: vec![
            Fault { from: secs(30), until: Some(secs(60)), kind: FaultKind::Kill(1) },
            Fault { from: secs(90), until: Some(secs(120)), kind: FaultKind::Partition(vec![2, 3]) },
            Fault { from: secs(180), until: Some(secs(190)), kind: FaultKind::Pause(4) },
            Fault { from: secs(200), until: Some(secs(240)), kind: FaultKind::Apps(0) },
            Fault { from: secs(250), until: Some(secs(260)), kind: FaultKind::Slow(2, secs(3)) },
        ],
    }
}

fn history(simulation: &Simulation) -> Vec<String> {
    simulation.lines().map(ToString::to_string).collect()
}

#[test]
fn the_same_seed_gives_the_same_history() {
    let (first, again) = (scenario().run(|_| {}).unwrap(), scenario().run(|_| {}).unwrap());
    assert_eq!(first.0, again.0);
    assert_eq!(history(&first.1), history(&again.1));
    let other = Scenario { seed: 8, ..scenario() }.run(|_| {}).unwrap();
    assert_ne!(first.0.packets, other.0.packets);
}

#[test]
fn each_fault_happens_and_is_measured() {
    let mut steps = Vec::new();
    let (report, simulation) = scenario().run(|progress| steps.push(progress.elapsed)).unwrap();
    assert!(steps.is_sorted() && steps.last() == Some(&secs(300)));
    assert_eq!((report.detections.len(), report.detected_by_all.len(), report.undetected), (4, 1, 0), "{report:?}");
    assert_eq!((report.heals.len(), report.unhealed), (1, 0), "{report:?}");
    assert_eq!((report.app_changes.len(), report.unknown_app_changes), (2, 0), "{report:?}");
    let packets = report.packets;
    assert!(packets.unclaimed > 0 && packets.dropped > 0 && packets.bytes > 100 * packets.offered / 2, "{packets:?}");
    let on_its_way = packets.offered - packets.dropped - packets.delivered - packets.unclaimed;
    assert!(on_its_way < 20, "each datagram has a fate: {packets:?}");
    let up = report.node_time.as_secs_f64();
    assert!((up - (5.0 * 300.0 - 30.0 - 10.0 - 1.0)).abs() < 0.1, "{up}");
    assert!(report.runs > 0 && simulation.all_see_each_other());
}

#[test]
fn an_impossible_scenario_is_refused() {
    let fault = |from, until, kind| Fault { from: secs(from), until: Some(secs(until)), kind };
    let refused = |fault: Fault| Scenario { faults: vec![fault], ..scenario() }.run(|_| {}).err();
    assert_eq!(refused(fault(1, 2, FaultKind::Kill(5))), Some(ScenarioError::NoMachine(5)));
    assert_eq!(refused(fault(1, 2, FaultKind::Partition(vec![2, 4]))), Some(ScenarioError::Groups(6)));
    for (from, until) in [(2, 2), (300, 400)] {
        let fault = fault(from, until, FaultKind::Pause(1));
        assert_eq!(refused(fault.clone()), Some(ScenarioError::Time(fault)));
    }
}

#[test]
fn a_newcomer_reports_no_events_for_existing_members() {
    for seed in seeds(1) {
        let mut simulation = nodes(seed, 30);
        simulation.add();
        simulation.run(secs(10));
        let is_news = |line: &&Line| match &line.what {
            What::Notice(notice) if line.machine == Some(30) => {
                matches!(notice, Notice::Event(event) if event.kind == EventKind::MemberUp)
            }
            _ => false,
        };
        let news: Vec<_> = simulation.lines().filter(is_news).map(ToString::to_string).collect();
        assert_eq!(news, [""; 0]);
    }
}

#[test]
fn duplicate_and_late_datagrams_do_no_harm() {
    for seed in seeds(2) {
        let mut simulation = nodes(seed, 5);
        simulation.network.conditions = Conditions { duplicate: 0.5, reorder: 0.5, ..Conditions::default() };
        simulation.run(secs(600));
        let report = simulation.report();
        assert_eq!((report.false_downs(), report.renewals, report.wrong_removals()), (0, 0, 0), "{report:?}");
        let refused = simulation.node(0).unwrap().status().datagrams["replay"];
        let taken = report.packets.delivered / 5;
        assert!((taken / 4..taken / 2).contains(&refused), "a third are copies: {refused} of {taken}");
    }
}

#[test]
fn a_path_open_in_one_direction_is_bypassed() {
    for seed in seeds(4) {
        let mut simulation = nodes(seed, 4);
        simulation.cut_one_way(0, 1);
        simulation.run(secs(300));
        assert!(simulation.all_see_each_other(), "the others probe for the nodes that cannot");
    }
}

#[test]
fn a_node_with_another_key_cannot_join() {
    let mut simulation = nodes(1, 3);
    let before = history(&simulation).len();
    let stranger = simulation.add();
    let mut settings = simulation.settings(stranger);
    settings.keys = ClusterKey::new([8; 32]).into();
    simulation.start_as(stranger, settings);
    simulation.run(secs(60));
    assert!(!simulation.node(stranger).unwrap().is_joined());
    // A node with the right key ran there for an instant, and was killed.
    let told = history(&simulation)[before..].iter().filter(|line| line.contains("key: ")).count();
    assert!(told >= 2, "each side reports the reason: {:#?}", history(&simulation));
    let (status, refused) = (simulation.node(0).unwrap().status(), "key");
    assert!(status.datagrams[refused] > 0, "{status:?}");
}

#[test]
fn a_paused_program_does_nothing_and_loses_datagrams() {
    let mut simulation = nodes(1, 3);
    simulation.pause(2);
    let (paused, before) = (simulation.elapsed(), simulation.report().packets);
    simulation.run(secs(3 * 3600));
    let after = simulation.report().packets;
    assert!(simulation.lines().all(|line| line.machine != Some(2) || line.at.since_origin() <= paused));
    assert!(after.dropped > before.dropped, "its socket overflows: {before:?}, {after:?}");
    let seen: Vec<_> = simulation.node(0).unwrap().status().members.into_iter().map(|member| member.state).collect();
    assert_eq!(seen, ["alive", "alive", "down"]);
}

#[test]
fn a_cold_start_of_thirty_is_complete_under_loss() {
    for seed in seeds(2) {
        let mut simulation = Simulation::new(seed, System::Picored, Template::website(), 30);
        simulation.network.conditions = lossy(0.1);
        for _ in 0..30 {
            simulation.add();
            simulation.run(Duration::from_millis(100));
        }
        simulation.settle(secs(12)).expect("all see all");
        simulation.run(secs(60));
        assert_eq!(simulation.report().false_downs(), 0);
    }
}
