//! `[turns]`: when a server's turn has succeeded, and how many servers may have one together.

use std::collections::BTreeSet;
use std::time::Duration;

use super::{Config, Drain, Handler};
use crate::types::name::ActionName;

/// The keys of `[turns]`, and what turns need from other sections.
#[derive(Clone, Debug, PartialEq)]
pub struct TurnRules {
    /// For how long the checks must be good after the work.
    pub healthy_for: Duration,
    /// By when they must have become good.
    pub recover_within: Duration,
    /// By when a server must be back from a reboot.
    pub reboot_within: Duration,
    /// The share of the servers that may go together, once one has done the same work alone.
    pub together_ratio: f64,
    /// The drain of `[node]`.
    pub drain: Drain,
    /// The actions with `rolling = true`.
    pub rolling: BTreeSet<ActionName>,
}

impl Default for TurnRules {
    fn default() -> Self {
        Self {
            healthy_for: Duration::from_secs(30),
            recover_within: Duration::from_secs(120),
            reboot_within: Duration::from_secs(600),
            together_ratio: 0.0,
            drain: Drain::default(),
            rolling: BTreeSet::new(),
        }
    }
}

impl TurnRules {
    /// Whether `handler` is granted a rolling action.
    pub fn is_rolling(&self, handler: &Handler) -> bool {
        handler.actions.iter().any(|action| self.rolling.contains(action))
    }
}

impl Config {
    /// `[turns]`, with the drain and the rolling actions.
    pub fn turn_rules(&self) -> TurnRules {
        let rolling = self.actions.iter().filter(|(_, action)| action.is_rolling).map(|(name, _)| name.clone());
        TurnRules { drain: self.node.drain, rolling: rolling.collect(), ..self.turns.clone() }
    }
}
