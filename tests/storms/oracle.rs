//! An oracle that never objects proves nothing. Each of its counters rises here: by a fault that is a cause, or by a
//! bug that the nodes are given.

use std::sync::Arc;

use picored_core::config::{Mode, TwoNode};
use picored_core::node::{Notice, Output, Settings};
use picored_core::types::event::{EventKind, RunEnd};
use picored_core::types::snapshot::Endpoint;
use picored_sim::{CAUSE_WINDOW, Cause, Removals, Simulation, System, Template, node_name};

use crate::setting::{nodes, secs, settled, with_observers};

/// The time until the next regular run, in seconds.
const RECONCILE: u64 = 340;

/// Changes the published set that a run sees.
fn with_endpoints(mut output: Output, change: fn(&mut Vec<Endpoint>)) -> Vec<Output> {
    if let Output::Invoke(run) = &mut output {
        Arc::make_mut(&mut run.snapshot).apps.values_mut().for_each(|set| change(&mut set.endpoints));
    }
    vec![output]
}

/// A bug: the last of five machines is never published.
fn drops_web5(output: Output) -> Vec<Output> {
    with_endpoints(output, |endpoints| endpoints.retain(|endpoint| endpoint.member != node_name(4)))
}

fn unless(output: Output, is_lost: fn(&Notice) -> bool) -> Vec<Output> {
    if matches!(&output, Output::Notice(notice) if is_lost(notice)) { Vec::new() } else { vec![output] }
}

#[test]
fn each_cause_excuses_a_removal() {
    for cause in Cause::ALL {
        let mut simulation = match cause {
            Cause::SoleSurvivor => {
                settled(1, System::Picored, Template { two_node: TwoNode::TrustSurvivor, ..Template::website() }, 2)
            }
            Cause::Observers => settled(1, System::Picored, with_observers(), 3),
            Cause::Standby => {
                settled(1, System::Picored, Template { priorities: vec![2], seeds: 1, ..Template::website() }, 1)
            }
            _ => nodes(1, 3),
        };
        match cause {
            Cause::Order => simulation.stop(1),
            Cause::Unreachable | Cause::SoleSurvivor => simulation.kill(1),
            Cause::FailedCheck => simulation.set_apps(1, false),
            Cause::Observers => simulation.set_hidden(1, true),
            Cause::Standby => {
                simulation.add();
            }
        }
        simulation.run(secs(RECONCILE));
        let removals = Removals { judged: 1, causes: [(cause, 1)].into(), ..Removals::default() };
        assert_eq!(simulation.report().removals, removals);
    }
}

/// The verdict on a removal of web5 by a bug, right after `fault`.
fn is_wrong_after(fault: impl FnOnce(&mut Simulation)) -> bool {
    let mut simulation = nodes(1, 5);
    // Whatever the fault makes the nodes decide, web5 stays in the record.
    simulation.bug = Some(|output| {
        with_endpoints(output, |endpoints| endpoints.push(Endpoint { member: node_name(4), ..endpoints[0].clone() }))
    });
    fault(&mut simulation);
    simulation.bug = Some(drops_web5);
    // This causes a run at once.
    simulation.leave(3);
    simulation.run(secs(2));
    let removals = simulation.report().removals;
    assert_eq!((removals.judged, removals.excused() + removals.wrong), (2, 2), "{removals:?}");
    removals.wrong == 1
}

#[test]
fn a_removal_without_a_cause_is_wrong() {
    assert!(is_wrong_after(|_| {}));
}

#[test]
fn a_cut_between_the_leader_and_a_server_is_no_cause() {
    assert!(is_wrong_after(|simulation| {
        simulation.partition(&[vec![simulation.leader().unwrap()], vec![4]]);
        simulation.run(secs(30));
    }));
}

#[test]
fn a_split_without_a_majority_is_no_cause() {
    assert!(is_wrong_after(|simulation| {
        let cuts = simulation.partition(&[vec![0, 1], vec![2, 3], vec![4]]);
        simulation.run(secs(10));
        simulation.mend(&cuts);
        simulation.run(secs(10));
    }));
}

#[test]
fn an_outage_is_a_cause_if_it_was_long_and_recent() {
    let is_wrong = |length, ago| {
        is_wrong_after(|simulation| {
            let cuts = simulation.cut_off(4);
            simulation.run(length);
            simulation.mend(&cuts);
            simulation.run(ago);
        })
    };
    assert!(!is_wrong(secs(4), CAUSE_WINDOW - secs(3)));
    assert!(is_wrong(secs(4), CAUSE_WINDOW + secs(1)));
    assert!(is_wrong(secs(2), secs(1)));
}

#[test]
fn a_stop_is_no_cause_once_the_server_is_back() {
    let is_wrong = |ago| {
        is_wrong_after(|simulation| {
            simulation.stop(4);
            simulation.run(secs(1));
            simulation.start(4);
            simulation.run(ago);
        })
    };
    assert!(!is_wrong(secs(1)) && is_wrong(secs(5)));
}

#[test]
#[should_panic(expected = "lead")]
fn trusting_the_survivor_excuses_two_leaders_only_among_two_servers() {
    let template = Template { two_node: TwoNode::TrustSurvivor, ..Template::website() };
    let mut simulation = Simulation::new(1, System::Picored, template, 3);
    for _ in 0..3 {
        simulation.add_with(|settings| settings.seeds.clear());
    }
    simulation.run(secs(30));
}

#[test]
fn the_loss_of_datagrams_alone_is_no_cause() {
    assert!(is_wrong_after(|simulation| {
        simulation.bar_datagrams(Some(4));
        simulation.run(secs(30));
    }));
}

#[test]
fn one_failed_check_is_no_cause() {
    let mut simulation = nodes(1, 3);
    let mut settings = simulation.settings(2);
    settings.apps[0].fall = 1;
    simulation.start_as(2, settings);
    simulation.run(secs(11));
    simulation.set_apps(2, false);
    simulation.run(secs(8));
    assert_eq!(simulation.report().removals, Removals { judged: 1, wrong: 1, ..Removals::default() });
}

#[test]
fn a_removal_by_a_minority_is_wrong_even_if_the_server_is_dead() {
    let mut simulation = nodes(1, 2);
    let settings = Settings { two_node: TwoNode::TrustSurvivor, ..simulation.settings(0) };
    simulation.start_as(0, settings);
    simulation.run(secs(15));
    simulation.kill(1);
    simulation.run(secs(30));
    assert_eq!(simulation.report().removals, Removals { judged: 1, wrong: 1, by_minority: 1, ..Removals::default() });
}

#[test]
fn a_second_server_in_the_single_mode_is_counted() {
    let mut template = Template::website();
    template.apps[0].selection.mode = Mode::Single;
    let mut simulation = settled(1, System::Picored, template, 3);
    simulation.bug = Some(|output| {
        with_endpoints(output, |endpoints| endpoints.push(Endpoint { member: node_name(2), ..endpoints[0].clone() }))
    });
    simulation.run(secs(RECONCILE));
    assert!(simulation.report().illegal_sets > 0);
}

#[test]
fn an_empty_record_is_counted() {
    let mut simulation = nodes(1, 3);
    simulation.bug = Some(|output| with_endpoints(output, Vec::clear));
    simulation.run(secs(RECONCILE));
    assert_eq!(simulation.report().empty_records, 1);
}

#[test]
fn a_dead_server_that_is_published_again_is_counted() {
    let mut simulation = nodes(1, 3);
    simulation.kill(2);
    simulation.run(secs(90));
    simulation.bug = Some(|output| {
        with_endpoints(output, |endpoints| endpoints.push(Endpoint { member: node_name(2), ..endpoints[0].clone() }))
    });
    simulation.run(secs(RECONCILE));
    let report = simulation.report();
    assert!(report.dead_restored == 1 && report.dead_published > secs(30), "{report:?}");
}

#[test]
fn a_record_with_only_dead_or_unreachable_servers_is_counted() {
    let stranded = |fault: fn(&mut Simulation)| {
        let mut simulation = settled(1, System::Picored, with_observers(), 5);
        fault(&mut simulation);
        simulation.run(secs(40));
        simulation.bug = Some(|output| {
            with_endpoints(output, |endpoints| {
                *endpoints = vec![Endpoint { member: node_name(4), ..endpoints[0].clone() }];
            })
        });
        simulation.run(secs(RECONCILE));
        simulation.report().stranded_records
    };
    assert_eq!(stranded(|_| {}), 0);
    assert_eq!(stranded(|simulation| simulation.kill(4)), 1);
    assert_eq!(stranded(|simulation| simulation.set_hidden(4, true)), 1);
}

#[test]
fn deliveries_that_end_twice_or_never_are_counted() {
    let after = |bug| {
        let mut simulation = nodes(1, 3);
        simulation.bug = Some(bug);
        simulation.run(secs(RECONCILE));
        (simulation.report().double_outcomes > 0, !simulation.lost_deliveries().is_empty())
    };
    let twice = |output| match output {
        Output::Notice(Notice::Ended { .. }) => vec![output; 2],
        _ => vec![output],
    };
    assert_eq!(after(twice), (true, false));
    assert_eq!(after(|output| unless(output, |notice| matches!(notice, Notice::Ended { .. }))), (false, true));
}

#[test]
fn news_that_no_node_reports_is_counted() {
    let mut simulation = nodes(1, 3);
    simulation.bug = Some(|output| {
        unless(output, |notice| matches!(notice, Notice::Event(event) if event.kind != EventKind::Reconcile))
    });
    simulation.kill(2);
    simulation.set_apps(1, false);
    simulation.run(secs(30));
    let report = simulation.report();
    assert_eq!((report.undetected, report.unknown_app_changes), (2, 1));
}

/// The recheck after a change depends on it.
#[test]
fn the_provider_reports_a_change_only_if_the_record_changed() {
    let mut simulation = nodes(1, 3);
    simulation.bug = Some(|output| match &output {
        Output::Notice(ended @ Notice::Ended { end: Some(RunEnd::Done { changed: true, .. }), .. }) => {
            // A second outcome is counted, so the counter says how many runs reported a change.
            vec![Output::Notice(ended.clone()), output]
        }
        _ => vec![output],
    });
    let before = simulation.report();
    simulation.set_apps(1, false);
    simulation.run(secs(RECONCILE));
    let after = simulation.report();
    assert!(after.runs >= before.runs + 3, "{after:?}");
    assert_eq!((after.writes - before.writes, after.double_outcomes), (1, 1));
}
