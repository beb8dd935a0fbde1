//! Decides what becomes of a candidate: whether it runs or waits for approval, what the lock says then, and which
//! version is its fallback. Nothing changes here.

use std::sync::Arc;
use std::time::Duration;

use super::boundary::{Candidate, Pinning, Request, Takeover};
use super::judge::{PROVEN_AFTER, Probation, Runs};
use super::{Context, Lifecycle, State};
use crate::config::{Handler, Source};
use crate::permissions::lock::{Consent, Earlier, Locked, LockedProbation, Pin};
use crate::protocol::node_state::HandlerTag;
use crate::protocol::wire;
use crate::types::digest::Digest;
use crate::types::time::Instant;

/// The version that new runs use.
#[derive(Clone, Debug)]
pub(super) struct Running {
    pub(super) pin: Pin,
    pub(super) is_notifier: bool,
    pub(super) described: Option<Arc<Handler>>,
    pub(super) since: Instant,
    pub(super) runs: Runs,
    /// The version before, if the shell has it in memory.
    pub(super) kept: Option<Digest>,
    /// Set while this node alone judges the version.
    pub(super) probation: Option<Probation>,
    /// Whether it is on probation again, because its successor has failed before any run had proven it.
    pub(super) is_restored: bool,
    /// Whether it has passed its probation since it was loaded.
    pub(super) is_proven: bool,
    /// What this node knows of the fallback of the order that brought the version; `None` if no handler ran before.
    pub(super) fallback_works: Option<bool>,
}

impl Running {
    pub(super) fn new(now: Instant, Candidate { pin, is_notifier, described, .. }: Candidate) -> Self {
        Self {
            pin,
            is_notifier,
            described,
            since: now,
            runs: Runs::default(),
            kept: None,
            probation: None,
            is_restored: false,
            is_proven: false,
            fallback_works: None,
        }
    }
}

#[derive(Clone, Debug)]
#[expect(clippy::large_enum_variant, reason = "it is kept in a boxed plan")]
pub(super) enum Next {
    Run(Running, Takeover),
    Stay,
    Stop(String),
}

/// What happens once the lock is written.
#[derive(Clone, Debug)]
pub(super) struct Plan {
    pub(super) request: Request,
    pub(super) next: Next,
    /// Whether the plan is dropped if the lock cannot be written.
    pub(super) needs_lock: bool,
    pub(super) pinning: Option<Pinning>,
    /// What the handler's file is known to hold from then on.
    pub(super) file: Option<Digest>,
    /// Whether it holds something else, which has yet to be read.
    pub(super) has_new_file: bool,
    /// The component that the lock named before.
    pub(super) pinned: Option<Digest>,
    pub(super) downgrade: Option<[String; 2]>,
    pub(super) is_held: bool,
}

impl Plan {
    pub(super) const fn new(request: Request, next: Next) -> Self {
        Self {
            request,
            next,
            needs_lock: true,
            pinning: None,
            file: None,
            has_new_file: false,
            pinned: None,
            downgrade: None,
            is_held: false,
        }
    }
}

fn digest(pin: Option<&Pin>) -> Option<Digest> {
    pin.map(|pin| pin.sha256)
}

fn section(handler: &Handler) -> Digest {
    Digest::of(&wire::bytes(&HandlerTag::new(handler, None).config))
}

/// Checks the grants that a short section derives from `candidate`, and records them in its pin. If they need an
/// approval, it waits for that and the result is false. An approval counts only for the grants that it has shown.
fn admit_grants(handler: &Handler, candidate: &mut Candidate, is_approval: bool, locked: &mut Locked) -> bool {
    if handler.derived.deferred.is_none() {
        return true;
    }
    candidate.pin.grants.clone_from(&candidate.grants);
    let is_admitted = is_approval && locked.has_shown(&candidate.pin) || locked.approves(handler, &candidate.pin);
    if !is_admitted {
        locked.held = Some(candidate.pin.clone());
    }
    is_admitted
}

/// The plan for the version that a handler's section names.
pub(super) fn load(cx: &Context<'_>, mut candidate: Candidate, takeover: Takeover, locked: &mut Locked) -> Plan {
    let (name, version) = (&cx.handler.name, candidate.pin.sha256);
    if locked.is_lost && candidate.is_pinned {
        locked.held = Some(candidate.pin);
        let reason = format!(
            "is not pinned: picored.lock is damaged, which said what may run: look at `picored handler list`, then say \
             `picored handler approve {name} {version}`"
        );
        return Plan::new(Request::Load, Next::Stop(reason));
    }
    // A handler that has never run is loaded again and again. If the operator has sent another version meanwhile, the
    // unchanged file must not take its place, or the printed command for its approval would fail.
    let is_retry = takeover == Takeover::Load && locked.pinned.is_none() && locked.source_sha256 == Some(version);
    let upgrade = locked.held.clone().filter(|held| is_retry && held.sha256 != version);

    if !admit_grants(cx.handler, &mut candidate, false, locked) {
        let version = digest(upgrade.as_ref()).unwrap_or(version);
        locked.held = upgrade.or(locked.held.take());

        let reason = format!(
            "is not pinned: its grants need approval: read them in `picored handler list`, then run `picored handler \
             approve {name} {version}`"
        );
        locked.source_sha256 = candidate.file.or(locked.source_sha256);
        return Plan { file: candidate.file, ..Plan::new(Request::Load, Next::Stop(reason)) };
    }
    // The operator may have written the grants out instead of approving them. `status` would then ask forever for the
    // approval of a version that runs.
    locked.held.take_if(|held| held.sha256 == version && cx.handler.derived.deferred.is_none());

    let (pin, file) = (candidate.is_pinned.then(|| candidate.pin.clone()), candidate.file);
    let (is_known, mut pinning) = (digest(locked.pinned.as_ref()) == digest(pin.as_ref()), None);
    if !is_known {
        if candidate.is_of_earlier_source {
            pinning = Some(Pinning::EarlierSource);
        } else if locked.pinned.is_none() {
            (locked.source_sha256, pinning) = (file, Some(Pinning::FirstUse));
        }
        (locked.pinned, locked.before, locked.replaced) = (pin, None, None);
        locked.earlier = None;
    }
    if matches!(cx.handler.source, Source::Builtin(_)) && locked.pinned.is_none() {
        // If the config names a file later, that may have no more rights.
        locked.replaced = Some(candidate.pin.clone());
    }
    // With other settings, a failure need not be the component's, and the fallback was never seen to work.
    locked.probation.take_if(|it| !is_known || it.section != section(cx.handler));
    let probation = locked.probation.map(|LockedProbation { since, has_way_back, .. }| {
        local_probation(cx.now.at.before(cx.now.wall.since(since).min(PROVEN_AFTER)), has_way_back)
    });
    let is_pinned = locked.pinned.is_some();
    let running = Running { probation, is_restored: locked.is_restored(), ..Running::new(cx.now.at, candidate) };
    Plan {
        needs_lock: !is_known,
        pinning,
        file: if is_pinned { locked.source_sha256 } else { file },
        has_new_file: is_pinned && file.is_some_and(|now| locked.is_news(&now)),
        ..Plan::new(Request::Load, Next::Run(running, takeover))
    }
}

const fn local_probation(since: Instant, has_way_back: bool) -> Probation {
    Probation { since, is_first_version: false, has_way_back, works_elsewhere: false }
}

fn start_probation(cx: &Context<'_>, next: &mut Running, has_way_back: bool, locked: &mut Locked) {
    next.probation = Some(local_probation(cx.now.at, has_way_back));
    locked.probation = Some(LockedProbation { since: cx.now.wall, section: section(cx.handler), has_way_back });
}

/// Goes back to `candidate`. If no run has proven it, it is still judged.
fn plan_rollback(cx: &Context<'_>, request: &Request, candidate: Candidate, locked: &mut Locked) -> Running {
    locked.go_back(matches!(request, Request::Revert(_)));

    let mut next = Running { is_restored: locked.is_restored(), ..Running::new(cx.now.at, candidate) };
    if next.is_restored {
        start_probation(cx, &mut next, true, locked);
    }
    next
}

impl Lifecycle {
    /// Whether the running version is not proven, and has a fallback that works.
    fn has_way_back(&self) -> bool {
        self.probation().is_some_and(|probation| probation.has_way_back)
    }

    /// Whether the next version gets the running one's fallback, because the running one is new or has failed.
    ///
    /// A day without a failure is enough to become the fallback. Otherwise a handler for rare events would go back by
    /// several versions, to one that the operator replaced months ago.
    pub fn passes_fallback_on(&self, now: Instant) -> bool {
        self.probation().is_some_and(|probation| self.passes_fallback_on_after(now.since(probation.since)))
    }

    /// The same, if the running version was installed `age` ago.
    pub fn passes_fallback_on_after(&self, age: Duration) -> bool {
        let Some(running) = self.running() else { return false };
        let has_lasted = running.is_restored || age >= PROVEN_AFTER;

        self.has_way_back() && (!has_lasted || running.runs.has_failed())
    }

    /// Whether the fallback of a version that takes over now was seen to work; `None` if no handler ran before.
    pub(super) fn fallback_works(&self) -> Option<bool> {
        (!matches!(self.state, State::Unloaded)).then(|| self.has_way_back() || !self.is_failing())
    }

    /// The plan for the candidate of any request but [`Request::Load`].
    pub(super) fn plan(
        &self,
        cx: &Context<'_>,
        request: Request,
        mut candidate: Candidate,
        locked: &mut Locked,
    ) -> Plan {
        let (running, version) = (self.version(), candidate.pin.sha256);
        if running.is_some() && locked.pinned.is_some() && digest(locked.pinned.as_ref()) != running {
            // The disk has refused the last rollback.
            if running != Some(version) || !request.goes_back() {
                locked.go_back(self.rejection.version.is_some());
            }
        }
        let (file, pinned) = (candidate.file.or(self.file), digest(locked.pinned.as_ref()));
        let mut plan = Plan { file, pinned, ..Plan::new(request, Next::Stay) };
        if !admit_grants(cx.handler, &mut candidate, matches!(plan.request, Request::Approve(..)), locked) {
            locked.source_sha256 = candidate.file.or(locked.source_sha256);
            return Plan { is_held: true, ..plan };
        }
        let (next, takeover) = if plan.request.goes_back() {
            plan.needs_lock = false;
            (Some(plan_rollback(cx, &plan.request, candidate, locked)), Takeover::Rollback)
        } else {
            (self.plan_upgrade(cx, &mut plan, candidate, locked), Takeover::Upgrade)
        };
        if let Some(next) = next.filter(|_| running != Some(version)) {
            plan.next = Next::Run(next, takeover);
        }
        plan
    }

    /// Returns the new version, unless it may not run yet.
    fn plan_upgrade(
        &self,
        cx: &Context<'_>,
        plan: &mut Plan,
        candidate: Candidate,
        locked: &mut Locked,
    ) -> Option<Running> {
        let consent = match plan.request {
            Request::Upgrade(_, consent) => consent,
            Request::Approve(..) => Consent::Full,
            Request::NewFile => Consent::SameRights,
            _ => Consent::None,
        };
        let mut present = locked.clone();
        let fallback = present.take_fallback();
        let (new, running) = (&candidate.pin, self.running());
        let own = running.map(|running| &running.pin);
        let older = locked.pinned.as_ref().or(own).filter(|old| candidate.is_pinned && new.is_older_than(old));
        plan.downgrade = older.map(|old| [old.version.clone(), new.version.clone()]);
        if consent == Consent::NoDowngrade && plan.downgrade.is_some() {
            return None;
        }
        if candidate.is_pinned {
            if consent != Consent::None {
                // An operator's decision is newer than the file.
                locked.source_sha256 = candidate.file.or(locked.source_sha256);
            }
            plan.is_held = !locked.offer(new.clone(), consent, own);
        } else {
            locked.unpin();
        }
        if plan.is_held || digest(own) == Some(new.sha256) {
            return None;
        }
        locked.probation = None;
        locked.earlier = None;
        let mut next = Running { kept: digest(own), ..Running::new(cx.now.at, candidate) };
        let Some(running) = running else { return Some(next) };
        if self.passes_fallback_on(cx.now.at) {
            // Without a pin, the fallback is the built-in component or a watched file.
            let is_unpinned = fallback.is_none() && locked.pinned.is_none() && !cx.handler.watch;
            if is_unpinned || running.kept.or(digest(fallback.as_ref())) == Some(next.pin.sha256) {
                // It is the fallback itself, so it is known to work.
                return Some(next);
            }
            (next.kept, locked.before) = (running.kept, fallback);
            locked.earlier = present.earlier;
        } else if self.has_way_back() && locked.before.is_some() {
            // The new fallback may never have run, and may have the same fault as its successor.
            locked.earlier = Some(Box::new(Earlier { pin: fallback }));
        }

        start_probation(cx, &mut next, self.fallback_works() == Some(true), locked);
        Some(next)
    }
}
