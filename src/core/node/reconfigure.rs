//! Taking another config while the node runs, all at once: tags, applications, handlers and seeds.
//!
//! Sections are matched by name, never by position: an application keeps its verdict, and a handler keeps its
//! queue. A missing application counts as removed by the operator. The node state no longer has it, and all members
//! act on that as usual, so no published set becomes empty here either. The driver calls this with what it has loaded.
//! [`crate::config::diff`] decides what a reload means for people.

use super::{Node, SettingsError};
use crate::boundary::effect::Effect;
use crate::config::{App, GovernorRules, Handler, Seed, TcpCheck, TurnRules, TwoNode};
use crate::local::{Local, state_fits};
use crate::protocol::node_state::{AppReport, HandlerTag, NodeState};
use crate::types::dirty::Dirty;
use crate::types::tag::Tags;
use crate::types::time::Now;

/// The settings that a node can change while it runs.
#[derive(Clone, Debug)]
pub struct Reconfiguration {
    /// This node's tags.
    pub tags: Tags,
    /// All of its applications.
    pub apps: Vec<App>,
    /// All applications that it only observes.
    pub observed: Vec<App>,
    /// All of its handlers.
    pub handlers: Vec<Handler>,
    /// Where to look for members.
    pub seeds: Vec<Seed>,
    /// How many members the cluster has at least.
    pub expect: usize,
    /// The rule for the survivor when one of two nodes is missing.
    pub two_node: TwoNode,
    /// An address that tells one of two nodes whether its own network works.
    pub witness: Option<TcpCheck>,
    /// Whether to make test visits.
    pub test_visits: bool,
    /// How careful removals are.
    pub governor: GovernorRules,
    /// The rules for turns.
    pub turns: TurnRules,
}

impl Node {
    /// Applies a new config atomically. Changes take effect at once: an application with a changed
    /// check is checked, and a changed handler reconciles its scopes.
    ///
    /// # Errors
    /// If the node could not have started with this config, or is leaving. Then nothing has changed.
    pub fn reconfigure(&mut self, now: Now, new: Reconfiguration) -> Result<(), SettingsError> {
        if self.known.is_leaving {
            return Err(SettingsError::Leaving);
        }
        let Reconfiguration {
            tags,
            apps,
            observed,
            handlers,
            seeds,
            expect,
            two_node,
            witness,
            test_visits,
            governor,
            turns,
        } = new;
        let handler_tags = handlers.iter().map(|handler| HandlerTag::new(handler, None)).collect();
        let apps_said = apps.iter().map(AppReport::new).collect();
        let state =
            NodeState { tags, apps: apps_said, handlers: handler_tags, config: None, ..self.own_state(u64::MAX) };
        state_fits(&state)?;
        (self.known.settings.tags, self.known.settings.turns) = (state.tags, turns);
        self.known.settings.observed = observed;
        self.local(now, |it, known| it.replace_apps(known, now.at, apps));
        let handlers = self.originals.carry_over(&self.known.settings.handlers, handlers);
        let old = std::mem::replace(&mut self.known.settings.handlers, handlers);
        self.local(now, Local::forget_removed_handlers);
        self.dispatcher(now, |it, cx| it.replace_handlers(cx, &old));
        if seeds != self.known.settings.seeds {
            self.peers.set_seeds(now.at, &seeds, self.known.settings.advertise);
            self.known.settings.seeds = seeds;
        }
        self.election.set_expected_size(&self.known, expect);
        (self.known.settings.expect, self.known.settings.two_node, self.known.settings.governor) =
            (expect, two_node, governor);
        self.local(now, |it, known| it.replace_witness(known, now.at, witness));
        self.known.settings.test_visits = test_visits;
        self.repeat_visits();
        self.carry_out(now, Effect::Announce);
        self.known.dirty = Dirty::All;
        self.settle(now);
        Ok(())
    }
}
