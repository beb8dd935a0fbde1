//! "Protected" and "not protected" are true on drawn layouts: [`Invariant::OkIsTrue`].

use picored_core::config::{Mode, TcpCheck, TwoNode};
use picored_core::node::{Output, Reconfiguration};
use picored_core::protocol::message::MaintenanceOrder;
use picored_core::types::status::Protection;
use picored_sim::{Invariant, Simulation, System, Template, judge_protection};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use crate::known::{assert_none, storms};
use crate::setting::{secs, settle, with_observers};

/// One to six servers with drawn settings. Some lack the handler or the site, which they may still observe. One may be
/// away already.
fn layout(seed: u64) -> Simulation {
    let mut rng = StdRng::seed_from_u64(seed.rotate_left(24));
    let count = [1, 2, 2, 2, 3, 3, 3, 4, 5, 6][rng.random_range(0..10)];
    let mut template = if rng.random_ratio(1, 3) { with_observers() } else { Template::website() };
    template.seeds = count.min(2);
    match rng.random_range(0..5) {
        0 | 1 => template.witness = Some(TcpCheck::new("192.0.2.254", 443)),
        2 => template.two_node = TwoNode::TrustSurvivor,
        3 => template.two_node = TwoNode::Hold,
        _ => {}
    }
    if rng.random() {
        template.priorities = (0..count).map(|_| rng.random_range(1..=2)).collect();
    }
    let mode = [Mode::All, Mode::All, Mode::Single, Mode::Primary][rng.random_range(0..4)];
    template.apps[0].selection.mode = mode;
    let mut site = Simulation::new(seed, System::Picored, template, count);
    let mut some = |one_in| (1..count).filter(|_| rng.random_ratio(1, one_in)).collect();
    (site.without_apps, site.without_handlers, site.checks.unwitnessed) = (some(5), some(4), some(5));
    if site.template().apps[0].observe.is_some() && seed.is_multiple_of(2) {
        site.observes_without_apps = true;
        site.without_apps.extend((count > 2).then_some(count - 1));
    }
    let mut site = settle(site, count);
    if mode == Mode::Primary {
        (1..count).for_each(|replica| site.set_apps(replica, false));
    }
    let away = rng.random_range(0..count);
    match rng.random_range(0..10) {
        // In the primary mode, the first machine stays the primary.
        _ if count == 1 || mode == Mode::Primary && away == 0 => {}
        0 | 1 => site.kill(away),
        2 => site.set_apps(away, false),
        3 => site.stop(away),
        4 if mode != Mode::Primary && site.has_apps(away) => {
            site.maintain(away, &MaintenanceOrder { on: true, ..Default::default() }).unwrap();
        }
        _ => {}
    }
    site.run(secs(60));
    site
}

#[test]
fn each_layout_is_protected_exactly_if_it_says_so() {
    let mut answers = Vec::new();
    storms(24, |seed| {
        let mistakes: Vec<_> = judge_protection(|| layout(seed)).iter().map(ToString::to_string).collect();
        let site = layout(seed);
        assert_none(&mistakes, String::new);
        let status = (0..site.len()).find_map(|machine| site.node(machine)).unwrap().status();
        answers.extend(status.protection.into_iter().map(|it| it.state));
    });
    for answer in [Protection::Protected, Protection::Unprotected, Protection::ByChoice] {
        assert!(answers.len() < 24 || answers.contains(&answer), "no layout is {answer:?}");
    }
}

/// The control of the invariant, in both directions.
#[test]
fn an_answer_that_experiments_contradict_is_noticed() {
    let site = |count, change: fn(&mut Simulation)| {
        let mut site = settle(Simulation::new(1, System::Picored, Template::website(), count), count);
        change(&mut site);
        site
    };
    let broken =
        |count, change| Vec::from_iter(judge_protection(|| site(count, change)).into_iter().map(|it| it.invariant));
    assert_eq!([broken(3, |_| {}), broken(2, |_| {})], [[], []]);
    let never_runs = |site: &mut Simulation| {
        site.bug = Some(|it| if matches!(it, Output::Invoke(_)) { Vec::new() } else { vec![it] });
    };
    assert_eq!(broken(3, never_runs), [Invariant::OkIsTrue; 3]);
    // The nodes have not announced their new rule yet.
    let trusts = |site: &mut Simulation| {
        for machine in 0..2 {
            let config = Reconfiguration { two_node: TwoNode::TrustSurvivor, ..site.running_config(machine) };
            site.reconfigure(machine, config).unwrap();
        }
    };
    assert_eq!(broken(2, trusts), [Invariant::OkIsTrue; 2]);
}
