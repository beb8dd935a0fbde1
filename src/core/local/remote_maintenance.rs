//! Maintenance that is ordered on one node for another.
//!
//! The order goes to the application's own node, which stores and gossips it like one of its own operator. So it needs
//! nothing from the ordering node afterwards, and can be ended anywhere. The order is repeated until it is answered. It is
//! done when the node state with its effect has arrived, so that `status` already shows it.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use rand::RngExt;

use super::Local;
use crate::boundary::effect::Effect;
use crate::boundary::orders::{MAX_PENDING, Maintained, RemoteMaintenanceError};
use crate::cluster::known::Known;
use crate::protocol::message::{MaintenanceOrder, Message};
use crate::protocol::node_state::{AppState, Version};
use crate::protocol::route::Route;
use crate::types::name::NodeName;
use crate::types::time::{Instant, Now};

const RESEND_INTERVAL: Duration = Duration::from_millis(500);
const TIMEOUT: Duration = Duration::from_secs(8);
/// How many applied orders a node remembers, so that a late copy does not undo a later order.
const MAX_APPLIED: usize = 64;

#[derive(Debug)]
struct Pending {
    member: NodeName,
    order: MaintenanceOrder,
    resend_at: Instant,
    deadline: Instant,
    /// The member's first node state that has the order's effect, once it has answered.
    applied_in: Option<Version>,
}

#[derive(Debug, Default)]
pub(crate) struct State {
    pending: BTreeMap<u64, Pending>,
    applied: VecDeque<u64>,
}

impl State {
    pub(super) fn poll_timeout(&self) -> Option<Instant> {
        self.pending.values().map(|pending| pending.resend_at).min()
    }
}

/// An order's id, its member, and the applications that are in maintenance there now.
pub(crate) type Finished = (u64, NodeName, Result<Vec<Maintained>, RemoteMaintenanceError>);

impl Local {
    pub(crate) fn order_maintenance(
        &mut self,
        known: &Known,
        now: Instant,
        member: &NodeName,
        order: MaintenanceOrder,
    ) -> Result<u64, RemoteMaintenanceError> {
        let seen = known.view.members().get(member).ok_or_else(|| RemoteMaintenanceError::Unknown(member.clone()))?;
        if !seen.presence.is_running() {
            return Err(RemoteMaintenanceError::Absent(member.clone()));
        }
        if let Some(app) = &order.app
            && !seen.apps.contains_key(app)
        {
            return Err(RemoteMaintenanceError::NoSuchApp(member.clone(), app.clone()));
        }
        if self.orders.pending.len() >= MAX_PENDING {
            return Err(RemoteMaintenanceError::Busy);
        }

        let id = self.rng.random();
        let member = member.clone();
        let pending = Pending { member, order, resend_at: now, deadline: now + TIMEOUT, applied_in: None };
        self.orders.pending.insert(id, pending);
        Ok(id)
    }

    pub(crate) fn has_applied(&self, id: u64) -> bool {
        self.orders.applied.contains(&id)
    }

    /// Applies another node's order, unless it is a copy. Returns whether this node has the application.
    pub(crate) fn on_maintenance_request(
        &mut self,
        known: &mut Known,
        now: Now,
        id: u64,
        order: &MaintenanceOrder,
    ) -> bool {
        if !self.has_applied(id) {
            if self.maintain(known, now, order).is_err() {
                return false;
            }
            self.orders.applied.truncate(MAX_APPLIED - 1);
            self.orders.applied.push_front(id);
        }
        true
    }

    /// Answers an order, after its effect is in this node's state.
    pub(crate) fn confirm_maintenance(&mut self, known: &Known, to: Route, id: u64) {
        if let Some(own) = known.node_states.get(&known.settings.name) {
            self.out.send(to, Message::MaintenanceResponse { id, applied_in: own.version() });
        }
    }

    pub(crate) fn on_maintenance_response(&mut self, sender: &NodeName, id: u64, applied_in: Version) {
        if let Some(pending) = self.orders.pending.get_mut(&id).filter(|pending| pending.member == *sender) {
            pending.applied_in.get_or_insert(applied_in);
        }
    }

    /// Sends the orders that are due, and returns those that are over.
    pub(crate) fn advance_orders(&mut self, known: &Known, now: Instant) -> Vec<Finished> {
        let mut finished = Vec::new();
        self.orders.pending.retain(|id, pending| {
            let member = &pending.member;
            let node_state = known.node_states.get(member);
            if let Some(node_state) =
                node_state.filter(|it| pending.applied_in.is_some_and(|version| it.version() >= version))
            {
                let apps = node_state.apps.iter().filter(|app| app.state == AppState::Maintenance);
                let apps = apps.map(|app| (app.name.clone(), app.maintenance.clone().unwrap_or_default()));
                finished.push((*id, member.clone(), Ok(apps.collect())));
                return false;
            }
            if pending.deadline <= now {
                finished.push((*id, member.clone(), Err(RemoteMaintenanceError::Unconfirmed(member.clone()))));
                return false;
            }
            if pending.resend_at <= now {
                pending.resend_at = now + RESEND_INTERVAL;
                let request = Message::MaintenanceRequest { id: *id, order: pending.order.clone() };
                self.out.push(Effect::Tell(member.clone(), request));
            }
            true
        });
        finished
    }
}
