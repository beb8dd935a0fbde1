//! Feeds mutated input to everything that parses data from the network: recorded datagrams, and messages that a member
//! with the key changed before it sealed them. Both are sent as datagrams and as frames.
//!
//! Nothing may panic or loop, and one input may allocate at most [`PER_INPUT`], whatever length it claims. The test
//! runs on stable Rust. `PICORED_INPUTS` sets the number of inputs (default 200 000), and `PICORED_SEED` changes them.

#![allow(clippy::unwrap_used, reason = "a test's own values")]

use std::alloc::{GlobalAlloc, Layout, System};
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use picored_core::config::{App, Check, GovernorRules, Handler, Profile, RunOn, Seed, Source, TcpCheck, TwoNode};
use picored_core::lifecycle::{Authority, Candidate, Event, Task};
use picored_core::node::{Input, Node, Output, Settings};
use picored_core::protocol::envelope::{Cluster, ClusterKey, MAX_DATAGRAM, MAX_FRAME, Sealer};
use picored_core::protocol::feed::{Body, Death, Feed, FeedCopy, FeedMessage, Owed, Stamp, Term, Told};
use picored_core::protocol::identity::Identity;
use picored_core::protocol::message::{Digest, DigestLine, Entry, Message, Part, Rest, Standing};
use picored_core::protocol::node_state::{AppReport, AppState, HandlerTag, NodeState, Release, ShortDigest};
use picored_core::protocol::receipt::{Members, Receipt};
use picored_core::protocol::reports::QueueReport;
use picored_core::protocol::route::Connection;
use picored_core::protocol::turn::{Turn, WorkReport};
use picored_core::protocol::wire::{Later, Report};
use picored_core::types::digest;
use picored_core::types::event::{self, EventKind, RunEnd};
use picored_core::types::name::{AppName, ClusterName, HandlerName, NodeName};
use picored_core::types::status::{TurnPhase, TurnWork};
use picored_core::types::tag::Tags;
use picored_core::types::time::{Instant, Now, Wall};
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};

/// The maximum that one input may allocate at a time, in bytes: a few copies of the largest frame and its answers,
/// never the length that the input claims.
const PER_INPUT: usize = 12 * MAX_FRAME;
/// Runs, checks and connections end at once here, so more outputs than this without a pause mean that they loop.
const MAX_OUTPUTS_IN_A_ROW: usize = 10_000;

struct Counting;

static HELD: AtomicUsize = AtomicUsize::new(0);
static PEAK: AtomicUsize = AtomicUsize::new(0);

#[expect(unsafe_code, reason = "there is no other way to count")]
// SAFETY: each call is passed unchanged to the system's allocator.
unsafe impl GlobalAlloc for Counting {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        let held = HELD.fetch_add(layout.size(), Ordering::Relaxed) + layout.size();
        PEAK.fetch_max(held, Ordering::Relaxed);
        // SAFETY: as above.
        unsafe { System.alloc(layout) }
    }

    unsafe fn dealloc(&self, pointer: *mut u8, layout: Layout) {
        HELD.fetch_sub(layout.size(), Ordering::Relaxed);
        // SAFETY: as above.
        unsafe { System.dealloc(pointer, layout) }
    }
}

#[global_allocator]
static ALLOCATOR: Counting = Counting;

fn number(variable: &str) -> Option<u64> {
    std::env::var(variable).ok()?.parse().ok()
}

fn name(text: &str) -> NodeName {
    NodeName::new(text).unwrap()
}

fn address(port: u16) -> SocketAddr {
    ([127, 0, 0, 1], port).into()
}

fn settings(text: &str, port: u16) -> Settings {
    let app = App {
        name: AppName::new("www").unwrap(),
        publish: vec![[192, 0, 2, 1].into()],
        publish_from: Vec::new(),
        check: Check::Tcp(TcpCheck { host: "127.0.0.1".into(), port: 80 }),
        interval: Duration::from_secs(5),
        timeout: Duration::from_secs(2),
        retry_interval: None,
        rise: 1,
        fall: 1,
        observe: None,
        port: None,
        tags: Tags::new(),
        selection: Default::default(),
    };
    let handler = Handler {
        name: HandlerName::new("dns").unwrap(),
        source: Source::Builtin("dns-powerdns".into()),
        watch: false,
        on: EventKind::ALL.to_vec(),
        apps: Vec::new(),
        run_on: RunOn::One,
        reconcile_every: Duration::from_secs(300),
        timeout: Duration::from_secs(10),
        config: BTreeMap::new(),
        http: Vec::new(),
        dns: Vec::new(),
        tags: Vec::new(),
        values: Vec::new(),
        files: Vec::new(),
        actions: Vec::new(),
        memory_limit: None,
        args: Default::default(),
        publishes: None,
        dry_run: false,
        notify_after: Duration::ZERO,
        notify_ignore: Vec::new(),
        derived: Default::default(),
    };
    Settings {
        name: name(text),
        cluster: ClusterName::new("fuzzed").unwrap(),
        keys: ClusterKey::new([7; 32]).into(),
        boot: 1,
        advertise: address(port),
        advertise_from: None,
        seeds: vec![Seed::Address(address(1))],
        profile: Profile::Lan,
        expect: 1,
        two_node: TwoNode::Hold,
        witness: None,
        test_visits: true,
        leave_on_stop: false,
        governor: GovernorRules::default(),
        turns: Default::default(),
        machine_boot: String::new(),
        tags: BTreeMap::new(),
        apps: vec![app],
        observed: Vec::new(),
        handlers: vec![handler],
        random: [port as u8; 32],
    }
}

/// Two nodes that know each other, their recorded datagrams, and a malicious member.
struct Fuzz {
    now: Duration,
    nodes: [Node; 2],
    overheard: Vec<Vec<u8>>,
    /// Foca's packets in these datagrams.
    gossip: Vec<Vec<u8>>,
    cluster: Cluster,
    evil: Sealer,
    rng: StdRng,
}

impl Fuzz {
    fn now(&self) -> Now {
        Now { at: Instant::from_origin(self.now), wall: Wall(1_700_000_000_000 + self.now.as_millis() as u64) }
    }

    fn new(seed: u64) -> Self {
        let start = Now { at: Instant::from_origin(Duration::ZERO), wall: Wall(1_700_000_000_000) };
        let node = |text, port| Node::new(start, settings(text, port), Default::default()).unwrap();
        let cluster = Cluster::new(ClusterName::new("fuzzed").unwrap(), ClusterKey::new([7; 32]));
        let evil = Sealer::new(&cluster, &name("evil"), 1);
        let (overheard, gossip) = (Vec::new(), Vec::new());
        let nodes = [node("a", 1), node("b", 2)];
        let rng = StdRng::seed_from_u64(seed);
        let mut fuzz = Self { now: Duration::ZERO, nodes, overheard, gossip, cluster, evil, rng };
        fuzz.live(Duration::from_secs(20));
        assert!(fuzz.nodes.iter().all(Node::is_joined));
        fuzz
    }

    /// Runs both nodes for this time, connected to each other. No other node answers.
    fn live(&mut self, time: Duration) {
        let end = self.now + time;
        while self.now < end {
            let now = self.now();
            for node in 0..2 {
                self.nodes[node].handle_timeout(now);
                self.carry(node);
            }
            self.now += Duration::from_millis(50);
        }
    }

    /// Carries out a node's outputs.
    fn carry(&mut self, node: usize) {
        let (now, mut outputs) = (self.now(), 0);
        while let Some(output) = self.nodes[node].poll_output() {
            outputs += 1;
            assert!(outputs <= MAX_OUTPUTS_IN_A_ROW, "the node loops: {output:?}");
            match output {
                Output::Send { to, data } if (1..=2).contains(&to.port()) => {
                    let other = usize::from(to.port()) - 1;
                    self.overhear(&data);
                    self.nodes[other].handle(now, Input::Datagram { from: address(node as u16 + 1), data });
                }
                Output::Send { to, data } if to.port() == 7 => {
                    if let Some(Message::Challenge { nonce }) = self.read(&data) {
                        let answer = self.evil.seal(&Message::Response { nonce }.encode());
                        self.nodes[node].handle(now, Input::Datagram { from: address(7), data: answer });
                    }
                }
                Output::Dial { connection, .. } => self.nodes[node].handle(now, Input::Closed { connection }),
                Output::Check { number, .. } => {
                    self.nodes[node].handle(now, Input::CheckDone { number, result: Ok(()) });
                }
                // Runs succeed, so the node gossips receipts.
                Output::Version(handler, task) => {
                    if let Task::Prepare { number, .. } = *task {
                        let found = Ok(Some(Candidate::unpinned(digest::Digest::new([1; 32]))));
                        let event = Box::new(Event::Prepared { number, found, authority: Authority::Order });
                        self.nodes[node].handle(now, Input::Version(handler, event));
                    }
                }
                Output::Invoke(run) => {
                    let end = RunEnd::Done { changed: true, text: String::new(), attributes: Vec::new() };
                    let (id, version) = (run.delivery.id, Some(digest::Digest::new([1; 32])));
                    self.nodes[node].handle(
                        now,
                        Input::RunDone {
                            id,
                            end,
                            took: Duration::from_millis(1),
                            version,
                            is_crash: false,
                            contact: Default::default(),
                            has_read_health: false,
                            has_met_outage: false,
                        },
                    );
                }
                _ => {}
            }
        }
    }

    fn read(&self, data: &[u8]) -> Option<Message> {
        let envelope = self.cluster.read(data).ok()?;
        let payload = envelope.open(&self.cluster.boot_key(&envelope.sender, envelope.boot)).ok()?;
        Message::decode(&payload)
    }

    fn overhear(&mut self, data: &[u8]) {
        if self.overheard.len() < 200 {
            self.overheard.push(data.to_vec());
        }
        if self.gossip.len() < 200
            && let Some(Message::Gossip(packet)) = self.read(data)
        {
            self.gossip.push(packet);
        }
    }

    fn name(&mut self) -> NodeName {
        let names = ["a", "b", "evil", "nobody", "x.y-z_9"];
        name(names.choose(&mut self.rng).unwrap())
    }

    fn standing(&mut self) -> Standing {
        let (down, suspect) = (self.rng.random(), self.rng.random());
        Standing { generation: self.rng.random_range(0..4), down, incarnation: self.rng.random(), suspect }
    }

    fn identity(&mut self) -> Identity {
        let generation = *[0, 1, 2, u64::MAX].choose(&mut self.rng).unwrap();
        Identity { name: self.name(), generation, address: address(self.rng.random_range(1..9)) }
    }

    fn report(&mut self) -> Report {
        let app = AppReport {
            name: AppName::new("www").unwrap(),
            state: AppState::Up,
            changed: 1,
            port: 80,
            publish: vec![[192, 0, 2, 9].into(); self.rng.random_range(0..8)],
            observers: self.rng.random_range(0..3),
            maintenance: None,
            certificate: Default::default(),
            symptom: Default::default(),
            tags: BTreeMap::new(),
            selection: self.rng.random_bool(0.5).then(|| {
                Box::new(picored_core::config::Selection {
                    priority: self.rng.random(),
                    min_up: self.rng.random_range(0..3),
                    mode: picored_core::config::Mode::NAMES[self.rng.random_range(0..2)].1,
                    fallback: vec![[192, 0, 2, 99].into(); self.rng.random_range(0..3)],
                    fallback_after: Duration::from_millis(self.rng.random::<u64>() >> self.rng.random_range(0..64)),
                })
            }),
            later: Later::default(),
        };
        let short = ShortDigest::new(&self.rng.random());
        let handlers = vec![HandlerTag { name: short, config: short, component: Some(short) }];
        let (boot, sequence) = (self.rng.random_range(0..3), self.rng.random());
        let turn = Turn {
            work: TurnWork::Action,
            job: short,
            phase: TurnPhase::Working,
            ticket: self.rng.random(),
            has_failed: self.rng.random(),
        };
        let work = WorkReport {
            deployed: Some([("release".parse().unwrap(), "v2".into())].into()),
            watched: Some(short),
            is_worse: self.rng.random(),
            standby: self.rng.random(),
            cleared: Some((boot, self.rng.random())),
            ..WorkReport::default()
        };
        let node_state = NodeState {
            node: self.name(),
            boot,
            sequence,
            leaving: None,
            apps: vec![app],
            ready: true,
            handlers,
            failing: vec![],
            holding: vec![short],
            sees_down: vec![short],
            observes: vec![short],
            release: Release::OWN,
            tags: [("zone".parse().unwrap(), "fra".parse().unwrap())].into(),
            values: Some(picored_core::protocol::values::Summary { digest: sequence, counter: boot }),
            keys: Some(picored_core::protocol::keys::Keyring::from(ClusterKey::new([7; 32])).fingerprints()),
            rollouts: Some(sequence),
            is_stopping: false,
            has_files: false,
            turn: self.rng.random::<bool>().then_some(turn),
            work: self.rng.random::<bool>().then(|| Box::new(work)),
            local_health: Default::default(),
            survivor_rule: Default::default(),
            is_transient: false,
            warnings: Default::default(),
            keeps_vote: false,
            departure: None,
            reasons: Default::default(),
            later: Later::new(&vec![1; self.rng.random_range(0..3)]),
        };
        Report::from(&node_state).within(if self.rng.random() { 0 } else { MAX_DATAGRAM })
    }

    fn receipt(&mut self) -> Receipt {
        let members = vec![ShortDigest::new(&self.rng.random()); self.rng.random_range(0..4)];
        Receipt {
            handler: ShortDigest::of_name(&HandlerName::new("dns").unwrap()),
            app: AppName::new("www").unwrap(),
            node: self.name(),
            epoch: *[0, 1_700_000_000_000, 1_700_000_100_000, u64::MAX].choose(&mut self.rng).unwrap(),
            revision: "0123456789abcdef".into(),
            published: if self.rng.random() { Members::These(members) } else { Members::AllBut(members) },
            failures: vec![],
        }
    }

    fn queue_report(&mut self) -> QueueReport {
        let event =
            event::Event::new("member-down/a/1".into(), EventKind::MemberDown, None, Some(self.name()), Wall(1));
        let age = Duration::from_millis(self.rng.random::<u64>() >> self.rng.random_range(0..64));
        let [owed, done, given_up, missing] = [(); 4].map(|()| vec![self.rng.random(); self.rng.random_range(0..3)]);
        let scope = ShortDigest::of_scope(&HandlerName::new("dns").unwrap(), "www");
        QueueReport { scope, owed_for: Some(age), owed, done, given_up, missing, copy: Some((age, event)) }
    }

    fn feed_message(&mut self) -> FeedMessage {
        let [time, step, generation] = [(); 3].map(|()| self.rng.random::<u64>() >> self.rng.random_range(0..64));
        let (hook, member) = (HandlerName::new("dns").unwrap(), self.name());
        let (scope, term) = (ShortDigest::of_scope(&hook, "www"), Term { time, node: ShortDigest::default() });
        let (kind, is_silent, tries) =
            (*EventKind::ALL.choose(&mut self.rng).unwrap(), self.rng.random(), self.rng.random());
        let (id, attributes, time) = ("member-down/a/1".into(), Vec::new(), Wall(time));
        let owed =
            vec![
                Owed { id, kind, app: None, member: member.clone(), time, attributes, is_silent, tries, tried: time };
                2
            ];
        let (stamp, delivered) = (Stamp { term, step }, vec![Told::default(); self.rng.random_range(0..3)]);
        let feed = Feed {
            is_doubted: true,
            scope,
            handler: Some(ShortDigest::of_name(&hook)),
            stamp,
            delivered,
            owed: owed.clone(),
            ..Feed::default()
        };
        let copy = FeedCopy { stamp, length: generation, feed: Some(feed) };
        let state = Body::State(copy.clone(), vec![Death { member, generation, time }]);
        let bodies = [Body::Ask, state, Body::Update(copy), Body::Ack(stamp), Body::Offer(owed)];
        FeedMessage { scope, term, body: bodies.choose(&mut self.rng).unwrap().clone() }
    }

    /// A valid message of a random kind.
    fn message(&mut self) -> Message {
        let nonce = self.rng.random();
        match self.rng.random_range(0..19) {
            0 => Message::Hello { nonce, identity: self.identity() },
            1 => Message::Welcome { nonce, identity: self.identity() },
            2 => Message::NameTaken { nonce, holder: address(9) },
            3 => Message::Challenge { nonce },
            4 => Message::Response { nonce },
            5 => Message::Suspected { identity: self.identity(), incarnation: self.rng.random() },
            6 => Message::Summary(vec![Part { to: Some(self.name()), hash: nonce }, Part { to: None, hash: nonce }]),
            7 => Message::Differing(vec![(None, Some(self.name())), (Some(self.name()), None)]),
            8 => {
                let line =
                    DigestLine { node: self.name(), standing: Some(self.standing()), node_state: Some((1, nonce)) };
                let (from, to) = (Some(self.name()), None);
                Message::Digest(Digest { from, to, reply: true, joined: true, lines: vec![line; 3] })
            }
            9 => {
                let member = Some((self.identity(), self.standing()));
                Message::Entries(vec![Entry { member, node_state: Some(self.report()) }])
            }
            10 => {
                let told = vec![self.receipt(); self.rng.random_range(0..3)];
                Message::Receipts {
                    told,
                    rest: Some(Rest { known: self.rng.random(), unseen: vec![(name("gone"), address(9)); 3] }),
                }
            }
            11 => Message::Claims(vec![(AppName::new("www").unwrap(), address(self.rng.random()).ip()); 3]),
            12 => Message::Outdated { latest: self.identity().generation, scatter: self.rng.random() },
            13 => {
                let nonce = Some(nonce).filter(|_| self.rng.random());
                Message::NameContested { nonce, holder: address(9), claimant: address(8) }
            }
            14 => Message::QueueReport(Box::new(self.queue_report())),
            15 => Message::WrittenWith { handler: self.receipt().handler, token: self.rng.random() },
            16 => Message::Feed(Box::new(self.feed_message())),
            _ => Message::Gossip(self.gossip.choose(&mut self.rng).cloned().unwrap_or_default()),
        }
    }

    /// Adds a few random mistakes.
    fn mutate(&mut self, data: &mut Vec<u8>, at_most: usize) {
        for _ in 0..self.rng.random_range(0..4) {
            let at = self.rng.random_range(0..=data.len());
            let end = self.rng.random_range(at..=data.len());
            match self.rng.random_range(0..7) {
                0 if at < data.len() => data[at] ^= 1 << self.rng.random_range(0..8),
                1 if at < data.len() => data[at] = *[0, 1, 0x7f, 0x80, 0xff].choose(&mut self.rng).unwrap(),
                2 => drop(data.drain(at..end)),
                3 => data.truncate(at),
                // The largest possible length or number.
                4 => drop(data.splice(at..at, [0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0x01])),
                5 => {
                    let part = data[at..end].to_vec();
                    drop(data.splice(at..at, part));
                }
                _ => {
                    let other = self.gossip.choose(&mut self.rng).cloned().unwrap_or_default();
                    drop(data.splice(at..end, other));
                }
            }
        }
        data.truncate(at_most);
    }

    /// An input for a node, often with mistakes, as a datagram or a frame.
    fn input(&mut self) -> Input {
        let from = address(*[1, 2, 7].choose(&mut self.rng).unwrap());
        if self.rng.random_bool(0.3) {
            let mut data = self.overheard.choose(&mut self.rng).cloned().unwrap_or_default();
            self.mutate(&mut data, 2 * MAX_DATAGRAM);
            return Input::Datagram { from, data };
        }
        let mut payload = self.message().encode();
        let is_frame = self.rng.random_bool(0.3);
        self.mutate(&mut payload, if is_frame { MAX_FRAME - 200 } else { MAX_DATAGRAM - 100 });
        let mut data = self.evil.seal(&payload);
        if self.rng.random_bool(0.1) {
            self.mutate(&mut data, 2 * MAX_FRAME);
        }
        match is_frame {
            true => Input::Frame { connection: Connection::Accepted(self.rng.random_range(0..3)), from, data },
            false => Input::Datagram { from: address(7), data },
        }
    }
}

#[test]
fn no_input_panics_or_allocates_too_much() {
    let seed = number("PICORED_SEED").unwrap_or(7);
    let inputs = number("PICORED_INPUTS").unwrap_or(200_000);
    let replay = format!("PICORED_SEED={seed} PICORED_INPUTS={inputs} cargo test --test gossip");
    let result = std::panic::catch_unwind(|| {
        let mut fuzz = Fuzz::new(seed);
        let mut largest = 0;
        for count in 1..=inputs {
            let input = fuzz.input();
            let shown = format!("{input:?}");
            let now = fuzz.now();
            let before = HELD.load(Ordering::Relaxed);
            PEAK.store(before, Ordering::Relaxed);
            fuzz.nodes[0].handle(now, input);
            let taken = PEAK.load(Ordering::Relaxed).saturating_sub(before);
            assert!(taken <= PER_INPUT, "{taken} bytes for {shown}");
            largest = largest.max(taken);
            fuzz.carry(0);
            if count % 100 == 0 {
                fuzz.live(Duration::from_millis(500));
            }
        }
        let fates = fuzz.nodes[0].status().datagrams;
        assert!(fates["accepted"] > inputs / 10 && fates["malformed"] > 0 && fates["forged"] > 0, "{fates:?}");
        largest
    });
    let text = match &result {
        Ok(largest) => format!("{inputs} inputs; the largest allocation of one: {largest} bytes\n"),
        Err(_) => format!("replay: {replay}\n"),
    };
    std::io::Write::write_all(&mut std::io::stderr(), text.as_bytes()).unwrap();
    result.unwrap_or_else(|panic| std::panic::resume_unwind(panic));
}
