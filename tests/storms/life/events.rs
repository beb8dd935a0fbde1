//! What happens to a site, and how often. The rates are assumptions, which `docs/measurements.md` repeats.
//!
//! Events follow each other, but a failure and the provider's errors last through the next ones. All times are in seconds.

use std::ops::Range;

use picored_core::node::Reconfiguration;
use picored_sim::Template;
use rand::RngExt;
use rand::seq::IndexedRandom;

use super::layout::Layout;
use super::site::{CALM, Site};

pub(super) const MINUTE: u64 = 60;
pub(super) const HOUR: u64 = 60 * MINUTE;
const DAY: u64 = 24 * HOUR;
const YEAR: u64 = 365 * DAY;

/// The mean pause between two events is never shorter than this.
const MIN_PAUSE: u64 = 10 * MINUTE;
/// Two failovers may differ by one interval of the check, and by rounding.
const JITTER: u64 = 6;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Event {
    /// picored restarts on each server in turn.
    Restart,
    /// The application restarts on each server in turn, without a drain. The web server in front of it answers 502 meanwhile.
    Deploy,
    Reboot,
    UplinkBreak,
    LinkBreak,
    ProviderErrors,
    ProviderOutage,
    Replacement,
    /// A machine or its application fails, and is soon repaired.
    Failure,
    /// Nobody repairs these for days, so they outlast picored's longest timers.
    NeglectedDeath,
    NeglectedHang,
    /// A second site is added. Its zone or its application fails, and the operator removes it from the config.
    RetiredZone,
    RetiredApp,
    /// The application works on only one server, and somebody stops picored there for a while.
    StoppedDaemon,
}

/// How often each event happens in a year.
fn rates(layout: Layout) -> [(Event, usize); 14] {
    let servers = layout.size();
    [
        (Event::Restart, 12),
        (Event::Deploy, 100),
        (Event::Reboot, 12 * servers),
        (Event::UplinkBreak, 12 * servers),
        (Event::LinkBreak, 24),
        (Event::ProviderErrors, 50),
        (Event::ProviderOutage, 2),
        (Event::Replacement, if layout == Layout::Fleet { 100 } else { servers }),
        (Event::Failure, 4 * servers),
        (Event::NeglectedDeath, 1),
        (Event::NeglectedHang, 1),
        (Event::RetiredZone, 1),
        (Event::RetiredApp, 1),
        (Event::StoppedDaemon, usize::from(layout != Layout::Fleet)),
    ]
}

pub(super) struct Life {
    pub(super) site: Site,
    /// The failed machine, and the time of its repair.
    broken: Option<(usize, u64)>,
    /// For how long a failure is neglected.
    neglect: Range<u64>,
    /// While nothing is broken, at most this much of a pause between two events is simulated.
    pub(super) max_pause: u64,
    /// The sum of what was left out of those pauses.
    pub(super) skipped: u64,
    /// The time of each failover that was compared with that of a fresh cluster.
    pub(super) failovers: Vec<u64>,
}

impl Life {
    pub(super) fn new(seed: u64, layout: Layout, template: Template) -> Self {
        Self {
            site: Site::new(seed, layout, template),
            broken: None,
            neglect: 15 * MINUTE..30 * MINUTE,
            max_pause: YEAR,
            skipped: 0,
            failovers: Vec::new(),
        }
    }

    /// Lives through a year's events in this time, or through as many as fit, but at least through one of each kind.
    pub(super) fn live(&mut self, length: u64) {
        if length >= 10 * DAY {
            self.neglect = 4 * DAY..5 * DAY;
        }

        let rates = rates(self.site.layout);
        let per_year: usize = rates.iter().map(|(_, rate)| rate).sum();
        let years = (length as f64 / (per_year as u64 * MIN_PAUSE) as f64).min(length.div_ceil(YEAR) as f64);

        let mut calendar = Vec::new();
        for (event, rate) in rates {
            for _ in 0..(rate as f64 * years).ceil() as usize {
                calendar.push((self.draw(0..length), event));
            }
        }
        calendar.sort_by_key(|(time, _)| *time);

        for (time, event) in calendar {
            self.run_until(time.saturating_sub(self.skipped));
            self.happen(event);
        }
        self.run_until(length - self.skipped);
    }

    /// Repairs everything, and then tries one more death.
    pub(super) fn finish(&mut self) {
        self.calm_down();
        self.fail(self.site.servers[0], true, 10 * MINUTE..11 * MINUTE);
        self.site.run(10 * MINUTE);
        self.calm_down();

        let [picored, fixed, ..] = self.site.visits.each_ref().map(|it| it.lost);
        if picored >= fixed {
            self.site.fail(&format!("lost visits: {picored:.0} s, and {fixed:.0} s with a fixed record"));
        }
    }

    /// Waits until the servers and the provider work.
    pub(super) fn await_repairs(&mut self) {
        self.run_until(self.broken.map_or(0, |(_, repair)| repair).max(self.site.provider_fails_until));
    }

    pub(super) fn calm_down(&mut self) {
        self.repair();
        self.run_until(self.site.provider_fails_until);
        self.site.run(CALM);
    }

    pub(super) fn draw(&mut self, range: Range<u64>) -> u64 {
        self.site.simulation.rng().random_range(range)
    }

    fn choose(&mut self, machines: &[usize]) -> usize {
        *machines.choose(self.site.simulation.rng()).unwrap()
    }

    pub(super) fn wait(&mut self, range: Range<u64>) {
        let seconds = self.draw(range);
        self.site.run(seconds);
    }

    fn run_until(&mut self, time: u64) {
        if let Some((_, repair)) = self.broken.filter(|(_, repair)| *repair <= time) {
            self.site.run(repair.saturating_sub(self.site.now()));
            self.repair();
        }

        let pause = time.saturating_sub(self.site.now());
        let simulated = if self.broken.is_some() { pause } else { pause.min(self.max_pause) };
        self.site.run(simulated);
        self.skipped += pause - simulated;
    }

    pub(super) fn happen(&mut self, event: Event) {
        let working = self.site.working();
        let machine = self.choose(&working);

        match event {
            Event::Restart => working.into_iter().for_each(|machine| self.restart(machine)),
            Event::Deploy => working.into_iter().for_each(|machine| self.deploy(machine)),
            Event::Reboot => self.reboot(machine),
            Event::UplinkBreak => self.break_uplink(machine),
            Event::LinkBreak => self.break_link(machine),
            Event::ProviderErrors => self.break_provider(10..3 * MINUTE),
            Event::ProviderOutage => self.break_provider(15 * MINUTE..30 * MINUTE),
            Event::Replacement if self.site.layout == Layout::Fleet => self.terminate(machine),
            Event::Replacement => self.replace_oldest(),
            Event::Failure => {
                let is_death = self.draw(0..2) == 0;
                self.fail(machine, is_death, 10 * MINUTE..30 * MINUTE);
            }
            Event::NeglectedDeath => self.fail(machine, true, self.neglect.clone()),
            Event::NeglectedHang => self.fail(machine, false, self.neglect.clone()),
            Event::RetiredZone | Event::RetiredApp => {
                let method = self.draw_method();
                self.retire(event, method);
            }
            Event::StoppedDaemon => self.stop_daemon(machine),
        }
        self.wait(20..40);
    }

    pub(super) fn restart(&mut self, machine: usize) {
        self.site.simulation.stop_for_restart(machine);
        self.site.run(1);
        self.site.start(machine);
        self.wait(2..20);
    }

    fn stop_daemon(&mut self, machine: usize) {
        self.await_repairs();
        self.calm_down();

        let mut others = self.site.servers.clone();
        others.retain(|other| *other != machine);
        for other in &others {
            self.site.simulation.set_apps(*other, false);
            self.site.run(7 * MINUTE);
        }

        self.site.simulation.end_daemon_only(machine, false);
        for _ in 0..self.draw(MINUTE..4 * MINUTE) {
            self.site.run(1);
            if !self.site.record().contains(&machine) {
                self.site.fail("wrong removal: the only working server has left DNS");
            }
        }

        self.site.start(machine);
        self.wait(20..40);
        for other in others {
            self.site.simulation.set_apps(other, true);
        }
    }

    fn deploy(&mut self, machine: usize) {
        self.site.simulation.set_errors(machine, 1.0);
        self.site.deploying = Some(machine);
        self.wait(2..15);

        self.site.simulation.set_errors(machine, 0.0);
        self.site.deploying = None;
        self.wait(10..30);
    }

    /// systemd stops the daemon and the application at the same time.
    fn reboot(&mut self, machine: usize) {
        self.site.simulation.stop(machine);
        self.site.simulation.set_apps(machine, false);
        let deadline = self.site.now() + 90;
        while self.site.simulation.runs(machine) && self.site.now() < deadline {
            self.site.run(1);
        }

        self.site.simulation.power_off(machine);
        self.wait(20..90);
        self.site.start(machine);
        self.wait(0..20);
        self.site.simulation.set_apps(machine, true);
    }

    fn break_uplink(&mut self, machine: usize) {
        let cuts = self.site.simulation.go_offline(&[machine]);
        self.site.offline = Some(machine);
        self.wait(5..2 * MINUTE);

        self.site.simulation.go_online(&[machine], &cuts);
        self.site.offline = None;
    }

    /// Half of the breaks are those of a VPN, and leave the way to the other's site open.
    fn break_link(&mut self, machine: usize) {
        let mut others = self.site.working();
        others.retain(|it| *it != machine);
        if others.is_empty() {
            return;
        }

        let other = self.choose(&others);
        let is_full = self.draw(0..2) == 0;
        let cuts = self.site.simulation.cut_links([(machine, other)]);
        self.site.simulation.close_site_paths(is_full && self.site.servers.len() == 2);
        self.site.apart = vec![machine, other];
        self.wait(5..2 * MINUTE);

        self.site.simulation.mend(&cuts);
        self.site.simulation.close_site_paths(false);
        self.site.apart.clear();
    }

    fn break_provider(&mut self, length: Range<u64>) {
        let end = self.site.now() + self.draw(length);
        self.site.provider_fails_until = self.site.provider_fails_until.max(end);
    }

    /// The autoscaler destroys a machine, and starts another.
    fn terminate(&mut self, machine: usize) {
        self.site.simulation.set_apps(machine, false);
        self.site.simulation.terminate(machine);
        self.wait(MINUTE..3 * MINUTE);
        self.add_successor(machine);
    }

    /// The steps of "Replace a server" in the manual, with a new name.
    fn replace_oldest(&mut self) {
        self.repair();
        let old = *self.site.servers.iter().min().unwrap();
        let newest = *self.site.servers.iter().max().unwrap();

        self.site.simulation.set_apps(old, false);
        self.site.simulation.power_off(old);
        self.wait(MINUTE..2 * MINUTE);
        self.site.simulation.forget(newest, old).unwrap();
        self.wait(10..MINUTE);
        self.add_successor(old);
        self.wait(10..MINUTE);

        for machine in self.site.servers.clone() {
            let seeds = self.site.settings(machine).seeds;
            let config = Reconfiguration { seeds, ..self.site.simulation.running_config(machine) };
            self.site.simulation.reconfigure(machine, config).unwrap();
        }
    }

    fn add_successor(&mut self, old: usize) {
        let new = self.site.simulation.len();
        *self.site.servers.iter_mut().find(|it| **it == old).unwrap() = new;
        self.site.install(new);
    }

    /// A server fails, unless one is broken already. After a calm time, it must leave DNS as fast as in a fresh cluster.
    fn fail(&mut self, machine: usize, is_death: bool, length: Range<u64>) {
        if self.broken.is_some() {
            return;
        }

        let server = self.site.servers.iter().position(|it| *it == machine).unwrap();
        let is_judged = self.site.is_calm() && self.site.record().contains(&machine);
        let took = failover(&mut self.site, machine, is_death);

        if is_judged {
            let mut fresh = Site::new(self.site.now(), self.site.layout, self.site.layout.template());
            let usual = failover(&mut fresh, server, is_death);
            self.failovers.push(took);
            if took > usual + JITTER {
                self.site.fail(&format!("slow failover: {took} s, and {usual} s in a fresh cluster"));
            }
        }

        if is_death && self.site.layout == Layout::Fleet {
            self.terminate(machine);
        } else {
            self.broken = Some((machine, self.site.now() + self.draw(length)));
        }
    }

    fn repair(&mut self) {
        let Some((machine, _)) = self.broken.take() else { return };
        if !self.site.simulation.runs(machine) {
            self.site.start(machine);
        }
        self.site.simulation.set_apps(machine, true);
        self.wait(20..40);
    }
}

/// Lets a machine die or its application hang, and waits up to a minute until it is out of DNS. Returns that time.
fn failover(site: &mut Site, machine: usize, is_death: bool) -> u64 {
    let start = site.now();
    site.simulation.set_apps(machine, false);
    if is_death {
        site.simulation.power_off(machine);
    }

    while site.record().contains(&machine) && site.now() < start + MINUTE {
        site.run(1);
    }
    site.now() - start
}
