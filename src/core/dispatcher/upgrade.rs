//! The versions of a handler, as far as the node is concerned: which one takes over, and when it is rolled back.
//!
//! A new version reconciles every scope at once, so that its faults show while the operator is watching. A version that
//! comes back does the same, since deliveries that the failed one gave up would not be tried again.
//!
//! A node that rolls a failed version back *rejects* it in its node state. That version then loses the agreement, however
//! many nodes have it, and nodes that still have it on trial roll it back too.

use std::time::Duration;

use super::{Dispatcher, Facts, HandlerBook};
use crate::cluster::known::Known;
use crate::config::{Handler, Source};
use crate::dispatcher::versions::Takeover;
use crate::node::boundary::{Notice, Output};
use crate::node::effect::Effect;
use crate::protocol::node_state::ShortDigest;
use crate::types::digest::Digest;
use crate::types::event::RunEnd;
use crate::types::name::HandlerName;
use crate::types::status::{HeldStatus, LastUpgrade, LockStatus, MissingAsk, PinStatus};
use crate::types::time::{Instant, Now};

/// For this long after an upgrade a node follows another one's rollback. A node that runs nothing would otherwise stay on
/// trial for ever, and any member could make it go back.
const MAX_FOLLOW_TIME: Duration = Duration::from_secs(24 * 3600);

/// What a node knows about failed versions of one handler.
#[derive(Debug, Default)]
pub(super) struct Rejection {
    /// The version that this node rolled back last because it failed.
    version: Option<Digest>,
    /// Until when it follows other nodes that roll back its current version.
    follows_until: Option<Instant>,
    /// Whether the operator has installed the rejected version again, and other nodes still reject it from before.
    is_retry: bool,
}

impl HandlerBook {
    /// The version that this node rejects. While the version before fails here too, the fault may be the node's.
    fn rejected(&self) -> Option<Digest> {
        self.rejection.version.filter(|_| !self.versions.fails())
    }

    /// Why this version runs.
    pub(super) fn pin(&self, handler: &Handler) -> &'static str {
        match (&handler.source, self.versions.current()) {
            (_, None) => "",
            _ if handler.watch => "unpinned",
            (Source::Builtin(_), _) if self.pinned.is_none() => "builtin",
            _ => "pinned",
        }
    }
}

impl Dispatcher {
    /// A handler cannot be loaded, for this reason.
    pub(crate) fn on_handler_state(&mut self, handler: &HandlerName, state: String) {
        if let Some(book) = self.books.get_mut(handler) {
            book.state = state;
        }
    }

    /// A handler asks for what it is not granted.
    pub(crate) fn on_handler_asks(&mut self, handler: &HandlerName, missing: Vec<MissingAsk>) {
        if let Some(book) = self.books.get_mut(handler) {
            book.missing = missing;
        }
    }

    pub(crate) fn on_ready(
        &mut self,
        known: &Known,
        facts: &Facts<'_>,
        now: Now,
        handler: &HandlerName,
        version: Digest,
        takeover: Takeover,
    ) {
        let Some(book) = self.books.get_mut(handler) else { return };
        self.incidents.resume();
        book.state = "ready".to_owned();
        let before = book.versions.current();
        book.versions.take_over(version, takeover);
        book.rejection.is_retry = book.rejection.version.take_if(|rejected| *rejected == version).is_some();
        book.rejection.follows_until = (takeover == Takeover::Upgrade).then(|| now.at + MAX_FOLLOW_TIME);
        let outcome = match takeover {
            Takeover::Load => None,
            Takeover::Upgrade | Takeover::Rollout => Some("upgraded"),
            Takeover::Rollback => Some("rolled-back"),
        };
        if let Some(outcome) = outcome {
            let (outcome, time) = (outcome.into(), now.wall.rfc3339());
            book.upgrade = Some(LastUpgrade { outcome, reason: String::new(), time });
            self.out.notice(Notice::Takeover { handler: handler.clone(), takeover, version, before });
        }
        self.failing.retain(|key, _| key.handler != *handler);
        // The version decides whether this node may run the handler, here and for the other nodes.
        self.out.push(Effect::Announce);
        if takeover != Takeover::Load {
            self.reconcile(known, facts, now, handler);
        }
    }

    pub(crate) fn on_upgrade_refused(&mut self, now: Now, handler: HandlerName, reason: String) {
        if let Some(book) = self.books.get_mut(&handler) {
            let (outcome, time) = ("refused".into(), now.wall.rfc3339());
            book.upgrade = Some(LastUpgrade { outcome, reason: reason.clone(), time });
            self.out.notice(Notice::UpgradeRefused { handler, reason });
        }
    }

    pub(crate) fn on_lock(
        &mut self,
        handler: &HandlerName,
        pinned: Option<Box<PinStatus>>,
        held: Option<Box<HeldStatus>>,
        lock: LockStatus,
    ) {
        let Some(book) = self.books.get_mut(handler) else { return };
        // A rejection outlasts a restart.
        let failed = lock.rolled_back.as_ref().filter(|it| it.has_failed).and_then(|it| it.version.parse().ok());
        if book.rejection.version.is_none() && failed.is_some() && failed != book.versions.current() {
            book.rejection.version = failed;
            self.out.push(Effect::Announce);
        }
        book.lock = lock;
        // A stock handler that an operator has replaced is announced with its own digest.
        if std::mem::replace(&mut book.pinned, pinned).is_some() != book.pinned.is_some() {
            self.out.push(Effect::Announce);
        }
        let is_news = held != book.held;
        book.held.clone_from(&held);
        if let Some(held) = held.filter(|_| is_news) {
            self.out.notice(Notice::UpgradeHeld { handler: handler.clone(), held });
        }
    }

    /// Rolls a version back if the end of this run shows that it has failed.
    pub(super) fn judge_version(
        &mut self,
        known: &Known,
        facts: &Facts<'_>,
        now: Now,
        handler: &HandlerName,
        version: Digest,
        end: &RunEnd,
    ) {
        let Some(book) = self.books.get_mut(handler) else { return };
        let was_rejecting = book.rejected().is_some();
        match book.versions.ended(version, end) {
            Some(_) => self.roll_back(known, facts, now, handler, version, format!("{}: {}", end.word(), end.text())),
            None if was_rejecting != book.rejected().is_some() => self.out.push(Effect::Announce),
            None => {}
        }
    }

    /// Rolls back the versions on trial that have failed on another node.
    pub(super) fn follow_rollbacks(&mut self, known: &Known, facts: &Facts<'_>, now: Now) {
        for Handler { name, .. } in &known.settings.handlers {
            let Some(HandlerBook { versions, rejection, .. }) = self.books.get_mut(name) else { continue };
            let follows = rejection.follows_until.is_some_and(|until| now.at < until);
            let Some(version) = versions.current().filter(|_| follows) else { continue };
            match Self::rejecter(known, name, ShortDigest::new(version.bytes())) {
                None => rejection.is_retry = false,
                Some(node) if !rejection.is_retry && versions.end_trial().is_some() => {
                    self.roll_back(known, facts, now, name, version, format!("it failed on {node}"));
                }
                Some(_) => {}
            }
        }
    }

    /// Reports that the current version has just replaced one that `failed`, and lets the shell do the same.
    fn roll_back(
        &mut self,
        known: &Known,
        facts: &Facts<'_>,
        now: Now,
        handler: &HandlerName,
        failed: Digest,
        reason: String,
    ) {
        let Some(book) = self.books.get_mut(handler) else { return };
        let Some(version) = book.versions.current() else { return };
        let (outcome, time) = ("rolled-back".into(), now.wall.rfc3339());
        book.upgrade = Some(LastUpgrade { outcome, reason: reason.clone(), time });
        book.rejection = Rejection { version: Some(failed), ..Rejection::default() };
        self.failing.retain(|key, _| key.handler != *handler);
        self.out.output(Output::RollBack { handler: handler.clone() });
        self.out.notice(Notice::RolledBack { handler: handler.clone(), version, failed, reason });
        self.out.push(Effect::Announce);
        self.reconcile(known, facts, now, handler);
    }

    /// The rejected versions for this node's state.
    pub(super) fn rejected_tags(&self) -> impl Iterator<Item = ShortDigest> {
        self.books.iter().filter_map(|(name, book)| {
            let version = ShortDigest::new(book.rejected()?.bytes());
            Some(ShortDigest::of_version(ShortDigest::of_name(name), version))
        })
    }
}
