//! Three voters, and every order of events: each message may come late, again, out of order or never.
//!
//! All clocks always show [`NOW`]. A tick makes everything that a node remembers one second older. So the same situation
//! looks the same at any time, and the number of situations is finite.

use stateright::{Checker, HasDiscoveries, Model, Property};

use super::*;

const NOW: Instant = Instant::from_origin(Duration::from_secs(60));
const TICK: Duration = Duration::from_secs(1);
const VOTERS: usize = 3;
const FIRST_LEADER: usize = 1;
const LEASE_TICKS: u32 = 3;
/// Two clocks may be a tick apart when a lease is granted, and a tick apart the other way round when it expires.
const TRUSTED_TICKS: u32 = 1;
const ONE_LEADER: &str = "never two leaders";

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum Packet {
    /// To every voter.
    VoteRequest(VoteRequest),
    /// From a voter to the node of the ballot.
    VoteResponse(usize, VoteResponse),
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct World {
    nodes: Vec<Lead>,
    /// How far each clock is ahead of the slowest.
    ahead: [u8; VOTERS],
    network: Vec<Packet>,
    restarts: u8,
    decisions: u64,
    /// The most decisions that a majority has accepted.
    accepted: u64,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Action {
    Tick(Option<usize>),
    Campaign(usize),
    Renew(usize),
    Decide(usize),
    Deliver(usize, Box<Packet>),
    /// A node starts again, and gets the state from another one.
    Restart(usize, usize),
}

/// What may happen.
#[derive(Clone, Debug, Default)]
struct Cluster {
    ballots: u64,
    restarts: u8,
    decisions: u64,
    is_drifting: bool,
    /// Whether a node that restarts knows what it has granted.
    has_notes: bool,
    /// How many ticks longer than is safe the leader trusts its lease. Only the test of this model sets it.
    overtrust: u32,
}

fn number(node: &NodeName) -> usize {
    (0..VOTERS).find(|number| name(*number) == *node).unwrap()
}

/// The number of decisions that a state contains.
fn decided(state: &State) -> u64 {
    state.out.len() as u64
}

impl Cluster {
    fn older(&self, world: &mut World, id: usize) {
        let node = &mut world.nodes[id];
        let oldest = NOW.before(node.trusted);
        let age = |sent: Instant| sent.before(TICK).max(oldest);
        node.until = node.until.before(TICK).max(NOW);
        node.grants.values_mut().for_each(|grant| grant.sent = age(grant.sent));
        for packet in &mut world.network {
            let (ballot, sent) = match packet {
                Packet::VoteRequest(ask) => (&ask.ballot, &mut ask.sent),
                Packet::VoteResponse(_, answer) => (&answer.ballot, &mut answer.sent),
            };
            if number(&ballot.node) == id {
                *sent = age(Instant::from_origin(*sent)).since_origin();
            }
        }
    }

    /// Sends a node's question to all. Its own voter answers at once.
    fn send(&self, world: &mut World, id: usize) {
        let Some(ask) = world.nodes[id].ask(NOW, &name(VOTERS)) else { return };
        let answer = world.nodes[id].on_ask(NOW, &ask);
        world.nodes[id].on_answer(&name(id), &answer);
        self.put(world, Packet::VoteRequest(ask));
    }

    /// Of messages that differ in their age only the youngest matters.
    fn put(&self, world: &mut World, packet: Packet) {
        let without_age = |packet: &Packet| match packet.clone() {
            Packet::VoteRequest(ask) => Packet::VoteRequest(VoteRequest { sent: Duration::ZERO, leads: false, ..ask }),
            Packet::VoteResponse(from, answer) => {
                Packet::VoteResponse(from, VoteResponse { sent: Duration::ZERO, ..answer })
            }
        };
        let new = without_age(&packet);
        world.network.retain(|other| without_age(other) != new);
        world.network.push(packet);
        world.network.sort_by_cached_key(|packet| format!("{packet:?}"));
    }
}

impl Model for Cluster {
    type State = World;
    type Action = Action;

    fn init_states(&self) -> Vec<World> {
        let mut nodes = nodes(VOTERS);
        for node in &mut nodes {
            node.lease = TICK * LEASE_TICKS;
            node.trusted = TICK * (TRUSTED_TICKS + self.overtrust);
            node.until = NOW;
        }
        // It starts with a leader, elected by two.
        let mut world =
            World { nodes, ahead: [0; VOTERS], network: Vec::new(), restarts: 0, decisions: 0, accepted: 0 };
        world.nodes[FIRST_LEADER].campaign(Wall(0));
        for _ in 0..2 {
            for voter in 0..2 {
                let ask = world.nodes[FIRST_LEADER].ask(NOW, &name(VOTERS)).unwrap();
                let answer = world.nodes[voter].on_ask(NOW, &ask);
                world.nodes[FIRST_LEADER].on_answer(&name(voter), &answer);
            }
        }
        assert!(world.nodes[FIRST_LEADER].leads(NOW));
        // An election takes five steps. With start states for every age of the lease, up to expired, the search
        // does not have to spend its depth on waiting.
        let tick = |world: &World| self.next_state(world, Action::Tick(None));
        std::iter::successors(Some(world), tick).take(1 + LEASE_TICKS as usize).collect()
    }

    fn actions(&self, world: &World, actions: &mut Vec<Action>) {
        actions.push(Action::Tick(None));
        for (id, node) in world.nodes.iter().enumerate() {
            if self.is_drifting && world.ahead[id] == 0 {
                actions.push(Action::Tick(Some(id)));
            }
            if node.latest < self.ballots && node.bound_until().is_none_or(|until| until <= NOW) {
                actions.push(Action::Campaign(id));
            }
            if node.is_elected() {
                actions.push(Action::Renew(id));
            }
            if world.decisions < self.decisions && node.leads(NOW) && node.is_accepted() {
                actions.push(Action::Decide(id));
            }
            if world.restarts < self.restarts {
                actions.extend((0..VOTERS).filter(|other| *other != id).map(|other| Action::Restart(id, other)));
            }
        }
        for packet in &world.network {
            match packet {
                Packet::VoteRequest(ask) => {
                    let others = (0..VOTERS).filter(|id| *id != number(&ask.ballot.node));
                    actions.extend(others.map(|id| Action::Deliver(id, Box::new(packet.clone()))));
                }
                Packet::VoteResponse(_, answer) => {
                    actions.push(Action::Deliver(number(&answer.ballot.node), Box::new(packet.clone())));
                }
            }
        }
    }

    fn next_state(&self, last: &World, action: Action) -> Option<World> {
        let mut world = last.clone();
        match action {
            Action::Tick(None) => (0..VOTERS).for_each(|id| self.older(&mut world, id)),
            Action::Tick(Some(id)) => {
                self.older(&mut world, id);
                world.ahead[id] += 1;
                let slowest = *world.ahead.iter().min().unwrap();
                world.ahead.iter_mut().for_each(|ahead| *ahead -= slowest);
            }
            Action::Campaign(id) => {
                world.nodes[id].campaign(Wall(0));
                self.send(&mut world, id);
            }
            Action::Renew(id) => self.send(&mut world, id),
            Action::Decide(id) => {
                world.decisions += 1;
                let out = crate::protocol::vote::Out { app: tag(1), member: tag(2), since: world.decisions, weight: 0 };
                world.nodes[id].decide(|state| state.out.push(out));
                self.send(&mut world, id);
            }
            Action::Deliver(to, packet) => match *packet {
                Packet::VoteRequest(ask) => {
                    let answer = world.nodes[to].on_ask(NOW, &ask);
                    // A refusal without news is as good as a loss.
                    if answer.granted || answer.newer.is_some() {
                        self.put(&mut world, Packet::VoteResponse(to, answer));
                    }
                }
                Packet::VoteResponse(from, answer) => {
                    if world.nodes[to].on_answer(&name(from), &answer) {
                        self.send(&mut world, to);
                    }
                }
            },
            Action::Restart(id, other) => {
                let before = &world.nodes[id];
                let mut node = Lead::new(NOW + before.lease, name(id), before.boot + 1, before.lease);
                if self.has_notes {
                    node = node.bound_by(NOW, &before.granted(NOW));
                }
                node.trusted = before.trusted;
                node.expect(VOTERS);
                node.learn(world.nodes[other].state.clone());
                node.latest = world.nodes[other].latest;
                world.nodes[id] = node;
                world.restarts += 1;
            }
        }
        let leaders = world.nodes.iter().filter(|node| node.leads(NOW) && node.is_accepted());
        world.accepted = leaders.map(|node| decided(&node.state)).fold(world.accepted, u64::max);
        (world != *last).then_some(world)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        fn leaders(world: &World) -> impl Iterator<Item = &Lead> {
            world.nodes.iter().filter(|node| node.leads(NOW))
        }
        vec![
            Property::always(ONE_LEADER, |_, world| leaders(world).count() < 2),
            Property::always("a leader knows what was accepted", |cluster: &Self, world| {
                cluster.restarts > 0 || leaders(world).all(|node| decided(&node.state) >= world.accepted)
            }),
            Property::sometimes("another node leads", |_, world| {
                leaders(world).any(|it| it.node != name(FIRST_LEADER))
            }),
        ]
    }
}

/// Explores all histories of this many steps, up to the first violation.
fn explore(cluster: Cluster, steps: usize) -> impl Checker<Cluster> {
    // With one thread the search is strictly breadth-first, so the depth limit cuts off no shorter history.
    let checker = cluster.checker().threads(1).target_max_depth(steps + 2);
    checker.finish_when(HasDiscoveries::AnyFailures).spawn_bfs().join()
}

/// The seventh step takes most of the time, so a plain `cargo test` leaves it to `.ci/run`.
fn check(cluster: Cluster, steps: usize) {
    #[expect(clippy::disallowed_methods, reason = "the test reads it, and not the core")]
    let steps = if std::env::var("PICORED_ALL_SEEDS").is_ok() { steps } else { steps.min(6) };
    explore(cluster, steps).assert_properties();
}

#[test]
fn there_are_never_two_leaders() {
    check(Cluster { ballots: 2, decisions: 1, ..Cluster::default() }, 7);
}

#[test]
fn there_are_never_two_leaders_when_clocks_drift() {
    check(Cluster { ballots: 2, is_drifting: true, ..Cluster::default() }, 7);
}

#[test]
fn there_are_never_two_leaders_when_a_voter_restarts() {
    check(Cluster { ballots: 2, restarts: 1, ..Cluster::default() }, 6);
    check(Cluster { ballots: 2, restarts: 1, has_notes: true, ..Cluster::default() }, 6);
}

#[test]
fn the_model_finds_two_leaders_if_one_trusts_its_lease_too_long() {
    let cluster = Cluster { ballots: 2, overtrust: LEASE_TICKS, ..Cluster::default() };
    assert!(explore(cluster, 6).discovery(ONE_LEADER).is_some());
    // Trusting the whole lease is safe only while the clocks agree.
    let overtrust = LEASE_TICKS - TRUSTED_TICKS;
    let drifting = Cluster { ballots: 2, overtrust, is_drifting: true, ..Cluster::default() };
    assert!(explore(drifting, 7).discovery(ONE_LEADER).is_some());
}
