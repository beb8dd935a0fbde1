//! A cluster of machines on a virtual clock: the loop that lets time pass.
//!
//! The next thing in time happens next: a datagram or an answer arrives, or a program wants to be called. Only the
//! machine concerned is called, so a thousand machines cost only what they do. All randomness comes from one seed.

mod fault;
mod runs;
mod stream;

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::net::SocketAddr;
use std::time::Duration;

use picored_core::dispatcher::ledger::ScopeKey;
use picored_core::dispatcher::versions::Takeover;
use picored_core::node::{Input, Node, Notice, Output};
use picored_core::protocol::node_state::AppState;
use picored_core::types::digest::Digest;
use picored_core::types::event::{DeliveryId, Outcome, RunEnd};
use picored_core::types::name::{AppName, NodeName};
use picored_core::types::time::{Instant, Now, TimerQueue};
use rand::SeedableRng;
use rand::rngs::StdRng;

use crate::machine::{Arrival, Machine};
use crate::measure::{Measures, Truth};
use crate::network::{Kind, Network};
use crate::oracle::Oracle;
use crate::program::{Program, System};
use crate::provider::Mood;
use crate::report::Report;
use crate::template::{Template, publisher};
use crate::trace::{Line, Trace, What};

pub(crate) use self::stream::Turn;

/// The wall clock time at the start of the simulation, in milliseconds since the Unix epoch.
pub const EPOCH_MS: u64 = 1_700_000_000_000;
/// How long a successful check takes.
const GOOD_CHECK: Duration = Duration::from_millis(5);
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
    arrivals: TimerQueue<Arrival>,
    streams: stream::Streams,
    wakes: BTreeSet<(Instant, usize)>,
    measures: Measures,
    oracle: Oracle,
    trace: Trace,
    /// The nodes that led when the last one was elected.
    leaders: Vec<usize>,
    /// Whether the seeds let the machines form several clusters, each with its own leader.
    pub has_separate_clusters: bool,
    /// How long a run of a handler takes.
    pub run_takes: Duration,
    /// How the runs on a machine end, if not as the provider says. Such runs write nothing.
    pub run_ends: BTreeMap<usize, RunEnd>,
    /// The machines whose config has no handlers, from their next start on.
    pub without_handlers: BTreeSet<usize>,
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
    #[cfg(feature = "controls")]
    pub safeguards: picored_core::membership::ablation::Safeguards,
    /// The machines that run a later release, from their next start on.
    #[cfg(feature = "controls")]
    pub of_tomorrow: BTreeSet<usize>,
    /// A bug in all nodes: it replaces each of their effects.
    #[cfg(feature = "controls")]
    pub bug: Option<fn(Output) -> Vec<Output>>,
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
            arrivals: TimerQueue::default(),
            streams: Default::default(),
            wakes: BTreeSet::new(),
            measures: Measures::default(),
            trace: Trace::default(),
            leaders: Vec::new(),
            has_separate_clusters: false,
            run_takes: Duration::from_millis(20),
            run_ends: BTreeMap::new(),
            without_handlers: BTreeSet::new(),
            moods: Vec::new(),
            next_write_takes: None,
            runs: BTreeMap::new(),
            ended: BTreeSet::new(),
            open: BTreeSet::new(),
            #[cfg(feature = "controls")]
            safeguards: Default::default(),
            #[cfg(feature = "controls")]
            of_tomorrow: BTreeSet::new(),
            #[cfg(feature = "controls")]
            bug: None,
        }
    }

    /// The config that all machines have in common.
    pub const fn template(&self) -> &Template {
        &self.template
    }

    /// The time that has passed.
    pub fn elapsed(&self) -> Duration {
        self.now.since_origin()
    }

    /// How many machines there are, up or down.
    pub fn len(&self) -> usize {
        self.machines.len()
    }

    /// Whether there is none yet.
    pub fn is_empty(&self) -> bool {
        self.machines.is_empty()
    }

    /// The randomness for a test's choices. Nothing else draws from it, so a seed keeps its faults when the nodes' code
    /// changes.
    pub fn rng(&mut self) -> &mut StdRng {
        &mut self.choices
    }

    /// The node on a machine, if a program of picored's runs there.
    pub fn node(&self, machine: usize) -> Option<&Node> {
        self.machines.get(machine)?.program.as_ref()?.node()
    }

    #[cfg(feature = "controls")]
    fn node_mut(&mut self, machine: usize) -> Option<&mut Node> {
        self.machines.get_mut(machine)?.program.as_mut()?.node_mut()
    }

    /// The machine whose node leads.
    pub fn leader(&self) -> Option<usize> {
        self.leaders.iter().copied().find(|machine| self.node(*machine).is_some_and(|node| node.leads(self.now)))
    }

    /// Whether a program runs on the machine.
    pub fn runs(&self, machine: usize) -> bool {
        self.machines[machine].runs()
    }

    /// Whether a program runs on the machine and does not stand still.
    pub fn goes_on(&self, machine: usize) -> bool {
        self.machines[machine].runs() && self.machines[machine].held.is_none()
    }

    /// Whether the machine counts for the size of the cluster: it has had a leader, and has not given up its vote since.
    pub fn is_member(&self, machine: usize) -> bool {
        self.now < self.machines[machine].counts_until
    }

    /// The latest lines of the trace, oldest first.
    pub fn lines(&self) -> impl Iterator<Item = &Line> {
        self.trace.lines.iter()
    }

    /// The lines before the first mistake, if there was one.
    pub fn first_mistake(&self) -> Option<String> {
        let lines = &self.trace.first_mistake;
        (!lines.is_empty()).then(|| lines.join("\n"))
    }

    /// The lines before the first mistake, if there was one, and the latest lines.
    pub fn trace(&self) -> String {
        self.trace.text()
    }

    /// The members in the DNS record of an application, as the provider has it.
    pub fn record(&self, app: &AppName) -> Option<&BTreeSet<NodeName>> {
        self.measures.records().get(app)
    }

    /// Deliveries that a running program has started, and that have neither ended nor wait for another try.
    pub fn lost_deliveries(&self) -> Vec<DeliveryId> {
        let is_lost = |(machine, life, id): &&(usize, u32, DeliveryId)| {
            let node = self.node(*machine).filter(|_| self.machines[*machine].life == *life);
            node.is_some_and(|node| node.status().deliveries.iter().all(|it| it.delivery != id.to_string()))
        };
        self.open.iter().filter(is_lost).map(|(_, _, id)| id.clone()).collect()
    }

    /// The figures so far.
    pub fn report(&self) -> Report {
        self.measures.report(self.seed, &self.truth(), &self.oracle)
    }

    /// How often a node that was up was called down.
    pub fn false_downs(&self) -> u64 {
        self.measures.false_downs()
    }

    fn truth(&self) -> Truth<'_> {
        Truth { now: self.now, machines: &self.machines, network: &self.network }
    }

    fn now_on(&self, machine: usize) -> Now {
        Now { at: self.now, wall: self.machines[machine].epoch.after(self.now.since_origin()) }
    }

    fn note(&mut self, machine: Option<usize>, what: What) {
        self.trace.push(Line { at: self.now, machine, what });
    }

    fn fault(&mut self, machine: Option<usize>, text: impl Into<String>) {
        self.judge_records();
        self.oracle.on_fault(&Truth { now: self.now, machines: &self.machines, network: &self.network });
        self.note(machine, What::Fault(text.into()));
    }

    /// Lets the oracle judge the DNS records before they or the faults change.
    fn judge_records(&mut self) {
        let truth = Truth { now: self.now, machines: &self.machines, network: &self.network };
        for mistake in self.oracle.judge_records(&truth, self.measures.records()) {
            self.note(None, What::Wrong(mistake));
        }
    }

    /// Whether every running node sees exactly the other running nodes as up.
    pub fn all_see_each_other(&self) -> bool {
        let there: BTreeSet<&str> =
            self.machines.iter().filter(|machine| machine.is_up()).map(|machine| machine.name.as_str()).collect();
        self.machines.iter().filter(|machine| machine.is_up()).all(|machine| {
            let own = machine.name.as_str();
            let seen = machine.program.as_ref().map(|program| program.sees(own)).unwrap_or_default();
            seen.len() + 1 == there.len() && seen.iter().all(|name| there.contains(name.as_str()))
        })
    }

    /// Whether all nodes have called every crashed node down.
    pub fn all_detected(&self) -> bool {
        self.measures.all_detected()
    }

    /// Whether all nodes that a cut kept apart see each other as up again.
    pub fn is_healed(&self) -> bool {
        self.measures.is_healed()
    }

    /// Whether all nodes have heard of the last verdict on every application.
    pub fn all_told(&self) -> bool {
        self.measures.all_told()
    }

    /// Lets time pass.
    pub fn run(&mut self, time: Duration) {
        let end = self.now + time;
        while self.step(end) {}
        self.now = end;
    }

    /// Lets time pass until `done`, but at most for `limit`. Returns how long it took, or `None` if it was not done in
    /// time.
    pub fn run_until(&mut self, limit: Duration, mut done: impl FnMut(&Self) -> bool) -> Option<Duration> {
        let (start, end) = (self.now, self.now + limit);
        while !done(self) {
            if !self.step(end) {
                self.now = end;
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

    fn step(&mut self, end: Instant) -> bool {
        let wake = self.wakes.first().copied();
        let arrival = self.arrivals.next_at();
        let Some(next) = [wake.map(|(at, _)| at), arrival].into_iter().flatten().min().filter(|next| *next <= end)
        else {
            return false;
        };
        self.now = self.now.max(next);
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
            self.carry_out(machine);
        }
    }

    fn arrive(&mut self, arrival: Arrival) {
        let (machine, life) = match &arrival {
            Arrival::Datagram { to, .. } => match self.addresses.get(to) {
                Some(machine) if self.machines[*machine].runs() && self.machines[*machine].address == *to => {
                    (*machine, self.machines[*machine].life)
                }
                _ => return self.network.packets.unclaimed += 1,
            },
            Arrival::CheckDone { machine, life, .. }
            | Arrival::Told { machine, life, .. }
            | Arrival::Read { machine, life }
            | Arrival::RunDone { machine, life, .. } => (*machine, *life),
            Arrival::Stream { id, turn } => return self.on_turn(*id, *turn),
            Arrival::Late(asked) => {
                self.write(None, asked, 1.0, true);
                return;
            }
        };
        if self.machines[machine].life != life {
            return;
        }
        if self.machines[machine].held.is_some() {
            let is_datagram = matches!(arrival, Arrival::Datagram { .. });
            let is_kept = self.machines[machine].hold(arrival);
            self.network.packets.dropped += u64::from(is_datagram && !is_kept);
            return;
        }
        match arrival {
            Arrival::Datagram { from, data, .. } => {
                self.network.packets.delivered += 1;
                let unread = &mut self.machines[machine].unread;
                unread.push((from, data));
                if unread.len() == 1 {
                    self.arrivals.push(self.now + READ_AFTER, Arrival::Read { machine, life });
                }
            }
            Arrival::Read { .. } => {
                self.receive(machine);
                self.after(machine);
            }
            Arrival::CheckDone { number, good, .. } => {
                let result = if good { Ok(()) } else { Err("no answer".into()) };
                self.tell(machine, Input::CheckDone { number, result });
            }
            Arrival::Told { input, .. } => self.tell(machine, *input),
            // These were handled above, as they need no program.
            Arrival::Stream { .. } | Arrival::Late(_) => {}
            Arrival::RunDone { began, run, answer, .. } => self.end_run(machine, began, &run, answer),
        }
    }

    /// Carries out the effects that a program wants, and notes when to call it next.
    fn after(&mut self, machine: usize) {
        self.rewake(machine);
        self.carry_out(machine);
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
            #[cfg(feature = "controls")]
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

    fn effect(&mut self, machine: usize, output: Output) {
        let Machine { life, address: from, app_answers, .. } = self.machines[machine];
        match output {
            Output::Send { to, data } => {
                let target = self.addresses.get(&to).copied();
                let arrivals =
                    self.network.carry(self.now, &mut self.rng, (machine, target), Kind::Datagram, data.len());
                let copies = std::iter::repeat_n(data, arrivals.iter().flatten().count());
                for (at, data) in arrivals.into_iter().flatten().zip(copies) {
                    self.arrivals.push(at, Arrival::Datagram { to, from, data });
                }
            }
            Output::Check { number, app } => {
                self.oracle.on_check(self.now, (machine, machine), &app.name, app_answers);
                let took = if app_answers { GOOD_CHECK } else { app.timeout };
                let done = Arrival::CheckDone { machine, life, number, good: app_answers };
                self.arrivals.push(self.now + took, done);
            }
            Output::AskWitness { number, .. } => {
                let done = Arrival::CheckDone { machine, life, number, good: true };
                self.arrivals.push(self.now + GOOD_CHECK, done);
            }
            Output::Observe { number, app } => {
                let subject = app.publish.first().and_then(publisher).and_then(|name| self.names.get(&name));
                let good = subject.is_some_and(|subject| self.machines[*subject].is_reached());
                if let Some(subject) = subject {
                    self.oracle.on_check(self.now, (machine, *subject), &app.name, good);
                }
                let took = if good { GOOD_CHECK } else { app.timeout };
                self.arrivals.push(self.now + took, Arrival::CheckDone { machine, life, number, good });
            }
            Output::Invoke(run) => self.start_run(machine, run),
            Output::Notice(notice) => self.notice(machine, notice),
            Output::Left => {
                self.fault(Some(machine), "has left");
                self.end(machine, false);
            }
            Output::RaiseGeneration(generation) => {
                let durable = &mut self.machines[machine].durable_generation;
                *durable = generation.max(*durable);
            }
            // No operator is simulated, and the provider writes its DNS records entirely.
            Output::MaintenanceDone { .. } => {}
            Output::Maintain(_) | Output::Hold(_) | Output::EndCheck { .. } | Output::Keep(_) | Output::Settled(_) => {}
            Output::Remember(members) => self.machines[machine].remembered = members,
            Output::KeepClaimed(claimed) => self.machines[machine].claimed = claimed,
            // The simulated handlers are no notifiers.
            Output::KeepNotified(_) => {}
            Output::KeepReceipts(receipts) => self.machines[machine].receipts = receipts,
            Output::Load(handler) => {
                let version = Digest::new([1; 32]);
                self.tell(machine, Input::HandlerReady { handler, version, takeover: Takeover::Load });
            }
            Output::Dial { .. } | Output::Frame { .. } | Output::Listen { .. } | Output::Close { .. } => {
                self.on_stream(machine, output);
            }
            // All seeds are addresses here, and there is only one version.
            Output::Resolve { .. } | Output::RollBack { .. } | Output::PersistValues { .. } | Output::Rollout(_) => {}
        }
    }

    fn notice(&mut self, machine: usize, notice: Notice) {
        let truth = Truth { now: self.now, machines: &self.machines, network: &self.network };
        let mut mistake = None;
        match &notice {
            Notice::Event(event) => {
                let subject = event.member.as_ref().and_then(|name| self.names.get(name));
                if let Some(subject) = subject {
                    mistake = self.measures.on_event(&truth, machine, *subject, event);
                }
            }
            Notice::Rejoined { .. } | Notice::Renewed { .. } => self.measures.on_renewal(),
            Notice::Health { app, state, .. } => {
                let is_down = *state == AppState::Down;
                // The first verdict after a start is no news if it is the same as before.
                if is_down != self.machines[machine].calls_app_down {
                    self.measures.on_verdict(&truth, machine, app, *state);
                }
                self.machines[machine].calls_app_down = is_down;
            }
            Notice::Ended { delivery, outcome, .. } if *outcome != Outcome::Retry => {
                let life = self.machines[machine].life;
                self.open.remove(&(machine, life, delivery.id.clone()));
                if !self.ended.insert((machine, life, delivery.id.clone())) {
                    self.measures.on_double_outcome();
                    mistake = Some(What::Wrong(format!("{} ends for the second time", delivery.id)));
                }
            }
            _ => {}
        }
        if !matches!(notice, Notice::Ended { .. }) {
            self.note(Some(machine), What::Notice(Box::new(notice)));
        }
        if let Some(mistake) = mistake {
            self.note(Some(machine), mistake);
        }
    }
}

impl Drop for Simulation {
    /// Prints what happened if a test fails, and how to replay it. A replay prints all lines that are kept.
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
            let replay = format!("replay: {more}PICORED_SEED={seed} cargo test -p picored-sim --test {target} {test}");
            let trace = if set("PICORED_SEED").is_empty() { self.trace() } else { self.trace.whole() };
            let text = format!("{trace}\n{replay}\n");
            // If standard error is closed, nobody wants to know.
            let _ = std::io::Write::write_all(&mut std::io::stderr(), text.as_bytes());
        }
    }
}
