//! What the tests here have in common: how long they run, and a settled cluster.

use std::time::Duration;

use picored_core::config::{GovernorRules, HttpCheck, Mode, Observe, Selection};
use picored_sim::{Conditions, Simulation, System, Template};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use crate::known::IS_STORM;
pub(crate) use crate::seeds::{number, seeds, seeds_with_variants};

/// How long to simulate a cluster of `nodes` for `node_hours`, unless `PICORED_HOURS` asks for more.
pub(crate) fn length(nodes: usize, node_hours: u64) -> Duration {
    Duration::from_secs(number("PICORED_HOURS").unwrap_or(node_hours).max(1) * 3600) / nodes as u32
}

pub(crate) const fn secs(secs: u64) -> Duration {
    Duration::from_secs(secs)
}

pub(crate) fn lossy(loss: f64) -> Conditions {
    Conditions { loss, ..Conditions::default() }
}

/// `count` machines that have found each other.
pub(crate) fn settled(seed: u64, system: System, template: Template, count: usize) -> Simulation {
    settle(Simulation::new(seed, system, template, count), count)
}

pub(crate) fn settle(mut simulation: Simulation, count: usize) -> Simulation {
    simulation.trace.is_complete = number("PICORED_TRACE").is_some();
    for _ in 0..count {
        simulation.add();
        simulation.run(Duration::from_millis(100));
    }
    simulation.settle(secs(30)).expect("they find each other");
    // By then, what the start caused has been delivered, and checked again.
    simulation.run(secs(15));
    draw_api_in_storms(&mut simulation);
    simulation
}

pub(crate) fn draw_api_in_storms(simulation: &mut Simulation) {
    if IS_STORM.get() {
        simulation.provider.draw_api();
    }
}

pub(crate) fn nodes(seed: u64, count: usize) -> Simulation {
    settled(seed, System::Picored, Template::website(), count)
}

/// Asserts that at most one of a hundred times is longer than `limit`. Each time comes with its seed.
#[expect(clippy::print_stdout, reason = "`--nocapture` shows the figures")]
pub(crate) fn are_in_time(mut times: Vec<(Duration, u64)>, limit: Duration) {
    times.sort();
    let [median, late, longest] = [50, 99, 100].map(|part| times[(times.len() * part).div_ceil(100) - 1]);
    let too_late = times.iter().filter(|(took, _)| *took > limit).count();
    println!("{too_late} of {} over {limit:?}; median {median:?}, 99% {late:?}, longest {longest:?}", times.len());
    assert!(late.0 <= limit, "time and seed: {late:?}");
}

/// A website without delays by the governor, so that each change must soon be in the DNS record.
pub(crate) fn without_holds() -> Template {
    let governor = GovernorRules { budget_ratio: 1.0, panic_ratio: 0.0, flap_hold: Duration::ZERO };
    Template { governor, ..Template::website() }
}

/// A website whose servers probe each other from outside.
pub(crate) fn with_observers() -> Template {
    let mut template = Template::website();
    let check = HttpCheck::get("http://www.example.org/".parse().unwrap());
    template.apps[0].observe = Some(Observe { observers: 3, check });
    template
}

/// The same site with drawn priorities, `min_up` and mode, and in half of the cases a fallback.
pub(crate) fn with_backups(seed: u64, mut template: Template) -> Template {
    let mut rng = StdRng::seed_from_u64(seed.rotate_left(32));
    template.priorities = (0..12).map(|_| rng.random_range(1..=3)).collect();
    let (mode, min_up) = if rng.random_bool(0.4) { (Mode::Single, 1) } else { (Mode::All, rng.random_range(1..=3)) };
    let fallback = if rng.random() { vec![[203, 0, 113, 9].into()] } else { Vec::new() };
    let fallback_after = secs(rng.random_range(5..40));
    template.apps[0].selection = Selection { mode, min_up, fallback, fallback_after, ..Selection::default() };
    template
}

/// [`with_backups`] for a third of the seeds, and the site as it is for the others.
pub(crate) fn perhaps_with_backups(seed: u64, template: Template) -> Template {
    if StdRng::seed_from_u64(seed.rotate_left(16)).random_ratio(1, 3) { with_backups(seed, template) } else { template }
}
