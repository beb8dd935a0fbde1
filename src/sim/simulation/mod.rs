//! A cluster of machines on a virtual clock: the loop that lets time pass.
//!
//! The next thing in time happens next: a datagram or an answer arrives, or a program wants to be called. Only the
//! machine concerned is called, so a thousand machines cost only what they do. All randomness comes from one seed.

mod checks;
mod configs;
mod effects;
mod fault;
mod files;
mod firewall;
mod jobs;
mod load;
mod operator;
pub(crate) mod refusal_rule;
mod refusing;
mod requests;
mod resolver;
mod rollouts;
mod runs;
mod state;
mod strangers;
mod stream;
mod turns;
mod uptime;
mod versions;
mod visits;

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use picored_core::node::{Input, Maintenance, Node, RemoteMaintenanceError};
use picored_core::types::delivery::ScopeKey;
use picored_core::types::event::{DeliveryId, RunEnd};
use picored_core::types::name::NodeName;
use picored_core::types::time::{Instant, Now, TimerQueue};
use rand::SeedableRng;
use rand::rngs::StdRng;

use crate::fingerprint::Fingerprint;
use crate::handlers::Handlers;
use crate::machine::{Arrival, Machine};
use crate::measure::{Measures, Truth};
use crate::network::{Datagram, Network};
use crate::oracle::{Oracle, Violation};
use crate::program::{Program, System};
use crate::provider::{Mood, Provider, Zone};
use crate::template::Template;
use crate::trace::{Line, Trace, What};
use crate::visitors::Visitors;

pub use self::checks::Checks;
pub use self::firewall::Firewall;
pub use self::jobs::Jobs;
pub use self::rollouts::{Order, Rollouts, component};
pub(crate) use self::runs::Run;
pub(crate) use self::stream::StreamStep;
pub(crate) use self::turns::CallerStep;
pub use self::turns::{Caller, Calls, Command, Turns};

/// The wall clock time at the start of the simulation, in milliseconds since the Unix epoch.
pub const EPOCH_MS: u64 = 1_700_000_000_000;
/// How long after a datagram has arrived its program reads it, with all others that arrived in the meantime.
const READ_AFTER: Duration = Duration::from_millis(1);

/// The end of time.
const FOREVER: Instant = Instant::from_origin(Duration::MAX);

/// A program that wants to be called this often at one moment does not do what is due.
const MAX_CALLS: usize = 4;

/// One cluster with one seed, and so one history.
pub struct Simulation {
    seed: u64,
    /// The randomness of the network and the machines.
    rng: StdRng,
    choices: StdRng,
    now: Instant,
    /// The network between the machines.
    pub network: Network,
    system: System,
    template: Template,
    /// The cluster size that foca is told to expect.
    size: usize,
    machines: Vec<Machine>,
    names: HashMap<NodeName, usize>,
    addresses: BTreeMap<SocketAddr, usize>,
    /// The machine that has or had each published address.
    publishers: BTreeMap<IpAddr, usize>,
    /// The machine whose node a test may have changed since its effects were last carried out.
    touched: Option<usize>,
    arrivals: TimerQueue<Arrival>,
    streams: stream::Streams,
    wakes: BTreeSet<(Instant, usize)>,
    measures: Measures,
    oracle: Oracle,
    violations: Vec<Violation>,
    /// What has happened.
    pub trace: Trace,
    fingerprint: Option<Fingerprint>,
    zone: Zone,
    /// The API through which handlers change the zone.
    pub provider: Provider,
    /// The resolver that the nodes ask for the published names.
    pub resolver: resolver::Resolver,
    visitors: Option<Visitors>,
    writer: Option<usize>,
    /// How checks are answered.
    pub checks: Checks,
    /// How test visits are answered.
    pub visits: visits::Visits,
    /// How handlers load and run.
    pub handlers: Handlers,
    /// How rollouts go.
    pub rollouts: Rollouts,
    /// The work that turns are for.
    pub turns: Turns,
    /// What `picored chosen` has answered.
    pub jobs: Jobs,
    /// The results of the orders that put another node into maintenance.
    pub remote_maintenance: Vec<Result<Maintenance, RemoteMaintenanceError>>,
    /// The nodes that led when the last one was elected.
    leaders: Vec<usize>,
    /// Whether the machines may form several clusters, each with a leader: by their seeds, or as a copy of a server
    /// votes beside its original.
    pub has_separate_clusters: bool,
    /// How long a run of a handler takes.
    pub run_takes: Duration,
    /// How the runs on a machine end, except those of notifiers. A run that fails like this writes nothing.
    pub run_ends: BTreeMap<usize, RunEnd>,
    /// The machines whose config has no handlers, from their next start on.
    pub without_handlers: BTreeSet<usize>,
    /// The same for applications.
    pub without_apps: BTreeSet<usize>,
    /// Whether those machines still observe the applications that have observers.
    pub observes_without_apps: bool,
    /// The provider's moods. In half of its answers it has one of them. If there are none, it always works.
    pub moods: Vec<Mood>,
    /// If set, the next run that changes a DNS record gets no answer, and takes effect after this time.
    pub next_write_takes: Option<Duration>,
    /// The current or last run of each scope on each machine and in each life, and whether it is still in progress.
    runs: BTreeMap<(usize, u32, ScopeKey), (DeliveryId, bool)>,
    /// The deliveries that have ended, by machine and life.
    ended: BTreeSet<(usize, u32, DeliveryId)>,
    /// The deliveries that have started and not ended, by machine and life.
    open: BTreeSet<(usize, u32, DeliveryId)>,
    /// The defences of nodes that start from now on.
    #[cfg(debug_assertions)]
    pub safeguards: picored_core::types::ablation::Safeguards,
    /// The machines that run a later release, from their next start on.
    #[cfg(debug_assertions)]
    pub of_tomorrow: BTreeSet<usize>,
    /// A bug in all nodes: it replaces each of their effects.
    #[cfg(debug_assertions)]
    pub bug: Option<fn(picored_core::node::Output) -> Vec<picored_core::node::Output>>,
}

impl Simulation {
    /// A network without machines. It is going to have about `size` of them.
    pub fn new(seed: u64, system: System, template: Template, size: usize) -> Self {
        Self {
            seed,
            rng: StdRng::seed_from_u64(seed),
            choices: StdRng::seed_from_u64(!seed),
            now: Instant::default(),
            network: Network::default(),
            system,
            oracle: Oracle::new(&template),
            template,
            size,
            machines: Vec::new(),
            names: HashMap::new(),
            addresses: BTreeMap::new(),
            publishers: BTreeMap::new(),
            touched: None,
            arrivals: TimerQueue::default(),
            streams: Default::default(),
            wakes: BTreeSet::new(),
            measures: Measures::default(),
            violations: Vec::new(),
            trace: Trace::default(),
            fingerprint: Fingerprint::from_env(seed),
            zone: Zone::default(),
            provider: Provider::new(seed),
            resolver: resolver::Resolver::default(),
            visitors: None,
            writer: None,
            checks: Checks::default(),
            visits: visits::Visits::default(),
            handlers: Handlers::default(),
            rollouts: Rollouts::default(),
            turns: Turns::default(),
            jobs: Jobs::default(),
            remote_maintenance: Vec::new(),
            leaders: Vec::new(),
            has_separate_clusters: false,
            run_takes: Duration::from_millis(20),
            run_ends: BTreeMap::new(),
            without_handlers: BTreeSet::new(),
            without_apps: BTreeSet::new(),
            observes_without_apps: false,
            moods: Vec::new(),
            next_write_takes: None,
            runs: BTreeMap::new(),
            ended: BTreeSet::new(),
            open: BTreeSet::new(),
            #[cfg(debug_assertions)]
            safeguards: Default::default(),
            #[cfg(debug_assertions)]
            of_tomorrow: BTreeSet::new(),
            #[cfg(debug_assertions)]
            bug: None,
        }
    }

    fn truth(&self) -> Truth<'_> {
        Truth { now: self.now, machines: &self.machines, network: &self.network }
    }

    fn note(&mut self, machine: Option<usize>, what: What) {
        if let What::Broken(violation) = &what
            && self.violations.iter().all(|known| known.invariant != violation.invariant)
        {
            self.violations.push(violation.clone());
        }

        let line = Line { at: self.now, machine, what };
        if let Some(fingerprint) = &mut self.fingerprint {
            fingerprint.add_line(&line);
        }
        self.trace.push(line);
    }

    fn fault(&mut self, machine: Option<usize>, text: impl Into<String>) {
        self.oracle.work.on_outside_change();
        self.change(machine, text);
    }

    /// The same for a change that a turn's own work makes.
    fn change(&mut self, machine: Option<usize>, text: impl Into<String>) {
        self.judge_records();
        self.oracle.on_fault(&Truth { now: self.now, machines: &self.machines, network: &self.network });
        self.note(machine, What::Fault(text.into()));
    }

    /// Lets the oracle judge the DNS records before they or the faults change.
    fn judge_records(&mut self) {
        self.judge_strangers();
        let truth = Truth { now: self.now, machines: &self.machines, network: &self.network };
        if self.template.refuses_connections() {
            self.oracle.refusing.observe(&truth, self.measures.records());
        }
        let mut violations = self.oracle.judge_standbys(&truth, self.measures.records());
        // Storms without visitors have other reasons for a late removal, such as a hold or a failing provider.
        violations.extend(
            self.visitors.as_ref().and_then(|_| self.oracle.judge_lone_failures(&truth, self.measures.records())),
        );
        for mistake in self.oracle.judge_records(&truth, self.measures.records()) {
            self.note(None, What::Wrong(mistake));
        }
        violations.into_iter().for_each(|violation| self.note(None, What::Broken(violation)));
    }

    /// Gives a node an input.
    pub fn tell(&mut self, machine: usize, input: Input) {
        if self.node(machine).is_some() {
            self.with_node(machine, |node, now| node.handle(now, input));
        }
    }

    /// Gives a node an input after this time, unless its program has ended by then.
    fn schedule_input(&mut self, machine: usize, time: Duration, input: Input) {
        let life = self.machines[machine].life;
        self.arrivals.push(self.now + time, Arrival::Told { machine, life, input: Box::new(input) });
    }

    /// Calls the running node of a machine, and carries out the effects that it wants then.
    pub fn with_node<T>(&mut self, machine: usize, call: impl FnOnce(&mut Node, Now) -> T) -> T {
        let now = self.now_on(machine);
        let result = call(self.node_mut(machine), now);
        self.flush(machine);
        result
    }

    /// The running node of a machine. The effects that it wants are carried out before time passes.
    pub fn node_mut(&mut self, machine: usize) -> &mut Node {
        if let Some(other) = self.touched.take_if(|other| *other != machine) {
            self.flush(other);
        }
        self.touched = Some(machine);
        self.machines[machine].program.as_mut().and_then(Program::node_mut).expect("a node runs on the machine")
    }

    /// Lets time pass.
    pub fn run(&mut self, time: Duration) {
        let end = self.now + time;
        while self.step(end) {}
        self.advance_to(end);
    }

    /// Lets time pass until `done`, but at most for `limit`. Returns how long it took, or `None` if it was not done in
    /// time.
    pub fn run_until(&mut self, limit: Duration, mut done: impl FnMut(&Self) -> bool) -> Option<Duration> {
        let (start, end) = (self.now, self.now + limit);
        while !done(self) {
            if !self.step(end) {
                self.advance_to(end);
                return done(self).then_some(limit);
            }
        }
        Some(self.now - start)
    }

    /// Lets time pass until all nodes see each other, which is checked ten times a second, but at most for `limit`.
    /// Returns how long it took.
    pub fn settle(&mut self, limit: Duration) -> Option<Duration> {
        let (start, pause) = (self.now, Duration::from_millis(100));
        while !self.all_see_each_other() {
            if self.now - start + pause > limit {
                return None;
            }
            self.run(pause);
        }
        Some(self.now - start)
    }

    /// Lets the next thing happen, unless that is after `end`. Returns whether anything happened.
    pub fn step(&mut self, end: Instant) -> bool {
        if let Some(machine) = self.touched {
            self.flush(machine);
        }
        let wake = self.wakes.first().copied();
        let arrival = self.arrivals.next_at();
        let Some(next) = [wake.map(|(at, _)| at), arrival].into_iter().flatten().min().filter(|next| *next <= end)
        else {
            return false;
        };
        self.advance_to(next);
        match wake {
            Some((at, machine)) if arrival.is_none_or(|arrival| at < arrival) => self.call(machine),
            _ => {
                if let Some(arrival) = self.arrivals.pop_due(self.now) {
                    self.arrive(arrival);
                }
            }
        }
        true
    }

    /// Gives a program the datagrams that have arrived.
    fn receive(&mut self, machine: usize) {
        let now = self.now_on(machine);
        let unread = std::mem::take(&mut self.machines[machine].unread);
        if let Some(program) = &mut self.machines[machine].program {
            program.handle_datagrams(now, unread);
        }
    }

    /// Calls a program that wanted to be called. It reads what has arrived before it does what is overdue.
    fn call(&mut self, machine: usize) {
        self.receive(machine);
        let now = self.now_on(machine);
        if let Some(program) = &mut self.machines[machine].program {
            // This may make something else due, but not without end.
            let wake = (0..MAX_CALLS).find_map(|_| {
                program.handle_timeout(now);
                Some(program.poll_timeout()).filter(|wake| wake.is_none_or(|at| at > now.at))
            });
            self.set_wake(machine, wake.expect("what is due was done, and time moves on"));
            self.record_uptime(machine);
            self.carry_out(machine);
        }
    }

    fn arrive(&mut self, arrival: Arrival) {
        let (machine, life) = match &arrival {
            Arrival::Datagram(Datagram { to, .. }) => match self.addresses.get(to) {
                Some(machine) if self.machines[*machine].runs() && self.machines[*machine].receives_at(*to) => {
                    (*machine, self.machines[*machine].life)
                }
                _ => return self.network.packets.unclaimed += 1,
            },
            Arrival::Told { machine, life, .. }
            | Arrival::Read { machine, life }
            | Arrival::Resume { machine, life }
            | Arrival::OrdersWritten { machine, life, .. }
            | Arrival::RunStep { machine, life, .. } => (*machine, *life),
            Arrival::Stream { id, step } => return self.on_stream_step(*id, *step),
            Arrival::Caller(caller, step) => return self.advance_caller(*caller, step),
            Arrival::Crash(machine) => return self.advance_crashes(*machine),
            Arrival::Jobs(period) => return self.schedule_jobs(*period),
            Arrival::LateRequest(request) => {
                _ = self.send_request(None, request);
                return;
            }
            Arrival::Late(asked) => {
                self.write(None, asked, 1.0, true);
                return;
            }
        };
        if self.machines[machine].life != life {
            return;
        }
        if self.machines[machine].held.is_some() && !matches!(arrival, Arrival::Resume { .. }) {
            let is_datagram = matches!(arrival, Arrival::Datagram(_));
            let is_kept = self.machines[machine].hold(arrival);
            self.network.packets.dropped += u64::from(is_datagram && !is_kept);
            return;
        }
        match arrival {
            Arrival::Datagram(Datagram { from, data, .. }) => {
                self.network.packets.delivered += 1;
                let unread = &mut self.machines[machine].unread;
                unread.push((from, data));
                if unread.len() == 1 {
                    self.arrivals.push(self.now + READ_AFTER, Arrival::Read { machine, life });
                }
            }
            Arrival::Read { .. } => {
                self.receive(machine);
                self.flush(machine);
            }
            Arrival::Resume { .. } => self.resume(machine),
            Arrival::OrdersWritten { store, .. } => self.end_persist_orders(machine, store),
            Arrival::Told { input, .. } => self.tell(machine, *input),
            // These were handled above, as they need no program.
            Arrival::Stream { .. }
            | Arrival::Caller(..)
            | Arrival::Crash(_)
            | Arrival::Jobs(_)
            | Arrival::Late(_)
            | Arrival::LateRequest(_) => {}
            Arrival::RunStep { run, .. } => self.advance_run(machine, run),
        }
    }

    /// Carries out the effects that a program wants, and notes when to call it next.
    pub fn flush(&mut self, machine: usize) {
        self.touched.take_if(|touched| *touched == machine);
        #[cfg(debug_assertions)]
        self.check_skipped_passes(machine);
        self.rewake(machine);
        self.carry_out(machine);
    }

    /// Asserts that a pass would have changed nothing, if the node has just skipped one.
    #[cfg(debug_assertions)]
    fn check_skipped_passes(&mut self, machine: usize) {
        /// Larger clusters are there to be measured.
        const MAX_CHECKED: usize = 64;
        let is_checked = self.machines.len() <= MAX_CHECKED;
        if let Some(Program::Node(node)) = &mut self.machines[machine].program
            && is_checked
        {
            assert_eq!(
                node.run_skipped_pass(),
                Default::default(),
                "machine {machine} has skipped a pass that matters"
            );
        }
    }

    fn carry_out(&mut self, machine: usize) {
        self.look_at_leaders(machine);
        let state = &self.machines[machine];
        let has_leader = |node: &Node| node.has_quorum(self.now);
        if state.counts_until != FOREVER && !state.leaves && self.node(machine).is_some_and(has_leader) {
            self.machines[machine].counts_until = FOREVER;
            self.record_change();
        }
        while let Some(output) = self.machines[machine].program.as_mut().and_then(Program::poll_output) {
            #[cfg(debug_assertions)]
            if let Some(bug) = self.bug {
                bug(output).into_iter().for_each(|output| self.effect(machine, output));
                continue;
            }
            self.effect(machine, output);
        }
    }

    /// Asserts that there is one leader at most. Of two machines, each may go on alone if their config says so.
    fn look_at_leaders(&mut self, machine: usize) {
        let leads = |other: usize| self.node(other).is_some_and(|node| node.leads(self.now));
        if !self.leaders.contains(&machine) && leads(machine) {
            let leaders: Vec<_> = self.leaders.iter().copied().filter(|other| leads(*other)).chain([machine]).collect();
            let may_be_two = self.has_separate_clusters || self.template.trusts_survivor() && self.machines.len() <= 2;
            assert!(leaders.len() == 1 || may_be_two, "{leaders:?} lead");
            self.leaders = leaders;
            // Nodes that still act by the word of the leader before this one. If that one ends, it waits for none of
            // them, and its word that it hands over may still be on its way.
            let has_left =
                |name: &String| self.machines.iter().any(|it| it.hands_over(self.now) && it.name.as_str() == name);
            let is_late = |other: &usize| {
                let led_by = |node: &Node| node.status().leader.map(|leader| leader.name);
                let (new, other) = (self.node(machine), self.node(*other));
                let other = other.filter(|it| !led_by(it).as_ref().is_some_and(has_left));
                other.is_some_and(|it| it.acts_until(self.now).is_some() && led_by(it) != new.and_then(led_by))
            };
            let late: Vec<_> = (0..self.machines.len()).filter(is_late).collect();
            assert!(late.is_empty() || may_be_two, "{late:?} act beside the leader {machine}");
        }
    }

    fn rewake(&mut self, machine: usize) {
        let state = &self.machines[machine];
        self.set_wake(machine, state.program.as_ref().filter(|_| state.held.is_none()).and_then(Program::poll_timeout));
    }

    fn set_wake(&mut self, machine: usize, wake: Option<Instant>) {
        let state = &mut self.machines[machine];
        if wake != state.wake {
            if let Some(before) = std::mem::replace(&mut state.wake, wake) {
                self.wakes.remove(&(before, machine));
            }
            self.wakes.extend(wake.map(|wake| (wake, machine)));
        }
    }
}

impl Drop for Simulation {
    /// Prints what happened if a test fails, and how to replay it. A replay prints all lines that are kept.
    #[expect(clippy::print_stderr, reason = "the test harness shows this with the failure")]
    fn drop(&mut self) {
        if std::thread::panicking() {
            let test = std::thread::current().name().unwrap_or_default().to_owned();
            // The name of a test program is its target and a hash.
            let program = std::env::current_exe().unwrap_or_default();
            let stem = program.file_stem().unwrap_or_default().to_string_lossy().into_owned();
            let target = stem.rsplit_once('-').map_or(stem.as_str(), |(target, _)| target);
            // A longer or larger simulation has another history.
            let set = |name| std::env::var(name).map(|value| format!("{name}={value} ")).unwrap_or_default();
            let (seed, more) = (self.seed, ["PICORED_HOURS", "PICORED_NODES"].map(set).concat());
            let replay = format!("replay: {more}PICORED_SEED={seed} cargo test --test {target} {test}");
            let trace = if set("PICORED_SEED").is_empty() { self.trace() } else { self.trace.whole() };
            eprintln!("{trace}\n{replay}");
        }
    }
}
