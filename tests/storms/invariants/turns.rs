//! The controls for the invariants of turns.

use picored_core::node::Output;
use picored_core::protocol::message::MaintenanceOrder;
use picored_core::types::ablation::{Safeguard, Safeguards};
use picored_sim::{Calls, Command, Invariant};

use super::{control, restart, set, unless};
use crate::setting::secs;

#[test]
fn without_records_a_restart_of_all_grants_a_second_turn() {
    control(Invariant::TurnLimit, |simulation, has_bug| {
        simulation.run_in_turn(2, Command::Halt);
        simulation.run(secs(30));
        restart(simulation, 0..2, has_bug.then_some(Safeguards::without(Safeguard::TurnRecords)));
        set(simulation, "v1");
        simulation.run(secs(60));
        simulation.start(2);
        simulation.run(secs(90));
    });
}

#[test]
fn without_cover_a_turn_takes_the_last_healthy_server() {
    control(Invariant::TurnCover, |simulation, has_bug| {
        restart(simulation, 0..3, has_bug.then_some(Safeguards::without(Safeguard::TurnCover)));
        (1..3).for_each(|machine| simulation.set_apps(machine, false));
        simulation.run(secs(60));
        simulation.run_in_turn(0, Command::Restart);
        simulation.run(secs(90));
        (1..3).for_each(|machine| simulation.set_apps(machine, true));
        simulation.run(secs(60));
    });
}

#[test]
fn an_action_that_ignores_its_turn_runs_in_dns() {
    control(Invariant::TurnDrained, |simulation, has_bug| {
        if has_bug {
            simulation.bug = Some(|mut output| {
                if let Output::Invoke(run) = &mut output {
                    run.has_turn = true;
                }
                vec![output]
            });
        }
        set(simulation, "v1");
        simulation.run(secs(90));
    });
}

#[test]
fn a_turn_that_never_ends_is_noticed() {
    control(Invariant::TurnsEnded, |simulation, has_bug| {
        simulation.run_in_turn(0, Command::Restart);
        simulation.run_until(secs(30), |it| !it.turns.started.is_empty()).unwrap();
        if has_bug {
            simulation.bug = Some(|it| unless(matches!(it, Output::PersistTurns(_)), it));
        }
    });
}

#[test]
fn without_a_record_of_done_calls_a_script_deploys_for_ever() {
    control(Invariant::TurnsRest, |simulation, has_bug| {
        restart(simulation, 0..3, has_bug.then_some(Safeguards::without(Safeguard::DoneWork)));
        simulation.turns.calls = Calls::Always;
        set(simulation, "v1");
        simulation.run(secs(400));
    });
}

#[test]
fn without_a_watch_a_release_that_fails_under_traffic_goes_on() {
    control(Invariant::BadReleaseStops, |simulation, has_bug| {
        restart(simulation, 0..3, has_bug.then_some(Safeguards::without(Safeguard::TurnWatch)));
        simulation.turns.fragile_releases.insert("v1".parse().unwrap());
        set(simulation, "v1");
        simulation.run(secs(200));
        set(simulation, "v2");
        simulation.run(secs(300));
    });
}

#[test]
fn without_standbys_a_failed_turn_hides_the_last_healthy_server() {
    control(Invariant::StandbyServes, |simulation, has_bug| {
        restart(simulation, 0..3, has_bug.then_some(Safeguards::without(Safeguard::TurnStandby)));
        simulation.run_in_turn(0, Command::Fail);
        simulation.run(secs(30));
        (1..3).for_each(|machine| simulation.set_apps(machine, false));
        simulation.run(secs(100));
        (1..3).for_each(|machine| simulation.set_apps(machine, true));
        simulation.maintain(0, &MaintenanceOrder::default()).unwrap();
        simulation.run(secs(100));
    });
}
