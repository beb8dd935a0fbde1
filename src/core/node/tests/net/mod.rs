//! A cluster of whole nodes on a virtual clock and a seeded network: loss, delay, cuts, crashes and restarts.

mod report;
mod rollouts;
mod start;

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::time::Duration;

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

pub(super) use self::report::{Line, What, wanted};
use self::rollouts::Shell;
pub(super) use self::rollouts::component;
pub(super) use self::start::{CHAT, address, names, node_name, published, www};
use super::super::{Held, Input, Invocation, Maintained, Node, Output, OwnedAddresses, Reconfiguration, SettingsError};
use super::tcp::Tcp;
use crate::config::TwoNode;
use crate::dispatcher::stored_delivery::StoredDelivery;
pub(crate) use crate::node::tests::seeds::seeds;
use crate::protocol::identity::Place;
use crate::protocol::receipt::Receipt;
use crate::protocol::reports::Notified;
use crate::protocol::values::Store;
use crate::types::digest::Digest;
use crate::types::event::{DeliveryId, RunEnd};
use crate::types::name::AppName;
use crate::types::time::{Instant, Now, TimerQueue, Wall};

const EPOCH_MS: u64 = 1_700_000_000_000;

enum Arrival {
    Datagram { to: SocketAddr, from: SocketAddr, data: Vec<u8> },
    CheckDone { node: usize, life: u32, number: u64, good: bool },
    Stream { node: usize, life: u32, input: Input },
    RunDone { node: usize, life: u32, run: Box<Invocation>, version: Option<Digest> },
}

pub(super) struct Slot {
    pub(super) node: Option<Node>,
    pub(super) life: u32,
    pub(super) address: SocketAddr,
    pub(super) app_good: bool,
    left: bool,
}

pub(super) struct Net {
    seed: u64,
    pub(super) rng: StdRng,
    now: Instant,
    pub(super) slots: Vec<Slot>,
    arrivals: TimerQueue<Arrival>,
    /// Datagrams that arrived at this moment, by slot. A node takes them together.
    unread: BTreeMap<usize, Vec<Input>>,
    pub(super) loss: f64,
    /// Whether the network delivers every datagram twice.
    pub(super) is_doubling: bool,
    /// Pairs of slots that cannot reach each other.
    pub(super) cut: BTreeSet<(usize, usize)>,
    /// How much longer datagrams from and to a slot take.
    pub(super) delays: BTreeMap<usize, Duration>,
    /// Slots that get no CPU, and until when. Datagrams for them wait.
    stalled: BTreeMap<usize, Instant>,
    /// Nodes that no datagram leaves or reaches.
    pub(super) no_datagrams: BTreeSet<usize>,
    pub(super) tcp: Tcp,
    /// How the runs of a node end. They succeed if there is no entry.
    pub(super) run_ends: BTreeMap<usize, RunEnd>,
    /// How the runs of the notifier end, unless they succeed.
    pub(super) chat_end: Option<RunEnd>,
    /// The messages that the notifier has sent, each with the members in the DNS record at that moment.
    pub(super) chat: Vec<(String, Vec<String>)>,
    pub(super) run_takes: Duration,
    /// The versions of the handler on each node: the one that runs, then the one before.
    pub(super) versions: BTreeMap<usize, Vec<Digest>>,
    /// How far the clocks are ahead, in milliseconds.
    pub(super) clock: i64,
    /// Whether a node that starts finds that its machine was rebooted.
    pub(super) is_new_boot: bool,
    /// The maintenance that each disk keeps.
    maintained: BTreeMap<usize, Vec<Maintained>>,
    /// The results of maintenance orders for other nodes.
    pub(super) ordered: Vec<Result<crate::node::Maintenance, crate::node::RemoteMaintenanceError>>,
    /// The holds that each disk keeps.
    held: BTreeMap<usize, Vec<Held>>,
    /// The deliveries that each disk keeps.
    pub(super) letters: BTreeMap<usize, BTreeMap<DeliveryId, StoredDelivery>>,
    /// The rule for the survivor when one of two nodes is missing.
    pub(super) two_node: TwoNode,
    /// Whether all nodes have a witness, and the nodes that cannot reach it.
    pub(super) has_witness: bool,
    pub(super) unwitnessed: BTreeSet<usize>,
    /// How many observers each application has.
    pub(super) observers: u8,
    /// Nodes whose application no other node reaches, and nodes that reach no other application.
    pub(super) dark: BTreeSet<usize>,
    pub(super) blind: BTreeSet<usize>,
    /// Observers, each with a node whose application it does not reach.
    pub(super) unreached: BTreeSet<(usize, usize)>,
    /// Published addresses that no observer reaches.
    pub(super) broken: BTreeSet<std::net::IpAddr>,
    /// The addresses in the DNS record of `www`, sorted.
    pub(super) endpoints: Vec<std::net::IpAddr>,
    /// How often the witness was asked.
    pub(super) asked_witness: usize,
    /// The checks that a node had ended: the node and the check's number.
    pub(super) ended_checks: Vec<(usize, u64)>,
    /// The highest generation that each disk keeps.
    pub(super) generations: BTreeMap<usize, u64>,
    /// The members that each disk keeps.
    pub(super) remembered: BTreeMap<usize, Vec<Place>>,
    pub(super) claimed: BTreeMap<usize, OwnedAddresses>,
    pub(super) receipts: BTreeMap<usize, Vec<Receipt>>,
    /// The values that each disk keeps, and the disks that never finish writing them.
    pub(super) values: BTreeMap<usize, Store>,
    pub(super) stalled_disks: BTreeSet<usize>,
    pub(super) shell: Shell,
    notified: BTreeMap<usize, Vec<Notified>>,
    /// A version whose runs all end like this.
    pub(super) bad_version: Option<(Digest, RunEnd)>,
    /// Nodes whose runs take nine seconds.
    pub(super) slow: BTreeSet<usize>,
    pub(super) trace: Vec<Line>,
    /// The members in the DNS record of `www`, as the last successful run wrote it.
    pub(super) record: Vec<String>,
    /// Applications whose checks always fail, with their nodes.
    pub(super) failing: BTreeSet<(usize, AppName)>,
    /// The node of that run.
    pub(super) writer: Option<usize>,
    /// The first byte of a node's components, which is 1 by default. 0: they cannot be loaded. 255: loading takes for
    /// ever.
    pub(super) components: BTreeMap<usize, u8>,
    /// Nodes whose application succeeds and fails in turn.
    pub(super) flapping: BTreeSet<usize>,
    /// How many checks each node has started.
    pub(super) checks: BTreeMap<usize, u64>,
    /// How many datagrams were sent.
    pub(super) sent: u64,
    /// How many names were looked up.
    pub(super) lookups: u64,
    /// All datagrams sent, while recording.
    pub(super) recorded: Option<Vec<(SocketAddr, SocketAddr, Vec<u8>)>>,
}

impl Net {
    pub(super) fn new(seed: u64) -> Self {
        Self {
            seed,
            rng: StdRng::seed_from_u64(seed),
            now: Instant::default(),
            slots: Vec::new(),
            arrivals: TimerQueue::default(),
            unread: BTreeMap::new(),
            loss: 0.0,
            is_doubling: false,
            cut: BTreeSet::new(),
            delays: BTreeMap::new(),
            stalled: BTreeMap::new(),
            no_datagrams: BTreeSet::new(),
            tcp: Tcp::default(),
            run_ends: BTreeMap::new(),
            chat_end: None,
            chat: Vec::new(),
            run_takes: Duration::from_millis(20),
            versions: BTreeMap::new(),
            clock: 0,
            is_new_boot: false,
            maintained: BTreeMap::new(),
            held: BTreeMap::new(),
            ordered: Vec::new(),
            broken: BTreeSet::new(),
            endpoints: Vec::new(),
            letters: BTreeMap::new(),
            two_node: TwoNode::Hold,
            has_witness: false,
            unwitnessed: BTreeSet::new(),
            observers: 0,
            dark: BTreeSet::new(),
            blind: BTreeSet::new(),
            unreached: BTreeSet::new(),
            asked_witness: 0,
            ended_checks: Vec::new(),
            generations: BTreeMap::new(),
            remembered: BTreeMap::new(),
            claimed: BTreeMap::new(),
            receipts: BTreeMap::new(),
            values: BTreeMap::new(),
            stalled_disks: BTreeSet::new(),
            shell: Shell::default(),
            notified: BTreeMap::new(),
            bad_version: None,
            slow: BTreeSet::new(),
            trace: Vec::new(),
            record: Vec::new(),
            failing: BTreeSet::new(),
            writer: None,
            components: BTreeMap::new(),
            flapping: BTreeSet::new(),
            checks: BTreeMap::new(),
            sent: 0,
            lookups: 0,
            recorded: None,
        }
    }

    /// `count` nodes that have joined, with their applications up.
    pub(super) fn settled(seed: u64, count: usize) -> Self {
        let mut net = Self::new(seed);
        net.settle(count);
        net
    }

    /// Starts `count` nodes and waits until they have settled.
    pub(super) fn settle(&mut self, count: usize) {
        for slot in 0..count {
            self.start(slot);
        }
        self.run_until("all are joined and up", 30_000, |net| net.all_see_up(count));
        // What the start caused has been delivered, and reconciled again.
        self.run(17_000);
        self.trace.clear();
    }

    /// SIGKILL.
    pub(super) fn kill(&mut self, slot: usize) {
        self.slots[slot].node = None;
        self.slots[slot].life += 1;
        self.end_connections(slot);
        self.lose_unwritten_orders(slot);
    }

    pub(super) fn set_app(&mut self, slot: usize, good: bool) {
        self.slots[slot].app_good = good;
    }

    pub(super) fn leave(&mut self, slot: usize) {
        self.handle(slot, Input::Leave);
    }

    /// SIGTERM.
    pub(super) fn stop(&mut self, slot: usize) {
        self.handle(slot, Input::Stop);
    }

    pub(super) fn node(&self, slot: usize) -> &Node {
        self.slots[slot].node.as_ref().expect("a running node")
    }

    pub(super) fn ms(&self) -> u64 {
        self.now.since_origin().as_millis() as u64
    }

    pub(super) fn now(&self) -> Now {
        Now { at: self.now, wall: Wall((EPOCH_MS + self.ms()).saturating_add_signed(self.clock)) }
    }

    pub(super) fn handle(&mut self, slot: usize, input: Input) {
        let now = self.now();
        if let Some(node) = &mut self.slots[slot].node {
            node.handle(now, input);
        }
        self.drain(slot);
    }

    /// Gives a running node another config.
    pub(super) fn reconfigure(&mut self, slot: usize, new: Reconfiguration) -> Result<(), SettingsError> {
        let now = self.now();
        let node = self.slots[slot].node.as_mut().expect("a running node");
        let taken = node.reconfigure(now, new);
        self.drain(slot);
        self.load_missing(slot);
        taken
    }

    /// Cuts a slot off from all others.
    pub(super) fn isolate(&mut self, slot: usize) {
        let others = (0..self.slots.len()).filter(|other| *other != slot);
        self.cut = others.map(|other| (slot.min(other), slot.max(other))).collect();
    }

    /// Gives a slot no CPU for `ms` milliseconds.
    pub(super) fn stall(&mut self, slot: usize, ms: u64) {
        self.stalled.insert(slot, self.now + Duration::from_millis(ms));
    }

    /// Until when this slot gets no CPU. `None` if it gets some now.
    fn stalled_until(&self, slot: usize) -> Option<Instant> {
        self.stalled.get(&slot).copied().filter(|until| *until > self.now)
    }

    /// Delivers these bytes as a datagram.
    pub(super) fn inject(&mut self, to: usize, from: SocketAddr, data: Vec<u8>) {
        self.handle(to, Input::Datagram { from, data });
    }

    pub(super) fn drain(&mut self, slot: usize) {
        let at_ms = self.ms();
        loop {
            let (life, from) = (self.slots[slot].life, self.slots[slot].address);
            let Some(output) = self.slots[slot].node.as_mut().and_then(Node::poll_output) else { return };
            match output {
                Output::Send { to, data } => {
                    self.sent += 1;
                    assert!(data.len() <= crate::protocol::envelope::MAX_DATAGRAM);
                    if let Some(recorded) = &mut self.recorded {
                        recorded.push((from, to, data.clone()));
                    }
                    let mut delay = Duration::from_micros(self.rng.random_range(100..3000));
                    for (slow, more) in &self.delays {
                        delay += if *slow == slot || address(*slow) == to { *more } else { Duration::ZERO };
                    }
                    if self.is_doubling {
                        let (data, later) = (data.clone(), Duration::from_micros(10));
                        self.arrivals.push(self.now + delay + later, Arrival::Datagram { to, from, data });
                    }
                    if !self.rng.random_bool(self.loss) {
                        self.arrivals.push(self.now + delay, Arrival::Datagram { to, from, data });
                    }
                }
                Output::Check { number, app } => {
                    *self.checks.entry(slot).or_default() += 1;
                    self.slots[slot].app_good ^= self.flapping.contains(&slot);
                    let good = self.slots[slot].app_good && !self.failing.contains(&(slot, app.name));
                    let took = Duration::from_millis(if good { 5 } else { 2000 });
                    self.arrivals.push(self.now + took, Arrival::CheckDone { node: slot, life, number, good });
                }
                Output::AskWitness { number, app } => {
                    self.asked_witness += 1;
                    let good = !self.unwitnessed.contains(&slot);
                    let took = if good { Duration::from_millis(5) } else { app.timeout };
                    self.arrivals.push(self.now + took, Arrival::CheckDone { node: slot, life, number, good });
                }
                Output::Observe { number, app } => {
                    let subject = self.slots.iter().position(|it| published(it.address).contains(&app.publish[0]));
                    let subject = subject.filter(|_| !self.broken.contains(&app.publish[0]));
                    let good = subject.is_some_and(|subject| {
                        let is_dark = self.dark.contains(&subject)
                            || self.blind.contains(&slot)
                            || self.unreached.contains(&(slot, subject));
                        self.slots[subject].node.is_some() && self.slots[subject].app_good && !is_dark
                    });
                    let took = if good { Duration::from_millis(5) } else { app.timeout };
                    self.arrivals.push(self.now + took, Arrival::CheckDone { node: slot, life, number, good });
                }
                Output::Invoke(run) => {
                    self.trace.push(Line { at_ms, node: slot, what: What::Run(run.clone()) });
                    let takes = if self.slow.contains(&slot) { Duration::from_secs(9) } else { self.run_takes };
                    let version = self.versions.get(&slot).and_then(|versions| versions.first().copied());
                    self.arrivals.push(self.now + takes, Arrival::RunDone { node: slot, life, run, version });
                }
                Output::RollBack { .. } => drop(self.versions.get_mut(&slot).expect("it has versions").remove(0)),
                Output::Notice(notice) => self.trace.push(Line { at_ms, node: slot, what: What::Notice(notice) }),
                Output::Left => {
                    self.slots[slot].left = true;
                    self.kill(slot);
                }
                Output::Load(handler) => self.load(slot, handler),
                Output::Dial { .. } | Output::Frame { .. } | Output::Listen { .. } | Output::Close { .. } => {
                    self.on_stream(slot, output);
                }
                Output::Resolve { .. } => self.lookups += 1,
                Output::RaiseGeneration(generation) => {
                    let kept = self.generations.entry(slot).or_default();
                    *kept = generation.max(*kept);
                }
                Output::EndCheck { number } => self.ended_checks.push((slot, number)),
                Output::Maintain(apps) => drop(self.maintained.insert(slot, apps)),
                Output::MaintenanceDone { result, .. } => self.ordered.push(*result),
                Output::Hold(held) => drop(self.held.insert(slot, held)),
                Output::Keep(letter) => {
                    self.trace.push(Line { at_ms, node: slot, what: What::Kept(letter.id()) });
                    let letters = self.letters.entry(slot).or_default();
                    letters.insert(letter.id(), StoredDelivery::clone(&letter));
                }
                Output::Settled(id) => drop(self.letters.entry(slot).or_default().remove(&id)),
                Output::Remember(members) => drop(self.remembered.insert(slot, members)),
                Output::PersistValues { .. } if self.stalled_disks.contains(&slot) => {}
                Output::PersistValues { digest, store } => {
                    self.values.insert(slot, *store);
                    self.tell_later(slot, Input::ValuesPersisted { digest, is_saved: true });
                }
                Output::Rollout(task) => self.on_rollout_task(slot, *task),
                Output::KeepClaimed(claimed) => drop(self.claimed.insert(slot, claimed)),
                Output::KeepNotified(notified) => drop(self.notified.insert(slot, notified)),
                Output::KeepReceipts(receipts) => drop(self.receipts.insert(slot, receipts)),
            }
        }
    }

    /// Gives a node an input about a connection, after a moment.
    pub(super) fn tell_later(&mut self, node: usize, input: Input) {
        let life = self.slots[node].life;
        self.arrivals.push(self.now + Duration::from_millis(2), Arrival::Stream { node, life, input });
    }

    /// Lets `ms` of virtual time pass.
    pub(super) fn run(&mut self, ms: u64) {
        let end = self.now + Duration::from_millis(ms);
        while self.step(end) {}
        self.now = end;
    }

    pub(super) fn run_until(&mut self, what: &str, ms: u64, mut done: impl FnMut(&Self) -> bool) {
        let end = self.now + Duration::from_millis(ms);
        while !done(self) {
            assert!(self.step(end), "not within {ms} ms: {what}");
        }
    }

    fn step(&mut self, end: Instant) -> bool {
        // A node that gets CPU again first reads what has arrived, and then does what is overdue, as in the driver.
        let woken = |slot: usize, at: Instant| {
            self.stalled_until(slot).map_or(at, |until| at.max(until + Duration::from_millis(1)))
        };
        let timeouts = self.slots.iter().enumerate();
        let timeouts =
            timeouts.filter_map(|(index, slot)| Some(woken(index, slot.node.as_ref()?.poll_timeout()?))).min();
        let Some(next) = [timeouts, self.arrivals.next_at()].into_iter().flatten().min() else { return false };
        if next > end {
            return false;
        }
        self.now = self.now.max(next);
        for slot in 0..self.slots.len() {
            let now = self.now();
            if self.stalled_until(slot).is_some() {
                continue;
            }
            if let Some(node) = &mut self.slots[slot].node
                && node.poll_timeout().is_some_and(|at| at <= now.at)
            {
                // This may make something else due at once, but not without end.
                let is_done = (0..3).any(|_| {
                    node.handle_timeout(now);
                    node.poll_timeout().is_none_or(|at| at > now.at)
                });
                assert!(is_done, "what is due was done, and time moves on");
                self.drain(slot);
            }
        }
        while let Some(arrival) = self.arrivals.pop_due(self.now) {
            self.arrive(arrival);
        }
        for (slot, unread) in std::mem::take(&mut self.unread) {
            let now = self.now();
            if let Some(node) = &mut self.slots[slot].node {
                node.handle_all(now, unread);
            }
            self.drain(slot);
        }
        true
    }

    fn arrive(&mut self, arrival: Arrival) {
        match arrival {
            Arrival::Datagram { to, from, data } => {
                let slot_of = |address| self.slots.iter().rposition(|slot| slot.address == address);
                let Some(target) = slot_of(to) else { return };
                if let Some(until) = self.stalled_until(target) {
                    return self.arrivals.push(until, Arrival::Datagram { to, from, data });
                }
                let source = slot_of(from).unwrap_or(usize::MAX);
                let pair = (target.min(source), target.max(source));
                let passes = ![target, source].iter().any(|end| self.no_datagrams.contains(end));
                if passes && !self.cut.contains(&pair) {
                    self.unread.entry(target).or_default().push(Input::Datagram { from, data });
                }
            }
            Arrival::Stream { node, life, input } => {
                if let Some(until) = self.stalled_until(node) {
                    return self.arrivals.push(until, Arrival::Stream { node, life, input });
                }
                if self.slots[node].life == life {
                    self.handle(node, input);
                }
            }
            Arrival::CheckDone { node, life, number, good } => {
                if self.slots[node].life == life {
                    let result = if good { Ok(()) } else { Err("timed out".into()) };
                    self.handle(node, Input::CheckDone { number, result });
                }
            }
            Arrival::RunDone { node, life, run, version } if run.delivery.key.handler.as_str() == CHAT => {
                if self.slots[node].life == life {
                    let message = run.delivery.event.attributes.iter().find(|(key, _)| key == "message");
                    self.chat.extend(
                        message.filter(|_| self.chat_end.is_none()).map(|it| (it.1.clone(), self.record.clone())),
                    );
                    let done = RunEnd::Done { changed: true, text: String::new(), attributes: Vec::new() };
                    let (id, end) = (run.delivery.id.clone(), self.chat_end.clone().unwrap_or(done));
                    self.handle(node, Input::RunDone { id, end, took: self.run_takes, version });
                }
            }
            Arrival::RunDone { node, life, run, version } => {
                if self.slots[node].life == life {
                    let changed = run.snapshot.apps.contains_key(&www()) && self.record != wanted(&run);
                    let done = RunEnd::Done { changed, text: String::new(), attributes: Vec::new() };
                    let is_affected = self.shell.fails_only_on.is_none_or(|kind| kind == run.delivery.event.kind);
                    let end = match &self.bad_version {
                        Some((bad, end)) if version == Some(*bad) && is_affected => end.clone(),
                        _ => self.run_ends.get(&node).cloned().unwrap_or(done),
                    };
                    if matches!(end, RunEnd::Done { .. }) && run.snapshot.apps.contains_key(&www()) {
                        self.record = wanted(&run);
                        self.endpoints = run.snapshot.apps[&www()].endpoints.iter().map(|it| it.address).collect();
                        self.endpoints.sort();
                        self.writer = Some(node);
                    }
                    let id = run.delivery.id.clone();
                    self.handle(node, Input::RunDone { id, end, took: self.run_takes, version });
                }
            }
        }
    }
}
