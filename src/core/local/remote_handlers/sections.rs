//! Finds the keys in which two nodes' sections of a handler differ. A node state has one digest for a whole section, so
//! this node asks for the keys of each digest that is not its own. Nodes that agree send nothing.

use std::collections::{BTreeMap, BTreeSet};

use crate::boundary::effect::Effect;
use crate::cluster::known::Known;
use crate::config::Handler;
use crate::local::Local;
use crate::protocol::message::Message;
use crate::protocol::node_state::{HandlerTag, ShortDigest};
use crate::protocol::reports::{HandlerInfo, SectionKeys};
use crate::protocol::wire;
use crate::types::name::NodeName;

/// The room for the keys in a datagram, in bytes.
const MAX_KEYS_SIZE: usize = 900;
/// How many sections are asked for and stored.
const MAX_SECTIONS: usize = 16;

/// The digest and the keys of this node's section.
pub(super) fn describe(handler: &Handler) -> (ShortDigest, SectionKeys) {
    let keys = handler.compared_keys().map(|(key, value)| (key, ShortDigest::of_scope(&handler.name, &value)));
    let keys = Some(keys.collect::<SectionKeys>()).filter(|keys| wire::size(keys) <= MAX_KEYS_SIZE);
    (HandlerTag::new(handler, None).config, keys.unwrap_or_default())
}

/// Takes the section out of an answer, and stores it if it differs from this node's.
pub(super) fn store(known: &mut Known, info: &mut HandlerInfo) {
    let Some((config, keys)) = info.section.take() else { return };
    let section = (ShortDigest::of_name(&info.name), config);
    if differing(known).contains_key(&section) {
        known.handlers.sections.insert(section, keys);
    }
}

/// The sections that differ from this node's, each with the nodes that can describe it.
fn differing(known: &Known) -> BTreeMap<(ShortDigest, ShortDigest), Vec<NodeName>> {
    let mut sections: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for own in known.node_states.get(&known.settings.name).into_iter().flat_map(|state| &state.handlers) {
        for (name, member) in known.view.members() {
            if let Some(tag) = member.handler(own.name).filter(|tag| tag.config != own.config)
                && *name != known.settings.name
            {
                sections.entry((tag.name, tag.config)).or_default().push(name.clone());
            }
        }
    }
    sections.into_iter().take(MAX_SECTIONS).collect()
}

impl Local {
    /// Forgets the sections that no node has any more, and asks for new ones.
    pub(super) fn ask_for_sections(&mut self, known: &mut Known) {
        let (differing, stored) = (differing(known), &mut known.handlers.sections);
        stored.retain(|section, _| differing.contains_key(section));
        for ((handler, _), nodes) in differing.iter().filter(|(section, _)| !stored.contains_key(section)) {
            self.remote_handlers.questions += 1;
            let node = nodes[self.remote_handlers.questions % nodes.len()].clone();
            self.out.push(Effect::Tell(node, Message::DescribeHandlers(vec![*handler])));
        }
    }

    /// The keys in which the sections of `handler` on two nodes differ. `None` unless both are known.
    pub(crate) fn differing_keys(known: &Known, handler: &Handler, nodes: [&NodeName; 2]) -> Option<Vec<String>> {
        let (name, (own_config, own_keys)) = (ShortDigest::of_name(&handler.name), describe(handler));
        let [first, second] = nodes.map(|node| {
            let config = known.view.members().get(node)?.handler(name)?.config;
            let keys = if config == own_config { &own_keys } else { known.handlers.sections.get(&(name, config))? };
            (!keys.is_empty()).then(|| keys.iter().collect::<BTreeSet<_>>())
        });
        let mut keys: Vec<_> = first?.symmetric_difference(&second?).map(|(key, _)| key.clone()).collect();
        keys.dedup();
        Some(keys)
    }
}
