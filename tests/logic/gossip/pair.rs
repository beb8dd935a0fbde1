//! Two nodes that know each other, and an attacker who has the cluster's key.
//!
//! The attacker speaks as the stranger `evil`, or in the name of either node, because many messages count only if they come
//! from a member or from the leader. Each input must leave the nodes running, within bounded memory and without a loop.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use picored_core::config::{App, Check, GovernorRules, Handler, Profile, Seed, Source, TcpCheck, TwoNode};
use picored_core::lifecycle::{Authority, Candidate, Event, Task};
use picored_core::node::{Input, Node, Output, Settings};
use picored_core::protocol::envelope::{Cluster, ClusterKey, MAX_FRAME, Sealer};
use picored_core::protocol::message::Message;
use picored_core::types::digest;
use picored_core::types::event::RunEnd;
use picored_core::types::name::{AppName, ClusterName, HandlerName, NodeName};
use picored_core::types::time::{Instant, Now, Wall};

use crate::allocator::peak_of;

/// The maximum that one input may allocate at a time, in bytes: a few copies of the largest frame and its answers,
/// never the length that the input claims.
pub(crate) const PER_INPUT: usize = 12 * MAX_FRAME;
/// Runs, checks and connections end at once here, so more outputs than this without a pause mean that they loop.
const MAX_OUTPUTS_IN_A_ROW: usize = 10_000;

pub(crate) fn name(text: &str) -> NodeName {
    NodeName::new(text).unwrap()
}

pub(crate) fn address(port: u16) -> SocketAddr {
    ([127, 0, 0, 1], port).into()
}

fn settings(text: &str, port: u16) -> Settings {
    let app = App {
        publish: vec![[192, 0, 2, 1].into()],
        rise: 1,
        fall: 1,
        ..App::new(AppName::new("www").unwrap(), Check::Tcp(TcpCheck::new("127.0.0.1", 80)))
    };
    let handler = Handler {
        timeout: Duration::from_secs(10),
        ..Handler::new(HandlerName::new("dns").unwrap(), Source::Builtin("dns-powerdns".into()))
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

/// The two nodes, and what the attacker knows.
pub(crate) struct Pair {
    now: Duration,
    pub(crate) nodes: [Node; 2],
    pub(crate) overheard: Vec<Vec<u8>>,
    /// Foca's packets in these datagrams.
    pub(crate) gossip: Vec<Vec<u8>>,
    cluster: Cluster,
    evil: Sealer,
    /// The boot number of each node, and the attacker's sealer for it.
    impostors: [(u64, Sealer); 2],
}

impl Pair {
    fn now(&self) -> Now {
        Now { at: Instant::from_origin(self.now), wall: Wall(1_700_000_000_000 + self.now.as_millis() as u64) }
    }

    pub(crate) fn new() -> Self {
        let start = Now { at: Instant::from_origin(Duration::ZERO), wall: Wall(1_700_000_000_000) };
        let node = |text, port| Node::new(start, settings(text, port), Default::default()).unwrap();
        let cluster = Cluster::new(ClusterName::new("fuzzed").unwrap(), ClusterKey::new([7; 32]));
        let evil = Sealer::new(&cluster, &name("evil"), 1);
        let (overheard, gossip) = (Vec::new(), Vec::new());
        let nodes = [node("a", 1), node("b", 2)];
        let impostors = ["a", "b"].map(|text| (1, Sealer::new(&cluster, &name(text), 1)));

        let mut pair = Self { now: Duration::ZERO, nodes, overheard, gossip, cluster, evil, impostors };
        while !pair.nodes.iter().all(|node| node.is_joined() && node.has_quorum(pair.now().at)) {
            assert!(pair.now < Duration::from_secs(20), "the nodes elect no leader");
            pair.live(Duration::from_secs(1));
        }
        pair
    }

    /// Runs both nodes for this time, connected to each other. No other node answers.
    pub(crate) fn live(&mut self, time: Duration) {
        let end = self.now + time;
        while self.now < end {
            let now = self.now();
            for node in 0..2 {
                if self.nodes[node].poll_timeout().is_some_and(|due| due <= now.at) {
                    self.nodes[node].handle_timeout(now);
                }
                self.carry(node);
            }
            self.now += Duration::from_millis(50);
        }
    }

    /// The address and the datagram with which the node `sender`, or else the stranger, would send `payload`.
    pub(crate) fn seal(&mut self, sender: Option<usize>, payload: &[u8]) -> (SocketAddr, Vec<u8>) {
        match sender {
            Some(node) => (address(node as u16 + 1), self.impostors[node].1.seal(payload)),
            None => (address(7), self.evil.seal(payload)),
        }
    }

    /// Gives `input` to a node, and carries out what follows from it.
    pub(crate) fn deliver(&mut self, node: usize, input: Input) {
        let now = self.now();
        let taken = peak_of(|| self.nodes[node].handle(now, input));
        assert!(taken <= PER_INPUT, "one input allocates {taken} bytes");
        self.carry(node);
    }

    /// The attacker seals a node's own datagrams too. With two counters, one side's datagrams would be dropped as replays.
    fn reseal(&mut self, node: usize, data: &[u8]) -> Vec<u8> {
        let envelope = self.cluster.read(data).unwrap();
        let payload = envelope.open(&envelope.boot_key()).unwrap();
        if self.impostors[node].0 != envelope.boot {
            self.impostors[node] = (envelope.boot, Sealer::new(&self.cluster, &envelope.sender, envelope.boot));
        }
        self.impostors[node].1.seal(&payload)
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
                    let data = self.reseal(node, &data);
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
                            actions: Default::default(),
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
}
