//! An invariant that cannot fail proves nothing. Each holds in a short history here, and fails when a bug is added.

mod health;
mod turns;
mod two_servers;

use std::sync::Arc;

use picored_core::boundary::rollout::{Probation, Task};
use picored_core::boundary::visit::Question;
use picored_core::config::{Mode, RunOn};
use picored_core::node::{Input, Invocation, Notice, Output};
use picored_core::protocol::message::MaintenanceOrder;
use picored_core::types::ablation::{Safeguard, Safeguards};
use picored_core::types::event::{EventKind, Origin};
use picored_core::types::snapshot::Snapshot;
use picored_core::types::status::Phase;
use picored_sim::{Firewall, Invariant, Order, Simulation, System, Template, What, published};

use crate::mixed::{dns, keys_after, release, with_interface};
use crate::pair::{Layout, pair, pair_of, with_chat};
use crate::setting::{secs, settled};
use crate::turns::with_turns;

/// The text of all controls, in which tests look for missing ones.
pub(crate) const SOURCE: &str = concat!(
    include_str!("invariants.rs"),
    include_str!("invariants/health.rs"),
    include_str!("invariants/turns.rs"),
    include_str!("invariants/two_servers.rs")
);

/// The site on which `invariant` is tried.
fn site(invariant: Invariant) -> Simulation {
    use Invariant::{BadReleaseStops, StandbyServes, TurnCover, TurnDrained, TurnLimit, TurnsEnded, TurnsRest};
    use Invariant::{EventsAlternate, LastEventIsTrue, NoLostEvent, RemovalIsReported};
    let has_turns = matches!(
        invariant,
        TurnLimit | TurnCover | TurnDrained | TurnsEnded | TurnsRest | BadReleaseStops | StandbyServes
    );
    let with_handlers = if has_turns { with_turns } else { Template::with_all_handlers };
    let mut template = with_handlers(with_interface(Template::website()));
    if invariant == Invariant::NoReplica {
        template.apps[0].selection.mode = Mode::Primary;
    }
    if invariant == BadReleaseStops {
        template.turns.drain.wait = Some(secs(30));
    }
    if matches!(invariant, NoLostEvent | LastEventIsTrue | EventsAlternate | RemovalIsReported) {
        template = template.with_hook(&EventKind::ALL);
    }
    if matches!(invariant, Invariant::HealthIsTrue | Invariant::OnlyFailures) {
        template = crate::health::site(RunOn::One, false);
    }
    if invariant == Invariant::Fence {
        template = template.with_hook(&[EventKind::Reconcile]);
        template.handlers.last_mut().unwrap().values = vec![release()];
    }
    if invariant == Invariant::NeverEmpty {
        return pair(1, Layout::Equal, true);
    }
    if invariant == Invariant::PrimaryStays {
        return pair(1, Layout::Backup, false);
    }
    if matches!(invariant, Invariant::NoFalseDeath | Invariant::AllClear | Invariant::NoStranger | Invariant::OutIsTrue)
    {
        return pair_of(with_chat(), 1, Layout::Equal, false);
    }
    if invariant == Invariant::ClosedPortIsReported {
        template = with_chat();
    }
    if invariant == Invariant::HarmlessRefusal {
        template = Template::website().with_refusal();
    }
    if invariant == Invariant::VerifiedTokens {
        // Its incident would stay open.
        template.handlers.retain(|handler| handler.name.as_str() != "chat");
    }
    settled(1, System::Picored, template, 3)
}

/// Asserts that no invariant fails in `history`, and that this one does if `history` is told to add its bug.
#[track_caller]
fn control(invariant: Invariant, history: impl Fn(&mut Simulation, bool)) {
    for has_bug in [false, true] {
        let mut simulation = site(invariant);
        history(&mut simulation, has_bug);
        simulation.run(secs(40));
        simulation.judge_healed();
        let violations = simulation.violations();
        if has_bug {
            assert!(violations.iter().any(|it| it.invariant == invariant), "{violations:?}");
        } else {
            assert_eq!(violations, []);
        }
    }
}

fn set(simulation: &mut Simulation, text: &str) {
    simulation.set_value(0, &release(), Some(text.parse().unwrap())).unwrap();
    simulation.run(secs(3));
}

fn roll_out(simulation: &mut Simulation) {
    let order = Order { handler: dns(), sequence: 1, marks: [2, 1], probation: Probation::Full };
    simulation.rollouts.sign(&order);
    simulation.submit(0, &order).unwrap();
    simulation.run(secs(20));
}

/// Changes what the runs of `handler` see.
fn with_snapshot(mut output: Output, handler: &str, change: fn(&mut Snapshot)) -> Vec<Output> {
    if let Output::Invoke(run) = &mut output
        && run.delivery.key.handler.as_str() == handler
    {
        change(Arc::make_mut(&mut run.snapshot));
    }
    vec![output]
}

fn unless(is_lost: bool, output: Output) -> Vec<Output> {
    if is_lost { Vec::new() } else { vec![output] }
}

#[test]
fn a_node_that_never_fetches_an_order_keeps_another_version() {
    control(Invariant::OneVersion, |simulation, has_bug| {
        simulation.kill(2);
        roll_out(simulation);
        if has_bug {
            simulation.bug =
                Some(|it| unless(matches!(&it, Output::Rollout(task) if matches!(**task, Task::Write { .. })), it));
        }
        simulation.start(2);
    });
}

#[test]
fn a_node_that_confirms_alone_is_noticed() {
    control(Invariant::RolloutMajority, |simulation, has_bug| {
        roll_out(simulation);
        let cuts = simulation.cut_off(2);
        if has_bug {
            simulation.bug = Some(|output| match output {
                Output::Notice(Notice::CutOff { .. }) => {
                    let (handler, phase, reason) = (dns(), Phase::Confirmed, String::new());
                    vec![Output::Notice(Notice::Rollout { handler, sequence: 1, phase, reason })]
                }
                other => vec![other],
            });
        }
        simulation.run(secs(60));
        simulation.mend(&cuts);
    });
}

#[test]
fn a_value_that_misses_a_node_is_noticed() {
    control(Invariant::OneValue, |simulation, has_bug| {
        let cuts = simulation.cut_off(2);
        set(simulation, "v1");
        if !has_bug {
            simulation.mend(&cuts);
        }
    });
}

#[test]
fn a_node_that_does_not_catch_up_runs_with_an_outdated_value() {
    control(Invariant::CurrentValue, |simulation, has_bug| {
        set(simulation, "v1");
        simulation.kill(2);
        set(simulation, "v2");
        // The transfer takes several round trips.
        for number in 0..16 {
            let (key, text) = (format!("a{number}").parse().unwrap(), "x".repeat(250).parse().unwrap());
            simulation.set_value(0, &key, Some(text)).unwrap();
        }
        simulation.run(secs(20));
        simulation.set_slow(2, secs(1) / 5);
        if has_bug {
            simulation.safeguards = Safeguards::without(Safeguard::ValueCatchUp);
        }
        simulation.start(2);
    });
}

#[test]
fn an_action_that_misses_a_value_is_noticed() {
    control(Invariant::ActionsDone, |simulation, has_bug| {
        if has_bug {
            simulation.bug = Some(|output| with_snapshot(output, "deploy", |snapshot| snapshot.values.clear()));
        }
        set(simulation, "v1");
    });
}

#[test]
fn retries_that_start_over_are_noticed() {
    control(Invariant::Backoff, |simulation, has_bug| {
        simulation.handlers.failing_actions.insert(1);
        set(simulation, "v1");
        for _ in 0..10 {
            simulation.run(secs(3));
            if has_bug {
                simulation.tell(1, Input::HandlerTargetsChanged { handler: "deploy".parse().unwrap() });
            }
        }
        simulation.handlers.failing_actions.clear();
    });
}

#[test]
fn a_file_that_misses_a_server_is_noticed() {
    control(Invariant::CurrentFiles, |simulation, has_bug| {
        if has_bug {
            simulation.bug = Some(|output| {
                with_snapshot(output, "backends", |it| it.apps.values_mut().for_each(|set| set.endpoints.truncate(1)))
            });
        }
        simulation.renumber(1);
    });
}

#[test]
fn nodes_that_do_not_persist_incidents_open_them_again() {
    control(Invariant::OneNotice, |simulation, has_bug| {
        if has_bug {
            simulation.bug = Some(|output| unless(matches!(output, Output::KeepNotified(_)), output));
        }
        simulation.set_apps(2, false);
        simulation.run(secs(40));
        (0..3).for_each(|machine| simulation.kill(machine));
        (0..3).for_each(|machine| simulation.start(machine));
        simulation.run(secs(60));
        simulation.set_apps(2, true);
    });
}

#[test]
fn an_address_that_is_not_claimed_stays_in_dns() {
    control(Invariant::CurrentAddresses, |simulation, has_bug| {
        if has_bug {
            simulation.bug = Some(|output| {
                with_snapshot(output, "dns", |it| it.apps.values_mut().for_each(|set| set.claimed.clear()))
            });
        }
        simulation.renumber(1);
    });
}

#[test]
fn nodes_that_take_the_primary_mode_for_the_single_mode_add_a_replica() {
    control(Invariant::NoReplica, |simulation, has_bug| {
        for machine in 0..3 {
            let mut settings = simulation.settings(machine);
            settings.apps[0].selection.mode = if has_bug { Mode::Single } else { Mode::Primary };
            simulation.start_as(machine, settings);
            simulation.set_apps(machine, machine == 0);
            simulation.run(secs(20));
        }
        simulation.run(secs(30));
        simulation.kill(0);
        simulation.run(secs(30));
        simulation.start(0);
    });
}

#[test]
fn a_node_that_skips_a_step_of_a_key_rotation_is_cut_off() {
    control(Invariant::OneCluster, |simulation, has_bug| {
        simulation.replace_keys(2, keys_after(if has_bug { 2 } else { 1 }));
    });
}

#[test]
fn maintenance_that_is_persisted_without_its_limit_is_noticed() {
    control(Invariant::TimedMaintenance, |simulation, has_bug| {
        if has_bug {
            simulation.bug = Some(|mut output| {
                if let Output::Maintain(apps) = &mut output {
                    apps.iter_mut().for_each(|(_, term)| term.until = None);
                }
                vec![output]
            });
        }
        simulation.maintain(1, &MaintenanceOrder { on: true, limit: Some(secs(20)), ..Default::default() }).unwrap();
        simulation.run(secs(5));
        simulation.start(1);
        simulation.set_clock_back(1, secs(3600));
    });
}

#[test]
fn a_disk_that_misses_a_value_is_noticed() {
    control(Invariant::CurrentDisk, |simulation, has_bug| {
        if has_bug {
            simulation.bug = Some(|output| match output {
                Output::PersistValues { digest, .. } => vec![Output::PersistValues { digest, store: Box::default() }],
                other => vec![other],
            });
        }
        set(simulation, "v1");
    });
}

/// Restarts these machines, with one safeguard missing if there is to be a bug.
fn restart(simulation: &mut Simulation, machines: std::ops::Range<usize>, safeguards: Option<Safeguards>) {
    simulation.safeguards = safeguards.unwrap_or_default();
    machines.clone().for_each(|machine| simulation.kill(machine));
    machines.for_each(|machine| simulation.start(machine));
    simulation.run(secs(60));
}

#[test]
fn without_a_lease_the_next_server_is_chosen_too_soon() {
    control(Invariant::OneChosen, |simulation, has_bug| {
        restart(simulation, 0..3, has_bug.then_some(Safeguards::without(Safeguard::JobLease)));
        simulation.schedule_jobs(secs(1));
        simulation.run(secs(5));
        simulation.set_apps(0, false);
        simulation.run(secs(30));
        simulation.set_apps(0, true);
    });
}

#[test]
fn without_stays_an_overload_costs_visits() {
    control(Invariant::NoWorseThanFixed, |simulation, has_bug| {
        restart(simulation, 0..3, has_bug.then_some(Safeguards::without(Safeguard::Stay)));
        simulation.admit_visitors();
        [0.3, 0.27, 0.34].into_iter().enumerate().for_each(|(machine, it)| simulation.set_capacity(machine, it));
        simulation.run(secs(600));
        simulation.judge_visits();
        simulation.set_demand(0.1);
        simulation.run(secs(300));
    });
}

#[test]
fn a_queue_that_is_not_shared_dies_with_its_node() {
    control(Invariant::NoLostEvent, |simulation, has_bug| {
        restart(simulation, 0..3, has_bug.then_some(Safeguards::without(Safeguard::SharedFeed)));
        let leader = simulation.leader().unwrap();
        simulation.run_ends.insert(leader, picored_core::types::event::RunEnd::RetryAfter(secs(300), "429".into()));
        simulation.set_apps((leader + 1) % 3, false);
        simulation.run(secs(60));
        simulation.set_apps((leader + 1) % 3, true);
        simulation.run(secs(30));
        simulation.kill(leader);
        simulation.lose_disk(leader);
        simulation.run_ends.clear();
        simulation.run(secs(30));
        simulation.start(leader);
        simulation.run(secs(60));
    });
}

/// Lets `www` fail on one server for a minute. With the bug, all events about applications have one kind.
fn outage_with_wrong_kind<const IS_UP: bool>(simulation: &mut Simulation, has_bug: bool) {
    simulation.bug = has_bug.then_some(|mut output| {
        if let Output::Invoke(run) = &mut output
            && matches!(run.delivery.event.kind, EventKind::AppUp | EventKind::AppDown)
        {
            run.delivery.event.kind = if IS_UP { EventKind::AppUp } else { EventKind::AppDown };
        }
        vec![output]
    });
    simulation.set_apps(2, false);
    simulation.run(secs(60));
    simulation.set_apps(2, true);
    simulation.run(secs(60));
}

#[test]
fn a_recovery_that_is_sent_as_a_failure_leaves_a_false_last_event() {
    control(Invariant::LastEventIsTrue, outage_with_wrong_kind::<false>);
    control(Invariant::EventsAlternate, outage_with_wrong_kind::<false>);
}

#[test]
fn a_failure_that_is_sent_as_a_recovery_leaves_a_removal_unreported() {
    control(Invariant::RemovalIsReported, outage_with_wrong_kind::<true>);
}

#[test]
fn a_follower_that_makes_no_dry_runs_hides_its_wrong_token() {
    control(Invariant::VerifiedTokens, |simulation, has_bug| {
        let follower = (simulation.leader().unwrap() + 1) % 3;
        simulation.handlers.tokens.insert(follower, 1);
        simulation.handlers.revoked.insert(1);
        if has_bug {
            simulation.bug = Some(|it| unless(matches!(it, Output::Verify(..)), it));
        }
        simulation.run(secs(180));
    });
}

#[test]
fn a_history_that_bridges_a_crash_reports_time_that_nobody_saw() {
    control(Invariant::HonestUptime, |simulation, has_bug| {
        simulation.run(secs(60));
        simulation.kill(2);
        simulation.run(secs(100));
        if has_bug {
            simulation.disk_mut(2).uptime.last_mut().unwrap().length += 130_000;
        }
        simulation.start(2);
    });
}

/// The bug is the rule of 0.5.0, which has exempted every run with the attribute `cause = "majority"`.
#[test]
fn an_ordinary_run_after_a_regained_majority_is_fenced() {
    control(Invariant::Fence, |simulation, has_bug| {
        fn has_cause_majority(run: &Invocation) -> bool {
            run.delivery.event.attributes.contains(&("cause".into(), "majority".into()))
        }
        if has_bug {
            simulation.bug = Some(|mut output| {
                if let Output::Invoke(run) = &mut output
                    && has_cause_majority(run)
                {
                    run.delivery.event.origin = Origin::LeaderlessNotice;
                }
                vec![output]
            });
        }
        simulation.handlers.slow = [0, 1, 2].into();
        let runner = |simulation: &Simulation, since| {
            let is_hook = |run: &Invocation| run.delivery.key.handler.as_str() == "hook" && has_cause_majority(run);
            let mut lines = simulation.lines().filter(|line| line.at.since_origin() > since);
            lines.find(|line| matches!(&line.what, What::Run(run) if is_hook(run)))?.machine
        };
        // Only a server that has led before has such a run.
        let runner = (0..8).find_map(|_| {
            let cuts = simulation.partition(&[vec![0], vec![1], vec![2]]);
            simulation.run(secs(12));
            simulation.mend(&cuts);
            let since = simulation.elapsed();
            simulation.run_until(secs(30), |it| runner(it, since).is_some());
            runner(simulation, since)
        });
        let cuts = simulation.cut_off(runner.expect("a run has the cause `majority`"));
        simulation.run(secs(20));
        simulation.mend(&cuts);
        simulation.handlers.slow.clear();
        simulation.run(secs(120));
    });
}

#[test]
fn without_connections_between_visits_a_closed_port_reaches_nobody() {
    control(Invariant::ClosedPortIsReported, |simulation, has_bug| {
        simulation.bug = has_bug.then_some(|it| {
            unless(matches!(&it, Output::Visit(visit) if matches!(visit.question, Question::Port(_))), it)
        });
        simulation.run(secs(70));

        let closure = simulation.close_port(2);
        simulation.run(secs(140));
        simulation.open_port(&closure);
        simulation.run(secs(30));
    });
}

#[test]
fn a_run_that_drops_the_last_ipv4_address_is_found() {
    control(Invariant::KeepsIpv4, |simulation, has_bug| {
        for machine in 1..3 {
            let mut config = simulation.running_config(machine);
            config.apps[0].publish = vec![published(machine, 0)[1]];
            simulation.reconfigure(machine, config).unwrap();
        }
        simulation.run(secs(30));

        simulation.bug = has_bug.then_some(|output| {
            with_snapshot(output, "dns", |snapshot| {
                snapshot.apps.values_mut().for_each(|set| set.endpoints.retain(|it| it.address.is_ipv6()));
            })
        });
        simulation.set_apps(0, false);
        simulation.run(secs(330));
        simulation.bug = None;
        simulation.set_apps(0, true);
        simulation.run(secs(330));
    });
}

#[test]
fn without_test_visits_a_new_server_behind_a_closed_port_costs_visits() {
    control(Invariant::NoWorseThanFixed, |simulation, has_bug| {
        simulation.admit_visitors();
        let new = simulation.add_with(|settings| settings.test_visits = !has_bug);
        simulation.set_firewall(new, Firewall::Closed);
        simulation.run(secs(600));
        simulation.judge_visits();
        simulation.set_firewall(new, Firewall::Open);
        simulation.run(secs(120));
    });
}

#[test]
fn a_broken_server_that_stays_for_minutes_is_found() {
    control(Invariant::LoneFailureLeaves, |simulation, has_bug| {
        simulation.admit_visitors();
        simulation.bug = has_bug.then_some(|output| {
            with_snapshot(output, "dns", |snapshot| snapshot.apps.values_mut().for_each(|set| set.claimed.clear()))
        });
        simulation.set_errors(2, 1.0);
        simulation.run(secs(130));
        simulation.bug = None;
        simulation.set_errors(2, 0.0);
    });
}

#[test]
fn servers_that_forget_what_they_had_in_common_miss_an_old_token() {
    control(Invariant::DriftIsTrue, |simulation, has_bug| {
        simulation.bug = has_bug.then_some(|output| unless(matches!(output, Output::PersistAgreements(_)), output));
        crate::drift::install(simulation);
        (0..3).for_each(|machine| simulation.kill(machine));
        simulation.edit_files(0, |files| files.token = "a token that only one server has".into());
        simulation.run(secs(20));
        (0..3).for_each(|machine| simulation.start(machine));
        simulation.run(secs(180));
    });
}

#[test]
fn every_invariant_has_its_control() {
    // That one needs a simulation for each failure. Its control is in `protection.rs`.
    for invariant in Invariant::ALL.into_iter().filter(|it| *it != Invariant::OkIsTrue) {
        assert!(SOURCE.contains(&format!("control(Invariant::{invariant:?},")), "{invariant:?}");
    }
}
