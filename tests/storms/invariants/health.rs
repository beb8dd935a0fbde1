//! The controls for what handlers are told about the health.

use picored_core::node::Output;
use picored_core::protocol::message::MaintenanceOrder;
use picored_core::types::ablation::{Safeguard, Safeguards};
use picored_core::types::event::EventKind;
use picored_core::types::instance::{Cause, Instance};
use picored_sim::{Invariant, node_name};

use super::{control, with_snapshot};
use crate::setting::secs;

#[test]
fn page_that_runs_only_for_events_misses_the_maintenance_of_a_failing_server() {
    control(Invariant::HealthIsTrue, |simulation, has_bug| {
        if has_bug {
            simulation.safeguards = Safeguards::without(Safeguard::HealthRuns);
        }
        for machine in 0..3 {
            simulation.stop_for_restart(machine);
            simulation.start(machine);
            simulation.run(secs(10));
        }

        simulation.set_apps(2, false);
        simulation.run(secs(120));
        simulation.maintain(2, &MaintenanceOrder { on: true, ..Default::default() }).unwrap();
        simulation.run(secs(5));
        simulation.judge_health();

        simulation.set_apps(2, true);
        simulation.maintain(2, &MaintenanceOrder { on: false, ..Default::default() }).unwrap();
    });
}

#[test]
fn alarm_about_a_healthy_server_is_found() {
    control(Invariant::OnlyFailures, |simulation, has_bug| {
        simulation.bug = has_bug.then_some(|mut output| {
            if let Output::Invoke(run) = &mut output
                && run.delivery.event.kind == EventKind::AppDown
            {
                run.delivery.event.member = Some(node_name(1));
            }
            vec![output]
        });

        simulation.set_apps(2, false);
        simulation.run(secs(30));
        simulation.set_apps(2, true);
    });
}

fn claim_companion(instance: &mut Instance) {
    instance.cached_with = vec![node_name(0)];
    instance.no_companion = None;
}

#[test]
fn refusal_that_outlasts_all_cached_answers_is_found() {
    control(Invariant::HarmlessRefusal, |simulation, has_bug| {
        simulation.bug = has_bug.then_some(|output| {
            with_snapshot(output, "refuse", |snapshot| {
                snapshot.instances.values_mut().flatten().for_each(claim_companion);
            })
        });

        simulation.set_apps(2, false);
        simulation.run(secs(840));
        simulation.set_apps(2, true);
    });
}

#[test]
fn refusal_that_outlasts_the_failure_is_found() {
    control(Invariant::HarmlessRefusal, |simulation, has_bug| {
        simulation.set_apps(2, false);
        simulation.run(secs(30));

        simulation.bug = has_bug.then_some(|output| {
            with_snapshot(output, "refuse", |snapshot| {
                for own in snapshot.instances.values_mut().flatten().filter(|it| it.member == node_name(2)) {
                    (own.cause, own.is_published) = (Some(Cause::Check), false);
                    claim_companion(own);
                }
            })
        });
        simulation.set_apps(2, true);
    });
}

#[test]
fn refusal_of_a_server_that_was_alone_in_dns_is_found() {
    control(Invariant::HarmlessRefusal, |simulation, has_bug| {
        for on in [true, false] {
            for machine in [0, 1] {
                simulation.maintain(machine, &MaintenanceOrder { on, ..Default::default() }).unwrap();
            }
            simulation.run(secs(if on { 60 } else { 10 }));
        }

        simulation.bug = has_bug.then_some(|output| {
            with_snapshot(output, "refuse", |snapshot| {
                snapshot.instances.values_mut().flatten().for_each(claim_companion);
            })
        });
        simulation.set_apps(2, false);
        simulation.run(secs(30));
        simulation.set_apps(2, true);
    });
}
