//! Nodes that could take a publisher over prove that they reach its provider, with dry runs that send only declared reads.
//!
//! A node does so when it gets another token, and in rotation: the wall clock gives each `reconcile_every` to one follower.
//! That takes no message, and adds as many reads as the runner sends. The periods of several handlers begin at different
//! times, because they may share a provider's rate limit. A failure enters the node state at once, but is a problem only
//! if it lasts.
//!
//! A read does not prove the right to write. So a runner tells the members with which token it has written.

use std::sync::Arc;
use std::time::Duration;

use super::{Dispatcher, Facts};
use crate::cluster::known::Known;
use crate::config::{Access, Handler};
use crate::dispatcher::ledger::ScopeKey;
use crate::node::boundary::Output;
use crate::node::effect::Effect;
use crate::protocol::message::Message;
use crate::protocol::node_state::ShortDigest;
use crate::types::event::RunEnd;
use crate::types::name::{HandlerName, NodeName};
use crate::types::role::{ProviderAccess, StoredRole, Verification};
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
pub(super) struct Verifier {
    access: Option<ProviderAccess>,
    /// The access with which the dry runs in progress have started.
    running: Option<ProviderAccess>,
    /// When to verify outside of the rotation.
    due: Option<Instant>,
    /// The last period of the rotation that this node has looked at.
    period: Option<u64>,
    failures: u32,
    /// Whether the last verification has failed.
    is_doubted: bool,
    reason: String,
    pub(super) reached: Option<Wall>,
}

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
    known.settings.stored_roles.get(handler)
}

/// The members that say that they cannot reach the provider of `handler`.
pub(super) fn refused<'a>(known: &'a Known, handler: &HandlerName) -> impl Iterator<Item = &'a NodeName> {
    let failing = known.view.members().iter().filter(|(_, it)| !it.failing.is_empty() && !it.is_gone());
    failing.filter(|(_, it)| it.failing.contains(&ShortDigest::of_refusal(handler))).map(|(name, _)| name)
}

impl Dispatcher {
    /// Asks the shell to look for changed token files.
    pub(crate) fn watch_tokens(&mut self, known: &Known) {
        self.out.outputs(verified(known).map(|it| Output::ReadAccess(it.name.clone())));
    }

    pub(crate) fn on_access(&mut self, known: &Known, now: Instant, handler: &HandlerName, access: ProviderAccess) {
        let Some(verifier) = self.books.get_mut(handler).map(|book| &mut book.verifier) else { return };
        if verifier.access.replace(access) != Some(access) {
            let rank = known.view.members().keys().take_while(|name| **name <= known.settings.name).count();
            let due = now + STAGGER * (rank as u32 + position(known, handler));
            // A new token has a clean record, but proves nothing yet: the doubt stays until its first dry run.
            (verifier.due, verifier.failures, verifier.reached) = (Some(due), 0, None);
        }
    }

    /// Tries again after a reload, because the operator may have repaired the cause.
    pub(super) fn verify_if_refused(&mut self, known: &Known, now: Instant, handler: &Handler) {
        if self.is_refused(known, handler)
            && let Some(book) = self.books.get_mut(&handler.name)
        {
            book.verifier.due = Some(now + STAGGER * position(known, &handler.name));
        }
    }

    /// Starts the dry runs that are due.
    pub(crate) fn verify_due(&mut self, known: &Known, facts: &Facts<'_>, now: Now) {
        let count = verified(known).count() as u64;
        for (position, handler @ Handler { name, .. }) in (0..).zip(verified(known)) {
            let Some(verifier) = self.books.get_mut(name).map(|book| &mut book.verifier) else { continue };
            let is_able = verifier.running.is_none() && verifier.access.is_some_and(|it| it.has_declared_reads);
            if !(is_able && known.is_ready() && facts.has_quorum) {
                continue;
            }
            let every = (handler.reconcile_every.as_millis() as u64).max(1);
            let period = (now.wall.0 + every * position / count) / every;
            let is_new_period = verifier.period.replace(period).is_some_and(|last| last != period);
            let is_due = match verifier.due {
                Some(due) => due <= now.at,
                None => is_new_period && Self::has_period(known, facts, name, period),
            };
            if is_due {
                self.verify(known, facts, now, handler);
            }
        }
    }

    fn has_period(known: &Known, facts: &Facts<'_>, handler: &HandlerName, period: u64) -> bool {
        let mut followers = Self::possible_runners(known, handler);
        followers.retain(|node| Some(*node) != facts.leader);
        period.checked_rem(followers.len() as u64).is_some_and(|at| *followers[at as usize] == known.settings.name)
    }

    fn verify(&mut self, known: &Known, facts: &Facts<'_>, now: Now, handler: &Handler) {
        let tag = ShortDigest::of_name(&handler.name);
        // While the runner fails too, a dry run says nothing about this node, and only adds to the provider's load.
        let is_failing =
            self.reports.iter().any(|(scope, runs)| scope.0 == tag && runs.failure(known, scope).is_some());
        let mode = known.mode(handler);
        let apps = known.view.apps().filter(|app| handler.sees(app) && facts.governor.wanted(app).is_some());
        let mut apps: Vec<_> = apps.map(|app| (!mode.has_single_scope()).then(|| app.clone())).collect();
        apps.dedup();
        if is_failing || apps.is_empty() || !mode.reconciles || self.ledger.pending(&handler.name) > 0 {
            return;
        }
        let keys = apps.into_iter().map(|app| ScopeKey { handler: handler.name.clone(), app });
        let events = keys.map(|key| self.reconcile_event(known, now, &key)).collect();
        let snapshot = Arc::new(Self::snapshot(known, facts, handler, None));
        self.out.output(Output::Verify(handler.name.clone(), events, snapshot));
        if let Some(verifier) = self.books.get_mut(&handler.name).map(|book| &mut book.verifier) {
            (verifier.running, verifier.due) = (verifier.access, None);
        }
    }

    pub(crate) fn on_verified(&mut self, known: &Known, now: Now, name: &HandlerName, result: Verification) {
        let Some(handler) = known.settings.handlers.iter().find(|it| it.name == *name) else { return };
        let was_refused = self.is_refused(known, handler);
        let Some(verifier) = self.books.get_mut(name).map(|book| &mut book.verifier) else { return };
        if verifier.running.take() != verifier.access {
            return;
        }
        match result {
            Verification::Inconclusive => {}
            Verification::Reached => self.record_reached(known, now, name),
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
                    self.out.push(Effect::Refused(name.clone(), true));
                } else if !was_doubted {
                    self.out.push(Effect::Announce);
                }
            }
        }
    }

    fn record_reached(&mut self, known: &Known, now: Now, handler: &HandlerName) {
        if let Some(verifier) = self.books.get_mut(handler).map(|book| &mut book.verifier) {
            (verifier.due, verifier.failures, verifier.reached) = (None, 0, Some(now.wall));
            if std::mem::take(&mut verifier.is_doubted) {
                self.out.push(Effect::Announce);
            }
        }
        if stored(known, handler).is_some_and(|it| it.is_refused) {
            self.out.push(Effect::Refused(handler.clone(), false));
        }
    }

    /// Counts a real run as a verification.
    pub(super) fn record_live_run(&mut self, known: &Known, now: Now, key: &ScopeKey, end: &RunEnd) {
        let handler = known.handler(key).filter(|it| needs_proof(known, it) && !it.dry_run);
        let (Some(Handler { name, .. }), RunEnd::Done { changed, .. }) = (handler, end) else { return };
        // A run without an application, or for another one than that of its record, sends nothing.
        if *changed || key.app.is_some() && end.attribute("dns-record") != Some("") {
            self.record_reached(known, now, name);
        }
        if let Some(token) = self.token(name).filter(|_| *changed) {
            self.out.push(Effect::WrittenWith(name.clone(), token));
            self.send_to_all(known, &Message::WrittenWith { handler: ShortDigest::of_name(name), token });
        }
    }

    /// Remembers the token of another node's write, which this node may get later, unless its own is proven.
    pub(crate) fn on_written_with(&mut self, known: &Known, handler: ShortDigest, token: u32) {
        let mut names = known.settings.handlers.iter().map(|it| &it.name);
        if let Some(name) = names.find(|it| ShortDigest::of_name(it) == handler && self.lacks_write(known, it)) {
            self.out.push(Effect::WrittenWith(name.clone(), token));
        }
    }

    fn access(&self, handler: &HandlerName) -> Option<ProviderAccess> {
        self.books.get(handler)?.verifier.access
    }

    fn token(&self, handler: &HandlerName) -> Option<u32> {
        self.access(handler)?.token
    }

    fn lacks_write(&self, known: &Known, handler: &HandlerName) -> bool {
        let written = stored(known, handler).and_then(|it| it.written_with);
        written.is_none() || self.token(handler).is_some_and(|token| Some(token) != written)
    }

    fn is_verifiable(&self, known: &Known, handler: &Handler) -> bool {
        known.mode(handler).reconciles && self.access(&handler.name).is_none_or(|it| it.has_declared_reads)
    }

    fn is_refused(&self, known: &Known, handler: &Handler) -> bool {
        stored(known, &handler.name).is_some_and(|it| it.is_refused)
            && needs_proof(known, handler)
            && self.is_verifiable(known, handler)
    }

    /// The failed verifications for this node's state.
    pub(super) fn refusal_tags(&self, known: &Known) -> impl Iterator<Item = ShortDigest> {
        let is_doubted = |it: &Handler| self.books.get(&it.name).is_some_and(|book| book.verifier.is_doubted);
        known.settings.handlers.iter().filter_map(move |it| match self.is_refused(known, it) {
            true => Some(ShortDigest::of_refusal(&it.name)),
            false => is_doubted(it).then(|| ShortDigest::of_doubt(&it.name)),
        })
    }

    pub(super) fn verification_problems(&self, known: &Known, handler: &Handler) -> Vec<ProblemStatus> {
        let (name, mut found) = (&handler.name, Vec::new());
        let Some(book) = self.books.get(name).filter(|_| needs_proof(known, handler)) else { return found };
        let servers: Vec<_> = refused(known, name).collect();
        if let Some(first) = servers.first() {
            let reason = match &book.verifier.reason {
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
            let remedy = "That needs `reconcile` in `on`, and a grant with `access = \"read\"`.";
            found.push(ProblemKind::Unverified.about(name, text, remedy));
        }
        if !handler.dry_run && self.token(name).is_some() && self.lacks_write(known, name) {
            let text = format!("{name} has not written with this server's token yet");
            let remedy = "For a harmless drill, run `picored maintenance run -- true` on a published server.";
            found.push(ProblemKind::Unverified.about(name, text, remedy));
        }
        found
    }
}
