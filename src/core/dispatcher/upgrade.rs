//! The versions of a handler, as far as the node is concerned: which one takes over, and when it is rolled back.
//!
//! A new version reconciles every scope at once, so that its faults show while the operator is watching. A version that
//! comes back does the same, since deliveries that the failed one gave up would not be tried again.

use super::{Dispatcher, Facts, HandlerBook};
use crate::cluster::known::Known;
use crate::config::{Handler, Source};
use crate::dispatcher::versions::Takeover;
use crate::node::boundary::{Notice, Output};
use crate::node::effect::Effect;
use crate::types::digest::Digest;
use crate::types::event::RunEnd;
use crate::types::name::HandlerName;
use crate::types::status::{HeldStatus, LastUpgrade, MissingAsk, PinStatus};
use crate::types::time::Now;

impl HandlerBook {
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
    ) {
        let Some(book) = self.books.get_mut(handler) else { return };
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
        let Some(back) = book.versions.ended(version, end) else { return };
        let reason = format!("{}: {}", end.word(), end.text());
        let (outcome, time) = ("rolled-back".into(), now.wall.rfc3339());
        book.upgrade = Some(LastUpgrade { outcome, reason: reason.clone(), time });
        self.out.output(Output::RollBack { handler: handler.clone() });
        self.out.notice(Notice::RolledBack { handler: handler.clone(), version: back, failed: version, reason });
        self.out.push(Effect::Announce);
        self.reconcile(known, facts, now, handler);
    }
}
