//! Records the roles of this node's handlers.
//!
//! Also learns about the handlers that only other nodes have. A node state has only digests of their names, so this node
//! asks for the rest.

mod sections;

use super::Local;
use crate::boundary::Output;
use crate::boundary::effect::Effect;
use crate::cluster::known::Known;
use crate::cluster::known::handlers::Component;
use crate::protocol::message::Message;
use crate::protocol::node_state::{HandlerTag, ShortDigest};
use crate::protocol::reports::{HandlerInfo, MAX_HANDLER_INFOS};
use crate::protocol::route::Route;
use crate::types::name::HandlerName;
use crate::types::role::StoredRole;

#[derive(Debug, Default)]
pub(super) struct State {
    /// Whether there may be a handler to ask about.
    is_stale: bool,
    /// Selects the node to ask, so that the question also reaches one that can answer.
    questions: usize,
    /// The configs and components of those handlers at the last update. A role can change with them.
    seen: Vec<HandlerTag>,
    /// The handlers that have changed since they were described.
    changed: Vec<ShortDigest>,
}

impl Local {
    /// Records the component that one of this node's handlers runs from now on.
    pub(crate) fn set_component(&mut self, known: &mut Known, handler: &HandlerName, component: Component) {
        known.handlers.notifiers.remove(handler);
        known.handlers.notifiers.extend(component.is_notifier.then(|| handler.clone()));
        known.handlers.components.insert(handler.clone(), component);
    }

    /// Asks again for the role of another node's handler.
    pub(crate) fn ask_for_role(&mut self, known: &mut Known, tag: ShortDigest) {
        self.remote_handlers.is_stale |= known.handlers.remote.remove(&tag).is_some();
    }

    pub(crate) fn update_role(
        &mut self,
        known: &mut Known,
        handler: &HandlerName,
        change: impl FnOnce(&mut StoredRole),
    ) {
        let role = known.stored_roles.entry(handler.clone()).or_default();
        let before = role.clone();
        change(role);
        if *role != before {
            self.out.output(Output::PersistRole(handler.clone(), Some(Box::new(role.clone()))));
        }
    }

    pub(crate) fn forget_removed_handlers(&mut self, known: &mut Known) {
        let handlers = &known.settings.handlers;
        let is_present = |name: &HandlerName| handlers.iter().any(|handler| handler.name == *name);
        known.handlers.notifiers.retain(is_present);
        known.handlers.components.retain(|name, _| is_present(name));
        for (name, _) in known.stored_roles.extract_if(.., |name, _| !is_present(name)) {
            self.out.output(Output::PersistRole(name, None));
        }
    }

    /// Makes the next update look at the members again: they have changed, or a question may have been lost.
    pub(crate) const fn recheck_remote_handlers(&mut self) {
        self.remote_handlers.is_stale = true;
    }

    /// Forgets handlers that no node has any more, and asks about new ones.
    pub(crate) fn update_remote_handlers(&mut self, known: &mut Known) {
        let state = &mut self.remote_handlers;
        if !std::mem::take(&mut state.is_stale) {
            return;
        }
        let remote = known.remote_handlers();
        let tags =
            remote.iter().flat_map(|(tag, nodes)| nodes.iter().map(|it| known.view.members()[*it].handler(*tag)));
        let mut tags: Vec<_> = tags.flatten().copied().collect();
        tags.dedup();
        let before = std::mem::replace(&mut state.seen, tags);
        let has_changed = |name: &&ShortDigest| {
            let [old, new] = [&before, &state.seen].map(|tags| tags.iter().filter(|it| it.name == **name));
            state.changed.contains(name) || old.ne(new)
        };
        state.changed = remote.keys().filter(has_changed).copied().collect();
        let is_unknown = |tag| !known.handlers.remote.contains_key(tag) || state.changed.contains(tag);
        let mut unknown = remote.iter().filter(|(tag, _)| is_unknown(*tag)).peekable();
        if let Some((_, nodes)) = unknown.peek() {
            state.questions += 1;
            let node = nodes[state.questions % nodes.len()].clone();
            let tags = unknown.filter(|(_, nodes)| nodes.contains(&&node)).map(|(tag, _)| *tag);
            let question = Message::DescribeHandlers(tags.take(MAX_HANDLER_INFOS).collect());
            self.out.push(Effect::Tell(node, question));
        }
        let present: Vec<_> = remote.into_keys().collect();
        known.handlers.remote.retain(|tag, _| present.contains(tag));
        self.ask_for_sections(known);
    }

    pub(crate) fn describe_handlers(&mut self, known: &Known, to: Route, tags: &[ShortDigest]) {
        let asked =
            known.settings.handlers.iter().filter(|handler| tags.contains(&ShortDigest::of_name(&handler.name)));
        let infos = asked.take(MAX_HANDLER_INFOS).map(|handler| HandlerInfo {
            name: handler.name.clone(),
            is_notifier: known.mode(handler).is_notifier,
            publishes: Some(known.mode(handler).publishes),
            section: (tags.len() == 1).then(|| sections::describe(handler)),
        });
        self.out.send(to, Message::Handlers(infos.collect()));
    }

    /// Stores the descriptions of handlers that an active member has.
    pub(crate) fn on_handlers(&mut self, known: &mut Known, mut infos: Vec<HandlerInfo>) {
        infos.iter_mut().for_each(|info| sections::store(known, info));
        let present: Vec<_> = known.remote_handlers().into_keys().collect();
        let tagged = infos.into_iter().map(|info| (ShortDigest::of_name(&info.name), info));
        for (tag, info) in tagged.filter(|(tag, _)| present.contains(tag)) {
            self.remote_handlers.changed.retain(|it| *it != tag);
            // There may be more than one answer can hold.
            self.remote_handlers.is_stale |= known.handlers.remote.insert(tag, info).is_none();
        }
    }
}
