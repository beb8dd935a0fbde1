//! What the node states say about the nodes that could run a handler: whether they are ready, agree with the majority on its
//! version and config, or report failures. All nodes that see the same states get the same answers.

use std::collections::{BTreeMap, BTreeSet};

use crate::cluster::agreement::{Agreed, Difference, agreed, unanimous};
use crate::cluster::known::Known;
use crate::cluster::view::Member;
use crate::config::Handler;
use crate::protocol::node_state::{HandlerTag, ShortDigest};
use crate::types::delivery::ScopeKey;
use crate::types::name::{HandlerName, NodeName};
use crate::types::status::FailingStatus;

/// If this many nodes fail in one scope, or all there are, the fault is not theirs. Fewer may have a reason each: some
/// cannot reach the provider, and others failed because the provider was away for a moment.
pub const MAX_FAILING_NODES: usize = 8;

/// A live node's claim about a handler that it has.
#[derive(Clone, Copy)]
pub(super) struct Candidate<'a> {
    pub(super) node: &'a NodeName,
    pub(super) tag: &'a HandlerTag,
    pub(super) ready: bool,
    pub(super) failing: &'a [ShortDigest],
}

fn agreed_among<'a>(
    known: &Known,
    handler: Option<&HandlerName>,
    claims: impl Iterator<Item = Candidate<'a>> + Clone,
) -> Option<Agreed> {
    let has_failed = |component| first_rejecter(claims.clone(), component).is_some();
    let is_dry = |config| {
        let own = known.settings.handlers.iter().find(|it| Some(&it.name) == handler);
        own.is_some_and(|own| HandlerTag::new(&Handler { dry_run: true, ..own.clone() }, None).config == config)
    };
    let of_majority = handler.map(|handler| nodes_of_majority(handler, claims.clone())).unwrap_or_default();
    agreed(claims.clone().map(|claim| (claim.node, claim.tag)), has_failed, is_dry, |node| of_majority.contains(node))
}

/// The nodes that [say](standing) that most members have their version of `handler`.
///
/// None counts unless all nodes say how they stand. A node that does not know this rule would choose another version than
/// the others, and two versions of a publisher would overwrite each other's record.
fn nodes_of_majority<'a>(
    handler: &HandlerName,
    claims: impl Iterator<Item = Candidate<'a>> + Clone,
) -> BTreeSet<&'a NodeName> {
    let says = |claim: &Candidate<'_>, is_of_majority| {
        !claim.failing.is_empty() && claim.failing.contains(&ShortDigest::of_standing(handler, is_of_majority))
    };
    if !claims.clone().all(|claim| says(&claim, true) || says(&claim, false)) {
        return BTreeSet::new();
    }
    claims.filter(|claim| says(claim, true)).map(|claim| claim.node).collect()
}

/// What this node says while the running nodes differ in `handler`: whether most members have its version.
///
/// Two of three servers have the new version, and one of them dies. Its vote then breaks the tie, so that the old version does
/// not handle that death. Each node announces its own count, because a node that has restarted does not know the absent ones.
pub(super) fn standing(known: &Known, handler: &HandlerName) -> Option<ShortDigest> {
    if only_version(known, handler).is_some() {
        return None;
    }

    let own = unanimous([claim_of(known, handler, &known.settings.name)?.tag].into_iter())?;
    let name = ShortDigest::of_name(handler);
    let members =
        known.view.members().iter().filter(|(node, it)| it.presence.is_member() && **node != known.settings.name);
    let tags = members.filter_map(|(_, member)| member.handlers.as_ref()?.iter().find(|tag| tag.name == name));
    let (same, other): (Vec<&HandlerTag>, Vec<_>) = tags.partition(|tag| own.difference(tag).is_none());
    Some(ShortDigest::of_standing(handler, same.len() + 1 > other.len()))
}

fn first_rejecter<'a>(claims: impl Iterator<Item = Candidate<'a>>, component: ShortDigest) -> Option<&'a NodeName> {
    let mut claims = claims.filter(|claim| !claim.failing.is_empty()).peekable();
    let version = ShortDigest::of_version(claims.peek()?.tag.name, component);
    claims.find(|claim| claim.failing.contains(&version)).map(|claim| claim.node)
}

fn candidate<'a>(known: &'a Known, name: ShortDigest, node: &'a NodeName, member: &'a Member) -> Option<Candidate<'a>> {
    // This node knows its own state sooner than its view does. It goes by what it has told the others, so
    // that all choose the same runner.
    let (tag, ready, failing) = if *node == known.settings.name {
        let node_state = known.node_states.get(node)?;
        (node_state.handler(name)?, node_state.ready, &node_state.failing)
    } else {
        (member.handler(name)?, member.ready, &member.failing)
    };
    Some(Candidate { node, tag, ready, failing })
}

pub(super) fn claims<'a>(known: &'a Known, handler: &HandlerName) -> impl Iterator<Item = Candidate<'a>> + Clone {
    let name = ShortDigest::of_name(handler);
    known.view.members().iter().filter_map(move |(node, member)| candidate(known, name, node, member))
}

/// The claim of `node` among the [`claims`].
pub(super) fn claim_of<'a>(known: &'a Known, handler: &HandlerName, node: &NodeName) -> Option<Candidate<'a>> {
    let (node, member) = known.view.members().get_key_value(node)?;
    candidate(known, ShortDigest::of_name(handler), node, member)
}

/// The version of `handler`, if no node has another one. This needs no pass over the members.
fn only_version(known: &Known, handler: &HandlerName) -> Option<Agreed> {
    let own = claim_of(known, handler, &known.settings.name).map(|it| it.tag);
    let only = unanimous(known.view.tags_of_others(ShortDigest::of_name(handler)).chain(own));
    debug_assert!(
        only.is_none() || only == agreed_among(known, Some(handler), claims(known, handler)),
        "a count of all members has the same result"
    );
    only
}

pub(super) fn agreed_version(known: &Known, handler: &HandlerName) -> Option<Agreed> {
    only_version(known, handler).or_else(|| agreed_among(known, Some(handler), claims(known, handler)))
}

/// The nodes that could run `handler`, sorted by name.
pub(super) fn possible_runners<'a>(known: &'a Known, handler: &HandlerName) -> Vec<&'a NodeName> {
    let Some(agreed) = agreed_version(known, handler) else { return Vec::new() };
    claims(known, handler).filter(|it| it.ready && agreed.includes(it.tag)).map(|it| it.node).collect()
}

/// Whether one of the `running` members could run the handler with the digest `name`, if all others were gone.
/// `None` if the last verification has failed on each one that could.
pub(crate) fn can_run(known: &Known, name: ShortDigest, running: &BTreeSet<&NodeName>) -> Option<bool> {
    let own = known.settings.handlers.iter().map(|it| &it.name).find(|it| ShortDigest::of_name(it) == name);
    let handler = own.or_else(|| Some(&known.handlers.remote.get(&name)?.name));
    let claims = running.iter().filter_map(|node| {
        let state = known.node_states.get(node)?;
        Some(Candidate { node, tag: state.handler(name)?, ready: state.ready, failing: &state.failing })
    });
    let refusal = handler.map(ShortDigest::of_refusal);
    // A member that is starting or stopped has not loaded its component.
    let works = |it: &Candidate<'_>| {
        (it.tag.component.is_some() || !it.ready) && refusal.is_none_or(|refusal| !it.failing.contains(&refusal))
    };
    let agreed = agreed_among(known, handler, claims.clone());
    let mut able = claims.filter(|it| agreed.is_some_and(|agreed| agreed.includes(it.tag)) && works(it)).peekable();
    if able.peek().is_none() {
        return Some(false);
    }
    let doubt = handler.map(ShortDigest::of_doubt);
    able.any(|it| doubt.is_none_or(|doubt| !it.failing.contains(&doubt))).then_some(true)
}

/// The first live node that has rolled back this component of `handler` because it failed.
pub(super) fn rejecter<'a>(known: &'a Known, handler: &HandlerName, component: ShortDigest) -> Option<&'a NodeName> {
    first_rejecter(claims(known, handler), component)
}

/// Whether this component of `handler` has passed its probation on another node with the same section.
pub(super) fn is_proven_elsewhere(known: &Known, handler: &HandlerName, component: ShortDigest) -> bool {
    let Some(own) = claim_of(known, handler, &known.settings.name) else { return false };
    let proof = ShortDigest::of_proof(handler);

    let mut witnesses = claims(known, handler).filter(|it| it.node != own.node && it.failing.contains(&proof));
    witnesses.any(|it| it.tag.config == own.tag.config && it.tag.component == Some(component))
}

/// Whether `node` has a component of `handler` that another node has rolled back.
pub(super) fn has_rejected_component(known: &Known, handler: &HandlerName, node: &NodeName) -> bool {
    let component = claims(known, handler).find(|claim| claim.node == node).and_then(|it| it.tag.component);
    component.is_some_and(|component| rejecter(known, handler, component).is_some())
}

/// Whether the runs of all nodes fail in `key`, or of so large a part that the fault is not theirs.
pub(super) fn has_failed_everywhere(known: &Known, key: &ScopeKey) -> bool {
    let Some(agreed) = agreed_version(known, &key.handler) else { return false };
    let may_run = claims(known, &key.handler).filter(|claim| claim.ready && agreed.includes(claim.tag));
    let (failing, able): (Vec<_>, Vec<_>) = may_run.partition(|claim| include(claim.failing, key));
    able.is_empty() || failing.len() >= MAX_FAILING_NODES
}

pub(super) fn find_mismatches(known: &Known, handler: &HandlerName) -> BTreeMap<NodeName, Difference> {
    if only_version(known, handler).is_some() {
        return BTreeMap::new();
    }

    let Some(agreed) = agreed_version(known, handler) else { return BTreeMap::new() };
    claims(known, handler).filter_map(|claim| Some((claim.node.clone(), agreed.difference(claim.tag)?))).collect()
}

/// The members that report failed runs of `handler`, each with the scope.
pub(super) fn failing_status(known: &Known, handler: &Handler) -> Vec<FailingStatus> {
    let name = ShortDigest::of_name(&handler.name);
    let apps = known.view.apps().filter(|app| handler.sees(app)).map(|app| app.as_str());
    let scopes: Vec<_> = apps.chain([handler.name.as_str()]).collect();
    let members = known.view.members().iter().filter(|(_, member)| member.handler(name).is_some());
    let failing = members.flat_map(|(node, member)| member.failing.iter().map(move |tag| (node, *tag)));
    let status = failing.filter_map(|(node, tag)| {
        let scope = scopes.iter().find(|scope| tag == ShortDigest::of_scope(&handler.name, scope));
        let scope = scope.map(ToString::to_string);
        (scope.is_some() || tag == name).then(|| FailingStatus { node: node.to_string(), scope })
    });
    status.collect()
}

/// Whether one of `tags` stands for `key`, or for every scope of its handler.
pub(super) fn include(tags: &[ShortDigest], key: &ScopeKey) -> bool {
    // There are usually no tags, and then nothing is computed.
    let is_it = |tag: &ShortDigest| {
        *tag == ShortDigest::of_scope(&key.handler, key.scope()) || *tag == ShortDigest::of_name(&key.handler)
    };
    tags.iter().any(is_it)
}

/// The members that say that they cannot reach the provider of `handler`.
pub(super) fn refused<'a>(known: &'a Known, handler: &HandlerName) -> impl Iterator<Item = &'a NodeName> {
    let failing = known.view.current().filter(|(_, member)| !member.failing.is_empty());
    failing.filter(|(_, member)| member.failing.contains(&ShortDigest::of_refusal(handler))).map(|(name, _)| name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn standing_counts_only_if_every_node_says_one() {
        let handler = HandlerName::new("dns").unwrap();
        let nodes = ["a", "b"].map(|name| NodeName::new(name).unwrap());
        let tag = HandlerTag { name: ShortDigest::of_name(&handler), config: ShortDigest::default(), component: None };
        let [minority, majority] = [false, true].map(|it| [ShortDigest::of_standing(&handler, it)]);

        for (first, expected) in [(&minority[..], 1), (&[], 0)] {
            let said = nodes.iter().zip([first, &majority]);
            let claims = said.map(|(node, failing)| Candidate { node, tag: &tag, ready: true, failing });
            assert_eq!(nodes_of_majority(&handler, claims).len(), expected);
        }
    }
}
