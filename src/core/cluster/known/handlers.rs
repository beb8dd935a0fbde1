//! What this node knows about handlers beyond its own config: their roles, and the handlers of other nodes.
//!
//! A *publisher* sends visitors to servers. Only a publisher delays a drain, sets a TTL, passes a server over, or fails as an
//! update. Its section gives it that role, or the approved description of its component: see [`Handler::is_publisher_if`].
//!
//! A state directory may also say that a handler has *earned* the role, by reporting records or unusable members. Such a
//! handler keeps the role on that node, so that an upgrade does not end its failover. No report earns it any more.

use std::collections::{BTreeMap, BTreeSet};

use super::Known;
use crate::cluster::mode::Mode;
use crate::config::Handler;
use crate::protocol::node_state::{HandlerTag, ShortDigest};
use crate::protocol::receipt::Scope;
use crate::protocol::reports::{HandlerInfo, SectionKeys};
use crate::types::delivery::ScopeKey;
use crate::types::name::{AppName, HandlerName, NodeName};
use crate::types::status::AbsentHandler;

/// What the approved description of a running component says about its role.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Component {
    pub(crate) is_notifier: bool,
    pub(crate) publishes: bool,
}

#[derive(Debug, Default)]
pub(crate) struct Handlers {
    /// This node's handlers whose component asks for incidents instead of events.
    pub(crate) notifiers: BTreeSet<HandlerName>,
    /// The running component of each of this node's handlers.
    pub(crate) components: BTreeMap<HandlerName, Component>,
    /// The handlers that only other nodes have, as far as these have described them.
    pub(crate) remote: BTreeMap<ShortDigest, HandlerInfo>,
    /// Other nodes' sections that differ from this node's, by the digests of the handler's name and config.
    pub(crate) sections: BTreeMap<(ShortDigest, ShortDigest), SectionKeys>,
}

impl Known {
    /// Whether each handler has a component. Until then, any of them may turn out to be a notifier.
    pub(crate) fn has_loaded_handlers(&self) -> bool {
        self.settings.handlers.iter().all(|handler| self.handlers.components.contains_key(&handler.name))
    }

    /// How `handler` is scheduled.
    pub(crate) fn mode(&self, handler: &Handler) -> Mode {
        let component = self.handlers.components.get(&handler.name);
        let has_role = match component {
            Some(component) => handler.is_publisher_if(component.publishes || self.has_earned_role(handler)),
            None => handler.will_be_publisher_if(handler.derived.is_failover || self.has_earned_role(handler)),
        };
        Mode::new(handler, component.is_some_and(|it| it.is_notifier), has_role)
    }

    /// Whether `handler` publishes `app`.
    pub(crate) fn publishes(&self, handler: &Handler, app: &AppName) -> bool {
        // While `dry_run` is being set or removed, the nodes without it may write.
        let is_live_elsewhere = || {
            let tag = ShortDigest::of_name(&handler.name);
            let live = HandlerTag::new(&Handler { dry_run: false, ..handler.clone() }, None).config;
            self.view.members().values().filter_map(|member| member.handler(tag)).any(|it| it.config == live)
        };
        handler.sees(app) && self.mode(handler).has_role && (!handler.dry_run || is_live_elsewhere())
    }

    /// The same for the handler of `scope`, here or on other nodes. One that a member has and nobody has described may
    /// publish.
    pub(crate) fn is_published_by(&self, (tag, app): &Scope) -> bool {
        match self.settings.handlers.iter().find(|it| ShortDigest::of_name(&it.name) == *tag) {
            Some(handler) => self.publishes(handler, app),
            None => match self.handlers.remote.get(tag) {
                Some(info) => info.publishes.unwrap_or(!info.is_notifier),
                None => !self.is_handler_removed(*tag),
            },
        }
    }

    /// Whether no member has the handler with this name, not even a dead one.
    pub(crate) fn is_handler_removed(&self, name: ShortDigest) -> bool {
        if self.settings.handlers.iter().any(|handler| ShortDigest::of_name(&handler.name) == name) {
            return false;
        }

        for (_, member) in self.view.current() {
            let Some(tags) = &member.handlers else { return false };
            if tags.iter().any(|tag| tag.name == name) {
                return false;
            }
        }
        true
    }

    fn has_earned_role(&self, handler: &Handler) -> bool {
        self.stored_roles.get(&handler.name).is_some_and(|it| it.has_reported)
    }

    /// Whether `handler` is loaded, and neither its section nor its component says whether it publishes.
    fn has_undeclared_role(&self, handler: &Handler) -> bool {
        let component = self.handlers.components.get(&handler.name);
        handler.publishes_by_section().is_none() && component.is_some_and(|it| !it.publishes && !it.is_notifier)
    }

    /// Whether `handler` is a publisher only because it has earned that role.
    pub(crate) fn relies_on_earned_role(&self, handler: &Handler) -> bool {
        self.has_earned_role(handler) && self.has_undeclared_role(handler) && self.mode(handler).has_role
    }

    /// How the handler of a scope is scheduled, if the config has it.
    pub(crate) fn scope_mode(&self, key: &ScopeKey) -> Option<Mode> {
        self.handler(key).map(|handler| self.mode(handler))
    }

    /// The handlers that only other nodes have, each with the running nodes that have it.
    pub(crate) fn remote_handlers(&self) -> BTreeMap<ShortDigest, Vec<&NodeName>> {
        let own: Vec<_> = self.settings.handlers.iter().map(|handler| ShortDigest::of_name(&handler.name)).collect();

        let mut remote: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for (name, member) in self.running_others() {
            for tag in member.handlers.iter().flatten().filter(|tag| !own.contains(&tag.name)) {
                remote.entry(tag.name).or_default().push(name);
            }
        }
        remote
    }

    pub(crate) fn absent_handlers(&self) -> Vec<AbsentHandler> {
        let remote = self.remote_handlers().into_iter().map(|(tag, nodes)| (self.handlers.remote.get(&tag), nodes));
        remote
            .map(|(info, nodes)| AbsentHandler {
                name: info.map(|info| info.name.to_string()),
                nodes: nodes.into_iter().map(ToString::to_string).collect(),
            })
            .collect()
    }
}
