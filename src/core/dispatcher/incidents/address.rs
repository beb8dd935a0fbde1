//! The notice that the other one of two servers no longer answers at a published address.
//!
//! Only the node that sees this knows of it, and the runner may be the one that is cut off. So that node sends the notice and its
//! all-clear itself, and persists the incident in a list of its own.
//!
//! A leader whose address has changed is still heard, but gets no answers, so it gives this node no right to send. The notice
//! therefore passes the fence, with the same handlers as that of a lost majority.

use super::{Incidents, wording};
use crate::boundary::effect::{AddressNews, AddressState};
use crate::cluster::known::ports::{acceptance_advice, ignores_closed_ports};
use crate::config::Handler;
use crate::dispatcher::facts::Context;
use crate::protocol::node_state::ShortDigest;
use crate::types::event::{Event, EventKind, Origin};
use crate::types::name::HandlerName;
use crate::types::time::Wall;

/// The notice's attribute `cause`.
pub(super) const CAUSE: &str = "address";

/// The key of the list that exists while the incident is open.
pub(super) fn list_key(handler: &Handler) -> ShortDigest {
    ShortDigest::of_scope(&handler.name, "lost address")
}

/// Without a leader, a handler must not get the chance to change DNS or this machine.
fn may_pass_fence(cx: Context<'_>, handler: &Handler) -> bool {
    let mode = cx.known.mode(handler);
    mode.is_notifier && !mode.has_single_scope() && !handler.is_publisher()
}

impl Incidents {
    pub(crate) fn set_addresses(&mut self, now: Wall, news: AddressNews) {
        if self.addresses.as_ref().is_none_or(|(_, before)| *before != news) {
            self.addresses = Some((now, news));
            self.is_changed = true;
        }
    }

    /// Whether this node sends the next notice of `handler`, whichever node is the runner.
    pub(in crate::dispatcher) fn has_own_notice(&self, cx: Context<'_>, handler: &HandlerName) -> bool {
        let config = cx.known.settings.handlers.iter().find(|it| it.name == *handler && cx.known.mode(it).is_notifier);
        self.has_majority_notice(handler) || config.is_some_and(|it| self.address_notice(cx, it).is_some())
    }

    /// Whether the next run of `handler` need not wait for a leader.
    pub(in crate::dispatcher) fn has_unfenced_notice(&self, cx: Context<'_>, handler: &Handler) -> bool {
        self.has_majority_notice(&handler.name)
            || self.addresses.as_ref().is_some_and(|(_, news)| !news.is_empty())
                && may_pass_fence(cx, handler)
                && self.address_notice(cx, handler).is_some()
    }

    /// The notice about addresses that this node must send with `handler`.
    pub(super) fn address_notice(&self, cx: Context<'_>, handler: &Handler) -> Option<Event> {
        let (since, news) = self.addresses.as_ref().filter(|_| cx.known.is_ready())?;
        let own = &cx.known.settings.name;
        let is_open = self.notified.contains_key(&list_key(handler));
        let origin = if may_pass_fence(cx, handler) { Origin::LeaderlessNotice } else { Origin::Notice };
        if !cx.facts.has_quorum && (is_open || origin.needs_leader()) {
            return None;
        }

        let worst = news.iter().filter(|(app, _)| handler.sees(app)).map(|(_, state)| state).max();
        let (state, text) = match (worst, is_open) {
            (_, false) if ignores_closed_ports(handler) => return None,
            (_, true) if ignores_closed_ports(handler) => {
                ("resolved", "Update: the other server's port now counts as closed on purpose.".to_owned())
            }
            (Some(AddressState::Lost { text, remedy }), false) => {
                ("open", format!("{text}. {remedy} {}", acceptance_advice(handler)))
            }
            (Some(AddressState::Answering), true) => {
                ("resolved", format!("All clear: {own} reaches the other server's site again."))
            }
            (Some(AddressState::Unwatched) | None, true) => {
                ("resolved", format!("Update: {own} now watches only the addresses that it can connect to."))
            }
            _ => return None,
        };

        let incident = format!("{CAUSE}/{own}");
        let id = format!("incident/{incident}/{state}/{}-{}", cx.known.settings.boot, since.0);
        let attributes = vec![
            ("cause".into(), CAUSE.into()),
            ("incident".into(), incident),
            ("incident-state".into(), state.into()),
            wording::message(&text),
        ];
        let event = Event::new(id, EventKind::Reconcile, None, None, cx.now.wall);
        Some(Event { attributes, origin, ..event })
    }
}
