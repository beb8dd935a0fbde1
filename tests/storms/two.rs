//! Two servers that may each act alone: with a witness, or with `trust-survivor`.

use picored_core::config::{TcpCheck, TwoNode};
use picored_core::node::Notice;
use picored_core::types::name::AppName;
use picored_sim::{System, Template, What, node_name};
use rand::RngExt;

use crate::known::storms;
use crate::setting::{perhaps_with_backups, secs, seeds, seeds_with_variants, settled, without_holds};
use crate::troubles::{Troubles, publishes, were_judged, what_was_done};

/// Nodes compare their views at least this often, in seconds.
const EXCHANGE: u64 = 30;

fn template(seed: u64) -> Template {
    if seed.is_multiple_of(2) {
        Template { two_node: TwoNode::TrustSurvivor, ..without_holds() }
    } else {
        Template { witness: Some(TcpCheck::new("192.0.2.1", 443)), ..without_holds() }
    }
}

/// Each may have taken the other one out. Afterwards either of them still survives the other one.
#[test]
fn two_servers_that_acted_alone_are_soon_both_published() {
    let mut judged = 0;
    storms(15, |seed| {
        let template = perhaps_with_backups(seed, template(seed));
        let (mut simulation, mut troubles) = (settled(seed, System::Picored, template, 2), Troubles::default());
        for _ in 0..simulation.rng().random_range(2..10) {
            troubles.stir(&mut simulation);
            let pause = simulation.rng().random_range(1..40);
            simulation.run(secs(pause));
        }
        troubles.mend(&mut simulation);
        simulation.run(secs(EXCHANGE));
        publishes(&mut simulation, &[0, 1], 0);
        let dead = simulation.rng().random_range(0..2);
        simulation.kill(dead);
        simulation.run(secs(25));
        judged += simulation.report().removals.judged;
        publishes(&mut simulation, &[1 - dead], 0);
    });
    were_judged(judged);
}

/// The suspect would get a vote that it does not use, and the survivor would take the lead again and again.
#[test]
fn a_survivor_gives_no_vote_to_a_suspect() {
    for seed in seeds(4) {
        let mut simulation = settled(seed, System::Picored, template(0), 2);
        let (deaf, since) = (simulation.rng().random_range(0..2), simulation.elapsed());
        simulation.cut_one_way(1 - deaf, deaf);
        simulation.run(secs(20));
        let lines = simulation.lines().filter(|line| line.at.since_origin() > since);
        let leaders = lines.filter(|line| matches!(&line.what, What::Notice(it) if matches!(it, Notice::Leader(_))));
        assert!(leaders.count() <= 4);
    }
}

/// One server hears that the other one has gone on without it, and is not heard itself.
#[test]
fn a_survivor_without_a_vote_goes_on_alone() {
    let www = AppName::new("www").unwrap();
    for seed in seeds_with_variants(4, 2) {
        let mut simulation = settled(seed, System::Picored, template(seed), 2);
        let unheard = simulation.rng().random_range(0..2);
        simulation.cut_one_way(unheard, 1 - unheard);
        let pause = simulation.rng().random_range(0..20);
        simulation.run(secs(pause));
        simulation.kill(1 - unheard);
        simulation.run(secs(60));
        assert_eq!(simulation.record(&www), Some(&[node_name(unheard)].into()), "{}", what_was_done(&simulation));
    }
}

/// The server that still hears the other one has no reason to change the record, but may end up as the leader.
#[test]
fn the_leader_corrects_what_the_other_one_wrote_alone() {
    let www = AppName::new("www").unwrap();
    for seed in seeds(10) {
        let mut simulation = settled(seed, System::Picored, template(seed), 2);
        simulation.run(secs(60));
        let unheard = simulation.rng().random_range(0..2);
        simulation.set_loss(0.1);
        let cut = simulation.cut_one_way(unheard, 1 - unheard);
        let apart = simulation.rng().random_range(5..20);
        simulation.run(secs(apart));
        simulation.set_loss(0.0);
        simulation.mend(&[cut]);
        simulation.run(secs(EXCHANGE));
        assert_eq!(simulation.record(&www).map(|record| record.len()), Some(2), "{}", what_was_done(&simulation));
    }
}
