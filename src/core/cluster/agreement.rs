//! The config and component of a handler that most nodes have.
//!
//! Two nodes that write different things for one application would overwrite each other's DNS record for ever. So only
//! nodes that agree with most others run a handler. All nodes that see the same members reach the same result without
//! messages. The node calls this module, which does not know which members are alive.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use crate::protocol::node_state::{HandlerTag, ShortDigest};
use crate::types::name::NodeName;

/// The config and component that most nodes have.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Agreed {
    config: ShortDigest,
    component: Option<ShortDigest>,
}

/// How a node's handler differs from that of most nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Difference {
    /// Its config is different.
    Config,
    /// Its component is different.
    Component,
    /// Both are different.
    Both,
}

impl Difference {
    /// The difference in words.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Config => "config",
            Self::Component => "component",
            Self::Both => "config and component",
        }
    }
}

/// The config and component that most nodes with this handler have; `None` if no node has it.
///
/// First it finds the config that most nodes have, whether they can run the handler yet or not. Otherwise a restart
/// would change the result for a few seconds. Then it finds the component that most nodes with this config have loaded.
/// It is `None` only if none of them has loaded one, so a node that cannot load its component steps aside for one that
/// has. A component that `has_failed` counts only if there is no other. In a tie, a config that `is_dry` loses,
/// because it would stop the failover. Then the one wins that a node with `is_of_majority` has, and then the one
/// on the node with the smallest name.
pub fn agreed<'a>(
    said: impl Iterator<Item = (&'a NodeName, &'a HandlerTag)> + Clone,
    has_failed: impl Fn(ShortDigest) -> bool,
    is_dry: impl Fn(ShortDigest) -> bool,
    is_of_majority: impl Fn(&NodeName) -> bool,
) -> Option<Agreed> {
    let config = most(said.clone().map(|(node, tag)| (node, tag.config)), |_| false, is_dry, &is_of_majority)?;
    let same = said.filter(|(_, tag)| tag.config == config);
    let component =
        most(same.filter_map(|(node, tag)| Some((node, tag.component?))), has_failed, |_| false, &is_of_majority);
    Some(Agreed { config, component })
}

/// The result of [`agreed`] if there are tags, and none differs from another.
pub(crate) fn unanimous<'a>(mut tags: impl Iterator<Item = &'a HandlerTag> + Clone) -> Option<Agreed> {
    let config = tags.clone().next()?.config;
    let component = tags.clone().find_map(|tag| tag.component);

    let agreed = Agreed { config, component };
    tags.all(|tag| agreed.difference(tag).is_none()).then_some(agreed)
}

fn most<'a>(
    votes: impl Iterator<Item = (&'a NodeName, ShortDigest)>,
    is_last_resort: impl Fn(ShortDigest) -> bool,
    loses_tie: impl Fn(ShortDigest) -> bool,
    wins_tie: impl Fn(&NodeName) -> bool,
) -> Option<ShortDigest> {
    let mut groups: BTreeMap<ShortDigest, (usize, (bool, Reverse<&NodeName>))> = BTreeMap::new();
    for (node, digest) in votes {
        let rank = (wins_tie(node), Reverse(node));
        let (count, best) = groups.entry(digest).or_insert((0, rank));
        *count += 1;
        *best = rank.max(*best);
    }
    let is_contested = groups.len() > 1;
    groups
        .into_iter()
        .max_by_key(|&(digest, (count, best))| {
            is_contested.then(|| (!is_last_resort(digest), count, !loses_tie(digest), best))
        })
        .map(|(digest, _)| digest)
}

impl Agreed {
    /// Whether a node with this tag may run the handler.
    pub fn includes(&self, tag: &HandlerTag) -> bool {
        (tag.config, tag.component) == (self.config, self.component)
    }

    /// How `tag` differs. A component that is not loaded does not count as different.
    pub fn difference(&self, tag: &HandlerTag) -> Option<Difference> {
        let component = tag.component.is_some_and(|own| self.component.is_some_and(|agreed| own != agreed));
        match (tag.config != self.config, component) {
            (false, false) => None,
            (true, false) => Some(Difference::Config),
            (false, true) => Some(Difference::Component),
            (true, true) => Some(Difference::Both),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::name::HandlerName;

    fn tag(config: u8, component: u8) -> HandlerTag {
        HandlerTag {
            name: ShortDigest::of_name(&HandlerName::new("dns").unwrap()),
            config: ShortDigest::new(&[config; 32]),
            component: (component > 0).then(|| ShortDigest::new(&[component; 32])),
        }
    }

    /// Config and component; 0: not loaded.
    type Said = (u8, u8);
    /// A component that a node has rolled back.
    const FAILED: u8 = 99;

    /// The result for nodes `a`, `b`, ... with these tags, which must be the same in both orders.
    fn agree(said: &[Said]) -> Option<HandlerTag> {
        let nodes: Vec<_> = said
            .iter()
            .zip('a'..)
            .map(|((config, component), name)| (NodeName::new(&name.to_string()).unwrap(), tag(*config, *component)))
            .collect();
        let has_failed = |component| Some(component) == tag(0, FAILED).component;
        let forth = agreed(nodes.iter().map(|(node, tag)| (node, tag)), has_failed, |_| false, |_| false);
        assert_eq!(
            forth,
            agreed(nodes.iter().rev().map(|(node, tag)| (node, tag)), has_failed, |_| false, |_| false),
            "{said:?}"
        );
        forth.map(|Agreed { config, component }| HandlerTag { config, component, ..tag(0, 0) })
    }

    #[test]
    fn most_nodes_decide_and_in_a_tie_the_smallest_name() {
        let table: [(&[Said], Said); 12] = [
            (&[(1, 1)], (1, 1)),
            (&[(1, 1), (2, 1), (2, 1)], (2, 1)),
            (&[(9, 1), (2, 1)], (9, 1)),
            (&[(2, 1), (9, 1)], (2, 1)),
            (&[(3, 1), (2, 1), (2, 1), (3, 1)], (3, 1)),
            (&[(1, 1), (1, 2), (1, 2)], (1, 2)),
            (&[(1, 7), (1, 2)], (1, 7)),
            (&[(1, 0), (1, 2)], (1, 2)),
            (&[(1, 0), (1, 0)], (1, 0)),
            // A node that has not loaded its component still counts for the config.
            (&[(1, 0), (2, 1)], (1, 0)),
            (&[(1, 0), (1, 0), (1, 3), (2, 4), (2, 4)], (1, 3)),
            (&[(1, 1), (1, 2), (2, 3), (2, 3), (2, 1)], (2, 3)),
        ];
        for (said, (config, component)) in table {
            assert_eq!(agree(said), Some(tag(config, component)), "{said:?}");
        }
        assert_eq!(agree(&[]), None);
    }

    #[test]
    fn a_failed_component_counts_only_if_there_is_no_other() {
        assert_eq!(agree(&[(1, FAILED), (1, FAILED), (1, 2)]), Some(tag(1, 2)));
        assert_eq!(agree(&[(1, FAILED), (1, FAILED), (1, 0), (2, 2)]), Some(tag(1, FAILED)));
    }

    #[test]
    fn a_difference_is_named() {
        let agreed = Agreed { config: tag(1, 1).config, component: tag(1, 1).component };
        let table = [
            ((1, 1), true, None),
            ((2, 1), false, Some(Difference::Config)),
            ((1, 2), false, Some(Difference::Component)),
            ((2, 2), false, Some(Difference::Both)),
            ((1, 0), false, None),
            ((2, 0), false, Some(Difference::Config)),
        ];
        for ((config, component), includes, difference) in table {
            let tag = tag(config, component);
            assert_eq!((agreed.includes(&tag), agreed.difference(&tag)), (includes, difference), "{tag:?}");
        }
        let unloaded = Agreed { component: None, ..agreed };
        assert!(unloaded.includes(&tag(1, 0)) && !unloaded.includes(&tag(1, 1)));
    }
}
