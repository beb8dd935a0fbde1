//! The uptime history tells the truth: it is compared with the faults that the test caused, and with the visitors' loss.

use std::time::Duration;

use picored_core::config::Mode;
use picored_core::protocol::message::MaintenanceOrder;
use picored_core::types::event::RunEnd;
use picored_core::types::uptime::{Cause, Outage, Report};
use picored_core::uptime::compact;
use picored_sim::{Command, Simulation, System, Template};
use rand::RngExt;

use crate::setting::{length, secs, seeds, settled};
use crate::turns::with_turns;

/// Three servers with a chat, visitors and a TTL of a minute.
fn site_with(seed: u64, change: impl FnOnce(&mut Template)) -> Simulation {
    let mut template = with_turns(Template::website());
    template.handlers.truncate(2);
    template.handlers[0].config.insert("ttl".into(), "60".into());
    template.turns.drain.wait = None;
    change(&mut template);
    let mut simulation = settled(seed, System::Picored, template, 3);
    simulation.run(secs(60));
    simulation.admit_visitors();
    simulation
}

fn site() -> Simulation {
    site_with(1, |_| {})
}

fn break_app(simulation: &mut Simulation, machine: usize, seconds: u64) {
    simulation.set_apps(machine, false);
    simulation.run(secs(seconds));
    simulation.set_apps(machine, true);
    simulation.run(secs(100));
}

/// In seconds of all visits.
fn reported_loss(report: &Report) -> f64 {
    let total = report.apps[0].site.as_ref().unwrap().total;
    (total.failed_ms + total.planned_ms) as f64 / 1e3
}

#[track_caller]
fn loss_matches(simulation: &Simulation) {
    let (reported, lost) = (reported_loss(&simulation.uptime(0)), simulation.lost_visits());
    assert!(lost > 5.0 && (reported / lost - 1.0).abs() < 0.1, "{reported} s reported, {lost} s lost");
}

#[track_caller]
fn only_outage(simulation: &Simulation) -> Outage {
    let mut outages = simulation.uptime(0).outages;
    assert_eq!(outages.len(), 1, "{outages:#?}");
    outages.remove(0)
}

/// An estimate may be off by the interval of the checks.
#[track_caller]
fn is_about(ms: u64, seconds: u64) {
    assert!(ms.abs_diff(seconds * 1000) <= 5000, "{ms} ms instead of {seconds} s");
}

/// Lets time pass, and records the visitors' total loss after each second.
fn run_counting(simulation: &mut Simulation, losses: &mut Vec<f64>, seconds: u64) {
    for _ in 0..seconds {
        simulation.run(secs(1));
        losses.push(simulation.lost_visits());
    }
}

/// Seven nights of turns and 50 faults. `PICORED_HOURS=504` gives the week its full length, and `PICORED_HISTORY` names a
/// file for the history of web1.
#[test]
#[expect(clippy::print_stdout, reason = "`--nocapture` shows the figures")]
fn a_weeks_reported_loss_is_within_a_tenth_of_the_visitors() {
    const FAULTS: u64 = 50;
    for seed in seeds(1) {
        let (simulation, losses) = (&mut site_with(seed, |_| {}), &mut vec![0.0]);
        let (start, slot) = (simulation.now_on(0).wall, length(3, 24).as_secs() / FAULTS);
        for fault in 0..FAULTS {
            let machine = simulation.rng().random_range(0..3);
            let seconds = (slot as f64 / 40.0).powf(simulation.rng().random()).mul_add(10.0, 5.0) as u64;
            let switch: fn(&mut Simulation, usize, bool) = match simulation.rng().random_range(0..25) {
                0..8 => |it, machine, on| it.set_apps(machine, !on),
                8..15 => Simulation::set_refusing,
                15..21 => |it, machine, on| if on { it.power_off(machine) } else { it.start(machine) },
                21..24 => |it, machine, on| if on { it.pause(machine) } else { it.resume(machine) },
                _ => |it, machine, on| if on { drop(it.cut_off(machine)) } else { it.mend_all() },
            };
            switch(simulation, machine, true);
            run_counting(simulation, losses, seconds);
            switch(simulation, machine, false);
            run_counting(simulation, losses, slot / 2 - seconds);
            if fault % 7 == 1 {
                for machine in 0..3 {
                    simulation.run_in_turn(machine, if fault % 3 == 0 { Command::Reboot } else { Command::Restart });
                }
                run_counting(simulation, losses, 400);
            }
            run_counting(simulation, losses, slot / 2);
        }
        assert_eq!(simulation.turns.started.len(), 21);
        for machine in 0..3 {
            let (report, history) = (simulation.uptime(machine), simulation.uptime_history(machine));
            let lost_by = |wall: u64| losses[(wall.saturating_sub(start.0) / 1000) as usize];
            let lost: f64 = history.iter().map(|it| lost_by(it.start.0 + it.length) - lost_by(it.start.0)).sum();
            let (reported, seen) =
                (reported_loss(&report), Duration::from_millis(report.seen_ms).div_duration_f64(simulation.elapsed()));
            let (written, file) = (history.iter().map(|it| it.encode().len()).sum::<usize>(), compact(history));
            println!(
                "seed {seed}, {}: saw {:.1}%, reports {reported:.1} s, visitors lost {lost:.1} s; {written} bytes, {} compacted",
                report.node,
                seen * 100.0,
                file.len()
            );
            assert!(seen > 0.8 && lost > 200.0 && (reported / lost - 1.0).abs() < 0.1);
            if let Some(path) = std::env::var_os("PICORED_HISTORY").filter(|_| machine == 0) {
                std::fs::write(path, file).unwrap();
            }
        }
    }
}

#[test]
fn a_quiet_site_has_no_outage_and_writes_every_ten_minutes() {
    let mut simulation = site();
    let written = simulation.disk(0).uptime.len();
    simulation.set_loss(0.05);
    simulation.stop_for_restart(1);
    simulation.start(1);
    simulation.run(secs(1250));
    let report = simulation.uptime(0);
    assert_eq!((reported_loss(&report), report.apps[0].average), (0.0, Some(1.0)));
    assert_eq!((report.outages, report.unknown), (vec![], vec![]));
    assert_eq!(simulation.disk(0).uptime.len() - written, 2);
}

#[test]
fn the_history_and_the_all_clear_name_cause_and_length() {
    let mut simulation = site();
    break_app(&mut simulation, 2, 200);
    let outage = only_outage(&simulation);
    assert_eq!((&*outage.text, outage.planned, outage.partial), ("the check failed (timed out)", false, false));
    is_about(outage.length_ms, 200);
    is_about(outage.dns_after_ms.unwrap(), 10);
    loss_matches(&simulation);
    let length = simulation.uptime(simulation.leader().unwrap()).outages[0].length_ms;
    let length = picored_core::types::uptime::length(Duration::from_millis(length));
    let all_clear = &simulation.handlers.chat.last().unwrap().text;
    assert!(all_clear.ends_with(&format!(" It was down for {length}: {}.", outage.text)), "{all_clear}");
}

#[test]
fn the_death_of_the_leader_is_an_outage_and_no_gap() {
    for seed in seeds(3) {
        let mut simulation = site_with(seed, |_| {});
        let leader = simulation.leader().unwrap();
        simulation.kill(leader);
        simulation.run(secs(100));
        let Report { outages, unknown, .. } = simulation.uptime((leader + 1) % 3);
        assert_eq!(
            (outages.len(), outages[0].cause, &outages[0].until, unknown),
            (1, Cause::Unreachable, &None, vec![])
        );
        is_about(outages[0].length_ms, 100);
    }
}

#[test]
fn time_that_a_server_missed_is_unknown_and_blames_no_other() {
    let absences: [fn(&mut Simulation, usize, bool); 3] = [
        |it, machine, on| if on { it.power_off(machine) } else { it.start(machine) },
        |it, machine, on| if on { it.pause(machine) } else { it.resume(machine) },
        |it, machine, on| if on { drop(it.cut_off(machine)) } else { it.mend_all() },
    ];
    for (switch, (machine, seconds)) in
        absences.into_iter().flat_map(|it| [(0, 200), (1, 200), (2, 12)].map(|case| (it, case)))
    {
        let mut simulation = site();
        for on in [true, false] {
            switch(&mut simulation, machine, on);
            simulation.run(secs(if on { seconds } else { 90 }));
        }
        let Report { node, outages, unknown, .. } = simulation.uptime(machine);
        assert!(
            matches!(&unknown[..], [gap] if (seconds..seconds + 80).contains(&(gap.length_ms / 1000))),
            "{unknown:?}"
        );
        assert!(outages.iter().all(|it| it.server.as_ref() == Some(&node)), "{outages:#?}");
    }
}

#[test]
fn setting_the_clock_changes_no_length() {
    for set_clock in [Simulation::set_clock_back, Simulation::set_clock_forward] {
        let mut simulation = site();
        simulation.set_apps(2, false);
        simulation.run(secs(30));
        set_clock(&mut simulation, 0, secs(7200));
        break_app(&mut simulation, 2, 70);
        let report = simulation.uptime(0);
        is_about(report.apps[0].servers[2].total.failed_ms, 100);
        assert!(simulation.elapsed() - Duration::from_millis(report.seen_ms) < secs(15));
        loss_matches(&simulation);
    }
}

#[test]
fn visits_are_lost_while_the_provider_refuses_the_removal() {
    let mut simulation = site();
    simulation.run_ends = (0..3).map(|machine| (machine, RunEnd::Permanent("status 403".into()))).collect();
    break_app(&mut simulation, 2, 300);
    let outage = only_outage(&simulation);
    assert_eq!((outage.was_in_dns, outage.dns_after_ms), (Some(true), None));
    loss_matches(&simulation);
}

#[test]
fn visits_are_lost_until_a_slow_provider_has_confirmed_the_removal() {
    let mut simulation = site();
    simulation.run_takes = secs(8);
    break_app(&mut simulation, 2, 200);
    is_about(only_outage(&simulation).dns_after_ms.unwrap(), 18);
}

#[test]
fn maintenance_hides_no_failure() {
    let mut simulation = site();
    let maintain = |it: &mut Simulation, on| it.maintain(2, &MaintenanceOrder { on, ..Default::default() }).unwrap();
    simulation.run_ends = (0..3).map(|machine| (machine, RunEnd::Permanent("status 403".into()))).collect();
    maintain(&mut simulation, true);
    simulation.run(secs(60));
    assert_eq!(reported_loss(&simulation.uptime(0)), 0.0);
    break_app(&mut simulation, 2, 300);
    loss_matches(&simulation);

    simulation.run_ends.clear();
    simulation.set_apps(2, false);
    simulation.run(secs(30));
    maintain(&mut simulation, false);
    break_app(&mut simulation, 2, 40);
    let chat = Vec::from_iter(simulation.handlers.chat.iter().map(|it| &it.text));
    assert!(chat.iter().any(|text| text.ends_with(" s: the check failed (timed out).")), "{chat:#?}");
}

#[test]
fn a_turn_is_planned_and_loses_visits_only_without_a_full_drain() {
    for wait in [None, Some(secs(2))] {
        let mut simulation = site_with(1, |it| it.turns.drain.wait = wait);
        simulation.run_in_turn(2, Command::Reboot);
        simulation.run(secs(200));
        let outage = only_outage(&simulation);
        assert_eq!((&*outage.text, outage.planned), ("a turn for a reboot", true));
        let (reported, lost) = (reported_loss(&simulation.uptime(0)), simulation.lost_visits());
        assert!((reported - lost).abs() <= lost / 5.0 + 0.01 && (lost > 1.0) == wait.is_some(), "{reported}, {lost}");
    }
}

#[test]
fn a_failed_turn_is_not_planned() {
    for command in [Command::Break, Command::Halt] {
        let mut simulation = site();
        simulation.run_in_turn(2, command);
        simulation.run(secs(400));
        let causes = Vec::from_iter(simulation.uptime(0).outages.iter().map(|it| (it.cause, it.planned)));
        assert_eq!(causes, [(Cause::FailedTurn, false), (Cause::Turn, true)]);
    }
}

#[test]
fn a_standby_loses_no_visits_and_its_primary_all() {
    let mut simulation = site_with(1, |it| it.priorities = vec![2, 1, 3]);
    break_app(&mut simulation, 2, 100);
    assert_eq!((only_outage(&simulation).was_in_dns, reported_loss(&simulation.uptime(0))), (Some(false), 0.0));
    break_app(&mut simulation, 1, 100);
    loss_matches(&simulation);
}

#[test]
fn a_replica_is_not_down() {
    let mut simulation = site_with(1, |it| it.apps[0].selection.mode = Mode::Primary);
    (0..2).for_each(|machine| simulation.set_apps(machine, false));
    simulation.run(secs(200));
    let outages = simulation.uptime(0).outages;
    assert!(outages.len() < 2 && outages.iter().all(|it| it.until.is_some()), "{outages:#?}");
}

#[test]
fn visits_to_the_fallback_are_lost() {
    let mut simulation = site_with(1, |it| it.apps[0].selection.fallback = vec![[203, 0, 113, 9].into()]);
    (0..3).for_each(|machine| simulation.set_apps(machine, false));
    simulation.run(secs(300));
    let report = simulation.uptime(0);
    assert_eq!((report.outages[0].cause, &report.outages[0].server), (Cause::Fallback, &None));
    is_about((reported_loss(&report) * 1e3) as u64, 300);
}

#[test]
fn without_a_publisher_only_the_servers_have_an_uptime() {
    let mut simulation = site_with(1, |it| it.handlers.clear());
    break_app(&mut simulation, 2, 100);
    assert_eq!((only_outage(&simulation).was_in_dns, &simulation.uptime(0).apps[0].site), (None, &None));
}

#[test]
fn the_outage_of_a_forgotten_server_ends() {
    let mut simulation = site();
    simulation.kill(2);
    simulation.run(secs(100));
    simulation.forget(0, 2).unwrap();
    simulation.run(secs(200));
    is_about(only_outage(&simulation).length_ms, 100);
    let servers = &simulation.uptime(0).apps[0].servers;
    is_about(servers[0].total.seen_ms - servers[2].total.seen_ms, 200);
}
