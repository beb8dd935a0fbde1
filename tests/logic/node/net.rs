//! The site that the scenarios share, and short ways to ask about it. Times are in milliseconds here.

use std::net::SocketAddr;
use std::ops::{Deref, DerefMut};
use std::time::Duration;

use picored_core::config::{Handler, HttpCheck, Observe, Source, TcpCheck};
use picored_core::node::{Invocation, Maintenance, ManualError, NoSuchApp, Node, Notice, Settings};
use picored_core::protocol::message::MaintenanceOrder;
use picored_core::types::delivery::ScopeKey;
use picored_core::types::event::{DeliveryId, EventKind, Outcome};
use picored_core::types::name::{AppName, HandlerName};
use picored_core::types::time::{Instant, Now};
use picored_sim::{Line, Simulation, System, Template, What};

pub(crate) use picored_sim::node_name;

pub(crate) use crate::seeds::{seeds, seeds_with_variants};

pub(crate) fn address(machine: usize) -> SocketAddr {
    picored_sim::address(machine, 0)
}

pub(crate) fn names(machines: impl IntoIterator<Item = usize>) -> Vec<String> {
    machines.into_iter().map(|machine| node_name(machine).to_string()).collect()
}

pub(crate) fn www() -> AppName {
    AppName::new("www").unwrap()
}

/// The members in the published set that a run saw.
pub(crate) fn wanted(run: &Invocation) -> Vec<String> {
    run.snapshot.apps[&www()].endpoints.iter().map(|endpoint| endpoint.member.to_string()).collect()
}

/// A notifier.
pub(crate) fn chat() -> Handler {
    let (name, source) = ("chat".parse().unwrap(), Source::Builtin("notify".into()));
    Handler { name, source, apps: Vec::new(), config: Default::default(), ..Template::website().handlers.remove(0) }
}

/// When a line was noted.
pub(crate) fn at_ms(line: &Line) -> u64 {
    line.at.since_origin().as_millis() as u64
}

/// A simulation of a website, with a complete trace.
pub(crate) struct Net(Simulation);

impl Deref for Net {
    type Target = Simulation;

    fn deref(&self) -> &Simulation {
        &self.0
    }
}

impl DerefMut for Net {
    fn deref_mut(&mut self) -> &mut Simulation {
        &mut self.0
    }
}

impl Net {
    pub(crate) fn new(seed: u64) -> Self {
        let mut template = Template { cluster: "test".parse().unwrap(), ..Template::website() };
        // Nodes compare the digests of their components, but all builds of a stock handler count as one.
        template.handlers[0].source = Source::Builtin("ok".into());
        let mut simulation = Simulation::new(seed, System::Picored, template, 1);
        simulation.trace.is_complete = true;
        Self(simulation)
    }

    /// A site for one server, which has no other seed to wait for.
    pub(crate) fn for_one_server() -> Self {
        let mut net = Self::new(1);
        net.configure(|template| template.seeds = 1);
        net
    }

    /// `count` nodes that have joined, with their applications up.
    pub(crate) fn settled(seed: u64, count: usize) -> Self {
        let mut net = Self::new(seed);
        net.settle(count);
        net
    }

    /// Gives each application this many observers.
    pub(crate) fn set_observers(&mut self, observers: u8) {
        let check = HttpCheck::get("http://www.example.org/".parse().unwrap());
        self.configure(|it| it.apps[0].observe = (observers > 0).then_some(Observe { observers, check }));
    }

    pub(crate) fn set_witness(&mut self, has_witness: bool) {
        self.configure(|it| it.witness = has_witness.then(|| TcpCheck::new("192.0.2.254", 443)));
    }

    /// Starts `count` nodes and waits until they have settled.
    pub(crate) fn settle(&mut self, count: usize) {
        (0..count).for_each(|machine| self.start(machine));
        self.run_until("all are joined and up", 30_000, |net| net.all_see_up(count));
        // What the start caused has been delivered, and reconciled again.
        self.run(17_000);
        self.trace.lines.clear();
    }

    /// Like [`Self::settle`], with settings that `change` has adjusted for each machine.
    pub(crate) fn settle_with(&mut self, count: usize, change: impl Fn(usize, &mut Settings)) {
        (0..count).for_each(|machine| self.start_with(machine, |settings| change(machine, settings)));
        self.run_until("all are joined and up", 30_000, |net| net.all_see_up(count));
        self.run(25_000);
        self.trace.lines.clear();
    }

    /// Starts a node, or restarts it. Its application answers.
    pub(crate) fn start(&mut self, machine: usize) {
        self.start_with(machine, |_| {});
    }

    pub(crate) fn start_with(&mut self, machine: usize, change: impl FnOnce(&mut Settings)) {
        let mut settings = self.settings(machine);
        change(&mut settings);
        self.start_as(machine, settings);
    }

    pub(crate) fn start_as(&mut self, machine: usize, settings: Settings) {
        self.0.start_as(machine, settings);
        self.set_apps(machine, true);
    }

    /// Cuts exactly the links between these pairs of machines.
    pub(crate) fn cut(&mut self, pairs: impl IntoIterator<Item = (usize, usize)>) {
        self.mend_all();
        self.cut_links(pairs);
    }

    /// Cuts exactly the links between this machine and all others.
    pub(crate) fn isolate(&mut self, machine: usize) {
        self.mend_all();
        self.cut_off(machine);
    }

    /// Sets the wall clocks of all machines.
    pub(crate) fn shift_clocks(&mut self, ms: i64) {
        let shift = if ms < 0 { Simulation::set_clock_back } else { Simulation::set_clock_forward };
        (0..self.len()).for_each(|machine| shift(self, machine, Duration::from_millis(ms.unsigned_abs())));
    }

    /// Puts the applications of a machine into maintenance, or takes them out of it.
    pub(crate) fn maintain(
        &mut self,
        machine: usize,
        on: bool,
        limit: Option<Duration>,
    ) -> Result<Maintenance, NoSuchApp> {
        self.0.maintain(machine, &MaintenanceOrder { on, limit, ..Default::default() })
    }

    /// Has a node run a handler once.
    pub(crate) fn run_now(
        &mut self,
        machine: usize,
        handler: &HandlerName,
        kind: EventKind,
    ) -> Result<DeliveryId, ManualError> {
        self.with_node(machine, |node, now| node.run_now(now, handler, kind, None))
    }

    /// Has a node queue a dead letter again.
    pub(crate) fn redeliver(&mut self, machine: usize, id: &DeliveryId) -> Result<ScopeKey, ManualError> {
        self.with_node(machine, |node, now| node.redeliver(now, id))
    }

    pub(crate) fn run(&mut self, ms: u64) {
        self.0.run(Duration::from_millis(ms));
    }

    /// Lets time pass until `done`. A question about a large cluster is costly, so it is asked less often there.
    #[track_caller]
    pub(crate) fn run_until(&mut self, what: &str, ms: u64, mut done: impl FnMut(&Self) -> bool) {
        let end = Instant::from_origin(self.elapsed() + Duration::from_millis(ms));
        let pause = (self.len().pow(2) / 26) as u64;
        while !done(self) {
            let next = self.ms() + pause;
            assert!(self.step(end), "not within {ms} ms: {what}");
            while self.ms() < next && self.step(end) {}
        }
    }

    pub(crate) fn ms(&self) -> u64 {
        self.elapsed().as_millis() as u64
    }

    /// The clocks of the first machine.
    pub(crate) fn now(&self) -> Now {
        self.now_on(0)
    }

    #[track_caller]
    pub(crate) fn node(&self, machine: usize) -> &Node {
        self.0.node(machine).expect("a running node")
    }

    pub(crate) fn is_running(&self, machine: usize) -> bool {
        self.0.runs(machine)
    }

    pub(crate) fn running(&self) -> impl Iterator<Item = usize> {
        (0..self.len()).filter(|machine| self.is_running(*machine))
    }

    /// The members in the DNS record of `www`.
    pub(crate) fn record(&self) -> Vec<String> {
        self.0.record(&www()).into_iter().flatten().map(ToString::to_string).collect()
    }

    /// The running nodes whose application answers.
    pub(crate) fn healthy(&self) -> Vec<String> {
        let mut names = names(self.running().filter(|machine| self.apps_answer(*machine)));
        names.sort();
        names
    }

    /// Whether every running node is joined and sees `count` members alive with their application up.
    pub(crate) fn all_see_up(&self, count: usize) -> bool {
        self.running().all(|machine| self.node(machine).is_joined())
            && self.running().all(|machine| self.sees_up(machine, count))
    }

    /// Whether this node is joined and sees `count` members alive with their application up.
    pub(crate) fn sees_up(&self, machine: usize, count: usize) -> bool {
        let status = self.node(machine).status();
        let up = status.members.iter().filter(|member| {
            member.state == "alive" && member.apps.iter().all(|app| app.state == "up") && !member.apps.is_empty()
        });
        status.state == "joined" && up.count() == count
    }

    /// How `machine` sees `other`.
    pub(crate) fn sees(&self, machine: usize, other: usize) -> Option<String> {
        let name = node_name(other).to_string();
        self.node(machine)
            .status()
            .members
            .into_iter()
            .find(|member| member.name == name)
            .map(|member| member.state.to_string())
    }

    /// The notices so far, each with the machine that reported it.
    pub(crate) fn notices(&self) -> impl Iterator<Item = (usize, &Notice)> {
        self.lines().filter_map(|line| match &line.what {
            What::Notice(notice) => Some((line.machine?, notice)),
            _ => None,
        })
    }

    /// The reported events of this kind, each as the node that reported it and the member.
    pub(crate) fn events(&self, kind: EventKind) -> Vec<(usize, String)> {
        let events = self.notices().filter_map(|(machine, notice)| match notice {
            Notice::Event(event) if event.kind == kind => {
                Some((machine, event.member.as_ref().map(ToString::to_string).unwrap_or_default()))
            }
            _ => None,
        });
        events.collect()
    }

    /// All runs: the time, the node and the invocation.
    pub(crate) fn runs(&self) -> Vec<(u64, usize, &Invocation)> {
        let runs = self.lines().filter_map(|line| match &line.what {
            What::Run(run) => Some((at_ms(line), line.machine?, &**run)),
            _ => None,
        });
        runs.collect()
    }

    pub(crate) fn outcomes(&self) -> Vec<Outcome> {
        let ended = self.notices().filter_map(|(_, notice)| match notice {
            Notice::Ended { outcome, .. } => Some(*outcome),
            _ => None,
        });
        ended.collect()
    }
}
