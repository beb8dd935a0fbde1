//! Holds: a failing application or member stays published because an operator ordered it with `picored hold`.
//!
//! This helps when an operator knows better for a while, because checks are wrong or the provider is under maintenance.
//! The node where the hold was ordered has it in its node state, so that every member acts on it. It lasts while that
//! node is down, and survives a restart. It does not prevent an operator's removal by maintenance, a leave or
//! `picored forget`.

use std::time::Duration;

use super::Local;
use crate::boundary::Output;
use crate::boundary::effect::Effect;
use crate::boundary::orders::Held;
use crate::cluster::known::Known;
use crate::protocol::node_state::{MAX_HOLDING, ShortDigest};
use crate::types::name::HoldName;
use crate::types::status::OperatorHoldStatus;
use crate::types::time::{Instant, Now};

/// Why a hold is not placed or released.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum HoldError {
    /// No application and no member has this name.
    #[error("no application or server is named {0}")]
    Unknown(HoldName),
    /// The node has as many holds as fit into its node state.
    #[error(
        "this server already has {MAX_HOLDING} holds, the most possible: release one, or run `picored hold` on another \
         server"
    )]
    TooMany,
    /// No node has this hold.
    #[error("nobody holds {0}")]
    NotHeld(HoldName),
    /// The hold was ordered on another node.
    #[error(
        "{name} is held on {holders}, not here: run `picored release {name}` there, or `picored forget NODE` if that \
         server is gone for good"
    )]
    HeldElsewhere {
        /// The name of the hold.
        name: HoldName,
        /// The nodes where it was ordered.
        holders: String,
    },
}

impl Local {
    pub(crate) fn hold(
        &mut self,
        known: &mut Known,
        now: Now,
        name: &HoldName,
        limit: Option<Duration>,
    ) -> Result<Vec<Held>, HoldError> {
        let is_app = known.view.apps().any(|app| app.as_str() == name.as_str());
        let is_member = known.view.members().keys().any(|member| member.as_str() == name.as_str());
        if !is_app && !is_member {
            return Err(HoldError::Unknown(name.clone()));
        }
        let held = &known.held;
        if held.len() >= MAX_HOLDING && !held.contains_key(name) {
            return Err(HoldError::TooMany);
        }
        self.follow_clock(known, now);
        self.clock.counts_hold(name);
        known.held.insert(name.clone(), limit.map(|limit| now.wall.after(limit)));
        self.holds_changed(known);
        Ok(Self::held(known))
    }

    pub(crate) fn release(&mut self, known: &mut Known, name: &HoldName) -> Result<Vec<Held>, HoldError> {
        if known.held.remove(name).is_none() {
            let holders: Vec<_> = known.view.holders(name.as_str()).map(|node| node.as_str()).collect();
            return Err(match holders[..] {
                [] => HoldError::NotHeld(name.clone()),
                _ => HoldError::HeldElsewhere { name: name.clone(), holders: holders.join(", ") },
            });
        }
        self.holds_changed(known);
        Ok(Self::held(known))
    }

    pub(crate) fn held(known: &Known) -> Vec<Held> {
        known.held.iter().map(|(name, until)| (name.clone(), *until)).collect()
    }

    /// The holds for this node's state.
    pub(super) fn holding_tags(known: &Known) -> Vec<ShortDigest> {
        known.held.keys().take(MAX_HOLDING).map(|name| ShortDigest::of_held(name.as_str())).collect()
    }

    /// When the next hold ends by itself. See [`Self::maintenance_ends`].
    pub(super) fn hold_ends(known: &Known) -> Option<Instant> {
        Self::in_at_most_a_minute(known, known.held.values())
    }

    pub(super) fn holds_due(&mut self, known: &mut Known, now: Now) {
        let before = known.held.len();
        known.held.retain(|_, until| until.is_none_or(|until| until > now.wall));
        if known.held.len() != before {
            self.holds_changed(known);
        }
    }

    fn holds_changed(&mut self, known: &Known) {
        self.out.output(Output::Hold(Self::held(known)));
        self.out.push(Effect::Announce);
    }

    /// All holds of operators, with the nodes where they were ordered.
    pub(crate) fn operator_holds(known: &Known) -> Vec<OperatorHoldStatus> {
        let apps = known.view.apps().map(|app| app.as_str());
        let members = known.view.members().keys().map(|member| member.as_str());
        let mut names: Vec<_> = apps.chain(members).collect();
        names.sort_unstable();
        names.dedup();
        let status = names.into_iter().flat_map(|name| {
            known.view.holders(name).map(move |node| {
                let own = known.held.iter().find(|(held, _)| held.as_str() == name);
                let until = own.filter(|_| *node == known.settings.name).and_then(|(_, until)| *until);
                OperatorHoldStatus {
                    name: name.to_owned(),
                    node: node.to_string(),
                    until: until.map(|until| until.rfc3339()),
                }
            })
        });
        status.collect()
    }
}
