//! Carries out the node's tasks for rollouts, and the commands that start one.
//!
//! Operations run one at a time, so that none removes a file or a secret that another has just added. Parts of files
//! are read and written beside them. A switch to a prepared version waits for neither: it happens between two inputs,
//! as a reload does.

mod operations;
mod sections;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use hyper::StatusCode;
use picored_core::boundary::rollout::{Operation, OperationEnd, Store, Task, TaskEnd, Terms, Trust, WriteError};
use picored_core::config::{Handler, MAX_HANDLERS};
use picored_core::lifecycle::{Lifecycle, Takeover};
use picored_core::node::Input;
use picored_core::protocol::rollout::Version;
use picored_core::types::digest::Digest;
use picored_core::types::name::HandlerName;
use picored_core::types::status::{Phase, RolloutStatus};
use picored_core::types::time::{Now, Wall};
use tokio::task::JoinSet;

use self::operations::{Context, Credentials, Staged};
pub(super) use self::sections::Signed;
pub use self::sections::{Audit, Sections};
use super::{Driver, reload};
use crate::admin::{ApiError, Call, ReadBase, Reply, RolloutBase, RolloutCall, Submit};
use crate::handler::Loaded;
use crate::storage::state_dir::SignedFiles;

/// While this many reads and writes are under way, requests for files get no answer. Members repeat them.
const MAX_IO: usize = 16;
/// The maximum number of queued orders from operators.
const MAX_SUBMITTED: usize = 8;

/// A queued operation.
enum Queued {
    Submit(Call<Submit>),
    Verify(Digest),
    Prepare(HandlerName, Version),
    Try(HandlerName, Version),
    /// Removes the files that the node no longer needs.
    Tidy,
}

/// The result of a task.
#[expect(clippy::large_enum_variant, reason = "it is always boxed")]
pub(super) enum Ended {
    Task(TaskEnd),
    Accepted(Result<(Digest, Terms), ApiError>, Reply<RolloutStatus>),
    Prepared(HandlerName, Version, Result<(Staged, Credentials), OperationEnd>),
    /// The files that were not needed when the operation started.
    Listed(BTreeSet<Digest>),
    Nothing,
}

#[derive(Default)]
pub(super) struct Rollouts {
    queue: VecDeque<Queued>,
    operation: JoinSet<Box<Ended>>,
    /// Whether that operation started under an earlier config, so that its result does not count.
    is_operation_stale: bool,
    /// File reads and writes in progress.
    io: JoinSet<Box<Ended>>,
    switches: VecDeque<(HandlerName, Version)>,
    staged: BTreeMap<Version, Box<Staged>>,
    /// Incremented by every change that makes a reload in preparation outdated.
    generation: u64,
}

impl Rollouts {
    /// Waits for a task to finish, or forever if there is none. Cancel safe.
    pub(super) async fn next(&mut self) -> Box<Ended> {
        let ended = tokio::select! {
            Some(ended) = self.io.join_next() => ended,
            Some(ended) = self.operation.join_next() => match std::mem::take(&mut self.is_operation_stale) {
                true => ended.map(|ended| discard(*ended)),
                false => ended,
            },
            else => std::future::pending().await,
        };
        ended.unwrap_or_else(|fault| {
            tracing::error!(target: "picored::rollout", %fault, "a task of a rollout has crashed");
            Box::new(Ended::Nothing)
        })
    }

    pub(super) const fn generation(&self) -> u64 {
        self.generation
    }

    /// Whether a component may be about to be pinned.
    pub(super) fn is_busy(&self) -> bool {
        !(self.operation.is_empty() && self.staged.is_empty())
    }

    fn tidy_later(&mut self) {
        self.queue.retain(|queued| !matches!(queued, Queued::Tidy));
        self.queue.push_back(Queued::Tidy);
    }
}

fn discard(ended: Ended) -> Box<Ended> {
    if let Ended::Accepted(_, reply) = ended {
        let reason = "the server has just reloaded its config: nothing was changed, run the command again";
        let _ = reply.send(Err(ApiError::new(StatusCode::CONFLICT, reason)));
    }
    Box::new(Ended::Nothing)
}

impl Driver {
    fn context(&self) -> Context {
        let (host, state_dir) = (self.handlers.host().clone(), self.state.path().to_owned());
        Context { host, config: self.reload.shared_config(), state_dir }
    }

    pub(super) fn rollout_command(&mut self, call: RolloutCall) {
        let submitted = self.rollouts.queue.iter().filter(|queued| matches!(queued, Queued::Submit(_))).count();
        match call {
            RolloutCall::ReadBase(call) => self.read_base(call),
            RolloutCall::Submit(Call { reply, .. }) if submitted >= MAX_SUBMITTED => {
                let reason = format!("too many orders wait on this server (limit {MAX_SUBMITTED}): try again");
                let _ = reply.send(Err(ApiError::new(StatusCode::SERVICE_UNAVAILABLE, reason)));
            }
            RolloutCall::Submit(call) => self.rollouts.queue.push_back(Queued::Submit(call)),
        }
    }

    fn read_base(&self, Call { args: ReadBase { handler }, reply, .. }: Call<ReadBase>) {
        let (context, orders) = (self.context(), self.node.trusted_orders());
        let records = || orders.iter().filter(|(terms, _)| terms.handler == handler).map(|(_, record)| record);
        let in_force = records().find(|record| record.phase.is_committed());
        let (config, lifecycle, status) = (&context.config, self.node.lifecycle(&handler), self.node.status());
        let mut rollouts =
            status.rollouts.iter().filter(|it| it.handler == handler.as_str() && it.phase.is_committed());
        let section = |own: &Handler| {
            let loaded = self.handlers.current(&handler).filter(|_| own.derived.deferred.is_some());
            let described = loaded.map(|it| Handler { source: own.source.clone(), ..it.handler().clone() });
            described.as_ref().unwrap_or(own).to_section()
        };
        let in_effect = |running: &Handler| Handler { http: running.effective_http(), ..running.clone() }.to_section();
        let base = RolloutBase {
            cluster: config.cluster_label(),
            is_enabled: config.operator.is_enabled(),
            delegated: config.operator.to_section(),
            sequence: records().map(|record| record.sequence).max().unwrap_or_default(),
            is_rolled_back: in_force.is_some_and(|record| record.phase == Phase::RolledBack),
            has_newer_order: records().any(|record| !record.phase.is_committed()),
            passes_fallback_on: in_force
                .zip(lifecycle)
                .is_some_and(|(record, it)| passes_fallback_on(it, record.sequence, self.clock.now())),
            shared_output: config.shared_output(),
            is_failing: lifecycle.is_some_and(Lifecycle::is_failing),
            lacks_majority: !status.quorum || rollouts.any(|it| it.lacks_majority),
            section: config.handlers.iter().find(|own| own.name == handler).map(section),
            running_section: self.handlers.current(&handler).map(|loaded| in_effect(loaded.handler())),
            version: self.handlers.current(&handler).map(|loaded| loaded.description().version.clone()),
            ..RolloutBase::default()
        };
        let order = in_force.map(|record| record.order);
        tokio::task::spawn_blocking(move || drop(reply.send(context.read_base(&handler, order, base))));
    }

    pub(super) fn start_task(&mut self, task: Task) {
        let files = SignedFiles::new(self.state.path());
        match task {
            Task::Persist(store) => self.persist_orders(&store),
            Task::Verify(order) => self.rollouts.queue.push_back(Queued::Verify(order)),
            Task::Operation(name, version, Operation::Prepare) => {
                self.rollouts.queue.push_back(Queued::Prepare(name, version));
            }
            Task::Operation(name, version, Operation::Try) => self.rollouts.queue.push_back(Queued::Try(name, version)),
            Task::Operation(name, version, Operation::Apply) => self.rollouts.switches.push_back((name, version)),
            Task::Read(_) if self.rollouts.io.len() >= MAX_IO => {}
            Task::Read(read) => {
                let part = move || TaskEnd::Read(read, files.read(&read.file, read.offset, read.length).ok());
                self.rollouts.io.spawn_blocking(move || Box::new(Ended::Task(part())));
            }
            Task::Write { file, offset, bytes, is_last } => {
                let context = self.context();
                self.rollouts.io.spawn_blocking(move || {
                    let written = files.write_part(&file, offset, &bytes);
                    let written = match written.and_then(|()| if is_last { files.complete(&file) } else { Ok(true) }) {
                        Ok(true) => Ok(()),
                        Ok(false) => {
                            tracing::error!(target: "picored::rollout", %file, "a server sent an altered file; it is discarded");
                            Err(WriteError::Altered)
                        }
                        Err(error) => Err(WriteError::Disk(context.disk_error(&error))),
                    };
                    Box::new(Ended::Task(TaskEnd::Written(file, written)))
                });
            }
        }
    }

    fn persist_orders(&mut self, store: &Store) {
        self.state.persist_orders(store);
        let written = self.state.written();
        self.rollouts.io.spawn(async {
            written.await;
            Box::new(Ended::Task(TaskEnd::Persisted))
        });
        self.rollouts.generation += 1;
        self.rollouts.tidy_later();
    }

    /// Starts the next operation if it can run. Returns whether the node may have new outputs, or another one is due.
    pub(super) fn start_next_operation(&mut self) -> bool {
        if let Some((name, version)) = self.rollouts.switches.pop_front() {
            let end = self.switch(&name, version);
            self.end_task(TaskEnd::Operation(name, version, Operation::Apply, end));
            return true;
        }
        let Some(queued) = self.rollouts.operation.is_empty().then(|| self.rollouts.queue.pop_front()).flatten() else {
            return false;
        };
        let context = self.context();
        match queued {
            Queued::Submit(Call { args, body, reply }) => {
                self.rollouts
                    .operation
                    .spawn_blocking(move || Box::new(Ended::Accepted(context.accept(&args, &body), reply)));
            }
            Queued::Verify(order) => {
                let verified = move || TaskEnd::Verified(order, context.verify(order));
                self.rollouts.operation.spawn_blocking(move || Box::new(Ended::Task(verified())));
                self.rollouts.tidy_later();
            }
            Queued::Prepare(name, version) => {
                let mut others = self.handlers.sections().beside(&context.config.handlers);
                others.extend(self.rollouts.staged.values().filter_map(|it| Some(it.loaded()?.handler().clone())));
                let prepared = Box::pin(context.prepare(version, self.handlers.current(&name), others));
                self.rollouts.operation.spawn(async move { Box::new(Ended::Prepared(name, version, prepared.await)) });
            }
            Queued::Try(name, version) => self.try_out(name, version),
            Queued::Tidy => self.tidy(),
        }
        true
    }

    fn try_out(&mut self, name: HandlerName, version: Version) {
        let staged = self.rollouts.staged.get(&version).map(|staged| staged.loaded().cloned());
        let Some(Some(new)) = staged else {
            let end = if staged.is_some() { OperationEnd::Done } else { OperationEnd::Unprepared };
            return self.end_task(TaskEnd::Operation(name, version, Operation::Try, end));
        };
        let old = self.handlers.current(&name);
        let mut trial = |loaded: Arc<Loaded>| {
            let input = self.node.trial(self.clock.now(), loaded.handler(), loaded.description().is_notifier);
            (loaded, input)
        };
        let end = Box::pin(operations::try_out(trial(new), old.map(trial)));
        self.rollouts
            .operation
            .spawn(async move { Box::new(Ended::Task(TaskEnd::Operation(name, version, Operation::Try, end.await))) });
    }

    /// Drops the versions that no order needs, and removes their files once the persisted state no longer refers to
    /// them.
    fn tidy(&mut self) {
        let orders = self.node.trusted_orders();
        let open = orders.iter().map(|(_, record)| record).filter(|record| record.phase != Phase::Refused);
        let wanted: Vec<_> = open.map(|record| record.version()).collect();
        self.rollouts.staged.retain(|version, _| wanted.contains(version));
        let (needed, files, written) = (self.needed_files(), SignedFiles::new(self.state.path()), self.state.written());
        self.rollouts.operation.spawn(async move {
            let is_written = written.await;
            let listed = tokio::task::spawn_blocking(move || files.list()).await.ok().filter(|_| is_written);
            Box::new(Ended::Listed(&listed.unwrap_or_default() - &needed))
        });
    }

    fn needed_files(&self) -> BTreeSet<Digest> {
        let running = self.handlers.sections().signed().filter_map(|signed| Some(signed.component.as_ref()?.0));
        self.node.order_files().into_iter().chain(running).collect()
    }

    pub(super) fn on_rollout_task(&mut self, ended: Ended) {
        match ended {
            Ended::Task(end) => self.end_task(end),
            Ended::Accepted(accepted, reply) => {
                let status = accepted.and_then(|(order, terms)| self.submit(order, terms));
                self.reply_when_persisted(status, reply);
                self.rollouts.tidy_later();
            }
            Ended::Prepared(name, version, prepared) => {
                let end = prepared.map_or_else(|end| end, |prepared| self.stage(&name, version, prepared));
                self.end_task(TaskEnd::Operation(name, version, Operation::Prepare, end));
                self.rollouts.tidy_later();
            }
            Ended::Listed(unneeded) => {
                // Transfers may have added files since the operation started.
                let (unneeded, files) = (&unneeded - &self.needed_files(), SignedFiles::new(self.state.path()));
                self.rollouts.operation.spawn_blocking(move || {
                    unneeded.iter().for_each(|file| files.remove(file));
                    Box::new(Ended::Nothing)
                });
            }
            Ended::Nothing if self.rollouts.queue.is_empty() => crate::sys::memory::release(),
            Ended::Nothing => {}
        }
    }

    fn end_task(&mut self, end: TaskEnd) {
        self.node.handle(self.clock.now(), Input::Rollout(Box::new(end)));
    }

    fn submit(&mut self, order: Digest, terms: Terms) -> Result<RolloutStatus, ApiError> {
        let conflict = |reason: String| ApiError::new(StatusCode::CONFLICT, reason);
        self.node.submit_order(self.clock.now(), order, terms).map_err(|error| conflict(error.to_string()))?;
        let status = self.node.status().rollouts.into_iter().find(|rollout| rollout.order == order);
        status.ok_or_else(|| conflict("a newer order has replaced this one".into()))
    }

    fn stage(
        &mut self,
        name: &HandlerName,
        version: Version,
        (staged, credentials): (Staged, Credentials),
    ) -> OperationEnd {
        let running = self.handlers.sections().apply_to(&self.reload.config().handlers);
        if staged.loaded().is_some() && running.iter().filter(|it| it.name != *name).count() >= MAX_HANDLERS {
            return OperationEnd::Refused(format!("a server can have at most {MAX_HANDLERS} handlers"));
        }
        if let Some((secrets, tls)) = credentials {
            self.handlers.host().replace_secrets(secrets);
            self.handlers.host().replace_tls(tls);
        }
        self.rollouts.staged.insert(version, Box::new(staged));
        self.rollouts.generation += 1;
        OperationEnd::Done
    }

    /// Lets a staged version take over.
    fn switch(&mut self, name: &HandlerName, version: Version) -> OperationEnd {
        let Some(staged) = self.rollouts.staged.remove(&version) else { return OperationEnd::Unprepared };
        let mut sections = self.handlers.sections().clone();
        let next = match *staged {
            Staged::Config(_) if !sections.overrides(name) => return OperationEnd::Done,
            Staged::Config(own) => {
                sections.remove(name);
                own
            }
            Staged::Removed => {
                sections.insert(name.clone(), None);
                None
            }
            Staged::Signed(signed, found) => {
                let handler = signed.handler.clone();
                sections.insert(name.clone(), Some(signed));
                Some((handler, Ok(found)))
            }
        };
        let config = self.reload.config();
        let new = reload::reconfiguration(config, sections.apply_to(&config.handlers));
        if let Err(error) = self.node.reconfigure(self.clock.now(), new) {
            return OperationEnd::Refused(error.to_string());
        }
        let takeover = if version.is_fallback { Takeover::Rollback } else { Takeover::Rollout };
        self.switch_handler(sections, name, next, takeover);
        OperationEnd::Done
    }

    /// Makes the node restart its operations under the config that was just loaded.
    pub(super) fn trust_orders(&mut self, trust: Trust) {
        // Operations that the node has asked for under the old config must not start either.
        self.do_outputs();
        let Rollouts { queue, operation, is_operation_stale, switches, staged, .. } = &mut self.rollouts;
        queue.retain(|queued| matches!(queued, Queued::Submit(_)));
        switches.clear();
        staged.clear();
        *is_operation_stale = !operation.is_empty();
        self.node.trust_orders(self.clock.now(), trust);
    }
}

/// Whether the version of the order with this `sequence` is too new to be a fallback.
///
/// A restart begins an order's probation again, so a version could seem new after months. But its sequence is the time of
/// its signature, unless the operator has chosen a number.
fn passes_fallback_on(lifecycle: &Lifecycle, sequence: u64, now: Now) -> bool {
    /// September 2020, which is before the first release.
    const MIN_TIME: u64 = 1_600_000_000_000;

    if !lifecycle.passes_fallback_on(now.at) {
        return false;
    }
    sequence < MIN_TIME || lifecycle.passes_fallback_on_after(now.wall.since(Wall(sequence)))
}
