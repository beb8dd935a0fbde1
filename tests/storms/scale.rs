//! Many machines in one process: the cost of a node does not grow with its cluster.

use std::time::Duration;

use picored_core::config::{App, MAX_APPS};
use picored_core::node::Cost;
use picored_core::types::name::AppName;
use picored_sim::{Report, Scenario, Simulation, System, Template};

use crate::setting::{lossy, number, secs, seeds, settled};
use crate::troubles::publishes;

/// Starts `count` machines, lets them run for a while, and kills one. Returns the bytes that a node sends per second,
/// and the report.
fn grown(seed: u64, template: Template, count: usize) -> (f64, Report) {
    let mut simulation = Simulation::new(seed, System::Picored, template, count);
    for _ in 0..count {
        simulation.add();
        simulation.run(Duration::from_millis(20));
    }
    simulation.settle(secs(120)).expect("they find each other");
    simulation.run(secs(60));
    let (before, length) = (simulation.report(), secs(60));
    simulation.run(length);
    let after = simulation.report();
    let bytes = (after.packets.bytes - before.packets.bytes) as f64 / length.as_secs_f64() / count as f64;
    simulation.kill(count - 1);
    simulation.run_until(secs(60), Simulation::all_detected).expect("all know");
    (bytes, simulation.report())
}

#[test]
fn a_node_sends_no_more_in_a_large_cluster() {
    for seed in seeds(1) {
        let many = number("PICORED_NODES").map_or(120, |nodes| nodes as usize);
        let (few_bytes, _) = grown(seed, Template::membership(), 20);
        let (many_bytes, report) = grown(seed, Template::membership(), many);
        let second = |share| Report::quantile(&report.detections, share).unwrap().as_secs_f64();
        let figures = format!(
            "seed {seed}, {many} nodes: {many_bytes:.0} bytes a node and second ({few_bytes:.0} with 20); a crash is \
             known to the first after {:.1} s, to half after {:.1} s, to all after {:.1} s",
            second(0.0),
            second(0.5),
            second(1.0)
        );
        std::io::Write::write_all(&mut std::io::stderr(), (figures.clone() + "\n").as_bytes()).unwrap();
        assert!(many_bytes <= few_bytes * 1.5, "{figures}");
        assert_eq!(report.false_downs(), 0, "{figures}");
    }
}

#[test]
fn an_idle_node_sends_no_more_with_the_most_applications() {
    for seed in seeds(1) {
        let site = Template { handlers: Vec::new(), ..Template::website() };
        let first = App { publish: vec![site.apps[0].publish[0]; 8], ..site.apps[0].clone() };
        let app = |index| App { name: AppName::new(&format!("application{index}")).unwrap(), ..first.clone() };
        let large = Template { apps: (0..MAX_APPS).map(app).collect(), ..site.clone() };
        let (few, many) = (grown(seed, site, 10).0, grown(seed, large, 10).0);
        assert!(many <= few * 1.2, "seed {seed}: {many:.0} bytes a second, and {few:.0} with one application");
    }
}

#[test]
fn a_hundred_nodes_tolerate_loss() {
    for seed in seeds(1) {
        let scenario = Scenario {
            seed,
            system: System::Picored,
            template: Template::membership(),
            nodes: 100,
            stagger: Duration::from_millis(100),
            conditions: lossy(0.05),
            length: secs(300),
            faults: Vec::new(),
        };
        let (report, simulation) = scenario.run(|_| {}).unwrap();
        assert_eq!((report.false_downs(), report.renewals), (0, 0), "{report:?}");
        assert!(simulation.all_see_each_other());
    }
}

#[test]
fn a_cold_start_of_a_hundred_is_complete_in_twelve_seconds() {
    for seed in seeds(1) {
        let mut simulation = Simulation::new(seed, System::Picored, Template::membership(), 100);
        for _ in 0..100 {
            simulation.add();
            simulation.run(Duration::from_millis(100));
        }
        simulation.settle(secs(2)).expect("all see each other two seconds after the last start");
    }
}

#[test]
fn a_site_that_handles_changes_in_batches_follows_the_death_of_a_tenth() {
    for seed in seeds(1) {
        let mut simulation = settled(seed, System::Picored, Template::website(), 60);
        publishes(&mut simulation, &Vec::from_iter(0..60), 0);
        (54..60).for_each(|machine| simulation.kill(machine));
        publishes(&mut simulation, &Vec::from_iter(0..54), 15);
        (54..60).for_each(|machine| simulation.start(machine));
        publishes(&mut simulation, &Vec::from_iter(0..60), 15);
    }
}

/// The sum of one count over the first `count` machines.
fn total(simulation: &Simulation, count: usize, of: fn(Cost) -> u64) -> u64 {
    (0..count).map(|machine| of(simulation.node(machine).unwrap().cost())).sum()
}

#[test]
fn a_value_causes_no_pass() {
    for (seed, count) in seeds(1).into_iter().flat_map(|seed| [(seed, 3), (seed, 40)]) {
        let mut simulation = settled(seed, System::Picored, Template::website(), count);
        simulation.run(secs(60));
        let (before, key) = (total(&simulation, count, |cost| cost.passes), "release".parse().unwrap());
        simulation.set_value(count / 2, &key, "v2".parse().ok()).unwrap();
        simulation.run(secs(5));
        assert!((0..count).all(|machine| simulation.disk(machine).values.value(&key).is_some()));
        assert_eq!(total(&simulation, count, |cost| cost.passes), before, "seed {seed}, {count} nodes");
    }
}

#[test]
fn a_newcomer_gets_the_view_once_and_members_compare_only_the_newcomer() {
    for (seed, count) in seeds(1).into_iter().flat_map(|seed| [(seed, 10), (seed, 50)]) {
        let mut simulation = settled(seed, System::Picored, Template::website(), count);
        simulation.run(secs(60));
        let counts = |it: &Simulation| (total(it, count, |it| it.passes), total(it, count, |it| it.compared_members));
        let before = counts(&simulation);
        simulation.add();
        publishes(&mut simulation, &Vec::from_iter(0..=count), 15);
        let entries = simulation.node(count).unwrap().cost().entries as usize;
        assert!((count / 2..=count * 5 / 4).contains(&entries), "seed {seed}: {entries} entries about {count} members");
        let (passes, compared) = (counts(&simulation).0 - before.0, counts(&simulation).1 - before.1);
        assert!((1..=passes).contains(&compared), "seed {seed}: {passes} passes have compared {compared} members");
    }
}

#[test]
fn the_baseline_works_where_foca_fills_its_datagrams() {
    let mut simulation = Simulation::new(1, System::Foca, Template::membership(), 100);
    for _ in 0..100 {
        simulation.add();
        simulation.run(Duration::from_millis(100));
    }
    simulation.settle(secs(600)).expect("they find each other");
}
