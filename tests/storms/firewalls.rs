//! Ports close and open on three to six servers, while another server restarts, dies or cannot connect anywhere, or all reload.
//! Firewalls also ban only the other servers, while servers fail or join. The visitors judge what DNS does then.

use picored_core::types::visit::Reply;
use picored_sim::{Firewall, Simulation, System, Template, node_name, published};
use rand::RngExt;

use crate::known::storms;
use crate::outage::record;
use crate::pair::with_chat;
use crate::setting::{perhaps_with_backups, secs, settled};
use crate::troubles::{nothing_is_wrong, publishes};

fn block_outgoing(simulation: &mut Simulation, machine: usize) {
    for other in (0..simulation.len()).filter(|it| *it != machine) {
        simulation.visits.paths.insert((machine, published(other, 0)[0]), Reply::Silent("timed out".into()));
    }
}

#[test]
fn each_closed_port_has_one_alert_and_no_open_one_has_any() {
    storms(8, |seed| {
        let count = 3 + (seed % 4) as usize;
        let mut simulation = settled(seed, System::Picored, with_chat(), count);
        simulation.visits.has_timeouts = true;
        simulation.run(secs(70));

        for _ in 0..4 {
            let closed = simulation.rng().random_range(0..count);
            let other = (closed + simulation.rng().random_range(1..count)) % count;
            let longest = if simulation.rng().random_ratio(1, 4) { 15 } else { 200 };
            let [before, after] = [(); 2].map(|()| secs(simulation.rng().random_range(1..longest)));
            let earlier = simulation.handlers.chat.len();

            let closure = simulation.close_port(closed);
            simulation.run(before);
            match simulation.rng().random_range(0..5) {
                0 => simulation.start(other),
                // The last two servers of a site have no third one to compare with.
                1 if count > 3 => simulation.power_off(other),
                2 => block_outgoing(&mut simulation, other),
                3 => (0..count).for_each(|machine| simulation.node_mut(machine).repeat_visits()),
                _ => {}
            }
            simulation.run(after);

            simulation.open_port(&closure);
            simulation.visits.paths.clear();
            if !simulation.runs(other) {
                simulation.start(other);
            }
            simulation.run(secs(400));

            for message in simulation.handlers.chat[earlier..].iter().filter(|it| it.incident.starts_with("port/")) {
                assert_eq!(message.incident, format!("port/{}", node_name(closed)));
            }
        }

        simulation.judge_healed();
        nothing_is_wrong(&simulation);
    });
}

/// A site with visitors and a short TTL.
fn visited_site(seed: u64, mut template: Template, count: usize) -> Simulation {
    template.handlers[0].config.insert("ttl".into(), "10".into());
    let mut simulation = settled(seed, System::Picored, template, count);
    simulation.visits.has_timeouts = true;
    simulation.run(secs(70));
    simulation.admit_visitors();
    simulation
}

fn draw_firewall(simulation: &mut Simulation) -> Firewall {
    [Firewall::Open, Firewall::BansPeers, Firewall::BansPeers, Firewall::Closed][simulation.rng().random_range(0..4)]
}

#[test]
fn closed_ports_and_bans_leave_no_visitor_worse_off() {
    storms(6, |seed| {
        let count = 2 + (seed % 4) as usize;
        let mut simulation = visited_site(seed, perhaps_with_backups(seed, Template::website()), count);
        let has_backups = !simulation.template().priorities.is_empty();

        for _ in 0..6 {
            let machine = simulation.rng().random_range(0..count);
            let firewall = draw_firewall(&mut simulation);
            simulation.set_firewall(machine, firewall);

            // A failover to a backup can lead to a closed port, which the visitors of a fixed record never meet. Nor can picored
            // know whether the port of the last healthy server is closed to them.
            let other = simulation.rng().random_range(0..count);
            match simulation.rng().random_range(0..4) {
                0 if !has_backups => simulation.set_apps(other, !simulation.apps_answer(other)),
                1 => {
                    simulation.stop_for_restart(other);
                    simulation.start(other);
                }
                _ => {}
            }

            simulation.run(secs(600));
            simulation.judge_visits();
        }

        for machine in 0..count {
            simulation.set_firewall(machine, Firewall::Open);
            simulation.set_apps(machine, true);
        }
        publishes(&mut simulation, &Vec::from_iter(0..count), 900);
    });
}

#[test]
fn new_server_behind_a_closed_port_gets_no_visitor() {
    storms(6, |seed| {
        let count = 1 + (seed % 4) as usize;
        let mut simulation = visited_site(seed, Template { seeds: 1, ..Template::website() }, count);

        let new = simulation.add_newcomer();
        simulation.set_firewall(new, Firewall::Closed);
        for _ in 0..3 {
            let pause = simulation.rng().random_range(1..100);
            simulation.run(secs(pause));

            let machine = simulation.rng().random_range(0..=count);
            simulation.stop_for_restart(machine);
            simulation.start(machine);
        }
        simulation.run(secs(200));
        simulation.judge_visits();
        assert!(!record(&simulation).contains(&new));

        simulation.set_firewall(new, Firewall::Open);
        publishes(&mut simulation, &Vec::from_iter(0..=count), 120);
    });
}

#[test]
fn no_failure_deletes_the_a_record() {
    storms(6, |seed| {
        let count = 3 + (seed % 3) as usize;
        let mut template = Template::website();
        template.apps[0].publish = vec![published(0, 1)[1]];
        let mut simulation = visited_site(seed, template, count);
        for machine in 0..2 {
            let mut config = simulation.running_config(machine);
            config.apps[0].publish.push(published(machine, 0)[0]);
            simulation.reconfigure(machine, config).unwrap();
        }

        for _ in 0..20 {
            let pause = simulation.rng().random_range(5..60);
            simulation.run(secs(pause));
            assert!(simulation.addresses(&simulation.template().apps[0].name).iter().any(|it| it.is_ipv4()));

            let machine = simulation.rng().random_range(0..count);
            simulation.set_apps(machine, !simulation.apps_answer(machine));
        }

        (0..count).for_each(|machine| simulation.set_apps(machine, true));
        publishes(&mut simulation, &Vec::from_iter(0..count), 900);
    });
}
