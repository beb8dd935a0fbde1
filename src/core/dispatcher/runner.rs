//! Which nodes may run a handler: those that are alive, ready, and agree with the majority on its version and config.
//!
//! [`agreement`](crate::dispatcher::agreement) finds the majority. This module chooses the runner of each scope from
//! it, and reports the nodes that differ. `deliver` asks it before it queues an event, and `dispatch` before it starts
//! a run.

use std::collections::{BTreeMap, BTreeSet};

use super::stand_in::{MAX_FAILING_NODES, include};
use super::{Dispatcher, Facts};
use crate::cluster::known::Known;
use crate::config::Handler;
use crate::dispatcher::agreement::{Agreed, Difference, agreed};
use crate::dispatcher::ledger::ScopeKey;
use crate::dispatcher::mode::{Mode, Runners};
use crate::dispatcher::rendezvous;
use crate::node::boundary::Notice;
use crate::node::effect::Effect;
use crate::protocol::node_state::{HandlerTag, NodeState, ShortDigest, Version};
use crate::types::name::{HandlerName, NodeName};

/// A live node's claim about a handler that it has.
#[derive(Clone, Copy)]
struct Candidate<'a> {
    node: &'a NodeName,
    tag: &'a HandlerTag,
    ready: bool,
    failing: &'a [ShortDigest],
}

/// The runners of scopes that one node runs for all. To choose one takes all members, and while events wait to be delivered,
/// the choice is needed after every message.
#[derive(Debug, Default)]
pub(super) struct RunnerCache {
    /// The revision of the view, the version of this node's state, and the leader.
    basis: (u64, Option<Version>, Option<NodeName>),
    runners: BTreeMap<ScopeKey, Option<NodeName>>,
}

fn agreed_among<'a>(
    known: &Known,
    handler: Option<&HandlerName>,
    claims: impl Iterator<Item = Candidate<'a>> + Clone,
) -> Option<Agreed> {
    let has_failed = |component| rejecter(claims.clone(), component).is_some();
    let is_dry = |config| {
        let own = known.settings.handlers.iter().find(|it| Some(&it.name) == handler);
        own.is_some_and(|own| HandlerTag::new(&Handler { dry_run: true, ..own.clone() }, None).config == config)
    };
    agreed(claims.clone().map(|claim| (claim.node, claim.tag)), has_failed, is_dry)
}

fn rejecter<'a>(claims: impl Iterator<Item = Candidate<'a>>, component: ShortDigest) -> Option<&'a NodeName> {
    let mut claims = claims.filter(|claim| !claim.failing.is_empty()).peekable();
    let version = ShortDigest::of_version(claims.peek()?.tag.name, component);
    claims.find(|claim| claim.failing.contains(&version)).map(|claim| claim.node)
}

impl Dispatcher {
    fn claims<'a>(known: &'a Known, handler: &HandlerName) -> impl Iterator<Item = Candidate<'a>> + Clone {
        let (own, name) = (&known.settings.name, ShortDigest::of_name(handler));
        known.view.members().iter().filter_map(move |(node, member)| {
            // This node knows its own state sooner than its view does. It goes by what it has told the others, so
            // that all choose the same runner.
            let (tag, ready, failing) = if node == own {
                let node_state = known.node_states.get(own)?;
                (node_state.handler(name)?, node_state.ready, &node_state.failing)
            } else {
                (member.handler(name)?, member.ready, &member.failing)
            };
            Some(Candidate { node, tag, ready, failing })
        })
    }

    fn agreed(known: &Known, handler: &HandlerName) -> Option<Agreed> {
        agreed_among(known, Some(handler), Self::claims(known, handler))
    }

    /// The nodes that could run `handler`, sorted by name.
    pub(super) fn possible_runners<'a>(known: &'a Known, handler: &HandlerName) -> Vec<&'a NodeName> {
        let Some(agreed) = Self::agreed(known, handler) else { return Vec::new() };
        Self::claims(known, handler).filter(|it| it.ready && agreed.includes(it.tag)).map(|it| it.node).collect()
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
    pub(super) fn rejecter<'a>(
        known: &'a Known,
        handler: &HandlerName,
        component: ShortDigest,
    ) -> Option<&'a NodeName> {
        rejecter(Self::claims(known, handler), component)
    }

    /// Whether `node` has a component of `handler` that another node has rolled back.
    pub(super) fn has_rejected_component(known: &Known, handler: &HandlerName, node: &NodeName) -> bool {
        let component = Self::claims(known, handler).find(|claim| claim.node == node).and_then(|it| it.tag.component);
        component.is_some_and(|component| Self::rejecter(known, handler, component).is_some())
    }

    /// The node that runs a scope. If several do, this node is named if it is one of them.
    ///
    /// A node that differs from the majority runs nothing, whatever its mode. Even where each node runs the
    /// handler, a node that writes something else does as much harm as a second runner of one scope. The exception is
    /// a handler that works for its own node alone.
    pub(super) fn runner<'a>(&self, known: &'a Known, facts: &Facts<'_>, key: &ScopeKey) -> Option<&'a NodeName> {
        let choose = || self.runner_among(known, facts, key, |_| true);
        if !known.scope_mode(key).is_some_and(Mode::has_one_runner) {
            return choose();
        }
        let own = known.node_states.get(&known.settings.name).map(NodeState::version);
        let basis = (known.view.revision(), own, facts.leader.cloned());
        let mut cache = self.runners.borrow_mut();
        if cache.basis != basis {
            *cache = RunnerCache { basis, runners: BTreeMap::new() };
        }
        if !cache.runners.contains_key(key) {
            cache.runners.insert(key.clone(), choose().cloned());
        }
        let runner = cache.runners[key].as_ref().and_then(|name| Some(known.view.members().get_key_value(name)?.0));
        debug_assert_eq!(runner, choose(), "the cache's basis has all that the choice depends on");
        runner
    }

    /// Like [`Self::runner`], but if one node runs the scope for all, it is one of those that are eligible.
    pub(super) fn runner_among<'a>(
        &self,
        known: &'a Known,
        facts: &Facts<'_>,
        key: &ScopeKey,
        is_eligible: impl Fn(&NodeName) -> bool + Copy,
    ) -> Option<&'a NodeName> {
        let handler = known.handler(key)?;
        let mode = known.mode(handler);
        if mode.is_per_node() {
            return Some(&known.settings.name);
        }
        // Collected once: this takes all members, and it is needed for each scope at every change.
        let claims: Vec<_> = Self::claims(known, &key.handler).collect();
        let agreed = agreed_among(known, Some(&key.handler), claims.iter().copied())?;
        match mode.runners {
            Runners::One => {
                let leader = facts.leader?;
                // Word that the leader is ready may come later than word that it leads.
                let is_ready = |claim: &&Candidate<'_>| claim.ready || claim.node == leader;
                let may_run = claims.iter().filter(is_ready).filter(|claim| agreed.includes(claim.tag));
                let may_run = may_run.filter(|claim| is_eligible(claim.node));
                let able = may_run.clone().filter(|claim| !include(claim.failing, key));
                let failing = may_run.clone().count() - able.clone().count();
                let able: Vec<_> = able.map(|claim| claim.node).collect();
                let nodes = if able.is_empty() || failing >= MAX_FAILING_NODES {
                    may_run.map(|claim| claim.node).collect()
                } else {
                    able
                };
                let first = || rendezvous::runner(&key.handler, key.scope(), nodes.iter().copied());
                nodes.iter().copied().find(|node| *node == leader).or_else(first)
            }
            Runners::Agreeing | Runners::PerNode => {
                let own = claims.iter().find(|claim| *claim.node == known.settings.name);
                // This node's runs wait while it has only just started, or while the component is being loaded. No
                // other node would do them. For the same reason it runs either version while the nodes switch.
                let may_run = |own: &&Candidate<'_>| {
                    agreed.includes(own.tag)
                        || self.is_switching(&key.handler)
                        || (agreed.difference(own.tag).is_none() && self.is_loading(&key.handler))
                };
                own.filter(may_run).map(|own| own.node)
            }
        }
    }

    /// Whether the runs of all nodes fail in `key`, or of so large a part that the fault is not theirs.
    pub(super) fn has_failed_everywhere(known: &Known, key: &ScopeKey) -> bool {
        let Some(agreed) = Self::agreed(known, &key.handler) else { return false };
        let may_run = Self::claims(known, &key.handler).filter(|claim| claim.ready && agreed.includes(claim.tag));
        let (failing, able): (Vec<_>, Vec<_>) = may_run.partition(|claim| include(claim.failing, key));
        able.is_empty() || failing.len() >= MAX_FAILING_NODES
    }

    /// Whether this node runs `key` for an event about `member`. An event about no member, such as `reconcile`,
    /// concerns all members that have the application.
    pub(crate) fn runs(&self, known: &Known, facts: &Facts<'_>, key: &ScopeKey, member: Option<&NodeName>) -> bool {
        let own = &known.settings.name;
        let is_subject = || match (member, &key.app) {
            (Some(member), _) => member == own,
            (None, Some(app)) => known.view.members().get(own).is_some_and(|own| own.apps.contains_key(app)),
            (None, None) => true,
        };
        let concerns = known.scope_mode(key).is_some_and(|mode| !mode.is_for_subject || is_subject());
        concerns && self.runner(known, facts, key) == Some(own)
    }

    /// Records whether nodes of an earlier release are members. They follow no leader.
    pub(crate) fn record_releases(&mut self, known: &Known, has_had_leader: bool) {
        let mut members = known.view.members().iter();
        let has_earlier = members.any(|(name, member)| member.state.is_active() && !known.can_answer(name));
        let is_mixed = has_earlier && has_had_leader;
        if std::mem::replace(&mut self.is_mixed, is_mixed) != is_mixed {
            self.out.push(Effect::Announce);
        }
    }

    /// The handler tags that this node gossips. Per-node handlers are omitted, since they need no agreement.
    pub(crate) fn handler_tags(&self, known: &Known) -> Vec<HandlerTag> {
        let tags = known.settings.handlers.iter().filter(|handler| !known.mode(handler).is_per_node()).map(|handler| {
            let book = self.books.get(&handler.name);
            let tag = HandlerTag::new(handler, book.and_then(|book| book.lifecycle.version()));
            let is_builtin = book.is_some_and(|book| book.pin(handler) == "builtin");
            let stock = super::stock::identity(&handler.source).filter(|_| is_builtin);
            HandlerTag { component: stock.or(tag.component), ..tag }
        });
        // Nodes of an earlier release and those with a leader must not both write. Only nodes with the tag of the majority
        // run a handler, so the tags differ.
        tags.map(|tag| if self.is_mixed { tag.of_led() } else { tag }).collect()
    }

    /// Reports nodes that start to differ from the majority, and nodes that no longer do.
    pub(super) fn report_mismatches(&mut self, known: &Known) {
        for config @ Handler { name: handler, .. } in &known.settings.handlers {
            if self.is_switching(handler) {
                continue;
            }
            let now =
                if known.mode(config).is_per_node() { BTreeMap::new() } else { Self::find_mismatches(known, handler) };
            let Some(book) = self.books.get_mut(handler) else { continue };
            let before = std::mem::replace(&mut book.mismatches, now.clone());
            let over = before.keys().filter(|node| !now.contains_key(*node)).map(|node| (node.clone(), None));
            let begun = now.iter().filter(|(node, differs)| before.get(*node) != Some(*differs));
            let begun = begun.map(|(node, differs)| (node.clone(), Some(*differs)));
            for (node, differs) in over.chain(begun).collect::<Vec<_>>() {
                self.out.notice(Notice::Mismatch { handler: handler.clone(), node, differs });
            }
        }
    }

    fn find_mismatches(known: &Known, handler: &HandlerName) -> BTreeMap<NodeName, Difference> {
        let Some(agreed) = Self::agreed(known, handler) else { return BTreeMap::new() };
        Self::claims(known, handler)
            .filter_map(|claim| Some((claim.node.clone(), agreed.difference(claim.tag)?)))
            .collect()
    }
}
