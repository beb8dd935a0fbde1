//! Seven nodes whose voters come and go, on a network that loses, delays, repeats and splits, with clocks that run
//! differently. Nodes stand still, crash, and come back without memory.

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::*;
use crate::seeds::seeds;
use crate::types::time::TimerQueue;

const NODES: usize = 7;

#[derive(Clone, Debug)]
enum Event {
    VoteRequest(usize, VoteRequest),
    VoteResponse(usize, usize, VoteResponse),
    /// A node looks what is due.
    Wake(usize, u64),
    Start(usize),
    Fault,
}

struct Machine {
    node: Lead,
    is_up: bool,
    /// Nothing happens on it before. Its clock goes on.
    stalled_until: u64,
    /// Its clock is this many millionths too fast.
    rate: i64,
    asked: Instant,
    round: Instant,
    next_try: Instant,
}

/// A rule that the nodes do not follow.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Broken {
    /// A lease counts from the answer, not from the question.
    CountedFromAnswer,
    /// A voter that has just started grants a lease at once.
    NotMute,
    /// New voters count without the old ones.
    NewVotersAlone,
}

struct Sim {
    broken: Option<Broken>,
    rng: StdRng,
    now: u64,
    events: TimerQueue<Event>,
    machines: Vec<Machine>,
    /// Pairs that do not hear each other, the listener last.
    cut: BTreeSet<(usize, usize)>,
    loss: f64,
    leaders: BTreeSet<Ballot>,
    changes: usize,
}

impl Machine {
    fn clock(&self, now: u64) -> Instant {
        let ms = now as i64 + now as i64 * self.rate / 1_000_000;
        Instant::from_origin(Duration::from_millis(ms as u64) + LEASE * 2)
    }
}

impl Sim {
    fn new(seed: u64, broken: Option<Broken>) -> Self {
        let mut rng = StdRng::seed_from_u64(seed);
        let start = |node| Machine {
            node,
            is_up: true,
            stalled_until: 0,
            rate: rng.random_range(-20_000..20_000),
            asked: Instant::default(),
            round: Instant::default(),
            next_try: Instant::default(),
        };
        let machines = nodes(NODES).into_iter().map(|node| Lead { until: Instant::default(), ..node }).map(start);
        let machines: Vec<_> = machines.collect();
        let (events, cut) = (TimerQueue::default(), BTreeSet::new());
        let mut sim =
            Self { broken, rng, now: 0, events, machines, cut, loss: 0.05, leaders: BTreeSet::new(), changes: 0 };
        (0..NODES).for_each(|id| sim.after(1, Event::Wake(id, 1)));
        sim.after(500, Event::Fault);
        sim
    }

    fn after(&mut self, ms: u64, event: Event) {
        self.events.push(Instant::from_origin(Duration::from_millis(self.now + ms)), event);
    }

    fn send(&mut self, from: usize, to: usize, event: &Event) {
        let copies = if from != to && self.rng.random_bool(0.05) { 2 } else { 1 };
        for _ in 0..copies {
            if from != to && (self.cut.contains(&(from, to)) || self.rng.random_bool(self.loss)) {
                continue;
            }
            let at_most = if self.rng.random_bool(0.04) { 9000 } else { 250 };
            let ms = if from == to { 0 } else { self.rng.random_range(1..at_most) };
            self.after(ms, event.clone());
        }
    }

    fn ask_all(&mut self, id: usize) {
        let machine = &mut self.machines[id];
        machine.asked = machine.clock(self.now);
        for to in 0..NODES {
            let machine = &self.machines[id];
            let ask = machine.node.ask(machine.asked, &name(to)).filter(|_| machine.node.is_voter(&name(to)));
            if let Some(ask) = ask {
                self.send(id, to, &Event::VoteRequest(to, ask));
            }
        }
    }

    fn wake(&mut self, id: usize) {
        let machine = &mut self.machines[id];
        let (now, node) = (machine.clock(self.now), &mut machine.node);
        if node.is_elected() {
            let is_done = node.is_accepted() && node.is_answered(machine.round);
            if !node.leads(now) && now.since(machine.next_try) >= LEASE {
                node.give_up();
            } else if is_done && node.leads(now) && self.rng.random_bool(0.08) {
                self.change(id);
            } else if now.since(machine.round) >= LEASE / 2 || !is_done && now.since(machine.asked) >= LEASE / 12 {
                if is_done {
                    machine.round = now;
                }
                self.ask_all(id);
            }
        } else if node.is_voter(&name(id)) && machine.next_try.max(node.bound_until().unwrap_or_default()) <= now {
            machine.next_try = now + LEASE.mul_f64(self.rng.random_range(0.33..0.66));
            node.campaign(Wall(self.now));
            self.ask_all(id);
        }
    }

    /// The leader replaces any number of voters by others, or ends such a change.
    fn change(&mut self, id: usize) {
        let mut voters = these(&[id]);
        while voters.len() < 3 || self.rng.random_bool(0.5) {
            voters.insert(name(self.rng.random_range(0..NODES)));
        }
        self.changes += 1;
        let is_alone = self.broken == Some(Broken::NewVotersAlone);
        self.machines[id].node.decide(|state| {
            state.before = match state.before.take() {
                None => Some(std::mem::replace(&mut state.voters, Voters::These(voters))).filter(|_| !is_alone),
                Some(_) => None,
            };
        });
        self.ask_all(id);
    }

    fn fault(&mut self) {
        let id = self.rng.random_range(0..NODES);
        let pairs = || (0..NODES).flat_map(|from| (0..NODES).map(move |to| (from, to)));
        match self.rng.random_range(0..10) {
            0..=2 => {
                let side: Vec<bool> = (0..NODES).map(|_| self.rng.random()).collect();
                self.cut = pairs().filter(|(from, to)| side[*from] != side[*to]).collect();
            }
            3 => drop(self.cut.insert((id, self.rng.random_range(0..NODES)))),
            4 | 5 => self.cut.clear(),
            6 => self.machines[id].stalled_until = self.now + self.rng.random_range(0..12_000),
            7 | 8 if self.machines[id].is_up => {
                self.machines[id].is_up = false;
                let ms = self.rng.random_range(0..8000);
                self.after(ms, Event::Start(id));
            }
            _ => self.loss = self.rng.random_range(0.0..0.4),
        }
        let pause = self.rng.random_range(100..3000);
        self.after(pause, Event::Fault);
    }

    /// A node joins its cluster before it votes: another one that is up tells it the state.
    fn start(&mut self, id: usize) {
        let others: Vec<_> = (0..NODES).filter(|other| *other != id && self.machines[*other].is_up).collect();
        let reached =
            others.into_iter().find(|other| !self.cut.contains(&(*other, id)) && !self.cut.contains(&(id, *other)));
        let Some(other) = reached else { return self.after(500, Event::Start(id)) };
        let state = self.machines[other].node.state.clone();
        let machine = &mut self.machines[id];
        let mut node = Lead::new(machine.clock(self.now) + LEASE, name(id), machine.node.boot + 1, LEASE);
        // Every second end of a node is in order, and leaves a note.
        if self.broken.is_none() && machine.node.boot.is_multiple_of(2) {
            let now = machine.clock(self.now);
            node = node.bound_by(now, &machine.node.granted(now));
        }
        node.expect(NODES);
        node.learn(state);
        (machine.is_up, machine.stalled_until) = (true, self.now);
        if self.broken == Some(Broken::NotMute) {
            node.until = Instant::default();
        }
        let boot = node.boot;
        machine.node = node;
        self.after(1, Event::Wake(id, boot));
    }

    /// Lets the next thing happen. Returns whether there are two leaders.
    fn step(&mut self) -> bool {
        let at = self.events.next_at().unwrap();
        let event = self.events.pop_due(at).unwrap();
        self.now = at.since_origin().as_millis() as u64;
        let to = match &event {
            Event::VoteRequest(to, _) | Event::VoteResponse(to, ..) | Event::Wake(to, _) => Some(*to),
            Event::Start(_) | Event::Fault => None,
        };
        if let Some(machine) = to.map(|to| &self.machines[to]) {
            if !machine.is_up {
                return false;
            }
            if machine.stalled_until > self.now {
                self.after(machine.stalled_until - self.now, event);
                return false;
            }
        }
        match event {
            Event::Fault => self.fault(),
            Event::Start(id) => self.start(id),
            Event::Wake(id, boot) if self.machines[id].node.boot == boot => {
                self.wake(id);
                let pause = self.rng.random_range(20..80);
                self.after(pause, Event::Wake(id, boot));
            }
            Event::Wake(..) => {}
            Event::VoteRequest(to, ask) => {
                let from = (0..NODES).find(|id| name(*id) == ask.ballot.node).unwrap();
                let machine = &mut self.machines[to];
                let now = machine.clock(self.now);
                let answer = machine.node.on_ask(now, &ask);
                if answer.granted && from != to {
                    machine.next_try = machine.next_try.max(now + LEASE.mul_f64(self.rng.random_range(0.33..0.66)));
                }
                self.send(to, from, &Event::VoteResponse(from, to, answer));
            }
            Event::VoteResponse(to, from, mut answer) => {
                if self.broken == Some(Broken::CountedFromAnswer) {
                    answer.sent = self.machines[to].clock(self.now).since_origin();
                }
                if self.machines[to].node.on_answer(&name(from), &answer) {
                    self.ask_all(to);
                }
            }
        }
        let leads = |machine: &&Machine| machine.is_up && machine.node.leads(machine.clock(self.now));
        let leaders: Vec<_> = self.machines.iter().filter(leads).map(|machine| &machine.node).collect();
        let is_double = leaders.len() > 1;
        self.leaders.extend(leaders.iter().filter_map(|node| node.ballot.clone()));
        is_double
    }

    /// Lives through ten minutes. Returns whether there were two leaders at any time.
    fn run(&mut self) -> bool {
        while self.now < 600_000 {
            if self.step() {
                return true;
            }
        }
        false
    }
}

#[test]
fn whatever_happens_there_are_never_two_leaders() {
    let (mut leaders, mut changes) = (0, 0);
    for seed in seeds(40) {
        let mut sim = Sim::new(seed, None);
        assert!(!sim.run(), "seed {seed}");
        (leaders, changes) = (leaders + sim.leaders.len(), changes + sim.changes);
    }
    assert!(leaders > 400 && changes > 1000, "{leaders} leaders, {changes} changes of voters");
}

#[test]
fn each_rule_is_needed() {
    // The first seeds that show it. If the simulation changes, others do.
    for (broken, seed) in [(Broken::CountedFromAnswer, 18), (Broken::NotMute, 53), (Broken::NewVotersAlone, 3)] {
        assert!(Sim::new(seed, Some(broken)).run(), "{broken:?}");
    }
}
