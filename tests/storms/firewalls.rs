//! Ports close and open on three to six servers, while another server restarts, dies or cannot connect anywhere, or all reload.

use picored_core::types::visit::Reply;
use picored_sim::{Simulation, System, node_name, published};
use rand::RngExt;

use crate::known::storms;
use crate::pair::with_chat;
use crate::setting::{secs, settled};
use crate::troubles::nothing_is_wrong;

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
