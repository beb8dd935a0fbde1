//! Three versions in a row, and then a rollback. Each seed draws how long and how much the second one has run.

use picored_core::types::event::{EventKind, RunEnd, StopReason};
use picored_core::types::name::HandlerName;
use picored_sim::{Simulation, System, version};
use rand::RngExt;

use crate::known::storms;
use crate::setting::{secs, settle, without_holds};

const DAY: u64 = 24 * 3600;

struct Site {
    simulation: Simulation,
    handler: HandlerName,
}

impl Site {
    fn new(seed: u64, handler: &str) -> Self {
        let template = without_holds().with_hook(&[EventKind::AppDown, EventKind::AppUp]);
        let count = 3 + (seed % 2) as usize;
        let mut simulation = Simulation::new(seed, System::Picored, template, count);
        // A daemon's clock begins a day before its start, so that a probation can have begun by then.
        simulation.run(secs(DAY));

        let simulation = settle(simulation, count);
        Self { simulation, handler: handler.parse().unwrap() }
    }

    fn upgrade(&mut self, mark: u8) {
        for machine in 0..self.simulation.len() {
            self.simulation.upgrade(machine, &self.handler, mark);
        }
        self.simulation.run(secs(5));
    }

    /// Restarts the daemons one by one, with clocks that are `days` ahead.
    fn restart(&mut self, days: u64) {
        for machine in 0..self.simulation.len() {
            self.simulation.set_clock_forward(machine, secs(days * DAY));
        }
        for machine in 0..self.simulation.len() {
            self.simulation.start(machine);
            self.simulation.run(secs(20));
        }
    }

    /// Takes a server out and back in. Returns how many events the receiver has got.
    fn cause_events(&mut self) -> usize {
        let before = self.simulation.handlers.received.len();
        let count = self.simulation.len();
        let machine = self.simulation.rng().random_range(0..count);
        for is_up in [false, true] {
            self.simulation.set_apps(machine, is_up);
            self.simulation.run(secs(60));
        }
        self.simulation.handlers.received.len() - before
    }

    fn break_version(&mut self, mark: u8) {
        let trap = RunEnd::Stopped(StopReason::Trap, "unreachable".into());
        self.simulation.handlers.bad_versions.insert(version(mark), trap);
    }

    /// Installs a version that crashes, or that the operator takes back.
    fn upgrade_and_go_back(&mut self, mark: u8, crashes: bool) {
        if crashes {
            self.break_version(mark);
            return self.upgrade(mark);
        }

        self.upgrade(mark);
        for machine in 0..self.simulation.len() {
            self.simulation.roll_back(machine, &self.handler);
        }
    }

    fn assert_works_with(&mut self, mark: u8) {
        assert!(self.cause_events() >= 2, "events are lost");
        for machine in 0..self.simulation.len() {
            assert_eq!(self.simulation.handlers.running(machine, &self.handler), Some(version(mark)), "on {machine}");
        }
    }
}

#[test]
fn all_servers_go_one_version_back() {
    storms(12, |seed| {
        let mut site = Site::new(seed, if seed % 4 == 3 { "dns" } else { "hook" });
        site.upgrade(2);

        // Ten runs prove a version at once. With fewer, it has to last a day.
        let outages = [0, 1, 8][seed as usize % 3];
        for _ in 0..outages {
            site.cause_events();
        }
        if outages < 8 || site.handler.as_str() == "dns" {
            let days = site.simulation.rng().random_range(1..60);
            site.restart(days);
        }

        let crashes = site.simulation.rng().random();
        site.upgrade_and_go_back(3, crashes);
        site.assert_works_with(2);
    });
}

#[test]
fn a_fallback_that_has_never_run_has_a_fallback_too() {
    storms(4, |seed| {
        let mut site = Site::new(seed, "hook");
        // The first version is built in, and the second one is pinned.
        let proven = if seed % 4 < 2 { 1 } else { 2 };
        if proven == 2 {
            site.upgrade(2);
            site.restart(2);
        }

        site.upgrade(3);
        site.restart(30);
        site.break_version(3);
        site.upgrade_and_go_back(4, true);
        if site.simulation.rng().random() {
            site.restart(0);
        }
        site.assert_works_with(proven);
    });
}

#[test]
fn an_outage_of_the_receiver_rolls_no_proven_version_back() {
    storms(2, |seed| {
        let mut site = Site::new(seed, "hook");
        site.upgrade(2);
        site.restart(30);
        site.cause_events();

        site.simulation.handlers.receiver_failures = 1.0;
        site.cause_events();
        site.simulation.run(secs(900));
        site.simulation.handlers.receiver_failures = 0.0;
        site.simulation.run(secs(900));
        site.assert_works_with(2);
    });
}
