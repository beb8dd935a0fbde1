//! The life cycle of one handler: which version runs, for all ways in.
//!
//! A request goes through the same steps whether it comes from the config, a watched file or a command. The shell
//! prepares a candidate, `plan` decides about it, the shell writes the lock, and only then does the candidate take
//! over. One request is under way at a time. A reload, a rollout or a failed version interrupts it, and it starts again
//! afterwards.
//!
//! A new version is on probation until `judge` has a verdict. This node acts on that by itself, unless a signed order
//! brought the version: then the verdict is its vote in the rollout.

mod boundary;
mod judge;
mod plan;
#[cfg(test)]
mod tests;

use std::collections::VecDeque;
use std::sync::Arc;

pub use self::boundary::{
    Authority, Candidate, Change, Event, Origin, Pinning, Request, RequestError, Takeover, Task, Ticket,
};
pub(crate) use self::judge::PROVEN_AFTER;
use self::judge::judge;
pub use self::judge::{Probation, Run, Verdict};
use self::plan::{Next, Plan, Running};
use crate::config::Handler;
use crate::permissions::lock::Locked;
use crate::types::digest::Digest;
use crate::types::name::NodeName;
use crate::types::time::Now;

/// What a step needs, and where its results go.
#[derive(Debug)]
pub struct Context<'a> {
    /// The handler's section in force.
    pub handler: &'a Handler,
    /// The time.
    pub now: Now,
    /// The number of the node's last [`Task::Prepare`].
    pub last_task: &'a mut u64,
    /// The results, in order.
    pub out: Vec<Output>,
}

impl Context<'_> {
    fn start(&mut self, task: Task) {
        self.out.push(Output::Task(task));
    }
}

/// A result of a step.
#[derive(Clone, Debug)]
pub enum Output {
    /// Work for the shell.
    Task(Task),
    /// A version has taken over.
    TookOver {
        /// Why it has.
        takeover: Takeover,
        /// Its component.
        version: Digest,
        /// The component until now.
        before: Option<Digest>,
        /// Whether it asks for incidents instead of events.
        is_notifier: bool,
        /// Its section, as its description has completed it.
        described: Option<Arc<Handler>>,
        /// How the version until now has failed, if that is the reason.
        failure: Option<String>,
    },
    /// A new component cannot be used, for this reason.
    Refused(String),
}

#[derive(Clone, Debug, Default)]
enum State {
    /// The first attempt to load the handler has not ended.
    #[default]
    Unloaded,
    /// No version can run, for this reason.
    Unavailable(String),
    Running(Box<Running>),
}

#[derive(Clone, Debug)]
enum Work {
    Preparing(u64, Request),
    Storing(Box<Plan>),
}

/// The component that this node rolled back last because it failed.
#[derive(Clone, Debug, Default)]
struct Rejection {
    version: Option<Digest>,
    /// Whether the operator has installed it again, and other nodes still reject it from before.
    is_retry: bool,
}

/// The versions of one handler on one node.
#[derive(Clone, Debug, Default)]
pub struct Lifecycle {
    state: State,
    is_signed: bool,
    /// The probation of the signed order whose version runs.
    ordered: Option<Probation>,
    /// What the handler's file held when it was last read.
    file: Option<Digest>,
    rejection: Rejection,
    work: Option<Work>,
    queue: VecDeque<Request>,
    revision: u64,
}

impl Lifecycle {
    /// The component that new runs use.
    pub fn version(&self) -> Option<Digest> {
        self.running().map(|running| running.pin.sha256)
    }

    /// `ready`, or why the handler is not. It is empty until the first attempt to load the handler has ended.
    pub fn state(&self) -> &str {
        match &self.state {
            State::Unloaded => "",
            State::Unavailable(reason) => reason,
            State::Running(_) => "ready",
        }
    }

    /// Whether the first attempt to load the handler has not ended.
    pub const fn is_unloaded(&self) -> bool {
        matches!(self.state, State::Unloaded)
    }

    /// Whether an attempt to load the handler is under way.
    pub fn is_loading(&self) -> bool {
        self.requests().any(|request| *request == Request::Load)
    }

    /// Whether any request is under way.
    pub const fn is_busy(&self) -> bool {
        self.work.is_some()
    }

    /// Whether the handler cannot be loaded, or its latest runs in the cluster have failed.
    pub fn is_failing(&self) -> bool {
        matches!(self.state, State::Unavailable(_)) || self.running().is_some_and(|it| it.runs.is_failing())
    }

    /// Whether a run of the version has succeeded, and none has failed here since.
    pub fn works(&self) -> bool {
        self.running().is_some_and(|running| running.runs.works())
    }

    /// What the handler's file held when it was last read.
    pub const fn file(&self) -> Option<Digest> {
        self.file
    }

    /// Grows with each change that outdates a candidate which was prepared elsewhere, as by a reload.
    pub const fn revision(&self) -> u64 {
        self.revision
    }

    /// The component that this node rejects. While its fallback fails too, the fault may be the node's.
    pub fn rejected(&self) -> Option<Digest> {
        self.rejection.version.filter(|_| !self.is_failing())
    }

    /// The terms on which the running version is judged, if it is.
    pub fn probation(&self) -> Option<Probation> {
        let running = self.running()?;
        let Some(ordered) = self.ordered else { return running.probation };
        Some(Probation { has_way_back: ordered.has_way_back && running.fallback_works != Some(false), ..ordered })
    }

    /// The verdict on the running version, if it is on probation.
    pub fn verdict(&self, handler: &Handler) -> Option<Verdict> {
        Some(judge(handler, &self.probation()?, &self.running()?.runs))
    }

    /// Whether the running component was approved as a publisher.
    pub fn publishes(&self) -> bool {
        self.running().is_some_and(|running| running.pin.is_failover)
    }

    fn running(&self) -> Option<&Running> {
        if let State::Running(running) = &self.state { Some(running) } else { None }
    }

    fn running_mut(&mut self) -> Option<&mut Running> {
        if let State::Running(running) = &mut self.state { Some(running) } else { None }
    }

    /// The request under way, and those that wait.
    fn requests(&self) -> impl Iterator<Item = &Request> {
        let current = self.work.iter().map(|work| match work {
            Work::Preparing(_, request) => request,
            Work::Storing(plan) => &plan.request,
        });
        current.chain(&self.queue)
    }

    /// Takes an event from the shell.
    pub fn handle(&mut self, cx: &mut Context<'_>, event: Event) {
        match event {
            Event::Request(request) => self.enqueue(cx, request),
            Event::Prepared { number, found, authority } => {
                match self.work.take_if(|work| matches!(work, Work::Preparing(awaited, _) if *awaited == number)) {
                    Some(Work::Preparing(_, request)) => self.on_prepared(cx, request, found, authority),
                    _ => cx.start(Task::Release { tidy: false }),
                }
            }
            Event::NewFile { candidate, locked } => {
                self.interrupt();
                // The same component keeps its probation, as when the config follows `picored handler upgrade`.
                let request =
                    if self.version() == Some(candidate.pin.sha256) { Request::Load } else { Request::NewFile };
                self.on_prepared(cx, request, Ok(Some(candidate)), Authority::Lock(Ok(locked)));
            }
            Event::Replaced { takeover: Takeover::Upgrade, found, authority } => {
                self.interrupt();
                self.on_prepared(cx, Request::ReadFile, found.map(Some).map_err(RequestError::Unfit), authority);
            }
            Event::Replaced { takeover, found, authority } => {
                self.interrupt();
                self.queue.retain(|request| *request != Request::Load);
                self.load(cx, found, authority, takeover);
            }
            Event::Stored(stored) => {
                if let Some(Work::Storing(plan)) = self.work.take_if(|work| matches!(work, Work::Storing(_))) {
                    self.carry_out(cx, *plan, stored.err());
                }
            }
        }
        self.advance(cx);
    }

    /// Counts a run of `version` on this node.
    pub fn record_run(&mut self, cx: &mut Context<'_>, version: Digest, run: Run<'_>) {
        // An order may change the section and keep the component.
        if let Some(running) = self.running_mut().filter(|it| it.pin.sha256 == version && run.started >= it.since) {
            running.runs.record(cx.now.at, run);
        }
        self.advance(cx);
    }

    /// Counts a success or a repeated failure of the running version on another node.
    pub fn record_remote_run(&mut self, cx: &mut Context<'_>, has_succeeded: bool) {
        match self.running_mut() {
            Some(running) if has_succeeded => running.runs.record_success(cx.now.at),
            Some(running) => running.runs.record_failures_elsewhere(),
            None => {}
        }
        self.advance(cx);
    }

    /// Whether the running version has passed its probation since it was loaded. A signed order has a vote instead.
    pub fn is_proven(&self) -> bool {
        self.running().is_some_and(|running| running.is_proven)
    }

    /// Whether it matters that the running version is proven on another node.
    pub fn awaits_proof(&self) -> bool {
        self.running().is_some_and(|running| running.probation.is_some())
    }

    /// The running version has passed its probation on another node.
    pub fn record_remote_proof(&mut self, cx: &mut Context<'_>) {
        if let Some(running) = self.running_mut() {
            running.runs.record_proof_elsewhere();
        }
        self.advance(cx);
    }

    /// Whether it matters that another node rejects the running version. Without the limit, any member could make a
    /// node go back that never runs the handler.
    pub fn follows_rejections(&self, now: Now) -> bool {
        self.running().and_then(|it| it.probation).is_some_and(|it| now.at.since(it.since) < PROVEN_AFTER)
    }

    /// Takes the node that rejects the running version, if there is one.
    pub fn record_rejecter(&mut self, cx: &mut Context<'_>, rejecter: Option<&NodeName>) {
        self.rejection.is_retry &= rejecter.is_some();
        if let Some(node) = rejecter.filter(|_| !self.rejection.is_retry)
            && let Some(running) = self.running_mut().filter(|it| it.probation.is_some_and(|it| it.has_way_back))
        {
            running.runs.record_rejection(cx.now.at, format!("it failed on {node}"));
        }
        self.advance(cx);
    }

    /// Follows the signed order whose version runs: it is on probation, or it stays.
    pub const fn follow_order(&mut self, probation: Option<Probation>) {
        self.ordered = probation;
    }

    fn enqueue(&mut self, cx: &mut Context<'_>, request: Request) {
        match request.ticket() {
            Some(_) if self.requests().any(|other| other.ticket().is_some()) => {
                let reason =
                    format!("another upgrade or rollback of {} is under way: wait for its end", cx.handler.name);
                answer(cx, &request, Err(RequestError::Conflict(reason)));
            }
            None if self.queue.contains(&request) || request == Request::Load && self.is_loading() => {}
            _ => self.queue.push_back(request),
        }
    }

    /// Puts the request under way back into the queue. Its candidate will be ignored.
    fn interrupt(&mut self) {
        if let Some(Work::Preparing(_, request)) = self.work.take_if(|work| matches!(work, Work::Preparing(..))) {
            self.queue.push_front(request);
        }
    }

    /// Acts on the verdict, and starts the next request if it is its turn.
    fn advance(&mut self, cx: &mut Context<'_>) {
        if matches!(self.work, Some(Work::Storing(_))) {
            return;
        }
        match self.verdict(cx.handler).filter(|_| self.ordered.is_none()) {
            Some(Verdict::Proven) => {
                if let Some(running) = self.running_mut() {
                    running.probation = None;
                    running.is_proven = true;
                }
                cx.start(Task::EndProbation);
            }
            Some(Verdict::RollBack(reason)) if !self.requests().any(Request::goes_back) => {
                self.interrupt();
                self.queue.push_front(Request::Revert(reason));
            }
            _ => {}
        }
        while self.work.is_none() {
            // A new version's rights are compared with those of the running one, so that must be known first.
            let is_early = self.is_unloaded() && self.queue.front().is_some_and(|first| *first != Request::Load);
            let Some(request) = (if is_early { Some(Request::Load) } else { self.queue.pop_front() }) else { return };
            match self.origin(cx.handler, &request) {
                Ok(Some(origin)) => {
                    *cx.last_task += 1;
                    self.work = Some(Work::Preparing(*cx.last_task, request));
                    cx.start(Task::Prepare { number: *cx.last_task, origin });
                }
                Ok(None) => {}
                Err(error) => answer(cx, &request, Err(error)),
            }
        }
    }

    /// Where the version for `request` is; `None` if there is nothing to do.
    fn origin(&self, handler: &Handler, request: &Request) -> Result<Option<Origin>, RequestError> {
        let Handler { name, source, .. } = handler;
        Ok(Some(match request {
            Request::Load => return Ok(self.running().is_none().then_some(Origin::Section)),
            _ if self.is_signed => return Err(RequestError::signed(name)),
            Request::ReadFile | Request::NewFile => Origin::File(self.file),
            Request::Upgrade(..) if handler.watch => {
                let reason = format!("{name} runs what {source} holds, which is watched: put the component there");
                return Err(RequestError::Conflict(reason));
            }
            Request::Upgrade(ticket, _) => Origin::Upload(*ticket),
            Request::Approve(_, version) => Origin::Held(*version),
            Request::Revert(_) if self.running().is_some_and(|it| it.is_restored) => Origin::Earlier,
            Request::Rollback(_) | Request::Revert(_) => {
                if self.running().is_some_and(|it| it.kept.is_some()) {
                    Origin::Kept
                } else {
                    Origin::Before
                }
            }
        }))
    }

    fn on_prepared(
        &mut self,
        cx: &mut Context<'_>,
        request: Request,
        found: Result<Option<Candidate>, RequestError>,
        authority: Authority,
    ) {
        match (found, authority) {
            (Ok(None), _) => cx.start(Task::Release { tidy: false }),
            (Ok(Some(candidate)), authority) if request == Request::Load => {
                self.load(cx, Ok(candidate), authority, Takeover::Load);
            }
            (Err(error), authority) if request == Request::Load => {
                self.load(cx, Err(error.to_string()), authority, Takeover::Load);
            }
            (Ok(Some(candidate)), Authority::Lock(Ok(mut locked))) => {
                let plan = self.plan(cx, request, candidate, &mut locked);
                self.store(cx, plan, locked);
            }
            (Err(error), _) => self.refuse(cx, &request, error),
            (_, Authority::Lock(Err(error))) => self.refuse(cx, &request, lock_error(&error)),
            (_, Authority::Order) => self.refuse(cx, &request, RequestError::signed(&cx.handler.name)),
        }
    }

    /// Runs the version that the handler's section names, or none.
    fn load(
        &mut self,
        cx: &mut Context<'_>,
        found: Result<Candidate, String>,
        authority: Authority,
        takeover: Takeover,
    ) {
        let fallback_works = self.fallback_works().filter(|_| takeover == Takeover::Rollout);
        self.is_signed = matches!(authority, Authority::Order);
        self.ordered = self.ordered.filter(|_| self.is_signed && takeover == Takeover::Load);
        let next = match (found, authority) {
            (Ok(candidate), Authority::Lock(Ok(mut locked))) => {
                let failed = locked.rolled_back.filter(|it| it.has_failed).map(|it| it.sha256);
                self.rejection.version = self.rejection.version.or(failed.filter(|it| *it != candidate.pin.sha256));
                let plan = plan::load(cx, candidate, takeover, &mut locked);
                return self.store(cx, plan, locked);
            }
            (Ok(candidate), Authority::Order) => {
                Next::Run(Running { fallback_works, ..Running::new(cx.now.at, candidate) }, takeover)
            }
            (Err(reason), _) => Next::Stop(reason),
            (_, Authority::Lock(Err(error))) => Next::Stop(format!("is not pinned: {error}")),
        };
        self.carry_out(cx, Plan::new(Request::Load, next), None);
    }

    fn store(&mut self, cx: &mut Context<'_>, plan: Plan, locked: Locked) {
        cx.start(Task::Store(Box::new(locked), plan.pinning));
        self.work = Some(Work::Storing(Box::new(plan)));
    }

    /// Carries out a plan. `error` says why the lock does not have it.
    fn carry_out(&mut self, cx: &mut Context<'_>, plan: Plan, error: Option<String>) {
        let Plan { request, next, needs_lock, file, has_new_file, pinned, downgrade, is_held, .. } = plan;
        let before = self.version();
        let next = match error.as_ref().filter(|_| needs_lock) {
            Some(error) if request == Request::Load => Next::Stop(format!("is not pinned: {error}")),
            Some(error) => return self.refuse(cx, &request, lock_error(error)),
            None => next,
        };
        self.revision += u64::from(before.is_some() || !matches!(next, Next::Stop(_)));
        match next {
            Next::Run(running, takeover) => self.switch(cx, running, takeover, &request),
            Next::Stay => self.record_failed_revert(&request),
            Next::Stop(reason) => {
                self.queue.retain(|request| !matches!(request, Request::Revert(_)));
                self.state = State::Unavailable(reason.clone());
                cx.start(Task::Stop(reason));
            }
        }
        self.file = file;
        if has_new_file && self.running().is_some() {
            self.enqueue(cx, Request::ReadFile);
        }
        let unsaved = error.map(|error| {
            RequestError::Disk(format!(
                "the version before runs again, but only until a restart, because the lock cannot be written: {error}. \
                 Repair that, and repeat the command"
            ))
        });
        let change = Change { version: self.version().or(pinned), before, downgrade, is_held };
        answer(cx, &request, unsaved.map_or(Ok(change), Err));
        cx.start(Task::Release { tidy: request != Request::Load });
    }

    fn switch(&mut self, cx: &mut Context<'_>, running: Running, takeover: Takeover, request: &Request) {
        let (version, before, is_notifier) = (running.pin.sha256, self.version(), running.is_notifier);
        let failure = if let Request::Revert(reason) = request { Some(reason.clone()) } else { None };
        self.rejection = match failure {
            Some(_) => Rejection { version: before, is_retry: false },
            None if self.rejection.version == Some(version) => Rejection { version: None, is_retry: true },
            None => Rejection { is_retry: false, ..self.rejection },
        };
        self.queue.retain(|request| !matches!(request, Request::Revert(_)));
        cx.start(Task::Switch { kept: running.kept });
        let described = running.described.clone();
        self.state = State::Running(Box::new(running));
        cx.out.push(Output::TookOver { takeover, version, before, is_notifier, described, failure });
    }

    /// A fallback that cannot take over is no way back.
    fn record_failed_revert(&mut self, request: &Request) {
        if let Request::Revert(_) = request
            && let Some(probation) = self.running_mut().and_then(|running| running.probation.as_mut())
        {
            probation.has_way_back = false;
        }
    }

    /// Ends a request, and leaves the running version in place.
    fn refuse(&mut self, cx: &mut Context<'_>, request: &Request, error: RequestError) {
        self.revision += 1;
        self.record_failed_revert(request);
        if !matches!(request, Request::Rollback(_)) {
            cx.out.push(Output::Refused(error.to_string()));
        }
        answer(cx, request, Err(error));
        cx.start(Task::Release { tidy: true });
    }
}

fn answer(cx: &mut Context<'_>, request: &Request, result: Result<Change, RequestError>) {
    if let Some(ticket) = request.ticket() {
        cx.start(Task::Answer(ticket, result));
    }
}

fn lock_error(error: &str) -> RequestError {
    RequestError::Disk(format!("the lock cannot be written, so the old version stays: {error}"))
}
