//! Two runs that write at once, at providers that change one address in each request and whose listings are often stale.

use std::collections::BTreeSet;
use std::time::Duration;

use picored_core::types::ablation::Safeguards;
use picored_sim::{Api, Mood, Simulation, System, What};
use rand::RngExt;

use crate::known::storms;
use crate::pair::{Layout, pair};
use crate::setting::{perhaps_with_backups, secs, seeds, settled, without_holds};
use crate::troubles::{Troubles, is_right, what_was_done};

pub(crate) fn use_slow_provider(simulation: &mut Simulation, api: Api) {
    simulation.provider.api = api;
    simulation.provider.max_delay = secs(5);
    simulation.provider.stale_share = 0.5;
    simulation.provider.max_age = secs(25);
}

fn drawn_pair(seed: u64, api: Api) -> Simulation {
    let layout = [Layout::Equal, Layout::Backup, Layout::Single][(seed / 2 % 3) as usize];
    let mut simulation = pair(seed, layout, seed % 5 < 3);
    use_slow_provider(&mut simulation, api);
    simulation
}

fn api_with_edits(seed: u64) -> Api {
    if seed.is_multiple_of(2) { Api::Records } else { Api::UniqueRecords }
}

fn is_empty(simulation: &Simulation) -> bool {
    simulation.record(&simulation.template().apps[0].name).is_some_and(BTreeSet::is_empty)
}

/// Keeps two servers apart for 20 minutes. Returns for how long the record was empty each time.
fn split(simulation: &mut Simulation) -> Vec<Duration> {
    simulation.close_site_paths(true);
    simulation.cut_links([(0, 1)]);

    let (end, mut gaps) = (simulation.elapsed() + secs(1200), Vec::new());
    while simulation.run_until(end.saturating_sub(simulation.elapsed()), is_empty).is_some() {
        gaps.push(simulation.run_until(secs(3600), |it| !is_empty(it)).expect("a server writes again"));
    }
    gaps
}

/// The same with a handler that cannot edit records.
pub(crate) fn gaps_without_edits(seed: u64, safeguards: Safeguards) -> Vec<Duration> {
    let mut simulation = drawn_pair(seed, Api::AddAndDelete);
    simulation.safeguards = safeguards;
    for machine in 0..2 {
        simulation.stop_for_restart(machine);
        simulation.start(machine);
        simulation.run(secs(100));
    }
    split(&mut simulation)
}

#[test]
fn two_servers_that_are_apart_never_empty_the_record_and_it_ends_at_the_survivor() {
    storms(12, |seed| {
        let mut simulation = drawn_pair(seed, api_with_edits(seed));
        assert_eq!(split(&mut simulation), [], "{}", what_was_done(&simulation));

        let dead = simulation.rng().random_range(0..2);
        simulation.power_off(dead);
        simulation.run(secs(30));
        // A backup repeats its write at least once an hour.
        assert!(simulation.run_until(secs(3660), |it| is_right(it, &[1 - dead])).is_some());
        assert_eq!(simulation.report().empty_records, 0);
    });
}

#[test]
#[expect(clippy::print_stdout, reason = "`--nocapture` shows the figures")]
fn no_late_request_or_stale_listing_empties_the_record_of_three_servers() {
    let mut lost = 0.0;
    storms(8, |seed| {
        let mut simulation = settled(seed, System::Picored, perhaps_with_backups(seed, without_holds()), 3);
        use_slow_provider(&mut simulation, api_with_edits(seed));
        simulation.moods = Mood::ALL.to_vec();
        simulation.admit_visitors();

        let mut troubles = Troubles::without_disk_loss();
        for _ in 0..30 {
            troubles.storm(&mut simulation);
            for machine in 0..3 {
                let answers = simulation.rng().random();
                simulation.set_apps(machine, answers);
            }
            let pause = simulation.rng().random_range(1..25);
            simulation.run(secs(pause));
        }
        lost += simulation.lost_visits();
        assert_eq!(simulation.report().empty_records, 0, "{}", what_was_done(&simulation));
    });
    println!("late requests: the visits of {lost:.0} s are lost");
}

#[test]
#[expect(clippy::print_stdout, reason = "`--nocapture` shows the figures")]
fn a_record_that_a_handler_without_edits_has_emptied_is_repaired_within_a_minute() {
    let mut all = Vec::new();
    storms(12, |seed| {
        let gaps = gaps_without_edits(seed, Safeguards::default());
        assert!(gaps.iter().all(|gap| *gap <= secs(60)), "{gaps:?}");
        all.extend(gaps);
    });

    all.sort_unstable();
    println!("{} gaps, median {:?}, longest {:?}", all.len(), all.get(all.len() / 2), all.last());
}

#[test]
fn an_ordinary_death_costs_two_reads_and_stale_ones_report_no_split() {
    for seed in seeds(8) {
        let mut simulation = pair(seed, Layout::Equal, true);
        (simulation.provider.api, simulation.provider.stale_share) = (Api::Records, 1.0);
        simulation.provider.max_age = secs(12);
        let dead = (seed % 2) as usize;
        simulation.power_off(dead);

        for _ in 0..120 {
            simulation.run(secs(1));
            let problems = simulation.node(1 - dead).unwrap().status().problems;
            assert!(problems.iter().all(|problem| problem.kind.as_str() != "split"), "{problems:?}");
        }

        let reads = simulation.lines().filter(|line| matches!(&line.what, What::Run(run) if run.is_read_only));
        assert_eq!(reads.count(), 2);
        assert!(is_right(&simulation, &[1 - dead]));
    }
}
