//! Each node reports that a server has left or entered DNS once, and only if the provider's record has changed.

use picored_core::types::event::RunEnd;
use picored_core::uptime::{DnsChange, DnsWatch};
use picored_sim::{Simulation, System, Template};

use crate::setting::{secs, settled};

/// Runs for five minutes, in which each node must report `expected`: whether the last server was added.
#[track_caller]
fn all_report(simulation: &mut Simulation, watches: &mut [DnsWatch], expected: &[bool]) {
    let mut reported = vec![Vec::new(); watches.len()];
    for _ in 0..300 {
        simulation.run(secs(1));
        for (machine, watch) in watches.iter_mut().enumerate() {
            let changes = watch.changes(simulation.node(machine).unwrap(), simulation.now_on(machine).at);
            for DnsChange { app, member, is_added, .. } in changes {
                assert_eq!(simulation.record(&app).unwrap().contains(&member), is_added, "{member}");
                reported[machine].push(is_added);
            }
        }
    }
    assert_eq!(reported, vec![expected; watches.len()]);
}

#[test]
fn a_change_is_reported_when_the_provider_has_accepted_it() {
    let mut simulation = settled(1, System::Picored, Template::website(), 3);
    let mut watches: [DnsWatch; 3] = Default::default();
    all_report(&mut simulation, &mut watches, &[]);

    simulation.run_takes = secs(4);
    for is_healthy in [false, true] {
        simulation.run_ends = (0..3).map(|machine| (machine, RunEnd::Retry("status 500".into()))).collect();
        simulation.set_apps(2, is_healthy);
        all_report(&mut simulation, &mut watches, &[]);

        simulation.run_ends.clear();
        all_report(&mut simulation, &mut watches, &[is_healthy]);
    }
}
