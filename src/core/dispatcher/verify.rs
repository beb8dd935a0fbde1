//! Nodes that could take a publisher over prove that they reach its provider, with dry runs that send only declared reads.
//!
//! A node does so when it gets another token, and in rotation: the wall clock gives each `reconcile_every` to one follower.
//! That takes no message, and adds as many reads as the runner sends. The periods of several handlers begin at different
//! times, because they may share a provider's rate limit. A failure enters the node state at once, but is a problem only
//! if it lasts. A node whose real run was refused is verified again too, even if it leads.
//!
//! After a start or a new token, the dry runs are staggered: each further node and each further handler waits 2 s
//! longer. In the rotation, several handlers are spread evenly over `reconcile_every`.
//!
//! A read does not prove the right to write. So a runner tells the members with which token it has written.
//!
//! A verification writes nothing, so it cannot disturb the runner. Its result never changes who runs a scope.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use crate::boundary::Output;
use crate::boundary::effect::{Effect, Outbox};
use crate::cluster::known::Known;
use crate::config::{Access, Handler};
use crate::dispatcher::candidates::{possible_runners, refused};
use crate::dispatcher::facts::Context;
use crate::dispatcher::records::RecordStore;
use crate::dispatcher::scheduler::Scheduler;
use crate::dispatcher::scope::follow_config;
use crate::dispatcher::snapshot::snapshot;
use crate::protocol::message::Message;
use crate::protocol::node_state::ShortDigest;
use crate::types::delivery::ScopeKey;
use crate::types::event::RunEnd;
use crate::types::name::HandlerName;
use crate::types::role::{ProviderAccess, ProviderLocation, StoredRole, Verification};
use crate::types::status::{ProblemKind, ProblemStatus};
use crate::types::text::list;
use crate::types::time::{Instant, Now, Wall};

/// This many failures in a row are a problem.
const MAX_FAILURES: u32 = 3;
/// The longest pause between them. Together they leave an operator time to replace a token on all servers.
const MAX_PAUSE: Duration = Duration::from_secs(60);
/// The time between the dry runs of two nodes, or two handlers, that get a new token together.
const STAGGER: Duration = Duration::from_secs(2);

/// The verification of one handler on this node.
#[derive(Debug, Default)]
struct Verifier {
    access: Option<ProviderAccess>,
    /// Whether its token has just replaced another one.
    is_access_new: bool,
    /// The access with which the dry runs in progress have started.
    running: Option<ProviderAccess>,
    /// When to verify outside of the rotation.
    due: Option<Instant>,
    /// The last period of the rotation that this node has looked at.
    period: Option<u64>,
    failures: u32,
    /// Whether the last verification has failed or a run was refused since, or no dry run can show anything.
    is_doubted: bool,
    reason: String,
    reached: Option<Wall>,
}

impl Verifier {
    /// Tells the members that this node may not reach the provider. The next success ends that.
    fn doubt(&mut self, out: &mut Outbox) {
        if !self.is_doubted {
            self.is_doubted = true;
            out.push(Effect::Announce);
        }
    }
}

#[derive(Debug, Default)]
pub(crate) struct Verifiers(BTreeMap<HandlerName, Verifier>);

/// Whether a failover may depend on another node's way to the provider of `handler`.
fn needs_proof(known: &Known, handler: &Handler) -> bool {
    let mode = known.mode(handler);
    mode.has_role && mode.has_one_runner() && handler.has_access(Access::Network)
}

/// The handlers that need proof.
fn verified(known: &Known) -> impl Iterator<Item = &Handler> {
    known.settings.handlers.iter().filter(|it| needs_proof(known, it))
}

/// The place of `handler` among them.
fn position(known: &Known, handler: &HandlerName) -> u32 {
    verified(known).position(|it| it.name == *handler).unwrap_or_default() as u32
}

fn stored<'a>(known: &'a Known, handler: &HandlerName) -> Option<&'a StoredRole> {
    known.stored_roles.get(handler)
}

/// Asks the shell to look for changed token files.
pub(crate) fn watch_tokens(known: &Known, out: &mut Outbox) {
    out.outputs(verified(known).map(|it| Output::ReadAccess(it.name.clone())));
}

impl Verifiers {
    /// Follows a new config. A refused handler tries again, because the operator may have repaired the cause.
    pub(super) fn follow_config(&mut self, known: &Known, now: Instant) {
        follow_config(known, &mut self.0);
        for handler in &known.settings.handlers {
            if self.is_refused(known, handler)
                && let Some(verifier) = self.0.get_mut(&handler.name)
            {
                verifier.due = Some(now + STAGGER * position(known, &handler.name));
            }
        }
    }

    /// When this node last reached the provider of `handler`.
    pub(super) fn reached(&self, handler: &HandlerName) -> Option<Wall> {
        self.0.get(handler)?.reached
    }

    pub(crate) fn on_access(&mut self, known: &Known, now: Instant, handler: &HandlerName, access: ProviderAccess) {
        let Some(verifier) = self.0.get_mut(handler) else { return };
        verifier.is_access_new |= verifier.access.is_some_and(|before| before.token != access.token);
        if verifier.access.replace(access) != Some(access) {
            let rank = known.view.members().keys().take_while(|name| **name <= known.settings.name).count();
            let due = now + STAGGER * (rank as u32 + position(known, handler));
            // A new token has a clean record, but proves nothing yet: the doubt stays until its first dry run.
            (verifier.due, verifier.failures, verifier.reached) = (Some(due), 0, None);
        }
    }

    /// Starts the dry runs that are due.
    pub(crate) fn verify_due(&mut self, cx: Context<'_>, records: &RecordStore, scheduler: &mut Scheduler) {
        let Context { known, facts, now } = cx;
        let count = verified(known).count() as u64;
        for (position, handler @ Handler { name, .. }) in (0..).zip(verified(known)) {
            let is_verifiable = self.is_verifiable(known, handler);
            let Some(verifier) = self.0.get_mut(name) else { continue };
            if !is_verifiable && verifier.access.is_some() && verifier.reached.is_none() {
                verifier.doubt(&mut scheduler.out);
            }

            // A new token may end a refusal, whose pause can be long by now.
            let is_access_new = std::mem::take(&mut verifier.is_access_new);
            if is_access_new && records.failing(known).any(|scope| scope.0 == ShortDigest::of_name(name)) {
                scheduler.reconcile(cx, name);
            }

            let is_able = verifier.running.is_none() && verifier.access.is_some_and(|it| it.has_declared_reads);
            if !(is_able && known.is_ready() && facts.has_quorum) {
                continue;
            }
            let every = (handler.reconcile_every.as_millis() as u64).max(1);
            let period = (now.wall.0 + every * position / count) / every;
            let is_new_period = verifier.period.replace(period).is_some_and(|last| last != period);
            let is_due = match verifier.due {
                Some(due) => due <= now.at,
                None => is_new_period && Self::has_period(cx, name, period),
            };
            if is_due {
                self.verify(cx, (records, scheduler), handler);
            }
        }
    }

    fn has_period(cx: Context<'_>, handler: &HandlerName, period: u64) -> bool {
        let mut followers = possible_runners(cx.known, handler);
        followers.retain(|node| Some(*node) != cx.facts.leader);
        period.checked_rem(followers.len() as u64).is_some_and(|at| *followers[at as usize] == cx.known.settings.name)
    }

    fn verify(&mut self, cx: Context<'_>, (records, scheduler): (&RecordStore, &mut Scheduler), handler: &Handler) {
        let Context { known, facts, now } = cx;
        let tag = ShortDigest::of_name(&handler.name);
        // While the runner fails too, a dry run says nothing about this node, and only adds to the provider's load.
        let is_failing = records.failing(known).any(|scope| scope.0 == tag);
        let mode = known.mode(handler);
        let apps = known.view.apps().filter(|app| handler.sees(app) && facts.governor.wanted(app).is_some());
        let mut apps: Vec<_> = apps.map(|app| (!mode.has_single_scope()).then(|| app.clone())).collect();
        apps.dedup();
        if is_failing || apps.is_empty() || !mode.reconciles || scheduler.ledger.pending(&handler.name) > 0 {
            return;
        }
        let keys = apps.into_iter().map(|app| ScopeKey { handler: handler.name.clone(), app });
        let events = keys.map(|key| scheduler.reconcile_event(known, now, &key)).collect();
        let snapshot = Arc::new(snapshot(cx, handler, None));
        scheduler.out.output(Output::Verify(handler.name.clone(), events, snapshot));
        if let Some(verifier) = self.0.get_mut(&handler.name) {
            (verifier.running, verifier.due) = (verifier.access, None);
        }
    }

    pub(crate) fn on_verified(
        &mut self,
        known: &Known,
        now: Now,
        name: &HandlerName,
        result: Verification,
        out: &mut Outbox,
    ) {
        let Some(handler) = known.settings.handlers.iter().find(|it| it.name == *name) else { return };
        let was_refused = self.is_refused(known, handler);
        let Some(verifier) = self.0.get_mut(name) else { return };
        if verifier.running.take() != verifier.access {
            return;
        }
        match result {
            Verification::Inconclusive if verifier.reached.is_none() => verifier.doubt(out),
            Verification::Inconclusive => {}
            Verification::Reached => self.record_reached(known, now, name, out),
            Verification::Failed(reason) => {
                (verifier.failures, verifier.reason) = (verifier.failures.saturating_add(1), reason);
                // The nodes that keep failing share one more read in each period.
                let pause = match verifier.failures < MAX_FAILURES {
                    true => MAX_PAUSE.min(handler.reconcile_every / 2),
                    false => handler.reconcile_every * refused(known, name).count().max(1) as u32,
                };
                verifier.due = Some(now.at + pause);
                let was_doubted = std::mem::replace(&mut verifier.is_doubted, true);
                if verifier.failures >= MAX_FAILURES && !was_refused {
                    out.push(Effect::Refused(name.clone(), true));
                } else if !was_doubted {
                    out.push(Effect::Announce);
                }
            }
        }
    }

    fn record_reached(&mut self, known: &Known, now: Now, handler: &HandlerName, out: &mut Outbox) {
        if let Some(verifier) = self.0.get_mut(handler) {
            (verifier.due, verifier.failures, verifier.reached) = (None, 0, Some(now.wall));
            if std::mem::take(&mut verifier.is_doubted) {
                out.push(Effect::Announce);
            }
        }
        if stored(known, handler).is_some_and(|it| it.is_refused) {
            out.push(Effect::Refused(handler.clone(), false));
        }
    }

    /// Counts a real run as a verification.
    pub(super) fn record_live_run(&mut self, known: &Known, now: Now, key: &ScopeKey, end: &RunEnd, out: &mut Outbox) {
        let handler = known.handler(key).filter(|it| needs_proof(known, it) && !it.dry_run);
        let Some(Handler { name, .. }) = handler else { return };
        if matches!(end, RunEnd::Permanent(_))
            && let Some(verifier) = self.0.get_mut(name).filter(|it| it.access.is_some())
        {
            // Only dry runs count as failures, because they wait until another node's run has succeeded.
            verifier.due.get_or_insert(now.at + STAGGER);
            verifier.doubt(out);
        }

        let RunEnd::Done { changed, .. } = end else { return };
        // A run without an application, or for another one than that of its record, sends nothing.
        if *changed || key.app.is_some() && end.attribute("dns-record") != Some("") {
            self.record_reached(known, now, name, out);
        }
        if let Some(token) = self.token(name).filter(|_| *changed) {
            out.push(Effect::WrittenWith(name.clone(), token));
            out.broadcast(known, &Message::WrittenWith { handler: ShortDigest::of_name(name), token });
        }
    }

    /// Remembers the token of another node's write, which this node may get later, unless its own is proven.
    pub(crate) fn on_written_with(&self, known: &Known, handler: ShortDigest, token: u32, out: &mut Outbox) {
        let mut names = known.settings.handlers.iter().map(|it| &it.name);
        if let Some(name) = names.find(|it| ShortDigest::of_name(it) == handler && self.lacks_write(known, it)) {
            out.push(Effect::WrittenWith(name.clone(), token));
        }
    }

    /// Where the provider of `handler` has turned out to run.
    pub(crate) fn provider_location(&self, handler: &HandlerName) -> ProviderLocation {
        self.access(handler).map_or(ProviderLocation::Unknown, |it| it.location)
    }

    fn access(&self, handler: &HandlerName) -> Option<ProviderAccess> {
        self.0.get(handler)?.access
    }

    fn token(&self, handler: &HandlerName) -> Option<u32> {
        self.access(handler)?.token
    }

    fn lacks_write(&self, known: &Known, handler: &HandlerName) -> bool {
        let written = stored(known, handler).and_then(|it| it.written_with);
        written.is_none() || self.token(handler).is_some_and(|token| Some(token) != written)
    }

    /// Whether a dry run can show that a node reaches the provider of `handler`.
    pub(crate) fn is_verifiable(&self, known: &Known, handler: &Handler) -> bool {
        known.mode(handler).reconciles && self.access(&handler.name).is_none_or(|it| it.has_declared_reads)
    }

    fn is_refused(&self, known: &Known, handler: &Handler) -> bool {
        stored(known, &handler.name).is_some_and(|it| it.is_refused)
            && needs_proof(known, handler)
            && self.is_verifiable(known, handler)
    }

    /// The failed verifications for this node's state.
    pub(super) fn refusal_tags(&self, known: &Known) -> impl Iterator<Item = ShortDigest> {
        let is_doubted = |it: &Handler| self.0.get(&it.name).is_some_and(|verifier| verifier.is_doubted);
        known.settings.handlers.iter().filter_map(move |it| match self.is_refused(known, it) {
            true => Some(ShortDigest::of_refusal(&it.name)),
            false => is_doubted(it).then(|| ShortDigest::of_doubt(&it.name)),
        })
    }

    pub(super) fn problems(&self, known: &Known, handler: &Handler) -> Vec<ProblemStatus> {
        let (name, mut found) = (&handler.name, Vec::new());
        let Some(verifier) = self.0.get(name).filter(|_| needs_proof(known, handler)) else { return found };
        let servers: Vec<_> = refused(known, name).collect();
        if let Some(first) = servers.first() {
            let reason = match &verifier.reason {
                reason if self.is_refused(known, handler) && !reason.is_empty() => format!(": {reason}"),
                _ => String::new(),
            };
            let text = format!("{} could not take over {name}, whose dry runs fail there{reason}", list(&servers, 5));
            let remedy = format!(
                "On {first}, `picored handler run {name} --dry-run` shows why. Repair the token or the way to the provider, \
                 and run `picored reload`."
            );
            found.push(ProblemKind::Takeover.about(name, text, remedy));
        }
        // A single server has no failover.
        if known.view.members().len() < 2 {
            return found;
        }
        if !self.is_verifiable(known, handler) {
            let text = format!("{name} is not verified on the servers that could take it over");
            let remedy =
                "That needs `reconcile` in `on`, and marked reads. `picored status` prints the lines for those.";
            found.push(ProblemKind::Unverified.about(name, text, remedy));
        }
        if !handler.dry_run && self.token(name).is_some() && self.lacks_write(known, name) {
            let text = format!("{name} has not written with this server's token yet");
            let remedy = if known.has_standby_recipe() {
                "To test that, switch over and back with `sudo standby take-over`."
            } else {
                "To test that, run `picored drill` on a published server."
            };
            found.push(ProblemKind::Unverified.about(name, text, remedy));
        }
        found
    }
}
