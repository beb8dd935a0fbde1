//! A drill finds that the check of all servers is blind, and the operator corrects that in any order, among other work.
//!
//! The judge knows only which servers still have a blind check: no server may call the site protected while one has.

use std::collections::BTreeSet;

use picored_core::config::{Check, TcpCheck};
use picored_core::types::drill::{DrillReport, DrillStep};
use picored_core::types::status::{DrillResult, ProblemKind, Protection};
use picored_sim::{Simulation, System, Template};
use rand::RngExt;

use crate::known::storms;
use crate::setting::{secs, settled};

fn drill(site: &mut Simulation, machine: usize, result: DrillResult) {
    let report = match result {
        DrillResult::Failed => DrillReport { result, step: Some(DrillStep::Check), ..DrillReport::default() },
        DrillResult::Partial => DrillReport { result, passed: vec![DrillStep::Look], ..DrillReport::default() },
        _ => DrillReport { result, ..DrillReport::default() },
    };
    let app = site.template().apps[0].name.clone();
    site.with_node(machine, |node, now| node.record_drill(now, &app, &report)).unwrap();
}

fn correct_check(site: &mut Simulation, machine: usize) {
    let mut config = site.running_config(machine);
    config.apps[0].check = Check::Tcp(TcpCheck::new("localhost", 8000));
    site.reconfigure(machine, config).unwrap();
}

fn change_ttl(site: &mut Simulation, ttl: u32) {
    for machine in 0..site.len() {
        let mut config = site.running_config(machine);
        config.handlers[0].config.insert("ttl".into(), ttl.to_string());
        site.reconfigure(machine, config).unwrap();
    }
}

fn judge(site: &Simulation, blind: &BTreeSet<usize>) {
    for machine in 0..site.len() {
        let status = site.node(machine).unwrap().status();
        let warns = status.problems.iter().any(|it| it.kind == ProblemKind::Drill);
        let is_protected = status.protection[0].state == Protection::Protected;
        assert_eq!((warns, is_protected), (blind.contains(&machine), blind.is_empty()), "{machine}: {blind:?}");
    }
}

#[test]
fn site_is_protected_exactly_when_no_blind_check_is_left() {
    storms(6, |seed| {
        let count = 3 + (seed % 3) as usize;
        let mut site = settled(seed, System::Picored, Template::website(), count);
        let mut blind = BTreeSet::from_iter(0..count);
        let first = site.rng().random_range(0..count);
        drill(&mut site, first, DrillResult::Failed);
        site.run(secs(10));

        for ttl in 30.. {
            let machine = site.rng().random_range(0..count);
            match site.rng().random_range(0..4) {
                0 => change_ttl(&mut site, ttl),
                1 => drill(&mut site, machine, DrillResult::Partial),
                2 => {
                    correct_check(&mut site, machine);
                    blind.remove(&machine);
                }
                // The operator has corrected the page on this server.
                _ => {
                    drill(&mut site, machine, DrillResult::Passed);
                    blind.remove(&machine);
                }
            }

            site.run(secs(60));
            judge(&site, &blind);
            if blind.is_empty() {
                break;
            }
        }
    });
}
