//! The rules one by one, every order of events for three voters, and long troubles for seven.
#![allow(clippy::unwrap_used, reason = "a test's own values")]

mod orders;
mod trouble;

use super::*;

const LEASE: Duration = Duration::from_secs(4);

fn name(number: usize) -> NodeName {
    NodeName::new(&format!("web{number}")).unwrap()
}

fn these(numbers: &[usize]) -> BTreeSet<NodeName> {
    numbers.iter().map(|number| name(*number)).collect()
}

fn at(ms: u64) -> Instant {
    Instant::from_origin(Duration::from_secs(60) + Duration::from_millis(ms))
}

/// Nodes that know each other and have been up for a while.
fn nodes(count: usize) -> Vec<Lead> {
    let new = |number| {
        let mut node = Lead::new(at(0), name(number), 1, LEASE);
        node.expect(count);
        node
    };
    (0..count).map(new).collect()
}

/// Node `from` asks these nodes, and gets their answers.
fn ask(nodes: &mut [Lead], from: usize, to: &[usize], ms: u64) {
    for voter in to {
        let Some(ask) = nodes[from].ask(at(ms), &name(*voter)) else { return };
        let answer = nodes[*voter].on_ask(at(ms), &ask);
        nodes[from].on_answer(&name(*voter), &answer);
    }
}

/// Node `leader` is elected by these nodes, if it can be.
fn elect(nodes: &mut [Lead], leader: usize, by: &[usize], ms: u64) -> bool {
    nodes[leader].campaign(Wall(ms));
    ask(nodes, leader, by, ms);
    ask(nodes, leader, by, ms);
    nodes[leader].leads(at(ms))
}

#[test]
fn a_majority_elects_a_leader_for_one_lease() {
    let mut nodes = nodes(3);
    assert!(!elect(&mut nodes, 0, &[0], 0), "one of three");
    assert!(elect(&mut nodes, 0, &[0, 1], 1));
    assert!(nodes[0].leads(at(3500)) && !nodes[0].leads(at(3700)));
    ask(&mut nodes, 0, &[0, 1], 3500);
    assert!(nodes[0].leads(at(7000)), "it was renewed");
}

#[test]
fn nobody_else_is_elected_during_a_lease() {
    let mut nodes = nodes(3);
    assert!(elect(&mut nodes, 0, &[0, 1], 0));
    assert!(!elect(&mut nodes, 2, &[1, 2], 3900));
    assert!(elect(&mut nodes, 2, &[1, 2], 4000));
    // The first leader hears of it, and does not take the voter back.
    ask(&mut nodes, 0, &[0, 1], 4100);
    assert!(!nodes[0].leads(at(4100)) && !nodes[0].is_elected());
}

#[test]
fn a_voter_that_has_just_started_grants_nothing() {
    let mut nodes = nodes(3);
    assert!(elect(&mut nodes, 0, &[0, 1], 0));
    nodes[1] = Lead::new(at(100) + LEASE, name(1), 2, LEASE);
    assert!(!elect(&mut nodes, 2, &[1, 2], 4000));
    assert!(elect(&mut nodes, 2, &[1, 2], 4100));
}

#[test]
fn a_voter_that_knows_its_last_lease_keeps_to_it() {
    let mut nodes = nodes(3);
    assert!(elect(&mut nodes, 0, &[0, 1], 0));
    nodes[1] = Lead::new(at(100) + LEASE, name(1), 2, LEASE).bound_by(at(100), &nodes[1].granted(at(100)));
    assert!(!elect(&mut nodes, 2, &[1, 2], 200));
    let state = nodes[0].state().clone();
    nodes[1].learn(state);
    ask(&mut nodes, 0, &[0, 1], 3000);
    assert!(nodes[0].leads(at(6000)), "it renews the lease without a pause");
    assert_eq!(nodes[0].granted(at(3000)), Lease::default(), "a leader's own lease ends with it");
}

#[test]
fn a_voter_that_has_lost_its_memory_elects_nobody_beside_the_leader() {
    let mut nodes = nodes(3);
    assert!(elect(&mut nodes, 0, &[0, 1, 2], 0));
    nodes[0].decide(|state| state.voters = Voters::These(these(&[0, 1, 2])));
    ask(&mut nodes, 0, &[0, 1, 2], 100);
    nodes[1] = Lead::new(at(200), name(1), 2, LEASE).without_memory();
    assert!(!elect(&mut nodes, 2, &[1, 2], 4099), "it does not know that there is a leader");
    let state = nodes[2].state().clone();
    nodes[1].learn(state);
    assert!(!elect(&mut nodes, 2, &[1, 2], 4100), "it may have granted a lease");
    assert!(elect(&mut nodes, 2, &[1, 2], 8100));
}

#[test]
fn the_next_leader_knows_what_was_accepted() {
    let mut nodes = nodes(3);
    assert!(elect(&mut nodes, 0, &[0, 1], 0));
    let out = crate::protocol::vote::Out { app: tag(1), member: tag(2), since: 3, weight: 16 };
    nodes[0].decide(|state| state.out.push(out));
    assert!(!nodes[0].is_accepted());
    ask(&mut nodes, 0, &[0, 1], 100);
    assert!(nodes[0].is_accepted());
    assert!(elect(&mut nodes, 2, &[1, 2], 5000));
    assert_eq!(nodes[2].state().out, [out]);
}

fn tag(number: u8) -> crate::protocol::node_state::ShortDigest {
    crate::protocol::node_state::ShortDigest::new(&[number; 32])
}

#[test]
fn a_change_of_voters_needs_both_groups() {
    let mut nodes = nodes(5);
    assert!(elect(&mut nodes, 0, &[0, 1, 2], 0));
    let change = |state: &mut State| {
        state.before = Some(std::mem::replace(&mut state.voters, Voters::These(these(&[0, 3, 4]))));
    };
    nodes[0].decide(change);
    ask(&mut nodes, 0, &[0, 3], 100);
    assert!(!nodes[0].is_accepted(), "three of the five old ones did not hear of it");
    ask(&mut nodes, 0, &[1], 200);
    assert!(nodes[0].is_accepted());
    nodes[0].decide(|state| state.before = None);
    ask(&mut nodes, 0, &[0, 3], 300);
    assert!(nodes[0].is_accepted() && nodes[0].is_voter(&name(4)) && !nodes[0].is_voter(&name(1)));
}

#[test]
fn voters_that_are_gone_do_not_count() {
    let mut nodes = nodes(3);
    assert!(elect(&mut nodes, 0, &[0, 1, 2], 0));
    nodes[0].decide(|state| state.voters = Voters::These(these(&[0, 1, 2])));
    nodes[0].set_gone(these(&[1, 2]));
    ask(&mut nodes, 0, &[0], 100);
    assert!(nodes[0].is_accepted() && nodes[0].leads(at(3600)));
}

#[test]
fn of_two_nodes_that_went_on_alone_the_later_ballot_counts() {
    let mut nodes = nodes(2);
    for (node, ms) in [(0, 1), (1, 2)] {
        nodes[node].force(Wall(ms), these(&[node]));
        ask(&mut nodes, node, &[node], ms);
        assert!(nodes[node].leads(at(ms)));
    }
    ask(&mut nodes, 0, &[1], 100);
    assert!(!nodes[0].is_candidate() && nodes[1].leads(at(100)));
    assert_eq!(nodes[0].state(), nodes[1].state());
}

#[test]
fn a_clock_that_is_behind_gives_no_lower_ballot() {
    let mut nodes = nodes(2);
    nodes[0].force(Wall(3_600_000), these(&[0]));
    let before = nodes[0].state().clone();
    nodes[0] = Lead::new(at(0), name(0), 2, LEASE);
    nodes[0].learn(before.clone());
    assert!(elect(&mut nodes, 0, &[0], 100));
    assert!(nodes[0].stamp() > before.stamp());
}

#[test]
fn a_group_whose_voters_have_all_left_has_no_say() {
    let mut nodes = nodes(2);
    assert!(elect(&mut nodes, 0, &[0, 1], 0));
    let change = |state: &mut State| {
        (state.voters, state.before) = (Voters::These(these(&[0, 1])), Some(Voters::These(these(&[0]))));
    };
    nodes[0].decide(change);
    ask(&mut nodes, 0, &[0, 1], 100);
    nodes[1].set_gone(these(&[0]));
    assert!(elect(&mut nodes, 1, &[1], 5000));
    nodes[1].set_gone(these(&[0, 1]));
    assert!(!nodes[1].leads(at(5000)), "nobody is left");
}
