//! What alerts say about DNS while the provider lets the token read, but refuses every change.

use picored_core::protocol::message::MaintenanceOrder;
use picored_sim::{Api, Simulation, System};
use rand::RngExt;

use crate::known::storms;
use crate::pair::{Layout, pair_of, with_chat};
use crate::setting::{secs, seeds, settled};
use crate::troubles::{nothing_is_wrong, publishes, what_was_done};

fn site(seed: u64, count: usize) -> Simulation {
    let mut template = with_chat();
    template.handlers[1].notify_after = secs(300);

    if count == 2 {
        pair_of(template, seed, Layout::Equal, true)
    } else {
        settled(seed, System::Picored, template, count)
    }
}

fn cut_power(simulation: &mut Simulation, returning: std::ops::Range<usize>) {
    for machine in 0..simulation.len() {
        simulation.power_off(machine);
    }
    simulation.run(secs(3));

    for machine in returning {
        simulation.start(machine);
    }
}

/// The last state of an incident in the chat.
fn last_state<'a>(simulation: &'a Simulation, incident: &str) -> Option<&'a str> {
    let last = simulation.handlers.chat.iter().rfind(|message| message.incident == incident)?;
    Some(&last.state)
}

#[track_caller]
fn dead_server_pages(simulation: &Simulation) {
    nothing_is_wrong(simulation);

    let story = what_was_done(simulation);
    let chat = &simulation.handlers.chat;
    let last = chat.iter().rfind(|message| message.incident == "server/web1").expect(&story);
    assert!(last.pages() && last.text.contains("web1 is still in DNS"), "{chat:#?}\n{story}");
    assert_eq!(last_state(simulation, "dns"), Some("open"), "{chat:#?}\n{story}");

    for message in chat.iter().filter(|message| message.incident == "dns") {
        assert!(message.text.contains("web1 is still in DNS and should be out"), "{chat:#?}\n{story}");
    }
}

#[test]
fn a_restart_of_the_survivor_ends_no_alert_about_a_refused_removal() {
    for seed in seeds(4) {
        let mut simulation = site(seed, 2);
        simulation.provider.refuses_changes = true;
        simulation.power_off(0);
        simulation.run(secs(60));
        dead_server_pages(&simulation);

        simulation.stop_for_restart(1);
        simulation.start(1);
        simulation.run(secs(90));
        dead_server_pages(&simulation);

        simulation.provider.refuses_changes = false;
        publishes(&mut simulation, &[1], 400);
        simulation.run(secs(5));
        assert_eq!(last_state(&simulation, "dns"), Some("resolved"));
    }
}

#[test]
fn a_server_that_stays_in_dns_after_a_power_cut_pages() {
    for seed in seeds(4) {
        let count = 2 + (seed % 2) as usize;
        let mut simulation = site(seed, count);
        simulation.provider.refuses_changes = true;
        cut_power(&mut simulation, 1..count);
        simulation.run(secs(90));

        dead_server_pages(&simulation);
    }
}

#[test]
fn with_a_working_provider_a_power_cut_pages_nobody() {
    for seed in seeds(8) {
        let count = 2 + (seed % 2) as usize;
        let first = (seed / 2 % 2) as usize;
        let mut simulation = site(seed, count);
        cut_power(&mut simulation, first..count);
        simulation.run(secs(120));

        publishes(&mut simulation, &Vec::from_iter(first..count), 0);
        let chat = &simulation.handlers.chat;
        assert!(!chat.iter().any(|message| message.pages()), "seed {seed}: {chat:#?}");
    }
}

#[test]
fn a_server_that_returns_in_maintenance_leaves_dns() {
    for seed in seeds(4) {
        let mut simulation = site(seed, 3);
        simulation.provider.refuses_changes = true;
        let order = MaintenanceOrder { on: true, ..Default::default() };
        simulation.maintain(0, &order).unwrap();
        simulation.run(secs(5));

        cut_power(&mut simulation, 1..3);
        simulation.provider.refuses_changes = false;
        let has_run = |simulation: &Simulation| simulation.leader().is_some();
        simulation.run_until(secs(60), has_run).unwrap();
        simulation.run(secs(2));
        simulation.start(0);

        publishes(&mut simulation, &[1, 2], 20);
    }
}

#[test]
fn no_storm_makes_an_alert_call_a_published_server_out() {
    storms(6, |seed| {
        let count = 2 + (seed % 2) as usize;
        let mut simulation = site(seed, count);
        // A removal in two requests leaves only the dead server for a moment. Minutes after the last refusal, that would count
        // as a stranded record. `writers` has such providers.
        simulation.provider.api = Api::Sets;

        for _ in 0..10 {
            let machine = simulation.rng().random_range(0..count);
            match simulation.rng().random_range(0..6) {
                0 | 1 => simulation.provider.refuses_changes = simulation.rng().random_ratio(2, 3),
                2 => cut_power(&mut simulation, machine.min(1)..count),
                3 if simulation.runs(machine) => {
                    simulation.stop_for_restart(machine);
                    simulation.start(machine);
                }
                _ if !simulation.runs(0) => simulation.start(0),
                _ => simulation.power_off(0),
            }

            let pause = simulation.rng().random_range(5..400);
            simulation.run(secs(pause));
        }

        simulation.provider.refuses_changes = false;
        if !simulation.runs(0) {
            simulation.start(0);
        }
        publishes(&mut simulation, &Vec::from_iter(0..count), 2000);
    });
}
