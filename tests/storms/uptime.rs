//! The uptime history tells the truth: it is compared with the faults that the test caused, and with the visitors' loss.

use std::time::Duration;

use picored_core::config::Mode;
use picored_core::protocol::message::MaintenanceOrder;
use picored_core::types::event::RunEnd;
use picored_core::types::uptime::{Bounds, Cause, Outage, Report};
use picored_core::uptime::compact;
use picored_sim::{Command, Simulation, System, Template};
use rand::RngExt;

use crate::setting::{length, secs, seeds, settled};
use crate::turns::with_turns;

/// Three servers with a chat, visitors and a TTL of a minute.
pub(crate) fn site_with(seed: u64, change: impl FnOnce(&mut Template)) -> Simulation {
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

pub(crate) fn site() -> Simulation {
    site_with(1, |_| {})
}

fn break_app(simulation: &mut Simulation, machine: usize, seconds: u64) {
    simulation.set_apps(machine, false);
    simulation.run(secs(seconds));
    simulation.set_apps(machine, true);
    simulation.run(secs(100));
}

/// In seconds of all visits.
pub(crate) fn reported_loss(report: &Report) -> f64 {
    let total = report.apps[0].site.as_ref().unwrap().total;
    (total.failed_ms + total.planned_ms) as f64 / 1e3
}

#[track_caller]
pub(crate) fn loss_matches(simulation: &Simulation) {
    let (reported, lost) = (reported_loss(&simulation.uptime(0)), simulation.lost_visits());
    assert!(lost > 5.0 && (reported / lost - 1.0).abs() < 0.1, "{reported} s reported, {lost} s lost");
}

#[track_caller]
pub(crate) fn only_outage(simulation: &Simulation) -> Outage {
    let mut outages = simulation.uptime(0).outages;
    assert_eq!(outages.len(), 1, "{outages:#?}");
    outages.remove(0)
}

/// An estimate may be off by the interval of the checks.
#[track_caller]
pub(crate) fn is_about(ms: u64, seconds: u64) {
    assert!(ms.abs_diff(seconds * 1000) <= 5000, "{ms} ms instead of {seconds} s");
}

pub(crate) fn range(report: &Report) -> Bounds {
    report.apps[0].site.as_ref().unwrap().range.unwrap()
}

/// The visitors' loss lies in the range of each running server. Returns the most that the seen time alone omits, in seconds.
#[track_caller]
pub(crate) fn range_has_the_truth(simulation: &Simulation, name: &str) -> f64 {
    let omitted = (0..3).filter(|machine| simulation.runs(*machine)).map(|machine| {
        let (report, lost) = (simulation.uptime(machine), simulation.lost_visits());
        let Bounds { min, max, unknown_ms } = range(&report);
        let whole = (report.apps[0].site.as_ref().unwrap().total.seen_ms + unknown_ms) as f64 / 1e3;
        assert!((simulation.elapsed().as_secs_f64() - whole).abs() < 20.0, "{name}: covers only {whole} s");
        // The seen time is an estimate itself.
        let (least, most) = ((1.0 - max) * whole * 0.9 - 0.5, (1.0 - min) * whole + 0.5);
        assert!((least..=most).contains(&lost), "{name}, {}: {lost} s lost, not {least} to {most} s", report.node);
        lost - reported_loss(&report)
    });
    omitted.fold(0.0, f64::max)
}

/// The causes of a server's outages, the newest first, and whether each still lasts.
fn causes(report: &Report, server: &str) -> Vec<(Cause, bool)> {
    let outages = report.outages.iter().filter(|it| it.server.as_deref() == Some(server));
    outages.map(|it| (it.cause, it.until.is_none())).collect()
}

/// Cuts the power of all servers, and starts all but web3.
fn restart_without_web3(simulation: &mut Simulation) {
    (0..3).for_each(|machine| simulation.power_off(machine));
    simulation.run(secs(3));
    (0..2).for_each(|machine| simulation.start(machine));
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
            range_has_the_truth(simulation, "the week");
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
    assert_eq!(range(&report), Bounds { min: 1.0, max: 1.0, unknown_ms: 0 });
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

#[test]
fn the_range_has_the_visitors_loss_when_the_majority_is_lost() {
    /// The name, the machines that lose their power, those that return, and the least loss that the seen time omits.
    type Fault = (&'static str, &'static [usize], &'static [usize], f64);
    let faults: [Fault; 4] = [
        ("two servers die", &[1, 2], &[1, 2], 100.0),
        ("one of them returns", &[1, 2], &[1], 100.0),
        ("a power cut", &[0, 1, 2], &[0, 1, 2], 190.0),
        ("one stays off after it", &[0, 1, 2], &[0, 1], 190.0),
    ];
    for (seed, (name, lost, returning, omitted)) in seeds(2).into_iter().flat_map(|seed| faults.map(|it| (seed, it))) {
        let mut simulation = site_with(seed, |_| {});
        // A change is written within a minute, so that the power cut erases little.
        break_app(&mut simulation, 0, 30);
        lost.iter().for_each(|machine| simulation.power_off(*machine));
        simulation.run(secs(200));
        range_has_the_truth(&simulation, name);
        returning.iter().for_each(|machine| simulation.start(*machine));
        simulation.run(secs(200));
        assert!(range_has_the_truth(&simulation, name) > omitted, "{name}");
        assert!(range(&simulation.uptime(0)).unknown_ms < 400_000, "{name}");
    }
}

#[test]
fn the_range_has_the_truth_if_a_split_loses_no_visit() {
    let mut simulation = site();
    simulation.partition(&[vec![0], vec![1], vec![2]]);
    simulation.run(secs(200));
    simulation.mend_all();
    simulation.run(secs(100));
    range_has_the_truth(&simulation, "a split");
    assert!(simulation.lost_visits() < 0.001 && range(&simulation.uptime(0)).min < 0.5);
}

#[test]
fn the_range_has_the_visits_that_were_cached_before_a_restart() {
    let mut simulation = site();
    simulation.set_apps(2, false);
    simulation.run(secs(15));
    simulation.stop_for_restart(0);
    simulation.start(0);
    simulation.run(secs(200));
    assert!(range_has_the_truth(&simulation, "a restart") > 5.0);
}

#[test]
fn a_server_that_only_had_planned_work_shows_100_percent() {
    let mut simulation = site();
    for on in [true, false] {
        simulation.maintain(2, &MaintenanceOrder { on, ..Default::default() }).unwrap();
        simulation.run(secs(120));
    }
    for command in [Command::Restart, Command::Reboot, Command::Reset] {
        simulation.run_in_turn(2, command);
        simulation.run(secs(200));
    }
    // A plain reboot, after which the application starts later than picored.
    simulation.stop(2);
    simulation.run(secs(60));
    simulation.set_refusing(2, true);
    simulation.start(2);
    simulation.run(secs(20));
    simulation.set_refusing(2, false);
    simulation.run(secs(100));
    for report in [0, 1, 2].map(|machine| simulation.uptime(machine)) {
        let (app, web3) = (&report.apps[0], &report.apps[0].servers[2]);
        assert_eq!((web3.availability, app.average_availability), (Some(1.0), Some(1.0)), "{:#?}", report.outages);
        assert!(web3.uptime < 0.8 && report.outages.iter().all(|it| it.planned), "`uptime` counts planned work");
    }
    // The plain reboot had no drain, and the site's figure has the visits that it has cost.
    loss_matches(&simulation);
    range_has_the_truth(&simulation, "planned work");
}

#[test]
fn a_rolling_reboot_lowers_no_figure_of_a_server() {
    let mut simulation = site();
    for machine in 0..3 {
        simulation.run_in_turn(machine, Command::Reboot);
    }
    simulation.run(secs(400));
    // A server also restarts while another one is away.
    simulation.stop(2);
    simulation.run(secs(10));
    simulation.stop_for_restart(0);
    simulation.start(0);
    simulation.run(secs(40));
    simulation.start(2);
    simulation.run(secs(70));
    assert_eq!(simulation.turns.started.len(), 3);
    for report in [0, 1, 2].map(|machine| simulation.uptime(machine)) {
        assert_eq!(report.apps[0].average_availability, Some(1.0), "{}: {:#?}", report.node, report.outages);
    }
    range_has_the_truth(&simulation, "a rolling reboot");
}

#[test]
fn a_reboot_that_never_ends_becomes_an_outage() {
    let mut simulation = site();
    simulation.stop(2);
    simulation.run(secs(80));
    assert_eq!(causes(&simulation.uptime(0), "web3"), [(Cause::Stop, true)]);
    simulation.run(secs(220));
    let report = simulation.uptime(0);
    assert_eq!(causes(&report, "web3"), [(Cause::Unreachable, true), (Cause::Stop, false)]);
    assert_eq!(report.outages[0].text, "the server was unreachable (not back 1 min 30 s after a stop)");
    assert!((195_000..=210_000).contains(&report.apps[0].servers[2].total.failed_ms), "{report:#?}");
}

#[test]
fn a_stop_is_planned_for_as_long_as_its_maintenance() {
    let mut simulation = site();
    simulation.maintain(2, &MaintenanceOrder { on: true, limit: Some(secs(300)), ..Default::default() }).unwrap();
    simulation.stop(2);
    simulation.run(secs(290));
    assert_eq!(simulation.uptime(0).apps[0].servers[2].availability, Some(1.0));
    simulation.run(secs(30));
    assert_eq!(causes(&simulation.uptime(0), "web3")[0], (Cause::Unreachable, true));
}

#[test]
fn a_stop_hides_no_application_that_stays_broken() {
    // One that was broken before gets no time to start.
    for (was_broken, seconds) in [(true, 20), (false, 50)] {
        let mut simulation = site();
        simulation.set_refusing(2, was_broken);
        simulation.run(secs(30));
        simulation.stop(2);
        simulation.run(secs(20));
        simulation.set_refusing(2, true);
        simulation.start(2);
        simulation.run(secs(seconds));
        assert_eq!(causes(&simulation.uptime(0), "web3")[0], (Cause::Check, true), "{was_broken}");
        simulation.run(secs(30));
        assert_eq!(causes(&simulation.uptime(2), "web3")[0], (Cause::Check, true), "{was_broken}");
    }
}

#[test]
fn a_server_that_is_lost_in_a_power_cut_has_an_outage_until_it_returns_or_is_forgotten() {
    for (died_before, returns) in [(false, true), (true, false)] {
        let mut simulation = site();
        if died_before {
            simulation.power_off(2);
            simulation.run(secs(100));
        }
        restart_without_web3(&mut simulation);
        simulation.run(secs(60));
        for machine in 0..2 {
            let outage = simulation.uptime(machine).outages.remove(0);
            let text = format!("the server was unreachable (not seen since web{} started)", machine + 1);
            assert_eq!((outage.server.as_deref(), outage.text, outage.until), (Some("web3"), text, None));
            assert!(outage.partial && !outage.planned && outage.length_ms > 25_000, "{}", outage.length_ms);
        }
        if returns {
            simulation.start(2);
        } else {
            simulation.forget(0, 2).unwrap();
        }
        simulation.run(secs(60));
        assert!(simulation.uptime(0).outages.iter().all(|it| it.until.is_some()));
    }
}

#[test]
fn an_unseen_server_that_was_rebooting_has_no_outage_until_it_is_overdue() {
    type Reboot = fn(&mut Simulation);
    let reboots: [(Reboot, Cause); 2] = [
        (|it| it.stop(2), Cause::Unreachable),
        (|it| assert_eq!(it.run_in_turn(2, Command::Halt), 0), Cause::FailedTurn),
    ];
    for (reboot, cause) in reboots {
        let mut simulation = site();
        reboot(&mut simulation);
        simulation.run_until(secs(200), |it| !it.runs(2)).unwrap();
        simulation.run(secs(10));
        restart_without_web3(&mut simulation);
        simulation.run(secs(70));
        assert!(simulation.uptime(0).outages.iter().all(|it| it.planned), "{:#?}", simulation.uptime(0).outages);
        simulation.run(secs(60));
        assert_eq!(causes(&simulation.uptime(0), "web3")[0], (cause, true));
    }
}

#[test]
fn a_restart_of_all_servers_blames_none() {
    let mut simulation = site();
    restart_without_web3(&mut simulation);
    simulation.run(secs(4));
    simulation.start(2);
    simulation.run(secs(200));
    (0..3).for_each(|machine| assert_eq!(simulation.uptime(machine).outages, []));
}
