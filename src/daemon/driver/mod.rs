//! The daemon's one loop. It alone owns the [`Node`] and reads the clock for it.
//!
//! Datagrams, results of tasks, commands, signals and the time go into the node. Its outputs are sent, started as
//! tasks, or logged. Readers get a snapshot through a watch channel. Made and run by the daemon.

mod checks;
mod commands;
mod deliveries;
mod drift;
mod failures;
mod handlers;
mod interfaces;
mod jobs;
mod keys;
mod maintenance;
mod next_start;
mod preflight;
mod preview;
mod rehearsal;
mod reload;
mod rollout;
mod runs;
mod slot;
mod status;
mod uptime;
mod versions;
mod watch;

use std::collections::HashMap;
use std::future::Future;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use picored_core::config::Config;
use picored_core::config::shared::Comparison;
use picored_core::lifecycle;
use picored_core::node::{Input, Node, Notice, Output};
use picored_core::protocol::node_state::ShortDigest;
use picored_core::protocol::restart::RestartNote;
use picored_core::types::event::{DeliveryId, EventKind};
use picored_core::types::name::{AppName, HandlerName};
use picored_core::types::status::{MissingAsk, ProblemStatus};
use picored_core::types::time::{Instant, Now, Wall};
use picored_core::uptime::DnsWatch;
use tokio::sync::{Semaphore, mpsc};
use tokio::task::AbortHandle;

use self::deliveries::{DeliveryStore, LogEvent};
pub use self::deliveries::{stored_agreements, stored_deliveries, stored_ports, stored_roles};
use self::handlers::Handlers;
use self::next_start::NextStart;
use self::reload::{Reload, Request};
use self::rollout::Rollouts;
pub use self::rollout::{Audit, Sections};
pub use self::uptime::UptimeHistory;
use self::versions::Found;
use crate::admin::{AnyCall, Choice, HandlerRun, Maintained, Reply};
use crate::checks::Prober;
use crate::handler::{Host, Loaded};
use crate::net::gossip::{Socket, Streams};
use crate::net::{host, resolver};
use crate::storage::config_file;
use crate::storage::journal::Journal;
use crate::storage::state_dir::{StateDir, files};
use crate::sys::clock;
use crate::sys::signals::{Asked, Signals};
use crate::sys::systemd::Service;
use crate::sys::uptime::uptime;
use crate::telemetry::check_history::CheckHistory;
use crate::telemetry::events::{Events, Happening};
use crate::telemetry::metrics::Metrics;
use crate::telemetry::notices;
use crate::telemetry::status::StatusReaders;

/// How many task results may be queued. Senders wait when the queue is full, so no result is lost.
const REPORTS: usize = 256;
/// How many datagrams are read before the other inputs get their turn: about as many as the socket holds. A busy node that read
/// fewer would lose its peers' answers, and send its messages again and again.
const DATAGRAMS_AT_ONCE: usize = 1024;
/// Time limit of a lookup, so that a silent resolver does not block the name's next one.
const RESOLVE_TIMEOUT: Duration = Duration::from_secs(60);
/// How long a shutdown waits for deliveries and the node's state to be persisted.
const LAST_WRITES: Duration = Duration::from_secs(2);

/// The clocks. The origin of the core's time is a day before the start of the process. Its clock goes on while the
/// machine is suspended.
pub struct Clock(Duration);

impl Clock {
    /// A clock that starts now.
    #[expect(clippy::new_without_default, reason = "when it is made matters")]
    pub fn new() -> Self {
        Self(uptime())
    }

    /// The time, for the core.
    pub fn now(&self) -> Now {
        Now { at: Instant::from_origin(ORIGIN + uptime().saturating_sub(self.0)), wall: wall() }
    }
}

/// How long before the start of the process the core's clock begins, so that earlier events have a time too.
const ORIGIN: Duration = Duration::from_secs(24 * 3600);

/// The wall clock.
pub fn wall() -> Wall {
    clock::now()
}

/// Sleeps for `time`, or for ever without one.
///
/// A new timer of tokio is not ready before its next millisecond. In a large outage another input always comes first, so the
/// node's timers would never fire, and the leader would lose its lease.
async fn sleep(time: Option<Duration>) {
    match time {
        Some(Duration::ZERO) => {}
        Some(time) => tokio::time::sleep(time).await,
        None => std::future::pending().await,
    }
}

/// The result of a task.
enum Report {
    /// An input for the node.
    Node(Input),
    /// A handler's new version, if there is one.
    Prepared { handler: HandlerName, number: u64, found: Result<Option<Found>, lifecycle::RequestError> },
    /// The end of a run, with the guest's log.
    Ran { id: DeliveryId, input: Input, log: Vec<String>, calls: Vec<ShortDigest> },
    /// The requests of a version that its grants would refuse.
    Preflight { loaded: Arc<Loaded>, denied: Vec<MissingAsk> },
    /// The watched file of this handler has changed.
    FileChanged(HandlerName),
}

/// What the driver needs beside the node.
pub struct Parts {
    /// The gossip socket.
    pub socket: Socket,
    /// The connections beside it.
    pub streams: Streams,
    /// Runs the handlers.
    pub host: Host,
    /// The state directory.
    pub state: StateDir,
    /// Persists retries and dead letters. `None` if it cannot be used.
    pub journal: Option<Journal>,
    /// The config with which the node was created.
    pub config: Config,
    /// Its digests.
    pub comparison: Comparison,
    /// The signed sections that override the config's.
    pub sections: Sections,
    /// The path of the config, which a reload reads again.
    pub config_path: PathBuf,
    /// Checks the applications.
    pub prober: Prober,
    /// Signals to this process.
    pub signals: Signals,
    /// Readers of the node's status.
    pub status: StatusReaders,
    /// The metrics.
    pub metrics: Metrics,
    /// The results of checks. None without a status page.
    pub check_history: Option<CheckHistory>,
    /// The history of outages.
    pub uptime: UptimeHistory,
    /// Commands from the admin socket.
    pub commands: mpsc::Receiver<AnyCall>,
    /// The latest events.
    pub events: Events,
    /// The service manager.
    pub service: Service,
}

/// The event loop and its state.
pub struct Driver {
    node: Node,
    clock: Clock,
    socket: Socket,
    streams: Streams,
    state: StateDir,
    deliveries: DeliveryStore,
    prober: Prober,
    reload: Reload,
    next_start: NextStart,
    /// When the node is next told about the config and the secrets.
    next_config_report: Instant,
    signals: Signals,
    handlers: Handlers,
    rollouts: Rollouts,
    status: StatusReaders,
    metrics: Metrics,
    check_history: Option<CheckHistory>,
    uptime: UptimeHistory,
    commands: mpsc::Receiver<AnyCall>,
    events: Events,
    dns_watch: DnsWatch,
    service: Service,
    /// When the service manager's watchdog was last fed.
    told_alive: Instant,
    /// The state to pass to the next start, if the node ended for a restart.
    restart_note: Option<RestartNote>,
    /// The checks that run, by number.
    checks: HashMap<u64, AbortHandle>,
    /// Callers that wait for the end of a delivery, each with the log of its run.
    asked: HashMap<DeliveryId, (Reply<HandlerRun>, Vec<String>)>,
    /// Callers that wait for another node to start or end maintenance.
    ordered: HashMap<u64, Reply<Vec<Maintained>>>,
    /// Callers of `picored chosen` that wait for the leader's answer.
    job_callers: HashMap<u64, (AppName, Reply<Choice>)>,
    /// The task that reports changes of addresses, if the config needs it.
    interface_watch: Option<AbortHandle>,
    /// The problems with the disk, the config, secrets and the key file when the status was last read.
    machine_problems: Vec<ProblemStatus>,
    /// One dry run at a time.
    dry_runs: Arc<Semaphore>,
    reports: (mpsc::Sender<Report>, mpsc::Receiver<Report>),
    ended: Option<anyhow::Result<()>>,
}

impl Driver {
    /// A driver of `node`, whose clock is `clock`.
    pub fn new(node: Node, clock: Clock, parts: Parts) -> Self {
        let Parts {
            socket,
            streams,
            host,
            state,
            journal,
            config,
            comparison,
            sections,
            config_path,
            prober,
            signals,
            status,
            metrics,
            check_history,
            uptime,
            commands,
            events,
            service,
        } = parts;
        let reports = mpsc::channel(REPORTS);
        let handlers = Handlers::new(host, &state, (&config.handlers, sections), metrics.clone(), reports.0.clone());
        Self {
            node,
            clock,
            socket,
            streams,
            state,
            deliveries: DeliveryStore::new(journal),
            prober,
            handlers,
            rollouts: Rollouts::default(),
            next_start: NextStart::new(config_path.clone(), &config, comparison.whole),
            next_config_report: Instant::default(),
            reload: Reload::new(config_path, config, comparison),
            signals,
            status,
            metrics,
            check_history,
            uptime,
            commands,
            events,
            service,
            dns_watch: DnsWatch::default(),
            told_alive: Instant::default(),
            restart_note: None,
            checks: HashMap::new(),
            asked: HashMap::new(),
            ordered: HashMap::new(),
            job_callers: HashMap::new(),
            interface_watch: None,
            machine_problems: Vec::new(),
            dry_runs: Arc::new(Semaphore::new(1)),
            reports,
            ended: None,
        }
    }

    /// Runs until the node has left, must end without leaving, or cannot stay. [`Self::finish`] has to follow.
    ///
    /// # Errors
    /// If another node has this name, or the socket fails for good.
    pub async fn run(&mut self) -> anyhow::Result<()> {
        self.log_maintenance();
        self.start_handlers();
        self.watch_interfaces();
        self.report_config();
        let mut told_to_stop = 0;
        loop {
            self.do_outputs();
            while self.start_next_operation() {
                self.do_outputs();
            }
            if let Some(ended) = self.ended.take() {
                return ended;
            }
            // In a large outage an input is always ready, and the admin socket would get no turn.
            tokio::task::yield_now().await;

            let wake = [self.node.poll_timeout(), self.tell_alive()].into_iter().flatten().min();
            let sleep = sleep(wake.map(|at| at.since(self.clock.now().at)));
            tokio::select! {
                readable = self.socket.readable() => {
                    readable?;
                    self.take_datagrams();
                }
                input = self.streams.next() => self.node.handle(self.clock.now(), input),
                Some(report) = self.reports.1.recv() => match report {
                    Report::Node(input) => self.tell(input),
                    Report::Prepared { handler, number, found } => self.on_prepared(handler, number, found),
                    Report::Ran { id, input, log, calls } => {
                        if !calls.is_empty() {
                            self.tell(Input::RollingCallsDone { handler: id.handler.clone(), calls });
                        }
                        self.serialize_storage_user(&id.handler);
                        self.read_access(id.handler.clone());
                        self.asked.entry(id).and_modify(|(_, lines)| *lines = log);
                        self.tell(input);
                    }
                    Report::Preflight { loaded, denied } => self.on_preflight(&loaded, denied),
                    Report::FileChanged(handler) => self.request_version(handler, lifecycle::Request::ReadFile),
                },
                Some(number) = self.deliveries.next_write() => {
                    for (event, time) in self.deliveries.release(number) {
                        self.emit(&event, time);
                    }
                }
                ended = self.rollouts.next() => self.on_rollout_task(*ended),
                Some(command) = self.commands.recv() => self.command(command),
                Some(asked) = self.status.recv() => drop(asked.send(self.status())),
                Some(asked) = self.uptime.requests.recv() => self.uptime.answer(&self.node, self.clock.now(), *asked),
                () = sleep => {
                    // Inputs come before timers: after a stall, the answer to a suspicion may be in the socket although
                    // its deadline has passed.
                    self.take_datagrams();
                    self.take_frames();
                    self.node.handle_timeout(self.clock.now());
                    self.uptime.observe(&self.node, self.clock.now());
                    self.report_config_if_due();
                    self.report_problems();
                }
                prepared = self.reload.prepared() => self.take_in(prepared),
                asked = self.signals.next() => match asked {
                    Asked::Reload => self.reload(Request { kind: crate::admin::Reload::Apply, reply: None }),
                    Asked::End => {
                        self.service.stopping();
                        self.restart_note = Some(self.node.end_for_restart(self.clock.now()));
                        self.do_outputs();
                        tracing::info!(target: "picored::node", "ending without leaving");
                        return Ok(());
                    }
                    Asked::Stop => {
                        told_to_stop += 1;
                        if told_to_stop > 1 {
                            return Ok(());
                        }
                        self.stop();
                    }
                },
            }
        }
    }

    /// Waits a limited time for all writes, then emits the log events that were deferred.
    pub async fn finish(&mut self) {
        let written = async {
            if let Some(note) = self.restart_note.take() {
                self.state.leave_note(note).await;
            }
            self.deliveries.all_written().await;
            self.state.written().await;
            self.uptime.finish().await;
        };
        if tokio::time::timeout(LAST_WRITES, written).await.is_err() {
            let text = "this server's latest state may be missing at its next start: repair the disk";
            tracing::error!(target: "picored::store", text, "the disk takes more than {LAST_WRITES:?}; not waiting");
        }
        for (event, time) in self.deliveries.release_all() {
            self.emit(&event, time);
        }
    }

    /// Feeds the watchdog if it is time. Returns when to do so again.
    fn tell_alive(&mut self) -> Option<Instant> {
        let every = self.service.alive_every()?;
        let now = self.clock.now().at;
        if self.told_alive == Instant::default() || now.since(self.told_alive) >= every {
            self.told_alive = now;
            self.service.alive();
        }
        Some(self.told_alive + every)
    }

    fn take_datagrams(&mut self) {
        let next = |_| match self.socket.take() {
            Ok((from, data)) => Some(Some(Input::Datagram { from, data })),
            Err(error) if error.kind() == std::io::ErrorKind::WouldBlock => None,
            // The error may be an ICMP response to an earlier datagram, such as "port unreachable", so the socket is
            // still usable.
            Err(error) => {
                tracing::debug!(target: "picored::driver", %error, "receiving");
                Some(None)
            }
        };
        self.node.handle_all(self.clock.now(), (0..DATAGRAMS_AT_ONCE).map_while(next).flatten());
    }

    fn take_frames(&mut self) {
        self.node.handle_all(self.clock.now(), std::iter::from_fn(|| self.streams.ready()));
    }

    fn do_outputs(&mut self) {
        let now = self.clock.now();
        let may_act_for = self.node.acts_until(now.at).map_or(Duration::ZERO, |until| until.since(now.at));
        self.handlers.host().may_act_until(uptime() + may_act_for);
        let mut has_new_receipts = false;
        while let Some(output) = self.node.poll_output() {
            match output {
                Output::Send { to, data } => {
                    if let Err(error) = self.socket.send(to, &data) {
                        tracing::debug!(target: "picored::driver", %to, %error, "sending");
                    }
                }
                Output::Dial { connection, to } => self.streams.dial(connection, to),
                Output::Frame { connection, data } => self.streams.send(connection, data),
                Output::Listen { connection, at_most } => self.streams.listen(connection, at_most),
                Output::Close { connection } => self.streams.close(connection),
                Output::Resolve { name, port } => self.resolve(name, port),
                Output::LookUpRecord(name) => self.look_up_record(name),
                Output::Check { number, app } => self.check(number, *app),
                Output::AskWitness { number, app } => self.ask_witness(number, *app),
                Output::Observe { number, app } => self.observe(number, *app),
                Output::Visit(visit) => self.visit(visit),
                Output::EndCheck { number } => {
                    if let Some(check) = self.checks.remove(&number) {
                        check.abort();
                    }
                }
                Output::Version(handler, task) => self.do_version_task(handler, *task),
                Output::Invoke(run) => {
                    if let Some(event) = self.invoke(*run) {
                        self.emit_when_durable(event, now.wall);
                    }
                }
                Output::RaiseGeneration(generation) => {
                    if let Err(error) = self.state.raise_generation(generation) {
                        tracing::error!(target: "picored::driver", %error, "the generation cannot be kept");
                    }
                }
                Output::Remember(members) => self.state.remember(&members),
                Output::PersistGone(gone) => self.state.write_json(&files::FORGOTTEN, &gone),
                Output::KeepClaimed(claimed) => self.state.keep_claimed(&claimed),
                Output::KeepReceipts(receipts) => {
                    self.state.write_json(&files::RECEIPTS, &receipts);
                    has_new_receipts = true;
                }
                Output::KeepNotified(notified) => self.state.write_json(&files::INCIDENTS, &notified),
                Output::PersistFeeds(feeds) => self.state.write_json(&files::FEEDS, &feeds),
                Output::PersistProven(inputs) => self.state.write_json(&files::FILE_INPUTS, &inputs),
                Output::Maintain(apps) => self.state.keep_maintenance(&apps),
                Output::MaintenanceDone { id, result } => self.on_maintenance_done(id, *result),
                Output::JobVerdict { id, verdict } => self.on_job_verdict(id, &verdict),
                Output::Hold(held) => self.state.keep_holds(&held),
                Output::PersistValues { digest, store } => {
                    self.state.write_json(&files::VALUES, &store);
                    let written = self.state.written();
                    self.start(async move { Input::ValuesPersisted { digest, is_saved: written.await } });
                }
                Output::PersistTurns(turns) => {
                    self.state.write_json(&files::TURNS, &turns);
                    let written = self.state.written();
                    self.start(async move { Input::TurnsPersisted { is_saved: written.await } });
                }
                Output::Rollout(task) => self.start_task(*task),
                Output::Keep(stored) => self.deliveries.persist(&stored),
                Output::PersistPorts(ports) => self.deliveries.persist_ports(&ports),
                Output::PersistAgreements(agreements) => self.deliveries.persist_agreements(&agreements),
                Output::PersistRole(handler, role) => {
                    self.deliveries.persist_role(&handler, role.as_deref());
                    self.apply_role(&handler);
                }
                Output::ReadAccess(handler) => self.read_access(handler),
                Output::Verify(handler, events, snapshot) => self.verify(handler, events, snapshot),
                Output::Settled(id) => self.deliveries.settle(&id),
                Output::Notice(notice) => self.emit_when_durable(LogEvent::Notice(notice), now.wall),
                Output::Left => self.ended = Some(Ok(())),
            }
        }

        if has_new_receipts || self.dns_watch.is_due(now.at) {
            for change in self.dns_watch.changes(&self.node, now.at) {
                self.events.record(Happening::of_dns(&change), now.wall);
            }
        }
    }

    fn emit_when_durable(&mut self, event: LogEvent, time: Wall) {
        if let Some((event, time)) = self.deliveries.defer(event, time) {
            self.emit(&event, time);
        }
    }

    fn emit(&mut self, event: &LogEvent, time: Wall) {
        let notice = match event {
            LogEvent::Notice(notice) => notice,
            LogEvent::Started(delivery, waited, version) => return notices::started(delivery, *waited, Some(*version)),
        };
        notices::log(notice);
        // The cluster's size is known only after joining.
        if matches!(notice, Notice::Joined { .. })
            && let Some(advice) = self.reload.config().advice(Some(self.node.status().known_size))
        {
            tracing::warn!(target: "picored::governor", advice, "two nodes");
        }
        self.events.record(self.happening(notice), time);
        self.answer_asked(notice);
        if let Some(error) = notices::fatal(notice, || self.node.status()) {
            self.ended = Some(Err(error));
        }
    }

    /// A notice for the event history, with the cause if an application has gone down.
    fn happening(&self, notice: &Notice) -> Happening {
        let mut happening = Happening::of(notice);
        if let Notice::Event(event) = notice
            && let (EventKind::AppDown, Some(app), Some(member)) = (event.kind, &event.app, &event.member)
        {
            happening.text = self.node.outage_cause(app, member);
        }
        happening
    }

    fn tell(&mut self, input: Input) {
        if let Input::CheckDone { number, .. } = &input {
            self.checks.remove(number);
        }
        self.node.handle(self.clock.now(), input);
    }

    /// Starts a task whose result comes in as an input.
    fn start(&self, task: impl Future<Output = Input> + Send + 'static) -> AbortHandle {
        handlers::report(&self.reports.0, async { Report::Node(task.await) })
    }

    fn look_up_record(&self, name: String) {
        let resolver = self.reload.config().cluster.resolver;
        self.start(async move {
            let result = resolver::look_up(resolver, &name).await;
            Input::RecordLookedUp(name, result)
        });
    }

    fn resolve(&self, name: String, port: u16) {
        self.start(async move {
            let lookup = host::find_with_port(name.clone(), port);
            let addresses: Vec<SocketAddr> = match tokio::time::timeout(RESOLVE_TIMEOUT, lookup).await {
                Ok(Ok(addresses)) => addresses,
                Ok(Err(error)) => {
                    tracing::warn!(target: "picored::driver", seed = %name, %error, "a seed's name cannot be resolved; it will be tried again");
                    Vec::new()
                }
                Err(_) => {
                    tracing::warn!(target: "picored::driver", seed = %name, "a seed's name is not resolved in time; it will be tried again");
                    Vec::new()
                }
            };
            Input::Resolved { name, port, addresses }
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn due_timer_does_not_wait_for_a_pause_in_the_input() {
        tokio::select! {
            biased;
            () = sleep(Some(Duration::ZERO)) => {}
            () = std::future::ready(()) => panic!("the input came first"),
        }
    }
}
