//! Which component of each handler runs. This part connects the [`Lifecycle`] with the node: it passes on the ends of runs, and its
//! decisions reach the shell, the rollouts and the other nodes.
//!
//! A node that rolls a failed version back *rejects* it in its node state. That version then loses the agreement, however many
//! nodes have it, and nodes that still have it on probation roll it back too. So no node keeps running it alone.
//! Its node state also says that a version is proven, because the nodes that never run a handler cannot tell.

mod stock;

use std::collections::BTreeMap;

use crate::boundary::effect::{Effect, Judgement, Outbox, RolloutNews};
use crate::boundary::{Notice, Output};
use crate::cluster::known::Known;
use crate::cluster::known::handlers::Component;
use crate::config::{Handler, Source};
use crate::dispatcher::candidates::{is_proven_elsewhere, rejecter};
use crate::dispatcher::scope::{follow_config, handler_of};
use crate::lifecycle::{self, Context, Event, Lifecycle, Request, Run, Takeover, Task, Verdict};
use crate::protocol::node_state::ShortDigest;
use crate::protocol::reports::RunReport;
use crate::types::digest::Digest;
use crate::types::event::{DeliveryId, Outcome};
use crate::types::name::{HandlerName, NodeName};
use crate::types::status::{HeldStatus, LastUpgrade, LockStatus, MissingAsk, PinStatus, ProblemKind, ProblemStatus};
use crate::types::time::Now;

/// The maximum number of a handler's deliveries that are repeated after a rollback.
const MAX_GIVEN_UP: usize = 32;

/// The versions of one handler.
#[derive(Debug, Default)]
pub(super) struct Book {
    pub(super) lifecycle: Lifecycle,
    pub(super) missing: Vec<MissingAsk>,
    pub(super) upgrade: Option<LastUpgrade>,
    pub(super) pinned: Option<Box<PinStatus>>,
    pub(super) held: Option<Box<HeldStatus>>,
    pub(super) lock: LockStatus,
    /// The last verdict on a version on probation.
    judgement: Option<Judgement>,
    /// The deliveries that a failed version has given up.
    given_up: Vec<DeliveryId>,
    /// Set while a failed version stays.
    problem: Option<Box<ProblemStatus>>,
}

#[derive(Debug, Default)]
pub(crate) struct Versions {
    books: BTreeMap<HandlerName, Book>,
    /// How many versions the shell was asked to prepare.
    last_task: u64,
    rollouts: RolloutNews,
}

impl Book {
    /// Why this version runs.
    pub(super) fn pin(&self, handler: &Handler) -> &'static str {
        match (&handler.source, self.lifecycle.version()) {
            (_, None) => "",
            _ if handler.watch => "unpinned",
            (Source::Builtin(_), _) if self.pinned.is_none() => "builtin",
            _ => "pinned",
        }
    }

    fn record_upgrade(&mut self, now: Now, outcome: &str, reason: String) {
        self.upgrade = Some(LastUpgrade { outcome: outcome.into(), reason, time: now.wall.rfc3339() });
    }
}

impl Versions {
    pub(super) fn follow_config(&mut self, known: &Known) {
        follow_config(known, &mut self.books);
    }

    pub(super) fn book(&self, handler: &HandlerName) -> Option<&Book> {
        self.books.get(handler)
    }

    /// The digest of the component that runs.
    pub(super) fn version(&self, handler: &HandlerName) -> Option<Digest> {
        self.lifecycle(handler)?.version()
    }

    /// The digest that stands for every build of `handler`, if it runs a stock component.
    pub(super) fn stock_identity(&self, handler: &Handler) -> Option<ShortDigest> {
        self.book(&handler.name).filter(|book| book.pin(handler) == "builtin")?;
        stock::identity(&handler.source)
    }

    /// The version that runs, unless it is a stock component, which changes with each upgrade of picored.
    pub(crate) fn custom_version(&self, handler: &Handler) -> Option<Digest> {
        self.version(&handler.name).filter(|_| self.stock_identity(handler).is_none())
    }

    /// Whether the first attempt to load a handler has not ended yet.
    pub(super) fn is_loading(&self, handler: &HandlerName) -> bool {
        self.lifecycle(handler).is_some_and(Lifecycle::is_unloaded)
    }

    pub(super) const fn rollouts(&self) -> &RolloutNews {
        &self.rollouts
    }

    /// Whether the nodes are changing the version of `handler`, so that a difference between them is no fault.
    pub(super) fn is_switching(&self, handler: &HandlerName) -> bool {
        self.rollouts.switching.contains(handler)
    }

    pub(super) fn on_rollouts(&mut self, known: &Known, now: Now, news: RolloutNews, out: &mut Outbox) {
        for (handler, probation) in &news.probations {
            if let Some(book) = self.books.get_mut(handler).filter(|_| probation.is_none()) {
                book.given_up.clear();
            }
            self.step(known, now, handler, out, |it, _| it.follow_order(*probation));
        }
        self.rollouts = news;
    }

    /// The dead letters of a failed version, once all nodes have gone back.
    pub(super) fn take_given_up(&mut self, handler: &HandlerName) -> Vec<DeliveryId> {
        let is_switching = self.is_switching(handler);
        let book = self.books.get_mut(handler).filter(|book| !is_switching && book.judgement.is_none());
        book.map(|book| std::mem::take(&mut book.given_up)).unwrap_or_default()
    }

    pub(crate) fn lifecycle(&self, handler: &HandlerName) -> Option<&Lifecycle> {
        self.books.get(handler).map(|book| &book.lifecycle)
    }

    /// Whether the running version of `handler` has failed, and its fallback is about to take over.
    pub(super) fn awaits_rollback(&self, handler: &HandlerName) -> bool {
        let judgement = self.books.get(handler).and_then(|book| book.judgement.as_ref());
        matches!(judgement, Some(Judgement { verdict: Verdict::RollBack(_), .. }))
    }

    /// Loads the next handler that has never been loaded, unless another one is being loaded. Compiling a large
    /// component takes many seconds, and must not delay a failover or its notice.
    pub(crate) fn load_next(&mut self, known: &Known, now: Now, out: &mut Outbox) {
        let unloaded = known.settings.handlers.iter().filter(|it| self.is_loading(&it.name));
        let next = unloaded.min_by_key(|it| {
            (!known.mode(it).has_role, it.maintains_files(), !matches!(it.source, Source::Builtin(_)))
        });
        if let Some(next) = next.filter(|_| !self.books.values().any(|book| book.lifecycle.is_loading())) {
            self.on_version(known, now, &next.name, Event::Request(Request::Load), out);
        }
    }

    pub(crate) fn on_version(
        &mut self,
        known: &Known,
        now: Now,
        handler: &HandlerName,
        event: Event,
        out: &mut Outbox,
    ) {
        let is_loading = |it: &Self| it.lifecycle(handler).is_some_and(Lifecycle::is_loading);
        let was_loading = is_loading(self);
        if let Some(book) = self.books.get_mut(handler).filter(|_| matches!(event, Event::Request(Request::ReadFile))) {
            // The file may be back at the version that runs, which has no outcome of its own.
            book.upgrade.take_if(|last| last.outcome == "refused");
        }
        self.step(known, now, handler, out, |it, cx| it.handle(cx, event));
        if was_loading && !is_loading(self) {
            self.load_next(known, now, out);
        }
    }

    /// Lets the run of a delivery count for or against its version.
    pub(super) fn judge_run(
        &mut self,
        known: &Known,
        now: Now,
        (id, outcome): (&DeliveryId, Outcome),
        (version, run): (Digest, Run<'_>),
        out: &mut Outbox,
    ) {
        self.step(known, now, &id.handler, out, |it, cx| it.record_run(cx, version, run));
        if let Some(book) = self.books.get_mut(&id.handler)
            && matches!(book.judgement, Some(Judgement { verdict: Verdict::RollBack(_), .. }))
            && matches!(outcome, Outcome::Dead | Outcome::Permanent)
            && book.given_up.len() < MAX_GIVEN_UP
        {
            book.given_up.push(id.clone());
        }
    }

    /// The same for a run on another node, if that has the same version.
    pub(super) fn judge_report(
        &mut self,
        known: &Known,
        now: Now,
        (node, report): (&NodeName, &RunReport),
        out: &mut Outbox,
    ) {
        let tag = |node| known.node_states.get(node).and_then(|state| state.handler(report.handler));
        let own = &known.settings.name;
        let is_telling = report.failure.as_ref().is_none_or(|failure| !failure.is_delay && !failure.age.is_zero());
        if let Some(handler) = handler_of(known, &(report.handler, report.app.clone()))
            && node != own
            && tag(node).map(|it| (it.config, report.component.or(it.component)))
                == tag(own).map(|it| (it.config, it.component))
            && is_telling
        {
            self.step(known, now, &handler.name, out, |it, cx| it.record_remote_run(cx, report.failure.is_none()));
        }
    }

    /// Rolls back the versions on probation that have failed on another node.
    pub(super) fn follow_rollbacks(&mut self, known: &Known, now: Now, out: &mut Outbox) {
        for Handler { name, .. } in &known.settings.handlers {
            if let Some(version) =
                self.lifecycle(name).filter(|it| it.follows_rejections(now)).and_then(Lifecycle::version)
            {
                let rejecter = rejecter(known, name, ShortDigest::new(version.bytes()));
                self.step(known, now, name, out, |it, cx| it.record_rejecter(cx, rejecter));
            }
        }
    }

    /// Ends the probations that a version has passed on another node. Otherwise a follower that first runs the handler
    /// months later, in an outage of its receiver, would blame the version and bring an old one back.
    pub(super) fn follow_proofs(&mut self, known: &Known, now: Now, out: &mut Outbox) {
        for Handler { name, .. } in &known.settings.handlers {
            let Some(version) = self.lifecycle(name).filter(|it| it.awaits_proof()).and_then(Lifecycle::version) else {
                continue;
            };
            if is_proven_elsewhere(known, name, ShortDigest::new(version.bytes())) {
                self.step(known, now, name, out, Lifecycle::record_remote_proof);
            }
        }
    }

    /// Calls the life cycle of a handler, and acts on the results.
    fn step(
        &mut self,
        known: &Known,
        now: Now,
        name: &HandlerName,
        out: &mut Outbox,
        call: impl FnOnce(&mut Lifecycle, &mut Context<'_>),
    ) {
        let Some(handler) = known.settings.handlers.iter().find(|handler| handler.name == *name) else { return };
        let Some(Book { lifecycle, .. }) = self.books.get_mut(name) else { return };
        let announced = (lifecycle.version(), lifecycle.rejected(), lifecycle.is_proven());
        let mut cx = Context { handler, now, last_task: &mut self.last_task, out: Vec::new() };
        call(lifecycle, &mut cx);
        // They decide whether this node may run the handler, here and for the other nodes.
        if announced != (lifecycle.version(), lifecycle.rejected(), lifecycle.is_proven()) {
            out.push(Effect::Announce);
        }
        for output in cx.out {
            self.carry_out(now, name, output, out);
        }
        self.report_verdict(now, handler, out);
    }

    fn carry_out(&mut self, now: Now, name: &HandlerName, output: lifecycle::Output, out: &mut Outbox) {
        let (Some(book), handler) = (self.books.get_mut(name), name.clone()) else { return };
        match output {
            lifecycle::Output::Task(task) => {
                if matches!(task, Task::EndProbation) {
                    book.given_up.clear();
                }
                out.output(Output::Version(handler, Box::new(task)));
            }
            lifecycle::Output::Refused(reason) => {
                book.record_upgrade(now, "refused", reason.clone());
                out.notice(Notice::UpgradeRefused { handler, reason });
            }
            lifecycle::Output::TookOver { takeover, version, before, is_notifier, described, failure } => {
                let is_news = takeover != Takeover::Load && before != Some(version);
                let component = Component { is_notifier, publishes: book.lifecycle.publishes() };
                if takeover != Takeover::Rollback {
                    book.given_up.clear();
                }
                if is_news {
                    let outcome = if takeover == Takeover::Rollback { "rolled-back" } else { "upgraded" };
                    book.record_upgrade(now, outcome, failure.clone().unwrap_or_default());
                    out.notice(match failure.zip(before) {
                        Some((reason, failed)) => Notice::RolledBack { handler, version, failed, reason },
                        None => Notice::Takeover { handler, takeover, version, before },
                    });
                }
                out.push(Effect::TookOver { handler: name.clone(), component, described, reconciles: is_news });
            }
        }
    }

    /// Passes a changed verdict on to the rollouts, and reports a failed version that has to stay.
    fn report_verdict(&mut self, now: Now, handler: &Handler, out: &mut Outbox) {
        let (name, Some(book)) = (&handler.name, self.books.get_mut(&handler.name)) else { return };
        let judgement = book.lifecycle.probation().zip(book.lifecycle.verdict(handler)).map(|(terms, verdict)| {
            Judgement { verdict, since: terms.since, has_way_back: terms.has_way_back, works: book.lifecycle.works() }
        });
        if judgement == book.judgement {
            return;
        }
        book.judgement.clone_from(&judgement);
        if let Some(Judgement { verdict: Verdict::Stays(reason), .. }) = &judgement {
            let text =
                format!("the new version of handler {name} fails, and there is no working one to go back to: {reason}");
            if let Some(problem) = &mut book.problem {
                problem.text = text;
            } else {
                let remedy =
                    format!("Repair the cause, or install a version that works with `picored handler upgrade {name}`.");
                let problem = Box::new(ProblemKind::Version.about(name, text, remedy).since(now.wall));
                book.problem = Some(problem.clone());
                out.notice(Notice::Problem { problem, is_over: false });
            }
        } else if let Some(problem) = book.problem.take() {
            out.notice(Notice::Problem { problem, is_over: true });
        }
        if let Some(judgement) = judgement {
            out.push(Effect::Judged(name.clone(), judgement));
        }
    }

    /// The failed versions that stay.
    pub(crate) fn problems(&self) -> impl Iterator<Item = ProblemStatus> {
        self.books.values().filter_map(|book| book.problem.as_deref().cloned())
    }

    /// A handler asks for what it is not granted.
    pub(crate) fn on_handler_asks(&mut self, handler: &HandlerName, missing: Vec<MissingAsk>) {
        if let Some(book) = self.books.get_mut(handler) {
            book.missing = missing;
        }
    }

    pub(crate) fn on_lock(
        &mut self,
        handler: &HandlerName,
        pinned: Option<Box<PinStatus>>,
        held: Option<Box<HeldStatus>>,
        lock: LockStatus,
        out: &mut Outbox,
    ) {
        let Some(book) = self.books.get_mut(handler) else { return };
        book.lock = lock;
        // A stock handler that an operator has replaced is announced with its own digest.
        if std::mem::replace(&mut book.pinned, pinned).is_some() != book.pinned.is_some() {
            out.push(Effect::Announce);
        }
        let is_news = held != book.held;
        book.held.clone_from(&held);
        if let Some(held) = held.filter(|_| is_news) {
            out.notice(Notice::UpgradeHeld { handler: handler.clone(), held });
        }
    }

    /// The proven versions for this node's state. If each node runs a handler, each judges it for itself.
    pub(super) fn proof_tags(&self, known: &Known) -> impl Iterator<Item = ShortDigest> {
        let shared = known.settings.handlers.iter().filter(|it| !known.mode(it).runs_everywhere());
        let proven = shared.filter(|it| self.lifecycle(&it.name).is_some_and(Lifecycle::is_proven));
        proven.map(|it| ShortDigest::of_proof(&it.name))
    }

    /// The rejected versions for this node's state.
    pub(super) fn rejected_tags(&self) -> impl Iterator<Item = ShortDigest> {
        self.books.iter().filter_map(|(name, book)| {
            let version = ShortDigest::new(book.lifecycle.rejected()?.bytes());
            Some(ShortDigest::of_version(ShortDigest::of_name(name), version))
        })
    }
}
