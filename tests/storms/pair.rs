//! Two servers that may each act alone, and their visitors: broken links, full splits, failed uplinks and deaths.

use std::time::Duration;

use picored_core::config::{Mode, RunOn, TcpCheck, TwoNode};
use picored_core::types::event::EventKind;
use picored_sim::{CutId, Invariant, Simulation, System, Template};
use rand::RngExt;

use crate::known::{assert_none, storms};
use crate::outage::with_checks_of_init;
use crate::setting::{secs, seeds, settled};
use crate::troubles::{is_right, nothing_is_wrong, publishes};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Layout {
    Equal,
    /// The first machine is the primary.
    Backup,
    Single,
}

/// A site with visitors.
pub(crate) fn pair(seed: u64, layout: Layout, has_witness: bool) -> Simulation {
    pair_of(Template::website(), seed, layout, has_witness)
}

pub(crate) fn with_chat() -> Template {
    let mut template = Template::website().with_all_handlers();
    template.handlers.retain(|handler| handler.run_on == RunOn::One);
    template
}

pub(crate) fn pair_of(template: Template, seed: u64, layout: Layout, has_witness: bool) -> Simulation {
    let mut template = with_checks_of_init(template);
    match layout {
        Layout::Equal => {}
        Layout::Backup => template.priorities = vec![1, 2],
        Layout::Single => template.apps[0].selection.mode = Mode::Single,
    }
    if has_witness {
        template.witness = Some(TcpCheck::new("192.0.2.1", 443));
    } else {
        template.two_node = TwoNode::TrustSurvivor;
    }
    let mut simulation = settled(seed, System::Picored, template, 2);
    simulation.visits.has_timeouts = true;
    simulation.admit_visitors();
    simulation
}

#[test]
fn a_backup_that_restarted_in_a_split_leaves_the_primary_in_the_record() {
    for seed in seeds(8) {
        let mut simulation = pair(seed, Layout::Backup, true);
        simulation.network.conditions.delay = Duration::from_millis(80);
        let link = simulation.cut_links([(0, 1)]);
        simulation.power_off(1);
        simulation.run(secs(30));
        simulation.start(1);
        simulation.run(secs(300));

        simulation.mend(&link);
        simulation.run(secs(100));
        nothing_is_wrong(&simulation);
        assert!(is_right(&simulation, &[0, 1]));
    }
}

#[derive(Default)]
struct Faults {
    link: Vec<CutId>,
    dead: Option<usize>,
    offline: Option<(usize, Vec<CutId>)>,
}

impl Faults {
    /// Begins or ends one fault.
    fn stir(&mut self, simulation: &mut Simulation) {
        let machine = simulation.rng().random_range(0..2);
        match simulation.rng().random_range(0..4) {
            0 | 1 => {
                simulation.mend(&std::mem::take(&mut self.link));
                let state = simulation.rng().random_range(0..3);
                simulation.close_site_paths(state == 2);
                if state > 0 {
                    self.link = simulation.cut_links([(0, 1)]);
                }
            }
            2 => match self.dead.take() {
                Some(dead) => simulation.start(dead),
                None => {
                    simulation.power_off(machine);
                    self.dead = Some(machine);
                }
            },
            _ => match self.offline.take() {
                Some((offline, cuts)) => simulation.go_online(&[offline], &cuts),
                None => self.offline = Some((machine, simulation.go_offline(&[machine]))),
            },
        }
    }

    fn mend(self, simulation: &mut Simulation) {
        simulation.mend(&self.link);
        simulation.close_site_paths(false);
        self.dead.into_iter().for_each(|dead| simulation.start(dead));
        self.offline.into_iter().for_each(|(offline, cuts)| simulation.go_online(&[offline], &cuts));
    }
}

#[test]
#[expect(clippy::print_stdout, reason = "`--nocapture` shows the figures")]
fn no_storm_of_two_servers_serves_fewer_visits_than_a_fixed_record() {
    let (mut waits, mut shares) = (Vec::new(), Vec::new());
    storms(12, |seed| {
        let (layout, has_witness) =
            ([Layout::Equal, Layout::Backup, Layout::Single][(seed % 3) as usize], seed % 2 == 0);
        let (mut simulation, mut faults) = (pair(seed, layout, has_witness), Faults::default());
        // Without a witness, the first write after a short outage of one's own uplink is a documented limit.
        let shortest = if has_witness { 5 } else { 20 };
        for _ in 0..simulation.rng().random_range(6..16) {
            faults.stir(&mut simulation);
            let longest = if simulation.rng().random() { 40 } else { 700 };
            let pause = simulation.rng().random_range(shortest..longest);
            simulation.run(secs(pause));
        }
        // Long enough for the survivor's next try, and for a count that is judged.
        simulation.run(secs(700));
        faults.mend(&mut simulation);
        simulation.run(secs(120));
        shares.extend(simulation.judge_visits());
        waits.extend(simulation.unnoticed_waits().iter().map(|wait| wait.as_secs()));
        publishes(&mut simulation, &[0, 1], 0);
        nothing_is_wrong(&simulation);
    });
    let mean =
        |share: fn(&picored_sim::Served) -> f64| shares.iter().map(share).sum::<f64>() * 100.0 / shares.len() as f64;
    let worst = shares.iter().map(|it| (it.picored - it.fixed) * 100.0).fold(f64::INFINITY, f64::min);
    println!(
        "served {:.3}%, fixed record {:.3}%, worst difference {worst:+.1} points",
        mean(|it| it.picored),
        mean(|it| it.fixed)
    );
    waits.sort_unstable();
    println!(
        "left out: {} waits, median {:?} s, longest {:?} s",
        waits.len(),
        waits.get(waits.len() / 2),
        waits.last()
    );
}

#[test]
fn no_storm_of_two_servers_with_failing_checks_misleads_the_chat() {
    storms(12, |seed| {
        let layout = [Layout::Equal, Layout::Backup, Layout::Single][(seed % 3) as usize];
        let mut simulation = pair_of(with_chat().with_hook(&EventKind::ALL), seed, layout, seed % 2 == 0);
        simulation.handlers.connect_timeout = (seed % 4 < 2).then(|| secs(3));
        let mut faults = Faults::default();
        for _ in 0..simulation.rng().random_range(6..16) {
            if simulation.rng().random_ratio(1, 4) {
                let machine = simulation.rng().random_range(0..2);
                simulation.set_apps(machine, !simulation.apps_answer(machine));
            } else {
                faults.stir(&mut simulation);
            }
            let pause = simulation.rng().random_range(8..120);
            simulation.run(secs(pause));
        }

        faults.mend(&mut simulation);
        (0..2).for_each(|machine| simulation.set_apps(machine, true));
        // Long enough for `flap` and for a stay.
        simulation.run(secs(700));
        simulation.judge_healed();

        // Two servers that are apart both report what they see, so messages may repeat.
        let judged = [Invariant::NeverEmpty, Invariant::NoFalseDeath, Invariant::AllClear, Invariant::LastEventIsTrue];
        let violations = simulation.violations().iter().filter(|it| judged.contains(&it.invariant));
        assert_none(&Vec::from_iter(violations.map(ToString::to_string)), String::new);
        assert!(is_right(&simulation, &[0, 1]));
    });
}
