//! Scopes, and how they follow from the config.
//!
//! A scope is the queue of one handler for one application. An event about a member belongs to each application that the
//! member has, so everything that writes one DNS record waits in one queue. An event that belongs to no application waits in
//! the handler's own queue. A handler with files, actions or values has only that queue.

use std::collections::BTreeMap;

use crate::cluster::known::Known;
use crate::config::Handler;
use crate::dispatcher::facts::Context;
use crate::dispatcher::ledger::Backoff;
use crate::protocol::node_state::ShortDigest;
use crate::protocol::receipt::Scope;
use crate::types::delivery::ScopeKey;
use crate::types::name::{AppName, HandlerName};

pub(super) fn key(handler: &Handler, app: Option<&AppName>) -> ScopeKey {
    ScopeKey { handler: handler.name.clone(), app: app.cloned() }
}

/// Whether the config has a handler for deliveries of this scope.
pub(super) fn has_place(known: &Known, key: &ScopeKey) -> bool {
    known.handler(key).is_some_and(|handler| {
        key.app.as_ref().is_none_or(|app| handler.sees(app) && !known.mode(handler).has_single_scope())
    })
}

/// Whether `key` is the scope of a publisher, for an application that the cluster has never published.
pub(super) fn is_unwritten(cx: Context<'_>, key: &ScopeKey) -> bool {
    let Context { known, facts, .. } = cx;
    let Some(app) = &key.app else { return false };
    facts.governor.wanted(app).is_none()
        && known.scope_mode(key).is_some_and(|mode| mode.publishes && mode.has_receipts())
        && known.newest_receipt(known.seen, app).is_none()
}

/// Whether this node must find out who is in the record of such a scope: one server is off, and another could replace it.
pub(super) fn needs_first_read(cx: Context<'_>, key: &ScopeKey) -> bool {
    let Context { known, facts, .. } = cx;
    let Some(app) = &key.app else { return false };
    facts.leader == Some(&known.settings.name)
        && is_unwritten(cx, key)
        && known.view.claims(app).values().any(|claim| !claim.is_running)
        && known.view.claims(app).values().any(|claim| claim.standing.fails_check())
}

/// This node's handler of `scope`, if it has it.
pub(super) fn handler_of<'a>(known: &'a Known, (tag, _): &Scope) -> Option<&'a Handler> {
    known.settings.handlers.iter().find(|handler| ShortDigest::of_name(&handler.name) == *tag)
}

/// What the failed runs of `handler` are counted against.
pub(super) fn backoff_of(known: &Known, handler: &HandlerName) -> Backoff {
    let mode = known.scope_mode(&ScopeKey { handler: handler.clone(), app: None });
    if mode.is_some_and(|mode| mode.changes_machine) { Backoff::OfScope } else { Backoff::OfDelivery }
}

/// Gives `books` exactly one entry for each handler of the config.
pub(super) fn follow_config<T: Default>(known: &Known, books: &mut BTreeMap<HandlerName, T>) {
    let handlers = &known.settings.handlers;
    books.retain(|name, _| handlers.iter().any(|handler| handler.name == *name));
    for handler in handlers {
        books.entry(handler.name.clone()).or_default();
    }
}
