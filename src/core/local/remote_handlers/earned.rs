//! Passes the role that a handler has earned under an earlier release on to the members that run the same handler, such as
//! a new server. `cluster::known::handlers` has the rule. A cluster without such a handler sends nothing.

use std::collections::BTreeSet;

use rand::seq::IteratorRandom;

use crate::boundary::effect::Effect;
use crate::cluster::known::Known;
use crate::local::Local;
use crate::protocol::message::Message;
use crate::protocol::node_state::ShortDigest;
use crate::protocol::reports::HandlerInfo;
use crate::types::name::NodeName;

impl Local {
    /// Tells each member that has begun to run such a handler, and one more in case a message was lost.
    pub(super) fn pass_earned_roles_on(&mut self, known: &Known) {
        let mut heirs = BTreeSet::new();
        for handler in known.settings.handlers.iter().filter(|it| known.relies_on_earned_role(it)) {
            let members = known.membership.active().filter(|member| known.runs_alike(handler, &member.name));
            heirs.extend(members.map(|member| (member.name.clone(), handler.name.clone())));
        }
        let told = &self.remote_handlers.told;
        let repeated = heirs.intersection(told).choose(&mut self.rng);
        for (member, name) in heirs.difference(told).chain(repeated).cloned() {
            let info = HandlerInfo { name, is_notifier: false, publishes: Some(true), section: None };
            self.out.push(Effect::Tell(member, Message::Handlers(vec![info])));
        }
        self.remote_handlers.told = heirs;
    }

    /// Takes the role over from `sender`, if `info` is about one of this node's handlers that may inherit it.
    pub(super) fn inherit_role(&mut self, known: &mut Known, sender: &NodeName, info: &HandlerInfo) {
        let own = known.settings.handlers.iter().find(|handler| handler.name == info.name);
        if info.publishes == Some(true) && own.is_some_and(|handler| known.may_inherit_role(handler, sender)) {
            self.record_publisher(known, ShortDigest::of_name(&info.name));
        }
    }
}
