//! Chooses the runner of each scope, and reports the nodes that differ from the majority.
//!
//! The leader runs each scope. If it lacks the handler, or its run failed (`stand_in`), rendezvous hashing chooses another of the
//! `candidates`. The choice reads only gossiped states, so nodes with the same view agree on it without a message. While views
//! differ, two nodes may both run a scope: feeds and incidents settle that themselves, and a record is reconciled afterwards.

mod stand_in;

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};

use crate::boundary::Notice;
use crate::boundary::effect::{Effect, Outbox};
use crate::cluster::agreement::Difference;
use crate::cluster::known::Known;
use crate::cluster::mode::{Mode, RunsOn};
use crate::cluster::rendezvous;
use crate::config::Handler;
use crate::dispatcher::candidates::{
    Candidate, MAX_FAILING_NODES, agreed_version, claim_of, claims, find_mismatches, include, standing,
};
use crate::dispatcher::facts::Context;
use crate::dispatcher::scope::{self, follow_config, has_place};
use crate::dispatcher::versions::Versions;
use crate::protocol::node_state::{HandlerTag, NodeState, ShortDigest, Version};
use crate::types::delivery::ScopeKey;
use crate::types::name::{HandlerName, NodeName};

pub(super) use self::stand_in::QUEUE_MOVES_AFTER;

/// The runners of scopes that one node runs for all. To choose one takes all members, and while events wait to be delivered,
/// the choice is needed after every message.
#[derive(Debug, Default)]
struct RunnerCache {
    /// The revision of the view, the version of this node's state, and the leader.
    basis: (u64, Option<Version>, Option<NodeName>),
    runners: BTreeMap<ScopeKey, Option<NodeName>>,
}

#[derive(Debug, Default)]
pub(crate) struct Runners {
    cache: RefCell<RunnerCache>,
    /// The scopes that this node runs.
    own: BTreeSet<ScopeKey>,
    failures: BTreeMap<ScopeKey, stand_in::Failures>,
    /// For each handler, the nodes whose version or config differs from the majority's.
    mismatches: BTreeMap<HandlerName, BTreeMap<NodeName, Difference>>,
    /// For each handler in which the nodes differ, whether most members have this node's version.
    standings: Vec<ShortDigest>,
}

impl Runners {
    /// Follows a new config, which may have fixed the cause of failed runs.
    pub(super) fn follow_config(&mut self, known: &Known) {
        self.own.retain(|key| has_place(known, key));
        self.failures.clear();
        follow_config(known, &mut self.mismatches);
    }

    pub(super) fn is_own(&self, key: &ScopeKey) -> bool {
        self.own.contains(key)
    }

    /// The scopes that this node runs.
    pub(crate) fn own(&self) -> impl Iterator<Item = &ScopeKey> {
        self.own.iter()
    }

    pub(super) fn mismatches(&self, handler: &HandlerName) -> Option<&BTreeMap<NodeName, Difference>> {
        self.mismatches.get(handler)
    }

    /// Determines the scopes that this node runs, and returns those that it did not run before.
    pub(super) fn claim_scopes(&mut self, cx: Context<'_>, versions: &Versions) -> Vec<ScopeKey> {
        let known = cx.known;
        let mut own = BTreeSet::new();
        for handler in known.settings.handlers.iter().filter(|_| known.is_ready()) {
            let is_per_app = !known.mode(handler).has_single_scope();
            let apps = known.view.apps().filter(|app| is_per_app && handler.sees(app));
            let keys = apps.map(Some).chain([None]).map(|app| scope::key(handler, app));

            let runs_all = runner_of_all_scopes(cx, handler).map(|runner| *runner == known.settings.name);
            own.extend(keys.filter(|key| {
                let runs = || self.runs(cx, versions, key, None);
                debug_assert!(runs_all.is_none_or(|it| it == runs()), "a choice for each scope has the same result");
                runs_all.unwrap_or_else(runs)
            }));
        }

        let new = own.difference(&self.own).cloned().collect();
        self.own = own;
        new
    }

    pub(super) fn release_scopes(&mut self) {
        self.own.clear();
    }

    /// The node that runs a scope. If several do, this node is named if it is one of them.
    ///
    /// A node that differs from the majority runs nothing, whatever its mode. Even where each node runs the
    /// handler, a node that writes something else does as much harm as a second runner of one scope. The exception is
    /// a handler that works for its own node alone.
    pub(super) fn runner<'a>(&self, cx: Context<'a>, versions: &Versions, key: &ScopeKey) -> Option<&'a NodeName> {
        let Context { known, facts, .. } = cx;
        let choose = || self::choose(cx, versions, key);
        if !known.scope_mode(key).is_some_and(Mode::has_one_runner) {
            return choose();
        }
        let own = known.node_states.get(&known.settings.name).map(NodeState::version);
        let basis = (known.view.revision(), own, facts.leader.cloned());
        let mut cache = self.cache.borrow_mut();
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

    /// Whether this node runs `key` for an event about `member`. An event about no member, such as `reconcile`,
    /// concerns all members that have the application.
    pub(crate) fn runs(&self, cx: Context<'_>, versions: &Versions, key: &ScopeKey, member: Option<&NodeName>) -> bool {
        let own = &cx.known.settings.name;
        let is_subject = || match (member, &key.app) {
            (Some(member), _) => member == own,
            (None, Some(app)) => cx.known.view.members().get(own).is_some_and(|own| own.apps.contains_key(app)),
            (None, None) => true,
        };
        let concerns = cx.known.scope_mode(key).is_some_and(|mode| !mode.is_for_subject || is_subject());
        concerns && self.runner(cx, versions, key) == Some(own)
    }

    /// The handler tags that this node gossips. Per-node handlers are omitted, since they need no agreement.
    pub(crate) fn handler_tags(&self, known: &Known, versions: &Versions) -> Vec<HandlerTag> {
        let tags = known.settings.handlers.iter().filter(|handler| !known.mode(handler).is_per_node()).map(|handler| {
            let (tag, stock) =
                (HandlerTag::new(handler, versions.version(&handler.name)), versions.stock_identity(handler));
            HandlerTag { component: stock.or(tag.component), ..tag }
        });
        tags.collect()
    }

    /// Follows how this node stands with each handler, and announces a change.
    pub(super) fn update_standings(&mut self, known: &Known, out: &mut Outbox) {
        let shared = known.settings.handlers.iter().filter(|handler| !known.mode(handler).is_per_node());
        let standings = Vec::from_iter(shared.filter_map(|handler| standing(known, &handler.name)));
        if standings != self.standings {
            self.standings = standings;
            out.push(Effect::Announce);
        }
    }

    pub(super) fn standings(&self) -> &[ShortDigest] {
        &self.standings
    }

    /// Reports nodes that start to differ from the majority, and nodes that no longer do.
    pub(super) fn report_mismatches(&mut self, known: &Known, versions: &Versions, out: &mut Outbox) {
        for config @ Handler { name: handler, .. } in &known.settings.handlers {
            if versions.is_switching(handler) {
                continue;
            }
            let now = if known.mode(config).is_per_node() { BTreeMap::new() } else { find_mismatches(known, handler) };
            let Some(mismatches) = self.mismatches.get_mut(handler) else { continue };
            let before = std::mem::replace(mismatches, now.clone());
            let over = before.keys().filter(|node| !now.contains_key(*node)).map(|node| (node.clone(), None));
            let begun = now.iter().filter(|(node, differs)| before.get(*node) != Some(*differs));
            let begun = begun.map(|(node, differs)| (node.clone(), Some(*differs)));
            for (node, differs) in over.chain(begun).collect::<Vec<_>>() {
                out.notice(Notice::Mismatch { handler: handler.clone(), node, differs });
            }
        }
    }
}

/// The leader, if it can run each scope of `handler`. That is the usual case, and spares a choice for each application.
fn runner_of_all_scopes<'a>(cx: Context<'a>, handler: &Handler) -> Option<&'a NodeName> {
    let Context { known, facts, .. } = cx;
    if !known.mode(handler).has_one_runner() {
        return None;
    }

    let claim = claim_of(known, &handler.name, facts.leader?)?;
    let is_able = claim.failing.is_empty() && agreed_version(known, &handler.name)?.includes(claim.tag);
    is_able.then_some(claim.node)
}

fn choose<'a>(cx: Context<'a>, versions: &Versions, key: &ScopeKey) -> Option<&'a NodeName> {
    let Context { known, facts, .. } = cx;
    let handler = known.handler(key)?;
    let mode = known.mode(handler);
    if mode.is_per_node() {
        return Some(&known.settings.name);
    }
    let agreed = agreed_version(known, &key.handler)?;
    match mode.runners {
        RunsOn::One => {
            let leader = facts.leader?;
            let is_able = |claim: &Candidate<'_>| agreed.includes(claim.tag) && !include(claim.failing, key);
            if let Some(claim) = claim_of(known, &key.handler, leader).filter(is_able) {
                return Some(claim.node);
            }

            let claims: Vec<_> = claims(known, &key.handler).collect();
            // Word that the leader is ready may come later than word that it leads.
            let is_ready = |claim: &&Candidate<'_>| claim.ready || claim.node == leader;
            let may_run = claims.iter().filter(is_ready).filter(|claim| agreed.includes(claim.tag));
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
        RunsOn::Agreeing | RunsOn::PerNode => {
            let own = claim_of(known, &key.handler, &known.settings.name);
            // This node's runs wait while it has only just started, or while the component is being loaded. No
            // other node would do them. For the same reason it runs either version while the nodes switch.
            let may_run = |own: &Candidate<'_>| {
                agreed.includes(own.tag)
                    || versions.is_switching(&key.handler)
                    || (agreed.difference(own.tag).is_none() && versions.is_loading(&key.handler))
            };
            own.filter(may_run).map(|own| own.node)
        }
    }
}
